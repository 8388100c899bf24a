//! Deterministic simulation of whole servers.
//!
//! Each server runs the production event loop, peer transport, actor and storage, with real files.
//! Clients use ZooKeeper's wire format. Time, the network, disk faults and process crashes are
//! simulated. A run depends only on its seed, so every failure can be replayed.
//!
//! [`run`] injects random faults and checks that the ensemble recovers. [`SCENARIOS`] are scripted
//! regression scenarios.
//!
//! Spec: `spec/verification/simulation.md`.

mod clocks;
mod corruption;
mod disks;
mod elections;
mod faults;
mod foreign;
mod health;
mod keys;
mod large_trees;
mod limits;
mod machine;
mod network;
mod operator;
mod phases;
mod port;
mod power_loss;
mod restores;
mod routes;
mod run_log;
mod scenarios;
mod scripts;
mod shrink;
mod sockets;
mod streams;
#[cfg(test)]
mod tests;
mod wipes;

use crate::promises::client::Client;
use crate::promises::event_queue::EventQueue;
use crate::promises::oracle::Oracle;
use faults::End;
use foreign::Replay;
use health::Health;
use keepright_properties::Mutant;
use keepright_server::peer::encoding::Encoding;
use keepright_server::runtime::EventLoop;
use keepright_types::ServerId;
use keepright_types::rng::Rng;
use keepright_wire::members::Members;
use limits::Limits;
use machine::{Around, Machine};
use network::Network;
use operator::Operator;
use routes::{Route, Routes};
use sockets::Sent;
use stateright::actor::Id;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use streams::Stream;

pub use crate::promises::faults::{FaultKind, KINDS};
pub use corruption::{COMBINATIONS, corrupt_copies};
pub use health::Coverage;
pub use keepright_types::shard::Shard;
pub use machine::Settings;
pub use phases::Report;
pub use power_loss::sweep_power_loss;
pub use run_log::MARKS;
pub use scenarios::{SCENARIOS, Scenario};
pub use shrink::{Subset, shrink};

/// The duration of an fsync on a healthy disk.
const FLUSH: Duration = Duration::from_millis(1);
/// The time from the arrival of a datagram until the event loop runs. Datagrams that arrive
/// meanwhile share the iteration.
const WAKE_UP: Duration = Duration::from_micros(100);
/// The capacity of a socket's receive buffer, which fills while its server is paused.
const SOCKET_BUFFER_BYTES: usize = 212_992;
/// The one-way latency between a client and a server.
const CLIENT_DELAY: Duration = Duration::from_micros(150);
/// The choices for a client's maximum think time, from heavy load to almost idle.
const THINK_TIMES_MS: [u64; 3] = [60, 400, 2500];
/// The first connection id, as in a real server.
const CONNECTIONS: u64 = 1 << 32;
/// The number of ordinary clients. It is also the index of the administrator client.
const CLIENTS: usize = 4;
/// The wall-clock time at which every run starts: a day in 2026.
const BEGINNING: Duration = Duration::from_secs(1_780_000_000);

/// The options of a run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The simulated time during which faults are injected.
    pub fault_duration: Duration,
    /// Whether to print the log of the run.
    pub prints: bool,
    /// The directory in which the servers write journals for `check-server replay`.
    pub journals: Option<PathBuf>,
    /// The settings of all servers. By default they are chosen at random.
    pub settings: Option<Settings>,
    /// Overrides the random choice of the highest zxid counter in an epoch.
    pub max_counter: Option<u32>,
    /// Overrides the random choice of whether `dataLogDir` is separate from `dataDir`.
    pub logs_apart: Option<bool>,
    /// The bug to inject into the protocol, if any.
    pub variant: Mutant,
    /// The subset of faults and clients that the run includes.
    pub subset: Subset,
}

