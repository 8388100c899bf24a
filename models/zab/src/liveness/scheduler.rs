//! The deterministic fair scheduler, which continues a run without faults.
//!
//! The scheduler works in rounds. Each message arrives in the round after it was sent, saves become
//! durable, and timers fire when they are due. It takes only steps that a real fault-free
//! deployment would take.
//!
//! Spec: `spec/verification/convergence.md`.

use crate::bounded::action::Report;
use crate::bounded::countdown::Timers;
use crate::bounded::graph::{LinkGraph, Links};
use crate::bounded::model::{Environment, Setting};
use crate::bounded::state::{CachedProcess, Envelope, Process, World, Writes};
use crate::bounded::statuses::is_status;
use crate::bounded::timers;
use keepright_engine::search::intern::{Images, Interned, Interner, fingerprint};
use keepright_engine::search::memo::{Key, Memo};
use keepright_properties::prelude::*;
use keepright_properties::runtime::{Input, Runtime, Step};
use keepright_properties::transaction;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{DiskHealth, Elections, Msg, Role, State, Timer};
use smallvec::SmallVec;
use std::time::Duration;

/// The transaction that a client writes during the schedule. No model uses this number for its own
/// writes.
pub const WRITE: u8 = u8::MAX;

/// Runs an ensemble without faults under one schedule, starting from any state of a model.
#[derive(Clone, Copy)]
pub struct Scheduler<'a> {
    pub model: &'a Environment,
    pub cache: &'a RunCache,
    pub schedule: Schedule,
}

/// The caches that the schedulers of one model share.
#[derive(Default)]
pub struct RunCache {
    /// The model whose servers run the rounds, if it is not the model that is searched.
    continuation: Option<Environment>,
    inboxes: Interner<Inbox>,
    /// Most rounds differ only in their timers, so they repeat the same steps.
    steps: Memo<Option<&'static ServerStep>>,
    server_rounds: Memo<&'static ServerRound>,
    /// The results of the runs from each state, by [`Scheduler::key`].
    pub walks: Memo<Walk>,
    /// Whether the stable leader of a state keeps leading.
    pub undisturbed: Memo<bool>,
    /// The lasting fault with the slowest convergence from a state.
    pub worst_faults: Memo<Convergence>,
}

/// The time until convergence and the converged state, or `None` if the run never converges.
pub type Walk = Option<(Length, &'static RoundState)>;

/// A schedule with its recovery time from some state, or with `None` if it never converges.
pub type Convergence = (Schedule, Option<Length>);

/// A deterministic way to continue a run. Each schedule is a variation of the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// Servers that are down start, and the messages in flight are lost. Immediate delivery of some
    /// of them needs no schedule, because it leads to another state of the model.
    Restart,
    /// The messages of a round arrive in descending order of sender id.
    Reversed,
    /// Servers that are down stay down.
    Down,
    /// The messages in flight arrive in round 3, before the messages of the previous round.
    Delayed,
    /// The messages in flight arrive after the ensemble has converged.
    VeryLate,
    /// Only these links work.
    Links(LinkGraph),
    /// This server's disk completes no further save, and no long timeout fires.
    HungDisk(ServerId),
    /// The same, but the server reports a healthy disk, so only the leader backoff can replace it.
    UnreportedHang(ServerId),
    /// Leadership is transferred to this server, which has just stopped, and no long timeout fires.
    DeadSuccessor(ServerId),
    /// No client writes.
    Idle,
    /// A client requests the last membership of the bounds until it is active, and does not write.
    Reconfiguring,
    /// All servers except these stop or stay down.
    Only(Links),
}

