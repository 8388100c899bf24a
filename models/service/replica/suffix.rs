//! Fault-free runs: the one that builds the initial state, and the suffix that checks liveness.
//!
//! From every state, the suffix loses all messages in flight and ends all faults. It then runs the
//! servers and clients in a fixed order. The ensemble must serve again and respond to every
//! request.
//!
//! Spec: `spec/verification/replica-model.md`.

use crate::replica::Model;
use crate::replica::actions::{Action, Network, timeouts};
use crate::replica::observer::{Request, SETUP_XID, last_zxid};
use crate::replica::scenario::{Start, Suspects};
use crate::replica::state::{Envelope, Event, World, index, leak};
use crate::replica::violation::{RECOVERS, Violation};
use crate::script::Op;
use jute::CreateMode;
use members::Members;
use search::intern::Interned;
use search::memo::Memo;
use service::replica::{Restriction, State, Timer};
use service::{ClientInput, Input};
use std::collections::VecDeque;
use std::sync::OnceLock;
use types::ServerId;
use types::quorum::ServerSet;
use zab::{DiskHealth, History, Snapshot};
use znode::{CONFIG, TxnBody};

/// The number of rounds in which a fault-free run must reach its goal.
const MAX_ROUNDS: usize = 24;
/// The first round with session ticks. Most runs end earlier.
const FIRST_TICK_ROUND: usize = 2;
/// The number of rounds between timeouts.
const TIMEOUT_ROUNDS: usize = 4;
/// The extra znode of a corrupt tree. No response to a client shows it.
const STRAY: &str = "/stray";

/// The end of a fault-free run that has not reached its goal.
pub struct Failure {
    pub why: String,
    pub world: World,
}

/// The results of suffixes, by their state at the start of each of the first rounds.
#[derive(Default)]
pub struct Cache {
    results: [Memo<Option<&'static Failure>>; 3],
    /// For each server, the timeouts of Zab that fire in every round.
    periodic: OnceLock<Vec<[Interned<Envelope>; 3]>>,
}

impl Model {
    /// Builds the initial state. Servers always start with empty disks and hold a real election.
    pub(crate) fn initial_state(&self) -> World {
        let scenario = self.scenario();
        let mut world = World {
            servers: scenario.ids().map(|id| self.new_server(id)).collect(),
            inboxes: scenario.ids().map(|_| self.empty_inbox()).collect(),
            timely: VecDeque::new(),
            isolated: None,
            observer: self.new_observer(),
            budget: self.bounds.budget,
            time: Default::default(),
            walk: Default::default(),
            violation: None,
        };
        let network = match scenario.start {
            Start::Empty => Network::OfScenario,
            _ => Network::Timely,
        };
        let first = scenario.ids();
        for id in first.filter(|id| scenario.start != Start::Without(id.0 as u8)) {
            self.occur(&mut world, self.envelope(id, Event::Start), network);
        }
        if network == Network::Timely {
            self.set_up(&mut world);
        }
        world
    }

    /// Elects a leader, connects the clients and creates the znodes.
    fn set_up(&self, world: &mut World) {
        let scenario = self.scenario();
        let workload = &self.scenario().workload;
        for _ in 0..TIMEOUT_ROUNDS {
            self.run_servers(world, 0);
        }
        for (client, script) in workload.clients.iter().enumerate() {
            let server = ServerId(u64::from(script.server));
            self.run(world, Action::Client(client, server, Request::Connect));
            if !world.status(client).is_open {
                let why = format!("client {} gets no session from server {server}", client + 1);
                return self.report(world, &Violation { id: RECOVERS, why });
            }
        }
        if let Some((server, id)) = world.status(0).connection {
            for path in workload.znodes {
                let request = Op::Create(path, CreateMode::Persistent).request(0);
                let input = ClientInput::Request {
                    xid: SETUP_XID,
                    request,
                };
                self.fire(world, server, Input::Client(usize::from(id) as u64, input));
            }
        }
        if let Start::Corrupt(victim) = scenario.start {
            for id in scenario.ids() {
                self.run(world, Action::At(self.envelope(id, Event::Crash), None));
            }
            self.corrupt(world, ServerId(u64::from(victim)));
        }
    }

    /// Replaces the history of a stopped server by a snapshot that has one znode too many.
    fn corrupt(&self, world: &mut World, id: ServerId) {
        let zxid = last_zxid(world.log());
        let tree = self.committed(world.observer.log).tree(zxid);
        let (Some(mut state), Some(last)) = (tree.cloned(), world.log().last()) else {
            return;
        };
        let mut txn = znode::Txn::clone(&last.txn);
        if let TxnBody::Create { path, .. } = &mut txn.body {
            STRAY.clone_into(path);
        }
        let _ = state.apply(zxid, &txn);
        let history = History::from_snapshot(Snapshot { zxid, state });
        world.servers[index(id)] = self.with_history(&world.server(id), history);
    }

