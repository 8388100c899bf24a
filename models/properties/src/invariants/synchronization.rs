//! The invariants of synchronization and broadcast, which historical ZooKeeper bugs violated.
//!
//! They require only what the protocol guarantees on a network that loses and reorders messages.
//!
//! Spec: `spec/invariants.toml`, `spec/verification/bugs.md`.

use super::describe::{entry, epochs, history};
use super::ensemble::covers;
use super::{Ensemble, Recorded, Server, Stored, Verdict, unless_flagged, whole};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Broadcast, Difference, Message, Payload, State, Storage, Zab};

impl<'a, P: Recorded> Ensemble<'a, P> {
    /// Returns the storage, in memory and on disk, of each server that has adopted an epoch and has
    /// promised no later one.
    fn adopted(&self) -> impl Iterator<Item = Stored<'a, P>> {
        self.stored().filter(|(_, storage, _)| {
            storage.current_epoch == storage.accepted_epoch && storage.current_epoch > Epoch(0)
        })
    }

    /// Returns the last zxid of the initial history of each epoch that had an established leader.
    fn initial_histories(&self) -> impl Iterator<Item = (Epoch, Zxid)> {
        let led = |epoch| self.record.leaders.iter().any(|(led, _)| *led == epoch);
        let initial = self.record.initial.iter().copied();
        initial.filter(move |(epoch, _)| led(*epoch))
    }
}

pub(super) fn holds<P: Recorded>(storage: &Storage<P>, zxid: Zxid) -> bool {
    zxid == Zxid::ZERO || whole(storage).any(|entry| entry.zxid == zxid)
}

fn is_prefix<P: Recorded>(a: &Storage<P>, b: &Storage<P>) -> bool {
    let mut b = whole(b);
    whole(a).all(|entry| b.next() == Some(entry))
}

/// Invariant: an established leader has the initial histories of all earlier established epochs.
pub fn initial_history_integrity<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, later, state) in e.established() {
        for (epoch, zxid) in e.initial_histories().filter(|(epoch, _)| *epoch < later) {
            ensure!(
                holds(state.storage(), zxid),
                "the initial history of epoch {epoch} ends at {zxid}; server {id}, the leader of \
                 epoch {later}, has {}",
                history(state.storage())
            );
        }
    }
    Ok(())
}

/// Witness: a leader is established after an epoch whose initial history was not empty.
pub fn nonempty_epoch_replaced<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().any(|(_, later, _)| {
        e.initial_histories()
            .any(|(epoch, zxid)| epoch < later && zxid > Zxid::ZERO)
    })
}

/// Invariant: of two servers in the same epoch, the history of one is a prefix of the other's. Both
/// histories are prefixes of the leader's.
pub fn history_consistency<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    let in_epoch = |epoch| {
        e.adopted()
            .filter(move |(_, s, _)| s.current_epoch == epoch)
    };
    let may_fork = !e.stores_one_sequence();
    for (i, a, here) in e.adopted().filter(|_| may_fork) {
        let epoch = a.current_epoch;
        for (j, b, there) in in_epoch(epoch).filter(|(j, ..)| i < *j) {
            let is_consistent = a.history == b.history || is_prefix(a, b) || is_prefix(b, a);
            ensure!(
                is_consistent,
                "in epoch {epoch} server {i} has {} {here}, server {j} has {} {there}; \
                 neither is a prefix of the other",
                history(a),
                history(b)
            );
        }
    }
    for (id, leader, &Broadcast { epoch, .. }) in e.epochs() {
        for (i, storage, location) in in_epoch(epoch) {
            ensure!(
                is_prefix(storage, leader.storage()),
                "in epoch {epoch} server {i} has {} {location}, which is not a prefix of {}, \
                 the history of its leader, server {id}",
                history(storage),
                history(leader.storage())
            );
        }
    }
    Ok(())
}

/// Witness: a server has adopted an epoch, and its leader has a longer history.
pub fn leader_is_ahead<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(_, leader, broadcast)| {
        let last = leader.storage().history.last_zxid();
        e.adopted().any(|(_, storage, _)| {
            storage.current_epoch == broadcast.epoch && storage.history.last_zxid() < last
        })
    })
}

/// Invariant: an established leader has every transaction of an earlier epoch that any server has
/// ever delivered.
pub fn leader_completeness<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, epoch, state) in e.established() {
        for t in e.delivered_before(epoch) {
            let is_held = whole(state.storage()).any(|held| held == t);
            ensure!(
                is_held,
                "{} has been delivered; server {id}, the leader of epoch {epoch}, has {}",
                entry::<P>(t),
                history(state.storage())
            );
        }
    }
    Ok(())
}

/// Invariant: if a leader counts a voter's acknowledgement, the epoch and the acknowledged
/// transactions are on that voter's disk until it promises a later epoch. Observers are exempt,
/// because their disks may be replaced.
pub fn acknowledged_is_held<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state, Broadcast { epoch, acked, .. }) in e.epochs() {
        let voters = e.zab.voter_config(state);
        for (peer, zxid) in acked.iter().filter(|(peer, _)| voters.votes(**peer)) {
            let Some(Server { disk, .. }) = e.server(*peer) else {
                continue;
            };
            let moved_on = disk.accepted_epoch > *epoch;
            let is_held = disk.current_epoch >= *epoch && (covers(disk, *zxid) || moved_on);
            ensure!(
                is_held,
                "server {id}, the leader of epoch {epoch}, counts everything up to {zxid} as \
                 acknowledged by server {peer}, whose disk has {} and {}",
                epochs(disk),
                history(disk)
            );
        }
    }
    Ok(())
}

