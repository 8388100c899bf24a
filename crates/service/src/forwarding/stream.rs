//! Forwards writes to the leader, at most once and in order, over an unreliable network.
//!
//! The server that holds the client's connection is the *origin*. It numbers its writes from 1 in
//! each *stream*. A stream lasts as long as the origin serves clients under one leader without
//! interruption. The service sends the writes of an ended stream again if they were lost.
//!
//! The leader accepts the writes of a stream strictly in sequence and acknowledges them
//! cumulatively. The origin retransmits unacknowledged writes. While its window is full, further
//! writes have no number yet, and the sessions share the window by bytes.
//!
//! A new leader has no record of streams. If a stream began under an earlier leadership, its first
//! writes may already have been proposed, and accepting them again would apply them twice. Each
//! stream therefore carries the origin's epoch at its start, and the leader rejects streams that
//! began before its own first epoch.
//!
//! Deviations from ZooKeeper: D20 in `spec/deviations.toml`. Spec: `spec/service/service.md`.

use crate::requests::classify::Submission;
use crate::requests::fair_queue::FairQueue;
use keepright_types::Epoch;
use keepright_types::persistent::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of writes that an origin sends without an acknowledgement.
pub const WINDOW_WRITES: u64 = 1024;
/// Maximum total size of those writes. A single write may exceed it.
const WINDOW_BYTES: usize = 8 << 20;

/// Maximum number of writes in one retransmission.
const BURST_WRITES: usize = 64;
/// Maximum total size of one retransmission. A single write may exceed it.
const BURST_BYTES: usize = 256 << 10;

/// The limits on the writes that an origin sends. A server uses the defaults, and a model uses
/// smaller values so that a search reaches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limits {
    /// The maximum number of writes without an acknowledgement, at most [`WINDOW_WRITES`].
    pub window_writes: u64,
    /// The maximum total size of those writes. A single write may exceed it.
    pub window_bytes: usize,
    /// The maximum number of writes in one retransmission.
    pub burst_writes: usize,
    /// The maximum total size of one retransmission. A single write may exceed it.
    pub burst_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            window_writes: WINDOW_WRITES,
            window_bytes: WINDOW_BYTES,
            burst_writes: BURST_WRITES,
            burst_bytes: BURST_BYTES,
        }
    }
}

/// Identifies one stream of an origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StreamId {
    /// A random id of the origin's process. Incarnations are unordered, so the leader treats an
    /// unknown one as the newest.
    pub incarnation: u64,
    /// The number of the origin's serving period within this incarnation, starting at 1.
    pub period: u64,
}

impl StreamId {
    /// Returns the id of the next serving period in the process `incarnation`.
    pub(crate) fn next(self, incarnation: u64) -> Self {
        let period = self.period + 1;
        Self {
            incarnation,
            period,
        }
    }
}

/// A message with consecutive writes of one stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Forward {
    /// The stream that the writes belong to.
    pub stream: StreamId,
    /// The origin's current epoch when the stream began.
    pub began: Epoch,
    /// The sequence number of the first write.
    pub first: u64,
    /// The writes. They are shared with the outbox, which may have to retransmit them.
    #[serde(with = "super::runs")]
    pub writes: Vec<Arc<Submission>>,
}

impl Forward {
    /// Returns whether this message's writes directly follow those of `previous`.
    pub fn continues(&self, previous: &Self) -> bool {
        self.stream == previous.stream
            && self.first == previous.first + previous.writes.len() as u64
    }
}

/// The origin's end of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outbox {
    stream: StreamId,
    began: Epoch,
    /// The sequence number of the first write in `unaccepted`.
    first: u64,
    /// The writes that have been sent.
    unaccepted: Vector<Arc<Submission>>,
    sent_bytes: usize,
    /// The writes that wait for the window. There are none while `unaccepted` is empty.
    unsent: Box<FairQueue<Arc<Submission>>>,
    limits: Limits,
}

impl Outbox {
    /// Starts a stream. `began` is the origin's current epoch.
    pub fn new(stream: StreamId, began: Epoch) -> Self {
        Self {
            stream,
            began,
            first: 1,
            unaccepted: Vector::new(),
            sent_bytes: 0,
            unsent: Box::new(FairQueue::new()),
            limits: Limits::default(),
        }
    }

    /// Replaces the default limits.
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Returns the id of the stream.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns whether the leader has acknowledged every write.
    pub fn is_empty(&self) -> bool {
        self.unaccepted.is_empty()
    }

    /// Returns the number of unacknowledged writes.
    pub fn len(&self) -> usize {
        self.unaccepted.len() + self.unsent.len()
    }

