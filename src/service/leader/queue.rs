//! The writes that wait for their zxid, and which of them is next.
//!
//! Spec: `spec/5-service.md`, "Large writes". There is one order, so whoever comes after a large write waits until that is on the disks of a
//! quorum. So while others write small values, large ones get their places one after the other, and the small ones go before those that wait.
//! What this must never do: change the order of one session's writes, or keep a large one back when none is on its way.

use types::Zxid;
use types::persistent::Vector;
use znode::SessionId;

/// What weighs more, in bytes, is large.
const LARGE: usize = 64 << 10;
/// Large transactions of so many bytes may be on their way to this server's own disk, or one of any length; and twice as many to a quorum. When
/// one is on the disk here, the others have it and write it: the next can be sent meanwhile.
const ROOM: usize = 1 << 20;
/// So many may be on their way while nobody writes small values.
const ROOM_ALONE: usize = 8 << 20;
/// After a small write so many large ones leave room for the next.
const CONSIDERATE: u8 = 16;

/// Writes that have come, and have no zxid yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Queue<T> {
    /// Small ones, in their order.
    small: Vector<T>,
    /// Large ones, and what their sessions have sent after them, in their order. Each has its weight.
    large: Vector<(SessionId, usize, T)>,
    /// The large transactions that are proposed and not known to be committed, with their weights.
    under_way: Vector<(Zxid, usize)>,
    /// Everything up to this is on this server's disk.
    saved: Zxid,
    /// How many large ones will still leave room for small ones.
    considerate: u8,
}

impl<T: Clone> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            small: Vector::new(),
            large: Vector::new(),
            under_way: Vector::new(),
            saved: Zxid::ZERO,
            considerate: 0,
        }
    }

    /// Adds what no session has asked for.
    pub(crate) fn push(&mut self, item: T) {
        self.small.push_back(item);
    }

    /// Adds a session's write. It comes after all that this session has sent before.
    pub(crate) fn push_write(&mut self, session: SessionId, weight: usize, write: T) {
        if weight > LARGE || self.large.iter().any(|(of, ..)| *of == session) {
            return self.large.push_back((session, weight, write));
        }
        if !(self.large.is_empty() && self.under_way.is_empty()) {
            self.considerate = CONSIDERATE;
        }
        self.small.push_back(write);
    }

    /// Takes the next one, if it may have its place now. Large ones come when there is no small one: so nothing of their sessions is left
    /// among these.
    pub(crate) fn next(&mut self) -> Option<T> {
        if let Some(small) = self.small.pop_front() {
            return Some(small);
        }
        let (_, weight, _) = self.large.front()?;
        let fits = |bytes: usize, room| bytes == 0 || bytes + weight <= room;
        let has_room = match self.considerate {
            0 => fits(self.after(Zxid::ZERO), ROOM_ALONE),
            _ => fits(self.after(self.saved), ROOM) && fits(self.after(Zxid::ZERO), 2 * ROOM),
        };
        if !has_room {
            return None;
        }
        self.considerate = self.considerate.saturating_sub(1);
        let (.., write) = self.large.pop_front()?;
        Some(write)
    }

    /// What was taken has become a transaction of this weight.
    pub(crate) fn on_proposed(&mut self, zxid: Zxid, weight: usize) {
        if weight > LARGE {
            self.under_way.push_back((zxid, weight));
        }
    }

    /// Everything up to this is committed.
    pub(crate) fn on_committed(&mut self, committed: Zxid) {
        while let Some((zxid, _)) = self.under_way.front()
            && *zxid <= committed
        {
            self.under_way.pop_front();
        }
    }

    /// Everything up to this is on this server's disk.
    pub(crate) fn on_saved(&mut self, saved: Zxid) {
        // Where nothing large is on its way nobody asks.
        self.saved = match self.under_way.is_empty() {
            true => Zxid::ZERO,
            false => saved,
        };
    }

    /// The bytes of the large transactions after this one that are on their way.
    fn after(&self, zxid: Zxid) -> usize {
        let later = self.under_way.iter().filter(|(of, _)| *of > zxid);
        later.map(|(_, weight)| weight).sum()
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

    /// A queue whose writes are told by their numbers, with what was proposed so far.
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

        /// So many transactions more than are committed are on this server's disk.
        fn save(&mut self, more: usize) {
            let zxid = |count| Zxid::new(Epoch(1), count as u32);
            let (saved, committed) = (self.committed + more, self.committed);
            self.queue.on_committed(zxid(committed));
            self.queue.on_saved(zxid(saved));
            self.propose();
        }

        /// The bytes that the next small write waits for.
        fn ahead(&self) -> usize {
            let under_way = &self.proposed[self.committed..];
            under_way.iter().map(|(_, weight)| weight).sum()
        }
    }

    #[test]
    fn a_small_write_waits_for_one_large_one_however_many_there_are() {
        let mut leader = Leader::new();
        (1..=30).for_each(|writer| leader.push(writer, 900_000));
        assert_eq!(leader.ahead(), 9 * 900_000, "nobody minds");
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
    fn the_next_large_one_follows_when_the_one_before_is_saved_here_and_no_third_one() {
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
    fn large_ones_that_are_not_so_large_go_together() {
        let mut leader = Leader::new();
        leader.push(1, 2 << 20);
        leader.push(2, 100);
        (3..=30).for_each(|writer| leader.push(writer, 100_000));
        assert_eq!(leader.proposed.len(), 2, "the first one leaves no room");
        leader.commit(1);
        assert_eq!(leader.proposed.len(), 2 + 10);
    }

    #[test]
    fn small_writes_go_first_and_one_of_64_kib_is_small() {
        let mut queue = Queue::new();
        queue.push_write(SessionId(1), LARGE + 1, "large");
        queue.push_write(SessionId(2), LARGE, "small");
        assert_eq!(queue.len(), 2);
        let order = [queue.next(), queue.next(), queue.next()];
        assert_eq!(order, [Some("small"), Some("large"), None]);
        // Nor does anybody wait for it, once it is proposed.
        let mut leader = Leader::new();
        leader.push(1, LARGE);
        leader.push(2, 100);
        (3..=4).for_each(|writer| leader.push(writer, 900_000));
        assert_eq!(leader.proposed.len(), 4);
    }

    #[test]
    fn large_ones_go_together_again_when_no_small_one_has_come_for_a_while() {
        let mut leader = Leader::new();
        leader.push(1, 900_000);
        leader.push(2, 100);
        (3..=40).for_each(|writer| leader.push(writer, 900_000));
        for _ in 1..CONSIDERATE {
            leader.commit(2);
            assert_eq!(leader.ahead(), 900_000);
        }
        leader.commit(2);
        assert_eq!(leader.ahead(), 9 * 900_000);
    }

    #[test]
    fn a_small_write_is_noticed_while_nothing_can_be_proposed() {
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
        fn each_session_keeps_its_order_and_everything_has_its_turn(
            steps in prop::collection::vec((0..6_u64, 0..5_usize, 0..4_usize), 0..200),
        ) {
            let (mut leader, mut asked) = (Leader::new(), Vec::new());
            for (session, size, commits) in steps {
                let weight = [10, 20, LARGE + 1, 500_000, 3 << 20][size];
                asked.push((session, weight));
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
                prop_assert_eq!(of(&asked), of(&leader.proposed));
            }
        }
    }
}
