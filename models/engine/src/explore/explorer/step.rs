//! Describes one step as JSON for the web page. The explorer and the playground share this format.

use crate::explore::checked::Checked;
use crate::explore::display::svg::Diagram;
use keepright_types::small::VecMap;
use serde_json::{Value, json};

/// Describes the step from `before` to `after`, and explains each invariant in `violated`.
///
/// For an initial state, `before` and `action` are `None`.
pub fn to_json<M: Checked>(
    model: &M,
    before: Option<&M::State>,
    action: Option<&M::Action>,
    after: &M::State,
    violated: &[&'static str],
) -> Value {
    let step = before.zip(action);
    let description = step.map_or_else(
        || "initial state".to_owned(),
        |(before, action)| description(model, before, action),
    );
    let lines = model.lines(before, after).into_iter().map(|line| line.text);
    let violations = violated
        .iter()
        .map(|id| json!({ "id": id, "why": model.explain(id, step, after) }));
    json!({
        "description": description,
        "sent": before.map(|before| model.sent(before, after)).unwrap_or_default(),
        "lines": lines.collect::<Vec<_>>(),
        "violations": violations.collect::<Vec<_>>(),
        "idle": step.is_some_and(|(before, _)| before == after),
    })
}

/// Returns the names of a diagram's lanes, and the part of the diagram for each step number.
pub fn diagram_to_json(diagram: &Diagram) -> Value {
    json!({ "lanes": diagram.lanes, "strips": VecMap::from_iter(diagram.strips()) })
}

/// Returns a sentence that describes `action`, including why it is ignored or starts an election.
pub fn description<M: Checked>(model: &M, before: &M::State, action: &M::Action) -> String {
    let text = model.format_action(action);
    match model.reason(before, action) {
        Some(reason) => format!("{text}; {reason}"),
        None => text,
    }
}
