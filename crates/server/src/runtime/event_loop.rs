//! The event loop: how a server handles each event, and what it does at the end of each iteration.
//!
//! An iteration handles all events that are ready. The actor's messages and saves collect until
//! [`EventLoop::end_iteration`], so they share their packets and their flush. If the journal is
//! enabled, each input is written to it before any effect of that input leaves the process.
//!
//! This module never waits, and it reaches sockets, disks and clocks only through [`Io`].
//!
//! Spec: `spec/server/server.md`.

use super::io::Io;
use super::timers::Timers;
use crate::diagnosis::{Diagnosis, Links};
use crate::journal::Journal;
use crate::metrics::DiskMonitor;
use crate::peer::link_layer::{Event as LinkEvent, LinkLayer};
use crate::peer::status::Shutdown;
use crate::port::{Clients, ConnectionId, OutputBuffer};
use crate::shutdown::{DelayedShutdown, View};
use crate::state_log::StateLogger;
use keepright_data::members::PeerAddress;
use keepright_data::znode::Tree;
use keepright_service::capacity::{MemoryPressure, Resources};
use keepright_service::clock::Time;
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, Input, Msg, Output, PeerMsg, Replica, TreePayload};
use keepright_storage::{Save, Saves};
use keepright_types::quorum::ServerSet;
use keepright_types::storage::DiskSpace;
use keepright_types::version::EnsembleVersion;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DiskHealth, DiskState, ElectionReason, Snapshot, Storage};
use stateright::actor::{Command, Id, Out};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Level;

const HAS_STATE: &str = "every step restores the state";
/// The time after which an iteration leaves the remaining peer messages to the next one.
const MESSAGE_TIME_SLICE: Duration = Duration::from_millis(3);
/// The time after which an iteration stops taking client requests.
const REQUEST_TIME_SLICE: Duration = Duration::from_millis(2);
/// The longest time for which a leader that is stopping waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest interval between two reports of the round trips.
const ROUND_TRIP_INTERVAL: Duration = Duration::from_millis(500);

/// A request or a measurement that the machine reports to the event loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The operator has requested a stop. Each further request ends the current wait: first that
    /// for the quorum, and then that for a new leader.
    Stop {
        /// The longest time for which the server continues to serve while the quorum needs it.
        max_wait: Duration,
    },
    /// A background thread has found this corruption in the server's memory.
    CorruptMemory(String),
    /// The server may use this number of bytes of memory.
    MemoryLimit(u64),
    /// The process is this close to that limit.
    MemoryPressure(MemoryPressure),
    /// The server may use this space for snapshots and logs.
    DiskSpace(DiskSpace),
}

/// The reason why an event loop ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The operator has requested it.
    Stop,
    /// The memory has this corruption, so a new process must reload the data from the files.
    Restart(String),
}

/// The progress of a server toward its exit.
enum Stage {
    Running,
    /// The server serves until the quorum can continue without it.
    Waiting(DelayedShutdown),
    /// The server waits only for its successor as leader, and at most until the given time.
    Stopping(Instant, Exit),
}

/// The zxids of the snapshot and of the last reconfiguration, whether the server serves, the number
/// of moves, and the pinned servers.
type MembersVersion = ((Zxid, Zxid), bool, usize, ServerSet);

