//! Source-level mutation of `src/zab` and `src/service`: does any test or model notice when a piece of the protocol, or of the service, is
//! changed?
//!
//! cargo-mutants says what to change. To compile the package anew for each change would take many hours, so all of them
//! are woven into one copy of the package, and a number in the environment says which one is real. README.md says
//! how to run it. What it must never do: write outside `target/mutation`.

#![allow(clippy::disallowed_methods)] // A program with files of its own.

mod judge;
mod list;
mod order;
mod syntax;
mod table;
mod tree;
mod trial;
mod weave;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("mutation: {error}");
            ExitCode::from(2)
        }
    }
}

/// The option that leaves out what is listed as equivalent: it takes the longest to judge.
const UNLISTED: &str = "--unlisted";

/// `Ok(false)` if a mutant is neither caught nor listed.
fn run() -> Result<bool, String> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root
        .canonicalize()
        .map_err(|error| format!("{}: {error}", root.display()))?;
    let out = root.join("target/mutation");
    let mut options: Vec<String> = std::env::args().skip(1).collect();
    let is_short = options.iter().any(|option| option == UNLISTED);
    options.retain(|option| option != UNLISTED);
    let subject = subject(&mut options)?;
    let wanted = suites(subject, &mut options)?;
    let targets = wanted.iter().map(|suite| suite.target).collect();
    let tree = tree::Tree::grow(&root, &out, subject, &targets)?;
    let chosen = list::mutants(&out.join("plain"), subject.files, &options)?;
    let chosen: Vec<_> = tree
        .mutants
        .iter()
        .filter(|mutant| chosen.iter().any(|c| c.name == mutant.name))
        .collect();
    let listed = root.join("spec/mutants.md");
    let text = std::fs::read_to_string(&listed).unwrap_or_default();
    let viable = chosen.iter().copied();
    let viable: Vec<_> = viable
        .filter(|mutant| !tree.unviable.contains(&mutant.id))
        .collect();
    let left_out = match is_short {
        true => table::listed(&text, &viable),
        false => BTreeSet::new(),
    };
    let judged = viable.into_iter();
    let judged: Vec<_> = judged.filter(|m| !left_out.contains(&m.id)).collect();
    let ledger = judge::judge(&tree, &judged, &wanted, &out.join("ledger"))?;
    table::print(&tree, &chosen, &ledger, subject.suites, &listed)
}

/// Takes an option and its value out of those that go to `cargo mutants --list`.
fn take(option: &str, options: &mut Vec<String>) -> Result<Option<String>, String> {
    let Some(at) = options.iter().position(|known| known == option) else {
        return Ok(None);
    };
    if at + 1 == options.len() {
        return Err(format!("{option} needs a value"));
    }
    Ok(options.drain(at..at + 2).next_back())
}

/// `--crate NAME`.
fn subject(options: &mut Vec<String>) -> Result<&'static judge::Subject, String> {
    let Some(name) = take("--crate", options)? else {
        return Ok(&judge::SUBJECTS[0]);
    };
    let known: Vec<_> = judge::SUBJECTS.iter().map(|subject| subject.name).collect();
    let found = judge::SUBJECTS.iter().find(|subject| subject.name == name);
    found.ok_or_else(|| format!("no part {name} to mutate; there are {}", known.join(", ")))
}

/// `--suites a,b`.
fn suites(
    subject: &'static judge::Subject,
    options: &mut Vec<String>,
) -> Result<Vec<&'static judge::Suite>, String> {
    let all = subject.suites;
    let Some(names) = take("--suites", options)? else {
        return Ok(all.iter().collect());
    };
    let suite = |name: &str| {
        let known: Vec<_> = all.iter().map(|suite| suite.name).collect();
        let found = all.iter().find(|suite| suite.name == name);
        found.ok_or_else(|| format!("no suite {name}; there are {}", known.join(", ")))
    };
    names.split(',').map(suite).collect()
}
