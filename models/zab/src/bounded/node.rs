//! Nodes: a server together with the messages addressed to it.
//!
//! Many global states share each node, so there are far fewer nodes than states. The model computes
//! the enabled steps and the successors of each node once and caches them.

use super::faults;
use super::model::{Disks, Environment};
use super::state::{
    Budget, CachedProcess, Effect, Envelope, Inbox, LocalStep, Node, OwnSteps, RemoteEffect, World,
    Writes,
};
use super::statuses;
use keepright_engine::search::intern::{Interned, mix};
use keepright_engine::search::lossy_cache::Cache;
use keepright_properties::obsolete::{FaultModel, Peer, Sender};
use keepright_properties::prelude::*;
use keepright_types::ServerId;
use std::hash::Hash;
use std::sync::OnceLock;

/// The kinds of faults that still have budget. While a fault is possible, fewer messages are
/// obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RemainingFaults {
    crashes: bool,
    steps_down: bool,
    wipes: bool,
}

impl RemainingFaults {
    /// Returns the kinds of faults that `budget` still allows.
    pub fn of(budget: Budget) -> Self {
        Self {
            crashes: (budget.crashes | budget.outages | budget.disk_errors | budget.wipes) > 0,
            steps_down: budget.timeouts > 0 || budget.link_failures > 0,
            wipes: budget.wipes > 0,
        }
    }
}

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
    /// The server changes to the process with this number, and no further message becomes obsolete.
    Process(u32),
    /// A step of another server, by the number of its [`Effect`].
    Effect(u32),
}

impl Key {
    fn of(self, node: Interned<Node>, rules: RemainingFaults) -> u64 {
        let flags = [rules.crashes, rules.steps_down, rules.wipes].map(u64::from);
        let rules = flags[0] << 2 | flags[1] << 1 | flags[2];
        let (kind, number) = match self {
            Self::Process(number) => (0, number),
            Self::Effect(number) => (1, number),
        };
        assert!(number < 1 << 27, "too many values for a 27-bit cache key");
        u64::from(node.number()) << 32 | kind << 31 | rules << 27 | u64::from(number)
    }

