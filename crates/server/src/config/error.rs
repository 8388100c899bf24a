//! The errors of loading a configuration.

use std::fmt;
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

/// The place in a configuration that an error or a warning refers to.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    file: PathBuf,
    /// The line number, starting at 1, or `None` for the file as a whole.
    pub(crate) line: Option<usize>,
}

impl Origin {
    /// Refers to a file as a whole.
    pub(crate) fn file(file: impl Into<PathBuf>) -> Self {
        let file = file.into();
        Self { file, line: None }
    }

    /// Builds an error at this place.
    pub(crate) fn error(&self, problem: &str, hint: &str) -> ConfigError {
        ConfigError {
            file: self.file.clone(),
            line: self.line,
            problem: problem.to_owned(),
            hint: hint.to_owned(),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        self.line.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}
