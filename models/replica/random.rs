//! Pseudo-random numbers that are the same in every run and on every platform.

use types::ServerId;
use types::quorum::ServerSet;

/// The SplitMix64 generator.
#[derive(Clone, Copy)]
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) % end as u64) as usize
    }

    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// Returns one of `rare` once in `times` calls, and otherwise `usual`.
    pub fn mostly<T: Copy>(&mut self, usual: T, times: usize, rare: &[T]) -> T {
        if self.one_in(times) {
            self.pick(rare)
        } else {
            usual
        }
    }

    /// Returns a set that contains each of the servers 0 to 6 with the given probability.
    pub fn servers(&mut self, percent: usize) -> ServerSet {
        (0..7)
            .filter(|_| self.below(100) < percent)
            .map(ServerId)
            .collect()
    }
}
