//! Traces: readable descriptions of a path through a model.
//!
//! A trace lists every step, the state after it, and the invariant that the last state violates.

use super::checked::{Checked, StateLine};
use super::explorer::step;
use crate::explore::display::style::{Palette, explorer_instructions, wrapped};
use crate::explore::display::svg::{Diagram, Row};
use crate::explore::display::table::counted;
use crate::search::engine::Path;
use keepright_platform::console;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt::Write as _;

/// A path through a model, in a form that people can read and `check replay` can replay.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trace {
    /// The name of the model.
    pub model: String,
    /// The bounds as command-line flags.
    pub bounds: String,
    /// The name of the mutant, or [`UNMODIFIED`].
    pub mutant: String,
    /// The invariant that the last state violates, if any.
    pub invariant: Option<String>,
    /// The servers and values that violate the invariant.
    pub explanation: Option<String>,
    /// The initial state.
    pub start: Start,
    /// The steps in order.
    pub steps: Vec<Step>,
}

/// The initial state of a trace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Start {
    /// The index among the initial states of the model.
    pub number: usize,
    /// The description of the state.
    pub lines: Vec<StateLine>,
}

/// One step of a trace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The serialized action. It is unique among the actions enabled in the previous state.
    pub action: Value,
    /// The description of the action.
    pub description: String,
    /// The messages that this step sends for the first time.
    pub sent: Vec<String>,
    /// The state after the step.
    pub lines: Vec<StateLine>,
}

/// A trace and the additional output that can only be computed from its model.
pub struct TraceReport {
    /// The trace.
    pub trace: Trace,
    /// The address of the last state in the explorer, such as `0/3/1`.
    pub address: String,
    /// The command that opens the explorer on the model.
    pub command: String,
    /// The text to print after the last state.
    pub epilogue: String,
    /// The sequence diagram, as SVG.
    pub diagram: String,
}

impl Trace {
    /// Describes `path`. `invariant` is the invariant that its last state violates, if any.
    pub fn of<M: Checked>(model: &M, path: &Path<M>, invariant: Option<&str>) -> Self {
        let mut last = &path.init;
        let mut steps = Vec::new();
        for step in &path.steps {
            steps.push(Step::of(model, last, &step.action, &step.state));
            last = &step.state;
        }
        let info = model.info();
        Self {
            model: info.name.to_owned(),
            bounds: info.bounds_as_flags,
            mutant: info.mutant.unwrap_or_else(|| UNMODIFIED.to_owned()),
            invariant: invariant.map(str::to_owned),
            explanation: invariant.and_then(|invariant| explain(model, path, invariant)),
            start: Start {
                number: path.init_index,
                lines: model.lines(None, &path.init),
            },
            steps,
        }
    }

    /// Returns a one-line summary.
    pub fn title(&self) -> String {
        let steps = counted(self.steps.len(), "step");
        match &self.invariant {
            Some(invariant) => format!("{invariant} is violated after {steps}"),
            None => format!("{steps} of {}", self.model),
        }
    }

    /// Formats the steps as a numbered list below `title`, followed by the violation.
    pub fn text(&self, title: &str, palette: Palette) -> String {
        let mut text = format!("\n{}\n\n", palette.strong(&format!("{title}:")));
        push_step(
            &mut text,
            palette,
            "0.",
            "initial state",
            &self.start.lines,
            &[],
        );
        for (number, step) in (1..).zip(&self.steps) {
            let Step {
                description,
                sent,
                lines,
                ..
            } = step;
            let number = format!("{number}.");
            push_step(&mut text, palette, &number, description, lines, sent);
        }
        if let Some(invariant) = &self.invariant {
            let why = self.explanation.as_deref().unwrap_or("it does not hold");
            let broken = wrapped("BROKEN: ", 4, &format!("{invariant}: {why}"));
            let _ = writeln!(text, "\n{}", palette.broken(&broken));
        }
        text
    }
}

/// The name of the unmodified protocol in a trace file.
pub const UNMODIFIED: &str = "Unmodified";

impl Step {
    /// Describes the step from `before` to `after`.
    pub fn of<M: Checked>(
        model: &M,
        before: &M::State,
        action: &M::Action,
        after: &M::State,
    ) -> Self {
        Self {
            action: model.action_to_json(action),
            description: step::description(model, before, action),
            sent: model.sent(before, after),
            lines: model.lines(Some(before), after),
        }
    }
}

impl TraceReport {
    /// Builds the trace, the diagram and the explorer link for `path`.
    pub fn of<M: Checked>(model: &M, path: &Path<M>, invariant: Option<&str>) -> Self {
        let last = path.steps.last().map_or(&path.init, |step| &step.state);
        let trace = Trace::of(model, path, invariant);
        Self {
            address: path.address(),
            command: model.info().explore_command(),
            epilogue: invariant.map_or_else(String::new, |id| model.epilogue(last, id)),
            diagram: model.diagram(&path_of(path)).draw(),
            trace,
        }
    }

