//! The environment of a protocol's actors: an unreliable network, crashes, restarts and partitions.
//!
//! The network is a set of messages. Sending adds a message, and delivery does not remove it, so
//! loss, duplication, delay and reordering need no separate actions. The environment is at least as
//! hostile as a real network, unless the bounds are `timely`.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::bounds::Bounds;
use super::protocol::Protocol;
use keepright_engine::search::intern::{Images, Interned, Interner, fingerprint};
use keepright_engine::search::memo::Memo;
use stateright::actor::{Command, Id, Out};
use std::borrow::Cow;

/// A message with its sender and its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Envelope<M> {
    /// The sender: a server or the [`client`].
    pub src: Id,
    /// The receiver: a server or the [`client`].
    pub dst: Id,
    /// The content.
    pub message: M,
}

/// One server: its durable state, its volatile state and its timers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node<P: Protocol> {
    /// The last save, or `None` if the server has saved nothing.
    pub disk: Option<P::Storage>,
    /// The volatile state, or `None` if the server is down.
    pub state: Option<P::State>,
    /// The running timers, sorted.
    pub timers: Vec<P::Timer>,
}

/// The remaining number of timeouts and faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// The number of timers that may still fire.
    pub timeouts: u8,
    /// The number of crashes that may still occur.
    pub crashes: u8,
    /// The number of partitions that may still occur.
    pub partitions: u8,
    /// Whether the run is in its fault-free suffix, in which no server crashes or restarts.
    pub fault_free: bool,
}

/// The global state of the model. Many states share each server, message and ghost state, so these
/// parts are interned.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World<P: Protocol> {
    /// The servers, indexed by their ids.
    pub nodes: Vec<Interned<Node<P>>>,
    /// The sorted messages that may still have an effect, and all responses to clients.
    pub network: Vec<Interned<Envelope<P::Msg>>>,
    /// The server that is partitioned from the others, if any.
    pub isolated: Option<Id>,
    /// The timeouts and faults that may still occur.
    pub left: Budget,
    /// The ghost state that the invariants need.
    pub ghost: Interned<P::Ghost>,
}

/// One step of the model.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum Action<P: Protocol> {
    /// A message is delivered. It stays in the network and may be delivered again.
    Deliver(Interned<Envelope<P::Msg>>),
    /// A timer of a server fires.
    Timeout(Id, P::Timer),
    /// A server crashes and loses its volatile state.
    Crash(Id),
    /// A server restarts from its durable state.
    Restart(Id),
    /// A server is partitioned, so it can neither send nor receive.
    Isolate(Id),
    /// The partition heals.
    Rejoin(Id),
}

/// The model of a protocol within bounds.
pub struct Ensemble<P: Protocol> {
    /// The actor that all servers run.
    pub protocol: P,
    /// The number of servers and requests, and the budgets at the start.
    pub bounds: Bounds,
    /// The name of the mutant, or `None` for the unmodified protocol.
    pub mutant: Option<&'static str>,
    /// The ids of the invariants and claims to check.
    pub ids: Vec<&'static str>,
    /// Whether to search for witnesses.
    pub witnesses: bool,
    /// A cache that records for each state and goal whether the goal is reachable.
    pub(crate) reachability: Memo<bool>,
    /// The interned parts of the states, and the cached changes of those parts.
    pub(crate) parts: Parts<P>,
}

/// The interned parts of the states of one model, and the cached changes of those parts.
pub(crate) struct Parts<P: Protocol> {
    nodes: Interner<Node<P>>,
    envelopes: Interner<Envelope<P::Msg>>,
    ghosts: Interner<P::Ghost>,
    /// The effect of an action on a server, or `None` if the server ignores the action.
    effects: Memo<Option<&'static Effect<P>>>,
    /// The ghost state after a step, keyed by the previous one and by the servers.
    next_ghosts: Memo<Interned<P::Ghost>>,
}

impl<P: Protocol> Default for Parts<P> {
    fn default() -> Self {
        Self {
            nodes: Interner::default(),
            envelopes: Interner::default(),
            ghosts: Interner::default(),
            effects: Memo::default(),
            next_ghosts: Memo::default(),
        }
    }
}

