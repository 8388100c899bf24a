//! Explores one level of a breadth-first search.
//!
//! The level is processed in batches, and each batch is divided into shares. A batch takes three
//! passes:
//!
//! 1. Expand each share, and group its unvisited successors by their partition of the visited set.
//! 2. Insert the successors into the visited set, one partition per thread.
//! 3. Add the successors that were new to the next level.
//!
//! In each pass, threads take work items until none are left. Successors and discoveries are always
//! recorded in the order of the shares, so paths do not depend on the number of threads.

use super::frontier::{Batch, Level};
use super::{Discovery, End, Expand, Limits, Progress, Successor, fingerprint, touch};
use crate::clock::Stopwatch;
use crate::memory;
use crate::visited::{NO_PARENT, Partition, Visited, owner};
use crate::workers::Failure;
use stateright::{Expectation, Property};
use std::hash::Hash;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The inputs and the current state of a search.
pub struct Search<'a, M: Expand> {
    pub model: &'a M,
    pub properties: Vec<Property<M>>,
    /// The model's caches.
    pub memory: M::Memory,
    pub limits: Limits,
    pub progress: &'a Progress,
    /// A callback for each visited state and its depth.
    pub look: &'a (dyn Fn(&M::State, usize) + Sync),
    pub started: Stopwatch,
    pub visited: Visited,
    /// A bit mask of the properties that have not been discovered yet.
    pub open: u64,
    pub discoveries: Vec<Discovery>,
    /// The error that ended the search, if any.
    pub failure: Option<Failure>,
}

/// Returns the number of states that a thread takes from a batch at a time.
pub const fn share(batch_size: usize) -> usize {
    batch_size / 32
}

/// Returns the number of frontier states in memory above which they are spilled to disk, if
/// spilling is enabled. With the default batch size, it is about one million.
pub const fn most_in_memory(batch_size: usize) -> usize {
    batch_size * 128
}

/// The number of partitions of the visited set that threads update in parallel.
const OWNERS: usize = 16;

/// The number of states whose table entries are prefetched together; see [`touch`].
pub const PREFETCH_STATES: usize = 16;

/// The results of expanding one share of a batch.
struct Found<S> {
    /// The index of each discovered property, with the hash of the first state that discovered it.
    discovered: Vec<(u32, u64)>,
    /// The successors that were unvisited before this batch. The flag is set for the first copy of
    /// each.
    states: Vec<(S, AtomicBool)>,
    /// The keys of the successors, grouped by partition of the visited set.
    by_owner: [Vec<Key>; OWNERS],
    /// The successors that turned out to be new.
    kept: Option<Batch<S>>,
}

impl<S> Default for Found<S> {
    fn default() -> Self {
        Self {
            discovered: Vec::new(),
            states: Vec::new(),
            by_owner: Default::default(),
            kept: None,
        }
    }
}

impl<S> Found<S> {
    /// Moves the new successors to `kept` and clears the other buffers.
    fn keep<M: Expand<State = S>>(&mut self, model: &M) {
        let is_new = |(_, is_new): &(S, AtomicBool)| is_new.load(Relaxed);
        let count = self.states.iter().filter(|found| is_new(found)).count();
        let mut kept = Vec::with_capacity(count);
        let new = self.states.drain(..).filter(is_new);
        kept.extend(new.map(|(state, _)| state));
        self.kept = Some(Batch::of(model, kept));
        self.by_owner.iter_mut().for_each(Vec::clear);
    }
}

/// A successor's entry for the visited set.
struct Key {
    hash: u64,
    parent: u64,
    /// The index of the successor in [`Found::states`].
    index: usize,
}

/// Calls `run` for each work item on up to `threads` threads, which take items until none are left.
pub fn run_parallel<W: Send>(
    threads: usize,
    work: impl Iterator<Item = W> + Send,
    run: impl Fn(W) + Sync,
) {
    let work = Mutex::new(work);
    let run_all = || {
        loop {
            let next = work.lock().expect("no thread panics with this lock").next();
            match next {
                Some(piece) => run(piece),
                None => return,
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(run_all);
        }
        run_all();
    });
}

