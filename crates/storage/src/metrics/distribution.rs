//! Summaries of many samples in bounded memory: count, sum, extremes and recent percentiles.
//!
//! Spec: `spec/server/monitoring.md`.

use hdrhistogram::Histogram;
use std::collections::VecDeque;

/// The number of recent samples from which percentiles are computed.
const WINDOW_SAMPLES: usize = 1024;

/// The minimum, maximum, sum and count of samples, which are usually durations in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Aggregate {
    /// The smallest sample, or 0 if there are no samples.
    pub min: u64,
    /// The largest sample.
    pub max: u64,
    /// The sum of all samples.
    pub sum: u64,
    /// The number of samples.
    pub count: u64,
}

impl Aggregate {
    /// Records a sample.
    #[inline]
    pub fn add(&mut self, value: u64) {
        self.add_many(value, 1);
    }

    #[inline]
    fn add_many(&mut self, value: u64, count: u64) {
        if self.count == 0 || value < self.min {
            self.min = value;
        }
        self.max = self.max.max(value);
        self.sum = self.sum.saturating_add(value.saturating_mul(count));
        self.count += count;
    }

    /// Returns the mean, or 0 if there are no samples.
    pub fn average(&self) -> f64 {
        self.sum as f64 / self.count.max(1) as f64
    }
}

/// An aggregate of all samples, with a window of recent samples for percentiles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// The aggregate of all samples.
    pub all: Aggregate,
    recent: VecDeque<u64>,
}

impl From<Aggregate> for Distribution {
    fn from(all: Aggregate) -> Self {
        let recent = VecDeque::new();
        Self { all, recent }
    }
}

impl Distribution {
    /// Records a sample.
    pub fn add(&mut self, value: u64) {
        self.all.add(value);
        if self.recent.len() == WINDOW_SAMPLES {
            self.recent.pop_front();
        }
        self.recent.push_back(value);
    }

    /// Records `count` equal samples. `count` must not be 0.
    pub fn add_many(&mut self, value: u64, count: u64) {
        self.all.add_many(value, count);
        let count = count.min(WINDOW_SAMPLES as u64) as usize;
        self.recent
            .drain(..(self.recent.len() + count).saturating_sub(WINDOW_SAMPLES));
        self.recent.resize(self.recent.len() + count, value);
    }

    /// Returns quantiles of the recent samples, or `None` if there are no samples. The quantiles
    /// are given in thousandths: 990 is the 99th percentile.
    pub fn quantiles<const N: usize>(&self, thousandths: [usize; N]) -> Option<[u64; N]> {
        let max = *self.recent.iter().max()?;
        // Three significant digits: samples below 2,048 are exact.
        let mut histogram = Histogram::<u32>::new(3).ok()?;
        for sample in &self.recent {
            histogram.record(*sample).ok()?;
        }
        let quantile = |part| histogram.value_at_quantile(part as f64 / 1000.0).min(max);
        Some(thousandths.map(quantile))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_recent_samples_and_the_aggregate_uses_all() {
        let mut distribution = Distribution::default();
        assert_eq!(distribution.quantiles([500]), None);
        distribution.add(1_000_000);
        for value in 1..=1000 {
            distribution.add(value);
        }
        assert_eq!(
            distribution.quantiles([500, 950, 999]),
            Some([501, 951, 1000])
        );
        for _ in 0..WINDOW_SAMPLES {
            distribution.add(7);
        }
        assert_eq!(distribution.quantiles([0, 500, 1000]), Some([7; 3]));
        assert_eq!((distribution.all.min, distribution.all.max), (1, 1_000_000));
        assert_eq!(distribution.all.count, 2025);
    }
}
