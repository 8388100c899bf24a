//! Drives a model without faults, round by round, until the result of the run is known.
//!
//! A model defines a *round*: which messages arrive and which timers fire. The [`Driver`] repeats
//! it, and ends the run in one of the ways that [`End`] lists.
//!
//! If rounds are deterministic, each state has only one run. Once a state repeats, the run is
//! periodic, and its cycle decides every liveness property. The runs from different states also
//! merge within a few rounds, so a cache makes it affordable to start one from every state of a
//! search. To check all fair runs instead of one, use [`crate::search::fair`].
//!
//! Spec: `spec/verification/convergence.md`.

use crate::search::memo::{Key, Memo};

/// Runs rounds on a state of type `S`, until they give a result of type `R`.
pub struct Driver<'a, S, R> {
    max_rounds: usize,
    key: Option<KeyFn<'a, S>>,
    cache: Option<&'a Memo<R>>,
}

/// Returns the key of a state at the start of the round with this number.
///
/// States with equal keys must have equal runs. If a round depends on its number, the key must
/// therefore include that number. A state without a key is neither compared nor cached.
pub type KeyFn<'a, S> = &'a dyn Fn(&S, usize) -> Option<Key>;

/// The reason why a run has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End<R> {
    /// A round has returned this result, or the cache has it for the last state.
    Decided(R),
    /// The round with this number also started in the last state. The rounds from there on repeat
    /// forever.
    Cycle(usize),
    /// The run has reached the maximum number of rounds.
    Limit,
}

/// A run that has ended.
pub struct Run<'a, R> {
    /// The reason why the run has ended.
    pub end: End<R>,
    /// The key of the state at the start of each round.
    keys: Vec<Option<Key>>,
    cache: Option<&'a Memo<R>>,
}

impl<'a, S, R: Copy> Driver<'a, S, R> {
    /// Creates a driver whose runs have at most `max_rounds` rounds.
    pub fn new(max_rounds: usize) -> Self {
        Self {
            max_rounds,
            key: None,
            cache: None,
        }
    }

    /// Also ends a run when a key repeats.
    pub fn with_keys(mut self, key: KeyFn<'a, S>) -> Self {
        self.key = Some(key);
        self
    }

    /// Also ends a run when `cache` has a result for a key. [`Run::store`] adds results to it.
    pub fn with_cache(mut self, cache: &'a Memo<R>) -> Self {
        self.cache = Some(cache);
        self
    }

    /// Applies `round` to `state` until the run ends. `round` receives the number of the round,
    /// counted from 0, and returns a result to end the run.
    pub fn run(
        &self,
        state: &mut S,
        mut round: impl FnMut(&mut S, usize) -> Option<R>,
    ) -> Run<'a, R> {
        let cache = self.cache;
        let mut keys = Vec::new();
        let end = loop {
            let number = keys.len();
            let key = self.key.and_then(|key| key(state, number));
            if key.is_some()
                && let Some(first) = keys.iter().position(|earlier| *earlier == key)
            {
                break End::Cycle(first);
            }
            if number == self.max_rounds {
                break End::Limit;
            }
            if let Some(result) = key.and_then(|key| cache?.find(key)) {
                break End::Decided(result);
            }
            keys.push(key);
            if let Some(result) = round(state, number) {
                break End::Decided(result);
            }
        };
        Run { end, keys, cache }
    }
}

impl<R: Copy> Run<'_, R> {
    /// Returns the number of rounds that have run.
    pub fn rounds(&self) -> usize {
        self.keys.len()
    }

    /// Returns whether the run has ended because a round did not change the state.
    pub fn is_quiescent(&self) -> bool {
        matches!(self.end, End::Cycle(first) if first + 1 == self.rounds())
    }

    /// Caches a result for the state at the start of each round. `result` receives the numbers of
    /// the rounds in descending order, so that it can add up the distance to the end.
    pub fn store(self, mut result: impl FnMut(usize) -> R) {
        for (number, key) in self.keys.into_iter().enumerate().rev() {
            let result = result(number);
            if let Some((cache, key)) = self.cache.zip(key) {
                cache.insert(key, result);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(state: &u64, _: usize) -> Option<Key> {
        Some((*state, 0))
    }

    #[test]
    fn run_ends_with_a_result_a_cycle_or_the_limit() {
        let run = |key: KeyFn<'_, u64>, next: fn(u64) -> u64| {
            let run = Driver::new(4).with_keys(key).run(&mut 0, |state, number| {
                *state = next(*state);
                (*state == 10).then_some(number)
            });
            (run.end, run.rounds(), run.is_quiescent())
        };
        assert_eq!(run(&key, |n| n + 5), (End::Decided(1), 2, false));
        assert_eq!(run(&key, |n| n % 3 + 1), (End::Cycle(1), 4, false));
        assert_eq!(run(&key, |_| 1), (End::Cycle(1), 2, true));
        assert_eq!(run(&key, |n| n + 1), (End::Limit, 4, false));
        assert_eq!(run(&|_, _| None, |_| 1), (End::Limit, 4, false));
    }

    #[test]
    fn run_ends_where_it_joins_a_stored_run() {
        let cache = Memo::default();
        let driver = Driver::new(9).with_keys(&key).with_cache(&cache);
        let halve = |state: &mut u64, _| {
            *state /= 2;
            (*state == 0).then_some(0)
        };
        let mut distance = 0;
        driver.run(&mut 8, halve).store(|_| {
            distance += 1;
            distance
        });
        let run = driver.run(&mut 9, halve);
        assert_eq!((run.end, run.rounds()), (End::Decided(3), 1));
    }
}
