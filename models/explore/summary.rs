//! What a person reads of runs: a line or a row for each, what was found of each invariant, and what it comes to.

use super::run::Run;
use display::conclusion::{self, Conclusion};
use display::style::wrapped;
use display::table::{Rows, grouped, number, rate, seconds, table_of, words};
use search::engine::End;
use search::team::Failure;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

/// One finished run in a line.
pub fn line(run: &Run) -> String {
    let outcome = &run.outcome;
    let verdict = match outcome.end {
        End::Complete => "complete".to_owned(),
        End::Violation => {
            format!(
                "{} is VIOLATED",
                run.violation().map_or("an invariant", |d| d.property)
            )
        }
        End::Stopped => "stopped early".to_owned(),
        End::OutOfMemory => "stopped, since the memory is nearly used up (--max-memory)".to_owned(),
        End::Failed => "stopped, since something has failed".to_owned(),
    };
    format!(
        "{} {}: {verdict}, {} distinct states in {}",
        run.name,
        run.bounds,
        grouped(outcome.distinct),
        seconds(outcome.elapsed)
    )
}

/// What the bounds in the first table mean.
pub const BOUNDS: &str = "\
Every message may be lost, repeated, delayed and reordered. Bounds limit the rest:
  (servers, writes, timeouts, crashes with restart); for service: clients' scenario
  (servers, elections, crashes, reconnects, expirations); for unbounded: what is alive at a time.
  pending: saves become durable later, and a crash may lose them. Others: check run --help
";

/// The table of the runs, which is printed row by row.
pub fn runs() -> Rows {
    let columns = vec![
        words("model", 14),
        words("bounds", 48),
        number("distinct", 10),
        number("generated", 11),
        number("depth", 5),
        number("time", 7),
        number("states/s", 8),
        words("end", 11),
    ];
    Rows::new(columns, 1)
}

/// How much a run has explored.
pub fn row(run: &Run) -> [String; 8] {
    let outcome = &run.outcome;
    let end = match outcome.end {
        End::Complete => "complete",
        End::Violation => "VIOLATION",
        End::Stopped => "stopped",
        End::OutOfMemory => "memory full",
        End::Failed => "FAILED",
    };
    [
        run.name.to_owned(),
        run.bounds.clone(),
        grouped(outcome.distinct),
        grouped(outcome.generated),
        outcome.depth.to_string(),
        seconds(outcome.elapsed),
        rate(outcome.distinct, outcome.elapsed),
        end.to_owned(),
    ]
}

/// Above this a collision is too likely to rely on one run.
const LIKELY: f64 = 1e-4;

/// What there is to say below that table.
pub fn remarks(runs: &[Run]) -> String {
    let mut text = String::new();
    for run in runs {
        let outcome = &run.outcome;
        if let Some(Failure(what)) = &outcome.failure {
            let _ = writeln!(text, "{}", wrapped("", 4, what));
        }
        if matches!(outcome.end, End::Stopped | End::OutOfMemory) {
            let (name, bounds, waiting) = (run.name, &run.bounds, grouped(outcome.queue));
            let left = format!("{name} {bounds}: {waiting} states were still to be explored");
            let _ = writeln!(text, "{}", wrapped("", 4, &left));
        }
        if let Some(remark) = &run.remark {
            let _ = writeln!(text, "{}", wrapped("", 4, remark));
        }
    }
    let collision = collision(runs);
    let _ = writeln!(
        text,
        "Probability that a hash collision has hidden a state: {collision:.1e}"
    );
    if collision > LIKELY {
        let _ = writeln!(
            text,
            "That is much: run it again with --hash-seed 1. Both together miss a state with a probability of {:.1e}.",
            collision * collision
        );
    }
    text
}

/// The chance that two different states had the same hash in any of the runs.
pub fn collision(runs: &[Run]) -> f64 {
    runs.iter().map(|run| run.outcome.collision).sum()
}

/// What was found of an invariant, over all runs of each model.
pub struct Judged {
    pub id: &'static str,
    pub verdict: Verdict,
    pub witness: &'static str,
    /// The models in which the witness was found.
    pub found_in: Vec<String>,
}

/// `Holds` and `HoldsSoFar` mean that some state has put it to the test: its witness was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Violated,
    Holds,
    /// No state put it to the test.
    Vacuous,
    /// Not everything was explored.
    HoldsSoFar,
    VacuousSoFar,
}

impl Verdict {
    pub fn words(self) -> &'static str {
        match self {
            Self::Violated => "VIOLATED",
            Self::Holds => "holds",
            Self::Vacuous => "vacuous",
            Self::HoldsSoFar => "holds so far",
            Self::VacuousSoFar => "vacuous so far",
        }
    }
}

