//! The model `election_ends`: the election ends from arbitrary roles and votes, on every fair run.
//!
//! A state of the model is a `situation`, which consists of the facts that an election cannot
//! change. Its invariant is evaluated in three steps:
//!
//! 1. `table` runs the production handlers of each server for every role and all cached statuses.
//! 2. `endings` finds the steps in these tables that a fair run can repeat forever.
//! 3. `continuation` runs the later phases from each such ending, until a write is committed.
//!
//! Spec: `spec/verification/convergence.md`.

mod bounds;
mod continuation;
mod definition;
mod endings;
mod model;
mod situation;
mod table;

pub use definition::ElectionModel;
