//! Reads and writes trace files.
//!
//! A trace file is a JSON object with a format name, a format version and the fields of a
//! [`Trace`]. Corrupt files and files of other versions are rejected.
//!
//! Spec: `spec/verification/reports.md`.

use super::error::{Error, FormatError};
use super::trace::Trace;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fs;
use std::path::Path;

const FORMAT: &str = "keepright trace";

/// The format version. Increase it when an older file could be misread, or when the text that a
/// replay compares has changed.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct TraceFile<T> {
    format: String,
    version: u32,
    #[serde(flatten)]
    trace: T,
}

/// Saves a trace for `check replay`.
///
/// # Errors
///
/// Fails if the file cannot be written.
pub fn save(file: &Path, trace: &Trace) -> Result<(), Error> {
    let contents = TraceFile {
        format: FORMAT.to_owned(),
        version: VERSION,
        trace,
    };
    let text = serde_json::to_string_pretty(&contents).expect("a trace has only string keys");
    write(file, &(text + "\n"))
}

/// Writes `text` to an output file.
///
/// # Errors
///
/// Fails if the file cannot be written. The error names the file.
pub fn write(file: &Path, text: &str) -> Result<(), Error> {
    fs::write(file, text).map_err(|error| Error::Write(file.to_owned(), error))
}

/// Loads a trace.
///
/// # Errors
///
/// Fails if the file cannot be read, is corrupt, or has another format or version.
pub fn load(file: &Path) -> Result<Trace, Error> {
    let text = fs::read_to_string(file).map_err(|error| Error::Read(file.to_owned(), error))?;
    parse(&text).map_err(|error| Error::Format(file.to_owned(), error))
}

fn parse(text: &str) -> Result<Trace, FormatError> {
    // Check the header first: the other fields may differ in another version.
    let file: TraceFile<Map<String, Value>> =
        serde_json::from_str(text).map_err(FormatError::NotATrace)?;
    if file.format != FORMAT {
        return Err(FormatError::UnknownFormat(file.format));
    }
    if file.version != VERSION {
        return Err(FormatError::Version {
            found: file.version,
            supported: VERSION,
        });
    }
    serde_json::from_value(file.trace.into()).map_err(FormatError::Corrupt)
}
