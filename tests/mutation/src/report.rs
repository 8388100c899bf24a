//! Prints the report: how many mutants each suite caught, and which mutants survived.

use crate::list::Mutant;
use crate::suites::{Ledger, Suite};
use crate::workspace::Workspace;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Prints the report. Returns `false` if a mutant is neither caught nor listed as equivalent in the
/// file `listed`, or if that file lists a mutant that no longer exists.
pub fn print(
    workspace: &Workspace,
    mutants: &[&Mutant],
    ledger: &Ledger,
    suites: &[Suite],
    listed: &Path,
) -> Result<bool, String> {
    let text =
        fs::read_to_string(listed).map_err(|error| format!("{}: {error}", listed.display()))?;
    let mut listed = listed_in(&text);
    let mut unviable = 0;
    let mut equivalent = 0;
    let mut by_suite: BTreeMap<&str, usize> = BTreeMap::new();
    let mut missed = Vec::new();
    for mutant in mutants {
        if workspace.unviable.contains(&mutant.id) {
            unviable += 1;
        } else if let Some((suite, _)) = ledger.get(&mutant.key()) {
            *by_suite.entry(suite).or_default() += 1;
        } else if let Some(left) = listed
            .get_mut(&mutant.short_name())
            .filter(|left| **left > 0)
        {
            *left -= 1;
            equivalent += 1;
        } else {
            missed.push(&mutant.name);
        }
    }
    let caught: usize = by_suite.values().sum();
    println!(
        "\n{:>5}  mutants of {}",
        mutants.len(),
        workspace.subject.name
    );
    println!("{unviable:>5}  do not compile");
    println!("{caught:>5}  caught:");
    for suite in suites {
        let count = by_suite.get(suite.name).copied().unwrap_or_default();
        println!("{count:>12}  by {:12} {}", suite.name, suite.description);
    }
    println!("{equivalent:>5}  listed in spec/verification/mutants.md");
    println!("{:>5}  neither caught nor listed", missed.len());
    for name in &missed {
        println!("       {name}");
    }
    let stale = stale(listed.keys(), workspace);
    println!("{:>5}  listed, but no longer in the code", stale.len());
    for name in &stale {
        println!("       {name}");
    }
    Ok(missed.is_empty() && stale.is_empty())
}

/// Returns the listed names that belong to the subject but match no mutant.
fn stale<'a>(listed: impl Iterator<Item = &'a String>, workspace: &Workspace) -> Vec<&'a String> {
    let all: BTreeSet<_> = workspace.mutants.iter().map(Mutant::short_name).collect();
    let folders = workspace.subject.files.iter();
    let folders: Vec<_> = folders.map(|file| file.trim_end_matches('*')).collect();
    let is_in_subject = |name: &String| folders.iter().any(|folder| name.starts_with(folder));
    let stale = listed.filter(|name| is_in_subject(name) && !all.contains(*name));
    stale.collect()
}

/// Returns the ids of the mutants that `text` lists as equivalent. If a name is listed less often
/// than it occurs, the entries are ambiguous and none of them counts.
pub fn listed(text: &str, mutants: &[&Mutant]) -> BTreeSet<usize> {
    let mut ids_by_name: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
    for mutant in mutants {
        ids_by_name
            .entry(mutant.short_name())
            .or_default()
            .insert(mutant.id);
    }
    for (name, count) in listed_in(text) {
        if let Some(known) = ids_by_name.get_mut(&name)
            && known.len() <= count
        {
            known.clear();
        }
    }
    let unlisted: BTreeSet<_> = ids_by_name.into_values().flatten().collect();
    let ids = mutants.iter().map(|mutant| mutant.id);
    ids.filter(|id| !unlisted.contains(id)).collect()
}

/// Counts how often each name is listed. A name is the code span at the start of a list item. It is
/// enclosed in double backticks if it contains backticks.
fn listed_in(text: &str) -> BTreeMap<String, usize> {
    let mut listed = BTreeMap::new();
    for line in text.lines() {
        let quoted = |begin, end| Some(line.strip_prefix(begin)?.split_once(end)?.0);
        if let Some(name) = quoted("- `` ", " ``").or_else(|| quoted("- `", "`")) {
            *listed.entry(name.to_owned()).or_default() += 1;
        }
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::list::{Genre, Position, Span};

    #[test]
    fn listed_names_may_contain_backticks() {
        let text = "- `a: b`: because of `c`\n- `` a: delete `b` in c ``: why\n- `a: b`\nnone";
        let listed = listed_in(text);
        let known =
            [("a: b", 2), ("a: delete `b` in c", 1)].map(|(name, count)| (name.to_owned(), count));
        assert_eq!(listed, BTreeMap::from(known));
    }

    #[test]
    fn name_that_is_listed_less_often_than_it_occurs_is_not_skipped() {
        let mutant = |id, name: &str| Mutant {
            id,
            name: format!("src/x.rs:{id}:1: {name}"),
            file: "src/x.rs".to_owned(),
            genre: Genre::Swap,
            span: Span {
                start: Position {
                    line: id,
                    column: 1,
                },
                end: Position {
                    line: id,
                    column: 9,
                },
            },
            replacement: String::new(),
            diff: String::new(),
        };
        let all = [
            mutant(1, "a"),
            mutant(2, "a"),
            mutant(3, "b"),
            mutant(4, "c"),
        ];
        let text = "- `src/x.rs: a`: why\n- `src/x.rs: b`: why";
        assert_eq!(listed(text, &all.each_ref()), BTreeSet::from([3]));
        assert_eq!(listed(text, &[&all[1], &all[2]]), BTreeSet::from([2, 3]));
    }
}
