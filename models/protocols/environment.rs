//! The environment of a protocol's actors: an unreliable network, crashes, restarts and partitions.
//!
//! The network is a set of messages. Sending adds a message, and delivery does not remove it, so
//! loss, duplication, delay and reordering need no separate actions. The environment is at least as
//! hostile as a real network, unless the bounds are `timely`.
//!
//! Spec: `spec/consensus.md`.

use super::bounds::Bounds;
use super::protocol::Protocol;
use super::reachability::ReachabilityCache;
use stateright::actor::{Command, Id, Out};
use std::borrow::Cow;
use std::collections::BTreeSet;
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
    pub timers: BTreeSet<P::Timer>,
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

/// The effect of one handler call.
struct Effect<P: Protocol> {
    /// The new state, or `None` if the state is unchanged.
    state: Option<P::State>,
    out: Out<P>,
}

/// The model of a protocol within bounds.
pub struct Ensemble<P: Protocol> {
    pub protocol: P,
    pub bounds: Bounds,
    /// The rule that a mutant disables, if any.
    pub broken: Option<P::Rule>,
    /// The ids of the invariants and claims to check.
    pub ids: Vec<&'static str>,
    /// Whether to search for witnesses.
    pub witnesses: bool,
    pub reachability: ReachabilityCache,
}

/// Returns the id of the client, which is not a member of the ensemble.
pub fn client() -> Id {
    Id::from(u32::MAX as usize)
}

impl<P: Protocol> World<P> {
    /// Returns a server for modification.
    fn node_mut(&mut self, id: Id) -> &mut Node<P> {
        Arc::make_mut(&mut self.nodes[usize::from(id)])
    }

    pub fn node(&self, id: Id) -> &Node<P> {
        &self.nodes[usize::from(id)]
    }

    /// Returns the volatile state of a server, or `None` if it is down.
    pub fn state(&self, id: Id) -> Option<&P::State> {
        self.node(id).state.as_ref()
    }

    pub fn is_up(&self, id: Id) -> bool {
        self.node(id).state.is_some()
    }

    /// Iterates over the running servers and their volatile states.
    pub fn up(&self) -> impl Iterator<Item = (Id, &P::State)> {
        self.ids().filter_map(|id| Some((id, self.state(id)?)))
    }

    /// Returns the number of servers that are down.
    pub fn down(&self) -> usize {
        self.nodes
            .iter()
            .filter(|node| node.state.is_none())
            .count()
    }

    pub fn ids(&self) -> impl Iterator<Item = Id> + use<P> {
        (0..self.nodes.len()).map(Id::from)
    }

    /// Iterates over the responses that were sent to the client.
    pub fn responses(&self) -> impl Iterator<Item = &P::Msg> {
        let to_client = self.network.iter().filter(|e| e.dst == client());
        to_client.map(|envelope| &envelope.message)
    }

    pub fn send(&mut self, envelope: Envelope<P::Msg>) {
        if let Err(index) = self.network.binary_search(&envelope) {
            self.network.insert(index, envelope);
        }
    }

    /// Returns whether no partition separates `src` from `dst`.
    fn reaches(&self, src: Id, dst: Id) -> bool {
        self.isolated != Some(src) && self.isolated != Some(dst)
    }
}

impl<P: Protocol> Ensemble<P> {
    /// Returns the initial state: all servers are up, and the client's requests are in flight.
    pub fn first(&self) -> World<P> {
        let mut world = self.without_requests();
        for (dst, message) in self.protocol.requests(self.bounds.writes) {
            let src = client();
            world.send(Envelope { src, dst, message });
        }
        world
    }

