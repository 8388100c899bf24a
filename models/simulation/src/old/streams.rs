//! Client connections, modelled as ordered streams of messages that can break.
//!
//! A stream belongs to one server process, and does not survive its restart.
//!
//! Spec: `spec/verification/simulation.md`.

use super::port::{MAX_UNREAD_BYTES, connection};
use super::{CLIENT_DELAY, CLIENTS, Event, World};
use crate::promises;
use crate::promises::client::Step;
use keepright_service::{ClientInput, ClientOutput};
use keepright_wire::jute;
use keepright_wire::znode::AuthId;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The retry interval of a server that has no file descriptor to accept a client.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The interval at which a server checks whether backpressure on a stream has ended.
const READ_RETRY: Duration = Duration::from_millis(5);

/// A client connection.
pub struct Stream {
    pub client: usize,
    pub sid: u8,
    /// The server process that accepted the connection.
    process_id: u64,
    /// Whether the server has read the connect request.
    is_established: bool,
    /// The messages that the server has not read, in order. `None` is the end of the stream.
    in_flight: VecDeque<Option<Vec<u8>>>,
    /// The number of those messages that have arrived but wait because of backpressure.
    held: usize,
    /// The messages that the client has not read, in order. `None` is the end of the stream.
    /// Each has the number of bytes that the server holds for it.
    responses: VecDeque<(Option<Vec<u8>>, usize)>,
    /// The sum of those numbers.
    unread_bytes: usize,
}

impl World {
    /// Encodes a server's output and sends it to the client.
    pub(super) fn send_output(&mut self, stream: u64, output: ClientOutput) {
        for message in output.into_messages() {
            self.send_message(stream, message);
        }
    }

    fn send_message(&mut self, stream: u64, output: ClientOutput) {
        let is_response = !matches!(output, ClientOutput::Events(_) | ClientOutput::Close);
        // The port builds only one deferred response at a time, so these do not add up in memory.
        let is_deferred = matches!(output, ClientOutput::LongRead(_));
        let message = promises::client::encode(output);
        let Some(known) = self.streams.get_mut(&stream) else {
            return; // The stream has ended, but the actor does not know yet.
        };
        let bytes = message.as_ref().map_or(0, Vec::len);
        let held = if is_deferred { 0 } else { bytes };
        known.unread_bytes += held;
        let client = known.client;
        let sid = known.sid;
        let process_id = known.process_id;
        let unread_bytes = known.unread_bytes;
        if let Some(port) = self.port(sid, process_id) {
            let responses = usize::from(is_response);
            port.scheduler
                .on_output(connection(stream), responses, bytes);
        }
        if unread_bytes > MAX_UNREAD_BYTES {
            self.fail(format!(
                "server {sid} holds {unread_bytes} unread bytes for client {client}"
            ));
        }
        self.send_down(stream, message, held);
    }

