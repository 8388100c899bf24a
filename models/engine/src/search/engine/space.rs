//! Hides the types of a model from the engine, so that the engine is compiled only once.
//!
//! The engine sees only hashes and opaque lists of states. Each dynamic call processes a whole
//! list, so the indirection costs nothing per state.

use super::expand::{Expand, Successor, fingerprint, touch};
use super::frontier::{Batch, Piece};
use crate::search::panics::{NO_PANIC, catch};
use crate::search::visited::{Visited, owner};
use stateright::{Expectation, Property};
use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The number of states whose table entries are prefetched together; see [`touch`].
pub const PREFETCH_STATES: usize = 16;

/// The number of partitions of the visited set that the threads of a local search update.
pub const PARTITIONS: usize = 16;

/// A list of states of one model.
pub type States = Box<dyn StateList>;

/// The operations on a list of states that do not depend on the type of the states.
pub trait StateList: Any + Send + Sync {
    fn len(&self) -> usize;
    /// Appends `other`, which must belong to the same model.
    fn append(&mut self, other: States);
    /// Removes and returns the states from index `at` onwards.
    fn split_off(&mut self, at: usize) -> States;
    /// Empties the list, and returns the states whose mark is set.
    fn take_marked(&mut self, marks: &[AtomicBool]) -> States;
}

const SAME_MODEL: &str = "all states of a search belong to one model";

impl<S: Send + Sync + 'static> StateList for Vec<S> {
    fn len(&self) -> usize {
        self.len()
    }

    fn append(&mut self, other: States) {
        let other: Box<dyn Any> = other;
        self.append(&mut other.downcast::<Self>().expect(SAME_MODEL));
    }

    fn split_off(&mut self, at: usize) -> States {
        Box::new(self.split_off(at))
    }

    fn take_marked(&mut self, marks: &[AtomicBool]) -> States {
        let marks = || marks.iter().map(|mark| mark.load(Relaxed));
        let mut taken = Self::with_capacity(marks().filter(|is_set| *is_set).count());
        let all = self.drain(..).zip(marks());
        taken.extend(all.filter_map(|(state, is_set)| is_set.then_some(state)));
        Box::new(taken)
    }
}

