//! A server on a real machine: one thread takes what comes from sockets, disks, clocks and clients, and hands it to the event
//! loop.
//!
//! Spec: `spec/6-server.md`, "Event loop". What it must never do: wait for a disk, say Saved before
//! the log writer has, or go on after the disk has failed.

use crate::bootstrap;
use crate::clock::Clock;
use crate::event_loop::{EventLoop, Io};
use crate::fsync::Flushes;
use crate::journal::Journal;
use crate::signals::{Asked, Signals};
use crate::systemd;
use config::Config;
use members::PeerAddress;
use metrics::ProtocolTracker;
use peer::channel::{Channels, Identity, Random, system_random};
use peer::encoding::Encoded;
use peer::peers::{PeerEvent, PeerSockets};
use peer::transport::{Greeting, Transport};
use port::audit;
use port::{
    ClientPort, ConnectionId, Listener, OutputBuffer, StartupTimes, Status, StatusRequest, Threads,
};
use service::Input;
use service::clock::Time;
use service::replica::State;
use service::sessions::secret::SECRET_BYTES;
use service::{ClientInput, ClientOutput, PeerMsg, Replica, ZooKeeper};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use storage::{DataDir, Layout, LogEvent, LogWriter, Save, StorageError, ZooKeeperCodec};
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_blocking, spawn_local, yield_now};
use traces::{Traces, WriteTracer};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{StepOutcome, Zab};
use znode::acl::Schemes;

/// How often a server repeats its status, at most; half a tick if that is shorter.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// Datagrams that are taken before the others have their turn.
const BATCH: usize = 512;
/// How long requests of clients are taken before the others have their turn.
const SLICE: Duration = Duration::from_millis(2);

/// Why a server stopped, or did not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A socket cannot be had; says which, and what to do.
    #[error("{0}")]
    Socket(String),
    /// A key or a certificate cannot be used; says which, and what to do.
    #[error("{0}")]
    Tls(String),
    #[error("{0}: the journal cannot be begun: {1}; give a directory that can be written")]
    Journal(PathBuf, std::io::Error),
    #[error("the operating system refuses: {0}")]
    System(#[from] std::io::Error),
    #[error(
        "the thread that writes the log has ended; this is a bug: please report it with the log"
    )]
    LogWriterGone,
}

/// Runs a server until SIGTERM or SIGINT, which stop it cleanly; with a journal of the actor's inputs in
/// the directory `journal`, if there is one. SIGHUP calls `on_hangup`.
///
/// # Errors
/// If the data directory or a socket cannot be used, or as soon as the disk fails.
pub fn run(config: Config, journal: Option<&Path>, on_hangup: impl Fn()) -> Result<(), RunError> {
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let layout = Layout::from(&config);
    if !config.create_directories {
        layout.must_exist()?;
    }
    let digests = config.service.digests;
    let begin = Instant::now();
    let mut dir = DataDir::open(layout, ZooKeeperCodec { digests })?;
    let opened = begin.elapsed();
    for note in dir.warnings() {
        tracing::warn!("{note}");
    }
    bootstrap::resolve_disk_state(&config, &mut dir)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let traces = Traces::from_environment(config.my_id);
    let serving = serve(config, dir, opened, journal, on_hangup, traces.clone());
    let result = LocalSet::new().block_on(&runtime, serving);
    // A name that is just being looked up must not hold up the end.
    runtime.shutdown_background();
    // No client waits for that: their connections are closed.
    if let Some(traces) = traces {
        traces.end();
    }
    result
}

