//! Implements [`Checked`] for the unbounded model. Its states have the same type as those of the
//! bounded model, so most methods delegate.

use super::action::Action;
use super::cache::SearchCache;
use super::model::Unbounded;
use crate::bounded::model;
use crate::bounded::state::World;
use explore::checked::{Checked, ModelInfo, StateLine};
use explore::coverage::Coverage;
use explore::display::svg::Diagram;
use explore::display::table::grouped;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;

/// The name of the model.
pub const NAME: &str = "unbounded";

impl Checked for Unbounded {
    fn is_same(&self, one: &World, other: &World) -> bool {
        self.environment.is_same(one, other)
    }

    fn info(&self) -> ModelInfo {
        let inner = self.environment.info();
        ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants(inner.invariants.into_iter())
            .with_optional_mutant(inner.mutant.as_deref())
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<StateLine> {
        self.environment.lines(before, world)
    }

    fn reason(&self, before: &World, action: &Action) -> Option<String> {
        match action {
            Action::Step(step) => self.environment.reason(before, step),
            _ => None, // A combined action runs several handlers.
        }
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        self.environment.sent(before, after)
    }

    fn action_to_json(&self, action: &Action) -> Value {
        let step = self.environment.action_to_json(&action.step());
        let lost =
            |lost: &Option<model::Action>| lost.map(|lost| self.environment.action_to_json(&lost));
        match action {
            Action::Step(_) => step,
            Action::Join { lost: how, .. } => json!({ "join": step, "lost": lost(how) }),
            Action::StepDown(both) => {
                json!({ "lose": both.map(|(server, how)| json!([server, lost(&how)])) })
            }
            Action::BeginEpoch {
                accepted,
                apart,
                first,
                ..
            } => json!({ "begin": step, "accepted": accepted, "apart": apart, "first": first }),
            Action::Restart(_) => json!({ "restart": step }),
            Action::Reconfigure(_) => json!({ "replace": step }),
            Action::Compact { waits_for, .. } => json!({ "compact": step, "waits_for": waits_for }),
        }
    }

    fn violated(&self, world: &World) -> Vec<&'static str> {
        self.environment.violated(world)
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        if let Some((before, action)) = step {
            let memory = SearchCache::default();
            let quotient = self.quotient(&memory);
            let mut draft = quotient.draft(before);
            self.transition(&quotient, &mut draft, *action);
            if let Some(broken) = draft.broken.filter(|broken| broken.invariant == property) {
                return Some(broken.description.clone());
            }
        }
        let step = step.and_then(|(before, action)| match action {
            Action::Step(step) => Some((before, step)),
            _ => None,
        });
        self.environment.explain(property, step, world)
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        let step =
            |(world, action): &(World, Option<Action>)| (world.clone(), action.map(Action::step));
        let path: Vec<_> = path.iter().map(step).collect();
        self.environment.diagram(&path)
    }

    fn remark(&self) -> Option<String> {
        let bounds = self.bounds;
        let pruned = self.pruned_steps.load(Relaxed);
        let steps = grouped(pruned as usize);
        (pruned > 0).then(|| {
            format!("{NAME} {bounds}: skipped {steps} steps that exceed the limit on epochs")
        })
    }

    /// States the result with its assumptions. Returns `None` if the result would be vacuous (one
    /// server or no writes), if wipes limit the total number of writes, or if the search skipped a
    /// step because of the limit on epochs.
    fn unbounded_claim(&self) -> Option<String> {
        let shared = self.bounds.shared;
        let max_in_flight = self.bounds.max_in_flight;
        let servers = shared.servers;
        if self.bounds.election {
            return Some(format!(
                "the election is safe for any number of crashes, timeouts and rounds, assuming \
                 {servers} voters, fixed membership and unchanging histories"
            ));
        }
        let is_vacuous = servers == 1 || max_in_flight == 0;
        if is_vacuous || shared.wipes > 0 || self.pruned_steps.load(Relaxed) > 0 {
            return None;
        }
        let assumptions = [
            (!shared.pending_saves, "instant saves, "),
            (shared.reconfigure.is_none(), "fixed membership, "),
            (shared.snapshots == 0, "no snapshots, "),
        ];
        let applicable = assumptions.into_iter().filter(|(applies, _)| *applies);
        let applicable: String = applicable.map(|(_, text)| text).collect();
        let plural = if max_in_flight == 1 { "" } else { "s" };
        Some(format!(
            "Zab is safe for any number of crashes, timeouts, epochs and writes, assuming \
             {servers} servers, at most {max_in_flight} transaction{plural} in flight, \
             {applicable}no disk loss, no counter overflow, no epoch ids and an election oracle"
        ))
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.environment.coverage()
    }
}
