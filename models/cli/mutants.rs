//! `check mutants`: what is broken must be noticed.

use crate::bugs;
use crate::mutants::controls::{Smaller, explore_smaller, find_violation};
use crate::report::{cases, json};
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::unknown::unknown;
use explore::output::OutputOptions;
use explore::run::interrupted;
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};
use std::collections::BTreeSet;

/// Explores the mutants and prints which invariant caught each. `Ok(true)` if all were caught.
pub fn run_mutants(
    name: Option<&str>,
    (smallest, unbounded): (bool, bool),
    limits: Limits,
    output: &OutputOptions,
) -> Result<bool, String> {
    let all = || -> Box<dyn Iterator<Item = _>> {
        match unbounded {
            true => Box::new(crate::mutants::unbounded::all()),
            false => Box::new(crate::mutants::everywhere()),
        }
    };
    let chosen: Vec<_> = all()
        .filter(|(known, _)| name.is_none_or(|name| *known == name))
        .collect();
    if chosen.is_empty() {
        let name = name.unwrap_or_default();
        if unbounded && crate::mutants::find(name).is_some() {
            return Err(format!(
                "the model unbounded has no place for {name}: see check mutants --unbounded, and check live --mutant {name}"
            ));
        }
        if bugs::names().any(|known| known == name) {
            return Err(format!("{name} is a bug of the past: check bugs {name}"));
        }
        return Err(unknown("mutant", name, all().map(|(name, _)| name)));
    }
    let table = cases::table("mutant", chosen.iter().map(|(name, case)| (*name, &**case)));
    if !output.json {
        outln!("{}\n{}", cases::COLUMNS, table.header());
    }
    let planned = chosen.len();
    let (mut rows, mut told) = (Vec::new(), Vec::new());
    for (known, case) in chosen {
        let (outcome, trace) = find_violation(known, &*case, limits, name.is_some());
        if !output.json {
            outln!("{}", table.row(cases::row(known, &*case, &outcome)));
        }
        told.extend(trace);
        rows.push((known, case, outcome));
        if interrupted() {
            break;
        }
    }
    output.files.write(told.first())?;
    if !output.json {
        told.iter().for_each(TraceReport::print);
    }
    let outcomes = rows.iter().map(|(_, _, outcome)| outcome);
    let names: BTreeSet<_> = rows.iter().map(|(name, ..)| *name).collect();
    let kinds = if unbounded {
        "mutants and bugs"
    } else {
        "mutants"
    };
    let what = format!("cases of {} {kinds}", names.len());
    let mut conclusion = caught(outcomes, planned, &what);
    let cases = rows.iter().map(|(name, case, _)| (*name, &**case));
    let smaller = smallest.then(|| explore_smaller(cases, limits));
    if let Some(smaller) = &smaller {
        conclusion = conclusion.and(smaller.conclusion());
    }
    if output.json {
        let passed = conclusion.is_passed();
        let report = json::mutants(&rows, &told, smaller.as_ref(), passed);
        outln!("{report:#}");
    } else {
        outln!();
        smaller.iter().for_each(Smaller::print);
        conclusion.print();
    }
    Ok(conclusion.is_passed())
}

/// Whether all of so many broken variants were caught.
pub fn caught<'a>(
    outcomes: impl Iterator<Item = &'a Outcome>,
    planned: usize,
    what: &str,
) -> Conclusion {
    let caught = outcomes.filter(|outcome| outcome.end == End::Violation);
    match caught.count() {
        1 if planned == 1 => Conclusion::new(Verdict::Passed, "it was caught, as it should be"),
        all if all == planned => {
            let reason = format!("all {planned} {what} were caught, as they should be");
            Conclusion::new(Verdict::Passed, reason)
        }
        caught => {
            let verdict = match interrupted() {
                true => Verdict::Incomplete,
                false => Verdict::Failed,
            };
            Conclusion::new(verdict, format!("{caught} of {planned} {what} were caught"))
        }
    }
}
