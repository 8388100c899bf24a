//! Bounded models of Zab: the production actor with an unreliable network, crashes and disk faults.
//!
//! `catalogue` lists the models and `model` defines one. `enabled` lists the actions in a state,
//! `transition` runs the handlers for one action, and `successors` computes the next states.
//!
//! This module may depend on `explore`, `search` and `display`.

pub mod action;
pub mod bounds;
pub mod catalogue;
mod checked;
pub mod coverage;
pub mod diagram;
mod enabled;
pub mod events;
pub mod explain;
pub mod faults;
pub mod features;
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
pub mod transition;

pub use verification::transaction;
