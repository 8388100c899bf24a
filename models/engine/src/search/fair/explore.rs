//! Builds the complete state graph of a model. The safety search does not need edges, so it stores
//! none.

use super::{Graph, Step};
use crate::search::engine::{Limits, Progress};
use crate::search::intern::fingerprint;
use crate::search::memory;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::hash::Hash;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// A model whose state graph can be built for a liveness check.
pub trait Branching: Sync {
    /// The states of the model.
    type State: Eq + Hash + Send + Sync;

    /// Returns all steps of a state in a deterministic order, including steps back to the same
    /// state.
    fn steps(&self, state: &Self::State) -> Vec<Step<Self::State>>;
}

/// The reachable states and the edges between them.
pub struct Explored<S> {
    /// The states, indexed by their number in the graph.
    pub states: Vec<S>,
    /// The numbers of the initial states.
    pub first: Vec<u32>,
    /// The edges. A state that was not explored because of a limit has none.
    pub graph: Graph,
}

impl<S> Explored<S> {
    /// Returns whether all states have been explored.
    pub fn is_complete(&self) -> bool {
        self.graph.states() == self.states.len()
    }
}

/// The number of states that are expanded in parallel before their edges are recorded.
const BATCH_STATES: usize = 1 << 13;

/// Builds the graph of all states that are reachable from `first`, within the limits.
pub fn explore<B: Branching>(
    model: &B,
    first: impl IntoIterator<Item = B::State>,
    limits: Limits,
    progress: &Progress,
) -> Explored<B::State> {
    let started = Instant::now();
    let mut states = Vec::new();
    let mut table = HashTable::new();
    let mut number_of = |states: &mut Vec<B::State>, state: B::State| {
        let hash = fingerprint(&state);
        let is_it = |known: &(u64, u32)| known.0 == hash && states[known.1 as usize] == state;
        match table.entry(hash, is_it, |(hash, _)| *hash) {
            Entry::Occupied(known) => known.get().1,
            Entry::Vacant(free) => {
                let number = states.len() as u32;
                free.insert((hash, number));
                states.push(state);
                number
            }
        }
    };
    let mut first: Vec<u32> = first
        .into_iter()
        .map(|state| number_of(&mut states, state))
        .collect();
    first.sort_unstable();
    first.dedup();
    let mut graph = Graph::default();
    while graph.states() < states.len() {
        let is_over = progress.stop.load(Relaxed)
            || limits.max_states.is_some_and(|max| states.len() >= max)
            || limits.max_time.is_some_and(|max| started.elapsed() >= max)
            || limits
                .max_memory
                .is_some_and(|max| memory::used() >= Some(max));
        if is_over {
            break;
        }
        let batch = &states[graph.states()..states.len().min(graph.states() + BATCH_STATES)];
        let shares = batch.chunks(batch.len().div_ceil(limits.threads.max(1)));
        let expand = |share: &[B::State]| share.iter().map(|state| model.steps(state)).collect();
        let found: Vec<Vec<_>> = std::thread::scope(|scope| {
            let threads: Vec<_> = shares.map(|share| scope.spawn(|| expand(share))).collect();
            let results = threads.into_iter().map(|thread| thread.join());
            results
                .map(|found| found.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        });
        for steps in found.into_iter().flatten() {
            graph.add(steps.into_iter().map(|step| Step {
                to: number_of(&mut states, step.to),
                class: step.class,
            }));
        }
        progress.distinct.store(states.len(), Relaxed);
        progress.generated.store(graph.steps(), Relaxed);
        progress.queue.store(states.len() - graph.states(), Relaxed);
    }
    Explored {
        states,
        first,
        graph,
    }
}
