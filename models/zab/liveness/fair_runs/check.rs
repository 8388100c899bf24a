//! Searches the liveness graph for a fair run that violates one of the two properties.

use super::graph::{Event, Live, LiveState, Nodes, Stage, Target, Transition};
use crate::bounded::explain;
use crate::bounded::state::World;
use crate::liveness::outcome::{Outcome, Runs};
use crate::liveness::scheduler::{is_established, serves_with};
use crate::unbounded::Unbounded;
use crate::unbounded::action::is_between_epochs;
use explore::checked::Checked;
use explore::display::style::Palette;
use explore::display::table::grouped;
use explore::run;
use explore::trace::{self, Trace};
use search::engine::{self, End, Expand, Limits, Path, Progress};
use search::fair::{self, Branching, Explored, Lasso, LivenessGoal, Step};
use stateright::Model;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use types::quorum::ServerSet;
use zab::State;

/// The ids of the properties that every fair run must satisfy.
pub const SERVES: &str = "eventually_serves";
const DELIVERS: &str = "eventually_delivers";

/// The lowest effective limits on states in the graph, with the oracle and with the real election.
/// The search finds a cycle only if it has explored all of its steps, so a smaller limit is raised.
const MIN_STATES_WITH_ORACLE: usize = 500_000;
const MIN_STATES_WITH_ELECTION: usize = 50_000;

/// A mutant can have infinitely many states, so its search restarts with these growing limits.
const MUTANT_STATE_LIMITS: [usize; 4] = [300, 3_000, 30_000, 300_000];

/// Like [`check`], but first searches for a counterexample within small limits on states.
pub fn check_mutant(model: &Unbounded, limits: Limits) -> Outcome {
    let is_lower = |states: &usize| limits.max_states.is_none_or(|most| *states < most);
    let mut lower = limits;
    for states in MUTANT_STATE_LIMITS.into_iter().filter(is_lower) {
        lower.max_states = Some(states);
        let outcome = check(model, lower);
        if outcome.failure.is_some() || outcome.is_complete || run::interrupted() {
            return outcome;
        }
    }
    check(model, limits)
}

/// Checks both liveness properties from every state of the model, within `limits`.
pub fn check(model: &Unbounded, mut limits: Limits) -> Outcome {
    let started = Instant::now();
    // With the real election, the faults are transitions of the liveness graph itself.
    let (worlds, faults, min_states) = if model.bounds.election {
        let first = model.environment.init_states().remove(0);
        (vec![first], None, MIN_STATES_WITH_ELECTION)
    } else {
        let (worlds, faults) = all_states(model, limits);
        (worlds, Some(faults), MIN_STATES_WITH_ORACLE)
    };
    limits.max_states = limits.max_states.map(|most| most.max(min_states));
    let mut live = Live::new(model, true);
    let explored = live.explore(&worlds, limits);
    let violation = violations(&explored).next();
    let counterexample = violation.map(|(property, lasso)| {
        let Some(faults) = &faults else {
            let path = Path {
                init_index: 0,
                init: worlds[0].clone(),
                steps: Vec::new(),
            };
            return live.counterexample(&path, &explored, property, &lasso);
        };
        let first = &explored.states[lasso.first as usize];
        let world = worlds.iter().find(|world| world.nodes == first.nodes);
        let world = world.expect("a lasso starts in a state of the model");
        let path = faults.path_to(model, engine::fingerprint(world));
        without_renaming(model, &path, limits)
    });
    let is_start =
        |state: &&LiveState| matches!(state.stage, Stage::Faults | Stage::Held { faults: true });
    let start_states = explored.states.iter().filter(is_start).count();
    let (trace, diagram) = counterexample.unzip();
    let property = trace.as_ref().and_then(|trace| trace.invariant.as_ref());
    Outcome {
        model: model.info(),
        runs: Runs::AllFair {
            // States of the model that differ only in their record share one state of the graph.
            start_states: start_states.max(worlds.len()),
            suffix_states: explored.states.len() - start_states,
            steps: explored.graph.steps(),
            claim: claim(model),
        },
        is_complete: explored.is_complete()
            && faults.is_none_or(|faults| faults.end == End::Complete),
        elapsed: started.elapsed(),
        failure: property.map(|property| format!("{property} is violated")),
        trace: trace.map_or_else(String::new, |trace| {
            trace.text(&trace.title(), Palette::of_stdout())
        }),
        diagram,
    }
}

