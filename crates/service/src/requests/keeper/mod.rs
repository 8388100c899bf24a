//! ClickHouse Keeper's extensions to the ZooKeeper protocol, enabled by `keeper.operations`.
//!
//! Spec: `spec/service/service.md`.

pub mod features;
pub(crate) mod listing;
pub mod result;
pub(crate) mod writes;
