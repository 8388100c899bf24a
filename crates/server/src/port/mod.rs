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
//! Only this file, `socket`, `threads`, `tls_records` and `turns` need a runtime. The simulator runs
//! the rest: [`Clients`] and each [`connection`].
//!
//! Spec: `spec/server/clients.md`.

pub mod auth;
mod clients;
pub mod connection;
mod exchange;
pub(crate) mod limits;
pub mod scheduler;
pub(crate) mod socket;
pub(crate) mod stats;
mod threads;
mod tls_records;
mod trace_mask;
mod turns;
mod view_slot;

pub use clients::Clients;
pub(crate) use exchange::OutputBuffer;
pub(crate) use threads::Threads;

use crate::admin::Admin;
use crate::config::Config;
use keepright_data::members::{Endpoint, PortKind};
use keepright_security::tls::ReloadingAcceptor;
use parking_lot::{Mutex, MutexGuard};
use stateright::actor::Id;
use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, RwLock};
use std::thread::available_parallelism;
use std::time::Duration;
use threads::Dispatcher;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use turns::Turns;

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

/// The bytes of events that all connections may write between two polls of the sockets.
const EVENT_BYTES_PER_POLL: usize = 8 * connection::EVENT_TURN_BYTES;
/// The bytes of requests that all connections may decode between two polls of the sockets.
const REQUEST_BYTES_PER_POLL: usize = 256 << 10;

/// The listening sockets of one server, and the threads that serve their connections.
pub(crate) struct ClientPort {
    clients: Arc<Clients>,
    /// Serves the connections that send a command instead of a handshake.
    admin: Arc<Admin>,
    /// The TLS acceptor, if a port accepts TLS.
    tls: Option<Arc<ReloadingAcceptor>>,
    dispatcher: Dispatcher,
    /// Limits the deferred responses that are built concurrently to one per processor.
    builders: Semaphore,
    /// Limits the connections that write many events between two polls of the sockets.
    event_turns: Turns,
    /// Likewise limits the connections that read and decode many bytes.
    request_turns: Turns,
    /// The plaintext port and the TLS port.
    bindings: [Mutex<Binding>; 2],
}

/// The interval between the attempts to move a port to an address that cannot be bound.
const MOVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of one of the two client ports.
#[derive(Default)]
struct Binding {
    /// The address, unless the port is closed. An empty host means all local addresses.
    endpoint: Option<Endpoint>,
    /// The address on which the port listens. It differs from `endpoint` until a move succeeds.
    listening: Option<Endpoint>,
    /// Whether a task moves the port.
    is_moving: bool,
    /// The reason why the move has failed so far.
    problem: Option<String>,
    accept_task: Option<JoinHandle<()>>,
}

/// A bound client port that does not accept connections until it is opened.
pub(crate) struct Listener {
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
    /// Creates a port. It accepts no connections before [`Self::open`].
    ///
    /// # Errors
    /// Fails if the TLS key or certificate files cannot be used.
    pub fn new(
        admin: &Arc<Admin>,
        dispatcher: Dispatcher,
    ) -> Result<Arc<Self>, keepright_security::tls::TlsError> {
        let config = admin.config();
        let tls = config.security.tls.as_ref().map(ReloadingAcceptor::new);
        Ok(Arc::new(Self {
            clients: Arc::clone(&admin.clients),
            admin: Arc::clone(admin),
            tls: tls.transpose()?,
            dispatcher,
            builders: Semaphore::new(available_parallelism().map_or(1, usize::from)),
            event_turns: Turns::new(EVENT_BYTES_PER_POLL),
            request_turns: Turns::new(REQUEST_BYTES_PER_POLL),
            bindings: PortKind::ALL.map(|kind| {
                Mutex::new(Binding {
                    endpoint: config.client_endpoint(kind),
                    listening: config.client_endpoint(kind),
                    ..Binding::default()
                })
            }),
        }))
    }

