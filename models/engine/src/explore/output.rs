//! Command-line options that select the report format and the counterexample files.

use super::error::Error;
use super::trace::TraceReport;
use super::trace_file;
use clap::Args;
use keepright_platform::errln;
use std::path::PathBuf;

/// The report format and the files to write.
#[derive(Args, Clone, Debug, Default)]
pub struct OutputOptions {
    /// Print the report as JSON (described in spec/verification/reports.md)
    #[arg(long)]
    pub json: bool,
    /// The files to write.
    #[command(flatten)]
    pub files: OutputFiles,
}

/// The files to which a counterexample is written.
#[derive(Args, Clone, Debug, Default)]
pub struct OutputFiles {
    /// Save the first counterexample to this file, for use with the command replay
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Draw the first counterexample as a sequence diagram in this SVG file
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
}

impl OutputFiles {
    /// Returns whether the user asked for any file.
    pub fn are_wanted(&self) -> bool {
        self.save.is_some() || self.svg.is_some()
    }

    /// Writes the requested files. Prints a notice instead if there is no counterexample.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be written.
    pub fn write(&self, counterexample: Option<&TraceReport>) -> Result<(), Error> {
        let program = crate::explore::program_name();
        let Some(counterexample) = counterexample else {
            if self.are_wanted() {
                errln!("{program}: there is no counterexample, so no file was written");
            }
            return Ok(());
        };
        if let Some(file) = &self.save {
            trace_file::save(file, &counterexample.trace)?;
            let file = file.display();
            errln!("Saved the counterexample to {file}. To replay it: {program} replay {file}");
        }
        if let Some(file) = &self.svg {
            trace_file::write(file, &counterexample.diagram)?;
            errln!("The sequence diagram is in {}", file.display());
        }
        Ok(())
    }
}
