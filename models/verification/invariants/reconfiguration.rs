//! The invariants of reconfiguration. They require nothing of an ensemble with a fixed membership.
//!
//! Spec: `spec/9-reconfiguration.md`, `spec/invariants.toml`.

use super::{Ensemble, Recorded, whole};
use types::Zxid;
use types::quorum::{Membership, ServerSet};
use zab::{Change, Entry, State};

/// A delivered membership change, with the membership before it and the one that it proposes, if
/// any.
pub(super) struct Delivered<'a, T> {
    pub entry: &'a Entry<T>,
    pub before: Membership,
    pub next: Option<Membership>,
}

/// Returns the membership changes that any server has delivered, in order.
pub(super) fn changes<'a, P: Recorded>(e: &Ensemble<'a, P>) -> Vec<Delivered<'a, P::Txn>> {
    let delivered = e.record.delivered.iter();
    let changes = delivered.filter_map(|entry| Some((entry, P::change(&entry.txn)?)));
    let mut all = Vec::new();
    let mut now = None::<Membership>;
    let mut proposed = None;
    for (entry, change) in changes {
        let before = now.as_ref().unwrap_or(&e.zab.config.membership).clone();
        let next = match change {
            Change::Propose(membership) => {
                proposed = Some(membership.clone());
                Some(membership)
            }
            Change::Activate => {
                now = proposed.take().or(now);
                None
            }
        };
        all.push(Delivered {
            entry,
            before,
            next,
        });
    }
    all
}

/// Returns a membership in which `holders` are not a quorum, although the last delivered
/// transaction needs one. `holders` are the servers that have that transaction on disk.
///
/// The transaction that proposes a membership needs a quorum of the old and of the new membership.
/// Later transactions need a quorum of the new one.
pub(super) fn lacking<P: Recorded>(e: &Ensemble<'_, P>, holders: &ServerSet) -> Option<Membership> {
    let changes = changes(e);
    let lacks = |membership: &&Membership| !membership.is_quorum(holders);
    let proposed = changes.iter().rev().find(|change| change.next.is_some());
    let Some(Delivered {
        entry,
        before,
        next,
    }) = proposed
    else {
        return Some(&e.zab.config.membership).filter(lacks).cloned();
    };
    let of_both = (Some(*entry) == e.record.delivered.last()).then_some(before);
    of_both.into_iter().chain(next).find(lacks).cloned()
}

/// Returns the servers that have `entry` on their disks.
pub(super) fn holders<P: Recorded>(e: &Ensemble<'_, P>, entry: &Entry<P::Txn>) -> ServerSet {
    let servers = e.servers.iter();
    let holders = servers.filter(|s| whole(s.disk).any(|held| held == entry));
    holders.map(|s| s.id).collect()
}

/// Invariant: a delivered proposal of a membership is on the disks of a quorum of the new
/// membership and a quorum of the old one.
pub fn reconfigured_by_both<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    changes(e).iter().all(|change| {
        let is_held = |next: &Membership| {
            let holders = holders(e, change.entry);
            change.before.is_quorum(&holders) && next.is_quorum(&holders)
        };
        change.next.as_ref().is_none_or(is_held)
    })
}

/// Witness: the proposal of a new membership has been delivered.
pub fn reconfiguration_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let mut delivered = e.record.delivered.iter();
    delivered.any(|entry| matches!(P::change(&entry.txn), Some(Change::Propose(_))))
}

/// Invariant: a history activates a membership only after some server has delivered its proposal.
pub fn activated_after_commit<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let delivered = e.record.delivered.last().map_or(Zxid::ZERO, |t| t.zxid);
    activations(e).all(|(_, proposed)| proposed <= delivered)
}

/// Witness: a server has a transaction that activates a membership.
pub fn membership_activated<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    activations(e).next().is_some()
}

/// Returns each server that has activated a membership, with the zxid of the proposal.
pub(super) fn activations<'a, P: Recorded>(
    e: &Ensemble<'a, P>,
) -> impl Iterator<Item = (types::ServerId, Zxid)> + use<'a, P> {
    e.servers.iter().flat_map(|s| {
        let stored = s.state.map(State::storage).into_iter().chain([s.disk]);
        stored.flat_map(move |storage| {
            let mut proposed = Zxid::ZERO;
            storage
                .history
                .changes()
                .iter()
                .filter_map(move |(zxid, change)| match change {
                    Change::Propose(_) => {
                        proposed = *zxid;
                        None
                    }
                    Change::Activate => Some((s.id, proposed)),
                })
        })
    })
}