/// A failed run.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed that replays the run.
    pub seed: u64,
    /// A description of the failed check.
    pub what: String,
    /// The sequence numbers of the faults that were injected.
    pub faults: Vec<u64>,
    /// The last lines of the run's log.
    pub log: Vec<String>,
}

/// Runs the simulation with random faults for one seed.
///
/// # Errors
/// Fails if a server or a response violates a check, or the ensemble does not recover.
pub fn run(seed: u64, options: &Options) -> Result<Report, Failure> {
    let draw = || Settings::draw_for_faults(&mut Rng::new(!seed), options);
    let options = &Options {
        settings: Some(options.settings.clone().unwrap_or_else(draw)),
        ..options.clone()
    };
    let (report, marks) = simulate(seed, options, |world| {
        world.run(options.fault_duration);
        world.report()
    })?;
    Ok(Report { marks, ..report })
}

/// Runs `act` in a new world. Returns its result with the coverage marks, or the first failure.
fn simulate<T>(
    seed: u64,
    options: &Options,
    act: impl FnOnce(&mut World) -> T,
) -> Result<(T, BTreeMap<&'static str, u64>), Failure> {
    let run = || {
        let mut world = World::new(seed, options);
        let done = act(&mut world);
        world.conclude().map(|()| done)
    };
    let (done, log) = run_log::record(options.prints, || {
        // Unwinding is safe, because the world is dropped with the run.
        catch_unwind(AssertUnwindSafe(run))
            .unwrap_or_else(|_| Err("a server or the simulator panicked".to_owned()))
    });
    let run_log::RunLog {
        lines,
        marks,
        faults,
        ..
    } = log;
    match done {
        Ok(done) => Ok((done, marks)),
        Err(what) => Err(Failure {
            seed,
            what,
            faults,
            log: lines.into(),
        }),
    }
}

/// A scheduled event.
enum Event {
    Datagram {
        route: Route,
        bytes: Vec<u8>,
        /// Whether the datagram is in the receive buffer of a paused server.
        buffered: bool,
    },
    /// The next message of a stream, or its end, reaches the server.
    ToServer(u64),
    /// A server checks whether it may resume reading from a stream.
    ReadOn(u64),
    /// The next message of a stream, or its end, reaches the client.
    ToClient(u64),
    /// A server is ready for its next request.
    Free {
        sid: u8,
        process_id: u64,
    },
    Flushed {
        sid: u8,
        process_id: u64,
    },
    Snapshot {
        sid: u8,
        process_id: u64,
    },
    /// A server's background thread has finished encoding a message.
    Encoded {
        sid: u8,
        process_id: u64,
        encoding: Box<Encoding>,
    },
    Start(u8),
    /// A client takes its next action.
    Client(usize),
    /// The operator continues its current step.
    Operator,
    /// A server notices that the key file has changed.
    Keys(u8),
    End(End),
    /// The periodic checks of a random run are due.
    Sample,
}

/// The whole simulated system: machines, network, clients, operator and oracle.
struct World {
    began: Instant,
    now: Instant,
    rng: Rng,
    /// The random source for the fault schedule. It is separate, so that the schedule does not
    /// depend on the course of the run.
    plan: Rng,
    machines: BTreeMap<u8, Machine>,
    network: Network,
    routes: Routes,
    /// The datagrams that have arrived at [`foreign::ATTACKER`].
    intercepted: Vec<(Route, Vec<u8>)>,
    /// The time that encoding a large message takes.
    encoding: Duration,
    /// The pairs of process and recipient for which a message is being encoded.
    encoded: BTreeSet<(u64, ServerId)>,
    clients: Vec<Client>,
    streams: BTreeMap<u64, Stream>,
    next_stream: u64,
    events: EventQueue<Event>,
    sequence: u64,
    oracle: Oracle,
    session_timeout: Duration,
    faults: BTreeMap<FaultKind, u64>,
    /// Whether a disk error cuts the power of all machines.
    power_fails_with_disk: bool,
    settings: Settings,
    /// The initial membership.
    initial_members: Members,
    operator: Operator,
    health: Health,
    corruptions: corruption::Corruptions,
    limits: Limits,
    last_fault: Option<FaultKind>,
    /// The number of elections in a row that the run has forced.
    elections: u64,
    replay: Replay,
    /// The keys in the key file. Servers use the first one.
    keys: Vec<u8>,
    subset: Subset,
    /// The maximum time between two actions of a client.
    think_time_ms: u64,
    /// Whether the load stays the same between faults.
    has_steady_load: bool,
    failure: Option<String>,
    /// The first step that the abstract specification does not allow. The run continues, so that it
    /// can show the consequences.
    unrefined: Option<String>,
    recovered: Duration,
    leaderless: Duration,
    /// The most bytes that a server buffered for one peer.
    kept: usize,
    fingerprint: u64,
    journals: Option<PathBuf>,
    root: tempfile::TempDir,
}

