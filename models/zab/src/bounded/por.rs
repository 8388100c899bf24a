//! Partial-order reduction (`--por`): combines several steps into one macro step and stores only
//! its final state.
//!
//! The search takes a step at once if the step only adds messages to the network, or only starts a
//! server. Neither the messages nor the server have to take part in a run, so such a step disables
//! nothing. The reduction examines the result of each step, and assumes nothing about the handlers.
//!
//! The invariants are still evaluated in every intermediate state, and a macro step ends at the
//! first violation.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::faults;
use super::model::Environment;
use super::state::{HashSums, LocalStep, World};
use super::statuses::is_status;
use super::successors::SuccessorCache;
use smallvec::SmallVec;

/// The most steps in a macro step. Faulty servers could respond to each other forever.
const MAX_STEPS: usize = 200;

impl Environment {
    /// Calls `end` once for each macro step from `world`, with the states after its steps. These
    /// states have no fingerprints. The search stores only the last state.
    pub fn each_macro_step(
        &self,
        memory: &SuccessorCache,
        world: &World,
        mut end: impl FnMut(&[World]),
    ) {
        let mut path = SmallVec::<World, 12>::new();
        let mut complete = |first: World| {
            path.clear();
            path.push(first);
            while let Some(last) = path.last().filter(|_| path.len() < MAX_STEPS)
                && let Some(next) = self.after_early_step(memory, world, last)
                && self.satisfies_invariants(&memory.intermediate, last)
            {
                path.push(next);
            }
            end(&path);
        };
        for node in &world.nodes {
            let own = self.own_steps_of(&memory.nodes, *node, world.budget);
            let steps = self.deliveries(*node).iter().chain(own);
            steps
                .filter_map(|step| self.after_effective_step(memory, world, step))
                .for_each(&mut complete);
        }
        let mut shared = Vec::new();
        faults::outage_actions(self, world, &mut shared);
        faults::replacements(self, world, &mut shared);
        let next = |action| self.successor(memory, world, action);
        shared.into_iter().filter_map(next).for_each(complete);
    }

    /// Returns the state after a step, or `None` if the step changes nothing.
    fn after_effective_step(
        &self,
        memory: &SuccessorCache,
        world: &World,
        step: &LocalStep,
    ) -> Option<World> {
        let mut effects = step.remote_effects.iter();
        let is_void = step.after == world.server(step.server)
            && step.spends == 0
            && effects.all(|remote| remote.is_repetition(&world.node(remote.to).inbox));
        let budget = world.budget.without(step.spends);
        (!is_void || step.updates_record).then(|| self.after_one(memory, world, step, budget))?
    }

    /// Returns the state after one step that disables nothing, or `None` if `world` has no such
    /// step. `start` is the state in which the macro step began.
    fn after_early_step(
        &self,
        memory: &SuccessorCache,
        start: &World,
        world: &World,
    ) -> Option<World> {
        // The previous macro step has taken the early steps of the nodes that are unchanged.
        let nodes = world.nodes.iter();
        let changed = nodes.filter(|node| **node != start.node(node.id));
        let steps = changed.flat_map(|node| {
            let own = self.own_steps_of(&memory.nodes, *node, world.budget);
            self.deliveries(*node).iter().chain(own)
        });
        let early = steps.filter(|step| step.only_enables && !replaces_status(world, step));
        let mut all = early.filter_map(|step| self.after_effective_step(memory, world, step));
        if self.setting.symmetry {
            // Any order is correct. Choosing by hash makes the result independent of server ids.
            all.min_by_key(|world| HashSums::of(world).seal(world.budget))
        } else {
            all.next()
        }
    }
}

/// Returns whether a step sends a new status, which removes the previous one from its link.
fn replaces_status(world: &World, step: &LocalStep) -> bool {
    step.remote_effects.iter().any(|remote| {
        let inbox = &world.node(remote.to).get().inbox;
        let mut sent = remote.effect.sent.iter();
        sent.any(|it| is_status(it) && !inbox.contains(it))
    })
}
