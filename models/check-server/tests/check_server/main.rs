//! Tests `check-server`, and compares the models of both programs with the specification.

mod commands;
mod evidence;
mod simulate;
mod specification;

use std::process::Command;

/// Runs `check-server`. Returns its standard output, or its standard error if that is empty, and
/// its exit code.
fn check(arguments: &str) -> (String, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_check-server"));
    command.args(arguments.split_whitespace());
    let output = command.output().expect("check can be started");
    let text = if output.stdout.is_empty() {
        output.stderr
    } else {
        output.stdout
    };
    let text = String::from_utf8(text).expect("it prints text");
    (text, output.status.code())
}