/// The event loop of one server: the replica actor with its state, its timers and its I/O.
pub struct EventLoop<S> {
    /// The machine that the server runs on.
    pub io: S,
    /// The peer link layer, which carries messages between the actor and the other servers.
    pub link_layer: LinkLayer,
    /// The queues and the read view that the loop shares with the client connections.
    pub clients: Arc<Clients>,
    /// The output of this iteration for those connections.
    output: OutputBuffer,
    /// The last transaction that was applied in an earlier iteration.
    applied: Zxid,
    /// The last transaction that was recovered, or counted in the metrics per namespace.
    counted: Zxid,
    me: ServerId,
    replica: Replica,
    /// The actor's state. It is `None` only before and during a step.
    state: Option<State>,
    journal: Option<Journal>,
    timers: Timers<Timer>,
    /// The timers that were set without a delay. They fire at the end of this iteration.
    deferred: BTreeSet<Timer>,
    /// The saves of this iteration. They go to the log writer together.
    pending_saves: Vec<Save<TreePayload>>,
    saves: Saves,
    disk: DiskMonitor,
    /// The time that the current iteration has spent on peer messages.
    message_time: Duration,
    /// The clock readings that the actor received last.
    time: Time,
    /// An instant that is no later than those readings.
    time_read_at: Instant,
    round_trips_read_at: Instant,
    stage: Stage,
    /// The first corruption of the memory, and the time at which the loop learned of it.
    corruption: Option<(String, Instant)>,
    state_logger: StateLogger,
    diagnosis: Diagnosis,
    /// The current and the proposed members of the ensemble.
    servers: BTreeMap<ServerId, PeerAddress>,
    /// The facts from which `servers` was computed.
    members_version: Option<MembersVersion>,
    /// The ensemble version that the transport reports.
    version: EnsembleVersion,
}

