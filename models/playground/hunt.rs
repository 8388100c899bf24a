//! A search from where the visitor is: the shortest way to a state that violates an invariant.
//!
//! It is the search of `check`, within the bounds that suffice for the bug of the scene. What it must never do: say that there is no way
//! where it has not looked everywhere within them.

use super::run::Run;
use super::step::Step;
use crate::zab::bounds::Bounds;
use crate::zab::model::{Action, Environment};
use crate::zab::state::{Budget, HashSums, World};
use crate::zab::successors::SuccessorCache;
use explore::properties::{self, IndexedProperties};
use search::engine::{self, End, Expand, Limits, Progress, Successor};
use stateright::{Model, Property};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// What a search has found.
pub struct Hunt {
    /// The way to a violation, if there is one.
    pub steps: Option<Vec<Step>>,
    /// How many states were visited, and how many steps away the last of them are.
    pub states: usize,
    pub depth: usize,
    /// Whether there was nothing left to visit.
    pub is_complete: bool,
}

/// How often the page hears how far the search is: after so many states.
const REPORT: usize = 1 << 13;

/// Searches from the end of a run, and visits about so many states at most.
pub fn hunt(
    run: &mut Run,
    states: usize,
    progress: &(dyn Fn(usize, usize) + Sync),
) -> Result<Hunt, String> {
    let onward = Onward::from(run);
    let limits = Limits {
        max_states: Some(states),
        ..Limits::none(1)
    };
    let visited = AtomicUsize::new(0);
    let look = |_: &World, depth: usize| {
        let visited = 1 + visited.fetch_add(1, Relaxed);
        if visited.is_multiple_of(REPORT) {
            progress(visited, depth);
        }
    };
    let outcome = engine::search_and_visit(&onward, limits, &Progress::default(), &look);
    let path = outcome.discoveries.first();
    let path = path.map(|discovery| outcome.path(&onward, discovery));
    let steps = path.map(|path| {
        // The network of the model holds nothing up.
        let cut = run.last().cut.clone();
        let mended: Vec<_> = cut.iter().map(|(a, b)| Step::Mend(*a, *b)).collect();
        for step in &mended {
            let next = run.after(run.last(), *step)?;
            run.stages.push(next);
        }
        let found = run.retrace(path.steps.into_iter().map(|step| step.action))?;
        Ok::<_, String>([mended, found].concat())
    });
    Ok(Hunt {
        steps: steps.transpose()?,
        states: outcome.distinct,
        depth: outcome.depth,
        is_complete: outcome.end == End::Complete,
    })
}

/// The model of a scene that begins where a run ends.
struct Onward {
    environment: Environment,
    start: World,
}

impl Onward {
    fn from(run: &Run) -> Self {
        let world = &run.last().world;
        // The number of a write is how many there were before it.
        let written = run.model.bounds.writes - world.budget.writes;
        let smallest = run.scene.smallest();
        let environment = run.scene.within(Bounds {
            writes: written + smallest.writes,
            ..smallest
        });
        let nodes = world.ids().map(|id| {
            let node = world.node(id).get();
            let process = environment.intern_process(node.process.get().process.clone());
            let letters = node.inbox.iter().map(|letter| letter.get().clone());
            let mut inbox = environment.intern_envelopes(letters.collect());
            inbox.sort_by_key(|letter| letter.order());
            environment.intern_node(id, process, inbox)
        });
        let mut start = World {
            nodes: nodes.collect(),
            record: environment.intern_record(world.record.get().clone()),
            budget: Budget::of(&smallest),
            fingerprint: 0,
        };
        start.fingerprint = HashSums::of(&start).seal(start.budget);
        Self { environment, start }
    }
}

impl Model for Onward {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.start.clone()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.environment.actions(world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.environment.next_state(world, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let all = self.environment.properties.iter().enumerate();
        all.map(|(number, property)| properties::invariant(property.name, number))
            .collect()
    }
}

impl IndexedProperties for Onward {
    fn holds(&self, number: usize, world: &World) -> bool {
        let property = &self.environment.properties[number];
        (property.condition)(&self.environment, world)
    }

    /// It looks for none.
    fn is_witness(&self, _: usize, _: &World) -> bool {
        false
    }
}

impl Expand for Onward {
    type Memory = SuccessorCache;

    fn collisions(&self) -> f64 {
        self.environment.collisions()
    }

    fn grow_caches(memory: &mut SuccessorCache) {
        Environment::grow_caches(memory);
    }

    fn successors(
        &self,
        memory: &SuccessorCache,
        worlds: &[World],
        found: &mut Vec<Successor<World>>,
    ) {
        self.environment.successors(memory, worlds, found);
    }

    fn step_sequences(&self, world: &World) -> Option<Vec<Vec<World>>> {
        self.environment.step_sequences(world)
    }

    fn discovered(
        &self,
        memory: &SuccessorCache,
        _: &[Property<Self>],
        open: u64,
        worlds: &[World],
    ) -> impl Iterator<Item = u64> {
        let properties = &self.environment.properties;
        self.environment
            .discovered(memory, properties, open, worlds)
    }
}
