//! The reports that `check` prints with `--json`.
//!
//! Spec: `spec/verification/reports.md`.

use super::bugs::BugResult;
use super::cases::Search;
use super::list::Filter;
use crate::controls::Controls;
use keepright_engine::explore::display::conclusion::Conclusion;
use keepright_engine::explore::display::table;
use keepright_engine::explore::run::Run;
use keepright_engine::explore::summary;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::search::engine::{End, Outcome};
use serde_json::{Value, json};

/// The version of the format. Increase it when a field is removed or changes its meaning.
pub const VERSION: u32 = 4;

/// Returns a report of the given kind: the common fields, followed by `fields`.
pub fn report(kind: &str, conclusion: &Conclusion, fields: Value) -> Value {
    let common = json!({
        "report": kind,
        "version": VERSION,
        "passed": conclusion.is_passed(),
        "conclusion": conclusion.to_string(),
    });
    merged(common, fields)
}

/// Returns the report of `check` and `check run`.
pub fn runs(runs: &[Run], planned: usize, conclusion: &Conclusion) -> Value {
    let rows = runs.iter().map(|run| {
        let row = json!({
            "model": run.name,
            "bounds": run.bounds,
            "differences": run.differences,
            "counterexample": run.counterexample.as_ref().map(counterexample),
        });
        merged(row, search(&run.outcome))
    });
    let invariants = summary::invariant_results(runs).into_iter().map(|result| {
        json!({
            "id": result.id,
            "verdict": result.status.label().to_lowercase(),
            "witness": result.witness,
            "witness_found_in": result.found_in,
        })
    });
    let fields = json!({
        "planned": planned,
        "runs": Value::from_iter(rows),
        "invariants": Value::from_iter(invariants),
        "collision_probability": summary::collision_probability(runs),
    });
    report("run", conclusion, fields)
}

/// Returns the fields of the report of `check mutants`, except those for `--smallest`.
pub fn mutants(searches: &[&Search], traces: &[TraceReport]) -> Value {
    json!({
        "mutants": Value::from_iter(searches.iter().copied().map(mutant_search)),
        "counterexamples": Value::from_iter(traces.iter().map(counterexample)),
    })
}

/// Returns the fields of the report of `check bugs`, except those for `--smallest`.
pub fn bugs(results: &[BugResult], traces: &[TraceReport], unmodified: &Controls) -> Value {
    let rows = results.iter().map(|result| match &result.search {
        Some(search) => merged(mutant_search(search), json!(result.bug)),
        None => json!(result.bug),
    });
    json!({
        "bugs": Value::from_iter(rows),
        "counterexamples": Value::from_iter(traces.iter().map(counterexample)),
        "unmodified": unmodified,
    })
}

/// Returns the report of `check list`.
pub fn list(filter: &Filter) -> Value {
    let mutants = filter.mutants().map(|case| {
        let configuration = case.configuration.to_string();
        json!({ "name": case.name, "configuration": configuration, "invariant": case.invariant })
    });
    json!({
        "report": "list",
        "version": VERSION,
        "models": filter.models(),
        "invariants": filter.invariants(),
        "mutants": Value::from_iter(mutants),
        "bugs": Vec::from_iter(filter.bugs()),
    })
}

fn search(outcome: &Outcome) -> Value {
    json!({
        "distinct": outcome.distinct,
        "generated": outcome.generated,
        "depth": outcome.depth,
        "seconds": outcome.elapsed.as_secs_f64(),
        "states_per_second": table::per_second(outcome.distinct, outcome.elapsed),
        "end": match outcome.end {
            End::Complete => "complete",
            End::Violation => "violation",
            End::Stopped => "stopped",
            End::OutOfMemory => "memory full",
            End::Failed => "failed",
        },
        "failure": outcome.failure.as_ref().map(|failure| &failure.0),
        "frontier": outcome.queue,
    })
}

fn mutant_search(
    Search {
        case,
        outcome,
        differences,
    }: &Search,
) -> Value {
    let violation = outcome.discoveries.first();
    let fields = json!({
        "name": case.name,
        "configuration": case.configuration.to_string(),
        "invariant": case.invariant,
        "differences": differences,
        "caught": violation.is_some() && !outcome.has_panicked(),
        "steps": violation.map(|violation| violation.depth - 1),
        "states": violation.map_or(outcome.distinct, |violation| violation.states),
    });
    merged(fields, search(outcome))
}

fn counterexample(report: &TraceReport) -> Value {
    json!({
        "trace": report.trace,
        "explore": report.command,
        "address": format!("#/steps/{}", report.address),
    })
}

/// Returns an object with the fields of both objects. If both have a field, `more` provides it.
fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
}
