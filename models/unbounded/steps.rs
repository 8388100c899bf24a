//! Executes the actions of the unbounded model as sequences of steps of the bounded model.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::action::{Action, RoleLoss};
use super::bounds::RECONFIG_WRITE;
use super::model::{SearchCache, Unbounded, discovers, role};
use super::quotient;
use super::responses;
use crate::zab::model;
use crate::zab::state::{Budget, Envelope, World};
use search::intern::Interned;
use types::{Epoch, ServerId};
use zab::{Message, Role};

impl Unbounded {
    fn step(&self, memory: &SearchCache, world: &World, step: model::Action) -> Option<World> {
        self.environment.successor(&memory.steps, world, step)
    }

    /// Returns the state after an action and before normalization, or `None` if the action has no
    /// effect.
    pub fn taken(&self, memory: &SearchCache, world: &World, action: Action) -> Option<World> {
        match action {
            Action::Step(action) => self.step(memory, world, action),
            Action::Join { lost, by } => {
                let looking = self.without_role(memory, world, lost);
                let waits = self
                    .active_epochs(world)
                    .of(by.src)
                    .is_some_and(|led_epoch| !led_epoch.has_started);
                if waits && self.bounds.sorts_by_epoch() {
                    self.promise_received(memory, &looking, by.src, by.dst)
                } else {
                    self.joined(memory, &looking, by)
                }
            }
            Action::Restart(crash) => Some(self.without_role(memory, world, Some(crash))),
            Action::StepDown([one, other]) => {
                let next = self.without_role(memory, world, one.1);
                let mut next = self.without_role(memory, &next, other.1.filter(|_| other != one));
                next.budget.timeouts = 0;
                Some(next)
            }
            Action::BeginEpoch {
                server,
                accepted,
                apart,
                first,
            } => {
                let world = World {
                    budget: Budget::of(&self.environment.bounds),
                    ..world.clone()
                };
                let (environment, parts) = (&self.environment, &memory.parts);
                let mut world = if apart {
                    quotient::apart(environment, parts, &world, Epoch(accepted.0 + 1))
                } else {
                    world
                };
                match first {
                    Some(first) => {
                        let proposed = self.proposed(memory, &world, server, accepted)?;
                        let sent = self.send_all(memory, proposed);
                        self.promise_received(memory, &sent, server, first)
                    }
                    None if self.is_quorum_alone(&world, server, None) => {
                        // The server promised `accepted` to another leader, whose epoch never
                        // started.
                        let node = &mut world.nodes[usize::from(server.0) - 1];
                        *node = quotient::with_accepted_epoch(environment, *node, accepted);
                        self.proposed(memory, &world, server, accepted)
                    }
                    None => self.failed_proposal(memory, &world, server, accepted),
                }
            }
            Action::Reconfigure(server) => {
                let mut world = world.clone();
                world.budget.writes = self.environment.bounds.writes - (RECONFIG_WRITE - 1);
                self.step(memory, &world, model::Action::Write(server))
            }
            Action::Compact { server, waits_for } => {
                let mut world = world.clone();
                let node = &mut world.nodes[usize::from(server.0) - 1];
                *node = quotient::with_active_learner(
                    &self.environment,
                    &memory.parts,
                    *node,
                    waits_for,
                );
                self.step(memory, &world, model::Action::Snapshot(server))
            }
        }
    }

    /// Makes a LOOKING server propose the epoch after `accepted` and flush its own promise.
    fn proposed(
        &self,
        memory: &SearchCache,
        looking: &World,
        server: ServerId,
        accepted: Epoch,
    ) -> Option<World> {
        let (environment, parts) = (&self.environment, &memory.parts);
        let leader = server;
        let leads = model::Action::Elect { server, leader };
        let mut world = self.step(memory, looking, leads)?;
        for follower in world.ids().filter(|id| *id != server) {
            if !discovers(&world.server(server)) {
                break;
            }
            let info = responses::follower_info(environment, parts, follower, server, accepted);
            let next = self.step(memory, &world, model::Action::Deliver(info));
            world = next.unwrap_or(world);
        }
        Some(self.flushed(memory, world, server))
    }

