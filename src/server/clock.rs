//! Converts the machine's clocks into the time that the actor sees.
//!
//! The actor's wall-clock time always advances, even if the machine's clock is set back.
//!
//! Spec: `spec/6-server.md`.

use service::clock::Time;
use std::time::{Duration, Instant};

/// A source of wall-clock time and of the time since the server started.
pub struct Clock {
    started: Instant,
    last_read: Instant,
    /// The last wall-clock time that was reported, since the Unix epoch.
    reported: Duration,
}

impl Clock {
    /// Creates the clock of a server that starts at `now`.
    pub fn start(now: Instant) -> Self {
        Self {
            started: now,
            last_read: now,
            reported: Duration::ZERO,
        }
    }

    /// Returns the time to report when the machine's wall clock shows `machine` since the Unix
    /// epoch.
    pub fn read(&mut self, now: Instant, machine: Duration) -> Time {
        self.reported = time_of_day(self.reported, now - self.last_read, machine);
        self.last_read = now;
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Time {
            stamp_ms: ms(self.reported),
            elapsed_ms: ms(now - self.started),
        }
    }
}

/// Returns the next wall-clock time to report, `elapsed` after the previous report.
///
/// If the machine's clock was set back, the reported time advances at half speed until that clock
/// catches up. Later events therefore still get later timestamps.
fn time_of_day(reported: Duration, elapsed: Duration, machine: Duration) -> Duration {
    machine.max(reported + elapsed / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn reported_time_keeps_advancing_when_the_clock_is_set_back() {
        let noon = 12 * HOUR;
        assert_eq!(time_of_day(Duration::ZERO, Duration::ZERO, noon), noon);
        // The clock jumps forward and is corrected immediately.
        let ahead = time_of_day(noon, Duration::ZERO, noon + HOUR);
        assert_eq!(ahead, noon + HOUR);
        let (mut reported, mut machine) = (ahead, noon);
        for minute in 1..=120 {
            machine += HOUR / 60;
            let next = time_of_day(reported, HOUR / 60, machine);
            assert!(next > reported, "time stood still in minute {minute}");
            reported = next;
        }
        assert_eq!(reported, machine, "the error is gone after twice its size");
    }
}
