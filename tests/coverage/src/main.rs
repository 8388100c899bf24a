//! Lists the branches of the protocol that no state of the default models reaches.
//!
//! The program builds `check` with coverage counters, runs it, and compares the unreached regions
//! with `unreached.toml`. README.md describes how to run it.

#![allow(clippy::disallowed_methods)] // This program reads and writes files.

mod record;
mod source;
mod verdict;

use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("coverage: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns `Ok(false)` if a region is neither reached nor listed, or is both reached and listed.
fn run() -> Result<bool, String> {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let root = here.join("../..");
    let root = root
        .canonicalize()
        .map_err(|error| format!("{}: {error}", root.display()))?;
    let counts = match std::env::args().nth(1).as_deref() {
        None => record::explore(&root)?,
        Some("--again") => record::read(&root)?,
        Some(other) => return Err(format!("unknown option {other}; expected --again")),
    };
    let listed = verdict::Listed::read(&here.join("unreached.toml"))?;
    verdict::print(&root, &counts, listed)
}
