//! `check bugs`: what others once got wrong must be noticed.

use super::mutants::caught;
use crate::bugs::elsewhere::{self, Elsewhere};
use crate::bugs::{self, Bug};
use crate::mutants::controls::{Smaller, explore_faithful, explore_smaller, find_violation};
use crate::mutants::{self, cases};
use crate::report::elsewhere::{Row, TITLE, story, table};
use crate::report::{self, json};
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::unknown::unknown;
use explore::exploration::MutantCase;
use explore::output::OutputOptions;
use explore::run::interrupted;
use explore::trace::TraceReport;
use search::engine::{Limits, Outcome};
use std::collections::BTreeMap;

/// Explores the bugs of the past, prints which invariant caught each, and explores the unmodified protocol within the
/// same bounds. `Ok(true)` if all were caught and the protocol passes.
pub fn run_bugs(
    name: Option<&str>,
    smallest: bool,
    limits: Limits,
    output: &OutputOptions,
) -> Result<bool, String> {
    let is_asked = |known: &str| name.is_none_or(|name| known == name);
    let bugs: Vec<_> = bugs::ALL.iter().filter(|bug| is_asked(bug.name)).collect();
    let others = elsewhere::all().iter();
    let others: Vec<_> = others.filter(|bug| is_asked(&bug.name)).collect();
    if bugs.is_empty() && others.is_empty() {
        let name = name.unwrap_or_default();
        if mutants::everywhere().any(|(known, _)| known == name) {
            return Err(format!("{name} is a mutant: check mutants {name}"));
        }
        return Err(unknown("bug", name, bugs::names()));
    }
    let mut search = Search {
        limits,
        prints: !output.json,
        is_one: name.is_some(),
        told: Vec::new(),
    };
    let rows = search.try_bugs(&bugs);
    let one = others.first().copied().filter(|_| name.is_some());
    let searched = match one {
        Some(bug) => search.try_other(bug),
        None => search.try_elsewhere(&others, &rows),
    };
    let told = &search.told;
    output.files.write(told.first())?;
    if !output.json {
        told.iter().for_each(TraceReport::print);
    }

    // The controls. Those of the mutants are for `check mutants`, but for the one that was asked for.
    let mutant = one.and_then(|bug| bug.mutant());
    let of_bugs = rows.iter().filter_map(|(bug, _)| bug.case());
    let of_mutant = cases::all().find(|(known, _)| mutant == Some(*known));
    let faithful = explore_faithful(of_bugs.chain(of_mutant.map(|(_, case)| case)), limits);
    let smaller = smallest.then(|| {
        let of_bugs = bugs.iter();
        let of_bugs = of_bugs.filter_map(|bug| Some((bug.name, bug.case()? as &dyn MutantCase)));
        let of_mutant = mutant.and_then(|name| Some((name, &*searched.get(name)?.0)));
        explore_smaller(of_bugs.chain(of_mutant), limits)
    });

    let others: Vec<_> = others
        .iter()
        .map(|bug| row(bug, &rows, &searched))
        .collect();
    let mut parts = conclusions(&bugs, &rows, &others);
    parts.extend((faithful.places > 0).then(|| faithful.conclusion()));
    parts.extend(smaller.as_ref().map(Smaller::conclusion));
    let conclusion = parts.into_iter().reduce(Conclusion::and);
    let conclusion = conclusion
        .unwrap_or_else(|| Conclusion::new(Verdict::Passed, "there is nothing to be caught"));
    if output.json {
        let passed = conclusion.is_passed();
        let report = json::bugs(&rows, &others, told, &faithful, smaller.as_ref(), passed);
        outln!("{report:#}");
    } else {
        faithful.print();
        smaller.iter().for_each(Smaller::print);
        conclusion.print();
    }
    Ok(conclusion.is_passed())
}

/// What became of each bug that has a variant of its own.
type Rows<'a> = [(&'a Bug, Option<Outcome>)];

/// The mutants that stand for bugs of other systems, by name: each is searched once.
type Searched<'a> = BTreeMap<&'a str, (Box<dyn MutantCase>, Outcome)>;

struct Search {
    limits: Limits,
    prints: bool,
    /// Whether one bug alone was asked for: then its counterexample is told.
    is_one: bool,
    told: Vec<TraceReport>,
}

