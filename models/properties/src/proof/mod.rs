//! An abstract specification of Zab, from which both a proof and a runtime check are generated.
//!
//! * [`Spec::obligations`] translates the specification and its proof to SMT-LIB. If a [`Solver`]
//!   refutes the negation of every obligation, the theorems hold for any number of servers.
//! * [`refinement`] interprets the same specification, and checks that a step of the production
//!   code is a sequence of its actions.
//!
//! Spec: `spec/verification/proof.md`.

mod counterexample;
mod interpreter;
mod obligations;
mod parser;
pub mod refinement;
mod solver;
mod syntax;
#[cfg(test)]
mod tests;

pub use obligations::{Example, Query, Weakening};
pub use parser::SyntaxError;
pub use solver::{Response, Solver};
pub use syntax::Spec;

/// The text of the specification: the state, the actions and the theorems.
pub const SPECIFICATION: &str = include_str!("zab.spec");

/// The text of the proof: the inductive invariants and the lemmas.
pub const PROOF: &str = include_str!("zab.proof");