async fn serve(
    config: Config,
    mut dir: DataDir<ZooKeeper, ZooKeeperCodec>,
    opened: Duration,
    journal: Option<&Path>,
    on_hangup: impl Fn(),
    traces: Option<Arc<Traces>>,
) -> Result<(), RunError> {
    // Before anything else, so that a signal is never lost.
    let mut signals = Signals::listen()?;
    let (sender, events) = mpsc::unbounded_channel();
    let (word_sender, words) = mpsc::unbounded_channel();
    let (log_sender, log_events) = mpsc::unbounded_channel();
    let (peer_sender, peer_events) = mpsc::unbounded_channel();
    pass_on(words, sender.clone(), Event::Word);
    pass_on(peer_events, sender.clone(), Event::Peer);
    let sockets = PeerSockets::open(&config, peer_sender)
        .await
        .map_err(RunError::Socket)?;
    // A journal has every request, and has it before the answer leaves.
    let has_views = journal.is_none();
    let threads = if has_views {
        config.throttling.threads
    } else {
        0
    };
    let (_threads, dispatcher) = Threads::start(threads)?;
    let port = ClientPort::new(config.clone(), word_sender, traces.clone(), dispatcher);
    let port = port.map_err(RunError::Tls)?;
    let doors = port
        .bind()
        .await
        .map_err(|error| RunError::Socket(error.to_string()))?;
    log_start(&config, &dir, &doors);
    let (zab, service) = actor_configs(&config, random()?, u64::from_ne_bytes(random()?));
    let replica = Replica::new(Zab::new(zab), service);
    let journal = match journal {
        None => None,
        Some(dir) => {
            let journal = Journal::create(dir, &replica);
            Some(journal.map_err(|error| RunError::Journal(dir.to_owned(), error))?)
        }
    };
    if let Some(journal) = &journal {
        tracing::info!("what happens is written to {}", journal.path().display());
    }

    let mut incarnation = [0; 8];
    getrandom::fill(&mut incarnation).map_err(std::io::Error::from)?;
    let storage = zab::Storage {
        // 0 would be no name.
        incarnation: u64::from_le_bytes(incarnation).max(1),
        ..dir.storage().clone()
    };
    let start = StartupTimes {
        opened,
        loading: dir.loading(),
    };
    let end = dir.take_final_state();
    let log = LogWriter::spawn(dir, move |event| {
        // The loop is gone only when the server stops.
        let _ = log_sender.send((Instant::now(), event));
    })?;
    // Not by the clock: a message that bears the number of an earlier one is taken for it.
    let first_message = u64::from_ne_bytes(random()?);
    let transport = transport(&config, first_message, system_random()).map_err(RunError::Tls)?;
    if let Some(proof) = &config.peers.credentials {
        sockets.watch_credentials(proof.clone());
    }
    let machine = Machine {
        sockets,
        port: Arc::clone(&port),
        held: OutputBuffer::default(),
        has_views,
        log,
        clock: Clock::start(Instant::now()),
        flushes: Flushes::new(config.slow_fsync_threshold),
        progress: ProtocolTracker::new(Instant::now()),
        writes: traces.map(WriteTracer::new),
        start,
        audited: config.audit.then_some(storage.history.last_zxid()),
        events: sender.clone(),
    };
    let seed = u64::from_ne_bytes(random()?);
    let mut server = Server::start(replica, journal, storage, transport, seed, machine);
    server.set_recovered_state(end);
    for door in doors {
        port.open(door);
    }
    // Beside the loop: a name may take long to be found.
    spawn_local(admin::open(Arc::clone(&port), config.monitoring.clone()));
    spawn_local(systemd::tell(Arc::clone(&port)));
    // As a task like the connections: else the runtime would ask the system for news whenever one of them hands over to it.
    let mut working = spawn_local(work(config, server, log_events, events));
    loop {
        tokio::select! {
            ended = &mut working => return ended.unwrap_or_else(|error| resume_unwind(error.into_panic())),
            asked = signals.next() => match asked {
                Asked::Stop => drop(sender.send(Event::Stop)),
                Asked::Report => drop(sender.send(Event::Report)),
                Asked::Reload => on_hangup(),
            },
        }
    }
}

/// What happens seldom. It has one queue, because each turn looks at each queue.
enum Event {
    Word(StatusRequest),
    Peer(PeerEvent),
    Encoded(Encoded),
    Report,
    Stop,
}

fn pass_on<T: 'static>(
    mut from: mpsc::UnboundedReceiver<T>,
    to: mpsc::UnboundedSender<Event>,
    event: fn(T) -> Event,
) {
    spawn_local(async move {
        while let Some(next) = from.recv().await
            && to.send(event(next)).is_ok()
        {}
    });
}

