//! Adds the invariant [`NO_PANIC`] to any model, for traces, replays and the explorer.
//!
//! A step that panics leads to a final state, which looks like the state before the step and
//! violates the invariant. A state also violates it if the evaluation of a property panics there,
//! as a liveness property can when it runs the handlers.

#[cfg(test)]
mod tests;

use crate::explore::checked::{Checked, ModelInfo, StateLine};
use crate::explore::coverage::Coverage;
use crate::explore::display::svg::Diagram;
use crate::explore::properties::{self, IndexedProperties};
use crate::explore::trace::{self, TraceReport};
use crate::search::engine::{Discovery, Expand, Outcome, Path, PathStep, fingerprint};
use crate::search::panics::{NO_PANIC, Panic, catch};
use serde_json::Value;
use stateright::{Expectation, Model, Property};
use std::collections::{BTreeSet, VecDeque};
use std::fmt::{self, Debug, Formatter};

/// The number of states after which [`Guarded::steps_to_panic`] gives up.
const MAX_STATES_TO_PANIC: usize = 200_000;

/// A model whose panics are violations. Its actions have the same indices as the original ones.
pub struct Guarded<'a, M: Model> {
    model: &'a M,
    invariants: Vec<Property<M>>,
    witnesses: Vec<Property<M>>,
}

/// A state of a [`Guarded`] model.
#[derive(Clone, PartialEq, Hash)]
pub enum State<S> {
    Running(S),
    /// A step has panicked in this state. Without a state, the start of the model has panicked.
    Panicked(Option<S>, Box<Panic>),
}

impl<S> State<S> {
    fn running(&self) -> Option<&S> {
        match self {
            Self::Running(state) => Some(state),
            Self::Panicked(..) => None,
        }
    }

    fn shown(&self) -> Option<&S> {
        match self {
            Self::Running(state) => Some(state),
            Self::Panicked(state, _) => state.as_ref(),
        }
    }
}

impl<S: Debug> Debug for State<S> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Running(state) => state.fmt(f),
            Self::Panicked(_, panic) => write!(f, "BROKEN: {NO_PANIC}: {panic}"),
        }
    }
}

impl<'a, M: Checked> Guarded<'a, M> {
    pub fn new(model: &'a M) -> Self {
        let all = model.properties().into_iter();
        let (invariants, witnesses) = all.partition(|it| it.expectation == Expectation::Always);
        Self {
            model,
            invariants,
            witnesses,
        }
    }

    /// Builds the trace to a discovery of a search of the original model.
    pub fn counterexample(&self, outcome: &Outcome, discovery: &Discovery) -> TraceReport {
        let mut path = self.path_to(outcome, discovery);
        if discovery.property != NO_PANIC {
            return TraceReport::of(self, &path, Some(discovery.property));
        }
        for index in self.steps_to_panic(path.last()) {
            self.push_step(&mut path, index);
        }
        let mut report = TraceReport::of(self, &path, Some(NO_PANIC));
        if report.trace.explanation.is_none()
            && let Some(last) = path.last().running()
        {
            let states = std::slice::from_ref(last);
            let expand = || {
                self.model
                    .successors(&Default::default(), states, &mut Vec::new())
            };
            let panic = catch(expand).err();
            report.trace.explanation = panic.map(|it| format!("in the next transition, {it}"));
        }
        report
    }

    fn path_to(&self, outcome: &Outcome, discovery: &Discovery) -> Path<Self> {
        let mut initial = self.init_states();
        let original = initial[0]
            .running()
            .map(|_| outcome.path(self.model, discovery));
        let init_index = original.as_ref().map_or(0, |path| path.init_index);
        let mut path = Path {
            init_index,
            init: initial.swap_remove(init_index),
            steps: Vec::new(),
        };
        for step in original.iter().flat_map(|path| &path.steps) {
            self.push_step(&mut path, step.index);
        }
        path
    }

