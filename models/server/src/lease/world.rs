//! The state of the lease model, and the effect of each step.

use super::TICK_MS;
use super::bounds::{Budget, Fault};
use super::node::{Addressed, Code, MAX_COUNTER, Node};
use crate::service::ADDRESS;
use crate::service::script::{EPHEMERAL, Op};
use keepright_data::jute::{ConnectRequest, Request};
use keepright_data::znode::{AuthId, SessionId};
use keepright_engine::search::intern::Interned;
use keepright_service::replica::Timer;
use keepright_service::{ClientInput, ClientOutput, Input, Msg, Output, PeerMsg};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::Timer::{Candidate, Finalize, Heartbeat, Peer};
use keepright_zab::{DiskState, Storage};
use std::collections::VecDeque;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    /// The time of the next tick. The other steps occur just before it.
    pub now_ms: i64,
    pub nodes: Vec<Interned<Node>>,
    pub client: Client,
    /// The servers that a partition separates from the others.
    pub minority: ServerSet,
    /// The server that has a delay, a loss, a pause or a backlog.
    pub slow: Option<(ServerId, Fault)>,
    /// The inputs that wait for that server, oldest first.
    waiting: VecDeque<Addressed>,
    pub duplicates: Vec<Addressed>,
    /// The server that has two disks, as it last ran with the other one.
    pub spare: Option<Interned<Node>>,
    /// The last id of a process or a connection.
    last_id: u64,
    pub left: Budget,
}

/// The holder of the lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    session: SessionId,
    password: [u8; 16],
    /// The time by which the client has extended its session timeout.
    extension_ms: i64,
    pub connection: Option<Connection>,
    /// The latest time at which the client's read timeout can end.
    pub warned_ms: i64,
    pub is_silent: bool,
    pub last_request_ms: i64,
    /// Whether the client has sent nothing for more than a third of its timeout.
    pub was_late: bool,
    /// Whether a server has had a pause or a backlog. The close of the connection can then be late.
    pub had_slow_server: bool,
    /// Whether the client has received a message while its ping was overdue. Only the close can
    /// then warn it.
    pub relies_on_close: bool,
    pub has_wrong_response: bool,
    /// The ticks since the last request at which all servers served, minus the other ticks.
    pub silent_ticks: i64,
    /// The times of the changes whose events have not arrived.
    pub changes_ms: VecDeque<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Connection {
    pub server: ServerId,
    pub id: u64,
    pub is_accepted: bool,
    /// Whether a lease limits the writes of the client port.
    pub has_deadline: bool,
    /// The xids of the requests without a response, oldest first.
    pub xids: VecDeque<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Lock(ServerId),
    Tick {
        duplicates: bool,
    },
    Partition(ServerSet),
    Heal,
    Slow(ServerId, Fault),
    /// The slow server continues.
    Resume,
    Receive(Addressed),
    Timeout(ServerSet),
    Crash(ServerId),
    Swap(ServerId),
    Silence(bool),
    Event(ServerId),
    Reconnect(ServerId, Fault),
    Burst(ServerId),
    Rollover(ServerId),
    Revoke(ServerId),
}

impl Client {
    pub fn has_started(&self) -> bool {
        self.session != SessionId::default()
    }
}

impl Step {
    pub fn fault(&self) -> Option<Fault> {
        Some(match self {
            Self::Tick { duplicates: true } => Fault::Duplicate,
            Self::Partition(_) => Fault::Partition,
            Self::Slow(_, fault) | Self::Reconnect(_, fault) => *fault,
            Self::Timeout(_) => Fault::Timeout,
            Self::Crash(_) => Fault::Crash,
            Self::Swap(_) => Fault::Swap,
            Self::Silence(true) => Fault::Silence,
            Self::Event(_) => Fault::Event,
            Self::Burst(_) => Fault::Burst,
            Self::Rollover(_) => Fault::Rollover,
            Self::Revoke(_) => Fault::Revoke,
            _ => return None,
        })
    }
}

