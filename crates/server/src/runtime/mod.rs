//! The event loop that connects the replica actor to its peers, its disk and its timers.
//!
//! | module | job |
//! | --- | --- |
//! | [`event_loop`] | defines the work for each event and for the end of an iteration, without I/O |
//! | `machine` | implements [`Io`] for a real machine |
//! | `control` | defines the messages from the other tasks and threads of a real machine |
//! | `driver` | waits for the events of a real machine; the simulation takes its place |
//! | [`setup`] | derives the settings of the actor and of the transport from the configuration |
//! | [`bootstrap`] | classifies an empty data directory |
//!
//! The main duty of the runtime is to report a save to the actor only after it is durable. It also
//! reports the state of the links and of the disk. The actor makes all protocol decisions.
//!
//! Spec: `spec/server/server.md`.

pub mod bootstrap;
pub(crate) mod control;
pub(crate) mod driver;
pub mod event_loop;
mod io;
pub(crate) mod machine;
pub(crate) mod memory;
pub mod setup;
#[cfg(test)]
mod tests;
mod timers;
mod wake_timer;

pub use event_loop::{Event, EventLoop, Exit};
pub use io::Io;
