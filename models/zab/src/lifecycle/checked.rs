//! The stateright model of a life, and its traces.
//!
//! The search stores only the states at the start of a stage and after a deviation, but it evaluates
//! the invariants after every step. A trace summarizes the steps that are far from both.

use super::bounds::NAME;
use super::deviation::{Deviation, is_minor};
use super::draw::Dice;
use super::life::servers;
use super::model::{Lifecycle, RECOVERS, STABLE};
use super::schedule::Next;
use super::server::Input;
use super::world::{Event, Failure, World};
use crate::bounded::diagram::{lane, role_label};
use crate::bounded::explain::{describe_sent, server_line};
use keepright_engine::explore::checked::{Checked, ModelInfo, StateLine};
use keepright_engine::explore::differences::Differences;
use keepright_engine::explore::display::messages::Messages;
use keepright_engine::explore::display::svg::{Diagram, Mark};
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::explore::trace;
use keepright_engine::search::engine::{Expand, Successor, fingerprint};
use keepright_engine::search::panics::NO_PANIC;
use keepright_properties::invariants::LastStep;
use keepright_zab::Config;
use serde_json::{Value, json};
use stateright::{Model, Property};
use std::fmt;

/// The number of steps before a violation that a trace shows one by one.
const SHOWN_BEFORE_VIOLATION: usize = 10;

/// The same before a deviation.
const SHOWN_BEFORE_DEVIATION: usize = 2;

/// The numbers of steps that one action can summarize.
const STRIDES: [usize; 6] = [200, 50, 20, 10, 5, 2];

/// An action with its description, which depends on the state.
#[derive(Clone, PartialEq)]
pub struct Action {
    kind: Kind,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// The schedule takes this number of steps, or fewer if the stage ends.
    Follow(usize),
    Deviate(Deviation),
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for id in self.ids() {
            writeln!(f, "{}", server_line(id, self.process(id)))?;
        }
        let stage = self.stage + 1;
        write!(
            f,
            "stage {stage}, {} ms; left: {} deviations",
            self.now, self.deviations
        )
    }
}

impl Lifecycle {
    /// Returns the next step, unless the run has ended.
    fn next_visible(&self, world: &World) -> Option<Next> {
        self.next(world).filter(|_| !self.has_ended(world))
    }

    /// Follows the schedule from `start` to the end of its stage. Calls `visit` with the state
    /// before each step, and with the states after the deviations there. Returns the last state,
    /// unless a drawn run has left the schedule.
    fn branch(&self, start: &World, mut visit: impl FnMut(&World, Vec<World>)) -> Option<World> {
        let mut dice = Dice::of(start);
        let is_drawn = self.bounds.samples > 0 && start.deviations < self.bounds.deviations;
        let mut distance = dice.distance();
        // If the stage fails without a further deviation, that is the best counterexample.
        let fails = !is_drawn && {
            let mut end = start.clone();
            self.follow(&mut end, usize::MAX);
            self.is_reported(&end)
        };
        let mut world = start.clone();
        while world.stage == start.stage
            && let Some(next) = self.next_visible(&world)
        {
            let mut draw = |count| {
                let all = self.deviations(&world, &next);
                Vec::from_iter((0..count).filter_map(|_| dice.choose(&all)))
            };
            let deviations = match self.bounds.samples {
                _ if fails => Vec::new(),
                0 => self.deviations(&world, &next),
                _ if is_minor(&world, &next) => Vec::new(),
                samples if !is_drawn => draw(samples),
                _ if distance == 0 => draw(1),
                _ => {
                    distance -= 1;
                    Vec::new()
                }
            };
            let has_left = is_drawn && !deviations.is_empty();
            let deviate = |deviation| {
                let mut world = world.clone();
                self.deviate(&mut world, &next, deviation);
                world
            };
            visit(&world, deviations.into_iter().map(deviate).collect());
            if has_left {
                return None;
            }
            self.step(&mut world);
        }
        Some(world)
    }

    /// Returns whether `world` violates a property that the search checks.
    fn is_reported(&self, world: &World) -> bool {
        (0..=self.checked.len()).any(|index| !self.holds(index, world))
    }

    /// Returns the step of a server that `action` consists of, if it is a single one.
    fn single_step(&self, before: &World, action: &Action) -> Option<Next> {
        let next = self.next_visible(before)?;
        match action.kind {
            Kind::Follow(1) => Some(next),
            Kind::Follow(_) => None,
            Kind::Deviate(deviation) => {
                let input = deviation.input(before, next.server)?;
                Some(Next {
                    transition: self.transition(before, next.server, &input),
                    input,
                    ..next
                })
            }
        }
    }
}

/// Returns the states of a trace from the first of `states` to the last one, without the first. The
/// last `shown` steps are single ones.
fn summarize(states: &[World], shown: usize) -> Vec<World> {
    let last = states.len() - 1;
    let mut trace = Vec::new();
    let mut index = 0;
    while index < last {
        let mut strides = STRIDES.into_iter();
        index += strides.find(|it| index + it + shown <= last).unwrap_or(1);
        trace.push(states[index].clone());
    }
    trace
}

