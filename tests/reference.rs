//! Generates the book's command reference pages from clap's definitions.

use clap::Command;
use std::fs;

/// Returns the help of a command as a Markdown code block.
pub fn help_block(command: &Command) -> String {
    let help = command
        .clone()
        .term_width(100)
        .render_long_help()
        .to_string();
    let lines: Vec<&str> = help.trim_end().lines().map(str::trim_end).collect();
    format!("\n```text\n{}\n```\n", lines.join("\n"))
}

/// Appends one section for each visible subcommand that has no subcommands of its own.
pub fn add_sections(page: &mut String, parent: &Command, heading: &str) {
    let is_shown = |command: &&Command| command.get_name() != "help" && !command.is_hide_set();
    for command in parent.get_subcommands().filter(is_shown) {
        let heading = format!("{heading} {}", command.get_name());
        if command.has_subcommands() {
            add_sections(page, command, &heading);
        } else {
            *page += &format!("\n{heading}`\n{}", help_block(command));
        }
    }
}

/// Asserts that `file` in `docs/src/reference` contains `page`. See [`assert_generated`].
pub fn assert_up_to_date(file: &str, page: &str) {
    assert_generated(&format!("docs/src/reference/{file}"), page);
}

/// Asserts that `file` in the repository contains `text`. If the environment variable `UPDATE_DOCS`
/// is set, rewrites the file first.
pub fn assert_generated(file: &str, text: &str) {
    let path = crate::root().join(file);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, text).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == text,
        "{file} is out of date; run this test with UPDATE_DOCS=1"
    );
}
