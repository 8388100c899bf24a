//! The way of writes from the server that holds the connection (the origin) to the leader, over a
//! network that loses, duplicates, delays and reorders.
//!
//! Spec: `spec/5-service.md`, "The way of a write". What it must never do: give a write two places in
//! the order, or place the writes of one origin in another order than it sent them.
//!
//! The writes of an origin are numbered from 1 in each *stream*. A stream lives as long as the origin
//! serves clients under one leader without a break; when it ends, all its connections are closed. The
//! leader takes a stream's writes strictly by number, and says how far it has come; the origin sends
//! again what it has not heard of. A leader that has just been elected knows no streams, and cannot
//! tell whether one that it meets began under its own leadership or earlier, when its first writes
//! may have been proposed. So each stream names the origin's epoch at its beginning: the leader takes
//! none that began before its own first epoch. It must not take the middle of a stream either: that
//! follows, as every stream is taken from its first number.
//!
//! Departs from ZooKeeper: D20 in `spec/deviations.toml`.

use crate::requests::classify::Submission;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::Epoch;
use types::persistent::{OrdMap, Vector};

/// How many writes an origin sends ahead of what the leader is known to have taken.
pub const WINDOW: u64 = 1024;
/// How many bytes, but for a first write of any length.
const WINDOW_BYTES: usize = 8 << 20;

/// How many writes an origin sends again at a time, and how many bytes.
const BURST: usize = 64;
const BURST_BYTES: usize = 256 << 10;

/// Which of an origin's streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StreamId {
    /// Another one at each start of the origin. They have no order: a leader takes one that it does not know for the latest.
    pub incarnation: u64,
    /// Counts the origin's periods of serving clients since it started, from 1.
    pub period: u64,
}

/// Writes of one stream, with consecutive numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Forward {
    pub stream: StreamId,
    /// The origin's current epoch when the stream began.
    pub began: Epoch,
    /// The number of the first write.
    pub first: u64,
    /// Shared with the outbox, which may have to send them again.
    pub writes: Vec<Arc<Submission>>,
}

/// The origin's end of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outbox {
    stream: StreamId,
    began: Epoch,
    /// The number of the first write in `unaccepted`.
    first: u64,
    unaccepted: Vector<Arc<Submission>>,
    /// How many of them were sent, and how many bytes these are.
    sent: usize,
    sent_bytes: usize,
}

impl Outbox {
    /// Begins a stream.
    pub fn new(stream: StreamId, began: Epoch) -> Self {
        Self {
            stream,
            began,
            first: 1,
            unaccepted: Vector::new(),
            sent: 0,
            sent_bytes: 0,
        }
    }

    /// Which stream this is.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Whether the leader is known to have taken everything.
    pub fn is_empty(&self) -> bool {
        self.unaccepted.is_empty()
    }

    /// How many writes the leader is not known to have taken.
    pub fn len(&self) -> usize {
        self.unaccepted.len()
    }

    /// The numbers of the first write that the leader is not known to have taken, and of the first that was not sent.
    pub fn under_way(&self) -> (u64, u64) {
        (self.first, self.first + self.sent as u64)
    }

    /// Adds a write; returns the message that sends it, unless the window is full: then it is sent
    /// when the leader has caught up.
    pub fn push(&mut self, write: Arc<Submission>) -> Option<Forward> {
        self.unaccepted.push_back(write);
        self.send_more()
    }

    /// The leader has taken everything up to `through`. Returns what the window has come to hold.
    pub fn on_accepted(&mut self, through: u64) -> Option<Forward> {
        while self.sent > 0
            && self.first <= through
            && let Some(taken) = self.unaccepted.pop_front()
        {
            self.first += 1;
            self.sent -= 1;
            self.sent_bytes -= taken.write.weight();
        }
        self.send_more()
    }

