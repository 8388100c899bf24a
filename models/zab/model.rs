//! The environment of the actors: the network, crashes, restarts, clients and elections.
//!
//! [`Environment`] is a stateright `Model` over the same actor that the server runs. It must allow
//! every behaviour that a real deployment can show within the stated assumptions.
//!
//! Spec: `spec/0-assumptions.md`.

use super::bounds::{Bounds, Reconfiguration, Weights};
use super::coverage;
use super::explain;
use super::faults::{self, CrashOutcome, OutageOutcome};
use super::graph::Links;
use super::node::{Effect, Node};
use super::properties::{Scopes, properties};
use super::state::{Budget, CachedProcess, Envelope, HashSums, OwnSteps, Process, World, Writes};
use super::successors::SuccessorCache;
use super::symmetry::Renamings;
use super::timers;
use super::transition::LocalStep;
use explore::coverage::Coverage;
use search::intern::{Interned, Interner};
use smallvec::SmallVec;
use stateright::{Model, Property};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use types::{Epoch, Round, ServerId, Zxid};
use zab::invariants::{self, Invariant, Record};
use zab::{Config, Elections, Message, Notification, PeerState, Role, Storage};
use zab::{Mutant, Vote, Zab};

/// One step of the model.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A message arrives. It stays in the network and can arrive again.
    Deliver(Interned<Envelope>),
    /// The oldest pending save of a server becomes durable.
    Flush(ServerId),
    /// The election oracle names the leader for a LOOKING server.
    Elect { server: ServerId, leader: ServerId },
    /// A server that has a quorum for its vote stops waiting for a better vote.
    Finalize(ServerId),
    /// A client sends a write to an established leader.
    Write(ServerId),
    /// A leader or follower times out on all its peers and goes LOOKING.
    Timeout(ServerId),
    /// A leader times out on one learner and disconnects it.
    PeerTimeout { server: ServerId, peer: ServerId },
    /// A server receives a report of which peers are reachable.
    Links { server: ServerId, links: Links },
    /// A server crashes.
    Crash {
        server: ServerId,
        left: CrashOutcome,
    },
    /// A power failure crashes all servers at once.
    Outage(OutageOutcome),
    /// The oldest pending save of a server fails, and the server stops.
    DiskError { server: ServerId, torn: u8 },
    /// A server crashes, and its disk is replaced by an empty one.
    Wipe(ServerId),
    /// A server stops, runs standalone, acknowledges a write to a client, and stops again.
    Alone(ServerId),
    /// A server that is down starts from the contents of its disk.
    Restart(ServerId),
    /// A server takes a snapshot and discards older transactions.
    Snapshot(ServerId),
    /// The heartbeat timer of a server fires, and the server retransmits its status.
    Heartbeat(ServerId),
}

/// The options that distinguish the models in the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub elections: Elections,
    /// Whether all servers are initially down and can start in any order.
    pub start_down: bool,
    /// Whether the model covers only the election. Messages of later phases are dropped, and a
    /// second initial state gives the servers different histories.
    pub election_alone: bool,
    /// Whether heartbeats are actions. A heartbeat only repeats messages that are already in the
    /// network, so omitting it loses no state. A test checks this.
    pub heartbeats: bool,
    /// Whether obsolete messages stay in the network. They have no effect, so dropping them changes
    /// no verdict. A test checks this.
    pub keeps_obsolete: bool,
    /// Whether states that differ only in server ids count as one state. This needs the election
    /// oracle, because the real election compares ids.
    pub symmetry: bool,
    /// The faults that can affect the disks of voters.
    pub disks: Disks,
    /// Whether servers receive reports of reachable peers. If so, the link failure budget limits
    /// the number of these reports.
    pub links: bool,
}

impl Setting {
    /// Disables all reductions.
    pub const fn unreduced(self) -> Self {
        Self {
            heartbeats: true,
            keeps_obsolete: true,
            symmetry: false,
            ..self
        }
    }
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
                disk_state: zab::DiskState::New,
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
    fn aftermath(&self, model: &Environment, property: &str, world: &World) -> String;
}

/// A model of an ensemble, with the tables of interned states and steps.
pub struct Environment {
    /// An id that is unique among the models in this process. Thread-local caches use it as a key.
    pub id: u64,
    pub setting: Setting,
    pub bounds: Bounds,
    pub zab: Zab<Writes>,
    /// The command-line name of the mutant, if the model runs one.
    pub mutant: Option<&'static str>,
    pub invariants: Vec<Invariant<Writes>>,
    pub properties: Vec<Property<Self>>,
    /// For each witness in `properties`, the index of an invariant that uses this witness.
    pub witnesses: Vec<usize>,
    pub renamings: Renamings,
    pub processes: Interner<CachedProcess>,
    pub envelopes: Interner<Envelope>,
    pub nodes: Interner<Node>,
    pub effects: Interner<Effect>,
    /// The number of distinct local steps computed so far.
    pub steps: AtomicU32,
    pub records: Interner<Record<u8>>,
    pub scopes: Scopes,
    pub tally: Coverage,
    /// A description of the first server that was found without a timer that its role needs.
    pub missing_timer: OnceLock<String>,
    pub liveness: Option<Arc<dyn LivenessCheck>>,
}

