//! The peer sockets and their background tasks, which resolve peer names, detect closed ports, and
//! apply changes to this server's address and credentials.
//!
//! A peer name that cannot be resolved never stops the server.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D23 in `spec/deviations.toml`.

use crate::channel::{Identity, system_random};
use crate::keepalive::Keepalive;
use crate::offload::Batch;
use crate::sockets::{Senders, SocketError, Sockets};
use crate::transport::HeartbeatDatagram;
use config::{Config, Credentials};
use members::{Members, PeerAddress, QuorumAddress};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UdpSocket, lookup_host};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::{JoinHandle, spawn_blocking, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use types::ServerId;
use types::quorum::ServerSet;

/// The intervals for resolving the name of an unreachable peer and of a reachable one. The first is
/// also the interval of other periodic retries.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The interval and the timeout of port probes. The failure of a peer with a longer round trip is
/// detected a little later.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);

/// A notification from a background task.
#[derive(Debug)]
pub enum PeerEvent {
    /// A peer's name resolved to these addresses. Datagrams are sent to the first.
    Address(ServerId, Vec<SocketAddr>),
    /// A peer's host reported that its port is closed.
    PortClosed(ServerId),
    /// The credential files have changed, and this identity was loaded from them.
    Credentials(Box<Identity>),
    /// This server has opened sockets at its new addresses.
    Rebound(Vec<QuorumAddress>, Sockets),
}

/// The reason why the peer sockets cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// This server's own address cannot be used.
    #[error(
        "{source}; correct server.{id} in the configuration, or stop the program that uses the port"
    )]
    Sockets {
        /// The id of this server.
        id: ServerId,
        /// The underlying error.
        source: SocketError,
    },
    /// The keepalive thread cannot be started.
    #[error("cannot start the keepalive thread: {0}")]
    Keepalive(io::Error),
}

/// The peer sockets of a server. A standalone server has no sockets.
pub struct PeerSockets {
    me: ServerId,
    own: Option<Listener>,
    buffer: RefCell<Vec<u8>>,
    batch: Batch,
    /// The configured addresses of each peer, and the task that resolves and probes them.
    watches: BTreeMap<ServerId, (Vec<QuorumAddress>, JoinHandle<()>)>,
    events: UnboundedSender<PeerEvent>,
    /// The peers with a working link in both directions.
    reachable: Rc<Cell<ServerSet>>,
    /// The time for which heartbeats continue while the event loop is busy.
    max_busy_time: Duration,
    /// Whether this server listens on all addresses, because of `quorumListenOnAllIPs` or a
    /// wildcard in its own line.
    listen_on_all_ips: bool,
}

struct Listener {
    /// The addresses on which this server listens, or is about to listen.
    addresses: Vec<QuorumAddress>,
    /// The task that tries to bind new addresses.
    rebind_task: Option<JoinHandle<()>>,
    sockets: Sockets,
    keepalive: Keepalive,
}

impl PeerSockets {
    /// Binds this server's peer addresses. `stored` is its line according to the history, which
    /// replaces the configured one.
    ///
    /// # Errors
    /// Fails if an address cannot be resolved or bound, or if a thread cannot be started.
    pub async fn open(
        config: &Config,
        stored: Option<&PeerAddress>,
        events: UnboundedSender<PeerEvent>,
    ) -> Result<Self, OpenError> {
        let mut peers = Self {
            me: config.my_id,
            own: None,
            buffer: vec![0; 1 << 16].into(),
            batch: Batch::default(),
            watches: BTreeMap::new(),
            events,
            reachable: Rc::default(),
            max_busy_time: config.tick_time * config.sync_limit,
            listen_on_all_ips: config.peers.listen_on_all_ips,
        };
        let servers = config.members.as_ref().map(Members::servers);
        let Some(own) = servers.and_then(|servers| servers.get(&config.my_id)) else {
            return Ok(peers);
        };
        let (id, own) = (config.my_id, stored.unwrap_or(own));
        let sockets = Sockets::open(own, peers.listen_on_all_ips, None).await;
        let sockets = sockets.map_err(|source| OpenError::Sockets { id, source })?;
        // A reconfiguration replaces a wildcard with an address that may not be a local one.
        peers.listen_on_all_ips |= own.peer().is_wildcard();
        let keepalive = peers.keepalive(&sockets).map_err(OpenError::Keepalive)?;
        peers.own = Some(Listener {
            addresses: own.addresses.clone(),
            rebind_task: None,
            sockets,
            keepalive,
        });
        Ok(peers)
    }

    fn keepalive(&self, sockets: &Sockets) -> io::Result<Keepalive> {
        Keepalive::start(Arc::clone(&sockets.senders), self.max_busy_time)
    }

