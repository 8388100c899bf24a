//! Searches for a shortest path from the end of a run to a violation.
//!
//! This is the breadth-first search of `check`, with the smallest bounds that reproduce the
//! scenario's bug.

use super::error::Error;
use super::run::Run;
use super::step::{self, Step};
use crate::bounded::bounds::Bounds;
use crate::bounded::model::Environment;
use crate::bounded::state::{Budget, World};
use keepright_engine::search::engine::{self, End, Limits, Progress};
use serde_json::{Value, json};

/// The number of states after which a search stops. It keeps the wait short.
const MAX_STATES: usize = 400_000;

/// Searches from the end of `run`, until it reaches [`MAX_STATES`] or `progress` stops it.
///
/// The result contains the path to a violation if there is one, the number of distinct states, the
/// number of levels including that of the first state, and whether the search was complete.
pub fn find(run: &mut Run, progress: &Progress) -> Result<Value, Error> {
    let model = continuation(run);
    let limits = Limits {
        max_states: Some(MAX_STATES),
        ..Limits::none(1)
    };
    let outcome = engine::search(&model, limits, progress);
    let first = run.frames.len();
    let discovery = outcome.discoveries.first();
    if let Some(discovery) = discovery {
        // The model has no disconnected links, so the path first restores all of them.
        for (one, other) in run.last().disconnected.clone() {
            run.push(Step::Reconnect(one, other))?;
        }
        let path = outcome.path(&model, discovery).steps;
        run.append_actions(path.into_iter().map(|step| step.action))?;
    }
    Ok(json!({
        "steps": discovery.map(|_| step::write(&run.steps(first))),
        "states": outcome.distinct,
        "depth": outcome.depth,
        "complete": outcome.end == End::Complete,
    }))
}

/// Returns the scenario's model, with the last state of a run as its initial state.
fn continuation(run: &Run) -> Environment {
    let world = &run.last().world;
    // Writes are numbered by the budget that has been used, so the numbering must continue.
    let written = run.model.bounds.writes - world.budget.writes;
    let smallest_bounds = run.scenario.bounds;
    let mut environment = run.scenario.with_bounds(Bounds {
        writes: written + smallest_bounds.writes,
        ..smallest_bounds
    });
    let nodes = world.ids().map(|id| {
        let node = world.node(id).get();
        let process = environment.intern_process(node.process.get().process.clone());
        let packets = node.inbox.iter().map(|packet| packet.get().clone());
        let mut inbox = environment.intern_envelopes(packets.collect());
        inbox.sort_by_key(|packet| packet.order());
        environment.intern_node(id, process, inbox)
    });
    let mut start = World {
        nodes: nodes.collect(),
        record: environment.intern_record(world.record.get().clone()),
        budget: Budget::of(&smallest_bounds),
        fingerprint: 0,
    };
    start.seal();
    environment.start = Some(start);
    environment
}
