//! The models of everything around Zab, which `check-server` runs.
//!
//! * [`service`] and [`disk`] are searched exhaustively.
//! * [`simulate`] runs whole replicas under random faults, and checks the [`promises`].
//! * [`mixed`] has an actor that stands for ZooKeeper during a migration.

pub mod disk;
pub mod mixed;
pub mod promises;
pub mod service;
pub mod simulate;