impl World {
    /// Returns an ensemble that its last server leads.
    pub fn new(code: &Code) -> Self {
        let start = |id: ServerId| code.start(id, Storage::default().for_process(id.0));
        let mut run = Run::new(
            code,
            Self {
                now_ms: 0,
                nodes: code.ids().map(start).collect(),
                client: Client::default(),
                minority: ServerSet::EMPTY,
                slow: None,
                waiting: VecDeque::new(),
                duplicates: Vec::new(),
                spare: None,
                last_id: 0,
                left: code.bounds.budget,
            },
        );
        run.elect(&code.ids().collect());
        run.world
    }

    pub fn node(&self, id: ServerId) -> Interned<Node> {
        self.nodes[id.0 as usize - 1]
    }

    pub fn after(&self, code: &Code, step: Step) -> Self {
        let mut run = Run::new(code, self.clone());
        let world = &mut run.world;
        world.left = step.fault().map_or(self.left, |it| self.left.without(it));
        match step {
            Step::Lock(origin) => {
                run.connect(origin);
                run.request(Op::Create("/lock", EPHEMERAL).request(0));
                if self.left.allows(Fault::Event) {
                    let path = "/".into();
                    run.request(Request::AddWatch { path, mode: 0 });
                }
                let tree = run.world.node(origin).get().state.service().tree();
                assert!(tree.node("/lock").is_some(), "the client has no lock");
            }
            Step::Tick { duplicates } => {
                run.duplicates = duplicates;
                run.tick();
            }
            Step::Partition(minority) => world.minority = minority,
            Step::Heal => world.minority = ServerSet::EMPTY,
            Step::Slow(id, fault) => {
                world.slow = Some((id, fault));
                world.client.had_slow_server |= fault.stops_jobs();
            }
            Step::Resume => {
                world.slow = None;
                let waiting = std::mem::take(&mut world.waiting);
                run.exchange(waiting);
            }
            Step::Receive(duplicate) => run.exchange([duplicate].into()),
            Step::Timeout(group) => run.elect(&group),
            Step::Crash(id) => run.restart(id, self.node(id).disk().clone()),
            Step::Swap(id) => {
                // No message outlives the replacement of a disk.
                world
                    .waiting
                    .retain(|(_, it)| !matches!(**it, Input::Peer(..)));
                world.duplicates.clear();
                let other = world.spare.replace(self.node(id));
                let empty = Storage {
                    disk_state: DiskState::New,
                    ..Storage::default()
                };
                run.restart(id, other.map_or(empty, |it| it.disk().clone()));
            }
            Step::Silence(is_silent) => {
                world.client.is_silent = is_silent;
                run.ping();
            }
            Step::Event(id) => {
                world.client.changes_ms.push_back(self.now_ms);
                run.run_other_client(id, vec![Op::Set("/", -1).request(0)]);
            }
            Step::Reconnect(id, fault) => {
                if fault == Fault::Renegotiate {
                    world.client.extension_ms += TICK_MS;
                }
                run.connect(id);
            }
            Step::Burst(id) => run.run_other_client(id, vec![Op::Set("/", -1).request(0); 2]),
            Step::Rollover(id) => {
                // Each handshake takes one zxid, and none waits for a commit.
                let next = self.node(id).state.zab().next_zxid();
                for _ in next.iter().flat_map(|it| it.counter()..=MAX_COUNTER) {
                    let connection = run.next_id();
                    run.handshake(id, connection, &Client::default());
                }
            }
            Step::Revoke(id) => {
                let session = self.client.session;
                run.run_other_client(id, vec![Request::EndSession { session }]);
            }
        }
        run.world
    }
}

/// A step that is being computed.
struct Run<'a> {
    code: &'a Code,
    world: World,
    /// The servers that receive the messages of this step.
    group: ServerSet,
    /// Whether the network keeps copies of the renewal messages.
    duplicates: bool,
}

impl<'a> Run<'a> {
    fn new(code: &'a Code, world: World) -> Self {
        Self {
            code,
            world,
            group: code.ids().collect(),
            duplicates: false,
        }
    }

