//! Measures the duration of a search, also on WebAssembly, which has no clock.

use std::time::Duration;
#[cfg(not(target_family = "wasm"))]
use std::time::Instant;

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
