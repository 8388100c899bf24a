//! Detects a handler that never returns.
//!
//! A search checks its limits between two batches, so an endless loop within one step would make it
//! hang. The engine therefore counts its calls into the model, each of which expands a few hundred
//! states, and another thread watches the counts.
//!
//! The watchdog measures CPU time. A busy machine, a suspended process or a slow peer of a
//! distributed search thus causes no alarm. Neither does the engine's own work, such as growing the
//! visited set, because no call is running then.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Counts the calls of a search into its model.
#[derive(Debug, Default)]
pub struct Activity {
    running: AtomicU32,
    /// The number of times that a call has started or returned. It wraps around.
    events: AtomicU32,
}

impl Activity {
    /// Runs `work` as one call.
    pub(crate) fn call<R>(&self, work: impl FnOnce() -> R) -> R {
        self.events.fetch_add(1, Relaxed);
        self.running.fetch_add(1, Relaxed);
        let result = work();
        self.running.fetch_sub(1, Relaxed);
        self.events.fetch_add(1, Relaxed);
        result
    }
}

/// Watches the [`Activity`] of one search.
pub struct Watchdog {
    limit: Duration,
    /// The last number of events, and the CPU time at which it was first seen.
    seen: Option<(u32, Duration)>,
}

impl Watchdog {
    /// Creates a watchdog that allows each call `limit` of CPU time.
    pub fn new(limit: Duration) -> Self {
        Self { limit, seen: None }
    }

    /// Returns whether the running calls have exceeded the limit. Call it periodically. It always
    /// returns `false` on a platform that does not report the CPU time.
    pub fn is_stuck(&mut self, activity: &Activity) -> bool {
        keepright_platform::usage::cpu_time().is_some_and(|now| self.is_stuck_at(activity, now))
    }

    fn is_stuck_at(&mut self, activity: &Activity, now: Duration) -> bool {
        let running = activity.running.load(Relaxed);
        let events = activity.events.load(Relaxed);
        match self.seen {
            // The CPU time is that of all threads, so the running calls share it.
            Some((seen, since)) if seen == events && running > 0 => {
                now.saturating_sub(since) / running >= self.limit
            }
            _ => {
                self.seen = Some((events, now));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cpu_time_within_a_call_counts_toward_its_limit() {
        let activity = Activity::default();
        let mut watchdog = Watchdog::new(Duration::from_secs(10));
        let mut is_stuck = |seconds| watchdog.is_stuck_at(&activity, Duration::from_secs(seconds));
        assert_eq!([0, 100].map(&mut is_stuck), [false; 2], "no call");
        let short = activity.call(|| [200, 209].map(&mut is_stuck));
        assert_eq!(short, [false; 2]);
        let long = activity.call(|| [210, 219, 220].map(&mut is_stuck));
        assert_eq!(long, [false, false, true]);
        let two = activity.call(|| activity.call(|| [300, 319, 320].map(&mut is_stuck)));
        assert_eq!(two, [false, false, true]);
    }
}
