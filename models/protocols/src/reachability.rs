//! Progress checks: whether a goal is reachable from a state, and whether a state lies on a cycle.
//!
//! Both checks consider a fault-free suffix. No server crashes or restarts, partitions remain, and
//! timers may fire a few more times than the bounds allow.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::environment::{Action, Budget, Ensemble, World};
use super::explain::describe_action;
use super::protocol::Protocol;
use keepright_engine::search::engine::{Limits, Progress, fingerprint};
use keepright_engine::search::fair::{self, Branching, Class, Step};
use std::collections::HashMap;

/// A predicate for the states that a path should reach.
pub type Goal<P> = fn(&Ensemble<P>, &World<P>) -> bool;

/// The goal that all client requests have completed.
pub fn all_done<P: Protocol>(model: &Ensemble<P>, world: &World<P>) -> bool {
    world.is_done(model.bounds.writes)
}

/// A function that normalizes ballots or terms and drops obsolete messages. Two states with the
/// same normal form behave identically. It returns `None` for a state that cannot be part of the
/// cycle.
pub type Shape<P> = fn(&Ensemble<P>, &World<P>) -> Option<World<P>>;

/// There can be infinitely many normal forms, so the search for a cycle restarts with these growing
/// limits on states.
const CYCLE_SEARCH_LIMITS: [usize; 3] = [1_000, 10_000, 100_000];

impl<P: Protocol> Ensemble<P> {
    /// Returns whether a fault-free path leads from `world` to a state that satisfies `goal`.
    pub fn leads_to(&self, world: &World<P>, goal: Goal<P>) -> bool {
        let key = |hash: u64| (hash, goal as usize as u64);
        let remember = |hash, is_reachable| self.reachability.get(key(hash), || is_reachable);
        let start = self.without_faults(world);
        let first = fingerprint(&start);
        let mut parents = HashMap::from([(first, first)]);
        let mut waiting = vec![(first, start)];
        while let Some((mut hash, world)) = waiting.pop() {
            let known = self.reachability.find(key(hash));
            if known == Some(false) {
                continue;
            }
            if known == Some(true) || goal(self, &world) {
                // The goal is reachable from every state on the path to this one.
                while hash != first {
                    remember(hash, true);
                    hash = parents[&hash];
                }
                return remember(first, true);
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
            remember(hash, false);
        }
        false
    }

    /// Describes the steps of a fault-free path from `world` to a state with the same normal form,
    /// which is a livelock.
    pub fn comes_back(&self, world: &World<P>, shape: Shape<P>) -> Option<Vec<String>> {
        let graph = FaultFree { model: self, shape };
        let start = shape(self, &graph.with_one_timeout(world))?;
        let cycle = CYCLE_SEARCH_LIMITS
            .into_iter()
            .find_map(|limit| graph.cycle(&start, limit))?;
        // Take the same steps from `world`, so that the path shows the real ballots or terms.
        let mut world = graph.with_one_timeout(world);
        let replay = |form: World<P>| {
            let (action, next) = graph
                .successors(&world)
                .find(|(_, next)| shape(self, next).as_ref() == Some(&form))?;
            world = next;
            Some(describe_action(&self.protocol, &action))
        };
        cycle.into_iter().map(replay).collect()
    }

    fn without_faults(&self, world: &World<P>) -> World<P> {
        let mut world = world.clone();
        if !world.left.fault_free {
            world.left = Budget {
                timeouts: self.bounds.timeouts + 2,
                crashes: 0,
                partitions: 0,
                fault_free: true,
            };
        }
        world
    }
}

/// The graph of the normal forms that a protocol reaches without faults.
struct FaultFree<'a, P: Protocol> {
    model: &'a Ensemble<P>,
    shape: Shape<P>,
}

impl<P: Protocol> FaultFree<'_, P> {
    /// Returns the states of a fair cycle through `start`, if there is one within `limit` states.
    fn cycle(&self, start: &World<P>, limit: usize) -> Option<Vec<World<P>>> {
        let limits = Limits {
            max_states: Some(limit),
            ..Limits::none(1)
        };
        let explored = fair::explore(self, [start.clone()], limits, &Progress::default());
        let has_left: Vec<_> = explored.states.iter().map(|state| state != start).collect();
        let cycle = explored.graph.violation(&explored.first, &has_left)?.cycle;
        let states = cycle
            .iter()
            .map(|taken| explored.states[taken.to as usize].clone());
        (!cycle.is_empty()).then(|| states.collect())
    }

    /// Always allows one more timeout, so that the budget does not distinguish states.
    fn with_one_timeout(&self, world: &World<P>) -> World<P> {
        let mut world = self.model.without_faults(world);
        world.left.timeouts = 1;
        world
    }

    fn successors(&self, world: &World<P>) -> impl Iterator<Item = (Action<P>, World<P>)> {
        let actions = self.model.candidate_actions(world).into_iter();
        actions.filter_map(|action| {
            let next = self.with_one_timeout(&self.model.act(world, &action)?);
            Some((action, next))
        })
    }
}

impl<P: Protocol> Branching for FaultFree<'_, P> {
    type State = World<P>;

    /// Only timeouts are fair. A cycle without a timeout only redelivers messages, which is not a
    /// livelock.
    fn steps(&self, world: &World<P>) -> Vec<Step<World<P>>> {
        let step = |(action, next)| {
            let class = Class::new(0).filter(|_| matches!(action, Action::Timeout(..)));
            Some(Step {
                to: (self.shape)(self.model, &next)?,
                class: class.map(Class::strong),
            })
        };
        self.successors(world).filter_map(step).collect()
    }
}
