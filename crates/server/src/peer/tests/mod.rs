//! Tests of link layers that run real QUIC over an in-memory network, with simulated time.

mod admission;
mod golden;
mod links;
mod pace;
mod sockets;
mod streams;

use crate::config::{Credentials, Peers};
use crate::peer::identity::Identity;
use crate::peer::link_layer::LinkLayer;
use crate::peer::status::Problem;
use crate::peer::transport::schedule::Role;
use crate::peer::transport::{Datagrams, Settings, Socket, Transport};
use base64::{Engine, prelude::BASE64_STANDARD};
use keepright_service::PeerMsg;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::Message;
use parking_lot::MutexGuard;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const PORT: u16 = 2888;
pub(crate) const STEP: Duration = Duration::from_millis(5);

/// A datagram with its source and its destination.
pub(crate) type Packet = (SocketAddr, SocketAddr, Vec<u8>);

/// Hosts that are numbered by the last byte of their address. Their members are numbered from 1.
struct Net {
    now: Instant,
    hosts: BTreeMap<u8, LinkLayer>,
    /// The datagrams in transit. They take one step.
    in_transit: Vec<Packet>,
    /// Decides by the two hosts whether a datagram is lost.
    drops: fn(u8, u8) -> bool,
    /// A socket whose datagrams are lost in both directions, as after a change of its address.
    dead_socket: Option<SocketAddr>,
    /// Whether a host without a process responds with ICMP port unreachable.
    has_icmp: bool,
    /// The servers whose backlog every host keeps.
    partners: ServerSet,
    failure_timeout: Option<Duration>,
    sync_limit: Duration,
    /// The number of processes that have started.
    starts: u8,
    members: u8,
    /// The server that all others follow. It replaces `partners`.
    leader: Option<u8>,
    /// The number of datagrams sent so far.
    sent: usize,
    /// The latency, which is also the resolution of time.
    step: Duration,
}

pub(crate) fn address(host: u8) -> SocketAddr {
    ([10, 0, 0, host], PORT).into()
}

pub(crate) fn host_of(address: SocketAddr) -> u8 {
    let SocketAddr::V4(address) = address else {
        panic!("all hosts have IPv4 addresses")
    };
    address.ip().octets()[3]
}

fn socket(address: SocketAddr) -> Socket {
    match address.port() - PORT {
        0 => Socket::Listening(address),
        number => Socket::Dialed((number >> 8).into(), ServerId((number & 0xff).into())),
    }
}

/// Splits the datagrams that `host` sends.
pub(crate) fn packets(host: u8, sent: &Datagrams<'_>) -> Vec<Packet> {
    let mut from = address(host);
    if let Socket::Dialed(attempt, peer) = sent.socket {
        let number = attempt << 8 | peer.0;
        from.set_port(PORT + number as u16);
    }
    let each = sent.bytes.chunks(sent.segment_size);
    each.map(|it| (from, sent.remote, it.to_vec())).collect()
}

pub(crate) fn receive(
    layer: &LinkLayer,
    now: Instant,
    from: SocketAddr,
    to: SocketAddr,
    bytes: &[u8],
) {
    let datagrams = Datagrams {
        socket: socket(to),
        remote: from,
        local_ip: None,
        bytes,
        segment_size: bytes.len(),
    };
    layer.transport().on_datagrams(now, datagrams);
}

fn ids<const N: usize>(ids: [u8; N]) -> ServerSet {
    ids.into_iter().map(|id| ServerId(id.into())).collect()
}

/// Loads a key file whose secrets consist of these bytes.
fn load_keys(bytes: &[u8], allow_unauthenticated: bool) -> Identity {
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines = bytes
        .iter()
        .map(|it| BASE64_STANDARD.encode([*it; 32]) + "\n");
    std::fs::write(&file, lines.collect::<String>()).unwrap();
    let peers = Peers {
        credentials: Some(Credentials::Secret(file.path().to_owned())),
        allow_unauthenticated,
        ..Peers::default()
    };
    Identity::new(&peers, ServerId(0), None).unwrap()
}

fn keys(bytes: &[u8]) -> Identity {
    load_keys(bytes, false)
}

fn ack(counter: u32) -> PeerMsg {
    let zxid = Zxid::new(Epoch(1), counter);
    PeerMsg::Zab(Message::Ack(keepright_zab::Ack::new(Epoch(1), zxid)))
}

/// Returns the status of a serving server.
fn status(committed: u64, is_successor: bool) -> PeerMsg {
    let mut status = keepright_zab::Status {
        is_serving: true,
        is_successor,
        ..Default::default()
    };
    status.facts.committed = Zxid(committed);
    PeerMsg::Zab(Message::Status(status.into()))
}

