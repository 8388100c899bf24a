//! The models of keepright's protocol and service, and the checks that run on them.
//!
//! The models run the production Zab actor and service in small ensembles and search every
//! interleaving of messages and faults. The `check` program in `models/cli` is their command line.

pub mod bugs;
mod erase;
pub mod liveness;
pub mod mutants;
pub mod playground;
mod rng;
pub mod service;
#[cfg(test)]
mod tests;
pub mod unbounded;
pub mod zab;
