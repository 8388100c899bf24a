//! The event loop that connects an actor on Zab to its peers, its disk and its timers.
//!
//! The ZooKeeper server and `keepright-machine` are its two *applications*.
//!
//! | module | job |
//! | --- | --- |
//! | [`event_loop`] | defines the work for each event and for the end of an iteration, without I/O |
//! | [`driver`] | waits for the events of a real machine; the simulation takes its place |
//! | [`setup`] | derives the settings of Zab and of the transport from the configuration |
//! | [`bootstrap`] | classifies an empty data directory |
//!
//! The main duty of the runtime is to report a save to the actor only after it is durable. It also
//! reports the state of the links and of the disk. The actor makes all protocol decisions.
//!
//! Spec: `spec/server/server.md`.

pub mod bootstrap;
pub mod driver;
pub mod event_loop;
pub mod setup;
mod timers;
mod wake_timer;

pub use event_loop::{Application, Context, Event, EventLoop};
