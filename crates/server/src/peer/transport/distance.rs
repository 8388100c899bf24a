//! Estimates the round trip of a link without the delays that load adds to it.
//!
//! A leader's links are busier than the others, so their current round trips would make any leader
//! look distant. The estimate is therefore the shortest round trip so far. It rises only if the
//! link has been much slower for a long time although this server had little to send, and if that
//! delay was steady. The delays of an overloaded machine vary.
//!
//! Spec: `spec/extensions/leader-transfer.md`.

use super::links::ticks;
use std::time::Duration;

/// A sample contradicts the estimate if it exceeds twice the estimate by this margin.
const MARGIN: Duration = Duration::from_millis(5);
/// The time for which all samples must contradict the estimate until it is withdrawn. This is
/// shorter than the wait for a leader transfer, so an outdated estimate cannot cause one.
const DOUBT_TICKS: u32 = ticks(Duration::from_secs(5));
/// The time without load for which they must also be steady until they replace it.
const REPLACE_TICKS: u32 = ticks(Duration::from_secs(30));

/// The estimate for one link.
#[derive(Debug, Default)]
pub(super) struct Distance {
    shortest: Option<Duration>,
    /// The connection's shortest round trip at the last tick.
    minimum: Duration,
    /// The number of consecutive samples that contradict the estimate.
    doubts: u32,
    /// One of those samples, and the number of ticks since then with similar ones and no load.
    steady: (Duration, u32),
}

impl Distance {
    /// Records the smoothed round trip of one tick, and the connection's shortest single one.
    pub(super) fn tick(&mut self, sample: Duration, minimum: Duration, is_loaded: bool) {
        let mut shortest = self.shortest.map_or(sample, |it| it.min(sample));
        if std::mem::replace(&mut self.minimum, minimum) != minimum {
            shortest = shortest.min(minimum);
        }
        let contradicts = sample > 2 * shortest + MARGIN;
        self.doubts = u32::from(contradicts) * self.doubts.saturating_add(1);
        let (first, ticks) = self.steady;
        let is_steady = contradicts && !is_loaded && sample.abs_diff(first) <= first / 10;
        self.steady = if is_steady {
            (first, ticks + 1)
        } else {
            (sample, 0)
        };
        self.shortest = Some(if self.steady.1 >= REPLACE_TICKS {
            sample
        } else {
            shortest
        });
    }

    /// Returns the estimate in whole milliseconds, so that it rarely changes.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        let is_valid = self.doubts < DOUBT_TICKS;
        let shortest = self.shortest.filter(|_| is_valid)?;
        Some(Duration::from_millis(shortest.as_millis() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_steady_delay_without_load_raises_the_estimate() {
        let mut distance = Distance::default();
        for (seconds, sample_ms, is_loaded, expected_ms) in [
            (1, 9, false, Some(2)),
            (1, 2, true, Some(2)),
            (100, 9, false, Some(2)),
            (4, 80, false, Some(2)),
            (100, 80, true, None),
            (1, 3, true, Some(2)),
            (29, 60, false, None),
            (29, 80, false, None),
            (2, 82, false, Some(82)),
        ] {
            for _ in 0..ticks(Duration::from_secs(seconds)) {
                distance.tick(
                    Duration::from_millis(sample_ms),
                    Duration::from_millis(2),
                    is_loaded,
                );
            }
            assert_eq!(
                distance.round_trip(),
                expected_ms.map(Duration::from_millis)
            );
        }
    }
}
