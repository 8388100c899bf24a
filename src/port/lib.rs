//! The client port: ZooKeeper's protocol over TCP.
//!
//! Spec: `spec/6-server.md`, "Clients". What it must never do: panic on what a client sends, let one
//! client take memory without bound, or change the order of a connection's requests and answers.
//!
//! Connections are accepted by the thread of the event loop, and served by that or by those of `threads.rs`. Requests wait in `turns.rs` until
//! the loop takes them, unless a view answers them (`exchange.rs`); answers wait beside their connection until its client takes them.

mod answers;
pub mod audit;
mod auth;
mod commands;
mod connection;
mod descriptors;
mod digest_md5;
mod exchange;
mod figures;
pub mod frames;
mod handle;
mod handover;
#[cfg(test)]
mod handover_tests;
mod listings;
mod lists;
mod mask;
mod notices;
mod operation;
mod overview;
mod quorum;
mod stats;
mod status;
mod stranger;
mod threads;
mod throttle;
pub mod turns;
mod words;

pub use exchange::Held;
pub use overview::{Overview, Requests};
pub use stats::Stats;
pub use status::{Start, Status};
pub use threads::Threads;

use config::Config;
use exchange::Published;
use handle::Handle;
use handover::Handover;
use mask::TraceMask;
use members::Endpoint;
use notices::Notices;
use parking_lot::Mutex;
use service::stats::Mode;
use stateright::actor::Id;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, RwLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};
use threads::Dispatcher;
use throttle::{Arrival, Throttle};
use tls::FreshAcceptor;
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::task::JoinHandle;
use traces::Traces;
use turns::Turns;
use types::Zxid;
use zab::DiskState;

/// A client connection: never used twice while the server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(u64);

impl ConnectionId {
    /// Above every server id.
    const FIRST: Self = Self(1 << 32);

    /// The connection behind an actor id, or `None` if that is a server's.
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

/// ZooKeeper's version, as far as scripts and clients go by it, and ours.
const VERSION: &str = concat!(
    "3.9.5-keepright-",
    env!("CARGO_PKG_VERSION"),
    ", built on ",
    env!("KEEPRIGHT_BUILT")
);

/// A four-letter word wants to know how the server is.
pub type StatusRequest = oneshot::Sender<Status>;

/// The client port of one server.
pub struct ClientPort {
    config: Config,
    /// What takes the connections of the secure port, if there is one.
    tls: Option<Arc<FreshAcceptor>>,
    /// To the event loop.
    words: mpsc::UnboundedSender<StatusRequest>,
    /// Who is told where the time of requests goes, if somebody wants to know.
    traces: Option<Arc<Traces>>,
    dispatcher: Dispatcher,
    handover: Handover<Published>,
    next: AtomicU64,
    begun: Instant,
    connections: Mutex<BTreeMap<ConnectionId, Arc<Handle>>>,
    /// Those that have not asked for a session yet; four-letter words never do.
    newcomers: Mutex<BTreeMap<ConnectionId, SocketAddr>>,
    /// How many sockets each address has at each port; also those that have not said anything yet.
    sockets: Mutex<HashMap<(Port, IpAddr), u32>>,
    /// How many that are together, and how many there may be.
    socket_count: AtomicU64,
    most_sockets: u64,
    stats: Mutex<Stats>,
    /// The requests that wait for the event loop.
    turns: Mutex<Turns>,
    /// There may be one.
    requested: Notify,
    /// The bytes that large requests may still have.
    large_requests: Semaphore,
    /// Each of those who wait for some has a clone.
    waiting: Arc<()>,
    /// One for each processor: who makes an answer that takes long has it.
    long_reads: Semaphore,
    lists: Arc<lists::Lists>,
    throttle: Mutex<Throttle>,
    notices: Notices,
    mask: TraceMask,
    /// Who takes connections without TLS, and where; an empty host stands for all addresses.
    doorman: Mutex<Option<JoinHandle<()>>>,
    place: Mutex<Option<Endpoint>>,
}

/// One of the two ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Port {
    Plain,
    /// The one with TLS.
    Secure,
}

/// A port that is bound.
pub struct Door {
    port: Port,
    listener: TcpListener,
}

/// Where it really is: the system may have chosen the number.
impl fmt::Display for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.listener.local_addr() {
            Ok(address) => write!(f, "port {}", address.port())?,
            Err(error) => write!(f, "a port that is not known ({error})")?,
        }
        match self.port {
            Port::Plain => Ok(()),
            Port::Secure => f.write_str(" with TLS"),
        }
    }
}

