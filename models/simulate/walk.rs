//! One run: a random walk from an initial state that checks every invariant after each step.
//!
//! A run depends only on its seed. Each run therefore has its own model with empty caches.

use super::rng::Rng;
use super::stats::{GoalStats, Stats};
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
    /// The statistics of this run alone.
    pub stats: Stats,
}

/// Evaluates the properties in a state. Returns a bit mask of the witnesses found and invariants
/// violated, and the first violation.
pub fn evaluate<M: RandomWalk>(
    model: &M,
    properties: &[Property<M>],
    state: &M::State,
) -> (u64, Option<Failure>) {
    let all = properties.iter().fold(0, |bits, _| bits << 1 | 1);
    let (memory, states) = (M::Memory::default(), std::slice::from_ref(state));
    let discovered = model.discovered(&memory, properties, all, states);
    let discovered = discovered.fold(0, |all, here| all | here);
    let violated = (0..).zip(properties).find(|(number, property)| {
        discovered >> number & 1 == 1 && property.expectation == Expectation::Always
    });
    (
        discovered,
        violated.map(|(_, property)| Failure::Invariant(property.name)),
    )
}

/// One seed in this many makes a run that aims at crash points, if the model has any.
const CRASH_POINT_SEED_INTERVAL: u64 = 4;

/// Makes the run for `seed`, with at most `steps` steps.
pub fn walk<S: Swarm>(swarm: &S, seed: u64, steps: usize) -> Walk<S::Model> {
    let mut rng = Rng::of(seed);
    let for_crash_points = seed
        .is_multiple_of(CRASH_POINT_SEED_INTERVAL)
        .then(|| swarm.draw_for_crash_points(&mut rng))
        .flatten();
    let aims_at_crash_points = for_crash_points.is_some();
    let model = for_crash_points.unwrap_or_else(|| swarm.draw(&mut rng));
    let properties = model.properties();
    let mut states = model.init_states();
    let start = rng.below(states.len() as u64) as usize;
    let mut state = states.swap_remove(start);
    let mut event_weights = EventWeights::draw(swarm.kinds(), &mut rng);
    let (mut seen, mut failure) = evaluate(&model, &properties, &state);
    let (mut actions, mut stats) = (Vec::new(), Stats::new(swarm));
    let mut goals = model.goals(&state);
    let (mut enabled, mut weights) = (Vec::new(), Vec::new());
    while failure.is_none() && actions.len() < steps {
        event_weights.advance(&mut rng);
        list_enabled(&model, &state, &mut rng, &mut enabled);
        event_weights.weights::<S::Model>(&enabled, &mut weights);
        let is_crash_point = |action: &_| model.is_crash_point(&state, action);
        if aims_at_crash_points && enabled.iter().any(is_crash_point) && rng.one_in(2) {
            for (weight, action) in weights.iter_mut().zip(&enabled) {
                *weight = u64::from(is_crash_point(action));
            }
        }
        // Draw by weight until an action changes the state.
        let chosen = loop {
            let Some(index) = rng.weighted(&weights) else {
                break None;
            };
            if let Some(next) = step(&model, &state, &enabled[index]) {
                break Some((&enabled[index], next));
            }
            weights[index] = 0;
        };
        let Some((action, next)) = chosen else {
            if event_weights.enable_faults(&mut rng) {
                continue;
            }
            break; // No enabled action changes the state.
        };
        stats.kinds[S::Model::kind(action)] += 1;
        actions.push(action.clone());
        match next {
            Err(panic) => failure = Some(panic),
            Ok(next) => {
                state = next;
                let (discovered, violated) = evaluate(&model, &properties, &state);
                seen |= discovered;
                failure = violated;
                for (best, now) in goals.iter_mut().zip(model.goals(&state)) {
                    *best = now.max(*best);
                }
            }
        }
    }
    (stats.runs, stats.steps, stats.longest) = (1, actions.len() as u64, actions.len() as u64);
    stats.failed_seed = failure.is_some().then_some(seed);
    for (reached, most) in stats.goals.iter_mut().zip(goals) {
        let (runs, total) = (u64::from(most > 0), most);
        *reached = GoalStats { runs, total, most };
    }
    for (number, property) in properties.iter().enumerate() {
        if property.expectation != Expectation::Always {
            stats
                .witnesses
                .insert(property.name.to_owned(), seen >> number & 1);
        }
    }
    Walk {
        model,
        start,
        actions,
        failure,
        stats,
    }
}

/// Replaces the contents of `actions` by the enabled actions, in the same order on every
/// machine.
pub fn list_enabled<M: RandomWalk>(
    model: &M,
    state: &M::State,
    rng: &mut Rng,
    actions: &mut Vec<M::Action>,
) {
    actions.clear();
    model.enabled(state, rng, actions);
    actions.sort_by_key(|action| M::message(action).unwrap_or(u32::MAX));
}

/// Takes one step. Returns `None` if it changes nothing, and a failure if it panics.
pub fn step<M: RandomWalk>(
    model: &M,
    state: &M::State,
    action: &M::Action,
) -> Option<Result<M::State, Failure>> {
    record_panics();
    IN_STEP.set(true);
    // After a panic the run ends, so partially updated state is never used.
    let next = panic::catch_unwind(AssertUnwindSafe(|| model.next_state(state, action.clone())));
    IN_STEP.set(false);
    next.map_err(|_| Failure::Panic(PANIC_MESSAGE.take()))
        .transpose()
}

thread_local! {
    /// Whether this thread is executing a step.
    static IN_STEP: Cell<bool> = const { Cell::new(false) };
    /// The message of the last panic in a step.
static PANIC_MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a panic hook that stores the message of a panic in a step instead of printing it.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IN_STEP.get() {
                return default_hook(info);
            }
            let location = info.location().map(ToString::to_string).unwrap_or_default();
            let constant = info.payload().downcast_ref::<&str>().copied();
            let composed = info.payload().downcast_ref::<String>().map(String::as_str);
            let message = constant.or(composed).unwrap_or("no message");
            PANIC_MESSAGE.set(format!("{message} ({location})"));
        }));
    });
}