    /// Returns a state in which all servers are up and there are no requests.
    pub fn without_requests(&self) -> World<P> {
        let down = Arc::new(Node {
            disk: None,
            state: None,
            timers: BTreeSet::new(),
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

    /// Returns the candidate actions in a state. Some of them may have no effect.
    pub fn candidate_actions(&self, world: &World<P>) -> Vec<Action<P>> {
        let left = world.left;
        let mut actions: Vec<_> = self.deliveries(world).collect();
        let quiet = !self.bounds.timely || self.is_quiet(world);
        let untouched = P::SYMMETRIC && left == self.budget();
        for id in world
            .ids()
            .take(if untouched { 1 } else { world.nodes.len() })
        {
            if !world.is_up(id) {
                actions.extend((!left.fault_free).then_some(Action::Restart(id)));
                continue;
            }
            if left.timeouts > 0 && quiet {
                let timers = world.node(id).timers.iter().cloned();
                actions.extend(timers.map(|timer| Action::Timeout(id, timer)));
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

    fn deliveries(&self, world: &World<P>) -> impl Iterator<Item = Action<P>> {
        let arrives = |envelope: &&Envelope<P::Msg>| {
            let Envelope { src, dst, .. } = **envelope;
            dst != client() && world.is_up(dst) && world.reaches(src, dst)
        };
        let arriving = world.network.iter().filter(arrives);
        arriving.map(|envelope| Action::Deliver(envelope.clone()))
    }

    /// Returns whether no message in flight would change the state.
    fn is_quiet(&self, world: &World<P>) -> bool {
        self.deliveries(world)
            .all(|delivery| self.act(world, &delivery).is_none())
    }

    /// Applies an action and removes obsolete messages. Returns `None` if the action has no effect.
    pub fn act(&self, world: &World<P>, action: &Action<P>) -> Option<World<P>> {
        let mut next = self.step(world, action)?;
        self.drop_obsolete(&mut next);
        let same = next.nodes == world.nodes && next.network == world.network;
        if same && matches!(action, Action::Timeout(..)) {
            return None; // The retransmissions are all obsolete, so the timeout uses no budget.
        }
        (next != *world).then_some(next)
    }

    /// Like [`Self::act`], but keeps obsolete messages.
    pub fn step(&self, world: &World<P>, action: &Action<P>) -> Option<World<P>> {
        let left = world.left;
        let mut next = match action {
            Action::Deliver(envelope) => self.deliver(world, envelope)?,
            Action::Timeout(id, timer) => self.fire(world, *id, timer)?,
            Action::Crash(id) => self.crash(world, *id),
            Action::Restart(id) => {
                let mut next = world.clone();
                self.start(&mut next, *id);
                next
            }
            Action::Isolate(id) => World {
                isolated: Some(*id),
                left: Budget {
                    partitions: left.partitions - 1,
                    ..left
                },
                ..world.clone()
            },
            Action::Rejoin(_) => World {
                isolated: None,
                ..world.clone()
            },
        };
        self.protocol.update_ghost(&mut next);
        (next != *world).then_some(next)
    }

    /// Delivers a message. Returns `None`, without cloning the world, if `run` returns `None`.
    fn deliver(&self, world: &World<P>, envelope: &Envelope<P::Msg>) -> Option<World<P>> {
        let Envelope { src, dst, message } = envelope;
        let effect = self.run(world.node(*dst), |actor, state, out| {
            actor.on_msg(*dst, state, *src, message.clone(), out);
        })?;
        let mut next = world.clone();
        Self::apply_effect(&mut next, *dst, effect);
        Some(next)
    }

    fn fire(&self, world: &World<P>, id: Id, timer: &P::Timer) -> Option<World<P>> {
        let mut next = world.clone();
        next.node_mut(id).timers.remove(timer);
        let effect = self.run(world.node(id), |actor, state, out| {
            actor.on_timeout(id, state, timer, out);
        });
        if let Some(effect) = effect {
            Self::apply_effect(&mut next, id, effect);
        }
        if next.nodes == world.nodes && next.network == world.network {
            return None;
        }
        next.left.timeouts -= 1;
        Some(next)
    }

    /// Removes messages that can no longer have an effect. This merges states and loses no
    /// behaviour.
    fn drop_obsolete(&self, world: &mut World<P>) {
        let nodes = &world.nodes;
        world.network.retain(|envelope| {
            let receiver = nodes.get(usize::from(envelope.dst));
            let state = receiver.and_then(|node| node.state.as_ref());
            !state.is_some_and(|state| self.protocol.is_obsolete(state, envelope))
        });
    }

    fn crash(&self, world: &World<P>, id: Id) -> World<P> {
        let mut next = world.clone();
        next.left.crashes -= 1;
        let node = next.node_mut(id);
        node.state = None;
        node.timers.clear();
        if self.bounds.timely {
            // A synchronous network delivers every message before the next timeout. Drop the
            // crashed server's messages to other servers, so that a crash can interrupt a
            // broadcast.
            next.network
                .retain(|envelope| envelope.src != id || envelope.dst == client());
        }
        next
    }

    /// Starts a server from its durable state.
    fn start(&self, world: &mut World<P>, id: Id) {
        let mut out = Out::new();
        let disk = &world.node(id).disk;
        let state = Some(self.protocol.on_start(id, disk, &mut out));
        Self::apply_effect(world, id, Effect { state, out });
    }

    /// Runs a handler. Returns `None` if the server is down, or if the handler neither borrows its
    /// state mutably nor outputs a command.
    fn run(
        &self,
        node: &Node<P>,
        handler: impl FnOnce(&P, &mut Cow<'_, P::State>, &mut Out<P>),
    ) -> Option<Effect<P>> {
        let mut out = Out::new();
        let mut state = Cow::Borrowed(node.state.as_ref()?);
        handler(&self.protocol, &mut state, &mut out);
        match state {
            Cow::Borrowed(_) if out.is_empty() => None,
            Cow::Borrowed(_) => Some(Effect { state: None, out }),
            Cow::Owned(state) => Some(Effect {
                state: Some(state),
                out,
            }),
        }
    }

    fn apply_effect(world: &mut World<P>, src: Id, effect: Effect<P>) {
        let Effect { state, out } = effect;
        if state.is_some() {
            let node = world.node(src);
            world.nodes[usize::from(src)] = Arc::new(Node {
                disk: node.disk.clone(),
                state,
                timers: node.timers.clone(),
            });
        }
        for command in out {
            match command {
                Command::Send(dst, message) => world.send(Envelope { src, dst, message }),
                Command::Save(storage) => world.node_mut(src).disk = Some(storage),
                Command::SetTimer(timer, _) => {
                    world.node_mut(src).timers.insert(timer);
                }
                Command::CancelTimer(timer) => {
                    world.node_mut(src).timers.remove(&timer);
                }
                Command::ChooseRandom(..) => {
                    unreachable!("the protocols use no random choices")
                }
            }
        }
    }
}
