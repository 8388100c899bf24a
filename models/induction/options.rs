//! The options of the induction check.

use crate::universe::Universe;
use verification::Mutant;

/// The parameters of an induction.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The limits on the enumerated states.
    pub universe: Universe,
    /// The unmodified protocol or a mutant.
    pub mutant: Mutant,
    /// The number of worker threads.
    pub threads: usize,
    /// Whether to continue after the first batch with a violation.
    pub finds_all: bool,
    /// Returns true to cancel the induction. It is polled regularly.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
    /// Whether to check that the result of a step was enumerated even if the step changes the ghost
    /// state. This is slow.
    pub is_thorough: bool,
    /// Whether each step must refine the abstract specification. Only the benchmark of that check
    /// turns it off.
    pub checks_refinement: bool,
}

impl Options<'_> {
    /// Returns options that check the unmodified protocol on one thread and report all violations.
    pub fn of(universe: Universe) -> Self {
        Self {
            universe,
            mutant: Mutant::Unmodified,
            threads: 1,
            finds_all: true,
            is_cancelled: &|| false,
            is_thorough: false,
            checks_refinement: true,
        }
    }
}
