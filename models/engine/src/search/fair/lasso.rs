//! Constructs a lasso, which represents an infinite run as a path followed by a cycle.

use super::Graph;
use super::components::Components;
use std::collections::VecDeque;

/// A fair run that violates a liveness property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lasso {
    /// The number of the initial state.
    pub first: u32,
    /// The steps from the initial state to the start of the cycle.
    pub stem: Vec<Taken>,
    /// The steps that repeat forever. If the list is empty, the run stutters, because no fair step
    /// is enabled.
    pub cycle: Vec<Taken>,
}

/// One step of a [`Lasso`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// The index of the step among the steps of the previous state.
    pub number: usize,
    /// The number of the state after the step.
    pub to: u32,
}

impl Graph {
    /// Searches for a fair run from one of the `first` states on which `goal` is false infinitely
    /// often. `goal` has a value for each state. Returns the lasso with the shortest path to its
    /// cycle.
    pub fn violation(&self, first: &[u32], goal: &[bool]) -> Option<Lasso> {
        let components = Components::new(self, goal);
        let (first, stem) = match first.iter().find(|state| components.is_trap(**state)) {
            Some(state) => (*state, Vec::new()),
            None => self.nearest(first, |_| true, |_, state| components.is_trap(state))?,
        };
        let cycle = self.cycle(&components, stem.last().map_or(first, |taken| taken.to));
        Some(Lasso { first, stem, cycle })
    }

    /// Returns a fair violating cycle that starts and ends at `first`.
    fn cycle(&self, components: &Components, first: u32) -> Vec<Taken> {
        let Components { goal, of, .. } = components;
        let within = of[first as usize];
        let members: Vec<u32> = (0..of.len() as u32)
            .filter(|state| of[*state as usize] == within)
            .collect();
        // The cycle must take a step of each required class, disable each other class in some
        // state, and visit a state that violates the predicate.
        let mut to_take = components.required(&members);
        let mut to_disable = self.enabled(first) & !to_take;
        let mut has_violated = !goal[first as usize];
        let stays = |edge| components.stays(within, edge);
        let mut cycle = Vec::new();
        let mut last = first;
        while to_take != 0 || to_disable != 0 || !has_violated {
            let helps = |edge: usize, state: u32| {
                self.class_at(edge) & to_take != 0
                    || to_disable & !self.enabled(state) != 0
                    || (!has_violated && !goal[state as usize])
            };
            let (_, steps) = self
                .nearest(&[last], stays, helps)
                .expect("a component with a fair cycle can meet every condition");
            for taken in steps {
                to_take &= !self.class_at(self.edges(last).start + taken.number);
                to_disable &= self.enabled(taken.to);
                has_violated |= !goal[taken.to as usize];
                last = taken.to;
                cycle.push(taken);
            }
        }
        if last != first {
            let back = self.nearest(&[last], stays, |_, state| state == first);
            cycle.extend(back.expect("a component is strongly connected").1);
        }
        cycle
    }

    /// Finds the shortest path from one of `first` that uses only `allowed` edges and ends with an
    /// edge that satisfies `is_there`.
    fn nearest(
        &self,
        first: &[u32],
        allowed: impl Fn(usize) -> bool,
        is_there: impl Fn(usize, u32) -> bool,
    ) -> Option<(u32, Vec<Taken>)> {
        const UNSEEN: u32 = u32::MAX;
        let mut before = vec![(UNSEEN, 0u32); self.states()];
        let mut waiting = VecDeque::new();
        for state in first.iter().filter(|state| self.is_explored(**state)) {
            before[*state as usize].0 = *state;
            waiting.push_back(*state);
        }
        while let Some(state) = waiting.pop_front() {
            for (number, edge) in self.edges(state).enumerate() {
                let to = self.to[edge];
                if !self.is_explored(to) || !allowed(edge) {
                    continue;
                }
                if is_there(edge, to) {
                    let mut stem = vec![Taken { number, to }];
                    let mut state = state;
                    while before[state as usize].0 != state {
                        let (earlier, number) = before[state as usize];
                        let number = number as usize;
                        stem.push(Taken { number, to: state });
                        state = earlier;
                    }
                    stem.reverse();
                    return Some((state, stem));
                }
                if before[to as usize].0 == UNSEEN {
                    before[to as usize] = (state, number as u32);
                    waiting.push_back(to);
                }
            }
        }
        None
    }
}
