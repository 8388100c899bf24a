//! The addresses of simulated machines, and network address translation (NAT) between them.
//!
//! The host in a `server.N` line stands for a name. Without NAT, it resolves to the machine's own
//! address, which changes when the machine moves. With NAT, it resolves to a fixed service address,
//! and a gateway rewrites both addresses of each flow, as in Kubernetes. The gateway never expires
//! a flow, so a flow to a machine that has moved stays broken.
//!
//! Spec: `spec/verification/simulation.md`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The peer port of every server.
pub const PORT: u16 = 2888;
/// The second octet of a machine's own address, a service address and a gateway's address.
const MACHINE: u8 = 0;
const SERVICE: u8 = 96;
const GATEWAY: u8 = 1;
/// The lowest port that the gateway assigns.
const FIRST_GATEWAY_PORT: u16 = 10_000;

/// The way that a datagram takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The sending machine.
    pub from: usize,
    /// The receiving machine.
    pub to: usize,
    /// The source address that the receiver sees.
    pub source: SocketAddr,
    /// The port at which the datagram arrives.
    pub port: u16,
}

/// An entry in the gateway's table.
#[derive(Clone, Copy, Debug)]
struct Flow {
    /// The real address of the socket that started the flow.
    client: SocketAddr,
    /// The address to which that socket sends.
    service: SocketAddr,
    /// The real address that the service had when the flow started.
    server: SocketAddr,
}

/// The current addresses of all machines, and the gateway's table.
#[derive(Debug, Default)]
pub struct Routes {
    translates: bool,
    /// The number of times that each machine has moved. It is the third octet of its address.
    moves: BTreeMap<usize, u8>,
    /// The addresses that DNS still returns for machines that have moved.
    stale: BTreeMap<usize, SocketAddr>,
    /// The gateway's address for each pair of client and service.
    mappings: BTreeMap<(SocketAddr, SocketAddr), SocketAddr>,
    /// The flow of each such address.
    flows: BTreeMap<SocketAddr, Flow>,
    /// The number of mappings that the gateway has made.
    mapped: u16,
    /// The last octet of the gateway's address for new mappings.
    gateway: u8,
}

impl Routes {
    /// Creates the routes of a network with or without NAT.
    pub fn new(translates: bool) -> Self {
        Self {
            translates,
            ..Self::default()
        }
    }

    /// Returns the address to which the name of a server resolves.
    pub fn resolve(&self, machine: usize) -> SocketAddr {
        if self.translates {
            return ([10, SERVICE, 0, machine as u8], PORT).into();
        }
        let stale = self.stale.get(&machine).copied();
        stale.unwrap_or_else(|| self.address(machine, PORT))
    }

    /// Gives a machine a new address. DNS returns the old one until [`Self::update_name`].
    pub fn move_machine(&mut self, machine: usize) {
        self.stale.insert(machine, self.resolve(machine));
        let moves = self.moves.entry(machine).or_default();
        *moves = moves.wrapping_add(1);
    }

    /// Makes the name of a machine resolve to its current address.
    pub fn update_name(&mut self, machine: usize) {
        self.stale.remove(&machine);
    }

    /// Makes the gateway forget the flows from and to a machine. They continue with new source
    /// ports, and with a new source address if `changes_address` is set.
    pub fn rebind(&mut self, machine: usize, changes_address: bool) {
        self.flows.retain(|_, flow| {
            machine_at(flow.client) != machine && machine_at(flow.server) != machine
        });
        self.mappings
            .retain(|_, mapping| self.flows.contains_key(mapping));
        self.gateway ^= u8::from(changes_address);
    }

    /// Returns the route of a datagram that a machine sends from `port`, or `None` if no machine
    /// has the destination address.
    pub fn route(&mut self, from: usize, port: u16, destination: SocketAddr) -> Option<Route> {
        let own = self.address(from, port);
        let (source, target) = match octets(destination)[1] {
            SERVICE => {
                let mapping = self.map(own, destination);
                (mapping, self.flows[&mapping].server)
            }
            GATEWAY => {
                let flow = self.flows.get(&destination);
                flow.filter(|flow| flow.server == own)
                    .map(|flow| (flow.service, flow.client))?
            }
            _ => (own, destination),
        };
        let to = machine_at(target);
        let port = target.port();
        (target == self.address(to, port)).then_some(Route {
            from,
            to,
            source,
            port,
        })
    }

    /// Returns the gateway's address for a flow, and starts the flow if it is new.
    fn map(&mut self, client: SocketAddr, service: SocketAddr) -> SocketAddr {
        if let Some(mapping) = self.mappings.get(&(client, service)) {
            return *mapping;
        }
        self.mapped = (self.mapped + 1) % (u16::MAX - FIRST_GATEWAY_PORT);
        let port = FIRST_GATEWAY_PORT + self.mapped;
        let mapping = ([10, GATEWAY, 0, self.gateway], port).into();
        let server = self.address(machine_at(service), PORT);
        let flow = Flow {
            client,
            service,
            server,
        };
        self.flows.insert(mapping, flow);
        self.mappings.insert((client, service), mapping);
        mapping
    }

    /// Returns the current address of a machine's socket.
    fn address(&self, machine: usize, port: u16) -> SocketAddr {
        let moves = self.moves.get(&machine).copied().unwrap_or_default();
        ([10, MACHINE, moves, machine as u8], port).into()
    }
}

/// Returns the machine to which an address or a service address belongs.
fn machine_at(address: SocketAddr) -> usize {
    octets(address)[3].into()
}

fn octets(address: SocketAddr) -> [u8; 4] {
    match address.ip() {
        IpAddr::V4(ip) => ip.octets(),
        IpAddr::V6(_) => [0; 4],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_pass_the_gateway_until_it_forgets_the_flow() {
        let mut routes = Routes::new(true);
        let service = routes.resolve(2);
        let request = routes.route(1, 5000, service).unwrap();
        assert_eq!((request.to, request.port), (2, PORT));
        let reply = routes.route(2, PORT, request.source).unwrap();
        assert_eq!((reply.to, reply.port, reply.source), (1, 5000, service));
        routes.rebind(1, false);
        assert_eq!(routes.route(2, PORT, request.source), None);
        let again = routes.route(1, 5000, service).unwrap();
        assert_ne!(again.source, request.source);
    }

    #[test]
    fn only_a_new_flow_reaches_a_machine_that_has_moved() {
        let mut routes = Routes::new(true);
        let service = routes.resolve(2);
        assert!(routes.route(1, 5000, service).is_some());
        routes.move_machine(2);
        assert_eq!(routes.route(1, 5000, service), None);
        assert!(routes.route(1, 5001, service).is_some());
    }
}
