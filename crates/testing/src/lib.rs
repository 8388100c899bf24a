//! A ZooKeeper-compatible ensemble inside a test process, with fault injection.
//!
//! ```
//! use keepright_testing::{Ensemble, Options};
//!
//! let ensemble = Ensemble::start(Options::default())?;
//! // Pass `ensemble.connect_string()` to any ZooKeeper client.
//! let first = ensemble.wait_for_leader()?;
//! ensemble.kill(first)?;
//! assert_ne!(ensemble.wait_for_leader()?, first);
//! # Ok::<(), keepright_testing::Error>(())
//! ```
//!
//! Each server is the production server on its own thread, and all ports are on the loopback
//! interface. Clients reach a server through a proxy, which injects the faults of connections and
//! sessions. A production server has no such proxy, so it does no work for these faults.
//!
//! The methods block, and need no async runtime. [`control`] offers them over HTTP, which is how
//! `keepright cluster` serves tests in other languages.
//!
//! See `docs/src/testing/ensembles.md`.

mod client_port;
pub mod control;
mod ensemble;
mod error;
mod member;
mod options;
mod ports;
mod proxy;

pub use ensemble::{Ensemble, Role, ServerStatus, Status};
pub use error::Error;
pub use options::{Options, ServerOptions};
pub use proxy::WriteFilter;