impl Environment {
    /// Builds the model `setting` within `bounds`. It checks the invariants in `ids` and, if
    /// `witnesses` is set, searches for their witnesses.
    pub fn new(
        setting: Setting,
        bounds: Bounds,
        variant: Mutant,
        ids: &[&str],
        witnesses: bool,
    ) -> Self {
        let setting = if bounds.unreduced {
            setting.unreduced()
        } else {
            setting
        };
        let zab = Zab::new(Config {
            max_counter: bounds.max_counter,
            retain: 0,
            elections: setting.elections,
            variant,
            heartbeat: timers::HEARTBEAT,
            finalize_wait: timers::FINALIZE,
            peer_timeout: timers::PEER,
            establish_timeout: timers::ESTABLISH,
            ..Config::new(bounds.membership())
        });
        let invariants: Vec<_> = invariants::all()
            .into_iter()
            .filter(|i| ids.contains(&i.id))
            .collect();
        let scopes = Scopes::of(&invariants);
        let (properties, witnesses) = properties(&invariants, witnesses);
        assert_eq!(
            invariants.len(),
            ids.len(),
            "an unknown invariant among {ids:?}"
        );
        let size = bounds.size();
        // With the election oracle, only one handler compares ids: among equally recent reports,
        // the leader picks the one from the highest id. Such reports differ at most in their
        // snapshots. With three voters, one report completes the quorum, so the leader has no
        // choice.
        let interchangeable = setting.elections == Elections::External
            && bounds.weights == Weights::EQUAL
            && bounds.reconfigure.is_none()
            && (bounds.servers <= 3 || bounds.snapshots == 0);
        let renamings = if interchangeable && setting.symmetry {
            Renamings::of_voters(bounds.servers, size)
        } else {
            Renamings::none(size)
        };
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            setting,
            bounds,
            zab,
            mutant: None,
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
            scopes,
            tally: Coverage::new(&coverage::AXES),
            missing_timer: OnceLock::new(),
            liveness: None,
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

    fn init_state(&self, disks: &[Storage<Writes>]) -> World {
        let malformed_votes = self.malformed_votes().chain(self.forged()).collect();
        let mut malformed_votes = self.intern_envelopes(malformed_votes);
        malformed_votes.sort_by_key(|stray| stray.order());
        let down = |(id, disk): (u8, &Storage<Writes>)| {
            let process = self.intern_process(Process {
                disk: disk.clone(),
                unsaved: Vec::new(),
                state: None,
            });
            let id = ServerId(id);
            let malformed_votes = malformed_votes
                .iter()
                .copied()
                .filter(|stray| stray.dst == id);
            self.intern_node(id, process, malformed_votes.collect())
        };
        let mut world = World {
            nodes: (1..).zip(disks).map(down).collect(),
            record: self.intern_record(Record::default()),
            budget: Budget::of(&self.bounds),
            fingerprint: 0,
        };
        world.fingerprint = HashSums::of(&world).seal(world.budget);
        if !self.setting.start_down {
            for id in world.ids() {
                let started = self.next_state(&world, Action::Restart(id));
                world = started.expect("a server can start from its initial disk");
            }
        }
        world
    }

    /// Returns first-round votes for a server that does not exist. The last server sends one to the
    /// first, the second last to the second, and so on.
    pub fn malformed_votes(&self) -> impl Iterator<Item = Envelope> {
        let stray = |i| {
            let vote = Vote {
                leader: ServerId(u8::MAX),
                current_epoch: Epoch(0),
                last_zxid: Zxid::ZERO,
                change: Zxid::ZERO,
                has_membership: false,
            };
            let peer_state = PeerState::Looking(vote);
            Envelope {
                src: ServerId(self.bounds.servers - i),
                dst: ServerId(1 + i),
                message: Message::Notification(Notification {
                    round: Round::first(Epoch(0)),
                    peer_state,
                }),
            }
        };
        (0..self.bounds.malformed_votes.min(self.bounds.servers / 2)).map(stray)
    }

    /// Returns an Ack that an unauthenticated peer forges in the name of server 2, for the first
    /// transaction of epoch 1. Only a mutant has this message, because an encrypted channel rejects
    /// it.
    fn forged(&self) -> Option<Envelope> {
        let is_believed = self.zab.config.variant == Mutant::SpoofedSenderTrusted;
        is_believed.then_some(Envelope {
            src: ServerId(2),
            dst: ServerId(1),
            message: Message::Ack(zab::Ack {
                epoch: Epoch(1),
                zxid: Zxid::new(Epoch(1), 1),
            }),
        })
    }

    /// Returns the effect of an action on its server, from the cache if possible. Returns `None` if
    /// the action has no effect.
    pub fn step_of(&self, world: &World, action: Action) -> Option<&'static LocalStep> {
        let server = action.server();
        self.known_step(server, world.server(server), &world.budget, action)
    }

