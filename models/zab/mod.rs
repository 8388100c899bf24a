//! The models of the replication protocol: the production actor in a hostile world.
//!
//! May use: `explore`, `search`, `display`.

pub mod bounds;
pub mod catalogue;
mod checked;
pub mod coverage;
pub mod diagram;
pub mod events;
pub mod explain;
pub mod faults;
mod features;
pub mod graph;
pub mod model;
pub mod node;
mod packed;
pub mod por;
pub mod properties;
pub mod state;
pub mod successors;
pub mod symmetry;
pub mod timers;
pub mod transaction;
pub mod transition;
