//! `check induct`: induction over everything that could be, not only what is reached.
//!
//! Spec: `spec/14-induction.md`. May use: nothing but the protocol.

mod cache;
mod candidates;
pub mod consequences;
mod counterexample;
mod datagrams;
mod explain;
mod facts;
mod ghost;
mod induct;
pub mod lemmas;
mod observer;
mod saves;
mod servers;
mod step;
#[cfg(test)]
mod tests;
mod universe;

pub use counterexample::{Counterexample, Report};
pub use induct::{Options, check};
pub use observer::Observer;
pub use step::{CrashOutcome, Datagram, Server};
pub use universe::Universe;

use types::persistent::Vector;
use zab::{Entry, Payload};

/// What is replicated: a transaction says who has proposed it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Writes;

impl Payload for Writes {
    type Txn = u8;
    type Snapshot = Vector<Entry<u8>>;

    fn describe(txn: &u8) -> String {
        format!("w{txn}")
    }
}
