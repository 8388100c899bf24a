//! The timers that the actor has set.
//!
//! Spec: `spec/server/server.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};
use types::rng::Rng;

/// The deadline of each timer. There are few timers, so a linear search finds the earliest one.
pub struct Timers<T> {
    deadlines: BTreeMap<T, Instant>,
    rng: Rng,
}

impl<T: Ord + Clone> Timers<T> {
    /// Creates an empty set of timers. `seed` determines the random choice of their deadlines.
    pub fn new(seed: u64) -> Self {
        Self {
            deadlines: BTreeMap::new(),
            rng: Rng::new(seed),
        }
    }

    /// Sets or resets a timer to fire after a random delay within `range`.
    pub fn set(&mut self, now: Instant, timer: T, range: Range<Duration>) {
        let width = range.end.saturating_sub(range.start).as_nanos() as u64;
        let extra = self.rng.below(width.max(1));
        let deadline = now + range.start + Duration::from_nanos(extra);
        self.deadlines.insert(timer, deadline);
    }

    /// Stops a timer, if it is running.
    pub fn cancel(&mut self, timer: &T) {
        self.deadlines.remove(timer);
    }

    /// Returns the earliest deadline.
    pub fn next(&self) -> Option<Instant> {
        self.deadlines.values().min().copied()
    }

    /// Removes and returns the timer with the earliest deadline, if that deadline has passed.
    pub fn take_due(&mut self, now: Instant) -> Option<T> {
        let (timer, deadline) = self.deadlines.iter().min_by_key(|(_, at)| **at)?;
        let timer = (*deadline <= now).then(|| timer.clone())?;
        self.deadlines.remove(&timer);
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_in_deadline_order() {
        let now = Instant::now();
        let mut timers = Timers::new(1);
        let at = |millis| Duration::from_millis(millis)..Duration::from_millis(millis);
        timers.set(now, "b", at(20));
        timers.set(now, "a", at(30));
        timers.set(now, "c", at(10));
        timers.set(now, "c", at(25));
        timers.set(now, "d", at(1));
        timers.cancel(&"d");
        assert_eq!(timers.next(), Some(now + Duration::from_millis(20)));
        let later = now + Duration::from_millis(25);
        assert_eq!(timers.take_due(later), Some("b"));
        assert_eq!(timers.take_due(later), Some("c"));
        assert_eq!(timers.take_due(later), None);
        assert_eq!(timers.take_due(now + Duration::from_secs(1)), Some("a"));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn deadline_is_within_the_range() {
        let now = Instant::now();
        let mut timers = Timers::new(1);
        for _ in 0..100 {
            timers.set(now, 1, Duration::from_secs(1)..Duration::from_secs(2));
            let drawn = timers.next().unwrap() - now;
            assert!(drawn >= Duration::from_secs(1) && drawn < Duration::from_secs(2));
        }
    }
}
