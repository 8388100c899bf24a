//! A run without an end, step by step: the way there, and the cycle that repeats.

use super::super::Unbounded;
use super::{Happening, Live, Moment, Remembered, What};
use crate::zab::explain;
use crate::zab::model;
use crate::zab::state::World;
use display::svg::Diagram;
use explore::checked::Checked;
use explore::trace::{Start, Step, Trace};
use search::engine::Path;
use search::fair::{Branching, Explored, Lasso, Taken};
use serde_json::Value;

/// A run on which something never comes true, to be printed and drawn.
pub struct Run {
    pub trace: Trace,
    pub diagram: Diagram,
}

/// The steps of a run so far.
struct Story {
    steps: Vec<Step>,
    /// For the diagram.
    path: Vec<(World, Option<model::Action>)>,
    sentences: Vec<String>,
}

impl Story {
    fn take(&mut self, action: Option<model::Action>, step: Step, after: World) {
        self.path.last_mut().expect("there is a first state").1 = action;
        self.path.push((after, None));
        self.sentences.push(step.sentence.clone());
        self.steps.push(step);
    }

    fn last(&self) -> &World {
        &self.path.last().expect("there is a first state").0
    }
}

impl Live<'_> {
    /// The run that begins with the steps of a path of the model without budgets and goes on with a lasso.
    pub fn tell(
        &self,
        path: &Path<Unbounded>,
        explored: &Explored<Moment>,
        lasso: &Lasso,
        property: &str,
    ) -> Run {
        let model = self.model;
        let mut story = Story {
            steps: Vec::new(),
            path: vec![(path.init.clone(), None)],
            sentences: vec!["at first".to_owned()],
        };
        for step in &path.steps {
            let told = Step::of(model, story.last(), &step.action, &step.state);
            story.take(Some(step.action.step()), told, step.state.clone());
        }
        let way = self.follow(&mut story, explored, lasso.first, &lasso.way, "");
        let begins = story.steps.len() + 1;
        self.follow(&mut story, explored, way, &lasso.cycle, "for ever: ");
        let moment = &explored.states[way as usize];
        let idle = self
            .order(moment)
            .map(|order| self.idle(order, moment.nodes()));
        let idle = idle.unwrap_or_default();
        let explanation = match story.steps.len() {
            last if last < begins => format!("nothing has to happen any more; {idle}"),
            last if last == begins => format!("step {last} repeats for ever; before it {idle}"),
            last => format!("steps {begins} to {last} repeat for ever; before them {idle}"),
        };
        let about = model.about();
        let mut diagram = model.environment.diagram(&story.path);
        for (row, sentence) in diagram.rows.iter_mut().zip(&story.sentences) {
            row.text.clone_from(sentence);
        }
        diagram.broken = Some(format!("{property}: {explanation}"));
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
            steps: story.steps,
        };
        Run { trace, diagram }
    }

    /// Adds steps of a graph from a state with this number to a story, and says where they end.
    fn follow(
        &self,
        story: &mut Story,
        explored: &Explored<Moment>,
        first: u32,
        steps: &[Taken],
        before: &str,
    ) -> u32 {
        let mut remembered = Remembered::default();
        Self::make_room(&mut remembered);
        let (mut last, mut ending) = (first, String::new());
        for taken in steps {
            let moment = &explored.states[last as usize];
            let mut all = self.happenings(&remembered, moment);
            let Happening { what, step } = all.swap_remove(taken.number);
            last = taken.to;
            let (action, sentence) = match what {
                // It is told with what was promised.
                What::Last { .. } => {
                    ending = what.to_string();
                    continue;
                }
                What::Promised { .. } | What::End { .. } => (None, format!("{ending}{what}")),
                What::Step(action) => (Some(action), format!("{before}{what}")),
            };
            let after = self.world(step.to.nodes());
            let told = Step {
                action: Value::Null,
                sentence,
                sent: explain::sent(story.last(), &after),
                lines: explain::lines(Some(story.last()), &after),
            };
            story.take(action, told, after);
        }
        last
    }
}

impl std::fmt::Display for What {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Last { leader, lost } => {
                for lost in lost {
                    write!(f, "{}; ", explain::sentence(lost))?;
                }
                write!(
                    f,
                    "the faults end, and whoever looks for a leader is told server {leader}"
                )
            }
            Self::Promised { by, outcast } => {
                for id in by {
                    write!(
                        f,
                        "; server {id} has promised a later epoch to somebody who is gone"
                    )?;
                }
                match outcast {
                    Some(outcast) => write!(f, "; the faults of server {outcast} go on"),
                    None => Ok(()),
                }
            }
            Self::End { down: None } => f.write_str("the faults end"),
            Self::End { down: Some(id) } => {
                write!(f, "server {id} goes down for good, and the faults end")
            }
            Self::Step(action) => f.write_str(&explain::sentence(action)),
        }
    }
}
