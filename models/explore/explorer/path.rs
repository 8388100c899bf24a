//! Describes a path through a model, and the steps enabled at its end, as JSON for the explorer.

use crate::checked::Checked;
use crate::checked::StateLine;
use crate::erased::{AnyAction, AnyModel, AnyState};
use serde_json::{Value, json};
use stateright::{Expectation, Model};

/// Describes the path at `address`, or returns `None` if the model has no such path.
///
/// An address such as `0/3/1` is the index of an initial state, followed by the index of the action
/// taken in each state.
pub fn describe(model: &AnyModel, address: &str) -> Option<Value> {
    let numbers = address.split('/').filter(|number| !number.is_empty());
    let numbers: Vec<usize> = numbers
        .map(|number| number.parse().ok())
        .collect::<Option<_>>()?;
    let (first, rest) = numbers.split_first()?;
    let mut state = model.init_states().into_iter().nth(*first)?;
    let mut steps = vec![json!({
        "sentence": "initial state",
        "sent": [],
        "lines": lines(&model.lines(None, &state)),
        "broken": violations(model, None, &state),
        "witnesses": witnesses(model, &state),
    })];
    let mut path = Vec::new();
    for number in rest {
        let action = actions(model, &state).into_iter().nth(*number)?;
        let next = model.next_state(&state, action.clone())?;
        steps.push(json!({
            "sentence": sentence(model, &state, &action),
            "sent": model.sent(&state, &next),
            "lines": lines(&model.lines(Some(&state), &next)),
            "broken": violations(model, Some((&state, &action)), &next),
            "witnesses": witnesses(model, &next),
        }));
        path.push((state, Some(action)));
        state = next;
    }
    let next = actions(model, &state).into_iter().enumerate();
    let next = next.filter_map(|(number, action)| {
        let after = model.next_state(&state, action.clone())?;
        Some(json!({
            "number": number,
            "sentence": sentence(model, &state, &action),
            "idle": after == state,
            "lines": lines(&model.lines(Some(&state), &after)),
            "sent": model.sent(&state, &after),
            "broken": violations(model, Some((&state, &action)), &after),
        }))
    });
    let next: Vec<Value> = next.collect();
    path.push((state, None));
    Some(json!({
        "title": model.info().heading(),
        "steps": steps,
        "next": next,
        "diagram": model.diagram(&path).draw(),
    }))
}

fn actions(model: &AnyModel, state: &AnyState) -> Vec<AnyAction> {
    let mut actions = Vec::new();
    model.actions(state, &mut actions);
    actions
}

fn sentence(model: &AnyModel, before: &AnyState, action: &AnyAction) -> String {
    let sentence = model.format_action(action);
    match model.reason(before, action) {
        Some(reason) => format!("{sentence}; {reason}"),
        None => sentence,
    }
}

fn lines(lines: &[StateLine]) -> Value {
    let lines = lines.iter();
    lines.map(|line| json!([line.text, line.changed])).collect()
}

/// Returns the invariants that `state` violates, each with an explanation.
fn violations(model: &AnyModel, step: Option<(&AnyState, &AnyAction)>, state: &AnyState) -> Value {
    let violated = model.violated(state).into_iter();
    violated
        .map(|id| json!([id, model.explain(id, step, state)]))
        .collect()
}

/// Returns the ids of the witness conditions that `state` meets.
fn witnesses(model: &AnyModel, state: &AnyState) -> Value {
    let properties = model.properties().into_iter();
    let sometimes = properties.filter(|property| property.expectation == Expectation::Sometimes);
    sometimes
        .filter(|property| (property.condition)(model, state))
        .map(|property| property.name)
        .collect()
}
