//! Checks that the ensemble recovers and keeps serving on every fair run.
//!
//! The faults can end in any state of the model `production`. The check builds the graph of all
//! fault-free continuations (`suffix.rs`), and searches it for a fair cycle with
//! [`keepright_engine::search::fair`].
//!
//! Spec: `spec/verification/liveness.md`.

mod suffix;
#[cfg(test)]
mod tests;

use super::outcome::{Outcome, Runs};
use super::scheduler::{is_established, serves_with};
use crate::bounded::bounds::{Bounds, BoundsError};
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::explain::{self, describe_action};
use crate::bounded::features::{BATCHES, PENDING, SNAPSHOT, WEIGHTS};
use crate::bounded::model::Environment;
use crate::bounded::state::World;
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::display::style::Palette;
use keepright_engine::explore::display::table::grouped;
use keepright_engine::explore::run;
use keepright_engine::explore::trace::{self, Trace};
use keepright_engine::search::engine::{self, End, Limits, Path, Progress};
use keepright_engine::search::fair::{self, Explored, Lasso};
use keepright_engine::search::panics::NO_PANIC;
use keepright_properties::Mutant;
use keepright_types::ServerId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use suffix::Suffix;

/// The model whose fair runs are checked.
pub const MODEL: &str = "production";

/// The bounds within which the faults happen by default.
pub const DEFAULT: &[Bounds] = &[
    Bounds::new(3, 1, 0, 0),
    Bounds::new(2, 3, 0, 0).with(SNAPSHOT | WEIGHTS),
    Bounds::new(2, 1, 1, 1).with(BATCHES | PENDING),
    Bounds::new(3, 1, 1, 0),
    Bounds::new(3, 0, 0, 1),
];

/// The statement that a complete check without a violation proves.
pub const CLAIM: &str = "on every fair run within the bounds, the ensemble recovers after the faults \
                         end, under the assumptions in spec/verification/liveness.md";

/// A condition that every running server must meet from some point on.
struct Property {
    id: &'static str,
    /// Completes the sentence "server 1 does not ...".
    goal: &'static str,
    holds: fn(&World, ServerId) -> bool,
}

const PROPERTIES: [Property; 2] = [
    Property {
        id: "eventually_serves",
        goal: "serve under one established leader",
        holds: serves,
    },
    Property {
        id: "eventually_delivers",
        goal: "deliver all writes",
        holds: has_delivered_all,
    },
];

/// Returns `bounds` if the check supports them.
pub fn validate(bounds: Bounds) -> Result<Bounds, BoundsError> {
    // Four servers would need more fairness classes than the search has.
    if bounds.servers > 3 || bounds.observers > 0 || bounds.reconfigure.is_some() || bounds.por {
        return Err(BoundsError::FairBounds);
    }
    spec().validate(bounds)
}

/// Checks both properties from every state within `bounds`. A `mutant` comes with its name.
pub fn check(bounds: Bounds, mutant: Option<(&'static str, Mutant)>, limits: Limits) -> Outcome {
    let started = Instant::now();
    let (name, mutant) = mutant.unzip();
    let mutant = mutant.unwrap_or(Mutant::Unmodified);
    let mut model = Environment::new(spec().setting, bounds, mutant, &[], false);
    model.mutant = name;

    let (mut ends, prefix) = search_prefix(&model, limits);
    if prefix.end == End::Violation {
        ends.clear(); // The suffix would repeat the step that has panicked.
    }
    let suffix = Suffix::new(&model, &ends);
    let explored = search_suffix(&suffix, &ends, limits);
    let counterexample = PROPERTIES.iter().find_map(|property| {
        let holds = |world| {
            property.lagging(world).is_none()
                && !suffix.has_too_many_epochs(world)
                && suffix.panic_in(world).is_none()
        };
        let goal: Vec<_> = explored.states.iter().map(holds).collect();
        let lasso = explored.graph.violation(&explored.first, &goal)?;
        let first = &explored.states[lasso.first as usize];
        let end = ends.iter().find(|end| suffix.starts(end).contains(first));
        let end = end.expect("a lasso starts where the faults end");
        let path = prefix.path_to(&model, engine::fingerprint(end));
        Some(describe(&suffix, &path, &explored.states, property, &lasso))
    });

    // The prefix has no invariants, so its search can only discover a panic.
    let panic = prefix.discoveries.first();
    let panic = panic.map(|found| run::counterexample(&model, &prefix, found));
    let link = panic
        .as_ref()
        .map(|it| format!("\n{}\n", it.instructions()));
    let panic = panic.map(|report| (report.trace, report.diagram));
    let (trace, diagram) = panic.or(counterexample).unzip();
    let property = trace.as_ref().and_then(|trace| trace.invariant.as_ref());
    let violation = property.map(|property| format!("{property} is violated"));
    Outcome {
        model: model.info(),
        runs: Runs::AllFair {
            start_states: prefix.distinct,
            suffix_states: explored.states.len(),
        },
        is_complete: prefix.end == End::Complete && explored.is_complete(),
        elapsed: started.elapsed(),
        failure: violation.or_else(|| model.missing_timer.get().cloned()),
        trace: trace.map_or_else(String::new, |trace| {
            trace.text(&trace.title(), Palette::of_stdout()) + &link.unwrap_or_default()
        }),
        diagram,
    }
}

fn spec() -> &'static Spec {
    catalogue::find(MODEL).expect("a model of the catalogue")
}

