//! The client port, which serves ZooKeeper's protocol over TCP.
//!
//! The event loop's thread accepts connections and serves them itself, or assigns them to the
//! client threads. A request waits in the scheduler until the event loop takes it, unless the
//! published read view can serve it. A response waits in its connection's queue until the client
//! reads it.
//!
//! The port preserves the order of each connection's requests and responses, bounds the memory that
//! a client can use, and treats malformed input as an error.
//!
//! Spec: `spec/server/clients.md`.

pub mod auth;
pub mod connection;
mod exchange;
mod limits;
pub mod scheduler;
pub(crate) mod stats;
mod threads;
mod trace_mask;
mod view_slot;

pub use exchange::OutputBuffer;
pub use threads::Threads;

use crate::admin::monitoring::{self, status::Status};
use crate::admin::operator;
use crate::config::Config;
use crate::traces::Traces;
use connection::handle::Handle;
use connection::turns::Turns;
use exchange::Published;
use keepright_security::tls::ReloadingAcceptor;
use keepright_service::stats::Mode;
use keepright_types::Zxid;
use keepright_wire::members::{Endpoint, PortKind};
use limits::log_limiter::LogLimiter;
use limits::throttle::{SessionKind, Throttle};
use parking_lot::{Mutex, MutexGuard};
use scheduler::Scheduler;
use stateright::actor::Id;
use stats::Stats;
use std::collections::{BTreeMap, HashMap, hash_map::Entry};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, RwLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};
use threads::Dispatcher;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use trace_mask::TraceMask;
use view_slot::ViewSlot;

/// Identifies a client connection. A process never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(u64);

impl ConnectionId {
    /// The first id. A server can have the same actor id, but it exchanges other kinds of messages.
    const FIRST: Self = Self(1 << 32);

    /// Converts an actor id. Returns `None` if no connection can have it.
    pub fn from_actor(id: Id) -> Option<Self> {
        let id = usize::from(id) as u64;
        (id >= Self::FIRST.0).then_some(Self(id))
    }
}

impl From<ConnectionId> for Id {
    fn from(connection: ConnectionId) -> Self {
        Self::from(connection.0 as usize)
    }
}

/// The version string. It starts with a ZooKeeper version, because scripts and clients parse it.
pub(crate) const VERSION: &str = concat!(
    "3.9.5-keepright-",
    env!("CARGO_PKG_VERSION"),
    ", built on ",
    env!("KEEPRIGHT_BUILT")
);

/// ZooKeeper's response to a command that needs a server that serves clients.
pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// A request to the event loop for the server's current [`Status`].
pub type StatusRequest = oneshot::Sender<Status>;

/// The client port of one server.
pub struct ClientPort {
    pub(crate) config: Config,
    /// The TLS acceptor, if a port accepts TLS.
    tls: Option<Arc<ReloadingAcceptor>>,
    /// The keys and the replay cache for Kerberos logins, if they are configured.
    pub(crate) kerberos: Option<keepright_security::kerberos::Acceptor>,
    /// Sends status requests to the event loop.
    status_requests: mpsc::UnboundedSender<StatusRequest>,
    /// The tracer, if tracing is enabled.
    traces: Option<Arc<Traces>>,
    dispatcher: Dispatcher,
    view_slot: ViewSlot<Published>,
    next: AtomicU64,
    pub(crate) created_at: Instant,
    pub(crate) connections: Mutex<BTreeMap<ConnectionId, Arc<Handle>>>,
    /// The connections that have not requested a session, such as four-letter commands.
    pub(crate) sessionless: Mutex<BTreeMap<ConnectionId, SocketAddr>>,
    /// The number of open sockets for each port and client address.
    sockets: Mutex<HashMap<(PortKind, IpAddr), u32>>,
    /// The total number of open sockets.
    socket_count: AtomicU64,
    /// The number of sockets that the file descriptor limit allows.
    max_sockets: u64,
    pub(crate) stats: Mutex<Stats>,
    /// The requests that wait for the event loop.
    pub(crate) scheduler: Mutex<Scheduler>,
    /// Notified when a request may have become ready.
    requested: Notify,
    /// The sessions whose queued output has outlasted their leases.
    renewals: Mutex<Vec<keepright_wire::znode::SessionId>>,
    /// The remaining memory budget for large requests, with one permit per byte.
    large_requests: Arc<Semaphore>,
    /// Counts the connections that wait for `large_requests`: each holds a clone.
    waiting: Arc<()>,
    /// Limits the deferred responses that are built concurrently to one per processor.
    long_reads: Semaphore,
    /// The remaining memory budget for deferred responses that are built but not yet written, with
    /// one permit per byte.
    deferred_memory: Semaphore,
    pub(crate) lists: Arc<connection::list_cache::ListCache>,
    event_memory: Arc<connection::event_queue::EventMemory>,
    /// The bytes that those events may take.
    event_limit: std::sync::atomic::AtomicUsize,
    /// Whether the memory is so full that slow readers must lose their old versions of the tree.
    pub(crate) must_release: tokio::sync::watch::Sender<bool>,
    /// Limits the connections that write many events between two polls of the sockets.
    event_turns: Turns,
    /// Likewise limits the connections that read and decode many bytes.
    request_turns: Turns,
    throttle: Mutex<Throttle>,
    rate_limits: limits::rate_limit::RateLimits,
    pub(crate) sampler: monitoring::sample::Sampler,
    pub(crate) log_limiter: LogLimiter,
    pub(crate) mask: TraceMask,
    /// The plaintext port and the TLS port.
    bindings: [Mutex<Binding>; 2],
    pub(crate) operator: operator::Operator,
}

