//! Where the findings of `check` go: tables or JSON, and files with a counterexample.

use super::trace::Told;
use super::trace_file;
use clap::Args;
use console::errln;
use std::path::PathBuf;

/// What is printed, and what is written to files.
#[derive(Args, Clone, Debug, Default)]
pub struct Output {
    /// Print one JSON document instead of tables (its fields: spec/8-reports.md)
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub files: Files,
}

/// The files with a counterexample.
#[derive(Args, Clone, Debug, Default)]
pub struct Files {
    /// Write the first counterexample to this file, for check replay
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Draw it as a sequence diagram, in SVG
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
}

impl Files {
    /// Whether any file is asked for.
    pub fn are_wanted(&self) -> bool {
        self.save.is_some() || self.svg.is_some()
    }

    /// Writes the files that are asked for.
    pub fn write(&self, told: Option<&Told>) -> Result<(), String> {
        let Some(told) = told else {
            if self.are_wanted() {
                errln!("check: there is no counterexample, so no file was written");
            }
            return Ok(());
        };
        if let Some(file) = &self.save {
            trace_file::save(file, &told.trace)?;
            let file = file.display();
            errln!("The counterexample is in {file}: check replay {file} repeats its steps");
        }
        if let Some(file) = &self.svg {
            trace_file::write(file, &told.diagram)?;
            errln!("The sequence diagram is in {}", file.display());
        }
        Ok(())
    }
}
