//! The interface between the service and the replicated log.
//!
//! In a server, Zab implements [`Replication`]. In the model of the service, an oracle implements
//! it and can behave in any way that Zab can.
//!
//! Spec: `spec/service/service.md`.

use crate::capacity::{Resources, copied_by};
use crate::jobs::{Job, cost};
use crate::leader::LeaderState;
use crate::payload::{TXN_OVERHEAD_BYTES, TreePayload};
use crate::reconfig::EnsembleStatus;
use crate::{Config, Env, Service, ServingRole};
use keepright_data::znode::{Tree, Txn, TxnBody};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Entry, History, Snapshot};
use std::sync::Arc;

/// The size of the transactions that may accumulate between snapshots even if the tree is smaller.
const MIN_SNAPSHOT_INTERVAL_BYTES: u64 = 32 << 20;

/// One server's copy of a replicated log of transactions.
pub trait Replication {
    /// Returns the last committed zxid that the service may apply. A reconfiguration counts as
    /// committed only together with its activation.
    fn committed(&self) -> Zxid;
    /// Returns the leader under which this server may serve clients, which can be itself. Returns
    /// `None` while it must not serve.
    fn leader(&self) -> Option<ServerId>;
    /// Returns the epoch of that leader.
    fn epoch(&self) -> Epoch;
    /// Returns this server's history, which extends at least to [`Self::committed`].
    fn history(&self) -> &History<TreePayload>;
    /// Returns the zxid for the next proposal, or `None` if this server cannot propose now.
    fn next_zxid(&self) -> Option<Zxid>;
    /// Returns the last zxid that is durable on this server.
    fn saved(&self) -> Zxid {
        self.committed()
    }

    /// Returns which servers are synchronized with this leader, and whether a reconfiguration is in
    /// progress.
    fn ensemble(&self) -> EnsembleStatus;
    /// Returns whether this leader should propose the member list of its configuration file.
    fn is_file_due(&self) -> bool {
        false
    }

    /// Returns the synchronized servers that do not have this transaction on disk yet.
    fn servers_behind(&self, _: Zxid) -> ServerSet {
        ServerSet::EMPTY
    }

    /// Returns the highest zxid counter of an epoch.
    fn max_counter(&self) -> u32 {
        u32::MAX
    }

    /// Proposes transactions with consecutive zxids, starting at [`Self::next_zxid`].
    fn propose(&mut self, txns: Vec<Arc<Txn>>);
    /// Records a snapshot at a committed zxid, which allows earlier transactions to be discarded.
    fn compact(&mut self, snapshot: Snapshot<Tree>);
}

/// Applies committed transactions, updates the serving period and proposes queued writes, until
/// no job can continue. `since_snapshot` counts the progress toward the next snapshot.
pub fn settle(
    service: &mut Service,
    env: &mut Env,
    replication: &mut impl Replication,
    since_snapshot: &mut u64,
) {
    loop {
        catch_up(service, env, replication, since_snapshot);
        let had_mismatch = service.mismatch().is_some();
        update_period(service, env, replication);
        // A new leader whose tree differed from its predecessor's must let the learners outvote it.
        if had_mismatch && let ServingRole::Leader(leading) = &mut service.role {
            leading.request_comparison();
        }
        service.run_jobs(env);
        // A leader that proposed faster than it applies would fall behind without a limit.
        let continues = if has_unapplied(service, replication) {
            env.budget.paused().is_empty()
        } else {
            propose(service, env, replication)
        };
        if !continues {
            return;
        }
    }
}

/// Returns whether committed transactions wait for a later slice.
pub fn has_unapplied(service: &Service, replication: &impl Replication) -> bool {
    let committed = replication.committed();
    let next = || replication.history().after(service.applied()).next();
    service.applied() < committed && next().is_some_and(|entry| entry.zxid <= committed)
}

/// Speeds up startup by jumping to `end`, the tree that recovery computed from the whole history.
///
/// Returns `end` unchanged while nothing new is committed, so that the caller can try again.
/// Otherwise returns `None`. The jump happens only if all of `end` is committed and the service has
/// no clients yet. In other cases, [`settle`] applies the transactions one by one.
pub fn skip_to_recovered(
    service: &mut Service,
    env: &Env,
    replication: &impl Replication,
    since_snapshot: &mut u64,
    end: Snapshot<Tree>,
) -> Option<Snapshot<Tree>> {
    let committed = replication.committed();
    let history = replication.history();
    if committed == service.applied() {
        return Some(end);
    }
    let entries = || {
        let entries = history.after(service.applied());
        entries.take_while(|entry| entry.zxid <= end.zxid)
    };
    // Synchronization may have replaced the history since recovery. In that case, its last digest
    // does not match `end`.
    let digest = entries().filter_map(|entry| entry.txn.digest).last();
    let is_its_end = history.contains(end.zxid) && digest == Some(end.state.digest());
    let continues = history.start() <= service.applied() && committed >= end.zxid;
    if is_its_end && continues && !service.is_serving() && service.connections.is_empty() {
        let interval = Interval::after(&history.snapshot().state, service.resources());
        let shares = entries().map(|entry| interval.progress(env.config, &entry.txn));
        *since_snapshot = shares.fold(*since_snapshot, u64::saturating_add);
        service.skip(history, end);
    }
    None
}

