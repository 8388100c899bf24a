//! Tests the fair-cycle search on small graphs that expose known mistakes of liveness checkers.

use super::{Class, Graph, Step, Taken};
use stateright::{Checker as _, Model, Property};

/// Builds a graph from the target and class of each state's edges.
fn graph(states: &[&[(u32, Option<u8>)]]) -> Graph {
    let mut graph = Graph::default();
    for steps in states {
        let class = |number: u8| {
            let class = Class::new(number)?;
            Some(if Some(number) == TIMER {
                class.strong()
            } else {
                class
            })
        };
        graph.add(steps.iter().map(|(to, number)| Step {
            to: *to,
            class: number.and_then(class),
        }));
    }
    graph
}

/// Returns the states on the path and on the cycle of the violating run from state 0.
fn against(graph: &Graph, goal: &[bool]) -> Option<(Vec<u32>, Vec<u32>)> {
    let lasso = graph.violation(&[0], goal);
    let states = |steps: &[Taken]| steps.iter().map(|taken| taken.to).collect();
    lasso.map(|lasso| (states(&lasso.stem), states(&lasso.cycle)))
}

const SERVER: Option<u8> = Some(0);
const LINK: Option<u8> = Some(1);
/// A class with strong fairness.
const TIMER: Option<u8> = Some(9);
const CLIENT: Option<u8> = None;

#[test]
fn eventually_always_rejects_an_oscillating_run() {
    let cycle_graph = graph(&[&[(1, SERVER)], &[(0, SERVER)]]);
    let holds = [true, false];
    let found = against(&cycle_graph, &holds);
    assert_eq!(found, Some((vec![], vec![1, 0])));
}

#[test]
fn run_may_stutter_when_no_fair_step_is_enabled() {
    let ends = graph(&[&[(1, SERVER)], &[]]);
    let stuck = Some((vec![1], vec![]));
    assert_eq!(against(&ends, &[true, false]), stuck);
    // A run may wait forever for a client, but not for an enabled server.
    let waits = graph(&[&[(1, CLIENT)], &[]]);
    let found = against(&waits, &[false, true]);
    assert_eq!(found, Some((vec![], vec![])));
    let extend_through = graph(&[&[(1, SERVER)], &[]]);
    let found = against(&extend_through, &[false, true]);
    assert_eq!(found, None);
}

#[test]
fn stuttering_is_not_a_fair_step() {
    // The server is always enabled, and stuttering must not count as its step.
    let extend_through = graph(&[&[(1, SERVER)], &[(1, SERVER)]]);
    assert_eq!(against(&extend_through, &[false, true]), None);
    // A self-loop, however, is a real step.
    let cycle_graph = graph(&[&[(0, SERVER), (1, SERVER)], &[]]);
    let found = against(&cycle_graph, &[false, true]);
    assert_eq!(found, Some((vec![], vec![0])));
}

#[test]
fn cycle_that_starves_a_link_is_unfair() {
    // In both states of the cycle the link could deliver.
    let waits = graph(&[&[(1, SERVER), (2, LINK)], &[(0, SERVER), (2, LINK)], &[]]);
    let holds = [false, false, true];
    assert_eq!(against(&waits, &holds), None);
    // Here the link is enabled only intermittently, so weak fairness does not force it.
    let at_times = graph(&[&[(1, SERVER), (2, LINK)], &[(0, SERVER)], &[]]);
    let found = against(&at_times, &holds);
    assert_eq!(found, Some((vec![], vec![1, 0])));
}

#[test]
fn a_timer_fires_in_the_end_though_it_is_not_due_all_the_time() {
    let at_times = graph(&[&[(1, SERVER), (2, TIMER)], &[(0, SERVER)], &[]]);
    let holds = [false, false, true];
    assert_eq!(against(&at_times, &holds), None);
    // The states 1 and 3 form a cycle in which the timer is never enabled.
    let without = graph(&[
        &[(1, SERVER), (2, TIMER)],
        &[(0, CLIENT), (3, SERVER)],
        &[],
        &[(1, SERVER)],
    ]);
    let holds = [false, false, true, false];
    let found = against(&without, &holds);
    assert_eq!(found, Some((vec![1], vec![3, 1])));
    // Here the timer fires and leads back into the cycle.
    let taken = graph(&[&[(1, SERVER), (0, TIMER)], &[(0, SERVER)]]);
    let found = against(&taken, &[false; 2]);
    assert_eq!(found, Some((vec![], vec![1, 0, 0])));
}

