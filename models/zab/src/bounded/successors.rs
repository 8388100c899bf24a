//! Computes the successors of a state for the search engine.
//!
//! A step changes one server, the network and the record. Each change comes from a cache (see
//! `node.rs` and `transition.rs`), and the fingerprint is updated incrementally.

use super::action::Action;
use super::faults;
use super::model::{Disks, Environment};
use super::node::{Edit, NodeCache};
use super::packed;
use super::properties::EvaluationCache;
use super::state::{Budget, CachedProcess, HashSums, LocalStep, World};
use super::statuses::is_status;
use keepright_engine::search::collisions;
use keepright_engine::search::engine::{self, Expand, Successor, touch};
use keepright_engine::search::intern::Interned;
use keepright_engine::search::lossy_cache::Cache;
use keepright_properties::invariants::Record;
use keepright_types::ServerId;
use smallvec::SmallVec;
use stateright::Property;
use std::sync::atomic::AtomicU64;

/// The caches that one search uses to compute successors.
#[derive(Default)]
pub struct SuccessorCache {
    pub(super) nodes: NodeCache,
    /// The record after a step, keyed by the numbers of the step and the previous record.
    records: Cache<Interned<Record<u8>>>,
    evaluations: EvaluationCache,
    /// Evaluations of the intermediate states of macro steps. They do not include witnesses.
    pub(super) intermediate: EvaluationCache,
}

impl Environment {
    /// Returns the state after an action, or `None` if the action changes nothing.
    pub fn successor(
        &self,
        memory: &SuccessorCache,
        world: &World,
        action: Action,
    ) -> Option<World> {
        let mut next = match action {
            Action::Outage(outage) => {
                let mut next = world.clone();
                for (server, left) in outage.of_servers() {
                    let step = self.step_of(&next, Action::Crash { server, left });
                    let step = step.expect("a running server can crash");
                    let left = next.budget; // The crashes of an outage do not use the crash budget.
                    next = self.after_one(memory, &next, step, left).unwrap_or(next);
                }
                next.budget = next.budget.without(action.spends());
                next
            }
            Action::Discover { server, peers } => self.discover(memory, world, server, peers)?,
            Action::Replicate { server, peer } => self.replicate(memory, world, server, peer)?,
            _ => {
                let step = self.step_of(world, action)?;
                self.after_one(memory, world, step, world.budget.without(step.spends))?
            }
        };
        if let Action::Wipe(server) = action
            && self.setting.disks == Disks::Replaced
        {
            self.drop_messages(&mut next, server);
        }
        next.seal();
        Some(next)
    }

    /// Applies a step without using any budget and without updating the fingerprint. Returns `None`
    /// if nothing changes.
    pub fn after_step(
        &self,
        memory: &SuccessorCache,
        world: &World,
        step: &LocalStep,
    ) -> Option<World> {
        self.after_one(memory, world, step, world.budget)
    }

    /// Drops all messages from and to a server. The model assumes that no message outlives the
    /// replacement of a disk. The statuses of its peers stay, because each heartbeat repeats them.
    fn drop_messages(&self, world: &mut World, server: ServerId) {
        for node in &mut world.nodes {
            let mut inbox = node.inbox.clone();
            inbox.retain(|it| it.src != server && (it.dst != server || is_status(it)));
            *node = self.intern_node(node.id, node.process, inbox);
        }
    }

    /// Applies the `edits` of a step and sets the remaining budget, without updating the
    /// fingerprint. Returns `None` if nothing changes.
    fn after(
        &self,
        memory: &SuccessorCache,
        world: &World,
        step: &LocalStep,
        budget: Budget,
        edits: &[Edit],
    ) -> Option<World> {
        let nodes = &memory.nodes;
        let mut next = World {
            nodes: world.nodes.clone(),
            ..*world
        };
        for edit in edits {
            next.nodes[edit.slot] = self.edited(nodes, world, step, edit);
        }
        if step.updates_record {
            next.record = self.record_after(memory, world, step);
        }
        next.budget = budget;
        (next != *world).then_some(next)
    }

