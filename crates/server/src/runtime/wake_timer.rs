//! The one timer of the operating system that wakes the event loop.
//!
//! The loop's deadline changes in nearly every iteration. Moving the timer costs a system call, and
//! a needless expiry costs a wake-up, which is much more expensive. The timer therefore moves only
//! if it would be late, or if it is about to expire for nothing.
//!
//! Spec: `spec/server/server.md`.

use crate::platform::TaskTimer;
use std::io;
use std::time::{Duration, Instant};

/// The time by which the timer may be late. Deadlines that are close thus share a wake-up.
const TOLERANCE: Duration = Duration::from_millis(1);

/// A timer that follows the deadline of the event loop.
pub(crate) struct WakeTimer {
    timer: TaskTimer,
    /// The time to which the timer is set, or `None` after it has expired.
    expiry: Option<Instant>,
}

impl WakeTimer {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            timer: TaskTimer::new()?,
            expiry: None,
        })
    }

    /// Waits until `deadline` has passed. The future may be dropped at any time.
    pub(crate) async fn wait(&mut self, mut now: Instant, deadline: Instant) {
        while now < deadline {
            if let Some(expiry) = next_expiry(self.expiry, now, deadline) {
                self.timer.set(expiry);
                self.expiry = Some(expiry);
            }
            self.timer.wait().await;
            self.expiry = None;
            now = Instant::now();
        }
    }
}

/// Returns the time to which the timer must move, or `None` if it can stay at `expiry`.
fn next_expiry(expiry: Option<Instant>, now: Instant, deadline: Instant) -> Option<Instant> {
    let acceptable = now + (deadline - now) / 3..=deadline + TOLERANCE;
    let must_move = expiry.is_none_or(|at| !acceptable.contains(&at));
    must_move.then(|| deadline + TOLERANCE / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs 100 iterations at a fixed interval, each of which sets a deadline after `delay_us`.
    /// Returns how often the timer has moved.
    fn moves(interval_us: u64, delay_us: u64) -> usize {
        let mut now = Instant::now();
        let mut expiry = None;
        let moved = (0..100).filter(|_| {
            now += Duration::from_micros(interval_us);
            assert!(expiry.is_none_or(|at| at > now), "needless expiry");
            let next = next_expiry(expiry, now, now + Duration::from_micros(delay_us));
            expiry = next.or(expiry);
            next.is_some()
        });
        moved.count()
    }

    #[test]
    fn receding_deadline_causes_few_moves_and_no_expiry() {
        assert_eq!(moves(200, 2_000), 10);
        assert_eq!(moves(100_000, 115_000), 100);
    }

    #[test]
    fn earlier_deadline_moves_the_timer_beyond_the_tolerance() {
        let now = Instant::now();
        let deadline = now + Duration::from_millis(5);
        let next = |late| next_expiry(Some(deadline + late), now, deadline);
        assert_eq!(next(TOLERANCE), None);
        assert_eq!(next(2 * TOLERANCE), Some(deadline + TOLERANCE / 2));
    }
}