/// Returns whether a trace shows a different line for any server in the two states.
fn looks_changed(before: &World, after: &World) -> bool {
    let line = |world: &World, id| server_line(id, world.process(id));
    let mut ids = before.ids();
    ids.any(|id| {
        before.member(id).host != after.member(id).host && line(before, id) != line(after, id)
    })
}

impl Model for Lifecycle {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.start()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let Some(next) = self.next_visible(world) else {
            return;
        };
        let mut add = |kind, text| actions.push(Action { kind, text });
        add(Kind::Follow(1), next.input.describe(next.server));
        let stage = self.bounds.life.stages[world.stage].text;
        let text = format!("the schedule continues to the end of the stage in which {stage}");
        add(Kind::Follow(usize::MAX), text);
        for steps in STRIDES.into_iter().rev() {
            add(
                Kind::Follow(steps),
                format!("the schedule takes {steps} steps"),
            );
        }
        for deviation in self.deviations(world, &next) {
            let text = format!("DEVIATION: {}", deviation.describe(world, &next));
            add(Kind::Deviate(deviation), text);
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let next = self.next_visible(world)?;
        let mut world = world.clone();
        match action.kind {
            Kind::Follow(steps) => self.follow(&mut world, steps),
            Kind::Deviate(deviation) => self.deviate(&mut world, &next, deviation),
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let all = self.checked.iter().enumerate();
        let mut list = Vec::from_iter(all.clone().map(|(i, it)| properties::invariant(it.id, i)));
        list.push(properties::invariant(NO_PANIC, self.checked.len()));
        for (index, it) in all.filter(|_| self.mutant.is_none()) {
            if list.iter().all(|known| known.name != it.witness_id) {
                list.push(properties::witness(it.witness_id, index));
            }
        }
        list
    }

    fn format_action(&self, action: &Action) -> String {
        action.text.clone()
    }
}

impl IndexedProperties for Lifecycle {
    fn holds(&self, index: usize, world: &World) -> bool {
        match (self.checked.get(index).copied(), &world.failure) {
            (None, failure) => !matches!(failure, Some(Failure::Panic(_))),
            (Some(RECOVERS), failure) => *failure != Some(Failure::Stall),
            (Some(STABLE), failure) => !matches!(failure, Some(Failure::Disturbance(_))),
            (Some(_), _) => world.violated >> index & 1 == 0,
        }
    }

    fn is_witness(&self, index: usize, world: &World) -> bool {
        let has_own = self.checked[index].witness_id != RECOVERS.witness_id;
        match self.safety.get(index).filter(|_| has_own) {
            Some(it) => self.observe(world, &|id| world.state(id), it.witness),
            None => world.stage == self.bounds.life.stages.len(),
        }
    }
}

impl Expand for Lifecycle {
    type Memory = ();

    /// Each state stands for a whole stage, and can have hundreds of successors.
    const MAX_BATCH_SIZE: usize = 128;

    fn successors(&self, (): &(), worlds: &[World], found: &mut Vec<Successor<World>>) {
        for (parent, world) in worlds.iter().enumerate() {
            if self.has_ended(world) {
                continue;
            }
            let mut add = |state| {
                found.push(Successor {
                    hash: fingerprint(&state),
                    parent,
                    state,
                });
            };
            let end = if world.deviations > 0 {
                self.branch(world, |_, branches| branches.into_iter().for_each(&mut add))
            } else {
                let mut end = world.clone();
                self.follow(&mut end, usize::MAX);
                Some(end)
            };
            end.into_iter().for_each(add);
        }
    }

