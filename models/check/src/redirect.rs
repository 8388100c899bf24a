//! Refers the user to the other program for one of its commands, models, mutants or bugs.
//!
//! `check` does not link the server's models, so this module has their names. The tests of
//! `check-server` verify them.

use crate::error::{Error, Result};
use crate::program::{CHECK, is_check};
use crate::registry;
use keepright_engine::explore::registry::Entry;
use keepright_properties::Mutant;
use std::ffi::OsString;

const CHECK_COMMANDS: [&str; 4] = ["bugs", "prove", "compare", "spawn"];
const SERVER_COMMANDS: [&str; 3] = ["simulate", "merge", "explain"];
const SERVER_MODELS: [&str; 5] = ["service", "replica", "lease", "disk", "simulation"];

/// Fails if a command line is meant for the other program. This precedes parsing, which would only
/// report an unknown option.
pub fn check_arguments(arguments: &[OsString]) -> Result<()> {
    let words = arguments.iter().skip(1).map(|it| it.to_string_lossy());
    let words = Vec::from_iter(words);
    let words = Vec::from_iter(words.iter().map(|it| &**it));
    let (name, kind, line) = match words[..] {
        [name, ..] | ["help", name] if is_foreign_command(name) => (name, "command", words),
        ["run" | "live" | "explore" | "exact" | "list", name, ..] if is_foreign_model(name) => {
            (name, "model", words)
        }
        ["mutants" | "explore", name, ..] if is_foreign_mutant(name) => (name, "mutant", words),
        _ => return Ok(()),
    };
    Err(Error::Usage(message(name, kind, &line.join(" "))))
}

/// Suggests the other program's command for `name`, if it has such a model or mutant.
pub fn hint(name: &str) -> Option<String> {
    if is_foreign_model(name) {
        return Some(message(name, "model", &format!("run {name}")));
    }
    is_foreign_mutant(name).then(|| message(name, "mutant", &format!("mutants {name}")))
}

/// Returns the text that `name` is a `kind` of the other program, which needs `arguments`.
pub fn message(name: &str, kind: &str, arguments: &str) -> String {
    let other = if is_check() { "check-server" } else { "check" };
    format!("{name} is a {kind} of the program {other}: cargo run --bin {other} -- {arguments}")
}

/// Returns whether only the other program has this command.
pub fn is_foreign_command(name: &str) -> bool {
    if is_check() {
        SERVER_COMMANDS.contains(&name)
    } else {
        CHECK_COMMANDS.contains(&name)
    }
}

/// Returns whether only the other program has this model.
pub fn is_foreign_model(name: &str) -> bool {
    if is_check() {
        SERVER_MODELS.contains(&name)
    } else {
        keepright_protocols::find(name).is_some()
    }
}

fn is_foreign_mutant(name: &str) -> bool {
    let has_mutant = |model: &Entry| model.mutants.iter().any(|case| case.name == name);
    if registry::own().iter().any(has_mutant) {
        return false;
    }
    if !is_check() {
        return (CHECK.models)().iter().any(has_mutant);
    }
    // The specification also describes some mutants of Zab that only tests run.
    let variant = name.replace('_', "");
    let is_of_zab = |mutant| format!("{mutant:?}").eq_ignore_ascii_case(&variant);
    crate::report::list::is_described_mutant(name) && !Mutant::ALL.iter().any(is_of_zab)
}