impl Schedule {
    /// Returns the name of the schedule in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Reversed => "reversed",
            Self::Down => "down",
            Self::Delayed => "delayed",
            Self::VeryLate => "very late",
            Self::Links(_) => "any links",
            Self::HungDisk(_) | Self::UnreportedHang(_) | Self::DeadSuccessor(_) => "bad server",
            Self::Idle => "idle",
            Self::Reconfiguring => "reconfig",
            Self::Only(_) => "quorum",
        }
    }

    /// Returns the server that stays faulty during the run. The others must then commit a write
    /// without waiting for syncLimit or initLimit.
    pub fn faulty(self) -> Option<ServerId> {
        match self {
            Self::HungDisk(server) | Self::UnreportedHang(server) | Self::DeadSuccessor(server) => {
                Some(server)
            }
            _ => None,
        }
    }

    /// Returns whether the servers that are down at the start of the run stay down.
    pub fn starts_no_server(self) -> bool {
        matches!(self, Self::Down | Self::Only(_))
    }

    /// Returns whether a client sends the scheduler's write.
    pub fn writes(self) -> bool {
        !matches!(self, Self::Idle | Self::Reconfiguring)
    }

    /// Returns whether server `id` is stopped when the run starts.
    fn stops(self, id: ServerId) -> bool {
        self == Self::DeadSuccessor(id)
            || matches!(self, Self::Only(up) if !up.servers().contains(id))
    }

    /// Returns the links that work during the run.
    pub fn graph(self) -> LinkGraph {
        match self {
            Self::Links(graph) => graph,
            _ => LinkGraph::COMPLETE,
        }
    }
}

impl std::fmt::Display for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Restart => f.write_str("all servers start"),
            Self::Reversed => f.write_str("all servers start, messages in descending order"),
            Self::Down => f.write_str("servers that are down stay down"),
            Self::Delayed => f.write_str("all servers start, old messages in round 3"),
            Self::VeryLate => f.write_str("all servers start, old messages afterwards"),
            Self::Links(graph) => write!(f, "all servers start, {graph}"),
            Self::HungDisk(id) => write!(f, "the disk of server {id} hangs, no long timeouts"),
            Self::UnreportedHang(id) => write!(
                f,
                "the disk of server {id} hangs unnoticed, no long timeouts"
            ),
            Self::DeadSuccessor(id) => {
                write!(f, "the successor {id} has stopped, no long timeouts")
            }
            Self::Idle => f.write_str("all servers start, no writes"),
            Self::Reconfiguring => f.write_str("all servers start, only a reconfiguration"),
            Self::Only(up) => write!(f, "only servers {:?} run", up.servers()),
        }
    }
}

/// The length of a part of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Length {
    pub rounds: u16,
    /// The number of messages, saves, timers and other inputs that the servers handled.
    pub steps: u16,
}

impl std::ops::Add for Length {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self {
            rounds: self.rounds + other.rounds,
            steps: self.steps + other.steps,
        }
    }
}

/// The state of the ensemble between two rounds.
#[derive(Clone)]
pub struct RoundState {
    /// The servers, indexed by id minus 1.
    pub members: SmallVec<Member, 3>,
}

/// The state of one server between two rounds.
#[derive(Clone, Copy)]
pub struct Member {
    pub process: Interned<CachedProcess>,
    pub timers: Timers,
    inbox: Interned<Inbox>,
}

/// The messages for one server, in order of arrival.
type Inbox = Vec<Interned<Envelope>>;

/// The inputs from the environment to one server at the start of a round.
#[derive(Clone, Hash)]
struct Inputs {
    start: bool,
    stop: bool,
    elected: Option<ServerId>,
    /// The transactions that a client submits, in order.
    writes: [Option<u8>; 2],
    /// The reachable peers, if the server does not know them yet.
    links: Option<ServerSet>,
    /// The facts about its disk and its transfers that are new to the server.
    reports: [Option<Report>; 2],
    /// The successor that an operator names before the server notices that it has stopped.
    successor: Option<ServerId>,
    /// Whether the server's disk completes no save.
    hangs: bool,
    /// Whether the timers that last for syncLimit or initLimit fire.
    has_long_timeouts: bool,
    /// Whether the timer that limits a discovery fires.
    has_backoff: bool,
}

