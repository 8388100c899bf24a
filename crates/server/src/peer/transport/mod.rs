//! Carries messages between servers over QUIC connections.
//!
//! Every server dials every member, so two servers normally have two connections. The one that the
//! lower id has dialed carries the messages. The other one is a standby, which is nearly silent
//! until a server notices a problem. Its heartbeats then never wait for a congestion window. Either
//! connection is enough, so a link also works if only one server knows a correct address of the
//! other.
//!
//! A link that goes down keeps its connections for a while, so it returns with the first packets
//! after a short outage.
//!
//! Messages are lost when a link fails or a queue is full, and they are reordered between
//! streams. The actor expects both. This module does no I/O: datagrams and the time go in, and
//! messages and datagrams come out.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D15 in `spec/deviations.toml`.

mod admission;
mod congestion;
mod connection;
mod distance;
mod evidence;
pub(crate) mod links;
mod loss;
pub(crate) mod outgoing;
mod pace;
mod repetitions;
pub(crate) mod schedule;
mod upkeep;

use crate::peer::continuation::Presence;
use crate::peer::encoding::{self, Frame, Inventory, TransferId};
use crate::peer::identity::Identity;
use crate::peer::status::{Availability, PeerStatus, Problem, Shutdown};
use connection::{Close, Connection, MAX_LOOPBACK_PAYLOAD_BYTES};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::{Build, EnsembleVersion};
use keepright_zab::{RoundTrip, RoundTrips};
pub use links::HEARTBEAT_INTERVAL;
use links::{Heartbeat, Link, Pace};
use quinn_proto::{ConnectionHandle as Handle, DatagramEvent, Endpoint, EndpointConfig};
use quinn_proto::{RandomConnectionIdGenerator, Transmit};
use schedule::Schedule;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
pub use upkeep::Resolved;

/// The ALPN identifier on which two servers agree in their handshake. It identifies the format of
/// heartbeats and frames. The heartbeats then determine the version of the messages.
pub const PROTOCOL: &[u8] = b"keepright/24";

/// The settings of a transport.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The id of this server.
    pub id: ServerId,
    /// Whether any server that is not a member may connect, as a reconfiguration requires.
    pub admits_non_members: bool,
    /// The silence after which a peer counts as failed. With `None`, the timeout adapts.
    pub failure_timeout: Option<Duration>,
    /// The silence after which the messages for a failed peer are discarded (`syncLimit` ticks).
    pub sync_limit: Duration,
    /// A random number that distinguishes this process from others with the same id.
    pub incarnation: u64,
    /// The seed of all random choices that affect the size or the timing of packets.
    pub seed: [u8; 32],
}

/// A local UDP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Socket {
    /// The socket that is bound to this peer address.
    Listening(SocketAddr),
    /// The socket of the connection attempt with this number to this peer. Each one has a new
    /// source port, so a stale entry in an address translator cannot affect the next attempt.
    Dialed(u64, ServerId),
}

impl Socket {
    /// Returns the socket of the connection attempt with this number to `peer`.
    fn dialed(peer: ServerId, attempt: usize) -> Self {
        Self::Dialed(attempt as u64, peer)
    }

    /// Returns the server to which a dialed socket leads.
    pub(crate) fn peer(self) -> Option<ServerId> {
        match self {
            Self::Listening(_) => None,
            Self::Dialed(_, peer) => Some(peer),
        }
    }
}

/// A datagram, in either direction. The kernel may join received ones between the same two sockets.
#[derive(Clone, Copy, Debug)]
pub struct Datagrams<'a> {
    /// The local socket.
    pub socket: Socket,
    /// The address of the other socket.
    pub remote: SocketAddr,
    /// The local address, if it is known. A wildcard socket must respond from the address that the
    /// peer has dialed.
    pub local_ip: Option<IpAddr>,
    /// The concatenated datagrams.
    pub bytes: &'a [u8],
    /// The length of each datagram. The last one may be shorter.
    pub segment_size: usize,
}

/// Counts of discarded datagrams and messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of received datagrams that belonged to no connection and started none.
    pub garbage: u64,
    /// The number of outgoing messages that found no connection or a full queue.
    pub dropped: u64,
}

