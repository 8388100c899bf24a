//! The state of the model: servers, the replicated log, the network, clients, budgets and the
//! request log.

use crate::reference::Watch;
use crate::service::bounds::Budget;
use crate::service::cache::Cached;
use crate::service::log::SharedLog;
use crate::service::oracle::BelievedRole;
use crate::service::record::RequestLog;
use crate::service::scenario::Scenario;
use crate::service::server::SharedServer;
use crate::service::steps::{Envelope, Input};
use keepright_data::jute::EventType;
use keepright_data::znode::SessionId;
use keepright_engine::search::intern::{Interned, fingerprint, mix};
use keepright_engine::search::memo::Key;
use keepright_engine::search::row::Row;
use keepright_properties::invariants::Record;
use keepright_service::replica::State;
use keepright_service::{ClientInput, ClientOutput, Service};
use keepright_types::{ServerId, Zxid};
use smallvec::SmallVec;
use stateright::actor::Id;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

/// The unreliable messages to one server, sorted by [`Interned::order`].
pub type Inbox = Vec<Interned<Envelope>>;
pub type SharedInbox = Interned<Cached<Inbox, InboxCache>>;
pub type SharedClient = Interned<Cached<Client, ClientCache>>;
pub type SharedRecord = Interned<Cached<RequestLog, RecordCache>>;

/// A state of the whole model. Its parts are interned, so its hash is computed from theirs.
#[derive(Clone)]
pub struct World {
    /// The scenario, or the variant of a family that has been chosen.
    pub scenario: &'static Scenario,
    /// The number of that variant, starting at 1. It is 0 while none is chosen.
    pub variant: u16,
    /// The servers, ordered by id.
    pub servers: SmallVec<SharedServer, 3>,
    /// The replicated log.
    pub log: SharedLog,
    /// The history variables of Zab's invariants. They stay empty on the oracle.
    pub protocol: Interned<Record<u8>>,
    /// The unreliable messages to each server. Delivery does not remove a message, which models
    /// duplication. A message that is never delivered is lost.
    pub inboxes: SmallVec<SharedInbox, 3>,
    /// The timely inputs, oldest first. They are all handled before anything else happens.
    pub timely: Vec<(ServerId, Input)>,
    /// The server that a partition separates from all others.
    pub isolated: Option<ServerId>,
    /// Whether this state is part of a fault-free run, in which all messages are timely.
    pub is_fault_free: bool,
    /// The clients, in the order of the scenario.
    pub clients: SmallVec<SharedClient, 2>,
    /// The ghost log of requests and results.
    pub record: SharedRecord,
    /// The state of session ticks.
    pub clock: Interned<Clock>,
    /// The remaining budgets.
    pub budget: Budget,
}

/// Compares `variant` in place of `scenario`.
impl PartialEq for World {
    fn eq(&self, other: &Self) -> bool {
        let rest = |world: &Self| {
            (
                world.log,
                world.record,
                world.clock,
                world.budget,
                world.variant,
                world.protocol,
                world.isolated,
            )
        };
        self.servers == other.servers
            && self.clients == other.clients
            && self.inboxes == other.inboxes
            && self.timely == other.timely
            && rest(self) == rest(other)
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

/// Extends `hash` by the hashes of `parts`.
#[inline]
pub fn chain<T>(mut hash: u64, parts: &[Interned<T>]) -> u64 {
    for part in parts {
        hash = mix(hash ^ part.fingerprint(), 1);
    }
    hash
}

/// Returns the position of a server in the lists of a [`World`].
#[inline]
pub fn index(id: ServerId) -> usize {
    id.0 as usize - 1
}

impl World {
    /// Returns a 128-bit hash of the state.
    pub(crate) fn key(&self) -> Key {
        let rest = (
            self.variant,
            self.budget,
            self.isolated,
            self.record,
            self.clock,
            &self.timely,
        );
        (
            chain(self.hash_of_servers(), &self.inboxes),
            chain(fingerprint(&rest), &self.clients),
        )
    }

    /// Returns a hash of the servers, the log and Zab's history variables.
    pub fn hash_of_servers(&self) -> u64 {
        let log = mix(self.log.fingerprint(), 1);
        chain(chain(log, &[self.protocol]), &self.servers)
    }

    /// Returns whether a step has violated an invariant.
    pub(crate) fn has_failed(&self) -> bool {
        !self.record.violations.is_empty()
    }

    /// Returns the messages between servers that are in flight.
    pub(crate) fn messages(&self) -> impl Iterator<Item = Interned<Envelope>> {
        let timely = self.timely.iter().filter_map(|(_, input)| match input {
            Input::Peer(envelope) => Some(envelope),
            _ => None,
        });
        self.inboxes
            .iter()
            .flat_map(|inbox| &inbox.value)
            .chain(timely)
            .copied()
    }

    /// Returns whether a partition separates two servers.
    pub(crate) fn is_separated(&self, one: ServerId, other: ServerId) -> bool {
        self.isolated.is_some_and(|id| id == one || id == other)
    }

    /// On Zab, returns the replica of the server `id`, unless it is down or not part of the model.
    pub(crate) fn replica(&self, id: ServerId) -> Option<&'static State> {
        self.servers.get(index(id))?.get().replica().state.as_ref()
    }

    /// On Zab, returns the id and the replica of each running server.
    pub fn replicas(&self) -> impl Iterator<Item = (ServerId, &'static State)> {
        self.ids().filter_map(|id| Some((id, self.replica(id)?)))
    }

    /// Returns the service of each running server.
    pub(crate) fn services(&self) -> impl Iterator<Item = &'static Service> {
        self.ids().filter_map(|id| self.service(id))
    }

