//! The inductive step for one ghost state.
//!
//! Each enumerated server takes each possible step. The lemmas are then evaluated for that server
//! and its messages. If the ghost state changed, they are also evaluated for all other servers and
//! messages.
//!
//! Spec: `spec/14-induction.md`.

use crate::cache::{Number, Step, StepCache};
use crate::consequences;
use crate::counterexample::{Counterexample, NOT_LISTED, Report, Subject, Taken};
use crate::datagrams::datagrams;
use crate::facts::Facts;
use crate::ghost::Ghost;
use crate::induct::Context;
use crate::lemmas;
use crate::servers::servers;
use crate::state::SERVERS;
use crate::step::{Input, crashes, snapshots};
use foldhash::fast::RandomState;
use std::collections::HashSet;
use std::sync::Arc;
use types::ServerId;
use verification::prelude::*;
use zab::Timer;

/// A ghost state with all servers and messages that satisfy the lemmas.
pub struct Candidates {
    facts: Facts,
    /// The servers that satisfy the lemmas.
    servers: Vec<Number>,
    datagrams: Vec<Number>,
    listed: Listed,
}

/// The same servers and messages as sets, for membership tests.
struct Listed {
    servers: HashSet<Number, RandomState>,
    datagrams: HashSet<Number, RandomState>,
}

/// A step with its interned source server and input.
struct TakenStep {
    number: Number,
    input: Input<Number>,
    step: Arc<Step>,
}

impl TakenStep {
    /// Returns the ghost state after this step.
    fn observed(&self, cache: &StepCache, before: &Ghost) -> Ghost {
        let server = cache.server(self.number);
        let kept = match self.input {
            Input::Crash(left) => usize::from(left.kept),
            _ => 0,
        };
        let durable = server.unsaved.iter().take(kept);
        let before = durable.fold(*before, |known, disk| known.with_disk(server.id, disk));
        before.observed(cache.server(self.step.after))
    }
}

/// The ghost state after a step, with its candidates if `Options::is_thorough` is set.
struct NextGhost {
    facts: Facts,
    all: Option<Candidates>,
}

impl Candidates {
    pub fn of(cache: &mut StepCache, ghost: Ghost) -> Self {
        let facts = Facts::of(cache.universe, ghost);
        let all = SERVERS.map(|id| servers(&cache.zab, &facts, id));
        let all = all.into_iter().flatten();
        let servers: Vec<_> = all.map(|server| cache.number_of(server)).collect();
        let all = datagrams(&facts).into_iter();
        let datagrams: Vec<_> = all.map(|sent| cache.number_of_datagram(sent)).collect();
        let listed = Listed {
            servers: servers.iter().copied().collect(),
            datagrams: datagrams.iter().copied().collect(),
        };
        Self {
            facts,
            servers,
            datagrams,
            listed,
        }
    }

    pub fn ghost(&self) -> &Ghost {
        &self.facts.ghost
    }

    /// Returns whether the enumeration contains this server.
    pub fn lists_server(&self, number: Number) -> bool {
        self.listed.servers.contains(&number)
    }

    /// Returns whether the enumeration contains this message.
    pub fn lists_datagram(&self, number: Number) -> bool {
        self.listed.datagrams.contains(&number)
    }

    /// Takes every step, and evaluates the lemmas after it.
    pub fn check(&self, cache: &mut StepCache, context: &Context<'_>, report: &mut Report) {
        report.ghosts += 1;
        report.servers += self.servers.len();
        report.datagrams += self.datagrams.len();
        consequences::check(&self.facts, cache, &self.servers, report);
        let mut later = Vec::new();
        for &number in &self.servers {
            let id = cache.server(number).id;
            let all = self.datagrams.iter().copied();
            let for_it = all.filter(|sent| cache.datagram(*sent).dst == id);
            let crashes = crashes(cache.zab.mutant(), cache.server(number));
            let snapshots = if cache.universe.snapshots {
                snapshots(cache.server(number))
            } else {
                Vec::new()
            };
            let own = own(id).chain(crashes.into_iter().map(Input::Crash));
            let own = own.chain(snapshots);
            let inputs: Vec<_> = for_it.map(Input::Arrives).chain(own).collect();
            for input in inputs {
                if let Some(step) = cache.step(number, input) {
                    report.steps += 1;
                    let taken = TakenStep {
                        number,
                        input,
                        step,
                    };
                    self.check_step(cache, context, &taken, &mut later, report);
                }
            }
        }
    }

