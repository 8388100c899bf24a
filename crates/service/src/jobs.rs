//! Long work runs in slices, so that no step of the event loop delays other clients for long.
//!
//! A *job* is work whose amount depends on the state of the server, and not on the size of one
//! input. Its remaining items are ordinary state, such as a queue or a cursor. The job asks the
//! [`Budget`] before each item:
//!
//! ```text
//! while has_item() && env.budget.take(Job::Expire, cost::TRANSACTION) { handle_item() }
//! ```
//!
//! A small job thus finishes in the step that causes it. A job that exceeds its budget is *paused*
//! until the timer [`Jobs`](crate::replica::Timer::Jobs) fires, and any other input can occur in
//! between. Each job has a budget of its own, so a long job does not starve the others.
//!
//! The budget counts work and not time, so the service stays deterministic. With a budget of one, a
//! slice has a single item, and a model reaches every point at which a job can pause.
//!
//! Spec: `spec/service/jobs.md`.

use keepright_data::znode::quota::UsageCount;
use keepright_data::znode::{Tree, Txn};

/// The estimated costs of items. One unit is about a microsecond.
pub mod cost {
    use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};

    /// Looking up or changing one entry of a table.
    pub const ENTRY: usize = 1;
    /// Updating a session or a connection in several tables, with an output.
    pub const SESSION: usize = 4;
    /// Preparing or applying a small transaction.
    pub const TRANSACTION: usize = 4;
    /// One [step](keepright_data::znode::quota::UsageCount::advance) of counting a subtree.
    pub const COUNT: usize = 2;
    /// The number of bytes that can be copied and hashed for one unit.
    const BYTES_PER_UNIT: usize = 1024;

    /// Returns the cost of preparing or applying `txn`, which `tree` does not include yet.
    pub fn of(txn: &Txn, tree: &Tree) -> usize {
        let parts = match &txn.body {
            TxnBody::Multi(parts) => parts.len(),
            TxnBody::CloseSession { .. } => return of_close(txn.session, tree),
            _ => 0,
        };
        (1 + parts) * TRANSACTION + txn.body.weight() / BYTES_PER_UNIT
    }

    /// Returns the cost of the transaction that closes a session.
    pub fn of_close(session: SessionId, tree: &Tree) -> usize {
        SESSION + (1 + tree.owned_count(session)) * TRANSACTION
    }
}

/// A kind of long work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// Applies committed transactions.
    Apply,
    /// Delivers watch events.
    Events,
    /// Removes the watches of closed connections, and counts those below a new limit.
    Watches,
    /// Executes setWatches.
    Restore,
    /// Sends or frees the output that has waited for a lease.
    Release,
    /// Continues or closes connections after an event that concerns many of them.
    Connections,
    /// Serves the syncs of a round that is complete.
    Syncs,
    /// Requests the renewals for which output waits.
    Renew,
    /// Reviews the renewals of all active sessions after a session tick.
    Review,
    /// Starts the timeouts under a new leader, and ends the sessions that have timed out.
    Expire,
    /// Finds unused container and TTL znodes, and records their idle times.
    Cleanup,
    /// Turns the leader's queue into proposals.
    Propose,
}

impl Job {
    const COUNT: usize = Self::Propose as usize + 1;
}

/// The jobs that have work left and wait for their next slice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Paused(u16);

impl Paused {
    /// Returns whether no job is paused.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether `job` is paused.
    pub fn contains(self, job: Job) -> bool {
        self.0 & (1 << job as u16) != 0
    }
}

/// The work that each job may still do in the current step.
#[derive(Clone, Debug)]
pub struct Budget {
    limit: usize,
    spent: [usize; Job::COUNT],
    paused: Paused,
}

impl Budget {
    /// Gives `limit` units to each job that is not paused.
    pub fn new(limit: usize, paused: Paused) -> Self {
        Self {
            limit,
            spent: [0; Job::COUNT],
            paused,
        }
    }

    /// Returns whether `job` may handle its next item now, and counts `cost` if so. Otherwise the
    /// job is paused. The last item of a slice may exceed the limit, so every slice makes progress.
    #[must_use]
    pub fn take(&mut self, job: Job, cost: usize) -> bool {
        if self.paused.contains(job) || self.spent(job) >= self.limit {
            self.pause(job);
            return false;
        }
        self.charge(job, cost);
        true
    }

    /// Counts work whose cost was not known in advance.
    pub fn charge(&mut self, job: Job, cost: usize) {
        self.spent[job as usize] = self.spent(job).saturating_add(cost);
    }

    /// Leaves all further work of `job` to its next slice.
    pub fn pause(&mut self, job: Job) {
        self.paused.0 |= 1 << job as u16;
    }

    /// Gives a paused job its next slice in this step.
    pub fn resume(&mut self, job: Job) {
        self.paused.0 &= !(1 << job as u16);
    }

    /// Returns the work that `job` has done in this step.
    pub fn spent(&self, job: Job) -> usize {
        self.spent[job as usize]
    }

    /// Returns the paused jobs. The caller must pass them to the budget of the next step, unless
    /// that step is for the timer of the jobs.
    pub fn paused(&self) -> Paused {
        self.paused
    }
}

/// The progress of counting the subtree for a transaction that creates a quota.
///
/// The usage is part of the transaction's effect, so it must be exact at that zxid. The transaction
/// therefore waits for the count, during which the tree does not change and reads are served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct QuotaCount(Option<Box<UsageCount>>);

impl QuotaCount {
    /// Continues the count that `txn` needs, as a part of `job`. Returns whether nothing is left.
    pub(crate) fn run(&mut self, budget: &mut Budget, job: Job, tree: &Tree, txn: &Txn) -> bool {
        let earlier = self.0.take().filter(|it| it.is_for(tree, &txn.body));
        self.0 = earlier.or_else(|| UsageCount::before(tree, &txn.body).map(Box::new));
        let Some(count) = &mut self.0 else {
            return true;
        };
        while !count.is_complete() && budget.take(job, cost::COUNT) {
            count.advance(tree);
        }
        count.is_complete()
    }

    /// Removes the count, so that the transaction can be applied with it.
    pub(crate) fn take(&mut self) -> Option<Box<UsageCount>> {
        self.0.take()
    }
}
