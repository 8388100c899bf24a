//! Connects the transport to a real network.
//!
//! A server has a UDP socket for each of its own addresses, and one for each dialed connection.
//! `quinn-udp` sends and receives many datagrams per system call, and forbids IP fragmentation.
//! Background tasks read the sockets, resolve names and reload the credentials. A name that cannot
//! be resolved never stops the server, not even its own.
//!
//! A snapshot or a large transaction may occupy the event loop for longer than peers wait for a
//! heartbeat. Replacing a busy leader would not help, because its successor would have the same
//! work. A thread therefore keeps the connections alive, unless the loop has
//! [stalled](crate::peer::stall). It neither delivers messages nor sends those of the unfinished
//! iteration.
//!
//! Spec: `spec/server/server.md`.

use crate::config::Config;
use crate::peer::identity::Identity;
use crate::peer::link_layer::LinkLayer;
use crate::peer::stall::{Iteration, StallDetector};
use crate::peer::status::Problem;
use crate::peer::transport::{Datagrams, HEARTBEAT_INTERVAL, Socket, Transport};
use crate::platform::{ThreadTimer, Udp};
use keepright_data::members::{Endpoint, PeerAddress};
use keepright_security::tls;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use parking_lot::Mutex;
use quinn_udp::{RecvMeta, Transmit};
use socket2::{Domain, Type};
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, sync::Arc, sync::Once, thread};
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tokio::{runtime::Handle, sync::Notify};

/// The time by which a heartbeat may be late before the keepalive thread sends it.
const KEEPALIVE_DELAY: Duration = Duration::from_millis(25);
/// The requested size of the kernel's socket buffers. The kernel may grant less.
const SOCKET_BUFFER_BYTES: usize = 8 << 20;
/// The number of receive buffers, which one system call can fill, and the size of each.
const BUFFERS: usize = 16;
const BUFFER_BYTES: usize = 1 << 16;

/// The reason why a server cannot communicate with its peers.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The server with this id cannot use this address from its own line.
    #[error("cannot listen for peers on {1}: {2}; correct server.{0}, or free the port")]
    Listen(ServerId, Endpoint, io::Error),
    /// The keepalive thread cannot be started.
    #[error("cannot start the keepalive thread: {0}")]
    Keepalive(#[from] io::Error),
}

impl OpenError {
    /// Returns the address if the cause is that it does not belong to this machine.
    pub(crate) fn foreign_endpoint(&self) -> Option<&Endpoint> {
        match self {
            Self::Listen(_, at, error) if error.kind() == ErrorKind::AddrNotAvailable => Some(at),
            _ => None,
        }
    }
}

/// The sockets and background tasks of a server's transport. Its methods must be called on a
/// `LocalSet`. Lock the transport before any other field.
pub struct Network {
    /// Signals that the event loop should process peer messages and end an iteration.
    pub wake: Notify,
    /// The last iteration that the event loop has ended.
    last_iteration: Mutex<Iteration>,
    /// Wakes the keepalive thread. An event loop that is on time always postpones it.
    keepalive_timer: ThreadTimer,
    /// The tick for which the event loop has last set that timer.
    guarded_tick: Mutex<Option<Instant>>,
    /// Wakes the tasks in `watches`.
    address_review: Notify,
    me: ServerId,
    /// Whether this server listens on all addresses, because of `quorumListenOnAllIPs` or a
    /// wildcard in its own line. A reconfiguration replaces a wildcard with an address that may not
    /// be a local one.
    listen_on_all_ips: bool,
    transport: Arc<Mutex<Transport>>,
    /// Each socket, and the task that reads it.
    sockets: Mutex<BTreeMap<Socket, (Arc<Udp>, Task)>>,
    /// The line of each server, and the task that resolves it.
    watches: Mutex<BTreeMap<ServerId, (PeerAddress, Task)>>,
    /// The reason why this server has not bound the addresses in its current line yet.
    listen_problem: Mutex<Option<String>>,
    buffer: Mutex<Vec<u8>>,
    partition: Mutex<Partition>,
}

