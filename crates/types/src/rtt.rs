//! Retransmission timeouts that follow the measured round-trip time.
//!
//! Spec: `spec/server/server.md`.

use std::time::Duration;

const MAX_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout before the first sample.
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);

/// Estimates the round-trip time and derives a retransmission timeout, as in RFC 6298.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RttEstimator {
    smooth: Option<Duration>,
    variation: Duration,
    backoff: u32,
}

impl RttEstimator {
    /// Adds a measured round-trip time.
    pub fn on_sample(&mut self, sample: Duration) {
        match self.smooth {
            None => {
                self.smooth = Some(sample);
                self.variation = sample / 2;
            }
            Some(smooth) => {
                self.variation = (self.variation * 3 + smooth.abs_diff(sample)) / 4;
                self.smooth = Some((smooth * 7 + sample) / 8);
            }
        }
    }

    /// Resets the exponential backoff.
    pub fn on_progress(&mut self) {
        self.backoff = 0;
    }

    /// Doubles the timeout, up to a limit.
    pub fn on_timeout(&mut self) {
        self.backoff = (self.backoff + 1).min(6);
    }

    /// Returns the current retransmission timeout. `least` is its lower bound.
    pub fn timeout(&self, least: Duration) -> Duration {
        let base = self
            .smooth
            .map_or(FIRST_TIMEOUT, |smooth| smooth + 4 * self.variation);
        (base.max(least) * (1 << self.backoff)).min(MAX_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN_TIMEOUT: Duration = Duration::from_millis(20);

    #[test]
    fn timeout_follows_the_round_trip_time_and_backs_off() {
        let mut rtt = RttEstimator::default();
        let mut waits = vec![rtt.timeout(MIN_TIMEOUT)];
        for sample in [80, 160] {
            rtt.on_sample(Duration::from_millis(sample));
            waits.push(rtt.timeout(MIN_TIMEOUT));
        }
        for timeouts in [1, 1, 40] {
            (0..timeouts).for_each(|_| rtt.on_timeout());
            waits.push(rtt.timeout(MIN_TIMEOUT));
        }
        rtt.on_progress();
        waits.push(rtt.timeout(MIN_TIMEOUT));
        (0..99).for_each(|_| rtt.on_sample(Duration::ZERO));
        waits.push(rtt.timeout(MIN_TIMEOUT));
        let waits: Vec<_> = waits.iter().map(Duration::as_millis).collect();
        assert_eq!(waits, [200, 240, 290, 580, 1000, 1000, 290, 20]);
    }
}
