//! The event loop without the machine around it: what a server does with each event, and at the end of each turn.
//!
//! Spec: `spec/6-server.md`, "Event loop". Sockets, disks, clocks and clients are [`Io`]: those of a real machine are in
//! `runtime.rs`, those of a simulated one in `simulation/`. What this must never do: wait, look at a clock of its own, or let anything leave
//! before the journal has what brought it about.

use crate::journal::Journal;
use crate::state_log::Announcer;
use crate::timers::Timers;
use members::PeerAddress;
use peer::edge::{Arrival, Edge};
use peer::encoding::Encoded;
use peer::resend::{Resend, Unaccepted};
use peer::silence::{self, Silence};
use peer::transport::links::Hello;
use peer::transport::{Greeting, Transport};
use port::ConnectionId;
use service::Input;
use service::clock::Time;
use service::replica::{State, Timer};
use service::{ClientOutput, Msg, PeerMsg, Replica, ZooKeeper};
use stateright::actor::{Command, Id, Out};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};
use storage::{Save, Saves};
use tracing::Level;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::{Snapshot, StepOutcome, Storage};
use znode::Tree;

/// What a server has around it.
pub trait Io {
    /// The present moment, by which timers fire and datagrams are paced.
    fn now(&self) -> Instant;
    /// What the clocks say to the actor.
    fn read_clocks(&mut self) -> Time;
    /// The time since the Unix epoch, for the journal.
    fn time_of_day(&self) -> Duration;
    /// Sends a datagram to another server.
    fn send(&mut self, to: SocketAddr, datagram: &[u8]);
    /// Sends those that were held back to leave together.
    fn flush(&mut self) {}
    /// From now on says this to the others with each beat, also while a turn takes long.
    fn set_keepalive(&mut self, hello: Greeting);
    /// These servers hear this one, and it hears them.
    fn set_reachable_peers(&mut self, peers: ServerSet);
    /// Tells a client something.
    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput);
    /// Has the saves of a turn written after those before them. When they are durable, the actor is to be told by [`Input::Saved`].
    fn save(&mut self, saves: Vec<Save<ZooKeeper>>);
    /// From now on these are the servers to speak with.
    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>);
    /// The actor says how it has reacted to an input. The log is told of that anyway.
    fn on_reaction(&mut self, _: StepOutcome) {}
    /// The actor says something to another server. Nothing has to be done for that.
    fn on_peer_message_sent(&mut self, _: ServerId, _: &PeerMsg) {}
    /// A turn ends in this state.
    fn on_iteration_end(&mut self, _: &Replica, _: &State) {}
}

/// The timer by which the actor repeats itself.
const HEARTBEAT: Timer = Timer::Zab(zab::Timer::Heartbeat);

/// After so long without a new word a server repeats its last ones.
const SILENCE: Duration = Duration::from_millis(10);

/// Whether a message is about transactions, and no answer to a repetition.
fn is_work(message: &PeerMsg) -> bool {
    use zab::Message::{Ack, Commit, Inform, Propose};
    matches!(
        message,
        PeerMsg::Zab(Propose { .. } | Inform { .. } | Commit { .. } | Ack { .. })
    )
}

/// The event loop of one server.
pub struct EventLoop<S> {
    pub io: S,
    pub edge: Edge,
    me: ServerId,
    replica: Replica,
    /// `None` only within a step.
    state: Option<State>,
    journal: Option<Journal>,
    /// The saves of this turn: the log writer gets them together, when the journal has what brought them about.
    held: Vec<Save<ZooKeeper>>,
    saves: Saves,
    timers: Timers<Timer>,
    resend: Resend,
    /// When the actor wants to repeat itself, and whether it has said something since the last turn.
    heartbeat: Instant,
    has_spoken: bool,
    /// What the actor was told of the clocks last.
    time: Time,
    /// When the next hello is due.
    beat: Option<Instant>,
    announcer: Announcer,
    silence: Silence,
    /// The members of the ensemble, and the part of the history that they were found in.
    servers: BTreeMap<ServerId, PeerAddress>,
    found_in: Option<(Zxid, Zxid)>,
}

