//! Evaluates the invariants of the replica model, and implements the checker's traits for it.

use crate::replica::actions::{Action, Network};
use crate::replica::state::World;
use crate::replica::violation::{RECOVERS, ZAB};
use crate::replica::{Model, NAME, explain};
use explore::checked::{Checked, ModelInfo, StateLine, ids};
use explore::display::style::wrapped;
use explore::display::svg::Diagram;
use explore::exploration::Exploration;
use explore::properties::{self, IndexedProperties};
use search::engine::{Expand, Successor, fingerprint};
use serde_json::Value;
use stateright::Property;

/// The invariants that a state violates and the witnesses that it satisfies, as bit sets indexed
/// like the checked invariants.
#[derive(Clone, Copy)]
pub struct Verdict {
    violated: u32,
    witnessed: u32,
}

impl Model {
    /// Returns the verdict for a state. The cached part omits the network and the budgets, so many
    /// states share it.
    fn verdict(&self, world: &World) -> Verdict {
        let bits = |is_set: &dyn Fn(&crate::replica::invariants::Invariant) -> bool| {
            let all = self.checked.iter().enumerate();
            all.fold(0, |bits, (index, it)| bits | u32::from(is_set(it)) << index)
        };
        if let Some(violation) = world.violation {
            let violated = bits(&|invariant| invariant.id == violation.id);
            return Verdict {
                violated,
                witnessed: 0,
            };
        }
        let verdicts = &self.verdicts[usize::from(world.skips_suffix())];
        verdicts.get(world.key(), || Verdict {
            violated: bits(&|invariant| self.check_state(invariant.id, world).is_some()),
            witnessed: bits(&|invariant| self.has_witnesses && (invariant.witness)(world)),
        })
    }

    /// Describes the violation of an invariant that is evaluated on states.
    fn check_state(&self, id: &str, world: &World) -> Option<&'static str> {
        match id {
            ZAB => self.check_protocol(world),
            RECOVERS => Some(&self.check_recovery(world)?.why),
            _ => None,
        }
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
        self.enabled(world, &mut actions);
        for action in actions {
            let mut next = world.clone();
            self.act(&mut next, action, Network::OfScenario);
            if next != *world {
                visit(&next);
                self.drain(&mut next, Network::OfScenario, visit);
                found(next);
            }
        }
    }
}

impl IndexedProperties for Model {
    fn holds(&self, index: usize, world: &World) -> bool {
        self.verdict(world).violated & 1 << index == 0
    }

    fn is_witness(&self, index: usize, world: &World) -> bool {
        self.verdict(world).witnessed & 1 << index != 0
    }
}

impl stateright::Model for Model {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.initial_state()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.enabled(world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        self.act(&mut next, action, Network::OfScenario);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let checked = self.checked.iter().map(|it| ids(it.id, it.witness_id));
        properties::all(checked.enumerate(), self.has_witnesses)
    }
}

impl Expand for Model {
    type Memory = ();

    fn successors(&self, (): &(), states: &[World], found: &mut Vec<Successor<World>>) {
        for (parent, world) in states.iter().enumerate() {
            self.transitions(world, &mut |_| {}, &mut |state| {
                if state != *world {
                    let hash = fingerprint(&state);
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

    /// Looks up each verdict once, and not once for each property.
    fn discovered(
        &self,
        (): &(),
        _: &[Property<Self>],
        open: u64,
        states: &[World],
    ) -> impl Iterator<Item = u64> {
        states.iter().map(move |world| {
            let Verdict {
                violated,
                witnessed,
            } = self.verdict(world);
            (u64::from(violated) | u64::from(witnessed) << self.checked.len()) & open
        })
    }
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let scenario = self.scenario();
        ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_optional_mutant(self.mutant.map(|mutant| mutant.name()))
            .with_invariants(self.checked.iter().map(|it| ids(it.id, it.witness_id)))
            .with_sampling(scenario.walks > 0)
    }

    fn lines(&self, before: Option<&World>, world: &World) -> Vec<StateLine> {
        explain::lines(self, before, world)
    }

    fn sent(&self, before: &World, after: &World) -> Vec<String> {
        explain::sent(before, after)
    }

    fn action_to_json(&self, action: &Action) -> Value {
        explain::to_json(action)
    }

    fn explain(&self, id: &str, _: Option<(&World, &Action)>, world: &World) -> Option<String> {
        match world.violation {
            Some(violation) => (violation.id == id).then(|| violation.why.clone()),
            None => self.check_state(id, world).map(str::to_owned),
        }
    }

    fn diagram(&self, path: &[(World, Option<Action>)]) -> Diagram {
        explain::diagram(self, path)
    }

    fn epilogue(&self, last: &World, id: &str) -> String {
        let is_liveness = id == RECOVERS && last.violation.is_none();
        let Some(failure) = is_liveness.then(|| self.check_recovery(last)).flatten() else {
            return String::new();
        };
        let lines = explain::lines(self, None, &failure.world).into_iter();
        let lines = String::from_iter(lines.map(|line| wrapped("    ", 7, &line.text) + "\n"));
        format!(
            "\nThe fault-free run loses the messages in flight, and ends in this state:\n{lines}"
        )
    }
}

/// The conversion is defined here, so that the search is compiled with optimization.
impl From<Model> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Model) -> Self {
        Box::new(model)
    }
}