    /// Computes the edits of a step and applies them with [`Self::after`].
    pub(super) fn after_one(
        &self,
        memory: &SuccessorCache,
        world: &World,
        step: &LocalStep,
        budget: Budget,
    ) -> Option<World> {
        let mut edits = Vec::new();
        Self::edits(world, step, &mut edits);
        self.after(memory, world, step, budget, &edits)
    }

    /// Computes the fingerprint of `next` incrementally from the hash sums of `world`.
    fn fingerprint_after(world: &World, sums: &HashSums, next: &World) -> u64 {
        let mut sums = sums.clone();
        for (old, new) in world.nodes.iter().zip(&next.nodes) {
            if old != new {
                sums.replace(old.images(), new.images());
            }
        }
        if world.record != next.record {
            sums.replace(world.record.images(), next.record.images());
        }
        sums.seal(next.budget)
    }

    /// Returns the ghost record after a step, from the cache if possible.
    fn record_after(
        &self,
        memory: &SuccessorCache,
        world: &World,
        step: &LocalStep,
    ) -> Interned<Record<u8>> {
        let old = world.record;
        let find = || self.recorded(old, &|id| world.server(id), step);
        let key = u64::from(step.number) << 32 | u64::from(old.number());
        memory.records.get(key, find)
    }

    /// Computes the record after a step. `server` returns a server before the step.
    pub(crate) fn recorded(
        &self,
        old: Interned<Record<u8>>,
        server: &dyn Fn(ServerId) -> Interned<CachedProcess>,
        step: &LocalStep,
    ) -> Interned<Record<u8>> {
        let mut record = old.get().clone();
        record.unrefined.add(&step.unrefined);
        let Some(state) = step.after.get().state.as_ref() else {
            let alone = step.alone.iter().cloned();
            record.alone.extend(alone.map(|entry| (step.server, entry)));
            return self.intern_record(record);
        };
        record.sent_before_durable |= step.sent_before_durable;
        record.broke_promise |= step.broke_promise;
        record.left_behind |= step.left_behind;
        let before = server(step.server).get().state.as_ref();
        record.observe(step.server, before, state);
        if let Some(before) = before.filter(|_| self.setting.strict_reconfig) {
            record.observe_reconfiguration(before, state);
        }
        if record == *old {
            old
        } else {
            self.intern_record(record)
        }
    }
}

/// Returns a copy of the state with its fingerprint computed.
fn with_fingerprint(world: &World) -> World {
    let mut world = world.clone();
    world.seal();
    world
}

impl Expand for Environment {
    type Memory = SuccessorCache;

    /// Adds up three sources of hash collisions: the minimum over all permutations, hashing that
    /// minimum with the budget, and the engine's own fingerprint.
    fn collisions(&self) -> f64 {
        collisions::minimum_hash_factor(self.renamings.len()) + 2.0
    }

    fn grow_caches(memory: &mut SuccessorCache) {
        memory.nodes.grow();
        memory.records.grow();
        memory.evaluations.grow();
        memory.intermediate.grow();
    }

