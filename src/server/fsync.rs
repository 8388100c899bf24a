//! How long the disk takes to make saves durable.
//!
//! Spec: `spec/6-server.md`, "What the log says". What it must never do: blame the disk for the time in which it had nothing to do, or fill
//! the log of a server whose disk is slow.

use metrics::Distribution;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How long one warning stands for its like.
const PERIOD: Duration = Duration::from_secs(10);

/// The saves that are on their way to the disk.
#[derive(Debug)]
pub struct Flushes {
    /// When each was handed over.
    pending: VecDeque<Instant>,
    /// When the last ones were durable: before that the disk had no time for those after them.
    free_since: Option<Instant>,
    /// What takes longer is worth a warning (`fsync.warningthresholdms`).
    threshold: Duration,
    warned: Option<Instant>,
    times: Distribution,
    /// How many took longer than that.
    slow: u64,
}

impl Flushes {
    pub fn new(threshold: Duration) -> Self {
        Self {
            pending: VecDeque::new(),
            free_since: None,
            threshold,
            warned: None,
            times: Distribution::default(),
            slow: 0,
        }
    }

    /// A save is handed to the thread that writes it.
    pub fn on_save(&mut self, now: Instant) {
        self.pending.push_back(now);
    }

    /// That many of the oldest saves became durable at `now`. Returns how long that took, if a warning is due.
    pub fn on_saved(&mut self, now: Instant, count: usize) -> Option<Duration> {
        let first = self.pending.drain(..count.min(self.pending.len())).next()?;
        let begun = self.free_since.map_or(first, |free| free.max(first));
        self.free_since = Some(now);
        let took = now.saturating_duration_since(begun);
        self.times.add(took.as_millis() as u64);
        self.slow += u64::from(took > self.threshold);
        let is_told = self
            .warned
            .is_some_and(|at| now.duration_since(at) < PERIOD);
        if took <= self.threshold || is_told {
            return None;
        }
        self.warned = Some(now);
        Some(took)
    }

    /// What there was so far.
    pub fn times(&self) -> &Distribution {
        &self.times
    }

    /// How many flushes were slower than is worth a warning.
    pub fn slow(&self) -> u64 {
        self.slow
    }

    /// How many saves are not durable yet.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics::Aggregate;

    #[test]
    fn a_slow_flush_is_told_once_in_a_while_and_waiting_for_another_one_is_not_blamed_on_it() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut flushes = Flushes::new(Duration::from_secs(1));
        flushes.on_save(at(0));
        flushes.on_save(at(10));
        assert_eq!(flushes.on_saved(at(900), 1), None);
        // The second one was begun when the first was done.
        assert_eq!(flushes.on_saved(at(1800), 1), None);
        flushes.on_save(at(5000));
        assert_eq!(flushes.on_saved(at(8000), 1), Some(Duration::from_secs(3)));
        flushes.on_save(at(8000));
        assert_eq!(flushes.on_saved(at(11_000), 1), None);
        flushes.on_save(at(18_000));
        assert!(flushes.on_saved(at(20_000), 1).is_some());
        let times = Aggregate {
            count: 5,
            sum: 900 + 900 + 3000 + 3000 + 2000,
            min: 900,
            max: 3000,
        };
        assert_eq!(flushes.slow(), 3);
        assert_eq!((flushes.times().all, flushes.pending()), (times, 0));
    }
}
