//! A slow search that stores full states, used to verify that hash collisions hide no states.
//!
//! Hashes only narrow down where to look for an equal state. Equality is decided by comparing the
//! states, and the model's hash-keyed caches are not trusted.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::checked::Checked;
use super::erased::{AnyModel, AnyState};
use crate::search::engine::{End, Limits, Outcome, fingerprint};
use crate::search::memory;
use hashbrown::HashTable;
use stateright::Model as _;

/// The result of a search that compares full states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExactCount {
    /// The number of distinct states.
    pub distinct: usize,
    /// The number of states that have the same hash as a different state that was found earlier.
    /// The normal search skips them.
    pub collisions: usize,
    /// Whether the search visited every state.
    pub complete: bool,
}

/// The number of states of a model, counted both by hash and by full state.
pub struct Comparison {
    /// The model and its bounds.
    pub heading: String,
    /// Whether the normal search ended with a violation or an error.
    pub has_failed: bool,
    /// The count of the normal search, or `None` if that search did not finish.
    pub by_hash: Option<usize>,
    /// The count by full state, or `None` if it was skipped.
    pub exact: Option<ExactCount>,
}

impl Comparison {
    /// Returns whether both searches finished with the same count.
    pub fn agree(&self) -> bool {
        self.exact
            .is_some_and(|exact| exact.complete && Some(exact.distinct) == self.by_hash)
    }

    /// Returns whether both searches finished with different counts.
    pub fn differ(&self) -> bool {
        self.exact.is_some_and(|exact| exact.complete) && !self.agree()
    }

    /// Describes the result in one line.
    pub fn line(&self) -> String {
        let heading = &self.heading;
        match (self.by_hash, self.exact) {
            _ if self.has_failed => format!("{heading}: not compared, because the search FAILED"),
            (None, _) => format!("{heading}: not compared, too large for these limits"),
            (Some(count), Some(exact)) if exact.complete => {
                let verdict = if self.agree() {
                    "equal".to_owned()
                } else {
                    format!("DIFFERENT: {} hash collisions", exact.collisions)
                };
                format!(
                    "{heading}: {count} by hash, {} by full state, {verdict}",
                    exact.distinct
                )
            }
            (Some(count), _) => format!("{heading}: {count} by hash; by full state: out of memory"),
        }
    }
}

/// Counts the states of a model by full state. `outcome` is the result of its search by hash.
pub(crate) fn compare(mut model: AnyModel, outcome: &Outcome, limits: Limits) -> Comparison {
    let heading = model.info().heading();
    let by_hash = (outcome.end == End::Complete).then_some(outcome.distinct);
    model.disable_caches();
    let exact = by_hash.map(|_| search(&model, limits));
    Comparison {
        heading,
        has_failed: matches!(outcome.end, End::Violation | End::Failed),
        by_hash,
        exact,
    }
}

/// Visits every state of a model, comparing full states.
fn search(model: &AnyModel, limits: Limits) -> ExactCount {
    let mut states = Vec::<AnyState>::new();
    let mut indices = HashTable::<(u64, u32)>::new();
    let mut collisions = 0;
    let mut add = |states: &mut Vec<AnyState>, state: AnyState| {
        let hash = fingerprint(&state);
        let same = |(known, index): &(u64, u32)| {
            *known == hash && model.is_same(&states[*index as usize], &state)
        };
        if indices.find(hash, same).is_none() {
            collisions += usize::from(indices.find(hash, |(known, _)| *known == hash).is_some());
            let index = u32::try_from(states.len()).expect("fewer than 2^32 states fit in memory");
            indices.insert_unique(hash, (hash, index), |(known, _)| *known);
            states.push(state);
        }
    };
    for state in model.init_states() {
        add(&mut states, state);
    }
    let mut next = 0;
    let mut complete = true;
    let out_of_memory = || {
        limits
            .max_memory
            .is_some_and(|max| memory::used().is_some_and(|used| used >= max))
    };
    while next < states.len() && complete {
        let state = states[next].clone();
        for successor in model.reduced_successors(&state) {
            add(&mut states, successor);
        }
        next += 1;
        complete = next % 4096 != 0 || !out_of_memory();
    }
    ExactCount {
        distinct: states.len(),
        collisions,
        complete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_counts_do_not_agree() {
        let comparison = Comparison {
            heading: "a model".to_owned(),
            has_failed: false,
            by_hash: Some(2),
            exact: Some(ExactCount {
                distinct: 3,
                collisions: 1,
                complete: true,
            }),
        };
        assert!(comparison.differ() && !comparison.agree());
    }
}
