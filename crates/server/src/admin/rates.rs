//! The read and write rates of the last five minutes, for the status page's chart.
//!
//! Spec: `spec/server/monitoring.md`.

use super::monitoring::overview::RequestCounts;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The sampling interval.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The number of samples in five minutes.
const MAX_SAMPLES: usize = 150;

/// Recent rates in requests per second, oldest first.
#[derive(Debug, Default)]
pub(super) struct Rates {
    last: Option<(Instant, RequestCounts)>,
    pub(super) reads: VecDeque<u64>,
    pub(super) writes: VecDeque<u64>,
}

impl Rates {
    /// Adds a sample. `requests` holds the totals since the server started.
    pub(super) fn on_sample(&mut self, now: Instant, requests: RequestCounts) {
        let Some((then, before)) = self.last.replace((now, requests)) else {
            return;
        };
        let seconds = now.duration_since(then).as_secs_f64();
        let rate = |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds).round();
        for (rates, rate) in [
            (&mut self.reads, rate(requests.reads, before.reads)),
            (&mut self.writes, rate(requests.writes, before.writes)),
        ] {
            if rates.len() == MAX_SAMPLES {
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
    fn rates_cover_one_interval_and_old_samples_are_dropped() {
        let mut rates = Rates::default();
        let start = Instant::now();
        for period in 0..MAX_SAMPLES as u32 + 3 {
            let count = u64::from(period);
            let requests = RequestCounts {
                reads: 10 * count,
                writes: count * count,
            };
            rates.on_sample(start + period * SAMPLE_INTERVAL, requests);
        }
        assert_eq!(rates.reads, vec![5; MAX_SAMPLES]);
        assert_eq!(
            (rates.writes.len(), rates.writes[0]),
            (MAX_SAMPLES, 3),
            "2 and 3 squared are 5 apart"
        );
    }
}
