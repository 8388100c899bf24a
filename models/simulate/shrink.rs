//! Shrinks a failed run to a shorter one with the same failure.
//!
//! The shrinker removes steps as long as the run still fails in the same way: first large ranges,
//! then single steps, and finally pairs. If a removal disables a later step, the shrinker
//! substitutes a step of the same kind between the same servers (for example, the same proposal in
//! a renumbered epoch), or skips that step.

use super::rng::Rng;
use super::swarm::RandomWalk;
use super::walk::{Failure, Properties, Walk, step};
use search::engine::{Path, PathStep};

/// Pairs of steps are removed only from runs with at most this many steps.
const MAX_STEPS_FOR_PAIRS: usize = 80;

/// Returns the shrunk path. If the failure is a panic, the panicking step has no resulting state,
/// so it is returned separately.
pub fn shrink<M: RandomWalk>(walk: &Walk<M>, failure: &Failure) -> (Path<M>, Option<M::Action>) {
    let properties = Properties::of(&walk.model);
    let mut best = walk.actions.clone();
    let replay = |actions: &[M::Action]| replay(walk, &properties, failure, actions);
    let mut size = best.len().div_ceil(2).max(1);
    loop {
        let before = best.len();
        let mut first = 0;
        while first < best.len() {
            match replay(&without(&best, |index| {
                (first..first + size).contains(&index)
            })) {
                Some(shorter) => best = shorter,
                None => first += size,
            }
        }
        if size > 1 {
            size = size.div_ceil(2);
        } else if best.len() == before {
            let pairs = if best.len() <= MAX_STEPS_FOR_PAIRS {
                pairs(best.len())
            } else {
                Vec::new()
            };
            let shorter = pairs.into_iter().find_map(|(one, two)| {
                replay(&without(&best, |index| index == one || index == two))
            });
            match shorter {
                Some(shorter) => best = shorter,
                None => break,
            }
        }
    }
    path(walk, best, failure)
}

/// Returns all pairs of indices below `count`.
fn pairs(count: usize) -> Vec<(usize, usize)> {
    let with = |one| (one + 1..count).map(move |two| (one, two));
    (0..count).flat_map(with).collect()
}

/// Returns `actions` without those whose index satisfies `is_left_out`.
fn without<A: Clone>(actions: &[A], is_left_out: impl Fn(usize) -> bool) -> Vec<A> {
    let kept = (0..).zip(actions).filter(|(index, _)| !is_left_out(*index));
    kept.map(|(_, action)| action.clone()).collect()
}

/// Replays `actions`, skipping disabled ones. Returns the steps taken if they cause the same
/// failure.
fn replay<M: RandomWalk>(
    walk: &Walk<M>,
    properties: &Properties<M>,
    failure: &Failure,
    actions: &[M::Action],
) -> Option<Vec<M::Action>> {
    let model = &walk.model;
    let mut state = model.init_states().swap_remove(walk.start);
    let mut taken = Vec::new();
    for action in actions {
        let Some(action) = possible(model, &state, action) else {
            continue;
        };
        let next = step(model, &state, &action);
        let next = match next {
            Ok(None) => continue,
            Ok(Some(next)) => next,
            Err(message) => {
                taken.push(action);
                return (Failure::Panic(message) == *failure).then_some(taken);
            }
        };
        taken.push(action);
        state = next;
        if let Some(found) = properties.failure(model, &state) {
            return (found == *failure).then_some(taken);
        }
    }
    None
}

/// Returns `action` if it is enabled. Otherwise returns the last enabled action that has the same
/// kind, involves the same servers and changes the state.
fn possible<M: RandomWalk>(model: &M, state: &M::State, action: &M::Action) -> Option<M::Action> {
    if model.is_possible(state, action) {
        return Some(action.clone());
    }
    let mut all = Vec::new();
    model.enabled(state, &mut Rng::of(0), &mut all);
    all.sort_by_key(M::order);
    let like = |action: &M::Action| (M::kind(action), M::parties(action));
    all.into_iter()
        .rfind(|other| like(other) == like(action) && step(model, state, other) != Ok(None))
}

fn path<M: RandomWalk>(
    walk: &Walk<M>,
    mut actions: Vec<M::Action>,
    failure: &Failure,
) -> (Path<M>, Option<M::Action>) {
    let model = &walk.model;
    let last = match failure {
        Failure::Invariant(_) => None,
        Failure::Panic(_) => actions.pop(),
    };
    let mut path = Path {
        init_index: walk.start,
        init: model.init_states().swap_remove(walk.start),
        steps: Vec::with_capacity(actions.len()),
    };
    for action in actions {
        let state = path.steps.last().map_or(&path.init, |step| &step.state);
        let mut all = Vec::new();
        model.actions(state, &mut all);
        let index = all.iter().position(|other| *other == action);
        let next = model.next_state(state, action.clone());
        let step = PathStep {
            index: index.expect("a step that was taken is possible"),
            action,
            state: next.expect("a step that was taken changes something"),
        };
        path.steps.push(step);
    }
    (path, last)
}
