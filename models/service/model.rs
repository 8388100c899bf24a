//! Evaluates the invariants of the service model, and implements the checker's traits for it.

use super::invariants::{Footprint, Invariant};
use super::state::{World, chain};
use super::{Action, Model, NAME, convergence, diagram, explain, hash_of_sessions, mutants};
use explore::checked::StateLine;
use explore::checked::{Checked, ModelInfo, ids};
use explore::display::svg::Diagram;
use explore::exploration::Exploration;
use explore::properties::{self, IndexedProperties};
use search::engine::Expand;
use search::intern::{fingerprint, mix};
use serde_json::{Value, json};
use stateright::Property;

/// Bit sets of properties. The invariants come first, in the order of [`Model::checked`], and their
/// witnesses follow in the same order.
#[derive(Clone, Copy, Default)]
pub struct Masks {
    /// The properties with each footprint.
    by_footprint: [u64; 4],
    /// The invariants that are evaluated at the end of a fault-free suffix.
    of_suffix: u64,
}

impl Masks {
    pub(super) fn of(checked: &[&Invariant], witnesses: bool) -> Self {
        let mut masks = Self::default();
        for (index, invariant) in checked.iter().enumerate() {
            let witness = u64::from(witnesses) << (checked.len() + index);
            masks.by_footprint[invariant.footprint as usize] |= 1 << index | witness;
            masks.of_suffix |= u64::from(convergence::IDS.contains(&invariant.id)) << index;
        }
        masks
    }
}

impl Model {
    /// Returns the invariants in `open` that a state violates, and the witnesses in `open` that it
    /// satisfies. States that agree in a footprint share the cached verdict for it.
    fn discover(&self, world: &World, open: u64) -> u64 {
        let Masks {
            by_footprint,
            of_suffix,
        } = self.masks;
        let mut found = 0;
        for footprint in [Footprint::Record, Footprint::Clients, Footprint::Trees] {
            let mask = by_footprint[footprint as usize];
            if open & mask != 0 {
                let key = (
                    hash_of(footprint, world),
                    u64::from(world.variant) << 8 | footprint as u64,
                );
                found |= self.verdicts.get(key, || self.evaluate(world, mask));
            }
        }
        let mut uncached = open & by_footprint[Footprint::World as usize];
        if uncached & of_suffix != 0 && self.converges(world) {
            uncached &= !of_suffix;
        }
        for (id, _) in &world.record.violations {
            let index = self
                .checked
                .iter()
                .position(|invariant| invariant.id == *id);
            found |= index.map_or(0, |index| 1 << index);
        }
        (found | self.evaluate(world, uncached)) & open
    }

    fn evaluate(&self, world: &World, mut properties: u64) -> u64 {
        let mut found = 0;
        while properties != 0 {
            let index = properties.trailing_zeros() as usize;
            properties &= properties - 1;
            let is_found = match index.checked_sub(self.checked.len()) {
                None => (self.checked[index].violation)(self, world).is_some(),
                Some(index) => (self.checked[index].witness)(self, world),
            };
            found |= u64::from(is_found) << index;
        }
        found
    }
}

/// Returns a hash of the parts of `world` that a footprint includes.
fn hash_of(footprint: Footprint, world: &World) -> u64 {
    let log = mix(world.log.fingerprint(), 1);
    match footprint {
        Footprint::Record => world.record.fingerprint(),
        Footprint::Clients => chain(log, &world.clients),
        Footprint::Trees => {
            world
                .servers
                .iter()
                .fold(log ^ hash_of_sessions(world), |hash, server| {
                    let trees = server.cache.trees.get_or_init(|| {
                        fingerprint(&server.service.as_ref().map(|service| {
                            let local: Vec<_> = service.local_sessions().ids().collect();
                            (service.applied(), service.tree(), local)
                        }))
                    });
                    mix(hash ^ trees, 1)
                })
        }
        Footprint::World => fingerprint(world),
    }
}

impl IndexedProperties for Model {
    fn holds(&self, number: usize, world: &World) -> bool {
        self.discover(world, 1 << number) == 0
    }

    fn is_witness(&self, number: usize, world: &World) -> bool {
        self.discover(world, 1 << (self.checked.len() + number)) != 0
    }
}

impl stateright::Model for Model {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.initial_state(0, self.bounds.scenario)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.scenario.generator.is_none() {
            return self.enabled(world, actions);
        }
        let variants = (1..).zip(world.scenario.variants());
        actions.extend(variants.map(|(variant, scenario)| Action::Start { variant, scenario }));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let next = self.act(world, action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let checked = self.checked.iter().map(|it| ids(it.id, it.witness_id));
        properties::all(checked.enumerate(), self.witnesses)
    }
}

impl Expand for Model {
    type Memory = ();

    fn discovered(
        &self,
        (): &(),
        _: &[Property<Self>],
        open: u64,
        states: &[World],
    ) -> impl Iterator<Item = u64> {
        states.iter().map(move |world| self.discover(world, open))
    }
}

// This instantiates the generic search here, because the `check` program is not optimized.
impl From<Model> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Model) -> Self {
        Box::new(model)
    }
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let about = ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants(self.checked.iter().map(|it| ids(it.id, it.witness_id)));
        // A mutant can have several rows, which all have the same name.
        match mutants::ALL.iter().find(|case| case.mutant == self.mutant) {
            Some(case) => about.with_optional_mutant(Some(case.name)),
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

    fn explain(
        &self,
        property: &str,
        _: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        let invariant = super::invariants::ALL
            .iter()
            .find(|invariant| invariant.id == property)?;
        (invariant.violation)(self, world).or_else(|| world.record.violation(property).cloned())
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        diagram::of_path(self, path)
    }
}

/// Encodes an action for a trace file. The content of client messages is omitted, because the state
/// determines it.
fn saved(action: &Action) -> Value {
    match action {
        Action::Start { variant, .. } => json!({ "start": { "variant": variant } }),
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
            let src = envelope.src;
            let dst = envelope.dst;
            let message = &envelope.message;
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
        Action::Tick(server) => json!({ "tick": { "server": server } }),
        Action::Sweep => json!("sweep"),
        Action::Confirm(server) => json!({ "confirm": { "server": server } }),
        Action::Retransmit(server) => json!({ "retransmit": { "server": server } }),
    }
}
