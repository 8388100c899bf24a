//! The state of the service model: servers, the replicated log, clients, the network, budgets and
//! the request log.

use super::bounds::Bounds;
use super::cache::Cached;
use super::oracle::{BelievedRole, Copy, Log, Transaction};
use super::record::RequestLog;
use super::script::{Scenario, Settings};
use jute::EventType;
use promises::reference::Watch;
use search::intern::{Interned, mix};
use search::row::Row;
use service::{ClientInput, ClientOutput, PeerMsg, Service};
use smallvec::SmallVec;
use stateright::actor::Id;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;
use types::{ServerId, Zxid};
use znode::SessionId;

pub type SharedServer = Interned<Cached<Server, ServerCache>>;
pub type SharedClient = Interned<Cached<Client, ClientCache>>;
pub type SharedLog = Interned<Cached<Log, LogCache>>;
pub type SharedRecord = Interned<Cached<RequestLog, RecordCache>>;

/// The results that depend on only one state of a server.
#[derive(Default)]
pub struct ServerCache {
    pub steps: Row<&'static LocalStep>,
    /// The hash of the last applied zxid, the tree and the local sessions.
    pub trees: OnceLock<u64>,
    /// A description of a handshake that the server handles incorrectly.
    pub handshake_error: OnceLock<Option<String>>,
    /// The duties that the server would neglect if it led from this state on.
    pub neglected: OnceLock<Violations>,
}

/// The steps of a client.
#[derive(Default)]
pub struct ClientCache(pub Row<&'static ClientStep>);

/// The successors of a log.
#[derive(Default)]
pub struct LogCache(pub Row<SharedLog>);

/// The successors of a request log, by the slot of the request that is sent.
#[derive(Default)]
pub struct RecordCache(pub Row<SharedRecord>);

/// The result of one step of a server.
pub struct LocalStep {
    pub after: SharedServer,
    pub to_clients: Vec<(Id, Interned<ClientOutput>)>,
    pub sent: Vec<Interned<Envelope>>,
    pub proposed: Vec<Interned<Transaction>>,
    /// The rules of [`super::monitor`] that the step breaks.
    pub violations: Violations,
}

/// The result of one step of a client.
pub struct ClientStep {
    pub after: SharedClient,
    pub sent: Vec<(ServerId, Interned<Message>)>,
}

/// An input from the client connection `id`.
#[derive(PartialEq, Eq, Hash)]
pub struct Message {
    pub id: Id,
    pub input: ClientInput,
}

/// One server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Server {
    pub id: ServerId,
    pub(super) settings: Settings,
    /// Whether the server runs the mutant. The initial state is built without it.
    pub is_mutated: bool,
    /// The server's copy of the replicated log.
    pub copy: Copy,
    /// The production service, or `None` while the server is down.
    pub service: Option<Service>,
    /// The id of the server's process, which changes at each start.
    pub incarnation: u64,
    /// Whether the retransmission timer for forwarded writes is set.
    pub retransmit_timer: bool,
    /// The connections for which a snapshot may have hidden the outcome of a write. Only the
    /// invariants read it.
    pub gaps: Vec<Id>,
}

/// A datagram between the services of two servers.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The sender.
    pub src: ServerId,
    /// The recipient.
    pub dst: ServerId,
    /// The content.
    pub message: PeerMsg,
}

/// A request that has no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Waiting {
    /// The setWatches request after a reconnect.
    SetWatches,
    /// An authentication request.
    Auth,
    /// An operation of the script.
    Op {
        /// The index of the operation in the script.
        number: u8,
        /// Whether an earlier request was still pending when this one was sent.
        behind: bool,
    },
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
    pub unread: SmallVec<[Interned<ClientOutput>; 4]>,
    /// The requests that have no response yet, oldest first.
    pub waiting: SmallVec<[Waiting; 4]>,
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
    pub visited: SmallVec<[ServerId; 4]>,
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

/// The remaining part of each budget in [`Bounds`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub elections: u8,
    pub crashes: u8,
    pub reconnects: u8,
    pub expirations: u8,
    pub snapshots: u8,
    pub sweeps: u8,
}

