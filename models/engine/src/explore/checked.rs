//! The [`Checked`] trait: everything the checker needs from a model beyond stateright's `Model`.
//!
//! Each model has its own state and action types. The rest of this module works with any model
//! through this trait.

use super::coverage::Coverage;
use super::differences::Differences;
use crate::explore::display::svg::Diagram;
use crate::search::engine::Expand;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stateright::{Expectation, Model};
use std::fmt::Debug;
use std::hash::Hash;

/// A bounded model that the checker can search, explain and draw.
pub trait Checked:
    Expand
    + Model<
        State: Clone + Debug + PartialEq + Hash + Send + Sync + 'static,
        Action: Clone + Debug + PartialEq + Send + Sync + 'static,
    > + Sync
{
    /// Returns the name, bounds and invariants of the model.
    fn info(&self) -> ModelInfo;

    /// Describes each server, client or log of `state` in one line. A line is marked as changed if
    /// the step from `before` changed that component.
    fn lines(&self, before: Option<&Self::State>, state: &Self::State) -> Vec<StateLine>;

    /// Explains why an action has no effect or makes a server step down, if the model knows why.
    fn reason(&self, _before: &Self::State, _action: &Self::Action) -> Option<String> {
        None
    }

    /// Describes the messages that a step sends for the first time.
    fn sent(&self, before: &Self::State, after: &Self::State) -> Vec<String>;

    /// Serializes an action for a trace file. The actions of one state must have distinct values.
    fn action_to_json(&self, action: &Self::Action) -> Value;

    /// Returns the ids of the checked invariants that `state` violates.
    fn violated(&self, state: &Self::State) -> Vec<&'static str> {
        let mut all = self.properties();
        all.retain(|it| it.expectation == Expectation::Always && !(it.condition)(self, state));
        all.iter().map(|property| property.name).collect()
    }

    /// Explains which servers and values violate `property`, or returns `None` if it holds.
    ///
    /// `step` is the step that led to `state`. Some properties are violated by a step rather than
    /// by a state.
    fn explain(
        &self,
        property: &str,
        step: Option<(&Self::State, &Self::Action)>,
        state: &Self::State,
    ) -> Option<String>;

    /// Builds the sequence diagram of a path. Each element is a state and the action taken in it.
    fn diagram(&self, path: &[(Self::State, Option<Self::Action>)]) -> Diagram;

    /// Returns whether the search may treat two states as one. Compares full states, not hashes.
    fn is_same(&self, one: &Self::State, other: &Self::State) -> bool {
        one == other
    }

    /// Stops trusting caches that are keyed by a hash. After this call, the model compares each
    /// cached result with a freshly computed one.
    fn disable_caches(&mut self) {}

    /// Returns the kinds of input exercised so far, if the model counts them.
    fn coverage(&self) -> Option<&Coverage> {
        None
    }

    /// Returns the field of a server that has taken the most distinct values in the search so far,
    /// and that number, if the model can find it.
    fn growing_field(&self) -> Option<(String, usize)> {
        None
    }

    /// Returns text that is printed after the last state of a counterexample to `property`.
    fn epilogue(&self, _last: &Self::State, _property: &str) -> String {
        String::new()
    }
}

/// The name, bounds, mutant and invariants of a model, as reports and commands show them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelInfo {
    /// The model's name on the command line.
    pub name: &'static str,
    /// The bounds in the short form that tables use.
    pub bounds: String,
    /// The bounds as command-line flags.
    pub bounds_as_flags: String,
    /// The command-line flags that select this model: the mutant, if any, and the bounds.
    pub flags: String,
    /// The mutant's name on the command line, or `None` for the unmodified protocol.
    pub mutant: Option<String>,
    /// The invariants that the model checks.
    pub invariants: Vec<InvariantIds>,
    /// The differences from a server, if the model runs the Zab actor.
    pub differences: Option<Differences>,
}

impl ModelInfo {
    /// Describes a model of the unmodified protocol that checks no invariants.
    pub fn unmodified(name: &'static str, bounds: String, bounds_as_flags: String) -> Self {
        Self {
            name,
            bounds,
            flags: bounds_as_flags.clone(),
            bounds_as_flags,
            mutant: None,
            invariants: Vec::new(),
            differences: None,
        }
    }

    /// Sets the invariants that the model checks.
    pub fn with_invariants(self, invariants: impl Iterator<Item = InvariantIds>) -> Self {
        Self {
            invariants: invariants.collect(),
            ..self
        }
    }

    /// Sets the differences from a server.
    pub fn with_differences(self, differences: Option<Differences>) -> Self {
        Self {
            differences,
            ..self
        }
    }

    /// Sets the mutant, if there is one.
    pub fn with_optional_mutant(mut self, mutant: Option<&str>) -> Self {
        if let Some(name) = mutant {
            self.flags = format!("--mutant {name} {}", self.flags);
            self.mutant = Some(name.to_owned());
        }
        self
    }

    /// Returns the name and bounds, followed by the mutant if there is one.
    pub fn heading(&self) -> String {
        let Self { name, bounds, .. } = self;
        match &self.mutant {
            None => format!("{name} {bounds}"),
            Some(mutant) => format!("{name} {bounds}, mutant {mutant}"),
        }
    }

    /// Returns the shell command that opens this model in the explorer.
    ///
    /// The command starts with the path by which this process was started, so it works both for an
    /// installed program and for one in Cargo's target directory.
    pub fn explore_command(&self) -> String {
        let program = std::env::args_os().next();
        let program = program.unwrap_or_else(|| "check".into());
        let Self { name, flags, .. } = self;
        format!("{} explore {name} {flags}", program.to_string_lossy())
    }
}

/// The ids of an invariant and of its witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvariantIds {
    /// The id of the invariant.
    pub id: &'static str,
    /// The id of the witness: a condition that some state must meet for the invariant to be tested.
    pub witness_id: &'static str,
}

/// Pairs the id of an invariant with the id of its witness.
pub const fn ids(id: &'static str, witness_id: &'static str) -> InvariantIds {
    InvariantIds { id, witness_id }
}

/// A one-line description of a server, client or log in a state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateLine {
    /// The description.
    pub text: String,
    /// Whether the last step changed this component.
    pub changed: bool,
}

impl StateLine {
    /// Returns one line for each of `texts`, and marks those that differ from `before`.
    pub fn compare<T: IntoIterator<Item = String>>(before: Option<T>, texts: T) -> Vec<Self> {
        let mut before = before.into_iter().flatten();
        let line = |text| Self {
            changed: before.next().is_some_and(|old| old != text),
            text,
        };
        texts.into_iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explore_command_starts_with_the_program_path() {
        let program = std::env::args().next().unwrap();
        let info = ModelInfo::unmodified("zab", String::new(), "--writes 1".to_owned());
        let expected = format!("{program} explore zab --writes 1");
        assert_eq!(info.explore_command(), expected);
    }
}
