//! Swarm testing: varies the bounds, the enabled faults and the event probabilities between runs.
//!
//! If all events were equally likely, every run would have many faults and make little progress.
//! Each run therefore draws which faults are enabled. During the run, it repeatedly draws new
//! [`EventWeights`]: which kinds of event are frequent, which server is slow, whose messages are
//! delivered first, and whether faults occur at all. Every event remains possible in some runs.

use super::rng::Rng;
use explore::checked::Checked;
use smallvec::SmallVec;

/// A kind of event. The statistics count each kind separately.
pub struct EventKind {
    pub label: &'static str,
    /// Whether the event is a fault, such as a crash.
    pub is_fault: bool,
}

/// Defines an enum of a model's kinds of event, and the arrays `EVENTS` and `KINDS` in the same
/// order.
macro_rules! kinds {
    ($($nature:ident $name:ident: $label:literal,)*) => {
        /// A kind of event.
        #[derive(Clone, Copy)]
        enum Event { $($name),* }

        const EVENTS: &[Event] = &[$(Event::$name),*];

        const KINDS: &[EventKind] = &[$(EventKind {
            label: $label,
            is_fault: matches!(stringify!($nature).as_bytes(), b"fault"),
        }),*];
    };
}
pub(super) use kinds;

/// Measures of progress, one for each entry of [`Labels::goals`].
pub type Goals = SmallVec<[u64; 2]>;

/// A model that supports random walks.
pub trait RandomWalk: Checked {
    /// Returns the index of the kind of `action`.
    fn kind(action: &Self::Action) -> usize;
    /// Returns the ids of the server that takes the step and of the peer involved. An id is 0 if
    /// there is no such single server.
    fn parties(action: &Self::Action) -> [u8; 2];
    /// Returns the interned number of the message that `action` delivers, if it delivers one.
    /// Sorting by this number orders the actions of a state identically on every machine, because
    /// the model lists the other actions in a fixed order.
    fn message(action: &Self::Action) -> Option<u32>;
    /// Adds the enabled actions to `actions`, or a random sample if there are too many.
    fn enabled(&self, state: &Self::State, _rng: &mut Rng, actions: &mut Vec<Self::Action>) {
        self.actions(state, actions);
    }

    /// Returns whether `action` is enabled in `state`.
    fn is_possible(&self, state: &Self::State, action: &Self::Action) -> bool {
        let mut all = Vec::new();
        self.actions(state, &mut all);
        all.contains(action)
    }

    /// Returns whether `action` is a crash in a short window that a normal run would rarely hit.
    fn is_crash_point(&self, _state: &Self::State, _action: &Self::Action) -> bool {
        false
    }

    /// Returns the progress that `state` has made.
    fn goals(&self, state: &Self::State) -> Goals;
}

/// The names of the things that the statistics of a simulation count.
pub trait Labels: Sync {
    /// Returns the model's kinds of event.
    fn kinds(&self) -> &'static [EventKind];
    /// Returns whether the kind of event at index `kind` should occur in this model.
    fn expects(&self, kind: usize) -> bool;
    /// Returns the labels for the values of [`RandomWalk::goals`].
    fn goals(&self) -> &'static [&'static str];
}

/// Generates a new model for each run.
pub trait Swarm: Labels {
    type Model: RandomWalk;

    /// Draws the model for a normal run.
    fn draw(&self, rng: &mut Rng) -> Self::Model;
    /// Returns the model for a run that aims at crash points (see [`RandomWalk::is_crash_point`]),
    /// or `None` if the model has no crash points.
    fn draw_for_crash_points(&self, _rng: &mut Rng) -> Option<Self::Model> {
        None
    }
}

/// The weights with which events are chosen for a number of steps.
pub struct EventWeights {
    kinds: &'static [EventKind],
    /// The weight of each kind of event.
    of_kinds: Vec<u64>,
    /// The weight of each server as the one that takes a step.
    actors: [u64; PARTIES],
    /// The weight of each server as the peer in a step.
    other: [u64; PARTIES],
    /// The number of steps until new weights are drawn.
    left: u64,
    /// Whether all faults have weight zero.
    is_fault_free: bool,
}

/// An upper bound for server ids.
const PARTIES: usize = 16;

impl EventWeights {
    pub fn draw(kinds: &'static [EventKind], rng: &mut Rng) -> Self {
        Self::of(kinds, rng.one_in(2), rng)
    }

    fn of(kinds: &'static [EventKind], is_fault_free: bool, rng: &mut Rng) -> Self {
        let weight = |kind: &EventKind| match (kind.is_fault, is_fault_free) {
            (true, true) => 0,
            (true, false) => 1 << rng.below(9),
            (false, _) if rng.one_in(12) => 1,
            (false, _) => 1 << (7 + rng.below(5)),
        };
        Self {
            kinds,
            of_kinds: kinds.iter().map(weight).collect(),
            actors: std::array::from_fn(|_| if rng.one_in(6) { 1 } else { 32 }),
            other: std::array::from_fn(|_| 1 << (2 * rng.below(6))),
            left: 1 << (3 + rng.below(6)),
            is_fault_free,
        }
    }

    /// Counts one step, and draws new weights if the current ones have expired.
    pub fn advance(&mut self, rng: &mut Rng) {
        match self.left {
            0 => *self = Self::draw(self.kinds, rng),
            left => self.left = left - 1,
        }
    }

    /// Enables faults, for a run in which no other event can occur. Returns `false` if faults were
    /// already enabled.
    pub fn enable_faults(&mut self, rng: &mut Rng) -> bool {
        let was_fault_free = self.is_fault_free;
        if was_fault_free {
            *self = Self::of(self.kinds, false, rng);
        }
        was_fault_free
    }

    /// Computes the weight of each action. The actions of one kind share the weight of that kind.
    pub fn weights<M: RandomWalk>(&self, actions: &[M::Action], weights: &mut Vec<u64>) {
        let mut shares = vec![0; self.kinds.len()];
        weights.clear();
        for action in actions {
            let [actor, other] = M::parties(action).map(usize::from);
            let weight = self.actors[actor % PARTIES] * self.other[other % PARTIES];
            shares[M::kind(action)] += weight;
            weights.push(weight);
        }
        for (action, weight) in actions.iter().zip(weights) {
            let kind = M::kind(action);
            // Round up, so that an action gets weight zero only if its kind has weight zero.
            *weight = (*weight * self.of_kinds[kind] * SCALE).div_ceil(shares[kind]);
        }
    }
}

/// The fixed-point scale of weights. It keeps small shares distinct after integer division.
const SCALE: u64 = 1 << 16;