impl ClientPort {
    /// A port that sends the questions of four-letter words to `words`. It does nothing before [`Self::open`].
    ///
    /// # Errors
    /// If the files for TLS cannot be used, in words that say what to do.
    pub fn new(
        config: Config,
        words: mpsc::UnboundedSender<StatusRequest>,
        traces: Option<Arc<Traces>>,
        dispatcher: Dispatcher,
    ) -> Result<Arc<Self>, String> {
        let tls = config.security.tls.as_ref().map(FreshAcceptor::new);
        let throttling = &config.throttling;
        let throttle = Throttle::new(throttling.connections.clone(), Instant::now());
        Ok(Arc::new(Self {
            tls: tls.transpose()?,
            words,
            traces,
            dispatcher,
            handover: Handover::new(),
            next: AtomicU64::new(ConnectionId::FIRST.0),
            begun: Instant::now(),
            connections: Mutex::default(),
            newcomers: Mutex::default(),
            sockets: Mutex::default(),
            socket_count: AtomicU64::new(0),
            most_sockets: descriptors::for_clients(),
            stats: Mutex::default(),
            turns: Mutex::new(Turns::new(throttling.outstanding, throttling.at_a_time)),
            requested: Notify::new(),
            large_requests: Semaphore::new(throttling.large_requests),
            waiting: Arc::default(),
            long_reads: Semaphore::new(available_parallelism().map_or(1, usize::from)),
            lists: Arc::default(),
            throttle: Mutex::new(throttle),
            notices: Notices::default(),
            mask: TraceMask::default(),
            doorman: Mutex::default(),
            place: Mutex::new(config.client_port.map(|port| Endpoint {
                host: config.client_address.clone().unwrap_or_default(),
                port,
            })),
            config,
        }))
    }

    /// Binds the configured addresses.
    ///
    /// # Errors
    /// If an address cannot be found or is in use, in words that say what to do.
    pub async fn bind(&self) -> Result<Vec<Door>, String> {
        let mut doors = Vec::new();
        if let Some(port) = self.config.client_port {
            let address = self.config.client_address.as_deref();
            let listener = bind(port, address, "clientPort").await?;
            let port = Port::Plain;
            doors.push(Door { port, listener });
        }
        if let Some(tls) = &self.config.security.tls {
            let listener = bind(tls.port, tls.address.as_deref(), "secureClientPort").await?;
            let port = Port::Secure;
            doors.push(Door { port, listener });
        }
        Ok(doors)
    }

    /// Accepts connections from now on. Runs on a `LocalSet`.
    pub fn open(self: &Arc<Self>, door: Door) {
        let is_plain = door.port == Port::Plain;
        if let Some(tls) = self.tls.as_ref().filter(|_| !is_plain) {
            tls.follow();
        }
        let doorman = tokio::task::spawn_local(Arc::clone(self).listen(door));
        if is_plain && let Some(former) = self.doorman.lock().replace(doorman) {
            former.abort();
        }
    }

    /// Takes connections without TLS at this place, as soon as that can be had, if it is another one. Connections that there are go on. Runs on
    /// a `LocalSet`.
    pub fn move_to(self: &Arc<Self>, mut place: Endpoint) {
        if place.host.is_empty() {
            place.host = self.config.client_address.clone().unwrap_or_default();
        }
        let former = self.place.lock().replace(place.clone());
        if former.as_ref() == Some(&place) {
            return;
        }
        let own = Arc::clone(self);
        tokio::task::spawn_local(async move {
            // A port that is kept cannot be had twice: "all addresses" and one of them are in each other's way.
            let kept = former.filter(|former| former.port == place.port);
            let doorman = own.doorman.lock().take_if(|_| kept.is_some());
            if let Some(doorman) = doorman {
                doorman.abort();
                // It has ended when its socket is closed.
                let _ = doorman.await;
            }
            match (own.serve_at(&place).await, kept) {
                (Ok(at), _) => tracing::info!("clients are served at {at} from now on"),
                (Err(problem), None) => tracing::error!("{problem}; the old port stays in use"),
                (Err(problem), Some(former)) => match own.serve_at(&former).await {
                    Ok(at) => tracing::error!("{problem}; clients are served at {at} as before"),
                    Err(again) => tracing::error!("{problem}; {again}; no client can connect"),
                },
            }
        });
    }

    /// Accepts connections without TLS there, and nowhere else.
    async fn serve_at(self: &Arc<Self>, place: &Endpoint) -> Result<SocketAddr, String> {
        let host = Some(place.host.as_str()).filter(|host| !host.is_empty());
        let listener = bind(place.port, host, "clientPort").await?;
        let at = listener.local_addr().map_err(|error| error.to_string())?;
        let port = Port::Plain;
        self.open(Door { port, listener });
        Ok(at)
    }

