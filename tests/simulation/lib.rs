//! Whole servers in one deterministic simulation: one seed, one run.
//!
//! Spec: `spec/11-simulation.md`. Each server is the event loop of production with its edge, its transport, its actor, and its storage over real
//! files; clients speak ZooKeeper's protocol in bytes. Time, network, disks and processes are simulated, and everything that goes wrong follows
//! from the seed. What it must never do: depend on anything but the seed.

mod agenda;
mod chronicle;
mod client;
mod disks;
mod incidents;
mod keys;
mod large;
mod machine;
mod network;
mod operator;
mod phases;
mod port;
mod shrink;
mod story;
mod strangers;
mod streams;
#[cfg(test)]
mod tests;
mod toll;
mod trials;
mod turmoil;

use agenda::Agenda;
use chronicle::Chronicle;
use client::Client;
use machine::{Around, Machine, address};
use members::Members;
use network::Network;
use operator::Operator;
use peer::encoding::Encoding;
use server::event_loop::EventLoop;
use server::rng::Rng;
use stateright::actor::Id;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use strangers::Echo;
use turmoil::End;
use types::ServerId;
use zab::Mutant;

pub use incidents::{INCIDENTS, Incident};
pub use large::on_large_tree;
pub use machine::Settings;
pub use shrink::{Part, shrink};
pub use story::MARKS;
pub use toll::{Toll, toll};
pub use trials::{
    ALONE, Slowdown, blackouts, give_up, learn_anew, lose, move_leader, move_leader_in_turmoil,
    need_latecomer, one_fault, use_up, work, write_large,
};
pub use turmoil::Kind;
pub use types::shard::Shard;

/// How long a flush takes where the disk is well.
const FLUSH: Duration = Duration::from_millis(1);
/// What a socket holds for a server that stands still, in bytes.
const BUFFER: usize = 212_992;
/// How long a message of a client is under way.
const CLIENT_DELAY: Duration = Duration::from_micros(150);
/// How long clients think at most, in milliseconds: they have much to do, or an ensemble is nearly idle.
const PACES_MS: [u64; 3] = [60, 400, 2500];
/// The ids of connections begin here, as those of real ones.
const CONNECTIONS: u64 = 1 << 32;
/// How many clients there are, beside the administrator, who comes after them.
const CLIENTS: usize = 4;
/// The time of day at the beginning: some day in 2026.
const BEGINNING: Duration = Duration::from_secs(1_780_000_000);

/// What a run is asked for.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// How long faults happen, in simulated time.
    pub turmoil: Duration,
    /// Whether everything that is logged is printed.
    pub prints: bool,
    /// Where the servers write journals for `check replay`.
    pub journals: Option<PathBuf>,
    /// What all servers are told; by default each run draws it.
    pub settings: Option<Settings>,
    /// The last counter of an epoch, if it is not to be drawn.
    pub max_counter: Option<u32>,
    /// Whether the transactions have a directory of their own, if that is not to be drawn.
    pub logs_apart: Option<bool>,
    /// What is wrong in the protocol on purpose.
    pub variant: Mutant,
    /// What of the run is made.
    pub part: Part,
}

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Report {
    pub simulated: Duration,
    /// Requests that were answered.
    pub answered: u64,
    pub expirations: u64,
    /// How often each kind of fault has happened.
    pub faults: BTreeMap<Kind, u64>,
    /// How long it took after the last fault until every client was served.
    pub recovered: Duration,
    /// How long it took after that fault until a server served clients, in ticks.
    pub leaderless: u64,
    /// The most bytes that a server has kept because of another one.
    pub kept: usize,
    pub marks: BTreeMap<&'static str, u64>,
    /// The same for equal runs.
    pub fingerprint: u64,
}

/// A run in which something was wrong.
#[derive(Clone, Debug)]
pub struct Failure {
    pub seed: u64,
    pub what: String,
    /// The numbers of the faults that had happened.
    pub faults: Vec<u64>,
    /// The last that was logged.
    pub story: Vec<String>,
}

/// Makes the run of a seed.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn run(seed: u64, options: &Options) -> Result<Report, Failure> {
    let (report, marks) = judge(seed, options, |world| {
        world.run(options.turmoil);
        world.report()
    })?;
    Ok(Report { marks, ..report })
}