    /// Returns the sequence numbers of the first unacknowledged write and of the first unsent
    /// write.
    pub fn in_flight(&self) -> (u64, u64) {
        (self.first, self.first + self.unaccepted.len() as u64)
    }

    /// Appends a write and returns the message to send. If the window is full, returns `None`, and
    /// the write is sent after a later acknowledgement.
    pub fn push(&mut self, write: Arc<Submission>) -> Option<Forward> {
        let weight = write.write.weight();
        if self.unsent.is_empty() && self.fits(weight) {
            let message = self.message(self.unaccepted.len(), vec![write.clone()]);
            self.on_sent(write, weight);
            return Some(message);
        }
        self.unsent.push(write.session, weight, write);
        self.send_more()
    }

    /// Handles an acknowledgement of all writes up to `through`. Returns a message with the writes
    /// that now fit in the window.
    pub fn on_accepted(&mut self, through: u64) -> Option<Forward> {
        while self.first <= through
            && let Some(taken) = self.unaccepted.pop_front()
        {
            self.first += 1;
            self.sent_bytes -= taken.write.weight();
        }
        self.send_more()
    }

    /// Returns a message that repeats the oldest unacknowledged writes, if there are any.
    pub fn retransmission(&self) -> Option<Forward> {
        let writes = self.unaccepted.iter().take(self.limits.burst_writes);
        let mut bytes = 0;
        let fitting = writes.enumerate().take_while(|(index, write)| {
            bytes += write.write.weight();
            *index == 0 || bytes <= self.limits.burst_bytes
        });
        let writes: Vec<_> = fitting.map(|(_, write)| write.clone()).collect();
        (!writes.is_empty()).then(|| self.message(0, writes))
    }

    /// Returns a message with the unsent writes that fit in the window.
    fn send_more(&mut self) -> Option<Forward> {
        let begin = self.unaccepted.len();
        let mut writes = Vec::new();
        while let Some(weight) = self.unsent.next_weight()
            && self.fits(weight)
            && let Some(write) = self.unsent.pop()
        {
            writes.push(write.clone());
            self.on_sent(write, weight);
        }
        (!writes.is_empty()).then(|| self.message(begin, writes))
    }

    /// Returns whether a write of `weight` bytes fits in the window.
    fn fits(&self, weight: usize) -> bool {
        (self.unaccepted.len() as u64) < self.limits.window_writes
            && (self.unaccepted.is_empty() || self.sent_bytes + weight <= self.limits.window_bytes)
    }

    fn on_sent(&mut self, write: Arc<Submission>, weight: usize) {
        self.unaccepted.push_back(write);
        self.sent_bytes += weight;
    }

    fn message(&self, index: usize, writes: Vec<Arc<Submission>>) -> Forward {
        Forward {
            stream: self.stream,
            began: self.began,
            first: self.first + index as u64,
            writes,
        }
    }
}

/// The leader's end of the newest stream of one origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Inbox {
    stream: StreamId,
    /// The last period seen for each incarnation. It identifies late datagrams from earlier
    /// streams.
    periods: OrdMap<u64, u64>,
    /// The number of writes accepted so far.
    taken: u64,
    /// Writes that arrived out of order, by sequence number.
    early: OrdMap<u64, Arc<Submission>>,
}

impl Inbox {
    /// Handles a message and returns the writes that are next in sequence. Returns `None` if a
    /// newer stream has replaced the message's stream.
    pub fn on_forward(&mut self, message: Forward) -> Option<Vec<Arc<Submission>>> {
        let stream = message.stream;
        if stream != self.stream {
            let last = self.periods.get(&stream.incarnation).copied();
            if stream.period <= last.unwrap_or(0) {
                return None;
            }
            self.periods.insert(stream.incarnation, stream.period);
            (self.stream, self.taken) = (stream, 0);
            self.early.clear();
        }
        let mut ready = Vec::new();
        for (index, write) in (0..).zip(message.writes) {
            let number = message.first.saturating_add(index);
            if number == self.taken + 1 && self.early.is_empty() {
                self.taken = number; // Fast path: there is no gap.
                ready.push(write);
            } else if number > self.taken && number - self.taken <= WINDOW_WRITES {
                self.early.insert(number, write);
            }
        }
        while let Some(write) = self.early.remove(&(self.taken + 1)) {
            self.taken += 1;
            ready.push(write);
        }
        Some(ready)
    }

