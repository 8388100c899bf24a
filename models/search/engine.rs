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
mod distributed;
mod frontier;
mod level;
mod path;
mod reference;
mod space;
#[cfg(test)]
mod tests;

use super::collisions;
use super::visited::{NO_PARENT, Visited};
use super::watchdog::Activity;
use super::workers::{Failure, WorkerGroup};
pub use checkpoint::{CheckpointConfig, CheckpointInfo};
use distributed::DistributedSearch;
use level::Search;
pub use path::{Path, PathStep};
pub use reference::search_by_stateright;
use space::{ModelSpace, Space};
use stateright::{Expectation, Model, Property};
use std::hash::Hash;
use std::path::Path as FilePath;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// The resources that a search may use, and the conditions under which it stops early.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of threads.
    pub threads: usize,
    /// Whether to stop at the end of the first level on which an invariant is violated.
    pub stop_at_first: bool,
    /// The number of distinct states after which the search stops.
    pub max_states: Option<usize>,
    /// The time after which the search stops.
    pub max_time: Option<Duration>,
    /// The CPU time after which a call into the model counts as endless. The engine cannot end
    /// such a call, so its caller must enforce this with a [`Watchdog`](crate::watchdog::Watchdog).
    pub max_call_time: Option<Duration>,
    /// The resident memory in bytes at which the search stops.
    pub max_memory: Option<u64>,
    /// The number of states that are expanded before their successors are recorded. The successors
    /// should fit in the cache, but the work must outweigh the cost of starting threads.
    pub batch_size: usize,
    /// The processes of a distributed search, or `None` for a local search.
    pub workers: Option<&'static dyn WorkerGroup>,
    /// The checkpoint settings. They require a worker group, which may contain only this process.
    pub checkpoint: Option<CheckpointConfig>,
    /// The number of states up to which the search records parents. Beyond it, the search drops
    /// them to halve its memory, and repeats the search if it finds a violation; see
    /// [`Outcome::has_path`].
    pub max_states_with_parents: usize,
    /// The directory to which a large frontier is spilled, which leaves memory for the visited set.
    pub spill: Option<&'static FilePath>,
}

impl Limits {
    /// Returns limits under which the search runs until the first violation or until it is
    /// complete.
    pub const fn none(threads: usize) -> Self {
        Self {
            threads,
            stop_at_first: true,
            max_states: None,
            max_time: None,
            max_call_time: None,
            max_memory: None,
            batch_size: 1 << 13,
            workers: None,
            checkpoint: None,
            max_states_with_parents: usize::MAX,
            spill: None,
        }
    }

    /// Like [`Self::none`], but with small batches, so that tests of small models use all threads.
    pub const fn none_in_tests(threads: usize) -> Self {
        Self {
            batch_size: 1 << 7,
            ..Self::none(threads)
        }
    }
}

/// Counters that other threads can read while the search runs.
#[derive(Debug, Default)]
pub struct Progress {
    /// The number of distinct states found so far.
    pub distinct: AtomicUsize,
    /// The number of successors generated so far, including duplicates.
    pub generated: AtomicUsize,
    /// The level that is being explored. The initial states are level 1.
    pub depth: AtomicUsize,
    /// The number of states that wait to be expanded.
    pub queue: AtomicUsize,
    /// The calls into the model, which show whether it still makes progress.
    pub activity: Activity,
    /// Set this flag to stop the search early.
    pub stop: AtomicBool,
}

/// The reason why a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Every reachable state was visited.
    Complete,
    /// An invariant was violated, and [`Limits::stop_at_first`] is set.
    Violation,
    /// The search was interrupted, or it reached its limit on states or time.
    Stopped,
    /// The search reached its memory limit.
    OutOfMemory,
    /// Another process disconnected, or a file could not be read or written.
    Failed,
}

/// A state that violates an invariant (a counterexample) or satisfies a witness property.
#[derive(Clone, Debug)]
pub struct Discovery {
    /// The name of the property.
    pub property: &'static str,
    /// The number of states on the path to this state, including the initial state.
    pub depth: usize,
    /// The number of distinct states that were known at the time of the discovery.
    pub states: usize,
    fingerprint: u64,
}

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
    crate::intern::fingerprint(state).max(NO_PARENT + 1)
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
    if let Some(workers) = limits.workers {
        let shared =
            DistributedSearch::new(&mut search, workers).explore(&mut level, &mut depth, end);
        end = Some(shared.unwrap_or_else(|failure| {
            search.failure = Some(failure);
            End::Failed
        }));
    }
    let end = end.unwrap_or(End::Complete);
    let mut discoveries = search.discoveries;
    discoveries.sort_by_key(|d| (d.depth, d.property));
    let distinct = progress.distinct.load(Relaxed);
    Outcome {
        distinct,
        generated: progress.generated.load(Relaxed),
        depth,
        queue: progress.queue.load(Relaxed),
        elapsed: search.started.elapsed(),
        end,
        discoveries,
        collision: collisions::probability(distinct, search.space.collisions()),
        failure: search.failure,
        visited: search.visited,
    }
}

impl Outcome {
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
