//! `check bugs`: verifies that the models detect historical bugs.

use super::mutants::caught;
use crate::error::{Error, Result};
use crate::report::bugs::{BugResult, comparison_with_tlc, explanation, heading};
use crate::report::{self, json};
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use explore::output::OutputOptions;
use explore::run::interrupted;
use explore::trace::TraceReport;
use models::bugs::{self, Bug, Category};
use models::mutants::controls::{Controls, find_violation};
use models::mutants::{self, cases};
use search::engine::{Limits, Outcome};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Searches the mutant of each bug, or of the bug called `name`. For reproduced or named Zab bugs,
/// it then searches the unmodified protocol within the same bounds. Returns `Ok(true)` if every
/// applicable bug is caught and all control searches pass.
pub fn run(
    name: Option<&str>,
    smallest: bool,
    limits: Limits,
    output: &OutputOptions,
) -> Result<bool> {
    let print = |text: &str| {
        if !output.json {
            outln!("{text}");
        }
    };
    let (results, trace) = match name {
        Some(name) => search_one(find(name)?, limits, &print),
        None => (search_all(limits, &print), None),
    };
    output.files.write(trace.as_ref())?;
    if let Some(comparison) = comparison_with_tlc(&results) {
        print(&comparison);
    }
    if !output.json {
        trace.iter().for_each(TraceReport::print);
    }

    // `check mutants` covers the analogous mutants, so their controls run only for a single bug.
    let controlled = results
        .iter()
        .filter(|result| name.is_some() || result.bug.category() == Category::Reproduced);
    let zab_cases = controlled.clone().filter_map(|result| {
        let (_, case) = cases::all().find(|(name, _)| result.bug.mutant() == Some(name))?;
        Some(case)
    });
    let unmodified = Controls::unmodified(zab_cases, limits);
    let searched =
        controlled.filter_map(|result| Some((&*result.bug.name, &*result.search.as_ref()?.0)));
    let smaller = smallest.then(|| Controls::smaller(searched, limits));

    let mut conclusion = conclusion(&results);
    if unmodified.planned > 0 {
        conclusion = conclusion.and(unmodified.unmodified_conclusion());
    }
    if let Some(smaller) = &smaller {
        conclusion = conclusion.and(smaller.smaller_conclusion());
    }
    if output.json {
        outln!(
            "{:#}",
            json::bugs(
                &results,
                trace.as_slice(),
                &unmodified,
                smaller.as_ref(),
                &conclusion
            )
        );
    } else {
        unmodified.print_failures();
        smaller.iter().for_each(Controls::print_failures);
        conclusion.print();
    }
    Ok(conclusion.is_passed())
}

fn find(name: &str) -> Result<&'static Bug> {
    bugs::find(name).ok_or_else(|| {
        if mutants::everywhere().any(|(mutant, _)| mutant == name) {
            Error::usage(format!("{name} is a mutant: check mutants {name}"))
        } else {
            Error::unknown(
                "bug",
                &bugs::canonical_name(name),
                bugs::all().iter().map(|bug| &*bug.name),
            )
        }
    })
}

/// Explains one bug and searches its mutant for a counterexample.
fn search_one(
    bug: &'static Bug,
    limits: Limits,
    print: &dyn Fn(&str),
) -> (Vec<BugResult>, Option<TraceReport>) {
    print(&explanation(bug));
    let Some(case) = bug.mutant().and_then(mutants::find) else {
        return (vec![BugResult { bug, search: None }], None);
    };
    let table = report::cases::table("bug", [(&*bug.name, &*case)].into_iter());
    print(&format!("{}\n{}", report::cases::LEGEND, table.header()));
    let (outcome, trace) = find_violation(&bug.name, &*case, limits, true);
    print(&(table.row(report::cases::row(&bug.name, &*case, &outcome)) + "\n"));
    let search = Some((case, Rc::new(outcome)));
    (vec![BugResult { bug, search }], trace)
}

/// Prints one table per category. A mutant that several bugs share is searched only once.
fn search_all(limits: Limits, print: &dyn Fn(&str)) -> Vec<BugResult> {
    let mut outcomes: BTreeMap<&str, Rc<Outcome>> = BTreeMap::new();
    let mut results = Vec::new();
    print(&format!(
        "To see the explanation and the counterexample of one bug: check bugs NAME\n{}",
        report::cases::LEGEND
    ));
    for category in [
        Category::Reproduced,
        Category::Analogous,
        Category::NotApplicable,
    ] {
        let bugs: Vec<_> = bugs::all()
            .iter()
            .filter(|bug| bug.category() == category)
            .collect();
        let table = report::bugs::table(&bugs);
        if !interrupted() {
            print(&format!("{}\n\n{}", heading(category), table.header()));
        }
        for bug in bugs {
            let is_skipped = interrupted();
            let search = bug.mutant().filter(|_| !is_skipped).and_then(|name| {
                let case = mutants::find(name)?;
                let outcome = outcomes
                    .entry(name)
                    .or_insert_with(|| Rc::new(find_violation(name, &*case, limits, false).0));
                Some((case, Rc::clone(outcome)))
            });
            let result = BugResult { bug, search };
            if !is_skipped {
                print(&table.row(result.cells()));
            }
            results.push(result);
        }
        print("");
    }
    results
}

/// Returns the verdict, with a separate count for each category.
fn conclusion(results: &[BugResult]) -> Conclusion {
    let planned = results
        .iter()
        .filter(|result| result.bug.mutant().is_some())
        .count();
    let outcomes = results
        .iter()
        .filter_map(|result| Some(&*result.search.as_ref()?.1));
    let conclusion = caught(outcomes, planned, "bugs");
    if !conclusion.is_passed() {
        return conclusion;
    }
    let count = |category| {
        results
            .iter()
            .filter(|result| result.bug.category() == category)
            .count()
    };
    let reason = match results {
        [only] => match only.bug.category() {
            Category::Reproduced => "the bug was reproduced and caught",
            Category::Analogous => "the analogous mutant was caught",
            Category::NotApplicable => "the bug is not applicable, so nothing was searched",
        }
        .to_owned(),
        _ => format!(
            "{} bugs were reproduced in production code and caught, {} have an analogous mutant that \
             was caught, {} are not applicable",
            count(Category::Reproduced),
            count(Category::Analogous),
            count(Category::NotApplicable),
        ),
    };
    Conclusion::new(Verdict::Passed, reason)
}