/// Applies newly committed transactions, and takes a snapshot when one is due.
fn catch_up(
    service: &mut Service,
    env: &mut Env,
    replication: &mut impl Replication,
    since_snapshot: &mut u64,
) {
    let committed = replication.committed();
    let history = replication.history();
    if history.start() > service.applied() {
        let snapshot = history.snapshot();
        service.restore(env, snapshot.state.clone(), snapshot.zxid);
        *since_snapshot = 0;
    }
    // Most steps commit nothing, and searching the history would dominate their cost.
    if service.applied() < committed {
        let interval = Interval::after(&history.snapshot().state, service.resources());
        let entries = history.after(service.applied());
        for Entry { zxid, txn } in entries.take_while(|entry| entry.zxid <= committed) {
            if service.is_backlog_full(env.config) {
                env.budget.charge(Job::Apply, env.config.job_budget);
            }
            let tree = &service.tree;
            if !service
                .quota_count
                .run(&mut env.budget, Job::Apply, tree, txn)
                || !env.budget.take(Job::Apply, cost::of(txn, tree))
            {
                break;
            }
            service.apply(env, *zxid, txn);
            *since_snapshot = since_snapshot.saturating_add(interval.progress(env.config, txn));
        }
    }
    // The last snapshot keeps the deleted znodes in memory.
    let kept = replication.history().snapshot().state.logical_size();
    let has_halved = kept > 2 * service.tree.logical_size() + MIN_RELEASED_BYTES;
    if *since_snapshot >= env.config.snap_count || has_halved && *since_snapshot > 0 {
        *since_snapshot = 0;
        replication.compact(Snapshot {
            zxid: service.applied(),
            state: service.tree().clone(),
        });
    }
}

/// A tree that has halved gets a new snapshot if that releases at least this many bytes.
const MIN_RELEASED_BYTES: u64 = 1 << 20;

/// The limits on the transactions between two snapshots, in bytes.
struct Interval {
    /// The size of the tree in the last snapshot.
    tree: u64,
    /// The limit on the transactions with their overhead, which the memory and the disk determine.
    max_bytes: u64,
    /// The limit on the parts of that tree which they copy.
    max_copied_bytes: Option<u64>,
}

impl Interval {
    fn after(snapshot: &Tree, resources: Resources) -> Self {
        Self {
            tree: snapshot.approximate_data_size(),
            max_bytes: resources.max_interval_bytes(),
            max_copied_bytes: resources.max_copied_bytes(snapshot.logical_size()),
        }
    }

    /// Returns how much a transaction counts toward the next snapshot, in units of `snap_count`.
    ///
    /// A transaction counts 1, plus its largest share of a limit. A snapshot is thus due when the
    /// count, the size or their combination reaches the limit. ZooKeeper instead picks a random
    /// point between half of a limit and the full limit.
    ///
    /// All transactions since the last snapshot stay in memory, so their size is also limited to
    /// that of the tree, and to `snap_size`.
    fn progress(&self, config: &Config, txn: &Txn) -> u64 {
        let limit = match config.snap_size {
            0 => self.tree.max(MIN_SNAPSHOT_INTERVAL_BYTES),
            limit => self.tree.max(MIN_SNAPSHOT_INTERVAL_BYTES).min(limit),
        };
        let weight = txn.body.weight() as u64;
        let share = |bytes: u64, limit: u64| bytes.saturating_mul(config.snap_count) / limit;
        let logged = share(weight + TXN_OVERHEAD_BYTES as u64, self.max_bytes);
        let copied = (self.max_copied_bytes).map_or(0, |it| share(copied_by(&txn.body), it));
        share(weight, limit).max(logged).max(copied) + 1
    }
}

/// Returns the initial progress toward the first snapshot. It depends on the server id, so that the
/// servers of an ensemble take their snapshots at different times.
pub fn initial_snapshot_progress(config: &Config) -> u64 {
    /// 2^64 divided by the golden ratio. Its multiples are spread evenly, for any number of
    /// servers.
    const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
    let share = u128::from(GOLDEN.wrapping_mul(config.sid.0));
    ((u128::from(config.snap_count) * share) >> 64) as u64
}

