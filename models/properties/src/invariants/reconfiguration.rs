//! The invariants of reconfiguration, and of the promises whose quorums it changes.
//!
//! Spec: `spec/extensions/reconfiguration.md`, `spec/invariants.toml`.

use super::{Ensemble, Recorded, Verdict, entry, history, servers, unless_flagged, whole};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Change, DiskState, Entry, Message, Storage, Zab};

/// A delivered proposal of the membership `next`, while the membership `before` was active.
struct Delivered<'a, T> {
    entry: &'a Entry<T>,
    before: Membership,
    next: Membership,
}

/// Returns the proposals of memberships that any server has delivered, in order.
fn proposals<'a, P: Recorded>(e: &Ensemble<'a, P>) -> Vec<Delivered<'a, P::Txn>> {
    let mut all: Vec<Delivered<'a, P::Txn>> = Vec::new();
    let mut active = None;
    for entry in &e.record.delivered {
        match P::change(&entry.txn) {
            Some(Change::Propose(next)) => all.push(Delivered {
                entry,
                before: active.as_ref().unwrap_or(&e.zab.config.membership).clone(),
                next,
            }),
            Some(Change::Activate) => active = all.last().map(|last| last.next.clone()),
            None => {}
        }
    }
    all
}

/// Returns the memberships of which the last delivered transaction needs a quorum.
///
/// The transaction that proposes a membership needs a quorum of the old and of the new membership.
/// Later transactions need a quorum of the new one.
pub fn deciding_memberships<P: Recorded>(e: &Ensemble<'_, P>) -> impl Iterator<Item = Membership> {
    let (old, new) = match proposals(e).pop() {
        None => (None, e.zab.config.membership.clone()),
        Some(last) if Some(last.entry) == e.record.delivered.last() => {
            (Some(last.before), last.next)
        }
        Some(last) => (None, last.next),
    };
    old.into_iter().chain([new])
}

/// Returns the servers that have `entry` on their disks.
pub fn holders<P: Recorded>(e: &Ensemble<'_, P>, entry: &Entry<P::Txn>) -> ServerSet {
    let servers = e.servers.iter();
    let holders = servers.filter(|s| whole(s.disk).any(|held| held == entry));
    holders.map(|s| s.id).collect()
}

/// Invariant: a delivered proposal of a membership is on the disks of a quorum of the new
/// membership and a quorum of the old one.
pub fn reconfigured_by_both<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for proposal in proposals(e) {
        let holders = holders(e, proposal.entry);
        for (which, membership) in [("old", &proposal.before), ("new", &proposal.next)] {
            ensure!(
                membership.is_quorum(&holders),
                "{} has been delivered, but is on the disk of {}, which is not a quorum of the \
                 {which} voters, {}",
                entry::<P>(proposal.entry),
                servers(holders),
                servers(membership.voters.clone())
            );
        }
    }
    Ok(())
}

/// Witness: the proposal of a new membership has been delivered.
pub fn reconfiguration_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !proposals(e).is_empty()
}

/// Invariant: a history activates a membership only after some server has delivered its proposal.
pub fn activated_after_commit<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    let delivered = e.record.delivered.last().map_or(Zxid::ZERO, |t| t.zxid);
    for (id, proposed) in activations(e) {
        let is_delivered = proposed <= delivered;
        ensure!(
            is_delivered,
            "server {id} has activated the membership proposed at {proposed}, but the last \
             delivered zxid is {delivered}"
        );
    }
    Ok(())
}

/// Witness: a server has a transaction that activates a membership.
pub fn membership_activated<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    activations(e).next().is_some()
}

/// Returns the active membership after the transaction `end`, and the proposed one if there is any.
///
/// This reads the transactions themselves, so that it does not share a mistake with the protocol's
/// index of memberships.
fn memberships_at<P: Recorded>(
    initial: &Membership,
    storage: &Storage<P>,
    end: Zxid,
) -> Vec<Membership> {
    let mut active = None;
    let mut proposed = None;
    for entry in whole(storage).take_while(|entry| entry.zxid <= end) {
        match P::change(&entry.txn) {
            Some(Change::Propose(next)) => proposed = Some(next),
            Some(Change::Activate) => active = proposed.take().or(active),
            None => {}
        }
    }
    let active = active.unwrap_or_else(|| initial.clone());
    [active].into_iter().chain(proposed).collect()
}

/// Invariant: a server uses the memberships that its whole history defines.
pub fn membership_follows_history<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        let expected = memberships_at(
            &e.zab.config.membership,
            state.storage(),
            state.summary().last_zxid,
        );
        let used = e.zab.voter_config(state);
        let voters = |membership: &Membership| servers(membership.voters.clone());
        ensure!(
            used.memberships().eq(&expected),
            "server {id} has {}, but requires a quorum of {}",
            history(state.storage()),
            Vec::from_iter(used.memberships().map(voters)).join(", and of ")
        );
    }
    Ok(())
}

