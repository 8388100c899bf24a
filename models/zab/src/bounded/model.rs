//! The environment of the actors: the network, crashes, restarts, clients and elections.
//!
//! [`Environment`] is a stateright `Model` over the same actor that the server runs. It must allow
//! every behaviour that a real deployment can show within the stated assumptions.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::bootstrap;
use super::bounds::{Bounds, Reconfiguration, Weights};
use super::coverage;
use super::durations;
use super::properties::{Scopes, properties};
use super::state::{CachedProcess, Effect, Envelope, Inbox, Node, Process, World, Writes};
use super::symmetry::Renamings;
use keepright_engine::explore::coverage::Coverage;
use keepright_engine::search::intern::{Interned, Interner};
use keepright_properties::Mutant;
use keepright_properties::invariants::{Invariant, Record};
use keepright_types::ServerId;
use keepright_zab::{Bootstrap, Config, Elections, FlowControl, Storage, Zab};
use smallvec::SmallVec;
use stateright::Property;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use super::action::Action;

/// The options that distinguish the models in the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The name of the model on the command line.
    pub name: &'static str,
    /// Whether the servers or an oracle elect the leader.
    pub elections: Elections,
    /// Whether all servers are initially down and can start in any order.
    pub start_down: bool,
    /// Whether the model covers only the election. Messages of later phases are dropped, and a
    /// second initial state gives the servers different histories.
    pub election_alone: bool,
    /// Whether states that differ only in server ids count as one state. This needs the election
    /// oracle, because the real election compares ids.
    pub symmetry: bool,
    /// The limits of the search for an existing ensemble, if the model covers the bootstrap rule.
    pub bootstrap: Option<Bootstrap>,
    /// Whether a server that restarts waits for the statuses of its voters, or for one heartbeat.
    pub consultation: bool,
    /// The faults that can affect the disks of voters.
    pub disks: Disks,
    /// Whether servers receive reports of reachable peers. If so, the link failure budget limits
    /// the number of these reports.
    pub links: bool,
    /// Whether servers receive reports about their disks and about transfers. If so, the link
    /// failure budget limits the number of these reports.
    pub health: bool,
    /// Whether the servers use flow control, with every limit set to one transaction.
    pub flow_control: bool,
    /// Whether the timers of a server that waits for transactions or their Ack fire only in an
    /// [`Action::Delay`]. If so, the link failure budget limits the number of these actions.
    pub delays: bool,
    /// Whether a leader proposes a membership only if its servers are ready, as in a real server.
    pub strict_reconfig: bool,
    /// Whether one action runs a whole phase between a leader and its learners, and no message
    /// outlives it. See `phases.rs`.
    pub whole_phases: bool,
}

/// The faults that can affect the disk of a voter. They use the budget for wipes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Voters keep all durable data.
    Intact,
    /// One disk is replaced by an empty one while the other disks are intact.
    Replaced,
    /// One server runs standalone, as it does when it starts without `server.N` lines in its
    /// configuration.
    UsedAlone,
}

impl Disks {
    /// Returns the disk of a new server.
    pub fn new_disk(self) -> Storage<Writes> {
        match self {
            Self::Intact => Storage::default(),
            // These models use epoch ids, and they mark an empty disk as new.
            Self::Replaced | Self::UsedAlone => Storage {
                disk_state: keepright_zab::DiskState::New,
                incarnation: 1,
                ..Storage::default()
            },
        }
    }
}

/// Evaluates properties that depend on the future of a state, in addition to the invariants.
pub trait LivenessCheck: Send + Sync {
    /// Returns whether `property` holds from `world`.
    fn holds(&self, model: &Environment, property: &str, world: &World) -> bool;
    /// Describes why `property` is violated. Returns `None` if it holds or is not a liveness
    /// property.
    fn explain(&self, model: &Environment, property: &str, world: &World) -> Option<String>;
    /// Describes the fault-free run from `world` that violates `property`. Returns an empty string
    /// if it is not a liveness property.
    fn describe_suffix(&self, model: &Environment, property: &str, world: &World) -> String;
}

/// A model of an ensemble, with the tables of interned states and steps.
pub struct Environment {
    /// An id that is unique among the models in this process. Thread-local caches use it as a key.
    pub id: u64,
    /// The name and the options of the model.
    pub setting: Setting,
    /// The size of the ensemble and the budgets.
    pub bounds: Bounds,
    /// The actor that all servers run, except as in [`Self::actor`].
    pub zab: Zab<Writes>,
    /// The actor of the servers that are added later, if their configuration differs.
    pub(crate) joiner: Option<Zab<Writes>>,
    /// The command-line name of the mutant, if the model runs one.
    pub mutant: Option<&'static str>,
    /// The invariants that the model checks.
    pub invariants: Vec<Invariant<Writes>>,
    /// Whether `invariants` include the refinement of the abstract specification.
    pub(crate) checks_refinement: bool,
    /// The invariants, then their witnesses, then the liveness properties.
    pub properties: Vec<Property<Self>>,
    /// For each witness in `properties`, the index of an invariant that uses this witness.
    pub(crate) witnesses: Vec<usize>,
    pub(crate) renamings: Renamings,
    pub(crate) processes: Interner<CachedProcess>,
    pub(crate) envelopes: Interner<Envelope>,
    pub(crate) nodes: Interner<Node>,
    pub(crate) effects: Interner<Effect>,
    /// The number of distinct local steps computed so far.
    pub(crate) steps: AtomicU32,
    pub(crate) records: Interner<Record<u8>>,
    pub(crate) scopes: Scopes,
    /// The number of steps by input and by phase.
    pub coverage: Coverage,
    /// A description of the first server that was found without a timer that its role needs.
    pub missing_timer: OnceLock<String>,
    /// The evaluator of the liveness properties, if the model has any.
    pub liveness: Option<Arc<dyn LivenessCheck>>,
    /// A state that replaces the initial states, so that a search can continue an earlier run.
    pub start: Option<World>,
}

