//! The state that a connection shares with the event loop: its output queue and its counters.
//!
//! When the actor closes a connection, the output that was queued before is still written, but
//! nothing is written without the session's lease.
//!
//! Spec: `spec/server/server.md`.

use super::Stats;
use super::output_queue::OutputQueue;
use super::stats::ConnectionStats;
use crate::audit::AuditTrail;
use jute::Reply;
use parking_lot::Mutex;
use service::{ClientOutput, LongRead};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};
use tokio::io::AsyncWrite;
use tokio::sync::Notify;
use traces::{CompletedRequest, Traces};
use znode::SessionId;

/// The limit on queued watch events of one connection.
///
/// Backpressure cannot limit events, because other clients cause them. Skipping an event is not
/// allowed, so the server closes the connection instead. The client library restores its watches
/// when it reconnects, and then receives the changes that it missed.
const MAX_EVENT_BYTES: usize = 16 << 20;

/// A sequence of outputs for clients, which are encoded into one buffer.
#[derive(Default)]
pub(super) struct Outgoing {
    /// Each output, with the position of its encoding. A deferred response has no bytes yet.
    pub(super) outputs: Vec<(ClientOutput, Range<usize>)>,
    pub(super) bytes: Vec<u8>,
}

impl Outgoing {
    /// Appends an output, and returns its size in bytes. For a deferred response, this is an
    /// estimate.
    pub(super) fn push(&mut self, output: ClientOutput) -> usize {
        let start = self.bytes.len();
        let mut deferred = 0;
        match &output {
            ClientOutput::Connected(it) => self.bytes.extend(jute::encode_connect_response(it)),
            ClientOutput::Reply { reply, .. } => jute::append_reply(&mut self.bytes, reply),
            ClientOutput::Event(event) => self.bytes.extend(jute::encode_event(event)),
            ClientOutput::LongRead(read) => deferred = read.size(),
            ClientOutput::Close => {}
        }
        self.outputs.push((output, start..self.bytes.len()));
        deferred + self.bytes.len() - start
    }
}

/// The shared state of one connection.
pub(super) struct Handle {
    pub(super) address: SocketAddr,
    pub(super) is_secure: bool,
    /// The time of connection, in milliseconds since the Unix epoch.
    pub(super) established: u64,
    pub(super) stats: Mutex<ConnectionStats>,
    outbox: Mutex<Outbox>,
    /// Notified when the queued events exceed [`MAX_EVENT_BYTES`].
    pub(super) flooded: Notify,
    /// Notified when there is output to write, or a new lease.
    pub(super) has_output: Notify,
    /// Notified when a response is queued or written, which may allow more reads.
    pub(super) has_capacity: Notify,
    /// The audit state, if `audit.enable` is set.
    pub(super) trail: Option<Mutex<AuditTrail>>,
    /// The tracer, if tracing is enabled.
    traces: Option<Arc<Traces>>,
}

/// The output that the connection has not started to write.
#[derive(Default)]
struct Outbox {
    queue: OutputQueue<Box<LongRead>>,
    /// The bytes of the watch events that were queued since the writer last took output.
    events: usize,
    /// Whether the connection closes once the queue is empty.
    closes: bool,
    /// The end of the session's lease, if it needs one.
    lease: Option<Instant>,
}

/// The next action of a connection's writer.
pub(super) enum WriterAction {
    Write,
    Make(Box<LongRead>),
    Close,
    Wait,
}

impl Handle {
    pub(super) fn new(
        address: SocketAddr,
        is_secure: bool,
        trail: Option<AuditTrail>,
        traces: Option<Arc<Traces>>,
    ) -> Self {
        Self {
            address,
            is_secure,
            established: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
            stats: Mutex::default(),
            outbox: Mutex::default(),
            flooded: Notify::new(),
            has_output: Notify::new(),
            has_capacity: Notify::new(),
            trail: trail.map(Mutex::new),
            traces,
        }
    }

    /// Queues a part of an [`Outgoing`], whose buffer is `bytes`. Returns the number of requests
    /// that the outputs complete, and their size in bytes.
    ///
    /// A deferred response counts toward the size, but completes no request yet.
    pub(super) fn deliver(
        &self,
        outputs: &[(ClientOutput, Range<usize>)],
        bytes: &[u8],
        server: &mut Stats,
        now: Instant,
    ) -> (usize, usize) {
        let mut stats = self.stats.lock();
        let mut outbox = self.outbox.lock();
        let mut responses = 0;
        let mut size = 0;
        let mut unqueued = outputs.first().map_or(0..0, |(_, range)| range.clone());
        for (output, range) in outputs {
            unqueued.end = range.end;
            let length = range.len();
            size += length;
            match output {
                ClientOutput::Connected(response) => {
                    (stats.session, stats.timeout_ms) = (response.session, response.timeout_ms);
                    stats.on_response(server, now);
                    server.on_response_bytes(length);
                    responses += 1;
                }
                ClientOutput::Reply { session, reply } => {
                    self.on_reply(&mut stats, server, *session, reply, now);
                    server.on_response_bytes(length);
                    responses += 1;
                }
                ClientOutput::LongRead(read) => {
                    size += read.size();
                    outbox
                        .queue
                        .push(&bytes[std::mem::replace(&mut unqueued, range.clone())]);
                    outbox.queue.push_deferred(read.clone());
                }
                ClientOutput::Event(event) => {
                    stats.on_event(server, event);
                    server.event_bytes += length as u64;
                    outbox.events += length;
                }
                ClientOutput::Close => outbox.closes = true,
            }
        }
        outbox.queue.push(&bytes[unqueued]);
        if outbox.events > MAX_EVENT_BYTES {
            outbox.queue = OutputQueue::default();
            self.flooded.notify_one();
            return (responses, 0);
        }
        drop((stats, outbox));
        self.has_output.notify_one();
        self.has_capacity.notify_one();
        (responses, size)
    }

