//! Runs the liveness checks of the Zab models, and prints their outcomes as one report.
//!
//! Spec: `spec/verification/convergence.md`.

use super::fair_runs;
use super::outcome::{BUCKETS, Outcome, Runs};
use super::recovery_time::{self, ConvergenceModel};
use crate::bounded::bounds::{Bounds, BoundsError};
use crate::bounded::catalogue::{self, Spec};
use keepright_engine::explore;
use keepright_engine::explore::coverage::Coverage;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::table::{
    StreamingTable, align_right, grouped, number_column, seconds, table_of, text_column,
};
use keepright_engine::search::engine::Limits;
use keepright_engine::search::panics::NO_PANIC;
use keepright_platform::outln;
use keepright_properties::Mutant;

pub use super::fair_runs::MODEL as FAIR_MODEL;

/// A liveness check of one model within one set of bounds.
#[derive(Clone, Copy)]
pub enum Check {
    /// The deterministic schedules in a bounded model.
    Convergence(&'static Spec, Bounds),
    /// Every fair run of [`FAIR_MODEL`], optionally with a mutant and its name.
    FairRuns(Bounds, Option<(&'static str, Mutant)>),
}

/// The amount of output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// No output.
    Quiet,
    /// The tables and any counterexample.
    Tables,
    /// Also the slowest recovery of each bounded model.
    Slowest,
}

/// Returns the default convergence checks of `model`, or of all models if it is `None`.
pub fn default_checks(model: Option<&str>) -> Vec<Check> {
    let spec = |name| catalogue::find(name).expect("a model of the catalogue");
    recovery_time::DEFAULT
        .iter()
        .filter(|(name, _)| model.is_none_or(|model| model == *name))
        .map(|(name, bounds)| Check::Convergence(spec(name), *bounds))
        .collect()
}

/// Returns the checks of every fair run within `bounds`, or within all default bounds.
///
/// # Errors
/// Returns an error if the check does not support the bounds.
pub fn fair_checks(
    bounds: Option<Bounds>,
    mutant: Option<(&'static str, Mutant)>,
) -> Result<Vec<Check>, BoundsError> {
    let all = bounds.map_or(fair_runs::DEFAULT.to_vec(), |bounds| vec![bounds]);
    let check = |bounds| Ok(Check::FairRuns(fair_runs::validate(bounds)?, mutant));
    all.into_iter().map(check).collect()
}

/// Returns the checks of `check --all`: convergence and every fair run, within the default bounds.
pub fn suite_checks() -> Vec<Check> {
    let fair_runs = fair_runs::DEFAULT
        .iter()
        .map(|bounds| Check::FairRuns(*bounds, None));
    default_checks(None).into_iter().chain(fair_runs).collect()
}

/// Runs the checks until one fails, and adds the handler coverage of the bounded models to
/// `coverage`. Returns the conclusion without printing it, and the diagram of the counterexample if
/// there is one.
pub fn run(
    checks: &[Check],
    detail: Detail,
    limits: Limits,
    coverage: &Coverage,
) -> (Conclusion, Option<String>) {
    let table = (detail != Detail::Quiet).then(|| print_header(checks));
    let mut outcomes = Vec::new();
    for check in checks {
        let outcome = match *check {
            Check::Convergence(spec, bounds) => {
                let checked = ConvergenceModel::new(spec, bounds, Mutant::Unmodified);
                let outcome = checked.check(limits, detail == Detail::Slowest);
                coverage.merge(&checked.model.coverage);
                outcome
            }
            Check::FairRuns(bounds, mutant) => fair_runs::check(bounds, mutant, limits),
        };
        if let Some(table) = &table {
            print_rows(table, &outcome);
        }
        let is_last = outcome.failure.is_some() || explore::run::interrupted();
        outcomes.push(outcome);
        if is_last {
            break;
        }
    }
    if table.is_some() {
        print_histograms(&outcomes);
        let models = outcomes.iter().map(|outcome| &outcome.model);
        let searches = models.map(|it| (it.heading(), &it.differences));
        outln!("{}", explore::differences::describe(searches));
        for outcome in outcomes.iter().filter(|outcome| !outcome.trace.is_empty()) {
            outln!("{}", outcome.trace);
        }
    }
    let conclusion = conclude(&outcomes, checks.len());
    (conclusion, outcomes.pop().and_then(|last| last.diagram))
}

fn conclude(outcomes: &[Outcome], planned: usize) -> Conclusion {
    let is_mutant = outcomes
        .iter()
        .any(|outcome| outcome.model.mutant.is_some());
    let failure = outcomes.iter().find_map(|outcome| outcome.failure.clone());
    let complete = outcomes
        .iter()
        .filter(|outcome| outcome.is_complete)
        .count();
    let (verdict, reason) = match failure {
        Some(failure) if is_mutant && !failure.starts_with(NO_PANIC) => {
            (Verdict::Passed, "the mutant was caught".to_owned())
        }
        Some(failure) => (Verdict::Failed, failure),
        None if complete < planned => (
            Verdict::Incomplete,
            format!(
                "no counterexample was found, but only {complete} of {planned} liveness checks finished"
            ),
        ),
        None if is_mutant => (
            Verdict::Failed,
            "the mutant violates no liveness property".to_owned(),
        ),
        None => (Verdict::Passed, claims(outcomes).join("; ")),
    };
    Conclusion::new(verdict, reason)
}

/// Returns the statements that complete checks without a failure prove.
fn claims(outcomes: &[Outcome]) -> Vec<String> {
    let recoveries = outcomes.iter().flat_map(Outcome::recoveries);
    let rounds = recoveries
        .map(|recovery| recovery.slowest.length.rounds)
        .max();
    let converges = rounds.map(|rounds| format!("every state converges within {rounds} rounds"));
    let is_fair = |outcome: &Outcome| matches!(outcome.runs, Runs::AllFair { .. });
    let of_fair_runs = outcomes
        .iter()
        .any(is_fair)
        .then(|| fair_runs::CLAIM.to_owned());
    converges.into_iter().chain(of_fair_runs).collect()
}

/// The explanation of the rows for deterministic schedules.
const SCHEDULES_LEGEND: &str = "\
The table shows the most rounds until all servers serve clients. In each round, saves become
durable, the messages of the previous round arrive, and due timers fire. The schedules are:
  restart    servers that are down restart; messages in flight are lost
  reversed   like restart, but messages from the highest server id arrive first
  down       servers that are down stay down
  delayed    like restart, but the messages in flight arrive in round 3
  very late  like restart, but the messages in flight arrive after convergence
  any links  like restart, for every graph of working links; there must be a leader if and
             only if some server has two-way links to a quorum
  bad server one disk hangs, or a named successor has stopped; the others must commit a write
             although syncLimit and initLimit never expire";

/// Prints the introduction and the header of the table, and returns the table.
fn print_header(checks: &[Check]) -> StreamingTable {
    outln!(
        "\nLiveness: from every state, the faults end and the run continues under a fair schedule."
    );
    if checks
        .iter()
        .any(|check| matches!(check, Check::Convergence(..)))
    {
        outln!("{SCHEDULES_LEGEND}");
    }
    if checks
        .iter()
        .any(|check| matches!(check, Check::FairRuns(..)))
    {
        outln!(
            "\"all fair\" covers every fair run, and \"(suffix)\" counts the states after the faults."
        );
    }
    let columns = vec![
        text_column("model", 10),
        text_column("bounds", 38),
        number_column("states", 9),
        text_column("schedule", 9),
        number_column("rounds", 6),
        number_column("steps", 5),
        number_column("from depth", 10),
        number_column("time", 7),
    ];
    let table = StreamingTable::new(columns, 1);
    outln!("\n{}", table.header());
    table
}

/// Prints one row per schedule. Only the first row names the model and the time.
fn print_rows(table: &StreamingTable, outcome: &Outcome) {
    let time = seconds(outcome.elapsed);
    let mut first = Some([outcome.model.name, &outcome.model.bounds, &time]);
    let mut print = |states: usize, schedule: &str, [rounds, steps, depth]: [&str; 3]| {
        let [name, bounds, time] = first.take().unwrap_or_default();
        let states = &grouped(states);
        outln!(
            "{}",
            table.row([name, bounds, states, schedule, rounds, steps, depth, time])
        );
    };
    match outcome.runs {
        Runs::Scheduled(ref recoveries) => {
            for recovery in recoveries {
                let slowest = recovery.slowest;
                let rounds = &slowest.length.rounds.to_string();
                let steps = &slowest.length.steps.to_string();
                let depth = &(slowest.depth - 1).to_string();
                print(
                    recovery.states(),
                    slowest.schedule.name(),
                    [rounds, steps, depth],
                );
            }
        }
        Runs::AllFair {
            start_states,
            suffix_states,
        } => {
            print(start_states, "all fair", ["-"; 3]);
            print(suffix_states, "(suffix)", ["-"; 3]);
        }
    }
}

/// Prints the share of states in each range of recovery times, for the first schedule.
fn print_histograms(outcomes: &[Outcome]) {
    let mut table = table_of(&[&["rounds"][..], &BUCKETS].concat());
    for outcome in outcomes {
        let Some(recovery) = outcome.recoveries().first() else {
            continue;
        };
        let shares = recovery.histogram.map(|states| match states {
            0 => "-".to_owned(),
            _ => format!("{:.2} %", 100.0 * states as f64 / recovery.states() as f64),
        });
        table.add_row([outcome.model.heading()].into_iter().chain(shares));
    }
    if !table.is_empty() {
        align_right(&mut table, 1..BUCKETS.len() + 1);
        outln!("\nShare of states by rounds until convergence, with the schedule restart:\n");
        outln!("{}\n", table.trim_fmt());
    }
}