impl Environment {
    /// Builds the model `setting` within `bounds`. It checks the invariants in `ids` and, if
    /// `witnesses` is set, searches for their witnesses.
    pub fn new(
        setting: Setting,
        bounds: Bounds,
        mutant: Mutant,
        ids: &[&str],
        witnesses: bool,
    ) -> Self {
        let setting = Setting {
            // A malformed vote has a fixed sender and recipient, which breaks the symmetry.
            symmetry: setting.symmetry && !bounds.unreduced && bounds.malformed_votes == 0,
            ..setting
        };
        let mut config = Config {
            bootstrap: setting.bootstrap,
            max_counter: bounds.max_counter,
            max_batch_bytes: if bounds.batches { 2 } else { 1 },
            retain: 0,
            elections: setting.elections,
            strict_reconfig: setting.strict_reconfig,
            reconfig_enabled: bounds.reconfigure.is_some(),
            heartbeat: durations::HEARTBEAT,
            finalize_wait: durations::FINALIZE,
            peer_timeout: durations::PEER,
            disk_timeout: durations::DISK,
            commit_timeout: durations::PEER,
            establish_timeout: durations::ESTABLISH,
            flow_control: None,
            candidate_timeout: durations::CANDIDATE,
            discovery_timeout: durations::DISCOVERY,
            penalty: durations::PENALTY,
            numbers_statuses: false,
            consultation_wait: if setting.consultation {
                durations::HEARTBEAT
            } else {
                Duration::ZERO
            },
            ..Config::new(bounds.membership())
        };
        if setting.flow_control {
            (config.learner_log_bytes, config.retain_bytes) = (1, 1);
            (config.retain, config.repeat_window) = (2, 1);
            config.flow_control = Some(FlowControl {
                // With a budget for delays, the first one must be able to stall a learner.
                stall_timeout: if setting.delays {
                    durations::HEARTBEAT / 2
                } else {
                    2 * durations::HEARTBEAT
                },
                fetch_tick: durations::HEARTBEAT,
                max_fetch_ticks: 1,
                repeat_bytes: 1,
                window_bytes: 1,
                early_bytes: config.max_batch_bytes,
                unsaved_bytes: 1,
            });
        }
        if setting.disks == Disks::Replaced {
            config.remembered_epochs = 1;
        }
        let zab = Writes::actor(mutant, config);
        let invariants = Writes::invariants(ids);
        assert_eq!(invariants.len(), ids.len(), "unknown invariant in {ids:?}");
        let (properties, witnesses) = properties(&invariants, witnesses);
        // With the election oracle, only one handler compares ids: among equally recent reports,
        // the leader picks the one from the highest id. Such reports differ at most in their
        // snapshots. With three voters, one report completes the quorum, so the leader has no
        // choice. `verify_symmetry` checks this for each step.
        let interchangeable = setting.elections == Elections::External
            && bounds.weights == Weights::EQUAL
            && bounds.reconfigure.is_none()
            && (bounds.servers <= 3 || bounds.snapshots == 0);
        let permuted = if interchangeable && setting.symmetry {
            bounds.servers
        } else {
            0
        };
        let renamings = if setting.whole_phases && setting.symmetry {
            Renamings::of_memberships(&bounds)
        } else {
            Renamings::of_voters(permuted, bounds.size())
        };
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            setting,
            bounds,
            joiner: bootstrap::joiner(&zab, &bounds),
            zab,
            mutant: None,
            checks_refinement: ids.contains(&keepright_properties::refinement::ID),
            scopes: Scopes::of(&invariants),
            invariants,
            properties,
            witnesses,
            renamings,
            processes: Interner::default(),
            envelopes: Interner::default(),
            nodes: Interner::default(),
            effects: Interner::default(),
            steps: AtomicU32::new(0),
            records: Interner::default(),
            coverage: Coverage::new(&coverage::AXES),
            missing_timer: OnceLock::new(),
            liveness: None,
            start: None,
        }
    }

    /// Adds liveness properties, which `liveness` evaluates in each state.
    pub fn with_liveness(
        mut self,
        liveness: Arc<dyn LivenessCheck>,
        properties: Vec<Property<Self>>,
    ) -> Self {
        self.properties.extend(properties);
        self.liveness = Some(liveness);
        self
    }

    /// Returns the number of servers.
    pub fn size(&self) -> u8 {
        self.bounds.size()
    }

    /// Returns whether a server is a voter both before and after the reconfiguration, if there is
    /// one.
    pub fn always_votes(&self, id: ServerId) -> bool {
        let later = self.bounds.reconfigure.map(Reconfiguration::voters);
        self.zab.config.membership.voters.contains(id) && later.is_none_or(|all| all.contains(id))
    }

    /// Interns a server.
    pub fn intern_process(&self, process: Process) -> Interned<CachedProcess> {
        let images = |cached: &CachedProcess| self.renamings.images(&cached.process);
        self.processes.intern(process.into(), images)
    }

    /// Interns messages, and keeps their order.
    pub fn intern_envelopes(&self, sent: SmallVec<Envelope, 2>) -> Inbox {
        let images = |envelope: &Envelope| self.renamings.images(envelope);
        let intern = |envelope| self.envelopes.intern(envelope, images);
        sent.into_iter().map(intern).collect()
    }

    /// Interns a ghost record.
    pub fn intern_record(&self, record: Record<u8>) -> Interned<Record<u8>> {
        let images = |record: &Record<u8>| self.renamings.images(record);
        self.records.intern(record, images)
    }
}
