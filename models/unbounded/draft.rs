//! The form of a state while a transition is computed.
//!
//! A transition passes through many intermediate states. Interning each of their nodes would cost
//! far more than the rest of the search. A [`Draft`] therefore keeps each server and its inbox as
//! two separate interned values, so that a change of one is cached independently of the other. Only
//! the canonical result becomes a [`World`](crate::zab::state::World).

use super::assumptions::Broken;
use crate::zab::state::{Budget, CachedProcess, Inbox};
use search::intern::{Interned, mix};
use std::hash::{Hash, Hasher};
use types::ServerId;
use verification::invariants::Record;

/// The largest ensemble: six voters and two observers.
pub const MAX_SERVERS: usize = 8;

/// A state that is changed in place. Copying it allocates nothing.
#[derive(Clone, Copy)]
pub struct Draft {
    /// The servers, indexed by id minus 1. Only the first `size` of them are meaningful.
    pub members: [Member; MAX_SERVERS],
    pub size: usize,
    pub record: Interned<Record<u8>>,
    /// No step uses up this budget. It only selects a payload and marks a state between epochs.
    pub budget: Budget,
    /// The first assumption that a step of this transition has broken.
    pub broken: Option<&'static Broken>,
}

/// A server and the messages in flight to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Member {
    pub process: Interned<CachedProcess>,
    pub inbox: Interned<MessageSet>,
}

/// The messages in flight to one server.
#[derive(PartialEq, Eq)]
pub struct MessageSet {
    /// The messages in their canonical order.
    pub all: Inbox,
    /// The senders of the messages. Bit `id - 1` represents server `id`.
    pub senders: u8,
}

impl Draft {
    /// Returns a server and its disk.
    #[inline]
    pub fn server(&self, id: ServerId) -> Interned<CachedProcess> {
        self.members[index_of(id)].process
    }

    /// Returns the servers with their inboxes, in the order of their ids.
    #[inline]
    pub fn members(&self) -> &[Member] {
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

    /// Returns the cache key for a function of this state and of the value that `by` identifies.
    #[inline]
    pub fn key(&self, by: u64) -> u64 {
        let own = mix(key(self.record, by), self.budget.code());
        let members = self.members().iter().zip(0..);
        members.fold(own, |sum, (member, index)| {
            sum.wrapping_add(member.key(index))
        })
    }

    /// Returns to the state `earlier`, but remembers a broken assumption.
    pub fn restore(&mut self, earlier: &Self) {
        let broken = self.broken;
        *self = Self { broken, ..*earlier };
    }
}

impl Member {
    /// Returns the cache key for a function of this member and of the value that `by` identifies.
    #[inline]
    pub fn key(self, by: u64) -> u64 {
        key(self.process, key(self.inbox, by))
    }
}

impl MessageSet {
    /// Creates the set of these messages, which must be in their canonical order.
    pub fn of(all: Inbox) -> Self {
        let senders = all.iter().map(|envelope| 1 << index_of(envelope.src));
        let senders = senders.fold(0, |all, one| all | one);
        Self { all, senders }
    }

    /// Returns whether a message comes from the server with this index.
    #[inline]
    pub fn has_sender(&self, index: usize) -> bool {
        self.senders >> index & 1 == 1
    }
}

impl Hash for MessageSet {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let hashes = self.all.iter().map(|envelope| envelope.fingerprint());
        state.write_u64(hashes.fold(0, u64::wrapping_add));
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
    usize::from(id.0) - 1
}

/// Returns the id of the server at this index of [`Draft::members`].
#[inline]
pub fn id_at(index: usize) -> ServerId {
    ServerId(index as u8 + 1)
}
