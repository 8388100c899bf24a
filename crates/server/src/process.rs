//! Starts a server on a real machine.
//!
//! This module opens the ports, recovers the data, starts the event loop, and passes signals to it.
//!
//! Spec: `spec/server/server.md`.

use crate::admin;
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
use crate::port::auth::audit;
use crate::port::{AlarmLog, ClientPort, Listener, OutputBuffer, Threads};
use crate::recovery::{Examined, Recovered, examine};
use crate::runtime::EventLoop;
use crate::runtime::driver::{self, TimedLogEvent};
use crate::runtime::machine::{Control, Exit, Machine, Server, memory_limit, update_resources};
use crate::runtime::setup::{actor_configs, random, transport};
use crate::systemd;
use crate::traces::{Traces, WriteTracer};
use crate::zookeeper::ports::Ports;
use keepright_service::capacity::Resources;
use keepright_service::{Input, Replica, ZooKeeper, reconfig};
use keepright_types::Zxid;
use keepright_zab::Zab;
use std::ops::ControlFlow;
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
    let (restart, mut corruption) = mpsc::unbounded_channel();
    let _ = sender.send(Control::Call(Box::new(|server| {
        server.io.restart = Some(restart);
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

/// Returns the function with which the scrubber's thread gets the tree from the event loop.
fn current_tree(controls: mpsc::UnboundedSender<Control>) -> keepright_storage::CurrentTree {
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
            server.io.log.purge_history(through, done);
            server.update_clock();
            server.step(Input::TakeSnapshot);
            ControlFlow::Continue(())
        })));
        response
    })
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
        keepright_service::Config {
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
    let mut server = EventLoop::start(replica, journal, storage, link_layer, seed, machine);
    server.set_recovered_state(end);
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
        server.io.network.close();
        return Ok(());
    }
    tracing::info!("shutting down; flushing queued writes");
    systemd::notify_stopping();
    if config.audit {
        audit::on_server("serverStop");
    }
    server.send_shutdown_notice();
    server.io.network.close();
    drop(server);
    Ok(())
}

fn log_start(config: &Config, storage: &keepright_zab::Storage<ZooKeeper>, listeners: &[Listener]) {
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
