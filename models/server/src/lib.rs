//! The models of everything around Zab, which `check-server` runs.
//!
//! * [`service`], [`lease`] and [`disk`] are searched exhaustively.
//! * [`mod@reference`] is the sequential specification of the service.

pub mod disk;
pub mod lease;
pub mod reference;
pub mod service;
