//! Syncs: reads that see everything that was committed before they arrived.
//!
//! A sync writes nothing to the log. It waits for a *round* that starts after its arrival. In a
//! round, the server obtains a [read index](keepright_zab::extensions::read_index) from the leader,
//! and applies the transactions up to it. One round is in flight at a time, and all syncs that
//! arrive meanwhile share the next one.
//!
//! A read index never becomes wrong, so a round continues across elections and snapshots.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D18 and D34 in
//! `spec/deviations.toml`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::SyncsAreServed;
use crate::jobs::{Job, cost};
use crate::requests::connection::{Pending, SessionStage, Waiting};
use crate::state::Rounds;
use crate::{Env, Service};
use keepright_types::Zxid;
use keepright_wire::znode::Txn;
use keepright_zab::mutant;
use stateright::actor::Id;

impl Rounds {
    /// Registers a sync of the connection `id`, and returns the round that it must wait for.
    pub(crate) fn join(&mut self, id: Id) -> u64 {
        // The round in flight may have been confirmed before this sync arrived.
        let (waiting, ahead) = if self.current.is_empty() {
            (&mut self.current, 1)
        } else {
            (&mut self.next, 2)
        };
        if !waiting.contains(&id) {
            waiting.insert(id);
        }
        self.completed + ahead
    }
}

impl Service {
    /// Returns the number of the round that needs a read index, if there is one.
    pub fn awaited_round(&self) -> Option<u64> {
        let rounds = &self.rounds;
        (!rounds.current.is_empty() && rounds.index.is_none()).then_some(rounds.completed + 1)
    }

    /// Provides the read index for `round`. It must cover everything that was committed when
    /// [`Self::awaited_round`] first returned that round.
    pub fn on_read_index(&mut self, env: &mut Env, round: u64, index: Zxid) {
        if self.awaited_round() == Some(round) {
            self.rounds.index = Some(index);
            self.complete_round(env);
        }
    }

    /// If the tree has reached the read index, serves the syncs of the round and starts the next.
    pub fn complete_round(&mut self, env: &mut Env) {
        if !self.is_serving() {
            return;
        }
        self.serve_ready_syncs(env);
        let rounds = &mut self.rounds;
        if rounds.ready.is_empty() && rounds.index.is_some_and(|it| it <= self.applied) {
            (rounds.completed, rounds.index) = (rounds.completed + 1, None);
            rounds.ready = std::mem::replace(&mut rounds.current, std::mem::take(&mut rounds.next));
            self.serve_ready_syncs(env);
        }
    }

    fn serve_ready_syncs(&mut self, env: &mut Env) {
        while let Some(&id) = self.rounds.ready.get_min()
            && env.budget.take(Job::Syncs, cost::SESSION)
        {
            self.rounds.ready.remove(&id);
            let connection = self.connections.get(&id);
            if connection.is_some_and(|it| it.stage == SessionStage::Open) {
                self.serve_queued_reads(env, id);
            }
        }
    }

    /// If `txn` is a write of a client whose earlier syncs still wait, serves them now, because
    /// they must not see that write. They need no round: the write was proposed after they arrived,
    /// so it follows everything that was committed before.
    pub(crate) fn serve_syncs_before(&mut self, env: &mut Env, txn: &Txn) {
        let are_served = self.rounds.ready.is_empty();
        mutant!(env.config.hooks, are_served = condition(SyncsAreServed));
        // The rest of a setWatches must also precede the write.
        if self.rounds.current.is_empty() && are_served && self.restoring.is_empty() {
            return;
        }
        let Some(&id) = self.sessions.get(&txn.session) else {
            return;
        };
        let is_write = |it: &&Pending| matches!(it.request, Waiting::ForTransaction(..));
        let connection = self.connections.get(&id);
        let write = connection.and_then(|it| it.pending.iter().map(|it| &**it).find(is_write));
        if write.is_some_and(|write| write.xid == txn.cxid) {
            self.serve_reads_through(env, id, u64::MAX);
        }
    }
}
