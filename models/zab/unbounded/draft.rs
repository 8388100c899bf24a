//! The form of a state while a transition is computed.
//!
//! A transition passes through many intermediate states. A [`Draft`] represents them without their
//! hashes. Only the canonical result becomes a [`World`](crate::bounded::state::World).

use super::assumptions::Broken;
use super::member::Member;
use crate::bounded::state::{Budget, CachedProcess};
use search::intern::{Interned, mix};
use types::ServerId;
use verification::invariants::Record;

/// The largest ensemble: six voters and two observers.
pub const MAX_SERVERS: usize = 8;

/// A state that is changed in place. Copying it allocates nothing.
#[derive(Clone, Copy)]
pub struct Draft {
    /// The servers, indexed by id minus 1. Only the first `size` of them are meaningful.
    pub members: [Interned<Member>; MAX_SERVERS],
    pub size: usize,
    pub record: Interned<Record<u8>>,
    /// No step uses up this budget. It only selects a payload and marks a state between epochs.
    pub budget: Budget,
    /// The first assumption that a step of this transition has broken.
    pub broken: Option<&'static Broken>,
}

impl Draft {
    /// Returns a server and its disk.
    #[inline]
    pub fn server(&self, id: ServerId) -> Interned<CachedProcess> {
        self.member(id).process
    }

    /// Returns a server with its inbox.
    #[inline]
    pub fn member(&self, id: ServerId) -> Interned<Member> {
        self.members[index_of(id)]
    }

    /// Returns the servers with their inboxes, in the order of their ids.
    #[inline]
    pub fn members(&self) -> &[Interned<Member>] {
        &self.members[..self.size]
    }

    /// Returns the ids of all servers.
    #[inline]
    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (0..self.size).map(id_at)
    }

    /// See [`is_between_epochs`](super::action::is_between_epochs).
    #[inline]
    pub fn is_between_epochs(&self) -> bool {
        self.budget.timeouts == 0
    }

    /// Returns whether two drafts represent the same state.
    #[inline]
    pub fn is_same(&self, other: &Self) -> bool {
        (self.members(), self.record, self.budget) == (other.members(), other.record, other.budget)
    }
}

/// Returns the cache key for a function of `value` and of the value that `by` identifies. It uses
/// the address, so it does not have to read `value`.
#[inline]
pub fn key<T>(value: Interned<T>, by: u64) -> u64 {
    mix(value.address() as u64, by)
}

/// Returns the index of a server in [`Draft::members`].
#[inline]
pub fn index_of(id: ServerId) -> usize {
    id.0 as usize - 1
}

/// Returns the id of the server at this index of [`Draft::members`].
#[inline]
pub fn id_at(index: usize) -> ServerId {
    ServerId(index as u64 + 1)
}
