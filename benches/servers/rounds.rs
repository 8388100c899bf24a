//! Ensembles take turns under one load. What it must never do: compare turns of different rounds, since a machine is not equally fast all
//! the time.

use super::ensemble::Ensemble;
use std::error::Error;
use std::fmt;

/// What was measured: for each ensemble, a turn of each round.
pub struct Rounds<T>(Vec<Vec<T>>);

impl<T> Rounds<T> {
    /// Measures each ensemble so many times. Each round begins with another one.
    pub fn of(
        ensembles: &[Ensemble],
        count: u16,
        measure: impl Fn(&Ensemble) -> Result<T, Box<dyn Error>>,
    ) -> Result<Self, Box<dyn Error>> {
        let mut turns: Vec<Vec<T>> = ensembles.iter().map(|_| Vec::new()).collect();
        for round in 0..usize::from(count) {
            for turn in 0..ensembles.len() {
                let place = (round + turn) % ensembles.len();
                let named = |error| format!("{}: {error}", ensembles[place].name());
                turns[place].push(measure(&ensembles[place]).map_err(named)?);
            }
        }
        Ok(Self(turns))
    }

    /// The turns of one ensemble.
    pub fn turns(&self, place: usize) -> &[T] {
        &self.0[place]
    }

    /// A figure of one ensemble.
    pub fn spread(&self, place: usize, figure: fn(&T) -> f64) -> Spread {
        Spread::of(self.0[place].iter().map(figure))
    }

    /// The figure of the first ensemble, divided by that of this one.
    pub fn ratio(&self, place: usize, figure: fn(&T) -> f64) -> Spread {
        let pairs = self.0[0].iter().zip(&self.0[place]);
        Spread::of(pairs.map(|(first, own)| figure(first) / figure(own)))
    }
}

/// The median of some values, and from where to where they reach.
#[derive(Clone, Copy)]
pub struct Spread {
    pub median: f64,
    pub least: f64,
    pub greatest: f64,
}

impl Spread {
    fn of(values: impl Iterator<Item = f64>) -> Self {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let last = values.len() - 1;
        Self {
            median: values[last / 2].midpoint(values[last.div_ceil(2)]),
            least: values[0],
            greatest: values[last],
        }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = f.precision().unwrap_or(0);
        write!(
            f,
            "{:.digits$} ({:.digits$} to {:.digits$})",
            self.median, self.least, self.greatest
        )
    }
}