impl<S: Io> EventLoop<S> {
    /// Starts a server from its recovered storage. `seed` determines the jitter of its timers.
    pub fn start(
        replica: Replica,
        journal: Option<Journal>,
        storage: Storage<TreePayload>,
        link_layer: LinkLayer,
        clients: Arc<Clients>,
        seed: u64,
        io: S,
    ) -> Self {
        let me = replica.config().sid;
        let mut server = Self {
            link_layer,
            clients,
            output: OutputBuffer::default(),
            applied: Zxid::ZERO,
            counted: storage.history.last_zxid(),
            timers: Timers::new(seed),
            deferred: BTreeSet::new(),
            pending_saves: Vec::new(),
            saves: Saves::default(),
            disk: DiskMonitor::new(io.now(), replica.zab().config.disk_timeout),
            message_time: Duration::ZERO,
            time_read_at: io.now(),
            round_trips_read_at: io.now(),
            io,
            me,
            replica,
            state: None,
            journal,
            time: Time::default(),
            stage: Stage::Running,
            corruption: None,
            state_logger: StateLogger::new(me),
            diagnosis: Diagnosis::default(),
            servers: BTreeMap::new(),
            members_version: None,
            version: EnsembleVersion::default(),
        };
        server.step(Input::Start(Box::new(storage)));
        server.update_clock();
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

    pub(super) fn last_election(&self) -> Option<ElectionReason> {
        self.state_logger.last_election.clone()
    }

    /// Describes the member list of the configuration file, if it differs and has no effect.
    pub(super) fn ignored_file(&self) -> Option<String> {
        self.diagnosis.ignored_file.clone()
    }

    pub(super) fn is_memory_corrupt(&self) -> bool {
        self.corruption.is_some()
    }

    /// Returns the state of the actor.
    #[inline]
    pub fn state(&self) -> &State {
        self.state.as_ref().expect(HAS_STATE)
    }

    /// Passes one input to the actor and carries out the resulting commands.
    pub fn step(&mut self, input: Input) {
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
        self.execute(out, &description.unwrap_or_default());
    }

    /// Passes the current time to the actor.
    pub fn update_clock(&mut self) {
        self.time_read_at = self.io.now();
        let time = self.io.read_clocks();
        if self.time != time {
            self.time = time;
            self.step(Input::Clock(time));
        }
    }

    /// Handles a request or a measurement from the machine.
    pub fn on_event(&mut self, event: Event) {
        match event {
            Event::Stop { max_wait } => self.on_stop(max_wait),
            Event::CorruptMemory(problem) => self.on_corrupt_memory(problem),
            Event::MemoryLimit(bytes) => self.update_resources(|it| it.memory_bytes = Some(bytes)),
            Event::MemoryPressure(level) => self.update_resources(|it| it.pressure = level),
            Event::DiskSpace(space) => self.update_resources(|it| it.disk = Some(space)),
        }
    }

    /// Reports that the oldest `count` saves are durable.
    ///
    /// Updates the clock first, so that the resulting commits see the current time.
    pub fn on_saved(&mut self, count: usize) {
        self.disk.on_saved(self.io.now());
        self.update_clock();
        self.step(Input::Saved(count));
    }

    /// Passes the received peer messages to the actor. Call this after giving datagrams to the
    /// transport.
    pub fn process_peer_messages(&mut self) {
        // Unread messages stay in the transport, whose flow control then slows their sender.
        if !self.link_layer.has_backlog() {
            self.link_layer.receive(self.io.now());
            self.deliver_messages();
        }
    }

    /// Passes client requests to the actor until none is left or the time slice ends.
    pub fn on_requests(&mut self) {
        self.update_clock();
        let clients = Arc::clone(&self.clients);
        let sessions = clients.take_renewals();
        if !sessions.is_empty() {
            self.step(Input::Renew(sessions));
        }
        let start = self.io.now();
        let mut before = start;
        let mut last = None;
        while before - start < REQUEST_TIME_SLICE
            && let Some((connection, inputs)) =
                clients.next_request(last.take(), |input| response_size(self.state(), input))
        {
            // A server that does not serve may have transactions that it has not applied yet.
            let service = self.state().service();
            if let [ClientInput::Connect { request, .. }] = &inputs[..]
                && (service.is_serving() || service.is_read_only())
                && service.is_behind(request)
            {
                clients.on_client_ahead(connection, request.last_zxid_seen, service.applied());
            }
            let id = usize::from(Id::from(connection)) as u64;
            self.step(Input::from_client(id, inputs));
            let now = self.io.now();
            last = Some((connection, now - before));
            before = now;
        }
        if let Some((connection, elapsed)) = last {
            clients.on_served(connection, elapsed);
        }
    }

    /// Passes one slice of the messages that have been read to the actor.
    fn deliver_messages(&mut self) {
        let start = self.io.now();
        let end = start + MESSAGE_TIME_SLICE.saturating_sub(self.message_time);
        let mut clock_updated = false;
        while let Some(event) = self.next_link_event() {
            if !std::mem::replace(&mut clock_updated, true) {
                self.update_clock();
            }
            self.on_link_event(event);
            // The end of a transfer must not be reported before the messages that preceded it.
            let state = self.state().zab();
            let may_pause = state.serving() && state.congested.is_empty();
            if may_pause && self.link_layer.has_backlog() && self.io.now() >= end {
                break;
            }
        }
        if clock_updated {
            self.message_time += self.io.now() - start;
        }
    }

    /// Fires the timers that are due. Call this at the time that [`Self::deadline`] returned.
    pub fn on_timers(&mut self) {
        // The transport may have acknowledged a snapshot while the loop was busy. A status that
        // ignored it would make the leader send it again.
        if self.link_layer.has_backlog() {
            self.deliver_messages();
        } else {
            self.process_peer_messages();
        }
        if self.link_layer.has_backlog() {
            return;
        }
        let now = self.io.now();
        while let Some(timer) = self.timers.take_due(now) {
            self.update_clock();
            self.step(Input::Timeout(timer));
        }
        self.process_peer_messages();
    }

    /// Ends an iteration: takes its last steps, sends the datagrams, and queues the saves.
    pub fn end_iteration(&mut self) {
        self.fire_flexible_timer();
        self.report_progress();
        self.restart_if_corrupt();
        self.review_shutdown();
        self.message_time = Duration::ZERO;
        while let Some(timer) = self.deferred.pop_first() {
            self.step(Input::Timeout(timer));
        }
        if let Some(journal) = &mut self.journal {
            journal.flush();
        }
        self.update_peers();
        self.update_version();

        let now = self.io.now();
        let zab = self.replica.zab();
        let state = self.state.as_ref().expect(HAS_STATE);
        let link_layer = &mut self.link_layer;
        link_layer.describe(zab, state.zab());
        link_layer.transmit(now, state.zab().partners(), |it| self.io.send(it));
        // Queue the saves after sending. The log writer may preempt this thread, and the peers need
        // longer because they must both receive and save.
        if !self.pending_saves.is_empty() {
            self.io.save(self.pending_saves.split_off(0));
        }

        self.state_logger.log_changes(state);
        let links = || Links::of(&link_layer.transport(), state.zab());
        self.diagnosis
            .on_iteration(self.io.now(), self.me, zab, state.zab(), links);
        self.io.on_iteration_end(&self.replica, state);
        self.deliver_to_clients();
    }

    /// Passes the output of this iteration to the connections, together with the matching read view.
    fn deliver_to_clients(&mut self) {
        let now = self.io.now();
        let state = self.state.as_ref().expect(HAS_STATE);
        let service = state.service();
        let config = self.replica.config();
        self.clients.set_event_limit(service.event_limit(config));
        if std::mem::replace(&mut self.applied, service.applied()) != self.applied {
            let history = &state.zab().storage().history;
            let entries = crate::metrics::between(history, self.counted, self.applied);
            let mut bodies = entries.map(|it| &it.txn.body);
            self.clients.on_applied(service.tree(), &mut bodies, now);
            self.counted = self.counted.max(self.applied);
        }
        // A journal must record every request, so no read may bypass the actor then.
        let view = || self.journal.is_none().then(|| service.view(config))?;
        self.clients.end_iteration(&mut self.output, view, now);
    }

    /// Returns the time at which to call [`Self::on_timers`], unless another event occurs first.
    pub fn deadline(&self) -> Instant {
        let now = self.io.now();
        let link_layer = self.link_layer.deadline(now, self.state().zab());
        let timers = self.timers.next(self.flexible_timer().as_ref());
        let earliest = timers.into_iter().chain(link_layer).min();
        earliest.unwrap_or_else(|| now + Duration::from_secs(60))
    }

    /// Returns the reason if the server must end now. Call this after each iteration.
    ///
    /// If it returns a reason, it has notified the peers. The caller must then flush the queued
    /// saves and drop the loop.
    pub fn poll_exit(&mut self) -> Option<Exit> {
        let Stage::Stopping(deadline, exit) = &self.stage else {
            return None;
        };
        let state = self.state().zab();
        let awaits_successor = state.successor().is_some() || !state.serving();
        let remaining = state.peers_with(|_, it| it.penalty != u8::MAX);
        let can_elect = self.replica.zab().voter_config(state).is_quorum(&remaining);
        if awaits_successor && can_elect && self.io.now() < *deadline {
            return None;
        }
        let exit = exit.clone();
        self.send_shutdown_notice();
        Some(exit)
    }

    /// Notifies the peers that this server is stopping, so that they need not wait for a timeout.
    pub fn send_shutdown_notice(&mut self) {
        let now = self.io.now();
        let mut transport = self.link_layer.transport();
        transport.close(now);
        transport.transmit(now, |datagrams| self.io.send(datagrams));
    }

    fn on_stop(&mut self, max_wait: Duration) {
        let now = self.io.now();
        let may_wait = !max_wait.is_zero();
        match self.stage {
            Stage::Running if may_wait && self.shutdown_view().can_benefit_from_waiting() => {
                tracing::info!("shutdown requested; checking whether the quorum needs this server");
                self.delay_shutdown(DelayedShutdown::new(now, max_wait));
            }
            Stage::Running | Stage::Waiting(_) => self.start_shutdown(Exit::Stop),
            Stage::Stopping(..) => self.stage = Stage::Stopping(now, Exit::Stop),
        }
    }

    fn on_corrupt_memory(&mut self, problem: String) {
        if self.corruption.is_none() {
            tracing::error!(problem, "memory is corrupt; the server will restart");
            self.corruption = Some((problem, self.io.now()));
        }
    }

    /// Ends a server whose memory is corrupt.
    ///
    /// The actor may delay that. The server writes no corrupt snapshot meanwhile, and no peer
    /// accepts one.
    fn restart_if_corrupt(&mut self) {
        if let Some(problem) = self.link_layer.corruption() {
            self.on_corrupt_memory(problem.clone());
        }
        let Some((problem, found_at)) = &self.corruption else {
            return;
        };
        let zab = self.replica.zab();
        let due = *found_at + zab.restart_delay(self.me, self.state().zab());
        if self.io.can_restart() && self.io.now() >= due {
            self.restart(Exit::Restart(problem.clone()));
        }
    }

    /// Ends this process so that another one can start, unless the operator has requested a stop.
    fn restart(&mut self, exit: Exit) {
        match self.stage {
            Stage::Running => self.start_shutdown(exit),
            Stage::Waiting(_) => self.start_shutdown(Exit::Stop),
            Stage::Stopping(..) => {}
        }
    }

    /// Starts a delayed shutdown if it is due.
    fn review_shutdown(&mut self) {
        if let Stage::Waiting(mut shutdown) = self.stage
            && self.io.now() >= shutdown.next_check()
        {
            if shutdown.check(self.io.now(), &self.shutdown_view()) {
                self.start_shutdown(Exit::Stop);
            } else {
                self.delay_shutdown(shutdown);
            }
        }
    }

    fn delay_shutdown(&mut self, shutdown: DelayedShutdown) {
        // The next check needs recent heartbeats, which followers rarely exchange otherwise.
        (self.link_layer.transport()).announce_shutdown(Shutdown::Waiting);
        self.stage = Stage::Waiting(shutdown);
    }

    fn start_shutdown(&mut self, exit: Exit) {
        (self.link_layer.transport()).announce_shutdown(Shutdown::Started);
        self.step(Input::Stopping);
        let wait = self.state().zab().successor().map(|_| TRANSFER_TIMEOUT);
        self.stage = Stage::Stopping(self.io.now() + wait.unwrap_or_default(), exit);
    }

    fn shutdown_view(&self) -> View<'_> {
        let state = self.state().zab();
        let ready = state.peers_with(|_, it| {
            it.is_serving
                && it.facts.disk_state != DiskState::Wiped
                && it.facts.disk_health != DiskHealth::Stalled
        });
        View {
            me: self.me,
            is_serving: state.serving(),
            config: self.replica.zab().voter_config(state),
            peers: self.link_layer.transport().availability(&ready),
        }
    }

