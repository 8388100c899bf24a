//! The interface through which the search computes the successors of a state.

use crate::search::visited::NO_PARENT;
use stateright::{Expectation, Model, Property};
use std::hash::Hash;
use std::sync::atomic::AtomicU64;

/// A state that one step produces.
pub struct Successor<S> {
    /// The [`fingerprint`] of the state.
    pub hash: u64,
    /// The index of the predecessor in the slice that was passed to [`Expand::successors`].
    pub parent: usize,
    /// The state after the step.
    pub state: S,
}

/// Prefetches values by reading them. Cache misses dominate a search, and the processor can serve
/// many independent reads in parallel.
#[inline]
pub fn touch(values: impl Iterator<Item = u64>) {
    std::hint::black_box(values.fold(0, |a, b| a ^ b));
}

/// A model that this engine can search.
pub trait Expand: Model<State: Hash + Send + Sync + 'static> + Sync {
    /// Caches that the model keeps during a search to compute successors faster.
    type Memory: Default + Sync;

    /// The largest number of states in a batch, which must be at least 32. The engine checks its
    /// limits between batches, so a model whose states are expensive to expand lowers it.
    const MAX_BATCH_SIZE: usize = usize::MAX;

    /// Returns the factor by which [`fingerprint`] collides more often than an ideal hash. Each
    /// level of hashing adds one. The default assumes that a state's hash is computed from the
    /// hashes of its parts, so two states can collide at either of two levels.
    fn collisions(&self) -> f64 {
        2.0
    }

    /// Grows the caches. The engine calls it before each batch, when no other thread uses them.
    fn grow_caches(_: &mut Self::Memory) {}

    /// Appends the successors of `states` to `found`. The default applies each enabled action.
    fn successors(
        &self,
        _: &Self::Memory,
        states: &[Self::State],
        found: &mut Vec<Successor<Self::State>>,
    ) {
        let mut actions = Vec::new();
        for (parent, state) in states.iter().enumerate() {
            self.actions(state, &mut actions);
            let steps = actions.drain(..);
            let next = steps.filter_map(|action| self.next_state(state, action));
            found.extend(next.map(|state| Successor {
                hash: fingerprint(&state),
                parent,
                state,
            }));
        }
    }

    /// Returns the step sequences that [`Self::successors`] merges into single transitions, or
    /// `None` if it takes single steps. Each sequence lists the state after each step and ends with
    /// the successor.
    fn step_sequences(&self, _: &Self::State) -> Option<Vec<Vec<Self::State>>> {
        None
    }

    /// Returns the model's own counters, which a distributed search sums over all processes.
    fn counters(&self) -> Vec<&AtomicU64> {
        Vec::new()
    }

    /// Serializes states for another process or a checkpoint. Returns `None` if that is
    /// unsupported.
    fn pack(&self, _: &[Self::State]) -> Option<Vec<u8>> {
        None
    }

    /// Deserializes the output of [`Self::pack`]. Returns `None` if the bytes are invalid.
    fn unpack(&self, _: &[u8]) -> Option<Vec<Self::State>> {
        None
    }

    /// Encodes states compactly for this process only, with the same count of numbers for each
    /// state. Returns `None` if the model cannot encode these states.
    fn numbers(&self, _: &[Self::State]) -> Option<Vec<u32>> {
        None
    }

    /// Decodes the output of [`Self::numbers`].
    fn numbered(&self, _: &[u32]) -> Vec<Self::State> {
        Vec::new()
    }

    /// Returns a bit mask for each state, with the properties in `open` that the state discovers. A
    /// state discovers an invariant that it violates and a witness property that it satisfies.
    fn discovered(
        &self,
        _: &Self::Memory,
        properties: &[Property<Self>],
        open: u64,
        states: &[Self::State],
    ) -> impl Iterator<Item = u64>
    where
        Self: Sized,
    {
        states.iter().map(move |state| {
            let numbered = properties.iter().enumerate();
            let asked = numbered.filter(|(number, _)| open & (1 << number) != 0);
            let news = asked.filter(|(_, property)| {
                let holds = (property.condition)(self, state);
                holds != (property.expectation == Expectation::Always)
            });
            news.fold(0, |discovered, (number, _)| discovered | 1 << number)
        })
    }
}

/// Returns the hash by which the search identifies a state.
#[inline]
pub fn fingerprint<S: Hash + ?Sized>(state: &S) -> u64 {
    crate::search::intern::fingerprint(state).max(NO_PARENT + 1)
}
