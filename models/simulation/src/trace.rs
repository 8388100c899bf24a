//! Presents a recorded run as a model with a single path.
//!
//! The trace files, the diagrams and the web page of the searches therefore work for a run too.

use crate::promises::Violation;
use crate::world::{self, Step};
use crate::{NAME, Plan, Subject};
use keepright_engine::explore;
use keepright_engine::explore::checked::{Checked, ModelInfo, StateLine};
use keepright_engine::explore::display::messages::short;
use keepright_engine::explore::display::svg::{Arrow, Diagram, Mark};
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::search::engine::Expand;
use stateright::{Model, Property};

/// A recorded run. Its states and actions are the indices of its steps.
pub struct Recording {
    info: ModelInfo,
    lanes: Vec<String>,
    steps: Vec<Step>,
    pub(crate) violation: Option<Violation>,
}

impl Recording {
    /// Makes the run of `plan`, and records it.
    pub(crate) fn new(plan: &Plan, subject: &Subject) -> Self {
        let outcome = world::run(plan, subject, true);
        let mut flags = format!("--plan {plan}");
        if let Some(id) = subject.only {
            flags += &format!(" --only {id}");
        }
        if subject.records_all_steps {
            flags += " --all-steps";
        }
        let info = ModelInfo::unmodified(NAME, format!("seed {}", plan.seed), flags);
        let ids = plan.setup().ids;
        Self {
            info: info.with_optional_mutant(subject.bug.name),
            lanes: ids.iter().map(|id| format!("server {id}")).collect(),
            steps: outcome.trace.unwrap_or_default(),
            violation: outcome.violation,
        }
    }

    /// Returns the run as a model that can be replayed and opened in a browser.
    pub fn into_exploration(self) -> Box<dyn Exploration> {
        AnyModel::of(self).into()
    }

    /// Returns the address of the last step in the web page.
    pub fn address(&self) -> String {
        vec!["0"; self.steps.len()].join("/")
    }

    /// Describes the run with one line for each step, followed by the last state.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for (index, step) in self.steps.iter().enumerate() {
            let marker = if step.mark == Mark::Fault { '!' } else { ' ' };
            text += &format!("{:8.3} {marker} {}", step.at.as_secs_f64(), step.text);
            let before = &self.steps[index.saturating_sub(1)];
            if let Some(lane) = step
                .lane
                .filter(|it| before.servers[*it].0 != step.servers[*it].0)
            {
                text += &format!(" [{}]", step.servers[lane].0.label);
            }
            text.push('\n');
        }
        for (_, line) in self.steps.last().iter().flat_map(|step| &step.servers) {
            text += &format!("\n  {line}");
        }
        text
    }
}

impl Model for Recording {
    type State = usize;
    type Action = usize;

    fn init_states(&self) -> Vec<usize> {
        vec![0]
    }

    fn actions(&self, state: &usize, actions: &mut Vec<usize>) {
        actions.extend(Some(state + 1).filter(|next| *next < self.steps.len()));
    }

    fn next_state(&self, _: &usize, action: usize) -> Option<usize> {
        Some(action)
    }

    fn format_action(&self, action: &usize) -> String {
        let Step { at, text, .. } = &self.steps[*action];
        format!("{:.3} s: {text}", at.as_secs_f64())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let holds = |run: &Self, state: &usize| state + 1 < run.steps.len();
        Vec::from_iter(
            self.violation
                .as_ref()
                .map(|it| Property::always(it.id, holds)),
        )
    }
}

impl Expand for Recording {
    type Memory = ();
}

impl Checked for Recording {
    fn info(&self) -> ModelInfo {
        self.info.clone()
    }

    fn lines(&self, before: Option<&usize>, state: &usize) -> Vec<StateLine> {
        let lines = |state: &usize| self.steps[*state].servers.iter().map(|it| it.1.clone());
        StateLine::compare(before.map(lines), lines(state))
    }

    fn sent(&self, _: &usize, _: &usize) -> Vec<String> {
        Vec::new() // A recording shows a message in the step that receives it.
    }

    fn action_to_json(&self, action: &usize) -> serde_json::Value {
        (*action).into()
    }

    fn explain(&self, _: &str, _: Option<(&usize, &usize)>, state: &usize) -> Option<String> {
        let violation = self.violation.as_ref()?;
        (state + 1 == self.steps.len()).then(|| violation.what.clone())
    }

    fn diagram(&self, path: &[(usize, Option<usize>)]) -> Diagram {
        explore::trace::diagram(self, path, self.lanes.clone(), |row, state, _| {
            let step = &self.steps[*state];
            row.states = step.servers.iter().map(|it| it.0.clone()).collect();
            row.marks.extend(step.lane.zip(Some(step.mark)));
            if let (Some((from, message)), Some(to)) = (&step.received, step.lane) {
                let label = short(message);
                row.arrow = Some(Arrow {
                    from: *from,
                    since: None,
                    to,
                    label,
                });
            }
        })
    }
}