/// Starts or ends the serving period to match the state of the replication layer.
fn update_period(service: &mut Service, env: &mut Env, replication: &impl Replication) {
    let me = env.config.sid;
    // A period must start from a tree that has all that earlier leaders have committed.
    let may_start = !has_unapplied(service, replication);
    let may_serve = may_start || service.is_serving();
    let leader = may_serve
        .then(|| service.leader_to_serve(me, replication))
        .flatten();
    let history = replication.history();
    record_proposal(service, history);
    service.epoch = replication.epoch();
    // The history must end with the last transaction that the leader's service knows about.
    // Otherwise its tree of proposals is wrong, and the period must restart.
    let is_out_of_sync = service
        .proposed()
        .is_some_and(|proposed| proposed != history.last_zxid());
    if leader == service.leader(me) && !is_out_of_sync {
        return;
    }
    match leader.filter(|_| may_start) {
        None => service.suspend(env),
        Some(leader) if leader == me => {
            let in_flight = history.after(service.applied());
            let in_flight = in_flight.map(|Entry { zxid, txn }| (*zxid, &**txn));
            service.begin_leading(env, replication.epoch(), in_flight);
        }
        Some(leader) => service.begin_following(env, leader, replication.epoch()),
    }
}

/// Returns whether Zab may have proposed this transaction by itself. Zab proposes the activation of
/// a new membership, and no-ops that confirm its leadership.
fn is_proposed_by_zab(body: &TxnBody) -> bool {
    matches!(body, TxnBody::Activate | TxnBody::Noop)
}

/// Passes transactions that Zab proposed by itself (activations and no-ops) to the leader's
/// service.
fn record_proposal(service: &mut Service, history: &History<TreePayload>) {
    // Usually there are none.
    if let Some(proposed) = service.proposed()
        && proposed != history.last_zxid()
    {
        let entries = history.after(proposed);
        for Entry { zxid, txn } in entries.take_while(|entry| is_proposed_by_zab(&entry.txn.body)) {
            service.record_proposal(*zxid, txn);
        }
    }
}

/// Proposes the queued writes that are ready, as one batch. Returns whether there were any.
fn propose(service: &mut Service, env: &mut Env, replication: &mut impl Replication) -> bool {
    let Some(first) = replication.next_zxid() else {
        return false; // The writes stay queued.
    };
    if let ServingRole::Leader(leading) = &mut service.role {
        leading.waiting.on_saved(replication.saved());
        leading.is_file_due = replication.is_file_due();
    }
    let mut batch = Vec::new();
    for counter in first.counter()..=replication.max_counter() {
        if !env.budget.take(Job::Propose, 0) {
            break;
        }
        let probe = service.leader_state().and_then(LeaderState::probe);
        let ensemble = || {
            let mut status = replication.ensemble();
            let behind = probe.map_or(ServerSet::EMPTY, |probe| replication.servers_behind(probe));
            status.catching_up = status.catching_up.union(&behind);
            status
        };
        let zxid = Zxid::new(first.epoch(), counter);
        let Some(txn) = service.next_proposal(env, zxid, &ensemble) else {
            break;
        };
        // A reconfiguration changes the status of the ensemble, on which the next write may depend.
        let is_last = matches!(txn.body, TxnBody::Reconfigure { .. });
        batch.push(Arc::new(txn));
        if is_last {
            break;
        }
    }
    if batch.is_empty() {
        return false;
    }
    replication.propose(batch);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::{SessionId, TxnBody};
    use std::time::Duration;

    fn txn(bytes: usize) -> Txn {
        Txn {
            session: SessionId(1),
            cxid: 1,
            time: 1,
            body: TxnBody::SetData {
                path: "/a".to_owned(),
                data: vec![0; bytes].into(),
                version: 1,
            },
            digest: None,
        }
    }

    #[test]
    fn servers_take_snapshots_at_different_times() {
        let begin =
            |sid| initial_snapshot_progress(&Config::new(ServerId(sid), 1, Duration::from_secs(1)));
        let mut begins: Vec<u64> = (1..=5).map(begin).collect();
        begins.sort_unstable();
        let first_again = begins[0] + 100_000;
        let next = begins.iter().skip(1).chain([&first_again]);
        assert!(
            begins
                .iter()
                .zip(next)
                .all(|(one, next)| next - one > 14_000),
            "{begins:?}"
        );
    }

    #[test]
    fn snapshot_is_due_by_count_or_by_size() {
        let config = Config::new(ServerId(1), 1, Duration::from_secs(1));
        let interval = |tree| Interval {
            tree,
            max_bytes: u64::MAX,
            max_copied_bytes: None,
        };
        let share = |config: &Config, tree, bytes| interval(tree).progress(config, &txn(bytes));
        let nearly_full = Interval {
            max_copied_bytes: Some(50 << 20),
            ..interval(0)
        };
        assert_eq!(nearly_full.progress(&config, &txn(10)), 4);
        assert_eq!(share(&config, 0, 10), 1);
        // 32 MiB divided by 100,000 transactions is 335 bytes.
        assert_eq!(share(&config, 0, 400), 2);
        assert_eq!(share(&config, 64 << 20, 400), 1, "the tree is larger");
        assert_eq!(share(&config, 8 << 30, 1 << 20), 25, "no more than 4 GB");
        let limited = Config {
            snap_size: 1 << 20,
            ..config
        };
        assert_eq!(share(&limited, 8 << 30, 1 << 20), 100_001);
    }
}