/// The transport of one server.
pub struct Transport {
    /// The numbers of datagrams and messages discarded so far.
    pub counters: Counters,
    /// Whether new connections on loopback search for an MTU above Ethernet's. The probes of that
    /// search cost more processor time than the handshake, so a short-lived server omits them.
    pub large_loopback_packets: bool,
    settings: Settings,
    /// The current credentials. Replace them with [`Self::set_identity`].
    pub identity: Identity,
    endpoint: Endpoint,
    pub(crate) connections: BTreeMap<Handle, Connection>,
    peers: BTreeMap<ServerId, Peer>,
    /// This server's next heartbeat.
    pub(crate) own: Heartbeat,
    /// The time at which the next tick must run, or `None` before the first.
    pub(crate) next_tick: Option<Instant>,
    schedule: Schedule,
    /// The peers whose links are up, and those whose links went down since the actor's last report.
    up: ServerSet,
    pub(crate) lost: ServerSet,
    /// The peers with which the actor exchanges transactions. Only they can be suspected.
    pub(crate) partners: ServerSet,
    /// The unprocessed reports of whether other servers have data.
    pub(crate) contacts: BTreeMap<ServerId, bool>,
    /// The unprocessed versions of the processes that have been admitted.
    pub(crate) builds: BTreeMap<ServerId, Build>,
    /// The kinds of problem that were logged for each peer in this minute.
    pub(crate) logged: BTreeSet<(Option<ServerId>, &'static str)>,
    /// The datagrams that respond to packets without a connection.
    responses: Vec<(Socket, Transmit, Vec<u8>)>,
    buffer: Vec<u8>,
}

#[derive(Default)]
struct Peer {
    /// The host in the peer's server line, or `None` if the peer is not a member.
    host: Option<String>,
    /// The addresses to dial in turn.
    addresses: Vec<SocketAddr>,
    /// The number of connection attempts so far, and the ticks until the next one is allowed.
    attempts: usize,
    backoff: u32,
    /// The incarnation that last responded at one of the addresses.
    located: Option<u64>,
    link: Option<Link>,
    /// The connection for new messages.
    primary: Option<Handle>,
    /// The latest problem. While the link is up, it is removed after a short time.
    problem: Option<Problem>,
    /// The ticks since the latest problem, and since the link was last up.
    problem_age: u32,
    down: u32,
    /// The ticks for which the latest problem has been [`Problem::Duplicate`].
    duplicated: u32,
}

impl Transport {
    /// Creates a transport without peers.
    pub fn new(settings: Settings, identity: Identity) -> Self {
        let mut config = EndpointConfig::new(identity.reset_key.clone());
        // With the default generator, a restarted server would send no stateless resets
        // (`findings/quinn-reset-key-is-not-enough.sh`).
        config.cid_generator(|| Box::new(RandomConnectionIdGenerator::new(8)));
        config.min_reset_interval(Duration::ZERO); // All peers must learn of a restart.
        let _ = config.max_udp_payload_size(MAX_LOOPBACK_PAYLOAD_BYTES);
        let server = Some(identity.server.clone().into());
        let mut own = Heartbeat::default();
        (own.from, own.incarnation) = (settings.id, settings.incarnation);
        Self {
            counters: Counters::default(),
            large_loopback_packets: true,
            endpoint: Endpoint::new(config.into(), server, true, Some(settings.seed)),
            own,
            settings,
            identity,
            connections: BTreeMap::new(),
            peers: BTreeMap::new(),
            next_tick: None,
            schedule: Schedule::default(),
            up: ServerSet::EMPTY,
            lost: ServerSet::EMPTY,
            partners: ServerSet::EMPTY,
            contacts: BTreeMap::new(),
            builds: BTreeMap::new(),
            logged: BTreeSet::new(),
            responses: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Sets the ensemble version. A peer that does not support it is disconnected.
    pub fn set_version(&mut self, version: EnsembleVersion) {
        self.own.version = version;
        self.alert();
    }

    /// Returns the version of the messages for `peer`, if it is older than this server's latest.
    pub(crate) fn older_version(&self, peer: ServerId) -> Option<EnsembleVersion> {
        let theirs = self.peers.get(&peer)?.link.as_ref()?.latest.build.latest;
        (theirs < self.own.build.latest).then_some(theirs)
    }

    /// Processes received datagrams.
    pub fn on_datagrams(&mut self, now: Instant, datagrams: Datagrams<'_>) {
        self.run_middle_tick(now);
        let socket = datagrams.socket;
        let remote = datagrams.remote;
        let local_ip = datagrams.local_ip;
        for datagram in datagrams.bytes.chunks(datagrams.segment_size.max(1)) {
            let bytes = datagram.into();
            let mut out = Vec::new();
            match (self.endpoint).handle(now, remote, local_ip, None, bytes, &mut out) {
                // An abandoned attempt would respond to a Retry with another Initial packet, which
                // causes the next Retry.
                Some(DatagramEvent::ConnectionEvent(handle, _))
                    if is_retry(datagram) && self.connection(handle).quic.is_closed() => {}
                Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                    self.connection(handle).on_datagram(now, event);
                    self.process_events(now, handle);
                }
                Some(DatagramEvent::NewConnection(incoming)) => self.accept(now, socket, incoming),
                // A response with a short header is a stateless reset. All servers use the same
                // version of QUIC, so a version negotiation would be useless.
                Some(DatagramEvent::Response(reset)) if out[0] & 0x80 == 0 => {
                    self.counters.garbage += 1;
                    self.responses.push((socket, reset, out));
                }
                Some(DatagramEvent::Response(_)) | None => self.counters.garbage += 1,
            }
        }
    }

    /// Passes the messages of a finished loop iteration to QUIC.
    pub(crate) fn flush(&mut self, now: Instant) {
        self.run_ticks(now); // A heartbeat may release messages.
        for it in self.connections.values_mut() {
            if let Some(peer) = it.peer.filter(|_| it.outgoing.has_work()) {
                it.flush(self.partners.contains(peer));
            }
        }
    }

    /// Emits all datagrams that are due. Call it after each input and at [`Self::deadline`].
    pub fn transmit(&mut self, now: Instant, mut emit: impl FnMut(Datagrams<'_>)) {
        self.run_ticks(now);
        // After a restart, the reset of an old connection must precede the end of a new handshake.
        for (socket, transmit, bytes) in self.responses.drain(..) {
            emit(socket.datagrams(&transmit, &bytes));
        }
        let is_due = |it: &Connection| it.deadline.is_some_and(|at| at <= now);
        for handle in self.handles(is_due) {
            self.probe_if_unresponsive(now, handle);
            self.connection(handle).quic.handle_timeout(now);
            self.process_events(now, handle);
        }
        for (handle, it) in self.connections.iter_mut().filter(|(_, it)| it.is_dirty) {
            // Some networks silently drop a batch that is left to the kernel to split.
            while let Some(transmit) = it.quic.poll_transmit(now, 1, &mut self.buffer) {
                emit(it.socket.datagrams(&transmit, &self.buffer));
                self.buffer.clear();
            }
            (it.deadline, it.is_dirty) = (it.quic.poll_timeout(), false);
            let primary = || it.peer.and_then(|peer| self.peers.get(&peer)?.primary);
            if it.quic.is_handshaking() && it.quic.stats().udp_rx.datagrams == 0 {
                it.deadline = None; // The next attempt takes the place of a retransmission.
            } else if it.is_resting {
                it.deadline = None;
            } else if self.own.pace != Pace::Slow
                && it.is_admitted
                && primary() != Some(*handle)
                && it.outgoing.bytes() == 0
            {
                // Let the next heartbeat carry the acknowledgement.
                it.deadline = it.deadline.and(it.deadline.max(self.next_tick));
            }
        }
    }

    /// Returns the time at which [`Self::transmit`] must be called even without new input.
    pub fn deadline(&self) -> Option<Instant> {
        let timers = self.connections.values().filter_map(|it| it.deadline);
        timers
            .chain(self.next_tick)
            .chain(self.schedule.deadline())
            .min()
    }

    /// Closes all connections, so that the peers need not wait for a timeout. Call
    /// [`Self::transmit`] once more to send the notices.
    pub fn close(&mut self, now: Instant) {
        self.close_where(now, &Close::Shutdown, |_| true);
        self.peers.clear();
    }

    /// Returns the peers whose links work in both directions.
    pub fn links(&self) -> ServerSet {
        self.up.clone()
    }

    /// Returns the round trip to this server and to each peer whose link works.
    pub fn round_trips(&self) -> RoundTrips {
        let measure = |id| Some((id, self.link(id)?.round_trip()));
        let own = (self.settings.id, RoundTrip::lossless(Duration::ZERO));
        self.up.iter().filter_map(measure).chain([own]).collect()
    }

    /// Takes the links that lose most round trips down, as long as this server and the peers with
    /// reliable links are a quorum. If all links are bad, none of them goes down.
    pub(crate) fn avoid_lossy_links(&mut self, is_quorum: impl Fn(&ServerSet) -> bool) {
        let is_reliable = |id: &ServerId| self.link(*id).is_some_and(|it| it.loss.is_reliable());
        let reliable = self.up.iter().filter(is_reliable).chain([self.settings.id]);
        let has_alternative = is_quorum(&reliable.collect());
        for link in self.peers.values_mut().filter_map(|it| it.link.as_mut()) {
            link.is_avoided = has_alternative && link.loss.is_unusable();
        }
    }

    /// Announces a stage of this server's shutdown. The peers respond with new heartbeats.
    pub fn announce_shutdown(&mut self, stage: Shutdown) {
        self.own.shutdown = Some(stage);
        self.alert();
    }

    /// Returns the availability of each peer whose link works, given the peers that are `ready`.
    pub fn availability(&self, ready: &ServerSet) -> BTreeMap<ServerId, Availability> {
        let describe = |id| {
            let latest = &self.link(id)?.latest;
            let availability = Availability {
                is_ready: ready.contains(id),
                receives_from: latest.receives_from.clone(),
                shutdown: latest.shutdown,
            };
            Some((id, availability))
        };
        self.up.iter().filter_map(describe).collect()
    }

    /// Describes the link to each member, and to each other server that is connected.
    pub fn status(&self) -> BTreeMap<ServerId, PeerStatus> {
        let describe = |(id, peer): (&ServerId, &Peer)| {
            let link = peer.link.as_ref().filter(|link| link.is_receiving());
            let is_up = self.up.contains(*id);
            let status = PeerStatus {
                is_up,
                receives_from: link.map(|link| link.latest.receives_from.clone()),
                path: peer.primary.map(|handle| self.connections[&handle].path()),
                problem: peer
                    .problem
                    .clone()
                    .or((!is_up).then_some(Problem::NoPackets)),
            };
            let is_rejected = matches!(peer.problem, Some(Problem::NotAMember(it)) if it == *id)
                && peer.problem_age <= 2 * upkeep::ATTEMPT_TICKS;
            (peer.host.is_some() || is_rejected || link.is_some()).then_some((*id, status))
        };
        self.peers.iter().filter_map(describe).collect()
    }

    /// Returns the ticks for which a restarted server can look like a second process, because the
    /// link to its previous one has not timed out.
    fn restart_ticks(&self) -> u32 {
        let configured = self.settings.failure_timeout.map_or(0, links::ticks);
        configured.saturating_add(upkeep::ATTEMPT_TICKS)
    }

    /// Returns the ids under which two processes have run for longer than a restart explains.
    pub fn duplicates(&self) -> ServerSet {
        let limit = self.restart_ticks().saturating_add(upkeep::ATTEMPT_TICKS);
        let is_lasting =
            |it: &&Peer| it.duplicated > limit && it.problem_age <= upkeep::ATTEMPT_TICKS;
        let lasting = self.peers.values().filter(is_lasting);
        ServerSet::from_iter(lasting.filter_map(|it| match it.problem {
            Some(Problem::Duplicate(id)) => Some(id),
            _ => None,
        }))
    }

    /// Returns the number of bytes for `peer` that it has not acknowledged.
    pub fn buffered_bytes(&self, peer: ServerId) -> usize {
        self.serving(peer).map(|it| it.outgoing.bytes()).sum()
    }

    /// Sends a list of this server's chunks to `peers`.
    pub(crate) fn send_inventory(&mut self, peers: &ServerSet, inventory: Inventory) {
        let frame = encoding::encode_frame(&Frame::Inventory(inventory)).unwrap_or_default();
        for peer in peers.iter() {
            if let Some(connection) = self.primary(peer) {
                connection.is_resting = false;
                connection.outgoing.send_control(&frame);
            }
        }
    }

    /// Ends the transfer with this id, which `peer` cannot complete.
    pub(crate) fn abandon_transfer(&mut self, peer: ServerId, id: TransferId) {
        let all = self.connections.values_mut();
        for it in all.filter(|it| it.serves(peer) && it.outgoing.transfer_id == id) {
            it.outgoing.abandon_transfer(&mut it.quic);
            it.is_dirty = true;
        }
    }

    /// Returns whether `peer` still sends packets.
    pub(crate) fn presence(&self, peer: ServerId) -> Presence {
        match self.link(peer).filter(|it| !it.has_ended) {
            Some(link) if link.is_receiving() => Presence::Responding,
            Some(_) => Presence::Silent,
            None => Presence::Gone,
        }
    }

    /// Returns whether a connection still needs this socket.
    pub fn uses(&self, socket: Socket) -> bool {
        self.connections.values().any(|it| it.socket == socket)
    }

    /// Returns the connection for new messages to `peer`.
    pub(crate) fn primary(&mut self, peer: ServerId) -> Option<&mut Connection> {
        self.connections.get_mut(&self.peers.get(&peer)?.primary?)
    }

    /// Closes the connection for new messages to `peer`, as if it had expired.
    #[cfg(test)]
    pub(crate) fn close_primary(&mut self, now: Instant, peer: ServerId) {
        self.primary(peer).unwrap().close(now, &Close::Unused);
        self.update_link(peer);
    }

    /// Iterates over the admitted connections with `peer`.
    pub(crate) fn serving(&self, peer: ServerId) -> impl Iterator<Item = &Connection> {
        self.connections.values().filter(move |it| it.serves(peer))
    }

    /// Returns the peers with a transfer, or with a backlog that is still likely to arrive. A backlog
    /// on a silent connection that has been replaced is lost, so the actor must not wait for it.
    pub(crate) fn congested(&mut self) -> ServerSet {
        let admitted = self.connections.iter_mut().filter(|(_, it)| it.is_admitted);
        ServerSet::from_iter(admitted.filter_map(|(handle, it)| {
            let peer = it.peer.filter(|_| it.outgoing.update_congestion())?;
            let is_stranded = self.peers[&peer].primary != Some(*handle) && it.is_silent();
            (!is_stranded || it.outgoing.has_transfer()).then_some(peer)
        }))
    }

    /// Applies `test` to each admitted connection, and returns the peers for which it is true.
    pub(crate) fn peers_where(
        &mut self,
        mut test: impl FnMut(ServerId, &mut Connection) -> bool,
    ) -> ServerSet {
        let admitted = self.connections.values_mut().filter(|it| it.is_admitted);
        ServerSet::from_iter(admitted.filter_map(|it| it.peer.filter(|peer| test(*peer, it))))
    }

    fn connection(&mut self, handle: Handle) -> &mut Connection {
        let connection = self.connections.get_mut(&handle);
        connection.expect("the endpoint and the transport remove a connection together")
    }

    fn handles(&self, test: impl Fn(&Connection) -> bool) -> Vec<Handle> {
        let matching = self.connections.iter().filter(|(_, it)| test(it));
        matching.map(|(handle, _)| *handle).collect()
    }

    fn close_where(&mut self, now: Instant, reason: &Close, test: impl Fn(&Connection) -> bool) {
        let matching = self.connections.values_mut().filter(|it| test(it));
        matching.for_each(|it| it.close(now, reason));
    }
}

/// Returns whether a datagram has a long header of the type Retry (RFC 9000, section 17.2.5).
fn is_retry(datagram: &[u8]) -> bool {
    datagram.first().is_some_and(|first| first & 0xb0 == 0xb0)
}
