//! The data tree: znodes with their stats and ACLs, sessions, and the effect of transactions.
//!
//! The tree depends only on the transactions that were applied, so two servers that apply the same
//! transactions have equal trees.
//!
//! Spec: `spec/service/service.md`.

pub mod acl;
mod apply;
mod children;
mod counters;
mod data;
pub mod digest;
pub mod error;
mod identities;
mod index;
mod lifetime;
mod node;
mod nodes;
mod packed;
mod page;
pub mod path;
mod pieces;
pub mod quota;
mod rebuild;
mod size;
pub mod stat;
#[cfg(test)]
mod tests;
mod transfer;
mod tree;
pub mod txn;

pub use acl::{Acl, AclList, AuthId, Perms};
pub use apply::{Applied, Outcome, TreeEvent, TreeEventKind};
pub use counters::{COUNTER_MARGIN, Counter, version_after};
pub use data::{Data, DataRef};
pub use digest::CorruptZnode;
pub use error::ErrorCode;
pub use identities::Identities;
pub use lifetime::{InvalidTtl, Lifetime, Ttl};
pub use node::{Metadata, Node};
pub use page::allocated_bytes;
pub use path::PathError;
pub use rebuild::{BuildError, TreeBuilder};
pub use stat::Stat;
pub use transfer::ReceivedZnode;
pub use tree::{CONFIG, Tree};
pub use txn::{SessionId, Txn, TxnBody};
