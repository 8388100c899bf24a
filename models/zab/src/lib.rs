//! The models of Zab, and the checks that run on them.
//!
//! The models run the production Zab actor in small ensembles. The complete searches are in
//! [`bounded`], on which the other modules build. `lifecycle` has the delay-bounded search of the
//! configuration that ships.

pub mod bounded;
pub mod bugs;
mod definition;
mod election_ends;
mod lifecycle;
pub mod liveness;
pub mod mutants;
pub mod playground;
mod repair;
#[cfg(test)]
mod tests;

pub use definition::entries;
