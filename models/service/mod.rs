//! The service model: scripted clients that run against the production code for sessions, watches
//! and requests.
//!
//! An oracle replaces Zab. It provides only the guarantees that the protocol models verify, which
//! keeps the state space small. Clients can disconnect, servers can crash, leaders can change, and
//! messages between servers can be lost, duplicated and reordered.
//!
//! Spec: `spec/5-service.md`.

mod actions;
pub mod bounds;
mod client;
mod committed;
mod convergence;
mod diagnosis;
mod diagram;
mod explain;
mod hooks;
pub mod invariants;
mod model;
pub mod mutants;
mod oracle;
mod record;
mod reference;
pub mod script;
pub mod scripted;
pub(crate) mod state;
mod successors;
#[cfg(test)]
mod tests;
mod transition;

use bounds::Bounds;
use bounds::Fault::{Crash, Election, Expiration, Reconnect, Snapshot, Sweep};
use committed::CommittedHistory;
pub use hooks::Mutant;
use oracle::{BelievedRole, Log};
use record::RequestLog;
use script::{ExpiringKind, Op, Scenario};
use search::intern::{Images, Interned, Interner};
use search::memo::Memo;
use service::ClientOutput;
use service::sessions::secret;
use smallvec::SmallVec;
use state::{Budget, Client, Envelope, Server, World};
use std::hash::Hash;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use transition::LocalStep;
use types::{Epoch, ServerId, Zxid};
use zab::Entry;
use znode::{Data, Lifetime, SessionId, Tree, Ttl, Txn, TxnBody, acl};

/// A step of the service model. Clients are identified by their index in the scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// `client` connects to `server` and restores its watches.
    Connect { client: usize, server: ServerId },
    /// `client` sends request `number` of its script, and `server` receives it. A delayed request
    /// is equivalent to sending it later, except after [`Self::Disconnect`].
    Send {
        client: usize,
        server: ServerId,
        number: u8,
    },
    /// `client` receives `output`, the next message from its server.
    Receive {
        client: usize,
        output: Interned<ClientOutput>,
    },
    /// `client` sends `late` more requests and drops its connection. The server may receive those
    /// requests later.
    Disconnect { client: usize, late: u8 },
    /// A client detects that its server has crashed. Messages that it has not received are lost.
    DetectCrash(usize),
    /// A server receives the next late request on the dropped connection `index` of `client`. If no
    /// request is left, the server learns that the connection is closed.
    DeliverLate { client: usize, index: usize },
    /// A datagram is delivered. It stays in the network and can be delivered again.
    Deliver(Interned<Envelope>),
    /// The leader commits its oldest proposal.
    Commit(Zxid),
    /// `server` learns that the next transaction, `zxid`, is committed.
    LearnCommit { server: ServerId, zxid: Zxid },
    /// `server` becomes the leader of a new epoch. The oldest `kept` uncommitted proposals of the
    /// previous leader survive.
    Elect { server: ServerId, kept: usize },
    /// A server synchronizes with the leader and follows it.
    Follow(ServerId),
    /// A follower loses contact with its leader.
    LoseLeader(ServerId),
    /// A follower installs a snapshot instead of the transactions that it lacks.
    InstallSnapshot(ServerId),
    /// A server crashes.
    Crash(ServerId),
    /// A crashed server restarts.
    Restart(ServerId),
    /// The session of a client times out.
    Expire(usize),
    /// Time passes, and the leader sweeps for unused container and TTL znodes.
    Sweep,
    /// A server retransmits its forwarded writes.
    Retransmit(ServerId),
}

/// The name of the model on the command line.
pub const NAME: &str = "service";

/// A one-line description of the model.
pub const ABOUT: &str = "client sessions, watches and requests, with an oracle in place of Zab";

