//! The transition relation of the unbounded model.
//!
//! A transition applies an action (`steps.rs`), normalizes the result (`normalize.rs`), and
//! converts it to canonical form (`quotient.rs`).

use super::action::{Action, is_between_epochs};
use super::bounds::Bounds;
use super::election;
use super::quotient::{Quotient, QuotientCache, Retain};
use crate::zab::catalogue::{self, Spec};
use crate::zab::model::{Environment, Setting};
use crate::zab::properties::{EvaluationCache, properties};
use crate::zab::state::{Budget, Process, World};
use crate::zab::successors;
use explore::properties::IndexedProperties;
use search::engine::{self, Expand, Successor};
use stateright::{Model, Property};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use types::{ServerId, Zxid};
use verification::Mutant;
use zab::{Role, Stage};

/// The unbounded model of an ensemble.
pub struct Unbounded {
    /// The bounded model whose steps this model takes.
    pub environment: Environment,
    pub(crate) bounds: Bounds,
    properties: Vec<Property<Self>>,
    /// The number of steps that were skipped because they exceed the limit on epochs.
    pub(super) pruned_steps: AtomicU64,
}

/// The caches for one search.
#[derive(Default)]
pub struct SearchCache {
    pub(super) steps: successors::SuccessorCache,
    parts: QuotientCache,
    verdicts: EvaluationCache,
}

/// The limit on epochs per state if the bounds set none. Epoch sets are 64-bit masks. The
/// unmodified protocol never reaches this limit.
const MAX_LIVE_EPOCHS: u8 = 40;

impl Unbounded {
    /// Builds a model that checks the invariants in `ids`.
    pub fn new(bounds: Bounds, mutant: Mutant, ids: &[&str]) -> Self {
        let setting = Setting {
            keeps_obsolete: bounds.election,
            ..spec(bounds).setting
        };
        let mut budgets = bounds.uncounted();
        if bounds.election {
            budgets.writes = 0;
        }
        let environment = Environment::new(setting, budgets, mutant, ids, true);
        Self::of(environment, bounds)
    }

    /// Builds a model for the liveness check. The check starts from every state, so epochs overlap.
    /// With the real election, the model includes all four phases.
    pub(crate) fn for_liveness(bounds: Bounds, mutant: Mutant) -> Self {
        if !bounds.election {
            return Self::new(bounds.with_overlap(), mutant, &[]);
        }
        let spec = catalogue::find("ensemble").expect("it is in the catalogue");
        let mut budgets = bounds.uncounted();
        budgets.malformed_votes = 1;
        let environment = Environment::new(spec.setting, budgets, mutant, &[], true);
        Self::of(environment, bounds)
    }

    fn of(environment: Environment, bounds: Bounds) -> Self {
        let (properties, _) = properties(&environment.invariants, true);
        Self {
            environment,
            bounds,
            properties,
            pruned_steps: AtomicU64::new(0),
        }
    }

    /// Returns the transformations of this model's states.
    pub(crate) fn quotient<'a>(&'a self, memory: &'a SearchCache) -> Quotient<'a> {
        let (environment, cache) = (&self.environment, &memory.parts);
        Quotient { environment, cache }
    }

    /// Converts a state to canonical form. Returns `None` if the state exceeds the limit on epochs.
    pub(crate) fn canonical(&self, memory: &SearchCache, world: &World) -> Option<World> {
        let (mut next, numbering) = self.quotient(memory).canonical(world, self.retain());
        if numbering.trims() {
            // Trimming the shared prefix can make different messages equal, so normalize again.
            return self.canonical(memory, &self.normalize(memory, next));
        }
        if numbering.live_epochs() > self.bounds.epochs.unwrap_or(MAX_LIVE_EPOCHS).into() {
            self.pruned_steps.fetch_add(1, Relaxed);
            return None;
        }
        next.budget = Budget::of(&self.environment.bounds);
        if self.repeats_a_zxid(&next) {
            // Give the next write a different payload, so that the invariants see the conflict.
            next.budget.writes -= 1;
        }
        if is_between_epochs(world) {
            next.budget.timeouts = 0;
        }
        next.seal();
        Some(next)
    }

    /// Returns the information that renumbering must retain. With wipes, no prefix is trimmed,
    /// because a wiped disk loses even the shared transactions.
    pub(crate) fn retain(&self) -> Retain {
        let mut retain = Retain::MINIMAL;
        retain.leaders = !self.bounds.sorts_by_epoch();
        if self.bounds.shared.wipes > 0 {
            retain.after = Zxid::ZERO;
        }
        retain
    }

