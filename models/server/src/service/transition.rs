//! Computes one step of one server.
//!
//! A step depends only on the server's own state and on its input, so the model computes it and
//! passes it to the monitor only once.

use crate::service::monitor::{Monitor, Transition};
use crate::service::server::{Effects, Node, Server, SharedServer, Step, Timers};
use crate::service::steps::{Envelope, Input, Output};
use crate::service::{Model, Mutant};
use keepright_service::PeerMsg;
use keepright_service::replica::Timer;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Message, Status};

/// The first incarnation id of each server. With this value, handshake cxids start at offset 0, as
/// they always do with [`Mutant::ConnectCxidReused`].
const FIRST_INCARNATION: u64 = 1 << 22;
/// The difference between consecutive incarnation ids. It exceeds every counter that starts from an
/// id.
const INCARNATION_STEP: u64 = 100;

/// A step that is being computed. Each layer adds the methods that run its kind of node.
pub struct Run<'a> {
    pub model: &'a Model,
    pub id: ServerId,
    pub starts: u8,
    pub mutant: Mutant,
    pub timers: Timers,
    pub effects: Effects,
    monitor: Monitor,
}

impl Model {
    /// Returns the incarnation id of a server that has started `starts` times. Real ids are random
    /// and unordered, so the model makes each id smaller than the previous one.
    pub(crate) fn incarnation(&self, starts: u8) -> u64 {
        match self.mutant {
            Mutant::IncarnationRepeats => FIRST_INCARNATION,
            _ => FIRST_INCARNATION - INCARNATION_STEP * u64::from(starts.saturating_sub(1)),
        }
    }

    /// Returns the result of passing `input` to a server, from the cache if possible.
    #[inline]
    pub(crate) fn step(&self, server: SharedServer, input: Input) -> &'static Step {
        let compute = || &*Box::leak(Box::new(self.compute(server, input)));
        server.cache.steps.get(input.key(), compute)
    }

    fn compute(&self, before: SharedServer, input: Input) -> Step {
        let mut run = Run {
            model: self,
            id: before.id,
            starts: before.starts + u8::from(matches!(input, Input::Starts(_))),
            mutant: if before.is_mutated {
                self.mutant
            } else {
                Mutant::Unmodified
            },
            timers: before.timers,
            effects: Effects::default(),
            monitor: before.monitor.clone(),
        };
        match input {
            Input::Crashes => {
                run.timers = Timers::default();
                run.monitor = Monitor::default();
            }
            Input::Timeout(timer) => run.set_timer(timer, false),
            _ => {}
        }
        let mut node = before.node.clone();
        match &mut node {
            Node::Oracle(node) => run.on_oracle(&before, node, input),
            Node::Zab(node) => run.on_zab(node, input),
        }
        let mut after = Server {
            starts: run.starts,
            timers: run.timers,
            monitor: run.monitor,
            node,
            ..before.value
        };
        // With an empty outbox the timer has no effect, and the next write must set it again.
        after.timers.retransmit &= after.service().is_some_and(|it| it.unaccepted() > 0);
        run.effects.violations.retain(|(id, _)| self.checks(id));
        Step {
            before,
            after: self.servers.share(after),
            effects: run.effects,
        }
    }
}

/// Resets the zxids in the status of a serving server to the start of its epoch. Otherwise each
/// transaction would change the states of all its peers.
pub fn without_progress(mut status: Status) -> Status {
    if status.is_serving {
        let facts = &mut status.facts;
        facts.history.last_zxid = Zxid::new(facts.history.current_epoch, 0);
        facts.committed = Zxid::ZERO;
    }
    status
}

impl Run<'_> {
    /// Passes a transition to the monitor, and executes its commands other than saves.
    pub fn execute(&mut self, transition: &Transition<'_>) {
        let model = self.model;
        self.monitor.check(transition, &mut self.effects.violations);
        for entry in transition.proposed {
            self.effects
                .proposed
                .push(model.entries.intern(entry.clone()));
        }
        for output in transition.outputs {
            match output {
                Output::Peer(dst, message) => self.send(*dst, message.clone()),
                Output::Client(id, output) => {
                    for message in output.clone().into_messages() {
                        self.effects
                            .to_clients
                            .push((*id, model.outputs.intern(message)));
                    }
                }
                Output::SetTimer(timer, _) => self.set_timer(*timer, true),
                Output::CancelTimer(timer) => self.set_timer(*timer, false),
                Output::Save(_) => {}
            }
        }
    }

    /// Sends a message to the server `dst`.
    pub fn send(&mut self, dst: ServerId, mut message: PeerMsg) {
        // A reconfiguration can name a server that the model does not run.
        if dst.0 > self.model.bounds.servers.into() {
            return;
        }
        if let PeerMsg::Zab(Message::Status(status)) = &mut message {
            *status = without_progress(Status::clone(status)).into();
        }
        let src = self.id;
        let envelope = self.model.envelopes.intern(Envelope { src, dst, message });
        self.effects.sent.push((dst, Input::Peer(envelope)));
    }

    fn set_timer(&mut self, timer: Timer, is_set: bool) {
        match timer {
            Timer::Session => self.timers.session = is_set,
            Timer::Retransmit => self.timers.retransmit = is_set,
            Timer::Accept => self.timers.accept = is_set,
            Timer::Jobs => self.timers.jobs = is_set,
            Timer::Zab(_) | Timer::Sweep => {}
        }
    }
}
