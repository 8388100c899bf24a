//! Many values in a few figures: how many there were, their sum, the extremes, and percentiles of the last ones.
//!
//! Spec: `spec/6-server.md`, "Metrics". What it must never do: grow with the number of values.

use std::collections::VecDeque;

/// How many of the last values percentiles are found in.
const RECENT: usize = 1024;

/// Values in five figures: mostly times in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    pub least: u64,
    pub most: u64,
    pub total: u64,
    pub count: u64,
}

impl Latency {
    pub fn add(&mut self, value: u64) {
        self.least = if self.count == 0 {
            value
        } else {
            self.least.min(value)
        };
        self.most = self.most.max(value);
        self.total = self.total.saturating_add(value);
        self.count += 1;
    }

    pub fn average(&self) -> f64 {
        if self.count == 0 {
            return 0.0;
        }
        self.total as f64 / self.count as f64
    }
}

/// The same with percentiles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spread {
    pub all: Latency,
    recent: VecDeque<u64>,
}

impl Spread {
    pub fn add(&mut self, value: u64) {
        self.all.add(value);
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(value);
    }

    /// The values below which these parts of the last ones lie, in thousandths; `None` if there are no values.
    pub fn quantiles<const N: usize>(&self, thousandths: [usize; N]) -> Option<[u64; N]> {
        let mut sorted: Vec<u64> = self.recent.iter().copied().collect();
        sorted.sort_unstable();
        let last = sorted.len().checked_sub(1)?;
        Some(thousandths.map(|part| {
            let rank = (part * sorted.len()).div_ceil(1000);
            sorted[rank.saturating_sub(1).min(last)]
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_the_last_values_and_the_rest_counts_all() {
        let mut spread = Spread::default();
        assert_eq!(spread.quantiles([500]), None);
        spread.add(1_000_000);
        for value in 1..=1000 {
            spread.add(value);
        }
        assert_eq!(spread.quantiles([500, 950, 999]), Some([501, 951, 1000]));
        for _ in 0..RECENT {
            spread.add(7);
        }
        assert_eq!(spread.quantiles([0, 500, 1000]), Some([7; 3]));
        assert_eq!((spread.all.least, spread.all.most), (1, 1_000_000));
        assert_eq!(spread.all.count, 2025);
    }
}
