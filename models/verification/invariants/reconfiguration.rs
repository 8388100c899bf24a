//! The invariants of reconfiguration. They require nothing of an ensemble with a fixed membership.
//!
//! Spec: `spec/9-reconfiguration.md`, `spec/invariants.toml`.

use super::{Ensemble, Recorded, Verdict, entry, servers, whole};
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};
use zab::{Change, Entry};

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
                servers(membership.voters)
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

/// Returns each server that has activated a membership, with the zxid of the proposal.
fn activations<P: Recorded>(e: &Ensemble<'_, P>) -> impl Iterator<Item = (ServerId, Zxid)> {
    e.stored().flat_map(|(id, storage, _)| {
        let (changes, mut proposed) = (storage.history.changes().iter(), Zxid::ZERO);
        changes.filter_map(move |(zxid, change)| match change {
            Change::Propose(_) => {
                proposed = *zxid;
                None
            }
            Change::Activate => Some((id, proposed)),
        })
    })
}