/// One step of a server in a round.
#[derive(Clone, Hash)]
enum Event {
    Start,
    Stop,
    Saved,
    Links(ServerSet),
    Report(Report),
    TransferLeader(ServerId),
    Elected(ServerId),
    Write(u8),
    Deliver(Interned<Envelope>),
    Fire(Timer),
}

/// The result of one event at one server.
struct ServerStep {
    after: Interned<CachedProcess>,
    timers: Vec<(Timer, Option<Duration>)>,
    sent: SmallVec<Interned<Envelope>, 4>,
}

/// The result of one round at one server.
struct ServerRound {
    after: Interned<CachedProcess>,
    timers: Timers,
    sent: SmallVec<Interned<Envelope>, 4>,
    steps: u16,
}

impl RoundState {
    /// Returns the servers with their ids.
    pub fn servers(&self) -> impl Iterator<Item = (ServerId, &'static Process)> {
        let processes = self.members.iter().map(|member| &**member.process.get());
        (1..).map(ServerId).zip(processes)
    }

    /// Returns the running servers.
    pub fn up(&self) -> impl Iterator<Item = (ServerId, &'static State<Writes>)> {
        self.servers()
            .filter_map(|(id, process)| Some((id, process.state.as_ref()?)))
    }

    /// Returns the running servers that satisfy `condition`.
    pub fn those(&self, condition: impl Fn(ServerId, &State<Writes>) -> bool) -> ServerSet {
        let chosen = self.up().filter(|(id, state)| condition(*id, state));
        chosen.map(|(id, _)| id).collect()
    }
}

impl RunCache {
    /// Returns an empty cache for the runs from the states of `model`.
    ///
    /// A model of whole phases reaches its states with the oracle. Its runs continue with the real
    /// election, because a search with that election cannot cover as many servers.
    pub fn of(model: &Environment) -> Self {
        let setting = Setting {
            elections: Elections::Held,
            whole_phases: false,
            ..model.setting
        };
        let elects = || Environment::new(setting, model.bounds, model.zab.mutant(), &[], false);
        Self {
            continuation: model.setting.whole_phases.then(elects),
            ..Self::default()
        }
    }

    /// Returns a scheduler that uses this cache, with the schedule [`Schedule::Restart`].
    pub fn scheduler<'a>(&'a self, model: &'a Environment) -> Scheduler<'a> {
        Scheduler {
            model: self.continuation.as_ref().unwrap_or(model),
            cache: self,
            schedule: Schedule::Restart,
        }
    }
}

