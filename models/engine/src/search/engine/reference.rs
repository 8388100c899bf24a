//! Runs a search with stateright's own checker, as a reference for this engine's results.

use super::{Discovery, End, Expand, Limits, Outcome, fingerprint};
use crate::search::collisions;
use crate::search::visited::{NO_PARENT, Visited};
use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Instant;

/// Explores the model with stateright's breadth-first search, and passes the outcome to `then`. The
/// memory limit is ignored.
pub fn search_by_stateright<M, R>(
    model: M,
    limits: Limits,
    then: impl FnOnce(&M, Outcome) -> R,
) -> R
where
    M: Expand + Send + Sync + 'static,
    M: Model<
            State: Hash + Clone + Debug + PartialEq + Send + Sync,
            Action: Clone + Debug + PartialEq + Send + Sync,
        >,
{
    let started = Instant::now();
    let mut checker = model.checker().threads(limits.threads);
    checker = checker.finish_when(if limits.stop_at_first {
        HasDiscoveries::AnyFailures
    } else {
        HasDiscoveries::All
    });
    if let Some(max) = limits.max_states {
        checker = checker.target_state_count(max);
    }
    if let Some(max) = limits.max_time {
        checker = checker.timeout(max);
    }
    let done = checker.spawn_bfs().join();
    let elapsed = started.elapsed();
    let distinct = done.unique_state_count();
    let generated = done.state_count();
    let mut visited = Visited::default();
    let mut is_violated = false;
    let discoveries = done.discoveries().into_iter().map(|(property, path)| {
        let found = done.discovery_classification(property);
        is_violated |= matches!(found, DiscoveryClassification::Counterexample);
        let hashes: Vec<u64> = path.into_states().iter().map(fingerprint).collect();
        let before = std::iter::once(NO_PARENT).chain(hashes.iter().copied());
        for mut all in visited.split(1) {
            for (hash, parent) in hashes.iter().zip(before.clone()) {
                all.insert(*hash, parent);
            }
        }
        Discovery {
            property,
            depth: hashes.len(),
            states: distinct,
            fingerprint: hashes.last().copied().unwrap_or(NO_PARENT),
        }
    });
    let mut discoveries: Vec<_> = discoveries.collect();
    discoveries.sort_by_key(|found| (found.depth, found.property));
    let is_cut_short = limits.max_states.is_some_and(|max| generated >= max)
        || limits.max_time.is_some_and(|max| elapsed >= max);
    let end = match (is_violated, is_cut_short) {
        (true, _) => End::Violation,
        (false, true) => End::Stopped,
        (false, false) => End::Complete,
    };
    let outcome = Outcome {
        distinct,
        generated,
        depth: done.max_depth(),
        queue: 0,
        elapsed,
        end,
        discoveries,
        collision: collisions::probability(distinct, done.model().collisions()),
        failure: None,
        visited,
    };
    then(done.model(), outcome)
}
