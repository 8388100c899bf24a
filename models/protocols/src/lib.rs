//! Other replication and consensus protocols, for comparison with Zab. Each is a small stateright
//! actor in its own file.
//!
//! The protocols share the environment (`environment.rs`), the progress checks (`reachability.rs`)
//! and the formatting of traces (`explain.rs`). Related protocols also share their roles and some
//! states: see `transaction.rs`, `choice.rs` and `replicas.rs`.
//!
//! # Your own protocol
//!
//! Another crate can add a protocol. Import the [`prelude`], write a stateright `Actor`, and
//! implement [`Protocol`](protocol::Protocol) for it. `Kind::of::<YourProtocol>().main()` is then a
//! program with the search, the traces and the explorer. `models/check/examples/own_protocol.rs` is
//! an example.
//!
//! Spec: `spec/introduction/consensus.md`.

mod acceptor;
pub mod bounds;
mod choice;
pub mod claims;
pub mod cost;
pub mod environment;
mod explain;
pub mod kind;
mod model;
mod multi_paxos;
mod paxos;
pub mod prelude;
mod primary_backup;
mod program;
pub mod protocol;
mod raft;
pub mod reachability;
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
        Kind::deployable::<primary_backup::PrimaryBackup>(),
        Kind::deployable::<two_phase::TwoPhase>(),
        Kind::deployable::<three_phase::ThreePhase>(),
        Kind::deployable::<scheme_one::SchemeOne>(),
        Kind::deployable::<scheme_two::SchemeTwo>(),
        Kind::deployable::<paxos::Paxos>(),
        Kind::deployable::<multi_paxos::MultiPaxos>(),
        Kind::deployable::<raft::Raft>(),
    ]
});

/// Returns the protocol with this name.
pub fn find(name: &str) -> Option<&'static Kind> {
    ALL.iter().find(|kind| kind.info.name == name)
}