/// What was found of each invariant.
pub fn judged(runs: &[Run]) -> Vec<Judged> {
    let judge = |id| {
        let (witness, found_in) = witnesses(runs, id);
        let broken = runs.iter().any(|run| run.found(id));
        let complete = runs
            .iter()
            .filter(|run| run.invariants.iter().any(|i| i.id == id))
            .all(|run| run.outcome.end == End::Complete);
        let verdict = match (broken, complete, found_in.is_empty()) {
            (true, ..) => Verdict::Violated,
            (false, true, false) => Verdict::Holds,
            (false, true, true) => Verdict::Vacuous,
            (false, false, false) => Verdict::HoldsSoFar,
            (false, false, true) => Verdict::VacuousSoFar,
        };
        Judged {
            id,
            verdict,
            witness,
            found_in,
        }
    };
    invariants_of(runs).into_iter().map(judge).collect()
}

/// What the verdicts mean.
pub const VERDICTS: &str = "\
holds: no state violates it, and some state tests it (its witness was found); vacuous: no state tests it
";

/// A row for each property.
pub fn verdicts(runs: &[Run]) -> String {
    let mut table = table_of(&["invariant", "verdict", "witness", "found in"]);
    for judged in judged(runs) {
        let verdict = judged.verdict.words();
        let found_in = match judged.found_in.is_empty() {
            true => "not found".to_owned(),
            false => judged.found_in.join(", "),
        };
        table.add_row([judged.id, verdict, judged.witness, &found_in]);
    }
    table.trim_fmt()
}

fn invariants_of(runs: &[Run]) -> Vec<&'static str> {
    let mut ids = Vec::new();
    for invariant in runs.iter().flat_map(|run| &run.invariants) {
        if !ids.contains(&invariant.id) {
            ids.push(invariant.id);
        }
    }
    ids
}

/// The id of the witness of an invariant, and the models in which it was found.
fn witnesses(runs: &[Run], id: &str) -> (&'static str, Vec<String>) {
    let mut witness = "";
    let mut found = BTreeSet::new();
    for run in runs {
        for invariant in run.invariants.iter().filter(|i| i.id == id) {
            witness = invariant.witness_id;
            if run.found(witness) {
                found.insert(run.name.to_owned());
            }
        }
    }
    (witness, found.into_iter().collect())
}

/// What becomes of a run that does not put every invariant to the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witnesses {
    /// It fails: default bounds are chosen so that they do.
    Demanded,
    /// It says so: somebody has chosen the bounds.
    AsFound,
}

/// The witnesses that a model found within none of its bounds.
fn missing(runs: &[Run]) -> Vec<String> {
    let mut missing = BTreeSet::new();
    for run in runs {
        for invariant in &run.invariants {
            let name = run.name;
            let of_model = runs.iter().filter(|other| other.name == name);
            if !of_model
                .into_iter()
                .any(|other| other.found(invariant.witness_id))
            {
                missing.insert(format!("{} in {name}", invariant.witness_id));
            }
        }
    }
    missing.into_iter().collect()
}

/// What the runs come to.
pub fn conclusion(runs: &[Run], planned: usize, witnesses: Witnesses) -> Conclusion {
    use conclusion::Verdict::{Failed, Incomplete, Passed};
    let distinct: usize = runs.iter().map(|run| run.outcome.distinct).sum();
    let elapsed: Duration = runs.iter().map(|run| run.outcome.elapsed).sum();
    let missing = missing(runs);
    let violated = runs.iter().find(|run| run.outcome.end == End::Violation);
    let (verdict, reason) = if let Some(run) = violated {
        let invariant = run
            .violation()
            .map_or("an invariant", |found| found.property);
        (
            Failed,
            format!("{invariant} is violated in {} {}", run.name, run.bounds),
        )
    } else if runs.len() < planned || runs.iter().any(|run| run.outcome.end != End::Complete) {
        let complete = runs.iter().filter(|run| run.outcome.end == End::Complete);
        let complete = complete.count();
        (
            Incomplete,
            format!("nothing is violated so far, {complete} of {planned} searches were finished"),
        )
    } else if missing.is_empty() {
        (Passed, "every invariant holds".to_owned())
    } else {
        match witnesses {
            Witnesses::Demanded => {
                let missing = missing.join(", ");
                (
                    Failed,
                    format!("vacuous, since nothing witnesses {missing}"),
                )
            }
            Witnesses::AsFound => {
                let judged = judged(runs);
                let vacuous = judged.iter().filter(|judged| judged.found_in.is_empty());
                let (vacuous, all) = (vacuous.count(), judged.len());
                let reason = format!(
                    "nothing is violated, but these bounds do not test {vacuous} of {all} invariants (vacuous)"
                );
                (Passed, reason)
            }
        }
    };
    let reason = match runs.iter().find_map(|run| run.beyond_budgets.as_ref()) {
        Some(beyond) if verdict == Passed => format!("{reason}; {beyond}"),
        Some(_) | None => reason,
    };
    let figures = format!(
        "{} distinct states in {}",
        grouped(distinct),
        seconds(elapsed)
    );
    Conclusion::new(verdict, reason).with_figures(figures)
}
