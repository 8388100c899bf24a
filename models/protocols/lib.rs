//! Other replication and consensus protocols, for comparison with Zab. Each is a small stateright
//! actor in its own file.
//!
//! The protocols share the environment (`environment.rs`), the progress checks (`reachability.rs`)
//! and the formatting of traces (`explain.rs`). Related protocols also share their roles and some
//! states: see `transaction.rs`, `choice.rs` and `replicas.rs`.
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
mod prelude;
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

use kind::Kind;
use std::sync::LazyLock;

/// All protocols, in the order in which the spec presents them.
pub static ALL: LazyLock<[Kind; 8]> = LazyLock::new(|| {
    [
        Kind::of::<primary_backup::PrimaryBackup>(),
        Kind::of::<two_phase::TwoPhase>(),
        Kind::of::<three_phase::ThreePhase>(),
        Kind::of::<scheme_one::SchemeOne>(),
        Kind::of::<scheme_two::SchemeTwo>(),
        Kind::of::<paxos::Paxos>(),
        Kind::of::<multi_paxos::MultiPaxos>(),
        Kind::of::<raft::Raft>(),
    ]
});

/// Returns the protocol with this name.
pub fn find(name: &str) -> Option<&'static Kind> {
    ALL.iter().find(|kind| kind.info.name == name)
}
