//! Converts the machine's clocks into the time that the actor sees.
//!
//! The actor's wall-clock time always advances, even if the machine's clock is set back.
//!
//! Spec: `spec/6-server.md`.

use service::clock::Time;
use std::time::{Duration, Instant};

/// A source of wall-clock time and of monotonic time.
pub struct Clock {
    /// Identifies the origin of the monotonic time. See [`service::Config::boot_id`].
    pub boot_id: u64,
    started: Instant,
    /// The monotonic time at `started`.
    uptime: Duration,
    last_read: Instant,
    /// The last wall-clock time that was reported, since the Unix epoch.
    reported: Duration,
}

impl Clock {
    /// Creates the clock of a server that starts at `now`. Its monotonic time starts at zero.
    pub fn start(now: Instant) -> Self {
        Self {
            boot_id: 0,
            started: now,
            uptime: Duration::ZERO,
            last_read: now,
            reported: Duration::ZERO,
        }
    }

    /// Creates a clock whose monotonic time starts at the boot of this machine, so that a later process
    /// can compute how much time has passed. If the operating system does not report the boot, the time
    /// starts at zero.
    pub fn since_boot() -> Self {
        let (boot_id, uptime) = boot().unwrap_or_default();
        Self {
            boot_id,
            uptime,
            ..Self::start(Instant::now())
        }
    }

    /// Moves the monotonic time forward, for a test. The wall-clock time does not change.
    pub(crate) fn advance(&mut self, time: Duration) {
        self.uptime += time;
    }

    /// Returns the time to report when the machine's wall clock shows `machine` since the Unix
    /// epoch.
    pub fn read(&mut self, now: Instant, machine: Duration) -> Time {
        self.reported = time_of_day(self.reported, now - self.last_read, machine);
        self.last_read = now;
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Time {
            stamp_ms: ms(self.reported),
            elapsed_ms: ms(self.uptime + (now - self.started)),
        }
    }
}

/// Returns the id that Linux generated when it booted, and the time since then.
fn boot() -> Option<(u64, Duration)> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;
    let uptime = std::fs::read_to_string("/proc/uptime").ok()?;
    let seconds = uptime.split(' ').next()?.parse().ok()?;
    Some((
        (id >> 64) as u64 ^ id as u64,
        Duration::try_from_secs_f64(seconds).ok()?,
    ))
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