/// The state of one of the two client ports.
#[derive(Default)]
pub(crate) struct Binding {
    /// The address, unless the port is closed. An empty host means all local addresses.
    pub(crate) endpoint: Option<Endpoint>,
    accept_task: Option<JoinHandle<()>>,
}

/// A bound client port that does not accept connections until [`ClientPort::open`].
pub struct Listener {
    port: PortKind,
    listener: TcpListener,
    /// The bound address. The operating system may have chosen the port number.
    address: SocketAddr,
}

impl Listener {
    /// Uses a listener that is already bound as the plaintext port.
    ///
    /// # Errors
    /// Fails if the socket cannot be registered with the current runtime.
    pub fn plaintext(listener: std::net::TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self {
            port: PortKind::Plain,
            address: listener.local_addr()?,
            listener: TcpListener::from_std(listener)?,
        })
    }

    /// Applies `clientPortListenBacklog`. The default is the largest possible queue, because the
    /// kernel drops an attempt that does not fit, and the client repeats it only after a second.
    fn set_backlog(&self, configured: i32) {
        // A second call of `listen` changes the length, which the kernel silently limits.
        let backlog = if configured > 0 { configured } else { i32::MAX };
        if let Err(error) = socket2::SockRef::from(&self.listener).listen(backlog) {
            tracing::warn!(%error, "cannot set clientPortListenBacklog");
        }
        if let Some(limit) = keepright_platform::net::max_backlog()
            && limit < configured
        {
            tracing::warn!(
                configured,
                limit,
                "the kernel limits clientPortListenBacklog; raise net.core.somaxconn"
            );
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            PortKind::Plain => write!(f, "port {}", self.address.port()),
            PortKind::Secure => write!(f, "port {} with TLS", self.address.port()),
        }
    }
}

