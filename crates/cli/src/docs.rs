//! Documentation that is generated from the command-line definitions: shell completions and man
//! pages.

use clap::Command;
use clap_complete::Shell;
use keepright_platform::console;
use std::path::Path;

/// Makes the help list the subcommands under headings. Each group has their names, separated by
/// spaces. clap has only one heading for subcommands.
pub fn with_groups(command: Command, groups: &[(&str, &str)]) -> Command {
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in groups {
        template += &format!("\n{heading}:\n");
        for it in names
            .split(' ')
            .filter_map(|it| command.find_subcommand(it))
        {
            let about = it.get_about().map(ToString::to_string).unwrap_or_default();
            template += &format!("  {:16}  {about}\n", it.get_name());
        }
    }
    command.help_template(template + "\nGlobal options:\n{options}{after-help}")
}

/// Prints the completion script for a shell.
pub fn print_completions(mut command: Command, shell: Shell) {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, name, &mut script);
    console::write_stdout(format_args!("{}", String::from_utf8_lossy(&script)));
}

/// Writes one man page for the program and one for each subcommand into `dir`.
pub fn write_man_pages(command: Command, dir: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(command, dir))
        .map_err(|error| anyhow::anyhow!("cannot write to {}: {error}", dir.display()))
}
