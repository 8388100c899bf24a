//! The limits of a search, its progress, and the ways in which it can end.

use super::checkpoint::CheckpointConfig;
use crate::search::watchdog::Activity;
use crate::search::workers::WorkerGroup;
use std::sync::atomic::{AtomicBool, AtomicUsize};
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
    /// such a call, so its caller must enforce this with a
    /// [`Watchdog`](crate::search::watchdog::Watchdog).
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
    /// [`Outcome::has_path`](super::Outcome::has_path).
    pub max_states_with_parents: usize,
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
    pub(super) fingerprint: u64,
}
