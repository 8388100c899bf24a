//! Type erasure for models, so that generic code is compiled once instead of once per model.
//!
//! The explorer, replays, stateright's checker and the exact count use it for every model, and the
//! search uses it for small models. An erased model takes the same single steps as the original,
//! with one optional exception: see [`AnyModel::keep_idle_steps`].

use super::checked::StateLine;
use super::checked::{Checked, ModelInfo};
use super::coverage::Coverage;
use super::properties::{self, IndexedProperties};
use crate::explore::display::svg::Diagram;
use crate::search::engine::{Expand, Successor, fingerprint};
use serde_json::Value;
use stateright::{Expectation, Model, Property};
use std::any::Any;
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A type-erased model.
#[derive(Clone)]
pub struct AnyModel {
    model: Arc<dyn Erased>,
    /// Whether an action without an effect is a self-loop instead of being omitted.
    keeps_idle_steps: bool,
}

/// A state of an [`AnyModel`].
#[derive(Clone)]
pub struct AnyState {
    state: Arc<dyn Erasable>,
    hash: u64,
}

/// An action of an [`AnyModel`].
#[derive(Clone)]
pub struct AnyAction(Arc<dyn Erasable>);

impl AnyModel {
    /// Erases the type of `model`.
    pub fn of(model: impl Checked + Send + 'static) -> Self {
        let mut invariants = Vec::new();
        let mut witnesses = Vec::new();
        for property in model.properties() {
            match property.expectation {
                Expectation::Always => invariants.push(property),
                _ => witnesses.push(property),
            }
        }
        let model = Arc::new(WithProperties {
            model,
            invariants,
            witnesses,
        });
        Self {
            model,
            keeps_idle_steps: false,
        }
    }

    /// Returns the successors that a search of the original model visits. With partial-order
    /// reduction, these are several steps away.
    pub(crate) fn reduced_successors(&self, state: &AnyState) -> Vec<AnyState> {
        let ends = self.model.sequence_ends(state);
        ends.unwrap_or_else(|| self.model.successors(state))
    }

    /// Turns actions without an effect into self-loops. A search omits such actions, but the
    /// explorer should show them.
    pub fn keep_idle_steps(self) -> Self {
        Self {
            keeps_idle_steps: true,
            ..self
        }
    }
}

/// A value that an [`AnyState`] or an [`AnyAction`] can hold.
trait Erasable: Any + Debug + Send + Sync {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: Any + Debug + PartialEq + Send + Sync> Erasable for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

/// Downcasts a state or an action to the type of its model.
fn inner<T: Any>(erased: &Arc<dyn Erasable>) -> &T {
    let any: &dyn Any = &**erased;
    any.downcast_ref()
        .expect("the state or action belongs to this model")
}

impl AnyState {
    fn of<S: Any + Debug + PartialEq + Hash + Send + Sync>(state: S) -> Self {
        Self {
            hash: fingerprint(&state),
            state: Arc::new(state),
        }
    }
}

impl Debug for AnyState {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.state.fmt(f)
    }
}

impl PartialEq for AnyState {
    fn eq(&self, other: &Self) -> bool {
        self.state.equals(&*other.state)
    }
}

impl Hash for AnyState {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl Debug for AnyAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PartialEq for AnyAction {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(&*other.0)
    }
}

/// A model and its properties.
struct WithProperties<M: Checked> {
    model: M,
    invariants: Vec<Property<M>>,
    witnesses: Vec<Property<M>>,
}

