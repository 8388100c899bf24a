//! ClickHouse Keeper's extensions to the ZooKeeper protocol, enabled by `keeper.operations`.
//!
//! Spec: `spec/5-service.md`.

pub mod features;
pub(crate) mod listing;
pub mod result;
