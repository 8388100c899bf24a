//! The watch events that wait to be written to a client, and the limit on their memory.
//!
//! Events stay shared until the socket accepts them, so a connection needs no buffer for them.
//! Backpressure cannot limit them, because other clients cause them, and none may be skipped. The
//! server therefore closes connections when the events of all clients take too much memory:
//!
//! * Above half of `maxQueuedEventBytes`, it closes those whose clients have stopped reading.
//! * Above the whole limit, it closes those that are furthest behind.
//!
//! Spec: `spec/server/clients.md`. Deviations from ZooKeeper: D183 in `spec/deviations.toml`.

use keepright_service::watches::{Event, EventMeter, Events};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The size at which [`EventQueue::gather`] stops.
const GATHER_BYTES: usize = 64 << 10;
/// A queue with more memory than this is freed on another thread.
const LARGE_QUEUE_BYTES: usize = 1 << 20;

/// The memory of the queued events of all connections.
#[derive(Default)]
pub(crate) struct EventMemory {
    /// Counts each event once. That includes those which only the service still holds.
    shared: EventMeter,
    /// Counts each event once for every queue that has it.
    unshared_bytes: AtomicUsize,
    entries: AtomicUsize,
    /// The number of large queues that are being freed.
    discarding: AtomicUsize,
}

/// The events of one connection, and their order relative to its responses.
///
/// A *position* is the amount of responses before an event. An encoded response counts with its
/// bytes, and a deferred response counts as one.
#[derive(Default)]
pub(crate) struct EventQueue {
    entries: VecDeque<Entry>,
    /// The position after all queued responses.
    queued: u64,
    /// The position after all written responses.
    written: u64,
    /// The events of the first entry that are written completely.
    written_events: usize,
    /// The written bytes of the event after them.
    written_bytes: usize,
    unshared_bytes: usize,
    memory: Arc<EventMemory>,
}

struct Entry {
    position: u64,
    events: Events,
}

impl EventMemory {
    pub(crate) fn bytes(&self) -> usize {
        let events = self.shared.bytes().min(self.unshared_bytes.load(Relaxed));
        // A queue can have twice the capacity that it uses.
        events + 2 * size_of::<Entry>() * self.entries.load(Relaxed)
    }

    /// Returns whether more than `limit` bytes are in use, and none are about to be freed.
    pub(crate) fn exceeds(&self, limit: usize) -> bool {
        self.discarding.load(Relaxed) == 0 && self.bytes() > limit
    }
}

impl EventQueue {
    pub(crate) fn new(memory: &Arc<EventMemory>) -> Self {
        let mut queue = Self::default();
        queue.memory = Arc::clone(memory);
        queue
    }

    /// Returns the memory that the events would take if no other connection shared them.
    pub(crate) fn unshared_bytes(&self) -> usize {
        self.unshared_bytes
    }

    /// Appends events behind all queued responses. Calls `on_new` for each event that no connection
    /// has queued before.
    pub(crate) fn push(&mut self, events: Events, on_new: impl FnMut(&Event)) {
        self.memory.shared.track(&events, on_new);
        self.memory.entries.fetch_add(1, Relaxed);
        self.memory
            .unshared_bytes
            .fetch_add(events.memory_bytes(), Relaxed);
        self.unshared_bytes += events.memory_bytes();
        let position = self.queued;
        self.entries.push_back(Entry { position, events });
    }

    /// Records that the connection has queued this amount of responses.
    pub(crate) fn on_queued(&mut self, amount: usize) {
        self.queued += amount as u64;
    }

    /// Records that the next response, which was deferred, has `length` bytes.
    pub(crate) fn on_built(&mut self, length: usize) {
        self.written = self.written.wrapping_add(1).wrapping_sub(length as u64);
    }

    /// Returns the amount of responses that are not written yet.
    pub(crate) fn unwritten_responses(&self) -> usize {
        self.queued.wrapping_sub(self.written) as usize
    }