    /// Prints the report to standard output.
    pub fn print(&self) {
        console::write_stdout(format_args!("{}", self.text(Palette::of_stdout())));
    }

    /// Formats the report.
    pub fn text(&self, palette: Palette) -> String {
        let trace = self.trace.text(&self.trace.title(), palette);
        format!("{trace}{}\n{}\n\n", self.epilogue, self.instructions())
    }

    /// Returns the instructions that open the last state in stateright's explorer.
    pub fn instructions(&self) -> String {
        explorer_instructions(&self.command, &self.address)
    }
}

/// Explains why the last state of `path` violates `invariant`, or returns `None` if it holds.
pub fn explain<M: Checked>(model: &M, path: &Path<M>, invariant: &str) -> Option<String> {
    let Some((last, before)) = path.steps.split_last() else {
        return model.explain(invariant, None, &path.init);
    };
    let before = before.last().map_or(&path.init, |step| &step.state);
    model.explain(invariant, Some((before, &last.action)), &last.state)
}

/// Converts a path to stateright's form: each state with the action taken in it.
fn path_of<M: Checked>(path: &Path<M>) -> Vec<(M::State, Option<M::Action>)> {
    let states = [&path.init].into_iter();
    let states = states.chain(path.steps.iter().map(|step| &step.state));
    let actions = path.steps.iter().map(|step| Some(step.action.clone()));
    states.cloned().zip(actions.chain([None])).collect()
}

/// Describes the first invariant that the last state of `path` violates, if any.
pub fn violation<M: Checked>(model: &M, path: &[(M::State, Option<M::Action>)]) -> Option<String> {
    let (last, before) = path.split_last()?;
    let step = before.last();
    let step = step.and_then(|(before, action)| Some((before, action.as_ref()?)));
    let invariant = *model.violated(&last.0).first()?;
    let why = model.explain(invariant, step, &last.0)?;
    Some(format!("{invariant}: {why}"))
}

/// Builds a sequence diagram with one numbered and described row for each state of `path`.
///
/// `fill` adds the lane states, the marks and the arrow to each row. It receives the state of the
/// row, and the earlier state and the action that led to it.
pub fn diagram<M: Checked>(
    model: &M,
    path: &[(M::State, Option<M::Action>)],
    lanes: Vec<String>,
    mut fill: impl FnMut(&mut Row, &M::State, Option<(&M::State, &M::Action)>),
) -> Diagram {
    let mut rows = Vec::new();
    let mut taken = None;
    for (number, (state, next)) in (0..).zip(path) {
        let text = taken.map(|(_, action)| model.format_action(action));
        let mut row = Row {
            number,
            text: text.unwrap_or_else(|| "initial state".to_owned()),
            ..Row::default()
        };
        fill(&mut row, state, taken);
        rows.push(row);
        taken = next.as_ref().map(|action| (state, action));
    }
    Diagram {
        title: model.info().heading(),
        lanes,
        rows,
        violation: violation(model, path),
        ..Diagram::default()
    }
}

/// Formats the effect of a step as a diff of the two states, for stateright's explorer.
pub fn step_diff<M: Checked>(
    model: &M,
    before: &M::State,
    action: &M::Action,
    after: &M::State,
) -> String {
    let mut text = String::new();
    let lines = model.lines(Some(before), after);
    for (old, line) in model.lines(None, before).iter().zip(lines) {
        let StateLine { text: new, changed } = line;
        let _ = if !changed {
            writeln!(text, "  {new}")
        } else if old.text == new {
            writeln!(text, "* {new}; changed in fields that are not shown")
        } else {
            writeln!(text, "- {}\n+ {new}", old.text)
        };
    }
    for sent in model.sent(before, after) {
        let _ = writeln!(text, "  sent {sent}");
    }
    if before == after {
        text.push_str("  Nothing changes.\n");
    }
    for invariant in model.violated(after) {
        let why = model.explain(invariant, Some((before, action)), after);
        let why = why.map_or(String::new(), |why| format!(": {why}"));
        let _ = writeln!(text, "  BROKEN: {invariant}{why}");
    }
    text
}

fn push_step(
    text: &mut String,
    palette: Palette,
    number: &str,
    description: &str,
    lines: &[StateLine],
    sent: &[String],
) {
    let description = wrapped(&format!("{number:>3} "), 4, description);
    let _ = writeln!(text, "{}", palette.strong(&description));
    for StateLine {
        text: line,
        changed,
    } in lines
    {
        let marked = if *changed {
            palette.changed(&wrapped("  > ", 7, line))
        } else {
            wrapped("    ", 7, line)
        };
        let _ = writeln!(text, "{marked}");
    }
    for sent in sent {
        let _ = writeln!(text, "{}", palette.quiet(&wrapped("    sent ", 9, sent)));
    }
}
