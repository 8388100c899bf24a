//! The mixed model: ZooKeeper servers and keepright servers in one ensemble.
//!
//! A keepright server is the production code of Zab and of the migration gateway. A ZooKeeper server
//! is a second actor, which the tests compare with recordings of real servers.
//!
//! An oracle chooses the leaders, so the search covers every result that an election could have.
//! The tests also run both real elections in a simulation, and check that they converge.
//!
//! The random explorer runs the same actor as a whole [`process`], with sessions and member lists.
//!
//! Spec: `spec/server/migration.md`.

pub mod bounds;
mod bug;
mod definition;
mod explain;
pub mod invariants;
mod keepright;
mod model;
pub mod mutants;
pub mod process;
mod shared;
#[cfg(test)]
mod tests;
mod world;
mod zookeeper;

use bounds::{ANY_ORDER, Bounds};
pub use definition::entry;
pub use model::open;

/// The name of the model on the command line.
pub const NAME: &str = "mixed";

/// The configurations that `check run mixed` and `check --all` search.
pub const BOUNDS: &[Bounds] = &[
    Bounds::new(1, 2, 1, 0),
    Bounds::new(2, 2, 1, 0).epoch_first(),
    Bounds::new(1, 1, 2, 1).epoch_first(),
    Bounds::new(1, 1, 1, 0).joins(1).snap(),
    Bounds::new(1, 1, 1, 0).overtakes(ANY_ORDER),
    Bounds::new(2, 1, 1, 0).overtakes(ANY_ORDER),
    Bounds::new(1, 2, 0, 0).overtakes(ANY_ORDER),
    Bounds::new(1, 2, 0, 1).snap().replace(),
    Bounds::new(2, 2, 0, 1).replace(),
    Bounds::new(2, 2, 1, 0).joins(1).snap(),
];
