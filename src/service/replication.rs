//! What the service needs of the replication beneath it, and how the two keep up with each other.
//!
//! Spec: `spec/5-service.md`, "The replica". Zab is one [`Replication`]; in the model of the service an
//! oracle is, which does whatever Zab may do. What this must never do: let the service see what is not
//! committed, but for the leader's judgement of requests.

use crate::reconfig::EnsembleStatus;
use crate::replica::ZooKeeper;
use crate::{Config, Env, Service};
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, History, Snapshot};
use znode::{Tree, Txn, TxnBody};

/// So many bytes of transactions are held whatever the size of the tree.
const SMALL: u64 = 32 << 20;
/// A leader puts a snapshot off for a learner until it is due so many times over, and no longer: a learner may never be done.
const OVERDUE: u64 = 4;

/// A replicated history of transactions, as one server has it.
pub trait Replication {
    /// Everything up to here is committed, and may be applied.
    fn committed(&self) -> Zxid;
    /// Under whom this server serves clients now: itself if it leads, `None` while it must not.
    fn leader(&self) -> Option<ServerId>;
    /// The epoch of that leadership.
    fn epoch(&self) -> Epoch;
    /// What this server has of the history; all that is committed here is in it.
    fn history(&self) -> &History<ZooKeeper>;
    /// The zxid that the next proposal gets, or `None` while nothing can be proposed here.
    fn next_zxid(&self) -> Option<Zxid>;
    /// Everything up to here is on this server's disk.
    fn saved(&self) -> Zxid {
        self.committed()
    }
    /// Who is up to date with this leader, and whether members are being replaced.
    fn ensemble(&self) -> EnsembleStatus;
    /// Whether a server follows this leader that has acknowledged nothing yet. What it needs next is what comes after the last snapshot.
    fn synchronizes(&self) -> bool {
        false
    }
    /// Appends a transaction, with [`Self::next_zxid`], to be committed if it can be.
    fn propose(&mut self, txn: Txn);
    /// A snapshot at a committed transaction: what lies before it need not be kept as transactions.
    fn compact(&mut self, snapshot: Snapshot<Tree>);
}

/// Lets the service catch up with the replication and the replication with the service, until neither
/// has anything to say. `since_snapshot` counts what was applied since the last snapshot: see
/// `share_of_snapshot`.
pub fn settle(
    service: &mut Service,
    env: &mut Env,
    below: &mut impl Replication,
    since_snapshot: &mut u64,
) {
    loop {
        catch_up(service, env, below, since_snapshot);
        follow_period(service, env, below);
        if !propose(service, env, below) {
            return;
        }
    }
}

/// Takes over what the whole history comes to, which is known when a server starts: its storage has applied everything to look whether it
/// is sound. Until all that is committed there is nothing to do, and whoever has to apply less, or has clients already, does it by steps:
/// then this returns `None`, too.
pub fn start_at_end(
    service: &mut Service,
    env: &Env,
    below: &impl Replication,
    since_snapshot: &mut u64,
    end: Snapshot<Tree>,
) -> Option<Snapshot<Tree>> {
    let (committed, history) = (below.committed(), below.history());
    if committed == service.applied() {
        return Some(end);
    }
    let entries = || {
        let entries = history.after(service.applied());
        entries.take_while(|entry| entry.zxid <= end.zxid)
    };
    // The history may have been replaced by another one in the meantime: then the digest beside its transactions is not that of this state.
    let digest = entries().filter_map(|entry| entry.txn.digest).last();
    let is_its_end = history.contains(end.zxid) && digest == Some(end.state.digest());
    let continues = history.start() <= service.applied() && committed >= end.zxid;
    if is_its_end && continues && service.is_unused() {
        let size = size_of_tree(history);
        let shares = entries().map(|entry| share_of_snapshot(env.config, size, &entry.txn));
        *since_snapshot = shares.fold(*since_snapshot, u64::saturating_add);
        service.skip(history, end);
    }
    None
}

/// What limits the size of the transactions that are held: the tree's, as it was in the last snapshot.
fn size_of_tree(history: &History<ZooKeeper>) -> u64 {
    history.snapshot().state.approximate_data_size()
}

/// Applies what is committed.
fn catch_up(
    service: &mut Service,
    env: &mut Env,
    below: &mut impl Replication,
    since_snapshot: &mut u64,
) {
    let committed = below.committed();
    let history = below.history();
    if history.start() > service.applied() {
        let snapshot = history.snapshot();
        service.restore(env, snapshot.state.clone(), snapshot.zxid);
        *since_snapshot = 0;
    }
    // With most steps nothing is committed, and to find the place in the history would cost more than all the rest.
    if service.applied() < committed {
        let entries = history.after(service.applied());
        for Entry { zxid, txn } in entries.take_while(|entry| entry.zxid <= committed) {
            service.apply(env, *zxid, txn);
            let share = share_of_snapshot(env.config, size_of_tree(history), txn);
            *since_snapshot = since_snapshot.saturating_add(share);
        }
    }
    let due = env.config.snap_count;
    // After a new snapshot a learner that is being sent the last one would need that one, too, and so on while clients write.
    let is_put_off = || below.synchronizes() && *since_snapshot < due.saturating_mul(OVERDUE);
    if *since_snapshot >= due && !is_put_off() {
        *since_snapshot = 0;
        below.compact(Snapshot {
            zxid: service.applied(),
            state: service.tree().clone(),
        });
    }
}

