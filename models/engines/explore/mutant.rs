//! The rows of a model's table of mutants.

use super::exploration::{Exploration, MutantCase};
use std::fmt::Display;

/// A deliberate bug that can be injected into one model.
pub trait Mutation: Copy + 'static {
    /// The name of the model on the command line.
    const MODEL: &'static str;
    /// The bounds of the model.
    type Bounds: Copy + Display;
    /// The model.
    type Model: Into<Box<dyn Exploration>>;

    /// Builds the model with the mutant and the bounds of `case`. It checks the invariants `ids`.
    fn model(case: Case<Self>, ids: &[&'static str]) -> Self::Model;

    /// Returns all bounds in which exactly one budget is one lower than in `bounds`.
    fn smaller(bounds: Self::Bounds) -> impl Iterator<Item = Self::Bounds>;
}

/// A mutant, an invariant that it must violate, and the smallest bounds that show this.
#[derive(Clone, Copy)]
pub struct Case<M: Mutation> {
    /// The name of the mutant on the command line and in the specification.
    pub name: &'static str,
    /// The injected bug.
    pub mutant: M,
    /// The id of the invariant.
    pub invariant: &'static str,
    /// The bounds of the search.
    pub bounds: M::Bounds,
}

/// Returns each of `cases` with its name and with its type erased.
pub fn named<M: Mutation>(
    cases: &[Case<M>],
) -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    cases.iter().map(|case| (case.name, Box::new(*case) as _))
}

impl<M: Mutation> Case<M> {
    /// Builds the model of the mutant. It checks only the invariant of this case.
    pub fn model(&self) -> M::Model {
        M::model(*self, &[self.invariant])
    }
}

impl<M: Mutation> MutantCase for Case<M> {
    fn configuration(&self) -> String {
        format!("{} {}", M::MODEL, self.bounds)
    }

    fn invariant(&self) -> &'static str {
        self.invariant
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        self.model().into()
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let within = |bounds| Box::new(Self { bounds, ..*self }) as _;
        M::smaller(self.bounds).map(within).collect()
    }
}
