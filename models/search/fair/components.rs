//! Finds the strongly connected components that contain a fair cycle, with an iterative form of
//! Tarjan's algorithm.

use super::{Classes, Graph, LivenessGoal};

/// The components of the subgraph in which a violating run may stay.
pub struct Components {
    /// The component number of each state, starting at 1. It is 0 for a state outside the subgraph.
    pub of: Vec<u32>,
    /// For each component, whether it contains a fair violating run. Index 0 is unused.
    pub traps: Vec<bool>,
}

impl Components {
    pub fn is_trap(&self, state: u32) -> bool {
        let component = self.of.get(state as usize);
        component.is_some_and(|component| self.traps[*component as usize])
    }

    /// Returns the number of components.
    pub fn count(&self) -> usize {
        self.traps.len() - 1
    }
}

/// A frame of the depth-first search: a state and the index of its next edge.
struct Visit {
    state: u32,
    edge: usize,
}

/// The fairness constraints of one component.
pub struct FairnessConstraints {
    /// The classes that a fair run in the component must take: those that are enabled in all of its
    /// states, and strongly fair classes that are enabled in any.
    pub required: Classes,
    /// The strongly fair classes.
    strong: Classes,
    /// The classes that have an edge within the component.
    taken: Classes,
}

impl Graph {
    /// Decomposes the graph and marks the components that contain a fair run that violates `goal`.
    pub fn components(&self, goal: LivenessGoal) -> Components {
        let states = self.states() as u32;
        let mut found = Components {
            of: vec![0; self.states()],
            traps: vec![false],
        };
        let mut rest: Vec<u32> = (0..states).filter(|state| goal.may_stay(*state)).collect();
        while !rest.is_empty() {
            rest = self.decompose(goal, &rest, &mut found);
        }
        found
    }

    /// Finds the components among `states`, and returns the states that must be decomposed again.
    /// If a component enables a strongly fair class but never takes it, a fair cycle may still
    /// exist among its states that do not enable the class.
    fn decompose(&self, goal: LivenessGoal, states: &[u32], found: &mut Components) -> Vec<u32> {
        let mut is_asked = vec![false; self.states()];
        for state in states {
            is_asked[*state as usize] = true;
            found.of[*state as usize] = 0;
        }
        let mut again = Vec::new();
        // Tarjan's visit index (starting at 1) and low link of each state.
        let (mut order, mut low) = (vec![0u32; self.states()], vec![0u32; self.states()]);
        let (mut visits, mut open, mut count) = (Vec::new(), Vec::new(), 0);
        let mut enter = |state: u32, order: &mut [u32], low: &mut [u32], open: &mut Vec<u32>| {
            count += 1;
            (order[state as usize], low[state as usize]) = (count, count);
            open.push(state);
            Visit {
                state,
                edge: self.edges(state).start,
            }
        };
        for first in states {
            if order[*first as usize] != 0 {
                continue;
            }
            visits.push(enter(*first, &mut order, &mut low, &mut open));
            while let Some(Visit { state, edge }) = visits.last_mut() {
                let from = *state as usize;
                if *edge < self.edges(*state).end {
                    let (to, tag) = (self.to[*edge], self.tags[*edge]);
                    *edge += 1;
                    if !self.is_explored(to) || !is_asked[to as usize] || !goal.allows(tag) {
                        continue;
                    }
                    if order[to as usize] == 0 {
                        visits.push(enter(to, &mut order, &mut low, &mut open));
                    } else if found.of[to as usize] == 0 {
                        low[from] = low[from].min(order[to as usize]);
                    }
                    continue;
                }
                let (state, lowest) = (*state, low[from]);
                visits.pop();
                if let Some(before) = visits.last() {
                    let before = before.state as usize;
                    low[before] = low[before].min(lowest);
                }
                if lowest == order[from] {
                    let begins = open.iter().rposition(|known| *known == state);
                    let members = open.split_off(begins.expect("it was entered"));
                    self.classify(goal, &members, found, &mut again);
                }
            }
        }
        again
    }

    /// Records a component and whether it contains a fair violating run. If only strongly fair
    /// classes prevent that, the states that do not enable them are added to `again`.
    fn classify(
        &self,
        goal: LivenessGoal,
        members: &[u32],
        found: &mut Components,
        again: &mut Vec<u32>,
    ) {
        let number = found.traps.len() as u32;
        for member in members {
            found.of[*member as usize] = number;
        }
        let mut is_trap = members.iter().any(|state| goal.violates(*state));
        if is_trap {
            let constraints = self.constraints(goal, &found.of, members);
            let missing = constraints.required & !constraints.taken;
            is_trap = missing == 0;
            if !is_trap && missing & !constraints.strong == 0 {
                let rest = members.iter().copied();
                again.extend(rest.filter(|state| self.possible(*state) & missing == 0));
            }
        }
        found.traps.push(is_trap);
    }

    /// Computes the fairness constraints of the component that consists of `members`.
    pub fn constraints(
        &self,
        goal: LivenessGoal,
        of: &[u32],
        members: &[u32],
    ) -> FairnessConstraints {
        let possible = members.iter().map(|state| self.possible(*state));
        let (always, ever) = possible.fold((Classes::MAX, 0), |(always, ever), here| {
            (always & here, ever | here)
        });
        let edges = members.iter().flat_map(|state| {
            let within = of[*state as usize];
            let edges = self.edges(*state);
            edges.filter(move |edge| self.stays(goal, of, within, *edge))
        });
        FairnessConstraints {
            required: always | (ever & self.strong),
            strong: self.strong,
            taken: edges.fold(0, |all, edge| all | self.class_at(edge)),
        }
    }

    /// Returns whether an edge stays within `component` and may be part of a violating cycle.
    pub fn stays(&self, goal: LivenessGoal, of: &[u32], component: u32, edge: usize) -> bool {
        let to = of.get(self.to[edge] as usize);
        to == Some(&component) && goal.allows(self.tags[edge])
    }
}