#[test]
fn cycle_through_a_visited_state_is_found() {
    // State 1 leads to the goal 3. The edge from 2 to the already visited state 1 closes a cycle.
    let joins = graph(&[
        &[(1, SERVER), (2, LINK)],
        &[(3, SERVER), (2, LINK)],
        &[(1, SERVER)],
        &[],
    ]);
    let holds = [false, false, false, true];
    let found = against(&joins, &holds);
    assert_eq!(found, Some((vec![1], vec![2, 1])));
}

#[test]
fn cycle_takes_every_required_class() {
    // Each of three loops takes a different class, and all classes are enabled in every state.
    let all = |to: u32| [(to, Some(0)), (to, Some(1)), (to, Some(2))];
    let leaves: [&[_]; 4] = [
        &[(1, Some(0)), (2, Some(1)), (3, Some(2))],
        &[(0, Some(0)), (4, Some(1)), (4, Some(2))],
        &[(4, Some(0)), (0, Some(1)), (4, Some(2))],
        &[(4, Some(0)), (4, Some(1)), (0, Some(2))],
    ];
    let end = all(4);
    let clover = graph(&[leaves[0], leaves[1], leaves[2], leaves[3], &end]);
    let holds = [false, false, false, false, true];
    let (stem, cycle) = against(&clover, &holds).expect("it is fair");
    assert_eq!((stem, cycle.len()), (vec![], 6), "each leaf once");
}

#[test]
fn unexplored_states_are_not_dead_ends() {
    let lasso = against(&graph(&[&[(1, SERVER)]]), &[false; 2]);
    assert_eq!(lasso, None, "state 1 is unexplored, not a dead end");
}

/// A model given by the successors of each state. Every run should reach state 1.
#[derive(Clone, Copy)]
struct Edges(&'static [&'static [u32]]);

impl Model for Edges {
    type State = u32;
    type Action = u32;

    fn init_states(&self) -> Vec<u32> {
        vec![0]
    }

    fn actions(&self, state: &u32, actions: &mut Vec<u32>) {
        actions.extend(self.0[*state as usize]);
    }

    fn next_state(&self, _: &u32, to: u32) -> Option<u32> {
        Some(to)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::eventually("there", |_, state| *state == 1)]
    }
}

impl Edges {
    fn passes_with_stateright(self) -> bool {
        self.checker().spawn_bfs().join().discoveries().is_empty()
    }

    /// Returns a run that never reaches state 1, which is treated as a final state.
    fn violating_run(self) -> Option<(Vec<u32>, Vec<u32>)> {
        let steps = |to: &&[u32]| to.iter().map(|to| (*to, SERVER)).collect();
        let mut states: Vec<Vec<_>> = self.0.iter().map(steps).collect();
        states[1].clear();
        let states: Vec<_> = states.iter().map(Vec::as_slice).collect();
        let is_there: Vec<_> = (0..states.len()).map(|state| state == 1).collect();
        against(&graph(&states), &is_there)
    }
}

#[test]
fn a_run_that_joins_a_good_one_too_late_is_found_though_stateright_overlooks_it() {
    assert!(!Edges(&[&[1, 2], &[], &[3], &[]]).passes_with_stateright());
    let joins = Edges(&[&[1, 2], &[3], &[3], &[]]);
    assert!(joins.passes_with_stateright());
    assert_eq!(joins.violating_run(), Some((vec![2, 3], vec![])));
}

#[test]
fn a_run_in_a_circle_is_found_though_stateright_overlooks_it() {
    let cycle_graph = Edges(&[&[1, 2], &[], &[0]]);
    assert!(cycle_graph.passes_with_stateright());
    assert_eq!(cycle_graph.violating_run(), Some((vec![], vec![2, 0])));
}
