//! Connects the simulated clients to the servers, through a network with faults.

use super::{Event, ProcessEvent, World, millis};
use crate::promises::client::{Step, Workload};
use crate::promises::faults::FaultKind;
use crate::user::Direction::{self, ToClient, ToServer};
use crate::user::{ADMINISTRATOR, Connection, FromClient, User};
use keepright_engine::explore::display::svg::Mark;
use keepright_service::ClientOutput;
use keepright_types::rng::Rng;
use stateright::actor::Id;
use std::ops::Range;
use std::time::Duration;

/// The time within which a delayed message has its effects. A late handshake, for example, takes
/// the session away from a newer connection.
const LATE_EFFECTS: Duration = Duration::from_secs(1);
/// The longest time between two actions of a client that has no connection, or of a probe.
const RETRY_MS: u64 = 200;
/// The longest sequence of requests that a client sends without a break.
const MAX_FOLLOW_UPS: u64 = 12;
/// The first connection id, as in a real server.
const CONNECTIONS: u64 = 1 << 32;

impl World<'_> {
    /// Returns the numbers of the clients that belong neither to the operator nor to a check.
    fn ordinary_clients(&self) -> Range<usize> {
        1 + self.machines.len()..self.users.len()
    }

    pub(super) fn start_applications(&mut self) {
        for number in self.ordinary_clients() {
            self.users[number].draw_application(&self.setup);
            self.schedule(Duration::ZERO, Event::ClientTimer(number));
        }
    }

    pub(super) fn on_client(&mut self, number: usize) {
        let user = &mut self.users[number];
        if user.idle_until <= self.now || !user.client.is_open() {
            if user.client.library.is_some() && user.client.is_open() && user.rng.one_in(12) {
                let idle = user.client.timeout * user.rng.pick(&[1, 2, 4]) / 2;
                user.idle_until = self.now + idle;
            }
            // A server uses its read view only for a client that reads often.
            let reads = matches!(
                user.client.workload,
                Workload::Anything | Workload::Complete
            );
            if self.setup.runs_servers && reads && user.rng.one_in(8) {
                user.client.follow_ups = user.rng.below(MAX_FOLLOW_UPS);
            }
            self.let_client_act(number);
        }
        let User {
            client,
            rng,
            probes,
            ..
        } = &mut self.users[number];
        let is_eager = client.stream.is_none() || probes.is_some();
        let most = if is_eager {
            RETRY_MS
        } else {
            self.setup.think_time_ms
        };
        // The actions of a client without a library are also its pings.
        let most = most.min(client.timeout.as_millis() as u64 / 3);
        let after = millis(most - rng.below(most * 3 / 4));
        self.schedule(after, Event::Client(number));
    }

    pub(super) fn on_client_timer(&mut self, number: usize) {
        if self.users[number].timer_at <= self.now {
            self.run_client_timers(number);
        }
    }

    fn run_client_timers(&mut self, number: usize) {
        let now = self.instant();
        let (step, after) = self.users[number].client.poll(now, &mut self.oracle);
        self.users[number].timer_at = self.now + after;
        self.schedule(after, Event::ClientTimer(number));
        self.take_step(number, step);
    }

    pub(super) fn let_client_act(&mut self, number: usize) {
        let now = self.instant();
        let user = &mut self.users[number];
        let step = user.client.act(now, &mut user.rng, &mut self.oracle);
        self.take_step(number, step);
    }

    fn take_step(&mut self, number: usize, step: Step) {
        match step {
            Step::Idle => {}
            Step::Connect(message) => self.connect_client(number, message),
            Step::Send(messages) if messages.is_empty() => {}
            Step::Send(messages) => self.send_to_server(number, FromClient::Requests(messages)),
            Step::Disconnect => self.lose_connection(number, "times out on"),
        }
    }

    fn connect_client(&mut self, number: usize, message: Vec<u8>) {
        let user = &mut self.users[number];
        let any = user.rng.below(self.machines.len() as u64) as usize;
        let machine = user.probes.unwrap_or(any);
        if self.machines[machine].process.is_none() {
            return;
        }
        self.sequence += 1;
        let id = CONNECTIONS + self.sequence;
        user.client.stream = Some(id);
        let connection = Connection {
            user: number,
            machine,
            is_half_open: user.path.is_partitioned(self.now, machine),
            ..Connection::default()
        };
        self.connections.insert(id, connection);
        let is_superuser = number == ADMINISTRATOR;
        self.send_to_server(
            number,
            FromClient::Connect {
                message,
                is_superuser,
                from: self.users[number].client.address(),
            },
        );
    }

    fn send_to_server(&mut self, number: usize, data: FromClient) {
        let Some(id) = self.users[number].client.stream else {
            return;
        };
        let connection = self.connections[&id];
        let is_close = matches!(data, FromClient::Closed);
        if connection.is_half_open {
            // The server's machine responds with a reset.
            self.send_to_client(id, None);
        } else if let Some(delay) = self.client_delay(id, ToServer, is_close) {
            if !is_close {
                let session = self.users[number].client.session();
                let server = self.setup.ids[connection.machine];
                self.checks
                    .sessions
                    .silences
                    .on_request(self.now + delay, session, server);
                if self.users[number].client.is_readable(self.instant()) {
                    (self.checks.sessions.last_messages).on_request(id, self.now, self.now + delay);
                }
            }
            self.post(delay, connection.machine, ProcessEvent::Client(id, data));
        }
    }

    pub(super) fn respond(&mut self, to: Id, output: ClientOutput) {
        for output in output.into_messages() {
            let message = crate::promises::client::encode(output);
            self.send_to_client(usize::from(to) as u64, message);
        }
    }

    /// Sends a message that a server writes to a connection. `None` closes the connection.
    pub(super) fn send_to_client(&mut self, id: u64, message: Option<Vec<u8>>) {
        match &message {
            Some(message) => {
                self.inspect(|checks, view| checks.on_message_for_client(view, id, &message[4..]))
            }
            None => self.inspect(|checks, view| checks.on_close_for_client(view, id)),
        }
        if let Some(delay) = self.client_delay(id, ToClient, message.is_none()) {
            self.schedule(delay, Event::ToClient(id, message));
        }
    }

    /// Returns the time that a message or a close takes, or `None` if it does not arrive.
    fn client_delay(&mut self, id: u64, direction: Direction, is_close: bool) -> Option<Duration> {
        let now = self.instant();
        let connection = self.connections.get_mut(&id)?;
        let User {
            client, rng, path, ..
        } = &mut self.users[connection.user];
        if is_close && self.now < path.loses_closes_until {
            connection.is_half_open = true;
            client.disturb(now + LATE_EFFECTS);
            return None;
        }
        let mut delay = path.latency + path.wait(self.now, connection.machine, direction);
        if self.now < path.delayed_until {
            delay += millis(1 + rng.below(path.max_delay_ms));
        }
        if delay > path.latency {
            client.disturb(now + delay + LATE_EFFECTS);
        }
        let arrival = &mut connection.arrivals[direction as usize];
        *arrival = (self.now + delay).max(*arrival);
        Some(*arrival - self.now)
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
        let read_timeout = client.read_timeout();
        let mut received = client.receive(now, &message[4..], &mut self.oracle);
        if !was_open && client.is_open() {
            self.note_client(user, machine, "is connected to");
            // Libraries send their queued requests together with those that restore the session.
            let User { client, rng, .. } = &mut self.users[user];
            if self.setup.runs_servers
                && let Ok(messages) = &mut received
                && let Step::Send(queued) = client.act(now, rng, &mut self.oracle)
            {
                messages.extend(queued);
            }
        }
        if std::mem::take(&mut self.users[user].client.has_reconfigured) {
            self.on_reconfigured();
        }
        match received {
            Ok(messages) => self.take_step(user, Step::Send(messages)),
            Err(violation) => self.fail(violation),
        }
        // The server may have granted a much shorter timeout than the client has requested.
        let client = &self.users[user].client;
        if client.library.is_some() && client.read_timeout() < read_timeout {
            self.run_client_timers(user);
        }
        if self.users[user].client.take_follow_up() {
            self.let_client_act(user);
        }
    }

    /// Handles the loss of a connection that no fault has broken.
    fn lose_connection(&mut self, number: usize, how: &str) {
        let client = &self.users[number].client;
        if let Some(id) = client.stream.filter(|_| client.is_open()) {
            let machine = self.connections[&id].machine;
            self.note_client(number, machine, how);
            self.inspect(|checks, view| checks.check_lost_connection(view, &view.connections[&id]));
        }
        self.disconnect(number);
    }

    pub(super) fn disconnect(&mut self, number: usize) {
        self.send_to_server(number, FromClient::Closed);
        self.abandon_connection(number);
    }

    /// Ends a connection for its client, without a message to the server.
    fn abandon_connection(&mut self, number: usize) {
        let client = &mut self.users[number].client;
        let connection = client.stream.and_then(|id| self.connections.remove(&id));
        let delayed_until = connection.map(|Connection { machine, .. }| {
            let faulty_until = self.network.lossy[machine].period.end;
            let faulty_until = faulty_until.max(self.network.narrow_until[machine]);
            let machine = &self.machines[machine];
            let accepts_at = machine.server().map(|it| it.lacks_descriptors_until);
            (faulty_until.max(machine.paused_until)).max(accepts_at.unwrap_or_default())
        });
        client.lose_connection(self.origin + delayed_until.unwrap_or_default());
    }

    /// Resets the connections of a machine. A client behind a faulty network learns of that later.
    pub(super) fn break_connections(&mut self, machine: usize) {
        let connections = self.connections.iter().filter(|it| it.1.machine == machine);
        for (id, user) in Vec::from_iter(connections.map(|(id, it)| (*id, it.user))) {
            let path = &self.users[user].path;
            if path.loses_closes_until <= self.now
                && path.wait(self.now, machine, ToClient).is_zero()
            {
                self.inspect(|checks, view| checks.on_close_for_client(view, id));
                self.disconnect(user);
                continue;
            }
            self.send_to_server(user, FromClient::Closed);
            self.send_to_client(id, None);
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.is_half_open = true;
            }
        }
    }

    /// Applies a fault to one ordinary client or to the network of all, and describes it.
    pub(super) fn disturb_clients(
        &mut self,
        kind: FaultKind,
        machine: usize,
        until: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let all = self.ordinary_clients();
        let number = all.start + rng.next_u64().checked_rem(all.len() as u64)? as usize;
        let extend = |end: &mut Duration| *end = until.max(*end);
        Some(match kind {
            FaultKind::DeadClient => {
                let how = if rng.one_in(2) {
                    self.disconnect(number);
                    "is killed"
                } else {
                    self.abandon_connection(number);
                    "loses power"
                };
                let client = &mut self.users[number].client;
                let session = client.session();
                client.forget_session();
                client.paused_until = self.origin + until;
                format!("client {number} (session {session}) {how}, and stays down")
            }
            FaultKind::ClientDelay => {
                let path = &mut self.users[number].path;
                let most = rng.pick(&[50, 400, 3000]);
                path.max_delay_ms = most;
                extend(&mut path.delayed_until);
                format!("the messages to and from client {number} are delayed by up to {most} ms")
            }
            FaultKind::ClientPartition => {
                let (directions, verb) = rng.pick(&[
                    (&[ToServer, ToClient][..], "reach"),
                    (&[ToServer], "send to"),
                    (&[ToClient], "receive from"),
                ]);
                let (pairs, text): (Vec<_>, _) = if rng.one_in(2) {
                    let text = format!("client {number} cannot {verb} any server");
                    (self.indices().map(|it| (number, it)).collect(), text)
                } else {
                    let text = format!("no client can {verb} server {}", self.setup.ids[machine]);
                    (all.map(|it| (it, machine)).collect(), text)
                };
                for (number, machine) in pairs {
                    let cuts = &mut self.users[number].path.cut_until;
                    for direction in directions {
                        extend(cuts.entry((machine, *direction)).or_default());
                    }
                }
                text
            }
            FaultKind::LostCloses => {
                for user in &mut self.users[all] {
                    extend(&mut user.path.loses_closes_until);
                }
                "the network loses the closes of client connections".to_owned()
            }
            _ => unreachable!("{kind:?} is not a fault of a client's machine or network"),
        })
    }

    fn note_client(&mut self, number: usize, machine: usize, how: &str) {
        if self.users[number].probes.is_none() {
            self.note(Some(machine), Mark::Step, |world| {
                let client = &world.users[number].client;
                let library = client
                    .library
                    .map_or(String::new(), |it| format!("{it:?}, "));
                format!(
                    "client {number} ({library}session {}, timeout {:?}) {how} server {}",
                    client.session(),
                    client.timeout,
                    world.setup.ids[machine]
                )
            });
        }
    }
}