impl<S: Io> EventLoop<S> {
    /// Starts a server with what was recovered. The moments of its timers follow from `seed`.
    pub fn start(
        replica: Replica,
        journal: Option<Journal>,
        storage: Storage<ZooKeeper>,
        transport: Transport,
        seed: u64,
        io: S,
    ) -> Self {
        let me = replica.config().sid;
        let mut server = Self {
            heartbeat: io.now(),
            has_spoken: false,
            io,
            edge: Edge::new(transport),
            me,
            replica,
            state: None,
            journal,
            held: Vec::new(),
            saves: Saves::default(),
            timers: Timers::new(seed),
            resend: Resend::default(),
            time: Time::default(),
            beat: None,
            announcer: Announcer::new(me),
            silence: Silence::default(),
            servers: BTreeMap::new(),
            found_in: None,
        };
        server.step(Input::Start(Box::new(storage)));
        server.update_clock();
        server
    }

    /// The storage has found out what the history comes to with which the server has started: that need not be done again.
    pub fn set_recovered_state(&mut self, end: Option<Snapshot<Tree>>) {
        if let (Some(state), Some(end)) = (&mut self.state, end) {
            state.set_recovered_state(end);
        }
    }

    /// The state of the actor.
    pub fn state(&self) -> &State {
        self.state
            .as_ref()
            .expect("the state is back after each step")
    }

    /// The actor.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The members of the ensemble, with their addresses.
    pub fn servers(&self) -> &BTreeMap<ServerId, PeerAddress> {
        &self.servers
    }

    /// Gives the actor an input, and carries out what it wants.
    pub fn step(&mut self, input: Input) {
        let (journal, io) = (self.journal.as_mut(), &self.io);
        let record = journal.map(|journal| journal.begin(io.time_of_day(), &input));
        let mut out = Out::new();
        let repeats = matches!(
            input,
            Input::Timeout(Timer::Zab(zab::Timer::Heartbeat) | Timer::Retransmit)
        );
        let sentence = tracing::enabled!(Level::DEBUG).then(|| input.describe(self.me));
        input.run(&self.replica, &mut self.state, &mut out);
        if let (Some(journal), Some(record)) = (&mut self.journal, record) {
            journal.end(record, &out);
        }
        self.carry_out(out, repeats, &sentence.unwrap_or_default());
        if let Some(state) = self.state.as_ref().filter(|_| repeats) {
            self.edge.on_repeated(state.zab());
        }
    }

    /// Tells the actor what the clocks say, if they say something new.
    pub fn update_clock(&mut self) {
        let time = self.io.read_clocks();
        if self.time != time {
            self.time = time;
            self.step(Input::Clock(time));
        }
    }

    /// So many saves are durable. What that commits is committed now, not when this server was last told the time.
    pub fn on_saved(&mut self, count: usize) {
        self.update_clock();
        self.step(Input::Saved(count));
    }

    /// Nothing here waits for a save: the actor itself withholds what must.
    fn carry_out(&mut self, out: Out<Replica>, repeats: bool, input: &str) {
        // A read needs no look at the clock.
        let mut looked = None;
        let mut now = |io: &S| *looked.get_or_insert_with(|| io.now());
        for command in out {
            match command {
                Command::Send(to, Msg::Peer(message)) => {
                    self.send_to_peer(now(&self.io), to, &message, repeats);
                }
                Command::Send(to, Msg::ToClient(output)) => {
                    if let Some(connection) = ConnectionId::from_actor(to) {
                        self.io.send_to_client(connection, output);
                    }
                }
                Command::Send(_, Msg::Warning(words)) => tracing::warn!("{words}"),
                Command::Send(_, Msg::Reaction(reaction)) => {
                    self.io.on_reaction(reaction);
                    self.announcer.on_reaction(reaction, input);
                }
                Command::Send(
                    _,
                    Msg::Saved(_) | Msg::Clock(_) | Msg::Links(_) | Msg::Client(_),
                ) => {} // Inputs: the actor says none.
                Command::SetTimer(timer, range) => self.set_timer(now(&self.io), timer, range),
                Command::CancelTimer(timer) => self.timers.cancel(&timer),
                Command::Save(storage) => self.held.push(self.saves.next(storage)),
                Command::ChooseRandom(..) => {} // The actor makes no choices.
            }
        }
    }