/// Witness: a leader has received an acknowledgement of a transaction.
pub fn transaction_acknowledged<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs()
        .any(|(_, _, broadcast)| broadcast.acked.values().any(|zxid| *zxid > Zxid::ZERO))
}

/// Invariant: a server's history contains its commit point.
pub fn commit_held<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        ensure!(
            covers(state.storage(), state.committed()),
            "server {id} considers everything up to {} committed, but has {}",
            state.committed(),
            history(state.storage())
        );
    }
    Ok(())
}

/// Invariant: the commit point of a running server never decreases.
pub fn commit_never_decreases<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.commit_decreased)
}

/// Invariant: a server delivers the initial history of its epoch before it serves clients.
pub fn up_to_date<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.served_too_early)
}

/// Witness: a follower serves clients in an epoch whose initial history is not empty.
pub fn serving_adopted_history<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let followers = e.running().filter_map(|(_, state)| state.follower());
    let epochs = followers.filter_map(|follower| follower.epoch.filter(|_| follower.serving));
    epochs
        .flat_map(|epoch| e.initial_ends(epoch))
        .any(|zxid| zxid > Zxid::ZERO)
}

/// Invariant: a leader sends each streaming follower the commit point and every proposal after the
/// follower's acknowledgement. With flow control, a follower that starts streaming receives enough
/// to notice what it lacks, and new proposals wait behind those that it has missed.
pub fn late_joiner_caught_up<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.left_behind)
}

/// Witness: an established leader has made a proposal, and a synchronized learner has acknowledged
/// only the initial history.
pub fn late_joiner_behind<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(_, state, broadcast)| {
        let mut acked = broadcast.acked.values();
        broadcast.established
            && state.storage().history.last_zxid() > broadcast.initial
            && acked.any(|zxid| *zxid == broadcast.initial)
    })
}

/// Returns whether a leader's step omits a message that a synchronized follower needs. The message
/// is either a proposal that the follower lacks, or the commit point for a follower that has just
/// become synchronized. The checker evaluates this for every step.
pub fn leaves_behind<P: Payload>(
    zab: &Zab<P>,
    before: &State<P>,
    after: &State<P>,
    sent: &[(ServerId, &Message<P>)],
) -> bool {
    left_behind(zab, before, after, sent).is_some()
}

/// Returns whether a leader's new proposals wait behind those that a learner has missed.
fn has_backlog<P: Payload>(leader: &State<P>, peer: ServerId) -> bool {
    let progress = leader.progress(peer);
    progress.may_return || progress.backlog.is_some_and(|it| it.has_unsent)
}

/// A message that a leader failed to send.
pub(super) enum Omission {
    /// The first proposal that was not sent.
    Proposal(Zxid),
    /// The commit point.
    Commit(Zxid),
}

/// Returns a follower for which a leader's step omits a message, and that message.
pub(super) fn left_behind<P: Payload>(
    zab: &Zab<P>,
    before: &State<P>,
    after: &State<P>,
    sent: &[(ServerId, &Message<P>)],
) -> Option<(ServerId, Omission)> {
    let old = before.broadcast()?;
    let new = after.broadcast()?;
    if old.epoch != new.epoch {
        return None;
    }
    let acked = new.acked.iter();
    let votes = |peer| zab.voter_config(before).votes(peer) && zab.voter_config(after).votes(peer);
    let mut voters = acked.filter(|(peer, _)| votes(**peer) && after.streaming().contains(**peer));
    voters.find_map(|(peer, zxid)| {
        let known = before.streaming().contains(*peer);
        let from = if known {
            before.storage().history.last_zxid()
        } else {
            *zxid
        };
        let to_peer = || sent.iter().filter(|(to, _)| to == peer);
        let last = after.storage().history.last_zxid();
        let may_fetch = !known && zab.config.flow_control.is_some();
        // A later commit point reveals the gap as well as the last proposal does.
        let needs_last = *zxid >= after.committed();
        let is_required = |zxid| {
            if may_fetch {
                let is_new = zxid > before.storage().history.last_zxid();
                needs_last && zxid == last && !(is_new && has_backlog(after, *peer))
            } else {
                !has_backlog(before, *peer) && !has_backlog(after, *peer)
            }
        };
        let mut required = after
            .storage()
            .history
            .after(from)
            .filter(|t| is_required(t.zxid));
        let unsent = required.find(|t| {
            !to_peer().any(|(_, message)| match message {
                Message::Propose(proposal) => proposal.batch.iter().any(|it| it.zxid == t.zxid),
                // The rest follows when the snapshot is acknowledged.
                Message::Sync(sync) => matches!(sync.step, Difference::Snap { .. }),
                _ => false,
            })
        });
        let committed = before.committed();
        let has_commit = to_peer()
            .any(|(_, message)| matches!(message, Message::Commit(sent) if sent.zxid >= committed));
        let omission = match unsent {
            Some(t) => Omission::Proposal(t.zxid),
            None if old.established && !known && !has_commit => Omission::Commit(committed),
            None => return None,
        };
        Some((*peer, omission))
    })
}