impl ClientPort {
    /// Creates a port that sends its status requests to `status_requests`. It accepts no
    /// connections before [`Self::open`].
    ///
    /// # Errors
    /// Fails if the TLS key or certificate files cannot be used.
    pub fn new(
        config: Config,
        status_requests: mpsc::UnboundedSender<StatusRequest>,
        traces: Option<Arc<Traces>>,
        dispatcher: Dispatcher,
    ) -> Result<Arc<Self>, keepright_security::tls::TlsError> {
        let tls = config.security.tls.as_ref().map(ReloadingAcceptor::new);
        let throttling = &config.throttling;
        let scheduler = Scheduler::new(
            throttling.outstanding,
            throttling.max_concurrent_requests,
            throttling.response_bytes,
        );
        let throttle = Throttle::new(throttling.connections.clone(), Instant::now());
        Ok(Arc::new(Self {
            tls: tls.transpose()?,
            status_requests,
            traces,
            dispatcher,
            view_slot: ViewSlot::new(),
            kerberos: auth::kerberos_acceptor(&config.security),
            next: AtomicU64::new(ConnectionId::FIRST.0),
            created_at: Instant::now(),
            connections: Mutex::default(),
            sessionless: Mutex::default(),
            sockets: Mutex::default(),
            socket_count: AtomicU64::new(0),
            max_sockets: limits::descriptors::for_clients(),
            stats: Mutex::default(),
            scheduler: Mutex::new(scheduler),
            requested: Notify::new(),
            renewals: Mutex::default(),
            large_requests: Arc::new(Semaphore::new(throttling.large_request_bytes)),
            waiting: Arc::default(),
            long_reads: Semaphore::new(available_parallelism().map_or(1, usize::from)),
            deferred_memory: Semaphore::new(throttling.response_bytes),
            lists: Arc::new(connection::list_cache::ListCache::new(
                throttling.response_bytes,
            )),
            event_memory: Arc::default(),
            event_limit: config.service.max_queued_event_bytes.into(),
            must_release: tokio::sync::watch::Sender::new(false),
            event_turns: Turns::new(connection::EVENT_BYTES_PER_POLL),
            request_turns: Turns::new(connection::REQUEST_BYTES_PER_POLL),
            throttle: Mutex::new(throttle),
            rate_limits: limits::rate_limit::RateLimits::new(),
            sampler: monitoring::sample::Sampler::default(),
            log_limiter: LogLimiter::default(),
            operator: operator::Operator::new(),
            mask: TraceMask::default(),
            bindings: PortKind::ALL.map(|kind| {
                Mutex::new(Binding {
                    endpoint: config.client_endpoint(kind),
                    accept_task: None,
                })
            }),
            config,
        }))
    }

    /// Binds the configured addresses. If `plaintext` is given, it replaces the plaintext port.
    ///
    /// # Errors
    /// Fails if an address cannot be resolved or bound.
    pub async fn bind(&self, plaintext: Option<Listener>) -> Result<Vec<Listener>, BindError> {
        let mut listeners = Vec::from_iter(plaintext);
        if let Some(port) = self.config.client_port.filter(|_| listeners.is_empty()) {
            listeners
                .push(bind(PortKind::Plain, port, self.config.client_address.as_deref()).await?);
        }
        let security = &self.config.security;
        if let Some(port) = security.secure_port {
            listeners.push(bind(PortKind::Secure, port, security.secure_address.as_deref()).await?);
        }
        for listener in &listeners {
            listener.set_backlog(self.config.listen_backlog);
        }
        Ok(listeners)
    }

    /// Starts reloading the key stores when they change. Must be called within a `LocalSet`.
    pub fn watch_certificates(&self) {
        self.tls.iter().for_each(ReloadingAcceptor::watch_files);
    }

    /// Returns the first expiry in each store that the port has loaded.
    pub fn expiries(&self) -> Vec<keepright_security::tls::Expiry> {
        self.tls.iter().flat_map(|tls| tls.expiries()).collect()
    }

    /// Starts accepting connections. Must be called within a `LocalSet`.
    pub fn open(self: &Arc<Self>, bound: Listener) {
        let mut binding = self.binding(bound.port);
        let accept_task = tokio::task::spawn_local(Arc::clone(self).listen(bound));
        if let Some(former) = binding.accept_task.replace(accept_task) {
            former.abort();
        }
    }