/// The recorded configurations of the model.
pub const BOUNDS: &[Bounds] = &[
    Bounds::of("registers", &[Election]),
    Bounds::of("registers", &[Crash]),
    Bounds::of("conditional", &[Election, Crash]),
    Bounds::of("conditional", &[Reconnect]),
    Bounds::of("moves", &[Election, Reconnect]),
    Bounds::of("moves", &[Crash, Reconnect, Expiration]),
    Bounds::of("streams", &[Election, Election]),
    Bounds::of("streams", &[Reconnect]),
    Bounds::of("watches", &[Election, Reconnect]),
    Bounds::of("watches", &[Reconnect, Snapshot]),
    Bounds::of("children", &[Reconnect]),
    Bounds::of("ephemerals", &[Election, Expiration]),
    Bounds::of("ephemerals", &[Reconnect, Expiration]),
    Bounds::of("ephemerals", &[Election, Reconnect]),
    Bounds::of("locks", &[Reconnect]),
    Bounds::of("locks", &[Expiration]),
    Bounds::of("sequential", &[Election, Crash]),
    Bounds::of("multis", &[Election]),
    Bounds::of("multis", &[Reconnect]),
    Bounds::of("persistent", &[Election]),
    Bounds::of("persistent", &[Reconnect]),
    Bounds::of("recursive", &[Reconnect]),
    Bounds::of("containers", &[Election, Sweep]),
    Bounds::of("ttl", &[Election, Sweep, Sweep]),
    Bounds::of("locals", &[Reconnect]),
    Bounds::of("upgrades", &[Election]),
    Bounds::of("upgrades", &[Reconnect]),
    Bounds::of("upgrades", &[Expiration]),
    Bounds::of("secrets", &[Reconnect]),
    Bounds {
        servers: 2,
        ..Bounds::of("reopened", &[Reconnect])
    },
    Bounds::of("pipelined", &[Election]),
    Bounds::of("pipelined", &[Reconnect]),
    Bounds::of("withdrawn", &[Election]),
    Bounds::of("withdrawn", &[Reconnect]),
    Bounds::of("dependent", &[Election]),
    Bounds {
        servers: 2,
        ..Bounds::of("dependent", &[Reconnect])
    },
    Bounds::of("subtrees", &[Election]),
    Bounds::of("subtrees", &[Reconnect]),
    Bounds::of("idempotent", &[]),
];

/// Returns the model of the unmodified service, with all invariants and witnesses.
pub fn unmodified(bounds: Bounds) -> Model {
    let ids: Vec<_> = invariants::ALL.iter().map(|each| each.id).collect();
    Model::new(bounds, Mutant::Unmodified, &ids, true)
}

/// Returns the model of the unmodified service, with only the invariants about fault-free suffixes.
pub fn converging(bounds: Bounds) -> Model {
    Model::new(bounds, Mutant::Unmodified, &convergence::IDS, true)
}

/// An interner without symmetry reduction.
struct PlainInterner<T: 'static>(Interner<T>);

impl<T: Hash + Eq> PlainInterner<T> {
    fn intern(&self, value: T) -> Interned<T> {
        self.0.intern(value, |_| Images::new())
    }
}

impl<T> Default for PlainInterner<T> {
    fn default() -> Self {
        Self(Interner::default())
    }
}

/// The service model for one set of bounds.
pub struct Model {
    /// A process-wide unique id, which separates the cache keys of different models.
    id: u64,
    /// The scenario and the budgets.
    pub bounds: Bounds,
    /// The bug that is injected, if any.
    pub mutant: Mutant,
    ids: Vec<&'static str>,
    witnesses: bool,
    /// Whether each cached step is recomputed and compared, to detect hash collisions.
    verify_cache: bool,
    first: World,
    servers: PlainInterner<Server>,
    logs: PlainInterner<Log>,
    envelopes: PlainInterner<Envelope>,
    clients: PlainInterner<Client>,
    records: PlainInterner<RequestLog>,
    outputs: PlainInterner<ClientOutput>,
    steps: Memo<&'static LocalStep>,
    histories: Memo<&'static CommittedHistory>,
    verdicts: Memo<model::Evaluated>,
    suffix_results: Memo<convergence::SuffixResult>,
}

/// The time that passes before each sweep.
const SWEEP_MS: i64 = 300;
/// The TTL of the scenarios' TTL znodes.
const TTL_MS: i64 = 400;

/// The first actor id for connections. Lower ids belong to servers.
const CONNECTIONS: usize = 1 << 8;

/// The address of every client. Its value does not matter.
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The leader in the initial state.
const FIRST_LEADER: ServerId = ServerId(1);

