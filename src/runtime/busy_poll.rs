//! Keeps the event loop's thread awake between frequent writes.
//!
//! A write passes through several threads, and each one waits only briefly for the previous one. A
//! core that sleeps during such a wait is slow to resume, especially in a virtual machine. While
//! flushes follow each other closely, the idle loop therefore polls its sockets instead of sleeping.
//! It yields its core before each poll, and stops polling if other threads keep that core.
//!
//! Spec: `spec/server/server.md`.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::Notify;

/// The loop polls for this time after a flush, if the mean interval of the flushes is shorter.
const WINDOW: Duration = Duration::from_micros(1500);
/// A yield that takes longer than this has delayed the loop.
const SLOW_YIELD: Duration = Duration::from_millis(1);
/// Slow yields may take one part in this number of the time, after an initial allowance.
const SLOW_SHARE: u32 = 64;
const SLOW_ALLOWANCE: Duration = Duration::from_millis(8);
/// A longer yield counts only as this time, because the whole process may have been suspended.
const LONGEST_YIELD: Duration = Duration::from_millis(50);

thread_local! {
    static POLICY: RefCell<Policy> = RefCell::new(Policy::new(Instant::now()));
}

/// Creates a single-threaded runtime for [`crate::driver::run`], with or without busy polling.
///
/// # Errors
///
/// Fails if the operating system cannot provide an event queue.
pub fn runtime(is_enabled: bool) -> std::io::Result<Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all();
    if !is_enabled {
        return builder.build();
    }
    // If a task is ready after this hook, Tokio polls the sockets without blocking.
    let wake = Arc::new(Notify::new());
    let woken = Arc::clone(&wake);
    builder.on_thread_park(move || {
        POLICY.with_borrow_mut(|policy| {
            let start = Instant::now();
            if policy.polls(start) {
                std::thread::yield_now();
                policy.on_yield(start, start.elapsed());
                wake.notify_one();
            }
        });
    });
    let runtime = builder.build()?;
    runtime.spawn(async move {
        loop {
            woken.notified().await;
        }
    });
    Ok(runtime)
}

/// Records that the log writer of this thread's event loop has completed a flush.
pub(crate) fn on_flush(at: Instant) {
    POLICY.with_borrow_mut(|policy| policy.on_flush(at));
}

/// Decides when to poll.
struct Policy {
    flushed_at: Instant,
    /// The moving average of the time between flushes.
    interval: Duration,
    /// The time from which the past slow yields are within their share.
    within_share_at: Instant,
}

impl Policy {
    fn new(now: Instant) -> Self {
        Self {
            flushed_at: now,
            interval: 2 * WINDOW,
            within_share_at: now,
        }
    }

    fn on_flush(&mut self, at: Instant) {
        let latest = (at - self.flushed_at).min(2 * WINDOW);
        self.interval = (7 * self.interval + latest) / 8;
        self.flushed_at = at;
    }

    fn on_yield(&mut self, start: Instant, elapsed: Duration) {
        if elapsed > SLOW_YIELD {
            self.within_share_at =
                self.within_share_at.max(start) + SLOW_SHARE * elapsed.min(LONGEST_YIELD);
        }
    }

    fn polls(&self, now: Instant) -> bool {
        self.interval < WINDOW
            && now < self.flushed_at + WINDOW
            && self.within_share_at < now + SLOW_SHARE * SLOW_ALLOWANCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes 10,000 flushes, and returns the number of those after which the loop polls.
    fn polls(interval_us: u64, yield_us: u64) -> usize {
        let mut now = Instant::now();
        let mut policy = Policy::new(now);
        let polled = (0..10_000).filter(|_| {
            now += Duration::from_micros(interval_us);
            policy.on_flush(now);
            assert!(!policy.polls(now + WINDOW), "an idle loop must sleep");
            let polls = policy.polls(now);
            if polls {
                policy.on_yield(now, Duration::from_micros(yield_us));
            }
            polls
        });
        polled.count()
    }

    #[test]
    fn loop_polls_only_between_frequent_flushes() {
        assert!(polls(1000, 1) > 9_980);
        assert_eq!(polls(1600, 1), 0);
    }

    #[test]
    fn loop_rarely_polls_on_a_contended_core() {
        assert!((50..60).contains(&polls(1000, 3000)));
    }
}
