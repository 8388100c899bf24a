//! A simulated machine: a process with the event loop of a real server, over a disk, a clock and a network that follow from a seed.
//!
//! Spec: `spec/11-simulation.md`. What it must never do: do for the server what a real machine would not. The configuration is read
//! from a `zoo.cfg`, recovery reads real files, and the process starts with what these say.

use super::port::Port;
use super::strangers::Foreign;
use super::{Options, World, keys, story};
use ::port::ConnectionId;
use ::port::scheduler::Scheduler;
use config::Config;
use members::PeerAddress;
use peer::transport::Greeting;
use server::bootstrap;
use server::clock::Clock;
use server::event_loop::{EventLoop, Io};
use server::journal::Journal;
use server::rng::Rng;
use service::clock::Time;
use service::sessions::secret::SECRET_BYTES;
use service::{ClientOutput, Replica, ZooKeeper};
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::simulated::{Fault, Faults, Log, Plan, open};
use storage::{Save, StorageError};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{Mutant, StepOutcome, Storage, Zab};

/// Where servers speak with each other.
const PORT: u16 = 2888;

/// Where a server is.
pub fn address(sid: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, sid)), PORT)
}

/// The line of a server in a list of members.
pub fn line(sid: u8, observer: bool) -> String {
    let role = match observer {
        true => "observer",
        false => "participant",
    };
    format!("server.{sid}={}:3888:{role};2181", address(sid))
}

/// What all servers of a run are told.
#[derive(Clone, Debug)]
pub struct Settings {
    pub servers: u8,
    /// How many of them observe: the last ones.
    pub observers: u8,
    pub tick_ms: u64,
    /// After how many transactions a snapshot is taken.
    pub snap_count: u64,
    /// Whether members may be replaced.
    pub reconfigures: bool,
    /// Whether servers know each other by keys, and encrypt what they say.
    pub encrypts: bool,
    /// Whether the transactions have a directory of their own (`dataLogDir`).
    pub logs_apart: bool,
    /// Whether snapshots are compressed.
    pub compresses: bool,
    /// The last counter of an epoch.
    pub max_counter: u32,
    /// What is wrong in the protocol on purpose.
    pub variant: Mutant,
}

impl Settings {
    /// Those of a small ensemble in which nothing is unusual.
    pub const PLAIN: Self = Self {
        servers: 3,
        observers: 0,
        tick_ms: 200,
        snap_count: 100_000,
        reconfigures: false,
        encrypts: false,
        logs_apart: false,
        compresses: false,
        max_counter: u32::MAX,
        variant: Mutant::Unmodified,
    };

    /// Those of a run.
    pub fn draw(rng: &mut Rng, options: &Options) -> Self {
        let servers = [3, 3, 3, 5][rng.below(4) as usize];
        let drawn = Self {
            servers,
            observers: u8::from(servers > 3 && rng.below(2) == 0),
            tick_ms: [200, 500, 2000][rng.below(3) as usize],
            snap_count: [50, 500, 100_000][rng.below(3) as usize],
            reconfigures: rng.below(3) == 0,
            encrypts: rng.below(3) == 0,
            max_counter: [u32::MAX, u32::MAX, 1000, 50][rng.below(4) as usize],
            logs_apart: rng.below(3) == 0,
            compresses: false,
            variant: options.variant,
        };
        Self {
            max_counter: options.max_counter.unwrap_or(drawn.max_counter),
            logs_apart: options.logs_apart.unwrap_or(drawn.logs_apart),
            ..drawn
        }
    }