    /// Returns whether a server has started with a corrupt tree that no snapshot has replaced yet.
    pub(crate) fn is_corrupt(&self, id: ServerId, state: &State) -> bool {
        self.scenario().start == Start::Corrupt(id.0 as u8)
            && state.service().tree().contains(STRAY)
    }

    /// Runs the fault-free suffix of `world`. Returns `None` if it reaches its goal.
    pub(crate) fn check_recovery(&self, world: &World) -> Option<&'static Failure> {
        if !self.checks(RECOVERS) || world.skips_suffix() {
            return None;
        }
        let world = World {
            timely: VecDeque::new(),
            isolated: None,
            violation: None,
            ..world.clone()
        };
        self.recover(world, 0)
    }

    fn recover(&self, mut world: World, round: usize) -> Option<&'static Failure> {
        let key = world.key();
        let run = move || {
            self.end_faults(&mut world);
            self.run_servers(&mut world, round);
            if self.find_unsettled(&world).is_none() {
                self.run_clients(&mut world);
            }
            let violation = world.violation.map(|it| format!("{}: {}", it.id, it.why));
            let violation = violation.or_else(|| self.check_protocol(&world).map(str::to_owned));
            let why = match violation {
                Some(why) => format!("a fault-free run from this state violates {why}"),
                None => {
                    let missing = self.find_unsettled(&world);
                    let missing = missing.or_else(|| self.find_missing_response(&world));
                    let missing = missing.or_else(|| (self.scenario().goal)(&world))?;
                    if round + 1 < MAX_ROUNDS {
                        return self.recover(world, round + 1);
                    }
                    format!("after {MAX_ROUNDS} fault-free rounds from this state, {missing}")
                }
            };
            Some(leak(Failure { why, world }))
        };
        match self.suffixes.results.get(round) {
            Some(results) => results.get(key, run),
            None => run(),
        }
    }

    /// Performs an action and everything that follows from it without a timeout.
    fn run(&self, world: &mut World, action: Action) {
        self.act(world, action, Network::Timely);
        loop {
            self.drain(world, Network::Timely, &mut |_| {});
            let next = world.servers.iter().find_map(|server| {
                let input = match server.unsaved.len() {
                    0 => server
                        .timers
                        .accept
                        .then_some(Input::Timeout(Timer::Accept))?,
                    count => Input::Saved(count),
                };
                Some(self.input(server.id, input))
            });
            match next {
                Some(next) if world.violation.is_none() => self.occur(world, next, Network::Timely),
                _ => return,
            }
        }
    }

    fn fire(&self, world: &mut World, id: ServerId, input: Input) {
        self.run(world, Action::At(self.input(id, input), None));
    }

    /// Starts the servers that are down, and withdraws the runtime's reports of trouble.
    fn end_faults(&self, world: &mut World) {
        for id in self.scenario().ids() {
            let Some(zab) = world.state(id).map(State::zab) else {
                self.run(world, Action::At(self.envelope(id, Event::Start), None));
                continue;
            };
            if !zab.congested.is_empty() {
                self.fire(world, id, Input::Congested(ServerSet::EMPTY));
            }
            if !zab.transferring.is_empty() {
                self.fire(world, id, Input::Transferring(ServerSet::EMPTY));
            }
            if zab.disk_health != DiskHealth::Healthy {
                self.fire(world, id, Input::Disk(DiskHealth::Healthy));
            }
            if world.server(id).monitor.restriction != Restriction::None {
                self.fire(world, id, Input::Restrict(Restriction::None));
            }
            if zab.links.is_some() {
                let peers = self.scenario().ids().filter(|peer| *peer != id);
                self.fire(world, id, Input::Links(peers.collect()));
            }
        }
    }

    /// Fires the timers of one round. The replica's own timers fire only if it has set them.
    fn run_servers(&self, world: &mut World, round: usize) {
        use zab::Timer::{Establish, Fetch, Finalize, Heartbeat};
        let scenario = self.scenario();
        let periodic = self.suffixes.periodic.get_or_init(|| {
            let timers = |id| [Heartbeat, Fetch, Finalize].map(|timer| self.timeout(id, timer));
            scenario.ids().map(timers).collect()
        });
        for id in scenario.ids() {
            for contact in Vec::from_iter(self.contacts(world, id)) {
                self.run(world, Action::At(contact, None));
            }
        }
        for timer in 0..3 {
            for timers in periodic {
                self.run(world, Action::At(timers[timer], None));
            }
        }
        for id in scenario.ids() {
            if world.server(id).timers.retransmit {
                self.fire(world, id, Input::Timeout(Timer::Retransmit));
            }
            if round >= FIRST_TICK_ROUND && world.server(id).timers.session {
                self.ping(world, id);
                self.fire(world, id, Input::Timeout(Timer::Session));
            }
            if (round + 1).is_multiple_of(TIMEOUT_ROUNDS) {
                for timer in timeouts(world, id, Suspects::LostPeer)
                    .into_iter()
                    .chain([Establish])
                {
                    self.fire(world, id, Input::Timeout(Timer::Zab(timer)));
                }
            }
        }
    }

    /// Lets the idle clients of `server` send a ping.
    fn ping(&self, world: &mut World, server: ServerId) {
        for client in 0..self.scenario().workload.clients.len() {
            let status = world.status(client);
            let is_idle = status.is_open && status.waiting == 0;
            if is_idle && status.connection.is_some_and(|(at, _)| at == server) {
                self.run(world, Action::Client(client, server, Request::Ping));
            }
        }
    }

    /// Lets each client reconnect if necessary, and continue with its script.
    fn run_clients(&self, world: &mut World) {
        for (client, script) in self.scenario().workload.clients.iter().enumerate() {
            for server in self.scenario().ids() {
                let status = world.status(client);
                if status.connection.is_none() && script.returns && !status.has_ended {
                    self.run(world, Action::Client(client, server, Request::Connect));
                }
            }
            while let status = world.status(client)
                && let Some((server, _)) = status.connection
                && (status.is_open && status.waiting == 0 && status.sent < script.ops.len())
            {
                self.run(world, Action::Client(client, server, Request::Next));
            }
        }
    }

    /// Describes a member that does not serve the whole committed history under the common leader.
    fn find_unsettled(&self, world: &World) -> Option<String> {
        let mut leaders = world.running();
        let leads = |(id, state): &(ServerId, &State)| state.service().leader(*id) == Some(*id);
        let Some((leader, state)) = leaders.find(leads) else {
            return Some(format!(
                "no server serves as the leader after {}",
                last_zxid(world.log())
            ));
        };
        let zab = self
            .actor(leader, world.server(leader).starts)
            .replica
            .zab();
        let members = zab.voter_config(state.zab());
        let last = state.zab().storage().history.last_zxid();
        for (id, state) in world.running() {
            let is_member = members.votes(id) || members.observers().contains(id);
            if !is_member || (id != leader && self.is_corrupt(id, state)) {
                continue;
            }
            let service = state.service();
            let applied = state.service().applied();
            if service.leader(id) != Some(leader) {
                return Some(format!("server {id} does not serve under server {leader}"));
            } else if applied != last {
                return Some(format!("server {id} has applied {applied}, and not {last}"));
            } else if service.unaccepted() > 0 {
                return Some(format!("server {id} still waits for its forwarded writes"));
            }
        }
        None
    }

    /// Describes a client that has not finished, a session that should have expired, or a member
    /// list that is out of date. All servers must be settled.
    fn find_missing_response(&self, world: &World) -> Option<String> {
        let (leader, state) = world
            .running()
            .find(|(_, it)| it.zab().is_leading() && it.serving())?;
        let tree = state.service().tree();
        let actor = self.actor(leader, world.server(leader).starts);
        for (client, script) in self.scenario().workload.clients.iter().enumerate() {
            let status = world.status(client);
            let name = client + 1;
            let is_gone = status.connection.is_none() && !script.returns;
            let expires = usize::try_from(actor.config.max_session_timeout_ms)
                .is_ok_and(|ticks| ticks < MAX_ROUNDS);
            if is_gone && expires && tree.sessions().contains_key(&status.session) {
                return Some(format!(
                    "the session of client {name}, which has left, is still open"
                ));
            } else if is_gone || status.has_ended {
                continue;
            } else if !status.is_open {
                return Some(format!("client {name} has no open connection"));
            } else if status.waiting > 0 || status.sent < script.ops.len() {
                return Some(format!(
                    "client {name} still waits for request {}",
                    status.sent
                ));
            }
        }
        if let Start::Corrupt(id) = self.scenario().start
            && world.state(ServerId(u64::from(id))).is_some_and(|it| {
                it.service().is_serving() && self.is_corrupt(ServerId(u64::from(id)), it)
            })
        {
            return Some(format!("server {id} serves its corrupt tree"));
        }
        let active = actor.replica.zab().voter_config(state.zab()).now;
        let is_shown = shown_members(state).is_some_and(|shown| shown.membership() == active);
        (actor.config.members.is_some() && !is_shown)
            .then(|| format!("{CONFIG} on server {leader} does not list the active members"))
    }
}

/// Returns the member list that clients of a server can read.
pub fn shown_members(state: &State) -> Option<Members> {
    let node = state.service().tree().node(CONFIG)?;
    Members::parse(std::str::from_utf8(&node.data).ok()?).ok()
}
