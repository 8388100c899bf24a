//! Mutation testing: checks that some test or model fails when the source code is changed.
//!
//! cargo-mutants lists the changes. Compiling the workspace once for each would take many hours, so
//! this program weaves all of them into one copy of the workspace, and an environment variable
//! selects the active one. It writes only below `target/mutation`. See `README.md` for usage.

#![allow(clippy::disallowed_methods)] // This tool accesses the file system directly.

mod list;
mod order;
mod report;
mod runner;
mod suites;
mod syntax;
mod weave;
mod workspace;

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

/// The option that skips the mutants listed as equivalent. They are the slowest, because every test
/// runs on them.
const UNLISTED: &str = "--unlisted";

/// Tests the mutants and prints the report. Returns whether the run passed.
fn run() -> Result<bool, String> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root
        .canonicalize()
        .map_err(|error| format!("{}: {error}", root.display()))?;
    let out = root.join("target/mutation");
    let mut options: Vec<String> = std::env::args().skip(1).collect();
    let skips_listed = options.iter().any(|option| option == UNLISTED);
    options.retain(|option| option != UNLISTED);
    let subject = parse_subject(&mut options)?;
    let wanted = parse_suites(subject, &mut options)?;
    let targets = wanted.iter().map(|suite| suite.target).collect();
    let workspace = workspace::Workspace::build(&root, &out, subject, &targets)?;
    let chosen = list::mutants(&out.join("plain"), subject.files, &options)?;
    let chosen: Vec<_> = workspace
        .mutants
        .iter()
        .filter(|mutant| chosen.iter().any(|c| c.name == mutant.name))
        .collect();
    let listed = root.join("spec/verification/mutants.md");
    let text = std::fs::read_to_string(&listed).unwrap_or_default();
    let viable = chosen.iter().copied();
    let viable: Vec<_> = viable
        .filter(|mutant| !workspace.unviable.contains(&mutant.id))
        .collect();
    let left_out = if skips_listed {
        report::listed(&text, &viable)
    } else {
        BTreeSet::new()
    };
    let selected = viable.into_iter();
    let selected: Vec<_> = selected.filter(|m| !left_out.contains(&m.id)).collect();
    let ledger = suites::test_mutants(&workspace, &selected, &wanted, &out.join("ledger"))?;
    report::print(&workspace, &chosen, &ledger, subject.suites, &listed)
}

/// Removes an option and its value, so that they are not passed to `cargo mutants --list`.
fn take(option: &str, options: &mut Vec<String>) -> Result<Option<String>, String> {
    let Some(at) = options.iter().position(|known| known == option) else {
        return Ok(None);
    };
    if at + 1 == options.len() {
        return Err(format!("{option} needs a value"));
    }
    Ok(options.drain(at..at + 2).next_back())
}

/// Parses `--crate NAME`.
fn parse_subject(options: &mut Vec<String>) -> Result<&'static suites::Subject, String> {
    let Some(name) = take("--crate", options)? else {
        return Ok(&suites::SUBJECTS[0]);
    };
    let known: Vec<_> = suites::SUBJECTS
        .iter()
        .map(|subject| subject.name)
        .collect();
    let found = suites::SUBJECTS.iter().find(|subject| subject.name == name);
    found.ok_or_else(|| {
        format!(
            "unknown crate {name}; expected one of: {}",
            known.join(", ")
        )
    })
}

/// Parses `--suites NAME,...`.
fn parse_suites(
    subject: &'static suites::Subject,
    options: &mut Vec<String>,
) -> Result<Vec<&'static suites::Suite>, String> {
    let all = subject.suites;
    let Some(names) = take("--suites", options)? else {
        return Ok(all.iter().collect());
    };
    let suite = |name: &str| {
        let known: Vec<_> = all.iter().map(|suite| suite.name).collect();
        let found = all.iter().find(|suite| suite.name == name);
        found.ok_or_else(|| {
            format!(
                "unknown suite {name}; expected one of: {}",
                known.join(", ")
            )
        })
    };
    names.split(',').map(suite).collect()
}