impl Search {
    fn find_violation(&mut self, name: &str, case: &dyn MutantCase) -> Outcome {
        let (outcome, told) = find_violation(name, case, self.limits, self.is_one);
        self.told.extend(told);
        outcome
    }

    fn print(&self, text: impl FnOnce() -> String) {
        if self.prints {
            outln!("{}", text());
        }
    }

    fn try_bugs<'a>(&mut self, bugs: &[&'a Bug]) -> Vec<(&'a Bug, Option<Outcome>)> {
        let mut rows = Vec::new();
        if bugs.is_empty() {
            return rows;
        }
        let cases = bugs.iter();
        let cases = cases.filter_map(|bug| Some((bug.name, bug.case()? as &dyn MutantCase)));
        let table = report::cases::table("bug", cases);
        self.print(|| format!("{}\n{}", report::cases::COLUMNS, table.header()));
        for bug in bugs {
            let outcome = bug.case().map(|case| self.find_violation(bug.name, case));
            self.print(|| match (bug.case(), &outcome) {
                (Some(case), Some(outcome)) => {
                    table.row(report::cases::row(bug.name, case, outcome))
                }
                _ => table.row([bug.name, "cannot happen"]),
            });
            rows.push((*bug, outcome));
            if interrupted() {
                break;
            }
        }
        self.print(|| format!("\n{}", report::cases::bugs(&rows)));
        rows
    }

    /// One bug of another system, told like those that have a variant of their own.
    fn try_other<'a>(&mut self, bug: &'a Elsewhere) -> Searched<'a> {
        self.print(|| story(bug));
        let mut searched = Searched::new();
        if let Some(name) = bug.mutant()
            && let Some(case) = mutants::find(name)
        {
            let table = report::cases::table("bug", [(&*bug.name, &*case)].into_iter());
            self.print(|| format!("{}\n{}", report::cases::COLUMNS, table.header()));
            let outcome = self.find_violation(name, &*case);
            self.print(|| table.row(report::cases::row(&bug.name, &*case, &outcome)));
            searched.insert(name, (case, outcome));
        }
        searched
    }

    fn try_elsewhere<'a>(&mut self, bugs: &[&'a Elsewhere], known: &Rows<'_>) -> Searched<'a> {
        let mut searched = Searched::new();
        if bugs.is_empty() {
            return searched;
        }
        let table = table(bugs);
        let mut system = "";
        self.print(|| format!("{TITLE}\n{}", table.header()));
        for bug in bugs {
            if interrupted() {
                break;
            }
            if let Some(name) = bug.mutant()
                && row(bug, known, &searched).tried.is_none()
                && let Some(case) = mutants::find(name)
            {
                let outcome = self.find_violation(name, &*case);
                searched.insert(name, (case, outcome));
            }
            if system != bug.system {
                system = &bug.system;
                self.print(|| system.to_owned());
            }
            self.print(|| table.row(row(bug, known, &searched).cells()));
        }
        self.print(String::new);
        searched
    }
}

/// A bug of another system, with what became of its mutant: that may be one of our own bugs.
fn row<'a>(bug: &'a Elsewhere, known: &'a Rows<'_>, searched: &'a Searched<'_>) -> Row<'a> {
    let of_bug = |name| {
        let (bug, outcome) = known.iter().find(|(bug, _)| bug.name == name)?;
        Some((bug.case()? as &dyn MutantCase, outcome.as_ref()?))
    };
    let of_mutant = |name| {
        let (case, outcome) = searched.get(name)?;
        Some((&**case, outcome))
    };
    let tried = bug.mutant();
    let tried = tried.and_then(|name| of_bug(name).or_else(|| of_mutant(name)));
    Row { bug, tried }
}

/// Whether all were caught.
fn conclusions(bugs: &[&Bug], rows: &Rows<'_>, others: &[Row<'_>]) -> Vec<Conclusion> {
    let mut parts = Vec::new();
    let planned = bugs.iter().filter(|bug| bug.case().is_some()).count();
    if planned > 0 {
        let outcomes = rows.iter().filter_map(|(_, outcome)| outcome.as_ref());
        parts.push(caught(outcomes, planned, "bugs"));
    }
    let planned = others
        .iter()
        .filter(|row| row.bug.mutant().is_some())
        .count();
    if planned > 0 {
        let outcomes = others.iter().filter_map(|row| Some(row.tried?.1));
        parts.push(caught(outcomes, planned, "bugs of other systems"));
    }
    parts
}