    /// Returns whether a leader is about to reuse a zxid. Only a mutant does this.
    fn repeats_a_zxid(&self, world: &World) -> bool {
        let mut next_zxids = world.ids().filter_map(|id| world.state(id)?.next_zxid());
        next_zxids.any(|zxid| world.record.proposed.iter().any(|known| known.zxid == zxid))
    }

    /// Returns the state after an action, or `None` if the action changes nothing or exceeds the
    /// bounds.
    fn successor(&self, memory: &SearchCache, world: &World, action: Action) -> Option<World> {
        let mut next = self.steps(memory).take(world, action)?;
        if !self.bounds.election {
            next = self.canonical(memory, &self.normalize(memory, next))?;
        } else if next
            .nodes
            .iter()
            .all(|node| election::is_tracked_round(&self.environment, &node.process))
        {
            next.budget = Budget::of(&self.environment.bounds);
            next.seal();
        } else {
            return None;
        }
        (next != *world).then_some(next)
    }

    /// Returns whether the leader has fewer transactions in flight than the limit.
    pub(crate) fn can_write(&self, world: &World, server: ServerId) -> bool {
        world.state(server).is_some_and(|state| {
            let history = &state.storage().history;
            let snapshot = history.snapshot();
            let old = snapshot.state.iter().filter(|old| old.zxid > Zxid::ZERO);
            old.count() + history.after(snapshot.zxid).count() < self.bounds.max_in_flight.into()
        })
    }
}

/// Returns the bounded model that this model wraps.
pub fn spec(bounds: Bounds) -> &'static Spec {
    let name = if bounds.election { "election" } else { "zab" };
    catalogue::find(name).expect("it is in the catalogue")
}

impl Model for Unbounded {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut worlds = self.environment.init_states();
        for world in worlds.iter_mut().filter(|_| self.bounds.election) {
            *world = election::saturated(&self.environment, world);
        }
        worlds
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.all_actions(&SearchCache::default(), world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.successor(&SearchCache::default(), world, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.properties.clone()
    }

    fn format_action(&self, action: &Action) -> String {
        format!("{action:?}")
    }
}

impl IndexedProperties for Unbounded {
    fn holds(&self, number: usize, world: &World) -> bool {
        self.environment.holds(number, world)
    }

    fn is_witness(&self, number: usize, world: &World) -> bool {
        self.environment.is_witness(number, world)
    }
}

impl Expand for Unbounded {
    type Memory = SearchCache;

    fn collisions(&self) -> f64 {
        self.environment.collisions()
    }

    fn grow_caches(memory: &mut SearchCache) {
        Environment::grow_caches(&mut memory.steps);
        memory.parts.grow();
        memory.verdicts.grow();
    }

    fn successors(
        &self,
        memory: &SearchCache,
        worlds: &[World],
        found: &mut Vec<Successor<World>>,
    ) {
        let mut actions = Vec::new();
        for (parent, world) in worlds.iter().enumerate() {
            self.all_actions(memory, world, &mut actions);
            for action in actions.drain(..) {
                if let Some(state) = self.successor(memory, world, action) {
                    let hash = engine::fingerprint(&state.fingerprint);
                    found.push(Successor {
                        hash,
                        parent,
                        state,
                    });
                }
            }
        }
    }

    fn counters(&self) -> Vec<&AtomicU64> {
        [vec![&self.pruned_steps], self.environment.counters()].concat()
    }

    fn pack(&self, worlds: &[World]) -> Option<Vec<u8>> {
        self.environment.pack(worlds)
    }

    fn unpack(&self, bytes: &[u8]) -> Option<Vec<World>> {
        self.environment.unpack(bytes)
    }

    fn numbers(&self, worlds: &[World]) -> Option<Vec<u32>> {
        self.environment.numbers(worlds)
    }

    fn numbered(&self, numbers: &[u32]) -> Vec<World> {
        self.environment.numbered(numbers)
    }

    fn discovered(
        &self,
        memory: &SearchCache,
        _: &[Property<Self>],
        open: u64,
        worlds: &[World],
    ) -> impl Iterator<Item = u64> {
        let asked = self.environment.open_predicates(open);
        worlds.iter().map(move |world| {
            let key = EvaluationCache::key(world);
            self.environment
                .discoveries(&memory.verdicts, world, key, asked)
                & open
        })
    }
}

/// Returns whether a server is a prospective leader that has not chosen its epoch yet.
pub fn discovers(process: &Process) -> bool {
    matches!(process.role(), Some(Role::Leading(leader)) if matches!(leader.stage, Stage::Discovery { .. }))
}
