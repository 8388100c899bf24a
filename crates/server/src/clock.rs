//! Converts the machine's clocks into the time that the actor sees.
//!
//! The wall-clock time is the machine's, so a correction takes effect at once, also backwards.
//!
//! Spec: `spec/server/server.md`.

use keepright_service::clock::Time;
use std::time::{Duration, Instant};

/// A source of wall-clock time and of monotonic time.
pub struct Clock {
    /// Identifies the origin of the monotonic time. See [`keepright_service::Config::boot_id`].
    pub boot_id: u64,
    started: Instant,
    /// The monotonic time at `started`.
    uptime: Duration,
}

impl Clock {
    /// Creates the clock of a server that starts at `now`. Its monotonic time starts at zero.
    pub fn start(now: Instant) -> Self {
        Self {
            boot_id: 0,
            started: now,
            uptime: Duration::ZERO,
        }
    }

    /// Creates a clock whose monotonic time starts at the boot of this machine, so that a later
    /// process can compute how much time has passed. If the operating system does not report the
    /// boot, the time starts at zero.
    pub fn since_boot() -> Self {
        let (boot_id, uptime) = keepright_platform::system::boot().unwrap_or_default();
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
    pub fn read(&self, now: Instant, machine: Duration) -> Time {
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Time {
            stamp_ms: ms(machine),
            elapsed_ms: ms(self.uptime + (now - self.started)),
        }
    }
}