impl Scheduler<'_> {
    /// Returns this scheduler with another schedule.
    pub fn under(self, schedule: Schedule) -> Self {
        Self { schedule, ..self }
    }

    /// Converts a state of the model into the scheduler's initial state. All needed timers start
    /// with their full duration.
    pub fn start_from(&self, world: &World) -> RoundState {
        let inbox = self.inbox(Inbox::new());
        let member = |id: ServerId| {
            let mut process = world.server(id);
            // A server that is about to exit does so, and then starts again.
            let exits = world.state(id).is_some_and(|it| it.election.is_stopping);
            if self.schedule.stops(id) || (exits && !self.schedule.starts_no_server()) {
                process = self
                    .model
                    .intern_process(Process::down(process.disk.clone()));
            }
            let mut timers = Timers::default();
            for timer in self.model.needed_timers(id, process.state.as_ref()) {
                timers.set(timer, Some(timers::duration(timer)));
            }
            Member {
                process,
                timers,
                inbox,
            }
        };
        let members = world.ids().map(member).collect();
        RoundState { members }
    }

    /// Adds the messages that are in flight in `world` to the front of each inbox. It omits
    /// statuses, because a real server ignores one that a later status has overtaken.
    pub fn with_old_messages(&self, mut ensemble: RoundState, world: &World) -> RoundState {
        for (node, member) in world.nodes.iter().zip(&mut ensemble.members) {
            let mut inbox = node.inbox.to_vec();
            inbox.retain(|envelope| !is_status(envelope));
            inbox.sort_by_key(|envelope| envelope.src);
            inbox.extend(member.inbox.iter());
            member.inbox = self.inbox(inbox);
        }
        ensemble
    }

    /// Returns a cache key that is equal for equal states under schedules with equal rounds.
    pub fn key(&self, ensemble: &RoundState) -> Key {
        let schedule = self.schedule;
        let graph = self.schedule.graph();
        let hung = schedule
            .faulty()
            .map(|id| (id, std::mem::discriminant(&schedule)));
        let rules = (
            schedule.starts_no_server(),
            schedule == Schedule::Idle,
            schedule == Schedule::Reconfiguring,
            schedule == Schedule::Reversed,
            hung,
        );
        let hash = |part: fn(&Member) -> u64| {
            let parts: SmallVec<u64, 3> = ensemble.members.iter().map(part).collect();
            fingerprint(&(rules, graph, parts))
        };
        (
            hash(|member| member.process.fingerprint()),
            hash(|member| fingerprint(&(member.timers, member.inbox.fingerprint()))),
        )
    }

    fn inbox(&self, inbox: Inbox) -> Interned<Inbox> {
        self.cache.inboxes.intern(inbox, |_| Images::new())
    }

    /// Runs one round. Returns the next state and the length of the round.
    pub fn round(&self, ensemble: &RoundState) -> (RoundState, Length) {
        let rounds: SmallVec<_, 3> = self
            .inputs(ensemble)
            .map(|(id, member, inputs)| (id, self.server_round(id, member, inputs)))
            .collect();
        let mut senders = rounds.clone();
        if self.schedule == Schedule::Reversed {
            senders.reverse();
        }
        let graph = self.schedule.graph();
        let member = |&(id, round): &(ServerId, &ServerRound)| {
            let mut inbox = Inbox::new();
            let connected = senders
                .iter()
                .filter(|(src, _)| graph.is_connected(id, *src));
            for envelope in connected.flat_map(|(_, round)| &round.sent) {
                // A status can return to an earlier value, so its repetition is not a duplicate.
                if is_status(envelope) {
                    let mut statuses = inbox.iter().filter(|it| is_status(it));
                    if envelope.dst == id && statuses.next_back() != Some(envelope) {
                        inbox.push(*envelope);
                    }
                } else if envelope.dst == id && !inbox.contains(envelope) {
                    inbox.push(*envelope);
                }
            }
            Member {
                process: round.after,
                timers: round.timers,
                inbox: self.inbox(inbox),
            }
        };
        let members = rounds.iter().map(member).collect();
        let steps = rounds.iter().map(|(_, round)| round.steps).sum();
        (RoundState { members }, Length { rounds: 1, steps })
    }

    /// Describes each step of the next round.
    pub fn describe_round(&self, ensemble: &RoundState) -> impl Iterator<Item = String> {
        self.inputs(ensemble).flat_map(|(id, member, inputs)| {
            let events = RoundRunner::run(*self, id, member, inputs).events;
            events.into_iter().map(move |event| event.describe(id))
        })
    }

    fn server_round(&self, id: ServerId, member: &Member, inputs: Inputs) -> &'static ServerRound {
        let rest = fingerprint(&(id, member.timers, member.inbox.address(), inputs.clone()));
        let key = (member.process.address() as u64, rest);
        self.cache.server_rounds.get(key, || {
            let runner = RoundRunner::run(*self, id, member, inputs);
            Box::leak(Box::new(ServerRound {
                after: runner.process,
                timers: runner.timers,
                sent: runner.sent,
                steps: runner.events.len() as u16,
            }))
        })
    }

    /// Returns each server with its inputs for the next round.
    fn inputs<'e>(
        &self,
        ensemble: &'e RoundState,
    ) -> impl Iterator<Item = (ServerId, &'e Member, Inputs)> {
        let elected = elect(self.model, &ensemble.up().collect::<SmallVec<_, 5>>());
        let leader = ensemble
            .up()
            .filter(|(_, state)| state.next_zxid().is_some())
            .max_by_key(|(_, state)| state.epoch());
        let writer = leader.map(|(id, state)| (id, self.writes(state)));
        let up = ensemble.those(|_, _| true);
        let graph = self.schedule.graph();
        let members = (1..).map(ServerId).zip(&ensemble.members);
        members.map(move |(id, member)| {
            let state = member.process.state.as_ref();
            let faulty = self.schedule.faulty();
            let links =
                (self.model.setting.links || faulty.is_some()).then(|| graph.links(id, up.clone()));
            let stays_down = self.schedule.starts_no_server() || self.schedule.stops(id);
            let is_stranded =
                leader.is_some_and(|(_, leads)| self.is_stranded(id, &member.process, leads));
            let inputs = Inputs {
                start: state.is_none() && !stays_down && !is_stranded,
                stop: state.is_some() && is_stranded,
                reports: self.reports(id, &member.process),
                successor: faulty.filter(|it| {
                    self.schedule.stops(*it)
                        && state.is_some_and(|own| own.status_of(*it).is_some())
                }),
                hangs: faulty == Some(id),
                // The oracle ignores penalties, so it would choose the same leader again.
                has_backoff: self.model.setting.elections == Elections::Held
                    && faulty.is_none_or(|it| self.schedule == Schedule::UnreportedHang(it)),
                has_long_timeouts: faulty.is_none(),
                elected: elected.filter(|_| state.is_some_and(is_looking)),
                writes: writer
                    .filter(|(leader, _)| *leader == id)
                    .map_or([None; 2], |(_, writes)| writes),
                links: links
                    .clone()
                    .filter(|_| state.is_some_and(|state| state.links() != links)),
            };
            (id, member, inputs)
        })
    }

    /// Returns whether server `id` cannot join the established `leader` before the next epoch.
    ///
    /// The server has missed its removal, and has promised a later epoch that never started. It
    /// keeps that promise because it considers itself a voter, and the leader does not step down
    /// for a non-voter. This is a known limit (`spec/extensions/reconfiguration.md`), so the
    /// scheduler stops such a server, as an operator would.
    fn is_stranded(&self, id: ServerId, process: &Process, leader: &State<Writes>) -> bool {
        let zab = &self.model.zab;
        let disk = &process.disk;
        Some(disk.accepted_epoch) > leader.epoch()
            && !zab.voter_config(leader).votes(id)
            && disk.voter_config(&zab.config.membership).votes(id)
            && disk.summary() < leader.summary()
    }

    /// Returns the transactions that a client submits to the established leader in this round.
    fn writes(&self, leader: &State<Writes>) -> [Option<u8>; 2] {
        if self.schedule != Schedule::Reconfiguring {
            return [
                (self.schedule.writes() && !has_write(leader)).then_some(WRITE),
                None,
            ];
        }
        let voters = self.model.zab.voter_config(leader);
        let is_needed = |target: &ServerSet| voters.next.is_none() && voters.now.voters != *target;
        let request = self.target().filter(is_needed).map(transaction::proposing);
        // The service proposes a no-op before each request. A joining server needs its commit.
        let probes = self.model.setting.strict_reconfig && request.is_some();
        [probes.then_some(WRITE), request]
    }

    /// Returns the voters of the last membership of the bounds, if they have a reconfiguration.
    pub fn target(&self) -> Option<ServerSet> {
        self.model.bounds.reconfigure?.memberships().last()
    }

    /// Returns the true reports that differ from a server's current state.
    fn reports(&self, id: ServerId, process: &Process) -> [Option<Report>; 2] {
        let Some(state) = &process.state else {
            return [None; 2];
        };
        let disk = if self.schedule == Schedule::HungDisk(id) && !process.unsaved.is_empty() {
            (state.disk_health != DiskHealth::Stalled).then_some(Report::DiskStalled)
        } else {
            (state.disk_health != DiskHealth::Healthy).then_some(Report::DiskHealthy)
        };
        let transfer = (!state.transferring.is_empty()).then_some(Report::TransferEnded);
        [disk, transfer]
    }
}

