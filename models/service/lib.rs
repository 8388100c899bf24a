//! The service model: scripted clients that run against the production code for sessions, watches
//! and requests.
//!
//! An oracle replaces Zab. It provides only the guarantees that the protocol models verify, which
//! keeps the state space small. Clients can disconnect, servers can crash, leaders can change, and
//! messages between servers can be lost, duplicated and reordered.
//!
//! The [`replica`] model runs the same clients against the service on top of the real Zab.
//!
//! Spec: `spec/service/service.md`.

mod actions;
mod alone;
pub mod bounds;
mod cache;
mod client;
mod committed;
mod convergence;
mod definition;
mod diagnosis;
mod diagram;
mod explain;
mod handshakes;
mod hooks;
pub mod invariants;
mod model;
mod monitor;
pub mod mutants;
mod oracle;
mod record;
pub mod replica;
pub mod script;
pub mod scripted;
mod startup;
mod state;
mod steps;
mod successors;
mod sweeps;
#[cfg(test)]
mod tests;
mod timeouts;
mod transition;

use bounds::Bounds;
use bounds::Fault::{Crash, Election, Expiration, Reconnect, Snapshot, Sweep};
use cache::{Cached, Store};
use committed::{Cause, CommittedHistory};
pub use definition::entry;
pub use hooks::Mutant;
use invariants::Invariant;
use oracle::{Log, Transaction};
use record::RequestLog;
use script::{ExpiringKind, Op, Scenario};
use search::intern::{fingerprint, mix};
use search::memo::Memo;
use service::ClientOutput;
use service::sessions::secret;
use smallvec::SmallVec;
use state::Clock;
use state::{
    Budget, Client, ClientCache, Envelope, LogCache, Message, RecordCache, Server, ServerCache,
    SharedClient, SharedRecord, World,
};
use std::sync::{Arc, OnceLock};
pub use steps::Action;
use steps::Input;
use types::{Epoch, ServerId, Zxid};
use zab::Entry;
use znode::{Data, Lifetime, SessionId, Tree, Ttl, Txn, TxnBody, acl};

/// The name of the model on the command line.
pub const NAME: &str = "service";

