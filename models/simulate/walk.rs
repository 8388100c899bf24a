//! One run: a random walk from an initial state that checks every invariant after each step.
//!
//! A run depends only on its seed. Each run therefore has its own model with empty caches.

use super::rng::Rng;
use super::stats::Stats;
use super::swarm::{EventWeights, RandomWalk, Swarm};
use stateright::{Expectation, Model as _, Property};
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// The reason why a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The invariant with this id is violated.
    Invariant(&'static str),
    /// A handler panicked with this message.
    Panic(String),
}

/// A finished run.
pub struct Walk<M: RandomWalk> {
    pub model: M,
    /// The index of the initial state.
    pub start: usize,
    /// The steps taken. If the run panicked, it did so in the last step.
    pub actions: Vec<M::Action>,
    pub failure: Option<Failure>,
}

/// The invariants and witnesses that are evaluated in each state.
pub struct Properties<M: RandomWalk> {
    properties: Vec<Property<M>>,
    /// A bit mask of the properties that are invariants.
    invariants: u64,
}

impl<M: RandomWalk> Properties<M> {
    pub fn of(model: &M) -> Self {
        let properties = model.properties();
        let invariants = properties
            .iter()
            .enumerate()
            .filter(|(_, property)| property.expectation == Expectation::Always)
            .fold(0, |bits, (number, _)| bits | 1 << number);
        Self {
            properties,
            invariants,
        }
    }

    /// Returns the index and the name of each witness.
    pub fn witnesses(&self) -> impl Iterator<Item = (usize, &'static str)> {
        let all = self.properties.iter().enumerate();
        all.filter(|(number, _)| self.invariants & (1 << number) == 0)
            .map(|(number, property)| (number, property.name))
    }

    /// Returns a bit mask of the witnesses found and invariants violated in `state`, and the first
    /// violation.
    fn evaluate(&self, model: &M, state: &M::State) -> (u64, Option<Failure>) {
        let all = self.properties.iter().fold(0, |bits, _| bits << 1 | 1);
        let (memory, states) = (M::Memory::default(), std::slice::from_ref(state));
        let discovered = model.discovered(&memory, &self.properties, all, states);
        let discovered = discovered.fold(0, |all, here| all | here);
        let violated = discovered & self.invariants;
        let failure = (violated != 0).then(|| {
            let first = violated.trailing_zeros() as usize;
            Failure::Invariant(self.properties[first].name)
        });
        (discovered, failure)
    }

    /// Returns the first invariant that `state` violates.
    pub fn failure(&self, model: &M, state: &M::State) -> Option<Failure> {
        self.evaluate(model, state).1
    }
}

/// One seed in this many makes a run that aims at crash points, if the model has any.
const CRASH_POINT_SEED_INTERVAL: u64 = 4;

/// Makes the run for `seed`, with at most `steps` steps, and adds it to `stats`.
pub fn walk<S: Swarm>(swarm: &S, seed: u64, steps: usize, stats: &mut Stats) -> Walk<S::Model> {
    let mut rng = Rng::of(seed);
    let for_crash_points = seed
        .is_multiple_of(CRASH_POINT_SEED_INTERVAL)
        .then(|| swarm.draw_for_crash_points(&mut rng))
        .flatten();
    let aims_at_crash_points = for_crash_points.is_some();
    let model = for_crash_points.unwrap_or_else(|| swarm.draw(&mut rng));
    let kinds = <S::Model as RandomWalk>::kinds();
    let properties = Properties::of(&model);
    let mut states = model.init_states();
    let start = rng.below(states.len() as u64) as usize;
    let mut state = states.swap_remove(start);
    let mut event_weights = EventWeights::draw(kinds, &mut rng);
    let (mut seen, mut failure) = properties.evaluate(&model, &state);
    let mut taken = Vec::new();
    let mut goals = model.goals(&state);
    let (mut enabled, mut weights) = (Vec::new(), Vec::new());
    while failure.is_none() && taken.len() < steps {
        event_weights.advance(kinds, &mut rng);
        enabled.clear();
        model.enabled(&state, &mut rng, &mut enabled);
        enabled.sort_by_key(<S::Model as RandomWalk>::order);
        event_weights.weights::<S::Model>(&enabled, &mut weights);
        let is_crash_point = |action: &_| model.is_crash_point(&state, action);
        if aims_at_crash_points && enabled.iter().any(is_crash_point) && rng.one_in(2) {
            for (weight, action) in weights.iter_mut().zip(&enabled) {
                *weight = u64::from(is_crash_point(action));
            }
        }
        let Some((action, next)) = choose(&model, &state, &enabled, &mut weights, &mut rng) else {
            if event_weights.enable_faults(kinds, &mut rng) {
                continue;
            }
            break; // No enabled action changes the state.
        };
        stats.count(<S::Model as RandomWalk>::kind(&action));
        taken.push(action);
        match next {
            Err(message) => failure = Some(Failure::Panic(message)),
            Ok(next) => {
                state = next;
                let (discovered, violated) = properties.evaluate(&model, &state);
                seen |= discovered;
                failure = violated;
                for (best, now) in goals.iter_mut().zip(model.goals(&state)) {
                    *best = now.max(*best);
                }
            }
        }
    }
    let witnesses = properties
        .witnesses()
        .map(|(number, name)| (name, seen & (1 << number) != 0));
    stats.add_run(taken.len(), &goals, witnesses);
    Walk {
        model,
        start,
        actions: taken,
        failure,
    }
}

type Chosen<M> = (
    <M as stateright::Model>::Action,
    Result<<M as stateright::Model>::State, String>,
);

/// Draws an action that changes the state, by weight. Returns it with its result.
fn choose<M: RandomWalk>(
    model: &M,
    state: &M::State,
    enabled: &[M::Action],
    weights: &mut [u64],
    rng: &mut Rng,
) -> Option<Chosen<M>> {
    while let Some(index) = rng.weighted(weights) {
        let action = &enabled[index];
        match step(model, state, action) {
            Ok(None) => weights[index] = 0,
            Ok(Some(next)) => return Some((action.clone(), Ok(next))),
            Err(message) => return Some((action.clone(), Err(message))),
        }
    }
    None
}

/// Takes one step. Returns `Ok(None)` if it changes nothing, and the message if it panics.
pub fn step<M: RandomWalk>(
    model: &M,
    state: &M::State,
    action: &M::Action,
) -> Result<Option<M::State>, String> {
    // After a panic the run ends, so partially updated state is never used.
    let next = AssertUnwindSafe(|| model.next_state(state, action.clone()));
    catch(next).map_err(|()| PANIC_MESSAGE.take())
}

thread_local! {
    /// Whether this thread is executing a step.
    static IN_STEP: Cell<bool> = const { Cell::new(false) };
    /// The message of the last panic in a step.
static PANIC_MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Calls `f`. If it panics, the message is not printed but stored in [`PANIC_MESSAGE`].
fn catch<R>(f: impl FnOnce() -> R + panic::UnwindSafe) -> Result<R, ()> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if IN_STEP.get() {
                let location = info.location().map(ToString::to_string).unwrap_or_default();
                let constant = info.payload().downcast_ref::<&str>().copied();
                let composed = info.payload().downcast_ref::<String>();
                let message = constant
                    .or(composed.map(String::as_str))
                    .unwrap_or("no message");
                PANIC_MESSAGE.set(format!("{message} ({location})"));
            } else {
                default_hook(info);
            }
        }));
    });
    IN_STEP.set(true);
    let result = panic::catch_unwind(f);
    IN_STEP.set(false);
    result.map_err(|_| ())
}
