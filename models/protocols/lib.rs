//! Other replication and consensus protocols, for comparison with Zab. Each is a small stateright
//! actor in its own file.
//!
//! The protocols share the environment (`environment.rs`), the progress checks (`reachability.rs`)
//! and the formatting of traces (`explain.rs`).
//!
//! Spec: `spec/consensus.md`.

mod acceptor;
pub mod bounds;
mod choice;
pub mod claims;
pub mod cost;
mod environment;
mod explain;
pub mod kind;
mod model;
mod multi_paxos;
mod paxos;
mod primary_backup;
pub mod protocol;
mod raft;
mod reachability;
mod replicas;
mod scheme_one;
mod scheme_two;
pub mod spawn;
#[cfg(test)]
mod tests;
mod three_phase;
mod transaction;
mod two_phase;

use kind::{Kind, Of};

/// All protocols, in the order in which the spec presents them.
pub static ALL: &[&dyn Kind] = &[
    &Of::<primary_backup::PrimaryBackup>::KIND,
    &Of::<two_phase::TwoPhase>::KIND,
    &Of::<three_phase::ThreePhase>::KIND,
    &Of::<scheme_one::SchemeOne>::KIND,
    &Of::<scheme_two::SchemeTwo>::KIND,
    &Of::<paxos::Paxos>::KIND,
    &Of::<multi_paxos::MultiPaxos>::KIND,
    &Of::<raft::Raft>::KIND,
];

/// Returns the protocol with this name.
pub fn find(name: &str) -> Option<&'static dyn Kind> {
    ALL.iter().copied().find(|kind| kind.info().name == name)
}
