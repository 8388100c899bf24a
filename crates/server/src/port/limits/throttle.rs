//! A token bucket that limits the rate of new connections (ZooKeeper's `connection_throttle_*`).
//!
//! It admits every connection unless a bucket size is configured.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::{ConnectionThrottle, Weights};
use std::time::Instant;

/// The kind of session that a connect request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// A new replicated session.
    Global,
    /// A new session that exists only on this server.
    Local,
    /// An existing session.
    Renewed,
}

/// A token bucket that limits the rate of new connections.
#[derive(Debug)]
pub(crate) struct Throttle {
    config: ConnectionThrottle,
    tokens: u64,
    filled: Instant,
}

impl Throttle {
    /// Creates a full bucket.
    pub(crate) fn new(config: ConnectionThrottle, now: Instant) -> Self {
        Self {
            tokens: config.tokens,
            config,
            filled: now,
        }
    }

    /// Takes the tokens for a connection and returns 0. If there are too few, takes none and
    /// returns the number that is missing.
    pub(crate) fn deficit(&mut self, now: Instant, session_kind: SessionKind) -> u64 {
        let config = &self.config;
        if config.tokens == 0 {
            return 0;
        }
        let periods = now.duration_since(self.filled).as_millis() / config.fill_time.as_millis();
        let periods = u32::try_from(periods).unwrap_or(u32::MAX);
        let more = config.fill_count.saturating_mul(periods.into());
        self.tokens = self.tokens.saturating_add(more).min(config.tokens);
        self.filled = if self.tokens == config.tokens {
            now // A full bucket accumulates no credit.
        } else {
            self.filled + config.fill_time * periods
        };
        let needed = match (&config.weights, session_kind) {
            (None, _) => 1,
            (Some(Weights { global, .. }), SessionKind::Global) => *global,
            (Some(Weights { local, .. }), SessionKind::Local) => *local,
            (Some(Weights { renewed, .. }), SessionKind::Renewed) => *renewed,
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
    fn connections_consume_tokens_and_the_bucket_refills() {
        let (mut throttle, start) = throttle(3, None);
        let mut admitted = |millis| {
            let now = start + Duration::from_millis(millis);
            (0..9)
                .take_while(|_| throttle.deficit(now, SessionKind::Global) == 0)
                .count()
        };
        assert_eq!(admitted(0), 3);
        assert_eq!(admitted(9), 0);
        assert_eq!(admitted(10), 2);
        assert_eq!(admitted(15), 0);
        assert_eq!(admitted(20), 2);
        assert_eq!(admitted(1 << 50), 3, "the bucket size is the limit");
    }

    #[test]
    fn a_bucket_size_of_zero_disables_the_throttle() {
        let (mut throttle, now) = throttle(0, None);
        assert!((0..1000).all(|_| throttle.deficit(now, SessionKind::Global) == 0));
    }

    #[test]
    fn a_global_session_can_cost_more_than_a_local_one() {
        let weights = Weights {
            global: 3,
            renewed: 2,
            local: 1,
        };
        let (mut throttle, now) = throttle(6, Some(weights));
        assert_eq!(throttle.deficit(now, SessionKind::Global), 0);
        assert_eq!(throttle.deficit(now, SessionKind::Renewed), 0);
        assert_eq!(throttle.deficit(now, SessionKind::Renewed), 1);
        assert_eq!(throttle.deficit(now, SessionKind::Local), 0);
        assert_eq!(throttle.deficit(now, SessionKind::Local), 1);
    }
}