/// A network partition that a test has injected. See [`Network::disconnect`].
#[derive(Default)]
struct Partition {
    peers: ServerSet,
    /// The sockets that were dialed to these peers. They are neither read nor written.
    sockets: BTreeMap<Socket, Arc<Udp>>,
}

/// A task that ends when this handle is dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Network {
    /// Binds the addresses in this server's line `own`, except the one that `bound` already has. A
    /// standalone server has none.
    ///
    /// # Errors
    /// Fails if a port is in use, if an IP address in the line is not a local one, or if a thread
    /// cannot be started.
    pub async fn open(
        config: &Config,
        own: Option<&PeerAddress>,
        bound: Option<UdpSocket>,
        link_layer: &LinkLayer,
    ) -> Result<Arc<Self>, OpenError> {
        let is_wildcard = own.is_some_and(|own| own.peer().is_wildcard());
        let network = Arc::new(Self {
            wake: Notify::new(),
            last_iteration: Mutex::new(Iteration {
                ended_at: Instant::now(),
                cpu_limit: None,
            }),
            keepalive_timer: ThreadTimer::new()?,
            guarded_tick: Mutex::default(),
            address_review: Notify::new(),
            me: config.my_id,
            listen_on_all_ips: config.peers.listen_on_all_ips || is_wildcard,
            transport: Arc::clone(&link_layer.transport),
            sockets: Mutex::default(),
            watches: Mutex::default(),
            listen_problem: Mutex::default(),
            buffer: Mutex::new(vec![0; BUFFERS * BUFFER_BYTES]),
            partition: Mutex::default(),
        });
        if let Some((socket, own)) = bound.zip(own) {
            let adopt = || {
                let id = Socket::Listening(socket.local_addr()?);
                let udp = Udp::new(socket.into(), SOCKET_BUFFER_BYTES);
                udp.map(|udp| network.read_socket(id, udp.into()))
            };
            adopt().map_err(|error| OpenError::Listen(config.my_id, own.peer().clone(), error))?;
        }
        for at in own.iter().flat_map(|it| &it.addresses).map(|it| &it.peer) {
            // DNS may not know a new host yet, or may still have its previous address.
            if let Err(error) = network.listen(at).await
                && (at.host.parse::<IpAddr>().is_ok() || error.kind() == ErrorKind::AddrInUse)
            {
                return Err(OpenError::Listen(config.my_id, at.clone(), error));
            }
        }
        let shared = Arc::clone(&network);
        let limit = config.tick_time * config.sync_limit;
        let thread = thread::Builder::new().name("keepalive".to_owned());
        let detector = StallDetector::new();
        thread.spawn(move || shared.keep_alive(limit, detector))?;
        let files = config.peers.credentials.iter().flat_map(|it| it.files());
        let files = files.collect();
        let config = config.clone();
        let transport = Arc::clone(&network.transport);
        let apply = move |identity| {
            transport.lock().set_identity(identity);
            tracing::info!("reloaded peer credentials");
        };
        tls::reload_on_change(files, move || Identity::load(&config), apply);
        Ok(network)
    }

    /// Records the end of an iteration. After each tick of the transport, this also postpones the
    /// keepalive thread and closes the unused sockets.
    pub fn on_iteration(&self, iteration: Iteration) {
        let transport = self.transport.lock();
        *self.last_iteration.lock() = iteration;
        if let Some(tick) = transport.next_tick
            && self.guarded_tick.lock().replace(tick) != Some(tick)
        {
            self.keepalive_timer.set(tick + KEEPALIVE_DELAY);
            let mut sockets = self.sockets.lock();
            sockets.retain(|id, _| matches!(id, Socket::Listening(_)) || transport.uses(*id));
        }
    }

    /// Resolves the names whose addresses may be wrong. Call this once per second. Other names of
    /// peers are resolved at every 60th call, and the server's own names at every fifth.
    pub fn review_addresses(&self) {
        self.address_review.notify_waiters();
    }

    /// Returns the reason why this server does not listen on a peer address in its own line.
    pub fn listen_problem(&self) -> Option<String> {
        self.listen_problem.lock().clone()
    }

    /// Resolves the addresses of exactly these servers from now on, and rebinds if this server's
    /// own address has changed.
    pub fn watch(self: &Arc<Self>, servers: &BTreeMap<ServerId, PeerAddress>) {
        let mut watches = self.watches.lock();
        watches.retain(|id, (known, _)| servers.get(id) == Some(known));
        if !watches.contains_key(&self.me) {
            *self.listen_problem.lock() = None;
        }
        for (id, line) in servers {
            let watch = Arc::clone(self).watch_server(*id, line.clone());
            let start = || (line.clone(), Task(spawn_local(watch)));
            watches.entry(*id).or_insert_with(start);
        }
    }

    /// Loses all datagrams on the connections that this server dials to `peers`, and restores the
    /// connections to all other servers. If the peers do the same, the network is partitioned.
    ///
    /// Only tests call this. It sets the sockets aside, so that sending and receiving need no
    /// check.
    pub fn disconnect(self: &Arc<Self>, peers: ServerSet) {
        let transport = self.transport.lock();
        let mut partition = self.partition.lock();
        partition.peers = peers.clone();
        let is_cut = |id: &Socket| id.peer().is_some_and(|peer| peers.contains(peer));
        for (id, udp) in std::mem::take(&mut partition.sockets) {
            if is_cut(&id) {
                partition.sockets.insert(id, udp);
            } else if transport.uses(id) {
                // Discard what has arrived during the partition.
                udp.discard_received();
                self.read_socket(id, udp);
            }
        }
        let mut sockets = self.sockets.lock();
        let cut = Vec::from_iter(sockets.keys().copied().filter(is_cut));
        let cut = cut.iter().filter_map(|id| sockets.remove_entry(id));
        partition
            .sockets
            .extend(cut.map(|(id, (udp, _))| (id, udp)));
    }

    /// Closes all sockets now, as the end of the process would.
    pub fn close(&self) {
        // The task for this server's own line would bind its address again.
        self.watches.lock().clear();
        self.sockets.lock().clear();
    }

    /// Sends a datagram. If that fails, it is lost, as in any network.
    pub fn send(self: &Arc<Self>, datagrams: Datagrams<'_>) {
        // The keepalive thread cannot start the task that reads a new socket.
        if matches!(datagrams.socket, Socket::Dialed(..))
            && Handle::try_current().is_ok()
            && let Err(error) = self.open_socket(datagrams.socket, datagrams.remote)
        {
            static FIRST: Once = Once::new();
            FIRST
                .call_once(|| tracing::warn!(to = %datagrams.remote, %error, "cannot open socket"));
        }
        let sockets = self.sockets.lock();
        let Some((udp, _)) = sockets.get(&datagrams.socket) else {
            return;
        };
        let transmit = Transmit {
            destination: datagrams.remote,
            ecn: None,
            contents: datagrams.bytes,
            segment_size: None,
            src_ip: datagrams.local_ip,
        };
        // The first attempt may only report the ICMP error of an earlier datagram.
        let send = || udp.send(&transmit);
        if let Err(error) = send().or_else(|_| send()) {
            tracing::debug!(to = %datagrams.remote, %error, "failed to send datagram");
        }
    }

    /// Passes the datagrams of one system call to the transport. Returns whether more may be
    /// waiting.
    fn receive(&self, socket: Socket, udp: &Udp) -> bool {
        let mut transport = self.transport.lock();
        let mut buffer = self.buffer.lock();
        let mut chunks = buffer.chunks_mut(BUFFER_BYTES);
        let mut parts = [(); BUFFERS].map(|()| IoSliceMut::new(chunks.next().unwrap_or_default()));
        let mut metas = [RecvMeta::default(); BUFFERS];
        let received = udp.receive(&mut parts, &mut metas);
        let now = Instant::now();
        for (part, meta) in parts.iter().zip(&metas).take(received.unwrap_or(0)) {
            let datagrams = Datagrams {
                socket,
                remote: meta.addr,
                local_ip: meta.dst_ip,
                bytes: &part[..meta.len],
                segment_size: meta.stride,
            };
            transport.on_datagrams(now, datagrams);
        }
        if received == Err(ErrorKind::ConnectionRefused) {
            transport.on_port_closed(now, socket);
        }
        self.wake.notify_one();
        let is_full = |count| count == BUFFERS.min(quinn_udp::BATCH_SIZE);
        received.map_or_else(|error| error != ErrorKind::WouldBlock, is_full)
    }

    /// Opens a socket, unless it is open already. A dialed socket is connected to `address`, so
    /// that it receives ICMP errors.
    fn open_socket(self: &Arc<Self>, id: Socket, address: SocketAddr) -> io::Result<Socket> {
        if self.sockets.lock().contains_key(&id) {
            return Ok(id);
        }
        if (id.peer()).is_some_and(|peer| self.partition.lock().peers.contains(peer)) {
            return Ok(id);
        }
        let socket = socket2::Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        let _ = socket.set_only_v6(true); // IPv4 has its own socket.
        match id {
            Socket::Listening(_) => socket.bind(&address.into())?,
            Socket::Dialed(..) => socket.connect(&address.into())?,
        }
        self.read_socket(id, Udp::new(socket, SOCKET_BUFFER_BYTES)?.into());
        Ok(id)
    }

    /// Adds a socket, and starts the task that reads it.
    fn read_socket(self: &Arc<Self>, id: Socket, udp: Arc<Udp>) {
        let network = Arc::clone(self);
        let watched = Arc::clone(&udp);
        let task = spawn_local(async move {
            while let Ok(has_more) = watched.when_ready(|| network.receive(id, &watched)).await {
                if has_more {
                    yield_now().await; // A flood must not starve the event loop.
                }
            }
        });
        self.sockets.lock().insert(id, (udp, Task(task)));
    }

    /// Binds the local addresses of one of this server's endpoints, and returns their sockets.
    async fn listen(self: &Arc<Self>, own: &Endpoint) -> io::Result<Vec<Socket>> {
        // The second family of a wildcard or loopback address lets an ensemble mix IPv4 and IPv6.
        let mut optional: Vec<IpAddr> = Vec::new();
        let needed = if self.listen_on_all_ips || own.is_wildcard() {
            optional.push(Ipv6Addr::UNSPECIFIED.into());
            vec![(Ipv4Addr::UNSPECIFIED, own.port).into()]
        } else {
            resolve(own).await?
        };
        if needed.iter().all(|it| it.ip().is_loopback()) {
            let both = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            let is_missing = |ip: &IpAddr| needed.iter().all(|it| it.is_ipv4() != ip.is_ipv4());
            optional.extend(both.into_iter().filter(is_missing));
            // Some systems map their own name to loopback, while other hosts resolve it correctly.
            // The dialed sockets show the addresses at which those hosts reach this one.
            if own.host != "localhost" && own.host.parse::<IpAddr>().is_err() {
                let sockets = self.sockets.lock();
                let local = sockets.values().filter_map(|(udp, _)| udp.local_ip());
                optional.extend(local.filter(|ip| !ip.is_loopback()));
            }
        }
        let bind = |address| self.open_socket(Socket::Listening(address), address);
        let mut bound = Vec::new();
        for result in needed.into_iter().map(bind) {
            // A name may also have addresses of other hosts.
            if !matches!(&result, Err(error) if error.kind() == ErrorKind::AddrNotAvailable) {
                bound.push(result?);
            }
        }
        bound.first().ok_or(ErrorKind::AddrNotAvailable)?;
        bound.extend(optional.iter().flat_map(|ip| bind((*ip, own.port).into())));
        Ok(bound)
    }

    /// Keeps the addresses of a peer, or the listening sockets of this server, up to date.
    async fn watch_server(self: Arc<Self>, id: ServerId, line: PeerAddress) {
        let period = if id == self.me { 5 } else { 60 };
        let mut was_failing = false;
        let mut has_listened = false;
        for interval in (0..period).cycle() {
            let is_missing = id != self.me && self.transport.lock().needs_address(id);
            if interval == 0 || is_missing || was_failing {
                let problem = self.refresh(id, &line, was_failing).await;
                was_failing = problem.is_some();
                // A later failure of DNS leaves the sockets open.
                if id == self.me && !has_listened {
                    has_listened = !was_failing;
                    *self.listen_problem.lock() = problem;
                }
            }
            self.address_review.notified().await;
        }
    }

    /// Resolves the line of one server. Returns the reason if this server cannot bind its own.
    async fn refresh(
        self: &Arc<Self>,
        id: ServerId,
        line: &PeerAddress,
        is_retry: bool,
    ) -> Option<String> {
        let mut sockets = Vec::new();
        let mut addresses = Vec::new();
        let mut problem = None;
        for at in line.addresses.iter().map(|it| &it.peer) {
            let result = if id == self.me {
                self.listen(at).await.map(|found| sockets.extend(found))
            } else {
                resolve(at).await.map(|found| addresses.extend(found))
            };
            problem = problem.or(result.err().map(|error| format!("{at}: {error}")));
        }
        if id != self.me {
            let found = problem.take().filter(|_| addresses.is_empty());
            let found = found.map_or(Ok(addresses), |it| Err(Problem::Unresolved(it)));
            let mut transport = self.transport.lock();
            transport.set_addresses(Instant::now(), id, found);
            self.wake.notify_one();
        } else if problem.is_none() {
            // The previous sockets stay open until all new ones work.
            let is_wanted = |id: &Socket| matches!(id, Socket::Dialed(..)) || sockets.contains(id);
            self.sockets.lock().retain(|id, _| is_wanted(id));
        } else if !is_retry {
            tracing::warn!(problem, "cannot listen on own peer address; retrying");
        }
        problem
    }

    /// Runs the transport while the event loop is late by less than `limit` and has not stalled.
    /// Returns when no other reference to this network is left.
    fn keep_alive(self: Arc<Self>, limit: Duration, mut detector: StallDetector) {
        while Arc::strong_count(&self) > 1 {
            let transport = self.transport.lock();
            let sockets = self.sockets.lock();
            let open = Vec::from_iter(sockets.iter().map(|(id, it)| (*id, Arc::clone(&it.0))));
            let due = transport.next_tick.map(|at| at + KEEPALIVE_DELAY);
            drop((transport, sockets));
            let wait = due.map(|due| due.saturating_duration_since(Instant::now()));
            let last = *self.last_iteration.lock();
            if wait == Some(Duration::ZERO)
                && last.ended_at.elapsed() < limit
                && !detector.has_stalled(last)
            {
                for (id, udp) in &open {
                    (0..8).all(|_| self.receive(*id, udp));
                }
                let mut transport = self.transport.lock();
                transport.transmit(Instant::now(), |datagrams| self.send(datagrams));
            }
            drop(open);
            let wait = wait.filter(|wait| !wait.is_zero());
            let wait = wait.unwrap_or(HEARTBEAT_INTERVAL + KEEPALIVE_DELAY);
            self.keepalive_timer.set(Instant::now() + wait);
            self.keepalive_timer.wait();
        }
    }
}

/// Returns the addresses of an endpoint. As a destination, a wildcard means this host.
async fn resolve(endpoint: &Endpoint) -> io::Result<Vec<SocketAddr>> {
    let host = (!endpoint.is_wildcard()).then_some(&*endpoint.host);
    let found = tokio::net::lookup_host((host.unwrap_or("127.0.0.1"), endpoint.port)).await?;
    let mut found = Vec::from_iter(found);
    found
        .iter_mut()
        .for_each(|at| at.set_ip(at.ip().to_canonical()));
    Ok(found)
}
