//! Formats the results of searches: a row per search, the status of each invariant, and the
//! verdict.

use super::differences;
use super::run::Run;
use crate::explore::display::conclusion::{Conclusion, Verdict};
use crate::explore::display::style::wrapped;
use crate::explore::display::table::{
    StreamingTable, counted, grouped, number_column, rate, seconds, table_of, text_column,
};
use crate::search::engine::End;
use crate::search::workers::Failure;
use std::collections::BTreeSet;
use std::time::Duration;

/// The legend above the table of searches.
pub const BOUNDS_LEGEND: &str = "\
Messages can be lost, duplicated, delayed or reordered. The bounds limit all other events:
  Zab models: (servers, writes, timeouts, crashes with restart)
  service:    scenario (servers, elections, crashes, reconnects, expirations)
  replica:    scenario: budgets; most scenarios deliver some messages once and in order
  disk:       start (devices, writes, crashes)
\"pending\" means that saves take time and a crash can lose them. Other bounds: run --help-all
";

/// The legend above the table of invariants.
pub const STATUS_LEGEND: &str = "\
holds: no state violates the invariant, and at least one state (its witness) tests it
vacuous: no state violates the invariant, but no state tests it either
";

/// Above this probability of a hash collision, the report recommends a second run.
const COLLISION_WARNING_THRESHOLD: f64 = 1e-4;

/// Describes a finished search in one line.
pub fn line(run: &Run) -> String {
    let outcome = &run.outcome;
    let result = match outcome.end {
        End::Complete => end_label(run.outcome.end).to_owned(),
        End::Violation => format!("{} is VIOLATED", violated_invariant(run)),
        End::Stopped => "stopped early".to_owned(),
        End::OutOfMemory => "stopped at the memory limit (--max-memory)".to_owned(),
        End::Failed => "stopped by an error".to_owned(),
    };
    let distinct = counted(outcome.distinct, "distinct state");
    let time = seconds(outcome.elapsed);
    format!(
        "{} {}: {result}, {distinct} in {time}",
        run.name, run.bounds
    )
}

/// Returns the layout of the table of searches. [`row`] supplies its cells.
pub fn runs() -> StreamingTable {
    let columns = vec![
        text_column("model", 14),
        text_column("bounds", 48),
        number_column("distinct", 10),
        number_column("generated", 11),
        number_column("depth", 5),
        number_column("time", 7),
        number_column("states/s", 8),
        text_column("result", 11),
    ];
    StreamingTable::new(columns, 1)
}

/// Returns the cells of one search in the table of searches.
pub fn row(run: &Run) -> [String; 8] {
    let outcome = &run.outcome;
    [
        run.name.to_owned(),
        run.bounds.clone(),
        grouped(outcome.distinct),
        grouped(outcome.generated),
        outcome.depth.to_string(),
        seconds(outcome.elapsed),
        rate(outcome.distinct, outcome.elapsed),
        end_label(run.outcome.end).to_owned(),
    ]
}

/// Returns the table cell that shows how a search ended.
pub fn end_label(end: End) -> &'static str {
    match end {
        End::Complete => "complete",
        End::Violation => "VIOLATION",
        End::Stopped => "stopped",
        End::OutOfMemory => "memory full",
        End::Failed => "FAILED",
    }
}

/// Returns the notes below the table of searches: errors, unfinished searches, the differences from
/// a server, and the probability of a hash collision.
pub fn remarks(runs: &[Run]) -> String {
    let mut notes = Vec::new();
    for run in runs {
        let outcome = &run.outcome;
        if let Some(Failure(message)) = &outcome.failure {
            notes.push(message.clone());
        }
        if matches!(outcome.end, End::Stopped | End::OutOfMemory) {
            let name = run.name;
            let bounds = &run.bounds;
            let frontier = grouped(outcome.queue);
            notes.push(format!(
                "{name} {bounds}: {frontier} states were still to be explored"
            ));
        }
    }
    let probability = collision_probability(runs);
    notes.push(format!(
        "Probability that a hash collision has hidden a state: {probability:.1e}"
    ));
    if probability > COLLISION_WARNING_THRESHOLD {
        notes.push(format!(
            "To reduce it, repeat the search with --hash-seed 1. The probability that both searches \
             miss a state is {:.1e}.",
            probability * probability
        ));
    }
    let title = |run: &Run| format!("{} {}", run.name, run.bounds);
    let mut text = differences::describe(runs.iter().map(|run| (title(run), &run.differences)));
    text.extend(notes.iter().map(|note| wrapped("", 4, note) + "\n"));
    text
}

/// Returns the probability that two different states had the same hash in any of the searches.
pub fn collision_probability(runs: &[Run]) -> f64 {
    runs.iter().map(|run| run.outcome.collision).sum()
}

/// The result for one invariant across several searches.
pub struct InvariantResult {
    /// The id of the invariant.
    pub id: &'static str,
    /// Whether the invariant holds, and whether any state tested it.
    pub status: InvariantStatus,
    /// The id of its witness.
    pub witness: &'static str,
    /// The names of the models in which the witness was found.
    pub found_in: Vec<&'static str>,
}