    fn set_timer(&mut self, now: Instant, timer: Timer, range: Range<Duration>) {
        let range = match timer {
            Timer::Retransmit => {
                let wait = self.resend.on_set(now, self.unaccepted());
                wait..wait
            }
            HEARTBEAT => {
                self.heartbeat = now + range.end;
                range
            }
            _ => range,
        };
        self.timers.set(now, timer, range);
    }

    /// A datagram that is lost is missed when the next one comes. If the last one is lost, that is the heartbeat: so it comes early when the
    /// server has fallen silent.
    fn hasten_heartbeat(&mut self) {
        if std::mem::take(&mut self.has_spoken) {
            let now = self.io.now();
            let wait = self.heartbeat.saturating_duration_since(now).min(SILENCE);
            self.timers.set(now, HEARTBEAT, wait..wait);
        }
    }

    fn send_to_peer(&mut self, now: Instant, to: Id, message: &PeerMsg, repeats: bool) {
        if let (Some(peer), Some(state)) = (ServerId::from_actor(to), &self.state) {
            self.has_spoken |= !repeats && is_work(message);
            self.io.on_peer_message_sent(peer, message);
            self.edge.send(now, state.zab(), peer, message, repeats);
        }
    }

    /// Another thread has encoded a message.
    pub fn on_encoded(&mut self, encoded: Encoded) {
        if let Some(state) = &self.state {
            let now = self.io.now();
            self.edge.on_encoded(now, state.zab(), encoded);
        }
    }

    /// Takes what has come of the other servers: call it when datagrams were given to the edge.
    pub fn process_peer_messages(&mut self) {
        let now = self.io.now();
        let mut told = false;
        while let Some(state) = &self.state
            && let Some(arrival) = self.edge.next_arrival(now, self.replica.zab(), state.zab())
        {
            if !std::mem::replace(&mut told, true) {
                self.update_clock();
            }
            match arrival {
                Arrival::Message(peer, message) => {
                    let is_answer = matches!(message, PeerMsg::Accepted { .. });
                    self.step(Input::Peer(peer, message));
                    if is_answer && self.resend.on_answer(now, self.unaccepted()) {
                        self.timers.cancel(&Timer::Retransmit);
                        self.step(Input::Timeout(Timer::Retransmit));
                    }
                }
                Arrival::Left(peer) => self.on_gone(peer, "it does not lead any more"),
                Arrival::Alone => {
                    tracing::info!("too few servers follow this one: it looks for a leader again");
                    self.expire(zab::Timer::Establish);
                }
                Arrival::Links(links) => self.step(Input::Links(links)),
            }
        }
    }

    /// What the leader is not known to have of this server's clients.
    fn unaccepted(&self) -> Option<Unaccepted> {
        let under_way = self.state().service().forwarded_in_flight();
        under_way.map(|(stream, first, end)| Unaccepted { stream, first, end })
    }

    /// There is no reason to wait any longer for a word of a peer. A timer may fire at any time, so this is only a faster way to
    /// what would come anyway.
    pub fn on_gone(&mut self, peer: ServerId, why: &str) {
        let timer = zab::Timer::Peer(peer);
        if self.timers.is_set(&Timer::Zab(timer)) {
            tracing::info!("server {peer} is gone: {why}");
            self.expire(timer);
        }
    }

    /// Makes a timer fire before its time.
    fn expire(&mut self, timer: zab::Timer) {
        self.timers.cancel(&Timer::Zab(timer));
        self.step(Input::Timeout(Timer::Zab(timer)));
    }

    /// The moment has come that [`Self::deadline`] has told.
    pub fn on_timers(&mut self) {
        let now = self.io.now();
        while let Some(timer) = self.timers.take_due(now) {
            if timer == Timer::Session {
                self.update_clock();
            }
            if timer == Timer::Zab(zab::Timer::Establish)
                && let Some(until) = self.is_waited_for(now)
            {
                self.timers.set(now, timer, until - now..until - now);
                continue;
            }
            if timer == Timer::Retransmit && !self.resend.on_due(self.unaccepted()) {
                let period = self.replica.config().retransmit;
                self.set_timer(now, timer, period..period);
                continue;
            }
            self.step(Input::Timeout(timer));
        }
        self.process_peer_messages();
    }

