//! The test case of a mutant of the Zab actor.

use crate::zab::bounds::Bounds;
use verification::Mutant;

/// A mutant, the invariant that it must violate, and bounds that are large enough to show that.
#[derive(Clone, Copy)]
pub struct Case {
    pub variant: Mutant,
    /// The name of the model.
    pub model: &'static str,
    pub bounds: Bounds,
    /// The id of the invariant that the mutant must violate.
    pub invariant: &'static str,
}