    fn push_step(&self, path: &mut Path<Self>, index: usize) {
        let action = self.enabled(path.last()).swap_remove(index);
        let state = self.next_state(path.last(), action.clone());
        let state = state.expect("the model is deterministic");
        path.steps.push(PathStep {
            index,
            action,
            state,
        });
    }

    /// Returns the indices of the actions that lead from `start` to a panic, or none if it finds no
    /// panic. The engine knows only the state whose expansion has panicked, and a reduction may
    /// have merged several steps into that transition.
    fn steps_to_panic(&self, start: &State<M::State>) -> Vec<usize> {
        let mut seen = BTreeSet::from([fingerprint(start)]);
        let mut queue = VecDeque::from([(start.clone(), Vec::new())]);
        while let Some((state, steps)) = queue.pop_front()
            && seen.len() < MAX_STATES_TO_PANIC
        {
            if self.explain(NO_PANIC, None, &state).is_some() {
                return steps;
            }
            let actions = self.enabled(&state);
            // A long sequence without choices must not make the other branches as deep.
            let is_forced = actions.len() == 1;
            for (index, action) in actions.into_iter().enumerate() {
                let next = self.next_state(&state, action);
                let Some(next) = next.filter(|it| seen.insert(fingerprint(it))) else {
                    continue;
                };
                let steps = [&steps[..], &[index]].concat();
                match next {
                    State::Panicked(..) => return steps,
                    State::Running(_) if is_forced => queue.push_front((next, steps)),
                    State::Running(_) => queue.push_back((next, steps)),
                }
            }
        }
        Vec::new()
    }

    /// Returns the actions that are enabled in `state`.
    pub fn enabled(&self, state: &State<M::State>) -> Vec<M::Action> {
        let mut actions = Vec::new();
        let listed = Self::ask(state, |state| self.model.actions(state, &mut actions));
        listed.map_or_else(Vec::new, |()| actions)
    }

    /// Returns the panic that has led to `state`, or that occurs when it is evaluated.
    fn panic_in(&self, state: &State<M::State>) -> Option<Panic> {
        let state = match state {
            State::Running(state) => state,
            State::Panicked(_, panic) => return Some(Panic::clone(panic)),
        };
        let evaluate = || {
            self.model.actions(state, &mut Vec::new());
            for property in self.invariants.iter().chain(&self.witnesses) {
                (property.condition)(self.model, state);
            }
        };
        catch(evaluate).err()
    }

    /// Returns whether the original model reports panics itself, as a recorded simulation does.
    fn is_redundant(&self) -> bool {
        self.invariants.iter().any(|it| it.name == NO_PANIC)
    }

    /// Queries the original model. Returns `None` after a panic, or if the query panics.
    fn ask<R>(state: &State<M::State>, query: impl FnOnce(&M::State) -> R) -> Option<R> {
        let state = state.running()?;
        catch(|| query(state)).ok()
    }
}

impl<M: Checked> IndexedProperties for Guarded<'_, M> {
    fn holds(&self, index: usize, state: &Self::State) -> bool {
        let condition = self.invariants[index].condition;
        Self::ask(state, |state| condition(self.model, state)).unwrap_or(true)
    }

    fn is_witness(&self, index: usize, state: &Self::State) -> bool {
        let condition = self.witnesses[index].condition;
        Self::ask(state, |state| condition(self.model, state)).unwrap_or(false)
    }
}