    /// Processes the batch in stages. Each stage prefetches the memory that the next stage reads.
    fn successors(
        &self,
        memory: &SuccessorCache,
        worlds: &[World],
        found: &mut Vec<Successor<World>>,
    ) {
        let nodes = || worlds.iter().flat_map(|world| &world.nodes);
        touch(nodes().map(|node| node.number().into()));
        touch(nodes().map(|node| self.deliveries(*node).len() as u64));
        if self.setting.whole_phases {
            return self.phase_successors(memory, worlds, found);
        }
        if self.bounds.por {
            for (parent, world) in worlds.iter().enumerate() {
                self.each_macro_step(memory, world, |path| {
                    found.extend(path.last().map(with_fingerprint).map(|state| Successor {
                        hash: engine::fingerprint(&state.fingerprint),
                        parent,
                        state,
                    }));
                });
            }
            return;
        }
        // This capacity avoids reallocation for most batches.
        let mut all_steps: Vec<(usize, &LocalStep)> = Vec::with_capacity(16 * worlds.len());
        for (parent, world) in worlds.iter().enumerate() {
            for node in &world.nodes {
                let own = self.own_steps_of(&memory.nodes, *node, world.budget);
                let all = self.deliveries(*node).iter().chain(own);
                all_steps.extend(all.map(|step| (parent, *step)));
            }
        }
        touch(all_steps.iter().map(|(_, step)| step.after_number.into()));
        let mut steps = Vec::with_capacity(all_steps.len());
        let mut edits = Vec::with_capacity(2 * all_steps.len());
        for (parent, step) in all_steps {
            let first = edits.len();
            let budget = worlds[parent].budget.without(step.spends);

            Self::edits(&worlds[parent], step, &mut edits);
            // Skip steps that only repeat messages in flight. Most steps do.
            if edits.len() > first || step.updates_record || step.spends != 0 {
                steps.push((parent, step, budget, first..edits.len()));
            }
        }
        touch(edits.iter().map(|edit| memory.nodes.touch(edit)));
        let first = found.len();
        let hash = 0; // The last stage computes it.
        let mut add = |parent, state| {
            found.push(Successor {
                hash,
                parent,
                state,
            })
        };
        for (parent, step, budget, its_edits) in steps {
            let edits = &edits[its_edits];
            if let Some(state) = self.after(memory, &worlds[parent], step, budget, edits) {
                add(parent, state);
            }
        }
        for (parent, world) in worlds.iter().enumerate() {
            // These actions depend on several servers, so they are not cached per node.
            let mut rare = Vec::new();
            faults::outage_actions(self, world, &mut rare);
            faults::replacements(self, world, &mut rare);
            let next = |action| self.successor(memory, world, action);
            rare.into_iter()
                .filter_map(next)
                .for_each(|state| add(parent, state));
        }
        let new_nodes = found[first..].iter().flat_map(|next| &next.state.nodes);
        touch(new_nodes.map(|node| node.images()[0]));
        let sums: SmallVec<HashSums, 16> = worlds.iter().map(HashSums::of).collect();
        for next in &mut found[first..] {
            let parent = next.parent;
            let state = &mut next.state;
            state.fingerprint = Self::fingerprint_after(&worlds[parent], &sums[parent], state);
            next.hash = engine::fingerprint(&state.fingerprint);
        }
    }

    fn counters(&self) -> Vec<&AtomicU64> {
        self.coverage.counters()
    }

    fn step_sequences(&self, world: &World) -> Option<Vec<Vec<World>>> {
        self.bounds.por.then(|| {
            let mut all = Vec::new();
            let add = |path: &[World]| all.push(path.iter().map(with_fingerprint).collect());
            self.each_macro_step(&SuccessorCache::default(), world, add);
            all
        })
    }

    fn pack(&self, worlds: &[World]) -> Option<Vec<u8>> {
        packed::pack(worlds)
    }

    fn unpack(&self, bytes: &[u8]) -> Option<Vec<World>> {
        packed::unpack(self, bytes)
    }

    fn numbers(&self, worlds: &[World]) -> Option<Vec<u32>> {
        packed::numbers(worlds)
    }

    fn numbered(&self, numbers: &[u32]) -> Vec<World> {
        packed::numbered(self, numbers)
    }

    fn discovered(
        &self,
        memory: &SuccessorCache,
        properties: &[Property<Self>],
        open: u64,
        worlds: &[World],
    ) -> impl Iterator<Item = u64> {
        // Liveness properties follow the invariants and witnesses, and they are evaluated
        // separately.
        let predicate_count = self.invariants.len() + self.witnesses.len();
        let evaluations = &memory.evaluations;
        let nodes = worlds.iter().flat_map(|world| &world.nodes);
        touch(nodes.map(|node| node.process.number().into()));
        let keys: SmallVec<u64, 16> = worlds.iter().map(EvaluationCache::key).collect();
        touch(keys.iter().map(|key| evaluations.touch(*key)));
        let asked = self.open_predicates(open);
        worlds.iter().zip(keys).map(move |(world, key)| {
            let mut discovered = self.discoveries(evaluations, world, key, asked) & open;
            for (number, property) in properties.iter().enumerate().skip(predicate_count) {
                if open & (1 << number) != 0 && !(property.condition)(self, world) {
                    discovered |= 1 << number;
                }
            }
            discovered
        })
    }
}
