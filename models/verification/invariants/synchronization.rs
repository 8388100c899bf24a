//! The invariants of synchronization and broadcast, which historical ZooKeeper bugs violated.
//!
//! They require only what the protocol guarantees on a network that loses and reorders messages.
//!
//! Spec: `spec/invariants.toml`, `spec/bugs.md`.

use super::{Ensemble, Recorded, whole};
use types::{Epoch, ServerId, Zxid};
use zab::{Broadcast, Difference, Message, Payload, State, Storage, Zab};

impl<'a, P: Recorded> Ensemble<'a, P> {
    /// Returns the leaders that have completed discovery, each with the state of its epoch.
    pub(super) fn epochs(
        &self,
    ) -> impl Iterator<Item = (ServerId, &'a State<P>, &'a Broadcast)> + use<'_, 'a, P> {
        self.running()
            .filter_map(|(id, state)| Some((id, state, state.broadcast()?)))
    }

    /// Returns the storage, in memory and on disk, of each server that has adopted an epoch and has
    /// promised no later one.
    fn adopted(&self) -> impl Iterator<Item = (ServerId, &'a Storage<P>)> + use<'_, 'a, P> {
        self.servers
            .iter()
            .flat_map(|s| {
                let in_memory = s.state.map(State::storage);
                in_memory
                    .into_iter()
                    .chain([s.disk])
                    .map(|storage| (s.id, storage))
            })
            .filter(|(_, storage)| {
                storage.current_epoch == storage.accepted_epoch && storage.current_epoch > Epoch(0)
            })
    }

    /// Returns the last zxid of the initial history of each epoch that had an established leader.
    pub(super) fn initial_histories(&self) -> impl Iterator<Item = (Epoch, Zxid)> + use<'_, 'a, P> {
        let led = |epoch| self.record.leaders.iter().any(|(led, _)| *led == epoch);
        self.record
            .initial
            .iter()
            .copied()
            .filter(move |(epoch, _)| led(*epoch))
    }
}

pub(super) fn holds<P: Recorded>(storage: &Storage<P>, zxid: Zxid) -> bool {
    zxid == Zxid::ZERO || whole(storage).any(|entry| entry.zxid == zxid)
}

pub(super) fn is_prefix<P: Recorded>(a: &Storage<P>, b: &Storage<P>) -> bool {
    let mut b = whole(b);
    whole(a).all(|entry| b.next() == Some(entry))
}

/// Invariant: an established leader has the initial histories of all earlier established epochs.
pub fn initial_history_integrity<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().all(|(_, later, state)| {
        e.initial_histories()
            .filter(|(epoch, _)| *epoch < later)
            .all(|(_, zxid)| holds(state.storage(), zxid))
    })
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
pub fn history_consistency<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let alike = e.adopted().all(|(i, a)| {
        e.adopted()
            .filter(|(j, b)| i < *j && a.current_epoch == b.current_epoch)
            .all(|(_, b)| a.history == b.history || is_prefix(a, b) || is_prefix(b, a))
    });
    alike
        && e.epochs().all(|(_, leader, broadcast)| {
            e.adopted()
                .filter(|(_, storage)| storage.current_epoch == broadcast.epoch)
                .all(|(_, storage)| is_prefix(storage, leader.storage()))
        })
}

/// Witness: a server has adopted an epoch, and its leader has a longer history.
pub fn leader_is_ahead<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(_, leader, broadcast)| {
        let last = leader.storage().history.last_zxid();
        e.adopted().any(|(_, storage)| {
            storage.current_epoch == broadcast.epoch && storage.history.last_zxid() < last
        })
    })
}

/// Invariant: an established leader has every transaction of an earlier epoch that any server has
/// ever delivered.
pub fn leader_completeness<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().all(|(_, epoch, state)| {
        e.record
            .delivered
            .iter()
            .filter(|t| t.zxid.epoch() < epoch)
            .all(|t| whole(state.storage()).any(|entry| entry == t))
    })
}