/// Searches the model. Returns the states in which the faults can end, by increasing depth.
fn all_states(model: &Unbounded, limits: Limits) -> (Vec<World>, engine::Outcome) {
    let found = Mutex::new(Vec::new());
    let note = |world: &World, depth: usize| {
        let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
        found.extend((!is_between_epochs(world)).then(|| (depth, world.clone())));
    };
    let outcome = run::explore(&model.info().heading(), model, limits, &note);
    let mut found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    found.sort_unstable_by_key(|(depth, world)| (*depth, world.fingerprint));
    (found.into_iter().map(|(_, world)| world).collect(), outcome)
}

/// Repeats the search from the end of `path` without renaming, so that each server has the same id
/// throughout the counterexample.
fn without_renaming(model: &Unbounded, path: &Path<Unbounded>, limits: Limits) -> (Trace, String) {
    let mut live = Live::new(model, false);
    let explored = live.explore(std::slice::from_ref(path.last()), limits);
    let violation = violations(&explored).next();
    let (property, lasso) = violation.expect("renaming servers changes no verdict");
    live.counterexample(path, &explored, property, &lasso)
}

fn claim(model: &Unbounded) -> String {
    // Without writes, the claim about delivery would be vacuous.
    let delivers = match model.bounds.max_in_flight {
        0 => "",
        _ => " and delivers its writes",
    };
    let election = if model.bounds.election {
        "the real election"
    } else {
        "an election oracle"
    };
    format!(
        "on every fair run, the ensemble serves clients{delivers} after the faults end, with \
         {election} and the assumptions in spec/verification/liveness.md"
    )
}

impl Branching for Live<'_> {
    type State = LiveState;

    fn grow_caches(&mut self) {
        Unbounded::grow_caches(&mut self.cache);
        self.changed_nodes.grow();
        self.contacts.grow();
    }

    fn steps(&self, state: &LiveState) -> Vec<Step<LiveState>> {
        let transitions = self.transitions(state).into_iter();
        transitions.map(|(_, step)| step).collect()
    }
}

impl Live<'_> {
    /// Returns all transitions from a state, in a deterministic order.
    fn transitions(&self, LiveState { stage, nodes }: &LiveState) -> Vec<Transition> {
        match *stage {
            Stage::Faults => self.last_faults(nodes),
            Stage::Elected(leader) => self.promises(leader, nodes),
            Stage::Suffix(target) => self.suffix(target, nodes),
            Stage::Held { faults } => self.with_elections(faults, nodes),
        }
    }

    /// Builds the graph of all continuations from the given states.
    pub fn explore(&mut self, worlds: &[World], limits: Limits) -> Explored<LiveState> {
        let first = |world: &World| {
            let (stage, nodes) = if self.model.bounds.election {
                let nodes = world.ids().map(|id| self.node(id, world.server(id)));
                (Stage::Held { faults: true }, nodes.collect())
            } else {
                (Stage::Faults, world.nodes.clone())
            };
            LiveState { stage, nodes }
        };
        let first: Vec<_> = worlds.iter().map(first).collect();
        let progress = Progress::default();
        let progress_line = || {
            progress.stop.fetch_or(run::interrupted(), Relaxed);
            let states = grouped(progress.distinct.load(Relaxed));
            let queue = grouped(progress.queue.load(Relaxed));
            format!("fault-free suffix: {states} states, {queue} queued")
        };
        run::with_progress_line(
            || fair::explore(self, first, limits, &progress),
            progress_line,
        )
    }

    /// Returns the trace and the SVG diagram of a path of the unbounded model followed by a lasso.
    fn counterexample(
        &self,
        path: &Path<Unbounded>,
        explored: &Explored<LiveState>,
        property: &str,
        lasso: &Lasso,
    ) -> (Trace, String) {
        let mut trace = Trace::of(self.model, path, None);
        let mut worlds = vec![path.init.clone()];
        let mut actions = Vec::new();
        for step in &path.steps {
            worlds.push(step.state.clone());
            actions.push(Some(step.action.step()));
        }
        let mut state = &explored.states[lasso.first as usize];
        let mut prefix = String::new();
        for (index, taken) in lasso.stem.iter().chain(&lasso.cycle).enumerate() {
            let (event, _) = self.transitions(state).swap_remove(taken.number);
            state = &explored.states[taken.to as usize];
            if index >= lasso.stem.len() {
                prefix = "forever: ".to_owned();
            }
            match event {
                // This event is printed on the same line as the promises that follow it.
                Event::Last { .. } => {
                    prefix = event.to_string();
                    continue;
                }
                Event::Promised { .. } | Event::End { .. } => actions.push(None),
                Event::Step(action) => actions.push(Some(action)),
            }
            let before = &worlds[worlds.len() - 1];
            let after = self.world(&state.nodes);
            trace.steps.push(trace::Step {
                action: serde_json::Value::Null,
                description: format!("{}{event}", std::mem::take(&mut prefix)),
                sent: explain::sent(before, &after),
                lines: explain::lines(Some(before), &after),
            });
            worlds.push(after);
        }
        let last = trace.steps.len();
        let lagging = describe_lagging(state);
        let explanation = match lasso.cycle.len() {
            0 => format!("no fair step is enabled, and {lagging}"),
            1 => format!("step {last} repeats forever; before it, {lagging}"),
            steps => format!(
                "steps {} to {last} repeat forever; before them, {lagging}",
                last + 1 - steps
            ),
        };
        actions.push(None);
        let run: Vec<_> = worlds.into_iter().zip(actions).collect();
        let mut diagram = self.model.environment.diagram(&run);
        assert_eq!(diagram.rows.len(), last + 1, "each state has a row");
        for (row, step) in diagram.rows[1..].iter_mut().zip(&trace.steps) {
            row.text.clone_from(&step.description);
        }
        diagram.violation = Some(format!("{property}: {explanation}"));
        trace.invariant = Some(property.to_owned());
        trace.explanation = Some(explanation);
        (trace, diagram.draw())
    }
}

