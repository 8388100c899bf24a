//! What a server does in one step here: a role that it takes up, after it has lost another one.
//!
//! Spec: `spec/12-unbounded-model.md`, "Fewer steps". What it must never do: anything that the handlers would not do in the steps that it is made of.

use super::action::{Action, RoleLoss};
use super::bounds::RECONFIG_WRITE;
use super::model::{SearchCache, Unbounded, role};
use super::{quotient, responses};
use crate::zab::model;
use crate::zab::state::{Budget, Envelope, Process, World};
use search::intern::Interned;
use types::{Epoch, ServerId};
use zab::{Message, Role, Stage, State};

impl Unbounded {
    fn step(&self, memory: &SearchCache, world: &World, step: model::Action) -> Option<World> {
        self.environment.successor(&memory.steps, world, step)
    }

    /// The state right after an action, before anybody else has said anything.
    pub fn taken(&self, memory: &SearchCache, world: &World, action: Action) -> Option<World> {
        match action {
            Action::Step(action) => self.step(memory, world, action),
            Action::Join { lost, by } => {
                let looking = self.without_role(memory, world, lost);
                let waits = self
                    .active_epochs(world)
                    .of(by.src)
                    .is_some_and(|led_epoch| !led_epoch.has_begun);
                match waits && self.bounds.is_in_order() {
                    true => self.promise_received(memory, &looking, by.src, by.dst),
                    false => self.joined(memory, &looking, by),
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
                let mut world = match apart {
                    true => quotient::apart(environment, parts, &world, Epoch(accepted.0 + 1)),
                    false => world,
                };
                match first {
                    Some(first) => {
                        let proposed = self.proposed(memory, &world, server, accepted)?;
                        let sent = self.send_all(memory, proposed);
                        self.promise_received(memory, &sent, server, first)
                    }
                    None if self.is_quorum_alone(&world, server, None) => {
                        // It has promised that epoch in vain, to somebody else.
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

    /// The state after a server has proposed the epoch after `accepted`, and has made its own promise durable.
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

    /// The state after a server has proposed an epoch that nobody promises, and has given up. `None` if nothing is left of that but its own promise, as
    /// it should be.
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

    /// The state after a server without a role has taken up the proposal of an epoch. Before a new promise is durable nothing comes of it.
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
        Some(match by.message.epoch() > promised {
            true => self.flushed(memory, next, server),
            false => next,
        })
    }

    /// The state after somebody has promised the epoch that `leader` proposes, and the leader has info of it; `None` if that server promises
    /// nothing.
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

    /// The state in which all that a server has saved so far is durable. Before that it says nothing.
    fn flushed(&self, memory: &SearchCache, mut world: World, server: ServerId) -> World {
        for _ in 0..world.server(server).unsaved.len() {
            let next = self.step(memory, &world, model::Action::Flush(server));
            world = next.expect("there is something to be saved");
        }
        world
    }

    /// A server is LOOKING after it has lost its role, if it had one.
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

/// Whether a server leads, and has no epoch to propose yet.
pub fn discovers(process: &Process) -> bool {
    match process.state.as_ref().map(State::role) {
        Some(Role::Leading(leader)) => matches!(leader.stage, Stage::Discovery { .. }),
        _ => false,
    }
}