impl Model {
    /// Creates a model that checks the invariants `ids` with `mutant` injected. If `witnesses` is
    /// set, it also searches for their witnesses.
    pub fn new(bounds: Bounds, mutant: Mutant, ids: &[&'static str], witnesses: bool) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let records = PlainInterner::default();
        let logs = PlainInterner::default();
        let first = World {
            servers: SmallVec::new(),
            log: logs.intern(Log::default()),
            network: SmallVec::new(),
            clients: SmallVec::new(),
            record: records.intern(RequestLog::new(bounds.clients())),
            budget: Budget::of(&bounds),
        };
        let mut model = Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            bounds,
            mutant: Mutant::Unmodified,
            ids: ids.to_vec(),
            witnesses,
            verify_cache: false,
            first,
            servers: PlainInterner::default(),
            logs,
            envelopes: PlainInterner::default(),
            clients: PlainInterner::default(),
            records,
            outputs: PlainInterner::default(),
            steps: Memo::default(),
            histories: Memo::default(),
            verdicts: Memo::default(),
            suffix_results: Memo::default(),
        };
        // Build the initial state with the unmodified service, and inject the mutant afterwards.
        model.first = model.initial_state();
        model.mutant = mutant;
        model.steps = Memo::default();
        model
    }

    /// Returns the scenario that the clients run.
    pub(crate) fn scenario(&self) -> &'static Scenario {
        self.bounds.scenario
    }

    /// Returns the operations that a client performs within the bounds.
    pub(crate) fn ops(&self, client: usize) -> &'static [Op] {
        let ops = self.scenario().clients[client].ops;
        &ops[..ops.len().min(usize::from(self.bounds.operations))]
    }

    /// Builds the initial state. Server 1 leads, the scenario's znodes exist, and each client has
    /// an open session on its initial server.
    fn initial_state(&self) -> World {
        let create = |(path, lifetime): (&str, Lifetime)| TxnBody::Create {
            path: path.into(),
            data: Data::from(vec![0]),
            acl: acl::open_unsafe(),
            lifetime,
            parent_cversion: -1,
        };
        let ttl = Ttl::new(TTL_MS).expect("the TTL is in range");
        let lifetime = |kind: ExpiringKind| match kind {
            ExpiringKind::Container => Lifetime::Container,
            ExpiringKind::Ttl => Lifetime::Ttl(ttl),
        };
        let scenario = self.scenario();
        let (znodes, expiring) = (scenario.znodes.iter(), scenario.expiring.iter());
        let znodes = znodes.map(|path| (*path, Lifetime::Persistent));
        let expiring = expiring.map(|(path, kind)| (*path, lifetime(*kind)));
        let secret = secret::creation(&Tree::default(), &self.config(FIRST_LEADER, 1));
        let bodies = secret.into_iter().chain(znodes.chain(expiring).map(create));
        let entries = (1..).zip(bodies);
        let entries = entries.map(|(counter, body)| Entry {
            zxid: Zxid::new(Epoch(1), counter),
            txn: Arc::new(Txn {
                session: SessionId::default(),
                cxid: 0,
                time: 0,
                body,
                digest: None,
            }),
        });
        let mut log = Log {
            committed: entries.collect(),
            epoch: Epoch(2),
            leader: Some(FIRST_LEADER),
            ..Log::default()
        };
        log.initial = log.last();
        let ids = (1..=self.bounds.servers).map(ServerId);
        let servers = ids.map(|id| self.servers.intern(self.initial_server(id, &log)));
        let clients = (0..self.bounds.clients()).map(|_| self.clients.intern(Client::default()));
        let mut world = World {
            servers: servers.collect(),
            log: self.logs.intern(log),
            clients: clients.collect(),
            ..self.first.clone()
        };
        for (client, script) in scenario.clients.iter().enumerate() {
            let server = ServerId(script.server.min(self.bounds.servers));
            world = self.act(&world, Action::Connect { client, server });
            while let Some(next) = self.quiet_step(&world) {
                world = next;
            }
        }
        world.budget = Budget::of(&self.bounds);
        world
    }

    /// Takes the first enabled step that delivers a message or commits a transaction, if any.
    fn quiet_step(&self, world: &World) -> Option<World> {
        use Action::{Commit, Deliver, LearnCommit, Receive};
        let quiet = |action: &Action| {
            matches!(
                action,
                Deliver(_) | Commit(_) | LearnCommit { .. } | Receive { .. }
            ) && self.is_possible(world, action)
        };
        let all = self.candidate_actions(world).into_iter().filter(quiet);
        all.map(|action| self.act(world, action))
            .find(|next| next != world)
    }

    fn history(&self, log: Interned<Log>) -> &'static CommittedHistory {
        let key = (log.address() as u64, 0);
        self.histories
            .get(key, || Box::leak(Box::new(CommittedHistory::of(log.get()))))
    }

    /// Returns whether the server is the leader of the latest epoch.
    fn leads(&self, world: &World, id: ServerId) -> bool {
        world.log.leader == Some(id) && world.server(id).copy.role == BelievedRole::Leading
    }
}