    /// Watches exactly these peers from now on, and rebinds if this server's own address has
    /// changed. Must be called on a `LocalSet`.
    pub fn watch(&mut self, servers: &BTreeMap<ServerId, PeerAddress>) {
        let Some(own) = &mut self.own else { return };
        let ports = |all: &[QuorumAddress]| all.iter().map(|one| one.peer.port).collect::<Vec<_>>();
        if let Some(line) = servers.get(&self.me)
            && line.addresses != own.addresses
            && !(self.listen_on_all_ips && ports(&line.addresses) == ports(&own.addresses))
        {
            own.addresses.clone_from(&line.addresses);
            let (former, events) = (Arc::clone(&own.sockets.senders), self.events.clone());
            let task = spawn_local(rebind(line.clone(), self.listen_on_all_ips, former, events));
            own.rebind_task.replace(task).inspect(JoinHandle::abort);
        }
        self.watches.retain(|peer, (addresses, task)| {
            let stays = servers
                .get(peer)
                .is_some_and(|at| at.addresses == *addresses);
            if !stays {
                task.abort();
            }
            stays
        });
        for (peer, server) in servers.iter().filter(|(id, _)| **id != self.me) {
            let addresses = server.addresses.clone();
            self.watches.entry(*peer).or_insert_with(|| {
                let watch = PeerWatch {
                    peer: *peer,
                    addresses: addresses.clone(),
                    senders: Arc::clone(&own.sockets.senders),
                    events: self.events.clone(),
                    reachable: Rc::clone(&self.reachable),
                };
                (addresses, spawn_local(watch.run()))
            });
        }
    }

    /// Switches to new sockets that are bound to these addresses.
    pub fn listen(&mut self, addresses: Vec<QuorumAddress>, sockets: Sockets) {
        match self.keepalive(&sockets) {
            Ok(keepalive) => {
                // If the address has changed again, the next rebind must start from these sockets.
                let rebind_task = self.own.take().and_then(|own| own.rebind_task);
                rebind_task.inspect(JoinHandle::abort);
                self.own = Some(Listener {
                    addresses,
                    rebind_task: None,
                    sockets,
                    keepalive,
                });
                // The watch tasks still use the old sockets.
                for (_, (_, task)) in std::mem::take(&mut self.watches) {
                    task.abort();
                }
            }
            Err(error) => {
                tracing::error!(%error, "failed to switch peer address; keeping the old one")
            }
        }
    }

    /// Sets the peers with a working link. The names of the other peers are resolved again.
    pub fn set_reachable(&self, peers: ServerSet) {
        self.reachable.set(peers);
    }

    /// Sets the heartbeat that the keepalive thread repeats while the event loop is busy.
    pub fn set_keepalive(&self, heartbeat: HeartbeatDatagram) {
        if let Some(own) = &self.own {
            own.keepalive.on_heartbeat(heartbeat);
        }
    }

    /// Starts a task that reloads the credentials when their files change, so that keys can be
    /// rotated without a restart. Must be called on a `LocalSet`.
    pub fn watch_credentials(&self, credentials: Credentials) {
        spawn_local(watch_credentials(credentials, self.events.clone()));
    }

    /// Waits until a datagram can be received.
    pub async fn readable(&self) {
        match &self.own {
            Some(own) => own.sockets.readable().await,
            None => std::future::pending().await,
        }
    }

    /// Passes about `limit` datagrams from each socket to `take`, without blocking.
    pub fn receive(&self, limit: usize, take: impl FnMut(SocketAddr, &[u8])) {
        if let Some(own) = &self.own {
            let mut buffer = self.buffer.borrow_mut();
            own.sockets.receive(limit, &mut buffer, take);
        }
    }

    /// Queues a datagram. It is sent no later than the next [`Self::flush`], and may be lost.
    pub fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        if !self.batch.add(to, datagram) {
            self.flush();
            self.batch.add(to, datagram);
        }
    }

    /// Sends the queued datagrams.
    pub fn flush(&mut self) {
        let Self { own, batch, .. } = self;
        batch.take(|to, datagrams, segment_size| {
            if let Some(own) = own {
                own.sockets.senders.send_all(to, datagrams, segment_size);
            }
        });
    }
}

