//! The ZooKeeper client that keepright's tools, tests and benchmarks use.
//!
//! The client uses only ZooKeeper's protocol, so it works with Apache ZooKeeper as well. It is not
//! meant as a general client library for applications.
//!
//! [`wire`] implements message framing and the session handshake. Three interfaces build on it:
//!
//! * [`Session`] sends pings, reconnects and restores watches. The command-line tools use it.
//! * [`Connection`] is a single blocking connection with no background activity. Tests use it to
//!   control every message.
//! * [`load`] runs many sessions and measures throughput and latency.
//!
//! [`status`] finds out the health of an ensemble with four-letter commands. [`operator`]
//! requests backups and the history, which only keepright offers.
//!
//! Spec: `spec/server/tools.md`.

mod connect_string;
mod connection;
mod connector;
pub mod load;
pub mod operator;
pub mod requests;
mod sasl;
mod session;
pub mod status;
pub mod wire;

pub use connect_string::{ConnectString, ConnectStringError};
pub use connection::Connection;
pub use connector::Connector;
pub use keepright_security::tls::TlsError;
pub use session::{Listener, RequestError, Session, SessionEvent};

/// Builds the single-threaded runtime on which the blocking interfaces run their I/O.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}