    fn known_step(
        &self,
        server: ServerId,
        before: Interned<CachedProcess>,
        budget: &Budget,
        action: Action,
    ) -> Option<&'static LocalStep> {
        let key = action.key(server, budget);
        before.get().steps.get(key, || {
            let step = self.local_step(&before, budget, action)?;
            Some(Box::leak(Box::new(self.interned(action, &before, step))))
        })
    }

    /// Returns the effect of an action on a server, assuming unused budgets. Returns `None` if the
    /// action has no effect.
    pub fn step_at(
        &self,
        before: Interned<CachedProcess>,
        action: Action,
    ) -> Option<&'static LocalStep> {
        self.known_step(action.server(), before, &Budget::of(&self.bounds), action)
    }

    /// Returns the effect of a message on a server, or `None` if it has no effect.
    pub fn delivery(
        &self,
        before: Interned<CachedProcess>,
        envelope: Interned<Envelope>,
    ) -> Option<&'static LocalStep> {
        self.step_at(before, Action::Deliver(envelope))
    }

    /// Returns the steps other than message deliveries that a server can take within `budget`.
    pub fn own_steps(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        budget: &Budget,
    ) -> OwnSteps {
        let mut actions = Vec::new();
        self.local_actions(id, &process, budget, &mut actions);
        let steps = actions.into_iter();
        steps
            .filter_map(|action| self.known_step(id, process, budget, action))
            .collect()
    }

    pub fn intern_process(&self, process: Process) -> Interned<CachedProcess> {
        let known = CachedProcess::from(process);
        self.processes
            .intern(known, |known| self.renamings.images(&known.process))
    }

    pub fn intern_envelopes(
        &self,
        sent: SmallVec<[Envelope; 8]>,
    ) -> SmallVec<[Interned<Envelope>; 4]> {
        let images = |envelope: &Envelope| self.renamings.images(envelope);
        sent.into_iter()
            .map(|envelope| self.envelopes.intern(envelope, images))
            .collect()
    }

    pub fn intern_record(&self, record: Record<u8>) -> Interned<Record<u8>> {
        self.records
            .intern(record, |record| self.renamings.images(record))
    }

    /// Appends all enabled actions except outages.
    pub fn actions_of_servers(&self, world: &World, actions: &mut Vec<Action>) {
        faults::replacements(self, world, actions);
        for envelope in world.network() {
            if world.server(envelope.dst).state.is_some() {
                actions.push(Action::Deliver(envelope));
            }
        }
        for server in world.ids() {
            self.local_actions(server, &world.server(server), &world.budget, actions);
        }
    }

    /// Appends the enabled actions of one server, except message deliveries.
    fn local_actions(
        &self,
        server: ServerId,
        process: &Process,
        budget: &Budget,
        actions: &mut Vec<Action>,
    ) {
        let Some(state) = &process.state else {
            actions.push(Action::Restart(server));
            return;
        };
        if !process.unsaved.is_empty() {
            actions.push(Action::Flush(server));
        }
        match state.role() {
            Role::Looking(election) => match self.setting.elections {
                Elections::External => {
                    let joining = self.bounds.reconfigure.map(Reconfiguration::voters);
                    let voters = self.zab.config.membership.voters;
                    for leader in voters.union(&joining.unwrap_or_default()).iter() {
                        actions.push(Action::Elect { server, leader });
                    }
                }
                Elections::Held => {
                    if election.supporters.len() > 1 {
                        actions.push(Action::Finalize(server));
                    }
                }
            },
            Role::Following(_) | Role::Leading(_) => {
                if budget.timeouts > 0 {
                    actions.push(Action::Timeout(server));
                }
            }
        }
        if budget.link_failures > 0 && self.setting.links {
            let is_new = |links: &Links| state.links() != Some(links.servers());
            let all = Links::all(server, self.size()).filter(is_new);
            actions.extend(all.map(|links| Action::Links { server, links }));
        } else if budget.link_failures > 0
            && let Role::Leading(leader) = state.role()
        {
            let cut = |peer| Action::PeerTimeout { server, peer };
            actions.extend(leader.active.iter().map(cut));
        }
        if budget.writes > 0 && state.next_zxid().is_some() {
            actions.push(Action::Write(server));
        }
        if budget.snapshots > 0 && state.committed() > state.storage().history.snapshot().zxid {
            actions.push(Action::Snapshot(server));
        }
        faults::of_server(self, process, budget, server, actions);
        if self.setting.heartbeats {
            actions.push(Action::Heartbeat(server));
        }
    }
}

