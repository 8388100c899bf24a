//! The leader's queue of writes that wait for a zxid.
//!
//! Transactions commit in order, so a write waits until a quorum has stored all earlier proposals.
//! The leader therefore limits the bytes in flight, and chooses which write is proposed next.
//!
//! A *small* write is proposed at once. It may use only a fraction of what is left of the window
//! for small writes, so writes of one size can never exclude smaller ones. Every other write is
//! *large*, and waits in a [`FairQueue`] for a window of its own. That window shrinks while much
//! smaller writes keep arriving, which keeps their latency low.
//!
//! The writes of one session are never reordered, and a large write is never delayed when no other
//! large write is in flight.
//!
//! Spec: `spec/service/service.md`.

use crate::requests::fair_queue::FairQueue;
use keepright_data::znode::SessionId;
use keepright_types::Zxid;
use keepright_types::persistent::Vector;

/// Writes up to this size count toward no window. The client port limits their number.
const UNCOUNTED_BYTES: usize = 512;
/// The maximum size of the small writes that are queued or uncommitted.
const SMALL_WINDOW_BYTES: usize = 4 << 20;
/// A write is small if this number of equal writes would still fit in that window.
const SMALL_WINDOW_WRITES: usize = 64;
/// A write above this size is always large.
const LARGE_WRITE_BYTES: usize = SMALL_WINDOW_BYTES / SMALL_WINDOW_WRITES;
/// A small write throttles only writes that are larger by this factor. Otherwise a load of equal
/// writes would throttle itself.
const THROTTLING_RATIO: usize = 4;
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
    /// The writes that fit in their windows, in the order in which they will be proposed.
    ready: Vector<(Size, T)>,
    /// The total size of the small writes in `ready`.
    small_bytes: usize,
    /// The total size of the large writes in `ready`.
    large_bytes: usize,
    /// Large writes and all later writes of the same sessions.
    large: FairQueue<T>,
    /// Whether the write that is being prepared is from `large`.
    is_preparing_large: bool,
    /// The small transactions that are proposed but not known to be committed.
    small_uncommitted: InFlight,
    /// The large transactions that are proposed but not known to be committed.
    uncommitted: InFlight,
    /// Those of them that are not durable on this server.
    unsaved: InFlight,
    /// The number of large writes that will still be throttled.
    throttled: u8,
}