/// A model and its caches, as the engine sees them. Most methods forward to [`Expand`].
pub trait Space: Sync {
    /// Returns the name of each property, and whether it is an invariant. The last one is
    /// [`NO_PANIC`].
    fn properties(&self) -> Vec<(&'static str, bool)>;
    /// Returns `None` if a panic was caught.
    fn initial_states(&self) -> Option<States>;
    fn hashes(&self, piece: Piece<'_>) -> Vec<u64>;
    /// Checks the properties in the states of `piece`, and adds their successors to `expansion`.
    fn expand(&self, piece: Piece<'_>, task: Task<'_>, expansion: &mut Expansion);
    /// Stores the states in the most compact form that the model supports.
    fn compact(&self, states: States) -> Batch;
    /// Restores the states of a batch.
    fn restore(&self, batch: Batch) -> States;
    fn pack(&self, piece: Piece<'_>) -> Option<Vec<u8>>;
    fn unpack(&self, bytes: &[u8]) -> Option<States>;
    fn counters(&self) -> Vec<&AtomicU64>;
    fn collisions(&self) -> f64;
    fn max_batch_size(&self) -> usize;

    fn grow_caches(&mut self);
    /// Prepares a second search, which starts with empty caches and does not call the visitor.
    fn restart(&mut self);
}

/// The inputs of an expansion besides the states.
#[derive(Clone, Copy)]
pub struct Task<'a> {
    pub depth: usize,
    /// A bit mask of the properties to check. It is the same for a whole batch, so the model's
    /// caches do not depend on thread timing.
    pub open: u64,
    pub visited: &'a Visited,
    /// The index of this process and the number of processes, if the search is distributed.
    pub process: Option<(usize, usize)>,
}

impl Task<'_> {
    /// Returns the number of groups into which successors are sorted.
    pub fn groups(self) -> usize {
        self.process.map_or(PARTITIONS, |(_, count)| count)
    }

    /// Returns the process that owns a hash, or its partition in a local search. A process is
    /// selected by the low bits, because the high bits select a shard of the visited set.
    #[inline]
    fn group(self, hash: u64) -> usize {
        match self.process {
            None => owner(hash, PARTITIONS),
            Some((_, count)) => (hash % count as u64) as usize,
        }
    }

    /// Returns whether this process knows if the state with this hash has been visited.
    #[inline]
    fn owns(self, hash: u64) -> bool {
        self.process
            .is_none_or(|(index, _)| self.group(hash) == index)
    }
}

/// A successor's entry for the visited set.
pub struct Key {
    pub hash: u64,
    pub parent: u64,
    /// The index of the successor in [`Expansion::is_new`].
    pub index: usize,
}

/// The results of expanding one share of a batch. The buffers are reused.
#[derive(Default)]
pub struct Expansion {
    /// The successors that were not known to be visited.
    states: Option<States>,
    /// A mark for each of those successors, which the engine sets if it is new.
    pub is_new: Vec<AtomicBool>,
    /// The keys of those successors, grouped by process or by partition of the visited set.
    pub keys: Vec<Vec<Key>>,
    /// The property index and the state's hash for each discovery, in the order of the states.
    pub discovered: Vec<(usize, u64)>,
    /// The number of successors, including those that had been visited.
    pub generated: usize,
}

impl Expansion {
    /// Returns the successors that are marked as new, and clears the buffers.
    pub fn take_new(&mut self, space: &dyn Space) -> Option<Batch> {
        let new = self.states.as_mut()?.take_marked(&self.is_new);
        self.is_new.clear();
        self.keys.iter_mut().for_each(Vec::clear);
        self.discovered.clear();
        self.generated = 0;
        Some(space.compact(new))
    }
}

/// A callback for each visited state and its depth.
pub type Visitor<'a, S> = &'a (dyn Fn(&S, usize) + Sync);

/// The only part of a search that is compiled once per model.
pub struct ModelSpace<'a, M: Expand> {
    model: &'a M,
    properties: Vec<Property<M>>,
    memory: M::Memory,
    visit: Visitor<'a, M::State>,
    /// Whether a panic of the model is a discovery. Otherwise it reaches the caller of the search.
    pub catches_panics: bool,
}

impl<'a, M: Expand> ModelSpace<'a, M> {
    pub fn new(model: &'a M, visit: Visitor<'a, M::State>) -> Self {
        Self {
            model,
            properties: model.properties(),
            memory: M::Memory::default(),
            visit,
            catches_panics: false,
        }
    }

    /// Decodes the states of a piece and passes them to `work`.
    fn open<R>(&self, piece: Piece<'_>, work: impl FnOnce(&[M::State]) -> R) -> R {
        let decoded;
        work(match piece {
            Piece::Whole(states, range) => &Self::downcast(states)[range],
            Piece::Numbered(numbers) => {
                decoded = self.model.numbered(numbers);
                &decoded
            }
        })
    }

    fn downcast(states: &dyn Any) -> &[M::State] {
        states.downcast_ref::<Vec<_>>().expect(SAME_MODEL)
    }

    /// Checks and visits `states`, and puts their successors into the empty list `found`.
    fn process(
        &self,
        states: &[M::State],
        task: Task<'_>,
        discovered: &mut Vec<(usize, u64)>,
        found: &mut Vec<Successor<M::State>>,
    ) {
        let no_panic = self.properties.len();
        let open = task.open & !(1 << no_panic);
        let mut work = |states: &[M::State]| {
            if open != 0 {
                self.check(states, open, discovered);
            }
            for state in states {
                (self.visit)(state, task.depth);
            }
            self.model.successors(&self.memory, states, found);
        };
        if !self.catches_panics {
            return work(states);
        }
        let Err(panic) = catch(|| work(states)) else {
            return;
        };
        // Repeat the work for each state alone, to learn which of them cause a panic.
        let causes = states.chunks(1).filter(|one| catch(|| work(one)).is_err());
        let causes = Vec::from_iter(causes.map(|one| (no_panic, fingerprint(&one[0]))));
        assert!(
            !causes.is_empty(),
            "the model is not deterministic: {panic}"
        );
        discovered.extend(causes);
        found.clear();
    }

