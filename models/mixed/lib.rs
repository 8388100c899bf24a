//! The mixed model: ZooKeeper servers and keepright servers in one ensemble.
//!
//! A keepright server is the production code of Zab and of the migration gateway. A ZooKeeper server
//! is a second actor, which the tests compare with recordings of real servers.
//!
//! An oracle chooses the leaders, so the search covers every result that an election could have.
//! The tests also run both real elections in a simulation, and check that they converge.
//!
//! Spec: `spec/20-migration.md`.

pub mod bounds;
mod explain;
pub mod invariants;
mod keepright;
mod model;
pub mod mutants;
#[cfg(test)]
mod tests;
mod world;
mod zookeeper;

use bounds::Bounds;
use explore::exploration::Exploration;
pub use model::open;

/// The name of the model on the command line.
pub const NAME: &str = "mixed";

/// The description of the model in `check list`.
pub const ABOUT: &str = "ZooKeeper and keepright servers in one ensemble during a migration, with \
    any election results, crashes, broken connections and replaced servers.";

/// The configurations that `check run mixed` and `check --all` search.
pub const BOUNDS: &[Bounds] = &[
    Bounds::new(1, 2, 1, 0),
    Bounds::new(2, 2, 1, 0),
];

/// Builds the model of the unmodified code.
pub fn unmodified(bounds: Bounds) -> Box<dyn Exploration> {
    open(bounds, None, None)
}
