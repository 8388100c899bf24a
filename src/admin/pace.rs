//! How many requests clients make a second, over the last minutes.
//!
//! Spec: `spec/6-server.md`, "AdminServer". What it must never do: ask the event loop.

use port::Requests;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How often requests are counted.
pub(super) const PERIOD: Duration = Duration::from_secs(2);
/// How many rates are kept: those of five minutes.
const KEPT: usize = 150;

/// Rates of the last minutes, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Pace {
    last: Option<(Instant, Requests)>,
    pub(super) reads: VecDeque<u64>,
    pub(super) writes: VecDeque<u64>,
}

impl Pace {
    /// So many requests were made until now.
    pub(super) fn on_count(&mut self, now: Instant, requests: Requests) {
        let Some((then, before)) = self.last.replace((now, requests)) else {
            return;
        };
        let seconds = now.duration_since(then).as_secs_f64();
        let rate = |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds).round();
        for (rates, rate) in [
            (&mut self.reads, rate(requests.reads, before.reads)),
            (&mut self.writes, rate(requests.writes, before.writes)),
        ] {
            if rates.len() == KEPT {
                rates.pop_front();
            }
            rates.push_back(rate as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_those_of_each_period_and_the_oldest_go() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        for period in 0..KEPT as u32 + 3 {
            let count = u64::from(period);
            let requests = Requests {
                reads: 10 * count,
                writes: count * count,
            };
            pace.on_count(start + period * PERIOD, requests);
        }
        assert_eq!(pace.reads, vec![5; KEPT]);
        assert_eq!(
            (pace.writes.len(), pace.writes[0]),
            (KEPT, 3),
            "2 and 3 squared are 5 apart"
        );
    }
}