    pub(crate) fn binding(&self, kind: PortKind) -> MutexGuard<'_, Binding> {
        self.bindings[kind as usize].lock()
    }

    /// Closes a port, and the connections of its kind.
    pub fn close(&self, kind: PortKind) {
        let Some(accept_task) = std::mem::take(&mut *self.binding(kind)).accept_task else {
            return;
        };
        accept_task.abort();
        for handle in self.connections.lock().values() {
            if handle.is_secure == (kind == PortKind::Secure) {
                handle.close();
            }
        }
        tracing::info!(key = kind.keys().0, "closed the client port");
    }

    /// Opens a port or moves it to a new address, in the background. Existing connections stay
    /// open. If the address cannot be bound, the old one stays in use (D66). Without TLS settings,
    /// the TLS port stays closed. Must be called within a `LocalSet`.
    pub fn move_to(self: &Arc<Self>, kind: PortKind, mut endpoint: Endpoint) {
        if kind == PortKind::Secure && self.tls.is_none() {
            return;
        }
        if endpoint.host.is_empty() {
            endpoint.host = self.config.client_host(kind);
        }
        let former = self.binding(kind).endpoint.replace(endpoint.clone());
        if former.as_ref() == Some(&endpoint) {
            return;
        }
        let own = Arc::clone(self);
        tokio::task::spawn_local(async move {
            // If the port number is unchanged, close the old listener first: a wildcard address and
            // a specific address cannot be bound to the same port.
            let kept = former.filter(|former| former.port == endpoint.port);
            let accept_task = own.binding(kind).accept_task.take_if(|_| kept.is_some());
            if let Some(accept_task) = accept_task {
                accept_task.abort();
                // Wait until the task has closed its socket.
                let _ = accept_task.await;
            }
            let error = match own.serve_at(kind, &endpoint).await {
                Ok(address) => return tracing::info!(%address, "moved the client port"),
                Err(error) => error,
            };
            if let Some(former) = kept
                && let Err(restore_error) = own.serve_at(kind, &former).await
            {
                tracing::error!(%error, %restore_error, "cannot move or restore the client port; clients cannot connect");
            } else {
                tracing::error!(%error, "cannot move the client port; keeping the old address");
            }
        });
    }

    /// Binds a port at `endpoint`, and replaces the previous accept task.
    async fn serve_at(
        self: &Arc<Self>,
        kind: PortKind,
        endpoint: &Endpoint,
    ) -> Result<SocketAddr, BindError> {
        let host = Some(endpoint.host.as_str()).filter(|host| !host.is_empty());
        let listener = bind(kind, endpoint.port, host).await?;
        listener.set_backlog(self.config.listen_backlog);
        let address = listener.address;
        // The port may have been closed while its host was resolved.
        if self.binding(kind).endpoint.is_some() {
            self.open(listener);
        }
        Ok(address)
    }

    async fn listen(self: Arc<Self>, bound: Listener) {
        loop {
            match bound.listener.accept().await {
                Ok((stream, from)) => self.accept(bound.port, stream, from),
                Err(error) => {
                    // The usual cause is a lack of file descriptors. Retrying at once would spin.
                    warn_limited!(self, bound.address, "accept" => %error, "cannot accept a client");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn accept(self: &Arc<Self>, port: PortKind, stream: TcpStream, from: SocketAddr) {
        // A dual-stack socket reports IPv4 clients as mapped IPv6 addresses. Convert them back.
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let source = (port, from.ip());
        if let Err(reason) = self.count_socket(source) {
            self.stats.lock().connects.rejected += 1;
            return warn_limited!(self, from, "rejected" => %reason, "rejected connection");
        }
        let id = ConnectionId(self.next.fetch_add(1, Relaxed));
        self.sessionless.lock().insert(id, from);
        let own = Arc::clone(self);
        self.dispatcher.spawn(stream, async move |stream| {
            match stream {
                Ok(stream) => connection::serve(&own, id, stream, from, port).await,
                Err(error) => warn_limited!(own, from, "accept" => %error, "cannot assign the connection to a thread"),
            }
            own.forget(id, source);
        });
    }

    /// Counts a new socket against the connection limits.
    fn count_socket(&self, source: (PortKind, IpAddr)) -> Result<(), ConnectionLimit> {
        let limit = self.config.max_client_cnxns;
        let max = self.config.max_cnxns;
        let count = self.socket_count.load(Relaxed);
        if max > 0 && count >= max.into() {
            return Err(ConnectionLimit::Total(max));
        }
        if count >= self.max_sockets {
            return Err(ConnectionLimit::Descriptors(count));
        }
        let mut sockets = self.sockets.lock();
        let own = sockets.entry(source).or_default();
        if limit > 0 && *own >= limit {
            return Err(ConnectionLimit::PerAddress(limit));
        }
        *own += 1;
        self.socket_count.fetch_add(1, Relaxed);
        Ok(())
    }

    fn forget(&self, id: ConnectionId, source: (PortKind, IpAddr)) {
        if let Entry::Occupied(mut count) = self.sockets.lock().entry(source) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.socket_count.fetch_sub(1, Relaxed);
        self.sessionless.lock().remove(&id);
        let handle = self.connections.lock().remove(&id);
        if let Some(handle) = handle {
            self.operator
                .writers
                .on_closed(&handle, &self.config.security);
            self.scheduler.lock().on_closed(id);
            self.requested.notify_one();
        }
    }

    /// Returns whether the connection throttle admits a connect request now.
    fn admits(&self, session_kind: SessionKind) -> bool {
        let mut throttle = self.throttle.lock();
        let deficit = throttle.deficit(Instant::now(), session_kind);
        let connects = &mut self.stats.lock().connects;
        connects.sessions += 1;
        connects.renewed += u64::from(session_kind == SessionKind::Renewed);
        connects.deficit.add(deficit);
        connects.throttled += u64::from(deficit > 0);
        deficit == 0
    }

    /// Reserves `length` bytes of the budget for large requests, and waits if necessary.
    async fn reserve_memory(&self, length: usize) -> Option<OwnedSemaphorePermit> {
        let length = length.min(self.config.throttling.large_request_bytes);
        // The semaphore is never closed.
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let _waiting = Arc::clone(&self.waiting);
        let memory = Arc::clone(&self.large_requests);
        memory.acquire_many_owned(length).await.ok()
    }

    /// Returns whether the server or other clients need the memory that a stalled client holds.
    fn is_short_of_memory(&self) -> bool {
        Arc::strong_count(&self.waiting) > 1
            || self.scheduler.lock().is_full()
            || *self.must_release.borrow()
    }

    /// Sets whether slow readers must lose their old versions of the tree.
    pub(crate) fn set_must_release(&self, must_release: bool) {
        (self.must_release).send_if_modified(|it| std::mem::replace(it, must_release) != *it);
    }

    /// Returns whether a rolling restart may continue with the next server, and the name of the
    /// server's mode. A restart may continue if this server serves clients, possibly in read-only
    /// mode, and its disk is not stalled. Returns `None` during shutdown.
    pub async fn readiness(&self) -> Option<(bool, &'static str)> {
        let status = self.status().await?;
        let mode = status.stats.mode;
        let is_ready = mode != Mode::Looking
            && status.quorum.disk_health != keepright_zab::DiskHealth::Stalled;
        Some((is_ready, mode.name()))
    }

    /// Returns the configuration of the server.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Counts newly applied transactions, and adopts the rate limits in the resulting tree.
    pub fn on_applied(
        &self,
        tree: &keepright_wire::znode::Tree,
        bodies: &mut dyn Iterator<Item = &keepright_wire::znode::TxnBody>,
    ) {
        self.rate_limits.update(tree);
        let usage = &mut self.stats.lock().usage;
        bodies.for_each(|body| usage.on_applied(body));
    }

    /// Closes a percentage of the connections that have requested a session, and returns their
    /// number. They are evenly spread over old and new connections.
    pub fn shed_connections(&self, percentage: usize) -> usize {
        let mut closed = 0;
        for (seen, handle) in (1..).zip(self.connections.lock().values()) {
            if closed < (seen * percentage + 50) / 100 {
                handle.close();
                closed += 1;
            }
        }
        tracing::warn!(
            percentage,
            closed,
            "closing connections at an operator's request"
        );
        closed
    }

    /// Counts a plaintext request to an AdminServer that also offers TLS.
    pub fn on_plaintext_admin(&self) {
        self.stats.lock().connects.plaintext_admin += 1;
    }

    /// Returns the metrics in Prometheus's text format, including process metrics if `with_process`
    /// is set. Returns `None` during shutdown.
    pub async fn metrics(&self, with_process: bool) -> Option<String> {
        let mut metrics = monitoring::collector::collect_metrics(self, &self.status().await?);
        if with_process {
            metrics.add_process();
        }
        Some(metrics.prometheus())
    }

    /// Logs that a client was rejected because it has seen the zxid `seen`, while this server has
    /// only reached `here`. This can happen if the server lags, or if it belongs to another
    /// ensemble.
    pub fn on_client_ahead(&self, id: ConnectionId, seen: Zxid, here: Zxid) {
        if let Some(handle) = self.connections.lock().get(&id) {
            warn_limited!(self, handle.address, "ahead" =>
                client_zxid = %format_args!("{:#x}", seen.0),
                server_zxid = %format_args!("{:#x}", here.0),
                "rejected client that has seen a later zxid; this is temporary if the server lags; \
            after a restore, or if the client uses the wrong ensemble, restart the client"
            );
        }
    }

    /// Returns the number of open connections, including those without a session.
    pub(crate) fn connection_count(&self) -> u64 {
        self.socket_count.load(Relaxed)
    }

    /// Requests the server's status from the event loop. Returns `None` during shutdown.
    pub async fn status(&self) -> Option<Status> {
        let (sender, status) = oneshot::channel();
        // Sending fails only during shutdown.
        let _ = self.status_requests.send(sender);
        status.await.ok()
    }
}

/// Describes the server's environment, with ZooKeeper's property names.
pub(crate) fn environment() -> [(&'static str, String); 5] {
    let host = keepright_platform::system::host_name().unwrap_or("unknown".into());
    let directory = std::env::current_dir().unwrap_or_default();
    [
        ("zookeeper.version", VERSION.to_owned()),
        ("host.name", host),
        ("os.name", std::env::consts::OS.to_owned()),
        ("os.arch", std::env::consts::ARCH.to_owned()),
        ("user.dir", directory.display().to_string()),
    ]
}

/// The limit that a new connection would exceed.
#[derive(Debug, thiserror::Error)]
enum ConnectionLimit {
    #[error("the server has {0} connections (maxCnxns)")]
    Total(u32),
    #[error(
        "the server has {0} connections and needs its remaining file descriptors for storage; \
raise the limit (ulimit -Hn, or LimitNOFILE in systemd)"
    )]
    Descriptors(u64),
    #[error("the client's address has {0} connections (maxClientCnxns)")]
    PerAddress(u32),
}

/// A failure to listen for clients. The message includes a hint on how to fix it.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for clients on {address}: {source}; {}", self.hint())]
pub struct BindError {
    address: String,
    /// The configuration key of the port.
    key: &'static str,
    source: io::Error,
}

impl BindError {
    fn hint(&self) -> String {
        use io::ErrorKind::{AddrInUse, AddrNotAvailable, PermissionDenied};
        let key = self.key;
        match self.source.kind() {
            AddrInUse => format!("stop the program that uses it, or choose another {key}"),
            AddrNotAvailable => format!("this machine has no such address: correct {key}Address"),
            PermissionDenied => {
                format!("choose a {key} above 1023, or allow this program to bind privileged ports")
            }
            _ => format!("choose another {key} or {key}Address"),
        }
    }
}

/// Binds a client port, on all addresses if `host` is `None`.
async fn bind(port: PortKind, number: u16, host: Option<&str>) -> Result<Listener, BindError> {
    let fail = |source| BindError {
        address: host.map_or(format!("port {number}"), |host| format!("{host}:{number}")),
        key: port.keys().0,
        source,
    };
    let listener = listen(number, host).await.map_err(fail)?;
    let address = listener.local_addr().map_err(fail)?;
    Ok(Listener {
        port,
        listener,
        address,
    })
}

/// Binds a TCP port on `host`. Without a host, binds all IPv6 and IPv4 addresses, or only the IPv4
/// addresses if IPv6 is unavailable.
///
/// # Errors
/// Fails if the host cannot be resolved or the port cannot be bound.
pub async fn listen(port: u16, host: Option<&str>) -> io::Result<TcpListener> {
    if let Some(host) = host {
        return TcpListener::bind((host, port)).await;
    }
    match keepright_platform::net::listen_dual_stack(port) {
        Ok(listener) => TcpListener::from_std(listener),
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
    }
}

#[cfg(test)]
mod tests {
    mod interleavings;

    use super::*;

    #[test]
    fn a_closed_connection_no_longer_counts_toward_the_limits() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = "clientPort=2181\nmaxClientCnxns=2\nmaxCnxns=3\ndataDir=";
        std::fs::write(&file, format!("{text}{}\n", dir.path().display())).unwrap();
        let (status_requests, _) = mpsc::unbounded_channel();
        let port = ClientPort::new(
            Config::load(&file).unwrap(),
            status_requests,
            None,
            Dispatcher::default(),
        )
        .unwrap();
        let [one, other] = [1, 2].map(|last| (PortKind::Plain, IpAddr::from([10, 0, 0, last])));
        for _ in 0..3 {
            let count_socket =
                [one, one, one, other, other].map(|source| port.count_socket(source).is_ok());
            assert_eq!(count_socket, [true, true, false, true, false]);
            for (id, source) in (0..).map(ConnectionId).zip([one, one, other]) {
                let address = SocketAddr::new(source.1, 7);
                port.sessionless.lock().insert(id, address);
                port.forget(id, source);
            }
            assert!(port.sessionless.lock().is_empty() && port.sockets.lock().is_empty());
        }
    }
}
