//! Warnings about clients, once for each address and minute.
//!
//! Spec: `spec/6-server.md`, "Greedy clients". What it must never do: let a client fill the disk by way of the log, or keep quiet about the
//! first of its kind.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long one warning stands for its like.
const PERIOD: Duration = Duration::from_secs(60);
/// Addresses and kinds that are kept in mind. Beyond them nothing is said until the oldest are a minute old.
const MOST: usize = 10_000;

/// What was said of whom, and when.
#[derive(Debug, Default)]
pub(super) struct Notices {
    said: Mutex<HashMap<(IpAddr, &'static str), Instant>>,
}

impl Notices {
    /// Whether a warning of this kind about this address is due. If so, the next one is a minute later.
    pub(super) fn is_due(&self, now: Instant, about: IpAddr, kind: &'static str) -> bool {
        let mut said = self.said.lock();
        let is_old = |at: &Instant| now.duration_since(*at) >= PERIOD;
        if said.get(&(about, kind)).is_some_and(|at| !is_old(at)) {
            return false;
        }
        if said.len() >= MOST {
            said.retain(|_, at| !is_old(at));
        }
        let is_due = said.len() < MOST;
        if is_due {
            said.insert((about, kind), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_one_warning_of_each_kind_a_minute() {
        let notices = Notices::default();
        let start = Instant::now();
        let due = |seconds, last: u8, kind| {
            let at = start + Duration::from_secs(seconds);
            notices.is_due(at, [10, 0, 0, last].into(), kind)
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
    fn the_addresses_that_are_kept_in_mind_have_an_end() {
        let notices = Notices::default();
        let start = Instant::now();
        let address = |n: usize| IpAddr::from((n as u32).to_be_bytes());
        for n in 0..MOST {
            assert!(notices.is_due(start, address(n), "a"));
        }
        assert!(!notices.is_due(start, address(MOST), "a"));
        assert!(notices.is_due(start + PERIOD, address(MOST), "a"));
        assert_eq!(notices.said.lock().len(), 1);
    }
}