    fn check_step(
        &self,
        cache: &mut StepCache,
        context: &Context<'_>,
        taken: &TakenStep,
        later: &mut Vec<NextGhost>,
        report: &mut Report,
    ) {
        let step = &taken.step;
        if step.leaves_behind {
            self.found(cache, "late_joiner_caught_up", taken, None, report);
        }
        if step.sends_too_early {
            self.found(cache, "durable_before_sent", taken, None, report);
        }
        let before = self.facts.ghost;
        let next = if step.after == taken.number {
            before
        } else {
            taken.observed(cache, &before)
        };
        if next == before {
            return self.check_outcome(cache, taken, &self.facts, Some(&self.listed), report);
        }
        let known = later.iter().position(|later| later.facts.ghost == next);
        let index = known.unwrap_or_else(|| {
            let is_thorough = context.options.is_thorough;
            let facts = Facts::of(cache.universe, next);
            self.check_others(cache, context, taken, &facts, report);
            let all = is_thorough.then(|| Self::of(cache, next));
            later.push(NextGhost { facts, all });
            later.len() - 1
        });
        let NextGhost { facts, all } = &later[index];
        let listed = all.as_ref().map(|all| &all.listed);
        self.check_outcome(cache, taken, facts, listed, report);
    }

    /// Checks the lemmas for the server that took a step and for the messages that it sent.
    fn check_outcome(
        &self,
        cache: &StepCache,
        taken: &TakenStep,
        then: &Facts,
        listed: Option<&Listed>,
        report: &mut Report,
    ) {
        let after = taken.step.after;
        let is_listed = listed.map(|listed| listed.servers.contains(&after));
        let after = cache.server(after);
        // The ghost state ignores pending promises, so a server can leave the universe before the
        // ghost state does.
        let is_within_universe = after.state.storage().accepted_epoch.0 <= cache.universe.epochs;
        let listed = listed.filter(|_| is_within_universe);
        let is_listed = is_listed.filter(|_| is_within_universe);
        if let Some(violated) = verdict(is_listed, || lemmas::violated_by_server(then, after)) {
            self.found(cache, violated, taken, Some(after.into()), report);
        }
        for sent in &taken.step.sent {
            let is_listed = listed.map(|listed| listed.datagrams.contains(sent));
            let sent = cache.datagram(*sent);
            if let Some(violated) = verdict(is_listed, || lemmas::violated_by_datagram(then, sent))
            {
                self.found(cache, violated, taken, Some(sent.into()), report);
            }
        }
    }

    /// Checks the lemmas for the new ghost state, the other servers and all messages, after a step
    /// changed the ghost state.
    fn check_others(
        &self,
        cache: &StepCache,
        context: &Context<'_>,
        taken: &TakenStep,
        then: &Facts,
        report: &mut Report,
    ) {
        let is_listed = context.covers(&then.ghost);
        let violated = lemmas::violated_by_ghost(&then.ghost);
        if let Some(violated) = violated.or((!is_listed).then_some(NOT_LISTED)) {
            self.found(cache, violated, taken, None, report);
        }
        let id = cache.server(taken.number).id;
        let others = self.servers.iter().map(|number| cache.server(*number));
        for other in others.filter(|other| other.id != id) {
            if let Some(violated) = lemmas::violated_by_server(then, other) {
                self.found(cache, violated, taken, Some(other.into()), report);
            }
        }
        for sent in self.datagrams.iter().map(|number| cache.datagram(*number)) {
            if let Some(violated) = lemmas::violated_by_datagram(then, sent) {
                self.found(cache, violated, taken, Some(sent.into()), report);
            }
        }
    }

    fn found(
        &self,
        cache: &StepCache,
        violated: &'static str,
        taken: &TakenStep,
        of: Option<Subject>,
        report: &mut Report,
    ) {
        let TakenStep {
            number,
            input,
            step,
        } = taken;
        let after = cache.server(step.after);
        let sent = step.sent.iter().map(|sent| cache.datagram(*sent).clone());
        report.found(violated, || Counterexample {
            violated,
            before: self.facts.ghost,
            step: Some(Taken {
                before: cache.server(*number).clone(),
                input: input.map(|sent| cache.datagram(sent).clone()),
                after: after.clone(),
                sent: sent.collect(),
                then: taken.observed(cache, &self.facts.ghost),
            }),
            of: of.into_iter().collect(),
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

/// Returns the inputs of a server other than messages, crashes and snapshots.
fn own(id: ServerId) -> impl Iterator<Item = Input<Number>> {
    let peers = SERVERS.into_iter().filter(move |peer| *peer != id);
    let of_peers = peers.map(Timer::Peer);
    let timers = of_peers.chain([Timer::Establish, Timer::Heartbeat]);
    let elected = SERVERS.into_iter().map(Input::Elected);
    let others = [Input::Write, Input::AllTimeouts, Input::Saved].into_iter();
    others.chain(elected).chain(timers.map(Input::Fires))
}
