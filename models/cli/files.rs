//! `check replay FILE...`: replays saved traces against the current code.
//!
//! The `explore` crate compares each replayed step with the recorded one.

use crate::error::{Error, Result};
use console::outln;
use explore::exploration::Exploration;
use explore::output::OutputFiles;
use explore::trace::{Trace, TraceReport};
use explore::trace_file;
use std::path::{Path, PathBuf};

/// A function that creates the model for which a trace was recorded.
pub type Open = fn(&Trace) -> Result<Box<dyn Exploration>>;

/// Replays and prints each trace. If `port` is given, opens the explorer on the last one. Returns
/// `Ok(false)` if a trace violates an invariant.
///
/// # Errors
/// Fails if a trace cannot be replayed, an output file cannot be written
/// or the explorer cannot start.
pub fn run(paths: &[PathBuf], open: Open, port: Option<u16>, output: &OutputFiles) -> Result<bool> {
    let mut holds = true;
    let mut last = None;
    for path in paths {
        let (exploration, report) = file(path, open)?;
        report.print();
        outln!("{}: {}", path.display(), verdict(&report.trace));
        holds &= report.trace.invariant.is_none();
        last = Some((exploration, report));
    }
    output.write(last.as_ref().map(|(_, report)| report))?;
    if let (Some(port), Some((exploration, report))) = (port, last) {
        let address = &report.address;
        outln!("\nThe last state is at http://localhost:{port}/#/steps/{address}");
        exploration.serve(port)?;
    }
    Ok(holds)
}

/// Replays one trace file, and returns its model and its report.
///
/// # Errors
/// Returns an error that names the file if it cannot be read or does not match the current code.
pub fn file(path: &Path, open: Open) -> Result<(Box<dyn Exploration>, TraceReport)> {
    let trace = trace_file::load(path)?;
    let in_file = |error| Error::InFile(path.to_owned(), Box::new(error));
    let exploration = open(&trace).map_err(in_file)?;
    let report = exploration
        .replay(&trace)
        .map_err(|error| in_file(error.into()))?;
    Ok((exploration, report))
}

fn verdict(trace: &Trace) -> String {
    let steps = trace.steps.len();
    match &trace.invariant {
        Some(invariant) => format!("{invariant} is violated after {steps} steps, as recorded"),
        None => format!("{steps} steps, as recorded"),
    }
}
