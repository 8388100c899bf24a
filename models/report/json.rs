//! Reports as JSON: everything that the tables have.
//!
//! Spec: `spec/8-reports.md` names the fields. What it must never do: change the meaning of a field without
//! a new version.

use super::elsewhere::Row;
use crate::bugs::elsewhere::{self, Elsewhere};
use crate::bugs::{self, Bug, Fate};
use crate::mutants;
use crate::mutants::controls::{Faithful, Smaller};
use crate::service;
use crate::unbounded;
use crate::zab::catalogue;
use display::conclusion::Conclusion;
use display::table;
use explore::exploration::MutantCase;
use explore::run::Run;
use explore::summary;
use explore::trace::TraceReport;
use search::engine::{End, Outcome};
use serde_json::{Value, json};

/// Changes whenever a field changes its meaning or goes.
pub const VERSION: u32 = 2;

fn counts(outcome: &Outcome) -> Value {
    let seconds = outcome.elapsed.as_secs_f64();
    json!({
        "distinct": outcome.distinct,
        "generated": outcome.generated,
        "depth": outcome.depth,
        "seconds": seconds,
        "states_per_second": table::per_second(outcome.distinct, outcome.elapsed),
        "end": match outcome.end {
            End::Complete => "complete",
            End::Violation => "violation",
            End::Stopped => "stopped",
            End::OutOfMemory => "memory full",
            End::Failed => "failed",
        },
        "failure": outcome.failure.as_ref().map(|failure| &failure.0),
        "waiting": outcome.queue,
    })
}

fn counterexample(told: Option<&TraceReport>) -> Value {
    told.map_or(Value::Null, |told| {
        json!({
            "trace": told.trace,
            "explore": told.command,
            "address": format!("#/steps/{}", told.address),
        })
    })
}

/// `check run`.
pub fn runs(runs: &[Run], planned: usize, conclusion: &Conclusion) -> Value {
    let rows = runs.iter().map(|run| {
        let mut row = json!({
            "model": run.name,
            "bounds": run.bounds,
            "remark": run.remark,
            "counterexample": counterexample(run.counterexample.as_ref()),
        });
        merge(&mut row, counts(&run.outcome));
        row
    });
    let verdicts = summary::invariant_results(runs).into_iter().map(|judged| {
        json!({
            "id": judged.id,
            "verdict": judged.status.label().to_lowercase(),
            "witness": judged.witness,
            "witness_found_in": judged.found_in,
        })
    });
    json!({
        "report": "run",
        "version": VERSION,
        "passed": conclusion.is_passed(),
        "planned": planned,
        "runs": rows.collect::<Vec<_>>(),
        "invariants": verdicts.collect::<Vec<_>>(),
        "collision_probability": summary::collision_probability(runs),
        "conclusion": conclusion.to_string(),
    })
}

fn tried(case: &dyn MutantCase, outcome: &Outcome) -> Value {
    let caught = outcome.discoveries.first();
    let mut row = json!({
        "place": case.configuration(),
        "invariant": case.invariant(),
        "caught": caught.is_some(),
        "steps": caught.map(|found| found.depth - 1),
        "states": caught.map_or(outcome.distinct, |found| found.states),
    });
    merge(&mut row, counts(outcome));
    row
}

/// `check mutants`.
pub fn mutants(
    rows: &[(&str, Box<dyn MutantCase>, Outcome)],
    told: &[TraceReport],
    smaller: Option<&Smaller>,
    passed: bool,
) -> Value {
    let all = rows.iter().map(|(name, case, outcome)| {
        let mut row = json!({ "name": name });
        merge(&mut row, tried(&**case, outcome));
        row
    });
    let told = told.iter().map(|told| counterexample(Some(told)));
    json!({
        "report": "mutants",
        "version": VERSION,
        "passed": passed,
        "mutants": all.collect::<Vec<_>>(),
        "counterexamples": told.collect::<Vec<_>>(),
        "smaller": smaller.map(smaller_bounds),
    })
}