/// The object-safe counterpart of [`Checked`] and its supertraits.
trait Erased: Send + Sync {
    fn init_states(&self) -> Vec<AnyState>;
    fn actions(&self, state: &AnyState) -> Vec<AnyAction>;
    fn next_state(&self, state: &AnyState, action: &AnyAction) -> Option<AnyState>;
    fn successors(&self, state: &AnyState) -> Vec<AnyState>;
    fn sequence_ends(&self, state: &AnyState) -> Option<Vec<AnyState>>;
    fn collisions(&self) -> f64;
    /// Returns the ids of the invariants and the ids of the witnesses, in index order.
    fn property_ids(&self) -> [Vec<&'static str>; 2];
    fn holds(&self, index: usize, state: &AnyState) -> bool;
    fn is_witness(&self, index: usize, state: &AnyState) -> bool;
    fn description(&self, action: &AnyAction) -> String;
    fn info(&self) -> ModelInfo;
    fn lines(&self, before: Option<&AnyState>, state: &AnyState) -> Vec<StateLine>;
    fn reason(&self, before: &AnyState, action: &AnyAction) -> Option<String>;
    fn sent(&self, before: &AnyState, after: &AnyState) -> Vec<String>;
    fn action_to_json(&self, action: &AnyAction) -> Value;
    fn violated(&self, state: &AnyState) -> Vec<&'static str>;
    fn explain(
        &self,
        property: &str,
        step: Option<(&AnyState, &AnyAction)>,
        state: &AnyState,
    ) -> Option<String>;
    fn diagram(&self, path: &[(AnyState, Option<AnyAction>)]) -> Diagram;
    fn is_same(&self, one: &AnyState, other: &AnyState) -> bool;
    fn disable_caches(&mut self);
    fn coverage(&self) -> Option<&Coverage>;
    fn epilogue(&self, last: &AnyState, property: &str) -> String;
}

impl<M: Checked + Send> Erased for WithProperties<M> {
    fn init_states(&self) -> Vec<AnyState> {
        let states = self.model.init_states();
        states.into_iter().map(AnyState::of).collect()
    }

    fn actions(&self, state: &AnyState) -> Vec<AnyAction> {
        let mut actions = Vec::new();
        self.model.actions(inner(&state.state), &mut actions);
        let erased = |action| AnyAction(Arc::new(action));
        actions.into_iter().map(erased).collect()
    }

    fn next_state(&self, state: &AnyState, action: &AnyAction) -> Option<AnyState> {
        let action = inner::<M::Action>(&action.0).clone();
        let next = self.model.next_state(inner(&state.state), action);
        next.map(AnyState::of)
    }

    fn successors(&self, state: &AnyState) -> Vec<AnyState> {
        let state = inner(&state.state);
        let mut actions = Vec::new();
        self.model.actions(state, &mut actions);
        let next = |action| self.model.next_state(state, action);
        let next = actions.into_iter().filter_map(next);
        next.map(AnyState::of).collect()
    }

    fn sequence_ends(&self, state: &AnyState) -> Option<Vec<AnyState>> {
        let sequences = self.model.step_sequences(inner(&state.state))?;
        let ends = sequences.into_iter().filter_map(|mut states| states.pop());
        Some(ends.map(AnyState::of).collect())
    }

    fn collisions(&self) -> f64 {
        self.model.collisions()
    }

    fn property_ids(&self) -> [Vec<&'static str>; 2] {
        let all = [&self.invariants, &self.witnesses];
        all.map(|properties| properties.iter().map(|property| property.name).collect())
    }

    fn holds(&self, index: usize, state: &AnyState) -> bool {
        (self.invariants[index].condition)(&self.model, inner(&state.state))
    }

    fn is_witness(&self, index: usize, state: &AnyState) -> bool {
        (self.witnesses[index].condition)(&self.model, inner(&state.state))
    }

    fn description(&self, action: &AnyAction) -> String {
        self.model.format_action(inner(&action.0))
    }

    fn info(&self) -> ModelInfo {
        self.model.info()
    }

    fn lines(&self, before: Option<&AnyState>, state: &AnyState) -> Vec<StateLine> {
        let before = before.map(|before| inner(&before.state));
        self.model.lines(before, inner(&state.state))
    }

    fn reason(&self, before: &AnyState, action: &AnyAction) -> Option<String> {
        self.model.reason(inner(&before.state), inner(&action.0))
    }

    fn sent(&self, before: &AnyState, after: &AnyState) -> Vec<String> {
        self.model.sent(inner(&before.state), inner(&after.state))
    }

    fn action_to_json(&self, action: &AnyAction) -> Value {
        self.model.action_to_json(inner(&action.0))
    }

