//! Describes a path through a model, and the steps enabled at its end, as JSON for the explorer.

use super::{Shown, step};
use crate::explore::checked::Checked;
use crate::explore::erased::{AnyAction, AnyState};
use crate::explore::guarded::State;
use serde_json::{Value, json};
use stateright::{Expectation, Model};

/// Describes the path at `address`, or returns `None` if the model has no such path.
///
/// An address such as `0/3/1` is the index of an initial state, followed by the index of the action
/// taken in each state.
pub fn describe(model: &Shown, address: &str) -> Option<Value> {
    let numbers = address.split('/').filter(|number| !number.is_empty());
    let numbers: Vec<usize> = numbers
        .map(|number| number.parse().ok())
        .collect::<Option<_>>()?;
    let (first, rest) = numbers.split_first()?;
    let mut state = model.init_states().into_iter().nth(*first)?;
    let mut steps = vec![describe_step(model, None, &state)];
    let mut path = Vec::new();
    for number in rest {
        let action = model.enabled(&state).into_iter().nth(*number)?;
        let next = model.next_state(&state, action.clone())?;
        steps.push(describe_step(model, Some((&state, &action)), &next));
        path.push((state, Some(action)));
        state = next;
    }
    let next = model.enabled(&state).into_iter().enumerate();
    let next = next.filter_map(|(number, action)| {
        let after = model.next_state(&state, action.clone())?;
        let mut json = describe_step(model, Some((&state, &action)), &after);
        json["step"] = number.into();
        Some(json)
    });
    let next: Vec<Value> = next.collect();
    path.push((state, None));
    Some(json!({
        "title": model.info().heading(),
        "steps": steps,
        "next": next,
        "diagram": step::diagram_to_json(&model.diagram(&path)),
    }))
}

fn describe_step(
    model: &Shown,
    step: Option<(&State<AnyState>, &AnyAction)>,
    state: &State<AnyState>,
) -> Value {
    let (before, action) = step.unzip();
    let mut json = step::to_json(model, before, action, state, &model.violated(state));
    json["witnesses"] = witnesses(model, state);
    json
}

/// Returns the ids of the witness conditions that `state` meets.
fn witnesses(model: &Shown, state: &State<AnyState>) -> Value {
    let properties = model.properties().into_iter();
    let sometimes = properties.filter(|property| property.expectation == Expectation::Sometimes);
    sometimes
        .filter(|property| (property.condition)(model, state))
        .map(|property| property.name)
        .collect()
}