impl<'a, M> Search<'a, M>
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    pub fn new(
        model: &'a M,
        limits: Limits,
        progress: &'a Progress,
        look: &'a (dyn Fn(&M::State, usize) + Sync),
    ) -> Self {
        let properties = model.properties();
        assert!(properties.len() <= 64, "a bit for each property");
        let all = (0..properties.len()).fold(0, |all, number| all | 1 << number);
        Self {
            model,
            properties,
            memory: M::Memory::default(),
            limits,
            progress,
            look,
            started: Stopwatch::started(),
            visited: Visited::default(),
            open: all,
            discoveries: Vec::new(),
            failure: None,
        }
    }

    /// Returns the initial states and marks them as visited.
    pub fn first_level(&mut self) -> Level<M::State> {
        let mut first = self.model.init_states();
        self.progress.generated.fetch_add(first.len(), Relaxed);
        for mut all in self.visited.split(1) {
            first.retain(|state| all.insert(fingerprint(state), NO_PARENT));
        }
        self.progress.distinct.fetch_add(first.len(), Relaxed);
        let mut level = Level::default();
        level.add(Batch::Whole(first), 0);
        level
    }

    /// Explores levels until one has at least `enough` states. Returns the reason if the search
    /// ended.
    pub fn explore_until(
        &mut self,
        level: &mut Level<M::State>,
        depth: &mut usize,
        enough: usize,
    ) -> Option<End> {
        loop {
            match level.len() {
                0 => return Some(End::Complete),
                states if states >= enough => return None,
                states => self.progress.queue.store(states, Relaxed),
            }
            *depth += 1;
            self.progress.depth.store(*depth, Relaxed);
            let stopped = self.explore(level, *depth);
            self.drop_parents_if_large();
            if self.is_violated() && self.limits.stop_at_first {
                return Some(End::Violation);
            }
            if stopped.is_some() {
                return stopped;
            }
        }
    }

    /// Expands `level` and replaces it with the next level. Returns the reason if the search must
    /// stop.
    pub fn explore(&mut self, level: &mut Level<M::State>, depth: usize) -> Option<End> {
        let share = share(self.limits.batch_size);
        let mut waiting = std::mem::take(level);
        let mut all_found: Vec<Found<M::State>> = Vec::new();
        loop {
            M::grow_caches(&mut self.memory);
            let batch = match waiting.next_batch(self.model, self.limits.batch_size) {
                Ok(batch) => batch,
                Err(failure) => return self.fail(failure),
            };
            if batch.is_empty() {
                return None;
            }
            let shares: Vec<_> = batch.iter().flat_map(|part| part.pieces(share)).collect();
            all_found.resize_with(shares.len().max(all_found.len()), Found::default);
            let found = &mut all_found[..shares.len()];
            let threads = self.limits.threads.min(shares.len());

            let search = &*self;
            let work = shares.into_iter().zip(&mut *found);
            run_parallel(threads, work, |(piece, found)| {
                piece.open(search.model, |states| search.expand(states, depth, found));
            });
            for found in &mut *found {
                self.record_discoveries(&mut found.discovered, depth);
            }
            let progress = self.progress;
            let work = self.visited.split(OWNERS).enumerate();
            run_parallel(threads, work, |(owner, mut part)| {
                insert_successors(&mut part, owner, found, progress);
            });
            let model = self.model;
            run_parallel(threads, found.iter_mut(), |found| found.keep(model));

            for kept in found.iter_mut().filter_map(|found| found.kept.take()) {
                level.add(kept, share);
            }
            if let Some(directory) = self.limits.spill
                && let Err(failure) = level.spill_if_large(
                    self.model,
                    directory,
                    most_in_memory(self.limits.batch_size),
                )
            {
                return self.fail(failure);
            }
            let expanded = batch.iter().map(Batch::len).sum();
            self.progress.queue.fetch_sub(expanded, Relaxed);
            let stopped = self.must_stop();
            if stopped.is_some() {
                return stopped;
            }
        }
    }

    /// Drops the parent pointers if the search has become large. Call it between two levels.
    pub fn drop_parents_if_large(&mut self) {
        if self.progress.distinct.load(Relaxed) > self.limits.max_states_with_parents {
            self.visited.forget_parents();
        }
    }

    fn fail(&mut self, failure: Failure) -> Option<End> {
        self.failure = Some(failure);
        Some(End::Failed)
    }

    /// The first pass: computes the successors of some states.
    fn expand(&self, states: &[M::State], depth: usize, all: &mut Found<M::State>) {
        let mut open = self.open;
        let mut found = Vec::new();
        let mut generated = 0;
        for states in states.chunks(PREFETCH_STATES) {
            for state in states {
                (self.look)(state, depth);
            }
            self.check(states, &mut open, &mut all.discovered);
            self.model.successors(&self.memory, states, &mut found);
            touch(found.iter().map(|next| self.visited.touch(next.hash)));
            generated += found.len();
            for Successor {
                hash,
                parent,
                state,
            } in found.drain(..)
            {
                if !self.visited.contains(hash) {
                    let key = Key {
                        hash,
                        parent: fingerprint(&states[parent]),
                        index: all.states.len(),
                    };
                    all.states.push((state, AtomicBool::new(false)));
                    all.by_owner[owner(hash, OWNERS)].push(key);
                }
            }
        }
        self.progress.generated.fetch_add(generated, Relaxed);
    }

    /// Records the `open` properties that the states discover, and clears their bits. The model
    /// always receives the mask from the start of the batch, so its caches do not depend on thread
    /// timing.
    fn check(&self, states: &[M::State], open: &mut u64, found: &mut Vec<(u32, u64)>) {
        if *open == 0 {
            return;
        }
        let all = self
            .model
            .discovered(&self.memory, &self.properties, self.open, states);
        for (state, discovered) in states.iter().zip(all) {
            let mut news = discovered & *open;
            *open &= !news;
            while news != 0 {
                found.push((news.trailing_zeros(), fingerprint(state)));
                news &= news - 1;
            }
        }
    }

    /// Records the discoveries of one share, except those that an earlier share has recorded.
    fn record_discoveries(&mut self, found: &mut Vec<(u32, u64)>, depth: usize) {
        for (number, fingerprint) in found.drain(..) {
            if self.open & (1 << number) != 0 {
                self.open &= !(1 << number);
                self.discoveries.push(Discovery {
                    property: self.properties[number as usize].name,
                    depth,
                    states: self.progress.distinct.load(Relaxed),
                    fingerprint,
                });
            }
        }
    }

    /// Returns whether the search has found a violation of an invariant.
    pub fn is_violated(&self) -> bool {
        let violated = |(number, property): (usize, &Property<M>)| {
            property.expectation == Expectation::Always && self.open & (1 << number) == 0
        };
        self.properties.iter().enumerate().any(violated)
    }

    /// Returns the reason if the search was interrupted or has reached a limit.
    pub fn must_stop(&self) -> Option<End> {
        let Limits {
            max_states,
            max_time,
            max_memory,
            ..
        } = self.limits;
        let over = self.progress.stop.load(Relaxed)
            || max_states.is_some_and(|max| self.progress.distinct.load(Relaxed) >= max)
            || max_time.is_some_and(|max| self.started.elapsed() >= max);
        let full = || max_memory.is_some_and(|max| memory::used().is_some_and(|used| used >= max));
        if over {
            return Some(End::Stopped);
        }
        full().then_some(End::OutOfMemory)
    }
}

/// The second pass: inserts the successors of one partition and marks those that are new.
fn insert_successors<S>(
    part: &mut Partition<'_>,
    owner: usize,
    found: &[Found<S>],
    progress: &Progress,
) {
    let mut distinct = 0;
    for found in found {
        for keys in found.by_owner[owner].chunks(PREFETCH_STATES) {
            touch(keys.iter().map(|key| part.touch(key.hash)));
            for Key {
                hash,
                parent,
                index,
            } in keys
            {
                if part.insert(*hash, *parent) {
                    found.states[*index].1.store(true, Relaxed);
                    distinct += 1;
                }
            }
        }
    }
    progress.distinct.fetch_add(distinct, Relaxed);
    progress.queue.fetch_add(distinct, Relaxed);
}