    fn violated(&self, state: &AnyState) -> Vec<&'static str> {
        self.model.violated(inner(&state.state))
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&AnyState, &AnyAction)>,
        state: &AnyState,
    ) -> Option<String> {
        let step = step.map(|(before, action)| (inner(&before.state), inner(&action.0)));
        self.model.explain(property, step, inner(&state.state))
    }

    fn diagram(&self, path: &[(AnyState, Option<AnyAction>)]) -> Diagram {
        let path = path.iter().map(|(state, action)| {
            let action = action.as_ref().map(|action| inner::<M::Action>(&action.0));
            (inner::<M::State>(&state.state).clone(), action.cloned())
        });
        self.model.diagram(&path.collect::<Vec<_>>())
    }

    fn is_same(&self, one: &AnyState, other: &AnyState) -> bool {
        self.model.is_same(inner(&one.state), inner(&other.state))
    }

    fn disable_caches(&mut self) {
        self.model.disable_caches();
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.model.coverage()
    }

    fn epilogue(&self, last: &AnyState, property: &str) -> String {
        self.model.epilogue(inner(&last.state), property)
    }
}

impl IndexedProperties for AnyModel {
    fn holds(&self, index: usize, state: &AnyState) -> bool {
        self.model.holds(index, state)
    }

    fn is_witness(&self, index: usize, state: &AnyState) -> bool {
        self.model.is_witness(index, state)
    }
}

impl Model for AnyModel {
    type State = AnyState;
    type Action = AnyAction;

    fn init_states(&self) -> Vec<AnyState> {
        self.model.init_states()
    }

    fn actions(&self, state: &AnyState, actions: &mut Vec<AnyAction>) {
        actions.extend(self.model.actions(state));
    }

    fn next_state(&self, state: &AnyState, action: AnyAction) -> Option<AnyState> {
        let idle = || self.keeps_idle_steps.then(|| state.clone());
        self.model.next_state(state, &action).or_else(idle)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let [invariants, witnesses] = self.model.property_ids();
        let invariants = (0..).zip(invariants);
        let invariants = invariants.map(|(index, id)| properties::invariant(id, index));
        let witnesses = (0..).zip(witnesses);
        let witnesses = witnesses.map(|(index, id)| properties::witness(id, index));
        invariants.chain(witnesses).collect()
    }

    fn format_action(&self, action: &AnyAction) -> String {
        self.model.description(action)
    }
}

impl Expand for AnyModel {
    type Memory = ();

    fn collisions(&self) -> f64 {
        self.model.collisions()
    }

    fn successors(&self, (): &(), states: &[AnyState], found: &mut Vec<Successor<AnyState>>) {
        for (parent, state) in states.iter().enumerate() {
            let next = self.model.successors(state).into_iter();
            found.extend(next.map(|state| Successor {
                hash: fingerprint(&state),
                parent,
                state,
            }));
        }
    }
}

impl Checked for AnyModel {
    fn info(&self) -> ModelInfo {
        self.model.info()
    }

    fn lines(&self, before: Option<&AnyState>, state: &AnyState) -> Vec<StateLine> {
        self.model.lines(before, state)
    }

    fn reason(&self, before: &AnyState, action: &AnyAction) -> Option<String> {
        self.model.reason(before, action)
    }

    fn sent(&self, before: &AnyState, after: &AnyState) -> Vec<String> {
        self.model.sent(before, after)
    }

    fn action_to_json(&self, action: &AnyAction) -> Value {
        self.model.action_to_json(action)
    }

    fn violated(&self, state: &AnyState) -> Vec<&'static str> {
        self.model.violated(state)
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&AnyState, &AnyAction)>,
        state: &AnyState,
    ) -> Option<String> {
        self.model.explain(property, step, state)
    }

    fn diagram(&self, path: &[(AnyState, Option<AnyAction>)]) -> Diagram {
        self.model.diagram(path)
    }

    fn is_same(&self, one: &AnyState, other: &AnyState) -> bool {
        self.model.is_same(one, other)
    }

    fn disable_caches(&mut self) {
        let model = Arc::get_mut(&mut self.model);
        model.expect("the model is not shared").disable_caches();
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.model.coverage()
    }

    fn epilogue(&self, last: &AnyState, property: &str) -> String {
        self.model.epilogue(last, property)
    }
}
