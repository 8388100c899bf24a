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

use super::control::{Discovery, End, Limits, Progress};
use super::expand::touch;
use super::frontier::{Batch, Level, Piece};
use super::space::{Expansion, PARTITIONS, PREFETCH_STATES, Space, Task};
use crate::search::memory;
use crate::search::visited::{NO_PARENT, Partition, Visited};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The inputs and the current state of a search.
pub struct Search<'a> {
    pub space: &'a mut dyn Space,
    /// The name of each property, and whether it is an invariant.
    pub properties: Vec<(&'static str, bool)>,
    pub limits: Limits,
    pub progress: &'a Progress,
    /// The start of the search. It is `None` in WebAssembly, which has no clock.
    started: Option<Instant>,
    pub visited: Visited,
    /// A bit mask of the properties that have not been discovered yet.
    pub open: u64,
    pub discoveries: Vec<Discovery>,
}

/// Returns the number of states that a thread takes from a batch at a time.
pub const fn share(batch_size: usize) -> usize {
    batch_size / 32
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

impl<'a> Search<'a> {
    pub fn new(space: &'a mut dyn Space, limits: Limits, progress: &'a Progress) -> Self {
        let properties = space.properties();
        assert!(properties.len() <= 64, "a bit for each property");
        let limits = Limits {
            batch_size: limits.batch_size.min(space.max_batch_size()),
            ..limits
        };

        Self {
            space,
            open: all_properties(properties.len()),
            properties,
            limits,
            progress,
            started: cfg!(not(target_family = "wasm")).then(Instant::now),
            visited: Visited::default(),
            discoveries: Vec::new(),
        }
    }

    /// Returns the duration of the search so far.
    pub fn elapsed(&self) -> Duration {
        self.started.map_or(Duration::ZERO, |start| start.elapsed())
    }

    /// Returns the initial states and marks them as visited.
    pub fn first_level(&mut self) -> Level {
        let activity = &self.progress.activity;
        let Some(mut states) = activity.call(|| self.space.initial_states()) else {
            // The start of the model has panicked. Any hash can stand for the missing state.
            let hash = NO_PARENT + 1;
            self.discover(self.properties.len() - 1, hash, 1, 0);
            let mut visited = self.visited.split(1).next().expect("one partition");
            visited.insert(hash, NO_PARENT);
            return Level::default();
        };
        let hashes = self.space.hashes(Piece::Whole(&*states, 0..states.len()));
        self.progress.generated.fetch_add(hashes.len(), Relaxed);
        let mut visited = self.visited.split(1).next().expect("one partition");
        let is_new = |hash| AtomicBool::new(visited.insert(hash, NO_PARENT));
        let first = states.take_marked(&hashes.into_iter().map(is_new).collect::<Vec<_>>());
        self.progress.distinct.fetch_add(first.len(), Relaxed);
        let mut level = Level::default();
        level.add(Batch::Whole(first), 0);
        level
    }

    /// Explores levels until one has at least `enough` states. Returns the reason if the search
    /// ended.
    pub fn explore_until(
        &mut self,
        level: &mut Level,
        depth: &mut usize,
        enough: usize,
    ) -> Option<End> {
        loop {
            match level.len() {
                0 if self.must_report() => return Some(End::Violation),
                0 => return Some(End::Complete),
                states if states >= enough => return None,
                states => self.progress.queue.store(states, Relaxed),
            }
            *depth += 1;
            self.progress.depth.store(*depth, Relaxed);
            let stopped = self.explore(level, *depth);
            self.drop_parents_if_large();
            if self.must_report() {
                return Some(End::Violation);
            }
            if stopped.is_some() {
                return stopped;
            }
        }
    }

    /// Expands `level` and replaces it with the next level. Returns the reason if the search must
    /// stop.
    fn explore(&mut self, level: &mut Level, depth: usize) -> Option<End> {
        let mut waiting = std::mem::take(level);
        let mut buffers = Vec::new();
        loop {
            let batch = self.next_batch(&mut waiting);
            if batch.is_empty() {
                return None;
            }
            let mut expansions = self.expand(&batch, depth, None, &mut buffers);
            let progress = self.progress;
            let threads = self.limits.threads.min(expansions.len());
            for expansion in &expansions {
                progress.generated.fetch_add(expansion.generated, Relaxed);
                for (property, hash) in &expansion.discovered {
                    self.discover(*property, *hash, depth, progress.distinct.load(Relaxed));
                }
            }

            let work = self.visited.split(PARTITIONS).enumerate();
            run_parallel(threads, work, |(owner, mut part)| {
                insert_successors(&mut part, owner, &expansions, progress);
            });

            self.keep_new(&mut expansions, level);
            buffers.append(&mut expansions);
            let expanded = batch.iter().map(Batch::len).sum();
            progress.queue.fetch_sub(expanded, Relaxed);
            if let Some(end) = self.must_stop() {
                return Some(end);
            }
        }
    }

    /// Removes the next batch from `waiting`, and lets the model grow its caches.
    pub fn next_batch(&mut self, waiting: &mut Level) -> Vec<Batch> {
        self.space.grow_caches();
        waiting.next_batch(self.limits.batch_size)
    }

    /// The first pass: expands each share of a batch. It takes empty buffers from `buffers`. See
    /// [`Task::process`] for `process`.
    pub fn expand(
        &self,
        batch: &[Batch],
        depth: usize,
        process: Option<(usize, usize)>,
        buffers: &mut Vec<Expansion>,
    ) -> Vec<Expansion> {
        let task = Task {
            depth,
            open: self.open,
            visited: &self.visited,
            process,
        };
        let share = share(self.limits.batch_size);
        let shares: Vec<_> = batch.iter().flat_map(|part| part.pieces(share)).collect();
        let mut expansions = buffers.split_off(buffers.len().saturating_sub(shares.len()));
        expansions.resize_with(shares.len(), Expansion::default);
        let threads = self.limits.threads.min(shares.len());
        let work = shares.into_iter().zip(&mut expansions);
        run_parallel(threads, work, |(piece, expansion)| {
            expansion.keys.resize_with(task.groups(), Vec::new);
            let activity = &self.progress.activity;
            activity.call(|| self.space.expand(piece, task, expansion));
        });
        expansions
    }

    /// The third pass: adds the successors that are marked as new to the `next` level.
    pub fn keep_new(&self, expansions: &mut [Expansion], next: &mut Level) {
        let Limits {
            threads,
            batch_size,
            ..
        } = self.limits;
        let mut kept: Vec<Option<Batch>> = expansions.iter().map(|_| None).collect();
        let threads = threads.min(kept.len());
        let work = expansions.iter_mut().zip(&mut kept);
        run_parallel(threads, work, |(expansion, kept)| {
            *kept = expansion.take_new(self.space)
        });
        for batch in kept.into_iter().flatten() {
            next.add(batch, share(batch_size));
        }
    }

    /// Drops the parent pointers if the search has become large. Call it between two levels.
    pub fn drop_parents_if_large(&mut self) {
        if self.progress.distinct.load(Relaxed) > self.limits.max_states_with_parents {
            self.visited.forget_parents();
        }
    }

    /// Records that the state with this hash discovers a property, unless another state already
    /// has. `states` is the number of distinct states that are known.
    pub fn discover(&mut self, property: usize, fingerprint: u64, depth: usize, states: usize) {
        if let Some((name, _)) = self.properties.get(property)
            && self.open & (1 << property) != 0
        {
            self.open &= !(1 << property);
            self.discoveries.push(Discovery {
                property: name,
                depth,
                states,
                fingerprint,
            });
        }
    }

    /// Forgets all discoveries, so that every property is checked again.
    pub fn forget_discoveries(&mut self) {
        self.discoveries.clear();
        self.open = all_properties(self.properties.len());
    }

    /// Returns whether the search has found a violation of an invariant.
    fn is_violated(&self) -> bool {
        let mut properties = self.properties.iter().enumerate();
        properties
            .any(|(number, (_, is_invariant))| *is_invariant && self.open & (1 << number) == 0)
    }

    /// Returns whether a violation ends the search. A panic always does, because the successors of
    /// some states are missing.
    pub fn must_report(&self) -> bool {
        let has_panicked = self.open & (1 << (self.properties.len() - 1)) == 0;
        has_panicked || self.is_violated() && self.limits.stop_at_first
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
            || max_time.is_some_and(|max| self.elapsed() >= max);
        let full = || max_memory.is_some_and(|max| memory::used().is_some_and(|used| used >= max));
        if over {
            return Some(End::Stopped);
        }
        full().then_some(End::OutOfMemory)
    }
}

/// The second pass: inserts the successors of one partition and marks those that are new.
fn insert_successors(
    part: &mut Partition<'_>,
    owner: usize,
    expansions: &[Expansion],
    progress: &Progress,
) {
    let mut distinct = 0;
    for expansion in expansions {
        for keys in expansion.keys[owner].chunks(PREFETCH_STATES) {
            touch(keys.iter().map(|key| part.touch(key.hash)));
            for key in keys {
                if part.insert(key.hash, key.parent) {
                    expansion.is_new[key.index].store(true, Relaxed);
                    distinct += 1;
                }
            }
        }
    }
    progress.distinct.fetch_add(distinct, Relaxed);
    progress.queue.fetch_add(distinct, Relaxed);
}

/// Returns the bit mask of `count` properties.
fn all_properties(count: usize) -> u64 {
    (0..count).fold(0, |all, number| all | 1 << number)
}