    /// Makes a server propose an epoch that receives no promise, and then step down. Returns `None`
    /// if only its own promise changed, which is always true for the unmodified protocol.
    fn failed_proposal(
        &self,
        memory: &SearchCache,
        looking: &World,
        server: ServerId,
        accepted: Epoch,
    ) -> Option<World> {
        let before = self
            .flushed(memory, looking.clone(), server)
            .server(server)
            .mark;
        let proposed = self.proposed(memory, looking, server, accepted)?;
        let after = proposed.server(server).mark;
        let is_promise =
            (before.current_epoch, before.last_zxid) == (after.current_epoch, after.last_zxid);
        (!is_promise)
            .then(|| self.without_role(memory, &proposed, Some(model::Action::Timeout(server))))
    }

    /// Makes a LOOKING server follow the sender of a NewEpoch message and receive it. A new promise
    /// is flushed in the same step, because it has no effect until it is durable.
    fn joined(
        &self,
        memory: &SearchCache,
        looking: &World,
        by: Interned<Envelope>,
    ) -> Option<World> {
        let (server, leader) = (by.dst, by.src);
        let follows = self.step(memory, looking, model::Action::Elect { server, leader })?;
        let next = self.step(memory, &follows, model::Action::Deliver(by))?;
        let promised = Some(looking.server(server).mark.accepted_epoch);
        let is_new_promise = by.message.epoch() > promised;
        Some(if is_new_promise {
            self.flushed(memory, next, server)
        } else {
            next
        })
    }

    /// Makes `first` promise the epoch that `leader` proposes, and delivers that promise to the
    /// leader. Returns `None` if `first` does not promise.
    fn promise_received(
        &self,
        memory: &SearchCache,
        world: &World,
        leader: ServerId,
        first: ServerId,
    ) -> Option<World> {
        let Role::Leading(proposer) = role(world, leader)? else {
            return None;
        };
        let epoch = proposer.epoch()?;
        let find =
            |world: &World, src: ServerId, dst: ServerId, is_it: &dyn Fn(&Message<_>) -> bool| {
                let mut inbox = world.node(dst).get().inbox.iter().copied();
                inbox.find(|envelope| envelope.src == src && is_it(&envelope.message))
            };
        let by = find(
            world,
            leader,
            first,
            &|message| matches!(message, Message::NewEpoch(zab::NewEpoch { epoch: of, .. }) if *of == epoch),
        )?;
        let promised = self.flushed(memory, self.joined(memory, world, by)?, first);
        let ack_epoch = find(
            &promised,
            first,
            leader,
            &|message| matches!(message, Message::AckEpoch(zab::AckEpoch { epoch: of, promise: true, .. }) if *of == epoch),
        )?;
        self.step(memory, &promised, model::Action::Deliver(ack_epoch))
    }

    /// Flushes all pending saves of a server, which releases the messages that wait for them.
    fn flushed(&self, memory: &SearchCache, mut world: World, server: ServerId) -> World {
        for _ in 0..world.server(server).unsaved.len() {
            let next = self.step(memory, &world, model::Action::Flush(server));
            world = next.expect("the server has a pending save");
        }
        world
    }

    /// Applies the crash or timeout `lost`, and restarts a crashed server, so that the server is
    /// LOOKING.
    pub fn without_role(&self, memory: &SearchCache, world: &World, lost: RoleLoss) -> World {
        let after = lost.and_then(|lost| self.step(memory, world, lost));
        let after = match lost {
            Some(model::Action::Crash { server, .. }) => {
                after.and_then(|down| self.step(memory, &down, model::Action::Restart(server)))
            }
            _ => after,
        };
        after.unwrap_or_else(|| world.clone())
    }
}
