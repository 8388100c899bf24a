//! `check replay`: replays saved traces against the current code.
//!
//! The `explore` module compares each replayed step of a trace with the recorded one.

use crate::error::{Error, Result};
use crate::select::model_of;
use clap::Args;
use keepright_engine::explore::display::table::counted;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::explorer::Start;
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::explore::trace_file;
use keepright_platform::outln;
use std::path::{Path, PathBuf};

/// The options of `check replay`.
#[derive(Args)]
pub struct Replay {
    /// Trace files written by --save
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Open the last state of the last file in a browser
    #[arg(long)]
    pub explore: bool,
    /// The port that --explore listens on, on localhost
    #[arg(long, default_value_t = 3000)]
    port: u16,
    /// The files to write.
    #[command(flatten, next_help_heading = "Output")]
    pub files: OutputFiles,
}

impl Replay {
    /// Replays trace files. Returns `Ok(false)` if an invariant is violated.
    pub(crate) fn run(self) -> Result<bool> {
        if let Some(directory) = self.paths.iter().find(|path| path.is_dir()) {
            return Err(Error::usage(format!(
                "{} is a directory; to replay journals: cargo run --bin check-server -- replay DIR...",
                directory.display()
            )));
        }
        run(&self.paths, self.explore.then_some(self.port), &self.files)
    }
}

/// Replays and prints each trace. If `port` is given, opens the explorer on the last one. Returns
/// `Ok(false)` if a trace violates an invariant.
pub fn run(paths: &[PathBuf], port: Option<u16>, output: &OutputFiles) -> Result<bool> {
    let mut holds = true;
    let mut last = None;
    for path in paths {
        let (exploration, report) = file(path)?;
        report.print();
        let path = path.display();
        let steps = counted(report.trace.steps.len(), "step");
        match &report.trace.invariant {
            Some(id) => outln!("{path}: {id} is violated after {steps}, as recorded"),
            None => outln!("{path}: {steps}, as recorded"),
        }
        holds &= report.trace.invariant.is_none();
        last = Some((exploration, report));
    }
    output.write(last.as_ref().map(|(_, report)| report))?;
    if let (Some(port), Some((exploration, report))) = (port, last) {
        exploration.serve_from(port, Start::Path(&report.address))?;
    }
    Ok(holds)
}

/// Replays one trace file, and returns its model and its report. Every error names the file.
pub fn file(path: &Path) -> Result<(AnyModel, TraceReport)> {
    let trace = trace_file::load(path)?;
    let in_file = |error| Error::InFile(path.to_owned(), Box::new(error));
    let model = model_of(&trace).map_err(in_file)?.erased();
    let report = model
        .replay(&trace)
        .map_err(|error| in_file(error.into()))?;
    Ok((model, report))
}