    /// Returns the sequence number of the last accepted write.
    pub fn taken(&self) -> u64 {
        self.taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::classify::{Operation, Write};
    use keepright_data::znode::SessionId;
    use proptest::prelude::*;
    use stateright::actor::Id;

    fn write(cxid: i32) -> Arc<Submission> {
        of(cxid, Write::CloseSession)
    }

    fn of(cxid: i32, write: Write) -> Arc<Submission> {
        Arc::new(Submission {
            connection: Id::from(1 << 32),
            session: SessionId(1),
            is_local: false,
            cxid,
            auth: [].into(),
            write,
        })
    }

    fn stream(incarnation: u64, period: u64) -> StreamId {
        StreamId {
            incarnation,
            period,
        }
    }

    #[test]
    fn out_of_order_writes_do_not_carry_over_to_the_next_stream() {
        let mut inbox = Inbox::default();
        let [mut old, mut new] = [1, 2].map(|period| Outbox::new(stream(1, period), Epoch(1)));
        let _lost = old.push(write(1));
        let early = old.push(write(2)).unwrap();
        assert_eq!(inbox.on_forward(early), Some(vec![]));
        let first = new.push(write(3)).unwrap();
        assert_eq!(inbox.on_forward(first), Some(vec![write(3)]));
    }

    #[test]
    fn encoding_keeps_the_sender_of_each_write() {
        let changes: [fn(&mut Submission); 5] = [
            |it| it.cxid += 1,
            |it| it.connection = Id::from(2 << 32),
            |it| it.session = SessionId(2),
            |it| it.is_local = true,
            |it| it.auth.add(keepright_data::znode::AuthId::superuser()),
        ];
        for change in changes {
            let mut writes = vec![write(1); 4];
            change(Arc::make_mut(&mut writes[2]));
            let message = Outbox::new(stream(1, 1), Epoch(1)).message(0, writes);
            let bytes = postcard::to_vec(&message).unwrap();
            assert_eq!(postcard::from_bytes(&bytes), Ok(message));
        }
    }

    #[test]
    fn newer_stream_replaces_older_stream() {
        // Within one incarnation, the higher period is newer. An unknown incarnation is always
        // newer.
        for later in [stream(5, 8), stream(9, 1), stream(2, 1)] {
            let mut inbox = Inbox::default();
            let mut old = Outbox::new(stream(5, 7), Epoch(1));
            let mut new = Outbox::new(later, Epoch(1));
            let from_old = old.push(write(1)).unwrap();
            let from_new = new.push(write(2)).unwrap();
            assert_eq!(inbox.on_forward(from_old.clone()), Some(vec![write(1)]));
            assert_eq!(inbox.on_forward(from_new.clone()), Some(vec![write(2)]));
            assert_eq!(inbox.on_forward(from_old), None);
            assert_eq!(
                inbox.on_forward(from_new),
                Some(vec![]),
                "the newer stream continues"
            );
        }
    }

    #[test]
    fn stream_is_accepted_only_from_its_first_write() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        outbox.push(write(1));
        let second = outbox.push(write(2)).unwrap();
        let mut inbox = Inbox::default();
        assert_eq!(inbox.on_forward(second), Some(vec![]));
        assert_eq!(inbox.taken(), 0);
    }

