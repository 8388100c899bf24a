//! The errors of loading a configuration.

use std::path::PathBuf;

/// The reason why a configuration cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}: {problem}; {hint}", file.display(), line.map(|l| format!(", line {l}")).unwrap_or_default())]
pub struct ConfigError {
    /// The file that contains the error.
    pub file: PathBuf,
    /// The line number, starting at 1, if the error belongs to one line.
    pub line: Option<usize>,
    /// A description of the error.
    pub problem: String,
    /// The steps that fix it.
    pub hint: String,
}

/// All errors in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors {
    /// The first error.
    pub first: Box<ConfigError>,
    /// The remaining errors, in the order in which they were found.
    pub others: Vec<ConfigError>,
    /// The warnings that were collected along with the errors.
    pub warnings: Vec<String>,
}