    /// Returns whether the server is the leader of the oracle's latest epoch.
    #[inline]
    pub fn leads(&self, id: ServerId) -> bool {
        self.log.leader == Some(id) && self.server(id).copy().role == BelievedRole::Leading
    }

    /// Returns the server to which `session` is local.
    pub fn host(&self, session: SessionId) -> Option<ServerId> {
        let hosts = |service: &Service| service.local_sessions().contains(session);
        self.ids().find(|id| self.service(*id).is_some_and(hosts))
    }

    /// Returns the state of the server `id`.
    #[inline]
    pub fn server(&self, id: ServerId) -> SharedServer {
        self.servers[index(id)]
    }

    /// Returns the service of the server `id`, or `None` while the server is down.
    #[inline]
    pub fn service(&self, id: ServerId) -> Option<&'static Service> {
        self.server(id).get().service()
    }

    /// Returns the sessions that are open in the tree of the server `id`.
    pub fn sessions(&self, id: ServerId) -> impl Iterator<Item = SessionId> + use<> {
        let tree = self.service(id).map(Service::tree);
        tree.into_iter()
            .flat_map(|tree| tree.sessions().keys())
            .copied()
    }

    /// Returns the ghost state of each client.
    pub fn ghosts(&self) -> impl Iterator<Item = &Ghost> {
        self.clients.iter().map(|client| &client.ghost)
    }

    /// Returns the ids of all servers.
    #[inline]
    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..self.servers.len() as u8 + 1).map(|id| ServerId(id.into()))
    }
}

/// The successors of an inbox.
#[derive(Default)]
pub struct InboxCache(pub Row<SharedInbox>);

/// The steps of a client.
#[derive(Default)]
pub struct ClientCache(pub Row<&'static ClientStep>);

/// The successors of a request log, by the slot of the request that is sent.
#[derive(Default)]
pub struct RecordCache(pub Row<SharedRecord>);

/// The result of one step of a client.
pub struct ClientStep {
    pub after: SharedClient,
    pub sent: Vec<(ServerId, Input)>,
}

/// A request that has no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Waiting {
    /// The setWatches request after a reconnect.
    SetWatches,
    /// An authentication request.
    Auth,
    /// The operation of the script with this index.
    Op(u8),
}

/// A client's current connection.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Connection {
    /// The actor id of the connection.
    pub id: Id,
    /// The server at the other end.
    pub server: ServerId,
    /// Whether the client has received the handshake response.
    pub opened: bool,
    /// The messages that the server has sent and the client has not received yet.
    pub unread: SmallVec<Interned<ClientOutput>, 4>,
    /// The requests that have no response yet, oldest first.
    pub waiting: SmallVec<Waiting, 4>,
    /// The watches that the pending setWatches has fired, with their events.
    pub fired: Vec<(Watch, EventType)>,
    /// Whether the server has crashed, so that its queued messages may be lost.
    pub severed: bool,
}

/// A connection that the client has dropped, but that the server still considers open.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Late {
    /// The actor id of the connection.
    pub id: Id,
    /// The server at the other end.
    pub server: ServerId,
    /// The requests that the server has not received yet.
    pub requests: Vec<ClientInput>,
}

/// The state of a client's library and script.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The current connection, if any.
    pub connection: Option<Connection>,
    /// The dropped connections whose end the server has not seen yet.
    pub late: Vec<Late>,
    /// The client's session.
    pub session: SessionId,
    /// The password of the session.
    pub password: [u8; 16],
    /// Whether the client has received the response to an authentication request.
    pub authenticated: bool,
    /// Whether the client has learned that its session has ended.
    pub ended: bool,
    /// The number of operations that the client has sent.
    pub sent: u8,
    /// The operations that have a response other than SessionExpired or SessionMoved, as a bit set.
    pub completed: u8,
    /// The last zxid that the client has seen.
    pub seen: Zxid,
    /// For each sync without a response, its index in the script and the last transaction that was
    /// committed when it was sent. Only the invariants read it.
    pub floors: Vec<(u8, Zxid)>,
    /// The registered watches.
    pub watches: BTreeSet<Watch>,
    /// The change that the last watch event reported, if it is later than `seen`.
    pub notified: Option<Position>,
    /// The number of times that the client has connected.
    pub connects: u8,
    /// The server of each connection so far, unless that server has crashed since.
    pub visited: SmallVec<ServerId, 4>,
    /// State that only the invariants and witnesses read.
    pub ghost: Ghost,
}

/// The ghost state of a client.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// The zxid of the client's last successful write.
    pub own: Zxid,
    /// The xid of the client's last read, and the zxid that it saw.
    pub read: Option<(i32, Zxid)>,
    /// Whether the client has completed a read after reconnecting.
    pub read_after_reconnect: bool,
    /// Whether the client has received a watch event.
    pub event: bool,
    /// Whether the client has received an event that setWatches generated.
    pub event_caught_up: bool,
    /// Whether a persistent watch has fired after a reconnect.
    pub persistent_after_reconnect: bool,
    /// Whether an ACL has hidden a change to a watched znode.
    pub change_hidden: bool,
}

/// The zxid of a transaction, and the index of one of its changes.
pub type Position = (Zxid, usize);

/// The state of time. It stays at its default in a scenario without ticks.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Clock {
    /// The index of the server that ticks next.
    pub(crate) turn: usize,
    /// On the oracle, the timers of the sessions that are checked.
    pub timers: Vec<Timer>,
}

/// Measures how long a client has been inactive.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timer {
    pub(crate) client: usize,
    /// The server that received the client's last request.
    pub(crate) server: ServerId,
    /// The number of ticks of that server since then.
    pub idle: i32,
    /// Whether the client has been inactive for longer than its timeout since its last handshake.
    pub has_lapsed: bool,
}
