//! Runs a server on a real machine.
//!
//! This module opens the ports, recovers the data, and passes the server to [`driver`]. It
//! also connects the actor to the client port, the signals and the metrics.
//!
//! Spec: `spec/server/server.md`.

use crate::application::{App, Io, ServerLoop};
use crate::clock::Clock;
use crate::fsync::FsyncMonitor;
use crate::journal::Journal;
use crate::member_files::MemberFiles;
use crate::recovery::{Examined, Recovered, examine};
use crate::runtime::driver::{self, Exit, LoopError, Process, TimedLogEvent};
use crate::runtime::setup::{random, transport, zab_config};
use crate::runtime::{Application, Context};
use crate::shutdown::{DelayedShutdown, View};
use crate::systemd;
use crate::zookeeper::{Action, ports::Ports};
use config::{Config, ConfigFile};
use members::{ClientPorts, PeerAddress, PortKind};
use metrics::ProtocolTracker;
use peer::identity::IdentityError;
use peer::link_layer::LinkLayer;
use peer::network::Network;
use peer::status::Shutdown;
use peer::transport::Datagrams;
use platform_async::{SignalAction, Signals};
use port::audit;
use port::{
    Alarm, AlarmInputs, AlarmLog, ClientPort, ConnectionId, Listener, OutputBuffer, StartupTimes,
    Status, StatusRequest, Threads,
};
use service::Input;
use service::capacity::Resources;
use service::clock::Time;
use service::quorum::QuorumStatus;
use service::replica::State;
use service::sessions::secret::SECRET_BYTES;
use service::{ClientInput, ClientOutput, PeerMsg, Replica, ZooKeeper, reconfig};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};
use storage::{LogWriter, Save, StorageError};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use traces::{Traces, WriteTracer};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{StepOutcome, Zab};

/// The time after which an iteration stops taking client requests.
const REQUEST_TIME_SLICE: Duration = Duration::from_millis(2);
/// The processor time that one iteration of a leader may use with an empty tree.
const ITERATION_CPU_LIMIT: Duration = Duration::from_secs(1);
/// The additional time for each znode, because one transaction can delete all of them.
const CPU_LIMIT_PER_ZNODE: Duration = Duration::from_micros(4);
/// The size up to which one unsaved transaction is far from filling the leader's window.
const SMALL_SAVE_BYTES: usize = 4 << 10;
/// The longest time for which a leader that is stopping waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which the scrubber waits for the event loop.
const TREE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which a server reads its memory limit, which an operator can change.
const MEMORY_INTERVAL: Duration = Duration::from_secs(5);