    /// The oldest writes once more.
    pub fn retransmission(&self) -> Option<Forward> {
        let writes = self.unaccepted.iter().take(self.sent.min(BURST));
        let mut bytes = 0;
        let fitting = writes.enumerate().take_while(|(index, write)| {
            bytes += write.write.weight();
            *index == 0 || bytes <= BURST_BYTES
        });
        let writes: Vec<_> = fitting.map(|(_, write)| write.clone()).collect();
        (!writes.is_empty()).then(|| self.message(0, writes))
    }

    /// Sends what the window has room for.
    fn send_more(&mut self) -> Option<Forward> {
        let begin = self.sent;
        let mut writes = Vec::new();
        while let Some(write) = self.unaccepted.get(self.sent)
            && (self.sent as u64) < WINDOW
        {
            let weight = write.write.weight();
            if self.sent > 0 && self.sent_bytes + weight > WINDOW_BYTES {
                break;
            }
            writes.push(write.clone());
            self.sent += 1;
            self.sent_bytes += weight;
        }
        (!writes.is_empty()).then(|| self.message(begin, writes))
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
    /// The last term that was seen of each incarnation. A datagram of an earlier stream may come late.
    periods: OrdMap<u64, u64>,
    /// How many writes have been taken.
    taken: u64,
    /// Writes that came before their turn.
    early: OrdMap<u64, Arc<Submission>>,
}

impl Inbox {
    /// Takes what a message brings. Returns the writes whose turn has come, in order, or `None` if another
    /// stream has taken the place of this one.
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
                self.taken = number; // Most often nothing is missing.
                ready.push(write);
            } else if number > self.taken && number - self.taken <= WINDOW {
                self.early.insert(number, write);
            }
        }
        while let Some(write) = self.early.remove(&(self.taken + 1)) {
            self.taken += 1;
            ready.push(write);
        }
        Some(ready)
    }

    /// The number of the last write that was taken.
    pub fn taken(&self) -> u64 {
        self.taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::classify::{Operation, Write};
    use proptest::prelude::*;
    use stateright::actor::Id;
    use znode::SessionId;

    fn write(cxid: i32) -> Arc<Submission> {
        of(cxid, Write::Sync)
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
    fn what_came_too_early_in_a_stream_has_no_place_in_the_next_one() {
        let mut inbox = Inbox::default();
        let [mut old, mut new] = [1, 2].map(|period| Outbox::new(stream(1, period), Epoch(1)));
        let _lost = old.push(write(1));
        let early = old.push(write(2)).unwrap();
        assert_eq!(inbox.on_forward(early), Some(vec![]));
        let first = new.push(write(3)).unwrap();
        assert_eq!(inbox.on_forward(first), Some(vec![write(3)]));
    }

    #[test]
    fn an_older_stream_is_ignored_and_a_newer_one_starts_afresh() {
        // Within a start the terms tell which one is newer; of two starts it is the one that was not known.
        for later in [stream(5, 8), stream(9, 1), stream(2, 1)] {
            let mut inbox = Inbox::default();
            let mut old = Outbox::new(stream(5, 7), Epoch(1));
            let mut new = Outbox::new(later, Epoch(1));
            let from_old = old.push(write(1)).unwrap();
            let from_new = new.push(write(2)).unwrap();
            assert_eq!(inbox.on_forward(from_old.clone()), Some(vec![write(1)]));
            assert_eq!(inbox.on_forward(from_new.clone()), Some(vec![write(2)]));
            assert_eq!(inbox.on_forward(from_old), None);
            assert_eq!(inbox.on_forward(from_new), Some(vec![]), "it goes on");
        }
    }

    #[test]
    fn the_middle_of_a_stream_is_not_taken_without_its_beginning() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        outbox.push(write(1));
        let second = outbox.push(write(2)).unwrap();
        let mut inbox = Inbox::default();
        assert_eq!(inbox.on_forward(second), Some(vec![]));
        assert_eq!(inbox.taken(), 0);
    }

    #[test]
    fn an_origin_sends_no_more_than_a_window_ahead() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        let sent = (0..2 * WINDOW).filter(|_| outbox.push(write(1)).is_some());
        assert_eq!(sent.count() as u64, WINDOW);
        let more = outbox.on_accepted(10).unwrap();
        assert_eq!((more.first, more.writes.len()), (WINDOW + 1, 10));
        assert_eq!(outbox.on_accepted(10), None);
        let again = outbox.retransmission().unwrap();
        assert_eq!((again.first, again.writes.len()), (11, BURST));
    }

    #[test]
    fn a_leader_cannot_have_taken_what_was_not_sent() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        (0..WINDOW + 3).for_each(|_| drop(outbox.push(write(1))));
        assert_eq!(outbox.under_way(), (1, WINDOW + 1));
        let more = outbox.on_accepted(u64::MAX).unwrap();
        assert_eq!((more.first, more.writes.len()), (WINDOW + 1, 3));
        assert_eq!(outbox.under_way(), (WINDOW + 1, WINDOW + 4));
    }

    #[test]
    fn an_origin_sends_no_more_bytes_than_a_window_ahead() {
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
        assert_eq!(sent, 7, "of 8 MB and a little more");
        assert_eq!(outbox.retransmission().unwrap().writes.len(), 1);
        let more = outbox.on_accepted(2).unwrap();
        assert_eq!((more.first, more.writes.len()), (8, 2));
    }

    /// A write that weighs so much.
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
    fn the_first_write_goes_however_large_it_is_and_others_while_there_is_room() {
        let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
        assert!(outbox.push(heavy(WINDOW_BYTES + 1)).is_some());
        assert_eq!(outbox.push(write(2)), None);
        assert_eq!(outbox.on_accepted(1).unwrap().writes, [write(2)]);
        assert!(outbox.push(heavy(WINDOW_BYTES)).is_some(), "it just fits");
        assert_eq!(outbox.push(heavy(3)), None);
        // The same when they are sent again.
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
    fn a_leader_keeps_what_comes_early_as_far_as_a_window_reaches_and_nothing_twice() {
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
        assert_eq!(inbox, before, "a repetition leaves nothing behind");
        let end = first as u64 + WINDOW;
        assert_eq!(inbox.on_forward(message(end, 2)), Some(vec![]));
        let between = message(first as u64 + 1, WINDOW as usize - 1);
        assert_eq!(inbox.on_forward(between).unwrap().len() as u64, WINDOW);
        assert_eq!(inbox.taken(), end, "what was beyond it has to come again");
    }

    proptest! {
        #[test]
        fn writes_are_taken_once_and_in_order_whatever_the_network_does(
            // For each step: what to do, and which of the messages under way it concerns.
            steps in prop::collection::vec((0u8..6, any::<prop::sample::Index>()), 0..400),
        ) {
            let mut outbox = Outbox::new(stream(1, 1), Epoch(1));
            let mut inbox = Inbox::default();
            let (mut sent, mut taken) = (0, Vec::new());
            let (mut forwards, mut answers): (Vec<Forward>, Vec<u64>) = (vec![], vec![]);
            for (step, which) in steps {
                match step {
                    0 => {
                        sent += 1;
                        forwards.extend(outbox.push(write(sent)));
                    }
                    1 => forwards.extend(outbox.retransmission()),
                    // Delivered, and still under way: a duplicate.
                    2 if !forwards.is_empty() => {
                        let message = which.get(&forwards).clone();
                        taken.extend(inbox.on_forward(message).unwrap());
                        answers.push(inbox.taken());
                    }
                    3 if !forwards.is_empty() => {
                        forwards.swap_remove(which.index(forwards.len()));
                    }
                    4 if !answers.is_empty() => {
                        forwards.extend(outbox.on_accepted(*which.get(&answers)));
                    }
                    _ if !answers.is_empty() => {
                        answers.swap_remove(which.index(answers.len()));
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
