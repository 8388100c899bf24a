//! The replica actor as an application of the event loop.
//!
//! It reaches sockets, disks, clocks and clients through the [`Io`] trait. [`crate::process`]
//! implements the trait for a real machine, and `tests/simulation` for a simulated one. If the
//! journal is enabled, each input is written to it before any effect of that input leaves the
//! process.
//!
//! Spec: `spec/server/server.md`.

use crate::diagnosis::{Diagnosis, Links};
use crate::journal::Journal;
use crate::runtime::{Application, Context, Event, EventLoop};
use crate::state_log::StateLogger;
use crate::zookeeper::{Action, Migration};
use members::PeerAddress;
use peer::link_layer::{Event as LinkEvent, LinkLayer};
use peer::transport::Datagrams;
use port::ConnectionId;
use service::Input;
use service::clock::Time;
use service::replica::{State, Timer};
use service::{ClientOutput, Msg, PeerMsg, Replica, ZooKeeper};
use stateright::actor::{Command, Id, Out};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use storage::Save;
use tracing::Level;
use types::quorum::ServerSet;
use types::version::EnsembleVersion;
use types::{ServerId, Zxid};
use zab::{Snapshot, StepOutcome, Storage, Zab};
use znode::Tree;

/// The interface between a server and the machine that it runs on.
pub trait Io {
    /// Returns the monotonic time that drives timers and paces datagrams.
    fn now(&self) -> Instant;
    /// Returns the clock readings to pass to the actor.
    fn read_clocks(&mut self) -> Time;
    /// Returns the time since the Unix epoch, for journal records.
    fn time_of_day(&self) -> Duration;
    /// Sends datagrams to another server. The transport is locked during the call.
    fn send(&mut self, datagrams: Datagrams<'_>);
    /// Sends a response or a notification to a client.
    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput);
    /// Sets the time after which nothing may be written to a client, or removes that limit. An
    /// implementation that never delays output and has no views can ignore it.
    fn set_lease(&mut self, _: ConnectionId, _: Option<Instant>) {}
    /// Queues the saves of one iteration behind all earlier saves. When saves become durable, the
    /// implementation must call [`EventLoop::on_saved`].
    fn save(&mut self, saves: Vec<Save<ZooKeeper>>);
    /// Sets the servers to communicate with, after a change of membership.
    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>);
    /// Passes an input to the actor. The simulation overrides this method to check each step.
    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) {
        input.run(replica, state, out);
    }
    /// Acts on the connections to ZooKeeper servers, during a migration. The implementation must
    /// pass their events to [`App::on_zookeeper`].
    fn act_on_zookeeper(&mut self, _: Action) {}
    /// Observes the outcome of a protocol step, for metrics.
    fn on_step_outcome(&mut self, _: StepOutcome) {}
    /// Observes a message that the actor sends to a peer, for metrics.
    fn on_peer_message_sent(&mut self, _: ServerId, _: &PeerMsg) {}
    /// Observes the actor's state at the end of an iteration.
    fn on_iteration_end(&mut self, _: &Replica, _: &State) {}
}

/// The event loop of one server.
pub type ServerLoop<S> = EventLoop<App<S>>;

/// The replica actor with its state, its journal and its I/O.
pub struct App<S> {
    /// The machine that the server runs on.
    pub io: S,
    me: ServerId,
    replica: Replica,
    /// The actor's state. It is `None` only before and during a step.
    state: Option<State>,
    journal: Option<Journal>,
    /// The clock readings that the actor received last.
    time: Time,
    /// An instant that is no later than those readings.
    time_read_at: Instant,
    state_logger: StateLogger,
    diagnosis: Diagnosis,
    /// The current and the proposed members of the ensemble.
    servers: BTreeMap<ServerId, PeerAddress>,
    /// The snapshot, the last reconfiguration, the number of moves and the pinned servers from
    /// which `servers` was computed.
    pub(crate) members_version: Option<(Zxid, Zxid, usize, ServerSet)>,
    /// The ensemble version that the transport reports.
    version: EnsembleVersion,
    /// The gateway to ZooKeeper servers, during a migration.
    pub(crate) migration: Option<Box<Migration>>,
    /// The peers that are ZooKeeper servers, and the service's messages for them.
    pub(crate) zookeeper_servers: ServerSet,
    pub(crate) for_zookeeper: VecDeque<(ServerId, PeerMsg)>,
}

