//! A parallel, level-by-level breadth-first search over a stateright `Model`.
//!
//! Stateright's own search stores a path with each queued state, and its threads visit states in a
//! nondeterministic order. This engine stores only the hashes of each state and its parent, and
//! reconstructs a path by replaying actions. All threads finish a level before the next one starts.
//! A counterexample is therefore a shortest one, and the state counts do not depend on the number
//! of threads.
//!
//! `engine/level.rs` processes one level, `engine/distributed.rs` does the same across several
//! processes, and `engine/path.rs` reconstructs paths. `engine/space.rs` connects them to a model.

mod balance;
mod checkpoint;
mod control;
mod distributed;
mod expand;
mod frontier;
mod level;
mod path;
mod reference;
mod space;
#[cfg(test)]
mod tests;

use super::collisions;
use super::panics::NO_PANIC;
use super::visited::Visited;
use super::workers::Failure;
pub use checkpoint::{CheckpointConfig, CheckpointInfo};
pub use control::{Discovery, End, Limits, Progress};
use distributed::DistributedSearch;
pub use expand::{Expand, Successor, fingerprint, touch};
use level::Search;
pub use path::{Path, PathStep};
pub use reference::search_by_stateright;
use space::{ModelSpace, Space};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// The result of a search.
#[derive(Debug)]
pub struct Outcome {
    /// The number of distinct states that were found.
    pub distinct: usize,
    /// The number of successors that were generated, including duplicates.
    pub generated: usize,
    /// The last level that was explored.
    pub depth: usize,
    /// The number of states that were found but not expanded.
    pub queue: usize,
    /// The wall-clock duration of the search.
    pub elapsed: Duration,
    /// The reason why the search ended.
    pub end: End,
    /// The first discovery of each property, sorted by depth.
    pub discoveries: Vec<Discovery>,
    /// The probability that a hash collision made the search skip a state.
    pub collision: f64,
    /// The error that ended the search or prevented it from reconstructing a path.
    pub failure: Option<Failure>,
    visited: Visited,
}

/// Explores the model until the search is complete, a limit is reached, or `progress.stop` is set.
pub fn search<M: Expand>(model: &M, limits: Limits, progress: &Progress) -> Outcome {
    search_and_visit(model, limits, progress, &|_, _| {})
}

/// Like [`search`], but calls `visit` with each visited state and its depth.
pub fn search_and_visit<M: Expand>(
    model: &M,
    limits: Limits,
    progress: &Progress,
    visit: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome {
    search_space(&mut ModelSpace::new(model, visit), limits, progress)
}

/// Like [`search_and_visit`], but a panic of the model is a discovery of [`NO_PANIC`] in the state
/// that was being checked or expanded. If the model has panicked before it had an initial state,
/// [`Outcome::path`] panics too.
pub fn search_catching_panics<M: Expand>(
    model: &M,
    limits: Limits,
    progress: &Progress,
    visit: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome {
    let mut space = ModelSpace::new(model, visit);
    space.catches_panics = true;
    search_space(&mut space, limits, progress)
}

fn search_space(space: &mut dyn Space, limits: Limits, progress: &Progress) -> Outcome {
    let outcome = search_once(space, limits, progress);
    if outcome.end == End::Violation && !outcome.visited.has_parents() {
        outcome.with_parents(space, limits, progress)
    } else {
        outcome
    }
}

fn search_once(space: &mut dyn Space, limits: Limits, progress: &Progress) -> Outcome {
    let mut search = Search::new(space, limits, progress);
    let mut level = search.first_level();
    let mut depth = 0;
    let enough = limits
        .workers
        .map_or(usize::MAX, |_| distributed::MIN_DISTRIBUTED_LEVEL);
    let mut end = search.explore_until(&mut level, &mut depth, enough);
    let mut failure = None;
    if let Some(workers) = limits.workers {
        let shared =
            DistributedSearch::new(&mut search, workers).explore(&mut level, &mut depth, end);
        end = Some(shared.unwrap_or_else(|cause| {
            failure = Some(cause);
            End::Failed
        }));
    }
    let end = end.unwrap_or(End::Complete);
    let elapsed = search.elapsed();
    let mut discoveries = search.discoveries;
    // A step that panics comes after the violations of the state in which it starts.
    discoveries.sort_by_key(|d| (d.depth, d.property == NO_PANIC, d.property));
    let distinct = progress.distinct.load(Relaxed);
    Outcome {
        distinct,
        generated: progress.generated.load(Relaxed),
        depth,
        queue: progress.queue.load(Relaxed),
        elapsed,
        end,
        discoveries,
        collision: collisions::probability(distinct, search.space.collisions()),
        failure,
        visited: search.visited,
    }
}

impl Outcome {
    /// Returns whether the model has panicked.
    pub fn has_panicked(&self) -> bool {
        self.discoveries.iter().any(|it| it.property == NO_PANIC)
    }

    /// Returns whether the path to a discovery can be reconstructed. After a violation it can,
    /// unless the second search, which records parents, was interrupted.
    pub fn has_path(&self, discovery: &Discovery) -> bool {
        self.visited.has_parents() && self.visited.contains(discovery.fingerprint)
    }

    /// Repeats the search and records all parents, so that paths can be reconstructed.
    fn with_parents(mut self, space: &mut dyn Space, limits: Limits, progress: &Progress) -> Self {
        space.restart();
        self.visited = Visited::default();
        let counted: Vec<u64> = space.counters().iter().map(|c| c.load(Relaxed)).collect();
        for number in [&progress.distinct, &progress.generated, &progress.queue] {
            number.store(0, Relaxed);
        }
        let limits = Limits {
            max_states: None,
            max_time: None,
            checkpoint: None,
            max_states_with_parents: usize::MAX,
            ..limits
        };
        let again = search_once(space, limits, progress);
        for (counter, count) in space.counters().into_iter().zip(counted) {
            counter.store(count, Relaxed);
        }
        self.elapsed += again.elapsed;
        match again.end {
            End::Violation => self.visited = again.visited,
            _ => {
                let lost =
                    "an invariant is violated, but the second search for its trace did not finish";
                self.failure = again.failure.or_else(|| Some(Failure(lost.to_owned())));
            }
        }
        self
    }
}

/// Runs `work` on this thread, and calls `report` four times per second on another thread.
pub fn with_reports<R>(work: impl FnOnce() -> R, mut report: impl FnMut() + Send) -> R {
    std::thread::scope(|scope| {
        // Dropping the sender stops the reports, even if `work` panics.
        let (_at_work, end) = channel::<()>();
        scope.spawn(move || {
            report();
            while end.recv_timeout(Duration::from_millis(250)) == Err(RecvTimeoutError::Timeout) {
                report();
            }
        });
        work()
    })
}