    /// Returns the key for a node that changes to `process` and whose inbox is filtered again. The
    /// filter depends on the durable state of all senders.
    #[inline]
    fn filtered(
        node: Interned<Node>,
        process: Interned<CachedProcess>,
        world: &World,
        rules: RemainingFaults,
    ) -> u64 {
        let own = Self::Process(process.number()).of(node, rules);
        let sender = |other: &Interned<Node>| {
            if other.id == node.id {
                process
            } else {
                other.process
            }
        };
        let hashes = world.nodes.iter().map(|other| sender(other).sender_hash);
        hashes.fold(own, mix)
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
    pub fn edits<'a>(
        world: &World,
        step: &'a LocalStep,
        rules: RemainingFaults,
        all: &mut Vec<Edit<'a>>,
    ) {
        let slot = step.server.0 as usize - 1;
        let node = world.nodes[slot];
        let own = if step.view_changes {
            Some(Key::filtered(node, step.after, world, rules))
        } else {
            (node.process.number() != step.after_number)
                .then(|| Key::Process(step.after_number).of(node, rules))
        };
        let remote = None;
        all.extend(own.map(|key| Edit { slot, key, remote }));
        for remote in &step.remote_effects {
            let slot = remote.to.0 as usize - 1;
            let node = world.nodes[slot];
            if !remote.is_repetition(&node.inbox) {
                let key = Key::Effect(remote.number).of(node, rules);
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
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let node = world.nodes[edit.slot];
        nodes.next.get(edit.key, || match edit.remote {
            Some(remote) => self.after_effect(node, remote.effect.get(), rules),
            None if step.view_changes => self.filtered(node, step.after, world, rules),
            // The step makes no message obsolete, so the inbox is unchanged.
            None => self.intern_node(node.id, step.after, Inbox::from_slice(&node.inbox)),
        })
    }

    /// Filters the inbox of a node again, after a budget has run out and made more messages
    /// obsolete.
    pub fn refiltered(
        &self,
        nodes: &NodeCache,
        node: Interned<Node>,
        world: &World,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let key = Key::filtered(node, node.process, world, rules);
        let find = || self.filtered(node, node.process, world, rules);
        nodes.next.get(key, find)
    }

    /// Returns the node after a step of another server.
    fn after_effect(
        &self,
        node: Interned<Node>,
        effect: &Effect,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let mut inbox = Inbox::from_slice(&node.inbox);
        self.receive(&peer(node.id, &node.process), &mut inbox, effect, rules);
        self.intern_node(node.id, node.process, inbox)
    }

    /// Updates the inbox of the server `to` after a step of another server.
    fn receive(
        &self,
        to: &Peer<'_, Writes>,
        inbox: &mut Inbox,
        effect: &Effect,
        rules: RemainingFaults,
    ) {
        let Effect { from, sent } = effect;
        let is_obsolete = |envelope: &Envelope| self.is_obsolete(rules, *from, to, envelope);
        inbox.retain(|envelope| envelope.src != from.id || !is_obsolete(envelope));
        for envelope in sent {
            inbox.retain(|earlier| !statuses::replaces(envelope, earlier));
            let slot = inbox.binary_search_by_key(&envelope.order(), |e| e.order());
            if let Err(slot) = slot
                && !is_obsolete(envelope)
            {
                inbox.insert(slot, *envelope);
            }
        }
    }

    /// Returns the node with the server replaced by `process` and obsolete messages removed.
    #[inline]
    fn filtered(
        &self,
        node: Interned<Node>,
        process: Interned<CachedProcess>,
        world: &World,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let to = peer(node.id, &process);
        let mut inbox = Inbox::from_slice(&node.inbox);
        inbox.retain(|envelope| {
            let from = sender(envelope.src, world.server(envelope.src).get());
            !self.is_obsolete(rules, from, &to, envelope)
        });
        self.intern_node(node.id, process, inbox)
    }

    /// Returns whether this model drops a message as obsolete.
    fn is_obsolete(
        &self,
        rules: RemainingFaults,
        from: Sender,
        to: &Peer<'_, Writes>,
        envelope: &Envelope,
    ) -> bool {
        // The rule assumes that durable data survives, and a wipe breaks that assumption. The
        // models of the bootstrap rule can still use it, because a wipe drops the message.
        let wipes = rules.wipes && self.setting.bootstrap.is_none();
        let may_lose_disk = |id| wipes && faults::may_lose_disk(self, id);
        if self.setting.keeps_obsolete || may_lose_disk(from.id) || may_lose_disk(to.id) {
            return false;
        }
        let faults = self.faults(rules);
        self.zab.is_obsolete(from, to, &envelope.message, faults)
    }

    /// Returns the faults that can still occur, or whose earlier effects can still matter.
    fn faults(&self, rules: RemainingFaults) -> FaultModel {
        // A delay uses the budget for link failures, but it ends no role.
        let drops_learners = self.bounds.link_failures > 0 && !self.setting.delays;
        FaultModel {
            compacts: self.bounds.snapshots > 0,
            drops_learners,
            reconfigures: self.bounds.reconfigure.is_some(),
            wipes_disks: self.setting.disks != Disks::Intact,
            crashes: rules.crashes,
            steps_down: rules.steps_down && (!self.setting.delays || self.bounds.timeouts > 0),
        }
    }
}

/// Returns the view of a sender that the obsolete-message rule needs.
pub fn sender(id: ServerId, known: &CachedProcess) -> Sender {
    Sender {
        id,
        durable: known.mark,
    }
}

/// Returns the view of a recipient that the obsolete-message rule needs.
pub(crate) fn peer(id: ServerId, known: &CachedProcess) -> Peer<'_, Writes> {
    Peer {
        id,
        durable: known.mark,
        state: known.state.as_ref(),
    }
}