    /// Applies `change` to the resources that the actor knows.
    fn update_resources(&mut self, change: impl FnOnce(&mut Resources)) {
        let before = self.state().service().resources();
        let mut resources = before;
        change(&mut resources);
        if resources != before {
            self.update_clock();
            self.step(Input::Resources(resources));
        }
    }

    /// Returns the timer that needs no wake-up of its own. During an election or a synchronization,
    /// progress may depend on the heartbeat, so it is then exact.
    fn flexible_timer(&self) -> Option<Timer> {
        self.state()
            .zab()
            .serving()
            .then_some(Timer::Zab(keepright_zab::Timer::Heartbeat))
    }

    fn fire_flexible_timer(&mut self) {
        let now = self.io.now();
        let is_near = |timer: &Timer| self.timers.is_near(now, timer);
        let Some(timer) = self.flexible_timer().filter(is_near) else {
            return;
        };
        // As in `on_timers`, the status must reflect all messages that have arrived.
        self.process_peer_messages();
        if !self.link_layer.has_backlog() && self.timers.take_near(now, &timer) {
            self.update_clock();
            self.step(Input::Timeout(timer));
        }
    }

    /// Reports the measurements of the disk and of the links, if they have changed.
    fn report_progress(&mut self) {
        let now = self.io.now();
        let is_busy = self.state().zab().pending_saves() > 0;
        let health = self.disk.update(now, is_busy);
        if health != self.state().zab().disk_health {
            self.step(Input::Disk(health));
        }
        if now >= self.round_trips_read_at + ROUND_TRIP_INTERVAL {
            self.round_trips_read_at = now;
            let round_trips = self.link_layer.transport().round_trips();
            if round_trips != self.state().zab().election.round_trips {
                self.step(Input::RoundTrips(round_trips));
            }
        }
        let peers = self.link_layer.transferring(now);
        if peers != self.state().zab().transferring {
            self.step(Input::Transferring(peers));
        }
        // Messages that arrive with the last acknowledgement of a transfer predate its effect. The
        // actor has already handled them here, so they do not make it send the same data again.
        let congested = self.link_layer.congested();
        if congested != self.state().zab().congested {
            self.step(Input::Congested(congested));
        }
    }

