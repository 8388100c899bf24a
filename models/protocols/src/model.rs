//! Implements the traits of stateright and of the checker for a protocol's model.

use super::bounds::Bounds;
use super::environment::{Action, Ensemble, Parts, World};
use super::explain;
use super::protocol::{Invariant, Protocol};
use keepright_engine::explore::checked::{Checked, InvariantIds, ModelInfo, StateLine};
use keepright_engine::explore::display::svg::Diagram;
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::search::engine::Expand;
use keepright_engine::search::memo::Memo;
use serde_json::Value;
use stateright::{Model, Property};

impl<P: Protocol> Ensemble<P> {
    /// Creates a model of the named mutant, if given. The model checks the invariants and claims in
    /// `ids`, and searches for their witnesses if `witnesses` is set.
    pub fn new(
        bounds: Bounds,
        mutant: Option<&'static str>,
        ids: Vec<&'static str>,
        witnesses: bool,
    ) -> Self {
        let mut mutants = P::INVARIANTS.iter().flat_map(|invariant| invariant.mutants);
        let chosen = mutants.find(|(name, ..)| Some(*name) == mutant);
        Self {
            protocol: P::new(&bounds, chosen.map(|(_, rule, _)| *rule)),
            bounds,
            mutant,
            ids,
            witnesses,
            reachability: Memo::default(),
            parts: Parts::default(),
        }
    }

    /// Describes how a state violates the invariant or claim with this index, if it does.
    fn violation(&self, number: usize, world: &World<P>) -> Option<String> {
        match number.checked_sub(P::INVARIANTS.len()) {
            None => (P::INVARIANTS[number].broken)(self, world),
            Some(claim) => (P::CLAIMS[claim].found)(self, world),
        }
    }

    /// Returns the index of the invariant or claim with this id.
    fn index(id: &str) -> Option<usize> {
        let invariant = P::INVARIANTS.iter().position(|known| known.id == id);
        let claim = P::CLAIMS.iter().position(|known| known.id == id);
        invariant.or(claim.map(|index| P::INVARIANTS.len() + index))
    }
}

/// The claims are numbered after the invariants.
impl<P: Protocol> IndexedProperties for Ensemble<P> {
    fn holds(&self, number: usize, world: &World<P>) -> bool {
        self.violation(number, world).is_none()
    }

    fn is_witness(&self, number: usize, world: &World<P>) -> bool {
        (P::INVARIANTS[number].witness)(self, world)
    }
}

impl<P: Protocol> Model for Ensemble<P> {
    type State = World<P>;
    type Action = Action<P>;

    fn init_states(&self) -> Vec<World<P>> {
        vec![self.first()]
    }

    fn actions(&self, world: &World<P>, actions: &mut Vec<Action<P>>) {
        actions.append(&mut self.candidate_actions(world));
    }

    fn next_state(&self, world: &World<P>, action: Action<P>) -> Option<World<P>> {
        self.act(world, &action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = Vec::new();
        for id in &self.ids {
            let number = Self::index(id).expect("the protocol has this property");
            all.push(properties::invariant(id, number));
            if let Some(invariant) = P::INVARIANTS.get(number).filter(|_| self.witnesses) {
                all.push(properties::witness(invariant.witness_id, number));
            }
        }
        all
    }

    fn format_action(&self, action: &Action<P>) -> String {
        explain::describe_action(&self.protocol, action)
    }
}

impl<P: Protocol> Expand for Ensemble<P> {
    type Memory = ();
}

impl<P: Protocol> Checked for Ensemble<P> {
    fn info(&self) -> ModelInfo {
        let name = P::INFO.name;
        let bounds = self.bounds;
        let mut info = ModelInfo::unmodified(name, bounds.to_string(), bounds.flags())
            .with_optional_mutant(self.mutant);
        for &id in &self.ids {
            match P::INVARIANTS.iter().find(|invariant| invariant.id == id) {
                Some(&Invariant { witness_id, .. }) => {
                    info.invariants.push(InvariantIds { id, witness_id })
                }
                None => info.flags = format!("--claim {id} {}", info.flags),
            }
        }
        info
    }

    fn lines(&self, before: Option<&World<P>>, world: &World<P>) -> Vec<StateLine> {
        explain::lines(&self.protocol, before.unwrap_or(world), world)
    }

    fn sent(&self, before: &World<P>, after: &World<P>) -> Vec<String> {
        explain::sent(&self.protocol, before, after)
    }

    fn action_to_json(&self, action: &Action<P>) -> Value {
        explain::saved(action)
    }

    fn explain(
        &self,
        property: &str,
        _: Option<(&World<P>, &Action<P>)>,
        world: &World<P>,
    ) -> Option<String> {
        self.violation(Self::index(property)?, world)
    }

    fn diagram(&self, path: &[(World<P>, Option<Action<P>>)]) -> Diagram {
        explain::diagram(self, path)
    }
}
