//! Five mistakes that searches for liveness have made, each on a graph that shows it, and what is found on larger ones.

use super::{Class, Graph, Lasso, Step, Taken, Wish};
use stateright::{Checker as _, Model, Property};

/// A graph by its steps: for each state where they lead, and their classes.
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
            is_progress: false,
        }));
    }
    graph
}

/// The states of the way and of the cycle of the run that is found from state 0.
fn against(graph: &Graph, wish: Wish) -> Option<(Vec<u32>, Vec<u32>)> {
    let (lasso, _) = graph.against(&[0], wish);
    let states = |steps: &[Taken]| steps.iter().map(|taken| taken.to).collect();
    lasso.map(|lasso| (states(&lasso.way), states(&lasso.cycle)))
}

const SERVER: Option<u8> = Some(0);
const LINK: Option<u8> = Some(1);
/// What happens in the end if it is possible again and again.
const TIMER: Option<u8> = Some(9);
const CLIENT: Option<u8> = None;

#[test]
fn what_must_hold_for_ever_must_not_hold_now_and_then() {
    let turns = graph(&[&[(1, SERVER)], &[(0, SERVER)]]);
    let holds = [true, false];
    assert_eq!(against(&turns, Wish::AgainAndAgain(&holds)), None);
    let found = against(&turns, Wish::InTheEndForEver(&holds));
    assert_eq!(found, Some((vec![], vec![1, 0])));
}

#[test]
fn a_run_may_stand_still_at_its_end() {
    let ends = graph(&[&[(1, SERVER)], &[]]);
    let stuck = Some((vec![1], vec![]));
    assert_eq!(against(&ends, Wish::AgainAndAgain(&[true, false])), stuck);
    assert_eq!(against(&ends, Wish::InTheEndForEver(&[true, false])), stuck);
    // It may also wait for ever for a client. But not where a server can go on.
    let waits = graph(&[&[(1, CLIENT)], &[]]);
    let found = against(&waits, Wish::AgainAndAgain(&[false, true]));
    assert_eq!(found, Some((vec![], vec![])));
    let goes_on = graph(&[&[(1, SERVER)], &[]]);
    let found = against(&goes_on, Wish::AgainAndAgain(&[false, true]));
    assert_eq!(found, None);
}

#[test]
fn to_stand_still_is_no_step_that_was_taken() {
    // The server can always go on, and must not be taken to have done so while nothing happens.
    let goes_on = graph(&[&[(1, SERVER)], &[(1, SERVER)]]);
    assert_eq!(against(&goes_on, Wish::AgainAndAgain(&[false, true])), None);
    // A step that leads back to the same state is another matter.
    let turns = graph(&[&[(0, SERVER), (1, SERVER)], &[]]);
    let found = against(&turns, Wish::AgainAndAgain(&[false, true]));
    assert_eq!(found, Some((vec![], vec![0])));
}

#[test]
fn a_cycle_that_keeps_a_link_waiting_for_ever_is_none() {
    // In both states of the cycle the link could deliver.
    let waits = graph(&[&[(1, SERVER), (2, LINK)], &[(0, SERVER), (2, LINK)], &[]]);
    let holds = [false, false, true];
    assert_eq!(against(&waits, Wish::AgainAndAgain(&holds)), None);
    // Here it can only now and then: what is possible again and again, but never for long, need not happen.
    let at_times = graph(&[&[(1, SERVER), (2, LINK)], &[(0, SERVER)], &[]]);
    let found = against(&at_times, Wish::AgainAndAgain(&holds));
    assert_eq!(found, Some((vec![], vec![1, 0])));
}