    /// Leaders tick last. They then count a tick right after each Touch, which is the worst case.
    fn tick(&mut self) {
        self.ping();
        let mut nodes = self.world.nodes.clone();
        let all_serve = nodes.iter().all(|it| it.state.serving());
        self.world.client.silent_ticks += if all_serve { 1 } else { -1 };
        nodes.sort_by_key(|node| node.leads());
        for node in nodes {
            self.input(node.id, Input::Timeout(Timer::Session));
        }
        self.fire(&[Heartbeat, Finalize]);
        if self.code.bounds.budget.allows(Fault::Event) {
            // A server needs two heartbeats to recognize a late client.
            self.fire(&[Heartbeat]);
        }
        self.world.now_ms += TICK_MS;
    }

    /// Lets the servers of `group` time out all their peers, and hold an election among themselves.
    fn elect(&mut self, group: &ServerSet) {
        self.group = group.clone();
        self.fire(&Vec::from_iter(self.code.ids().map(Peer)));
        // Each timeout withdraws the vote for one server outside the group.
        for id in group.iter() {
            let candidate = |run: &Self| run.world.node(id).state.zab().candidate();
            for _ in self.code.ids() {
                if candidate(self).is_some_and(|it| !group.contains(it)) {
                    self.input(id, Input::Timeout(Timer::Zab(Candidate)));
                }
            }
        }
        self.fire(&[Heartbeat, Finalize, Heartbeat]);
    }

    fn fire(&mut self, timers: &[keepright_zab::Timer]) {
        for timer in timers {
            let input = self.code.input(Input::Timeout(Timer::Zab(*timer)));
            let is_set = |id: &_| *timer != Finalize || !self.world.node(*id).state.zab().serving();
            let ids = self.group.iter().filter(is_set);
            self.exchange(ids.map(|id| (id, input)).collect());
        }
    }

    fn restart(&mut self, id: ServerId, disk: Storage<keepright_service::TreePayload>) {
        let disk = disk.for_process(self.next_id());
        self.world.nodes[id.0 as usize - 1] = self.code.start(id, disk);
        self.world.client.connection.take_if(|it| it.server == id);
    }

    /// Returns an id that exceeds all server ids, and every counter that starts from an earlier id.
    fn next_id(&mut self) -> u64 {
        self.world.last_id += 1000;
        self.world.last_id
    }

    fn connect(&mut self, server: ServerId) {
        let id = self.next_id();
        self.world.client.connection = Some(Connection {
            server,
            id,
            is_accepted: false,
            has_deadline: false,
            xids: VecDeque::new(),
        });
        self.handshake(server, id, &self.world.client.clone());
    }

