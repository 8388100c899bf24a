//! What the checker needs of the protocol, and a server does not: invariants, broken variants, and what makes two states or
//! two networks the same to a search.
//!
//! Spec: `spec/invariants.toml`, `spec/0-assumptions.md`. It may look into every state. What it must never do: change a
//! decision of the protocol as it should be.

mod imagined;
pub mod invariants;
pub mod obsolete;
pub mod renumber;
mod symmetry;
pub mod torn;
mod variant;
mod view;

pub use variant::Mutant;
