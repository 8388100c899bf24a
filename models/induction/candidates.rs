//! The inductive step for one ghost state.
//!
//! Each enumerated server takes each possible step. The lemmas are then evaluated for that server
//! and its messages. If the ghost state changed, they are also evaluated for all other servers and
//! messages.
//!
//! Spec: `spec/verification/induction.md`.

use crate::cache::{Step, StepCache};
use crate::facts::Facts;
use crate::ghost::Ghost;
use crate::induct::Context;
use crate::report::{NOT_LISTED, Report};
use crate::state::SERVERS;
use crate::step::{self, Input, Number};
use crate::{consequences, explain, lemmas, messages, servers};
use foldhash::fast::RandomState;
use std::collections::HashSet;
use std::fmt::Display;
use verification::prelude::*;

/// A ghost state with all servers and messages that satisfy the lemmas.
pub struct Candidates {
    pub facts: Facts,
    servers: Vec<Number>,
    envelopes: Vec<Number>,
    /// The same servers as a set, for membership tests.
    pub server_set: HashSet<Number, RandomState>,
    /// The same messages as a set, for membership tests.
    pub envelope_set: HashSet<Number, RandomState>,
}

/// The ghost state after a step, with its candidates if `Options::is_thorough` is set.
struct NextGhost {
    facts: Facts,
    all: Option<Candidates>,
}

impl Candidates {
    pub fn of(cache: &mut StepCache, ghost: Ghost) -> Self {
        let facts = Facts::of(cache.universe, ghost);
        let all = SERVERS.map(|id| servers::all(&cache.zab, &facts, id));
        let all = all.into_iter().flatten();
        let servers: Vec<_> = all.map(|server| cache.intern_server(server)).collect();
        let all = messages::all(&facts).into_iter();
        let envelopes: Vec<_> = all.map(|sent| cache.intern_envelope(sent)).collect();
        Self {
            server_set: servers.iter().copied().collect(),
            envelope_set: envelopes.iter().copied().collect(),
            facts,
            servers,
            envelopes,
        }
    }

    /// Takes every step, and evaluates the lemmas after it.
    pub fn check(&self, cache: &mut StepCache, context: &Context<'_>, report: &mut Report) {
        report.ghosts += 1;
        report.servers += self.servers.len();
        report.messages += self.envelopes.len();
        consequences::check(&self.facts, cache, &self.servers, report);
        let (mut later, mut inputs) = (Vec::new(), Vec::new());
        for &number in &self.servers {
            let (server, all) = (cache.server(number), self.envelopes.iter().copied());
            let for_it = all.filter(|sent| cache.envelope(*sent).dst == server.id);
            inputs.extend(for_it.map(Input::Arrives));
            step::own_inputs(cache.zab.mutant(), server, &mut inputs);
            if cache.universe.snapshots {
                step::snapshots(server, &mut inputs);
            }
            for input in inputs.drain(..) {
                let Some(step) = cache.step(number, input.clone()) else {
                    continue;
                };
                report.steps += 1;
                let mut check = StepCheck {
                    before: self,
                    number,
                    input,
                    step: &step,
                    report,
                };
                check.run(cache, context, &mut later);
            }
        }
    }
}

/// The check of one step, which the server with this `number` takes for this `input`.
struct StepCheck<'a> {
    before: &'a Candidates,
    number: Number,
    input: Input,
    step: &'a Step,
    report: &'a mut Report,
}

