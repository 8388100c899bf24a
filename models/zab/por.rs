//! Strides: several steps in one, where the states between them need not be kept.
//!
//! Spec: `spec/0-assumptions.md`, "Eager steps". With `--por` the search takes what can only help at once, and what can only hinder as late
//! as can be. What it must never do: take a step early that could keep anybody from anything, or pass a state in which an invariant is violated.

use super::faults;
use super::model::{Action, Environment};
use super::state::{Budget, HashSums, Process, World, Writes};
use super::successors::SuccessorCache;
use super::transition::LocalStep;
use smallvec::SmallVec;
use types::ServerId;
use types::quorum::ServerSet;
use zab::{Message, Role, State};

/// When a step of a server may as well be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// At once: after it everything can still happen that could happen before it.
    Early,
    /// When the server takes up its next role: it loses the one that it has, and says nothing.
    Late,
    /// It has to be tried at every moment.
    Any,
}

impl Timing {
    /// That of an action which makes `after` of a server.
    pub fn of(action: Action, before: &Process, after: &Process) -> Self {
        let is_early = match action {
            Action::Deliver(envelope) => {
                let state = before.state.as_ref();
                match envelope.message {
                    _ if before == after => true,
                    Message::Commit(_) => before.follows(),
                    Message::FollowerInfo(_) => has_begun(state) && has_begun(after.state.as_ref()),
                    _ => false,
                }
            }
            _ => false,
        };
        let has_role = !matches!(role(after), None | Some(Role::Looking(_)));
        match is_early {
            true => Self::Early,
            false if action.spends() != 0 && !has_role => Self::Late,
            false => Self::Any,
        }
    }
}

fn role(process: &Process) -> Option<&Role<Writes>> {
    process.state.as_ref().map(State::role)
}

/// Whether a server leads an epoch that a quorum has promised.
fn has_begun(state: Option<&State<Writes>>) -> bool {
    matches!(state.map(State::role), Some(Role::Leading(leader)) if matches!(leader.stage, zab::Stage::Broadcast(_)))
}

/// Whether no disk can lose anything any more, for want of a budget.
fn disks_are_safe(budget: Budget) -> bool {
    budget.crashes == 0 && budget.outages == 0 && budget.disk_errors == 0
}

/// A stride that is being taken.
struct MacroStep<'a, F> {
    model: &'a Environment,
    memory: &'a SuccessorCache,
    /// The state in which it began, and those after each step; these have no hashes yet.
    path: SmallVec<[World; 12]>,
    /// Is shown each way, when it has come to its end.
    end: F,
}

impl Environment {
    /// Shows `end` each stride from a state: the states after its steps, without their hashes. The search keeps the last one alone.
    pub fn each_macro_step(
        &self,
        memory: &SuccessorCache,
        world: &World,
        mut end: impl FnMut(&[World]),
    ) {
        let mut macro_step = MacroStep {
            model: self,
            memory,
            path: smallvec::smallvec![world.clone()],
            end: |path: &[World]| end(&path[1..]),
        };
        for node in &world.nodes {
            let own = self.own_steps_of(&memory.nodes, *node, world.budget);
            for step in self.deliveries(*node).iter().chain(own) {
                macro_step.take(step);
            }
        }
        let mut outages = Vec::new();
        faults::outage_actions(self, world, &mut outages);
        for outage in outages {
            macro_step.pass(self.successor(memory, world, outage), MacroStep::settle);
        }
    }
}