    /// Appends the open properties that `states` discover to `found`.
    fn check(&self, states: &[M::State], open: u64, found: &mut Vec<(usize, u64)>) {
        let masks = self
            .model
            .discovered(&self.memory, &self.properties, open, states);
        for (state, mask) in states.iter().zip(masks) {
            let mut remaining = mask & open;
            while remaining != 0 {
                found.push((remaining.trailing_zeros() as usize, fingerprint(state)));
                remaining &= remaining - 1;
            }
        }
    }
}

impl<M: Expand> Space for ModelSpace<'_, M> {
    fn properties(&self) -> Vec<(&'static str, bool)> {
        let all = self.properties.iter();
        all.map(|property| (property.name, property.expectation == Expectation::Always))
            .chain([(NO_PANIC, true)])
            .collect()
    }

    fn initial_states(&self) -> Option<States> {
        let start = || Box::new(self.model.init_states()) as States;
        if self.catches_panics {
            catch(start).ok()
        } else {
            Some(start())
        }
    }

    fn hashes(&self, piece: Piece<'_>) -> Vec<u64> {
        self.open(piece, |states| states.iter().map(fingerprint).collect())
    }

    fn expand(&self, piece: Piece<'_>, task: Task<'_>, expansion: &mut Expansion) {
        let empty = || Box::new(Vec::<M::State>::new()) as States;
        let kept: &mut dyn Any = &mut **expansion.states.get_or_insert_with(empty);
        let kept: &mut Vec<M::State> = kept.downcast_mut().expect(SAME_MODEL);
        let mut found: Vec<Successor<M::State>> = Vec::new();
        self.open(piece, |states| {
            for states in states.chunks(PREFETCH_STATES) {
                self.process(states, task, &mut expansion.discovered, &mut found);
                let own = found.iter().filter(|next| task.owns(next.hash));
                touch(own.map(|next| task.visited.touch(next.hash)));
                expansion.generated += found.len();
                for next in found.drain(..) {
                    if task.owns(next.hash) && task.visited.contains(next.hash) {
                        continue;
                    }
                    expansion.keys[task.group(next.hash)].push(Key {
                        hash: next.hash,
                        parent: fingerprint(&states[next.parent]),
                        index: kept.len(),
                    });
                    kept.push(next.state);
                }
            }
        });
        expansion.is_new.resize_with(kept.len(), Default::default);
    }

    fn compact(&self, states: States) -> Batch {
        match self.model.numbers(Self::downcast(&*states)) {
            Some(numbers) => Batch::Numbered {
                states: states.len(),
                numbers,
            },
            None => Batch::Whole(states),
        }
    }

    fn restore(&self, batch: Batch) -> States {
        match batch {
            Batch::Whole(states) => states,
            Batch::Numbered { numbers, .. } => Box::new(self.model.numbered(&numbers)),
        }
    }

    fn pack(&self, piece: Piece<'_>) -> Option<Vec<u8>> {
        self.open(piece, |states| self.model.pack(states))
    }

    fn unpack(&self, bytes: &[u8]) -> Option<States> {
        Some(Box::new(self.model.unpack(bytes)?))
    }

    fn counters(&self) -> Vec<&AtomicU64> {
        self.model.counters()
    }

    fn collisions(&self) -> f64 {
        self.model.collisions()
    }

    fn max_batch_size(&self) -> usize {
        M::MAX_BATCH_SIZE
    }

    fn grow_caches(&mut self) {
        M::grow_caches(&mut self.memory);
    }

    fn restart(&mut self) {
        self.memory = M::Memory::default();
        self.visit = &|_, _| {};
    }
}