/// Invariant: a leader starts to synchronize only after a quorum of each membership of the initial
/// history has promised the epoch or a later one.
///
/// A wrong quorum in discovery loses a transaction only if another quorum commits one meanwhile.
/// This invariant detects it without the servers and faults that such a run needs.
pub fn promised_by_quorum<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state, broadcast) in e.epochs().filter(|(_, _, it)| !it.established) {
        let epoch = broadcast.epoch;
        let all = e.servers.iter();
        let promised = all.filter(|s| s.disk.accepted_epoch >= epoch);
        let promised: ServerSet = promised.map(|s| s.id).collect();
        for membership in
            memberships_at(&e.zab.config.membership, state.storage(), broadcast.initial)
        {
            ensure!(
                membership.is_quorum(&promised),
                "server {id} has started epoch {epoch} with {} and the promises of {}, which are \
                 not a quorum of {}",
                history(state.storage()),
                servers(promised),
                servers(membership.voters)
            );
        }
    }
    Ok(())
}

/// Witness: a leader has started an epoch in the middle of a reconfiguration.
pub fn epoch_started_while_joint<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let mut all = e.epochs();
    all.any(|(_, state, it)| {
        memberships_at(&e.zab.config.membership, state.storage(), it.initial).len() > 1
    })
}

/// Returns whether `message` is an Ack of an earlier epoch than `sender` has promised on `disk`,
/// for a history in which the sender votes. The checker evaluates this at the moment of sending.
pub fn breaks_promise<P: Recorded>(
    zab: &Zab<P>,
    sender: ServerId,
    disk: &Storage<P>,
    message: &Message<P>,
) -> bool {
    let votes = |membership: &Membership| membership.voters.contains(sender);
    matches!(message, Message::Ack(ack) if ack.epoch < disk.accepted_epoch
        && memberships_at(disk.initial_membership(&zab.config.membership), disk, ack.zxid).iter().any(votes))
}

/// Invariant: no voter acknowledges an epoch after it has promised a later one; see
/// [`breaks_promise`].
pub fn promise_kept<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.broke_promise)
}

/// Invariant: once a reconfiguration is acknowledged, the new voters do not need its leader.
///
/// A quorum of the new membership has the activation on disk, so no election needs the old
/// membership. If the leader's learners were a quorum of the new membership, so are those of them
/// that count in a discovery.
pub fn reconfig_survives_leader<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for proposal in acknowledged(e) {
        let name = entry::<P>(proposal.entry);
        let next = &proposal.next;
        let mut later = e
            .record
            .delivered
            .iter()
            .filter(|t| t.zxid > proposal.entry.zxid);
        let activation = later.find(|t| P::change(&t.txn) == Some(Change::Activate));
        let holders = activation.map_or(ServerSet::EMPTY, |entry| holders(e, entry));
        ensure!(
            next.is_quorum(&holders),
            "{name} has been acknowledged, but its committed activation is on the disk of {}",
            servers(holders)
        );
        let Some(learners) = survivors(e, &proposal) else {
            continue;
        };
        let wiped = e
            .servers
            .iter()
            .filter(|s| s.disk.disk_state == DiskState::Wiped);
        let wiped = learners.intersection(&wiped.map(|s| s.id).collect());
        ensure!(
            next.is_quorum(&learners.difference(&wiped)),
            "{name} has been acknowledged, but without the leader a quorum needs {}, which is \
             still recovering according to its disk",
            servers(wiped)
        );
    }
    Ok(())
}

/// Witness: a reconfiguration is acknowledged whose new voters are a quorum without the leader.
pub fn leader_dispensable<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    acknowledged(e).any(|proposal| survivors(e, &proposal).is_some())
}

/// Returns the proposals of memberships that a running server may acknowledge to a client.
fn acknowledged<'a, P: Recorded>(
    e: &Ensemble<'a, P>,
) -> impl Iterator<Item = Delivered<'a, P::Txn>> {
    let last = e.running().map(|(_, state)| e.zab.deliverable(state)).max();
    let all = proposals(e).into_iter();
    all.filter(move |proposal| Some(proposal.entry.zxid) <= last)
}

/// Returns the learners of the leader that made `proposal`, if they were a quorum of it.
fn survivors<P: Recorded>(
    e: &Ensemble<'_, P>,
    proposal: &Delivered<'_, P::Txn>,
) -> Option<ServerSet> {
    let mut all = e.record.learners_at_proposal.iter();
    let (_, learners) = all.find(|(zxid, _)| *zxid == proposal.entry.zxid)?;
    proposal
        .next
        .is_quorum(learners)
        .then_some(learners.clone())
}

/// Returns each server that has activated a membership, with the zxid of the proposal.
fn activations<P: Recorded>(e: &Ensemble<'_, P>) -> impl Iterator<Item = (ServerId, Zxid)> {
    e.stored().flat_map(|(id, storage, _)| {
        let changes = storage.history.changes().iter();
        let mut proposed = Zxid::ZERO;
        changes.filter_map(move |(zxid, change)| match change {
            Change::Propose(_) => {
                proposed = *zxid;
                None
            }
            Change::Activate => Some((id, proposed)),
        })
    })
}