/// The reason why a server failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory is unusable.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The ensemble version in the data directory rules out this program or configuration.
    #[error(transparent)]
    Version(#[from] crate::version::VersionError),
    /// The UDP sockets for the other servers could not be opened.
    #[error(transparent)]
    PeerSocket(#[from] peer::network::OpenError),
    /// A client port could not be opened.
    #[error(transparent)]
    ClientSocket(#[from] port::BindError),
    /// The key or certificate for the other servers is unusable.
    #[error(transparent)]
    PeerCredentials(#[from] IdentityError),
    /// The key or certificate of the secure client port is unusable.
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
    /// The election port or the quorum port for ZooKeeper servers could not be opened.
    #[error("cannot listen for ZooKeeper servers on {0}: {1}; stop the server that uses this port")]
    ZooKeeperPort(members::Endpoint, std::io::Error),
    /// `zookeeperPeers` is set, but ZooKeeper would not know the ensemble's members.
    #[error(
        "zookeeperPeers is set, but keepright has reconfigured this ensemble, and ZooKeeper would \
         count other quorums; remove the key"
    )]
    Reconfigured,
    /// The journal could not be created in this directory.
    #[error("cannot create a journal in {0}: {1}; specify a writable directory")]
    Journal(PathBuf, std::io::Error),
    /// The data in memory was corrupt. The server has stopped cleanly, and a new process can reload
    /// the data from its files.
    #[error("memory is corrupt: {0}; restart the server, and check the memory of this machine")]
    CorruptMemory(String),
    /// The operating system could not provide a thread, a signal handler or random bytes.
    #[error("operating system error: {0}")]
    System(#[from] std::io::Error),
    /// The event loop failed, usually because of the disk.
    #[error(transparent)]
    Loop(#[from] LoopError),
}

/// Runs a server until SIGTERM or SIGINT stops it cleanly.
///
/// `file` is the source of `config`, which the server rewrites after a reconfiguration. If
/// `journal` names a directory, the server records the actor's inputs there. SIGHUP calls
/// `on_hangup`.
///
/// # Errors
///
/// Returns an error if the data directory, a socket or a key is unusable, or if the disk or the
/// memory fails.
pub fn run(
    mut config: Config,
    file: ConfigFile,
    journal: Option<&Path>,
    on_hangup: impl Fn(),
) -> Result<(), RunError> {
    let examined = examine(&mut config, file)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let traces = Traces::from_environment(config.my_id);
    let journal = journal.map(Path::to_owned);
    let (sender, mut hangups) = mpsc::unbounded_channel();
    let serving = serve(config, examined, journal, sender, traces.clone());
    // This future is polled at every wake-up of the event loop, so a task waits for the signals.
    let result = LocalSet::new().block_on(&runtime, async {
        let task = spawn_local(serving);
        while hangups.recv().await.is_some() {
            on_hangup();
        }
        task.await
    });
    let result = result.unwrap_or_else(|error| resume_unwind(error.into_panic()));
    // A pending DNS lookup must not delay the shutdown.
    runtime.shutdown_background();
    // Export the remaining traces. No client waits for this, because all connections are closed.
    if let Some(traces) = traces {
        traces.end();
    }
    result
}

/// Runs a server that is the whole process: it handles signals and notifies systemd.
async fn serve(
    config: Config,
    examined: Examined,
    journal: Option<PathBuf>,
    hangups: mpsc::UnboundedSender<()>,
    traces: Option<Arc<Traces>>,
) -> Result<(), RunError> {
    // Install the handlers first, so that no signal is lost.
    let mut signals = Signals::listen()?;
    let (sender, events) = mpsc::unbounded_channel();
    let queue = (sender.clone(), events);
    let (restart, mut corruption) = mpsc::unbounded_channel();
    let _ = sender.send(Control::Call(Box::new(|server| {
        server.app.io.restart = Some(restart);
        ControlFlow::Continue(())
    })));
    // The result to return after a stop that was requested.
    let mut outcome = None;
    let mut is_corrupt = false;
    let mut running = start(config, examined, None, journal.as_deref(), traces, queue).await?;
    spawn_local(systemd::notify_periodically(Arc::clone(&running.port)));
    loop {
        tokio::select! {
            ended = running.join() => return ended.and(outcome.unwrap_or(Ok(()))),
            Some(problem) = corruption.recv(), if !is_corrupt => {
                is_corrupt = true;
                outcome.get_or_insert(Err(RunError::CorruptMemory(problem)));
                drop(sender.send(Control::Stop));
            }
            action = signals.next() => match action {
                SignalAction::Stop => {
                    outcome = Some(Ok(()));
                    drop(sender.send(Control::StopSignal));
                }
                SignalAction::Report => drop(sender.send(Control::Report)),
                SignalAction::Reload => drop(hangups.send(())),
            },
        }
    }
}

/// Returns the limit in bytes for a value of `admission.memoryBytes`, in which 0 means no limit.
fn memory_limit(configured: Option<u64>) -> Option<u64> {
    let limit = configured.or_else(platform::memory::limit);
    limit.filter(|bytes| *bytes > 0)
}

/// Requests a restart if a background thread has found that the server's memory is corrupt.
///
/// The actor may delay the restart. The server writes no corrupt snapshot meanwhile, and no peer
/// accepts one.
fn restart_if_corrupt(server: &mut Server, now: Instant) {
    let problem = memory_corruption(server).cloned();
    let Some((problem, restart)) = problem.zip(server.app.io.restart.clone()) else {
        return;
    };
    let found_at = *server.app.io.corrupt_since.get_or_insert_with(|| {
        tracing::error!(problem, "memory is corrupt; the server will restart");
        now
    });
    let me = server.app.replica().config().sid;
    if now - found_at >= server.app.zab().restart_delay(me, server.state().zab()) {
        // The receiver outlives the event loop.
        let _ = restart.send(problem);
    }
}

fn on_stop_signal(server: &mut Server) {
    let limit = server.app.io.port.config().shutdown_wait;
    // ZooKeeper servers send no link heartbeats, so their state is unknown.
    if limit.is_zero()
        || server.app.io.shutdown.is_some()
        || !server.app.zookeeper_servers.is_empty()
        || !shutdown_view(server).can_benefit_from_waiting()
    {
        return start_shutdown(server);
    }
    tracing::info!("shutdown requested; checking whether the quorum needs this server");
    server.app.io.shutdown = Some(DelayedShutdown::new(Instant::now(), limit));
    (server.context.link_layer.transport()).announce_shutdown(Shutdown::Waiting);
}

/// Starts a delayed shutdown if it is due.
fn review_shutdown(server: &mut Server, now: Instant) {
    let Some(mut shutdown) = server.app.io.shutdown.take() else {
        return;
    };
    if shutdown.check(now, &shutdown_view(server)) {
        return start_shutdown(server);
    }
    server.app.io.shutdown = Some(shutdown);
    // The next check needs recent heartbeats, which followers rarely exchange otherwise.
    (server.context.link_layer.transport()).announce_shutdown(Shutdown::Waiting);
}

fn start_shutdown(server: &mut Server) {
    (server.context.link_layer.transport()).announce_shutdown(Shutdown::Started);
    server.app.io.shutdown = None;
    server.app.io.stop_at = Some(Instant::now() + TRANSFER_TIMEOUT);
    server.step(Input::Stopping);
}

fn shutdown_view(server: &Server) -> View {
    let quorum = quorum(server);
    let memberships = std::iter::once(quorum.membership).chain(quorum.next_membership);
    View {
        me: quorum.sid,
        is_serving: server.state().zab().serving(),
        memberships: memberships.collect(),
        peers: server.context.link_layer.transport().availability(),
    }
}

fn memory_corruption(server: &Server) -> Option<&String> {
    let written = server.app.io.log.corruption();
    written.or(server.context.link_layer.corruption())
}

/// Returns the function with which the scrubber's thread gets the tree from the event loop.
fn current_tree(controls: mpsc::UnboundedSender<Control>) -> storage::CurrentTree {
    Box::new(move || {
        let (reply, response) = std::sync::mpsc::channel();
        let call = Control::Call(Box::new(move |server| {
            let _ = reply.send(server.state().service().tree().clone());
            ControlFlow::Continue(())
        }));
        controls.send(call).ok()?;
        // A loop that has ended does not respond, and it waits for the scrubber.
        response.recv_timeout(TREE_TIMEOUT).ok()
    })
}

/// Returns the function with which the AdminServer purges the history.
fn purge_history(controls: mpsc::UnboundedSender<Control>) -> admin::PurgeHistory {
    Box::new(move |through| {
        let (reply, response) = tokio::sync::oneshot::channel();
        let _ = controls.send(Control::Call(Box::new(move |server| {
            let done = Box::new(|result| drop(reply.send(result)));
            server.app.io.log.purge_history(through, done);
            server.update_clock();
            server.step(Input::TakeSnapshot);
            ControlFlow::Continue(())
        })));
        response
    })
}

/// Applies `change` to the resources that the actor knows.
fn update_resources(server: &mut Server, change: impl FnOnce(&mut Resources)) {
    let before = server.state().service().resources();
    let mut resources = before;
    change(&mut resources);
    if resources != before {
        server.update_clock();
        server.step(Input::Resources(resources));
    }
}

/// A server whose event loop runs on the current `LocalSet`.
pub(crate) struct Running {
    port: Arc<ClientPort>,
    loop_task: JoinHandle<Result<(), RunError>>,
    _threads: Threads,
}

impl Running {
    /// Waits until the event loop ends.
    pub(crate) async fn join(&mut self) -> Result<(), RunError> {
        let ended = (&mut self.loop_task).await;
        ended.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    }
}

/// Sockets that were bound before the server started.
pub struct Sockets {
    /// The listener that replaces the plaintext client port. It may have another port number.
    pub client: std::net::TcpListener,
    /// Receives the client port in the server's own line whenever the member list changes. The
    /// server keeps its listener, because a proxy serves that port.
    pub on_client_port: Box<dyn Fn(u16) + Send>,
    /// The socket for the peer address in the server's own line. Without it, the server binds one.
    pub peer: Option<std::net::UdpSocket>,
}

/// Opens the ports, unless `sockets` has them. Then recovers the data and starts the event loop.
pub(crate) async fn start(
    mut config: Config,
    examined: Examined,
    sockets: Option<Sockets>,
    journal: Option<&Path>,
    traces: Option<Arc<Traces>>,
    (queue, events): (
        mpsc::UnboundedSender<Control>,
        mpsc::UnboundedReceiver<Control>,
    ),
) -> Result<Running, RunError> {
    if let Some(bytes) = memory_limit(config.memory_bytes) {
        let limit = &mut config.service.max_queued_event_bytes;
        *limit = usize::try_from(bytes / 4).unwrap_or(usize::MAX).min(*limit);
    }
    let (client_socket, on_client_port, peer_socket) = match sockets {
        Some(it) => (Some(it.client), Some(it.on_client_port), it.peer),
        None => (None, None, None),
    };
    let (status_sender, mut status_requests) = mpsc::unbounded_channel();
    let current_tree = current_tree(queue.clone());
    let purge_history = purge_history(queue.clone());
    let controls = queue.clone();
    let on_space = move |space| {
        let _ = controls.send(Control::Call(Box::new(move |server| {
            update_resources(server, |it| it.disk = Some(space));
            ControlFlow::Continue(())
        })));
    };
    let (log_sender, log_events) = mpsc::unbounded_channel();
    let mut zookeeper = None;
    if let (true, Some(members)) = (config.service.is_migrating, &config.members) {
        if examined.history.has_membership() {
            return Err(RunError::Reconfigured);
        }
        zookeeper = Some(Ports::open(&config, members, queue.clone()).await?);
    }
    spawn_local(async move {
        while let Some(request) = status_requests.recv().await
            && queue.send(Control::Status(request)).is_ok()
        {}
    });
    let moves = examined
        .files
        .as_ref()
        .map(MemberFiles::moves)
        .cloned()
        .unwrap_or_default();
    let stored = reconfig::servers(None, &examined.history, &moves).remove(&config.my_id);
    let mut transport = transport(&config, u64::from_ne_bytes(random()?), random()?)?;
    // Only tests bind the sockets in advance, and they need a fast start more than throughput.
    transport.large_loopback_packets = client_socket.is_none();
    let link_layer = LinkLayer::new(transport);
    let listed = (config.members.as_ref()).and_then(|all| all.servers().get(&config.my_id));
    let own = listed.map(|listed| stored.as_ref().unwrap_or(listed));
    let network = Network::open(&config, own, peer_socket, &link_layer).await?;
    // A journal must record every request before its response is sent, so no read may bypass the
    // actor.
    let has_views = journal.is_none();
    let threads = if has_views {
        config.throttling.threads
    } else {
        0
    };
    let (_threads, dispatcher) = Threads::start(threads)?;
    let port = ClientPort::new(config.clone(), status_sender, traces.clone(), dispatcher)?;
    let admin_tls = admin::Acceptors::load(&config.monitoring)?;
    let client_socket = client_socket.map(Listener::plaintext).transpose()?;
    let listeners = port.bind(client_socket).await?;
    // Nothing above may write to the data directory: a server that holds a port may still use it.
    let Recovered {
        mut storage,
        end,
        files,
        times: start,
        space,
        spawn_log,
    } = examined.recover(&config, Box::new(on_space))?;
    // Zero disables epoch ids.
    if zookeeper.is_some() {
        // ZooKeeper does not identify its epochs, and may have written to this directory since the
        // lineage was recorded.
        (storage.incarnation, storage.lineage) = Default::default();
    } else {
        storage = storage.for_process(u64::from_ne_bytes(random()?));
    }
    log_start(&config, &storage, &listeners);
    let (mut zab, service) = actor_configs(&config, random()?, u64::from_ne_bytes(random()?));
    let resources = Resources {
        memory_bytes: memory_limit(config.memory_bytes),
        disk: space,
    };
    resources.restrict(&mut zab);
    let clock = Clock::since_boot();
    let boot_id = clock.boot_id;
    let replica = Replica::new(
        Zab::new(zab),
        service::Config {
            boot_id,
            moves,
            ..service
        },
    );
    let journal = journal.map(|dir| {
        Journal::create(dir, &replica).map_err(|error| RunError::Journal(dir.to_owned(), error))
    });
    let journal = journal.transpose()?;
    if let Some(journal) = &journal {
        tracing::info!(path = %journal.path().display(), "recording journal");
    }

    let mut log = spawn_log(log_sender)?;
    log.start_scrubber(
        config.scrub_bytes_per_second,
        config.scrub_interval,
        current_tree,
    )?;
    let machine = Machine {
        network,
        zookeeper,
        client_ports: files
            .as_ref()
            .map(MemberFiles::ports)
            .cloned()
            .unwrap_or_default(),
        files,
        port: Arc::clone(&port),
        on_client_port,
        admin_tls: admin_tls.clone(),
        output: OutputBuffer::default(),
        has_views,
        log,
        log_dir: config.data_log_dir.clone(),
        clock,
        flushes: FsyncMonitor::new(config.slow_fsync_threshold),
        progress: ProtocolTracker::new(Instant::now()),
        writes: traces.map(WriteTracer::new),
        start,
        audited: config.audit.then_some(storage.history.last_zxid()),
        counted: storage.history.last_zxid(),
        applied: Zxid::ZERO,
        shutdown: None,
        stop_at: None,
        has_queued_small_save: false,
        alarm_log: AlarmLog::default(),
        memory_read_at: Instant::now(),
        corrupt_since: None,
        restart: None,
    };
    let seed = u64::from_ne_bytes(random()?);
    let mut server = App::start(replica, journal, storage, link_layer, seed, machine);
    server.app.set_recovered_state(end);
    server.step(Input::Resources(resources));
    port.watch_certificates();
    for listener in listeners {
        port.open(listener);
    }
    // This runs in its own task, because resolving the host name may be slow.
    spawn_local(admin::open(
        Arc::clone(&port),
        config.monitoring.clone(),
        admin_tls,
        purge_history,
    ));
    // The loop runs as a task, like the connections. Otherwise Tokio would poll the operating
    // system at every switch from a connection to the loop.
    let loop_task = spawn_local(run_loop(config, server, log_events, events));
    Ok(Running {
        port,
        loop_task,
        _threads,
    })
}

/// The infrequent events.
pub(crate) enum Control {
    Status(StatusRequest),
    Report,
    /// Like [`Self::Stop`], but the first signal may be [delayed](crate::shutdown).
    StopSignal,
    Stop,
    /// Runs a function between two iterations. If it breaks, the loop ends without notifying the
    /// peers.
    Call(Task),
}

/// A function that runs on the event loop.
type Task = Box<dyn FnOnce(&mut Server) -> ControlFlow<()> + Send>;

/// Runs the event loop until the server stops.
async fn run_loop(
    config: Config,
    mut server: Server,
    mut log_events: mpsc::UnboundedReceiver<TimedLogEvent>,
    mut events: mpsc::UnboundedReceiver<Control>,
) -> Result<(), RunError> {
    if config.audit {
        audit::on_server("serverStart");
    }
    if let Exit::Kill = driver::run(&mut server, &mut log_events, &mut events).await? {
        server.app.io.network.close();
        return Ok(());
    }
    tracing::info!("shutting down; flushing queued writes");
    systemd::notify_stopping();
    if config.audit {
        audit::on_server("serverStop");
    }
    server.send_shutdown_notice();
    server.app.io.network.close();
    drop(server);
    Ok(())
}

fn log_start(config: &Config, storage: &zab::Storage<ZooKeeper>, listeners: &[Listener]) {
    let ports: Vec<String> = listeners.iter().map(Listener::to_string).collect();
    tracing::info!(
        id = config.my_id.0,
        ensemble_size = config.members.as_ref().map_or(1, |members| members.servers().len()),
        listeners = ports.join(", "),
        data_dir = %config.data_dir.display(),
        last_zxid = format_args!("{:#x}", storage.history.last_zxid().0),
        epoch = storage.current_epoch.0,
        "starting server"
    );
}

/// Derives the configurations of the protocol and of the service from the server's configuration.
///
/// `entropy` and `incarnation` must be fresh random values at each start.
pub fn actor_configs(
    config: &Config,
    entropy: [u8; SECRET_BYTES],
    incarnation: u64,
) -> (zab::Config, service::Config) {
    let service = service::Config {
        incarnation,
        entropy,
        members: config.members.clone(),
        ..config.service.clone()
    };
    (zab_config(config), service)
}

/// The real implementation of [`Io`].
pub(crate) struct Machine {
    pub(crate) network: Arc<Network>,
    /// The connections to ZooKeeper servers, during a migration.
    pub(crate) zookeeper: Option<Ports>,
    files: Option<MemberFiles>,
    client_ports: ClientPorts,
    port: Arc<ClientPort>,
    /// See [`Sockets::on_client_port`].
    on_client_port: Option<Box<dyn Fn(u16) + Send>>,
    admin_tls: admin::Acceptors,
    output: OutputBuffer,
    /// Whether connections may serve reads from a published view, without the actor.
    has_views: bool,
    log: LogWriter<ZooKeeper>,
    log_dir: PathBuf,
    pub(crate) clock: Clock,
    flushes: FsyncMonitor,
    progress: ProtocolTracker,
    /// Traces writes, if tracing is enabled.
    writes: Option<WriteTracer>,
    start: StartupTimes,
    /// The zxid of the last transaction in the audit log, if that log is enabled.
    audited: Option<Zxid>,
    /// The last transaction that was recovered, or counted in the metrics per namespace.
    counted: Zxid,
    /// The last transaction that was applied in an earlier iteration.
    applied: Zxid,
    shutdown: Option<DelayedShutdown>,
    /// The time at which a stopping server no longer waits for its successor.
    stop_at: Option<Instant>,
    /// Whether the last iteration has queued a save with a single small transaction.
    has_queued_small_save: bool,
    alarm_log: AlarmLog,
    memory_read_at: Instant,
    /// The time at which the event loop learned that the memory is corrupt.
    corrupt_since: Option<Instant>,
    /// Requests a restart for the given reason. An embedded server cannot restart.
    restart: Option<mpsc::UnboundedSender<String>>,
}

pub(crate) type Server = ServerLoop<Machine>;

impl Io for Machine {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn read_clocks(&mut self) -> Time {
        self.clock.read(Instant::now(), self.time_of_day())
    }

    fn time_of_day(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.network.send(datagrams);
    }

    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput) {
        self.port.hold(&mut self.output, client, output);
    }

    fn set_lease(&mut self, client: ConnectionId, until: Option<Instant>) {
        self.port.set_lease(client, until);
    }

    fn save(&mut self, saves: Vec<Save<ZooKeeper>>) {
        let now = Instant::now();
        saves.iter().for_each(|_| self.flushes.on_save(now));
        self.has_queued_small_save = matches!(&saves[..], [Save::Append(entries)]
            if matches!(&entries[..], [entry] if entry.txn.body.weight() <= SMALL_SAVE_BYTES));
        self.log.save_all(saves);
    }

    fn act_on_zookeeper(&mut self, action: Action) {
        if let Some(ports) = &mut self.zookeeper {
            ports.act(action);
        }
    }

    fn on_step_outcome(&mut self, outcome: StepOutcome) {
        self.progress.on_step_outcome(outcome);
    }

    fn on_peer_message_sent(&mut self, to: ServerId, message: &PeerMsg) {
        self.progress.on_send(to, message);
    }

    fn on_iteration_end(&mut self, replica: &Replica, state: &State) {
        if let Some(files) = &mut self.files {
            files.on_iteration(state);
        }
        // Until a server is synchronized, its disk may have another history than its memory.
        if state.zab().serving() {
            self.log.set_committed(state.zab().committed());
        }
        let applied = state.service().applied();
        if std::mem::replace(&mut self.applied, applied) != applied {
            let entries = metrics::between(&state.zab().storage().history, self.counted, applied);
            self.port
                .on_applied(state.service().tree(), &mut entries.map(|it| &it.txn.body));
            self.counted = self.counted.max(applied);
        }
        let has_views = self.has_views;
        let view = || has_views.then(|| state.view(replica.config()))?;
        self.port.end_iteration(&mut self.output, view);
        let now = Instant::now();
        let time = self.time_of_day();
        let advance = self.progress.on_iteration(now, time, replica, state);
        if let Some(writes) = &mut self.writes {
            writes.on_iteration(&state.zab().storage().history, advance);
        }
        if let Some(audited) = self.audited {
            audit::on_applied(&state.zab().storage().history, audited, applied);
            self.audited = Some(applied.max(audited));
        }
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        self.network.watch(servers);
        if let Some(ports) = &mut self.zookeeper {
            ports.set_members(servers);
        }
        let Some(own) = servers.get(&me) else { return };
        if own.secure_client.is_some() && self.port.config().security.tls.is_none() {
            tracing::error!(
                hint = "set secureClientPort and the ssl keys, and restart this server",
                "cannot open the TLS port in the member list: TLS is not configured"
            );
        }
        let ports = &mut self.client_ports;
        ports.follow(own);
        let proxy = |kind| {
            self.on_client_port
                .as_ref()
                .filter(|_| kind == PortKind::Plain)
        };
        // Closing comes first, because the other port may take the same number.
        for kind in PortKind::ALL.into_iter().filter(|it| ports.was_closed(*it)) {
            if proxy(kind).is_none() {
                self.port.close(kind);
            }
        }
        for kind in PortKind::ALL {
            if let Some(address) = kind.in_line(own).and(ports.get(kind)) {
                match proxy(kind) {
                    Some(notify) => notify(address.port),
                    None => self.port.move_to(kind, address.clone()),
                }
            }
        }
    }
}

impl Process for App<Machine> {
    type Control = Control;

    fn network(&self) -> &Arc<Network> {
        &self.io.network
    }

    fn has_requests(&self) -> bool {
        self.io.port.has_requests()
    }

    fn wait_for_requests(&mut self) -> impl Future<Output = ()> {
        self.io.port.requests()
    }

    /// Passes client requests to the actor until none is left or the time slice ends.
    fn on_requests(&mut self, context: &mut Context<Self>) {
        self.update_clock(context);
        let port = Arc::clone(&self.io.port);
        let sessions = port.take_renewals();
        if !sessions.is_empty() {
            self.step(Input::Renew(sessions), context);
        }
        let start = Instant::now();
        let mut before = start;
        let mut last = None;
        while before - start < REQUEST_TIME_SLICE
            && let Some((connection, inputs)) =
                port.next_request(last.take(), |input| response_size(self.state(), input))
        {
            // A server that does not serve may have transactions that it has not applied yet.
            let service = self.state().service();
            if let [ClientInput::Connect { request, .. }] = &inputs[..]
                && (service.is_serving() || service.is_read_only())
                && service.is_behind(request)
            {
                port.on_client_ahead(connection, request.last_zxid_seen, service.applied());
            }
            let id = usize::from(Id::from(connection)) as u64;
            self.step(Input::from_client(id, inputs), context);
            let now = Instant::now();
            last = Some((connection, now - before));
            before = now;
        }
        if let Some((connection, elapsed)) = last {
            port.on_served(connection, elapsed);
        }
    }

    fn on_control(server: &mut Server, control: Control) -> ControlFlow<Exit> {
        match control {
            // The requester may have disconnected.
            Control::Status(reply) => drop(reply.send(status(server))),
            Control::Report => tracing::info!(
                "status report for SIGQUIT:\n{}",
                server.app.io.port.report(&status(server))
            ),
            Control::Stop | Control::StopSignal if server.app.io.stop_at.is_some() => {
                return ControlFlow::Break(Exit::Stop);
            }
            Control::Stop => start_shutdown(server),
            Control::StopSignal => on_stop_signal(server),
            Control::Call(function) => return function(server).map_break(|()| Exit::Kill),
        }
        ControlFlow::Continue(())
    }

    /// Warns about a slow disk, which is the most common cause of a slow ensemble.
    fn on_flush(&mut self, at: Instant, count: usize) {
        if let Some(elapsed) = self.io.flushes.on_saved(at, count) {
            tracing::warn!(
                duration_ms = elapsed.as_millis() as u64,
                threshold_ms = self.io.flushes.threshold.as_millis() as u64,
                dir = %self.io.log_dir.display(),
                "slow fsync of transaction log"
            );
        }
    }

    /// A leader that has just sent its only unsaved proposal needs an acknowledgement in any case.
    fn may_delay_saved(&mut self) -> bool {
        if !std::mem::take(&mut self.io.has_queued_small_save) {
            return false;
        }
        let zab = self.zab();
        let state = self.zab_state();
        let alone = ServerSet::of(self.replica().config().sid);
        state.is_leading()
            && state.pending_saves() == 1
            && !zab.is_quorum(zab.voter_config(state), &alone)
    }

    fn on_housekeeping(server: &mut Server) {
        let now = Instant::now();
        restart_if_corrupt(server, now);
        review_shutdown(server, now);
        let alarms = alarms(server, &quorum(server));
        let io = &mut server.app.io;
        io.alarm_log.update(now, &alarms);
        if now - io.memory_read_at >= MEMORY_INTERVAL {
            io.memory_read_at = now;
            // A process without a free file descriptor cannot read the limit, and keeps the last one.
            if let Some(bytes) = memory_limit(io.port.config().memory_bytes) {
                update_resources(server, |it| it.memory_bytes = Some(bytes));
            }
        }
    }

    /// Limits only a leader. A learner delays no other server, and may be installing a snapshot.
    fn cpu_limit(&self) -> Option<Duration> {
        let service = self.state().service();
        let znodes = u32::try_from(service.tree().znode_count()).unwrap_or(u32::MAX);
        let leads = service.proposed().is_some() && self.servers().len() > 1;
        leads.then(|| ITERATION_CPU_LIMIT + CPU_LIMIT_PER_ZNODE * znodes)
    }

    fn should_stop(&self) -> bool {
        let is_due = |at| at <= Instant::now() || !self.awaits_successor();
        self.io.stop_at.is_some_and(is_due)
    }
}

fn response_size(state: &State, input: &ClientInput) -> usize {
    match input {
        ClientInput::Request { request, .. } => state.service().response_size(request),
        ClientInput::Connect { .. } | ClientInput::Auth { .. } | ClientInput::Disconnected => 0,
    }
}

fn quorum(server: &Server) -> QuorumStatus {
    let mut quorum = server.app.replica().quorum(server.state());
    quorum.zookeeper_tree = server.app.zookeeper_tree();
    quorum
}

/// Returns the first expiry in each store for peers, clients and HTTPS.
fn expiries(server: &Server) -> Vec<tls::Expiry> {
    let io = &server.app.io;
    let mut all = io.port.expiries();
    all.extend(io.admin_tls.iter().flat_map(|tls| tls.expiries()));
    all.extend_from_slice(&server.context.link_layer.transport().identity.expiries);
    all
}

fn alarms(server: &Server, quorum: &QuorumStatus) -> Vec<Alarm> {
    let io = &server.app.io;
    let inputs = AlarmInputs {
        quorum,
        tree: server.state().service().tree(),
        corrupt_file: io.log.scrub_report().and_then(|it| it.corruption),
        is_memory_corrupt: memory_corruption(server).is_some(),
        snapshot_error: io.log.last_snapshot_error(),
        expiries: expiries(server),
        now: io.time_of_day(),
    };
    inputs.alarms(io.port.config())
}

/// Collects the server's status for four-letter commands, metrics and the AdminServer.
fn status(server: &Server) -> Status {
    let replica = server.app.replica();
    let state = server.state();
    let quorum = quorum(server);
    let alarms = alarms(server, &quorum);
    let valid_until = expiries(server).iter().map(|it| it.at).min();
    let transport = server.context.link_layer.transport();
    Status {
        flushes: server.app.io.flushes.times.clone(),
        slow_flushes: server.app.io.flushes.slow,
        snapshot_errors: server.app.io.log.snapshot_errors(),
        history: server.app.io.log.history_start(),
        scrub: server.app.io.log.scrub_report(),
        start: server.app.io.start,
        alarms,
        valid_until,
        snapshots: server.app.io.log.snapshot_times(),
        protocol: server.app.io.progress.metrics().clone(),
        unsaved: server.app.io.flushes.pending(),
        stats: replica.stats(state),
        quorum,
        epoch: state.zab().epoch().unwrap_or(Epoch(0)),
        datagrams: transport.counters,
        peers: transport.status(),
        servers: server.app.servers().clone(),
        tree: state.service().tree().clone(),
        digests: state.service().digests().clone(),
        watches: state.service().watches().clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_reaches_protocol_service_and_storage() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = "clientPort=2181\ntickTime=1000\ninitLimit=7\nsyncLimit=3\nsnapCount=1000\nautopurge.snapRetainCount=4\n";
        let dirs = format!(
            "dataDir={0}/data\ndataLogDir={0}/logs\n",
            config::escape_path(dir.path())
        );
        std::fs::write(&file, format!("{text}{dirs}")).unwrap();
        let config = Config::load(&file).unwrap();
        let (zab, service) = actor_configs(&config, [0; SECRET_BYTES], 1);
        let timeouts = [zab.peer_timeout, zab.establish_timeout, zab.heartbeat];
        assert_eq!(timeouts.map(|time| time.as_millis()), [3000, 7000, 100]);
        let sessions = (
            service.min_session_timeout_ms,
            service.max_session_timeout_ms,
        );
        assert_eq!((sessions, service.snap_count), ((2000, 20_000), 1000));
        let layout = storage::Layout::from(&config);
        assert_eq!(layout.retain, 4);
        let dirs = [layout.data_dir, layout.log_dir];
        assert_eq!(dirs, ["data", "logs"].map(|name| dir.path().join(name)));
    }

    #[test]
    fn configured_memory_limit_applies_and_zero_disables_it() {
        assert_eq!([Some(0), Some(7)].map(memory_limit), [None, Some(7)]);
    }
}