    /// Those who found the ensemble, a line for each.
    pub fn founders(&self) -> String {
        let observes = |sid| sid > self.servers - self.observers;
        let lines = (1..=self.servers).map(|sid| line(sid, observes(sid)));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// What a process has around it. What leaves is gathered until the turn ends.
pub struct Around {
    pub now: Instant,
    /// By the machine's clock, since the Unix epoch.
    pub wall: Duration,
    /// The same by a clock that is right: journals of several servers are put in order by it.
    pub truth: Duration,
    clock: Clock,
    pub sent: Vec<(SocketAddr, Vec<u8>)>,
    pub told: Vec<(ConnectionId, ClientOutput)>,
    pub saves: Vec<Save<ZooKeeper>>,
    pub peers: Option<Vec<ServerId>>,
}

impl Io for Around {
    fn now(&self) -> Instant {
        self.now
    }

    fn read_clocks(&mut self) -> Time {
        self.clock.read(self.now, self.wall)
    }

    fn time_of_day(&self) -> Duration {
        self.truth
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.sent.push((to, datagram.to_vec()));
    }

    /// No turn takes long here.
    fn set_keepalive(&mut self, _: Greeting) {}

    fn set_reachable_peers(&mut self, _: ServerSet) {}

    fn on_reaction(&mut self, reaction: StepOutcome) {
        if let StepOutcome::Ignored(why) = reaction {
            story::on_ignored(why);
        }
    }

    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput) {
        self.told.push((client, output));
    }

    fn save(&mut self, saves: Vec<Save<ZooKeeper>>) {
        self.saves.extend(saves);
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        let others = servers.keys().copied().filter(|id| *id != me);
        self.peers = Some(others.collect());
    }
}

/// A process on a machine.
pub struct Process {
    /// Different for each start of any server.
    pub life: u64,
    pub event_loop: EventLoop<Around>,
    pub port: Port,
    log: Log,
    /// What the log writer has not taken yet, and behind that nothing.
    queue: VecDeque<Save<ZooKeeper>>,
    /// How many of them are being written.
    writing: usize,
    /// When it wants to be woken.
    pub wake: Instant,
}

/// A machine, with a process or without.
pub struct Machine {
    pub sid: u8,
    settings: Settings,
    /// The members by its `zoo.cfg`, a line for each.
    pub members: String,
    root: PathBuf,
    /// Each power cut leaves another directory.
    generation: u32,
    pub disk: Arc<Faults>,
    pub process: Option<Process>,
    /// Until then it does nothing.
    pub stands_still_until: Instant,
    /// Whether its process can open no file and take no client.
    pub lacks_descriptors: bool,
    /// The bytes of datagrams that wait for that.
    pub buffered: usize,
    /// How wrong its clock is.
    pub skew_ms: i64,
    /// How long a flush takes.
    pub flush: Duration,
    journals: Option<PathBuf>,
    /// Whether somebody has switched it off for good.
    pub is_retired: bool,
    /// The data of another ensemble that it has, if it has them.
    pub stranger: Option<Foreign>,
}

impl Machine {
    /// A machine with an empty disk, below `root`.
    pub fn new(
        sid: u8,
        settings: &Settings,
        members: String,
        root: &Path,
        journals: Option<&Path>,
        now: Instant,
    ) -> Self {
        let root = root.join(format!("server{sid}"));
        let dir = root.join("0");
        fs::create_dir_all(&dir).expect("the directory of a run can be written");
        Self {
            sid,
            settings: settings.clone(),
            members,
            root,
            generation: 0,
            disk: Arc::new(Faults::new(&dir, Plan::None)),
            process: None,
            stands_still_until: now,
            lacks_descriptors: false,
            buffered: 0,
            skew_ms: 0,
            flush: super::FLUSH,
            journals: journals.map(|dir| dir.join(format!("server{sid}"))),
            is_retired: false,
            stranger: None,
        }
    }

    fn dir(&self) -> PathBuf {
        self.root.join(self.generation.to_string())
    }