/// Invariant: if a leader counts a voter's acknowledgement, the epoch and the acknowledged
/// transactions are on that voter's disk until it promises a later epoch. Observers are exempt,
/// because their disks may be replaced.
pub fn acknowledged_is_held<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().all(|(_, state, broadcast)| {
        let votes = |peer| e.zab.voter_config(state).votes(peer);
        let acked = broadcast.acked.iter().filter(|(peer, _)| votes(**peer));
        acked.into_iter().all(|(peer, zxid)| {
            e.servers.iter().filter(|s| s.id == *peer).all(|s| {
                let moved_on = s.disk.accepted_epoch > broadcast.epoch;
                let holds = s.disk.history.covers(*zxid) || moved_on;
                s.disk.current_epoch >= broadcast.epoch && holds
            })
        })
    })
}

/// Witness: a leader has received an acknowledgement of a transaction.
pub fn transaction_acknowledged<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs()
        .any(|(_, _, broadcast)| broadcast.acked.values().any(|zxid| *zxid > Zxid::ZERO))
}

/// Invariant: a server's history contains its commit point.
pub fn commit_held<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .all(|(_, state)| state.storage().history.covers(state.committed()))
}

/// Invariant: a server delivers the initial history of its epoch before it serves clients.
pub fn up_to_date<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !e.record.served_too_early
}

/// Witness: a follower serves clients in an epoch whose initial history is not empty.
pub fn serving_adopted_history<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .filter(|(_, state)| !state.is_leading() && state.serving())
        .any(|(_, state)| {
            e.record
                .initial
                .iter()
                .any(|(epoch, zxid)| Some(*epoch) == state.epoch() && *zxid > Zxid::ZERO)
        })
}

/// Returns whether a step made a server start serving before it delivered the initial history.
pub(super) fn serves_too_early<P: Recorded>(
    initial: &[(Epoch, Zxid)],
    before: Option<&State<P>>,
    after: &State<P>,
) -> bool {
    after.serving()
        && !before.is_some_and(State::serving)
        && initial
            .iter()
            .any(|(epoch, zxid)| Some(*epoch) == after.epoch() && *zxid > after.committed())
}

/// Invariant: a leader sends each synchronized follower the commit point and every proposal after
/// the follower's acknowledgement.
pub fn late_joiner_caught_up<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !e.record.left_behind
}

/// Witness: an established leader has made a proposal, and a synchronized learner has acknowledged
/// only the initial history.
pub fn late_joiner_behind<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(_, state, broadcast)| {
        broadcast.established
            && state.storage().history.last_zxid() > broadcast.initial
            && broadcast
                .acked
                .values()
                .any(|zxid| *zxid == broadcast.initial)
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
    let (old, new) = (before.broadcast()?, after.broadcast()?);
    if old.epoch != new.epoch {
        return None;
    }
    let acked = new.acked.iter();
    let votes = |peer| zab.voter_config(before).votes(peer) && zab.voter_config(after).votes(peer);
    let mut voters = acked.filter(|(peer, _)| votes(**peer));
    voters.find_map(|(peer, zxid)| {
        let known = old.acked.contains_key(peer);
        let from = if known {
            before.storage().history.last_zxid()
        } else {
            *zxid
        };
        let to_peer = || {
            sent.iter()
                .filter(|(to, _)| to == peer)
                .map(|(_, message)| message)
        };
        let unsent = after.storage().history.after(from).find(|t| {
            !to_peer().any(|message| match message {
                Message::Propose(zab::Proposal { entry, .. }) => entry.zxid == t.zxid,
                Message::Sync(zab::SyncStep {
                    step: Difference::Snap { .. },
                    ..
                }) => true, // The rest follows when the snapshot is acknowledged.
                _ => false,
            })
        });
        let committed = before.committed();
        let has_commit = to_peer()
            .any(|message| matches!(message, Message::Commit(sent) if sent.zxid >= committed));
        let omission = match unsent {
            Some(t) => Omission::Proposal(t.zxid),
            None if old.established && !known && !has_commit => Omission::Commit(committed),
            None => return None,
        };
        Some((*peer, omission))
    })
}
