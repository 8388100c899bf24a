//! Runs the fair-cycle search for both liveness properties and collects the results.

use super::trace::Run;
use super::{Live, LiveState, Nodes, Target};
use crate::unbounded::Unbounded;
use crate::unbounded::action::is_between_epochs;
use crate::zab::state::World;
use display::table::grouped;
use explore::checked::Checked;
use explore::run;
use search::engine::{self, End, Limits, Outcome, Path, Progress};
use search::fair::{self, Explored, LivenessGoal};
use stateright::Model;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The ids of the properties that every fair run must satisfy.
pub const SERVES: &str = "eventually_serves";
pub const DELIVERS: &str = "eventually_delivers";

/// The lowest effective limit on states in the suffix. The search finds a cycle only if it has
/// explored all of its steps, so a smaller limit is raised to this value.
const MIN_SUFFIX_STATES: usize = 500_000;

/// The result of a liveness check.
pub struct Report {
    /// The number of states in which the faults can end.
    pub faults: usize,
    /// The number of states in the fault-free suffix.
    pub states: usize,
    /// The number of transitions in the graph.
    pub steps: usize,
    /// The number of strongly connected components examined for both properties.
    pub components: usize,
    /// Whether the search explored every state.
    pub is_complete: bool,
    pub elapsed: Duration,
    /// The violated property and a counterexample, if one was found.
    pub violation: Option<(&'static str, Run)>,
}

/// Checks both liveness properties from every state of the model, within `limits`.
pub fn check(model: &Unbounded, limits: Limits) -> Report {
    if model.bounds.election {
        return with_elections(model, limits);
    }
    let started = Instant::now();
    let found = Mutex::new(Vec::new());
    let note = |world: &World, depth: usize| {
        let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
        found.extend((!is_between_epochs(world)).then(|| (depth, world.clone())));
    };
    let about = model.info();
    let title = format!("{} {}", about.name, about.bounds);
    let outcome = run::explore(&title, model, limits, &note);
    let mut worlds = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    worlds.sort_unstable_by_key(|(depth, world)| (*depth, world.fingerprint));
    let limits = Limits {
        max_states: limits.max_states.map(|most| most.max(MIN_SUFFIX_STATES)),
        ..limits
    };
    let live = Live::new(model, true);
    let first = worlds.iter().map(|(_, world)| world);
    let explored = live.explore(first, limits);
    let mut report = Report {
        faults: worlds.len(),
        states: explored.states.len() - explored.first.len(),
        steps: explored.graph.steps(),
        components: 0,
        is_complete: outcome.end == End::Complete && explored.is_complete(),
        elapsed: Duration::ZERO,
        violation: None,
    };
    if let Some((property, number)) = live.first_violation(&explored, &mut report.components) {
        let nodes = explored.states[number as usize].nodes();
        let world = worlds.iter().map(|(_, world)| world);
        let world = world.clone().find(|world| world.nodes == *nodes);
        let world = world.expect("a lasso starts in a state of the model");
        report.violation = build_trace(model, &outcome, world, limits)
            .or_else(|| unreachable!("{property} is violated only when servers are renamed"));
    }
    report.elapsed = started.elapsed();
    report
}

/// Checks both properties with the real election. The faults are transitions of the same graph.
fn with_elections(model: &Unbounded, limits: Limits) -> Report {
    let started = Instant::now();
    let path = Path {
        init_index: 0,
        init: model.environment.init_states().remove(0),
        steps: Vec::new(),
    };
    let limits = Limits {
        max_states: limits
            .max_states
            .map(|most| most.max(MIN_SUFFIX_STATES / 10)),
        ..limits
    };
    let live = Live::new(model, false);
    let explored = live.explore([&path.init].into_iter(), limits);
    let faults = explored
        .states
        .iter()
        .filter(|live_state| live.target(live_state).is_none());
    let faults = faults.count();
    let results = live.find_violations(&explored);
    let violation = results.iter().find_map(|(property, lasso, _)| {
        Some((
            *property,
            live.build_trace(&path, &explored, lasso.as_ref()?, property),
        ))
    });
    Report {
        faults,
        states: explored.states.len() - faults,
        steps: explored.graph.steps(),
        components: results.iter().map(|(.., count)| count).sum(),
        is_complete: explored.is_complete(),
        elapsed: started.elapsed(),
        violation,
    }
}

/// Repeats the search from one state without renaming, so that each server has the same id
/// throughout the counterexample.
fn build_trace(
    model: &Unbounded,
    outcome: &Outcome,
    world: &World,
    limits: Limits,
) -> Option<(&'static str, Run)> {
    let path = outcome.path_to(model, engine::fingerprint(world));
    let last = path.steps.last().map_or(&path.init, |step| &step.state);
    let live = Live::new(model, false);
    let explored = live.explore([last].into_iter(), limits);
    let (property, lasso, _) = live
        .find_violations(&explored)
        .into_iter()
        .find(|(_, lasso, _)| lasso.is_some())?;
    let run = live.build_trace(&path, &explored, &lasso?, property);
    Some((property, run))
}

impl Live<'_> {
    /// Builds the graph of all continuations from the given states.
    pub fn explore<'w>(
        &self,
        worlds: impl Iterator<Item = &'w World>,
        limits: Limits,
    ) -> Explored<LiveState> {
        let progress = Progress::default();
        let first = worlds.map(|world| self.first(world));
        run::with_progress_line(
            || fair::explore(self, first, limits, &progress),
            || {
                if run::interrupted() {
                    progress.stop.store(true, Relaxed);
                }
                let states = grouped(progress.distinct.load(Relaxed));
                let queue = grouped(progress.queue.load(Relaxed));
                format!("fault-free suffix: {states} states, {queue} queued")
            },
        )
    }

    /// Returns, for each property, its id, a violating lasso if one exists, and the number of
    /// components examined.
    pub fn find_violations(
        &self,
        explored: &Explored<LiveState>,
    ) -> [(&'static str, Option<fair::Lasso>, usize); 2] {
        let holds = |ask: &dyn Fn(Target, &Nodes) -> bool| -> Vec<bool> {
            let states = explored.states.iter();
            let asked = states.map(|live_state| {
                let order = self.target(live_state);
                order.is_none_or(|order| ask(order, live_state.nodes()))
            });
            asked.collect()
        };
        let serves = holds(&|order, nodes| self.is_converged(order, nodes));
        let done = holds(&|order, nodes| self.is_caught_up(order, nodes));
        let ask = |wish| explored.graph.against(&explored.first, wish);
        let (lagging, components) = ask(LivenessGoal::EventuallyAlways(&serves));
        let (late, others) = ask(LivenessGoal::InfinitelyOften(&done));
        [(SERVES, lagging, components), (DELIVERS, late, others)]
    }

    /// Returns the first violated property and the number of the state in which its lasso starts.
    fn first_violation(
        &self,
        explored: &Explored<LiveState>,
        components: &mut usize,
    ) -> Option<(&'static str, u32)> {
        for (property, lasso, count) in self.find_violations(explored) {
            *components += count;
            if let Some(lasso) = lasso {
                return Some((property, lasso.first));
            }
        }
        None
    }
}
