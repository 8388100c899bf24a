//! The queue of future events in simulated time.
//!
//! Events at the same instant occur in the order in which they were scheduled, which keeps runs
//! deterministic.
//!
//! Spec: `spec/verification/simulation.md`.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Instant;

/// A priority queue of events, earliest first.
pub struct EventQueue<T>(BinaryHeap<Due<T>>);

/// A scheduled event. The ordering is reversed, so that the max-heap returns the earliest one.
struct Due<T> {
    at: Instant,
    /// Breaks ties between events at the same instant: the lower number goes first.
    number: u64,
    what: T,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self(BinaryHeap::new())
    }
}

impl<T> EventQueue<T> {
    /// Schedules an event. `number` must be unique.
    pub fn add(&mut self, at: Instant, number: u64, what: T) {
        self.0.push(Due { at, number, what });
    }

    /// Returns the time of the next event.
    pub fn next(&self) -> Option<Instant> {
        self.0.peek().map(|due| due.at)
    }

    /// Removes the events for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.0.retain(|due| keep(&due.what));
    }

    /// Removes and returns the next event.
    pub fn take(&mut self) -> Option<T> {
        self.0.pop().map(|due| due.what)
    }
}

impl<T> Ord for Due<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl<T> PartialOrd for Due<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Due<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<T> Eq for Due<T> {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn events_are_ordered_by_time_and_then_by_insertion() {
        let mut events = EventQueue::default();
        let now = Instant::now();
        for (number, after) in [30, 10, 20, 10, 10].into_iter().enumerate() {
            events.add(now + Duration::from_millis(after), number as u64, number);
        }
        assert_eq!(events.next(), Some(now + Duration::from_millis(10)));
        let order: Vec<usize> = std::iter::from_fn(|| events.take()).collect();
        assert_eq!(order, [1, 3, 4, 2, 0]);
        assert_eq!(events.next(), None);
    }
}
