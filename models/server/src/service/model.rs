//! Evaluates the invariants of the model, and implements the checker's traits for it.

use super::invariants::{Footprint, Invariant};
use super::state::{World, chain};
use super::steps::Input;
use super::{Action, Model, convergence, diagnosis, diagram, explain, hash_of_sessions, mutants};
use keepright_engine::explore::checked::{Checked, ModelInfo, StateLine};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::svg::Diagram;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::search::engine::{self, Expand, Successor};
use keepright_engine::search::intern::{fingerprint, mix};
use serde_json::{Value, json};
use stateright::Property;

/// Bit sets of properties. The invariants come first, in the order of [`Model::checked`], and their
/// witnesses follow in the same order.
#[derive(Clone, Copy, Default)]
pub struct Masks {
    /// The properties with each footprint.
    by_footprint: [u64; 6],
    /// The invariants that are evaluated at the end of a fault-free run.
    of_convergence: u64,
}

impl Masks {
    pub(super) fn of(checked: &[&Invariant], witnesses: bool) -> Self {
        let mut masks = Self::default();
        for (index, invariant) in checked.iter().enumerate() {
            let witness = u64::from(witnesses) << (checked.len() + index);
            masks.by_footprint[invariant.footprint as usize] |= 1 << index | witness;
            masks.of_convergence |= u64::from(convergence::IDS.contains(&invariant.id)) << index;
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
            of_convergence,
        } = self.masks;
        let mut found = 0;
        for footprint in [
            Footprint::Record,
            Footprint::Clients,
            Footprint::Log,
            Footprint::Trees,
            Footprint::Servers,
        ] {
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
        if uncached & of_convergence != 0 && self.converge(world).is_none() {
            uncached &= !of_convergence;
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

    /// Returns an invariant other than those of convergence that a state of a fault-free run
    /// violates, with a description.
    pub(crate) fn find_violation(&self, world: &World) -> Option<(&'static str, String)> {
        if world.has_failed() {
            return world.record.violations.first().cloned();
        }
        let safety = ((1 << self.checked.len()) - 1) & !self.masks.of_convergence;
        let invariant = self
            .checked
            .get(self.discover(world, safety).trailing_zeros() as usize)?;
        Some((invariant.id, (invariant.violation)(self, world)?))
    }

    /// Calls `found` with each successor of `world`. A transition consists of one action and the
    /// timely inputs that follow from it. `visit` receives the state after each of its steps.
    fn transitions(
        &self,
        world: &World,
        visit: &mut dyn FnMut(&World),
        found: &mut dyn FnMut(World),
    ) {
        let mut actions = Vec::with_capacity(32);
        stateright::Model::actions(self, world, &mut actions);
        for action in actions {
            let mut next = self.successor(world, action);
            if next != *world {
                visit(&next);
                self.drain(&mut next, visit);
                found(next);
            }
        }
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
        Footprint::Log => log ^ hash_of_sessions(world),
        Footprint::Servers => world.hash_of_servers() ^ hash_of_sessions(world),
        Footprint::Trees => {
            world
                .servers
                .iter()
                .fold(log ^ hash_of_sessions(world), |hash, server| {
                    let trees = server.cache.trees.get_or_init(|| {
                        fingerprint(&server.service().map(|service| {
                            let local: Vec<_> = service.local_sessions().ids().collect();
                            let snapshot = diagnosis::snapshot(server);
                            (
                                service.applied(),
                                service.tree(),
                                local,
                                snapshot,
                                service.mismatch(),
                            )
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
        let next = self.successor(world, action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let checked = self.checked.iter().map(|it| it.ids());
        properties::all(checked.enumerate(), self.witnesses)
    }
}

impl Expand for Model {
    type Memory = ();

    fn successors(&self, (): &(), states: &[World], found: &mut Vec<Successor<World>>) {
        for (parent, world) in states.iter().enumerate() {
            self.transitions(world, &mut |_| {}, &mut |state| {
                if state != *world {
                    let hash = engine::fingerprint(&state);
                    found.push(Successor {
                        hash,
                        parent,
                        state,
                    });
                }
            });
        }
    }

    fn step_sequences(&self, world: &World) -> Option<Vec<Vec<World>>> {
        let steps = std::cell::RefCell::new(Vec::new());
        let mut all = Vec::new();
        let mut visit = |world: &World| steps.borrow_mut().push(world.clone());
        self.transitions(world, &mut visit, &mut |_| all.push(steps.take()));
        Some(all)
    }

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

// This instantiates the generic search here, because `check-server` is not optimized.
impl From<Model> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Model) -> Self {
        Box::new(model)
    }
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        // A mutant can have several cases, which all have the same name.
        let case = mutants::ALL.iter().find(|case| case.mutant == self.mutant);
        ModelInfo::unmodified(
            self.bounds.scenario.layer.name(),
            self.bounds.to_string(),
            self.bounds.flags(),
        )
        .with_invariants(self.checked.iter().map(|it| it.ids()))
        .with_differences(self.differences())
        .with_optional_mutant(case.map(|case| case.name))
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
        let invariant = super::invariants::of(world.scenario.layer)
            .find(|invariant| invariant.id == property)?;
        (invariant.violation)(self, world).or_else(|| world.record.violation(property).cloned())
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        diagram::of_path(self, path)
    }

    fn epilogue(&self, last: &World, id: &str) -> String {
        let Some(failure) = convergence::IDS
            .contains(&id)
            .then(|| self.converge(last))
            .flatten()
        else {
            return String::new();
        };
        let lines = explain::lines(None, &failure.world).into_iter();
        let lines = String::from_iter(lines.map(|line| wrapped("    ", 7, &line.text) + "\n"));
        format!(
            "\nThe fault-free run loses the messages in flight, and ends in this state:\n{lines}"
        )
    }
}

/// Encodes an action for a trace file. Its description identifies it, except that two messages or
/// two dropped connections can have the same description.
fn saved(action: &Action) -> Value {
    match action {
        Action::Start { variant, .. } => json!(format!("variant {variant} starts")),
        Action::DeliverLate { index, .. } => json!(format!("{action:?} ({index})")),
        Action::Deliver(envelope) | Action::Timely(_, Input::Peer(envelope)) => {
            let message = format!("{:?}", envelope.message);
            json!({ "deliver": { "from": envelope.src, "to": envelope.dst, "message": message } })
        }
        _ => json!(format!("{action:?}")),
    }
}
