//! The fixed symbols of the specification, evaluated on the histories that a step has at hand.
//!
//! A relation is false if these histories do not show it. A membership is the zxid of its proposal,
//! or zero if it precedes the snapshot.
//!
//! Spec: `spec/verification/proof.md`.

use super::execution::{Fixed, NAMES};
use super::quorums::{self, Deciders};
use crate::proof::interpreter::{Structure, Tuple, Value};
use crate::proof::syntax::SymbolId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Change, History, Payload};

/// A part of the tree of all histories.
pub struct Tree<'a, P: Payload> {
    /// The known histories. The first one defines the memberships.
    pub histories: [&'a History<P>; 3],
    /// The configured membership, or `None` if no action of the step needs a quorum.
    pub configured: Option<&'a Membership>,
    /// The only element of the sort `Quorum`.
    pub quorum: ServerSet,
}

impl<'a, P: Payload> Tree<'a, P> {
    /// Makes `history` the first history, and keeps the previous first one and the last one.
    pub fn advance(&mut self, history: &'a History<P>) {
        self.histories = [history, self.histories[0], self.histories[2]];
    }

    /// Returns whether a history that contains `end` satisfies `test`.
    fn any_with(&self, end: Zxid, test: impl Fn(&History<P>) -> bool) -> bool {
        self.histories.iter().any(|it| it.contains(end) && test(it))
    }

    fn prefix(&self, x: Zxid, h: Zxid) -> bool {
        x == h || x == Zxid::ZERO || x < h && self.any_with(h, |it| it.contains(x))
    }

    fn skips(&self, h: Zxid, x: Zxid, y: Zxid) -> bool {
        let end = h.min(y);
        end <= x || self.any_with(h, |it| it.floor(end).is_some_and(|last| last <= x))
    }

    fn forks(&self, h: Zxid, z: Zxid, x: Zxid) -> bool {
        let is_apart = |old: &History<P>, new: &History<P>| {
            let is_listed = x >= old.start().max(new.start());
            is_listed && old.after(x).all(|entry| !new.contains(entry.zxid))
        };
        h.min(z) <= x || self.any_with(h, |old| self.any_with(z, |new| is_apart(old, new)))
    }

    fn active(&self, h: Zxid) -> Value {
        let mut active = 0;
        let mut proposed = 0;
        for (zxid, change) in self.histories[0]
            .changes()
            .iter()
            .filter(|(it, _)| *it <= h)
        {
            match change {
                Change::Propose(_) => proposed = zxid.0,
                Change::Activate => active = proposed,
            }
        }
        active
    }

    fn is_quorum(&self, membership: Value) -> bool {
        let history = self.histories[0];
        let membership = match history.changes().iter().find(|(it, _)| it.0 == membership) {
            Some((_, Change::Propose(membership))) => Some(membership),
            _ => self
                .configured
                .map(|it| Deciders::at(history, it, Zxid::ZERO).active),
        };
        membership.is_some_and(|it| quorums::is_quorum(it, |id| self.quorum.contains(id)))
    }
}

impl<P: Payload> Structure for Tree<'_, P> {
    fn value(&self, symbol: SymbolId, &[first, second, third, ..]: &Tuple) -> Value {
        let a = Zxid(first);
        let b = Zxid(second);
        let c = Zxid(third);
        match NAMES.fixed(symbol) {
            Fixed::Epoch => a.epoch().0.into(),
            Fixed::Prefix => self.prefix(a, b).into(),
            Fixed::Follows => {
                let is_next = |it: &History<P>| it.floor(Zxid(first - 1)) == Some(b);
                (b < a && self.any_with(a, is_next)).into()
            }
            Fixed::Skips => self.skips(a, b, c).into(),
            Fixed::Forks => self.forks(a, b, c).into(),
            Fixed::Contains => (b <= a).into(),
            Fixed::Active => self.active(a),
            Fixed::Member => self.quorum.contains(ServerId(first)).into(),
            Fixed::Quorum => self.is_quorum(second).into(),
        }
    }

    fn elements(&self, sort: &str) -> Vec<Value> {
        let changes = self.histories[0].changes().iter();
        let proposals = changes.filter(|(_, change)| *change != Change::Activate);
        match sort {
            "Server" => self.quorum.iter().map(|id| id.0).collect(),
            "Membership" => proposals.map(|(zxid, _)| zxid.0).collect(),
            _ => Vec::new(),
        }
    }
}
