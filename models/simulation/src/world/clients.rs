//! Connects the simulated clients to the replicas.

use super::{Event, ProcessEvent, World, millis};
use crate::promises::client::Step;
use crate::user::{ADMINISTRATOR, Connection, User};
use keepright_engine::explore::display::svg::Mark;
use keepright_service::{ClientInput, ClientOutput};
use keepright_wire::jute;
use keepright_wire::znode::AuthId;
use stateright::actor::Id;
use std::net::Ipv4Addr;
use std::time::Duration;

/// The one-way latency between a client and a server.
const LATENCY: Duration = Duration::from_micros(150);
/// The longest time between two actions of a client that has no connection, or of a probe.
const RETRY_MS: u64 = 200;
/// The first connection id, as in a real server.
const CONNECTIONS: u64 = 1 << 32;

impl World<'_> {
    pub(super) fn on_client(&mut self, number: usize) {
        self.let_client_act(number);
        let User {
            client,
            rng,
            probes,
        } = &mut self.users[number];
        let is_eager = client.stream.is_none() || probes.is_some();
        let most = if is_eager {
            RETRY_MS
        } else {
            self.setup.think_time_ms
        };
        // A real client sends a ping after a third of its session timeout.
        let most = most.min(client.timeout.as_millis() as u64 / 3);
        let after = millis(most - rng.below(most * 3 / 4));
        self.schedule(after, Event::Client(number));
    }

    pub(super) fn let_client_act(&mut self, number: usize) {
        let now = self.instant();
        let User {
            client,
            rng,
            probes,
        } = &mut self.users[number];
        match client.act(now, rng, &mut self.oracle) {
            Step::Idle => {}
            Step::Connect(message) => {
                let machine = probes.unwrap_or(rng.below(self.machines.len() as u64) as usize);
                if self.machines[machine].process.is_none() {
                    return;
                }
                self.sequence += 1;
                let id = CONNECTIONS + self.sequence;
                client.stream = Some(id);
                self.connections.insert(
                    id,
                    Connection {
                        user: number,
                        machine,
                        spans_snapshot: false,
                    },
                );
                let input = ClientInput::Connect {
                    request: jute::decode_connect(&message[4..]).expect("the handshake is valid"),
                    from: Ipv4Addr::LOCALHOST.into(),
                    auth_ids: Vec::from_iter((number == ADMINISTRATOR).then(AuthId::superuser)),
                };
                self.post(LATENCY, machine, ProcessEvent::Requests(id, vec![input]));
            }
            Step::Send(messages) => self.send_requests(number, &messages),
            Step::Disconnect => self.lose_connection(number, "times out on"),
        }
    }

    fn send_requests(&mut self, number: usize, messages: &[Vec<u8>]) {
        let decode = |message: &Vec<u8>| {
            let (xid, request) = jute::decode_request_in(jute::Dialect::Keeper, &message[4..])
                .expect("the request is valid");
            ClientInput::Request { xid, request }
        };
        if let Some(id) = self.users[number]
            .client
            .stream
            .filter(|_| !messages.is_empty())
        {
            let event = ProcessEvent::Requests(id, messages.iter().map(decode).collect());
            self.post(LATENCY, self.connections[&id].machine, event);
        }
    }

    pub(super) fn respond(&mut self, to: Id, output: ClientOutput) {
        for output in output.into_messages() {
            let message = crate::promises::client::encode(output);
            self.schedule(LATENCY, Event::ToClient(usize::from(to) as u64, message));
        }
    }

    pub(super) fn on_response(&mut self, id: u64, message: Option<Vec<u8>>) {
        let Some(&Connection { user, machine, .. }) = self.connections.get(&id) else {
            return;
        };
        let Some(message) = message else {
            return self.lose_connection(user, "is disconnected by");
        };
        let now = self.instant();
        let client = &mut self.users[user].client;
        let was_open = client.is_open();
        let received = client.receive(now, &message[4..], &mut self.oracle);
        if !was_open && client.is_open() {
            self.note_client(user, machine, "is connected to");
        }
        match received {
            Ok(messages) => self.send_requests(user, &messages),
            Err(violation) => self.fail(violation),
        }
    }

    /// Handles the loss of a connection that no fault has broken.
    fn lose_connection(&mut self, number: usize, how: &str) {
        let client = &self.users[number].client;
        if let Some(id) = client.stream.filter(|_| client.is_open()) {
            let machine = self.connections[&id].machine;
            self.note_client(number, machine, how);
            if !self.connections[&id].spans_snapshot {
                self.check_lost_connection(number, machine);
            }
        }
        self.disconnect(number);
    }

    pub(super) fn disconnect(&mut self, number: usize) {
        let client = &mut self.users[number].client;
        let connection = client
            .stream
            .and_then(|id| Some((id, self.connections.remove(&id)?)));
        client.lose_connection();
        if let Some((id, Connection { machine, .. })) = connection {
            let event = ProcessEvent::Requests(id, vec![ClientInput::Disconnected]);
            self.post(LATENCY, machine, event);
        }
    }

    pub(super) fn break_connections(&mut self, machine: usize) {
        let connections = self.connections.values().filter(|it| it.machine == machine);
        for user in Vec::from_iter(connections.map(|it| it.user)) {
            self.disconnect(user);
        }
    }

    fn note_client(&mut self, number: usize, machine: usize, how: &str) {
        if self.users[number].probes.is_none() {
            self.note(Some(machine), Mark::Step, |world| {
                let client = &world.users[number].client;
                format!(
                    "client {number} (session {}, timeout {:?}) {how} server {}",
                    client.session(),
                    client.timeout,
                    world.setup.ids[machine]
                )
            });
        }
    }
}