    async fn listen(self: Arc<Self>, door: Door) {
        let at = door.listener.local_addr();
        let at = at.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
        loop {
            match door.listener.accept().await {
                Ok((stream, from)) => self.accept(door.port, stream, from),
                Err(error) => {
                    // Too many open files, mostly: trying again at once would only burn time.
                    self.warn(at, "accept", &format!("cannot accept a client: {error}"));
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn accept(self: &Arc<Self>, port: Port, stream: TcpStream, from: SocketAddr) {
        // An IPv4 address is shown as one, though the socket is for both families.
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let source = (port, from.ip());
        if let Err(reason) = self.let_in(source) {
            self.stats.lock().arrivals.rejected += 1;
            return self.warn(from, "refused", &format!("refused, {reason}"));
        }
        let id = ConnectionId(self.next.fetch_add(1, Relaxed));
        if port == Port::Plain {
            let arrivals = &mut self.stats.lock().arrivals;
            match from.ip().is_loopback() {
                true => arrivals.clear_local += 1,
                false => arrivals.clear_remote += 1,
            }
        }
        self.newcomers.lock().insert(id, from);
        let tls = self.tls.as_ref().filter(|_| port == Port::Secure);
        let tls = tls.map(|acceptor| acceptor.tls());
        let own = Arc::clone(self);
        self.dispatcher.spawn(stream, async move |stream| {
            match stream {
                Ok(stream) => connection::serve(&own, id, stream, from, tls).await,
                Err(error) => own.warn(from, "accept", &format!("cannot be served: {error}")),
            }
            own.forget(id, source);
        });
    }

    /// Counts a socket, or says why there may not be another one.
    fn let_in(&self, source: (Port, IpAddr)) -> Result<(), String> {
        let limit = self.config.max_client_cnxns;
        let most = self.config.max_cnxns;
        let count = self.socket_count.load(Relaxed);
        if most > 0 && count >= most.into() {
            return Err(format!("there are {most} connections (maxCnxns)"));
        }
        if count >= self.most_sockets {
            return Err(format!(
                "there are {count} connections, and the other files that this process may open are for its data; raise its limit \
                 (ulimit -Hn, or LimitNOFILE of systemd)"
            ));
        }
        let mut sockets = self.sockets.lock();
        let own = sockets.entry(source).or_default();
        if limit > 0 && *own >= limit {
            let address = source.1;
            return Err(format!(
                "{address} has {limit} connections (maxClientCnxns)"
            ));
        }
        *own += 1;
        self.socket_count.fetch_add(1, Relaxed);
        Ok(())
    }

    fn forget(&self, id: ConnectionId, source: (Port, IpAddr)) {
        let mut sockets = self.sockets.lock();
        if let Some(count) = sockets.get_mut(&source) {
            *count -= 1;
            if *count == 0 {
                sockets.remove(&source);
            }
        }
        drop(sockets);
        self.socket_count.fetch_sub(1, Relaxed);
        self.newcomers.lock().remove(&id);
        let handle = self.connections.lock().remove(&id);
        if handle.is_some() {
            self.turns.lock().leave(id);
            self.requested.notify_one();
        }
    }

    /// Whether another client may connect now.
    fn admits(&self, arrival: Arrival) -> bool {
        let mut throttle = self.throttle.lock();
        let deficit = throttle.deficit(Instant::now(), arrival);
        let arrivals = &mut self.stats.lock().arrivals;
        arrivals.sessions += 1;
        arrivals.renewed += u64::from(arrival == Arrival::Renewed);
        arrivals.deficit.add(deficit);
        arrivals.throttled += u64::from(deficit > 0);
        deficit == 0
    }

    /// Waits until there is room for a request of so many bytes.
    async fn room_for(&self, length: usize) -> Option<SemaphorePermit<'_>> {
        let length = length.min(self.config.throttling.large_requests);
        // The semaphore is never closed.
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let _waiting = Arc::clone(&self.waiting);
        self.large_requests.acquire_many(length).await.ok()
    }

    /// Whether somebody waits for memory that others hold.
    fn is_crowded(&self) -> bool {
        Arc::strong_count(&self.waiting) > 1 || self.turns.lock().is_full()
    }

    /// Says what is wrong with a client, unless the like was said of its address a moment ago.
    fn warn(&self, from: SocketAddr, kind: &'static str, problem: &str) {
        let address = from.ip().to_canonical();
        match self.notices.is_due(Instant::now(), address, kind) {
            true => tracing::warn!("{from}: {problem}"),
            false => tracing::debug!("{from}: {problem}"),
        }
    }

    /// Whether clients are served, and the ensemble can count on this server: the next one may be stopped. `None` if it is just stopping itself.
    pub async fn is_ready(&self) -> Option<bool> {
        self.standing().await.map(|(is_ready, _)| is_ready)
    }

    /// The same, with the server's part in the ensemble.
    pub async fn standing(&self) -> Option<(bool, &'static str)> {
        let status = self.status().await?;
        let mode = status.stats.mode;
        let is_ready = mode != Mode::Looking && status.quorum.disk_state != DiskState::Wiped;
        Some((is_ready, mode.name()))
    }

    /// The AdminServer speaks TLS, and is asked in the clear.
    pub fn on_clear_admin(&self) {
        self.stats.lock().arrivals.clear_admin += 1;
    }

    /// The metrics for Prometheus, with those of the process or without; `None` if the server is just stopping.
    pub async fn metrics(&self, with_process: bool) -> Option<String> {
        let mut metrics = figures::figures(self, &self.status().await?);
        if with_process {
            metrics.extend(metrics::process());
        }
        Some(metrics::prometheus(&metrics))
    }

    /// What the server is doing, in lines of `name: value` and those of `mntr`.
    pub fn report(&self, status: &Status) -> String {
        words::report(self, status)
    }

    /// A client is sent away because it has seen a later transaction than this server: after a restore all of them are.
    pub fn on_client_ahead(&self, id: ConnectionId, seen: Zxid, here: Zxid) {
        if let Some(handle) = self.connections.lock().get(&id) {
            let from = handle.stats.lock().address;
            let (seen, here) = (seen.0, here.0);
            let problem = format!(
                "sent away: it has seen zxid 0x{seen:x}, and this server is at 0x{here:x}. A server that is behind serves it in a moment; \
                 after a restore of older data, or at the wrong ensemble, the client must be restarted"
            );
            self.warn(from, "ahead", &problem);
        }
    }

    /// How many connections there are, with those that have no session yet.
    fn connection_count(&self) -> u64 {
        self.socket_count.load(Relaxed)
    }

    /// A moment in milliseconds of a clock that only goes forward; 0 if there was none.
    fn elapsed(&self, moment: Option<Instant>) -> u128 {
        moment.map_or(0, |moment| moment.duration_since(self.begun).as_millis())
    }

    /// Asks the event loop how the server is; `None` if it is just stopping.
    async fn status(&self) -> Option<Status> {
        let (answer, status) = oneshot::channel();
        // The loop is gone only when the server stops.
        let _ = self.words.send(answer);
        status.await.ok()
    }
}

/// Binds a port, on all addresses unless one is named. `key` is what the configuration calls it.
async fn bind(port: u16, address: Option<&str>, key: &str) -> Result<TcpListener, String> {
    let shown = match address {
        Some(host) => format!("{host}:{port}"),
        None => format!("port {port}"),
    };
    listen(port, address).await.map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse => {
                format!("stop the program that uses it, or choose another {key}")
            }
            io::ErrorKind::AddrNotAvailable => {
                format!("this machine has no such address: mend {key}Address")
            }
            io::ErrorKind::PermissionDenied => {
                format!("choose a {key} above 1023, or let this program use lower ones")
            }
            _ => format!("choose another {key} or {key}Address"),
        };
        format!("cannot listen for clients on {shown}: {error}; {remedy}")
    })
}

