//! The data tree: znodes, their stats and ACLs, sessions, and what transactions do to them.
//!
//! Spec: `spec/5-service.md`. What it must never do: depend on anything but the transactions, so that
//! two trees that applied the same ones are equal.

#![forbid(clippy::disallowed_types, clippy::disallowed_methods)] // No I/O, clock, thread or chance, in no corner of it.

pub mod acl;
mod apply;
mod data;
pub mod digest;
pub mod error;
mod family;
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
pub mod stat;
#[cfg(test)]
mod tests;
mod transfer;
mod tree;
pub mod txn;

pub use acl::{Acl, AclList, AuthId, Perms};
pub use apply::{Applied, Outcome, TreeEvent, TreeEventKind};
pub use data::{Data, DataRef};
pub use error::ErrorCode;
pub use identities::Identities;
pub use lifetime::{Lifetime, Ttl};
pub use node::{Node, Numbers};
pub use path::PathError;
pub use rebuild::{BuildError, TreeBuilder};
pub use stat::Stat;
pub use tree::{CONFIG, Tree};
pub use txn::{SessionId, Txn, TxnBody};
