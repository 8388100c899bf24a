//! Measures the duration of a search, also on WebAssembly, which has no clock.

use std::time::Duration;
#[cfg(not(target_family = "wasm"))]
use std::time::Instant;

/// Returns the CPU time that all threads of this process have used, or `None` if it is unknown.
#[cfg(unix)]
pub fn cpu_time() -> Option<Duration> {
    use nix::sys::resource::{UsageWho, getrusage};
    use nix::sys::time::TimeValLike;
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Some(Duration::from_micros(micros.try_into().ok()?))
}

/// Returns `None`, because this platform does not report the CPU time.
#[cfg(not(unix))]
pub fn cpu_time() -> Option<Duration> {
    None
}

/// A running stopwatch. On WebAssembly, it always shows zero.
pub struct Stopwatch(#[cfg(not(target_family = "wasm"))] Instant);

impl Stopwatch {
    pub fn started() -> Self {
        Self(
            #[cfg(not(target_family = "wasm"))]
            Instant::now(),
        )
    }

    pub fn elapsed(&self) -> Duration {
        #[cfg(not(target_family = "wasm"))]
        return self.0.elapsed();
        #[cfg(target_family = "wasm")]
        Duration::ZERO
    }
}
