//! The transition relation of the unbounded model.
//!
//! A transition applies an action (`steps.rs`), normalizes the result (`normalize.rs`), and
//! converts it to canonical form (`quotient.rs`). It works on a draft of the state (`draft.rs`),
//! and takes each change from a cache (`cache.rs`).

use super::action::Action;
use super::assumptions::Assumptions;
use super::bounds::Bounds;
use super::cache::{Quotient, SearchCache};
use super::draft::Draft;
use super::election;
use super::enabled::Deliveries;
use super::member::Member;
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::{Environment, Setting};
use crate::bounded::properties::{EvaluationCache, properties};
use crate::bounded::state::{Inbox, World};
use explore::properties::IndexedProperties;
use search::engine::{self, Expand, Successor, touch};
use search::intern::Interner;
use stateright::{Model, Property};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use verification::Mutant;

/// The unbounded model of an ensemble.
pub struct Unbounded {
    /// The bounded model whose steps this model takes.
    pub environment: Environment,
    pub(crate) bounds: Bounds,
    properties: Vec<Property<Self>>,
    assumptions: Assumptions,
    inboxes: Interner<Inbox>,
    members: Interner<Member>,
    /// The number of steps that were skipped because they exceed the limit on epochs.
    pub(super) pruned_steps: AtomicU64,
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

    /// Returns this model with only its invariants as properties.
    pub(crate) fn without_witnesses(mut self) -> Self {
        self.properties.truncate(self.environment.invariants.len());
        self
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
            assumptions: Assumptions::new(&environment),
            inboxes: Interner::default(),
            members: Interner::default(),
            environment,
            bounds,
            properties,
            pruned_steps: AtomicU64::new(0),
        }
    }

    /// Returns the object that computes this model's transitions with the caches in `cache`.
    pub(crate) fn quotient<'a>(&'a self, cache: &'a SearchCache) -> Quotient<'a> {
        Quotient {
            environment: &self.environment,
            bounds: &self.bounds,
            assumptions: &self.assumptions,
            inboxes: &self.inboxes,
            members: &self.members,
            cache,
            is_sorted: self.bounds.sorts_by_epoch(),
        }
    }

    /// Returns the state after an action, or `None` if the action changes nothing or exceeds the
    /// bounds. A broken assumption always results in a state, whose record reports it.
    fn successor(&self, quotient: &Quotient, before: &Draft, action: Action) -> Option<World> {
        let mut draft = *before;
        let is_taken = self.transition(quotient, &mut draft, action).is_some();
        if let Some(broken) = draft.broken {
            if !is_taken {
                draft = *before;
            }
            draft.record = self
                .environment
                .intern_record(broken.recorded_in(&draft.record));
        } else if !is_taken {
            return None;
        }
        (!draft.is_same(before)).then(|| quotient.world(&draft))
    }

    /// Applies an action, and converts the result to normalized canonical form. Returns `None` if
    /// the action has no effect or exceeds the bounds; only [`Draft::broken`] is then meaningful.
    pub(super) fn transition(
        &self,
        quotient: &Quotient,
        draft: &mut Draft,
        action: Action,
    ) -> Option<()> {
        quotient.take(draft, action)?;
        if self.bounds.election {
            return Some(());
        }
        quotient.normalize(draft);
        let result = self.canonical(quotient, draft);
        if result.is_none() {
            self.pruned_steps.fetch_add(1, Relaxed);
        }
        result
    }

    /// Converts a normalized state to canonical form. Returns `None` if the state exceeds the limit
    /// on epochs.
    pub(super) fn canonical(&self, quotient: &Quotient, draft: &mut Draft) -> Option<()> {
        let mut numbering = quotient.canonical(draft, quotient.retain());
        while numbering.trims() {
            // Trimming the shared prefix can make different messages equal, so normalize again.
            quotient.normalize(draft);
            numbering = quotient.canonical(draft, quotient.retain());
        }
        if numbering.live_epochs() > self.bounds.epochs.unwrap_or(MAX_LIVE_EPOCHS).into() {
            return None;
        }
        // Give the next write a different payload if it reuses a zxid, so that the invariants see
        // the conflict.
        draft.budget.writes = self.environment.bounds.writes - u8::from(repeats_a_zxid(draft));
        Some(())
    }
}

/// Returns whether a leader is about to reuse a zxid. Only a mutant does this.
fn repeats_a_zxid(draft: &Draft) -> bool {
    let mut next = draft
        .members()
        .iter()
        .filter_map(|member| member.plain.next_zxid);
    next.any(|zxid| draft.record.proposed.iter().any(|known| known.zxid == zxid))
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
        let memory = SearchCache::default();
        let quotient = self.quotient(&memory);
        quotient.actions(&quotient.draft(world), Deliveries::All, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let memory = SearchCache::default();
        let quotient = self.quotient(&memory);
        self.successor(&quotient, &quotient.draft(world), action)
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
        memory.grow();
    }

    fn successors(
        &self,
        memory: &SearchCache,
        worlds: &[World],
        found: &mut Vec<Successor<World>>,
    ) {
        let quotient = self.quotient(memory);
        let mut actions = Vec::with_capacity(64);
        // The liveness check has no invariants, and continues from the states that it visits.
        let may_rename =
            !self.environment.invariants.is_empty() && self.environment.renamings.len() > 1;
        let mut starts: Vec<(Draft, Action)> = Vec::new();
        let drafts = Vec::from_iter(worlds.iter().map(|world| quotient.draft(world)));
        let members = || drafts.iter().flat_map(Draft::members);
        touch(members().map(|member| member.plain.led_hash));
        for (parent, mut draft) in drafts.into_iter().enumerate() {
            let renames_starts = may_rename && draft.is_between_epochs();
            if may_rename && !renames_starts {
                quotient.sort_servers(&mut draft, [None; 2]);
            }
            actions.clear();
            starts.clear();
            quotient.actions(&draft, Deliveries::Effective, &mut actions);
            for action in actions.as_slice() {
                let mut draft = draft;
                let mut action = *action;
                if renames_starts {
                    action = quotient.put_leader_first(&mut draft, action);
                    // Servers in equal states start an epoch in the same way.
                    if starts
                        .iter()
                        .any(|start| start.0.is_same(&draft) && start.1 == action)
                    {
                        continue;
                    }
                    starts.push((draft, action));
                }
                if let Some(state) = self.successor(&quotient, &draft, action) {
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
        let nodes = worlds.iter().flat_map(|world| world.nodes.as_slice());
        touch(nodes.map(|node| node.process.number().into()));
        let keys = Vec::from_iter(worlds.iter().map(EvaluationCache::key));
        touch(keys.iter().map(|key| memory.verdicts.touch(*key)));
        worlds.iter().zip(keys).map(move |(world, key)| {
            self.environment
                .discoveries(&memory.verdicts, world, key, asked)
                & open
        })
    }
}
