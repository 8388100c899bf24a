//! The servers and messages over which the induction ranges.

use crate::Writes;
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};
use zab::{Message, State, Storage};

/// The three servers. Any two form a quorum.
pub const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// A running server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    /// The id of the server.
    pub id: ServerId,
    /// The durable state.
    pub disk: Storage<Writes>,
    /// The pending saves, oldest first.
    pub unsaved: Vec<Storage<Writes>>,
    /// The state of the actor.
    pub state: State<Writes>,
}

impl Server {
    /// Returns the last zxid of the history in memory.
    pub fn last(&self) -> Zxid {
        self.state.storage().history.last_zxid()
    }

    /// Returns the durable state followed by the pending saves.
    pub fn saves(&self) -> impl Iterator<Item = &Storage<Writes>> + Clone {
        std::iter::once(&self.disk).chain(&self.unsaved)
    }

    /// Returns whether the latest promise of the server is durable.
    pub fn has_saved_promise(&self) -> bool {
        self.disk.accepted_epoch == self.state.storage().accepted_epoch
    }
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Datagram {
    /// The sender.
    pub src: ServerId,
    /// The recipient.
    pub dst: ServerId,
    /// The contents.
    pub message: Message<Writes>,
}

/// Returns whether the servers that satisfy the predicate form a quorum.
pub fn is_quorum(is_it: impl Fn(ServerId) -> bool) -> bool {
    let servers = SERVERS.into_iter().filter(|id| is_it(*id));
    servers.count() * 2 > SERVERS.len()
}

/// Returns the membership, in which all three servers vote.
pub fn membership() -> Membership {
    Membership::majority(SERVERS.into_iter().collect())
}

/// Returns the peers of server `id`.
pub fn others(id: ServerId) -> impl Iterator<Item = ServerId> + Clone {
    SERVERS.into_iter().filter(move |other| *other != id)
}

/// Returns every subset of the peers of server `id`.
pub fn subsets(id: ServerId) -> Vec<ServerSet> {
    let mut all = vec![ServerSet::EMPTY];
    for other in others(id) {
        let with = all.iter().map(|set| set.union(&ServerSet::of(other)));
        let with: Vec<_> = with.collect();
        all.extend(with);
    }
    all
}