/// Creates a directory for a run's files, in memory if the system has `/dev/shm`.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() {
        tempfile::tempdir_in(memory)
    } else {
        tempfile::tempdir()
    };
    made.expect("a temporary directory can be created")
}

impl World {
    fn new(seed: u64, options: &Options) -> Self {
        let mut rng = Rng::new(seed);
        let root = scratch();
        let settings = match &options.settings {
            Some(settings) => settings.clone(),
            None => Settings::draw(&mut rng, options),
        };
        let servers = settings.servers;
        let plan = Rng::new(rng.next_u64());
        let initial_members = settings.initial_members();
        let now = Instant::now();
        let session_timeout = Duration::from_millis(settings.tick_ms * 4);
        let journals = options.journals.as_deref();
        let machine = |sid| {
            (
                sid,
                Machine::new(
                    sid,
                    &settings,
                    initial_members.clone(),
                    root.path(),
                    journals,
                    now,
                ),
            )
        };
        let clients = CLIENTS + usize::from(settings.reconfigures);
        let mut world = Self {
            began: now,
            now,
            plan,
            machines: (1..=servers).map(machine).collect(),
            network: Network::good(),
            routes: Routes::new(settings.behind_nat),
            intercepted: Vec::new(),
            encoding: Duration::ZERO,
            encoded: BTreeSet::new(),
            clients: (0..clients)
                .map(|number| Client::new(number, session_timeout, now))
                .collect(),
            streams: BTreeMap::new(),
            next_stream: CONNECTIONS,
            events: EventQueue::default(),
            sequence: 0,
            oracle: Oracle::default(),
            session_timeout,
            faults: BTreeMap::new(),
            power_fails_with_disk: false,
            initial_members: Members::parse(&initial_members)
                .expect("the initial membership is valid"),
            settings,
            operator: Operator::new(now),
            health: Health::default(),
            corruptions: corruption::Corruptions::default(),
            limits: Limits::default(),
            last_fault: None,
            elections: 0,
            replay: Replay::default(),
            keys: Vec::new(),
            subset: options.subset.clone(),
            think_time_ms: THINK_TIMES_MS[0],
            has_steady_load: false,
            failure: None,
            unrefined: None,
            recovered: Duration::ZERO,
            leaderless: Duration::ZERO,
            kept: 0,
            fingerprint: seed,
            rng,
            journals: options.journals.clone(),
            root,
        };
        world.note(|| format!("{:?}", world.settings));
        let key = world.rng.next_u64() as u8;
        world.write_keys(vec![key]);
        for sid in world.sids() {
            world.start(sid);
        }
        for client in &mut world.clients {
            client.is_absent = world.subset.is_absent(client.number);
        }
        for client in 0..clients {
            world.schedule(Duration::ZERO, Event::Client(client));
        }
        world
    }

    fn sids(&self) -> Vec<u8> {
        self.machines.keys().copied().collect()
    }

    fn machine(&mut self, sid: u8) -> &mut Machine {
        self.machines
            .get_mut(&sid)
            .expect("a machine for each server")
    }