/// Lets something happen in the world of a seed, and says whether anything was wrong. Beside what came of it there are the rare things that were
/// met on the way.
fn judge<T>(
    seed: u64,
    options: &Options,
    act: impl FnOnce(&mut World) -> T,
) -> Result<(T, BTreeMap<&'static str, u64>), Failure> {
    let run = || {
        let mut world = World::new(seed, options);
        let done = act(&mut world);
        world.failure.take().map_or(Ok(done), Err)
    };
    let (done, story) = story::record(options.prints, || {
        // Nothing of a world outlives its run.
        catch_unwind(AssertUnwindSafe(run))
            .unwrap_or_else(|_| Err("a server or its world has panicked".to_owned()))
    });
    let story::Story {
        lines,
        marks,
        faults,
        ..
    } = story;
    match done {
        Ok(done) => Ok((done, marks)),
        Err(what) => Err(Failure {
            seed,
            what,
            faults,
            story: lines.into(),
        }),
    }
}

/// Something that will happen.
enum Event {
    Datagram {
        from: u8,
        to: u8,
        bytes: Vec<u8>,
        /// Whether it waits in the buffer of a server that stands still.
        buffered: bool,
    },
    /// To a server: the next message of a stream, or its end.
    ToServer(u64),
    /// A server looks whether it may read on what has come of a stream.
    ReadOn(u64),
    /// To a client: the next answer of a stream, or its end.
    ToClient(u64),
    /// A server has time for the next request.
    Free {
        sid: u8,
        life: u64,
    },
    Flushed {
        sid: u8,
        life: u64,
    },
    Snapshot {
        sid: u8,
        life: u64,
    },
    /// Another thread of a server has encoded a message.
    Encoded {
        sid: u8,
        life: u64,
        encoding: Box<Encoding>,
    },
    Start(u8),
    /// A client looks what it can do.
    Client(usize),
    /// The operator looks how things are.
    Operator,
    /// A server sees that the file with its keys has changed.
    Keys(u8),
    End(End),
}

/// A connection of a client.
struct Stream {
    client: usize,
    sid: u8,
    /// Of the server: another one knows nothing of it.
    life: u64,
    /// Whether the server has read the first message.
    greeted: bool,
    /// What the server has not read yet, in order; `None` is the end.
    under_way: VecDeque<Option<Vec<u8>>>,
    /// How many of them have come, and wait because too much is open.
    held: usize,
    /// What the client has not taken yet, in order, and how many bytes that is.
    answers: VecDeque<Option<Vec<u8>>>,
    untaken: usize,
}

struct World {
    began: Instant,
    now: Instant,
    rng: Rng,
    /// What goes wrong when: that does not depend on what has happened.
    plan: Rng,
    machines: BTreeMap<u8, Machine>,
    network: Network,
    /// How long it takes to encode a long message.
    encoding: Duration,
    /// For whom each process has a message encoded.
    encoded: BTreeSet<(u64, ServerId)>,
    clients: Vec<Client>,
    streams: BTreeMap<u64, Stream>,
    next_stream: u64,
    agenda: Agenda<Event>,
    sequence: u64,
    chronicle: Chronicle,
    session_timeout: Duration,
    faults: BTreeMap<Kind, u64>,
    /// Whether the power of all fails when one disk does.
    blackout: bool,
    settings: Settings,
    /// The members by the first configuration.
    founders: Members,
    operator: Operator,
    /// Whether a disk has lost what its server had promised.
    has_forgotten: bool,
    echo: Echo,
    /// What the file with the servers' keys holds, the own key first.
    keys: Vec<u8>,
    part: Part,
    /// How long clients think at most between two looks at what they could do, in milliseconds.
    thinks_ms: u64,
    failure: Option<String>,
    recovered: Duration,
    leaderless: Duration,
    /// The most bytes that a server has kept because of another one.
    kept: usize,
    fingerprint: u64,
    journals: Option<PathBuf>,
    root: tempfile::TempDir,
}