    /// Until when initLimit is put off, because somebody gets on.
    fn is_waited_for(&self, now: Instant) -> Option<Instant> {
        let (zab, state) = (self.replica.zab(), self.state().zab());
        let until = self.edge.waits_until(now, zab, state)?;
        tracing::info!(
            "initLimit has passed, but the network or the disk is still busy with what is needed first: this server waits for that"
        );
        Some(until)
    }

    /// Ends a turn: what it has brought about is written and sent.
    pub fn end_iteration(&mut self) {
        self.hasten_heartbeat();
        if let Some(journal) = &mut self.journal {
            journal.flush();
        }
        self.follow_members();
        if let Some(state) = &self.state {
            let (io, zab) = (&mut self.io, self.replica.zab());
            let now = io.now();
            self.edge.transmit(now, zab, state.zab(), |to, datagram| {
                io.send(to, datagram);
            });
        }
        self.io.flush();
        // After the datagrams: the log writer may take this processor, and the others have the longer way.
        if !self.held.is_empty() {
            self.io.save(self.held.split_off(0));
        }
        self.on_beat();
        if let Some(state) = &self.state {
            self.announcer.announce(state);
            self.io.on_iteration_end(&self.replica, state);
        }
    }

    /// When [`Self::on_timers`] is to be called, if nothing happens before.
    pub fn deadline(&self) -> Instant {
        let now = self.io.now();
        let edge = self.edge.deadline(now, self.state().zab());
        let deadlines = [self.timers.next(), edge];
        let idle = now + Duration::from_secs(60);
        deadlines.into_iter().flatten().min().unwrap_or(idle)
    }

    /// What the loop does with each beat, beside saying hello.
    fn on_beat(&mut self) {
        let transport = &self.edge.transport;
        if std::mem::replace(&mut self.beat, transport.next_beat()) == transport.next_beat() {
            return;
        }
        self.io.set_reachable_peers(transport.links.up());
        let heard = transport.links.audible();
        let others = self.servers.keys().copied().filter(|peer| *peer != self.me);
        for peer in self.silence.look(self.io.now(), others, heard) {
            tracing::warn!("{}", silence::describe(peer, &self.servers));
        }
        let hello = transport.greeting(transport.links.hello());
        self.io.set_keepalive(hello);
    }

    /// Says that this server stops: the others need not wait until they miss it.
    pub fn send_shutdown_notice(&mut self) {
        self.io.set_keepalive(Greeting::default());
        let goodbye = Hello {
            hears: ServerSet::EMPTY,
            stops: true,
            ..self.edge.transport.links.hello()
        };
        let goodbye = self.edge.transport.greeting(goodbye);
        goodbye.say(|to, datagram| self.io.send(to, datagram));
        self.io.flush();
    }

    /// Speaks with those who are members by now, or are proposed to be.
    fn follow_members(&mut self) {
        let history = &self.state().zab().storage().history;
        let last_change = history
            .changes()
            .last()
            .map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let found_in = Some((history.snapshot().zxid, last_change));
        if self.found_in == found_in {
            return;
        }
        let is_first = self.found_in.is_none();
        self.found_in = found_in;
        let servers = self.replica.servers(self.state());
        if servers == self.servers {
            return;
        }
        let configured = self.replica.config().members.as_ref();
        if !is_first || configured.is_some_and(|members| *members.servers() != servers) {
            let listed: Vec<String> = servers
                .iter()
                .map(|(id, server)| format!("server.{id}={server}"))
                .collect();
            let listed = listed.join(", ");
            tracing::info!("speaking with these servers from now on: {listed}");
        }
        self.io.set_peers(self.me, &servers);
        let transport = &mut self.edge.transport;
        transport.set_members(servers.keys().copied().collect());
        let hosts = servers.iter();
        transport.set_hosts(
            hosts
                .map(|(id, server)| (*id, server.peer().host.clone()))
                .collect(),
        );
        self.servers = servers;
    }
}