impl<S: Io> App<S> {
    /// Starts a server from its recovered storage. `seed` determines the jitter of its timers.
    pub fn start(
        replica: Replica,
        journal: Option<Journal>,
        storage: Storage<ZooKeeper>,
        link_layer: LinkLayer,
        seed: u64,
        io: S,
    ) -> ServerLoop<S> {
        let me = replica.config().sid;
        let app = Self {
            migration: Migration::of(replica.config()),
            time_read_at: io.now(),
            zookeeper_servers: ServerSet::EMPTY,
            for_zookeeper: VecDeque::new(),
            io,
            me,
            replica,
            state: None,
            journal,
            time: Time::default(),
            state_logger: StateLogger::new(me),
            diagnosis: Diagnosis::default(),
            servers: BTreeMap::new(),
            members_version: None,
            version: EnsembleVersion::default(),
        };
        let mut server = EventLoop::new(app, link_layer, seed);
        server.step(Input::Start(Box::new(storage)));
        server.update_clock();
        // Zab needs the member lists before it counts a quorum.
        server.app.review_migration(&mut server.context);
        server
    }

    /// Gives the actor the tree that results from the whole history, if recovery has already
    /// computed it. The actor then does not replay the history again.
    pub fn set_recovered_state(&mut self, end: Option<Snapshot<Tree>>) {
        if let (Some(state), Some(end)) = (&mut self.state, end) {
            state.set_recovered_state(end);
        }
    }

    /// Returns the actor.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Returns the current and the proposed members of the ensemble, with their addresses.
    pub fn servers(&self) -> &BTreeMap<ServerId, PeerAddress> {
        &self.servers
    }

    /// Returns whether a leadership transfer is in progress and can succeed. After
    /// [`Input::Stopping`], the server keeps running while this is true.
    pub fn awaits_successor(&self) -> bool {
        let state = self.state().zab();
        state.yields && self.replica.zab().may_lead(self.me, state)
    }

    /// Carries out the actor's commands.
    fn execute(&mut self, out: Out<Replica>, input: &str, context: &mut Context<Self>) {
        for command in out {
            match command {
                Command::Send(to, Msg::Peer(message)) => self.send_to_peer(to, &message, context),
                Command::Send(to, Msg::ToClient(output)) => {
                    if let Some(connection) = ConnectionId::from_actor(to) {
                        self.io.send_to_client(connection, output);
                    }
                }
                Command::Send(to, Msg::Lease(remaining)) => {
                    if let Some(connection) = ConnectionId::from_actor(to) {
                        let until = remaining.map(|it| self.time_read_at + it);
                        self.io.set_lease(connection, until);
                    }
                }
                Command::Send(_, Msg::Warning(warning)) => {
                    tracing::warn!(detail = %warning.detail, "{}", warning.message)
                }
                Command::Send(_, Msg::Outcome(outcome)) => {
                    self.io.on_step_outcome(outcome.clone());
                    self.state_logger.on_step_outcome(outcome, input);
                }
                // These are inputs. The actor never sends them.
                Command::Send(_, service::input_message!()) => {}
                Command::SetTimer(timer, range) => context.set_timer(self, timer, range),
                Command::CancelTimer(timer) => context.cancel_timer(&timer),
                Command::Save(storage) => context.save(storage),
                Command::ChooseRandom(..) => {} // The actor makes no random choices.
            }
        }
    }

    fn send_to_peer(&mut self, to: Id, message: &PeerMsg, context: &mut Context<Self>) {
        let Some(peer) = ServerId::from_actor(to) else {
            return;
        };
        self.io.on_peer_message_sent(peer, message);
        if !self.zookeeper_servers.contains(peer) {
            context.link_layer.send(peer, message);
        } else if !matches!(message, PeerMsg::Zab(_)) {
            // The gateway needs no messages from Zab, because it reads Zab's state.
            self.for_zookeeper.push_back((peer, message.clone()));
        }
    }

    /// Returns the servers whose addresses must not change now, because they work.
    ///
    /// A server that is catching up passes through old member lists. If it switched to their
    /// addresses, it would lose its leader before it received the current list.
    fn pinned_servers(&self) -> ServerSet {
        match self.state().zab().links() {
            Some(links) if !links.is_empty() && !self.state().serving() => {
                links.union(&ServerSet::of(self.me))
            }
            Some(_) | None => ServerSet::EMPTY,
        }
    }

    /// Passes a new ensemble version to the transport.
    fn update_version(&mut self, context: &Context<Self>) {
        let version = self.state().service().version();
        if std::mem::replace(&mut self.version, version) != version {
            context.link_layer.transport().set_version(version);
        }
    }

