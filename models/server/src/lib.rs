//! The models of everything around Zab, which `check-server` runs.
//!
//! * [`service`], [`lease`] and [`disk`] are searched exhaustively.
//! * [`mod@reference`] is the sequential specification of the service.
//! * [`mixed`] has an actor that stands for ZooKeeper during a migration.

pub mod disk;
pub mod lease;
pub mod mixed;
pub mod reference;
pub mod service;