/// A server after an action, and the messages that it has sent.
struct Effect<P: Protocol> {
    node: Interned<Node<P>>,
    sent: Vec<Interned<Envelope<P::Msg>>>,
}

impl<P: Protocol> Action<P> {
    /// Returns the server at which the action happens.
    pub fn server(&self) -> Id {
        match *self {
            Self::Deliver(envelope) => envelope.dst,
            Self::Timeout(id, _)
            | Self::Crash(id)
            | Self::Restart(id)
            | Self::Isolate(id)
            | Self::Rejoin(id) => id,
        }
    }
}

/// Returns the id of the client, which is not a member of the ensemble.
pub fn client() -> Id {
    Id::from(u32::MAX as usize)
}

/// Inserts an item into a sorted list, unless the list already contains it.
pub(crate) fn insert_sorted<T: Ord>(list: &mut Vec<T>, item: T) {
    if let Err(index) = list.binary_search(&item) {
        list.insert(index, item);
    }
}

impl<P: Protocol> World<P> {
    /// Iterates over the ids of all servers.
    pub fn ids(&self) -> impl Iterator<Item = Id> + use<P> {
        (0..self.nodes.len()).map(Id::from)
    }

    /// Returns a server with its disk.
    ///
    /// # Panics
    /// Panics if `id` is not a server.
    pub fn node(&self, id: Id) -> &Node<P> {
        &self.nodes[usize::from(id)]
    }

    /// Returns the volatile state of a server, or `None` if it is down.
    pub fn state(&self, id: Id) -> Option<&P::State> {
        self.node(id).state.as_ref()
    }

    /// Returns whether a server is running.
    pub fn is_up(&self, id: Id) -> bool {
        self.state(id).is_some()
    }

    /// Iterates over the running servers and their volatile states.
    pub fn up(&self) -> impl Iterator<Item = (Id, &P::State)> {
        self.ids().filter_map(|id| Some((id, self.state(id)?)))
    }

    /// Returns the number of running servers whose state meets a condition.
    pub fn count(&self, condition: impl Fn(&P::State) -> bool) -> usize {
        self.up().filter(|(_, state)| condition(state)).count()
    }

    /// Returns the number of servers that are down.
    pub fn down(&self) -> usize {
        self.nodes.len() - self.up().count()
    }

    /// Iterates over the responses that were sent to the client.
    pub fn responses(&self) -> impl Iterator<Item = &P::Msg> {
        let to_client = self.network.iter().filter(|e| e.dst == client());
        to_client.map(|envelope| &envelope.message)
    }

    /// Returns whether the client has received responses for `writes` commands. For a protocol
    /// without a log, one response is enough.
    pub fn is_done(&self, writes: u8) -> bool {
        self.responses().count() >= if P::LOG { writes.into() } else { 1 }
    }

    /// Iterates over the messages in the network that are not in the network of `before`.
    pub fn sent_since(&self, before: &Self) -> impl Iterator<Item = Interned<Envelope<P::Msg>>> {
        let all = self.network.iter().copied();
        all.filter(|envelope| !before.network.contains(envelope))
    }

    /// Applies the effect of an action on the server `id`.
    fn apply(&mut self, id: Id, effect: &Effect<P>) {
        self.nodes[usize::from(id)] = effect.node;
        for envelope in &effect.sent {
            self.send(*envelope);
        }
    }

    fn send(&mut self, new: Interned<Envelope<P::Msg>>) {
        if let Err(index) = self.network.binary_search_by(|old| old.get().cmp(&new)) {
            self.network.insert(index, new);
        }
    }
}

impl<P: Protocol> Ensemble<P> {
    /// Returns the initial state: all servers are up, and the client's requests are in flight.
    pub fn first(&self) -> World<P> {
        let down = self.intern_node(Node {
            disk: None,
            state: None,
            timers: Vec::new(),
        });
        let mut world = World {
            nodes: vec![down; self.bounds.size()],
            network: Vec::new(),
            isolated: None,
            left: self.budget(),
            ghost: self.intern_ghost(P::Ghost::default()),
        };
        for id in world.ids() {
            let started = self.effect(&world, &Action::Restart(id));
            world.apply(id, started.expect("a server can always start"));
        }
        let src = client();
        for (dst, message) in self.protocol.requests(self.bounds.writes) {
            world.send(self.envelope(src, dst, message));
        }
        world
    }

