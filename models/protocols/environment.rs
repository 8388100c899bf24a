//! The environment of a protocol's actors: an unreliable network, crashes, restarts and partitions.
//!
//! The network is a set of messages. Sending adds a message, and delivery does not remove it, so
//! loss, duplication, delay and reordering need no separate actions. The environment is at least as
//! hostile as a real network, unless the bounds are `timely`.
//!
//! Spec: `spec/consensus.md`.

use super::bounds::Bounds;
use super::protocol::Protocol;
use search::memo::Memo;
use stateright::actor::{Command, Id, Out};
use std::borrow::Cow;

use std::sync::Arc;

/// A message with its sender and its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Envelope<M> {
    pub src: Id,
    pub dst: Id,
    pub message: M,
}

/// One server: its durable state, its volatile state and its timers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node<P: Protocol> {
    pub disk: Option<P::Storage>,
    /// The volatile state, or `None` if the server is down.
    pub state: Option<P::State>,
    /// The running timers, sorted.
    pub timers: Vec<P::Timer>,
}

/// The remaining number of timeouts and faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    pub timeouts: u8,
    pub crashes: u8,
    pub partitions: u8,
    /// Whether the run is in its fault-free suffix, in which no server crashes or restarts.
    pub fault_free: bool,
}

/// The global state of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World<P: Protocol> {
    /// The servers. Unchanged servers are shared between states, which makes comparisons cheap.
    pub nodes: Vec<Arc<Node<P>>>,
    /// The sorted messages that may still have an effect, and all responses to clients.
    pub network: Vec<Envelope<P::Msg>>,
    /// The server that is partitioned from the others, if any.
    pub isolated: Option<Id>,
    pub left: Budget,
    /// The ghost state that the invariants need.
    pub ghost: P::Ghost,
}

/// One step of the model.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<P: Protocol> {
    /// A message is delivered. It stays in the network and may be delivered again.
    Deliver(Envelope<P::Msg>),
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
    pub protocol: P,
    pub bounds: Bounds,
    /// The name of the mutant, or `None` for the unmodified protocol.
    pub mutant: Option<&'static str>,
    /// The ids of the invariants and claims to check.
    pub ids: Vec<&'static str>,
    /// Whether to search for witnesses.
    pub witnesses: bool,
    /// A cache that records for each state and goal whether the goal is reachable.
    pub reachability: Memo<bool>,
}

/// Returns the id of the client, which is not a member of the ensemble.
pub fn client() -> Id {
    Id::from(u32::MAX as usize)
}

/// Inserts an item into a sorted list, unless the list already contains it.
pub fn insert_sorted<T: Ord>(list: &mut Vec<T>, item: T) {
    if let Err(index) = list.binary_search(&item) {
        list.insert(index, item);
    }
}

impl<P: Protocol> World<P> {
    pub fn ids(&self) -> impl Iterator<Item = Id> + use<P> {
        (0..self.nodes.len()).map(Id::from)
    }

    pub fn node(&self, id: Id) -> &Node<P> {
        &self.nodes[usize::from(id)]
    }

    /// Returns the volatile state of a server, or `None` if it is down.
    pub fn state(&self, id: Id) -> Option<&P::State> {
        self.node(id).state.as_ref()
    }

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
    pub fn sent_since(&self, before: &Self) -> impl Iterator<Item = &Envelope<P::Msg>> {
        let all = self.network.iter();
        all.filter(|envelope| before.network.binary_search(envelope).is_err())
    }

    /// Returns a copy without disks and ghost state, neither of which affects a fault-free run.
    pub fn volatile(&self) -> Self {
        let mut copy = self.clone();
        copy.ghost = P::Ghost::default();
        self.ids().for_each(|id| copy.node_mut(id).disk = None);
        copy
    }

    pub fn node_mut(&mut self, id: Id) -> &mut Node<P> {
        Arc::make_mut(&mut self.nodes[usize::from(id)])
    }

    /// Applies the result of a handler that ran on the server `src`.
    fn apply(&mut self, src: Id, state: Cow<'_, P::State>, out: Out<P>) {
        if let Cow::Owned(state) = state {
            let node = self.node(src);
            self.nodes[usize::from(src)] = Arc::new(Node {
                disk: node.disk.clone(),
                state: Some(state),
                timers: node.timers.clone(),
            });
        }
        for command in out {
            match command {
                Command::Send(dst, message) => {
                    insert_sorted(&mut self.network, Envelope { src, dst, message })
                }
                Command::Save(storage) => self.node_mut(src).disk = Some(storage),
                Command::SetTimer(timer, _) => insert_sorted(&mut self.node_mut(src).timers, timer),
                Command::CancelTimer(timer) => self.cancel(src, &timer),
                Command::ChooseRandom(..) => unreachable!("the protocols use no random choices"),
            }
        }
    }

