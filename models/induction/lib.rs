//! Checks an inductive invariant of Zab (`check induct`).
//!
//! The invariant is a conjunction of lemmas. [`check`] enumerates every state of a small
//! [`Universe`] that satisfies the lemmas, whether or not it is reachable. It runs the production
//! handlers for one step from each state and verifies that the lemmas still hold. This covers runs
//! of any length within the universe.
//!
//! Spec: `spec/14-induction.md`.

mod cache;
mod candidates;
pub mod consequences;
mod counterexample;
mod datagrams;
mod explain;
mod facts;
mod ghost;
mod ghosts;
mod induct;
pub mod lemmas;
mod observer;
mod saves;
mod servers;
mod state;
mod step;
#[cfg(test)]
mod tests;
mod universe;

pub use counterexample::{Counterexample, Report};
pub use induct::{Options, check};
pub use observer::Observer;
pub use state::{Datagram, Server};
pub use universe::Universe;

use types::persistent::Vector;
use zab::{Entry, Payload};

/// The replicated payload. A transaction is the id of the leader that proposed it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Writes;

impl Payload for Writes {
    type Txn = u8;
    type Snapshot = Vector<Entry<u8>>;

    fn describe(txn: &u8) -> String {
        format!("w{txn}")
    }
}
