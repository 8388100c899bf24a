//! The connections between clients and servers: streams of messages, in order, that may break.
//!
//! Spec: `spec/11-simulation.md`. What it must never do: bring a message out of order, or to another process than the one that was
//! connected to.

use super::client::Step;
use super::port::{MOST, connection};
use super::{CLIENT_DELAY, CLIENTS, Event, Stream, World};
use service::{ClientInput, ClientOutput};
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use znode::AuthId;

/// How often a server tries to accept a client that it has no descriptor for.
const ACCEPTS_AGAIN: Duration = Duration::from_millis(100);
/// How often it is seen whether a client that has too much open may be read again.
const READS_AGAIN: Duration = Duration::from_millis(5);

impl World {
    /// What a server says to a client leaves in bytes.
    pub(super) fn tell(&mut self, stream: u64, output: ClientOutput) {
        let answers = !matches!(output, ClientOutput::Event(_) | ClientOutput::Close);
        let message = match output {
            ClientOutput::Connected(response) => Some(jute::encode_connect_response(&response)),
            ClientOutput::Reply { reply, .. } => Some(jute::encode_reply(&reply)),
            ClientOutput::LongRead(read) => Some(jute::encode_reply(&read.answer())),
            ClientOutput::Event(event) => Some(jute::encode_event(&event)),
            ClientOutput::Close => None,
        };
        let Some(known) = self.streams.get_mut(&stream) else {
            return; // The server has not read yet that the connection has ended.
        };
        let bytes = message.as_ref().map_or(0, Vec::len);
        known.untaken += bytes;
        let (client, sid, life, untaken) = (known.client, known.sid, known.life, known.untaken);
        if let Some(port) = self.port(sid, life) {
            let answers = usize::from(answers);
            port.scheduler.on_output(connection(stream), answers, bytes);
        }
        if untaken > MOST {
            self.fail(format!(
                "server {sid} keeps {untaken} bytes for client {client}, which does not take them"
            ));
        }
        self.send_down(stream, message);
    }

