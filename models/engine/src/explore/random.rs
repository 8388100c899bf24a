//! Pseudo-random numbers for sampled checks. They are the same in every run and on every platform.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

/// A generator that is cheap to create, because a random walk creates several for each step.
pub struct Random(SplitMix64);

impl Random {
    /// Creates the generator for a seed.
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    /// Returns a number in `0..end`. `end` must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        (self.0.next_u64() % end as u64) as usize
    }

    /// Returns `true` with probability 1/`times`.
    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// Returns a random element of `all`, which must not be empty.
    pub fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    /// Returns one of `rare` once in `times` calls, and otherwise `usual`.
    pub fn mostly<T: Clone>(&mut self, usual: T, times: usize, rare: &[T]) -> T {
        if self.one_in(times) {
            self.pick(rare)
        } else {
            usual
        }
    }

    /// Changes one bit of `bytes`, which must not be empty.
    pub fn flip(&mut self, bytes: &mut [u8]) {
        bytes[self.below(bytes.len())] ^= 1 << self.below(8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change here changes every sample, and the recorded state counts of the random walks.
    #[test]
    fn seed_gives_the_numbers_of_splitmix64() {
        let mut random = Random::new(0);
        let numbers = [(); 3].map(|()| random.below(1 << 16));
        assert_eq!(numbers, [0xcdaf, 0x65f4, 0x454f]);
    }
}
