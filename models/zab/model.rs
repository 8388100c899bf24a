//! The world around the actors: a hostile network, crashes, restarts, clients and elections.
//!
//! Spec: `spec/0-assumptions.md`. A stateright `Model` over the very actors that the server runs. What
//! it must never do: be kinder than the real world.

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

/// One thing that can happen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A datagram arrives; it may arrive again.
    Deliver(Interned<Envelope>),
    /// The oldest pending save of a server becomes durable.
    Flush(ServerId),
    /// The election says whom a LOOKING server is to follow.
    Elect { server: ServerId, leader: ServerId },
    /// A server that sees a quorum for its vote has waited long enough for a better one.
    Finalize(ServerId),
    /// A client asks an established leader for a transaction.
    Write(ServerId),
    /// A server hears from nobody for so long that it goes LOOKING.
    Timeout(ServerId),
    /// A leader hears from one server no more, and gives it up.
    PeerTimeout { server: ServerId, peer: ServerId },
    /// A server finds out with whom it can speak.
    Links { server: ServerId, links: Links },
    /// A server dies.
    Crash {
        server: ServerId,
        left: CrashOutcome,
    },
    /// All servers die at once: the power fails.
    Outage(OutageOutcome),
    /// The disk of a server cannot carry out its oldest pending save, and the server stops.
    DiskError { server: ServerId, torn: u8 },
    /// A server without a vote dies and its disk is replaced by an empty one.
    Wipe(ServerId),
    /// A server stops, runs for a while without the others and acknowledges a write to a client, and stops again.
    Alone(ServerId),
    /// A server that was down starts, with what its disk has.
    Restart(ServerId),
    /// The service of a server takes a snapshot, and older transactions are dropped.
    Snapshot(ServerId),
    /// A server repeats its status.
    Heartbeat(ServerId),
}

/// What a model does differently from the others.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub elections: Elections,
    /// Whether all servers are down at first, to start in any order.
    pub start_down: bool,
    /// Whether the election is all there is: the messages of the later phases are lost, and the
    /// servers start with histories that differ as much as they can.
    pub election_alone: bool,
    /// Whether a heartbeat is an action. It repeats what is in the network already, so leaving it
    /// out loses no state; a test holds that.
    pub heartbeats: bool,
    /// Whether obsolete datagrams stay in the network. They have no effect, so dropping them loses no
    /// verdict; a test holds that.
    pub keeps_obsolete: bool,
    /// Whether states that differ only in the names of servers are taken for one. Only with external
    /// elections: votes compare ids.
    pub symmetry: bool,
    /// What may happen to the disks of servers with a vote.
    pub disks: Disks,
    /// Whether the servers know with whom they can speak. The budget of cuts is for changes of that then.
    pub links: bool,
}

impl Setting {
    /// The same, with nothing left out.
    pub const fn unreduced(self) -> Self {
        Self {
            heartbeats: true,
            keeps_obsolete: true,
            symmetry: false,
            ..self
        }
    }
}

/// What may happen to the disks of servers with a vote, within the budget of wipes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Nothing: they keep what was saved.
    Intact,
    /// One is replaced by an empty one, while the others have theirs.
    Replaced,
    /// One is used by its server alone, as by one that is started without server lines.
    UsedAlone,
}

impl Disks {
    /// The disk of a server that is new.
    pub fn new_disk(self) -> Storage<Writes> {
        match self {
            Self::Intact => Storage::default(),
            // Epochs have names, and a disk knows that it is empty.
            Self::Replaced | Self::UsedAlone => Storage {
                disk_state: zab::DiskState::New,
                incarnation: 1,
                ..Storage::default()
            },
        }
    }
}

/// What is asked of a state beside the invariants: no predicate of the state alone, but what becomes of it.
pub trait LivenessCheck: Send + Sync {
    /// Whether a property holds.
    fn holds(&self, model: &Environment, property: &str, world: &World) -> bool;
    /// Why a property does not hold; `None` if it does, or if it is none of these.
    fn explain(&self, model: &Environment, property: &str, world: &World) -> Option<String>;
    /// What becomes of a state in which a property does not hold; nothing if it is none of these.
    fn aftermath(&self, model: &Environment, property: &str, world: &World) -> String;
}

