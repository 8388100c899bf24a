//! A breadth-first search over a stateright `Model`, level by level.
//!
//! Stateright's own search keeps a path with each state that waits, and its threads race for the
//! order of the search. This one keeps a state's hash and its parent's, so a path is found again by
//! walking; and all threads finish a level before the next begins, so a counterexample is a shortest
//! one and the counts are the same whatever the number of threads.
//!
//! How a level is worked off is in `models/search/engine/level.rs`; how several processes do that in `models/search/engine/together.rs`; how a path
//! is found again in `models/search/engine/path.rs`.

mod balance;
mod kept;
mod level;
mod path;
mod reference;
#[cfg(test)]
mod tests;
mod together;
mod waiting;

use super::collisions;
use super::team::{Failure, Team};
use super::visited::{NO_PARENT, Visited};
pub use kept::{Keep, Trail};
use level::Search;
pub use path::{Path, PathStep};
pub use reference::search_by_stateright;
use stateright::{Expectation, Model, Property};
use std::hash::Hash;
use std::path::Path as FilePath;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use together::Shared;

/// When to stop before everything is explored.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub threads: usize,
    /// Stop at the end of the level on which every property with this expectation was discovered.
    pub stop_at_first: bool,
    pub max_states: Option<usize>,
    pub max_time: Option<Duration>,
    /// In bytes.
    pub max_memory: Option<u64>,
    /// How many states of a level are expanded before the successors are noted: few enough for these to stay in
    /// the cache, enough for the threads to be worth their start.
    pub slab: usize,
    /// The processes with which this one searches.
    pub team: Option<&'static dyn Team>,
    /// Where it is kept, if it is: only with a team, which may consist of this process alone.
    pub keep: Option<Keep>,
    /// Up to so many states the search notes which one came before each. Beyond, it forgets that, which takes half of the memory, and
    /// searches a second time if an invariant is violated: see [`Outcome::knows_way`].
    pub ways_within: usize,
    /// Where states that wait are put if they are many: so the memory is there for those that were visited.
    pub spill: Option<&'static FilePath>,
}

impl Limits {
    /// No limits: the search ends with the first violation, or when everything is explored.
    pub const fn none(threads: usize) -> Self {
        Self {
            threads,
            stop_at_first: true,
            max_states: None,
            max_time: None,
            max_memory: None,
            slab: 1 << 13,
            team: None,
            keep: None,
            ways_within: usize::MAX,
            spill: None,
        }
    }

    /// The same for tests of small models: with larger slabs no second thread would ever work.
    pub const fn none_in_tests(threads: usize) -> Self {
        Self {
            slab: 1 << 7,
            ..Self::none(threads)
        }
    }
}

/// What can be read while the search goes on.
#[derive(Debug, Default)]
pub struct Progress {
    pub distinct: AtomicUsize,
    pub generated: AtomicUsize,
    pub depth: AtomicUsize,
    pub queue: AtomicUsize,
    /// Set this to end the search early.
    pub stop: AtomicBool,
}

/// Why a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Every reachable state was visited.
    Complete,
    /// A property was violated and the search was asked to stop there.
    Violation,
    /// Interrupted, or a limit was reached.
    Stopped,
    /// The memory that may be used is nearly used up.
    OutOfMemory,
    /// Something that it needs has failed: another process has gone, or a file cannot be written.
    Failed,
}

/// A state in which a property was discovered: a counterexample, or a witness.
#[derive(Clone, Debug)]
pub struct Discovery {
    pub property: &'static str,
    pub depth: usize,
    /// Distinct states when it was found: the states of all earlier levels and of this one so far.
    pub states: usize,
    fingerprint: u64,
}

/// The result of a search.
#[derive(Debug)]
pub struct Outcome {
    pub distinct: usize,
    pub generated: usize,
    pub depth: usize,
    pub queue: usize,
    pub elapsed: Duration,
    pub end: End,
    pub discoveries: Vec<Discovery>,
    /// The chance that a state was taken for another one, and not explored.
    pub collision: f64,
    /// What has failed, if something has.
    pub failure: Option<Failure>,
    visited: Visited,
}

/// A state that a step leads to.
pub struct Successor<S> {
    /// As [`fingerprint`] would find it.
    pub hash: u64,
    /// The place of the state before the step, among those that were asked for.
    pub parent: usize,
    pub state: S,
}

/// Looks at what will be needed soon. Waiting for the memory is what takes a search most of its time, and it
/// can fetch many things side by side.
pub fn touch(values: impl Iterator<Item = u64>) {
    std::hint::black_box(values.fold(0, |a, b| a ^ b));
}

/// A model that this engine can search.
pub trait Expand: Model<State: Hash> {
    /// What a search remembers from one state to the next, to be faster.
    type Memory: Default + Sync;

    /// How much likelier two different states have the same [`fingerprint`] than two numbers the same ideal hash. Each hash
    /// on the way counts one: here that of the part in which they differ, and that of the whole.
    fn collisions(&self) -> f64 {
        2.0
    }