/// Returns the server that a fair election oracle chooses among the running servers `up`, or `None`
/// if the model has no oracle.
///
/// The oracle chooses like an undisturbed election. It names a current leader, preferably an
/// established one. Otherwise, if a quorum is LOOKING, it names the LOOKING voter with the most
/// recent history.
pub fn elect(model: &Environment, up: &[(ServerId, &State<Writes>)]) -> Option<ServerId> {
    if model.zab.config.elections == Elections::Held {
        return None;
    }
    let leaders = up.iter().filter(|(_, state)| state.is_leading());
    let leader = leaders.max_by_key(|(id, state)| (is_established(state), state.epoch(), *id));
    if let Some((leader, _)) = leader {
        return Some(*leader);
    }
    let looking = up.iter().filter(|(_, state)| is_looking(state));
    let together: ServerSet = looking.clone().map(|(id, _)| *id).collect();
    let voters = looking.filter(|(id, state)| model.zab.voter_config(state).votes(*id));
    let (best, state) = voters.max_by_key(|(id, state)| (state.summary(), *id))?;
    let voters = model.zab.voter_config(state);
    voters.is_quorum(&together).then_some(*best)
}

fn is_looking(state: &State<Writes>) -> bool {
    matches!(state.role(), Role::Looking)
}

/// Returns whether a server is an established leader.
pub fn is_established(state: &State<Writes>) -> bool {
    matches!(state.role(), Role::Leading(leader) if leader.established())
}

