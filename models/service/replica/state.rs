//! The state of the replica model: servers, the network, the observer and the budgets.
//!
//! The parts are interned, so a state is small and its hash is computed from theirs.

use crate::replica::actor::Transaction;
use crate::replica::monitor::Monitor;
use crate::replica::scenario::Budget;
use crate::replica::violation::Violation;
use crate::scripted::Clients;
use search::intern::{Images, Interned, Interner};
use search::memo::Key;
use service::replica::State;
use service::{Input, PeerMsg, Service, ZooKeeper};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::hash::Hash;
use types::ServerId;
use verification::invariants::Record;
use verification::obsolete::Sender;
use zab::Storage;

/// A state of the whole model.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The servers, ordered by id.
    pub(crate) servers: SmallVec<[Interned<Server>; 3]>,
    /// The unreliable messages to each server. Delivery does not remove a message, which models
    /// duplication. A message that is never delivered is lost.
    pub(crate) inboxes: SmallVec<[Interned<Inbox>; 3]>,
    /// The timely inputs, oldest first. They are all handled before anything else happens.
    pub(crate) timely: VecDeque<Interned<Envelope>>,
    /// The server that a partition separates from all others.
    pub(crate) isolated: Option<ServerId>,
    pub(crate) observer: Interned<Observer>,
    pub(crate) budget: Budget,
    /// The time, in a scenario that measures it.
    pub(crate) time: Time,
    pub(crate) walk: Walk,
    /// The first violation that a step has shown.
    pub(crate) violation: Option<Interned<Violation>>,
}

/// The position in a random walk. It stays at zero in an exhaustive search.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Walk {
    pub seed: u16,
    pub steps: u16,
}

/// One server with its disk.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Server {
    pub id: ServerId,
    /// The number of times that the server has started.
    pub starts: u8,
    /// The storage that would survive a crash.
    pub disk: Storage<ZooKeeper>,
    /// The saves that are not durable yet, oldest first.
    pub unsaved: Vec<Storage<ZooKeeper>>,
    /// The state of the production actor, or `None` while the server is down.
    pub state: Option<State>,
    pub timers: Timers,
    pub monitor: Monitor,
    /// A summary of the other fields, which decides whether this server's messages are obsolete.
    pub sender: Interned<Sender>,
}

/// Whether each of the replica's own timers is set. Zab's timers can fire at any time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timers {
    pub session: bool,
    pub retransmit: bool,
    pub accept: bool,
}

/// An event and the server at which it occurs.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Envelope {
    pub(crate) to: ServerId,
    pub(crate) event: Event,
}

/// An event at one server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Event {
    Input(Input),
    Crash,
    /// The server starts from its disk.
    Start,
}

/// The unreliable messages to one server, sorted by [`Interned::order`] except in a walk.
pub(crate) type Inbox = Vec<Interned<Envelope>>;

impl World {
    pub(crate) fn server(&self, id: ServerId) -> Interned<Server> {
        self.servers[index(id)]
    }

    /// Returns the id and the state of each running server.
    pub(crate) fn running(&self) -> impl Iterator<Item = (ServerId, &'static State)> {
        let servers = self.servers.iter().map(|server| server.get());
        servers.filter_map(|server| Some((server.id, server.state.as_ref()?)))
    }

    /// Returns the service of each running server.
    pub(crate) fn services(&self) -> impl Iterator<Item = &'static Service> {
        self.running().map(|(_, state)| state.service())
    }

    /// Returns the state of the server `id`, or `None` if it is down or not part of the model.
    pub(crate) fn state(&self, id: ServerId) -> Option<&'static State> {
        self.servers.get(index(id))?.get().state.as_ref()
    }

    /// Returns whether a partition separates two servers.
    pub(crate) fn is_separated(&self, one: ServerId, other: ServerId) -> bool {
        self.isolated.is_some_and(|id| id == one || id == other)
    }

    /// Returns a key that identifies the servers and the observer, without the network.
    pub(crate) fn key(&self) -> Key {
        let servers = self.servers.iter().map(|server| server.number());
        key(servers.chain([self.observer.number()]))
    }
}

impl Envelope {
    /// Returns the sender and the content, if the event is a message from another server.
    pub(crate) fn message(&self) -> Option<(ServerId, &PeerMsg)> {
        match &self.event {
            Event::Input(Input::Peer(from, message)) => Some((*from, message)),
            Event::Input(_) | Event::Crash | Event::Start => None,
        }
    }
}

/// Returns the position of a server in the lists of a [`World`].
pub(crate) fn index(id: ServerId) -> usize {
    id.0 as usize - 1
}

/// Packs at most six numbers of interned values into a key, without loss.
pub(crate) fn key(numbers: impl IntoIterator<Item = u32>) -> Key {
    let all = numbers.into_iter();
    let bits = if all.size_hint().0 > 4 { 21 } else { 32 };
    let packed = all.map(u128::from).fold(0, |all, number| {
        assert!(number >> bits == 0, "too many values for a {bits}-bit key");
        all << bits | number
    });
    ((packed >> 64) as u64, packed as u64)
}

/// Interns a value. The model has no symmetry reduction, because server ids decide elections.
pub(crate) fn intern<T: Hash + Eq>(interner: &Interner<T>, value: T) -> Interned<T> {
    interner.intern(value, |_| Images::new())
}

/// Moves a cached result to memory that is never freed, like an interned value.
pub(crate) fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}

/// The committed transactions, in order.
pub type Log = Vec<Transaction>;

/// The parts of the state that belong to no server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Observer {
    pub log: Interned<Log>,
    pub record: Interned<Record<u8>>,
    pub clients: Interned<Clients>,
}

/// The state of time. Each field stops counting at the largest value that matters.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Time {
    /// The time on all clocks, in milliseconds.
    pub(crate) now: u8,
    /// The time since the client's last request.
    pub(crate) idle: u8,
    /// The time since the client's last response.
    pub(crate) silent: u8,
    /// Whether a partition has occurred.
    pub(crate) had_partition: bool,
}