impl<M: Checked> Model for Guarded<'_, M> {
    type State = State<M::State>;
    type Action = M::Action;

    fn init_states(&self) -> Vec<Self::State> {
        match catch(|| self.model.init_states()) {
            Ok(states) => states.into_iter().map(State::Running).collect(),
            Err(panic) => vec![State::Panicked(None, panic.into())],
        }
    }

    fn actions(&self, state: &Self::State, actions: &mut Vec<M::Action>) {
        actions.extend(self.enabled(state));
    }

    fn next_state(&self, state: &Self::State, action: M::Action) -> Option<Self::State> {
        let state = state.running()?;
        match catch(|| self.model.next_state(state, action)) {
            Ok(next) => next.map(State::Running),
            Err(panic) => Some(State::Panicked(Some(state.clone()), panic.into())),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let invariants = self.invariants.iter().enumerate();
        let invariants = invariants.map(|(index, it)| properties::invariant(it.name, index));
        let no_panic = Property::<Self>::always(NO_PANIC, |it, state| it.panic_in(state).is_none());
        let no_panic = (!self.is_redundant()).then_some(no_panic);
        let witnesses = self.witnesses.iter().enumerate();
        let witnesses = witnesses.map(|(index, it)| properties::witness(it.name, index));
        invariants.chain(no_panic).chain(witnesses).collect()
    }

    fn format_action(&self, action: &M::Action) -> String {
        self.model.format_action(action)
    }

    fn format_step(&self, before: &Self::State, action: M::Action) -> Option<String> {
        let after = self.next_state(before, action.clone())?;
        Some(trace::step_diff(self, before, &action, &after))
    }

    fn as_svg(&self, path: stateright::Path<Self::State, M::Action>) -> Option<String> {
        Some(self.diagram(&path.into_vec()).draw())
    }
}

impl<M: Checked> Expand for Guarded<'_, M> {
    type Memory = ();

    fn collisions(&self) -> f64 {
        self.model.collisions()
    }
}

impl<M: Checked> Checked for Guarded<'_, M> {
    fn info(&self) -> ModelInfo {
        self.model.info()
    }

    fn lines(&self, before: Option<&Self::State>, state: &Self::State) -> Vec<StateLine> {
        let lines = |state| self.model.lines(before.and_then(State::shown), state);
        state.shown().map_or_else(Vec::new, lines)
    }

    fn reason(&self, before: &Self::State, action: &M::Action) -> Option<String> {
        Self::ask(before, |before| self.model.reason(before, action))?
    }

    fn sent(&self, before: &Self::State, after: &Self::State) -> Vec<String> {
        let step = before.running().zip(after.running());
        step.map_or_else(Vec::new, |(before, after)| self.model.sent(before, after))
    }

    fn action_to_json(&self, action: &M::Action) -> Value {
        self.model.action_to_json(action)
    }

    fn violated(&self, state: &Self::State) -> Vec<&'static str> {
        let mut ids = Self::ask(state, |state| self.model.violated(state)).unwrap_or_default();
        ids.extend(self.panic_in(state).map(|_| NO_PANIC));
        ids
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&Self::State, &M::Action)>,
        state: &Self::State,
    ) -> Option<String> {
        if property == NO_PANIC && !self.is_redundant() {
            return self.panic_in(state).map(|panic| panic.to_string());
        }
        let step = step.and_then(|(before, action)| Some((before.running()?, action)));
        self.model.explain(property, step, state.running()?)
    }

    fn diagram(&self, path: &[(Self::State, Option<M::Action>)]) -> Diagram {
        let mut shown = Vec::new();
        for (state, action) in path {
            shown.extend(state.shown().map(|state| (state.clone(), action.clone())));
        }
        let Some(panic) = path.last().and_then(|(last, _)| self.panic_in(last)) else {
            return self.model.diagram(&shown);
        };
        // A model may repeat a step to draw it. The diagram then ends before the panic.
        let draw = |length| catch(|| self.model.diagram(&shown[..length])).ok();
        Diagram {
            violation: Some(format!("{NO_PANIC}: {panic}")),
            ..(1..=shown.len()).rev().find_map(draw).unwrap_or_default()
        }
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.model.coverage()
    }

    fn epilogue(&self, last: &Self::State, property: &str) -> String {
        Self::ask(last, |last| self.model.epilogue(last, property)).unwrap_or_default()
    }
}
