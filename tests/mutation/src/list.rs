//! Lists the mutants: those of cargo-mutants, and those of [`syntax`].

use crate::syntax;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

/// One change to the source code.
#[derive(Clone, Debug, Deserialize)]
pub struct Mutant {
    /// The position in the list, from 1. The id 0 selects the unmodified code.
    #[serde(skip)]
    pub id: usize,
    pub name: String,
    pub file: String,
    pub genre: Genre,
    pub span: Span,
    pub replacement: String,
    /// The change with its surrounding lines.
    pub diff: String,
}

/// The kind of a change. The first six are defined by cargo-mutants, and the others by [`syntax`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Genre {
    BinaryOperator,
    UnaryOperator,
    FnValue,
    MatchArm,
    MatchArmGuard,
    StructField,
    /// A statement is deleted.
    Statement,
    /// A statement is swapped with the preceding one.
    Swap,
    /// One operand of `&&` or `||` is ignored.
    Condition,
    /// A value is replaced by another variable or field of the same type.
    Value,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Span {
    pub start: Position,
    pub end: Position,
}

/// A position in a source file. Lines and columns start at 1.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Position {
    pub line: usize,
    pub column: usize,
}

impl Mutant {
    /// Returns the name without the line and column, which change when the file is edited.
    pub fn short_name(&self) -> String {
        let mut parts = self.name.splitn(4, ':');
        let file = parts.next().unwrap_or_default();
        let description = parts.nth(2).unwrap_or_default();
        format!("{file}:{description}")
    }

    /// Returns an identifier that stays the same until the surrounding code changes.
    pub fn key(&self) -> String {
        let lines = self.diff.lines().filter(|line| !line.starts_with("@@"));
        let text: String = lines.collect::<Vec<_>>().join("\n");
        // FNV-1a is sufficient, because the hash only abbreviates the text.
        let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        format!("{hash:016x}")
    }
}

/// Lists the mutants of `files` in the workspace at `package`. The `options` are passed to
/// `cargo mutants` and may narrow the list.
pub fn mutants(package: &Path, files: &[&str], options: &[String]) -> Result<Vec<Mutant>, String> {
    // cargo-mutants combines all file options, so the default files must be omitted if the user
    // names any.
    let names_files = |option: &String| option == "-f" || option.starts_with("--file");
    let whole = if options.iter().any(names_files) {
        Vec::new()
    } else {
        files.iter().map(|file| format!("--file={file}")).collect()
    };
    let output = Command::new("cargo")
        .args(["mutants", "--workspace", "--list", "--json", "--dir"])
        .arg(package)
        .args(whole)
        .args(options)
        .output()
        .map_err(|error| format!("cargo mutants: {error}"))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(format!(
            "cargo mutants --list failed; install it with: cargo install --locked cargo-mutants\n{error}"
        ));
    }
    let mut mutants: Vec<Mutant> = serde_json::from_slice(&output.stdout)
        .map_err(|error| format!("cargo mutants --list --json: {error}"))?;
    let files = mutants.iter().map(|mutant| mutant.file.clone()).collect();
    let mut own = syntax::mutants(package, &files)?;
    if let Some(at) = options.iter().position(|option| option == IN_DIFF)
        && let Some(file) = options.get(at + 1)
    {
        let diff = fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
        let added = added_by(&diff);
        own.retain(|mutant| {
            let Span { start, end } = mutant.span;
            let lines = added.get(&mutant.file);
            lines.is_some_and(|lines| lines.range(start.line..=end.line).next().is_some())
        });
    }
    mutants.extend(own);
    for (index, mutant) in mutants.iter_mut().enumerate() {
        mutant.id = index + 1;
    }
    Ok(mutants)
}

/// The option that selects the mutants on the lines that a diff adds.
const IN_DIFF: &str = "--in-diff";

/// Returns the numbers of the lines that a diff adds to each file.
fn added_by(diff: &str) -> BTreeMap<String, BTreeSet<usize>> {
    let mut added: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
    let mut file = String::new();
    let mut line = 0;
    for text in diff.lines() {
        if let Some(path) = text.strip_prefix("+++ ") {
            file = path.strip_prefix("b/").unwrap_or(path).to_owned();
        } else if let Some(hunk) = text.strip_prefix("@@ ") {
            // A hunk header continues like `-12,3 +14,5 @@`.
            let begin = hunk.split_once('+').map(|(_, rest)| rest);
            let begin = begin.and_then(|rest| rest.split([',', ' ']).next());
            line = begin.and_then(|begin| begin.parse().ok()).unwrap_or(0);
        } else if text.starts_with('+') {
            added.entry(file.clone()).or_default().insert(line);
            line += 1;
        } else if !text.starts_with('-') {
            line += 1;
        }
    }
    added
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_lines_are_numbered_in_the_new_file() {
        let diff = "--- a/src/x.rs\n+++ b/src/x.rs\n@@ -1,3 +1,3 @@\n one\n-two\n+2\n three\n@@ -9 +9,2 @@ fn f()\n nine\n+ten";
        let known = BTreeMap::from([("src/x.rs".to_owned(), BTreeSet::from([2, 10]))]);
        assert_eq!(added_by(diff), known);
    }
}
