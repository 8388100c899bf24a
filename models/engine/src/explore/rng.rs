//! Seeded random numbers for simulations.
//!
//! A seed gives the same numbers on every machine, because the generator is ChaCha8 and the
//! distributions use only integer arithmetic.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// A seeded random number generator.
pub struct Rng(ChaCha8Rng);

impl Rng {
    /// Creates the generator for a seed.
    pub fn of(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Returns a number in `0..end`. `end` must not be 0.
    pub fn below(&mut self, end: u64) -> u64 {
        let scaled = u128::from(self.0.next_u64()) * u128::from(end);
        (scaled >> 64) as u64
    }

    /// Returns `true` with probability 1/`times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns a number in `1..=most`. Smaller numbers are more likely.
    pub fn few(&mut self, most: u8) -> u8 {
        let end = 1 + self.below(u64::from(most));
        1 + self.below(end) as u8
    }

    /// Returns a random element of `all`, which must not be empty.
    pub fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len() as u64) as usize]
    }

    /// Returns an index with probability proportional to its weight, or `None` if all weights
    /// are 0.
    pub fn weighted(&mut self, weights: &[u64]) -> Option<usize> {
        let total: u64 = weights.iter().sum();
        if total == 0 {
            return None;
        }
        let mut left = self.below(total);
        weights.iter().position(|weight| {
            let here = left < *weight;
            left = left.saturating_sub(*weight);
            here
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change here invalidates all recorded seeds.
    #[test]
    fn seed_gives_the_recorded_numbers() {
        let mut rng = Rng::of(1);
        let numbers: Vec<_> = (0..6).map(|_| rng.below(1000)).collect();
        assert_eq!(numbers, [402, 80, 596, 219, 283, 710]);
    }

    #[test]
    fn weighted_choice_follows_the_weights() {
        let mut rng = Rng::of(1);
        let mut drawn = [0u32; 4];
        for _ in 0..4000 {
            let index = rng.weighted(&[0, 1, 3, 0]).expect("there are weights");
            drawn[index] += 1;
        }
        assert_eq!((drawn[0], drawn[3]), (0, 0));
        assert!((900..1100).contains(&drawn[1]), "{drawn:?}");
        assert_eq!(rng.weighted(&[0, 0]), None);
        assert_eq!(rng.weighted(&[]), None);
    }
}
