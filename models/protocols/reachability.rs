//! Progress checks: whether a goal is reachable from a state, and whether a state lies on a cycle.
//!
//! Both checks consider a fault-free suffix. No server crashes or restarts, partitions remain, and
//! timers may fire a few more times than the bounds allow.
//!
//! Spec: `spec/consensus.md`.

use super::environment::{Action, Budget, Ensemble, World};
use super::protocol::Protocol;
use search::engine::fingerprint;
use search::memo::Memo;
use std::collections::{HashMap, HashSet};

/// A cache that records for each state and goal whether the goal is reachable.
#[derive(Default)]
pub struct ReachabilityCache(Memo<bool>);

/// A predicate for the states that a path should reach.
pub type Goal<P> = fn(&Ensemble<P>, &World<P>) -> bool;

/// The goal that all client requests have completed.
pub fn all_done<P: Protocol>(model: &Ensemble<P>, world: &World<P>) -> bool {
    P::done(world, model.bounds.writes)
}

/// A function that normalizes ballots or terms and drops obsolete messages. Two states with the
/// same normal form behave identically. It returns `None` for a state that cannot be part of the
/// cycle.
pub type Shape<P> = fn(&World<P>) -> Option<World<P>>;

/// The number of states after which the search for a cycle stops.
const MAX_CYCLE_SEARCH_STATES: usize = 100_000;

impl<P: Protocol> Ensemble<P> {
    /// Returns whether a fault-free path leads from `world` to a state that satisfies `goal`.
    pub fn leads_to(&self, world: &World<P>, goal: Goal<P>) -> bool {
        let key = |hash: u64| (hash, goal as usize as u64);
        let start = self.without_faults(world);
        let first = fingerprint(&start);
        let mut parents = HashMap::from([(first, first)]);
        let mut waiting = vec![(first, start)];
        while let Some((mut hash, world)) = waiting.pop() {
            let known = self.reachability.0.find(key(hash));
            if known == Some(false) {
                continue;
            }
            if known == Some(true) || goal(self, &world) {
                // The goal is reachable from every state on the path to this one.
                loop {
                    if self.reachability.0.find(key(hash)).is_none() {
                        self.reachability.0.insert(key(hash), true);
                    }
                    match parents[&hash] {
                        parent if parent == hash => return true,
                        parent => hash = parent,
                    }
                }
            }
            // The last state on the stack is explored first, so deliveries come before timeouts.
            for action in self.candidate_actions(&world).into_iter().rev() {
                let Some(next) = self.act(&world, &action) else {
                    continue;
                };
                let child = fingerprint(&next);
                parents.entry(child).or_insert_with(|| {
                    waiting.push((child, next));
                    hash
                });
            }
        }
        for hash in parents.into_keys() {
            if self.reachability.0.find(key(hash)).is_none() {
                self.reachability.0.insert(key(hash), false);
            }
        }
        false
    }

    /// Returns a fault-free path from `world` to a state with the same normal form, which is a
    /// livelock.
    pub fn comes_back(&self, world: &World<P>, shape: Shape<P>) -> Option<Vec<Action<P>>> {
        // Always allow one more timeout, so that the budget does not distinguish states.
        let fault_free = |world: &World<P>| {
            let mut world = self.without_faults(world);
            world.left.timeouts = 1;
            world
        };
        let shape_of = |world: &World<P>| shape(world).map(|shape| fingerprint(&shape));
        let start = fault_free(world);
        let goal = shape_of(&start)?;
        let mut known = HashSet::from([goal]);
        let mut found: Vec<Reached<P>> = vec![(start, None)];
        let mut next_index = 0;
        while next_index < found.len() && found.len() < MAX_CYCLE_SEARCH_STATES {
            let (world, _) = found[next_index].clone();
            for action in self.candidate_actions(&world) {
                let next = self.act(&world, &action).map(|next| fault_free(&next));
                let Some(next) = next else { continue };
                let Some(shape) = shape_of(&next) else {
                    continue;
                };
                let step = Some((action, next_index));
                if shape == goal {
                    found.push((next, step));
                    let path = path_to_last(&found);
                    // A cycle without a timeout only redelivers messages, which is not a livelock.
                    if path.iter().any(|step| matches!(step, Action::Timeout(..))) {
                        return Some(path);
                    }
                    found.pop();
                    continue;
                }
                if known.insert(shape) {
                    found.push((next, step));
                }
            }
            next_index += 1;
        }
        None
    }

    fn without_faults(&self, world: &World<P>) -> World<P> {
        let timeouts = if world.left.fault_free {
            world.left.timeouts
        } else {
            self.bounds.timeouts + 2
        };
        World {
            left: Budget {
                timeouts,
                crashes: 0,
                partitions: 0,
                fault_free: true,
            },
            ..world.clone()
        }
    }
}

/// A state, with the action that led to it and the index of its predecessor.
type Reached<P> = (World<P>, Option<(Action<P>, usize)>);

fn path_to_last<P: Protocol>(found: &[Reached<P>]) -> Vec<Action<P>> {
    let mut path = Vec::new();
    let mut index = found.len() - 1;
    while let Some((action, before)) = &found[index].1 {
        path.push(action.clone());
        index = *before;
    }
    path.reverse();
    path
}
