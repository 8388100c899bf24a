//! How many clients may connect in a time: a bucket of tokens that fills steadily.
//!
//! Spec: `spec/6-server.md`, "Greedy clients"; ZooKeeper's `connection_throttle_*`. What it must never do: refuse anybody if it is not
//! configured.

use config::{ConnectionThrottle, Weights};
use std::time::Instant;

/// What a client asks for when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// A session of the ensemble.
    Global,
    /// A session of this server alone.
    Local,
    /// Its own session again.
    Renewed,
}

/// The bucket.
#[derive(Debug)]
pub(super) struct Throttle {
    config: ConnectionThrottle,
    tokens: u64,
    filled: Instant,
}

impl Throttle {
    /// A full bucket.
    pub(super) fn new(config: ConnectionThrottle, now: Instant) -> Self {
        Self {
            tokens: config.tokens,
            config,
            filled: now,
        }
    }

    /// How many tokens are missing for a client to connect now. If none are, it has taken its own.
    pub(super) fn deficit(&mut self, now: Instant, arrival: Arrival) -> u64 {
        let config = &self.config;
        if config.tokens == 0 {
            return 0;
        }
        let periods = now.duration_since(self.filled).as_millis() / config.fill_time.as_millis();
        let periods = u32::try_from(periods).unwrap_or(u32::MAX);
        let more = config.fill_count.saturating_mul(periods.into());
        self.tokens = self.tokens.saturating_add(more).min(config.tokens);
        self.filled = match self.tokens == config.tokens {
            true => now, // Into a full bucket nothing has come.
            false => self.filled + config.fill_time * periods,
        };
        let needed = match (&config.weights, arrival) {
            (None, _) => 1,
            (Some(Weights { global, .. }), Arrival::Global) => *global,
            (Some(Weights { local, .. }), Arrival::Local) => *local,
            (Some(Weights { renewed, .. }), Arrival::Renewed) => *renewed,
        };
        let deficit = needed.saturating_sub(self.tokens);
        if deficit == 0 {
            self.tokens -= needed;
        }
        deficit
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn throttle(tokens: u64, weights: Option<Weights>) -> (Throttle, Instant) {
        let now = Instant::now();
        let config = ConnectionThrottle {
            tokens,
            fill_time: Duration::from_millis(10),
            fill_count: 2,
            weights,
        };
        (Throttle::new(config, now), now)
    }

    #[test]
    fn as_many_connect_as_there_are_tokens_and_more_when_the_bucket_fills() {
        let (mut throttle, start) = throttle(3, None);
        let mut admitted = |millis| {
            let now = start + Duration::from_millis(millis);
            (0..9)
                .take_while(|_| throttle.deficit(now, Arrival::Global) == 0)
                .count()
        };
        assert_eq!(admitted(0), 3);
        assert_eq!(admitted(9), 0);
        assert_eq!(admitted(10), 2);
        assert_eq!(admitted(15), 0);
        assert_eq!(admitted(20), 2);
        assert_eq!(admitted(1 << 50), 3, "never more than fit");
    }

    #[test]
    fn without_tokens_nobody_is_refused() {
        let (mut throttle, now) = throttle(0, None);
        assert!((0..1000).all(|_| throttle.deficit(now, Arrival::Global) == 0));
    }

    #[test]
    fn a_session_of_the_ensemble_can_cost_more_than_a_local_one() {
        let weights = Weights {
            global: 3,
            renewed: 2,
            local: 1,
        };
        let (mut throttle, now) = throttle(6, Some(weights));
        assert_eq!(throttle.deficit(now, Arrival::Global), 0);
        assert_eq!(throttle.deficit(now, Arrival::Renewed), 0);
        assert_eq!(throttle.deficit(now, Arrival::Renewed), 1);
        assert_eq!(throttle.deficit(now, Arrival::Local), 0);
        assert_eq!(throttle.deficit(now, Arrival::Local), 1);
    }
}
