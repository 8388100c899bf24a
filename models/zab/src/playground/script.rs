//! Plays the commands of a lesson on the actors, and checks its claims.
//!
//! A script describes messages and states instead of numbering them, so it stays valid when the
//! protocol sends other messages in between.
//!
//! | Command | Effect |
//! | --- | --- |
//! | `start`, `crash`, `timeout`, `finalize`, `write`, `forward`, `snapshot` | Each listed server takes that step. |
//! | `links` | Reports the true links to each running server. |
//! | `deliver PATTERN` | Delivers matching messages until none is in flight. There must be at least one. |
//! | `lose PATTERN` | Loses the matching messages in flight. There must be at least one. |
//! | `until CLAIM` | Continues without faults until the claim holds. |
//! | `settle` | Continues without faults until the ensemble is idle. |
//!
//! A *pattern* matches the start of a text, and `*` in it stands for any characters. A *claim* is a
//! pattern that matches one of the [`facts`] of a state, or `not` and a pattern that matches none.

use super::error::Error;
use super::fault_free;
use super::lesson::Lesson;
use super::run::{Delivery, Packet, Run};
use super::scenario::Scenario;
use super::step::Step;
use crate::bounded::state::Envelope;
use keepright_engine::explore::checked::Checked as _;

/// Starts a run of `scenario`. The run of a lesson starts in the state after its setup.
pub fn start(scenario: &'static Scenario) -> Result<Run, Error> {
    let mut run = Run::of(scenario);
    for command in scenario.lesson.iter().flat_map(|lesson| &lesson.setup) {
        execute(&mut run, command)?;
    }
    run.frames.drain(..run.frames.len() - 1);
    run.frames[0].transition = None;
    Ok(run)
}

/// Plays a lesson, and returns the length of the run after each of the lesson's steps.
pub fn play(run: &mut Run, lesson: &Lesson) -> Result<Vec<usize>, Error> {
    let mut ends = Vec::new();
    for step in &lesson.steps {
        for command in &step.commands {
            execute(run, command)?;
        }
        if let Some(claim) = step.claims.iter().find(|claim| !holds(run, claim)) {
            return Err(failure(run, claim));
        }
        ends.push(run.frames.len() - 1);
    }
    Ok(ends)
}

fn execute(run: &mut Run, command: &str) -> Result<(), Error> {
    let (verb, argument) = command.split_once(' ').unwrap_or((command, ""));
    let mut at_servers = |letter: char| {
        let mut steps = argument
            .split(' ')
            .map(|id| format!("{letter}{id}").parse());
        steps.try_for_each(|step| run.push(step?)).is_ok()
    };
    let succeeded = match verb {
        "start" => at_servers('r'),
        "crash" => at_servers('c'),
        "timeout" => at_servers('t'),
        "finalize" => at_servers('f'),
        "write" => at_servers('w'),
        "forward" => at_servers('u'),
        "snapshot" => at_servers('p'),
        "links" => {
            let reports = run.extend(fault_free::MAX_STEPS, |run| {
                let mut ids = run.last().world.ids();
                ids.find_map(|id| run.link_report(run.last(), id))
                    .map(Step::Local)
            });
            !reports.is_empty()
        }
        "deliver" => for_messages(run, argument, Step::Deliver),
        "lose" => for_messages(run, argument, Step::Lose),
        "until" => {
            fault_free::until(run, &|run| holds(run, argument));
            holds(run, argument)
        }
        "settle" => fault_free::steps(run).len() < fault_free::MAX_STEPS,
        _ => false,
    };
    succeeded.then_some(()).ok_or_else(|| failure(run, command))
}

/// Takes `step` for each matching message in flight. Returns false if there was none.
fn for_messages(run: &mut Run, pattern: &str, step: fn(usize) -> Step) -> bool {
    let taken = run.extend(fault_free::MAX_STEPS, |run| {
        run.deliveries(run.last())
            .find(|(_, packet, _)| in_flight(packet).is_some_and(|it| matches(pattern, &it)))
            .map(|(number, ..)| step(number))
    });
    !taken.is_empty()
}

fn holds(run: &Run, claim: &str) -> bool {
    match claim.strip_prefix("not ") {
        Some(opposite) => !holds(run, opposite),
        None => facts(run).iter().any(|fact| matches(claim, fact)),
    }
}

/// Describes the last state: each server, each message in flight, the writes that any server has
/// committed, and each violated invariant.
fn facts(run: &Run) -> Vec<String> {
    let frame = run.last();
    let servers = run.model.lines(None, &frame.world).into_iter();
    let mut facts = Vec::from_iter(servers.map(|line| line.text));
    facts.extend(
        run.deliveries(frame)
            .filter_map(|(_, packet, _)| in_flight(&packet)),
    );
    facts.push(format!("committed [{}]", frame.committed().join(" ")));
    facts.extend(frame.violated.iter().map(|id| format!("violated {id}")));
    facts
}

/// Describes a message as the transcripts do, if it is in flight.
fn in_flight(packet: &Packet) -> Option<String> {
    let Envelope { src, dst, message } = packet.envelope.get();
    (packet.delivery == Delivery::InFlight).then(|| format!("{src} -> {dst}: {message}"))
}

fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let rest = parts.next().and_then(|start| text.strip_prefix(start));
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

fn failure(run: &Run, line: &str) -> Error {
    Error::Script {
        lesson: run.scenario.name,
        line: line.to_owned(),
        state: facts(run).join("\n"),
    }
}
