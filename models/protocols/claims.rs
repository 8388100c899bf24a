//! The known weaknesses of the protocols, searched for: each is an expectation, and a run fails if its counterexample is not
//! found.
//!
//! Spec: `spec/consensus.md`, "Claims". What it must never do: take a search that was cut short for a claim that holds.

use super::protocol::Term;
use display::conclusion::{Conclusion, Verdict};
use display::style::wrapped;
use display::table;
use explore::exploration::MutantCase;
use explore::run::interrupted;
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};
use serde_json::{Value, json};
use std::fmt::Write as _;

/// An invariant or a claim, as it is printed.
pub struct Property {
    pub id: &'static str,
    pub term: Term,
    pub prose: &'static str,
}

/// A known weakness, and where it is searched for.
pub struct Claimed {
    pub property: Property,
    pub case: Box<dyn MutantCase>,
}

/// What became of a claim.
pub struct Found<'a> {
    pub claimed: &'a Claimed,
    pub outcome: Outcome,
    pub told: Option<TraceReport>,
}

/// Looks for each counterexample.
pub fn try_all<'a>(claims: &'a [Claimed], limits: Limits) -> Vec<Found<'a>> {
    let mut all = Vec::new();
    for claimed in claims {
        let title = format!(
            "{} in {}",
            claimed.property.id,
            claimed.case.configuration()
        );
        let (outcome, told) = claimed
            .case
            .exploration()
            .find_violation(&title, limits, true);
        all.push(Found {
            claimed,
            outcome,
            told,
        });
        if interrupted() {
            break;
        }
    }
    all
}

impl Found<'_> {
    /// Whether the weakness was found.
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

/// A row for each claim, and what each says.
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
            id, prose: says, ..
        } = found.claimed.property;
        let steps = found.outcome.discoveries.first();
        table.add_row([
            id,
            &found.claimed.case.configuration(),
            &steps.map_or(String::new(), |found| (found.depth - 1).to_string()),
            &table::grouped(steps.map_or(found.outcome.distinct, |found| found.states)),
            found.verdict(),
        ]);
        let _ = writeln!(prose, "{}", wrapped(&format!("{id}: "), 4, says));
    }
    table::align_right(&mut table, 2..4);
    format!("\n{}\n\n{prose}", table.trim_fmt())
}

/// What the claims come to.
pub fn conclusion(all: &[Found<'_>], planned: usize) -> Conclusion {
    let found = all.iter().filter(|found| found.as_claimed()).count();
    let verdict = match found == planned {
        true => Verdict::Passed,
        false => Verdict::Failed,
    };
    let reason = format!("{found} of {planned} expected counterexamples were found");
    Conclusion::new(verdict, reason)
}

/// The same for programs.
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
            "place": found.claimed.case.configuration(),
            "verdict": found.verdict(),
            "steps": steps,
            "trace": found.told.as_ref().map(|told| &told.trace),
        })
    });
    rows.collect()
}
