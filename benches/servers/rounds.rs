//! Measures several ensembles in rotation under the same load.
//!
//! The speed of a machine varies over time, so ratios compare only measurements from the same
//! round.

use super::ensemble::Ensemble;
use std::error::Error;
use std::fmt;

/// The measurements of each ensemble, one per round.
pub struct Rounds<T>(Vec<Vec<T>>);

impl<T> Rounds<T> {
    /// Measures each ensemble `count` times. Each round starts with a different ensemble.
    ///
    /// A failure of the first ensemble, which is this build, is an error. A failed measurement of
    /// another one is reported and repeated once, so that one lost request does not end a long run.
    pub fn of(
        ensembles: &[Ensemble],
        count: u16,
        measure: impl Fn(&Ensemble) -> Result<T, Box<dyn Error>>,
    ) -> Result<Self, Box<dyn Error>> {
        let mut samples: Vec<Vec<T>> = ensembles.iter().map(|_| Vec::new()).collect();
        for round in 0..usize::from(count) {
            for turn in 0..ensembles.len() {
                let index = (round + turn) % ensembles.len();
                let ensemble = &ensembles[index];
                let attempt = || measure(ensemble).map_err(|e| format!("{}: {e}", ensemble.name()));
                samples[index].push(match attempt() {
                    Err(error) if index > 0 => {
                        eprintln!("{error}; repeating the measurement");
                        attempt()?
                    }
                    result => result?,
                });
            }
        }
        Ok(Self(samples))
    }

    /// Returns the measurements of one ensemble.
    pub fn samples(&self, index: usize) -> &[T] {
        &self.0[index]
    }

    /// Summarizes one metric of one ensemble over all rounds.
    pub fn summary(&self, index: usize, metric: fn(&T) -> f64) -> Summary {
        Summary::of(self.0[index].iter().map(metric))
    }

    /// Summarizes the first ensemble's metric divided by this ensemble's, round by round.
    pub fn ratio(&self, index: usize, metric: fn(&T) -> f64) -> Summary {
        let pairs = self.0[0].iter().zip(&self.0[index]);
        Summary::of(pairs.map(|(first, own)| metric(first) / metric(own)))
    }
}

/// The median, minimum and maximum of some values.
#[derive(Clone, Copy)]
pub struct Summary {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Summary {
    fn of(values: impl Iterator<Item = f64>) -> Self {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let last = values.len() - 1;
        Self {
            median: values[last / 2].midpoint(values[last.div_ceil(2)]),
            min: values[0],
            max: values[last],
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = f.precision().unwrap_or(0);
        write!(
            f,
            "{:.digits$} ({:.digits$} to {:.digits$})",
            self.median, self.min, self.max
        )
    }
}
