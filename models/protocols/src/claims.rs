//! Searches for the known weaknesses of the protocols. A *claim* states that a weakness exists, so
//! the check fails if the search finds no counterexample or is incomplete.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::protocol::PropertyKind;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::table;
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::explore::run::interrupted;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::search::engine::{End, Limits, Outcome};
use serde_json::{Value, json};
use std::fmt::Write as _;

/// The description of an invariant or a claim.
#[derive(Clone, Copy)]
pub struct Property {
    /// The name of the property on the command line and in reports.
    pub id: &'static str,
    /// The category under which `check compare` lists the property.
    pub category: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
}

/// A known weakness and the configuration in which to search for it.
pub struct Claimed {
    /// The description of the weakness.
    pub property: Property,
    /// The model and bounds.
    pub case: AnyCase,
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
        let Claimed { property, case } = claimed;
        let title = format!("{} in {}", property.id, case.configuration);
        let (outcome, trace) = case.exploration().find_violation(&title, limits, true);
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
        self.outcome.end == End::Violation && !self.outcome.has_panicked()
    }

    fn verdict(&self) -> &'static str {
        match self.outcome.end {
            End::Violation if self.outcome.has_panicked() => "PANICS",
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
    let header = [
        "known weakness",
        "model and bounds",
        "steps",
        "states",
        "verdict",
    ];
    let mut table = table::table_of(&header);
    let mut explanations = String::new();
    for found in all {
        let Property { id, prose, .. } = found.claimed.property;
        let steps = found.outcome.discoveries.first();
        table.add_row([
            id,
            &found.claimed.case.configuration.to_string(),
            &steps.map_or(String::new(), |found| (found.depth - 1).to_string()),
            &table::grouped(steps.map_or(found.outcome.distinct, |found| found.states)),
            found.verdict(),
        ]);
        let _ = writeln!(explanations, "{}", wrapped(&format!("{id}: "), 4, prose));
    }
    table::align_right(&mut table, 2..4);
    format!("\n{}\n\n{explanations}", table.trim_fmt())
}

/// Returns the verdict, which passes if all `planned` claims were found.
pub fn conclusion(all: &[Found<'_>], planned: usize) -> Conclusion {
    let found = all.iter().filter(|found| found.as_claimed()).count();
    let verdict = if found == planned {
        Verdict::Passed
    } else if all
        .iter()
        .any(|found| found.outcome.end == End::Complete || found.outcome.has_panicked())
    {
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
        let Claimed { property, case } = found.claimed;
        json!({
            "id": property.id,
            "term": format!("{:?}", property.category).to_lowercase(),
            "prose": property.prose,
            "configuration": case.configuration.to_string(),
            "verdict": found.verdict(),
            "steps": found.outcome.discoveries.first().map(|found| found.depth - 1),
            "trace": found.trace.as_ref().map(|trace| &trace.trace),
        })
    });
    rows.collect()
}
