//! `check`: explores small ensembles of the production actor exhaustively, with every fault.

// In a browser there is the playground alone.
#![cfg_attr(target_family = "wasm", allow(dead_code, unused_imports))]

mod bugs;
#[cfg(not(target_family = "wasm"))]
mod cli;
mod compare;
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

/// Runs the program `check` with the arguments of this process.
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
        // Help and version are an output like any other.
        console::exit_on_write_error(error.print());
        std::process::exit(error.exit_code())
    });
    match cli.run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // A program that reads it gets one line.
            match std::io::stderr().is_terminal() {
                true => errln!("{}", display::style::wrapped("check: ", 4, &error)),
                false => errln!("check: {error}"),
            }
            ExitCode::from(2)
        }
    }
}