    /// Returns the writer's next action. For [`WriterAction::Write`], `bytes` receives the data.
    pub(super) fn take(&self, bytes: &mut Vec<u8>) -> WriterAction {
        let mut outbox = self.outbox.lock();
        if outbox.events > MAX_EVENT_BYTES {
            return WriterAction::Close; // The client must see nothing that follows the dropped events.
        }
        outbox.events = 0;
        match outbox.queue.take(bytes) {
            Some(read) => WriterAction::Make(read),
            None if !bytes.is_empty() => WriterAction::Write,
            None if outbox.closes => WriterAction::Close,
            None => WriterAction::Wait,
        }
    }

    pub(super) fn set_lease(&self, until: Option<Instant>) {
        self.outbox.lock().lease = until;
        self.has_output.notify_one();
    }

    /// Writes a prefix of `bytes` within the session's lease, and returns its length.
    ///
    /// The actor has checked the lease, but a pause of this process or a slow client can delay the
    /// output beyond its end. This then calls `renew`, and waits for the next lease.
    pub(super) async fn write(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        bytes: &[u8],
        renew: impl Fn(),
    ) -> io::Result<usize> {
        loop {
            let mut ended = None;
            let attempt = poll_fn(|context| {
                ended = self.outbox.lock().lease.filter(|it| *it <= Instant::now());
                // An empty write waits while the socket is full, so a client that has stopped
                // reading causes no renewal.
                let allowed = if ended.is_some() { &[] } else { bytes };
                Pin::new(&mut *writer).poll_write(context, allowed)
            });
            let taken = attempt.await?;
            if ended.is_none() {
                return Ok(taken);
            }
            if !self.outbox.lock().closes {
                renew();
            }
            while self.outbox.lock().lease == ended {
                if self.outbox.lock().closes {
                    return Err(io::Error::other("the lease of the session has ended"));
                }
                self.has_output.notified().await;
            }
        }
    }

    /// Records a reply in the statistics, the trace and the audit log. `stats` belongs to this
    /// connection.
    pub(super) fn on_reply(
        &self,
        stats: &mut ConnectionStats,
        server: &mut Stats,
        session: SessionId,
        reply: &Reply,
        now: Instant,
    ) {
        let completed = stats.on_reply(server, reply, now);
        if let (Some(traces), Some((received, operation))) = (&self.traces, completed) {
            traces.on_response(&CompletedRequest {
                client: self.address,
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

    /// Returns whether events were dropped because the client did not read them.
    pub(super) fn is_flooded(&self) -> bool {
        self.outbox.lock().events > MAX_EVENT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jute::{EventType, WatchEvent};
    use std::cell::Cell;
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;
    use types::Zxid;

    fn handle() -> Handle {
        Handle::new(([10, 0, 0, 1], 7).into(), false, None, None)
    }

    fn deliver(handle: &Handle, output: ClientOutput) {
        let mut all = Outgoing::default();
        all.push(output);
        handle.deliver(
            &all.outputs,
            &all.bytes,
            &mut Stats::default(),
            Instant::now(),
        );
    }

    /// Returns an event of one mebibyte.
    fn event() -> ClientOutput {
        ClientOutput::Event(WatchEvent {
            kind: EventType::DataChanged,
            path: format!("/{}", "a".repeat(1 << 20)),
            zxid: Zxid(1),
        })
    }

    #[test]
    fn a_client_that_reads_can_receive_any_number_of_events() {
        let handle = handle();
        for _ in 0..40 {
            deliver(&handle, event());
            let mut bytes = Vec::new();
            assert!(matches!(handle.take(&mut bytes), WriterAction::Write));
            assert!(bytes.len() > 1 << 20);
        }
    }

    #[test]
    fn unread_events_close_the_connection_and_are_freed() {
        let handle = handle();
        let waiting = || handle.outbox.lock().queue.len();
        (0..15).for_each(|_| deliver(&handle, event()));
        assert!(waiting() > 15 << 20);
        for _ in 0..2 {
            deliver(&handle, event());
            assert_eq!(waiting(), 0, "the events are dropped");
            assert!(matches!(handle.take(&mut Vec::new()), WriterAction::Close));
        }
    }

    #[test]
    fn output_waits_for_a_lease_and_is_dropped_if_the_connection_closes() {
        for is_renewed in [true, false] {
            let handle = handle();
            handle.set_lease(Some(Instant::now()));
            let mut socket = Vec::new();
            let renewals = Cell::new(0);
            let renew = || renewals.set(renewals.get() + 1);
            let mut write = Box::pin(handle.write(&mut socket, b"pong", renew));
            let mut poll = || write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(poll().is_pending());
            deliver(&handle, event());
            assert!(poll().is_pending());
            if is_renewed {
                handle.set_lease(Some(Instant::now() + Duration::from_secs(3600)));
            }
            deliver(&handle, ClientOutput::Close);
            assert_eq!(poll().map(|it| it.is_ok()), Poll::Ready(is_renewed));
            drop(write);
            assert_eq!(socket.is_empty(), !is_renewed);
            assert_eq!(renewals.get(), 1);
        }
    }

    #[test]
    fn a_connection_closes_after_its_queued_output() {
        let handle = handle();
        let mut bytes = Vec::new();
        assert!(matches!(handle.take(&mut bytes), WriterAction::Wait));
        deliver(&handle, event());
        deliver(&handle, ClientOutput::Close);
        assert!(matches!(handle.take(&mut bytes), WriterAction::Write));
        assert!(matches!(handle.take(&mut bytes), WriterAction::Close));
    }
}
