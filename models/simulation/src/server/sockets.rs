//! The simulated UDP sockets and name resolver of a process.
//!
//! No ICMP errors arrive, as behind a firewall.
//!
//! Spec: `spec/verification/simulation.md`.

use super::routes::{PORT, Route, Routes};
use keepright_server::peer::transport::{Datagrams, Socket, Transport};
use keepright_types::ServerId;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// The lowest source port of an outgoing connection. The range extends to the highest port.
const FIRST_SOURCE_PORT: u16 = 32_768;
/// The interval between lookups. The real resolver has one second, which is part of the delay with
/// which the simulated DNS follows a move.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);

/// A datagram that a process has sent.
pub struct Sent {
    /// The source port.
    pub port: u16,
    pub destination: SocketAddr,
    pub bytes: Vec<u8>,
}

/// The sockets of one process, and the addresses that it has resolved.
#[derive(Default)]
pub struct Sockets {
    /// The datagrams that the network has not taken yet.
    pub sent: Vec<Sent>,
    /// The source port of each socket that the transport has opened, and the reverse.
    ports: BTreeMap<Socket, u16>,
    sockets: BTreeMap<u16, Socket>,
    /// The source port of the latest socket.
    last_port: u16,
    /// The peers, each with the address that the transport has received for it.
    peers: BTreeMap<ServerId, Option<SocketAddr>>,
    next_lookup: Option<Instant>,
}

impl Sockets {
    /// Creates the sockets of a new process. Its source ports start after `last_port`.
    pub fn new(last_port: u16) -> Self {
        Self {
            last_port,
            ..Self::default()
        }
    }

    /// Splits a batch into datagrams, and queues them.
    pub fn send(&mut self, batch: &Datagrams<'_>) {
        let port = match batch.socket {
            Socket::Listening(_) => PORT,
            Socket::Dialed(..) => *self.ports.entry(batch.socket).or_insert_with(|| {
                self.last_port = self.last_port.wrapping_add(1) | FIRST_SOURCE_PORT;
                self.sockets.insert(self.last_port, batch.socket);
                self.last_port
            }),
        };
        let datagrams = batch.bytes.chunks(batch.segment_size);
        self.sent.extend(datagrams.map(|bytes| Sent {
            port,
            destination: batch.remote,
            bytes: bytes.to_vec(),
        }));
    }

    /// Passes a datagram to the transport, unless its port is closed.
    pub fn receive(&self, now: Instant, transport: &mut Transport, route: Route, bytes: &[u8]) {
        let socket = match self.sockets.get(&route.port) {
            None if route.port == PORT => Socket::Listening((Ipv4Addr::UNSPECIFIED, PORT).into()),
            Some(socket) if transport.uses(*socket) => *socket,
            _ => return,
        };
        let datagram = Datagrams {
            socket,
            remote: route.source,
            local_ip: None,
            bytes,
            segment_size: bytes.len(),
        };
        transport.on_datagrams(now, datagram);
    }

    /// Sets the peers whose names are resolved.
    pub fn set_peers(&mut self, peers: impl Iterator<Item = ServerId>) {
        self.peers = peers.map(|peer| (peer, None)).collect();
        self.next_lookup = None;
    }

    /// Resolves the names of new peers, and of those for which the transport needs an address.
    /// `ids` has the id of each machine.
    pub fn resolve(
        &mut self,
        now: Instant,
        transport: &mut Transport,
        routes: &Routes,
        ids: &[ServerId],
    ) {
        if self.next_lookup.is_some_and(|at| now < at) {
            return;
        }
        self.next_lookup = Some(now + LOOKUP_INTERVAL);
        for (peer, known) in &mut self.peers {
            let Some(machine) = ids.iter().position(|id| id == peer) else {
                continue;
            };
            let address = routes.resolve(machine);
            if known.is_none_or(|known| known != address && transport.needs_address(*peer)) {
                *known = Some(address);
                transport.set_addresses(now, *peer, Ok(vec![address]));
            }
        }
    }
}