    fn cancel(&mut self, id: Id, timer: &P::Timer) {
        self.node_mut(id).timers.retain(|other| other != timer);
    }
}

impl<P: Protocol> Ensemble<P> {
    /// Returns the initial state: all servers are up, and the client's requests are in flight.
    pub fn first(&self) -> World<P> {
        let down = Arc::new(Node {
            disk: None,
            state: None,
            timers: Vec::new(),
        });
        let mut world = World {
            nodes: vec![down; self.bounds.size()],
            network: Vec::new(),
            isolated: None,
            left: self.budget(),
            ghost: P::Ghost::default(),
        };
        for id in world.ids() {
            self.start(&mut world, id);
        }
        let src = client();
        for (dst, message) in self.protocol.requests(self.bounds.writes) {
            insert_sorted(&mut world.network, Envelope { src, dst, message });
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
        let (left, mut actions) = (world.left, Vec::new());
        for envelope @ &Envelope { src, dst, .. } in &world.network {
            let is_partitioned = world.isolated.is_some_and(|id| id == src || id == dst);
            if dst != client() && world.is_up(dst) && !is_partitioned {
                actions.push(Action::Deliver(envelope.clone()));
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
        let mut next = self.step(world, action)?;
        // Removing messages that can no longer have an effect merges states and loses no behaviour.
        next.network.retain(|envelope| {
            let receiver = next.nodes.get(usize::from(envelope.dst));
            let state = receiver.and_then(|node| node.state.as_ref());
            !state.is_some_and(|state| self.protocol.is_obsolete(state, envelope))
        });
        let same = next.nodes == world.nodes && next.network == world.network;
        if same && matches!(action, Action::Timeout(..)) {
            return None; // The timeout causes nothing new, so it uses no budget.
        }
        (next != *world).then_some(next)
    }

    /// Applies an action and keeps obsolete messages. Returns `None` if the action is a message
    /// that its receiver ignores, or needs a server that is down.
    pub fn step(&self, world: &World<P>, action: &Action<P>) -> Option<World<P>> {
        // Most deliveries are ignored, so the world is cloned only when it is modified.
        let mut next = Cow::Borrowed(world);
        match *action {
            Action::Deliver(ref envelope @ Envelope { src, dst, .. }) => {
                let before = world.state(dst)?;
                let (mut state, mut out) = (Cow::Borrowed(before), Out::new());
                let message = envelope.message.clone();
                self.protocol
                    .on_msg(dst, &mut state, src, message, &mut out);
                if out.is_empty() && *state == *before {
                    return None;
                }
                next.to_mut().apply(dst, state, out);
            }
            Action::Timeout(id, ref timer) => {
                let (mut state, mut out) = (Cow::Borrowed(world.state(id)?), Out::new());
                self.protocol.on_timeout(id, &mut state, timer, &mut out);
                let next = next.to_mut();
                next.left.timeouts -= 1;
                next.cancel(id, timer);
                next.apply(id, state, out);
            }
            Action::Crash(id) => self.crash(next.to_mut(), id),
            Action::Restart(id) => self.start(next.to_mut(), id),
            Action::Isolate(id) => {
                next.to_mut().left.partitions -= 1;
                next.to_mut().isolated = Some(id);
            }
            Action::Rejoin(_) => next.to_mut().isolated = None,
        }
        self.protocol.update_ghost(next.to_mut());
        Some(next.into_owned())
    }

    fn crash(&self, world: &mut World<P>, id: Id) {
        world.left.crashes -= 1;
        let node = world.node_mut(id);
        node.state = None;
        node.timers.clear();
        if self.bounds.timely {
            // A synchronous network delivers every message before the next timeout. Drop the
            // crashed server's messages to other servers, so that a crash can interrupt a
            // broadcast.
            world.network.retain(|e| e.src != id || e.dst == client());
        }
    }

    /// Starts a server from its durable state.
    fn start(&self, world: &mut World<P>, id: Id) {
        let mut out = Out::new();
        let state = self.protocol.on_start(id, &world.node(id).disk, &mut out);
        world.apply(id, Cow::Owned(state), out);
    }
}
