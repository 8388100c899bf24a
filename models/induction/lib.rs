//! Checks an inductive invariant of Zab (`check induct`).
//!
//! The invariant is a conjunction of lemmas. [`check`] enumerates every state of a small
//! [`Universe`] that satisfies the lemmas, whether or not it is reachable. It runs the production
//! handlers for one step from each state and verifies that the lemmas still hold. This covers runs
//! of any length within the universe.
//!
//! Spec: `spec/verification/induction.md`.

mod cache;
mod candidates;
pub mod consequences;
mod explain;
mod facts;
mod ghost;
mod ghosts;
mod induct;
mod lemmas;
mod messages;
mod observer;
mod options;
mod report;
mod saves;
mod servers;
mod state;
mod step;
#[cfg(test)]
mod tests;
mod universe;

pub use induct::check;
pub use observer::Observer;
pub use options::Options;
pub use report::Report;
pub use state::Server;
pub use universe::Universe;
