//! What the event loop has of a connection: a place for its answers, and its counts.
//!
//! Spec: `spec/6-server.md`, "Greedy clients". What it must never do: end a connection before it has taken what it was told.

use super::Stats;
use super::answers::Answers;
use super::stats::ConnectionStats;
use crate::audit::Trail;
use jute::Reply;
use parking_lot::Mutex;
use service::{ClientOutput, LongRead};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Notify;
use traces::{Answered, Traces};
use znode::SessionId;

/// Bytes of events that may wait behind what a client is just being sent. Requests of one that does not read are not taken, but events come from
/// what others do. None may be left out, so the connection ends: the client's library asks for what it has missed when it is back.
const EVENTS: usize = 16 << 20;

/// Something that a client is to be told, with its bytes.
pub struct Message {
    pub(super) output: ClientOutput,
    bytes: Vec<u8>,
}

impl Message {
    pub fn of(output: ClientOutput) -> Self {
        let bytes = match &output {
            ClientOutput::Connected(response) => jute::encode_connect_response(response),
            ClientOutput::Reply { reply, .. } => jute::encode_reply(reply),
            ClientOutput::Event(event) => jute::encode_event(event),
            ClientOutput::LongRead(_) | ClientOutput::Close => Vec::new(),
        };
        Self { output, bytes }
    }

    /// How many bytes it has, or will have when it is made: there must be room for them.
    pub fn size(&self) -> usize {
        match &self.output {
            ClientOutput::LongRead(read) => read.size(),
            _ => self.bytes.len(),
        }
    }
}

/// One connection.
pub(super) struct Handle {
    pub(super) stats: Mutex<ConnectionStats>,
    outbox: Mutex<Outbox>,
    /// It has too many events.
    pub(super) flooded: Notify,
    /// There is something to write.
    pub(super) answered: Notify,
    /// Something was answered, or taken by the client.
    pub(super) room: Notify,
    /// What is recorded of it (`audit.enable`).
    pub(super) trail: Option<Mutex<Trail>>,
    /// Who is told where its time goes.
    traces: Option<Arc<Traces>>,
}

/// What the connection has not begun to write.
#[derive(Default)]
struct Outbox {
    answers: Answers<Box<LongRead>>,
    /// How many bytes of them are events.
    events: usize,
    /// Whether the connection ends after them.
    closes: bool,
}

/// What a connection is to do next.
pub(super) enum Next {
    Write,
    Make(Box<LongRead>),
    Close,
    Wait,
}

impl Handle {
    pub(super) fn new(
        from: SocketAddr,
        is_secure: bool,
        trail: Option<Trail>,
        traces: Option<Arc<Traces>>,
    ) -> Self {
        Self {
            stats: Mutex::new(ConnectionStats::new(from, is_secure)),
            outbox: Mutex::default(),
            flooded: Notify::new(),
            answered: Notify::new(),
            room: Notify::new(),
            trail: trail.map(Mutex::new),
            traces,
        }
    }

    /// Adds messages to what is written next. Says how many requests are answered with them, and their bytes. An answer that is still to be
    /// made has answered nothing, but has its bytes.
    pub(super) fn tell(
        &self,
        messages: impl Iterator<Item = Message>,
        server: &mut Stats,
        now: Instant,
    ) -> (usize, usize) {
        let (mut stats, mut outbox) = (self.stats.lock(), self.outbox.lock());
        let (mut answers, mut size) = (0, 0);
        for message in messages {
            let length = message.size();
            size += length;
            match message.output {
                ClientOutput::Connected(response) => {
                    stats.on_connected(server, &response, now);
                    server.on_answered(length);
                    answers += 1;
                }
                ClientOutput::Reply { session, reply } => {
                    self.on_reply(&mut stats, server, session, &reply, now);
                    server.on_answered(length);
                    answers += 1;
                }
                ClientOutput::LongRead(read) => outbox.answers.push_later(read),
                ClientOutput::Event(event) => {
                    stats.on_event(server, &event);
                    server.bytes_of_events += length as u64;
                    outbox.events += length;
                }
                ClientOutput::Close => outbox.closes = true,
            }
            outbox.answers.push(message.bytes);
        }
        if outbox.events > EVENTS {
            outbox.answers = Answers::default();
            self.flooded.notify_one();
            return (answers, 0);
        }
        drop((stats, outbox));
        self.answered.notify_one();
        self.room.notify_one();
        (answers, size)
    }

    /// What is to be done next; what is to be written is put into `bytes`.
    pub(super) fn take(&self, bytes: &mut Vec<u8>) -> Next {
        let mut outbox = self.outbox.lock();
        if outbox.events > EVENTS {
            return Next::Close; // What comes after those that were dropped must not be seen.
        }
        outbox.events = 0;
        match outbox.answers.take(bytes) {
            Some(read) => Next::Make(read),
            None if !bytes.is_empty() => Next::Write,
            None if outbox.closes => Next::Close,
            None => Next::Wait,
        }
    }

    /// A request is answered. `stats` are those of this connection.
    pub(super) fn on_reply(
        &self,
        stats: &mut ConnectionStats,
        server: &mut Stats,
        session: SessionId,
        reply: &Reply,
        now: Instant,
    ) {
        let answered = stats.on_reply(server, reply, now);
        if let (Some(traces), Some((received, operation))) = (&self.traces, answered) {
            traces.on_answer(&Answered {
                client: stats.address,
                session,
                operation: operation.full,
                received,
                reply,
            });
        }
        if let Some(trail) = &self.trail {
            trail.lock().on_reply(session, reply);
        }
    }

    /// Whether events were dropped.
    pub(super) fn is_flooded(&self) -> bool {
        self.outbox.lock().events > EVENTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jute::{EventType, WatchEvent};
    use types::Zxid;

    fn handle() -> Handle {
        Handle::new(([10, 0, 0, 1], 7).into(), false, None, None)
    }

    fn tell(handle: &Handle, output: ClientOutput) {
        let messages = std::iter::once(Message::of(output));
        handle.tell(messages, &mut Stats::default(), Instant::now());
    }

    /// An event of a megabyte.
    fn event() -> ClientOutput {
        ClientOutput::Event(WatchEvent {
            kind: EventType::DataChanged,
            path: format!("/{}", "a".repeat(1 << 20)),
            zxid: Zxid(1),
        })
    }

    #[test]
    fn who_takes_its_events_may_have_any_number_of_them() {
        let handle = handle();
        for _ in 0..40 {
            tell(&handle, event());
            let mut bytes = Vec::new();
            assert!(matches!(handle.take(&mut bytes), Next::Write));
            assert!(bytes.len() > 1 << 20);
        }
    }

    #[test]
    fn events_that_nobody_takes_end_the_connection_and_leave_its_memory() {
        let handle = handle();
        let waiting = || handle.outbox.lock().answers.len();
        (0..15).for_each(|_| tell(&handle, event()));
        assert!(waiting() > 15 << 20);
        for _ in 0..2 {
            tell(&handle, event());
            assert_eq!(waiting(), 0, "nobody will read them");
            assert!(matches!(handle.take(&mut Vec::new()), Next::Close));
        }
    }

    #[test]
    fn a_connection_is_closed_when_it_has_taken_what_it_was_told() {
        let (handle, mut bytes) = (handle(), Vec::new());
        assert!(matches!(handle.take(&mut bytes), Next::Wait));
        tell(&handle, event());
        tell(&handle, ClientOutput::Close);
        assert!(matches!(handle.take(&mut bytes), Next::Write));
        assert!(matches!(handle.take(&mut bytes), Next::Close));
    }
}
