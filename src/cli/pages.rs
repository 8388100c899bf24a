//! What shells and `man` are told of this program. It is made when it is asked for, and so never out of date.

use clap::{Command, CommandFactory};
use clap_complete::Shell;
use std::io;
use std::path::Path;

/// Prints the completions for a shell.
pub fn completions<Program: CommandFactory>(shell: Shell) {
    let (mut command, mut script) = (Program::command(), Vec::new());
    let name = command.get_name().to_owned();
    clap_complete::generate(shell, &mut command, name, &mut script);
    console::write_stdout(format_args!("{}", String::from_utf8_lossy(&script)));
}

/// Writes a page for the program and one for each of its commands into a directory.
///
/// # Errors
/// If that cannot be written.
pub fn man<Program: CommandFactory>(dir: &Path) -> Result<(), String> {
    let write = |command: Command| -> io::Result<()> {
        std::fs::create_dir_all(dir)?;
        clap_mangen::generate_to(command, dir)
    };
    let written = write(Program::command());
    written.map_err(|error| format!("{}: {error}; name another directory", dir.display()))
}
