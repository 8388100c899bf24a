//! Implements the traits of stateright and of the checker for a protocol's model.

use super::bounds::Bounds;
use super::environment::{Action, Ensemble, World};
use super::explain;
use super::protocol::Protocol;
use super::reachability::ReachabilityCache;
use display::svg::Diagram;
use explore::checked::StateLine;
use explore::checked::{Checked, InvariantIds, ModelInfo};
use explore::properties::{self, IndexedProperties};
use search::engine::Expand;
use serde_json::Value;
use stateright::{Model, Property};

impl<P: Protocol> Ensemble<P> {
    /// Creates a model with the rule `broken` disabled, if given. The model checks the invariants
    /// and claims in `ids`, and searches for their witnesses if `witnesses` is set.
    pub fn new(
        bounds: Bounds,
        broken: Option<P::Rule>,
        ids: Vec<&'static str>,
        witnesses: bool,
    ) -> Self {
        Self {
            protocol: P::new(&bounds, broken),
            bounds,
            broken,
            ids,
            witnesses,
            reachability: ReachabilityCache::default(),
        }
    }

    /// Creates the model of the unmodified protocol with all invariants and witnesses.
    pub fn unmodified(bounds: Bounds) -> Self {
        Self::new(bounds, None, Self::invariant_ids(), true)
    }

    pub fn invariant_ids() -> Vec<&'static str> {
        P::INVARIANTS.iter().map(|invariant| invariant.id).collect()
    }

    /// Describes how a state violates the invariant or claim with this index, if it does.
    fn violation(&self, number: usize, world: &World<P>) -> Option<String> {
        match number.checked_sub(P::INVARIANTS.len()) {
            None => (P::INVARIANTS[number].broken)(self, world),
            Some(claim) => (P::CLAIMS[claim].found)(self, world),
        }
    }

    /// Iterates over the indices and ids of the invariants and claims that this model checks.
    fn asked(&self) -> impl Iterator<Item = (usize, &'static str)> {
        let claims = P::CLAIMS.iter().map(|claim| claim.id);
        let all = P::INVARIANTS.iter().map(|invariant| invariant.id);
        let all = all.chain(claims).enumerate();
        all.filter(|(_, id)| self.ids.contains(id))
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
        actions.extend(self.candidate_actions(world));
    }

    fn next_state(&self, world: &World<P>, action: Action<P>) -> Option<World<P>> {
        self.act(world, &action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = Vec::new();
        for (number, id) in self.asked() {
            all.push(properties::invariant(id, number));
            if let (true, Some(invariant)) = (self.witnesses, P::INVARIANTS.get(number)) {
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
        let checked = P::INVARIANTS.iter();
        let checked = checked.filter(|invariant| self.ids.contains(&invariant.id));
        let named = checked.map(|invariant| InvariantIds {
            id: invariant.id,
            witness_id: invariant.witness_id,
        });
        let (name, bounds) = (P::INFO.name, self.bounds);
        let mut about =
            ModelInfo::unmodified(name, bounds.to_string(), bounds.flags()).with_invariants(named);
        let mut mutants = P::MUTANTS.iter();
        if let Some(mutant) = mutants.find(|mutant| Some(mutant.rule) == self.broken) {
            about = about.with_mutant(mutant.name, mutant.name.to_owned());
        }
        let claimed = P::CLAIMS.iter().find(|claim| self.ids.contains(&claim.id));
        if let Some(claim) = claimed {
            about.flags = format!("--claim {} {}", claim.id, about.flags);
        }
        about
    }

    fn lines(&self, before: Option<&World<P>>, world: &World<P>) -> Vec<StateLine> {
        explain::lines(&self.protocol, before, world)
    }

    fn sent(&self, before: &World<P>, after: &World<P>) -> Vec<String> {
        explain::sent(&self.protocol, before, after)
    }

    fn action_to_json(&self, action: &Action<P>) -> Value {
        explain::saved(action)
    }

    fn violated(&self, world: &World<P>) -> Vec<&'static str> {
        let asked = self.asked();
        let violated = asked.filter(|(number, _)| self.violation(*number, world).is_some());
        violated.map(|(_, id)| id).collect()
    }

    fn explain(
        &self,
        property: &str,
        _: Option<(&World<P>, &Action<P>)>,
        world: &World<P>,
    ) -> Option<String> {
        let (number, _) = self.asked().find(|(_, id)| *id == property)?;
        self.violation(number, world)
    }

    fn diagram(&self, path: &[(World<P>, Option<Action<P>>)]) -> Diagram {
        explain::diagram(self, path)
    }
}