    fn note(&self, message: impl FnOnce() -> String) {
        run_log::set_moment(self.now - self.began, 0);
        run_log::append(&message());
    }

    fn fail(&mut self, what: String) {
        self.note(|| what.clone());
        self.failure.get_or_insert(what);
    }

    /// Returns the first failure of the run, or else its first violation of the specification.
    fn conclude(&mut self) -> Result<(), String> {
        if let (None, Some(what)) = (&self.failure, self.unrefined.take()) {
            self.fail(what);
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events.add(self.now + after, self.sequence, event);
    }

    fn end_later(&mut self, end: End, after: Duration) {
        self.schedule(after, Event::End(end));
    }

    /// Advances simulated time by `duration`. Stops processing events at the first failure.
    fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.failure.is_none() {
            let event = self.events.next();
            let awake = self.machines.values().filter_map(Machine::wakes);
            let waker = awake.min_by_key(|(at, sid)| (*at, *sid));
            let next = event.into_iter().chain(waker.map(|(at, _)| at)).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                break;
            };
            self.now = self.now.max(next);
            match waker {
                Some((at, sid)) if event.is_none_or(|event| at < event) => self.on_wake(sid),
                _ => {
                    if let Some(event) = self.events.take() {
                        self.dispatch(event);
                    }
                }
            }
        }
        self.now = self.now.max(end);
    }

    /// Lets a server process the datagrams that have arrived and the timers that are due.
    fn on_wake(&mut self, sid: u8) {
        if let Some(process) = &mut self.machine(sid).process {
            process.receives_at = None;
        }
        self.iterate(sid, EventLoop::on_timers);
    }

    fn dispatch(&mut self, event: Event) {
        if let Event::Encoded { sid, .. } = event
            && let Some(rest) = self.remaining_pause(sid)
        {
            return self.schedule(rest, event);
        }
        match event {
            Event::Datagram {
                route,
                bytes,
                buffered,
            } => self.on_datagram(route, bytes, buffered),
            Event::ToServer(stream) => self.on_message(stream),
            Event::ReadOn(stream) => self.on_read_on(stream),
            Event::ToClient(stream) => self.on_client_message(stream),
            Event::Free { sid, process_id } if self.is_running(sid, process_id) => {
                self.on_free(sid)
            }
            Event::Flushed { sid, process_id } if self.is_running(sid, process_id) => {
                self.on_flushed(sid)
            }
            Event::Snapshot { sid, process_id } if self.is_running(sid, process_id) => {
                self.on_snapshot_due(sid)
            }
            Event::Encoded {
                sid,
                process_id,
                encoding,
            } if self.is_running(sid, process_id) => {
                self.encoded.remove(&(process_id, encoding.to()));
                self.iterate(sid, |_| encoding.run(|| ()));
            }
            Event::Flushed { .. }
            | Event::Snapshot { .. }
            | Event::Encoded { .. }
            | Event::Free { .. } => {} // The process has exited.
            Event::Start(sid) => self.start(sid),
            Event::Client(client) => self.on_client(client),
            Event::Operator => self.on_operator(),
            Event::Keys(sid) => self.on_keys(sid),
            Event::End(end) => self.on_end(end),
            Event::Sample => self.on_sample(),
        }
    }

    fn is_running(&self, sid: u8, process_id: u64) -> bool {
        let process = self.machines[&sid].process.as_ref();
        process.is_some_and(|process| process.process_id == process_id)
    }

    /// Returns the remaining time of a server's pause, or `None` if it is not paused.
    fn remaining_pause(&self, sid: u8) -> Option<Duration> {
        let until = self.machines[&sid].paused_until;
        (until > self.now).then(|| until - self.now)
    }

    fn on_datagram(&mut self, route: Route, bytes: Vec<u8>, buffered: bool) {
        let Route { from, to, .. } = route;
        if to == foreign::ATTACKER {
            return self.intercepted.push((route, bytes));
        }
        if !self.machines.contains_key(&to) {
            return; // A reply to a forged datagram can address a server that does not exist.
        }
        if let Some(rest) = self.remaining_pause(to) {
            let machine = self.machine(to);
            let fits = buffered || machine.buffered + bytes.len() <= SOCKET_BUFFER_BYTES;
            if fits {
                machine.buffered += if buffered { 0 } else { bytes.len() };
                let buffered = true;
                let event = Event::Datagram {
                    route,
                    bytes,
                    buffered,
                };
                self.schedule(rest, event);
            }
            return;
        }
        if buffered {
            let machine = self.machine(to);
            machine.buffered = machine.buffered.saturating_sub(bytes.len());
        }
        let now = self.now;
        let nanos = (self.now - self.began).as_nanos() as u64;
        let summary = nanos ^ (bytes.len() as u64) << 40 ^ u64::from(from) << 56;
        self.fingerprint = self.fingerprint.rotate_left(5) ^ summary;
        run_log::set_moment(now - self.began, to);
        if let Some(process) = &mut self.machine(to).process {
            let io = &process.event_loop.io;
            let link_layer = &process.event_loop.link_layer;
            io.sockets
                .receive(now, &mut link_layer.transport(), route, &bytes);
            process.receives_at.get_or_insert(now + WAKE_UP);
        }
    }

    /// Runs one iteration of a server's event loop, checks its state, and schedules its outputs.
    fn iterate(&mut self, sid: u8, act: impl FnOnce(&mut EventLoop<Around>)) {
        let now = self.now;
        let elapsed = self.now - self.began;
        run_log::set_moment(elapsed, sid);
        let Some(machine) = self.machines.get_mut(&sid) else {
            return;
        };
        let wall = wall(elapsed, machine.skew_ms);
        let Some(process) = &mut machine.process else {
            return;
        };
        let server = &mut process.event_loop;
        (server.io.now, server.io.wall, server.io.true_time) = (now, wall, BEGINNING + elapsed);
        let logged = server.state().zab().storage().history.last_zxid();
        let readings = [wall, server.io.last_reading];
        act(server);
        server.end_iteration();
        let encodings = server.link_layer.take_encodings();
        let sockets = &mut server.io.sockets;
        sockets.resolve(now, &mut server.link_layer.transport(), &self.routes);
        // The timers of the real runtime also have a resolution of one millisecond.
        let wake_ms = (server.deadline() - self.began)
            .as_nanos()
            .div_ceil(1_000_000);
        process.wake = self.began + Duration::from_millis(wake_ms as u64);
        let io = &mut server.io;
        let sent = std::mem::take(&mut io.sockets.sent);
        let outputs = std::mem::take(&mut io.outputs);
        let saves = std::mem::take(&mut io.saves);
        if let (None, Some(violation)) = (&self.unrefined, io.unrefined.0.take()) {
            let what = format!("refinement is violated: {violation}");
            run_log::append(&what);
            self.unrefined = Some(what);
        }
        let snapshots = io.sent_snapshots.drain(..);
        self.limits.sent_snapshots.extend(snapshots);
        let process_id = process.process_id;
        let flush = machine.flush;
        let writes = process.queue(saves);
        if writes && flush > FLUSH {
            machine.slow_flush_ends = now + flush;
        }
        let state = process.event_loop.state();
        self.oracle.now = elapsed;
        let expiries = self.oracle.expiries();
        let checked = match machine.foreign_data {
            None if self.health.is_monitored => {
                let actor = (process.event_loop.replica(), state);
                let limit = self.settings.memory_limit.unwrap_or(usize::MAX);
                let checked = self
                    .limits
                    .observe((sid, process_id), actor, limit, &self.oracle);
                checked.and_then(|()| Ok(self.oracle.observe(u64::from(sid), state)?))
            }
            None => self
                .oracle
                .observe(u64::from(sid), state)
                .map_err(String::from),
            Some(foreign) => foreign.check(sid, state),
        };
        let checked = checked.and_then(|()| clocks::check_timestamps(state, logged, readings));
        if sent.iter().any(|sent| sent.bytes.len() > 1000) {
            let transport = process.event_loop.link_layer.transport();
            let peers = transport.links();
            let kept = peers.iter().map(|peer| transport.buffered_bytes(peer));
            self.kept = kept.fold(self.kept, usize::max);
        }
        if let Err(error) = checked {
            self.fail(error);
        }
        if self.oracle.expiries() > expiries {
            self.check_connected_sessions();
        }
        for encoding in encodings {
            let to = encoding.to();
            if !self.encoded.insert((process_id, to)) {
                self.fail(format!(
                    "server {sid} starts a second concurrent encoding for server {to}"
                ));
            }
            let event = Event::Encoded {
                sid,
                process_id,
                encoding: Box::new(encoding),
            };
            self.schedule(self.encoding, event);
        }
        if writes {
            self.schedule(flush, Event::Flushed { sid, process_id });
        }
        for datagram in sent {
            self.send_datagram(sid, datagram);
        }
        for (connection, output) in outputs {
            self.send_output(usize::from(Id::from(connection)) as u64, output);
        }
    }

    /// Passes a datagram to the network, and schedules the copies that arrive.
    fn send_datagram(&mut self, from: u8, sent: Sent) {
        let Some(route) = self.routes.route(from, sent.port, sent.destination) else {
            return;
        };
        self.remember(route, &sent.bytes);
        let distance = Duration::from_millis(self.settings.distance_ms);
        let link = (from, route.to);
        let rng = &mut self.rng;
        let arrivals = self.network.carry(self.now, rng, link, sent.bytes);
        for (after, bytes) in arrivals.into_iter().flatten() {
            let event = Event::Datagram {
                route,
                bytes,
                buffered: false,
            };
            let arrival = self.now + distance + after;
            self.health.on_datagram_sent(from, arrival);
            self.schedule(distance + after, event);
        }
    }

    fn start(&mut self, sid: u8) {
        let now = self.now;
        let elapsed = self.now - self.began;
        run_log::set_moment(elapsed, sid);
        let Some(machine) = self.machines.get_mut(&sid) else {
            return;
        };
        if machine.process.is_some() || machine.is_retired {
            return;
        }
        self.oracle.on_restart(u64::from(sid));
        let times = (wall(elapsed, machine.skew_ms), BEGINNING + elapsed);
        match machine.start(now, times, &mut self.rng) {
            Ok(()) => self.iterate(sid, |_| ()),
            Err(error) => self.fail(format!("server {sid} does not start: {error}")),
        }
    }

    fn write_snapshot_later(&mut self, sid: u8) {
        let after = Duration::from_millis(self.rng.below(500));
        if let Some(process) = &self.machines[&sid].process {
            let process_id = process.process_id;
            self.schedule(after, Event::Snapshot { sid, process_id });
        }
    }
}

/// Returns the reading of a wall clock that is off by `skew_ms`.
fn wall(elapsed: Duration, skew_ms: i64) -> Duration {
    let skew = Duration::from_millis(skew_ms.unsigned_abs());
    let right = BEGINNING + elapsed;
    if skew_ms < 0 {
        right.saturating_sub(skew)
    } else {
        right + skew
    }
}

impl Machine {
    /// Returns the time at which a timer or a datagram next wakes the process, with its server id.
    fn wakes(&self) -> Option<(Instant, u8)> {
        let process = self.process.as_ref()?;
        let at = process
            .wake
            .min(process.receives_at.unwrap_or(process.wake));
        Some((at.max(self.paused_until), self.sid))
    }

    fn serves(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.event_loop.state().serving())
    }

    fn leads(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.event_loop.state().zab().is_leading())
    }
}
