//! A server together with the datagrams that are for it, and how both change with the steps of others.
//!
//! Of these there are far fewer than of states, since very many states share them: so what a server may do
//! next, and what becomes of its part of the network, is found once and then looked up.

use super::faults;
use super::model::{Disks, Environment};
use super::state::{Budget, CachedProcess, Envelope, OwnSteps, World, Writes};
use super::transition::LocalStep;
use search::intern::{Interned, mix};
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;
use types::ServerId;
use zab::Message;
use zab::obsolete::{Hazards, Peer, Sender};

/// What is on its way to a server.
pub type Inbox = SmallVec<[Interned<Envelope>; 4]>;

/// A server, its disk, and what is on its way to it.
pub struct Node {
    pub id: ServerId,
    pub process: Interned<CachedProcess>,
    /// In the order of their hashes.
    pub inbox: Inbox,
    /// The datagrams that have an effect, once that was asked.
    deliveries: OnceLock<Box<[&'static LocalStep]>>,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.process, &self.inbox) == (other.id, other.process, &other.inbox)
    }
}

impl Eq for Node {}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, self.process, &self.inbox).hash(state);
    }
}

/// What the step of one server brings to another: what it sends to it, and what it has made durable.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Effect {
    pub from: Sender,
    pub sent: SmallVec<[Interned<Envelope>; 4]>,
}

/// What a step brings to one server.
#[derive(Clone, Copy)]
pub struct RemoteEffect {
    pub to: ServerId,
    /// Whether what it has sent before may be obsolete now, since it has made something durable or found a leader.
    pub changes_sender: bool,
    /// That of the effect.
    pub number: u32,
    pub effect: Interned<Effect>,
}

impl RemoteEffect {
    /// Whether it says only what is on its way already, which is what many steps do.
    pub fn is_repetition(&self, node: &Node) -> bool {
        let mut sent = self.effect.get().sent.iter();
        !self.changes_sender && sent.all(|envelope| node.inbox.contains(envelope))
    }
}

/// What the rule for obsolete messages must know of the budgets: while something may still happen, it is
/// less strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RemainingFaults {
    fails: bool,
    steps_down: bool,
    wipes: bool,
}

impl RemainingFaults {
    pub fn of(budget: Budget) -> Self {
        let failures = [
            budget.crashes,
            budget.outages,
            budget.disk_errors,
            budget.wipes,
        ];
        Self {
            fails: failures.iter().any(|left| *left > 0),
            steps_down: budget.timeouts > 0 || budget.link_failures > 0,
            wipes: budget.wipes > 0,
        }
    }
}

/// What a search remembers of the nodes that it has seen.
#[derive(Default)]
pub struct NodeCache {
    /// What a node has become, by [`Key`].
    next: Cache<Interned<Node>>,
    /// What a process can do by itself.
    own_steps: Cache<&'static OwnSteps>,
}

/// What a step makes of one server of a world, where it makes something of it.
pub struct Edit<'a> {
    /// The place of the server in the world.
    pub slot: usize,
    /// What it becomes depends on this alone.
    key: u64,
    change: NodeChange<'a>,
}

enum NodeChange<'a> {
    /// It takes the step.
    Own,
    /// It is reached by the step of another one.
    Reached(&'a RemoteEffect),
}

impl NodeCache {
    /// Makes room for more.
    pub fn grow(&mut self) {
        self.next.grow();
        self.own_steps.grow();
    }

    /// Fetches where will be looked for what a server becomes.
    pub fn touch(&self, edit: &Edit) -> u64 {
        self.next.touch(edit.key)
    }
}

/// What a node becomes depends on this and the node alone.
enum Key {
    /// It has become the process with this number, and nothing is obsolete that was not before.
    Process(u32),
    /// A step of another server, by the number of its [`Effect`].
    Effect(u32),
}