/// Takes turn after turn, until the server is to stop.
async fn work(
    config: Config,
    mut server: Server,
    mut log_events: mpsc::UnboundedReceiver<(Instant, LogEvent)>,
    mut events: mpsc::UnboundedReceiver<Event>,
) -> Result<(), RunError> {
    if config.audit {
        audit::on_server("serverStart");
    }
    let port = Arc::clone(&server.io.port);
    let mut alarm = pin!(tokio::time::sleep(Duration::ZERO));
    // A request may take long. So between two turns of clients everybody else may have as much time, and what was answered goes out.
    let mut others_until = Instant::now();
    loop {
        end_iteration(&mut server);
        let rests = port.has_requests() && Instant::now() < others_until;
        if rests {
            yield_now().await;
        }
        let deadline = server.deadline().into();
        // To set it costs a call to the system, and most deadlines are put off before they come: it may ring for nothing.
        if deadline < alarm.deadline() {
            alarm.as_mut().reset(deadline);
        }
        tokio::select! {
            () = server.io.sockets.readable() => on_datagrams(&mut server),
            () = port.requests(), if !rests => {
                let start = Instant::now();
                on_requests(&mut server);
                others_until = Instant::now() + start.elapsed();
            }
            // It is ready when nobody else is.
            () = yield_now(), if rests => others_until = Instant::now(),
            event = log_events.recv() => match event {
                Some((at, LogEvent::Saved(count))) => {
                    if let Some(took) = server.io.flushes.on_saved(at, count) {
                        tell_slow_flush(&config, took);
                    }
                    server.on_saved(count);
                }
                Some((_, LogEvent::Failed(error))) => return Err(error.into()),
                None => return Err(RunError::LogWriterGone),
            },
            () = &mut alarm => {
                server.on_timers();
                alarm.as_mut().reset(server.deadline().into());
            }
            Some(event) = events.recv() => match event {
                // Who asked may be gone.
                Event::Word(answer) => drop(answer.send(status(&server))),
                Event::Peer(event) => on_peer_event(&mut server, event),
                Event::Encoded(encoded) => server.on_encoded(encoded),
                Event::Report => tracing::info!("asked by SIGQUIT:\n{}", port.report(&status(&server))),
                Event::Stop => break,
            },
        }
    }
    tracing::info!("stopping: what is queued is made durable");
    systemd::tell_end();
    if config.audit {
        audit::on_server("serverStop");
    }
    server.end_iteration();
    server.send_shutdown_notice();
    drop(server);
    Ok(())
}

fn end_iteration(server: &mut Server) {
    server.end_iteration();
    if let Some(audited) = server.io.audited {
        let applied = server.state().service().applied();
        audit::on_applied(&server.state().zab().storage().history, audited, applied);
        server.io.audited = Some(applied.max(audited));
    }
    for encoding in server.edge.take_encodings() {
        let sender = server.io.events.clone();
        // The loop is gone only when the server stops.
        spawn_blocking(move || drop(sender.send(Event::Encoded(encoding.run()))));
    }
}

/// The commonest cause of slow ensembles.
fn tell_slow_flush(config: &Config, took: Duration) {
    tracing::warn!(
        "the disk took {:.1} s to flush the log in {}: so long every write waits; what else uses this disk? (fsync.warningthresholdms is {})",
        took.as_secs_f64(),
        config.data_log_dir.display(),
        config.slow_fsync_threshold.as_millis()
    );
}

fn log_start(config: &Config, dir: &DataDir<ZooKeeper, ZooKeeperCodec>, doors: &[Listener]) {
    let storage = dir.storage();
    let (last, epoch) = (storage.history.last_zxid(), storage.current_epoch);
    let ensemble = match &config.members {
        None => "standalone".to_owned(),
        Some(members) => format!("one of {} servers", members.servers().len()),
    };
    let ports: Vec<String> = doors.iter().map(Listener::to_string).collect();
    tracing::info!(
        "server {} starts, {ensemble}: clients on {}, data in {}, history up to {last} of epoch {epoch}",
        config.my_id,
        ports.join(" and "),
        config.data_dir.display(),
    );
}

