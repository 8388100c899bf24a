//! `check mutants`: verifies that the invariants detect deliberately broken code.

use crate::error::{Error, Result};
use crate::report::{cases, json};
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use explore::output::OutputOptions;
use explore::run::interrupted;
use explore::trace::TraceReport;
use models::bugs;
use models::mutants::controls::{Controls, find_violation};
use models::mutants::{self, unbounded};
use search::engine::{End, Limits, Outcome};

/// Searches each mutant, or the mutant called `name`, for a violation of its invariant. Returns
/// `Ok(true)` if all are caught.
pub fn run(
    name: Option<&str>,
    smallest: bool,
    in_unbounded_model: bool,
    limits: Limits,
    output: &OutputOptions,
) -> Result<bool> {
    let mut selected: Vec<_> = if in_unbounded_model {
        unbounded::all().collect()
    } else {
        mutants::everywhere().collect()
    };
    if let Some(name) = name {
        if !selected.iter().any(|(known, _)| *known == name) {
            return Err(Error::usage(
                if in_unbounded_model && mutants::find(name).is_some() {
                    format!(
                        "{name} has no safety case in the unbounded model; try check mutants {name} or check live --mutant {name}"
                    )
                } else if bugs::find(name).is_some() {
                    format!("{name} is a historical bug: check bugs {name}")
                } else {
                    display::unknown::unknown(
                        "mutant",
                        name,
                        selected.iter().map(|(name, _)| *name),
                    )
                },
            ));
        }
        selected.retain(|(known, _)| *known == name);
    }
    let table = cases::table(
        "mutant",
        selected.iter().map(|(name, case)| (*name, &**case)),
    );
    if !output.json {
        outln!("{}\n{}", cases::LEGEND, table.header());
    }
    let planned = selected.len();
    let (mut results, mut traces) = (Vec::new(), Vec::new());
    for (mutant, case) in selected {
        let (outcome, trace) = find_violation(mutant, &*case, limits, name.is_some());
        if !output.json {
            outln!("{}", table.row(cases::row(mutant, &*case, &outcome)));
        }
        traces.extend(trace);
        results.push((mutant, case, outcome));
        if interrupted() {
            break;
        }
    }
    output.files.write(traces.first())?;
    if !output.json {
        traces.iter().for_each(TraceReport::print);
    }
    let mut conclusion = caught(
        results.iter().map(|(_, _, outcome)| outcome),
        planned,
        "mutant cases",
    );
    let cases = results.iter().map(|(name, case, _)| (*name, &**case));
    let smaller = smallest.then(|| Controls::smaller(cases, limits));
    if let Some(smaller) = &smaller {
        conclusion = conclusion.and(smaller.smaller_conclusion());
    }
    if output.json {
        outln!(
            "{:#}",
            json::mutants(&results, &traces, smaller.as_ref(), &conclusion)
        );
    } else {
        outln!();
        smaller.iter().for_each(Controls::print_failures);
        conclusion.print();
    }
    Ok(conclusion.is_passed())
}

/// Returns the verdict for `planned` searches that must each find a violation. `noun` names what
/// was searched, in the plural.
///
/// A mutant survives only if its search is complete. A search that stopped early makes the verdict
/// incomplete.
pub fn caught<'a>(
    outcomes: impl Iterator<Item = &'a Outcome>,
    planned: usize,
    noun: &str,
) -> Conclusion {
    let ends: Vec<End> = outcomes.map(|outcome| outcome.end).collect();
    let count = |wanted| ends.iter().filter(|end| **end == wanted).count();
    let (caught, survived) = (count(End::Violation), count(End::Complete));
    if survived > 0 {
        Conclusion::new(
            Verdict::Failed,
            format!("{survived} of {planned} {noun} were not caught"),
        )
    } else if caught < planned {
        let reason =
            format!("the search stopped early, {caught} of {planned} {noun} were caught so far");
        Conclusion::new(Verdict::Incomplete, reason)
    } else if planned == 1 {
        Conclusion::new(Verdict::Passed, "the mutant was caught")
    } else {
        Conclusion::new(Verdict::Passed, format!("all {planned} {noun} were caught"))
    }
}