/// What a transaction counts on the way to the next snapshot: one, and its part of the bytes after which one
/// is due as well. So a snapshot is due when the share of either limit, or of both together, is used up.
/// (ZooKeeper draws the point at random between a half of a limit and the whole.)
///
/// All transactions since the snapshot are held in memory. So they may have as many bytes as the tree, and no more than the configuration says.
fn share_of_snapshot(config: &Config, tree: u64, txn: &Txn) -> u64 {
    let limit = match config.snap_size {
        0 => tree.max(SMALL),
        limit => tree.max(SMALL).min(limit),
    };
    let by_size = (txn.body.weight() as u64).saturating_mul(config.snap_count);
    by_size / limit + 1
}

/// Where a server begins to count, as if so much had happened since a snapshot: each somewhere else, so that not all of an ensemble write
/// theirs at one time.
pub fn head_start(config: &Config) -> u64 {
    /// 2^64 divided by the golden ratio: multiples of it are far from each other, however many there are.
    const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
    let share = u128::from(GOLDEN.wrapping_mul(config.sid.0.into()));
    ((u128::from(config.snap_count) * share) >> 64) as u64
}

/// Begins and ends the period in which clients are served.
fn follow_period(service: &mut Service, env: &mut Env, below: &impl Replication) {
    let me = env.config.sid;
    let leader = service.leader_to_serve(me, below);
    let history = below.history();
    take_in(service, history);
    // What the leader's service has proposed is the end of the history, unless somebody else has
    // changed it: then the service's judgements are void.
    let astray = service
        .proposed()
        .is_some_and(|proposed| proposed != history.last_zxid());
    if leader == service.leader(me) && !astray {
        return;
    }
    match leader {
        None => service.end(env),
        Some(leader) if leader == me => {
            let in_flight = history.after(service.applied());
            let in_flight = in_flight.map(|Entry { zxid, txn }| (*zxid, &**txn));
            service.begin_leading(env, below.epoch(), in_flight);
        }
        Some(leader) => service.begin_following(env, leader, below.epoch()),
    }
}

/// Whether a transaction may be one that Zab proposes of its own: that members that were agreed on are in force, or nothing,
/// to learn that it still leads.
fn is_of_zab(body: &TxnBody) -> bool {
    matches!(body, TxnBody::Activate | TxnBody::Error(None))
}

/// Tells the leader's service of what Zab proposes of its own.
fn take_in(service: &mut Service, history: &History<ZooKeeper>) {
    // Most often there is nothing new.
    let Some(proposed) = service
        .proposed()
        .filter(|zxid| *zxid != history.last_zxid())
    else {
        return;
    };
    let entries = history.after(proposed);
    for Entry { zxid, txn } in entries.take_while(|entry| is_of_zab(&entry.txn.body)) {
        service.take_in(*zxid, txn);
    }
}

/// Proposes the next write, if there is one and it can be proposed.
fn propose(service: &mut Service, env: &mut Env, below: &mut impl Replication) -> bool {
    let Some(zxid) = below.next_zxid() else {
        return false; // The writes wait.
    };
    service.on_saved(below.saved());
    let Some(txn) = service.next_proposal(env, zxid, &|| below.ensemble()) else {
        return false;
    };
    below.propose(txn);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::time::Duration;
    use znode::{SessionId, TxnBody};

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
    fn the_servers_of_an_ensemble_take_their_snapshots_at_different_times() {
        let begin = |sid| head_start(&Config::new(ServerId(sid), 1, Duration::from_secs(1)));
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
    fn a_snapshot_is_due_after_so_many_transactions_or_so_many_bytes() {
        let config = Config::new(ServerId(1), 1, Duration::from_secs(1));
        let share = |config: &Config, tree, bytes| share_of_snapshot(config, tree, &txn(bytes));
        assert_eq!(share(&config, 0, 10), 1);
        // 32 MB are 100,000 times 335 bytes.
        assert_eq!(share(&config, 0, 400), 2);
        assert_eq!(share(&config, 64 << 20, 400), 1, "the tree is larger");
        assert_eq!(share(&config, 8 << 30, 1 << 20), 25, "no more than 4 GB");
        let limited = Config {
            snap_size: 1 << 20,
            ..config
        };
        assert_eq!(share(&limited, 8 << 30, 1 << 20), 100_001);
    }

    #[test]
    fn large_transactions_before_a_snapshot_are_not_all_kept() {
        let mut history = History::<ZooKeeper>::default();
        for counter in 1..=100 {
            history.append(Zxid::new(Epoch(1), counter), Arc::new(txn(1 << 20)));
        }
        let (last, state) = (history.last_zxid(), Tree::default());
        history.compact(Snapshot { zxid: last, state }, 500, last);
        assert_eq!(history.entries().len(), 31, "of 1 MB and a path each");
    }
}