    /// Returns the initial budget.
    fn budget(&self) -> Budget {
        Budget {
            timeouts: self.bounds.timeouts,
            crashes: self.bounds.crashes,
            partitions: self.bounds.partitions,
            fault_free: false,
        }
    }

    /// Returns whether a server has crashed, and all servers are up again.
    pub fn has_recovered(&self, world: &World<P>) -> bool {
        world.down() == 0 && world.left.crashes < self.bounds.crashes
    }

    /// Returns the candidate actions in a state. Some of them may have no effect.
    pub fn candidate_actions(&self, world: &World<P>) -> Vec<Action<P>> {
        let left = world.left;
        let mut actions = Vec::new();
        for &envelope in &world.network {
            let Envelope { src, dst, .. } = *envelope;
            let is_partitioned = world.isolated.is_some_and(|id| id == src || id == dst);
            if dst != client() && world.is_up(dst) && !is_partitioned {
                actions.push(Action::Deliver(envelope));
            }
        }
        // In a synchronous network, timers wait until no message in flight has an effect.
        let has_effect = |delivery| self.act(world, delivery).is_some();
        let timers_wait = self.bounds.timely && actions.iter().any(has_effect);
        let untouched = P::SYMMETRIC && left == self.budget();
        let servers = if untouched { 1 } else { world.nodes.len() };
        for id in world.ids().take(servers) {
            if !world.is_up(id) {
                actions.extend((!left.fault_free).then_some(Action::Restart(id)));
                continue;
            }
            if left.timeouts > 0 && !timers_wait {
                for timer in &world.node(id).timers {
                    actions.push(Action::Timeout(id, timer.clone()));
                }
            }
            if left.crashes > 0 {
                actions.push(Action::Crash(id));
            }
            if left.partitions > 0 && world.isolated.is_none() {
                actions.push(Action::Isolate(id));
            }
        }
        let rejoins = world.isolated.filter(|_| !left.fault_free);
        actions.extend(rejoins.map(Action::Rejoin));
        actions
    }

    /// Applies an action and removes obsolete messages. Returns `None` if the action has no effect.
    pub fn act(&self, world: &World<P>, action: &Action<P>) -> Option<World<P>> {
        // Most deliveries only repeat a response, which is detected without a copy of the state.
        if let Action::Deliver(envelope) = action {
            let Effect { node, sent } = self.effect(world, action)?;
            let is_old = |sent: &Interned<_>| {
                world.network.contains(sent) || self.is_obsolete(&world.nodes, sent)
            };
            if *node == world.nodes[usize::from(envelope.dst)] && sent.iter().all(is_old) {
                return None;
            }
        }
        let mut next = self.step(world, action)?;
        // Removing messages that can no longer have an effect merges states and loses no behaviour.
        next.network
            .retain(|envelope| !self.is_obsolete(&next.nodes, envelope));
        let same = next.nodes == world.nodes && next.network == world.network;
        if same && matches!(action, Action::Timeout(..)) {
            return None; // The timeout causes nothing new, so it uses no budget.
        }
        (next != *world).then_some(next)
    }

    fn is_obsolete(&self, nodes: &[Interned<Node<P>>], envelope: &Envelope<P::Msg>) -> bool {
        let receiver = nodes.get(usize::from(envelope.dst));
        let state = receiver.and_then(|node| node.state.as_ref());
        state.is_some_and(|state| self.protocol.is_obsolete(state, envelope))
    }

    /// Applies an action and keeps obsolete messages. Returns `None` if the action is a message
    /// that its receiver ignores, or needs a server that is down.
    pub fn step(&self, world: &World<P>, action: &Action<P>) -> Option<World<P>> {
        let effect = self.effect(world, action)?;
        let mut next = world.clone();
        next.apply(action.server(), effect);
        match *action {
            Action::Deliver(_) | Action::Restart(_) => {}
            Action::Timeout(..) => next.left.timeouts -= 1,
            Action::Crash(id) => {
                next.left.crashes -= 1;
                if self.bounds.timely {
                    // A synchronous network delivers every message before the next timeout. Drop
                    // the crashed server's messages to other servers, so that a crash can interrupt
                    // a broadcast.
                    next.network.retain(|e| e.src != id || e.dst == client());
                }
            }
            Action::Isolate(id) => {
                next.left.partitions -= 1;
                next.isolated = Some(id);
            }
            Action::Rejoin(_) => next.isolated = None,
        }
        let key = (next.ghost.number().into(), fingerprint(&next.nodes));
        next.ghost = self.parts.next_ghosts.get(key, || {
            let mut ghost = next.ghost.get().clone();
            self.protocol.update_ghost(&next, &mut ghost);
            self.intern_ghost(ghost)
        });
        Some(next)
    }