    #[test]
    fn window_limits_the_number_of_writes() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        let sent = (0..2 * WINDOW_WRITES).filter(|_| outbox.push(write(1)).is_some());
        assert_eq!(sent.count() as u64, WINDOW_WRITES);
        let more = outbox.on_accepted(10).unwrap();
        assert_eq!((more.first, more.writes.len()), (WINDOW_WRITES + 1, 10));
        assert_eq!(outbox.on_accepted(10), None);
        let again = outbox.retransmission().unwrap();
        assert_eq!((again.first, again.writes.len()), (11, BURST_WRITES));
    }

    #[test]
    fn acknowledgement_does_not_cover_unsent_writes() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        (0..WINDOW_WRITES + 3).for_each(|_| drop(outbox.push(write(1))));
        assert_eq!(outbox.in_flight(), (1, WINDOW_WRITES + 1));
        let more = outbox.on_accepted(u64::MAX).unwrap();
        assert_eq!((more.first, more.writes.len()), (WINDOW_WRITES + 1, 3));
        assert_eq!(outbox.in_flight(), (WINDOW_WRITES + 1, WINDOW_WRITES + 4));
    }

    #[test]
    fn window_limits_the_number_of_bytes() {
        let large = || {
            let operation = Operation::SetData {
                path: "/a".to_owned(),
                data: vec![0; 1 << 20].into(),
                version: -1,
            };
            of(1, Write::Operation(operation))
        };
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        let sent = (0..20).filter(|_| outbox.push(large()).is_some()).count();
        assert_eq!(sent, 7, "eight writes would exceed 8 MiB");
        assert_eq!(outbox.retransmission().unwrap().writes.len(), 1);
        let more = outbox.on_accepted(2).unwrap();
        assert_eq!((more.first, more.writes.len()), (8, 2));
    }

    /// Returns a write of exactly `weight` bytes.
    fn heavy(weight: usize) -> Arc<Submission> {
        let path = "/a".to_owned();
        let data = vec![0; weight - path.len()].into();
        let version = -1;
        let operation = Operation::SetData {
            path,
            data,
            version,
        };
        let write = of(1, Write::Operation(operation));
        assert_eq!(write.write.weight(), weight);
        write
    }

    #[test]
    fn only_the_first_write_may_exceed_the_byte_limit() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        assert!(outbox.push(heavy(WINDOW_BYTES + 1)).is_some());
        assert_eq!(outbox.push(write(2)), None);
        assert_eq!(outbox.on_accepted(1).unwrap().writes, [write(2)]);
        assert!(outbox.push(heavy(WINDOW_BYTES)).is_some(), "it just fits");
        assert_eq!(outbox.push(heavy(3)), None);
        // Retransmissions follow the same rule.
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        for weight in [BURST_BYTES - 3, 3, 3] {
            outbox.push(heavy(weight));
        }
        assert_eq!(outbox.retransmission().unwrap().writes.len(), 2);
        outbox.on_accepted(3);
        outbox.push(write(1));
        outbox.push(heavy(BURST_BYTES + 1));
        assert_eq!(outbox.retransmission().unwrap().writes, [write(1)]);
    }

    #[test]
    fn inbox_buffers_one_window_and_drops_duplicates() {
        let message = |first, count| Forward {
            stream: stream(1, 1),
            began: Epoch(1),
            first,
            writes: vec![write(1); count],
        };
        let mut inbox = Inbox::default();
        let first = 10;
        assert_eq!(inbox.on_forward(message(1, first)).unwrap().len(), first);
        let before = inbox.clone();
        assert_eq!(inbox.on_forward(message(1, first)), Some(vec![]));
        assert_eq!(inbox, before, "duplicates do not change the inbox");
        let end = first as u64 + WINDOW_WRITES;
        assert_eq!(inbox.on_forward(message(end, 2)), Some(vec![]));
        let between = message(first as u64 + 1, WINDOW_WRITES as usize - 1);
        assert_eq!(
            inbox.on_forward(between).unwrap().len() as u64,
            WINDOW_WRITES
        );
        assert_eq!(inbox.taken(), end, "writes beyond the window are dropped");
    }

    proptest! {
        #[test]
        fn writes_are_accepted_once_and_in_order_on_an_unreliable_network(
            // Each step has an action and the index of the in-flight message that it applies to.
            steps in prop::collection::vec((0u8..6, any::<prop::sample::Index>()), 0..400),
        ) {
            let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
            let mut inbox = Inbox::default();
            let mut sent = 0;
            let mut taken = Vec::new();
            let mut forwards: Vec<Forward> = vec![];
            let mut acks: Vec<u64> = vec![];
            for (step, which) in steps {
                match step {
                    0 => {
                        sent += 1;
                        forwards.extend(outbox.push(write(sent)));
                    }
                    1 => forwards.extend(outbox.retransmission()),
                    // The message stays in flight after delivery, so it can be duplicated.
                    2 if !forwards.is_empty() => {
                        let message = which.get(&forwards).clone();
                        taken.extend(inbox.on_forward(message).unwrap());
                        acks.push(inbox.taken());
                    }
                    3 if !forwards.is_empty() => {
                        forwards.swap_remove(which.index(forwards.len()));
                    }
                    4 if !acks.is_empty() => {
                        forwards.extend(outbox.on_accepted(*which.get(&acks)));
                    }
                    _ if !acks.is_empty() => {
                        acks.swap_remove(which.index(acks.len()));
                    }
                    _ => {}
                }
            }
            // Then the network heals.
            while let Some(message) = outbox.retransmission() {
                forwards.push(message);
                for message in forwards.drain(..) {
                    taken.extend(inbox.on_forward(message).unwrap());
                }
                forwards.extend(outbox.on_accepted(inbox.taken()));
            }
            let taken: Vec<i32> = taken.iter().map(|write| write.cxid).collect();
            prop_assert_eq!(taken, (1..=sent).collect::<Vec<_>>());
        }
    }
}