    fn next_link_event(&mut self) -> Option<LinkEvent> {
        let state = self.state.as_ref().expect(HAS_STATE);
        self.link_layer.next_event(self.replica.zab(), state.zab())
    }

    fn on_link_event(&mut self, event: LinkEvent) {
        let input = match event {
            LinkEvent::Message(peer, message) => Input::Peer(peer, message),
            LinkEvent::Contact(contact) => Input::Contact(contact),
            LinkEvent::Build(peer, build) => Input::Build(peer, build),
            LinkEvent::Links(links) => Input::Links(links),
        };
        self.step(input);
    }

    /// Carries out the actor's commands.
    fn execute(&mut self, out: Out<Replica>, input: &str) {
        for command in out {
            match command {
                Command::Send(to, Msg::Peer(message)) => self.send_to_peer(to, &message),
                Command::Send(to, Msg::Output(Output::ToClient(output))) => {
                    if let Some(connection) = ConnectionId::from_actor(to) {
                        let now = self.time_read_at;
                        self.clients.hold(&mut self.output, connection, output, now);
                    }
                }
                Command::Send(to, Msg::Output(Output::Lease(remaining))) => {
                    if let Some(connection) = ConnectionId::from_actor(to) {
                        let until = remaining.map(|it| self.time_read_at + it);
                        self.clients.set_lease(connection, until);
                    }
                }
                Command::Send(_, Msg::Output(Output::Warning(warning))) => {
                    tracing::warn!(detail = %warning.detail, "{}", warning.message)
                }
                Command::Send(_, Msg::Output(Output::Outcome(outcome))) => {
                    self.io.on_step_outcome(outcome.clone());
                    self.state_logger.on_step_outcome(outcome, input);
                }
                // These are inputs. The actor never sends them.
                Command::Send(_, Msg::Input(_)) => {}
                Command::SetTimer(timer, range) if range.end.is_zero() => {
                    self.deferred.insert(timer);
                }
                Command::SetTimer(timer, range) => self.timers.set(self.io.now(), timer, range),
                Command::CancelTimer(timer) => {
                    self.deferred.remove(&timer);
                    self.timers.cancel(&timer);
                }
                // No later command waits for a save, because the actor itself holds back the
                // messages that depend on it.
                Command::Save(storage) => self.pending_saves.push(self.saves.next(storage)),
                Command::ChooseRandom(..) => {} // The actor makes no random choices.
            }
        }
    }

