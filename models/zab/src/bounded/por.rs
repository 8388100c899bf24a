//! Partial-order reduction (`--por`): combines several steps into one macro step and stores only
//! its final state.
//!
//! The search takes a step immediately if the step disables no other step. It postpones a crash or
//! timeout until the server takes its next role. The invariants are still evaluated in every
//! intermediate state, and a macro step ends at the first violation.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::action::Action;
use super::faults;
use super::model::{Environment, Setting};
use super::state::{Budget, HashSums, LocalStep, Process, Timing, World};
use super::successors::SuccessorCache;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Elections, Message, Role, State};
use smallvec::SmallVec;

impl Setting {
    /// Returns whether the reduction may use the rules that are arguments about Zab. They assume
    /// the election oracle and no flow control. The other rules hold for any actor.
    pub(super) fn has_zab_por(&self) -> bool {
        self.elections == Elections::External && !self.flow_control
    }
}

impl Timing {
    /// Classifies an action that changes a server from `before` to `after`.
    pub fn of(setting: &Setting, action: Action, before: &Process, after: &Process) -> Self {
        let is_early = match action {
            Action::Deliver(_) | Action::Heartbeat(_) if before == after => true,
            _ if !setting.has_zab_por() => return Self::Any,
            Action::Deliver(envelope) => match envelope.message {
                Message::Commit(_) => before.follows(),
                Message::FollowerInfo(_) => has_started(before) && has_started(after),
                _ => false,
            },
            _ => false,
        };
        let has_role = !matches!(after.role(), None | Some(Role::Looking));
        if is_early {
            Self::Early
        } else if action.spends() != 0 && !has_role {
            Self::Late
        } else {
            Self::Any
        }
    }
}

/// Returns whether a server leads an epoch that a quorum has promised.
fn has_started(process: &Process) -> bool {
    process.state.as_ref().and_then(State::broadcast).is_some()
}

/// Returns whether the budgets of all faults that can lose a pending save are used up.
fn disks_are_safe(budget: Budget) -> bool {
    budget.crashes == 0 && budget.outages == 0 && budget.disk_errors == 0
}

/// A macro step under construction.
struct MacroStep<'a, F> {
    model: &'a Environment,
    memory: &'a SuccessorCache,
    /// The initial state, followed by the state after each step. The later states have no
    /// fingerprint yet.
    path: SmallVec<[World; 12]>,
    /// The callback that receives each completed path.
    end: F,
}

impl Environment {
    /// Calls `end` once for each macro step from `world`, with the states after its steps. These
    /// states have no fingerprints. The search stores only the last state.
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
        let mut shared = Vec::new();
        faults::outage_actions(self, world, &mut shared);
        faults::replacements(self, world, &mut shared);
        for action in shared {
            let next = self.successor(memory, world, action);
            macro_step.pass(next, MacroStep::take_early_steps);
        }
    }
}

