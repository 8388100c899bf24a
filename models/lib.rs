//! The model checker of keepright, and the `check` program.
//!
//! The models run the production Zab actor and service in small ensembles and search every
//! interleaving of messages and faults. [`main`] is the command line, and [`playground`] is the
//! interactive model that runs in a browser.

// The WebAssembly build uses only the playground.
#![cfg_attr(target_family = "wasm", allow(dead_code, unused_imports))]

mod bugs;
#[cfg(not(target_family = "wasm"))]
mod cli;
mod compare;
mod error;
mod liveness;
mod mutants;
pub mod playground;
mod replay;
mod report;
mod service;
mod simulate;
#[cfg(test)]
mod tests;
mod unbounded;
mod zab;

/// Runs `check` with the arguments of this process and returns its exit code.
#[cfg(not(target_family = "wasm"))]
pub fn main() -> std::process::ExitCode {
    use clap::Parser as _;
    use console::errln;
    use std::io::IsTerminal as _;
    use std::process::ExitCode;

    let cli = cli::Cli::try_parse().unwrap_or_else(|error| {
        if let Some(hint) = cli::hint(&error) {
            errln!("{hint}\n");
        }
        // A write error while printing the help or the version gets the usual exit code.
        console::exit_on_write_error(error.print());
        std::process::exit(error.exit_code())
    });
    match cli.run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // Wrap the message only for people. Scripts get a single line.
            if std::io::stderr().is_terminal() {
                errln!(
                    "{}",
                    display::style::wrapped("check: ", 4, &error.to_string())
                );
            } else {
                errln!("check: {error}");
            }
            ExitCode::from(2)
        }
    }
}
