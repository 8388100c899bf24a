//! Measures how long the actor's saves wait for the disk, and derives the [`DiskHealth`].
//!
//! The monitor only measures. The actor decides what follows from the result.
//!
//! Spec: `spec/server/server.md`.

use keepright_zab::DiskHealth;
use std::time::{Duration, Instant};

/// The longest time that counts between two updates. The event loop wakes up more often than this
/// unless it is paused or busy, and such a delay must not look like a slow disk.
const MAX_STEP: Duration = Duration::from_millis(200);
/// A flush is stalled only if it takes this many times as long as the previous flush. Otherwise a
/// uniformly slow disk would be reported as stalled at every flush.
const TOLERANCE_FACTOR: u32 = 2;
/// The multiple of the threshold after which an idle disk's last flush is forgotten. It is also the
/// longest time for which a flush can be pending without being reported as stalled.
const MEMORY_FACTOR: u32 = 20;

/// Tracks the duration of the flush in progress and of the previous flush.
#[derive(Debug)]
pub struct DiskMonitor {
    threshold: Duration,
    updated: Instant,
    /// Whether a save was pending at the last update.
    is_busy: bool,
    /// The duration of the flush in progress, or of the idle period.
    elapsed: Duration,
    /// The duration of the last completed flush, or zero if it is forgotten.
    previous: Duration,
}

impl DiskMonitor {
    /// Creates a monitor for which a flush is slow if it takes longer than `threshold`.
    pub fn new(now: Instant, threshold: Duration) -> Self {
        Self {
            threshold,
            updated: now,
            is_busy: false,
            elapsed: Duration::ZERO,
            previous: Duration::ZERO,
        }
    }

    /// Records that a flush has completed.
    pub fn on_saved(&mut self, now: Instant) {
        self.advance(now);
        self.previous = std::mem::take(&mut self.elapsed);
    }

    /// Records whether any save is pending, and returns the health of the disk.
    pub fn update(&mut self, now: Instant, is_busy: bool) -> DiskHealth {
        self.advance(now);
        let memory = self.threshold * MEMORY_FACTOR;
        if !self.is_busy && self.elapsed > memory {
            self.previous = Duration::ZERO;
        }
        if std::mem::replace(&mut self.is_busy, is_busy) != is_busy {
            self.elapsed = Duration::ZERO;
        }
        let limit = (self.previous * TOLERANCE_FACTOR).clamp(self.threshold, memory);
        let pending = if is_busy {
            self.elapsed
        } else {
            Duration::ZERO
        };
        if pending > limit {
            DiskHealth::Stalled
        } else if pending.max(self.previous) > self.threshold {
            DiskHealth::Slow
        } else {
            DiskHealth::Healthy
        }
    }

    fn advance(&mut self, now: Instant) {
        let before = std::mem::replace(&mut self.updated, now);
        self.elapsed += now.saturating_duration_since(before).min(MAX_STEP);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DiskHealth::{Healthy, Slow, Stalled};

    fn monitor() -> DiskMonitor {
        DiskMonitor::new(Instant::now(), Duration::from_millis(500))
    }

    /// Updates the monitor every 100 ms for `ms`, and returns the last result.
    fn run(monitor: &mut DiskMonitor, is_busy: bool, ms: u64) -> DiskHealth {
        let start = monitor.updated;
        let times = (0..=ms).step_by(100).map(Duration::from_millis);
        times.fold(Healthy, |_, time| monitor.update(start + time, is_busy))
    }

    /// Runs one flush, and returns the health just before and just after it completes.
    fn flush(monitor: &mut DiskMonitor, ms: u64) -> [DiskHealth; 2] {
        let before = run(monitor, true, ms);
        monitor.on_saved(monitor.updated);
        [before, run(monitor, false, 0)]
    }

    #[test]
    fn uniformly_slow_disk_stalls_only_once() {
        let mut monitor = monitor();
        assert_eq!(flush(&mut monitor, 500), [Healthy, Healthy]);
        assert_eq!(flush(&mut monitor, 3000), [Stalled, Slow]);
        assert_eq!(flush(&mut monitor, 3000), [Slow, Slow]);
        assert_eq!(flush(&mut monitor, 6100), [Stalled, Slow]);
        assert_eq!(flush(&mut monitor, 10_100), [Stalled, Slow], "the limit");
        assert_eq!(flush(&mut monitor, 100), [Slow, Healthy]);
    }

    #[test]
    fn last_flush_of_an_idle_disk_expires() {
        let mut monitor = monitor();
        flush(&mut monitor, 3000);
        assert_eq!(run(&mut monitor, false, 10_000), Slow);
        assert_eq!(run(&mut monitor, false, 100), Healthy);
        assert_eq!(flush(&mut monitor, 600), [Stalled, Slow]);
    }

    #[test]
    fn paused_event_loop_is_not_a_slow_disk() {
        let mut monitor = monitor();
        run(&mut monitor, true, 0);
        let later = monitor.updated + Duration::from_secs(60);
        assert_eq!(monitor.update(later, true), Healthy);
    }
}
