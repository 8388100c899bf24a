//! The event loop and the runtime of a server.
//!
//! Spec: `spec/6-server.md`.

pub mod bootstrap;
pub mod clock;
pub mod config_check;
pub mod event_loop;
mod fsync;
pub mod journal;
pub mod rng;
pub mod runtime;
mod signals;
mod state_log;
mod systemd;
mod timers;

pub use runtime::{RunError, run};