impl<F: FnMut(&[World])> MacroStep<'_, F> {
    fn world(&self) -> &World {
        &self.path[self.path.len() - 1]
    }

    /// What a step leads to; `None` if it changes nothing.
    fn after(&self, step: &LocalStep) -> Option<World> {
        let world = self.world();
        let is_void = step.after == world.server(step.server)
            && step.spends == 0
            && step
                .remote_effects
                .iter()
                .all(|remote| remote.is_repetition(&world.node(remote.to)));
        let budget = world.budget.without(step.spends);
        (!is_void || step.updates_record)
            .then(|| self.model.after_one(self.memory, world, step, budget))?
    }

    fn after_action(&self, action: Action) -> Option<World> {
        self.after(self.model.step_of(self.world(), action)?)
    }

    /// Goes to a state, if there is one, and on from there.
    fn pass(&mut self, next: Option<World>, on: impl FnOnce(&mut Self)) {
        if let Some(next) = next {
            self.path.push(next);
            on(self);
            self.path.pop();
        }
    }

    /// Goes on from a state that will not be kept, unless an invariant is violated there.
    fn leave(&mut self, on: impl FnOnce(&mut Self)) {
        match self
            .model
            .satisfies_invariants(&self.memory.intermediate, self.world())
        {
            true => on(self),
            false => (self.end)(&self.path),
        }
    }

    fn take(&mut self, step: &LocalStep) {
        match step.timing {
            _ if self.is_premature(step) => {}
            // One that is alone would never be seen but as a leader.
            Timing::Late if self.world().nodes.len() > 1 => {
                self.pass(self.after(step), |on| on.take_role(step.server))
            }
            Timing::Early | Timing::Late | Timing::Any => self.pass(self.after(step), Self::settle),
        }
    }

    /// A server that has lost its role takes up each other one.
    fn take_role(&mut self, server: ServerId) {
        if role(self.world().server(server).get()).is_none() {
            return match self.after_action(Action::Restart(server)) {
                None => self.settle(), // Its disk does not let it start.
                up => self.leave(|on| on.pass(up, |on| on.take_role(server))),
            };
        }
        self.leave(|on| {
            for leader in on.world().ids() {
                let step = on
                    .model
                    .step_of(on.world(), Action::Elect { server, leader });
                step.into_iter().for_each(|step| on.take(step));
            }
        });
    }

    /// Takes early steps until there is none.
    fn settle(&mut self) {
        let all = self
            .world()
            .ids()
            .flat_map(|server| self.early_steps(server));
        // Any will do. By this choice the end does not depend on the names of the servers.
        let hash = |world: &World| HashSums::of(world).seal(world.budget);
        let all = all.filter_map(|step| self.after(step));
        match all.min_by(|one, other| hash(one).cmp(&hash(other))) {
            None => (self.end)(&self.path),
            next => self.leave(|on| on.pass(next, Self::settle)),
        }
    }

    /// The steps of a server that may as well come first.
    fn early_steps(&self, server: ServerId) -> impl Iterator<Item = &'static LocalStep> {
        let (world, node) = (self.world(), self.world().node(server));
        let is_safe = || disks_are_safe(world.budget) && !self.may_lead_alone(server);
        let own = match &node.process.state {
            None => Some(Action::Restart(server)),
            Some(_) if !node.process.unsaved.is_empty() && is_safe() => Some(Action::Flush(server)),
            Some(_) => None,
        };
        let deliveries = match node == self.path[0].node(server) {
            true => &[], // None was early when the stride began.
            false => self.model.deliveries(node),
        };
        let deliveries = deliveries
            .iter()
            .copied()
            .filter(|step| step.timing == Timing::Early);
        let own = own.and_then(|action| self.model.step_of(world, action));
        own.into_iter().chain(deliveries)
    }

    /// Whether a server could come to lead too soon: one that needs nobody else gives up only before its epoch has begun. Once it has, no
    /// silence matters to it any more.
    fn may_lead_alone(&self, server: ServerId) -> bool {
        let membership = &self.model.zab.config.membership;
        self.world().budget.timeouts > 0 && membership.is_quorum(&ServerSet::of(server))
    }

    /// Whether a LOOKING server would follow somebody who does not lead. It hears nothing new there, so it may as well join when that server
    /// leads.
    fn is_premature(&self, step: &LocalStep) -> bool {
        let of = |server| role(self.world().server(server).get());
        match (of(step.server), role(step.after.get())) {
            (Some(Role::Looking(_)), Some(Role::Following(follower))) => {
                !matches!(of(follower.leader), Some(Role::Leading(_)))
            }
            _ => false,
        }
    }
}