/// The recorded configurations of the model.
pub const BOUNDS: &[Bounds] = &[
    Bounds::of("registers", &[Election]),
    Bounds::of("registers", &[Crash]),
    Bounds::of("conditional", &[Election, Crash]),
    Bounds::of("conditional", &[Reconnect]),
    Bounds::of("moves", &[Election, Reconnect]),
    Bounds::of("moves", &[Crash, Reconnect, Expiration]),
    Bounds::of("watches", &[Reconnect, Snapshot]),
    Bounds::of("ephemerals", &[Election, Expiration]),
    Bounds::of("ephemerals", &[Reconnect, Expiration]),
    Bounds::of("ephemerals", &[Election, Reconnect]).on(2),
    Bounds::of("locks", &[Reconnect]),
    Bounds::of("locks", &[Expiration]),
    Bounds::of("sequential", &[Election]),
    Bounds::of("multis", &[Election]),
    Bounds::of("containers", &[Election, Sweep]).on(2),
    Bounds::of("ttl", &[Election, Sweep, Sweep]).on(2),
    Bounds::of("locals", &[Reconnect]).on(2),
    Bounds::of("upgrades", &[Election]),
    Bounds::of("upgrades", &[Reconnect]).on(2),
    Bounds::of("upgrades", &[Expiration]),
    Bounds::of("opening", &[Crash, Reconnect]).on(2),
    Bounds::of("handshakes", &[Election]).on(2),
    Bounds::of("handshakes", &[Crash]).on(2),
    Bounds::of("streams", &[Election, Election]),
    Bounds::of("streams", &[Reconnect]).on(2),
    Bounds::of("streams", &[Election, Reconnect])
        .on(2)
        .sending(1),
    Bounds::of("streams", &[Crash, Reconnect]).on(2).sending(1),
    Bounds::of("windows", &[Election]).on(2),
    Bounds::of("writes", &[]).on(1),
    Bounds::of("reads", &[]).on(1),
    Bounds::of("arguments", &[]).on(1),
    Bounds::of("batches", &[]).on(1),
    Bounds::of("pairs", &[Election]).on(2),
    Bounds::of("pairs", &[Reconnect]).on(2),
    Bounds::of("options", &[]).on(2),
    Bounds::of("logins", &[Reconnect]).on(2),
    Bounds::of("races", &[Election, Expiration]).on(2),
    Bounds::of("watchers", &[]).on(2),
    Bounds::of("watchers", &[Reconnect]).on(1),
    Bounds::of("failovers", &[Election, Reconnect]).on(2),
    Bounds::of("failovers", &[Crash, Reconnect]).on(2),
    Bounds::of("failovers", &[Reconnect, Snapshot]).on(2),
    Bounds::of("overlaps", &[]).on(1),
    Bounds::of("overlaps", &[Reconnect]).on(1),
    Bounds::of("neighbors", &[]).on(1),
    Bounds::of("timeouts", &[]).on(2),
    Bounds::of("renewals", &[Election]).on(2),
    Bounds::of("renewals", &[Reconnect]).on(2),
    Bounds::of("duties", &[Sweep]).on(2),
    Bounds::of("crowds", &[]).on(2),
    Bounds::of("superuser", &[]).on(1),
    Bounds::of("closings", &[]).on(2),
    Bounds::of("sizes", &[]).on(1),
    Bounds::of("skips", &[Snapshot]).on(2),
    Bounds::of("holds", &[Election, Snapshot]).on(2),
    Bounds::of("holds", &[Election, Reconnect]).on(2),
    Bounds::of("holds", &[Expiration, Snapshot, Snapshot]).on(2),
    Bounds::of("detours", &[Snapshot]).on(2),
    Bounds::of("detours", &[Election]).on(2),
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

/// The service model for one set of bounds.
pub struct Model {
    /// The scenario and the budgets.
    pub bounds: Bounds,
    /// The bug that is injected, if any.
    pub mutant: Mutant,
    /// The invariants that the model checks.
    checked: Vec<&'static Invariant>,
    witnesses: bool,
    masks: model::Masks,
    /// A state without servers and clients, whose ghost state is empty.
    blank: World,
    servers: Store<Cached<Server, ServerCache>>,
    logs: Store<Cached<Log, LogCache>>,
    clients: Store<Cached<Client, ClientCache>>,
    records: Store<Cached<RequestLog, RecordCache>>,
    clocks: Store<Clock>,
    entries: Store<Transaction>,
    envelopes: Store<Envelope>,
    messages: Store<Message>,
    outputs: Store<ClientOutput>,
    /// The servers and the log before any client connects, by the parts of a scenario that they
    /// depend on.
    ensembles: Memo<&'static World>,
    receipts: Memo<(SharedClient, SharedRecord)>,
    histories: Memo<&'static CommittedHistory>,
    /// The history after one more transaction, which variants with equal requests share.
    extensions: Memo<&'static CommittedHistory>,
    verdicts: Memo<u64>,
    suffix_results: Memo<bool>,
}

/// The time that passes before each sweep.
const SWEEP_MS: u32 = 300;
/// The TTL of the scenarios' TTL znodes.
const TTL_MS: i64 = 400;

/// The leader in the initial state.
const FIRST_LEADER: ServerId = ServerId(1);

/// The maximum number of steps that open one initial session. A bug could make them endless.
const MAX_OPENING_STEPS: usize = 64;

impl Model {
    /// Creates a model that checks the invariants `ids` with `mutant` injected. If `witnesses` is
    /// set, it also searches for their witnesses.
    pub fn new(bounds: Bounds, mutant: Mutant, ids: &[&'static str], witnesses: bool) -> Self {
        let logs = Store::default();
        let records = Store::default();
        let clocks = Store::default();
        let blank = World {
            scenario: bounds.scenario,
            variant: 0,
            servers: SmallVec::new(),
            log: logs.share(Log::default()),
            network: SmallVec::new(),
            clients: SmallVec::new(),
            record: records.share(RequestLog::new(bounds.clients())),
            clock: clocks.intern(Clock::default()),
            budget: Budget::of(&bounds),
        };
        let checked = invariants::ALL
            .iter()
            .filter(|invariant| ids.contains(&invariant.id));
        let checked: Vec<_> = checked.collect();
        Self {
            bounds,
            mutant,
            masks: model::Masks::of(&checked, witnesses),
            checked,
            witnesses,
            blank,
            servers: Store::default(),
            logs,
            clients: Store::default(),
            records,
            clocks,
            entries: Store::default(),
            envelopes: Store::default(),
            messages: Store::default(),
            outputs: Store::default(),
            ensembles: Memo::default(),
            receipts: Memo::default(),
            histories: Memo::default(),
            extensions: Memo::default(),
            verdicts: Memo::default(),
            suffix_results: Memo::default(),
        }
    }

    /// Returns the operations that a client performs within the bounds.
    #[inline]
    fn ops(&self, world: &World, client: usize) -> &'static [Op] {
        let ops = world.scenario.clients[client].ops;
        &ops[..ops.len().min(usize::from(self.bounds.operations))]
    }

    /// Builds the initial state. Server 1 leads, the scenario's znodes exist, and each client that
    /// has an initial server has an open session there. The mutant is injected afterwards.
    fn initial_state(&self, variant: u16, scenario: &'static Scenario) -> World {
        let key = (
            fingerprint(&(scenario.znodes, scenario.expiring)),
            fingerprint(&scenario.settings()),
        );
        let ensemble = self
            .ensembles
            .get(key, || Box::leak(Box::new(self.ensemble(scenario))));
        let client = self.clients.share(Client::default());
        let mut world = World {
            scenario,
            variant,
            clients: SmallVec::from_elem(client, scenario.clients.len()),
            ..ensemble.clone()
        };
        for (client, script) in scenario
            .clients
            .iter()
            .enumerate()
            .filter(|(_, script)| script.server > 0)
        {
            let server = ServerId(u64::from(script.server.min(self.bounds.servers)));
            let opening = self.act(&world, Action::Connect { client, server });
            let steps = std::iter::successors(Some(opening), |world| self.quiet_step(world));
            world = steps.take(MAX_OPENING_STEPS).last().unwrap_or(world);
        }
        if self.mutant != Mutant::Unmodified {
            for server in &mut world.servers {
                *server = self.servers.share(Server {
                    is_mutated: true,
                    ..server.value.clone()
                });
            }
        }
        world
    }

    /// Returns a state without clients, in which all servers have applied the initial log.
    fn ensemble(&self, scenario: &Scenario) -> World {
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
        let ids = (1..=self.bounds.servers).map(|id| ServerId(id.into()));
        let servers = ids.map(|id| self.servers.share(Server::new(id, scenario.settings())));
        let mut world = World {
            servers: servers.collect(),
            ..self.blank.clone()
        };
        let znodes = scenario.znodes.iter();
        let expiring = scenario.expiring.iter();
        let znodes = znodes.map(|path| (*path, Lifetime::Persistent));
        let expiring = expiring.map(|(path, kind)| (*path, lifetime(*kind)));
        let secret = secret::creation(
            &Tree::default(),
            &self.config(&world.server(FIRST_LEADER)).entropy,
        );
        let bodies = secret.into_iter().chain(znodes.chain(expiring).map(create));
        let entries = (1..).zip(bodies).map(|(counter, body)| Entry {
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
            committed: entries.map(|entry| self.entries.intern(entry)).collect(),
            epoch: Epoch(2),
            leader: Some(FIRST_LEADER),
            ..Log::default()
        };
        log.initial = log.last();
        let log = self.logs.share(log);
        world.log = log;
        for id in world.ids() {
            let input = if id == FIRST_LEADER {
                Input::Leads(log)
            } else {
                Input::Follows(log)
            };
            self.input(&mut world, id, input);
        }
        world
    }

    /// Takes the first enabled step that delivers a message or commits a transaction, if any.
    fn quiet_step(&self, world: &World) -> Option<World> {
        use Action::{Commit, Deliver, LearnCommit, Receive};
        let mut all = Vec::new();
        self.enabled(world, &mut all);
        all.retain(|action| {
            matches!(
                action,
                Deliver(_) | Commit(_) | LearnCommit { .. } | Receive { .. }
            )
        });
        all.into_iter()
            .map(|action| self.act(world, action))
            .find(|next| next != world)
    }

    /// Returns the committed transactions, replayed on the sequential specification.
    fn history(&self, world: &World) -> &'static CommittedHistory {
        static NONE: OnceLock<CommittedHistory> = OnceLock::new();
        let context = u64::from(world.log.number()) << 16 | u64::from(world.variant);
        self.histories.get((context, hash_of_sessions(world)), || {
            let sessions: Vec<_> = world.clients.iter().map(|client| client.session).collect();
            let mut history = NONE.get_or_init(CommittedHistory::default);
            for entry in &world.log.committed {
                let cause = Cause::of(world.scenario, &sessions, entry);
                let key = (
                    std::ptr::from_ref(history).addr() as u64,
                    fingerprint(&(entry, cause)),
                );
                history = self
                    .extensions
                    .get(key, || Box::leak(Box::new(history.then(entry, cause))));
            }
            history
        })
    }
}

fn hash_of_sessions(world: &World) -> u64 {
    let sessions = world
        .clients
        .iter()
        .map(|client| client.session.0.cast_unsigned());
    sessions.fold(0, |hash, session| mix(hash ^ session, 1))
}
