//! The test case of a mutant of the Zab actor.

use crate::bounded::bounds::Bounds;
use keepright_properties::Mutant;

/// A mutant, the invariant that it must violate, and bounds that are large enough to show that.
#[derive(Clone, Copy)]
pub struct Case {
    /// The name of the mutant or the bug on the command line.
    pub name: &'static str,
    /// The wrong decision that the actor makes.
    pub mutant: Mutant,
    /// The name of the model.
    pub model: &'static str,
    /// The bounds of the search.
    pub bounds: Bounds,
    /// The id of the invariant that the mutant must violate.
    pub invariant: &'static str,
}

/// Starts a row in a table of cases. [`Case::within`] and [`Case::violates`] must complete it.
pub(crate) const fn case(name: &'static str, mutant: Mutant) -> Case {
    Case {
        name,
        mutant,
        model: "",
        bounds: Bounds::new(0, 0, 0, 0),
        invariant: "",
    }
}

impl Case {
    /// Sets the model and its bounds.
    pub(crate) const fn within(mut self, model: &'static str, bounds: Bounds) -> Self {
        (self.model, self.bounds) = (model, bounds);
        self
    }

    /// Sets the invariant.
    pub(crate) const fn violates(self, invariant: &'static str) -> Self {
        Self { invariant, ..self }
    }
}
