//! Checks that the ensemble recovers and keeps serving on every fair run.
//!
//! The faults can end in any state of the unbounded model (`endings.rs`). The check builds the
//! graph of all fault-free continuations (`suffix.rs`, or `elections.rs` with the real election).
//! It then searches that graph for a fair cycle with [`search::fair`] (`check.rs`).
//!
//! Spec: `spec/verification/liveness.md`.

mod check;
mod elections;
mod endings;
mod graph;
mod suffix;
#[cfg(test)]
mod tests;

pub use check::{check, check_mutant};