    fn handshake(&mut self, server: ServerId, connection: u64, client: &Client) {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: (self.code.bounds.session_ms + client.extension_ms) as i32,
            session: client.session,
            password: client.password.to_vec().into(),
            read_only: None,
        };
        let input = ClientInput::Connect {
            request,
            from: ADDRESS,
            auth_ids: vec![AuthId::superuser()],
        };
        self.input(server, Input::Client(connection, input));
    }

    fn run_other_client(&mut self, server: ServerId, requests: Vec<Request>) {
        let connection = self.next_id();
        self.handshake(server, connection, &Client::default());
        let inputs = (1..)
            .zip(requests)
            .map(|(xid, request)| ClientInput::Request { xid, request });
        self.input(server, Input::Pipeline(connection, inputs.collect()));
    }

    /// A read stands for the ping, because its response has an xid.
    fn ping(&mut self) {
        let client = &mut self.world.client;
        client.was_late |=
            3 * (self.world.now_ms - client.last_request_ms) > self.code.bounds.session_ms;
        if !client.is_silent {
            client.last_request_ms = self.world.now_ms;
            client.silent_ticks = 0;
            client.relies_on_close = false;
            self.request(Request::Exists {
                path: "/".into(),
                watch: false,
            });
        }
    }

    fn request(&mut self, request: Request) {
        if let Some(connection) = &mut self.world.client.connection
            && connection.is_accepted
        {
            let xid = connection.xids.back().map_or(1, |last| last + 1);
            connection.xids.push_back(xid);
            let server = connection.server;
            let input = Input::Client(connection.id, ClientInput::Request { xid, request });
            self.input(server, input);
        }
    }

    fn input(&mut self, id: ServerId, input: Input) {
        self.exchange([(id, self.code.input(input))].into());
    }

    /// Handles `inputs`, and then all messages and jobs that they cause.
    fn exchange(&mut self, mut inputs: VecDeque<Addressed>) {
        while let Some((id, input)) = inputs.pop_front().or_else(|| self.next_job()) {
            let world = &mut self.world;
            match (world.slow.filter(|it| it.0 == id), &*input) {
                (Some((_, Fault::Pause)), Input::Timeout(_))
                | (Some((_, Fault::Loss)), Input::Peer(_, PeerMsg::Zab(_))) => continue,
                (Some((_, Fault::Pause)), _) | (Some((_, Fault::Delay)), Input::Peer(..)) => {
                    world.waiting.push_back((id, input));
                    continue;
                }
                _ => {}
            }
            let effects = self.code.step(world.node(id), input, world.now_ms);
            world.nodes[id.0 as usize - 1] = effects.after;
            for &(to, input) in &effects.to_peers {
                let is_renewal = matches!(
                    *input,
                    Input::Peer(
                        _,
                        PeerMsg::Touch(_)
                            | PeerMsg::Renewal(..)
                            | PeerMsg::SilenceQuery(_)
                            | PeerMsg::SilenceReport(_)
                    )
                );
                if self.duplicates && is_renewal && !world.duplicates.contains(&(to, input)) {
                    world.duplicates.push((to, input));
                }
                if self.group.contains(to)
                    && world.minority.contains(id) == world.minority.contains(to)
                {
                    inputs.push_back((to, input));
                }
            }
            for (connection, message) in &effects.to_clients {
                self.on_output(usize::from(*connection) as u64, message);
            }
        }
    }

    fn next_job(&self) -> Option<Addressed> {
        let stopped = self.world.slow.filter(|it| it.1.stops_jobs());
        let mut nodes = self.world.nodes.iter();
        let node = nodes.find(|node| node.has_jobs && stopped.is_none_or(|it| it.0 != node.id))?;
        Some((node.id, self.code.input(Input::Timeout(Timer::Jobs))))
    }

    /// Passes an output to the client, as late as the assumptions allow: the port takes a quarter
    /// of a tick, and the network half a tick. The port can also serve a read until its deadline.
    fn on_output(&mut self, id: u64, message: &Msg) {
        let client = &mut self.world.client;
        let Some(connection) = client.connection.as_mut().filter(|it| it.id == id) else {
            return;
        };
        let written_after_ms = match message {
            Msg::Output(Output::Lease(remaining)) => {
                connection.has_deadline = remaining.is_some();
                match remaining {
                    Some(time) if !time.is_zero() => time.as_millis() as i64,
                    _ => return,
                }
            }
            Msg::Output(Output::ToClient(ClientOutput::Connected(response)))
                if response.timeout_ms > 0 =>
            {
                connection.is_accepted = true;
                client.session = response.session;
                client.password.copy_from_slice(&response.password);
                TICK_MS / 4
            }
            Msg::Output(Output::ToClient(ClientOutput::Reply { reply, .. }))
                if reply.result.is_ok() =>
            {
                client.has_wrong_response |= connection.xids.pop_front() != Some(reply.xid);
                TICK_MS / 4
            }
            Msg::Output(Output::ToClient(ClientOutput::Events(events))) => {
                let count = events.as_slice().len().min(client.changes_ms.len());
                client.changes_ms.drain(..count);
                TICK_MS / 4
            }
            // The server closes the connection, or rejects the session.
            _ => {
                client.connection = None;
                return;
            }
        };
        let timeout_ms = self.code.bounds.session_ms + client.extension_ms;
        if self.world.now_ms - client.last_request_ms > timeout_ms / 3 + TICK_MS / 4
            && connection.xids.is_empty()
            && self.code.bounds.budget.allows(Fault::Event)
        {
            client.relies_on_close = true;
            return;
        }
        let received_ms = self.world.now_ms + written_after_ms + TICK_MS / 2;
        let read_timeout_ms = 2 * timeout_ms / 3;
        client.warned_ms = client.warned_ms.max(received_ms + read_timeout_ms);
    }
}
