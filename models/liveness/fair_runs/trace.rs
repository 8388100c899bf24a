//! Formats a liveness counterexample: a path followed by a cycle that repeats forever.

use super::{Event, Live, LiveCache, LiveState, Transition};
use crate::unbounded::Unbounded;
use crate::zab::explain;
use crate::zab::model;
use crate::zab::state::World;
use display::svg::Diagram;
use explore::checked::Checked;
use explore::trace::{Start, Step, Trace};
use search::engine::Path;
use search::fair::{Branching, Explored, Lasso, Taken};
use serde_json::Value;

/// A liveness counterexample as a trace and a sequence diagram.
pub struct Run {
    pub trace: Trace,
    pub diagram: Diagram,
}

/// A counterexample under construction.
struct TraceBuilder {
    steps: Vec<Step>,
    /// Each state with the action taken from it, for the diagram.
    path: Vec<(World, Option<model::Action>)>,
    descriptions: Vec<String>,
}

impl TraceBuilder {
    fn take(&mut self, action: Option<model::Action>, step: Step, after: World) {
        self.path.last_mut().expect("there is a first state").1 = action;
        self.path.push((after, None));
        self.descriptions.push(step.description.clone());
        self.steps.push(step);
    }

    fn last(&self) -> &World {
        &self.path.last().expect("there is a first state").0
    }
}

impl Live<'_> {
    /// Builds the counterexample that consists of a path of the unbounded model followed by a
    /// lasso.
    pub fn build_trace(
        &self,
        path: &Path<Unbounded>,
        explored: &Explored<LiveState>,
        lasso: &Lasso,
        property: &str,
    ) -> Run {
        let model = self.model;
        let mut builder = TraceBuilder {
            steps: Vec::new(),
            path: vec![(path.init.clone(), None)],
            descriptions: vec!["initial state".to_owned()],
        };
        for step in &path.steps {
            let trace_step = Step::of(model, builder.last(), &step.action, &step.state);
            builder.take(Some(step.action.step()), trace_step, step.state.clone());
        }
        let prefix_end = self.append_steps(&mut builder, explored, lasso.first, &lasso.stem, "");
        let begins = builder.steps.len() + 1;
        self.append_steps(
            &mut builder,
            explored,
            prefix_end,
            &lasso.cycle,
            "forever: ",
        );
        let live_state = &explored.states[prefix_end as usize];
        let lagging = self
            .target(live_state)
            .map(|order| self.describe_lagging(order, live_state.nodes()));
        let lagging = lagging.unwrap_or_default();
        let explanation = match builder.steps.len() {
            last if last < begins => format!("no fair step is enabled, and {lagging}"),
            last if last == begins => format!("step {last} repeats forever; before it, {lagging}"),
            last => format!("steps {begins} to {last} repeat forever; before them, {lagging}"),
        };
        let about = model.info();
        let mut diagram = model.environment.diagram(&builder.path);
        for (row, description) in diagram.rows.iter_mut().zip(&builder.descriptions) {
            row.text.clone_from(description);
        }
        diagram.violation = Some(format!("{property}: {explanation}"));
        let trace = Trace {
            model: about.name.to_owned(),
            bounds: about.bounds_as_flags,
            variant: about.variant.unwrap_or_default(),
            invariant: Some(property.to_owned()),
            explanation: Some(explanation),
            start: Start {
                number: path.init_index,
                lines: explain::lines(None, &path.init),
            },
            steps: builder.steps,
        };
        Run { trace, diagram }
    }

    /// Appends graph steps that start in state number `first`, and prefixes each description with
    /// `before`. Returns the number of the final state.
    fn append_steps(
        &self,
        builder: &mut TraceBuilder,
        explored: &Explored<LiveState>,
        first: u32,
        steps: &[Taken],
        before: &str,
    ) -> u32 {
        let mut cache = LiveCache::default();
        Self::grow_caches(&mut cache);
        let (mut last, mut ending) = (first, String::new());
        for taken in steps {
            let live_state = &explored.states[last as usize];
            let mut all = self.transitions(&cache, live_state);
            let Transition { event, step } = all.swap_remove(taken.number);
            last = taken.to;
            let (action, description) = match event {
                // This event is printed on the same line as the promises that follow it.
                Event::Last { .. } => {
                    ending = event.to_string();
                    continue;
                }
                Event::Promised { .. } | Event::End { .. } => (None, format!("{ending}{event}")),
                Event::Step(action) => (Some(action), format!("{before}{event}")),
            };
            let after = self.world(step.to.nodes());
            let trace_step = Step {
                action: Value::Null,
                description,
                sent: explain::sent(builder.last(), &after),
                lines: explain::lines(Some(builder.last()), &after),
            };
            builder.take(action, trace_step, after);
        }
        last
    }
}

impl std::fmt::Display for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Last { leader, lost } => {
                for lost in lost {
                    write!(f, "{}; ", explain::describe_action(lost))?;
                }
                write!(
                    f,
                    "the faults end, and the oracle elects server {leader} from now on"
                )
            }
            Self::Promised { by, faulty } => {
                for id in by {
                    write!(
                        f,
                        "; server {id} has promised a later epoch to a former leader"
                    )?;
                }
                match faulty {
                    Some(faulty) => write!(f, "; server {faulty} remains faulty"),
                    None => Ok(()),
                }
            }
            Self::End { down: None } => f.write_str("the faults end"),
            Self::End { down: Some(id) } => {
                write!(f, "server {id} stops permanently, and the faults end")
            }
            Self::Step(action) => f.write_str(&explain::describe_action(action)),
        }
    }
}
