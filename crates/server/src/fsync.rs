//! Measures how long the disk takes to make saves durable, and decides when to warn about it.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::metrics::Distribution;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The minimum time between two warnings, so that a slow disk does not flood the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Tracks the saves that are not durable yet, and the latency of the completed ones.
#[derive(Debug, Default)]
pub struct FsyncMonitor {
    /// The time at which each pending save was queued.
    pending: VecDeque<Instant>,
    /// The time at which the previous flush completed. The next flush cannot have started earlier.
    last_completed: Option<Instant>,
    /// The duration above which a flush is slow (`fsync.warningthresholdms`).
    pub threshold: Duration,
    warned: Option<Instant>,
    /// The durations of all flushes, in milliseconds.
    pub times: Distribution,
    /// For each save, the number of pending saves before it.
    pub queued: Distribution,
    /// The number of flushes that exceeded the threshold.
    pub slow: u64,
}

impl FsyncMonitor {
    pub fn new(threshold: Duration) -> Self {
        Self {
            threshold,
            ..Self::default()
        }
    }

    /// Records that a save was queued for the log writer.
    pub fn on_save(&mut self, now: Instant) {
        self.queued.add(self.pending.len() as u64);
        self.pending.push_back(now);
    }

    /// Records that the oldest `count` saves became durable at `now`. Returns the duration of the
    /// flush if a warning is due.
    pub fn on_saved(&mut self, now: Instant, count: usize) -> Option<Duration> {
        let first = self.pending.drain(..count.min(self.pending.len())).next()?;
        let started = self.last_completed.map_or(first, |free| free.max(first));
        self.last_completed = Some(now);
        let elapsed = now.saturating_duration_since(started);
        self.times.add(elapsed.as_millis() as u64);
        self.slow += u64::from(elapsed > self.threshold);
        let is_recent = |warned| now.duration_since(warned) < WARNING_INTERVAL;
        if elapsed <= self.threshold || self.warned.is_some_and(is_recent) {
            return None;
        }
        self.warned = Some(now);
        Some(elapsed)
    }

    /// Returns the number of saves that are not durable yet.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Aggregate;

    #[test]
    fn warnings_are_rate_limited_and_queueing_time_is_not_counted() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut flushes = FsyncMonitor::new(Duration::from_secs(1));
        flushes.on_save(at(0));
        flushes.on_save(at(10));
        assert_eq!(flushes.on_saved(at(900), 1), None);
        // The second flush started when the first one completed.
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
        assert_eq!(flushes.slow, 3);
        assert_eq!((flushes.times.all, flushes.pending()), (times, 0));
    }
}
