//! Shrinks a failed run to a shorter one with the same failure.
//!
//! The shrinker removes steps as long as the run still fails in the same way: first large ranges,
//! then single steps, and finally pairs. If a removal disables a later step, the shrinker
//! substitutes a step of the same kind between the same servers (for example, the same proposal in
//! a renumbered epoch), or skips that step.

use super::rng::Rng;
use super::swarm::RandomWalk;
use super::walk::{Failure, Walk, evaluate, list_enabled, step};
use search::engine::{Path, PathStep};
use stateright::Property;

/// Pairs of steps are removed only from runs with at most this many steps.
const MAX_STEPS_FOR_PAIRS: usize = 80;

/// Returns the shrunk path. If the failure is a panic, the panicking step has no resulting state,
/// so it is returned separately.
pub fn shrink<M: RandomWalk>(walk: &Walk<M>, failure: &Failure) -> (Path<M>, Option<M::Action>) {
    let properties = walk.model.properties();
    let without = |actions: &[M::Action], is_left_out: &dyn Fn(usize) -> bool| {
        let kept = (0..actions.len()).filter(|index| !is_left_out(*index));
        let (taken, found) = replay(walk, &properties, &mut kept.map(|index| &actions[index]))?;
        (found == *failure).then_some(taken)
    };
    let mut best = walk.actions.clone();
    let mut size = best.len().div_ceil(2).max(1);
    loop {
        let (before, mut first) = (best.len(), 0);
        while first < best.len() {
            match without(&best, &|index| (first..first + size).contains(&index)) {
                Some(shorter) => best = shorter,
                None => first += size,
            }
        }
        if size > 1 {
            size = size.div_ceil(2);
        } else if best.len() == before {
            let mut pairs =
                (0..before).flat_map(|one| (one + 1..before).map(move |two| [one, two]));
            if before <= MAX_STEPS_FOR_PAIRS
                && let Some(shorter) =
                    pairs.find_map(|pair| without(&best, &|index| pair.contains(&index)))
            {
                best = shorter;
            } else {
                break;
            }
        }
    }
    let panicking = best.pop_if(|_| matches!(failure, Failure::Panic(_)));
    (path(walk, best), panicking)
}

/// Replays `actions`, skipping disabled ones. If the run fails, returns the steps taken and the
/// failure.
fn replay<M: RandomWalk>(
    walk: &Walk<M>,
    properties: &[Property<M>],
    actions: &mut dyn Iterator<Item = &M::Action>,
) -> Option<(Vec<M::Action>, Failure)> {
    let model = &walk.model;
    let mut state = model.init_states().swap_remove(walk.start);
    let mut taken = Vec::new();
    for action in actions {
        if let Some(action) = substitute(model, &state, action)
            && let Some(next) = step(model, &state, &action)
        {
            taken.push(action);
            state = match next {
                Ok(next) => next,
                Err(panic) => return Some((taken, panic)),
            };
            if let (_, Some(violation)) = evaluate(model, properties, &state) {
                return Some((taken, violation));
            }
        }
    }
    None
}

/// Returns `action` if it is enabled. Otherwise returns the last enabled action that has the
/// same kind, involves the same servers and changes the state.
fn substitute<M: RandomWalk>(model: &M, state: &M::State, action: &M::Action) -> Option<M::Action> {
    if model.is_possible(state, action) {
        return Some(action.clone());
    }
    let mut all = Vec::new();
    list_enabled(model, state, &mut Rng::of(0), &mut all);
    let like = |action: &M::Action| (M::kind(action), M::parties(action));
    all.into_iter()
        .rfind(|other| like(other) == like(action) && step(model, state, other).is_some())
}

fn path<M: RandomWalk>(walk: &Walk<M>, actions: Vec<M::Action>) -> Path<M> {
    let model = &walk.model;
    let mut path = Path {
        init_index: walk.start,
        init: model.init_states().swap_remove(walk.start),
        steps: Vec::with_capacity(actions.len()),
    };
    for action in actions {
        let mut all = Vec::new();
        model.actions(path.last(), &mut all);
        let index = all.iter().position(|other| *other == action);
        let next = model.next_state(path.last(), action.clone());
        path.steps.push(PathStep {
            index: index.expect("a step that was taken is possible"),
            action,
            state: next.expect("a step that was taken changes something"),
        });
    }
    path
}