/// A directory in memory, if the system has one: files are real, and nothing has to reach a disk.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = match memory.is_dir() {
        true => tempfile::tempdir_in(memory),
        false => tempfile::tempdir(),
    };
    made.expect("a directory for the files of a run can be made")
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
        keys::follow(rng.next_u64());
        let plan = Rng::new(rng.next_u64());
        let founders = settings.founders();
        let now = Instant::now();
        let session_timeout = Duration::from_millis(settings.tick_ms * 4);
        let journals = options.journals.as_deref();
        let machine = |sid| {
            (
                sid,
                Machine::new(sid, &settings, founders.clone(), root.path(), journals, now),
            )
        };
        let clients = CLIENTS + usize::from(settings.reconfigures);
        let mut world = Self {
            began: now,
            now,
            plan,
            machines: (1..=servers).map(machine).collect(),
            network: Network::good(),
            encoding: Duration::ZERO,
            encoded: BTreeSet::new(),
            clients: (0..clients)
                .map(|number| Client::new(number, session_timeout, now))
                .collect(),
            streams: BTreeMap::new(),
            next_stream: CONNECTIONS,
            agenda: Agenda::default(),
            sequence: 0,
            chronicle: Chronicle::default(),
            session_timeout,
            faults: BTreeMap::new(),
            blackout: false,
            founders: Members::parse(&founders).expect("the founders are a list of members"),
            settings,
            operator: Operator::new(now),
            has_forgotten: false,
            echo: Echo::default(),
            keys: Vec::new(),
            part: options.part.clone(),
            thinks_ms: PACES_MS[0],
            failure: None,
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
            client.is_absent = world.part.is_absent(client.number);
        }
        for client in 0..clients {
            world.later(Duration::ZERO, Event::Client(client));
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

    fn note(&self, words: impl FnOnce() -> String) {
        story::set_moment(self.now - self.began, 0);
        story::tell(&words());
    }

    fn fail(&mut self, what: String) {
        self.note(|| what.clone());
        self.failure.get_or_insert(what);
    }

    fn later(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.agenda.add(self.now + after, self.sequence, event);
    }

    fn end_later(&mut self, end: End, after: Duration) {
        self.later(after, Event::End(end));
    }

    /// Lets time pass, until something is wrong.
    fn go(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.failure.is_none() {
            let event = self.agenda.next();
            let awake = self.machines.values().filter_map(Machine::wakes);
            let waker = awake.min_by_key(|(at, sid)| (*at, *sid));
            let next = event.into_iter().chain(waker.map(|(at, _)| at)).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                break;
            };
            self.now = self.now.max(next);
            match waker {
                Some((at, sid)) if event.is_none_or(|event| at < event) => {
                    self.turn(sid, EventLoop::on_timers);
                }
                _ => {
                    if let Some(event) = self.agenda.take() {
                        self.happen(event);
                    }
                }
            }
        }
        self.now = self.now.max(end);
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Datagram {
                from,
                to,
                bytes,
                buffered,
            } => self.on_datagram(from, to, bytes, buffered),
            Event::ToServer(stream) => self.on_message(stream),
            Event::ReadOn(stream) => self.on_read_on(stream),
            Event::ToClient(stream) => self.on_answer(stream),
            Event::Free { sid, life } if self.lives(sid, life) => self.on_free(sid),
            Event::Flushed { sid, life } if self.lives(sid, life) => self.on_flushed(sid),
            Event::Snapshot { sid, life } if self.lives(sid, life) => self.on_snapshot_due(sid),
            Event::Encoded {
                sid,
                life,
                encoding,
            } if self.lives(sid, life) => {
                self.encoded.remove(&(life, encoding.to()));
                self.turn(sid, |server| server.on_encoded(encoding.run()));
            }
            Event::Flushed { .. }
            | Event::Snapshot { .. }
            | Event::Encoded { .. }
            | Event::Free { .. } => {} // That process is gone.
            Event::Start(sid) => self.start(sid),
            Event::Client(client) => self.on_client(client),
            Event::Operator => self.on_operator(),
            Event::Keys(sid) => self.on_keys(sid),
            Event::End(end) => self.on_end(end),
        }
    }

    fn lives(&self, sid: u8, life: u64) -> bool {
        let process = self.machines[&sid].process.as_ref();
        process.is_some_and(|process| process.life == life)
    }

    /// When a server goes on that stands still; `None` if it does not.
    fn is_still(&self, sid: u8) -> Option<Duration> {
        let until = self.machines[&sid].stands_still_until;
        (until > self.now).then(|| until - self.now)
    }

    fn on_datagram(&mut self, from: u8, to: u8, bytes: Vec<u8>, buffered: bool) {
        if !self.machines.contains_key(&to) {
            return; // What was forged has been answered, and nobody is there.
        }
        if let Some(rest) = self.is_still(to) {
            let machine = self.machine(to);
            let fits = buffered || machine.buffered + bytes.len() <= BUFFER;
            if fits {
                machine.buffered += if buffered { 0 } else { bytes.len() };
                let buffered = true;
                let event = Event::Datagram {
                    from,
                    to,
                    bytes,
                    buffered,
                };
                self.later(rest, event);
            }
            return;
        }
        if buffered {
            let machine = self.machine(to);
            machine.buffered = machine.buffered.saturating_sub(bytes.len());
        }
        self.fingerprint =
            self.fingerprint.rotate_left(5) ^ bytes.len() as u64 ^ u64::from(from) << 32;
        self.turn(to, |server| {
            let now = server.io.now;
            server.edge.on_datagram(now, address(from), &bytes);
            server.process_peer_messages();
        });
    }

    /// One turn of a server's event loop, and what comes of it.
    fn turn(&mut self, sid: u8, act: impl FnOnce(&mut EventLoop<Around>)) {
        let (now, elapsed) = (self.now, self.now - self.began);
        story::set_moment(elapsed, sid);
        let Some(machine) = self.machines.get_mut(&sid) else {
            return;
        };
        let wall = wall(elapsed, machine.skew_ms);
        let Some(process) = &mut machine.process else {
            return;
        };
        let server = &mut process.event_loop;
        (server.io.now, server.io.wall, server.io.truth) = (now, wall, BEGINNING + elapsed);
        act(server);
        server.end_iteration();
        let encodings = server.edge.take_encodings();
        for peer in server.io.peers.take().into_iter().flatten() {
            server.edge.transport.set_address(peer, address(peer.0));
        }
        process.wake = server.deadline();
        let io = &mut server.io;
        let (sent, told) = (std::mem::take(&mut io.sent), std::mem::take(&mut io.told));
        let saves = std::mem::take(&mut io.saves);
        let (life, flush) = (process.life, machine.flush);
        let writes = process.queue(saves);
        let state = process.event_loop.state();
        self.chronicle.now = elapsed;
        let judged = match machine.stranger {
            None => self.chronicle.observe(sid, state),
            Some(foreign) => foreign.judge(sid, state),
        };
        let peers = sent.iter().map(|(to, _)| to);
        let kept = peers.map(|to| process.event_loop.edge.transport.kept(sid_at(*to)));
        self.kept = kept.chain([self.kept]).max().unwrap_or_default();
        if let Err(error) = judged {
            self.fail(error);
        }
        for encoding in encodings {
            let to = encoding.to();
            if !self.encoded.insert((life, to)) {
                self.fail(format!(
                    "server {sid} encodes for server {to} anew what is being encoded for it"
                ));
            }
            let event = Event::Encoded {
                sid,
                life,
                encoding: Box::new(encoding),
            };
            self.later(self.encoding, event);
        }
        if writes {
            self.later(flush, Event::Flushed { sid, life });
        }
        for (to, datagram) in sent {
            let ServerId(to) = sid_at(to);
            self.remember(sid, to, &datagram);
            let link = (sid, to);
            let arrivals = self.network.carry(now, &mut self.rng, link, datagram);
            for (after, bytes) in arrivals.into_iter().flatten() {
                let event = Event::Datagram {
                    from: sid,
                    to,
                    bytes,
                    buffered: false,
                };
                self.later(after, event);
            }
        }
        for (connection, output) in told {
            self.tell(usize::from(Id::from(connection)) as u64, output);
        }
    }

    fn start(&mut self, sid: u8) {
        let (now, elapsed) = (self.now, self.now - self.began);
        story::set_moment(elapsed, sid);
        let Some(machine) = self.machines.get_mut(&sid) else {
            return;
        };
        if machine.process.is_some() || machine.is_retired {
            return;
        }
        self.chronicle.forget(sid);
        let times = (wall(elapsed, machine.skew_ms), BEGINNING + elapsed);
        match machine.start(now, times, &mut self.rng) {
            Ok(()) => self.turn(sid, |_| ()),
            Err(error) => self.fail(format!("server {sid} does not start: {error}")),
        }
    }

    fn restart_later(&mut self, sid: u8) {
        let after = Duration::from_millis(self.rng.below(4000));
        self.later(after, Event::Start(sid));
    }

    fn kill(&mut self, sid: u8) {
        let rng = &mut self.rng;
        if let Some(machine) = self.machines.get_mut(&sid) {
            machine.kill(rng);
        }
        self.break_connections(sid);
    }

    fn cut_power(&mut self, sid: u8) {
        let rng = &mut self.rng;
        if let Some(machine) = self.machines.get_mut(&sid) {
            machine.cut_power(rng);
        }
        self.break_connections(sid);
    }

    fn write_snapshot_later(&mut self, sid: u8) {
        let after = Duration::from_millis(self.rng.below(500));
        if let Some(process) = &self.machines[&sid].process {
            let life = process.life;
            self.later(after, Event::Snapshot { sid, life });
        }
    }
}

/// Whose address this is.
fn sid_at(address: SocketAddr) -> ServerId {
    match address.ip() {
        IpAddr::V4(ip) => ServerId(ip.octets()[3]),
        IpAddr::V6(_) => ServerId(0),
    }
}

/// What a clock says that is so many milliseconds wrong.
fn wall(elapsed: Duration, skew_ms: i64) -> Duration {
    let skew = Duration::from_millis(skew_ms.unsigned_abs());
    let right = BEGINNING + elapsed;
    match skew_ms < 0 {
        true => right.saturating_sub(skew),
        false => right + skew,
    }
}

impl Machine {
    /// When its process wants to be woken.
    fn wakes(&self) -> Option<(Instant, u8)> {
        let process = self.process.as_ref()?;
        Some((process.wake.max(self.stands_still_until), self.sid))
    }

    fn serves(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.event_loop.state().serving())
    }
}
