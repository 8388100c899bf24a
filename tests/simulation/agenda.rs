//! What will happen in a run, by its moments.
//!
//! Spec: `spec/11-simulation.md`. What it must never do: let two things of one moment happen in another order than they were brought about.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Instant;

/// Things with their moments.
pub struct Agenda<T>(BinaryHeap<Due<T>>);

/// The greatest comes first: that is what happens soonest.
struct Due<T> {
    at: Instant,
    /// Of two things of one moment the lower one comes first.
    number: u64,
    what: T,
}

impl<T> Default for Agenda<T> {
    fn default() -> Self {
        Self(BinaryHeap::new())
    }
}

impl<T> Agenda<T> {
    /// Adds something. No two have the same number.
    pub fn add(&mut self, at: Instant, number: u64, what: T) {
        self.0.push(Due { at, number, what });
    }

    /// The moment of what is next.
    pub fn next(&self) -> Option<Instant> {
        self.0.peek().map(|due| due.at)
    }

    /// Takes what is next.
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
    fn things_happen_by_their_moments_and_then_in_the_order_in_which_they_were_added() {
        let (mut agenda, now) = (Agenda::default(), Instant::now());
        for (number, after) in [30, 10, 20, 10, 10].into_iter().enumerate() {
            agenda.add(now + Duration::from_millis(after), number as u64, number);
        }
        assert_eq!(agenda.next(), Some(now + Duration::from_millis(10)));
        let order: Vec<usize> = std::iter::from_fn(|| agenda.take()).collect();
        assert_eq!(order, [1, 3, 4, 2, 0]);
        assert_eq!(agenda.next(), None);
    }
}
