//! The state that a connection shares with the event loop: its output queue and its counters.
//!
//! When the actor closes a connection, the output that was queued before is still written, but
//! nothing is written without the session's lease.
//!
//! Spec: `spec/server/clients.md`.

use super::Error;
use super::event_queue::{EventMemory, EventQueue};
use super::output_queue::OutputQueue;
use crate::port::auth::audit::AuditTrail;
use crate::port::stats::{ConnectionStats, Stats};
use crate::traces::{CompletedRequest, Traces};
use keepright_data::jute;
use keepright_data::jute::Reply;
use keepright_data::znode;
use keepright_data::znode::SessionId;
use keepright_service::requests::view::MAX_RESPONSE_BYTES;
use keepright_service::{ClientOutput, LongRead};
use parking_lot::{Mutex, MutexGuard};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::Waker;
use std::time::Instant;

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
    /// Makes the driver poll the connection.
    pub(crate) waker: Waker,
    /// Whether the reader waits until the client has received its responses.
    pub(super) is_reader_blocked: AtomicBool,
    /// Whether the writer has output, but the lease has ended.
    pub(super) is_output_overdue: AtomicBool,
    /// Whether the reader has received bytes since that began.
    pub(super) has_new_bytes: AtomicBool,
    /// The audit state, if `audit.enable` is set.
    pub(crate) trail: Option<Box<Mutex<AuditTrail>>>,
    /// The tracer, if tracing is enabled.
    pub(super) traces: Option<Arc<Traces>>,
}

/// The output that the connection has not started to write.
#[derive(Default)]
pub(super) struct Outbox {
    queue: OutputQueue<Box<LongRead>>,
    pub(super) events: EventQueue,
    /// Whether the socket has accepted nothing for a while.
    is_stalled: bool,
    /// Whether events were discarded. The client must see nothing that follows them.
    is_flooded: bool,
    /// Whether the connection closes once the queue is empty.
    pub(super) closes: bool,
    /// The end of the session's lease, if it needs one.
    pub(super) lease: Option<Instant>,
    /// Whether the writer has output for which that lease is too old.
    pub(super) awaits_lease: bool,
}

/// The front of an [`Outbox`].
pub(super) enum Next {
    /// These responses, and the events before and among them.
    Responses(Vec<u8>),
    Deferred(Box<LongRead>),
    Close,
    Nothing,
}

impl Outbox {
    pub(super) fn take(&mut self) -> Next {
        let bytes = self.queue.take_ready();
        if !bytes.is_empty() || self.events.is_next() {
            return Next::Responses(bytes);
        }
        match self.queue.take_deferred() {
            Some(read) => Next::Deferred(read),
            None if self.closes => Next::Close,
            None => Next::Nothing,
        }
    }

    /// Records that the socket has accepted `count` bytes. Returns how many belong to responses.
    pub(super) fn advance(&mut self, count: usize) -> usize {
        self.is_stalled = false;
        self.events.advance(count)
    }
}

impl Handle {
    pub(crate) fn new(address: SocketAddr, waker: Waker, event_memory: &Arc<EventMemory>) -> Self {
        Self {
            address,
            is_secure: false,
            established: 0,
            stats: Mutex::default(),
            identities: Mutex::default(),
            has_failed_sasl: AtomicBool::new(false),
            is_clickhouse: AtomicBool::new(false),
            outbox: Mutex::new(Outbox {
                events: EventQueue::new(event_memory),
                ..Outbox::default()
            }),
            waker,
            is_reader_blocked: AtomicBool::new(false),
            is_output_overdue: AtomicBool::new(false),
            has_new_bytes: AtomicBool::new(false),
            trail: None,
            traces: None,
        }
    }

    /// Queues a part of an [`Outgoing`], whose buffer is `bytes`. Returns the number of requests
    /// that the outputs complete, and their size in bytes. The caller must then wake the connection.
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
                    self.on_reply(&mut stats, server, *session, reply, length, now);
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
        (responses, size)
    }

    /// Locks the queued output. Fails if events have been discarded.
    pub(super) fn outbox(&self) -> Result<MutexGuard<'_, Outbox>, Error> {
        let problem = "the client is too far behind with its watch events (maxQueuedEventBytes)";
        let outbox = Some(self.outbox.lock()).filter(|it| !it.is_flooded);
        outbox.ok_or_else(|| Error::client(problem))
    }

    /// Records the size of the response that was deferred.
    pub(crate) fn on_built(&self, length: usize) {
        self.outbox.lock().events.on_built(length);
    }

    /// Closes the connection after its queued output.
    pub(crate) fn close(&self) {
        self.outbox.lock().closes = true;
        self.waker.wake_by_ref();
    }

    pub(crate) fn set_lease(&self, until: Option<Instant>) {
        let mut outbox = self.outbox.lock();
        outbox.lease = until;
        if outbox.awaits_lease {
            self.waker.wake_by_ref();
        }
    }

    /// Records a reply of `length` bytes in the statistics, the trace and the audit log. `stats`
    /// belongs to this connection.
    pub(crate) fn on_reply(
        &self,
        stats: &mut ConnectionStats,
        server: &mut Stats,
        session: SessionId,
        reply: &Reply,
        length: usize,
        now: Instant,
    ) {
        (stats.usage).on_reply(&mut server.usage, session, reply, length);
        server.on_response_bytes(length);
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

    /// Returns the size of the encoded responses that are not written yet.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.outbox.lock().events.unwritten_responses()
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
        self.waker.wake_by_ref();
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