impl Key {
    fn of(self, node: Interned<Node>, rules: RemainingFaults) -> u64 {
        let RemainingFaults {
            fails,
            steps_down,
            wipes,
        } = rules;
        let flags = [fails, steps_down, wipes];
        let rules = flags
            .iter()
            .fold(0, |bits, flag| bits << 1 | u64::from(*flag));
        let exact = |kind: u64, number: u32| {
            assert!(
                number < 1 << 27,
                "so many that a key cannot tell them apart"
            );
            u64::from(node.number()) << 32 | kind << 31 | rules << 27 | u64::from(number)
        };
        match self {
            Self::Process(number) => exact(0, number),
            Self::Effect(number) => exact(1, number),
        }
    }

    /// The key if the node has become `process`, and everything that is for it is judged anew: that depends
    /// on what the others have made durable.
    fn filtered(
        node: Interned<Node>,
        process: Interned<CachedProcess>,
        world: &World,
        rules: RemainingFaults,
    ) -> u64 {
        let own = Self::Process(process.number()).of(node, rules);
        let marks = world.ids().map(|id| match id == node.id {
            true => process.sender_hash,
            false => world.server(id).sender_hash,
        });
        marks.fold(own, mix)
    }
}

impl Environment {
    pub fn intern_node(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        inbox: Inbox,
    ) -> Interned<Node> {
        let node = Node {
            id,
            process,
            inbox,
            deliveries: OnceLock::new(),
        };
        self.nodes.intern(node, |node| {
            let image = |(index, image): (usize, &u64)| {
                let slot = u64::from(self.renamings.name(index, id).0);
                let datagrams = node.inbox.iter().map(|envelope| envelope.images()[index]);
                datagrams.fold(mix(*image, slot), u64::wrapping_add)
            };
            process.images().iter().enumerate().map(image).collect()
        })
    }

