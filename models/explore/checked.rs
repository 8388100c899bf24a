//! What `check` needs of a model, beside what stateright does, to explore it, explain it and show it.
//!
//! The models of the protocol and the model of the service have different states; from here on they are
//! the same to `check`.

use super::coverage::Tally;
use super::exact::{self, Compared};
use super::explorer;
use super::retrace;
use super::run::{self, Run};
use super::trace::{Line, Told, Trace};
use display::svg::Diagram;
use search::engine::{self, Expand, Keep, Limits, Outcome};
use serde_json::Value;
use stateright::Model;
use std::fmt::Debug;
use std::hash::Hash;

/// An invariant and its witness, by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Named {
    pub id: &'static str,
    pub witness_id: &'static str,
}

/// A model within bounds, as it is named, called and reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct About {
    /// The name in the catalogue.
    pub name: &'static str,
    /// The bounds, to be read.
    pub bounds: String,
    /// The bounds as options of the command line.
    pub bounds_as_flags: String,
    /// The options of the command line that lead here: the bounds, and the mutant.
    pub flags: String,
    /// What the command line calls its variant, if that is a broken one.
    pub mutant: Option<String>,
    /// The same as a saved trace has it.
    pub variant: Option<String>,
    /// What it checks.
    pub invariants: Vec<Named>,
}

impl About {
    /// A model of which nothing is broken.
    pub fn faithful(name: &'static str, bounds: String, bounds_as_flags: String) -> Self {
        Self {
            name,
            bounds,
            flags: bounds_as_flags.clone(),
            bounds_as_flags,
            mutant: None,
            variant: None,
            invariants: Vec::new(),
        }
    }

    /// The same, which checks these.
    pub fn checking(self, invariants: impl Iterator<Item = Named>) -> Self {
        Self {
            invariants: invariants.collect(),
            ..self
        }
    }

    /// The same of a broken variant, by the names that the command line and a saved trace have for it.
    pub fn broken(self, mutant: &str, variant: String) -> Self {
        Self {
            flags: format!("--mutant {mutant} {}", self.flags),
            mutant: Some(mutant.to_owned()),
            variant: Some(variant),
            ..self
        }
    }
}

/// A model within bounds.
pub trait Checked:
    Expand
    + Model<
        State: Clone + Debug + PartialEq + Hash + Send + Sync + 'static,
        Action: Clone + Debug + PartialEq + Send + Sync + 'static,
    > + Sync
{
    /// What it is, within which bounds.
    fn about(&self) -> About;
    /// Each server, client or log of a state in a line; marked if the step from `before` has changed it.
    fn lines(&self, before: Option<&Self::State>, state: &Self::State) -> Vec<Line>;
    /// Why an action has no effect, or makes a server give up its role, if the model knows.
    fn reason(&self, _before: &Self::State, _action: &Self::Action) -> Option<String> {
        None
    }
    /// What a step has sent for the first time, in words.
    fn sent(&self, before: &Self::State, after: &Self::State) -> Vec<String>;
    /// An action in a form that survives the process. No two actions of one state have the same.
    fn saved(&self, action: &Self::Action) -> Value;
    /// The invariants that do not hold in a state, of those that are checked.
    fn fallen(&self, state: &Self::State) -> Vec<&'static str>;
    /// Which servers break a property, and by which values; `None` if it holds. `step` is what led there: it
    /// may be what breaks the property.
    fn explain(
        &self,
        property: &str,
        step: Option<(&Self::State, &Self::Action)>,
        state: &Self::State,
    ) -> Option<String>;
    /// The sequence diagram of a path: each state with the action that was taken there.
    fn diagram(&self, path: &[(Self::State, Option<Self::Action>)]) -> Diagram;
    /// Whether the search may take two states for one, all that they consist of compared.
    fn is_same(&self, one: &Self::State, other: &Self::State) -> bool {
        one == other
    }
    /// From now on no result is looked up by a hash without a comparison with one that is computed anew.
    fn look_up_nothing(&mut self) {}
    /// Which kinds of input were exercised so far, if the model counts that.
    fn tally(&self) -> Option<&Tally> {
        None
    }
    /// What there is to say of a run beside its numbers.
    fn remark(&self) -> Option<String> {
        None
    }
    /// What is known beyond any budget if a search of it has ended and found nothing.
    fn beyond_budgets(&self) -> Option<String> {
        None
    }
    /// What there is to tell after the last state of a counterexample.
    fn aftermath(&self, _last: &Self::State, _property: &str) -> String {
        String::new()
    }
}

/// A model that is ready to be explored, whatever its states are.
pub trait Exploration {
    /// The model with its bounds, as the command line says it.
    fn command(&self) -> String;
    /// Explores it, with a live line on the terminal.
    fn run(&self, limits: Limits) -> Run;
    /// The same by stateright's own checker.
    fn run_by_stateright(self: Box<Self>, limits: Limits) -> Run;
    /// The same for a broken variant, with its counterexample if one is found and `told` is set.
    fn try_out(&self, title: &str, limits: Limits, told: bool) -> (Outcome, Option<Told>);
    /// Takes the steps of a trace again. The error says which step does not fit, and how.
    fn replay(&self, trace: &Trace) -> Result<Told, String>;
    /// Serves the explorer on localhost until the program is ended.
    fn serve(self: Box<Self>, port: u16) -> Result<(), String>;
    /// Counts its states by their hashes, and whole.
    fn compare(self: Box<Self>, limits: Limits) -> Compared;
}

impl<M: Checked + Send + 'static> Exploration for M {
    fn command(&self) -> String {
        let About { name, flags, .. } = self.about();
        format!("{name} {flags}").trim_end().to_owned()
    }

    fn run(&self, limits: Limits) -> Run {
        let keep = limits.keep.map(|keep| Keep {
            what: self.command().leak(),
            ..keep
        });
        let limits = Limits { keep, ..limits };
        let About { name, bounds, .. } = self.about();
        let title = format!("{name} {bounds}");
        let outcome = run::explore(&title, self, limits, &|_, _| {});
        Run::of(self, outcome)
    }

    fn run_by_stateright(self: Box<Self>, limits: Limits) -> Run {
        engine::search_by_stateright(*self, limits, Run::of)
    }

    fn try_out(&self, title: &str, limits: Limits, told: bool) -> (Outcome, Option<Told>) {
        let outcome = run::explore(title, self, limits, &|_, _| {});
        let found = outcome.discoveries.first().filter(|_| told);
        let told = found.map(|discovery| run::tell(self, &outcome, discovery));
        (outcome, told)
    }

    fn replay(&self, trace: &Trace) -> Result<Told, String> {
        let path = retrace::retrace(self, trace)?;
        Ok(Told::of(self, &path, trace.invariant.as_deref()))
    }

    fn serve(self: Box<Self>, port: u16) -> Result<(), String> {
        explorer::serve(*self, port)
    }

    fn compare(self: Box<Self>, limits: Limits) -> Compared {
        exact::compare(*self, limits)
    }
}

/// A broken variant within bounds that suffice to show the one invariant that must fall.
pub trait Tried {
    /// The model and the bounds, to be read.
    fn place(&self) -> String;
    /// The invariant that must fall.
    fn invariant(&self) -> &'static str;
    /// The model of this variant, which checks that invariant alone.
    fn exploration(&self) -> Box<dyn Exploration>;
    /// The same within the next smaller bounds: there nothing must be found.
    fn in_smaller_bounds(&self) -> Vec<Box<dyn Tried>>;
}
