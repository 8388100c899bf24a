//! Searches for the known weaknesses of the protocols. A *claim* states that a weakness exists, so
//! the check fails if the search finds no counterexample or is incomplete.
//!
//! Spec: `spec/consensus.md`.

use super::protocol::PropertyKind;
use display::conclusion::{Conclusion, Verdict};
use display::style::wrapped;
use display::table;
use explore::exploration::MutantCase;
use explore::run::interrupted;
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};
use serde_json::{Value, json};
use std::fmt::Write as _;

/// The description of an invariant or a claim.
pub struct Property {
    /// The name of the property on the command line and in reports.
    pub id: &'static str,
    /// The category under which `check compare` lists the property.
    pub term: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
}

/// A known weakness and the configuration in which to search for it.
pub struct Claimed {
    /// The description of the weakness.
    pub property: Property,
    /// The model and bounds.
    pub case: Box<dyn MutantCase>,
}

/// The result of the search for one claim.
pub struct Found<'a> {
    /// The claim.
    pub claimed: &'a Claimed,
    /// The outcome of the search.
    pub outcome: Outcome,
    /// The counterexample, if the search found one.
    pub trace: Option<TraceReport>,
}

/// Searches for the counterexample of each claim, until the user interrupts.
pub fn try_all<'a>(claims: &'a [Claimed], limits: Limits) -> Vec<Found<'a>> {
    let mut all = Vec::new();
    for claimed in claims {
        let title = format!(
            "{} in {}",
            claimed.property.id,
            claimed.case.configuration()
        );
        let (outcome, trace) = claimed
            .case
            .exploration()
            .find_violation(&title, limits, true);
        all.push(Found {
            claimed,
            outcome,
            trace,
        });
        if interrupted() {
            break;
        }
    }
    all
}

impl Found<'_> {
    /// Returns whether the search found the weakness.
    pub fn as_claimed(&self) -> bool {
        self.outcome.end == End::Violation
    }

    fn verdict(&self) -> &'static str {
        match self.outcome.end {
            End::Violation => "found, as expected",
            End::Complete => "NOT FOUND",
            End::Stopped | End::OutOfMemory | End::Failed => "not found so far",
        }
    }
}

/// Formats a table with one row per claim, followed by the explanation of each claim.
pub fn table(all: &[Found<'_>]) -> String {
    if all.is_empty() {
        return String::new();
    }
    let mut table = table::table_of(&[
        "known weakness",
        "model and bounds",
        "steps",
        "states",
        "verdict",
    ]);
    let mut prose = String::new();
    for found in all {
        let Property {
            id,
            prose: explanation,
            ..
        } = found.claimed.property;
        let steps = found.outcome.discoveries.first();
        table.add_row([
            id,
            &found.claimed.case.configuration(),
            &steps.map_or(String::new(), |found| (found.depth - 1).to_string()),
            &table::grouped(steps.map_or(found.outcome.distinct, |found| found.states)),
            found.verdict(),
        ]);
        let _ = writeln!(prose, "{}", wrapped(&format!("{id}: "), 4, explanation));
    }
    table::align_right(&mut table, 2..4);
    format!("\n{}\n\n{prose}", table.trim_fmt())
}

/// Returns the verdict, which passes if all `planned` claims were found.
pub fn conclusion(all: &[Found<'_>], planned: usize) -> Conclusion {
    let found = all.iter().filter(|found| found.as_claimed()).count();
    let verdict = if found == planned {
        Verdict::Passed
    } else if all.iter().any(|found| found.outcome.end == End::Complete) {
        Verdict::Failed
    } else {
        Verdict::Incomplete
    };
    let reason = format!("{found} of {planned} expected counterexamples were found");
    Conclusion::new(verdict, reason)
}

/// Returns the results as a JSON array.
pub fn json(all: &[Found<'_>]) -> Value {
    let rows = all.iter().map(|found| {
        let Property { id, term, prose } = found.claimed.property;
        let steps = found
            .outcome
            .discoveries
            .first()
            .map(|found| found.depth - 1);
        json!({
            "id": id,
            "term": format!("{term:?}").to_lowercase(),
            "prose": prose,
            "configuration": found.claimed.case.configuration(),
            "verdict": found.verdict(),
            "steps": steps,
            "trace": found.trace.as_ref().map(|trace| &trace.trace),
        })
    });
    rows.collect()
}
