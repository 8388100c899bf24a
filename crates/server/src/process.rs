//! Starts a server on a real machine.
//!
//! This module opens the ports, recovers the data, starts the event loop, and passes signals to it.
//! The [event loop](crate::runtime::event_loop) decides when and why the server ends.
//!
//! Spec: `spec/server/server.md`.

use crate::admin::monitoring::alarms::AlarmLog;
use crate::admin::{self, Admin};
use crate::clock::Clock;
use crate::config::{Config, ConfigFile};
use crate::error::RunError;
use crate::fsync::FsyncMonitor;
use crate::journal::Journal;
use crate::member_files::MemberFiles;
use crate::metrics::ProtocolTracker;
use crate::peer::link_layer::LinkLayer;
use crate::peer::network::Network;
use crate::platform::{SignalAction, Signals};
use crate::port::auth::{audit, owner};
use crate::port::limits::descriptors;
use crate::port::{ClientPort, Clients, Listener, Threads};
use crate::recovery::{Examined, examine};
use crate::runtime::control::{Control, Controls};
use crate::runtime::driver::{self, TimedLogEvent};
use crate::runtime::machine::{Machine, Server, memory_limit};
use crate::runtime::memory::MemoryMonitor;
use crate::runtime::setup::{self, random};
use crate::runtime::{Event, EventLoop, Exit};
use crate::systemd;
use crate::traces::{Traces, WriteTracer};
use keepright_service::{Input, Replica, TreePayload};
use keepright_types::Zxid;
use keepright_zab::Zab;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

/// The time for which the scrubber waits for the event loop.
const TREE_TIMEOUT: Duration = Duration::from_secs(1);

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
    let max_wait = config.shutdown_wait;
    let mut running = start(config, examined, None, journal.as_deref(), traces, queue).await?;
    spawn_local(systemd::notify_periodically(Arc::clone(&running.admin)));
    loop {
        tokio::select! {
            ended = running.join() => return ended,
            action = signals.next() => match action {
                SignalAction::Stop => drop(sender.send(Control::Event(Event::Stop { max_wait }))),
                SignalAction::Report => drop(sender.send(Control::LogStatus)),
                SignalAction::Reload => drop(hangups.send(())),
            },
        }
    }
}

/// Returns the function with which the scrubber's thread gets the tree from the event loop.
fn current_tree(controls: Controls) -> keepright_storage::CurrentTree {
    Box::new(move || {
        let (reply, response) = std::sync::mpsc::channel();
        controls.send(Control::Tree(reply)).ok()?;
        // A loop that has ended does not respond, and it waits for the scrubber.
        response.recv_timeout(TREE_TIMEOUT).ok()
    })
}

/// A server whose event loop runs on the current `LocalSet`.
pub(crate) struct Running {
    admin: Arc<Admin>,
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
    (queue, events): (Controls, mpsc::UnboundedReceiver<Control>),
) -> Result<Running, RunError> {
    let memory_bytes = memory_limit(config.memory_bytes);
    setup::fit_to_memory(&mut config, memory_bytes);
    let is_embedded = sockets.is_some();
    config.security.owner_password = examined.has_files().then(owner::generate).transpose()?;
    if journal.is_some() {
        // With a journal, no read bypasses the actor, so further threads would gain nothing.
        config.throttling.threads = 0;
    }
    // Binding must precede all writes to the data directory: a server that holds a port may still
    // use it.
    let bound = bind(&config, &examined, sockets, &traces, &queue).await?;
    let port = bound.port;
    let admin = bound.admin;

    let moves = examined.moves();
    let controls = queue.clone();
    let on_space = move |space| drop(controls.send(Control::Event(Event::DiskSpace(space))));
    let recovered = examined.recover(&config, Box::new(on_space))?;
    let storage = recovered.storage.for_process(random_u64()?);
    log_start(&config, &storage, &bound.listeners);
    if let Some(password) = &config.security.owner_password {
        owner::publish(&config.data_dir, password);
    }

    let disk = recovered.space;
    let resources = setup::resources(&config, memory_bytes, disk);
    let clock = Clock::since_boot();
    let (zab, mut service) = setup::actor_configs(&config, resources, random()?, random_u64()?);
    service.boot_id = clock.boot_id;
    service.moves = moves;
    let replica = Replica::new(Zab::new(zab), service);
    let journal = journal.map(|dir| open_journal(dir, &replica)).transpose()?;

    let (log_sender, log_events) = mpsc::unbounded_channel();
    let mut log = (recovered.spawn_log)(log_sender)?;
    let tree = current_tree(queue.clone());
    log.start_scrubber(config.scrub_bytes_per_second, config.scrub_interval, tree)?;
    let client_ports = recovered.files.as_ref().map(MemberFiles::ports);
    let machine = Machine {
        network: bound.network,
        client_ports: client_ports.cloned().unwrap_or_default(),
        files: recovered.files,
        port: Arc::clone(&port),
        admin: Arc::clone(&admin),
        on_client_port: bound.on_client_port,
        admin_tls: bound.admin_tls.clone(),
        log,
        clock,
        flushes: FsyncMonitor::new(config.slow_fsync_threshold),
        progress: ProtocolTracker::new(Instant::now()),
        writes: traces.map(WriteTracer::new),
        start: recovered.times,
        audited: config.audit.then_some(storage.history.last_zxid()),
        applied: Zxid::ZERO,
        has_queued_small_save: false,
        alarm_log: AlarmLog::default(),
        memory_read_at: Instant::now(),
        memory: MemoryMonitor::new(Instant::now(), keepright_platform::memory::limit()),
        is_embedded,
    };
    let seed = random_u64()?;
    let clients = Arc::clone(&admin.clients);
    let link_layer = bound.link_layer;
    let mut server = EventLoop::start(
        replica, journal, storage, link_layer, clients, seed, machine,
    );
    server.set_recovered_state(recovered.end);
    server.step(Input::Resources(resources));

    port.watch_certificates();
    for listener in bound.listeners {
        port.open(listener);
    }
    // This runs in its own task, because resolving the host name may be slow.
    spawn_local(admin::open(Arc::clone(&admin), bound.admin_tls));
    // The loop runs as a task, like the connections. Otherwise Tokio would poll the operating
    // system at every switch from a connection to the loop.
    let loop_task = spawn_local(run_loop(config, server, log_events, events));
    Ok(Running {
        admin,
        loop_task,
        _threads: bound.threads,
    })
}

