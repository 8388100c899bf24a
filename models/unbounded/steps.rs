//! Executes the actions of the unbounded model as sequences of steps of the bounded model.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::action::{Action, RoleLoss};
use super::bounds::RECONFIG_WRITE;
use super::model::{SearchCache, Unbounded, discovers};
use crate::zab::model;
use crate::zab::state::{Budget, Envelope, World};
use search::intern::Interned;
use types::{Epoch, ServerId};
use zab::Message;

/// Executes the actions of one model with the caches of one search.
#[derive(Clone, Copy)]
pub struct Steps<'a> {
    model: &'a Unbounded,
    memory: &'a SearchCache,
}

impl Unbounded {
    /// Returns the executor of this model's actions.
    pub(crate) fn steps<'a>(&'a self, memory: &'a SearchCache) -> Steps<'a> {
        Steps {
            model: self,
            memory,
        }
    }
}

impl Steps<'_> {
    /// Returns the state after an action and before normalization, or `None` if the action has no
    /// effect.
    pub fn take(self, world: &World, action: Action) -> Option<World> {
        let Self { model, memory } = self;
        match action {
            Action::Step(action) => self.step(world, action),
            Action::Join { lost, by } => {
                let looking = self.without_role(world, lost);
                if model.bounds.sorts_by_epoch()
                    && model.active_epochs(world).awaits_promises(by.src)
                {
                    self.promise_received(&looking, by.src, by.dst)
                } else {
                    self.joined(&looking, by)
                }
            }
            Action::Restart(crash) => Some(self.without_role(world, Some(crash))),
            Action::StepDown([one, other]) => {
                let next = self.without_role(world, one.1);
                let mut next = self.without_role(&next, other.1.filter(|_| other != one));
                next.budget.timeouts = 0;
                Some(next)
            }
            Action::BeginEpoch {
                server,
                accepted,
                apart,
                first,
            } => {
                let (quotient, mut world) = (model.quotient(memory), world.clone());
                world.budget = Budget::of(&model.environment.bounds);
                if apart {
                    world = quotient.with_gap_at(&world, Epoch(accepted.0 + 1));
                }
                if let Some(first) = first {
                    let proposed = self.proposed(&world, server, accepted)?;
                    self.promise_received(&model.send_all(memory, proposed), server, first)
                } else if model.is_quorum_alone(&world, server, None) {
                    // The server promised `accepted` to another leader, whose epoch never started.
                    quotient.set_accepted_epoch(world.node_mut(server), accepted);
                    self.proposed(&world, server, accepted)
                } else {
                    self.failed_proposal(&world, server, accepted)
                }
            }
            Action::Reconfigure(server) => {
                let mut world = world.clone();
                world.budget.writes = model.environment.bounds.writes - (RECONFIG_WRITE - 1);
                self.step(&world, model::Action::Write(server))
            }
            Action::Compact { server, waits_for } => {
                let (quotient, mut world) = (model.quotient(memory), world.clone());
                quotient.set_active_learner(world.node_mut(server), waits_for);
                self.step(&world, model::Action::Snapshot(server))
            }
        }
    }

    /// Applies the crash or timeout `lost`, and restarts a crashed server, so that the server is
    /// LOOKING.
    pub fn without_role(self, world: &World, lost: RoleLoss) -> World {
        let mut after = lost.and_then(|lost| self.step(world, lost));
        if let Some(model::Action::Crash { server, .. }) = lost {
            after = after.and_then(|down| self.step(&down, model::Action::Restart(server)));
        }
        after.unwrap_or_else(|| world.clone())
    }

    /// Makes a LOOKING server propose the epoch after `accepted` and flush its own promise.
    fn proposed(self, looking: &World, server: ServerId, accepted: Epoch) -> Option<World> {
        let (quotient, leader) = (self.model.quotient(self.memory), server);
        let mut world = self.step(looking, model::Action::Elect { server, leader })?;
        for follower in world.ids().filter(|id| *id != server) {
            if !discovers(&world.server(server)) {
                break;
            }
            let info = model::Action::Deliver(quotient.follower_info(follower, server, accepted));
            world = self.step(&world, info).unwrap_or(world);
        }
        Some(self.flushed(world, server))
    }

    /// Makes a server propose an epoch that receives no promise, and then step down. Returns `None`
    /// if only its own promise changed, which is always true for the unmodified protocol.
    fn failed_proposal(self, looking: &World, server: ServerId, accepted: Epoch) -> Option<World> {
        let before = self.flushed(looking.clone(), server).server(server).mark;
        let proposed = self.proposed(looking, server, accepted)?;
        let after = proposed.server(server).mark;
        let is_promise =
            (before.current_epoch, before.last_zxid) == (after.current_epoch, after.last_zxid);
        (!is_promise).then(|| self.without_role(&proposed, Some(model::Action::Timeout(server))))
    }

    /// Makes a LOOKING server follow the sender of a NewEpoch message and receive it. A new promise
    /// is flushed in the same step, because it has no effect until it is durable.
    fn joined(self, looking: &World, by: Interned<Envelope>) -> Option<World> {
        let (server, leader) = (by.dst, by.src);
        let follows = self.step(looking, model::Action::Elect { server, leader })?;
        let mut next = self.step(&follows, model::Action::Deliver(by))?;
        if by.message.epoch() > Some(looking.server(server).mark.accepted_epoch) {
            next = self.flushed(next, server);
        }
        Some(next)
    }

    /// Makes `first` promise the epoch that `leader` proposes, and delivers that promise to the
    /// leader. Returns `None` if `first` does not promise.
    fn promise_received(self, world: &World, leader: ServerId, first: ServerId) -> Option<World> {
        let epoch = world.state(leader)?.leading()?.epoch()?;
        let proposal = *world.node(first).inbox.iter().find(|envelope| {
            envelope.src == leader
                && matches!(&envelope.message, Message::NewEpoch(new) if new.epoch == epoch)
        })?;
        let promised = self.flushed(self.joined(world, proposal)?, first);
        let promise = *promised.node(leader).inbox.iter().find(|envelope| {
envelope.src == first && matches!(&envelope.message, Message::AckEpoch(ack) if ack.epoch == epoch && ack.promise)
})?;
        self.step(&promised, model::Action::Deliver(promise))
    }

    /// Flushes all pending saves of a server, which releases the messages that wait for them.
    fn flushed(self, mut world: World, server: ServerId) -> World {
        for _ in 0..world.server(server).unsaved.len() {
            let next = self.step(&world, model::Action::Flush(server));
            world = next.expect("the server has a pending save");
        }
        world
    }

    fn step(self, world: &World, step: model::Action) -> Option<World> {
        let environment = &self.model.environment;
        environment.successor(&self.memory.steps, world, step)
    }
}
