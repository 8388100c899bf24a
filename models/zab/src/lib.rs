//! The models of Zab, and the checks that run on them.
//!
//! The models run the production Zab actor in small ensembles and search every interleaving of
//! messages and faults. Start with [`bounded`], on which the other modules build.

pub mod bounded;
pub mod bugs;
mod convergence;
mod definition;
pub mod liveness;
pub mod mutants;
pub mod playground;
mod repair;
#[cfg(test)]
mod tests;

pub use definition::entries;
