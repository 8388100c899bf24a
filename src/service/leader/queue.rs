//! The leader's queue of writes that wait for a zxid.
//!
//! Transactions commit in order, so every write that follows a large one waits until a quorum has
//! stored the large one. To keep latency low, small writes overtake queued large writes. While
//! small writes keep arriving, the leader also limits the size of the large transactions in flight.
//!
//! The writes of one session are never reordered, and a large write is never delayed when no other
//! large write is in flight.
//!
//! Spec: `spec/service/service.md`.

use types::Zxid;
use types::persistent::Vector;
use znode::SessionId;

/// A write is large if its size exceeds this.
const LARGE_WRITE_BYTES: usize = 64 << 10;
/// While throttled, the maximum size of the large transactions that are not yet durable on the
/// leader. Twice this size may be uncommitted, so the leader can send the next one while the
/// followers write the previous one. A single transaction may exceed both limits.
const THROTTLED_WINDOW_BYTES: usize = 1 << 20;
/// The maximum size of the uncommitted large transactions while there are no small writes.
const WINDOW_BYTES: usize = 8 << 20;
/// The number of large writes that are throttled after each small write.
const THROTTLED_WRITES: u8 = 16;

/// The writes that have no zxid yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Queue<T> {
    /// Small writes, in arrival order.
    small: Vector<Item<T>>,
    /// Large writes and all later writes of the same sessions, in arrival order.
    large: Vector<Item<T>>,
    /// The large transactions that are proposed but not known to be committed, with their sizes.
    in_flight: Vector<(Zxid, u64)>,
    /// The last transaction that is durable on this server.
    saved: Zxid,
    /// The number of large writes that will still be throttled.
    throttled: u8,
}

/// A write with its session and its size in bytes.
type Item<T> = (SessionId, usize, T);