/// Bytes that nobody can foresee, and that are others at each start.
fn random<const N: usize>() -> std::io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)?;
    Ok(bytes)
}

/// What the configuration tells the actor: the protocol, and the service.
pub fn actor_configs(
    config: &Config,
    entropy: [u8; SECRET_BYTES],
    incarnation: u64,
) -> (zab::Config, service::Config) {
    let zab = zab::Config {
        heartbeat: HEARTBEAT.min(config.tick_time / 2),
        peer_timeout: config.tick_time * config.sync_limit,
        establish_timeout: config.tick_time * config.init_limit,
        ..zab::Config::new(config.membership())
    };
    let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    let service = service::Config {
        min_session_timeout_ms: millis(config.min_session_timeout),
        max_session_timeout_ms: millis(config.max_session_timeout),
        snap_count: config.snap_count.into(),
        entropy,
        read_only_mode: config.read_only_mode,
        schemes: Schemes {
            sasl: config.security.sasl,
            x509: config.security.tls.is_some(),
            no_digest: config.security.no_digest,
        },
        members: config.members.clone(),
        snap_size: config.snap_size_limit,
        ..service::Config::new(config.my_id, incarnation, config.tick_time)
    };
    (zab, config.service.apply_to(service))
}

/// What the configuration says about how to speak with the others.
///
/// # Errors
/// If a file cannot be used by which this server proves itself: which, and how to mend that.
pub fn transport(config: &Config, first_message: u64, random: Random) -> Result<Transport, String> {
    let transport = Transport::new(config.my_id, first_message, config.service.reconfig);
    let Some(proof) = &config.peers.credentials else {
        return Ok(transport);
    };
    let identity = Identity::load(proof, random)?;
    let channels = Channels::new(config.my_id, identity, config.peers.allow_plaintext);
    Ok(transport.over(channels))
}

/// The machine that the server runs on.
struct Machine {
    sockets: PeerSockets,
    port: Arc<ClientPort>,
    held: OutputBuffer,
    /// Whether reads may be answered without the actor.
    has_views: bool,
    log: LogWriter<ZooKeeper>,
    clock: Clock,
    flushes: Flushes,
    progress: ProtocolTracker,
    /// Those that are traced.
    writes: Option<WriteTracer>,
    start: StartupTimes,
    /// Up to where transactions are in the audit log, if there is one.
    audited: Option<Zxid>,
    events: mpsc::UnboundedSender<Event>,
}

type Server = EventLoop<Machine>;

impl Io for Machine {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn read_clocks(&mut self) -> Time {
        self.clock.read(Instant::now(), self.time_of_day())
    }

    fn time_of_day(&self) -> Duration {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.unwrap_or_default()
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.sockets.send(to, datagram);
    }

    fn flush(&mut self) {
        self.sockets.flush();
    }

    fn set_keepalive(&mut self, hello: Greeting) {
        self.sockets.keep_saying(hello);
    }

    fn set_reachable_peers(&mut self, peers: ServerSet) {
        self.sockets.set_reached(peers);
    }

    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput) {
        self.port.hold(&mut self.held, client, output);
    }

    fn save(&mut self, saves: Vec<Save<ZooKeeper>>) {
        let now = Instant::now();
        saves.iter().for_each(|_| self.flushes.on_save(now));
        self.log.save_all(saves);
    }

    fn on_reaction(&mut self, reaction: StepOutcome) {
        self.progress.on_step_outcome(reaction);
    }

    fn on_peer_message_sent(&mut self, to: ServerId, message: &PeerMsg) {
        self.progress.on_send(to, message);
    }

    fn on_iteration_end(&mut self, replica: &Replica, state: &State) {
        let has_views = self.has_views;
        let view = || has_views.then(|| state.service().view(replica.config()))?;
        self.port.end_iteration(&mut self.held, view);
        let time = self.time_of_day();
        let advance = self
            .progress
            .on_iteration(Instant::now(), time, replica, state);
        if let Some(writes) = &mut self.writes {
            writes.on_iteration(&state.zab().storage().history, advance);
        }
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        self.sockets.watch(servers);
        let own = servers.get(&me);
        if let Some(place) = own.and_then(|own| own.client.clone()) {
            self.port.move_to(place);
        }
    }
}