impl Action {
    /// Returns the server that takes the step. Panics for an outage.
    pub fn server(self) -> ServerId {
        match self {
            Self::Deliver(envelope) => envelope.dst,
            Self::Flush(server)
            | Self::Elect { server, .. }
            | Self::Finalize(server)
            | Self::Write(server)
            | Self::Timeout(server)
            | Self::PeerTimeout { server, .. }
            | Self::Links { server, .. }
            | Self::Crash { server, .. }
            | Self::DiskError { server, .. }
            | Self::Wipe(server)
            | Self::Alone(server)
            | Self::Restart(server)
            | Self::Snapshot(server)
            | Self::Heartbeat(server) => server,
            Self::Outage(_) => unreachable!("an outage is a crash of each server"),
        }
    }

    /// Returns the budget that the action uses, encoded as a [`Budget::code`].
    pub fn spends(self) -> u64 {
        let mut spent = Budget::default();
        match self {
            Self::Write(_) => spent.writes = 1,
            Self::Timeout(_) => spent.timeouts = 1,
            Self::PeerTimeout { .. } | Self::Links { .. } => spent.link_failures = 1,
            Self::Crash { .. } => spent.crashes = 1,
            Self::Outage(_) => spent.outages = 1,
            Self::DiskError { .. } => spent.disk_errors = 1,
            Self::Wipe(_) | Self::Alone(_) => spent.wipes = 1,
            Self::Snapshot(_) => spent.snapshots = 1,
            Self::Deliver(_)
            | Self::Flush(_)
            | Self::Elect { .. }
            | Self::Finalize(_)
            | Self::Restart(_)
            | Self::Heartbeat(_) => {}
        }
        spent.code()
    }

    /// Returns a cache key. The key and the state of the server determine the effect of the action.
    fn key(self, server: ServerId, budget: &Budget) -> u64 {
        // The key includes the server id, because the state of a server that is down does not
        // identify it.
        let key =
            |kind: u64, detail: u16| kind << 32 | u64::from(server.0) << 16 | u64::from(detail);
        match self {
            Self::Deliver(envelope) => envelope.number().into(),
            Self::Flush(_) => key(1, 0),
            Self::Elect { leader, .. } => key(2, leader.0.into()),
            Self::Finalize(_) => key(3, 0),
            Self::Write(_) => key(4, budget.writes.into()),
            Self::Timeout(_) => key(5, 0),
            Self::PeerTimeout { peer, .. } => key(6, peer.0.into()),
            Self::Crash { left, .. } => key(7, left.code()),
            Self::DiskError { torn, .. } => key(8, torn.into()),
            Self::Wipe(_) => key(9, 0),
            Self::Restart(_) => key(10, 0),
            Self::Snapshot(_) => key(11, 0),
            Self::Heartbeat(_) => key(12, 0),
            Self::Alone(_) => key(13, 0),
            Self::Links { links, .. } => key(14, links.0.into()),
            Self::Outage(_) => unreachable!("an outage is a crash of each server"),
        }
    }
}

/// Returns initial disks that test the order in which votes are compared. Server 1 has the latest
/// epoch. Server 2 has the highest counter. Server 3 has the history of server 1 in an earlier
/// epoch. Other servers have empty disks. Server 1 wins only if the election compares epochs first
/// and ids last.
fn diverse_disk(id: u8) -> Storage<Writes> {
    let mut disk = Storage::default();
    let (epoch, last) = match id {
        1 => (Epoch(2), 1),
        2 => (Epoch(1), 2),
        3 => (Epoch(1), 1),
        _ => return disk,
    };
    disk.accepted_epoch = epoch;
    disk.current_epoch = epoch;
    for counter in 1..=last {
        disk.history
            .append(Zxid::new(Epoch(1), counter), counter as u8);
    }
    disk
}

impl Model for Environment {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut disks = vec![vec![
            self.setting.disks.new_disk();
            usize::from(self.size())
        ]];
        if self.setting.election_alone {
            disks.push((1..=self.size()).map(diverse_disk).collect());
        }
        disks
            .into_iter()
            .map(|disks| self.init_state(&disks))
            .collect()
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.actions_of_servers(world, actions);
        faults::outage_actions(self, world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.successor(&SuccessorCache::default(), world, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.properties.clone()
    }

    fn format_action(&self, action: &Action) -> String {
        explain::describe_action(action)
    }
}