/// The ports of a server that serves no client yet.
struct Bound {
    link_layer: LinkLayer,
    network: Arc<Network>,
    port: Arc<ClientPort>,
    admin: Arc<Admin>,
    admin_tls: admin::Acceptors,
    listeners: Vec<Listener>,
    on_client_port: Option<Box<dyn Fn(u16) + Send>>,
    threads: Threads,
}

/// Loads the keys, and binds the ports for peers and clients. Writes no file.
async fn bind(
    config: &Config,
    examined: &Examined,
    sockets: Option<Sockets>,
    traces: &Option<Arc<Traces>>,
    queue: &Controls,
) -> Result<Bound, RunError> {
    let (client_socket, on_client_port, peer_socket) = match sockets {
        Some(it) => (Some(it.client), Some(it.on_client_port), it.peer),
        None => (None, None, None),
    };
    let mut transport = setup::transport(config, random_u64()?, random()?)?;
    // Only tests bind the sockets in advance, and they need a fast start more than throughput.
    transport.large_loopback_packets = client_socket.is_none();
    let link_layer = LinkLayer::new(transport);
    let own = examined.own_address(config);
    let network = Network::open(config, own.as_ref(), peer_socket, &link_layer).await;
    let network = network.map_err(|error| examined.explain(config, error.into()))?;

    let max_sockets = descriptors::for_clients();
    let clients = Clients::new(config.clone(), max_sockets, traces.clone(), Instant::now());
    let admin = Admin::new(clients, queue.clone());
    let (threads, dispatcher) = Threads::start(config.throttling.threads)?;
    let port = ClientPort::new(&admin, dispatcher)?;
    let client_socket = client_socket.map(Listener::plaintext).transpose()?;
    Ok(Bound {
        link_layer,
        network,
        admin_tls: admin::Acceptors::load(&config.monitoring)?,
        listeners: (port.bind(client_socket).await)
            .map_err(|error| examined.explain(config, error.into()))?,
        port,
        admin,
        on_client_port,
        threads,
    })
}

fn open_journal(dir: &Path, replica: &Replica) -> Result<Journal, RunError> {
    let journal = Journal::create(dir, replica).map_err(|it| RunError::Journal(dir.into(), it))?;
    tracing::info!(path = %journal.path().display(), "recording journal");
    Ok(journal)
}

fn random_u64() -> std::io::Result<u64> {
    random().map(u64::from_ne_bytes)
}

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
    let exit = driver::run(&mut server, &mut log_events, &mut events).await?;
    server.io.network.close();
    let Some(exit) = exit else { return Ok(()) };
    tracing::info!("shutting down; flushing queued writes");
    systemd::notify_stopping();
    if config.audit {
        audit::on_server("serverStop");
    }
    drop(server);
    match exit {
        // The log writer has exited, after a last flush and a last check of its files.
        Exit::Stop => driver::last_failure(&mut log_events),
        Exit::Restart(problem) => Err(RunError::CorruptMemory(problem)),
    }
}

fn log_start(
    config: &Config,
    storage: &keepright_zab::Storage<TreePayload>,
    listeners: &[Listener],
) {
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