/// An ensemble in its environment.
pub struct Environment {
    /// Different for each model of this process.
    pub id: u64,
    pub setting: Setting,
    pub bounds: Bounds,
    pub zab: Zab<Writes>,
    /// What the command line calls the variant, if that is a broken one.
    pub mutant: Option<&'static str>,
    pub invariants: Vec<Invariant<Writes>>,
    pub properties: Vec<Property<Self>>,
    /// For each witness among the properties, the place of an invariant that it belongs to.
    pub witnesses: Vec<usize>,
    pub renamings: Renamings,
    pub processes: Interner<CachedProcess>,
    pub envelopes: Interner<Envelope>,
    pub nodes: Interner<Node>,
    pub effects: Interner<Effect>,
    /// How many different steps were taken.
    pub steps: AtomicU32,
    pub records: Interner<Record<u8>>,
    pub scopes: Scopes,
    pub tally: Coverage,
    /// A server that waits for nothing, in words, if there is one.
    pub missing_timer: OnceLock<String>,
    pub liveness: Option<Arc<dyn LivenessCheck>>,
}

impl Environment {
    /// The model `setting` within `bounds`, of a variant of the protocol, checking the invariants
    /// with the given ids and, if `witnesses` is set, looking for their witnesses.
    pub fn new(
        setting: Setting,
        bounds: Bounds,
        variant: Mutant,
        ids: &[&str],
        witnesses: bool,
    ) -> Self {
        let setting = match bounds.unreduced {
            true => setting.unreduced(),
            false => setting,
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
        // With elections held outside no handler compares ids, with one exception: among equally
        // recent reports, which differ at most in their snapshots, a leader takes the one of the
        // highest id. With three voters one report makes a quorum, so there is nothing to choose.
        let interchangeable = setting.elections == Elections::External
            && bounds.weights == Weights::EQUAL
            && bounds.reconfigure.is_none()
            && (bounds.servers <= 3 || bounds.snapshots == 0);
        let renamings = match interchangeable && setting.symmetry {
            true => Renamings::of_voters(bounds.servers, size),
            false => Renamings::none(size),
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

    /// Asks more of each state: what becomes of it.
    pub fn with_liveness(
        mut self,
        liveness: Arc<dyn LivenessCheck>,
        properties: Vec<Property<Self>>,
    ) -> Self {
        self.properties.extend(properties);
        self.liveness = Some(liveness);
        self
    }

    pub fn size(&self) -> u8 {
        self.bounds.size()
    }

    /// Whether a server has a vote, whatever happens.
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
                world = started.expect("who starts is up");
            }
        }
        world
    }

    /// Votes for nobody of the ensemble, in the first round: the last to the first server, and so on.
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

    /// What a stranger says in the name of the second server: that it has the first transaction of the first epoch. An encrypted channel
    /// lets none of that pass.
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

    /// The step of the server that an action concerns, from its table if it was taken before.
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

    /// What an action does to a server while all budgets are whole; `None` if nothing.
    pub fn step_at(
        &self,
        before: Interned<CachedProcess>,
        action: Action,
    ) -> Option<&'static LocalStep> {
        self.known_step(action.server(), before, &Budget::of(&self.bounds), action)
    }

    /// What a datagram does to a server; `None` if nothing.
    pub fn delivery(
        &self,
        before: Interned<CachedProcess>,
        envelope: Interned<Envelope>,
    ) -> Option<&'static LocalStep> {
        self.step_at(before, Action::Deliver(envelope))
    }

    /// What a server can do by itself, with this much of each budget left.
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

    /// What can happen, but for what happens to all servers at once.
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

    /// What a server can do by itself.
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
    /// The server that it concerns, if that is one.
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

    /// What it takes from the budgets, as a [`Budget::code`].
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

    /// What it does to a server depends on this and the server's state alone.
    fn key(self, server: ServerId, budget: &Budget) -> u64 {
        // A kind, a server and a detail. A server's state says who it is, except while it is down.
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

/// The first server has the latest epoch, the second the highest counter, the third the history of the
/// first in an earlier epoch, and the others nothing: only one that compares the epochs first will elect the
/// first server, and only one that compares ids last.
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
