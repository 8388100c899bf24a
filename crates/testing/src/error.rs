//! The errors of a test ensemble.

use keepright_server::config;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// The reason why an ensemble cannot start or cannot carry out a command.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option or an argument is invalid. The string states the problem and the fix.
    #[error("{0}")]
    Invalid(String),
    /// A setting or a configuration file is invalid.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// A port of this kind (client, peer or admin) cannot be bound.
    #[error(
        "cannot use {0} port {1}: {2}; is another cluster running? Stop it, or choose another {0} \
         port (0 selects free ones)"
    )]
    Port(&'static str, u16, io::Error),
    /// The directory of a server cannot be written.
    #[error("cannot prepare {0}: {1}; choose another directory")]
    Directory(PathBuf, io::Error),
    /// The server with this id has failed.
    #[error("server {0} has failed: {1}")]
    Server(u64, Box<keepright_server::RunError>),
    /// The command needs a leader, and no quorum of servers can communicate.
    #[error(
        "no quorum of servers can communicate; restart or resume servers, or heal the partition"
    )]
    NoQuorum,
    /// The ensemble did not do this within this time.
    #[error("the ensemble did not {0} within {1:?}")]
    Timeout(&'static str, Duration),
    /// The operating system could not provide a thread or a socket.
    #[error("operating system error: {0}")]
    System(#[from] io::Error),
}
