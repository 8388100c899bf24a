//! Rate-limits warnings about clients, so that a client cannot fill the disk through the log.
//!
//! Spec: `spec/server/clients.md`.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The minimum interval between two warnings of one kind about one address.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of tracked pairs of address and kind. Warnings for further pairs are
/// suppressed until older entries expire.
const MAX_ENTRIES: usize = 10_000;

/// The time of the last warning for each address and kind.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    last_logged: Mutex<HashMap<(IpAddr, &'static str), Instant>>,
}

impl LogLimiter {
    /// Returns whether a warning of this kind about this address may be logged. If so, suppresses
    /// the next ones for [`INTERVAL`].
    pub(crate) fn is_due(&self, now: Instant, about: IpAddr, kind: &'static str) -> bool {
        let mut last_logged = self.last_logged.lock();
        let is_old = |at: &Instant| now.duration_since(*at) >= INTERVAL;
        if !last_logged.get(&(about, kind)).is_none_or(is_old) {
            return false;
        }
        if last_logged.len() >= MAX_ENTRIES {
            last_logged.retain(|_, at| !is_old(at));
        }
        let is_due = last_logged.len() < MAX_ENTRIES;
        if is_due {
            last_logged.insert((about, kind), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_one_warning_of_each_kind_a_minute() {
        let log_limiter = LogLimiter::default();
        let start = Instant::now();
        let due = |seconds, last: u8, kind| {
            let at = start + Duration::from_secs(seconds);
            log_limiter.is_due(at, [10, 0, 0, last].into(), kind)
        };
        assert!(due(0, 1, "a"));
        assert!(!due(0, 1, "a"));
        assert!(due(0, 1, "b"));
        assert!(due(30, 2, "a"));
        assert!(!due(59, 1, "a"));
        assert!(due(60, 1, "a"));
        assert!(!due(119, 1, "a"));
    }

    #[test]
    fn the_number_of_tracked_addresses_is_bounded() {
        let log_limiter = LogLimiter::default();
        let start = Instant::now();
        let address = |n: usize| IpAddr::from((n as u32).to_be_bytes());
        for n in 0..MAX_ENTRIES {
            assert!(log_limiter.is_due(start, address(n), "a"));
        }
        assert!(!log_limiter.is_due(start, address(MAX_ENTRIES), "a"));
        assert!(log_limiter.is_due(start + INTERVAL, address(MAX_ENTRIES), "a"));
        assert_eq!(log_limiter.last_logged.lock().len(), 1);
    }
}
