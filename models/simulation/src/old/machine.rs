//! A simulated machine, which runs the production event loop on a simulated clock, network and
//! disk.
//!
//! The server starts as a real one does: it reads a `zoo.cfg` and recovers from real files.
//!
//! Spec: `spec/verification/simulation.md`.

use super::foreign::Foreign;
use super::port::Port;
use super::routes::PORT;
use super::sockets::Sockets;
use super::{Event, Options, World, keys, run_log};
use keepright_properties::Mutant;
use keepright_properties::refinement::{Monitor, Unrefined};
use keepright_server::clock::Clock;
use keepright_server::config;
use keepright_server::config::Config;
use keepright_server::journal::Journal;
use keepright_server::peer::link_layer::LinkLayer;
use keepright_server::peer::transport::Datagrams;
use keepright_server::port::ConnectionId;
use keepright_server::port::scheduler::Scheduler;
use keepright_server::runtime::{EventLoop, Io};
use keepright_server::runtime::{bootstrap, setup};
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::sessions::secret::SECRET_BYTES;
use keepright_service::{ClientOutput, Input, PeerMsg, Replica, ZooKeeper};
use keepright_storage::testing::{Fault, Faults, Log, Plan, open};
use keepright_storage::{Save, StorageError};
use keepright_types::rng::Rng;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::PeerAddress;
use keepright_zab::{Difference, Message, StepOutcome};
use stateright::actor::Out;
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval at which the fsync of a hung disk or a paused server checks whether the fault has
/// ended.
const HUNG_DISK_RETRY: Duration = Duration::from_millis(20);

/// Returns the address in the `server.N` line of a server.
pub fn address(sid: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, sid)), PORT)
}

/// Returns the `server.N` line of a server.
pub fn line(sid: u8, observer: bool) -> String {
    let role = if observer { "observer" } else { "participant" };
    format!("server.{sid}={}:3888:{role};2181", address(sid))
}

/// The settings that all servers of a run share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The initial number of servers.
    pub servers: u8,
    /// The number of observers among them. They have the highest ids.
    pub observers: u8,
    /// The value of `tickTime`.
    pub tick_ms: u64,
    /// The number of transactions between snapshots.
    pub snap_count: u64,
    /// Whether reconfiguration is enabled.
    pub reconfigures: bool,
    /// Whether the servers authenticate each other with an ensemble key.
    pub has_key: bool,
    /// Whether the servers reach each other through address translation.
    pub behind_nat: bool,
    /// The one-way latency between servers in milliseconds, in addition to that of the network.
    pub distance_ms: u64,
    /// The value of `peerFailureTimeoutMs`, if it is set.
    pub failure_timeout_ms: Option<u64>,
    /// Whether `dataLogDir` is separate from `dataDir`.
    pub logs_apart: bool,
    /// Whether snapshots are compressed.
    pub compresses: bool,
    /// The highest zxid counter in an epoch.
    pub max_counter: u32,
    /// Overrides the number of transactions that a server retains before its snapshot.
    pub retain: Option<usize>,
    /// Overrides the limits in bytes on the log for learners and on a learner's unsaved data.
    pub memory_limit: Option<usize>,
    /// The value of `db.autocreate`. If it is false, `bootstrapWait` is `forever`, and the initial
    /// servers get an `initialize` file.
    pub autocreates: bool,
    /// The bug to inject into the protocol, if any.
    pub variant: Mutant,
    /// Whether each step is checked against the abstract specification. The measurements of CPU
    /// cost disable this.
    pub checks_refinement: bool,
}

impl Settings {
    /// Three voters with no optional features.
    pub const PLAIN: Self = Self {
        servers: 3,
        observers: 0,
        tick_ms: 200,
        snap_count: 100_000,
        reconfigures: false,
        has_key: false,
        behind_nat: false,
        distance_ms: 0,
        failure_timeout_ms: None,
        logs_apart: false,
        compresses: false,
        max_counter: u32::MAX,
        retain: None,
        memory_limit: None,
        autocreates: true,
        variant: Mutant::Unmodified,
        checks_refinement: true,
    };

