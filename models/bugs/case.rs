//! A broken variant of the protocol, and where it is caught.

use crate::zab::bounds::Bounds;
use zab::Mutant;

/// A variant within bounds that suffice to show the one invariant that must fall.
#[derive(Clone, Copy)]
pub struct Case {
    pub variant: Mutant,
    /// The model, by name.
    pub model: &'static str,
    pub bounds: Bounds,
    /// The invariant that must fall.
    pub invariant: &'static str,
}