/// Returns whether server `id` serves clients under `leader`, whose state is `leads`, in its epoch.
pub fn serves_with(
    state: &State<Writes>,
    id: ServerId,
    leader: ServerId,
    leads: &State<Writes>,
) -> bool {
    state.serving() && state.leader(id) == Some(leader) && state.epoch() == leads.epoch()
}

/// Returns whether a server's history contains the scheduler's write.
pub fn has_write(state: &State<Writes>) -> bool {
    let entries = state.storage().history.entries();
    entries.iter().any(|entry| entry.txn == WRITE)
}

/// The state of one server during a round.
struct RoundRunner<'a> {
    model: &'a Environment,
    cache: &'a RunCache,
    id: ServerId,
    process: Interned<CachedProcess>,
    hangs: bool,
    timers: Timers,
    sent: SmallVec<Interned<Envelope>, 4>,
    /// The steps that the server has taken.
    events: SmallVec<Event, 8>,
}

impl<'a> RoundRunner<'a> {
    /// Runs one round at one server: it starts if required, its saves become durable, it handles
    /// its inputs and the messages of the previous round, and its due timers fire.
    fn run(scheduler: Scheduler<'a>, id: ServerId, member: &Member, inputs: Inputs) -> Self {
        let Scheduler { model, cache, .. } = scheduler;
        let mut runner = Self {
            model,
            cache,
            id,
            process: member.process,
            hangs: inputs.hangs,
            timers: member.timers,
            sent: SmallVec::new(),
            events: SmallVec::new(),
        };
        let short = [
            Timer::Heartbeat,
            Timer::Finalize,
            Timer::Candidate,
            Timer::Penalty,
            Timer::LeaderTransfer,
            Timer::Fetch,
        ];
        let peer_timers = (1..=model.size()).map(|id| Timer::Peer(ServerId(u64::from(id))));
        let long = [Timer::Establish, Timer::Commit]
            .into_iter()
            .chain(peer_timers);
        let long = long.filter(|_| inputs.has_long_timeouts);
        let long = long.chain(inputs.has_backoff.then_some(Timer::Discovery));
        let all_timers: SmallVec<Timer, 16> = short.into_iter().chain(long).collect();
        runner.timers.advance(&all_timers);
        if inputs.start {
            runner.take(Event::Start);
        }
        if inputs.stop {
            runner.timers = Timers::default();
            runner.take(Event::Stop);
        }
        let saves = if inputs.hangs {
            0
        } else {
            runner.process.unsaved.len()
        };
        for _ in 0..saves {
            runner.take(Event::Saved);
        }
        let events = (inputs.successor.map(Event::TransferLeader).into_iter())
            .chain(inputs.links.map(Event::Links))
            .chain(inputs.reports.into_iter().flatten().map(Event::Report))
            .chain(inputs.elected.map(Event::Elected))
            .chain(inputs.writes.into_iter().flatten().map(Event::Write))
            .chain(member.inbox.iter().copied().map(Event::Deliver));
        for event in events {
            runner.take(event);
        }
        for timer in all_timers {
            if runner.timers.get(timer) == 1 {
                runner.timers.put(timer, 0);
                runner.take(Event::Fire(timer));
            }
        }
        runner
    }

