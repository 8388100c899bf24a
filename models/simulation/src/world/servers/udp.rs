//! Carries the datagrams of whole servers over the network.

use crate::server::ServerEvent;
use crate::server::routes::{Route, Routes};
use crate::server::sockets::Sent;
use crate::setup::Setup;
use crate::world::{Event, ProcessEvent, World};
use std::collections::VecDeque;
use std::time::Duration;

/// The largest UDP payload on Ethernet with IPv4.
const ETHERNET_PAYLOAD_BYTES: usize = 1472;
/// The capacity of a socket's receive buffer, which fills while its server is paused.
const SOCKET_BUFFER_BYTES: usize = 212_992;
/// The time from the arrival of a datagram until the event loop runs. Datagrams that arrive
/// meanwhile share the iteration.
const WAKE_UP: Duration = Duration::from_micros(100);
/// One in this many datagrams is recorded for a replay, up to a limit.
const RECORDING_INTERVAL: usize = 16;
const MAX_RECORDED: usize = 400;

pub struct Udp {
    pub routes: Routes,
    /// For each machine, the largest payload that its paths carry, and the end of that limit. No
    /// ICMP error reports the loss of a larger datagram.
    pub payload_limits: Vec<(usize, Duration)>,
    pub recorded: VecDeque<(Route, Vec<u8>)>,
    pub sent: usize,
    /// The number of bytes that were sent to each machine, including lost ones.
    pub bytes_to: Vec<usize>,
}

impl Udp {
    pub fn new(setup: &Setup) -> Self {
        Self {
            routes: Routes::new(setup.servers.is_behind_nat),
            payload_limits: vec![Default::default(); setup.ids.len()],
            recorded: VecDeque::new(),
            sent: 0,
            bytes_to: vec![0; setup.ids.len()],
        }
    }
}

impl World<'_> {
    pub(super) fn send_datagram(&mut self, from: usize, sent: Sent) {
        let Sent {
            port,
            destination,
            mut bytes,
        } = sent;
        let udp = &mut self.udp;
        let Some(route @ Route { to, .. }) = udp.routes.route(from, port, destination) else {
            return;
        };
        udp.sent += 1;
        udp.bytes_to[to] += bytes.len();
        let limits = [from, to].map(|it| udp.payload_limits[it]).into_iter();
        let limits = limits.filter_map(|(limit, until)| (self.now < until).then_some(limit));
        let network = &mut self.network;
        if self.now < network.cut_until[from][to]
            || bytes.len() > limits.fold(ETHERNET_PAYLOAD_BYTES, usize::min)
            || network.drops(self.now, from, to)
        {
            return;
        }
        if udp.sent.is_multiple_of(RECORDING_INTERVAL) {
            udp.recorded.push_front((route, bytes.clone()));
            udp.recorded.truncate(MAX_RECORDED);
        }
        // Corrupt only the authentication tag. After a change to the header, the recipient would
        // interpret ciphertext, which differs between runs of the same plan.
        if self.now < network.degraded_until
            && network.rng.below(1500) < network.loss_percent
            && let Some(last) = bytes.last_mut()
        {
            *last ^= 1;
        }
        for delay in network
            .carry_datagram(self.now, from, to, bytes.len())
            .into_iter()
            .flatten()
        {
            self.schedule(delay, Event::Datagram(route, bytes.clone()));
        }
    }

    /// Puts a datagram into the socket of the process that now runs on its recipient.
    pub(in crate::world) fn on_datagram(&mut self, route: Route, bytes: Vec<u8>) {
        let machine = &mut self.machines[route.to];
        let incarnation = machine.process.as_ref().map(|it| it.incarnation);
        if let Some((server, incarnation)) = machine.server_mut().zip(incarnation)
            && server.buffered_bytes + bytes.len() <= SOCKET_BUFFER_BYTES
        {
            server.buffered_bytes += bytes.len();
            self.on_event(
                route.to,
                incarnation,
                ProcessEvent::Server(ServerEvent::Datagram(route, bytes)),
            );
        }
    }

    pub(super) fn receive_datagram(&mut self, route: Route, bytes: &[u8]) {
        let now = self.local_instant(route.to);
        let soon = self.now + WAKE_UP;
        let server = self.server(route.to);
        server.buffered_bytes = 0;
        let event_loop = &server.event_loop;
        event_loop
            .io
            .sockets
            .receive(now, &mut event_loop.link_layer.transport(), route, bytes);
        if *server.receives_at.get_or_insert(soon) == soon && soon < server.wakes_at {
            self.wake_at(route.to, soon);
        }
    }
}
