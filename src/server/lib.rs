//! The event loop and the runtime of a server.
//!
//! Spec: `spec/6-server.md`.

mod announce;
pub mod chance;
pub mod clock;
pub mod event_loop;
mod flushes;
pub mod journal;
pub mod memory;
pub mod rehearsal;
pub mod runtime;
mod signals;
mod supervisor;
mod timers;

pub use runtime::{RunError, run};