    /// The datagrams that have an effect on this server.
    pub fn deliveries(&self, node: Interned<Node>) -> &'static [&'static LocalStep] {
        let node = node.get();
        node.deliveries.get_or_init(|| {
            let inbox = node.inbox.iter().filter(|_| node.process.state.is_some());
            let steps = inbox.filter_map(|envelope| self.delivery(node.process, *envelope));
            steps.collect()
        })
    }

    /// What this server can do by itself, with this much of each budget left.
    pub fn own_steps_of(
        &self,
        nodes: &NodeCache,
        node: Interned<Node>,
        budget: Budget,
    ) -> &'static OwnSteps {
        let Node { id, process, .. } = *node.get();
        let slot = u64::from(process.number()) << 8 | u64::from(id.0);
        let key = mix(budget.code(), slot);
        let find = || &*Box::leak(Box::new(self.own_steps(id, process, &budget)));
        nodes
            .own_steps
            .get(key, || process.own_steps.get(key, || find()))
    }

    /// Adds what a step makes of the servers of a world.
    pub fn edits<'a>(
        world: &World,
        step: &'a LocalStep,
        rules: RemainingFaults,
        all: &mut Vec<Edit<'a>>,
    ) {
        let slot = usize::from(step.server.0) - 1;
        let node = world.nodes[slot];
        let own = match step.view_changes {
            true => Some(Key::filtered(node, step.after, world, rules)),
            false => (node.process.number() != step.after_number)
                .then(|| Key::Process(step.after_number).of(node, rules)),
        };
        all.extend(own.map(|key| Edit {
            slot,
            key,
            change: NodeChange::Own,
        }));
        for remote in &step.remote_effects {
            let slot = usize::from(remote.to.0) - 1;
            let node = world.nodes[slot];
            if !remote.is_repetition(&node) {
                all.push(Edit {
                    slot,
                    key: Key::Effect(remote.number).of(node, rules),
                    change: NodeChange::Reached(remote),
                });
            }
        }
    }

    /// What one of the edits by `step` makes of a server of `world`.
    pub fn edited(
        &self,
        nodes: &NodeCache,
        world: &World,
        step: &LocalStep,
        edit: &Edit,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let node = world.nodes[edit.slot];
        nodes.next.get(edit.key, || match edit.change {
            NodeChange::Reached(remote) => self.after_effect(node, remote.effect.get(), rules),
            NodeChange::Own if step.view_changes => self.filtered(node, step.after, world, rules),
            // Nothing is obsolete that was not before.
            NodeChange::Own => {
                self.intern_node(node.id, step.after, Inbox::from_slice(&node.inbox))
            }
        })
    }

    /// What a server becomes if everything that is for it is judged anew, because the rules have changed.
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

    /// What a server becomes by the step of another one.
    fn after_effect(
        &self,
        node: Interned<Node>,
        effect: &Effect,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let Effect { from, sent } = effect;
        let is_obsolete =
            |envelope: &Envelope| self.is_obsolete(rules, *from, envelope, node.id, &node.process);
        let mut inbox = Inbox::from_slice(&node.inbox);
        inbox.retain(|envelope| envelope.src != from.id || !is_obsolete(envelope));
        for envelope in sent {
            let slot = inbox.binary_search_by_key(&envelope.order(), |e| e.order());
            if let Err(slot) = slot
                && !is_obsolete(envelope)
            {
                inbox.insert(slot, *envelope);
            }
        }
        self.drop_superseded(rules, node.id, &node.process, &mut inbox);
        self.intern_node(node.id, node.process, inbox)
    }

    /// What a server becomes if it is `process` now, and everything that is for it is judged anew.
    fn filtered(
        &self,
        node: Interned<Node>,
        process: Interned<CachedProcess>,
        world: &World,
        rules: RemainingFaults,
    ) -> Interned<Node> {
        let mut inbox = Inbox::from_slice(&node.inbox);
        inbox.retain(|envelope| {
            let from = sender(envelope.src, world.server(envelope.src).get());
            !self.is_obsolete(rules, from, envelope, node.id, &process)
        });
        self.drop_superseded(rules, node.id, &process, &mut inbox);
        self.intern_node(node.id, process, inbox)
    }

    fn is_obsolete(
        &self,
        rules: RemainingFaults,
        from: Sender,
        envelope: &Envelope,
        id: ServerId,
        to: &CachedProcess,
    ) -> bool {
        if self.setting.keeps_obsolete {
            return false;
        }
        let may_lose_disk = |id| faults::may_lose_disk(self, id);
        if rules.wipes && (may_lose_disk(from.id) || may_lose_disk(id)) {
            return false; // The argument is about what is durable.
        }
        self.zab
            .is_obsolete(from, &peer(id, to), &envelope.message, self.hazards(rules))
    }

    /// What may still happen, or has happened and left something behind.
    fn hazards(&self, rules: RemainingFaults) -> Hazards {
        Hazards {
            compacts: self.bounds.snapshots > 0,
            parts: self.bounds.link_failures > 0,
            reconfigures: self.bounds.reconfigure.is_some(),
            forgets: self.setting.disks != Disks::Intact,
            fails: rules.fails,
            gives_up: rules.steps_down,
        }
    }

    /// Drops what can never have another effect than something else from the same server. That is said only
    /// of what is told in elections.
    fn drop_superseded(
        &self,
        rules: RemainingFaults,
        id: ServerId,
        to: &CachedProcess,
        inbox: &mut Inbox,
    ) {
        if self.setting.keeps_obsolete {
            return;
        }
        let is_notification =
            |e: &Interned<Envelope>| matches!(e.message, Message::Notification(_));
        let others: Inbox = inbox.iter().copied().filter(is_notification).collect();
        let to = peer(id, to);
        inbox.retain(|envelope| {
            let is_superseded = |other: &Interned<Envelope>| {
                let (message, other_message) = (&envelope.message, &other.message);
                other.src == envelope.src
                    && self
                        .zab
                        .is_superseded(&to, message, other_message, self.hazards(rules))
            };
            !(is_notification(envelope) && others.iter().any(is_superseded))
        });
    }
}

/// A server as the rule for obsolete messages sees it.
pub fn sender(id: ServerId, known: &CachedProcess) -> Sender {
    Sender {
        id,
        durable: known.mark,
        follows: known.follows,
    }
}

/// A server as the rule for obsolete messages sees it.
fn peer(id: ServerId, known: &CachedProcess) -> Peer<'_, Writes> {
    Peer {
        id,
        durable: known.mark,
        state: known.state.as_ref(),
    }
}
