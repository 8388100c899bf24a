//! The addresses of the peers, word of peers that are gone, and what changes while the server runs: its own address, and its keys.
//!
//! Spec: `spec/6-server.md`, "Peers". What it must never do: stop the server because a name cannot be
//! resolved.
//!
//! Departs from ZooKeeper: D23 in `spec/deviations.toml`.

use crate::batches::Batch;
use crate::channel::{Identity, system_random};
use crate::pulse::Pulse;
use crate::sockets::{Senders, Sockets};
use crate::transport::Greeting;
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
use tokio::task::JoinHandle;
use types::ServerId;
use types::quorum::ServerSet;

/// How often the name of a peer that is not reached is looked up, and that of one that is.
const UNRESOLVED: Duration = Duration::from_secs(1);
const RESOLVED: Duration = Duration::from_secs(60);
/// How often peers are asked whether anybody is there, and how long an answer may take. Those that are further away are missed a little later.
const PROBE: Duration = Duration::from_millis(40);

/// What is learnt of a peer beside its messages, and of this server's own place.
#[derive(Debug)]
pub enum PeerEvent {
    /// It is at these addresses; the first one is to be used.
    Address(ServerId, Vec<SocketAddr>),
    /// Its host says that nobody listens there.
    Gone(ServerId),
    /// This server is to prove itself by other keys.
    Credentials(Box<Identity>),
    /// This server listens at other places from now on.
    Listens(Vec<QuorumAddress>, Sockets),
}

/// The sockets of a server, or nothing for one that stands alone.
pub struct PeerSockets {
    me: ServerId,
    own: Option<Own>,
    buffer: RefCell<Vec<u8>>,
    batch: Batch,
    /// Who looks for each peer, and where.
    watches: BTreeMap<ServerId, (Vec<QuorumAddress>, JoinHandle<()>)>,
    events: UnboundedSender<PeerEvent>,
    /// Who hears this server and is heard.
    reached: Rc<Cell<ServerSet>>,
    /// For how long it may be busy without being missed.
    patience: Duration,
    /// Whether it listens at all addresses (`quorumListenOnAllIPs`).
    listen_on_all_ips: bool,
}

struct Own {
    /// Where it listens, or is about to.
    places: Vec<QuorumAddress>,
    /// Who tries to listen there.
    mover: Option<JoinHandle<()>>,
    sockets: Sockets,
    pulse: Pulse,
}

impl PeerSockets {
    /// Binds this server's own address.
    ///
    /// # Errors
    /// If the own address cannot be bound, in words that say what to do.
    pub async fn open(config: &Config, events: UnboundedSender<PeerEvent>) -> Result<Self, String> {
        let mut peers = Self {
            me: config.my_id,
            own: None,
            buffer: vec![0; 1 << 16].into(),
            batch: Batch::default(),
            watches: BTreeMap::new(),
            events,
            reached: Rc::default(),
            patience: config.tick_time * config.sync_limit,
            listen_on_all_ips: config.peers.listen_on_all_ips,
        };
        let servers = config.members.as_ref().map(Members::servers);
        let Some(own) = servers.and_then(|servers| servers.get(&config.my_id)) else {
            return Ok(peers);
        };
        let mend = |problem: String| {
            format!(
                "{problem}; mend server.{} in the configuration, or stop the program that uses the port",
                config.my_id
            )
        };
        let sockets = Sockets::open(own, peers.listen_on_all_ips, None)
            .await
            .map_err(mend)?;
        let pulse = peers.pulse(&sockets).map_err(|error| error.to_string())?;
        peers.own = Some(Own {
            places: own.addresses.clone(),
            mover: None,
            sockets,
            pulse,
        });
        Ok(peers)
    }

    fn pulse(&self, sockets: &Sockets) -> io::Result<Pulse> {
        Pulse::start(Arc::clone(&sockets.senders), self.patience)
    }

