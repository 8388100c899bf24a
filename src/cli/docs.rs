//! Documentation that is generated from the command-line definitions: shell completions and man
//! pages. The test below generates the command reference of the book.

use clap::Command;
use clap_complete::Shell;
use std::path::Path;

/// Prints the completion script for a shell.
pub fn print_completions(mut command: Command, shell: Shell) {
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    console::write_stdout(format_args!("{}", String::from_utf8_lossy(&script)));
}

/// Writes one man page for the program and one for each subcommand into `dir`.
pub fn write_man_pages(command: Command, dir: &Path) -> Result<(), String> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(command, dir))
        .map_err(|error| format!("cannot write to {}: {error}", dir.display()))
}
