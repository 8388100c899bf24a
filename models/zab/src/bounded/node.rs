//! Nodes: a server together with the messages addressed to it.
//!
//! Many global states share each node, so there are far fewer nodes than states. The model computes
//! the enabled steps and the successors of each node once and caches them.

use super::model::Environment;
use super::state::{
    Budget, CachedProcess, Effect, Inbox, LocalStep, Node, OwnSteps, RemoteEffect, World,
};
use super::statuses;
use keepright_engine::search::intern::{Interned, mix};
use keepright_engine::search::lossy_cache::Cache;
use keepright_types::ServerId;
use std::sync::OnceLock;

/// Caches of node transitions for one search.
#[derive(Default)]
pub struct NodeCache {
    /// The successor of a node, by [`Key`].
    next: Cache<Interned<Node>>,
    /// The steps other than deliveries that a server can take.
    own_steps: Cache<&'static OwnSteps>,
}

/// A change that a step makes to one node of a state.
pub struct Edit<'a> {
    /// The index of the node in the state.
    pub slot: usize,
    /// The cache key, which determines the resulting node.
    key: u64,
    /// The effect of another server's step, or `None` if this server takes the step.
    remote: Option<&'a RemoteEffect>,
}

impl NodeCache {
    /// Enlarges the caches.
    pub fn grow(&mut self) {
        self.next.grow();
        self.own_steps.grow();
    }

    /// Prefetches the cache entry for `edit`.
    pub fn touch(&self, edit: &Edit) -> u64 {
        self.next.touch(edit.key)
    }
}

/// A change that, together with the old node, determines the new node.
enum Key {
    /// The server changes to the process with this number.
    Process(u32),
    /// A step of another server, by the number of its [`Effect`].
    Effect(u32),
}

impl Key {
    fn of(self, node: Interned<Node>) -> u64 {
        let (kind, number) = match self {
            Self::Process(number) => (0, number),
            Self::Effect(number) => (1, number),
        };
        assert!(number < 1 << 31, "too many values for a 31-bit cache key");
        u64::from(node.number()) << 32 | kind << 31 | u64::from(number)
    }
}

impl Environment {
    /// Interns a node, after delivering its quiet statuses. `inbox` must be sorted with
    /// [`sort_inbox`](super::state::sort_inbox).
    pub fn intern_node(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        inbox: Inbox,
    ) -> Interned<Node> {
        let process = self.after_quiet_statuses(process, &inbox);
        let node = Node {
            id,
            process,
            inbox,
            deliveries: OnceLock::new(),
        };
        self.nodes.intern(node, |node| {
            let image = |(index, image): (usize, &u64)| {
                let slot = self.renamings.name(index, id).0;
                let messages = node.inbox.iter().map(|envelope| envelope.images()[index]);
                messages.fold(mix(*image, slot), u64::wrapping_add)
            };
            process.images().iter().enumerate().map(image).collect()
        })
    }

    /// Returns the deliveries that have an effect on this server.
    pub fn deliveries(&self, node: Interned<Node>) -> &'static [&'static LocalStep] {
        let node = node.get();
        node.deliveries.get_or_init(|| {
            let inbox = node.inbox.iter().filter(|_| node.process.state.is_some());
            let steps = inbox.filter_map(|envelope| self.delivery(node.process, *envelope));
            steps.collect()
        })
    }

    /// Returns the steps other than deliveries that this server can take within `budget`.
    pub fn own_steps_of(
        &self,
        nodes: &NodeCache,
        node: Interned<Node>,
        budget: Budget,
    ) -> &'static OwnSteps {
        let Node { id, process, .. } = *node.get();
        let slot = u64::from(process.number()) << 8 | id.0;
        let key = mix(budget.code(), slot);
        let find = || &*Box::leak(Box::new(self.own_steps(id, process, &budget)));
        let of_process = || process.own_steps.get(key, find);
        nodes.own_steps.get(key, of_process)
    }

    /// Appends the changes that a step makes to the nodes of `world`.
    pub fn edits<'a>(world: &World, step: &'a LocalStep, all: &mut Vec<Edit<'a>>) {
        let slot = step.server.0 as usize - 1;
        let node = world.nodes[slot];
        if node.process.number() != step.after_number {
            let key = Key::Process(step.after_number).of(node);
            let remote = None;
            all.push(Edit { slot, key, remote });
        }
        for remote in &step.remote_effects {
            let slot = remote.to.0 as usize - 1;
            let node = world.nodes[slot];
            if !remote.is_repetition(&node.inbox) {
                let key = Key::Effect(remote.number).of(node);
                let remote = Some(remote);
                all.push(Edit { slot, key, remote });
            }
        }
    }

    /// Applies one edit of `step` and returns the new node.
    pub fn edited(
        &self,
        nodes: &NodeCache,
        world: &World,
        step: &LocalStep,
        edit: &Edit,
    ) -> Interned<Node> {
        let node = world.nodes[edit.slot];
        nodes.next.get(edit.key, || match edit.remote {
            Some(remote) => self.after_effect(node, remote.effect.get()),
            None => self.intern_node(node.id, step.after, node.inbox.clone()),
        })
    }

    /// Returns the node after a step of another server.
    fn after_effect(&self, node: Interned<Node>, effect: &Effect) -> Interned<Node> {
        let mut inbox = node.inbox.clone();
        for envelope in &effect.sent {
            inbox.retain(|earlier| !statuses::replaces(envelope, earlier));
            if let Err(slot) = inbox.binary_search_by_key(&envelope.order(), |it| it.order()) {
                inbox.insert(slot, *envelope);
            }
        }
        self.intern_node(node.id, node.process, inbox)
    }
}