impl<T: Clone> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            small: Vector::new(),
            large: Vector::new(),
            in_flight: Vector::new(),
            saved: Zxid::ZERO,
            throttled: 0,
        }
    }

    /// Adds an item that belongs to no session.
    pub(crate) fn push(&mut self, item: T) {
        self.small.push_back((SessionId::default(), 0, item));
    }

    /// Adds a write of `weight` bytes behind all earlier writes of its session.
    pub(crate) fn push_write(&mut self, session: SessionId, weight: usize, write: T) {
        if weight > LARGE_WRITE_BYTES || self.large.iter().any(|(of, ..)| *of == session) {
            return self.large.push_back((session, weight, write));
        }
        if !(self.large.is_empty() && self.in_flight.is_empty()) {
            self.throttled = THROTTLED_WRITES;
        }
        self.small.push_back((session, weight, write));
    }

    /// Returns removed writes to the front of the queue, in the given order.
    pub(crate) fn put_back(&mut self, writes: impl Iterator<Item = T>) {
        let later = std::mem::take(&mut self.small);
        let writes = writes.map(|write| (SessionId::default(), 0, write));
        self.small = writes.chain(later.iter().cloned()).collect();
    }

    /// Removes the next write that may be proposed now. A large write is returned only when no
    /// small write is queued, so it cannot overtake an earlier write of its session.
    pub(crate) fn next(&mut self) -> Option<T> {
        if let Some((.., small)) = self.small.pop_front() {
            return Some(small);
        }
        let (_, weight, _) = self.large.front()?;
        let fits = |bytes: usize, limit| bytes == 0 || bytes + weight <= limit;
        let may_propose = match self.throttled {
            0 => fits(self.after(Zxid::ZERO), WINDOW_BYTES),
            _ => {
                fits(self.after(self.saved), THROTTLED_WINDOW_BYTES)
                    && fits(self.after(Zxid::ZERO), 2 * THROTTLED_WINDOW_BYTES)
            }
        };
        if !may_propose {
            return None;
        }
        self.throttled = self.throttled.saturating_sub(1);
        let (.., write) = self.large.pop_front()?;
        Some(write)
    }

    /// Records that a transaction of `weight` bytes has been proposed.
    pub(crate) fn on_proposed(&mut self, zxid: Zxid, weight: usize) {
        if weight > LARGE_WRITE_BYTES {
            self.in_flight.push_back((zxid, weight as u64));
        }
    }

    /// Records that all transactions up to `committed` are committed.
    pub(crate) fn on_committed(&mut self, committed: Zxid) {
        while let Some((zxid, _)) = self.in_flight.front()
            && *zxid <= committed
        {
            self.in_flight.pop_front();
        }
    }

    /// Records that all transactions up to `saved` are durable on this server.
    pub(crate) fn on_saved(&mut self, saved: Zxid) {
        // The value is used only while a large transaction is in flight.
        self.saved = if self.in_flight.is_empty() {
            Zxid::ZERO
        } else {
            saved
        };
    }

    /// Returns the total size in bytes of the large in-flight transactions after `zxid`.
    fn after(&self, zxid: Zxid) -> usize {
        let later = self.in_flight.iter().filter(|(of, _)| *of > zxid);
        later.map(|(_, weight)| *weight as usize).sum()
    }

    pub(crate) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use types::Epoch;

    /// A queue of (session, size) pairs, with the writes proposed so far.
    struct Leader {
        queue: Queue<(u64, usize)>,
        proposed: Vec<(u64, usize)>,
        committed: usize,
    }

    impl Leader {
        fn new() -> Self {
            Self {
                queue: Queue::new(),
                proposed: Vec::new(),
                committed: 0,
            }
        }

        fn push(&mut self, session: u64, weight: usize) {
            let session_id = SessionId(session as i64);
            self.queue.push_write(session_id, weight, (session, weight));
            self.propose();
        }

        fn propose(&mut self) {
            while let Some(write) = self.queue.next() {
                self.proposed.push(write);
                let zxid = Zxid::new(Epoch(1), self.proposed.len() as u32);
                self.queue.on_proposed(zxid, write.1);
            }
        }

        fn commit(&mut self, count: usize) {
            self.committed = self.proposed.len().min(self.committed + count);
            self.save(0);
        }

        /// Makes all committed transactions and `more` further ones durable on this server.
        fn save(&mut self, more: usize) {
            let zxid = |count| Zxid::new(Epoch(1), count as u32);
            let saved = self.committed + more;
            let committed = self.committed;
            self.queue.on_committed(zxid(committed));
            self.queue.on_saved(zxid(saved));
            self.propose();
        }

        /// Returns the number of bytes that the next small write would wait for.
        fn ahead(&self) -> usize {
            let in_flight = &self.proposed[self.committed..];
            in_flight.iter().map(|(_, weight)| weight).sum()
        }
    }

    #[test]
    fn small_write_waits_for_at_most_one_large_write() {
        let mut leader = Leader::new();
        (1..=30).for_each(|writer| leader.push(writer, 900_000));
        assert_eq!(
            leader.ahead(),
            9 * 900_000,
            "not throttled without small writes"
        );
        leader.push(100, 100);
        assert_eq!(leader.proposed.last(), Some(&(100, 100)));
        leader.commit(10);
        for _ in 0..15 {
            assert_eq!(leader.ahead(), 900_000);
            leader.push(100, 100);
            leader.commit(2);
        }
        assert_eq!(leader.proposed.len(), 25 + 16);
    }

    #[test]
    fn second_large_write_is_proposed_once_the_first_is_durable() {
        let mut leader = Leader::new();
        leader.push(1, 900_000);
        leader.push(2, 100);
        (3..=9).for_each(|writer| leader.push(writer, 900_000));
        assert_eq!(leader.ahead(), 900_100);
        leader.save(1);
        assert_eq!(leader.ahead(), 1_800_100);
        leader.save(3);
        assert_eq!(leader.ahead(), 1_800_100);
        leader.commit(1);
        assert_eq!(leader.ahead(), 900_100, "the second is not saved");
    }

    #[test]
    fn large_writes_are_proposed_together_within_the_limit() {
        let mut leader = Leader::new();
        leader.push(1, 2 << 20);
        leader.push(2, 100);
        (3..=30).for_each(|writer| leader.push(writer, 100_000));
        assert_eq!(leader.proposed.len(), 2, "the first write fills the limit");
        leader.commit(1);
        assert_eq!(leader.proposed.len(), 2 + 10);
    }

    #[test]
    fn small_writes_go_first_and_64_kib_is_small() {
        let mut queue = Queue::new();
        queue.push_write(SessionId(1), LARGE_WRITE_BYTES + 1, "large");
        queue.push_write(SessionId(2), LARGE_WRITE_BYTES, "small");
        assert_eq!(queue.len(), 2);
        let order = [queue.next(), queue.next(), queue.next()];
        assert_eq!(order, [Some("small"), Some("large"), None]);
        // A proposed write of 64 KiB does not count as a large transaction in flight either.
        let mut leader = Leader::new();
        leader.push(1, LARGE_WRITE_BYTES);
        leader.push(2, 100);
        (3..=4).for_each(|writer| leader.push(writer, 900_000));
        assert_eq!(leader.proposed.len(), 4);
    }

    #[test]
    fn throttling_ends_without_small_writes() {
        let mut leader = Leader::new();
        leader.push(1, 900_000);
        leader.push(2, 100);
        (3..=40).for_each(|writer| leader.push(writer, 900_000));
        for _ in 1..THROTTLED_WRITES {
            leader.commit(2);
            assert_eq!(leader.ahead(), 900_000);
        }
        leader.commit(2);
        assert_eq!(leader.ahead(), 9 * 900_000);
    }

    #[test]
    fn small_write_starts_throttling_before_anything_is_proposed() {
        let mut leader = Leader::new();
        for (session, weight) in [(1, 900_000), (2, 900_000), (3, 100)] {
            let write = (session, weight);
            let session = SessionId(session as i64);
            leader.queue.push_write(session, weight, write);
        }
        leader.propose();
        assert_eq!(leader.proposed, [(3, 100), (1, 900_000)]);
    }

    proptest! {
        #[test]
        fn every_write_is_proposed_in_session_order(
            steps in prop::collection::vec((0..6_u64, 0..5_usize, 0..4_usize), 0..200),
        ) {
            let mut leader = Leader::new();
            let mut requested = Vec::new();
            for (session, size, commits) in steps {
                let weight = [10, 20, LARGE_WRITE_BYTES + 1, 500_000, 3 << 20][size];
                requested.push((session, weight));
                leader.push(session, weight);
                leader.commit(commits);
            }
            while leader.committed < leader.proposed.len() {
                leader.commit(1);
            }
            prop_assert_eq!(leader.queue.len(), 0);
            for session in 0..6 {
                let of = |all: &[(u64, usize)]| -> Vec<_> {
                    all.iter().copied().filter(|(of, _)| *of == session).collect()
                };
                prop_assert_eq!(of(&requested), of(&leader.proposed));
            }
        }
    }
}