/// Binds a port of one host, or of all addresses: of both families, or of IPv4 alone where there is no other.
pub async fn listen(port: u16, host: Option<&str>) -> io::Result<TcpListener> {
    if let Some(host) = host {
        let addresses: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
        return TcpListener::bind(&addresses[..]).await;
    }
    let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    match TcpListener::bind(any).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind(("0.0.0.0", port)).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_has_ended_makes_room_for_another_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = "clientPort=2181\nmaxClientCnxns=2\nmaxCnxns=3\ndataDir=";
        std::fs::write(&file, format!("{text}{}\n", dir.path().display())).unwrap();
        let (words, _) = mpsc::unbounded_channel();
        let port = ClientPort::new(
            Config::load(&file).unwrap(),
            words,
            None,
            Dispatcher::default(),
        )
        .unwrap();
        let [one, other] = [1, 2].map(|last| (Port::Plain, IpAddr::from([10, 0, 0, last])));
        for _ in 0..3 {
            let let_in = [one, one, one, other, other].map(|source| port.let_in(source).is_ok());
            assert_eq!(let_in, [true, true, false, true, false]);
            for (id, source) in (0..).map(ConnectionId).zip([one, one, other]) {
                let address = SocketAddr::new(source.1, 7);
                port.newcomers.lock().insert(id, address);
                port.forget(id, source);
            }
            assert!(port.newcomers.lock().is_empty() && port.sockets.lock().is_empty());
        }
    }
}
