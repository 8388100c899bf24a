//! The error type of this module.

use crate::explore::display::unknown::unknown;
use std::io;
use std::path::PathBuf;

/// A failure to select a model, to read, write or replay a trace, or to start the explorer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A name or a bound is invalid. The field is the message for the user.
    #[error("{0}")]
    Usage(String),
    /// A trace file cannot be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, #[source] io::Error),
    /// An output file cannot be written.
    #[error("cannot write {}: {}", .0.display(), .1)]
    Write(PathBuf, #[source] io::Error),
    /// A file is not a valid trace file.
    #[error("{}: {}", .0.display(), .1)]
    Format(PathBuf, #[source] FormatError),
    /// A trace starts in an initial state that the model does not have. Holds its index.
    #[error("the model has no initial state {0}")]
    NoInitialState(usize),
    /// A step of a trace is not enabled in the state that the replay has reached.
    #[error("step {number} is not possible in this state: {description}")]
    ImpossibleStep {
        /// The number of the step, starting at 1.
        number: usize,
        /// The description and the serialized action of the step.
        description: String,
    },
    /// The replay has a different result than the trace file records.
    #[error("{position} differs from the file:\n  recorded: {recorded}\n  replayed: {replayed}")]
    Mismatch {
        /// The part of the trace that differs, such as `step 3`.
        position: String,
        /// The text in the file.
        recorded: String,
        /// The text that the replay produced.
        replayed: String,
    },
    /// The last state of a replay does not violate the invariant that the trace names.
    #[error("{0} holds after the last step, but the file records a violation")]
    NotViolated(String),
    /// The explorer cannot listen on this port.
    #[error("cannot listen on localhost:{0}: {1}; choose another port with --port")]
    Listen(u16, #[source] io::Error),
}

impl Error {
    /// Returns the error that no `kind` (such as "mutant") among the `known` ones is called `name`.
    pub fn unknown<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        Self::Usage(unknown(kind, name, known))
    }
}

/// The reason why a file is not a valid trace file.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The file is not a JSON object with a format name and a version.
    #[error("not a trace file written by --save: {0}")]
    NotATrace(#[source] serde_json::Error),
    /// The file has this unknown format name.
    #[error("the format is {0:?}, expected \"keepright trace\"")]
    UnknownFormat(String),
    /// The file has an unsupported version.
    #[error(
        "the file has format version {found}, but this program reads version {supported}: use the \
         version of check that wrote the file, or search for the counterexample again"
    )]
    Version {
        /// The version in the file.
        found: u32,
        /// The version that this program reads.
        supported: u32,
    },
    /// The header is valid, but the trace is not.
    #[error("the trace is corrupt: {0}")]
    Corrupt(#[source] serde_json::Error),
}
