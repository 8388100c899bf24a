//! Searches for a shortest path from the end of a run to a violation.
//!
//! This is the breadth-first search of `check`, with the smallest bounds that reproduce the
//! scenario's bug.

use super::error::Error;
use super::run::Run;
use super::step::Step;
use crate::zab::bounds::Bounds;
use crate::zab::model::{Action, Environment};
use crate::zab::state::{Budget, World};
use crate::zab::successors::SuccessorCache;
use explore::properties::{self, IndexedProperties};
use search::engine::{self, End, Expand, Limits, Progress, Successor};
use stateright::{Model, Property};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The result of a search.
pub struct SearchResult {
    /// The path to a violation, if the search found one.
    pub steps: Option<Vec<Step>>,
    /// The number of distinct states that the search visited.
    pub states: usize,
    /// The number of levels that the search reached, including that of the first state.
    pub depth: usize,
    /// Whether the search visited every state within the bounds.
    pub is_complete: bool,
}

/// The number of states between two progress reports.
const PROGRESS_INTERVAL_STATES: usize = 1 << 13;

/// Searches from the end of `run`, and stops after approximately `states` states.
pub fn find(
    run: &mut Run,
    states: usize,
    progress: &(dyn Fn(usize, usize) + Sync),
) -> Result<SearchResult, Error> {
    let model = Continuation::from(run);
    let limits = Limits {
        max_states: Some(states),
        ..Limits::none(1)
    };
    let visited = AtomicUsize::new(0);
    let visit = |_: &World, depth: usize| {
        let visited = 1 + visited.fetch_add(1, Relaxed);
        if visited.is_multiple_of(PROGRESS_INTERVAL_STATES) {
            progress(visited, depth);
        }
    };
    let outcome = engine::search_and_visit(&model, limits, &Progress::default(), &visit);
    let path = outcome.discoveries.first();
    let path = path.map(|discovery| outcome.path(&model, discovery));
    let steps = path.map(|path| {
        // The model has no disconnected links, so the path first restores all of them.
        let disconnected = run.last().disconnected.clone();
        let repairs: Vec<_> = disconnected
            .iter()
            .map(|(a, b)| Step::Reconnect(*a, *b))
            .collect();
        for step in &repairs {
            run.push(*step)?;
        }
        let found = run.append_actions(path.steps.into_iter().map(|step| step.action))?;
        Ok::<_, Error>([repairs, found].concat())
    });
    Ok(SearchResult {
        steps: steps.transpose()?,
        states: outcome.distinct,
        depth: outcome.depth,
        is_complete: outcome.end == End::Complete,
    })
}

/// A scenario's model, with the last state of a run as its initial state.
struct Continuation {
    environment: Environment,
    start: World,
}

impl Continuation {
    fn from(run: &Run) -> Self {
        let world = &run.last().world;
        // Writes are numbered by the budget that has been used, so the numbering must continue.
        let written = run.model.bounds.writes - world.budget.writes;
        let smallest_bounds = run.scenario.smallest_bounds();
        let environment = run.scenario.with_bounds(Bounds {
            writes: written + smallest_bounds.writes,
            ..smallest_bounds
        });
        let nodes = world.ids().map(|id| {
            let node = world.node(id).get();
            let process = environment.intern_process(node.process.get().process.clone());
            let packets = node.inbox.iter().map(|packet| packet.get().clone());
            let mut inbox = environment.intern_envelopes(packets.collect());
            inbox.sort_by_key(|packet| packet.order());
            environment.intern_node(id, process, inbox)
        });
        let mut start = World {
            nodes: nodes.collect(),
            record: environment.intern_record(world.record.get().clone()),
            budget: Budget::of(&smallest_bounds),
            fingerprint: 0,
        };
        start.seal();
        Self { environment, start }
    }
}

impl Model for Continuation {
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

impl IndexedProperties for Continuation {
    fn holds(&self, number: usize, world: &World) -> bool {
        let property = &self.environment.properties[number];
        (property.condition)(&self.environment, world)
    }

    /// This search does not look for witnesses.
    fn is_witness(&self, _: usize, _: &World) -> bool {
        false
    }
}

impl Expand for Continuation {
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