    /// Looks for these peers from now on, and for no others; and listens where this server's own line says. Runs on a `LocalSet`.
    pub fn watch(&mut self, servers: &BTreeMap<ServerId, PeerAddress>) {
        let Some(own) = &mut self.own else { return };
        if let Some(line) = servers.get(&self.me)
            && line.addresses != own.places
        {
            own.places.clone_from(&line.addresses);
            let former = Arc::clone(&own.sockets.senders);
            let mover = move_to(
                line.clone(),
                self.listen_on_all_ips,
                former,
                self.events.clone(),
            );
            let former = own.mover.replace(tokio::task::spawn_local(mover));
            former.inspect(JoinHandle::abort);
        }
        self.watches.retain(|peer, (places, task)| {
            let stays = servers.get(peer).is_some_and(|at| at.addresses == *places);
            if !stays {
                task.abort();
            }
            stays
        });
        for (peer, server) in servers.iter().filter(|(id, _)| **id != self.me) {
            let places = server.addresses.clone();
            self.watches.entry(*peer).or_insert_with(|| {
                let watch = Watch {
                    peer: *peer,
                    places: places.clone(),
                    senders: Arc::clone(&own.sockets.senders),
                    events: self.events.clone(),
                    reached: Rc::clone(&self.reached),
                };
                (places, tokio::task::spawn_local(watch.run()))
            });
        }
    }

    /// Uses other sockets from now on, which are those of these places.
    pub fn listen(&mut self, places: Vec<QuorumAddress>, sockets: Sockets) {
        match self.pulse(&sockets) {
            Ok(pulse) => {
                // If it is to listen elsewhere by now, that begins anew: from these sockets.
                let mover = self.own.take().and_then(|own| own.mover);
                mover.inspect(JoinHandle::abort);
                self.own = Some(Own {
                    places,
                    mover: None,
                    sockets,
                    pulse,
                });
                // Those who look for peers do it by the old ones.
                for (_, (_, task)) in std::mem::take(&mut self.watches) {
                    task.abort();
                }
            }
            Err(error) => tracing::error!("the old address stays in use: {error}"),
        }
    }

    /// Says who hears this server and is heard: the names of the others are looked up again.
    pub fn set_reached(&self, peers: ServerSet) {
        self.reached.set(peers);
    }

    /// What the others are to hear while this server is busy (`pulse.rs`).
    pub fn keep_saying(&self, hello: Greeting) {
        if let Some(own) = &self.own {
            own.pulse.on_hello(hello);
        }
    }

    /// Tells when the files change by which this server proves itself, so that keys are replaced without a restart. Runs on a `LocalSet`.
    pub fn watch_credentials(&self, credentials: Credentials) {
        tokio::task::spawn_local(watch_credentials(credentials, self.events.clone()));
    }

    /// Waits until there are datagrams.
    pub async fn readable(&self) {
        match &self.own {
            Some(own) => own.sockets.readable().await,
            None => std::future::pending().await,
        }
    }

    /// Takes up to `limit` datagrams of each socket without waiting.
    pub fn receive(&self, limit: usize, take: impl FnMut(SocketAddr, &[u8])) {
        if let Some(own) = &self.own {
            let mut buffer = self.buffer.borrow_mut();
            own.sockets.receive(limit, &mut buffer, take);
        }
    }

    /// Sends a datagram, or loses it. It leaves by the next [`Self::flush`], or before.
    pub fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        if !self.batch.add(to, datagram) {
            self.flush();
            self.batch.add(to, datagram);
        }
    }

    /// Sends what is still here.
    pub fn flush(&mut self) {
        let Self { own, batch, .. } = self;
        batch.take(|to, datagrams, each| {
            if let Some(own) = own {
                own.sockets.senders.send_all(to, datagrams, each);
            }
        });
    }
}

