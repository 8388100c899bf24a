//! Watch events that are encoded once and shared by all their recipients.
//!
//! A connection holds one pointer for each event. Connections that receive the same events also
//! share the list of those pointers.

use keepright_data::jute;
use keepright_data::jute::{EventType, WatchEvent};
use serde::{Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The number of shared events that cost one unit of a job's budget.
pub(crate) const EVENTS_PER_UNIT: usize = 64;
/// The approximate size of an event or a list without its contents, including its allocations.
const OVERHEAD_BYTES: usize = 96;

/// A list of encoded events for one connection. A clone is one pointer.
#[derive(Clone)]
pub struct Events(Arc<List>);

struct List {
    events: Box<[Arc<Event>]>,
    wire_bytes: usize,
    charge: OnceLock<Charge>,
}

/// An encoded event.
#[derive(Debug)]
pub struct Event {
    /// The message, including its length prefix.
    pub message: Box<[u8]>,
    /// The kind of change, for metrics.
    pub kind: EventType,
    /// The number of watches that matched the change, for metrics.
    pub watches: u32,
    charge: OnceLock<Charge>,
}

/// Measures the memory of events for the runtime. The service never reads it.
#[derive(Clone, Debug, Default)]
pub struct EventMeter(Arc<AtomicUsize>);

/// A number of bytes that count in a meter until this value is dropped.
#[derive(Debug)]
struct Charge(EventMeter, usize);

impl Events {
    /// Returns the events in order.
    pub fn as_slice(&self) -> &[Arc<Event>] {
        &self.0.events
    }

    /// Returns the total size of the messages.
    pub fn wire_bytes(&self) -> usize {
        self.0.wire_bytes
    }

    /// Returns the memory that the list and its events would take if nothing were shared.
    pub fn memory_bytes(&self) -> usize {
        self.list_bytes() + self.as_slice().len() * OVERHEAD_BYTES + self.wire_bytes()
    }

    fn list_bytes(&self) -> usize {
        OVERHEAD_BYTES + size_of_val(self.as_slice())
    }

    /// Returns the events as a client decodes them.
    pub fn decode(&self) -> impl Iterator<Item = WatchEvent> {
        let bodies = self.messages().map(|it| &it[size_of::<i32>()..]);
        bodies.filter_map(|body| jute::decode_event(body).ok())
    }

    /// Returns the messages in order.
    pub fn messages(&self) -> impl Iterator<Item = &[u8]> {
        self.as_slice().iter().map(|it| &*it.message)
    }
}

impl Event {
    pub(crate) fn new(event: &WatchEvent, watches: usize) -> Arc<Self> {
        Arc::new(Self {
            message: jute::encode_event(event).as_slice().into(),
            kind: event.kind,
            watches: u32::try_from(watches).unwrap_or(u32::MAX),
            charge: OnceLock::new(),
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        OVERHEAD_BYTES + self.message.len()
    }
}

impl EventMeter {
    /// Counts the memory of `events` until it is freed. A shared list or event counts once.
    /// Calls `on_new` for each event that was not counted before.
    pub fn track(&self, events: &Events, mut on_new: impl FnMut(&Event)) {
        events.0.charge.get_or_init(|| {
            for event in events.as_slice() {
                event.charge.get_or_init(|| {
                    on_new(event);
                    self.charge(event.memory_bytes())
                });
            }
            self.charge(events.list_bytes())
        });
    }

    /// Returns the memory of the tracked events that still exist.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }

    fn charge(&self, bytes: usize) -> Charge {
        self.0.fetch_add(bytes, Relaxed);
        Charge(self.clone(), bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Self(EventMeter(total), bytes) = self;
        total.fetch_sub(*bytes, Relaxed);
    }
}

impl FromIterator<Arc<Event>> for Events {
    fn from_iter<I: IntoIterator<Item = Arc<Event>>>(events: I) -> Self {
        let events = Box::from_iter(events);
        Self(Arc::new(List {
            wire_bytes: events.iter().map(|it| it.message.len()).sum(),
            events,
            charge: OnceLock::new(),
        }))
    }
}

impl FromIterator<WatchEvent> for Events {
    fn from_iter<I: IntoIterator<Item = WatchEvent>>(events: I) -> Self {
        events.into_iter().map(|it| Event::new(&it, 1)).collect()
    }
}

impl From<WatchEvent> for Events {
    fn from(event: WatchEvent) -> Self {
        Self::from_iter([event])
    }
}

// Only the messages are part of a value, so equal states of the service have equal hashes.

impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        self.message == other.message
    }
}

impl Eq for Event {}

impl Hash for Event {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.message.hash(state);
    }
}

impl Ord for Events {
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.messages().cmp(other.messages())
    }
}

impl PartialOrd for Events {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Events {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Events {}

impl Hash for Events {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl Debug for Events {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.decode()).finish()
    }
}

impl Serialize for Events {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.messages())
    }
}
