//! Constructs a lasso, which represents an infinite run as a path followed by a cycle.

use super::components::Components;
use super::{Classes, Graph, LivenessGoal};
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

/// The conditions that a cycle must still meet to be fair and to violate the property.
struct CycleObligations {
    /// The classes of which the cycle must still take a step.
    taken: Classes,
    /// The classes for which the cycle must still visit a state that disables them.
    left: Classes,
    /// Whether the cycle must still visit a state that violates the predicate.
    against: bool,
}

impl CycleObligations {
    fn is_done(&self) -> bool {
        self.taken == 0 && self.left == 0 && !self.against
    }
}

impl Graph {
    /// Searches for a fair run from one of the `first` states that violates `goal`. Returns the
    /// lasso with the shortest path to its cycle, if any, and the number of components that were
    /// checked.
    pub fn against(&self, first: &[u32], goal: LivenessGoal) -> (Option<Lasso>, usize) {
        let components = self.components(goal);
        let count = components.count();
        let is_there = |_: usize, state| components.is_trap(state);
        let reached = first
            .iter()
            .find(|state| components.is_trap(**state))
            .map(|state| (*state, Vec::new()))
            .or_else(|| self.nearest(first, |_| true, is_there));
        let lasso = reached.map(|(first, stem)| {
            let last = stem.last().map_or(first, |taken: &Taken| taken.to);
            Lasso {
                first,
                stem,
                cycle: self.cycle(&components, goal, last),
            }
        });
        (lasso, count)
    }

    /// Returns a fair violating cycle that starts and ends at `first`.
    fn cycle(&self, components: &Components, goal: LivenessGoal, first: u32) -> Vec<Taken> {
        let of = &components.of;
        let within = of[first as usize];
        let members: Vec<u32> = (0..of.len() as u32)
            .filter(|state| of[*state as usize] == within)
            .collect();
        let taken = self.constraints(goal, of, &members).required;
        let mut required = CycleObligations {
            taken,
            left: self.possible(first) & !taken,
            against: !goal.violates(first),
        };
        let stays = |edge| self.stays(goal, of, within, edge);
        let (mut cycle, mut last) = (Vec::new(), first);
        while !required.is_done() {
            let helps = |edge: usize, state: u32| {
                self.class_at(edge) & required.taken != 0
                    || required.left & !self.possible(state) != 0
                    || (required.against && goal.violates(state))
            };
            let (_, steps) = self
                .nearest(&[last], stays, helps)
                .expect("a component with a fair cycle can meet every condition");
            for taken in steps {
                required.taken &= !self.class_at(self.edges(last).start + taken.number);
                required.left &= self.possible(taken.to);
                required.against &= !goal.violates(taken.to);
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