    /// Chooses random settings, except for those that `options` fixes.
    pub fn draw(rng: &mut Rng, options: &Options) -> Self {
        let servers = [3, 3, 3, 5][rng.below(4) as usize];
        let drawn = Self {
            servers,
            observers: u8::from(servers > 3 && rng.below(2) == 0),
            tick_ms: [200, 500, 2000][rng.below(3) as usize],
            snap_count: [50, 500, 100_000][rng.below(3) as usize],
            reconfigures: rng.below(3) == 0,
            has_key: rng.below(3) == 0,
            max_counter: [u32::MAX, u32::MAX, 1000, 50][rng.below(4) as usize],
            logs_apart: rng.below(3) == 0,
            compresses: false,
            retain: None,
            memory_limit: None,
            variant: options.variant,
            ..Self::PLAIN
        };
        Self {
            max_counter: options.max_counter.unwrap_or(drawn.max_counter),
            logs_apart: options.logs_apart.unwrap_or(drawn.logs_apart),
            ..drawn
        }
    }

    /// Chooses the settings of a run with random faults. Unlike [`Self::draw`], it includes small
    /// limits, and ensembles that grow from one or two servers.
    pub fn draw_for_faults(rng: &mut Rng, options: &Options) -> Self {
        let mut settings = Self::draw(rng, options);
        if rng.below(4) == 0 {
            settings.servers = [1, 1, 2][rng.below(3) as usize];
            (settings.observers, settings.reconfigures) = (0, true);
        }
        settings.retain = (settings.snap_count == 50 || rng.below(4) == 0).then_some(10);
        settings.memory_limit = Some([32 << 10, 1 << 20][rng.below(2) as usize]);
        settings.autocreates = rng.below(3) > 0;
        settings.behind_nat = rng.below(3) == 0;
        settings
    }

    /// Returns whether a single server is an ensemble (`standaloneEnabled=false`).
    pub fn allows_one_voter(&self) -> bool {
        self.servers == 1 && self.reconfigures
    }

    /// Returns the `server.N` lines of the initial membership.
    pub fn initial_members(&self) -> String {
        let observes = |sid| sid > self.servers - self.observers;
        let lines = (1..=self.servers).map(|sid| line(sid, observes(sid)));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// The simulated I/O of a process. It collects the outputs of each event loop iteration.
pub struct Around {
    pub now: Instant,
    /// The machine's wall-clock time since the Unix epoch, including skew.
    pub wall: Duration,
    /// The wall-clock time without skew. It orders the journals of several servers.
    pub true_time: Duration,
    /// The value of `wall` when the server last read its clocks.
    pub last_reading: Duration,
    clock: Clock,
    pub sockets: Sockets,
    pub outputs: Vec<(ConnectionId, ClientOutput)>,
    pub saves: Vec<Save<ZooKeeper>>,
    /// The snapshots that the actor has sent, each as its recipient and zxid.
    pub sent_snapshots: Vec<(ServerId, Zxid)>,
    /// The first step that the abstract specification does not allow.
    pub unrefined: Unrefined,
    monitor: Option<Monitor<ZooKeeper>>,
}

impl Io for Around {
    fn now(&self) -> Instant {
        self.now
    }

    fn read_clocks(&mut self) -> Time {
        self.last_reading = self.wall;
        self.clock.read(self.now, self.wall)
    }

    fn time_of_day(&self) -> Duration {
        self.true_time
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.sockets.send(&datagrams);
    }

    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) {
        let Some(monitor) = &mut self.monitor else {
            return input.run(replica, state, out);
        };
        let received = input.protocol_message();
        input.run(replica, state, out);
        let after = state.as_ref().expect("the server has started").zab();
        let received = received.as_ref().map(|(from, message)| (*from, message));
        let (saves, sent) = Replica::protocol_outputs(out);
        let verdict = monitor.check(replica.zab(), received, after, &saves, &sent);
        self.unrefined.add(&verdict.into());
    }

    fn on_step_outcome(&mut self, reaction: StepOutcome) {
        if let StepOutcome::Ignored(why) = reaction {
            run_log::on_ignored(why);
        }
    }

    fn on_peer_message_sent(&mut self, to: ServerId, message: &PeerMsg) {
        if let PeerMsg::Zab(Message::Sync(sync)) = message
            && let Difference::Snap { snapshot, .. } = &sync.step
        {
            self.sent_snapshots.push((to, snapshot.zxid));
        }
    }

    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput) {
        self.outputs.push((client, output));
    }