    pub fn configure(&self) -> Config {
        let Settings {
            tick_ms,
            snap_count,
            reconfigures,
            ..
        } = &self.settings;
        let dir = self.dir();
        let mut text = format!(
            "tickTime={tick_ms}\ndataDir={}\nclientPort=2181\nsnapCount={snap_count}\nreconfigEnabled={reconfigures}\n\
             extendedTypesEnabled=true\nznode.container.checkIntervalMs=500\n{}\n",
            dir.display(),
            self.members
        );
        if self.settings.logs_apart {
            text += &format!("dataLogDir={}\n", dir.join("logs").display());
        }
        if self.settings.compresses {
            text += "snapshot.compression.method=snappy\n";
        }
        if self.settings.encrypts {
            let keys = keys::file(self.root.parent().unwrap_or(&self.root));
            text += &format!("ensembleKeyFile={}\n", keys.display());
        }
        let file = self.root.join("zoo.cfg");
        let written = fs::write(dir.join("myid"), self.sid.to_string());
        written.expect("the directory of a run can be written");
        fs::write(&file, text).expect("the directory of a run can be written");
        Config::load(&file).expect("the configuration is right")
    }

    /// Starts the server. The error says why it does not start.
    pub fn start(
        &mut self,
        now: Instant,
        times: (Duration, Duration),
        rng: &mut Rng,
    ) -> Result<(), String> {
        self.disk.arm(Plan::None);
        self.lacks_descriptors = false;
        let config = self.configure();
        let refused = |error: StorageError| error.to_string();
        let digests = config.service.digests;
        let mut dir = open(storage::Layout::from(&config), digests, &self.disk).map_err(refused)?;
        for note in dir.warnings() {
            tracing::warn!("{note}");
        }
        bootstrap::resolve_disk_state(&config, &mut dir).map_err(refused)?;
        let entropy = [rng.next_u64() as u8; SECRET_BYTES];
        let (mut zab, service) = server::runtime::actor_configs(&config, entropy, rng.next_u64());
        zab.variant = self.settings.variant;
        zab.max_counter = self.settings.max_counter;
        let replica = Replica::new(Zab::new(zab), service);
        let storage = Storage {
            incarnation: rng.next_u64().max(1),
            ..dir.storage().clone()
        };
        let journal = self
            .journals
            .as_ref()
            .map(|dir| Journal::create(dir, &replica));
        let journal = journal.transpose().map_err(|error| error.to_string())?;
        let transport = server::runtime::transport(&config, rng.next_u64(), keys::RANDOM)?;
        let (wall, truth) = times;
        let io = Around {
            now,
            wall,
            truth,
            clock: Clock::start(now),
            sent: Vec::new(),
            told: Vec::new(),
            saves: Vec::new(),
            peers: None,
        };
        let throttling = &config.throttling;
        let scheduler = Scheduler::new(throttling.outstanding, throttling.max_concurrent_requests);
        let seed = rng.next_u64();
        let end = dir.take_final_state();
        let mut event_loop = EventLoop::start(replica, journal, storage, transport, seed, io);
        event_loop.set_recovered_state(end);
        self.process = Some(Process {
            life: rng.next_u64(),
            event_loop,
            port: Port::new(scheduler, now),
            log: Log::new(dir),
            queue: VecDeque::new(),
            writing: 0,
            wake: now,
        });
        Ok(())
    }

    /// Ends the process, as kill -9 does. The log writer may be in the middle of its work.
    pub fn kill(&mut self, rng: &mut Rng) {
        let Some(mut process) = self.process.take() else {
            return;
        };
        if rng.below(2) == 0 {
            // As many calls to the operating system happen as the chance says.
            let last = rng.below(12) as usize;
            self.disk.arm(Plan::Last(last, Fault::Fails));
            if rng.below(4) == 0 {
                process.log.write_snapshot();
            }
            // Nobody hears whether it has succeeded.
            let _ = process.log.save(process.queue.drain(..));
        }
        self.stands_still_until = process.event_loop.io.now;
        self.buffered = 0;
    }

