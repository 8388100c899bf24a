//! The parts of the protocol's verification that depend on its data types: invariants, mutants,
//! torn saves and symmetry, and the simulated server that the models share. [`proof`] has
//! the abstract specification and its proof.
//!
//! The model checker, the simulator and the tests use this crate. No server depends on it.
//!
//! Spec: `spec/invariants.toml`, `spec/verification/zab-models.md`.

pub mod corruption;
pub mod invariants;
mod mutants;
mod process;
pub mod proof;
pub mod refinement;
pub mod runtime;
pub mod symmetry;
#[cfg(test)]
mod testing;
pub mod torn;
pub mod transaction;
pub mod view;

pub use mutants::{Mutant, Mutated};
pub use process::{CrashOutcome, Envelope, Process};
pub use transaction::Writes;

/// The traits that add verification methods to the protocol's types.
pub mod prelude {
    pub use crate::mutants::Mutated as _;
    pub use crate::symmetry::Rename as _;
    pub use crate::view::WithHistory as _;
}