    fn save(&mut self, saves: Vec<Save<ZooKeeper>>) {
        self.saves.extend(saves);
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        let others = servers.keys().copied().filter(|id| *id != me);
        self.sockets.set_peers(others);
    }
}

/// A running server process.
pub struct Process {
    /// A random id that identifies this process among all restarts.
    pub process_id: u64,
    pub event_loop: EventLoop<Around>,
    pub port: Port,
    pub(super) log: Log,
    /// The saves that are not durable yet, oldest first.
    queue: VecDeque<Save<ZooKeeper>>,
    /// The number of queued saves that the log writer is writing.
    writing: usize,
    /// The time of the next timer.
    pub wake: Instant,
    /// The time at which the event loop processes the datagrams that have arrived, if any have.
    pub receives_at: Option<Instant>,
}

/// A machine, which may be running a server process.
pub struct Machine {
    pub sid: u8,
    settings: Settings,
    /// The `server.N` lines in its `zoo.cfg`.
    pub members: String,
    root: PathBuf,
    /// The number of the current data directory. A power loss or a restore creates a new one.
    generation: u32,
    pub disk: Arc<Faults>,
    pub process: Option<Process>,
    /// The monitor of the process that has ended, unless its data has been replaced since.
    last_monitor: Option<Monitor<ZooKeeper>>,
    /// The machine is paused until this time.
    pub paused_until: Instant,
    /// Whether the process can neither open files nor accept clients.
    pub lacks_descriptors: bool,
    /// The bytes of the datagrams that arrived during a pause.
    pub buffered: usize,
    /// The error of its wall clock.
    pub skew_ms: i64,
    /// The duration of an fsync.
    pub flush: Duration,
    /// No fsync returns before this time.
    pub disk_hangs_until: Instant,
    /// The time at which the latest slow fsync returns.
    pub slow_flush_ends: Instant,
    /// Whether its disk holds the ensemble's data. Only random runs keep this up to date.
    pub has_data: bool,
    /// Whether the simulator has corrupted files that recovery may not need.
    pub was_corrupt: bool,
    journals: Option<PathBuf>,
    /// Whether the operator has shut it down permanently.
    pub is_retired: bool,
    /// Set if its disk holds the data of another ensemble.
    pub foreign_data: Option<Foreign>,
}

