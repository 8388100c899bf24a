//! Implements [`Checked`] for the Zab models, so that `check` can explore, explain and draw them.

use super::action::{Action, CrashOutcome};
use super::diagram;
use super::explain;
use super::model::Environment;
use super::state::{World, Writes};
use keepright_engine::explore::checked::{Checked, InvariantIds, ModelInfo, StateLine};
use keepright_engine::explore::coverage::Coverage;
use keepright_engine::explore::display::svg::Diagram;
use keepright_properties::Mutant;
use keepright_properties::invariants::{Invariant, LastStep};
use keepright_properties::prelude::*;
use keepright_types::ServerId;
use keepright_zab::StepOutcome;
use serde_json::{Value, json};

impl Checked for Environment {
    /// Compares two states in full. With symmetry reduction, states that differ only in server ids
    /// are equal.
    fn is_same(&self, one: &World, other: &World) -> bool {
        one == other
            || (1..self.renamings.len()).any(|index| self.renamings.is_image(index, one, other))
    }

    fn info(&self) -> ModelInfo {
        let named = |invariant: &Invariant<Writes>| InvariantIds {
            id: invariant.id,
            witness_id: invariant.witness_id,
        };
        let bounds = self.bounds;
        let about = ModelInfo::unmodified(self.setting.name, bounds.to_string(), bounds.flags())
            .with_invariants(self.invariants.iter().map(named))
            .with_differences(Some(self.differences()));
        match self.zab.mutant() {
            Mutant::Unmodified => about,
            mutant => about.with_optional_mutant(self.mutant.or(Some(&format!("{mutant:?}")))),
        }
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<StateLine> {
        explain::lines(before, world)
    }

    fn reason(&self, before: &World, action: &Action) -> Option<String> {
        if matches!(action, Action::Outage(_)) {
            return None; // An outage affects all servers, so no single handler gives a reason.
        }
        let server = action.server();
        let reason = match self.outcome(before.server(server).get(), *action)? {
            StepOutcome::Handled => return None,
            StepOutcome::Ignored(why) => format!("ignored: {why}"),
            StepOutcome::StartedElection(why) => format!("server {server} is LOOKING: {why}"),
        };
        Some(reason)
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        explain::sent(before, after)
    }

    fn action_to_json(&self, action: &Action) -> Value {
        saved(action)
    }

    fn violated(&self, world: &World) -> Vec<&'static str> {
        let predicate_count = self.invariants.len() + self.witnesses.len();
        let others = self.properties.iter().skip(predicate_count);
        let others = others.filter(|property| !(property.condition)(self, world));
        self.broken(world).chain(others.map(|p| p.name)).collect()
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        match Writes::invariants(&[property]).first() {
            Some(invariant) => self.explain_invariant(invariant, step, world),
            None => self.liveness.as_ref()?.explain(self, property, world),
        }
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        diagram::of_path(self, path)
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.coverage)
    }

    fn growing_field(&self) -> Option<(String, usize)> {
        self.most_varied_field()
    }

    fn epilogue(&self, last: &World, property: &str) -> String {
        let liveness = self.liveness.as_ref();
        liveness.map_or_else(String::new, |liveness| {
            liveness.describe_suffix(self, property, last)
        })
    }
}

impl Environment {
    /// Describes which servers violate an invariant, and with which values. Returns `None` if the
    /// invariant holds.
    pub fn explain_invariant(
        &self,
        invariant: &Invariant<Writes>,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        // A crashed server sends no messages, so an outage explains nothing.
        let step = step.filter(|(_, action)| !matches!(action, Action::Outage(_)));
        let of_step = step.and_then(|(before, action)| {
            let process = before.server(action.server()).get();
            let step = self.local_step(process, &before.budget, *action)?;
            let sent: Vec<_> = step.sent.iter().map(|e| (e.dst, &e.message)).collect();
            let step = LastStep {
                server: action.server(),
                before: process.state.as_ref(),
                disk: &process.disk,
                sent: &sent,
            };
            self.observe(world, |ensemble| invariant.explain(ensemble, Some(&step)))
        });
        of_step.or_else(|| self.observe(world, |ensemble| invariant.explain(ensemble, None)))
    }
}

/// Encodes an action for a trace file.
fn saved(action: &Action) -> Value {
    let crash = |(server, left): (ServerId, CrashOutcome)| {
        let CrashOutcome { kept, torn } = left;
        json!({ "server": server, "kept": kept, "torn": torn })
    };
    match action {
        Action::Deliver(envelope) => {
            let src = envelope.src;
            let dst = envelope.dst;
            let message = &envelope.message;
            json!({ "deliver": { "from": src, "to": dst, "message": message } })
        }
        Action::Flush(server) => json!({ "flush": { "server": server } }),
        Action::Elect { server, leader } => {
            json!({ "elect": { "server": server, "leader": leader } })
        }
        Action::Contact { server, contact } => {
            json!({ "contact": { "server": server, "contact": contact } })
        }
        Action::Finalize(server) => json!({ "finalize": { "server": server } }),
        Action::Write(server) => json!({ "write": { "server": server } }),
        Action::Timeout(server) => json!({ "timeout": { "server": server } }),
        Action::PeerTimeout { server, peer } => {
            json!({ "silence": { "server": server, "peer": peer } })
        }
        Action::Links { server, links } => {
            let links: Vec<_> = links.servers().iter().collect();
            json!({ "links": { "server": server, "with": links } })
        }
        Action::Report { server, report } => {
            json!({ "report": { "server": server, "fact": format!("{report:?}") } })
        }
        Action::Crash { server, left } => json!({ "crash": crash((*server, *left)) }),
        Action::Outage(outage) => {
            json!({ "outage": { "servers": Vec::from_iter(outage.of_servers().map(crash)) } })
        }
        Action::DiskError { server, torn } => {
            json!({ "disk_error": { "server": server, "torn": torn } })
        }
        Action::Wipe(server) => json!({ "wipe": { "server": server } }),
        Action::Alone(server) => json!({ "alone": { "server": server } }),
        Action::Discover { server, peers } => {
            let peers: Vec<_> = peers.servers().iter().collect();
            json!({ "discover": { "server": server, "with": peers } })
        }
        Action::Replicate { server, peer } => {
            json!({ "replicate": { "server": server, "peer": peer } })
        }
        Action::Restart(server) => json!({ "restart": { "server": server } }),
        Action::Snapshot(server) => json!({ "snapshot": { "server": server } }),
        Action::Expire { server, timer } => {
            json!({ "expire": { "server": server, "timer": timer } })
        }
        Action::Delay(server) => json!({ "delay": { "server": server } }),
        Action::Heartbeat(server) => json!({ "heartbeat": { "server": server } }),
    }
}