/// Binds the addresses in `line`, retrying until it succeeds. A machine may get a new address
/// shortly after the configuration does.
async fn rebind(
    line: PeerAddress,
    listen_on_all_ips: bool,
    former: Arc<Senders>,
    events: UnboundedSender<PeerEvent>,
) {
    let mut logged = false;
    while !events.is_closed() {
        match Sockets::open(&line, listen_on_all_ips, Some(&former)).await {
            Ok(sockets) => return drop(events.send(PeerEvent::Rebound(line.addresses, sockets))),
            Err(error) if !logged => {
                tracing::error!(%error, "failed to bind new peer address; keeping the old one and retrying");
                logged = true;
            }
            Err(_) => {}
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Reloads the credentials whenever their files change.
async fn watch_credentials(credentials: Credentials, events: UnboundedSender<PeerEvent>) {
    let mut known = credentials.modified();
    while !events.is_closed() {
        sleep(RETRY_INTERVAL).await;
        let changed = credentials.modified();
        if std::mem::replace(&mut known, changed.clone()) == changed {
            continue;
        }
        let credentials = credentials.clone();
        match spawn_blocking(move || Identity::load(&credentials, system_random())).await {
            Ok(Ok(identity)) => drop(events.send(PeerEvent::Credentials(Box::new(identity)))),
            Ok(Err(error)) => {
                tracing::error!(%error, "failed to reload peer credentials; keeping the old ones")
            }
            Err(_) => {} // The server is shutting down.
        }
    }
}

/// The task that resolves and probes one peer.
struct PeerWatch {
    peer: ServerId,
    addresses: Vec<QuorumAddress>,
    senders: Arc<Senders>,
    events: UnboundedSender<PeerEvent>,
    reachable: Rc<Cell<ServerSet>>,
}

impl PeerWatch {
    /// Periodically resolves the peer's names and probes its port. While a peer with several
    /// addresses is unreachable, a different address is tried each second.
    async fn run(mut self) {
        let mut known = Vec::new();
        let mut logged = false;
        while !self.events.is_closed() {
            let (mut found, mut problem) = (Vec::new(), None);
            for entry in &self.addresses {
                match self.resolve(entry).await {
                    Ok(address) => found.push(address),
                    Err(error) => problem = Some((entry.peer.host.clone(), error)),
                }
            }
            let peer = self.peer;
            if !found.is_empty() && known != found {
                tracing::debug!(%peer, addresses = ?found, "resolved peer address");
                known.clone_from(&found);
                let _ = self.events.send(PeerEvent::Address(peer, found));
            }
            if let Some((host, error)) = problem
                && !logged
            {
                tracing::warn!(%peer, %host, %error, "cannot resolve peer address; retrying");
                logged = true;
            }
            match known.first() {
                Some(address) => {
                    tokio::select! {
                        () = probe(peer, *address, &self.events) => {}
                        () = sleep(REFRESH_INTERVAL) => {}
                        () = until_unreachable(peer, &self.reachable) => self.addresses.rotate_left(1),
                    }
                }
                None => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn resolve(&self, entry: &QuorumAddress) -> io::Result<SocketAddr> {
        let found = lookup_host((entry.peer.host.as_str(), entry.peer.port)).await?;
        let chosen = self.senders.choose(found);
        chosen.ok_or_else(|| io::Error::other("no address is in a family that this server uses"))
    }
}

/// Completes when a check, made once per second, finds the peer unreachable. Its address may have
/// changed.
async fn until_unreachable(peer: ServerId, reachable: &Cell<ServerSet>) {
    sleep(RETRY_INTERVAL).await;
    while reachable.get().contains(peer) {
        sleep(RETRY_INTERVAL).await;
    }
}

/// Probes a peer's port with empty datagrams from a separate connected socket.
///
/// If the host is up but the server is not, the host responds with ICMP port unreachable, which a
/// connected socket reports. A killed server is thus detected immediately, instead of after
/// `syncLimit` ticks. If no ICMP message arrives, the timeouts still apply.
async fn probe(peer: ServerId, address: SocketAddr, events: &UnboundedSender<PeerEvent>) {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let Ok(socket) = UdpSocket::bind((any, 0)).await else {
        return std::future::pending().await;
    };
    if socket.connect(address).await.is_err() {
        return std::future::pending().await;
    }
    loop {
        let next = Instant::now() + PROBE_INTERVAL;
        let port_closed = async {
            // Discard errors from earlier probes, because the peer may have restarted since.
            while is_port_closed(socket.try_recv(&mut [0])) {}
            match socket.send(&[]).await {
                Ok(_) => is_port_closed(socket.recv(&mut [0]).await),
                failed => is_port_closed(failed),
            }
        };
        if timeout(PROBE_INTERVAL, port_closed).await == Ok(true) {
            let _ = events.send(PeerEvent::PortClosed(peer));
        }
        sleep_until(next).await;
    }
}

fn is_port_closed(result: io::Result<usize>) -> bool {
    result.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
