//! Tests that a panic in each part of a model becomes a counterexample.

use super::*;
use crate::explore::erased::AnyModel;
use crate::explore::exploration::Exploration;
use crate::explore::summary::{Witnesses, conclusion};
use crate::search::engine::{Limits, Successor};

/// A binary tree of numbers, named after the part that panics at [`BAD`].
#[derive(Clone, Copy, Debug, PartialEq)]
enum Tree {
    Start,
    Actions,
    Step,
    /// The search merges two steps into one transition, and the second one panics.
    MergedStep,
    Invariant,
}

/// The digits after the first are the actions that lead to this state.
const BAD: u32 = 0b1_0110_1001;

impl Tree {
    fn reach(self, part: Self, state: u32) {
        assert!(self != part || state != BAD, "{state} is bad");
    }
}

impl Model for Tree {
    type State = u32;
    type Action = u32;

    fn init_states(&self) -> Vec<u32> {
        self.reach(Self::Start, BAD);
        vec![1]
    }

    fn actions(&self, state: &u32, actions: &mut Vec<u32>) {
        self.reach(Self::Actions, *state);
        actions.extend((0..2).filter(|_| *state < 1 << 10));
    }

    fn next_state(&self, state: &u32, action: u32) -> Option<u32> {
        let next = 2 * state + action;
        self.reach(Self::Step, next);
        self.reach(Self::MergedStep, next);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::<Self>::always("positive", |tree, state| {
            tree.reach(Self::Invariant, *state);
            *state > 0
        })]
    }
}

impl Expand for Tree {
    type Memory = ();

    fn successors(&self, (): &(), states: &[u32], found: &mut Vec<Successor<u32>>) {
        for (parent, state) in states.iter().enumerate() {
            for mut sequence in self.step_sequences(state).unwrap() {
                let state = sequence.pop().unwrap();
                found.push(Successor {
                    hash: fingerprint(&state),
                    parent,
                    state,
                });
            }
        }
    }

    fn step_sequences(&self, state: &u32) -> Option<Vec<Vec<u32>>> {
        let mut all = Vec::new();
        for first in self.next_states(state) {
            if *self == Self::MergedStep {
                all.extend(self.next_states(&first).iter().map(|it| vec![first, *it]));
            } else {
                all.push(vec![first]);
            }
        }
        Some(all)
    }
}

impl Checked for Tree {
    fn info(&self) -> ModelInfo {
        ModelInfo::unmodified("tree", String::new(), String::new())
    }

    fn lines(&self, before: Option<&u32>, state: &u32) -> Vec<StateLine> {
        StateLine::compare(before.map(|it| [it.to_string()]), [state.to_string()])
    }

    fn sent(&self, _: &u32, _: &u32) -> Vec<String> {
        Vec::new()
    }

    fn action_to_json(&self, action: &u32) -> Value {
        (*action).into()
    }

    fn explain(&self, _: &str, _: Option<(&u32, &u32)>, _: &u32) -> Option<String> {
        None
    }

    fn diagram(&self, path: &[(u32, Option<u32>)]) -> Diagram {
        trace::diagram(self, path, Vec::new(), |_, _, _| {})
    }
}

#[test]
fn panic_is_a_violation_with_its_steps_message_and_location() {
    for tree in [
        Tree::Start,
        Tree::Actions,
        Tree::Step,
        Tree::MergedStep,
        Tree::Invariant,
    ] {
        let without_parents = Limits {
            max_states_with_parents: 10,
            ..Limits::none_in_tests(3)
        };
        for run in [
            tree.run(Limits::none(1), ""),
            tree.run(without_parents, ""),
            AnyModel::of(tree).run_by_stateright(Limits::none(1)),
        ] {
            let report = run.counterexample.as_ref().unwrap();
            let address = if tree == Tree::Start {
                "0"
            } else {
                "0/0/1/1/0/1/0/0/1"
            };
            assert_eq!(report.address, address, "{tree:?}");
            let why = report.trace.explanation.as_ref().unwrap();
            assert!(
                why.contains(file!()) && why.ends_with("361 is bad"),
                "{why}"
            );
            let replayed = AnyModel::of(tree).replay(&report.trace).unwrap();
            assert_eq!(replayed.trace, report.trace);
            let verdict = conclusion(&[run], 1, Witnesses::Optional).to_string();
            assert!(
                verdict.starts_with("FAILED: no_panic is violated"),
                "{verdict}"
            );
        }
    }
}

#[test]
fn search_for_an_expected_violation_reports_a_panic_with_its_trace() {
    let (outcome, trace) = Tree::Step.find_violation("tree", Limits::none(1), false);
    assert!(outcome.has_panicked() && trace.is_some());
}

#[test]
fn explorer_shows_the_step_that_panics() {
    let model = Guarded::new(&Tree::Step);
    let step = |action| model.format_step(&State::Running(BAD / 2), action).unwrap();
    assert!(!step(0).contains("BROKEN"));
    assert!(step(1).contains("BROKEN: no_panic: the code panics at"));
}