    /// Updates the set of peers to the current and the proposed members.
    fn update_peers(&mut self, context: &Context<Self>) {
        let history = &self.state().zab().storage().history;
        let last_change = history.changes().last();
        let last_change = last_change.map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let moves = self.state().service().moves().as_slice().len();
        let pinned = self.pinned_servers();
        let members_version = Some((history.snapshot().zxid, last_change, moves, pinned.clone()));
        if self.members_version == members_version {
            return;
        }
        let is_first = self.members_version.is_none();
        self.members_version = members_version;
        let mut servers = self.replica.servers(self.state());
        let configured = self.replica.config().members.as_ref();
        for (id, line) in servers.iter_mut().filter(|(id, _)| pinned.contains(**id)) {
            if let Some(used) = self
                .servers
                .get(id)
                .or_else(|| configured?.servers().get(id))
            {
                line.clone_from(used);
            }
        }
        if servers == self.servers {
            return;
        }
        if !is_first || configured.is_some_and(|members| *members.servers() != servers) {
            let line = |(id, server)| format!("server.{id}={server}");
            let members: Vec<String> = servers.iter().map(line).collect();
            tracing::info!(members = members.join(", "), "peer addresses changed");
        }
        self.io.set_peers(self.me, &servers);
        let host = |(id, server): (&ServerId, &PeerAddress)| (*id, server.peer().host.clone());
        let hosts = servers.iter().map(host).collect();
        context.link_layer.transport().set_members(hosts);
        self.servers = servers;
    }
}

impl<S: Io> Application for App<S> {
    type Payload = ZooKeeper;
    type Message = PeerMsg;
    type Timer = Timer;
    type Input = Input;
    type State = State;

    const HEARTBEAT: Timer = Timer::Zab(zab::Timer::Heartbeat);

    #[inline]
    fn state(&self) -> &State {
        self.state.as_ref().expect("every step restores the state")
    }

    #[inline]
    fn zab(&self) -> &Zab<ZooKeeper> {
        self.replica.zab()
    }

    #[inline]
    fn zab_state(&self) -> &zab::State<ZooKeeper> {
        self.state().zab()
    }

    fn has_readers(&self) -> bool {
        self.replica.has_readers(self.state())
    }

    fn step(&mut self, input: Input, context: &mut Context<Self>) {
        let journal = self.journal.as_mut();
        let io = &self.io;
        let record = journal.map(|journal| journal.begin(io.time_of_day(), &input));
        let mut out = Out::new();
        let description = tracing::enabled!(Level::DEBUG).then(|| input.describe(self.me));
        self.io
            .run_actor(input, &self.replica, &mut self.state, &mut out);
        if let (Some(journal), Some(record)) = (&mut self.journal, record) {
            journal.end(record, &out);
        }
        self.execute(out, &description.unwrap_or_default(), context);
    }

    fn update_clock(&mut self, context: &mut Context<Self>) {
        self.time_read_at = self.io.now();
        let time = self.io.read_clocks();
        if self.time != time {
            self.time = time;
            self.step(Input::Clock(time), context);
        }
    }

    #[inline]
    fn on_event(&mut self, event: Event<Self>, context: &mut Context<Self>) {
        let input = match event {
            Event::Link(LinkEvent::Message(peer, PeerMsg::Zab(message)))
                if self.migration.is_some() =>
            {
                return self.on_zookeeper(migration::Event::Peer(peer, message), context);
            }
            Event::Link(LinkEvent::Message(peer, message)) => Input::Peer(peer, message),
            Event::Link(LinkEvent::Contact(contact)) => Input::Contact(contact),
            Event::Link(LinkEvent::Summary(peer, summary)) => Input::Summary(peer, summary),
            Event::Link(LinkEvent::Build(peer, build)) => Input::Build(peer, build),
            Event::Link(LinkEvent::Links(links)) => Input::Links(links),
            Event::Timeout(timer) => Input::Timeout(timer),
            Event::Saved(count) => Input::Saved(count),
            Event::Disk(health) => Input::Disk(health),
            Event::Transferring(peers) => Input::Transferring(peers),
            Event::Congested(peers) => Input::Congested(peers),
        };
        self.step(input, context);
    }

    fn after_events(&mut self, context: &mut Context<Self>) {
        self.review_migration(context);
    }

    fn before_output(&mut self, context: &mut Context<Self>) {
        if let Some(journal) = &mut self.journal {
            journal.flush();
        }
        self.update_peers(context);
        self.update_version(context);
    }

    fn after_output(&mut self, context: &Context<Self>) {
        let Some(state) = &self.state else { return };
        self.state_logger.log_changes(state);
        let links = || Links::of(&context.link_layer.transport());
        let zab = self.replica.zab();
        self.diagnosis
            .on_iteration(self.io.now(), self.me, zab, state.zab(), links);
        self.io.on_iteration_end(&self.replica, state);
    }

    #[inline]
    fn now(&self) -> Instant {
        self.io.now()
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.io.send(datagrams);
    }

    fn save(&mut self, saves: Vec<Save<ZooKeeper>>) {
        self.io.save(saves);
    }
}