impl<F: FnMut(&[World])> MacroStep<'_, F> {
    fn world(&self) -> &World {
        &self.path[self.path.len() - 1]
    }

    /// Returns the state after a step, or `None` if the step changes nothing.
    fn after(&self, step: &LocalStep) -> Option<World> {
        let world = self.world();
        let mut effects = step.remote_effects.iter();
        let is_void = step.after == world.server(step.server)
            && step.spends == 0
            && effects.all(|remote| remote.is_repetition(&world.node(remote.to).inbox));
        let budget = world.budget.without(step.spends);
        (!is_void || step.updates_record)
            .then(|| self.model.after_one(self.memory, world, step, budget))?
    }

    fn after_action(&self, action: Action) -> Option<World> {
        self.after(self.model.step_of(self.world(), action)?)
    }

    /// Appends `next` to the path, if it exists, and continues with `on`.
    fn pass(&mut self, next: Option<World>, on: impl FnOnce(&mut Self)) {
        if let Some(next) = next {
            self.path.push(next);
            on(self);
            self.path.pop();
        }
    }

    /// Continues with `on` from an intermediate state. If that state violates an invariant, ends
    /// the macro step there instead.
    fn continue_if_safe(&mut self, on: impl FnOnce(&mut Self)) {
        let cache = &self.memory.intermediate;
        if self.model.satisfies_invariants(cache, self.world()) {
            on(self);
        } else {
            (self.end)(&self.path);
        }
    }

    fn take(&mut self, step: &LocalStep) {
        if self.model.setting.has_zab_por() && self.is_premature(step) {
            return;
        }
        // With a single server, postponing would hide every state in which it is not the leader.
        if step.timing == Timing::Late && self.world().nodes.len() > 1 {
            self.pass(self.after(step), |on| on.take_role(step.server));
        } else {
            self.pass(self.after(step), Self::take_early_steps);
        }
    }

    /// Branches over every role that a server can take after it lost its role.
    fn take_role(&mut self, server: ServerId) {
        if self.world().server(server).state.is_none() {
            return match self.after_action(Action::Restart(server)) {
                None => self.take_early_steps(), // The server cannot start from this disk.
                up => self.continue_if_safe(|on| on.pass(up, |on| on.take_role(server))),
            };
        }
        self.continue_if_safe(|on| {
            for leader in on.world().ids() {
                let elect = Action::Elect { server, leader };
                if let Some(step) = on.model.step_of(on.world(), elect) {
                    on.take(step);
                }
            }
        });
    }

    /// Takes early steps until none is left.
    fn take_early_steps(&mut self) {
        match self.after_early_step() {
            None => (self.end)(&self.path),
            next => self.continue_if_safe(|on| on.pass(next, Self::take_early_steps)),
        }
    }

    /// Returns the state after one early step, or `None` if there is no such step.
    fn after_early_step(&self) -> Option<World> {
        let all = self.world().ids().flat_map(|id| self.early_steps(id));
        // Any order is correct. Choosing by hash makes the final state independent of server ids.
        let hash = |world: &World| HashSums::of(world).seal(world.budget);
        let mut all = all.filter_map(|step| self.after(step));
        if self.model.setting.symmetry {
            all.min_by_key(hash)
        } else {
            all.next()
        }
    }

    /// Returns the steps of a server that can be taken immediately.
    fn early_steps(&self, server: ServerId) -> impl Iterator<Item = &'static LocalStep> {
        let world = self.world();
        let node = self.world().node(server);
        let is_safe = || {
            self.model.setting.has_zab_por()
                && disks_are_safe(world.budget)
                && !self.may_lead_alone(server)
        };
        let own = match &node.process.state {
            None => Some(Action::Restart(server)),
            Some(_) if !node.process.unsaved.is_empty() && is_safe() => Some(Action::Flush(server)),
            Some(_) => None,
        };
        let deliveries = if node == self.path[0].node(server) {
            &[] // No delivery to this node was early at the start of the macro step.
        } else {
            self.model.deliveries(node)
        };
        let others = self.model.setting.heartbeats.then(|| {
            self.model
                .own_steps_of(&self.memory.nodes, node, world.budget)
        });
        let early = deliveries
            .iter()
            .chain(others.into_iter().flatten())
            .filter(|step| step.timing == Timing::Early);
        let own = own.and_then(|action| self.model.step_of(world, action));
        own.into_iter().chain(early.copied())
    }

    /// Returns whether flushing early could hide a timeout. A server that is a quorum by itself can
    /// time out only before its epoch starts, and flushing starts that epoch.
    fn may_lead_alone(&self, server: ServerId) -> bool {
        let membership = &self.model.zab.config.membership;
        self.world().budget.timeouts > 0 && membership.is_quorum(&ServerSet::of(server))
    }

    /// Returns whether the step makes a LOOKING server follow a server that is not leading. The
    /// follower would receive nothing new, so the step can wait until that server leads.
    fn is_premature(&self, step: &LocalStep) -> bool {
        let of = |server| self.world().server(server).get().role();
        match (of(step.server), step.after.role()) {
            (Some(Role::Looking), Some(Role::Following(follower))) => {
                !matches!(of(follower.leader), Some(Role::Leading(_)))
            }
            _ => false,
        }
    }
}