impl<T: Clone> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            ready: Vector::new(),
            small_bytes: 0,
            large_bytes: 0,
            large: FairQueue::new(),
            is_preparing_large: false,
            small_uncommitted: InFlight::default(),
            uncommitted: InFlight::default(),
            unsaved: InFlight::default(),
            throttled: 0,
        }
    }

    /// Adds an item that belongs to no session.
    pub(crate) fn push(&mut self, item: T) {
        self.ready.push_back((Size::Small(0), item));
    }

    /// Adds a write of `weight` bytes behind all earlier writes of its session.
    pub(crate) fn push_write(&mut self, session: SessionId, weight: usize, write: T) {
        let counted = if weight > UNCOUNTED_BYTES { weight } else { 0 };
        let used = self.small_bytes + self.small_uncommitted.bytes;
        let max_small = SMALL_WINDOW_BYTES.saturating_sub(used) / SMALL_WINDOW_WRITES;
        if counted > max_small || self.large.contains(session) {
            return self.large.push(session, weight, write);
        }
        let in_flight = self.uncommitted.sizes.back().map(|(_, weight)| *weight);
        if in_flight.max(self.large.next_weight()) > Some(weight * THROTTLING_RATIO) {
            self.throttled = THROTTLED_WRITES;
        }
        self.small_bytes += counted;
        self.ready.push_back((Size::Small(counted), write));
    }

    /// Returns removed writes to the front of the queue, in the given order.
    pub(crate) fn put_back(&mut self, writes: impl Iterator<Item = T>) {
        let later = std::mem::take(&mut self.ready);
        let writes = writes.map(|write| (Size::Small(0), write));
        self.ready = writes.chain(later.iter().cloned()).collect();
    }

    /// Removes the next write that may be proposed now.
    pub(crate) fn next(&mut self) -> Option<T> {
        self.release_large();
        let (size, write) = self.ready.pop_front()?;
        match size {
            Size::Small(bytes) => self.small_bytes -= bytes,
            Size::Large(bytes) => self.large_bytes -= bytes,
        }
        self.is_preparing_large = matches!(size, Size::Large(_));
        Some(write)
    }

    /// Makes the next large write ready if it fits. It then neither overtakes an earlier write of
    /// its session, nor waits for small writes that arrive later.
    fn release_large(&mut self) {
        let Some(weight) = self.large.next_weight() else {
            return;
        };
        let fits = |in_flight: usize, limit| {
            let bytes = in_flight + self.large_bytes;
            bytes == 0 || bytes + weight <= limit
        };
        let may_propose = match self.throttled {
            0 => fits(self.uncommitted.bytes, WINDOW_BYTES),
            _ => {
                fits(self.unsaved.bytes, THROTTLED_WINDOW_BYTES)
                    && fits(self.uncommitted.bytes, 2 * THROTTLED_WINDOW_BYTES)
            }
        };
        if may_propose && let Some(write) = self.large.pop() {
            self.throttled = self.throttled.saturating_sub(1);
            self.large_bytes += weight;
            self.ready.push_back((Size::Large(weight), write));
        }
    }

    /// Records that a transaction of `weight` bytes has been proposed.
    pub(crate) fn on_proposed(&mut self, zxid: Zxid, weight: usize) {
        // A small request can cause a large transaction, such as the end of a session.
        let is_large = std::mem::take(&mut self.is_preparing_large) || weight > LARGE_WRITE_BYTES;
        if weight <= UNCOUNTED_BYTES {
            return;
        }
        if is_large {
            self.uncommitted.push(zxid, weight);
            self.unsaved.push(zxid, weight);
        } else {
            self.small_uncommitted.push(zxid, weight);
        }
    }

    /// Records that all transactions up to `committed` are committed.
    pub(crate) fn on_committed(&mut self, committed: Zxid) {
        self.small_uncommitted.remove_through(committed);
        self.uncommitted.remove_through(committed);
        self.unsaved.remove_through(committed);
    }

    /// Records that all transactions up to `saved` are durable on this server.
    pub(crate) fn on_saved(&mut self, saved: Zxid) {
        self.unsaved.remove_through(saved);
    }

    pub(crate) fn len(&self) -> usize {
        self.ready.len() + self.large.len()
    }
}

/// The bytes that a write needs in one of the two windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Size {
    Small(usize),
    Large(usize),
}

/// The sizes of proposed transactions, and their sum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct InFlight {
    sizes: Vector<(Zxid, usize)>,
    bytes: usize,
}

impl InFlight {
    fn push(&mut self, zxid: Zxid, weight: usize) {
        self.sizes.push_back((zxid, weight));
        self.bytes += weight;
    }

    #[inline]
    fn remove_through(&mut self, last: Zxid) {
        while self.bytes > 0
            && let Some(&(zxid, weight)) = self.sizes.front()
            && zxid <= last
        {
            self.sizes.pop_front();
            self.bytes -= weight;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::Epoch;
    use proptest::prelude::*;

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
        assert_eq!(leader.ahead(), 1_800_100, "the second is already saved");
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

    #[test]
    fn load_of_any_size_fills_its_window_and_lets_a_smaller_write_pass() {
        for size in [3_000, 20_000, 60_000, 70_000, 900_000] {
            let mut leader = Leader::new();
            (0..15_000_000 / size).for_each(|index| leader.push(index as u64 % 4, size));
            let expected = WINDOW_BYTES - size..=WINDOW_BYTES + SMALL_WINDOW_BYTES;
            assert!(expected.contains(&leader.ahead()), "{size}");
            leader.push(9, 1000);
            assert_eq!(leader.proposed.last(), Some(&(9, 1000)), "{size}");
        }
    }

    #[test]
    fn endless_small_writes_do_not_starve_a_large_one() {
        let mut queue = Queue::new();
        queue.push_write(SessionId(1), 900_000, "large");
        assert!((0..2).any(|_| {
            queue.push_write(SessionId(2), 1, "small");
            queue.next() == Some("large")
        }));
    }

    proptest! {
        #[test]
        fn every_write_is_proposed_in_session_order(
            steps in prop::collection::vec((0..6_u64, 0..5_usize, 0..4_usize), 0..200),
        ) {
            let mut leader = Leader::new();
            let mut requested = Vec::new();
            for (session, size, commits) in steps {
                let weight = [10, 62_000, LARGE_WRITE_BYTES + 1, 500_000, 3 << 20][size];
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
