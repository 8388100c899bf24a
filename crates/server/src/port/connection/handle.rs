//! The state that a connection shares with the event loop: its output queue and its counters.
//!
//! When the actor closes a connection, the output that was queued before is still written, but
//! nothing is written without the session's lease.
//!
//! Spec: `spec/server/clients.md`.

use crate::port::auth::audit::AuditTrail;
use crate::port::connection::event_queue::{EventMemory, EventQueue};
use crate::port::connection::output_queue::OutputQueue;
use crate::port::stats::ConnectionStats;
use crate::port::stats::Stats;
use crate::traces::{CompletedRequest, Traces};
use keepright_service::requests::view::MAX_RESPONSE_BYTES;
use keepright_service::{ClientOutput, LongRead};
use keepright_wire::jute;
use keepright_wire::jute::Reply;
use keepright_wire::znode;
use keepright_wire::znode::SessionId;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::Poll;
use std::time::{Instant, UNIX_EPOCH};
use tokio::io::AsyncWrite;
use tokio::sync::Notify;

/// A sequence of outputs for clients, which are encoded into one buffer.
#[derive(Default)]
pub(crate) struct Outgoing {
    /// Each output, with the position of its encoding. Deferred responses and events have none.
    pub(crate) outputs: Vec<(ClientOutput, Range<usize>)>,
    pub(crate) bytes: Vec<u8>,
}

impl Outgoing {
    /// Appends an output, and returns its size in bytes. For a deferred response, this is an
    /// estimate.
    pub(crate) fn push(&mut self, output: ClientOutput) -> usize {
        let start = self.bytes.len();
        let mut deferred = 0;
        match &output {
            ClientOutput::Connected(it) => self.bytes.extend(jute::encode_connect_response(it)),
            ClientOutput::Reply { reply, .. } => jute::append_reply(&mut self.bytes, reply),
            ClientOutput::LongRead(read) => deferred = read.size(),
            ClientOutput::Events(_) | ClientOutput::Close => {}
        }
        self.outputs.push((output, start..self.bytes.len()));
        deferred + self.bytes.len() - start
    }
}

/// The shared state of one connection.
pub(crate) struct Handle {
    pub(crate) address: SocketAddr,
    pub(crate) is_secure: bool,
    /// The time of connection, in milliseconds since the Unix epoch.
    pub(crate) established: u64,
    pub(crate) stats: Mutex<ConnectionStats>,
    /// The identities with which the client has authenticated.
    pub(crate) identities: Mutex<znode::Identities>,
    /// Whether a SASL request has failed. It is then the last request of the connection.
    pub(crate) has_failed_sasl: AtomicBool,
    /// Whether the client has asked for the features of ClickHouse Keeper. It then ends its session
    /// if the header of a multi has an error (`spec/service/refusals.md`).
    pub(crate) is_clickhouse: AtomicBool,
    outbox: Mutex<Outbox>,
    /// Notified when the queued events have been discarded.
    pub(crate) flooded: Notify,
    /// Notified when there is output to write, or a new lease.
    pub(crate) has_output: Notify,
    /// Notified when a response is queued or written, which may allow more reads.
    pub(crate) has_capacity: Notify,
    /// The audit state, if `audit.enable` is set.
    pub(crate) trail: Option<Box<Mutex<AuditTrail>>>,
    /// The tracer, if tracing is enabled.
    traces: Option<Arc<Traces>>,
}

/// The output that the connection has not started to write.
#[derive(Default)]
struct Outbox {
    queue: OutputQueue<Box<LongRead>>,
    events: EventQueue,
    /// Whether the socket has accepted nothing for a while.
    is_stalled: bool,
    /// Whether events were discarded. The client must see nothing that follows them.
    is_flooded: bool,
    /// Whether the connection closes once the queue is empty.
    closes: bool,
    /// The end of the session's lease, if it needs one.
    lease: Option<Instant>,
}

/// The next action of a connection's writer.
pub(crate) enum WriterAction {
    /// Writes these responses, and the events before and among them.
    Write(Vec<u8>),
    Make(Box<LongRead>),
    Close,
    Wait,
}