    /// Returns the configuration of the server.
    pub fn config(&self) -> &Config {
        &self.clients.config
    }

    /// Returns the address of a port, unless it is closed. An empty host means all local addresses.
    pub fn endpoint(&self, kind: PortKind) -> Option<Endpoint> {
        self.binding(kind).endpoint.clone()
    }

    /// Returns the reason for each port that does not listen on its [address](Self::endpoint).
    pub fn listen_problems(&self) -> impl Iterator<Item = String> {
        let kinds = PortKind::ALL.into_iter();
        kinds.filter_map(|kind| self.binding(kind).problem.clone())
    }

    /// Binds the configured addresses. If `plaintext` is given, it replaces the plaintext port.
    ///
    /// # Errors
    /// Fails if an address cannot be resolved or bound.
    pub async fn bind(&self, plaintext: Option<Listener>) -> Result<Vec<Listener>, BindError> {
        let mut listeners = Vec::from_iter(plaintext);
        if let Some(port) = self.config().client_port.filter(|_| listeners.is_empty()) {
            listeners.push(
                bind(
                    PortKind::Plain,
                    port,
                    self.config().client_address.as_deref(),
                )
                .await?,
            );
        }
        let security = &self.config().security;
        if let Some(port) = security.secure_port {
            listeners.push(bind(PortKind::Secure, port, security.secure_address.as_deref()).await?);
        }
        for listener in &listeners {
            listener.set_backlog(self.config().listen_backlog);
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

    fn binding(&self, kind: PortKind) -> MutexGuard<'_, Binding> {
        self.bindings[kind as usize].lock()
    }

    /// Closes a port, and the connections of its kind.
    pub fn close(&self, kind: PortKind) {
        let mut binding = self.binding(kind);
        (binding.endpoint, binding.listening, binding.problem) = (None, None, None);
        let Some(accept_task) = binding.accept_task.take() else {
            return;
        };
        drop(binding);
        accept_task.abort();
        for handle in self.clients.connections.lock().values() {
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
            endpoint.host = self.config().client_host(kind);
        }
        let mut binding = self.binding(kind);
        if binding.endpoint.replace(endpoint).as_ref() != binding.endpoint.as_ref() {
            binding.problem = None;
            if !std::mem::replace(&mut binding.is_moving, true) {
                tokio::task::spawn_local(Arc::clone(self).keep_moving(kind));
            }
        }
    }

    /// Runs until the port listens on its latest address, or is closed.
    async fn keep_moving(self: Arc<Self>, kind: PortKind) {
        let mut failed = None;
        while let Some(endpoint) = self.endpoint(kind) {
            let former = self.binding(kind).listening.clone();
            if former.as_ref() == Some(&endpoint) {
                break;
            }
            // If the port number is unchanged, close the old listener first: a wildcard address and
            // a specific address cannot be bound to the same port.
            let kept = former.filter(|former| former.port == endpoint.port);
            let is_retry =
                failed.as_ref() == Some(&endpoint) && self.binding(kind).problem.is_some();
            if is_retry {
                tokio::time::sleep(MOVE_RETRY_INTERVAL).await;
                // Each attempt on the same port would interrupt the old listener.
                if kept.is_some() || self.endpoint(kind).as_ref() != Some(&endpoint) {
                    continue;
                }
            }
            let accept_task = self.binding(kind).accept_task.take_if(|_| kept.is_some());
            if let Some(accept_task) = accept_task {
                self.binding(kind).listening = None;
                accept_task.abort();
                // Wait until the task has closed its socket.
                let _ = accept_task.await;
            }
            let error = match self.serve_at(kind, &endpoint).await {
                Ok(address) => {
                    tracing::info!(%address, "moved the client port");
                    continue;
                }
                Err(error) => error,
            };
            if let Some(former) = kept
                && let Err(restore_error) = self.serve_at(kind, &former).await
            {
                tracing::error!(%error, %restore_error, "cannot move or restore the client port; clients cannot connect");
            } else if !is_retry {
                tracing::error!(%error, "cannot move the client port; keeping the old address");
            }
            if self.endpoint(kind).as_ref() == Some(&endpoint) {
                self.binding(kind).problem = Some(format!("{}: {}", error.address(), error.source));
            }
            failed = Some(endpoint);
        }
        let mut binding = self.binding(kind);
        (binding.is_moving, binding.problem) = (false, None);
    }

    /// Binds a port at `endpoint`, and replaces the previous accept task.
    async fn serve_at(
        self: &Arc<Self>,
        kind: PortKind,
        endpoint: &Endpoint,
    ) -> Result<SocketAddr, BindError> {
        let host = Some(endpoint.host.as_str()).filter(|host| !host.is_empty());
        let listener = bind(kind, endpoint.port, host).await?;
        listener.set_backlog(self.config().listen_backlog);
        let address = listener.address;
        // The port may have been closed while its host was resolved.
        if self.binding(kind).endpoint.is_some() {
            self.open(listener);
            self.binding(kind).listening = Some(endpoint.clone());
        }
        Ok(address)
    }

    async fn listen(self: Arc<Self>, bound: Listener) {
        loop {
            match bound.listener.accept().await {
                Ok((stream, from)) => self.accept(bound.port, stream, from),
                Err(error) => {
                    // The usual cause is a lack of file descriptors. Retrying at once would spin.
                    warn_limited!(self.clients, bound.address, "accept" => %error, "cannot accept a client");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn accept(self: &Arc<Self>, port: PortKind, stream: TcpStream, from: SocketAddr) {
        // A dual-stack socket reports IPv4 clients as mapped IPv6 addresses. Convert them back.
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let Some(id) = self.clients.on_accepted(port, from) else {
            return;
        };
        let own = Arc::clone(self);
        self.dispatcher.spawn(stream, async move |stream| {
            match stream {
                Ok(stream) => socket::serve(&own, id, stream, from, port).await,
                Err(error) => warn_limited!(own.clients, from, "accept" => %error, "cannot assign the connection to a thread"),
            }
            own.clients.on_socket_closed(id, port, from);
        });
    }
}

/// A failure to listen for clients. The message includes a hint on how to fix it.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for clients on {}: {source}; {}", self.address(), self.hint())]
pub struct BindError {
    endpoint: Endpoint,
    /// The configuration key of the port.
    key: &'static str,
    source: io::Error,
}

impl BindError {
    /// Returns the address if the cause is that it does not belong to this machine.
    pub(crate) fn foreign_endpoint(&self) -> Option<&Endpoint> {
        (self.source.kind() == io::ErrorKind::AddrNotAvailable).then_some(&self.endpoint)
    }

    fn address(&self) -> String {
        match &self.endpoint {
            Endpoint { host, port } if host.is_empty() => format!("port {port}"),
            endpoint => endpoint.to_string(),
        }
    }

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
        endpoint: Endpoint {
            host: host.unwrap_or_default().to_owned(),
            port: number,
        },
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
    use keepright_data::jute::ConnectRequest;
    use std::net::IpAddr;

    pub(super) const CLIENT: SocketAddr =
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 7);

    /// Returns the configuration of a standalone server with these further lines.
    pub(super) fn config(lines: &str) -> Config {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let data_dir = crate::config::escape_path(dir.path());
        let text = format!("clientPort=2181\nclientThreads=0\ndataDir={data_dir}\n{lines}\n");
        std::fs::write(&file, text).unwrap();
        Config::load(&file).unwrap()
    }

    pub(super) fn clients(lines: &str) -> Arc<Clients> {
        Clients::new(config(lines), u64::MAX, None, std::time::Instant::now())
    }

    pub(super) fn handshake() -> ConnectRequest {
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: keepright_types::Zxid::ZERO,
            timeout_ms: 4000,
            session: Default::default(),
            password: vec![0; 16].into(),
            read_only: None,
        }
    }
}