impl StepCheck<'_> {
    /// Evaluates the lemmas after the step. `later` holds the ghost states to which earlier steps
    /// from the same ghost state have led.
    fn run(&mut self, cache: &mut StepCache, context: &Context<'_>, later: &mut Vec<NextGhost>) {
        if self.step.leaves_behind {
            self.found(cache, "late_joiner_caught_up", None);
        }
        if self.step.sends_too_early {
            self.found(cache, "durable_before_sent", None);
        }
        if let Some(violation) = &self.step.unrefined.0 {
            let subject = format!("this step: {violation}");
            self.found(cache, verification::refinement::ID, Some(&subject));
        }
        let next = (self.step.after != self.number).then(|| self.next_ghost(cache));
        let Some(next) = next.filter(|next| *next != self.before.facts.ghost) else {
            return self.check_outcome(cache, &self.before.facts, Some(self.before));
        };
        let known = later.iter().position(|later| later.facts.ghost == next);
        let index = known.unwrap_or_else(|| {
            let facts = Facts::of(cache.universe, next.clone());
            self.check_others(cache, context, &facts);
            let is_thorough = context.options.is_thorough;
            let all = is_thorough.then(|| Candidates::of(cache, next));
            later.push(NextGhost { facts, all });
            later.len() - 1
        });
        self.check_outcome(cache, &later[index].facts, later[index].all.as_ref());
    }

    /// Returns the ghost state after the step.
    fn next_ghost(&self, cache: &StepCache) -> Ghost {
        let (server, mut ghost) = (cache.server(self.number), self.before.facts.ghost.clone());
        if let Input::Crash(left) = self.input {
            for disk in &server.unsaved[..left.kept.into()] {
                ghost = ghost.with_disk(server.id, disk);
            }
        }
        ghost.observed(cache.server(self.step.after))
    }

    /// Checks the lemmas for the server that took the step and for the messages that it sent.
    fn check_outcome(&mut self, cache: &StepCache, then: &Facts, listed: Option<&Candidates>) {
        let after = cache.server(self.step.after);
        // The ghost state ignores pending promises, so a server can leave the universe before the
        // ghost state does.
        let is_within_universe = after.state().storage.accepted_epoch.0 <= cache.universe.epochs;
        let listed = listed.filter(|_| is_within_universe);
        let is_listed = listed.map(|listed| listed.server_set.contains(&self.step.after));
        if let Some(violated) = verdict(is_listed, || lemmas::violated_by_server(then, after)) {
            self.found(cache, violated, Some(after));
        }
        for sent in &self.step.sent {
            let is_listed = listed.map(|listed| listed.envelope_set.contains(sent));
            let sent = cache.envelope(*sent);
            if let Some(violated) = verdict(is_listed, || lemmas::violated_by_message(then, sent)) {
                self.found(cache, violated, Some(&format_args!("the message {sent}")));
            }
        }
    }

    /// Checks the lemmas for the new ghost state, the other servers and all messages, after the
    /// step changed the ghost state.
    fn check_others(&mut self, cache: &StepCache, context: &Context<'_>, then: &Facts) {
        let not_listed = (!context.covers(&then.ghost)).then_some(NOT_LISTED);
        if let Some(violated) = lemmas::violated_by_ghost(&then.ghost).or(not_listed) {
            self.found(cache, violated, None);
        }
        let (id, before) = (cache.server(self.number).id, self.before);
        let others = before.servers.iter().map(|number| cache.server(*number));
        for other in others.filter(|other| other.id != id) {
            if let Some(violated) = lemmas::violated_by_server(then, other) {
                self.found(cache, violated, Some(other));
            }
        }
        for sent in before.envelopes.iter().map(|sent| cache.envelope(*sent)) {
            if let Some(violated) = lemmas::violated_by_message(then, sent) {
                self.found(cache, violated, Some(&format_args!("the message {sent}")));
            }
        }
    }

    /// Reports a violation. `subject` is the server or message that violates the lemma, or `None`
    /// if the ghost state or the step itself does.
    fn found(&mut self, cache: &StepCache, violated: &'static str, subject: Option<&dyn Display>) {
        let (before, then) = (&self.before.facts.ghost, self.next_ghost(cache));
        self.report.found(violated, || {
            let step = explain::step(cache, self.number, self.input.clone(), self.step);
            explain::after_step(violated, before, &step, &then, subject)
        });
    }
}

/// Returns the violated id for a server or message. An enumerated value satisfies the lemmas, so
/// they are not evaluated again. `is_listed` is `None` if no enumeration is available.
fn verdict(
    is_listed: Option<bool>,
    violated: impl FnOnce() -> Option<&'static str>,
) -> Option<&'static str> {
    match is_listed {
        Some(true) => None,
        Some(false) => Some(violated().unwrap_or(NOT_LISTED)),
        None => violated(),
    }
}