/// Returns each violated property with a lasso that violates it.
pub fn violations(explored: &Explored<LiveState>) -> impl Iterator<Item = (&'static str, Lasso)> {
    let mut serves = Vec::new();
    let mut is_caught_up = Vec::new();
    for state in &explored.states {
        let (not_serving, late) = lagging(state).unwrap_or_default();
        serves.push(not_serving.is_empty());
        is_caught_up.push(not_serving.is_empty() && late.is_empty());
    }
    let violation =
        |property, goal| Some((property, explored.graph.violation(&explored.first, goal)?));
    let never_serves = violation(SERVES, LivenessGoal::EventuallyAlways(&serves));
    let never_delivers = violation(DELIVERS, LivenessGoal::InfinitelyOften(&is_caught_up));
    never_serves.into_iter().chain(never_delivers)
}

/// Returns the healthy servers that do not serve in the epoch of the expected leader, and those
/// that have not saved and delivered its whole history. Returns `None` until the faults end.
fn lagging(LiveState { stage, nodes }: &LiveState) -> Option<(ServerSet, ServerSet)> {
    let Target { leader, faulty } = match *stage {
        Stage::Suffix(target) => target,
        Stage::Held { faults: false } => elected(nodes),
        Stage::Faults | Stage::Elected(_) | Stage::Held { faults: true } => return None,
    };
    let leads = nodes[leader.0 as usize - 1].process.state.as_ref();
    let mut not_serving = ServerSet::EMPTY;
    let mut late = ServerSet::EMPTY;
    for node in nodes.iter().filter(|node| Some(node.id) != faulty) {
        let Some((state, leads)) = node.process.state.as_ref().zip(leads) else {
            not_serving.insert(node.id);
            continue;
        };
        let serves = if node.id == leader {
            is_established(state)
        } else {
            serves_with(state, node.id, leader, leads)
        };
        if !serves {
            not_serving.insert(node.id);
        }
        if state.committed() != leads.storage().history.last_zxid() || state.pending_saves() > 0 {
            late.insert(node.id);
        }
    }
    Some((not_serving, late))
}

/// Returns the target with the real election: the current leader (server 1 if no server leads), and
/// the server that is down.
fn elected(nodes: &Nodes) -> Target {
    let down = nodes.iter().find(|node| node.process.state.is_none());
    let leader = nodes
        .iter()
        .find(|node| node.process.state.as_ref().is_some_and(State::is_leading));
    Target {
        leader: leader.unwrap_or(&nodes[0]).id,
        faulty: down.map(|node| node.id),
    }
}

fn describe_lagging(state: &LiveState) -> String {
    let (servers, problem) = match lagging(state).unwrap_or_default() {
        (not_serving, late) if not_serving.is_empty() => (late, "deliver all writes"),
        (not_serving, _) => (not_serving, "serve under one established leader"),
    };
    let names: Vec<_> = servers.iter().map(|id| format!("server {id}")).collect();
    match names.as_slice() {
        [] => "the ensemble has converged, but that does not last".to_owned(),
        [name] => format!("{name} does not {problem}"),
        _ => format!("{} do not {problem}", names.join(" and ")),
    }
}