impl Machine {
    /// Creates a machine with an empty data directory under `root`.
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
        fs::create_dir_all(&dir).expect("the run directory is writable");
        if !settings.autocreates && sid <= settings.servers {
            fs::write(dir.join("initialize"), "").expect("the run directory is writable");
        }
        Self {
            sid,
            settings: settings.clone(),
            members,
            root,
            generation: 0,
            disk: Arc::new(Faults::new(&dir, Plan::None)),
            process: None,
            last_monitor: None,
            paused_until: now,
            lacks_descriptors: false,
            buffered: 0,
            skew_ms: 0,
            flush: super::FLUSH,
            disk_hangs_until: now,
            slow_flush_ends: now,
            has_data: false,
            was_corrupt: false,
            journals: journals.map(|dir| dir.join(format!("server{sid}"))),
            is_retired: false,
            foreign_data: None,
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
            config::escape_path(&dir),
            self.members
        );
        // Retention depends on the real clock and the real disk.
        text += "history.retentionHours=0\n";
        if self.settings.logs_apart {
            text += &format!("dataLogDir={}\n", config::escape_path(&dir.join("logs")));
        }
        if !self.settings.autocreates {
            text += "db.autocreate=false\nbootstrapWait=forever\n";
        }
        if self.settings.allows_one_voter() {
            text += "standaloneEnabled=false\n";
        }
        if let Some(timeout_ms) = self.settings.failure_timeout_ms {
            text += &format!("peerFailureTimeoutMs={timeout_ms}\n");
        }
        if self.settings.compresses {
            text += "snapshot.compression.method=snappy\n";
        }
        if self.settings.has_key {
            let keys = keys::file(self.root.parent().unwrap_or(&self.root));
            text += &format!("ensembleKeyFile={}\n", config::escape_path(&keys));
        }
        let file = self.root.join("zoo.cfg");
        let written = fs::write(dir.join("myid"), self.sid.to_string());
        written.expect("the run directory is writable");
        fs::write(&file, text).expect("the run directory is writable");
        Config::load(&file).expect("the configuration is valid")
    }

    /// Starts the server, or returns the reason why it refuses to start. `times` is the wall-clock
    /// time with and without skew.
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
        let mut dir = open(
            keepright_storage::Layout::from(&config),
            digests,
            &self.disk,
            keepright_server::on_corruption(&config),
        )
        .map_err(refused)?;
        for note in dir.warnings() {
            tracing::warn!("{note}");
        }
        bootstrap::resolve_disk_state(&config, &mut dir).map_err(refused)?;
        let entropy = [rng.next_u64() as u8; SECRET_BYTES];
        let resources = Default::default();
        let (mut zab, service) = setup::actor_configs(&config, resources, entropy, rng.next_u64());
        zab.max_counter = self.settings.max_counter;
        zab.retain = self.settings.retain.unwrap_or(zab.retain);
        if let (Some(limit), Some(flow)) = (self.settings.memory_limit, &mut zab.flow_control) {
            (zab.learner_log_bytes, flow.unsaved_bytes) = (limit, limit);
        }
        let replica = Replica::new(self.settings.variant.actor(zab), service);
        let storage = setup::initial_storage(&config, dir.storage().clone(), rng.next_u64());
        let journal = self
            .journals
            .as_ref()
            .map(|dir| Journal::create(dir, &replica));
        let journal = journal.transpose().map_err(|error| error.to_string())?;
        let quic_seed = std::array::from_fn(|_| rng.next_u64() as u8);
        let transport = setup::transport(&config, rng.next_u64(), quic_seed)
            .map_err(|error| error.to_string())?;
        let (wall, true_time) = times;
        let recovered = self
            .last_monitor
            .take()
            .map(|it| it.check_recovery(&storage));
        let monitor = || Monitor::new(ServerId(u64::from(self.sid)), storage.clone());
        let io = Around {
            now,
            wall,
            true_time,
            last_reading: Duration::ZERO,
            clock: Clock::start(now),
            sockets: Sockets::new(rng.next_u64() as u16),
            outputs: Vec::new(),
            saves: Vec::new(),
            sent_snapshots: Vec::new(),
            unrefined: recovered.map(Unrefined::from).unwrap_or_default(),
            monitor: self.settings.checks_refinement.then(monitor),
        };
        let throttling = &config.throttling;
        let scheduler = Scheduler::new(throttling.outstanding, throttling.max_concurrent_requests);
        let seed = rng.next_u64();
        let end = dir.take_final_state();
        let mut link_layer = LinkLayer::new(transport);
        // An encoding runs on this thread, so it must not wait for the stream.
        link_layer.max_encoded_chunks = 1 << 20;
        let mut event_loop = EventLoop::start(replica, journal, storage, link_layer, seed, io);
        event_loop.set_recovered_state(end);
        self.process = Some(Process {
            process_id: rng.next_u64(),
            event_loop,
            port: Port::new(scheduler, now),
            log: Log::new(dir),
            queue: VecDeque::new(),
            writing: 0,
            wake: now,
            receives_at: None,
        });
        Ok(())
    }

    /// Ends the process as SIGKILL does, possibly in the middle of a log write.
    pub fn kill(&mut self, rng: &mut Rng) {
        let Some(mut process) = self.process.take() else {
            return;
        };
        if rng.below(2) == 0 {
            // Let a random number of disk operations complete before the process dies.
            let last = rng.below(12) as usize;
            self.disk.arm(Plan::Last(last, Fault::Fails));
            if rng.below(4) == 0 {
                process.log.write_snapshot();
            }
            // The process is dead, so the result is irrelevant.
            let _ = process.log.save(process.queue.drain(..));
        }
        self.last_monitor = process.event_loop.io.monitor;
        self.paused_until = process.event_loop.io.now;
        self.buffered = 0;
    }

    /// Ends the process as SIGTERM does: queued saves become durable, unless the disk fails.
    pub fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            let Process { mut log, queue, .. } = process;
            self.last_monitor = process.event_loop.io.monitor;
            if log.save(queue.into_iter()).is_ok() {
                log.close();
            }
        }
        self.buffered = 0;
    }

    /// Cuts the power. Any sector that was not flushed may be lost, even if later sectors survive.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        self.kill(rng);
        let left = self.root.join((self.generation + 1).to_string());
        let mut choose = |below: usize| rng.below(below as u64) as usize;
        self.disk.power_cut(&mut choose, true, &left);
        fs::create_dir_all(&left).expect("the run directory is writable");
        self.use_next(&left);
    }

    /// Replaces the disk of a stopped machine with an empty one.
    pub fn empty_disk(&mut self) {
        let dir = self.root.join((self.generation + 1).to_string());
        fs::create_dir_all(&dir).expect("the run directory is writable");
        self.use_next(&dir);
        (self.has_data, self.last_monitor) = (false, None);
    }

    /// Treats the current content of the directory as durable, after a tool has changed it.
    pub fn remount(&mut self) {
        self.disk = Arc::new(Faults::new(&self.dir(), Plan::None));
        self.last_monitor = None;
    }

    /// Copies the data of a stopped machine to a new directory.
    pub fn copy_to(&self, dir: &Path) {
        copy(&self.dir(), dir).expect("the run directory is writable");
    }

    /// Replaces the data of a stopped machine with a copy of `from`.
    pub fn restore(&mut self, from: &Path) {
        let dir = self.root.join((self.generation + 1).to_string());
        copy(from, &dir).expect("the run directory is writable");
        self.use_next(&dir);
        (self.has_data, self.last_monitor) = (false, None);
    }

    /// Moves the data of a stopped machine away, as `keepright reset-data` does.
    pub fn adopt(&mut self) {
        let layout = keepright_storage::Layout::from(&self.configure());
        let moved = layout.move_aside();
        moved.expect("the directory of a stopped server is not locked");
        self.remount();
        (self.foreign_data, self.has_data) = (None, false);
    }

    /// Returns whether the server serves in `epoch`, has applied `last`, and has no pending saves.
    pub fn is_caught_up(&self, epoch: Epoch, last: Zxid) -> bool {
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

    /// Returns the number of disk operations since the last fault plan was set.
    pub fn disk_calls(&self) -> usize {
        self.disk.calls()
    }

    /// Sets the fault plan of the disk.
    pub fn break_disk(&self, plan: Plan) {
        self.disk.arm(plan);
    }
}

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