/// Searches the model, and returns the states in which the faults can end, by increasing depth.
///
/// Of the states that have the same suffix, only the first is returned. States with a crashed
/// server are omitted, because the model also has the state after its restart.
fn search_prefix(model: &Environment, limits: Limits) -> (Vec<World>, engine::Outcome) {
    let rank = |depth: usize, world: &World| (depth, world.fingerprint);
    let found = Mutex::new(BTreeMap::new());
    let visit = |world: &World, depth| {
        if world.ids().any(|id| world.state(id).is_none()) {
            return;
        }
        let servers: Vec<_> = world.ids().map(|id| world.server(id).number()).collect();
        let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = found.entry((servers, world.budget.writes));
        let first = entry.or_insert_with(|| (depth, world.clone()));
        if rank(depth, world) < rank(first.0, &first.1) {
            *first = (depth, world.clone());
        }
    };
    let outcome = run::explore(&model.info().heading(), model, limits, &visit);
    let found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    let mut found: Vec<_> = found.into_values().collect();
    found.sort_unstable_by_key(|(depth, world)| rank(*depth, world));
    (found.into_iter().map(|(_, world)| world).collect(), outcome)
}

/// Builds the graph of all fault-free continuations of `ends`.
fn search_suffix(suffix: &Suffix, ends: &[World], limits: Limits) -> Explored<World> {
    let starts = ends.iter().flat_map(|end| suffix.starts(end));
    let progress = Progress::default();
    let progress_line = || {
        progress.stop.fetch_or(run::interrupted(), Relaxed);
        let states = grouped(progress.distinct.load(Relaxed));
        let queue = grouped(progress.queue.load(Relaxed));
        format!("fault-free suffix: {states} states, {queue} queued")
    };
    run::with_progress_line(
        || fair::explore(suffix, starts, limits, &progress),
        progress_line,
    )
}

impl Property {
    /// Returns a running server that does not meet the condition.
    fn lagging(&self, world: &World) -> Option<ServerId> {
        world
            .ids()
            .find(|id| world.state(*id).is_some() && !(self.holds)(world, *id))
    }
}

/// Returns whether a server serves in the epoch of the only established leader.
fn serves(world: &World, id: ServerId) -> bool {
    let running = world.ids().filter_map(|id| Some((id, world.state(id)?)));
    let mut leaders = running.filter(|(_, state)| is_established(state));
    match (world.state(id), leaders.next(), leaders.next()) {
        (Some(state), Some((leader, leads)), None) => serves_with(state, id, leader, leads),
        _ => false,
    }
}

/// Returns whether a server has saved and delivered the whole history of every running server.
fn has_delivered_all(world: &World, id: ServerId) -> bool {
    let running = world.ids().filter_map(|id| world.state(id));
    let last = running
        .map(|state| state.storage().history.last_zxid())
        .max();
    world
        .state(id)
        .is_some_and(|state| Some(state.committed()) == last && state.pending_saves() == 0)
}

/// Returns the trace and the SVG diagram of a path of the model, followed by a lasso in `states`.
fn describe(
    suffix: &Suffix,
    path: &Path<Environment>,
    states: &[World],
    property: &Property,
    lasso: &Lasso,
) -> (Trace, String) {
    let mut trace = Trace::of(suffix.model, path, None);
    let mut worlds = vec![path.init.clone()];
    worlds.extend(path.steps.iter().map(|step| step.state.clone()));
    let mut actions: Vec<_> = path.steps.iter().map(|step| Some(step.action)).collect();
    let mut append = |action, description, after: &World| {
        trace.steps.push(trace::Step {
            action: serde_json::Value::Null,
            description,
            sent: Vec::new(),
            lines: explain::lines(worlds.last(), after),
        });
        actions.push(action);
        worlds.push(after.clone());
    };

    let mut world = &states[lasso.first as usize];
    let end = match world.ids().find(|id| world.state(*id).is_none()) {
        Some(id) => format!("server {id} stops permanently, and the faults end"),
        None => "the faults end".to_owned(),
    };
    append(None, end, world);
    for (label, steps) in [("", &lasso.stem), ("forever: ", &lasso.cycle)] {
        for taken in steps {
            let (action, _) = suffix.transitions(world).swap_remove(taken.number);
            world = &states[taken.to as usize];
            append(
                Some(action),
                format!("{label}{}", describe_action(&action)),
                world,
            );
        }
    }

    let last = trace.steps.len();
    let ending = match lasso.cycle.len() {
        0 if suffix.has_too_many_epochs(world) => "leaders keep proposing new epochs".to_owned(),
        0 => "no fair step is enabled".to_owned(),
        1 => format!("step {last} repeats forever"),
        steps => format!("steps {} to {last} repeat forever", last + 1 - steps),
    };
    let lagging = worlds
        .iter()
        .rev()
        .find_map(|world| property.lagging(world));
    let explanation = match lagging {
        Some(id) => format!("{ending}, and server {id} does not {}", property.goal),
        None => ending,
    };

    let (id, explanation) = match suffix.panic_in(world) {
        Some(panic) => (NO_PANIC, format!("in the next step, {panic}")),
        None => (property.id, explanation),
    };

    actions.push(None);
    let run: Vec<_> = worlds.into_iter().zip(actions).collect();
    let mut diagram = suffix.model.diagram(&run);
    for (row, step) in diagram.rows[1..].iter_mut().zip(&trace.steps) {
        row.text.clone_from(&step.description);
    }
    diagram.violation = Some(format!("{id}: {explanation}"));
    trace.invariant = Some(id.to_owned());
    trace.explanation = Some(explanation);
    (trace, diagram.draw())
}
