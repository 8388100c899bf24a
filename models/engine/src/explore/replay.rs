//! Replays a saved trace against the current code and checks that every step has the same result.

use super::checked::{Checked, StateLine};
use super::error::Error;
use super::trace::{self, Step, Trace};
use crate::search::engine::{Path, PathStep};

/// Returns the path that `trace` describes.
///
/// Every step must be enabled and must have the recorded result. If the trace names an invariant,
/// the last state must violate it for the recorded reason.
pub fn replay<M: Checked>(model: &M, trace: &Trace) -> Result<Path<M>, Error> {
    let init_index = trace.start.number;
    let init = model.init_states().into_iter().nth(init_index);
    let init = init.ok_or(Error::NoInitialState(init_index))?;
    compare_lines(
        "the initial state",
        &trace.start.lines,
        &model.lines(None, &init),
    )?;
    let mut path = Path {
        init_index,
        init,
        steps: Vec::new(),
    };
    for (number, step) in (1..).zip(&trace.steps) {
        let last = path.steps.last().map_or(&path.init, |step| &step.state);
        let next = replay_step(model, last, number, step)?;
        path.steps.push(next);
    }
    if let Some(invariant) = &trace.invariant {
        let explanation = trace::explain(model, &path, invariant);
        if explanation.is_none() {
            return Err(Error::NotViolated(invariant.clone()));
        }
        compare("the explanation", trace.explanation.clone(), explanation)?;
    }
    Ok(path)
}

fn replay_step<M: Checked>(
    model: &M,
    before: &M::State,
    number: usize,
    recorded: &Step,
) -> Result<PathStep<M>, Error> {
    let impossible = || Error::ImpossibleStep {
        number,
        description: format!("{} ({})", recorded.description, recorded.action),
    };
    let mut actions = Vec::new();
    model.actions(before, &mut actions);
    let (index, action) = actions
        .into_iter()
        .enumerate()
        .find(|(_, action)| model.action_to_json(action) == recorded.action)
        .ok_or_else(impossible)?;
    let state = model
        .next_state(before, action.clone())
        .ok_or_else(impossible)?;
    let replayed = Step::of(model, before, &action, &state);
    let position = format!("step {number}");
    let description = |step: &Step| Some(step.description.clone());
    compare(&position, description(recorded), description(&replayed))?;
    compare_lines(&position, &recorded.lines, &replayed.lines)?;
    let sent = |step: &Step| Some(format!("sends {:?}", step.sent));
    compare(&position, sent(recorded), sent(&replayed))?;
    Ok(PathStep {
        index,
        action,
        state,
    })
}

fn compare_lines(
    position: &str,
    recorded: &[StateLine],
    replayed: &[StateLine],
) -> Result<(), Error> {
    let text = |line: &StateLine| {
        let mark = if line.changed { " (changed)" } else { "" };
        format!("{}{mark}", line.text)
    };
    (0..recorded.len().max(replayed.len())).try_for_each(|index| {
        compare(
            position,
            recorded.get(index).map(text),
            replayed.get(index).map(text),
        )
    })
}

fn compare(
    position: &str,
    recorded: Option<String>,
    replayed: Option<String>,
) -> Result<(), Error> {
    if recorded == replayed {
        return Ok(());
    }
    let or_nothing = |text: Option<String>| text.unwrap_or_else(|| "nothing".to_owned());
    Err(Error::Mismatch {
        position: position.to_owned(),
        recorded: or_nothing(recorded),
        replayed: or_nothing(replayed),
    })
}
