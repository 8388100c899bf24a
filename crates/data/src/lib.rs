//! ZooKeeper's data model and formats.
//!
//! * [`znode`] has the data tree and its transactions.
//! * [`jute`] encodes requests, responses, transaction logs and snapshots.
//! * [`members`] parses and prints server lists.

// This lint keeps the crate deterministic.
#![forbid(clippy::disallowed_types, clippy::disallowed_methods)]

pub mod jute;
pub mod members;
pub mod znode;
