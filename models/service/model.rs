//! Evaluates the invariants of the service model, and implements the checker's traits for it.

use super::state::World;
use super::{Action, Model, NAME, diagram, explain, invariants, mutants};
use display::svg::Diagram;
use explore::checked::StateLine;
use explore::checked::{Checked, InvariantIds, ModelInfo};
use explore::properties::{self, IndexedProperties};
use search::engine::Expand;
use search::intern::fingerprint;
use search::memo::Key;
use serde_json::{Value, json};
use stateright::Property;
use std::cell::Cell;

/// The invariants that hold and the witnesses that are found in a state, as bit sets indexed like
/// the list of invariants.
#[derive(Clone, Copy)]
pub struct Evaluated {
    holds: u32,
    witnessed: u32,
}

thread_local! {
    /// The last verdict that this thread looked up.
    static LAST_VERDICT: Cell<Option<(Key, Evaluated)>> = const { Cell::new(None) };
}

impl Model {
    /// Returns the cached verdict for a state. The key omits the network and the budgets, so many
    /// states share a verdict. The last verdict is also kept per thread, because the engine queries
    /// each property of a state in sequence.
    fn verdict(&self, world: &World) -> Evaluated {
        let servers = fingerprint(&(&world.servers, world.log));
        let clients = fingerprint(&(&world.clients, world.record));
        let key = (servers, clients ^ self.id.rotate_right(8));
        LAST_VERDICT.with(|last| match last.get() {
            Some((known, verdict)) if known == key => verdict,
            _ => {
                let verdict = self.verdicts.get(key, || self.evaluate(world));
                last.set(Some((key, verdict)));
                verdict
            }
        })
    }

    fn evaluate(&self, world: &World) -> Evaluated {
        let (mut holds, mut witnessed) = (!world.record.broken, 0);
        for (i, invariant) in invariants::ALL.iter().enumerate() {
            if !self.ids.contains(&invariant.id) {
                continue;
            }
            if (invariant.violation)(self, world).is_some() {
                holds &= !(1 << i);
            }
            witnessed |= u32::from((invariant.witness)(self, world)) << i;
        }
        Evaluated { holds, witnessed }
    }

    /// Returns the ids of the checked invariants that a state violates.
    pub fn broken(&self, world: &World) -> impl Iterator<Item = &'static str> + use<'_> {
        let holds = self.verdict(world).holds;
        let all = invariants::ALL.iter().enumerate();
        all.filter(move |(i, _)| holds & (1 << i) == 0)
            .map(|(_, invariant)| invariant.id)
            .filter(|id| self.ids.contains(id))
    }
}

impl IndexedProperties for Model {
    fn holds(&self, number: usize, world: &World) -> bool {
        self.verdict(world).holds & (1 << number) != 0
    }

    fn is_witness(&self, number: usize, world: &World) -> bool {
        self.verdict(world).witnessed & (1 << number) != 0
    }
}

impl stateright::Model for Model {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.first.clone()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let candidates = self.candidate_actions(world).into_iter();
        actions.extend(candidates.filter(|action| self.is_possible(world, action)));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let next = self.act(world, action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let all = invariants::ALL.iter().enumerate();
        let checked = all.filter(|(_, invariant)| self.ids.contains(&invariant.id));
        let witnesses = checked.clone().filter(|_| self.witnesses);
        let always = checked.map(|(i, invariant)| properties::invariant(invariant.id, i));
        let sometimes =
            witnesses.map(|(i, invariant)| properties::witness(invariant.witness_id, i));
        always.chain(sometimes).collect()
    }

    fn format_action(&self, action: &Action) -> String {
        explain::describe_action(self, action)
    }
}

impl Expand for Model {
    type Memory = ();
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let checked = invariants::ALL.iter().filter(|i| self.ids.contains(&i.id));
        let named = |invariant: &invariants::Invariant| InvariantIds {
            id: invariant.id,
            witness_id: invariant.witness_id,
        };
        let about = ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants(checked.map(named));
        // A mutant can have several rows, which all have the same name.
        match mutants::ALL.iter().find(|case| case.mutant == self.mutant) {
            Some(case) => about.with_mutant(case.name, format!("{:?}", self.mutant)),
            None => about,
        }
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<StateLine> {
        explain::lines(before, world)
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        explain::sent(before, after)
    }

    fn action_to_json(&self, action: &Action) -> Value {
        saved(action)
    }

    fn violated(&self, world: &World) -> Vec<&'static str> {
        self.broken(world).collect()
    }

    fn explain(
        &self,
        property: &str,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        let number = invariants::ALL.iter().position(|i| i.id == property)?;
        let in_state = (invariants::ALL[number].violation)(self, world);
        if in_state.is_some() || world.record.broken & 1 << number == 0 {
            return in_state;
        }
        // A received message has violated the invariant. Repeating the step describes how.
        let repeated = step.map(|(before, action)| self.act_and_explain(before, *action));
        let mut violations = repeated.into_iter().flat_map(|(_, violations)| violations);
        let received = violations.find_map(|(id, how)| (id == property).then_some(how));
        received.or_else(|| Some("an earlier step violated it".to_owned()))
    }

    fn disable_caches(&mut self) {
        self.verify_cache = true;
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        diagram::of_path(self, path)
    }
}

/// Encodes an action for a trace file. The content of client messages is omitted, because the state
/// determines it.
fn saved(action: &Action) -> Value {
    match action {
        Action::Connect { client, server } => {
            json!({ "connect": { "client": client + 1, "server": server } })
        }
        Action::Send { client, .. } => json!({ "send": { "client": client + 1 } }),
        Action::Receive { client, .. } => json!({ "receive": { "client": client + 1 } }),
        Action::Disconnect { client, late } => {
            json!({ "disconnect": { "client": client + 1, "late": late } })
        }
        Action::DetectCrash(client) => json!({ "detect_crash": { "client": client + 1 } }),
        Action::DeliverLate { client, index } => {
            json!({ "deliver_late": { "client": client + 1, "connection": index } })
        }
        Action::Deliver(envelope) => {
            let (src, dst, message) = (envelope.src, envelope.dst, &envelope.message);
            json!({ "deliver": { "from": src, "to": dst, "message": message } })
        }
        Action::Commit(zxid) => json!({ "commit": { "zxid": zxid } }),
        Action::LearnCommit { server, zxid } => {
            json!({ "learn_commit": { "server": server, "zxid": zxid } })
        }
        Action::Elect { server, kept } => json!({ "elect": { "server": server, "kept": kept } }),
        Action::Follow(server) => json!({ "follow": { "server": server } }),
        Action::LoseLeader(server) => json!({ "lose_leader": { "server": server } }),
        Action::InstallSnapshot(server) => json!({ "install_snapshot": { "server": server } }),
        Action::Crash(server) => json!({ "crash": { "server": server } }),
        Action::Restart(server) => json!({ "restart": { "server": server } }),
        Action::Expire(client) => json!({ "expire": { "client": client + 1 } }),
        Action::Sweep => json!("sweep"),
        Action::Retransmit(server) => json!({ "retransmit": { "server": server } }),
    }
}
