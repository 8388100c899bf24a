//! A model of the service: scripted clients that run against the production code for sessions,
//! watches and requests.
//!
//! The service runs on one of two replication layers. The [`oracle`] provides only the guarantees
//! that the protocol models verify, which keeps the state space small. A [`replica`] has the real
//! Zab with its elections. `check-server` calls the two forms `service` and `replica`.
//!
//! | module | contents |
//! | --- | --- |
//! | [`script`], [`scenario`], [`bounds`] | the clients, the ensemble and the budgets of a search |
//! | `state`, `server`, `log` | the state of the model |
//! | `steps`, `actions`, `successors`, `transition` | its transitions |
//! | `client`, `committed`, `record`, `diagnosis` | the checks of responses, trees and the log |
//! | `monitor` | the rules for single steps of a server |
//! | `convergence` | the fault-free run that starts in every state |
//! | `invariants`, [`mutants`] | the list of invariants, and the bugs that they must detect |
//!
//! The tests of this module are in `models/check-server/tests/models`.
//!
//! Spec: `spec/verification/service-model.md`.

/// Returns a list of the results of an expression for each combination of values.
macro_rules! product {
    ($($name:pat in $values:expr),+ => $result:expr) => {{
        let mut all = Vec::new();
        product!(@ all, $result; $($name in $values),+);
        all
    }};
    (@ $all:ident, $result:expr;) => { $all.push($result) };
    (@ $all:ident, $result:expr; $name:pat in $values:expr $(, $names:pat in $lists:expr)*) => {
        for $name in $values {
            product!(@ $all, $result; $($names in $lists),*);
        }
    };
}

mod actions;
pub mod bounds;
pub(crate) mod cache;
mod client;
mod committed;
mod convergence;
mod definition;
mod diagnosis;
mod diagram;
mod explain;
mod hooks;
mod invariants;
mod log;
mod model;
mod monitor;
pub mod mutants;
pub mod oracle;
mod record;
pub mod replica;
pub mod scenario;
pub mod script;
mod server;
mod state;
mod steps;
mod successors;
mod transition;

pub use client::ADDRESS;
pub use committed::deletes_unused;
pub use definition::entries;
pub use hooks::Mutant;
pub use server::Server;
pub use state::World;
pub use steps::{Action, Output};

use bounds::Bounds;
use cache::{Cached, Store};
use committed::{Cause, CommittedHistory};
use keepright_engine::search::intern::{fingerprint, mix};
use keepright_engine::search::memo::Memo;
use keepright_properties::invariants::Record;
use keepright_service::ClientOutput;
use log::{Log, LogCache, Transaction};
use record::RequestLog;
use scenario::{Layer, Scenario};
use script::Op;
use server::ServerCache;
use smallvec::SmallVec;
use state::{
    Client, ClientCache, Clock, Inbox, InboxCache, RecordCache, SharedClient, SharedRecord,
};
use std::sync::OnceLock;
use steps::Envelope;

/// The model for one set of bounds.
pub struct Model {
    /// The scenario and the budgets.
    pub bounds: Bounds,
    /// The bug that is injected, if any.
    pub mutant: Mutant,
    /// The invariants that the model checks.
    checked: Vec<&'static invariants::Invariant>,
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
    inboxes: Store<Cached<Inbox, InboxCache>>,
    protocols: Store<Record<u8>>,
    inputs: Store<keepright_service::Input>,
    outputs: Store<ClientOutput>,
    /// The servers and the log before any client connects, by the parts of a scenario that they
    /// depend on.
    ensembles: Memo<&'static World>,
    receipts: Memo<(SharedClient, SharedRecord)>,
    histories: Memo<&'static CommittedHistory>,
    /// The history after one more transaction, which variants with equal requests share.
    extensions: Memo<&'static CommittedHistory>,
    verdicts: Memo<u64>,
    outcomes: Memo<convergence::Outcome>,
    zab: replica::Cache,
}

impl Model {
    /// Creates the model of the unmodified service, with all invariants and witnesses.
    pub fn unmodified(bounds: Bounds) -> Self {
        let ids = Vec::from_iter(invariants::ALL.iter().map(|each| each.id));
        Self::new(bounds, Mutant::Unmodified, &ids)
    }

    /// Creates a model that checks the invariants `ids` with `mutant` injected. Without a
    /// mutant, it also searches for their witnesses.
    pub fn new(bounds: Bounds, mutant: Mutant, ids: &[&'static str]) -> Self {
        let witnesses = mutant == Mutant::Unmodified;
        let inboxes = Store::default();
        let protocols = Store::default();
        let logs = Store::default();
        let records = Store::default();
        let clocks = Store::default();
        let blank = World {
            scenario: bounds.scenario,
            variant: 0,
            servers: SmallVec::new(),
            log: logs.share(Log::default()),
            protocol: protocols.intern(Record::default()),
            inboxes: SmallVec::from_elem(inboxes.share(Inbox::new()), bounds.servers.into()),
            timely: Vec::new(),
            isolated: None,
            is_fault_free: false,
            clients: SmallVec::new(),
            record: records.share(RequestLog::new(bounds.scenario.clients.len())),
            clock: clocks.intern(Clock::default()),
            budget: bounds.budget,
        };
        let checked =
            invariants::of(bounds.scenario.layer).filter(|invariant| ids.contains(&invariant.id));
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
            inboxes,
            protocols,
            inputs: Store::default(),
            outputs: Store::default(),
            ensembles: Memo::default(),
            receipts: Memo::default(),
            histories: Memo::default(),
            extensions: Memo::default(),
            verdicts: Memo::default(),
            outcomes: Memo::default(),
            zab: replica::Cache::default(),
        }
    }

    /// Returns the operations that a client performs within the bounds.
    #[inline]
    fn ops(&self, world: &World, client: usize) -> &'static [Op] {
        let ops = world.scenario.clients[client].ops;
        &ops[..ops.len().min(usize::from(self.bounds.operations))]
    }

    fn checks(&self, id: &str) -> bool {
        self.checked.iter().any(|invariant| invariant.id == id)
    }

    fn initial_state(&self, variant: u16, scenario: &'static Scenario) -> World {
        let client = self.clients.share(Client::default());
        let world = World {
            scenario,
            variant,
            clients: SmallVec::from_elem(client, scenario.clients.len()),
            ..self.blank.clone()
        };
        match scenario.layer {
            Layer::Oracle => self.start_oracle(world),
            Layer::Zab => self.start_zab(world),
        }
    }

    /// Returns the state after an enabled action.
    fn successor(&self, world: &World, action: Action) -> World {
        let mut next = world.clone();
        self.act(&mut next, action);
        next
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