impl World {
    /// Completes the log write that a server has in progress.
    pub(super) fn on_flushed(&mut self, sid: u8) {
        run_log::set_moment(self.now - self.began, sid);
        let now = self.now;
        let machine = self.machine(sid);
        let Some(process) = &mut machine.process else {
            return;
        };
        if now < machine.disk_hangs_until.max(machine.paused_until) {
            let process_id = process.process_id;
            return self.schedule(HUNG_DISK_RETRY, Event::Flushed { sid, process_id });
        }
        match process.write_log() {
            Ok(count) => {
                if process.log.has_pending_snapshot() {
                    self.write_snapshot_later(sid);
                }
                self.iterate(sid, |server| server.on_saved(count));
            }
            Err(_) if self.power_fails_with_disk => self.cut_all_power(),
            Err(error) => {
                let error = error.to_string();
                self.note(|| format!("server {sid} exits: {error}"));
                self.kill(sid);
                self.restart_later(sid);
            }
        }
    }

    pub(super) fn on_snapshot_due(&mut self, sid: u8) {
        run_log::set_moment(self.now - self.began, sid);
        if let Some(process) = &mut self.machine(sid).process {
            process.log.write_snapshot();
        }
    }
}

impl Process {
    /// Queues saves. Returns whether the idle log writer starts a new write.
    pub fn queue(&mut self, saves: Vec<Save<ZooKeeper>>) -> bool {
        self.queue.extend(saves);
        let begins = self.writing == 0 && !self.queue.is_empty();
        if begins {
            self.writing = self.queue.len();
        }
        begins
    }

    /// Makes the write in progress durable, and returns the number of saves in it.
    pub fn write_log(&mut self) -> Result<usize, StorageError> {
        let count = std::mem::take(&mut self.writing);
        self.log.save(self.queue.drain(..count))
    }
}