/// `check bugs`.
pub fn bugs(
    rows: &[(&Bug, Option<Outcome>)],
    others: &[Row<'_>],
    told: &[TraceReport],
    faithful: &Faithful,
    smaller: Option<&Smaller>,
    passed: bool,
) -> Value {
    let all = rows.iter().map(|(bug, outcome)| {
        let published = bug.published.as_ref().map(|figures| {
            json!({
                "depth": figures.depth,
                "states": figures.states,
                "seconds": figures.seconds,
            })
        });
        let mut row = json!({
            "name": bug.name,
            "title": bug.title,
            "cannot_happen": match bug.fate {
                Fate::Found(_) => None,
                Fate::CannotHappen(why) => Some(why),
            },
            "published": published,
        });
        if let (Some(case), Some(outcome)) = (bug.case(), outcome) {
            merge(&mut row, tried(case, outcome));
        }
        row
    });
    let others = others.iter().map(|Row { bug, tried: found }| {
        let mut row = of_elsewhere(bug);
        merge(
            &mut row,
            json!({
                "happened": bug.happened,
                "decision": bug.decision,
                "found_by": bug.found_by,
                "address": bug.address,
            }),
        );
        if let Some((case, outcome)) = found {
            merge(&mut row, tried(*case, outcome));
        }
        row
    });
    let told = told.iter().map(|told| counterexample(Some(told)));
    json!({
        "report": "bugs",
        "version": VERSION,
        "passed": passed,
        "bugs": all.collect::<Vec<_>>(),
        "elsewhere": others.collect::<Vec<_>>(),
        "counterexamples": told.collect::<Vec<_>>(),
        "faithful": {
            "places": faithful.places,
            "passed": faithful.passed,
            "failed": faithful.failed,
        },
        "smaller": smaller.map(smaller_bounds),
    })
}

/// A bug of another system, in short.
fn of_elsewhere(bug: &Elsewhere) -> Value {
    json!({
        "name": bug.name,
        "system": bug.system,
        "title": bug.title,
        "mutant": bug.mutant(),
        "cannot_happen": bug.cannot_happen(),
    })
}

fn smaller_bounds(smaller: &Smaller) -> Value {
    json!({ "explored": smaller.explored, "found_in": smaller.found_in })
}

/// `check list`.
pub fn list() -> Value {
    let of_protocol = catalogue::ALL.iter().map(|spec| {
        let bounds: Vec<_> = spec.bounds.iter().map(ToString::to_string).collect();
        json!({
            "name": spec.setting.name,
            "about": spec.about,
            "bounds": bounds,
            "invariants": spec.invariants(),
        })
    });
    let bounds: Vec<_> = unbounded::BOUNDS.iter().map(ToString::to_string).collect();
    let without_budgets = json!({
        "name": unbounded::NAME,
        "about": unbounded::ABOUT,
        "bounds": bounds,
        "invariants": unbounded::invariants(unbounded::BOUNDS[0]),
    });
    let scenarios = service::script::ALL.iter();
    let scenarios = scenarios.map(|s| json!({ "name": s.name, "about": s.about }));
    let bounds: Vec<_> = service::BOUNDS.iter().map(ToString::to_string).collect();
    let ids: Vec<_> = service::invariants::ALL.iter().map(|i| i.id).collect();
    let of_service = json!({
        "name": service::NAME,
        "about": service::ABOUT,
        "bounds": bounds,
        "invariants": ids,
        "scenarios": scenarios.collect::<Vec<_>>(),
    });
    let others = protocols::ALL.iter().map(|kind| {
        let card = kind.info();
        let bounds: Vec<_> = card.bounds.iter().map(ToString::to_string).collect();
        let ids: Vec<_> = kind
            .invariants()
            .iter()
            .map(|invariant| invariant.id)
            .collect();
        let claims = kind.claims(None);
        let claims: Vec<_> = claims.iter().map(|claimed| claimed.property.id).collect();
        json!({
            "name": card.name,
            "about": card.about,
            "bounds": bounds,
            "invariants": ids,
            "claims": claims,
        })
    });
    let mutants = mutants::everywhere().map(|(name, case)| {
        json!({ "name": name, "place": case.configuration(), "invariant": case.invariant() })
    });
    let bugs = bugs::ALL.iter().map(|bug| {
        json!({
            "name": bug.name,
            "title": bug.title,
            "place": bug.case().map(MutantCase::configuration),
            "invariant": bug.case().map(MutantCase::invariant),
        })
    });
    json!({
        "report": "list",
        "version": VERSION,
        "models": of_protocol.chain([without_budgets, of_service]).chain(others).collect::<Vec<_>>(),
        "mutants": mutants.collect::<Vec<_>>(),
        "bugs": bugs.collect::<Vec<_>>(),
        "elsewhere": elsewhere::all().iter().map(of_elsewhere).collect::<Vec<_>>(),
    })
}

/// Adds the fields of one object to another.
fn merge(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}