fn on_datagrams(server: &mut Server) {
    let (edge, now) = (&mut server.edge, Instant::now());
    server.io.sockets.receive(BATCH, |from, datagram| {
        edge.on_datagram(now, from, datagram);
    });
    let garbled = edge.take_garbled();
    if garbled > 0 {
        tracing::warn!(
            "{garbled} messages of peers cannot be read: do all servers run one version?"
        );
    }
    server.process_peer_messages();
}

/// Takes requests of clients for a while.
fn on_requests(server: &mut Server) {
    server.update_clock();
    let port = Arc::clone(&server.io.port);
    let start = Instant::now();
    let (mut before, mut last) = (start, None);
    while before - start < SLICE
        && let Some((connection, input)) =
            port.next_request(last.take(), |input| response_size(server, input))
    {
        if let ClientInput::Connect { request, .. } = &input
            && server.state().service().is_behind(request)
        {
            let here = server.state().service().applied();
            port.on_client_ahead(connection, request.last_zxid_seen, here);
        }
        let id = usize::from(Id::from(connection)) as u64;
        server.step(Input::Client(id, input));
        let now = Instant::now();
        last = Some((connection, now - before));
        before = now;
    }
    if let Some((connection, took)) = last {
        port.on_served(connection, took);
    }
}

fn response_size(server: &Server, input: &ClientInput) -> usize {
    match input {
        ClientInput::Request { request, .. } => server.state().service().response_size(request),
        ClientInput::Connect { .. } | ClientInput::Auth { .. } | ClientInput::Disconnected => 0,
    }
}

/// What the event loop knows of the server.
fn status(server: &Server) -> Status {
    let (replica, state) = (server.replica(), server.state());
    let transport = &server.edge.transport;
    Status {
        flushes: server.io.flushes.times().clone(),
        slow_flushes: server.io.flushes.slow(),
        start: server.io.start,
        valid_until: transport.proof_ends(),
        snapshots: server.io.log.snapshot_times(),
        protocol: server.io.progress.metrics().clone(),
        unsaved: server.io.flushes.pending(),
        stats: replica.stats(state),
        quorum: replica.quorum(state),
        epoch: state.zab().epoch().unwrap_or(Epoch(0)),
        datagrams: transport.counters(),
        links: transport.links.heard(),
        servers: server.servers().clone(),
        tree: state.service().tree().clone(),
        digests: state.service().digests().clone(),
        watches: state.service().watches().clone(),
    }
}

fn on_peer_event(server: &mut Server, event: PeerEvent) {
    match event {
        PeerEvent::Address(peer, addresses) => {
            server.edge.transport.set_addresses(peer, addresses);
        }
        PeerEvent::Listens(places, sockets) => {
            let servers = server.servers().clone();
            server.io.sockets.listen(places, sockets);
            server.io.sockets.watch(&servers);
        }
        PeerEvent::Credentials(identity) => {
            tracing::info!("this server proves itself to the others by its new files");
            let transport = &mut server.edge.transport;
            transport.set_identity(Instant::now(), *identity);
        }
        PeerEvent::Gone(peer) => {
            server.edge.transport.links.on_gone(peer);
            server.on_gone(peer, "nobody listens at its address");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocol_and_the_storage_are_told_what_is_configured() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = "clientPort=2181\ntickTime=1000\ninitLimit=7\nsyncLimit=3\nsnapCount=1000\nautopurge.snapRetainCount=4\n";
        let dirs = format!(
            "dataDir={0}/data\ndataLogDir={0}/logs\n",
            dir.path().display()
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
        let layout = Layout::from(&config);
        assert_eq!(layout.retain, 4);
        let dirs = [layout.data_dir, layout.log_dir];
        assert_eq!(dirs, ["data", "logs"].map(|name| dir.path().join(name)));
    }
}