    /// Runs the handler for an event. Nothing happens if the server is down and does not start.
    fn take(&mut self, event: Event) {
        let key = (
            self.process.address() as u64,
            fingerprint(&(self.id, self.hangs, &event)),
        );
        let compute = || Some(&*Box::leak(Box::new(self.step(&event)?)));
        let Some(step) = self.cache.steps.get(key, compute) else {
            return;
        };
        self.events.push(event);
        for &(timer, duration) in &step.timers {
            self.timers.set(timer, duration);
        }
        self.process = step.after;
        self.sent.extend(&step.sent);
    }

    fn step(&self, event: &Event) -> Option<ServerStep> {
        let model = self.model;
        let id = self.id;
        let process = &self.process.process;
        let hung = Runtime {
            zab: &model.zab,
            id,
            pending_saves: true,
            checks_refinement: false,
            on_handled: &|_, _, _| {},
        };
        let handle = |input| {
            if self.hangs {
                Some(hung.handle(process, &[input])?.0)
            } else {
                Some(model.handle(id, process, &[input])?.0)
            }
        };
        let mut step = match *event {
            Event::Start => model.start(id, &process.disk),
            Event::Stop => Some(Step::of(Process::down(process.disk.clone()))),
            Event::Saved => {
                let mut process = process.clone();
                let save = process.unsaved.remove(0);
                process.persist(model.zab.mutant(), save);
                Some(
                    model
                        .handle(id, &process, &[Input::Local(Msg::Saved(1))])?
                        .0,
                )
            }
            Event::Links(ref links) => handle(Input::Local(Msg::Links(links.clone()))),
            Event::Elected(leader) => handle(Input::Local(Msg::Elected(leader))),
            Event::Report(report) => handle(Input::Local(report.input())),
            Event::TransferLeader(to) => handle(Input::Local(Msg::TransferLeader(Some(to)))),
            Event::Write(txn) => handle(Input::Local(Msg::Propose(vec![txn]))),
            Event::Deliver(envelope) => handle(Input::Deliver(envelope.get())),
            Event::Fire(timer) => handle(Input::Timeout(timer)),
        }?;
        if model.setting.election_alone {
            step.sent.retain(is_status);
        }
        Some(ServerStep {
            after: model.intern_process(step.process),
            timers: step.timers.to_vec(),
            sent: model.intern_envelopes(step.sent),
        })
    }
}

impl Event {
    fn describe(self, id: ServerId) -> String {
        match self {
            Self::Start => format!("server {id} starts"),
            Self::Stop => format!("an operator stops server {id}, which has missed its removal"),
            Self::Saved => format!("server {id}: a save is durable"),
            Self::Links(links) => {
                format!("server {id} detects that its reachable peers are {links:?}")
            }
            Self::Report(report) => report.describe(id),
            Self::Elected(leader) => format!("server {id} learns that server {leader} is elected"),
            Self::TransferLeader(to) => {
                format!("an operator asks server {id} to hand over to server {to}")
            }
            Self::Write(WRITE) => format!("a client sends a write to leader {id}"),
            Self::Write(txn) => format!("a client sends {} to leader {id}", transaction::name(txn)),
            Self::Deliver(envelope) => {
                let Envelope { src, message, .. } = envelope.get();
                format!("server {id} receives {message} from server {src}")
            }
            Self::Fire(timer) => format!("server {id}: {timer:?} fires"),
        }
    }
}
