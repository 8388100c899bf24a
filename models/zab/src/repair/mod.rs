//! The repair model: Zab actors, all of whose disks can be corrupted at the same time. One disk can
//! also be replaced, and return later.
//!
//! An election or a write is one step, which reaches any subset of the servers. These steps produce
//! lagging servers, uncommitted tails and deposed leaders. Each response of a repair is a step of
//! its own, and can occur between any two others.
//!
//! Spec: `spec/extensions/repair.md`, `spec/extensions/lineage.md`.

mod bounds;
mod definition;
mod ensemble;
mod forged;
mod invariants;
mod model;

pub(crate) use definition::RepairModel;
