//! The check's own definition of quorums, and of the memberships that decide in a history.
//!
//! The protocol has functions for both. If the check used them, it would share their mistakes. It
//! therefore reads only data: the voters and weights of a membership, and the index of the
//! memberships in a history, which it compares with the snapshot and the transactions.
//!
//! Spec: `spec/verification/proof.md`.

use super::{Verdict, ensure};
use keepright_types::quorum::Membership;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Change, History, Payload};

/// Returns whether the servers that satisfy `is_member` are a quorum of `membership`.
pub fn is_quorum(membership: &Membership, is_member: impl Fn(ServerId) -> bool) -> bool {
    if membership.groups().next().is_none() {
        return prevails(membership.voters.iter().map(|id| (is_member(id), 1)));
    }
    prevails(membership.groups().map(|group| {
        let votes = group.iter().map(|(id, weight)| (is_member(*id), *weight));
        (prevails(votes), 1)
    }))
}

/// Returns whether the votes in favor outweigh those against. Two disjoint sets of votes cannot
/// both prevail, which gives the axiom `intersection` of the specification.
fn prevails(votes: impl Iterator<Item = (bool, u32)>) -> bool {
    let signed = |(is_in_favor, weight)| i64::from(weight) * if is_in_favor { 1 } else { -1 };
    votes.map(signed).sum::<i64>() > 0
}

/// The memberships that decide at one point of a history.
pub struct Deciders<'a> {
    pub active: &'a Membership,
    /// The membership that is proposed but not activated yet.
    pub proposed: Option<&'a Membership>,
}

impl<'a> Deciders<'a> {
    /// Returns the memberships after the transaction `end`, or after the snapshot if that is later.
    pub fn at<P: Payload>(history: &'a History<P>, configured: &'a Membership, end: Zxid) -> Self {
        let mut active = base(history, configured);
        let mut proposed = None;
        for (_, change) in history.changes().iter().take_while(|it| it.0 <= end) {
            match change {
                Change::Propose(membership) => proposed = Some(membership),
                Change::Activate => active = proposed.take().unwrap_or(active),
            }
        }
        Self { active, proposed }
    }

    pub fn memberships(&self) -> impl Iterator<Item = &'a Membership> {
        std::iter::once(self.active).chain(self.proposed)
    }

    pub fn has_voter(&self, id: ServerId) -> bool {
        self.memberships().any(|it| it.voters.contains(id))
    }
}

/// Checks that the index of `new` lists exactly the memberships in its snapshot and transactions.
/// If `new` extends `old`, whose index has been checked, this reads only the added transactions.
pub fn check_index<P: Payload>(
    id: ServerId,
    configured: &Membership,
    old: Option<&History<P>>,
    new: &History<P>,
) -> Verdict {
    let snapshot = new.snapshot();
    let old =
        old.filter(|it| std::ptr::eq(it.snapshot(), snapshot) && new.contains(it.last_zxid()));
    let indexed = base(new, configured);
    let has_base = match old {
        Some(old) => indexed == base(old, configured),
        None => {
            indexed
                == P::membership(&snapshot.state)
                    .as_ref()
                    .unwrap_or(configured)
        }
    };
    let checked = old.map_or(&[][..], History::changes);
    let entries = new.after(old.map_or(snapshot.zxid, History::last_zxid));
    let added = entries.filter_map(|entry| Some((entry.zxid, P::change(&entry.txn)?)));
    let listed = new.changes().strip_prefix(checked);
    let has_changes = listed.is_some_and(|listed| added.eq(listed.iter().cloned()));
    ensure(id, has_base && has_changes, || {
        "uses memberships that differ from those in its snapshot and its transactions".to_owned()
    })
}

/// Returns the membership at the snapshot according to the index. [`check_index`] verifies it.
fn base<'a, P: Payload>(history: &'a History<P>, configured: &'a Membership) -> &'a Membership {
    history.voter_config_at(configured, Zxid::ZERO).now
}