/// Whether an invariant holds, and whether any state tested it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvariantStatus {
    /// A state violates the invariant.
    Violated,
    /// No state violates the invariant, and its witness was found.
    Holds,
    /// No state violates the invariant, but its witness was not found.
    Vacuous,
    /// Like `Holds`, but a search was incomplete.
    HoldsSoFar,
    /// Like `Vacuous`, but a search was incomplete.
    VacuousSoFar,
}

impl InvariantStatus {
    /// Returns the text that reports use for this status.
    pub fn label(self) -> &'static str {
        match self {
            Self::Violated => "VIOLATED",
            Self::Holds => "holds",
            Self::Vacuous => "vacuous",
            Self::HoldsSoFar => "holds so far",
            Self::VacuousSoFar => "vacuous so far",
        }
    }
}

/// Returns the result for each invariant, in order of first appearance.
pub fn invariant_results(runs: &[Run]) -> Vec<InvariantResult> {
    let result_of = |id| {
        let mut witness = "";
        let mut found_in = BTreeSet::new();
        let mut complete = true;
        for run in runs {
            for invariant in run.invariants.iter().filter(|invariant| invariant.id == id) {
                witness = invariant.witness_id;
                complete &= run.outcome.end == End::Complete;
                found_in.extend(run.found(witness).then_some(run.name));
            }
        }
        let violated = runs.iter().any(|run| run.found(id));
        let status = match (violated, complete, found_in.is_empty()) {
            (true, ..) => InvariantStatus::Violated,
            (false, true, false) => InvariantStatus::Holds,
            (false, true, true) => InvariantStatus::Vacuous,
            (false, false, false) => InvariantStatus::HoldsSoFar,
            (false, false, true) => InvariantStatus::VacuousSoFar,
        };
        InvariantResult {
            id,
            status,
            witness,
            found_in: found_in.into_iter().collect(),
        }
    };
    let mut seen = BTreeSet::new();
    let ids = runs
        .iter()
        .flat_map(|run| &run.invariants)
        .map(|invariant| invariant.id);
    ids.filter(|id| seen.insert(*id)).map(result_of).collect()
}

/// Formats a table with one row per invariant.
pub fn invariant_table(runs: &[Run]) -> String {
    let mut table = table_of(&["invariant", "verdict", "witness", "found in"]);
    for result in invariant_results(runs) {
        let found_in = if result.found_in.is_empty() {
            "not found".to_owned()
        } else {
            result.found_in.join(", ")
        };
        table.add_row([result.id, result.status.label(), result.witness, &found_in]);
    }
    table.trim_fmt()
}

/// Whether a check fails if no state tests some invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witnesses {
    /// The check fails. The recorded bounds are chosen so that they test every invariant.
    Required,
    /// The check passes and reports the untested invariants. This applies to the user's own bounds.
    Optional,
}

/// Returns the witnesses that a model did not find in any of its searches.
fn missing_witnesses(runs: &[Run]) -> Vec<String> {
    let mut missing = BTreeSet::new();
    for run in runs {
        for witness in run.invariants.iter().map(|invariant| invariant.witness_id) {
            if !runs
                .iter()
                .any(|other| other.name == run.name && other.found(witness))
            {
                missing.insert(format!("{witness} in {}", run.name));
            }
        }
    }
    missing.into_iter().collect()
}

fn violated_invariant(run: &Run) -> &'static str {
    run.violation()
        .map_or("an invariant", |found| found.property)
}

/// Returns the verdict over `runs`. `planned` is the number of searches that should have run.
pub fn conclusion(runs: &[Run], planned: usize, witnesses: Witnesses) -> Conclusion {
    let missing = missing_witnesses(runs);
    let complete = runs
        .iter()
        .filter(|run| run.outcome.end == End::Complete)
        .count();
    let violated = runs.iter().find(|run| run.outcome.end == End::Violation);
    let (verdict, reason) = if let Some(run) = violated {
        let invariant = violated_invariant(run);
        (
            Verdict::Failed,
            format!("{invariant} is violated in {} {}", run.name, run.bounds),
        )
    } else if complete < planned {
        let reason =
            format!("nothing is violated so far, {complete} of {planned} searches were finished");
        (Verdict::Incomplete, reason)
    } else if missing.is_empty() {
        (
            Verdict::Passed,
            "every invariant holds within the bounds".to_owned(),
        )
    } else if witnesses == Witnesses::Required {
        (
            Verdict::Failed,
            format!("vacuous, no state is a witness for {}", missing.join(", ")),
        )
    } else {
        let results = invariant_results(runs);
        let vacuous = results.iter().filter(|result| result.found_in.is_empty());
        let vacuous = vacuous.count();
        let all = results.len();
        let reason = format!(
            "nothing is violated, but these bounds do not test {vacuous} of {all} invariants (vacuous)"
        );
        (Verdict::Passed, reason)
    };
    let distinct: usize = runs.iter().map(|run| run.outcome.distinct).sum();
    let elapsed: Duration = runs.iter().map(|run| run.outcome.elapsed).sum();
    let totals = format!(
        "{} in {}",
        counted(distinct, "distinct state"),
        seconds(elapsed)
    );
    Conclusion::new(verdict, reason).with_totals(totals)
}
