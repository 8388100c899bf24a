//! The event loop and the runtime of a keepright server.
//!
//! This crate connects the replica actor to sockets, files and clocks. It has two layers:
//!
//! * [`event_loop`] passes inputs to the actor and carries out the actor's commands. It reaches the
//!   outside world through the [`event_loop::Io`] trait, so the simulator runs the same code.
//! * [`runtime`] implements that trait for a real machine. Its entry point is [`run`].
//!   [`embedded`] runs the same server on a thread of a test process.
//!
//! The main duty of both layers is to report a save to the actor only after it is durable. They
//! also report the state of the links and of the disk. The actor makes all protocol decisions.
//!
//! Spec: `spec/server/server.md`.

pub mod bootstrap;
pub mod clock;
pub mod config_check;
mod diagnosis;
pub mod embedded;
pub mod event_loop;
mod fsync;
pub mod journal;
mod member_files;
mod recovery;
pub mod runtime;
mod signals;
mod state_log;
mod systemd;
mod timers;
mod zookeeper;

pub use metrics::DiskMonitor;
pub use runtime::{RunError, run};
pub use timers::Timers;
pub use zookeeper::Action;