    /// Ends the process as SIGTERM does, after its last turn: what is queued becomes durable, unless the disk fails.
    pub fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            let Process { mut log, queue, .. } = process;
            if log.save(queue.into_iter()).is_ok() {
                log.close();
            }
        }
        self.buffered = 0;
    }

    /// Cuts the power: what was not flushed may be lost in part, also in the middle, as where sectors are written in another order.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        self.kill(rng);
        let left = self.root.join((self.generation + 1).to_string());
        let mut choose = |below: usize| rng.below(below as u64) as usize;
        self.disk.power_cut(&mut choose, true, &left);
        fs::create_dir_all(&left).expect("the directory of a run can be written");
        self.use_next(&left);
    }

    /// Puts an empty disk into the machine, which does not run.
    pub fn empty_disk(&mut self) {
        let dir = self.root.join((self.generation + 1).to_string());
        fs::create_dir_all(&dir).expect("the directory of a run can be written");
        self.use_next(&dir);
    }

    /// Copies the data of the machine, which does not run, to a directory that is not there yet.
    pub fn copy_to(&self, dir: &Path) {
        copy(&self.dir(), dir).expect("the directory of a run can be written");
    }

    /// Gives the machine, which does not run, a copy of these data.
    pub fn restore(&mut self, from: &Path) {
        let dir = self.root.join((self.generation + 1).to_string());
        copy(from, &dir).expect("the directory of a run can be written");
        self.use_next(&dir);
    }

    /// Puts the data of the machine, which does not run, aside, as `keepright reset-data` does.
    pub fn adopt(&mut self) {
        let layout = storage::Layout::from(&self.configure());
        let moved = layout.move_aside();
        moved.expect("nobody uses the directory of a server that does not run");
        self.disk = Arc::new(Faults::new(&self.dir(), Plan::None));
        self.stranger = None;
    }

    /// Whether it runs, serves in this epoch, has nothing to write, and has all that is committed.
    pub fn is_level(&self, epoch: Epoch, last: Zxid) -> bool {
        self.process.as_ref().is_some_and(|process| {
            let state = process.event_loop.state();
            let is_idle = process.queue.is_empty();
            let is_there = state.zab().epoch() == Some(epoch) && state.service().applied() == last;
            state.serving() && is_idle && is_there
        })
    }

    fn use_next(&mut self, dir: &Path) {
        let _ = fs::remove_dir_all(self.dir());
        self.generation += 1;
        self.disk = Arc::new(Faults::new(dir, Plan::None));
    }

    /// How many calls to the disk there were since it was last told what goes wrong.
    pub fn disk_calls(&self) -> usize {
        self.disk.calls()
    }

    /// From now on calls to the disk go wrong by a plan.
    pub fn break_disk(&self, plan: Plan) {
        self.disk.arm(plan);
    }
}

/// Copies a directory with all that is in it.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &to)?,
            false => drop(fs::copy(entry.path(), to)?),
        }
    }
    Ok(())
}

impl World {
    /// The log writer of a server has finished what it had begun with.
    pub(super) fn on_flushed(&mut self, sid: u8) {
        let machine = self.machine(sid);
        let Some(process) = &mut machine.process else {
            return;
        };
        match process.write_log() {
            Ok(count) => {
                if process.log.has_pending_snapshot() {
                    self.write_snapshot_later(sid);
                }
                self.turn(sid, |server| server.on_saved(count));
            }
            Err(_) if self.blackout => self.cut_all_power(),
            Err(error) => {
                let error = error.to_string();
                self.note(|| format!("server {sid} ends: {error}"));
                self.kill(sid);
                self.restart_later(sid);
            }
        }
    }

    pub(super) fn on_snapshot_due(&mut self, sid: u8) {
        story::set_moment(self.now - self.began, sid);
        if let Some(process) = &mut self.machine(sid).process {
            process.log.write_snapshot();
        }
    }
}

impl Process {
    /// Queues saves. Says whether the log writer, which was idle, begins to write now.
    pub fn queue(&mut self, saves: Vec<Save<ZooKeeper>>) -> bool {
        self.queue.extend(saves);
        let begins = self.writing == 0 && !self.queue.is_empty();
        if begins {
            self.writing = self.queue.len();
        }
        begins
    }

    /// Makes durable what the log writer has begun with, and says how many saves that are.
    pub fn write_log(&mut self) -> Result<usize, StorageError> {
        let count = std::mem::take(&mut self.writing);
        self.log.save(self.queue.drain(..count))
    }
}