    /// Sends a message to the client. `None` closes the stream. The server holds `held` bytes
    /// until the client reads the message.
    fn send_down(&mut self, stream: u64, message: Option<Vec<u8>>, held: usize) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.responses.push_back((message, held));
            self.schedule(CLIENT_DELAY, Event::ToClient(stream));
        }
    }

    /// Delivers the next message to the client, or defers it while the client does not read.
    pub(super) fn on_client_message(&mut self, stream: u64) {
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let client = &mut self.clients[known.client];
        let is_there = client.stream == Some(stream);
        if is_there && client.not_reading_until > self.now {
            let rest = client.not_reading_until - self.now;
            return self.schedule(rest, Event::ToClient(stream));
        }
        let Some((message, held)) = known.responses.pop_front() else {
            return;
        };
        let number = known.client;
        let sid = known.sid;
        let process_id = known.process_id;
        let Some(message) = message else {
            if is_there {
                client.lose_connection();
            }
            // The server keeps reading until the end of the stream reaches it.
            if known.in_flight.is_empty() {
                self.end(stream);
            }
            return;
        };
        known.unread_bytes -= held;
        if let Some(port) = self.port(sid, process_id) {
            port.scheduler.on_written(connection(stream), message.len());
            self.serve(sid);
        }
        if !is_there {
            return; // The client has abandoned this connection.
        }
        let received = self.clients[number].receive(self.now, &message[4..], &mut self.oracle);
        match received {
            Ok(messages) => self.send_all(stream, messages),
            Err(violation) => self.fail(violation.what),
        }
        if std::mem::take(&mut self.clients[number].has_reconfigured) {
            self.on_reconfigured();
        }
    }

    /// Removes a stream and informs the server's scheduler.
    fn end(&mut self, stream: u64) {
        if let Some(Stream {
            sid, process_id, ..
        }) = self.streams.remove(&stream)
            && let Some(port) = self.port(sid, process_id)
        {
            port.scheduler.on_closed(connection(stream));
            self.serve(sid);
        }
    }

    fn send_all(&mut self, stream: u64, messages: Vec<Vec<u8>>) {
        for message in messages {
            self.send_up(stream, Some(message));
        }
    }

    /// Sends a message to the server. `None` closes the stream.
    fn send_up(&mut self, stream: u64, message: Option<Vec<u8>>) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.in_flight.push_back(message);
            self.schedule(CLIENT_DELAY, Event::ToServer(stream));
        }
    }

    pub(super) fn on_client(&mut self, number: usize) {
        let thinks = Duration::from_millis(1 + self.rng.below(self.think_time_ms));
        self.schedule(thinks, Event::Client(number));
        self.let_client_act(number);
    }

    /// Carries out a client's next action.
    pub(super) fn let_client_act(&mut self, number: usize) {
        match self.clients[number].act(self.now, &mut self.rng, &mut self.oracle) {
            Step::Idle => {}
            Step::Connect(connect_request) => {
                let mut sids = self.sids();
                if self.clients[number].only_pings {
                    // The final checks assume that pings arrive. A former member may never serve.
                    sids.retain(|sid| self.is_member(*sid));
                }
                let any = sids[self.rng.below(sids.len() as u64) as usize];
                let sid = self.clients[number].server.unwrap_or(any);
                let Some(process) = &self.machines[&sid].process else {
                    return; // The server is down. The client retries at its next action.
                };
                let process_id = process.process_id;
                self.next_stream += 1;
                let stream = self.next_stream;
                let opened = Stream {
                    client: number,
                    sid,
                    process_id,
                    is_established: false,
                    in_flight: VecDeque::new(),
                    held: 0,
                    responses: VecDeque::new(),
                    unread_bytes: 0,
                };
                self.streams.insert(stream, opened);
                self.clients[number].stream = Some(stream);
                self.send_all(stream, vec![connect_request]);
            }
            Step::Send(messages) => {
                if let Some(stream) = self.clients[number].stream {
                    self.send_all(stream, messages);
                }
            }
            Step::Disconnect => {
                let stream = self.clients[number].stream;
                self.clients[number].lose_connection();
                if let Some(stream) = stream {
                    self.send_up(stream, None);
                }
            }
        }
    }

    /// Delivers the next message to the server. The event carries no message, so the order is
    /// preserved even if a pause changes the order of events.
    pub(super) fn on_message(&mut self, stream: u64) {
        let Some(known) = self.streams.get(&stream) else {
            return;
        };
        let client = known.client;
        let sid = known.sid;
        let process_id = known.process_id;
        if !self.is_running(sid, process_id) {
            return; // The process has exited, and the client is about to find out.
        }
        if let Some(rest) = self.remaining_pause(sid) {
            return self.schedule(rest, Event::ToServer(stream));
        }
        if !known.is_established && self.machines[&sid].lacks_descriptors {
            // The connection waits until the server can accept it.
            return self.schedule(ACCEPT_RETRY, Event::ToServer(stream));
        }
        let is_there = self.clients[client].stream == Some(stream);
        let stalled_until = self.clients[client].stalled_until;
        let is_established = known.is_established;
        let may_read = |world: &mut Self| {
            let port = world.port(sid, process_id);
            port.is_some_and(|port| port.scheduler.may_read(connection(stream)))
        };
        if is_established && is_there && stalled_until > self.now {
            // The client has sent only part of the message.
            return self.schedule(stalled_until - self.now, Event::ToServer(stream));
        }
        if is_established && !may_read(self) {
            // Writing to a connection that the client has closed fails, which ends the stream.
            return if is_there {
                self.hold_back(stream)
            } else {
                self.end(stream)
            };
        }
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let Some(message) = known.in_flight.pop_front() else {
            return;
        };
        known.is_established = true;
        let Some(message) = message else {
            return self.end(stream);
        };
        let input = if is_established {
            match jute::decode_request(&message[4..]) {
                Ok((xid, request)) => ClientInput::Request { xid, request },
                Err(error) => return self.fail(format!("malformed request: {error}")),
            }
        } else {
            match jute::decode_connect(&message[4..]) {
                Ok(request) => ClientInput::Connect {
                    request,
                    from: IpAddr::V4(Ipv4Addr::LOCALHOST),
                    // The administrator client is the superuser.
                    auth_ids: (client == CLIENTS)
                        .then(AuthId::superuser)
                        .into_iter()
                        .collect(),
                },
                Err(error) => return self.fail(format!("malformed connect request: {error}")),
            }
        };
        if let Some(port) = self.port(sid, process_id) {
            port.scheduler.push(connection(stream), input);
            self.serve(sid);
        }
    }

    /// Defers a message because of backpressure. One retry event covers all deferred messages.
    fn hold_back(&mut self, stream: u64) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.held += 1;
            if known.held == 1 {
                self.schedule(READ_RETRY, Event::ReadOn(stream));
            }
        }
    }

    /// Reads deferred messages until backpressure applies again.
    pub(super) fn on_read_on(&mut self, stream: u64) {
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let mut held = std::mem::take(&mut known.held);
        while held > 0 {
            self.on_message(stream);
            held -= 1;
            match self.streams.get_mut(&stream) {
                // The messages behind a deferred one are deferred too.
                Some(known) if known.held > 0 => {
                    known.held += held;
                    return;
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Closes all client connections of a server in both directions.
    pub(super) fn break_connections(&mut self, sid: u8) {
        let streams: Vec<u64> = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.sid == sid)
            .map(|(id, _)| *id)
            .collect();
        for stream in streams {
            self.send_up(stream, None);
            self.send_down(stream, None, 0);
        }
    }
}