#[test]
fn a_timer_fires_in_the_end_though_it_is_not_due_all_the_time() {
    let at_times = graph(&[&[(1, SERVER), (2, TIMER)], &[(0, SERVER)], &[]]);
    let holds = [false, false, true];
    assert_eq!(against(&at_times, Wish::AgainAndAgain(&holds)), None);
    // A part of the component does without it: 1 and 3 lead to each other.
    let without = graph(&[
        &[(1, SERVER), (2, TIMER)],
        &[(0, CLIENT), (3, SERVER)],
        &[],
        &[(1, SERVER)],
    ]);
    let holds = [false, false, true, false];
    let found = against(&without, Wish::AgainAndAgain(&holds));
    assert_eq!(found, Some((vec![1], vec![3, 1])));
    // And here it is taken, and leads back.
    let taken = graph(&[&[(1, SERVER), (0, TIMER)], &[(0, SERVER)]]);
    let found = against(&taken, Wish::AgainAndAgain(&[false; 2]));
    assert_eq!(found, Some((vec![], vec![1, 0, 0])));
}

#[test]
fn a_cycle_counts_whose_way_joins_a_state_that_is_known() {
    // From 0 to 1 and on to 3, where it ends well; and from 0 to 2, which comes back to 1 that is known by then, from where 2 is
    // reached again.
    let joins = graph(&[
        &[(1, SERVER), (2, LINK)],
        &[(3, SERVER), (2, LINK)],
        &[(1, SERVER)],
        &[],
    ]);
    let holds = [false, false, false, true];
    let found = against(&joins, Wish::AgainAndAgain(&holds));
    assert_eq!(found, Some((vec![1], vec![2, 1])));
}

#[test]
fn a_cycle_takes_everything_that_is_owed() {
    // A clover: each leaf takes another class, and all classes are possible everywhere.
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
    let (way, cycle) = against(&clover, Wish::AgainAndAgain(&holds)).expect("it is fair");
    assert_eq!((way, cycle.len()), (vec![], 6), "each leaf once");
}

#[test]
fn progress_will_do_and_what_was_not_explored_is_no_end() {
    let step = |to, is_progress| Step {
        to,
        class: Class::new(0),
        is_progress,
    };
    let mut ahead = Graph::default();
    ahead.add([step(1, false)]);
    ahead.add([step(0, true)]);
    let never = [false; 3];
    let lasso = ahead.against(&[0], Wish::AgainAndAgain(&never)).0;
    assert_eq!(lasso, None);
    let lasso = ahead.against(&[0], Wish::InTheEndForEver(&never)).0;
    assert!(lasso.is_some(), "progress is no answer to this");
    let mut cut_off = Graph::default();
    cut_off.add([step(1, false)]);
    let lasso: Option<Lasso> = cut_off.against(&[0], Wish::InTheEndForEver(&never)).0;
    assert_eq!(lasso, None, "nobody knows where state 1 leads");
}

/// For each state where it leads. Every run should come to state 1.
#[derive(Clone, Copy)]
struct Ways(&'static [&'static [u32]]);

impl Model for Ways {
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

impl Ways {
    fn passes_with_stateright(self) -> bool {
        self.checker().spawn_bfs().join().discoveries().is_empty()
    }

    /// The run that never comes there. Who has come there has arrived, and stays.
    fn astray(self) -> Option<(Vec<u32>, Vec<u32>)> {
        let steps = |to: &&[u32]| to.iter().map(|to| (*to, SERVER)).collect();
        let mut states: Vec<Vec<_>> = self.0.iter().map(steps).collect();
        states[1].clear();
        let states: Vec<_> = states.iter().map(Vec::as_slice).collect();
        let is_there: Vec<_> = (0..states.len()).map(|state| state == 1).collect();
        against(&graph(&states), Wish::AgainAndAgain(&is_there))
    }
}

#[test]
fn a_run_that_joins_a_good_one_too_late_is_found_though_stateright_overlooks_it() {
    assert!(!Ways(&[&[1, 2], &[], &[3], &[]]).passes_with_stateright());
    let joins = Ways(&[&[1, 2], &[3], &[3], &[]]);
    assert!(joins.passes_with_stateright());
    assert_eq!(joins.astray(), Some((vec![2, 3], vec![])));
}

#[test]
fn a_run_in_a_circle_is_found_though_stateright_overlooks_it() {
    let turns = Ways(&[&[1, 2], &[], &[0]]);
    assert!(turns.passes_with_stateright());
    assert_eq!(turns.astray(), Some((vec![], vec![2, 0])));
}