impl Net {
    fn empty() -> Self {
        Self {
            now: Instant::now(),
            hosts: BTreeMap::new(),
            in_transit: Vec::new(),
            drops: |_, _| false,
            dead_socket: None,
            has_icmp: false,
            partners: ids([1, 2, 3]),
            failure_timeout: None,
            sync_limit: Duration::from_secs(10),
            starts: 0,
            members: 3,
            leader: None,
            sent: 0,
            step: STEP,
        }
    }

    /// Starts the three members, and waits until they are connected.
    fn connect(mut self) -> Self {
        for host in 1..=3 {
            self.start(host, host, keys(&[1]));
        }
        self.run(400);
        assert_eq!(self.links(1), ids([2, 3]));
        self
    }

    /// Connects the three members, and pauses server 3 until its failure timeout is at the maximum.
    fn after_long_pauses() -> Self {
        let mut net = Self::empty().connect();
        net.partners = ids([]);
        for millis in [350, 850] {
            net.pause(3, millis);
            net.run(100);
        }
        assert_eq!(net.lost(1), ids([]));
        net
    }

    /// Gives the hosts the roles of a leader and its learners.
    fn follow(&mut self, leader: u8) {
        self.leader = Some(leader);
        for host in 1..=self.members {
            let role = if host == leader {
                Role::Leader
            } else {
                Role::Learner
            };
            self.transport(host).set_role(role);
        }
        self.run(500);
    }

    /// Stops the process on a host for this time.
    fn pause(&mut self, host: u8, millis: u64) {
        let paused = self.hosts.remove(&host).unwrap();
        self.run(millis);
        self.hosts.insert(host, paused);
    }

    /// Starts a new process on a host, without notice to the peers of the previous one.
    fn start(&mut self, host: u8, id: u8, identity: Identity) {
        self.starts += 1;
        let settings = Settings {
            id: ServerId(u64::from(id)),
            admits_non_members: false,
            failure_timeout: self.failure_timeout,
            sync_limit: self.sync_limit,
            incarnation: self.starts.into(),
            seed: [self.starts; 32],
        };
        let mut transport = Transport::new(settings, identity);
        let members = (1..=self.members).map(|id| (ServerId(id.into()), "localhost".into()));
        transport.set_members(members.collect());
        for peer in (1..=self.members).filter(|peer| *peer != id) {
            transport.set_addresses(self.now, ServerId(u64::from(peer)), Ok(vec![address(peer)]));
        }
        self.hosts.insert(host, LinkLayer::new(transport));
    }

    fn host(&mut self, host: u8) -> &mut LinkLayer {
        self.hosts.get_mut(&host).unwrap()
    }

    fn send(&mut self, host: u8, to: ServerId, message: &PeerMsg) {
        self.host(host).send(to, message, &Default::default());
    }

    fn transport(&self, host: u8) -> MutexGuard<'_, Transport> {
        self.hosts[&host].transport()
    }

    fn links(&self, host: u8) -> ServerSet {
        self.transport(host).links()
    }

    /// Returns the peers whose links have gone down since the previous call.
    fn lost(&self, host: u8) -> ServerSet {
        std::mem::take(&mut self.transport(host).lost)
    }

    fn problem(&self, host: u8, peer: u8) -> Option<Problem> {
        self.transport(host).status()[&ServerId(u64::from(peer))]
            .problem
            .clone()
    }

    /// Takes the messages that a host has received.
    fn messages(&mut self, host: u8) -> Vec<PeerMsg> {
        let mut messages = Vec::new();
        while self.host(host).has_backlog() {
            messages.extend(self.host(host).take_message().map(|(_, it)| it));
        }
        messages
    }

    fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        while self.now < end {
            self.now += self.step;
            for (from, to, bytes) in std::mem::take(&mut self.in_transit) {
                self.deliver(from, to, &bytes);
            }
            for (host, layer) in &mut self.hosts {
                layer.receive(self.now);
                layer.congested();
                let partners = match self.leader {
                    Some(leader) if leader == *host => layer.transport().links(),
                    Some(leader) => ids([leader]),
                    None => self.partners.clone(),
                };
                layer.transmit(self.now, partners, |sent| {
                    self.sent += sent.bytes.len().div_ceil(sent.segment_size);
                    if !(self.drops)(*host, host_of(sent.remote)) {
                        self.in_transit.extend(packets(*host, &sent));
                    }
                });
            }
        }
    }

    fn deliver(&mut self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        if [Some(from), Some(to)].contains(&self.dead_socket) {
            return;
        }
        if let Some(layer) = self.hosts.get(&host_of(to)) {
            receive(layer, self.now, from, to, bytes);
        } else if let Some(sender) = self.hosts.get(&host_of(from)).filter(|_| self.has_icmp) {
            sender.transport().on_port_closed(self.now, socket(from));
        }
    }
}