    fn send_to_peer(&mut self, to: Id, message: &PeerMsg) {
        let Some(peer) = ServerId::from_actor(to) else {
            return;
        };
        self.io.on_peer_message_sent(peer, message);
        let state = self.state.as_ref().expect(HAS_STATE);
        let history = &state.zab().storage().history;
        self.link_layer.send(peer, message, history);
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
    fn update_version(&mut self) {
        let version = self.state().service().version();
        if std::mem::replace(&mut self.version, version) != version {
            self.link_layer.transport().set_version(version);
        }
    }

    /// Updates the set of peers to the current and the proposed members.
    fn update_peers(&mut self) {
        let history = &self.state().zab().storage().history;
        let last_change = history.changes().last();
        let last_change = last_change.map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let moves = self.state().service().moves().as_slice().len();
        let pinned = self.pinned_servers();
        let zxids = (history.snapshot().zxid, last_change);
        // A server that starts to serve has the leader's membership, and the addresses for it.
        let members_version = Some((zxids, self.state().serving(), moves, pinned.clone()));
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
        self.link_layer.transport().set_members(hosts);
        self.servers = servers;
    }
}

fn response_size(state: &State, input: &ClientInput) -> usize {
    match input {
        ClientInput::Request { request, .. } => state.service().response_size(request),
        ClientInput::Connect { .. } | ClientInput::Auth { .. } | ClientInput::Disconnected => 0,
    }
}