    fn step_sequences(&self, world: &World) -> Option<Vec<Vec<World>>> {
        let mut states = Vec::new();
        let mut all = Vec::new();
        let end = self.branch(world, |state, branches| {
            states.push(state.clone());
            let prefix = summarize(&states, SHOWN_BEFORE_DEVIATION);
            all.extend(branches.into_iter().map(|it| [&prefix[..], &[it]].concat()));
        });
        let Some(end) = end.filter(|_| !states.is_empty()) else {
            return Some(all);
        };
        let steps = match end.failure {
            // The cause of a stall is near the last progress of a server. The later steps repeat.
            Some(Failure::Stall) if states.len() > 4 * SHOWN_BEFORE_VIOLATION => {
                let progress = states
                    .windows(2)
                    .rposition(|it| looks_changed(&it[0], &it[1]));
                let shown = progress.unwrap_or(0) + SHOWN_BEFORE_VIOLATION / 2;
                states.truncate(shown.max(SHOWN_BEFORE_VIOLATION) + 1);
                [summarize(&states, SHOWN_BEFORE_VIOLATION), vec![end]].concat()
            }
            _ if end.is_violated() => {
                states.push(end);
                summarize(&states, SHOWN_BEFORE_VIOLATION)
            }
            _ => vec![end],
        };
        all.push(steps);
        Some(all)
    }
}

impl Checked for Lifecycle {
    fn info(&self) -> ModelInfo {
        let config = &self.first.config;
        let notes = vec![
            "A transaction has one byte.",
            "Congestion is reported only for a slow snapshot.",
        ];
        let server = Config::new(config.membership.clone());
        ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants(self.checked.iter().copied())
            .with_differences(Some(Differences::between(config, &server, notes)))
            .with_optional_mutant(self.mutant)
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<StateLine> {
        let stages = self.bounds.life.stages;
        let clock = match stages.get(world.stage) {
            Some(stage) => format!(
                "stage {}, {} ms: {}",
                world.stage + 1,
                world.now,
                stage.text
            ),
            None => format!("all {} stages have ended", stages.len()),
        };
        let servers = world.ids().map(|id| StateLine {
            text: server_line(id, world.process(id)),
            changed: before.is_some_and(|it| it.member(id).host != world.member(id).host),
        });
        let clock = StateLine {
            text: clock,
            changed: before.is_some_and(|it| it.stage != world.stage),
        };
        servers.chain([clock]).collect()
    }

    fn reason(&self, before: &World, action: &Action) -> Option<String> {
        let Next { server, input, .. } = self.single_step(before, action)?;
        input.reason(self.actor(before, server), server, before.process(server))
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        let mut actions = Vec::new();
        self.actions(before, &mut actions);
        let mut steps = actions.into_iter().filter_map(|action| {
            let step = self.single_step(before, &action)?;
            (self.next_state(before, action)? == *after).then_some(step)
        });
        let sent = steps.next().map(|step| step.transition.sent.clone());
        describe_sent(sent.iter().flatten().map(|it| &**it))
    }

    fn action_to_json(&self, action: &Action) -> Value {
        match action.kind {
            Kind::Follow(usize::MAX) => json!({ "follow": "stage" }),
            Kind::Follow(steps) => json!({ "follow": steps }),
            Kind::Deviate(deviation) => json!({ "deviate": format!("{deviation:?}") }),
        }
    }

    fn explain(&self, id: &str, step: Option<(&World, &Action)>, world: &World) -> Option<String> {
        match &world.failure {
            Some(Failure::Stall) if id == RECOVERS.id => return Some(self.explain_stall(world)),
            Some(Failure::Disturbance(server)) if id == STABLE.id => {
                let settled = world.settled.as_ref()?;
                return Some(format!(
                    "server {server} has stopped serving under leader {}, although no fault has \
                     occurred and no client has written for {} ms",
                    settled.leader,
                    world.now - settled.since
                ));
            }
            Some(Failure::Panic(panic)) if id == NO_PANIC => return Some(panic.clone()),
            _ => {}
        }
        let invariant = self.safety.iter().find(|it| it.id == id)?;
        let step =
            step.and_then(|(before, action)| Some((before, self.single_step(before, action)?)));
        let sent = step.iter().flat_map(|(_, next)| &next.transition.sent);
        let sent = Vec::from_iter(sent.map(|it| (it.dst, &it.message)));
        let step = step.as_ref().map(|(before, next)| LastStep {
            server: next.server,
            before: before.state(next.server),
            disk: &before.process(next.server).disk,
            sent: &sent,
        });
        self.observe(world, &|id| world.state(id), |it| {
            invariant.explain(it, step.as_ref())
        })
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        let lanes = servers(self.size()).iter().map(|id| format!("server {id}"));
        let mut messages = Messages::default();
        trace::diagram(self, path, lanes.collect(), |row, world, taken| {
            row.states = world
                .ids()
                .map(|id| role_label(world.process(id).role()))
                .collect();
            row.clock = Some(format!("{} ms", world.now));
            if let Some(next) = taken.and_then(|(before, action)| self.single_step(before, action))
            {
                let mark = match &next.input {
                    Input::Crash(_)
                    | Input::Wipe
                    | Input::Corrupt(_)
                    | Input::Copy(..)
                    | Input::Foreign(_) => Mark::Fault,
                    Input::Timeout(_) => Mark::Timeout,
                    _ => Mark::Step,
                };
                row.marks.push((lane(next.server), mark));
                if let Input::Deliver(envelope) = &next.input {
                    row.arrow = messages.arrive(&envelope.fingerprint());
                }
            }
            for event in &world.ready {
                if let Event::Input(to, Input::Deliver(envelope)) = event {
                    let [from, to] = [envelope.src, *to].map(lane);
                    let text = || envelope.message.to_string();
                    messages.record_in_flight(
                        envelope.fingerprint(),
                        row.number as usize,
                        from,
                        to,
                        text,
                    );
                }
            }
        })
    }

    /// Also disables the jumps of the clock over repeated heartbeats.
    fn disable_caches(&mut self) {
        self.transitions.is_disabled = true;
        self.records.is_disabled = true;
        self.evaluations.is_disabled = true;
    }
}