    /// A message for a client, or the end of its connection, is under way.
    fn send_down(&mut self, stream: u64, message: Option<Vec<u8>>) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.answers.push_back(message);
            self.later(CLIENT_DELAY, Event::ToClient(stream));
        }
    }

    /// The next message of a stream reaches its client, whenever that reads it.
    pub(super) fn on_answer(&mut self, stream: u64) {
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let client = &mut self.clients[known.client];
        let is_there = client.stream == Some(stream);
        if is_there && client.deaf_until > self.now {
            let rest = client.deaf_until - self.now;
            return self.later(rest, Event::ToClient(stream));
        }
        let Some(message) = known.answers.pop_front() else {
            return;
        };
        let (number, sid, life) = (known.client, known.sid, known.life);
        let Some(message) = message else {
            if is_there {
                client.lose_connection();
            }
            // The server reads on, up to the end that is under way to it.
            if known.under_way.is_empty() {
                self.end(stream);
            }
            return;
        };
        known.untaken -= message.len();
        if let Some(port) = self.port(sid, life) {
            port.scheduler.on_written(connection(stream), message.len());
            self.serve(sid);
        }
        if !is_there {
            return; // It has given this connection up.
        }
        let heard = self.clients[number].hear(self.now, &message[4..], &mut self.chronicle);
        match heard {
            Ok(says) => self.say(stream, says),
            Err(error) => self.fail(error),
        }
    }

    /// A server knows that a connection has ended.
    fn end(&mut self, stream: u64) {
        if let Some(Stream { sid, life, .. }) = self.streams.remove(&stream)
            && let Some(port) = self.port(sid, life)
        {
            port.scheduler.on_closed(connection(stream));
            self.serve(sid);
        }
    }

    fn say(&mut self, stream: u64, messages: Vec<Vec<u8>>) {
        for message in messages {
            self.send_up(stream, Some(message));
        }
    }

    /// A message for a server, or the end of its connection, is under way.
    fn send_up(&mut self, stream: u64, message: Option<Vec<u8>>) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.under_way.push_back(message);
            self.later(CLIENT_DELAY, Event::ToServer(stream));
        }
    }

    pub(super) fn on_client(&mut self, number: usize) {
        let thinks = Duration::from_millis(1 + self.rng.below(self.thinks_ms));
        self.later(thinks, Event::Client(number));
        let (now, floor) = (self.now, self.chronicle.seen);
        match self.clients[number].act(now, &mut self.rng, floor) {
            Step::Rest => {}
            Step::Connect(greeting) => {
                let any = 1 + self.rng.below(self.machines.len() as u64) as u8;
                let sid = self.clients[number].server.unwrap_or(any);
                let Some(process) = &self.machines[&sid].process else {
                    return; // Nobody listens there: it tries another one soon.
                };
                let life = process.life;
                self.next_stream += 1;
                let stream = self.next_stream;
                let opened = Stream {
                    client: number,
                    sid,
                    life,
                    greeted: false,
                    under_way: VecDeque::new(),
                    held: 0,
                    answers: VecDeque::new(),
                    untaken: 0,
                };
                self.streams.insert(stream, opened);
                self.clients[number].stream = Some(stream);
                self.say(stream, vec![greeting]);
            }
            Step::Say(messages) => {
                if let Some(stream) = self.clients[number].stream {
                    self.say(stream, messages);
                }
            }
            Step::GiveUp => {
                let stream = self.clients[number].stream;
                self.clients[number].lose_connection();
                if let Some(stream) = stream {
                    self.send_up(stream, None);
                }
            }
        }
    }

    /// The next message of a stream reaches its server, whenever that is: a server that stands still may go on sooner or later than it
    /// was to.
    pub(super) fn on_message(&mut self, stream: u64) {
        let Some(known) = self.streams.get(&stream) else {
            return;
        };
        let (client, sid, life) = (known.client, known.sid, known.life);
        if !self.lives(sid, life) {
            return; // Its end is under way to the client.
        }
        if let Some(rest) = self.is_still(sid) {
            return self.later(rest, Event::ToServer(stream));
        }
        if !known.greeted && self.machines[&sid].lacks_descriptors {
            // It waits until the server can accept it, which tries that again and again.
            return self.later(ACCEPTS_AGAIN, Event::ToServer(stream));
        }
        let is_there = self.clients[client].stream == Some(stream);
        let stops_until = self.clients[client].stops_until;
        let greeted = known.greeted;
        let may_read = |world: &mut Self| {
            let port = world.port(sid, life);
            port.is_some_and(|port| port.scheduler.may_read(connection(stream)))
        };
        if greeted && is_there && stops_until > self.now {
            // A part of the message has come.
            return self.later(stops_until - self.now, Event::ToServer(stream));
        }
        if greeted && !may_read(self) {
            match is_there {
                true => return self.hold_back(stream),
                // What is written to it does not arrive.
                false => return self.end(stream),
            }
        }
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let Some(message) = known.under_way.pop_front() else {
            return;
        };
        known.greeted = true;
        let Some(message) = message else {
            return self.end(stream);
        };
        let input = match greeted {
            false => match jute::decode_connect(&message[4..]) {
                Ok(request) => ClientInput::Connect {
                    request,
                    from: IpAddr::V4(Ipv4Addr::LOCALHOST),
                    // The administrator may do everything.
                    proved: (client == CLIENTS)
                        .then(AuthId::superuser)
                        .into_iter()
                        .collect(),
                },
                Err(error) => return self.fail(format!("a greeting cannot be read: {error}")),
            },
            true => match jute::decode_request(&message[4..]) {
                Ok((xid, request)) => ClientInput::Request { xid, request },
                Err(error) => return self.fail(format!("a request cannot be read: {error}")),
            },
        };
        if let Some(port) = self.port(sid, life) {
            port.scheduler.push(connection(stream), input);
            self.serve(sid);
        }
    }

    /// A message has come that its server does not read yet. However many there are, the server looks once at a time.
    fn hold_back(&mut self, stream: u64) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.held += 1;
            if known.held == 1 {
                self.later(READS_AGAIN, Event::ReadOn(stream));
            }
        }
    }

    /// A server looks whether it may read on, and does as far as it may.
    pub(super) fn on_read_on(&mut self, stream: u64) {
        let Some(known) = self.streams.get_mut(&stream) else {
            return;
        };
        let mut held = std::mem::take(&mut known.held);
        while held > 0 {
            self.on_message(stream);
            held -= 1;
            match self.streams.get_mut(&stream) {
                // What is behind the one that is held back is so, too.
                Some(known) if known.held > 0 => {
                    known.held += held;
                    return;
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// The connections of a server's clients end on both sides.
    pub(super) fn break_connections(&mut self, sid: u8) {
        let streams: Vec<u64> = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.sid == sid)
            .map(|(id, _)| *id)
            .collect();
        for stream in streams {
            self.send_up(stream, None);
            self.send_down(stream, None);
        }
    }
}
