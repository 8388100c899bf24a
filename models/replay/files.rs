//! `check replay`: takes the steps of a file again, in the code of today.
//!
//! How the steps are compared is in `models/explore/retrace.rs`.

use console::outln;
use explore::exploration::Exploration;
use explore::output::OutputFiles;
use explore::trace::{Trace, TraceReport};
use explore::trace_file;
use std::path::{Path, PathBuf};

/// Finds the model that a file is of.
pub type Open = fn(&Trace) -> Result<Box<dyn Exploration>, String>;

/// Replays each path and prints what it tells; with `port`, the explorer is opened on the last one.
/// `Ok(false)` if an invariant is broken.
pub fn run(
    paths: &[PathBuf],
    open: Open,
    port: Option<u16>,
    output: &OutputFiles,
) -> Result<bool, String> {
    let mut holds = true;
    let mut last = None;
    for path in paths {
        let (exploration, told) = file(path, open)?;
        told.print();
        outln!("{}: {}", path.display(), verdict(&told.trace));
        holds &= told.trace.invariant.is_none();
        last = Some((exploration, told));
    }
    output.write(last.as_ref().map(|(_, told)| told))?;
    if let (Some(port), Some((exploration, told))) = (port, last) {
        let address = &told.address;
        outln!("\nThe last state is at http://localhost:{port}/#/steps/{address}");
        exploration.serve(port)?;
    }
    Ok(holds)
}

/// Takes the steps of a file again.
pub fn file(path: &Path, open: Open) -> Result<(Box<dyn Exploration>, TraceReport), String> {
    let trace = trace_file::load(path)?;
    let in_file = |error| format!("{}: {error}", path.display());
    let exploration = open(&trace).map_err(in_file)?;
    let told = exploration
        .replay(&trace)
        .map_err(|error| in_file(error.to_string()))?;
    Ok((exploration, told))
}

fn verdict(trace: &Trace) -> String {
    let steps = trace.steps.len();
    match &trace.invariant {
        Some(invariant) => format!("{invariant} is violated after {steps} steps, as the file says"),
        None => format!("{steps} steps, as the file says"),
    }
}