/// A state of the whole model. Its parts are interned, so its hash is computed from theirs.
pub struct World {
    /// The scenario, or the variant of a family that has been chosen.
    pub scenario: &'static Scenario,
    /// The number of that variant, starting at 1. It is 0 while none is chosen.
    pub variant: u16,
    /// The servers, ordered by id.
    pub servers: SmallVec<[SharedServer; 3]>,
    /// The replicated log.
    pub log: SharedLog,
    /// The datagrams between servers, sorted by hash. Delivery does not remove a datagram, which
    /// models duplication.
    pub network: SmallVec<[Interned<Envelope>; 6]>,
    /// The clients, in the order of the scenario.
    pub clients: SmallVec<[SharedClient; 2]>,
    /// The ghost log of requests and results.
    pub record: SharedRecord,
    /// The state of session ticks.
    pub clock: Interned<Clock>,
    /// The remaining budgets.
    pub budget: Budget,
}

/// Copies the lists as a whole, which is faster than the derived implementation.
impl Clone for World {
    fn clone(&self) -> Self {
        Self {
            servers: SmallVec::from_slice(&self.servers),
            network: SmallVec::from_slice(&self.network),
            clients: SmallVec::from_slice(&self.clients),
            ..*self
        }
    }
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
            )
        };
        self.servers == other.servers
            && self.clients == other.clients
            && self.network == other.network
            && rest(self) == rest(other)
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let ghost = mix(self.record.fingerprint(), self.clock.fingerprint());
        state.write_u64(mix(self.hash_of_servers(), ghost));
        state.write_u64(self.hash_of_clients());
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

impl World {
    /// Returns a hash of the servers, the log and the network.
    pub fn hash_of_servers(&self) -> u64 {
        chain(
            chain(mix(self.log.fingerprint(), 1), &self.servers),
            &self.network,
        )
    }

    /// Returns a hash of the clients, the variant and the budgets.
    pub fn hash_of_clients(&self) -> u64 {
        let [low, high] = self.variant.to_le_bytes();
        let left = self.budget;
        let bytes = [
            low,
            high,
            left.elections,
            left.crashes,
            left.reconnects,
            left.expirations,
            left.snapshots,
            left.sweeps,
        ];
        chain(mix(u64::from_le_bytes(bytes), 1), &self.clients)
    }

    /// Returns whether the server is the leader of the latest epoch.
    #[inline]
    pub fn leads(&self, id: ServerId) -> bool {
        self.log.leader == Some(id) && self.server(id).copy.role == BelievedRole::Leading
    }

    /// Returns the server to which `session` is local.
    pub fn host(&self, session: SessionId) -> Option<ServerId> {
        let hosts = |service: &Service| service.local_sessions().contains(session);
        self.ids().find(|id| self.service(*id).is_some_and(hosts))
    }

    /// Returns the state of the server `id`.
    #[inline]
    pub fn server(&self, id: ServerId) -> SharedServer {
        self.servers[id.0 as usize - 1]
    }

    /// Returns the service of the server `id`, or `None` while the server is down.
    #[inline]
    pub fn service(&self, id: ServerId) -> Option<&'static Service> {
        self.server(id).get().service.as_ref()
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

    /// Adds a datagram to the network, unless it is already there.
    pub fn send(&mut self, envelope: Interned<Envelope>) {
        let network = &self.network;
        if let Err(index) = network.binary_search_by_key(&envelope.order(), |e| e.order()) {
            self.network.insert(index, envelope);
        }
    }
}

impl Budget {
    /// Returns the initial budgets for `bounds`.
    pub fn of(bounds: &Bounds) -> Self {
        Self {
            elections: bounds.elections,
            crashes: bounds.crashes,
            reconnects: bounds.reconnects,
            expirations: bounds.expirations,
            snapshots: bounds.snapshots,
            sweeps: bounds.sweeps,
        }
    }
}

/// The id and a description of each invariant that a step has violated.
pub type Violations = Vec<(&'static str, String)>;

/// The zxid of a transaction, and the index of one of its changes.
pub type Position = (Zxid, usize);

/// The state of time. It stays at its default in a scenario without ticks.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Clock {
    /// The index of the server that ticks next.
    pub(super) turn: usize,
    /// The timers of the sessions that are checked.
    pub timers: Vec<Timer>,
}

/// Measures how long a client has been inactive.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timer {
    pub(super) client: usize,
    /// The server that received the client's last request.
    pub(super) server: ServerId,
    /// The number of ticks of that server since then.
    pub idle: i32,
    /// Whether the client has been inactive for longer than its timeout since its last handshake.
    pub has_lapsed: bool,
}
