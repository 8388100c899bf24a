//! Bounded models of Zab: the production actor with an unreliable network, crashes and disk faults.
//!
//! `catalogue` lists the models and `model` defines one. `enabled` lists the actions in a state,
//! `transition` runs the handlers for one action, and `successors` computes the next states. The
//! simulated server itself is in `keepright_properties`.
//!
//! This module may depend on `explore` and `search`.

pub mod action;
mod bootstrap;
pub mod bounds;
pub mod catalogue;
mod checked;
pub mod countdown;
pub mod coverage;
pub mod diagram;
mod differences;
mod durations;
mod enabled;
pub(crate) mod explain;
pub(crate) mod faults;
pub(crate) mod features;
pub(crate) mod graph;
mod growth;
pub mod model;
pub(crate) mod node;
mod packed;
mod phases;
pub(crate) mod por;
pub(crate) mod properties;
pub mod state;
pub(crate) mod statuses;
pub(crate) mod successors;
mod symmetric_steps;
pub(crate) mod symmetry;
pub(crate) mod timers;
mod transition;
