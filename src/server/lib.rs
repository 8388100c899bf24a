//! Sockets, files, clocks and threads: the runtime of the replica actor.
//!
//! Spec: `spec/6-server.md`. What it must never do: tell the actor that something is durable before
//! it is, or decide anything about the protocol.

mod announce;
mod audit;
mod backlog;
mod batches;
mod chance;
pub mod channel;
pub mod client;
mod clock;
pub mod config;
pub mod dial;
pub mod edge;
mod encoding;
mod event_loop;
mod farewell;
mod feed;
mod flushes;
mod http;
mod journal;
pub mod load;
mod memory;
mod metrics;
mod patience;
pub mod peers;
mod pulse;
pub mod rehearsal;
mod repair;
mod resend;
pub mod runtime;
mod signals;
mod silence;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod sockets;
pub mod storage;
mod supervisor;
pub mod survey;
mod timers;
pub mod tls;
mod traces;
pub mod transport;

pub use config::{Config, ConfigError};
pub use runtime::{RunError, run};