/// Listens where this line says, as soon as that can be done: a machine may get its address a moment after its line.
async fn move_to(
    line: PeerAddress,
    listen_on_all_ips: bool,
    former: Arc<Senders>,
    events: UnboundedSender<PeerEvent>,
) {
    let mut complained = false;
    while !events.is_closed() {
        match Sockets::open(&line, listen_on_all_ips, Some(&former)).await {
            Ok(sockets) => return drop(events.send(PeerEvent::Listens(line.addresses, sockets))),
            Err(problem) if !complained => {
                tracing::error!("{problem}; trying on, and the old address stays in use");
                complained = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(UNRESOLVED).await;
    }
}

/// Reads the files of a proof again when they have changed.
async fn watch_credentials(credentials: Credentials, events: UnboundedSender<PeerEvent>) {
    let mut known = credentials.modified();
    while !events.is_closed() {
        tokio::time::sleep(UNRESOLVED).await;
        let changed = credentials.modified();
        if std::mem::replace(&mut known, changed.clone()) == changed {
            continue;
        }
        let credentials = credentials.clone();
        match tokio::task::spawn_blocking(move || Identity::load(&credentials, system_random()))
            .await
        {
            Ok(Ok(identity)) => drop(events.send(PeerEvent::Credentials(Box::new(identity)))),
            Ok(Err(problem)) => tracing::error!("the old keys stay in use: {problem}"),
            Err(_) => {} // The server stops.
        }
    }
}

/// Who looks for a peer.
struct Watch {
    peer: ServerId,
    places: Vec<QuorumAddress>,
    senders: Arc<Senders>,
    events: UnboundedSender<PeerEvent>,
    reached: Rc<Cell<ServerSet>>,
}

impl Watch {
    /// Resolves the peer's names again and again, and asks its host whether anybody listens. Of several places another one is tried each
    /// second as long as the peer is not reached.
    async fn run(mut self) {
        let mut known = Vec::new();
        let mut complained = false;
        while !self.events.is_closed() {
            let (mut found, mut problem) = (Vec::new(), None);
            for place in &self.places {
                match self.resolve(place).await {
                    Ok(address) => found.push(address),
                    Err(error) => problem = Some(error),
                }
            }
            let peer = self.peer;
            if !found.is_empty() && known != found {
                tracing::debug!("server {peer} is at {found:?}");
                known.clone_from(&found);
                let _ = self.events.send(PeerEvent::Address(peer, found));
            }
            if let Some(problem) = problem
                && !complained
            {
                tracing::warn!("the address of server {peer} is not known ({problem}); trying on");
                complained = true;
            }
            match known.first() {
                Some(address) => {
                    tokio::select! {
                        () = probe(peer, *address, &self.events) => {}
                        () = tokio::time::sleep(RESOLVED) => {}
                        () = unreached(peer, &self.reached) => self.places.rotate_left(1),
                    }
                }
                None => tokio::time::sleep(UNRESOLVED).await,
            }
        }
    }

    async fn resolve(&self, place: &QuorumAddress) -> Result<SocketAddr, String> {
        let (host, port) = (place.peer.host.as_str(), place.peer.port);
        let found = lookup_host((host, port)).await;
        let found = found.map_err(|error| format!("{host}: {error}"))?;
        let chosen = self.senders.choose(found);
        chosen.ok_or_else(|| format!("{host} has no address that this server can speak with"))
    }
}

/// Ends a second after the last moment in which a peer was reached: it may have another address by now.
async fn unreached(peer: ServerId, reached: &Cell<ServerSet>) {
    tokio::time::sleep(UNRESOLVED).await;
    while reached.get().contains(peer) {
        tokio::time::sleep(UNRESOLVED).await;
    }
}

/// Sends empty datagrams from a socket of its own. Where the host is up and the server is not, the
/// host says so (ICMP port unreachable), and a connected socket is told: so a server that was killed
/// is noticed at once, and not after syncLimit ticks. Where nothing is said, nothing is lost.
async fn probe(peer: ServerId, address: SocketAddr, events: &UnboundedSender<PeerEvent>) {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await;
    let Ok(socket) = socket else {
        return std::future::pending().await;
    };
    if socket.connect(address).await.is_err() {
        return std::future::pending().await;
    }
    loop {
        let next = tokio::time::Instant::now() + PROBE;
        let refused = async {
            // What an earlier probe has brought is old: the peer may be back.
            while socket
                .try_recv(&mut [0])
                .is_err_and(|error| is_refusal(&error))
            {}
            match socket.send(&[]).await {
                Ok(_) => socket
                    .recv(&mut [0])
                    .await
                    .is_err_and(|error| is_refusal(&error)),
                Err(error) => is_refusal(&error),
            }
        };
        if tokio::time::timeout(PROBE, refused).await == Ok(true) {
            let _ = events.send(PeerEvent::Gone(peer));
        }
        tokio::time::sleep_until(next).await;
    }
}

fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionRefused
}
