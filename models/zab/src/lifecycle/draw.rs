//! The selection of runs for a search with more deviations than it can combine in every way.
//!
//! Each major step of the fair schedule begins a few *drawn* runs. A drawn run takes its further
//! deviations soon after the previous one, so that they overlap with the recovery. The choices
//! depend only on the hash of the state, so a search with the same hash seed repeats them.

use super::deviation::Deviation;
use super::world::World;
use keepright_engine::search::intern::{fingerprint, mix};
use std::mem::discriminant;

/// The binary logarithm of the largest number of major steps between two deviations.
const MAX_DISTANCE_BITS: usize = 6;

/// A sequence of pseudorandom choices.
pub struct Dice(u64);

impl Dice {
    pub fn of(world: &World) -> Self {
        Self(fingerprint(world))
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 = mix(self.0, 1);
        (self.0 % bound as u64) as usize
    }

    /// Draws the number of major steps before the next deviation. Small numbers are more likely.
    pub fn distance(&mut self) -> usize {
        let bits = self.below(MAX_DISTANCE_BITS + 1);
        self.below(1 << bits)
    }

    /// Draws one of the deviations. Each kind is equally likely, however many instances it has.
    pub fn choose(&mut self, all: &[Deviation]) -> Option<Deviation> {
        let kinds = Vec::from_iter(all.chunk_by(|a, b| discriminant(a) == discriminant(b)));
        let kind = kinds.get(self.below(kinds.len().max(1)))?;
        Some(kind[self.below(kind.len())])
    }
}