    /// Called now and then, the first time before the search begins: makes room for more.
    fn make_room(_: &mut Self::Memory) {}

    /// Adds the successors of some states: step by step, unless the model has a faster way.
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

    /// If [`Self::successors`] takes several steps in one: each such stride from a state, as the states after its steps. The last one is the
    /// successor. `None` if it takes single steps.
    fn strides(&self, _: &Self::State) -> Option<Vec<Vec<Self::State>>> {
        None
    }

    /// What the model counts by itself during a search: to be added up if several processes search.
    fn counters(&self) -> Vec<&AtomicU64> {
        Vec::new()
    }

    /// Some states as bytes, from which [`Self::unpack`] makes them again in any process. `None` if this model has no such form.
    fn pack(&self, _: &[Self::State]) -> Option<Vec<u8>> {
        None
    }

    /// What [`Self::pack`] has made of some states; `None` if the bytes are nothing of that kind.
    fn unpack(&self, _: &[u8]) -> Option<Vec<Self::State>> {
        None
    }

    /// The same for this process alone, in less room: for each state as many numbers. `None` if this model has no such form, or not for
    /// these.
    fn numbers(&self, _: &[Self::State]) -> Option<Vec<u32>> {
        None
    }

    /// The states that [`Self::numbers`] has made numbers of.
    fn numbered(&self, _: &[u32]) -> Vec<Self::State> {
        Vec::new()
    }

    /// Which of the `open` properties (a bit for each) are discovered in each of some states: invariants that
    /// do not hold, witnesses that do.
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

/// The hash by which the search tells states apart.
pub fn fingerprint<S: Hash + ?Sized>(state: &S) -> u64 {
    crate::intern::fingerprint(state).max(NO_PARENT + 1)
}

/// Explores the model; ends when everything is visited, at a limit, or when `progress.stop` is set.
pub fn search<M>(model: &M, limits: Limits, progress: &Progress) -> Outcome
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    search_and_look(model, limits, progress, &|_, _| {})
}

/// The same, and calls `look` with each state that it visits and the depth of the state.
pub fn search_and_look<M>(
    model: &M,
    limits: Limits,
    progress: &Progress,
    look: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    let outcome = search_once(model, limits, progress, look);
    let is_forgotten = outcome.end == End::Violation && !outcome.visited.has_parents();
    match is_forgotten {
        true => outcome.with_ways(model, limits, progress),
        false => outcome,
    }
}

fn search_once<M>(
    model: &M,
    limits: Limits,
    progress: &Progress,
    look: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    let mut search = Search::new(model, limits, progress, look);
    let mut level = search.first_level();
    let mut depth = 0;
    let enough = limits.team.map_or(usize::MAX, |_| together::ENOUGH);
    let mut end = search.explore_until(&mut level, &mut depth, enough);
    if let Some(team) = limits.team {
        let shared = Shared::new(&mut search, team).explore(&mut level, &mut depth, end);
        end = Some(shared.unwrap_or_else(|what| {
            search.failure = Some(what);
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
        collision: collisions::probability(distinct, model.collisions()),
        failure: search.failure,
        visited: search.visited,
    }
}

impl Outcome {
    /// Whether it is known how the search came to a discovery. It is after every violation, unless a second search for the way was cut short.
    pub fn knows_way(&self, discovery: &Discovery) -> bool {
        self.visited.has_parents() && self.visited.contains(discovery.fingerprint)
    }

    /// Searches once more for what was found, and this time notes which state came before each.
    fn with_ways<M>(mut self, model: &M, limits: Limits, progress: &Progress) -> Self
    where
        M: Expand + Sync,
        M::State: Hash + Send + Sync,
    {
        self.visited = Visited::default();
        let counted: Vec<u64> = model.counters().iter().map(|c| c.load(Relaxed)).collect();
        for number in [&progress.distinct, &progress.generated, &progress.queue] {
            number.store(0, Relaxed);
        }
        let limits = Limits {
            max_states: None,
            max_time: None,
            keep: None,
            ways_within: usize::MAX,
            ..limits
        };
        let again = search_once(model, limits, progress, &|_, _| {});
        for (counter, count) in model.counters().into_iter().zip(counted) {
            counter.store(count, Relaxed);
        }
        self.elapsed += again.elapsed;
        match again.end {
            End::Violation => self.visited = again.visited,
            _ => {
                let lost = "an invariant is violated; the second search, for the way to it, has come to no end";
                self.failure = again.failure.or_else(|| Some(Failure(lost.to_owned())));
            }
        }
        self
    }
}

/// Runs `work` on this thread while `report` is called on another one, a few times a second.
pub fn with_reports<R>(work: impl FnOnce() -> R, mut report: impl FnMut() + Send) -> R {
    std::thread::scope(|scope| {
        // It is dropped however the work ends, also by a panic.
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
