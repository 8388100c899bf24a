//! The error type of the `check` program.

use keepright_engine::explore;
use keepright_engine::explore::display::unknown::unknown;
use keepright_zab_models::bounded::bounds::BoundsError;
use std::io;
use std::path::PathBuf;

/// The result of a command or of one of its parts.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why a command cannot run. A violated invariant is a result and not an error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is invalid. The message names the problem and the next step.
    #[error("{0}")]
    Usage(String),
    /// The operation that the text describes has failed.
    #[error("{0}: {1}")]
    Io(String, #[source] io::Error),
    /// The contents of this file caused the inner error.
    #[error("{}: {}", .0.display(), .1)]
    InFile(PathBuf, #[source] Box<Error>),
    /// The bounds of a model of Zab are invalid.
    #[error(transparent)]
    Bounds(#[from] BoundsError),
    /// A teaching protocol cannot run.
    #[error(transparent)]
    Protocol(#[from] keepright_protocols::kind::Error),
    /// A model or a trace cannot be opened or saved.
    #[error(transparent)]
    Explore(#[from] explore::Error),
    /// The command line cannot be parsed, or it asks for the help or the version.
    #[error(transparent)]
    Arguments(#[from] clap::Error),
    /// An error of a command that the program has added.
    #[error(transparent)]
    Extension(Box<dyn std::error::Error + Send + Sync>),
    /// The workers of a distributed search cannot start.
    #[cfg(feature = "distributed")]
    #[error(transparent)]
    Distributed(#[from] keepright_engine::search::distributed::Error),
}

impl Error {
    /// Returns the error for an invalid request.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// Returns the error that no `kind` (such as "model") among the `known` ones is called `name`.
    pub fn unknown<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        Self::Usage(unknown(kind, name, known))
    }

    /// Returns a function for `map_err` that prefixes an I/O error with the failed `operation`.
    pub fn io(operation: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |error| Self::Io(operation.into(), error)
    }
}
