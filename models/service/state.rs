//! The state of the service model: servers, the replicated log, clients, the network, budgets and
//! the request log.

use super::bounds::Bounds;
use super::oracle::{Copy, Log};
use super::record::RequestLog;
use super::script::WatchKind;
use jute::Request;
use search::intern::Interned;
use service::{ClientOutput, PeerMsg, Service};
use smallvec::SmallVec;
use stateright::actor::Id;
use types::{ServerId, Zxid};
use znode::SessionId;

/// One server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Server {
    /// The server's copy of the replicated log.
    pub copy: Copy,
    /// The production service, or `None` while the server is down.
    pub service: Option<Service>,
    /// The id of the server's process, which changes at each start.
    pub incarnation: u64,
    /// Whether the retransmission timer for forwarded writes is set.
    pub retransmit_timer: bool,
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

/// A watch that a client has registered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Watch {
    /// The kind of the watch.
    pub kind: WatchKind,
    /// The watched path.
    pub path: &'static str,
    /// Ghost state: only changes after this zxid can fire the watch. It advances when setWatches
    /// restores the watch, when an ACL hides a change, and when a persistent watch fires.
    pub since: Zxid,
}

/// A request that has no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Waiting {
    /// The setWatches request after a reconnect.
    SetWatches,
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
    /// The requests that the server has not received yet, with their xids.
    pub requests: SmallVec<[(i32, Request); 1]>,
}

/// The state of a client's library and script.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The current connection, if any.
    pub connection: Option<Connection>,
    /// The dropped connections whose end the server has not seen yet.
    pub late: SmallVec<[Late; 1]>,
    /// The client's session.
    pub session: SessionId,
    /// Whether the client has learned that its session has ended.
    pub ended: bool,
    /// The number of operations that the client has sent.
    pub sent: u8,
    /// The operations that have a response other than SessionExpired or SessionMoved, as a bit set.
    pub completed: u8,
    /// The last zxid that the client has seen.
    pub seen: Zxid,
    /// The registered watches, sorted.
    pub watches: Vec<Watch>,
    /// The number of times that the client has connected.
    pub connects: u8,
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
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The servers, ordered by id.
    pub servers: SmallVec<[Interned<Server>; 3]>,
    /// The replicated log.
    pub log: Interned<Log>,
    /// The datagrams between servers, sorted by hash. Delivery does not remove a datagram, which
    /// models duplication.
    pub network: SmallVec<[Interned<Envelope>; 12]>,
    /// The clients, in the order of the scenario.
    pub clients: SmallVec<[Interned<Client>; 2]>,
    /// The ghost log of requests and results.
    pub record: Interned<RequestLog>,
    /// The remaining budgets.
    pub budget: Budget,
}

impl World {
    /// Returns the state of the server `id`.
    pub fn server(&self, id: ServerId) -> Interned<Server> {
        self.servers[usize::from(id.0) - 1]
    }

    /// Returns the service of the server `id`, or `None` while the server is down.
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
    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.servers.len() as u8).map(ServerId)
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
