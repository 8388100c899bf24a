//! The parts of request processing that need neither Zab nor the state of the whole service.
//!
//! | module | contents |
//! | --- | --- |
//! | [`classify`] | the distinction between reads, syncs and writes |
//! | [`connection`] | the pending requests of one client |
//! | [`forward`] | the stream of writes from a learner to the leader |
//! | [`response`], [`long_read`], [`size`] | responses, and estimates of their size |
//! | [`visible`] | the tree as a client may see it |
//! | [`keeper`] | ClickHouse Keeper's extensions |
//!
//! The crate `keepright-service` combines them with sessions and replication.
//!
//! Spec: `spec/service/service.md`.

#![forbid(clippy::disallowed_types, clippy::disallowed_methods)] // Keeps the crate deterministic.

pub mod classify;
pub mod connection;
pub mod forward;
pub mod keeper;
pub mod long_read;
pub mod response;
pub mod size;
pub mod visible;

mod runs;
