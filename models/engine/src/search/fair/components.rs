//! Finds the strongly connected components that contain a fair cycle.

use super::{Classes, Graph};

/// The components of a graph, and those in which a run that violates `goal` can stay.
pub struct Components<'a> {
    pub graph: &'a Graph,
    /// The value of the predicate in each state.
    pub goal: &'a [bool],
    /// The component number of each state, starting at 1.
    pub of: Vec<u32>,
    /// For each component, whether it contains a fair violating run. Index 0 is unused.
    traps: Vec<bool>,
}

impl<'a> Components<'a> {
    /// Decomposes the graph and marks the components that contain a fair run that violates `goal`.
    pub fn new(graph: &'a Graph, goal: &'a [bool]) -> Self {
        let mut components = Self {
            graph,
            goal,
            of: vec![0; graph.states()],
            traps: vec![false],
        };
        let mut rest: Vec<u32> = (0..graph.states() as u32).collect();
        while !rest.is_empty() {
            rest = components.decompose(&rest);
        }
        components
    }

    /// Returns whether a fair violating run can visit `state` infinitely often.
    pub fn is_trap(&self, state: u32) -> bool {
        let component = self.of.get(state as usize);
        component.is_some_and(|component| self.traps[*component as usize])
    }

    /// Finds the components among `states` with an iterative form of the path-based algorithm
    /// (Gabow, 2000). Returns the states that must be decomposed again.
    fn decompose(&mut self, states: &[u32]) -> Vec<u32> {
        const UNVISITED: u32 = u32::MAX;
        const EXCLUDED: u32 = u32::MAX - 1;
        let graph = self.graph;
        // `open` has the visited states that are not in a component yet, and `position` has the
        // index of each of them in `open`. A component may start at each index in `roots`.
        let mut open = Vec::new();
        let mut roots = Vec::new();
        let mut position = vec![EXCLUDED; graph.states()];
        for state in states {
            position[*state as usize] = UNVISITED;
        }
        let mut path = Vec::new();
        let mut again = Vec::new();
        for first in states {
            let mut next = Some(*first);
            loop {
                match next.and_then(|state| Some((state, *position.get(state as usize)?))) {
                    None | Some((_, EXCLUDED)) => {}
                    Some((state, UNVISITED)) => {
                        position[state as usize] = open.len() as u32;
                        roots.push(open.len() as u32);
                        open.push(state);
                        path.push((state, graph.edges(state)));
                    }
                    // The edge closes a cycle, so the states on that cycle share a component.
                    Some((_, index)) => while roots.pop_if(|root| *root > index).is_some() {},
                }
                let Some((state, edges)) = path.last_mut() else {
                    break;
                };
                next = edges.next().map(|edge| graph.to[edge]);
                if next.is_some() {
                    continue;
                }
                let index = position[*state as usize];
                path.pop();
                if roots.pop_if(|root| *root == index).is_some() {
                    let members = open.split_off(index as usize);
                    for member in &members {
                        position[*member as usize] = EXCLUDED;
                    }
                    self.classify(&members, &mut again);
                }
            }
        }
        again
    }

    /// Records a component and whether it contains a fair violating run.
    ///
    /// If the component enables a strongly fair class but never takes it, a fair cycle may still
    /// exist among its states that do not enable the class. Those states are added to `again`.
    fn classify(&mut self, members: &[u32], again: &mut Vec<u32>) {
        let graph = self.graph;
        let number = self.traps.len() as u32;
        for member in members {
            self.of[*member as usize] = number;
        }
        if members.iter().all(|state| self.goal[*state as usize]) {
            return self.traps.push(false);
        }
        let edges = members.iter().flat_map(|state| graph.edges(*state));
        let inner = edges.filter(|edge| self.stays(number, *edge));
        let taken = inner.fold(0, |all, edge| all | graph.class_at(edge));
        let missing = self.required(members) & !taken;
        self.traps.push(missing == 0);
        if missing != 0 && missing & !graph.strong == 0 {
            let rest = members.iter().copied();
            again.extend(rest.filter(|state| graph.enabled(*state) & missing == 0));
        }
    }

    /// Returns the classes that a fair run through all `members` must take: those that are enabled
    /// in all of them, and the strongly fair classes that are enabled in any.
    pub fn required(&self, members: &[u32]) -> Classes {
        let enabled = members.iter().map(|state| self.graph.enabled(*state));
        let (always, ever) = enabled.fold((Classes::MAX, 0), |(always, ever), here| {
            (always & here, ever | here)
        });
        always | (ever & self.graph.strong)
    }

    /// Returns whether an edge stays within `component`.
    pub fn stays(&self, component: u32, edge: usize) -> bool {
        let to = self.of.get(self.graph.to[edge] as usize);
        to == Some(&component)
    }
}
