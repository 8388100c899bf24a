//! The model without budgets as `check` explores and explains it: a state is one of the model with budgets.

use super::action::Action;
use super::model::Unbounded;
use crate::zab::model;
use crate::zab::state::World;
use display::svg::Diagram;
use explore::checked::{About, Checked};
use explore::coverage::Tally;
use explore::trace::Line;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;
use zab::Variant;

/// The name of the model.
pub const NAME: &str = "unbounded";

impl Checked for Unbounded {
    fn is_same(&self, one: &World, other: &World) -> bool {
        self.environment.is_same(one, other)
    }

    fn about(&self) -> About {
        let named = self.environment.about().invariants.into_iter();
        let bounds = self.bounds;
        let about = About::faithful(NAME, bounds.to_string(), bounds.flags()).checking(named);
        match self.environment.zab.config.variant {
            Variant::Faithful => about,
            variant => {
                let variant = format!("{variant:?}");
                about.broken(self.environment.mutant.unwrap_or(&variant), variant.clone())
            }
        }
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<Line> {
        self.environment.lines(before, world)
    }

    fn reason(&self, before: &World, action: &Action) -> Option<String> {
        match action {
            Action::Step(step) => self.environment.reason(before, step),
            _ => None, // It is made of several.
        }
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        self.environment.sent(before, after)
    }

    fn saved(&self, action: &Action) -> Value {
        let step = self.environment.saved(&action.step());
        let lost = |lost: &Option<model::Action>| lost.map(|lost| self.environment.saved(&lost));
        match action {
            Action::Step(_) => step,
            Action::Join { lost: how, .. } => json!({ "join": step, "lost": lost(how) }),
            Action::Lose(both) => {
                json!({ "lose": both.map(|(server, how)| json!([server, lost(&how)])) })
            }
            Action::Begin {
                accepted,
                apart,
                first,
                ..
            } => json!({ "begin": step, "accepted": accepted, "apart": apart, "first": first }),
            Action::Restart(_) => json!({ "restart": step }),
            Action::Replace(_) => json!({ "replace": step }),
            Action::Compact { waits_for, .. } => json!({ "compact": step, "waits_for": waits_for }),
        }
    }

    fn fallen(&self, world: &World) -> Vec<&'static str> {
        self.environment.fallen(world)
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        let step = step.and_then(|(before, action)| match action {
            Action::Step(step) => Some((before, step)),
            _ => None,
        });
        self.environment.explain(property, step, world)
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        let path: Vec<_> = path
            .iter()
            .map(|(world, action)| (world.clone(), action.map(Action::step)))
            .collect();
        self.environment.diagram(&path)
    }

    fn remark(&self) -> Option<String> {
        let bounds = self.bounds;
        if bounds.election {
            return Some(format!(
                "{NAME} {bounds}: the election alone, with any number of crashes, timeouts and rounds"
            ));
        }
        let more = [
            (", snapshots", bounds.snapshots),
            (", changes of the members", bounds.members.is_some()),
        ];
        let more: String = more
            .iter()
            .filter(|(_, has)| *has)
            .map(|(name, _)| *name)
            .collect();
        let faults = format!("any number of crashes, timeouts, elections{more}");
        Some(match self.left_out.load(Relaxed) {
            0 => format!(
                "{NAME} {bounds}: {faults}, epochs and writes; with at most {} transactions under way",
                bounds.entries
            ),
            left_out => format!(
                "{NAME} {bounds}: {faults} and writes. {left_out} steps led to more epochs, and were left out"
            ),
        })
    }

    fn tally(&self) -> Option<&Tally> {
        self.environment.tally()
    }
}