impl Handle {
    pub(crate) fn new(
        address: SocketAddr,
        is_secure: bool,
        trail: Option<AuditTrail>,
        traces: Option<Arc<Traces>>,
        event_memory: &Arc<EventMemory>,
    ) -> Self {
        Self {
            address,
            is_secure,
            established: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
            stats: Mutex::default(),
            identities: Mutex::default(),
            has_failed_sasl: AtomicBool::new(false),
            is_clickhouse: AtomicBool::new(false),
            outbox: Mutex::new(Outbox {
                events: EventQueue::new(event_memory),
                ..Outbox::default()
            }),
            flooded: Notify::new(),
            has_output: Notify::new(),
            has_capacity: Notify::new(),
            trail: trail.map(|it| Box::new(Mutex::new(it))),
            traces,
        }
    }

    /// Queues a part of an [`Outgoing`], whose buffer is `bytes`. Returns the number of requests
    /// that the outputs complete, and their size in bytes.
    ///
    /// A deferred response counts toward the size, but completes no request yet. Events do not
    /// count, so they delay neither the pings of their client nor the responses of others.
    pub(crate) fn deliver(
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
            outbox.events.on_queued(length);
            match output {
                ClientOutput::Connected(response) => {
                    (stats.session, stats.timeout_ms) = (response.session, response.timeout_ms);
                    stats.on_response(server, now);
                    server.on_response_bytes(length);
                    responses += 1;
                }
                ClientOutput::Reply { session, reply } => {
                    self.on_reply(&mut stats, server, *session, reply, now);
                    stats
                        .usage
                        .on_reply(&mut server.usage, *session, reply, length);
                    server.on_response_bytes(length);
                    responses += 1;
                }
                ClientOutput::LongRead(read) => {
                    size += read.size();
                    outbox
                        .queue
                        .push(&bytes[std::mem::replace(&mut unqueued, range.clone())]);
                    outbox.queue.push_deferred(read.clone());
                    outbox.events.on_queued(1);
                }
                ClientOutput::Events(events) => {
                    stats.on_events(server, events);
                    outbox
                        .events
                        .push(events.clone(), |it| server.watches.on_event(it));
                }
                ClientOutput::Close => outbox.closes = true,
            }
        }
        outbox.queue.push(&bytes[unqueued]);
        drop((stats, outbox));
        self.has_output.notify_one();
        self.has_capacity.notify_one();
        (responses, size)
    }

    /// Returns the writer's next action.
    pub(crate) fn take(&self) -> WriterAction {
        let mut outbox = self.outbox.lock();
        let bytes = outbox.queue.take_ready();
        if !bytes.is_empty() || outbox.events.is_next() {
            return WriterAction::Write(bytes);
        }
        match outbox.queue.take_deferred() {
            Some(read) => WriterAction::Make(read),
            None if outbox.closes => WriterAction::Close,
            None => WriterAction::Wait,
        }
    }

    /// Records the size of the response that [`WriterAction::Make`] has requested.
    pub(crate) fn on_built(&self, length: usize) {
        self.outbox.lock().events.on_built(length);
    }

    /// Closes the connection after its queued output.
    pub(crate) fn close(&self) {
        self.outbox.lock().closes = true;
        self.has_output.notify_one();
    }

    pub(crate) fn set_lease(&self, until: Option<Instant>) {
        self.outbox.lock().lease = until;
        self.has_output.notify_one();
    }

    /// Writes the next output within the session's lease. That is a prefix of `responses`, together
    /// with queued events. Returns the bytes of each, in that order.
    ///
    /// The actor has checked the lease, but a pause of this process or a slow client can delay the
    /// output beyond its end. This then calls `renew`, and waits for the next lease.
    pub(crate) async fn write(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        responses: &[u8],
        renew: impl Fn(),
    ) -> io::Result<(usize, usize)> {
        loop {
            let mut ended = None;
            let attempt = poll_fn(|context| {
                let outbox = self.outbox.lock();
                if outbox.is_flooded {
                    return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
                }
                let mut buffer = Vec::new();
                let bytes = outbox.events.gather(responses, &mut buffer);
                ended = outbox.lease.filter(|it| *it <= Instant::now());
                drop(outbox);
                // An empty write waits while the socket is full, so a client that has stopped
                // reading causes no renewal.
                let allowed = if ended.is_some() { &[] } else { bytes };
                Pin::new(&mut *writer).poll_write(context, allowed)
            });
            let taken = attempt.await?;
            if ended.is_none() {
                let mut outbox = self.outbox.lock();
                if taken == 0 || outbox.is_flooded {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                outbox.is_stalled = false;
                let of_responses = outbox.events.advance(taken);
                return Ok((of_responses, taken - of_responses));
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
    pub(crate) fn on_reply(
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
    pub(crate) fn is_flooded(&self) -> bool {
        self.outbox.lock().is_flooded
    }

    /// Returns the memory that the queued events would take if no other connection shared them.
    pub(crate) fn event_bytes(&self) -> usize {
        self.outbox.lock().events.unshared_bytes()
    }

    /// Records that the client has stopped reading. Returns whether the connection may wait without
    /// a timeout, because it holds little apart from events, which have their own limit.
    pub(crate) fn on_stalled(&self) -> bool {
        let mut outbox = self.outbox.lock();
        outbox.is_stalled = true;
        !outbox.closes
            && outbox.events.unshared_bytes() > 0
            && outbox.events.unwritten_responses() <= MAX_RESPONSE_BYTES
            && !outbox.queue.has_deferred()
    }

    /// Discards the queued events and closes the connection.
    fn flood(&self) {
        let mut outbox = self.outbox.lock();
        outbox.is_flooded = true;
        outbox.events.discard();
        self.flooded.notify_one();
    }
}

/// Closes the connections with the most events among those whose clients have stopped reading. If
/// there are none and `includes_readers` is set, selects among all connections.
pub(crate) fn close_furthest_behind<'a>(
    all: impl Iterator<Item = &'a Arc<Handle>>,
    includes_readers: bool,
) {
    let sized = all
        .map(|it| (it, it.event_bytes()))
        .filter(|(_, bytes)| *bytes > 0);
    let (mut candidates, readers): (Vec<_>, _) =
        sized.partition(|(it, _)| it.outbox.lock().is_stalled);
    if candidates.is_empty() && includes_readers {
        candidates = readers;
    }
    // Shared events are freed only with their last holder.
    let most = candidates
        .iter()
        .map(|(_, bytes)| *bytes)
        .max()
        .unwrap_or(0);
    for (handle, _) in candidates
        .iter()
        .filter(|(_, bytes)| *bytes >= most - most / 4)
    {
        handle.flood();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_service::requests::long_read::Query;
    use keepright_service::watches::Events;
    use keepright_types::Zxid;
    use keepright_wire::jute::{EventType, WatchEvent};
    use proptest::prelude::*;
    use std::cell::Cell;
    use std::task::{Context, Waker};
    use std::time::Duration;

    fn handle() -> Handle {
        Handle::new(
            ([10, 0, 0, 1], 7).into(),
            false,
            None,
            None,
            &Arc::default(),
        )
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

    /// Returns an event whose path has `length` bytes.
    fn event(length: usize) -> ClientOutput {
        ClientOutput::Events(Events::from(WatchEvent {
            kind: EventType::DataChanged,
            path: "a".repeat(length),
            zxid: Zxid(1),
        }))
    }

    /// Takes one action of the writer, on a socket that accepts `capacity` bytes at a time.
    fn write_next(handle: &Handle, capacity: usize, received: &mut Vec<u8>) -> bool {
        let bytes = match handle.take() {
            WriterAction::Write(bytes) => bytes,
            WriterAction::Make(read) => {
                let bytes = jute::encode_reply(&read.respond());
                handle.on_built(bytes.len());
                bytes
            }
            WriterAction::Close | WriterAction::Wait => return false,
        };
        let mut rest = &bytes[..];
        loop {
            let mut socket = io::Cursor::new(vec![0; capacity].into_boxed_slice());
            let context = &mut Context::from_waker(Waker::noop());
            let result = std::pin::pin!(handle.write(&mut socket, rest, || ())).poll(context);
            let Poll::Ready(Ok((responses, events))) = result else {
                return false;
            };
            received.extend_from_slice(&socket.get_ref()[..responses + events]);
            rest = &rest[responses..];
            if rest.is_empty() {
                return true;
            }
        }
    }

    fn handles(count: usize, memory: &Arc<EventMemory>) -> Vec<Arc<Handle>> {
        let handle = |_| {
            Arc::new(Handle::new(
                ([10, 0, 0, 1], 7).into(),
                false,
                None,
                None,
                memory,
            ))
        };
        (0..count).map(handle).collect()
    }

    proptest! {
        #[test]
        fn events_and_responses_keep_their_order_across_partial_writes(
            steps in prop::collection::vec((0..4, 0..80_usize), 0..20),
            scale in prop::sample::select(vec![1, 1000]),
        ) {
            let memory = Arc::default();
            let handle = &handles(1, &memory)[0];
            let mut expected = Vec::new();
            let mut received = Vec::new();
            for (action, size) in steps {
                if action == 3 {
                    write_next(handle, 1 + size * scale, &mut received);
                } else {
                    deliver(handle, sample(action, size * scale, &mut expected));
                }
            }
            while write_next(handle, 77 * scale, &mut received) {}
            prop_assert!(received == expected);
            prop_assert_eq!(memory.bytes(), 0);
        }
    }

    /// Returns two events, a response or a deferred response, and appends the encoding to `bytes`.
    fn sample(form: i32, size: usize, bytes: &mut Vec<u8>) -> ClientOutput {
        let zxid = Zxid(bytes.len() as u64);
        let session = SessionId(1);
        match form {
            0 => {
                let kind = EventType::Created;
                let events = ["a", "b"].map(|it| WatchEvent {
                    kind,
                    path: it.repeat(size),
                    zxid,
                });
                bytes.extend(events.each_ref().map(jute::encode_event).concat());
                ClientOutput::Events(Events::from_iter(events))
            }
            1 => {
                let result = Ok(jute::Response::Path("c".repeat(size)));
                let reply = Reply {
                    xid: 1,
                    zxid,
                    result,
                };
                jute::append_reply(bytes, &reply);
                ClientOutput::Reply { session, reply }
            }
            _ => {
                let tree = znode::Tree::default();
                let read =
                    LongRead::new((session, 1, zxid), &tree, &[].into(), (Query::Count, "/"));
                jute::append_reply(bytes, &read.respond());
                ClientOutput::LongRead(Box::new(read))
            }
        }
    }

    #[test]
    fn a_shared_event_counts_once_and_causes_no_backpressure() {
        let memory = Arc::default();
        let handles = handles(100, &memory);
        let mut all = Outgoing::default();
        all.push(event(100_000));
        let mut stats = Stats::default();
        for handle in &handles {
            let counted = handle.deliver(&all.outputs, &all.bytes, &mut stats, Instant::now());
            assert_eq!(counted, (0, 0));
        }
        assert!((100_000..105_000).contains(&memory.bytes()));
        let counts = stats.watches.distributions().map(|(_, it)| it.all.count);
        assert_eq!((stats.sent, counts), (100, [0, 0, 1, 0]));
        drop(handles);
        assert_eq!(memory.bytes(), 0);
    }

    #[test]
    fn stalled_clients_are_closed_before_readers_and_the_largest_first() {
        let handles = handles(4, &Arc::default());
        for (handle, size) in handles.iter().zip([2000, 1000, 9000, 4000]) {
            deliver(handle, event(size));
            assert!(handle.on_stalled());
        }
        for reader in &handles[2..] {
            assert!(write_next(reader, 1, &mut Vec::new()));
        }
        for (includes_readers, closed) in [(true, 1), (false, 2), (false, 2), (true, 3)] {
            close_furthest_behind(handles.iter(), includes_readers);
            for (index, handle) in handles.iter().enumerate() {
                assert_eq!(handle.is_flooded(), index < closed);
                assert_eq!(handle.event_bytes() == 0, index < closed);
            }
        }
        deliver(&handles[0], event(1));
        assert!(
            !write_next(&handles[0], 100, &mut Vec::new()),
            "nothing follows a gap"
        );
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
            deliver(&handle, event(1));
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
        assert!(matches!(handle.take(), WriterAction::Wait));
        deliver(&handle, event(1));
        deliver(&handle, ClientOutput::Close);
        assert!(write_next(&handle, 100, &mut Vec::new()));
        assert!(matches!(handle.take(), WriterAction::Close));
    }
}
