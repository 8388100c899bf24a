//! A queue that gives each session the same number of bytes (weighted fair queuing).
//!
//! The queue simulates an ideal server that takes one byte from each session in turn. The *virtual
//! time* is the number of rounds that this server has made. Writes leave the queue in the order in
//! which it would finish them. A write of `n` bytes therefore waits for about `n` bytes of each
//! other session, however many writes those have queued. The writes of a session keep their order.
//!
//! Source: Demers, Keshav and Shenker, "Analysis and Simulation of a Fair Queueing Algorithm".
//!
//! Spec: `spec/service/service.md`.

use keepright_data::znode::SessionId;
use keepright_types::persistent::{OrdMap, OrdSet};

/// The cost of a write in addition to its size, which is about the header of its transaction.
const OVERHEAD_BYTES: u64 = 64;

/// Writes that wait for capacity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FairQueue<T> {
    /// The writes with their sizes, by the virtual time at which they finish.
    writes: OrdMap<(u64, SessionId), (usize, T)>,
    /// The virtual time of the last write of each session in `writes`.
    last: OrdMap<SessionId, u64>,
    server: IdealServer,
}

impl<T: Clone> FairQueue<T> {
    pub(crate) fn new() -> Self {
        Self {
            writes: OrdMap::new(),
            last: OrdMap::new(),
            server: IdealServer::default(),
        }
    }

    /// Adds a write of `weight` bytes behind all earlier writes of its session.
    pub(crate) fn push(&mut self, session: SessionId, weight: usize, write: T) {
        let finish = self.server.add(session, weight as u64 + OVERHEAD_BYTES);
        self.writes.insert((finish, session), (weight, write));
        self.last.insert(session, finish);
    }

    /// Returns the size of the write that [`Self::pop`] would remove.
    pub(crate) fn next_weight(&self) -> Option<usize> {
        self.writes.get_min().map(|(_, (weight, _))| *weight)
    }

    /// Removes the next write.
    pub(crate) fn pop(&mut self) -> Option<T> {
        let (finish, session) = self.writes.get_min()?.0;
        let (weight, write) = self.writes.remove(&(finish, session))?;
        if self.last.get(&session) == Some(&finish) {
            self.last.remove(&session);
        }
        self.server.serve(weight as u64 + OVERHEAD_BYTES);
        Some(write)
    }

    /// Returns whether a write of `session` is queued.
    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.last.contains_key(&session)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.len()
    }
}

/// The simulated server. It has served as many bytes as have left the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct IdealServer {
    /// The virtual time.
    now: u64,
    /// The bytes that have been served in an incomplete round.
    remainder: u64,
    /// The virtual time at which each busy session finishes.
    by_session: OrdMap<SessionId, u64>,
    by_finish: OrdSet<(u64, SessionId)>,
}

impl IdealServer {
    /// Adds `bytes` to the work of a session, and returns the virtual time at which they finish.
    fn add(&mut self, session: SessionId, bytes: u64) -> u64 {
        let finish = self.by_session.entry(session).or_insert(self.now);
        self.by_finish.remove(&(*finish, session));
        *finish += bytes;
        self.by_finish.insert((*finish, session));
        *finish
    }

    /// Divides `bytes` among the busy sessions.
    fn serve(&mut self, bytes: u64) {
        self.remainder += bytes;
        while let Some(&(finish, session)) = self.by_finish.get_min() {
            let sessions = self.by_finish.len() as u64;
            let rounds = (self.remainder / sessions).min(finish - self.now);
            self.now += rounds;
            self.remainder -= rounds * sessions;
            if self.now < finish {
                return;
            }
            self.by_finish.remove(&(finish, session));
            self.by_session.remove(&session);
        }
        // The queue is empty too, and all empty queues must be equal for the model checker.
        self.now = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_get_equal_bytes_whatever_their_sizes_and_pipelines_are() {
        let sizes = [2_000, 9_000, 60_000, 300_000];
        let mut queue = FairQueue::new();
        for (index, depth) in [1, 500, 1, 500].into_iter().enumerate() {
            (0..depth).for_each(|_| queue.push(SessionId(index as i64), sizes[index], index));
        }
        let mut bytes = [0; 4];
        while bytes[3] < 6_000_000 {
            let index = queue.pop().unwrap();
            bytes[index] += sizes[index];
            queue.push(SessionId(index as i64), sizes[index], index);
        }
        let is_fair = |bytes: &usize| (5_400_000..6_600_000).contains(bytes);
        assert!(bytes.iter().all(is_fair), "{bytes:?}");
        while queue.pop().is_some() {}
        assert_eq!(queue, FairQueue::new());
    }

    #[test]
    fn write_overtakes_the_larger_writes_of_many_sessions() {
        let mut queue = FairQueue::new();
        (1..=100).for_each(|session| queue.push(SessionId(session), 1_000_000, session));
        assert!((1..=80).all(|session| queue.pop() == Some(session)));
        queue.push(SessionId(200), 100_000, 200);
        assert_eq!(queue.pop(), Some(200));
    }
}
