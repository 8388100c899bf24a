//! The keepright server: the replica actor on the event loop of [`runtime`].
//!
//! This crate connects the actor to sockets, files and clocks. It has two layers:
//!
//! * [`runtime`] passes inputs to the actor and carries out the actor's commands. It reaches the
//!   outside world through the [`runtime::Io`] trait, so the simulator runs the same code.
//! * [`process`] starts it on a real machine. Its entry point is [`run`]. [`embedded`] runs the
//!   same server on a thread of a test process.
//!
//! The event loop serves clients through [`port`], other servers through [`peer`], and operators
//! through `admin`. [`config`] reads ZooKeeper's configuration file.
//!
//! Spec: `spec/server/server.md`.

/// Logs a warning about a client, at most once a minute for each IP address and `kind`. Repetitions
/// are logged at level `debug`.
macro_rules! warn_limited {
    ($port:expr, $from:expr, $kind:expr => $($event:tt)+) => {
        if $port.log_limiter.is_due(std::time::Instant::now(), $from.ip().to_canonical(), $kind) {
            tracing::warn!(client = %$from, $($event)+)
        } else {
            tracing::debug!(client = %$from, $($event)+)
        }
    };
}

mod admin;
pub mod clock;
pub mod config;
pub mod config_check;
mod diagnosis;
pub mod embedded;
mod error;
mod fsync;
pub mod journal;
mod member_files;
pub mod metrics;
pub mod peer;
pub mod platform;
pub mod port;
pub mod process;
mod recovery;
pub mod runtime;
mod shutdown;
mod state_log;
mod systemd;
pub mod traces;
pub mod version;

pub use error::RunError;
pub use process::run;
pub use recovery::{check_data, on_corruption};
