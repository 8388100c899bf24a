//! Bounded models of Zab: the production actor with an unreliable network, crashes and disk faults.
//!
//! `catalogue` lists the models. `model` defines their actions, `transition` runs the actor's
//! handlers, and `successors` computes the next states for the search engine.
//!
//! This module may depend on `explore`, `search` and `display`.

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