    /// Returns the effect of an action on its server. A handler sees only that server, so it runs
    /// once for all states that contain the server.
    fn effect(&self, world: &World<P>, action: &Action<P>) -> Option<&'static Effect<P>> {
        let node = world.nodes[usize::from(action.server())];
        let key = (node.number().into(), fingerprint(action));
        let find = || Some(&*Box::leak(Box::new(self.run_handler(&node, action)?)));
        self.parts.effects.get(key, find)
    }

    fn run_handler(&self, before: &Node<P>, action: &Action<P>) -> Option<Effect<P>> {
        let id = action.server();
        let mut node = before.clone();
        let mut out = Out::new();
        match action {
            Action::Deliver(envelope) => {
                let mut state = Cow::Borrowed(before.state.as_ref()?);
                let Envelope { src, message, .. } = envelope.get().clone();
                self.protocol.on_msg(id, &mut state, src, message, &mut out);
                node.state = Some(state.into_owned());
                if out.is_empty() && node == *before {
                    return None;
                }
            }
            Action::Timeout(_, timer) => {
                let mut state = Cow::Borrowed(before.state.as_ref()?);
                self.protocol.on_timeout(id, &mut state, timer, &mut out);
                node.state = Some(state.into_owned());
                node.timers.retain(|other| other != timer);
            }
            Action::Crash(_) => (node.state, node.timers) = (None, Vec::new()),
            Action::Restart(_) => {
                node.state = Some(self.protocol.on_start(id, &before.disk, &mut out));
            }
            Action::Isolate(_) | Action::Rejoin(_) => {}
        }
        let mut sent = Vec::new();
        for command in out {
            match command {
                Command::Send(dst, message) => sent.push(self.envelope(id, dst, message)),
                Command::Save(storage) => node.disk = Some(storage),
                Command::SetTimer(timer, _) => insert_sorted(&mut node.timers, timer),
                Command::CancelTimer(timer) => node.timers.retain(|other| *other != timer),
                Command::ChooseRandom(..) => unreachable!("the protocols use no random choices"),
            }
        }
        let node = self.intern_node(node);
        Some(Effect { node, sent })
    }

    /// Returns a copy without disks and ghost state, neither of which affects a fault-free run.
    /// Applies `change` to each server and `keep` to each message, and drops the messages for which
    /// `keep` returns false. Returns `None` if a server is down.
    pub fn volatile(
        &self,
        world: &World<P>,
        change: &dyn Fn(&mut P::State),
        keep: &dyn Fn(&mut Envelope<P::Msg>) -> bool,
    ) -> Option<World<P>> {
        let mut copy = world.clone();
        copy.ghost = self.intern_ghost(P::Ghost::default());
        for old in &mut copy.nodes {
            let mut node = old.get().clone();
            node.disk = None;
            change(node.state.as_mut()?);
            *old = self.intern_node(node);
        }
        copy.network.clear();
        for old in &world.network {
            let mut new = old.get().clone();
            if keep(&mut new) {
                copy.send(self.envelope(new.src, new.dst, new.message));
            }
        }
        Some(copy)
    }

    /// Interns a message.
    pub fn envelope(&self, src: Id, dst: Id, message: P::Msg) -> Interned<Envelope<P::Msg>> {
        let envelope = Envelope { src, dst, message };
        self.parts.envelopes.intern(envelope, |_| Images::new())
    }

    fn intern_node(&self, node: Node<P>) -> Interned<Node<P>> {
        self.parts.nodes.intern(node, |_| Images::new())
    }

    fn intern_ghost(&self, ghost: P::Ghost) -> Interned<P::Ghost> {
        self.parts.ghosts.intern(ghost, |_| Images::new())
    }
}