    /// Returns whether an event precedes all unwritten responses.
    pub(crate) fn is_next(&self) -> bool {
        self.entries
            .front()
            .is_some_and(|it| self.distance(it) == 0)
    }

    /// Returns the amount of unwritten responses before an entry.
    fn distance(&self, entry: &Entry) -> usize {
        entry.position.wrapping_sub(self.written) as usize
    }

    /// Returns the next bytes for the socket, which end with a whole message. `responses` are the
    /// next unwritten responses. If events are among them, the result is a copy.
    pub(crate) fn gather<'a>(&self, responses: &'a [u8]) -> Cow<'a, [u8]> {
        let first = self
            .entries
            .front()
            .map_or(usize::MAX, |it| self.distance(it));
        if first > responses.len().min(GATHER_BYTES) {
            return Cow::Borrowed(&responses[..first.min(responses.len())]);
        }
        let capacity = (responses.len() + self.unshared_bytes).min(2 * GATHER_BYTES);
        let mut buffer = Vec::with_capacity(capacity);
        let mut copied = 0;
        let mut skipped_events = self.written_events;
        let mut skipped_bytes = self.written_bytes;
        for entry in self.entries.iter().map(Some).chain([None]) {
            let entry = entry.filter(|it| self.distance(it) <= responses.len());
            let end = entry.map_or(responses.len(), |it| self.distance(it));
            if buffer.len() + end - copied > GATHER_BYTES {
                break;
            }
            buffer.extend_from_slice(&responses[copied..end]);
            copied = end;
            let Some(entry) = entry else { break };
            for event in &entry.events.as_slice()[std::mem::take(&mut skipped_events)..] {
                buffer.extend_from_slice(&event.message[std::mem::take(&mut skipped_bytes)..]);
                if buffer.len() >= GATHER_BYTES {
                    return Cow::Owned(buffer);
                }
            }
        }
        Cow::Owned(buffer)
    }

    /// Records that the socket has accepted `count` of the gathered bytes. Returns how many of them
    /// belong to responses.
    pub(crate) fn advance(&mut self, mut count: usize) -> usize {
        let mut of_responses = 0;
        while count > 0 {
            let first = self.entries.front();
            let before = first.map_or(count, |it| self.distance(it).min(count));
            self.written = self.written.wrapping_add(before as u64);
            of_responses += before;
            count -= before;
            let Some(first) = first else { break };
            for event in &first.events.as_slice()[self.written_events..] {
                let left = event.message.len() - self.written_bytes;
                if count < left {
                    self.written_bytes += count;
                    return of_responses;
                }
                count -= left;
                self.written_events += 1;
                self.written_bytes = 0;
            }
            self.remove_first();
        }
        of_responses
    }

    fn remove_first(&mut self) {
        let bytes = self
            .entries
            .pop_front()
            .map_or(0, |it| it.events.memory_bytes());
        self.written_events = 0;
        self.release(1, bytes);
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    fn release(&mut self, entries: usize, bytes: usize) {
        self.unshared_bytes -= bytes;
        self.memory.unshared_bytes.fetch_sub(bytes, Relaxed);
        self.memory.entries.fetch_sub(entries, Relaxed);
    }

    /// Frees all events. Nothing may be written to the connection afterwards.
    pub(crate) fn discard(&mut self) {
        let entries = std::mem::take(&mut self.entries);
        let bytes = self.unshared_bytes;
        self.release(entries.len(), bytes);
        if bytes > LARGE_QUEUE_BYTES
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let memory = Arc::clone(&self.memory);
            memory.discarding.fetch_add(1, Relaxed);
            runtime.spawn_blocking(move || {
                drop(entries);
                memory.discarding.fetch_sub(1, Relaxed);
            });
        }
    }
}

impl Drop for EventQueue {
    fn drop(&mut self) {
        self.discard();
    }
}
