//! The fault-free suffix: its transitions, its fairness classes and its goal states.
//!
//! Every transition runs the production handlers. Fairness applies only to messages that their
//! sender retransmits, and a server that receives no useful messages eventually times out.
//!
//! Spec: `spec/13-liveness.md`.

use super::{Event, Live, LiveCache, LiveState, Nodes, Target, Transition};
use crate::unbounded::model::{SearchCache, role};
use crate::unbounded::quotient::{self, Retain};
use crate::zab::model::Action;
use crate::zab::state::{CachedProcess, Envelope, LocalStep, World, Writes};
use search::fair::{Class, Step};
use search::intern::Interned;
use smallvec::SmallVec;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::{Message, Msg, Role, State, Timer};

/// The messages that servers keep retransmitting in a state.
pub type Retransmissions = SmallVec<[Interned<Envelope>; 12]>;

impl Live<'_> {
    /// Returns all transitions of the fault-free suffix, in a deterministic order.
    pub fn suffix(&self, cache: &LiveCache, order: Target, nodes: &Nodes) -> Vec<Transition> {
        let environment = &self.model.environment;
        let world = self.world(nodes);
        let (leader, faulty) = order;
        let repeated = self.repeated(&world);
        let is_healthy = |id: ServerId| Some(id) != faulty;
        let mut all: SmallVec<[(Action, Option<Class>); 16]> = SmallVec::new();
        for envelope in &repeated {
            let Envelope { src, dst, .. } = envelope.get();
            if self.changes(&world, *envelope) {
                let fair = is_healthy(*src) && is_healthy(*dst);
                let class = fair.then(|| self.message_class(envelope)).flatten();
                all.push((Action::Deliver(*envelope), class));
            }
        }
        for server in world.ids() {
            let process = world.server(server);
            let own = |kind| {
                self.local_class(server, kind)
                    .filter(|_| is_healthy(server))
            };
            if let Some(Role::Looking(_)) = role(&world, server) {
                all.push((Action::Elect { server, leader }, own(LocalClass::Elected)));
            }
            if !process.unsaved.is_empty() {
                all.push((Action::Flush(server), own(LocalClass::Saves)));
            }
            let state = process.state.as_ref();
            if state.is_some_and(|state| state.next_zxid().is_some())
                && self.model.can_write(&world, server)
            {
                all.push((Action::Write(server), None));
            }
        }
        // Timeouts are longer than the delay of any other fair step.
        let is_quiescent = all.iter().all(|(_, class)| class.is_none());
        for server in world.ids().filter(|id| is_healthy(*id)) {
            if self.steps_down(cache, &world, (server, faulty), &repeated, is_quiescent) {
                // A timer keeps running while other servers start and abandon attempts, so it is
                // strongly fair.
                let class = self.local_class(server, LocalClass::StepsDown);
                all.push((Action::Timeout(server), class.map(Class::strong)));
            }
        }
        if let Some(faulty) = faulty {
            let mut faults = Vec::new();
            environment.actions_of_servers(&world, &mut faults);
            let of_it = faults.into_iter().filter(|action| match action {
                Action::Restart(server)
                | Action::Timeout(server)
                | Action::Crash { server, .. } => *server == faulty,
                _ => false,
            });
            all.extend(of_it.map(|action| (action, None)));
        }
        let after = |(action, class): (Action, _)| {
            let taken = environment.step_of(&world, action)?;
            let mut next = nodes.clone();
            next[usize::from(taken.server.0) - 1] = self.node(taken.server, taken.after);
            let (nodes, is_progress) = self.canonical(&cache.memory, &next);
            let to = LiveState::Suffix {
                leader,
                faulty,
                nodes,
            };
            let step = Step {
                to,
                class,
                is_progress,
            };
            let event = Event::Step(action);
            Some(Transition { event, step })
        };
        all.into_iter().filter_map(after).collect()
    }

    /// Returns the fairness class of a message. There is one class per sender, recipient and
    /// message type.
    pub fn message_class(&self, envelope: &Envelope) -> Option<Class> {
        let Envelope { src, dst, message } = envelope;
        let others = self.model.environment.size() - 1;
        let link = (src.0 - 1) * others + dst.0 - 1 - u8::from(dst > src);
        Class::new(link * KINDS + kind(message))
    }

    /// Returns the fairness class of a local step of a server.
    pub fn local_class(&self, server: ServerId, own: LocalClass) -> Option<Class> {
        let size = self.model.environment.size();
        let links = size * (size - 1) * KINDS;
        Class::new(links + 3 * (server.0 - 1) + own as u8)
    }

    /// Converts the nodes to canonical form, which renumbers epochs but not server ids. Also
    /// returns whether this trimmed a transaction that all servers have delivered.
    pub fn canonical(&self, memory: &SearchCache, nodes: &Nodes) -> (Nodes, bool) {
        let states = nodes.iter().map(|node| node.process.state.as_ref());
        let delivered = states.map(|state| state.map_or(Zxid::ZERO, State::committed));
        let retain = Retain {
            promises: true,
            after: delivered.min().unwrap_or(Zxid::ZERO),
            ..Retain::MINIMAL
        };
        let (environment, parts) = (&self.model.environment, &memory.parts);
        let (next, numbering) = quotient::canonical(environment, parts, &self.world(nodes), retain);
        (next.nodes, numbering.trims())
    }

    /// Returns the messages that the servers keep sending while their states do not change:
    /// heartbeats, and the responses that these cause.
    pub fn repeated(&self, world: &World) -> Retransmissions {
        let environment = &self.model.environment;
        let heartbeats = world.ids().map(Action::Heartbeat);
        let heartbeats = heartbeats.filter_map(|heartbeat| environment.step_of(world, heartbeat));
        let mut steps: SmallVec<[&'static LocalStep; 12]> = heartbeats.collect();
        let (mut repeated, mut next) = (Retransmissions::new(), 0);
        while let Some(step) = steps.get(next) {
            next += 1;
            for reach in &step.remote_effects {
                for envelope in &reach.effect.get().sent {
                    if !repeated.contains(envelope) {
                        repeated.push(*envelope);
                        let process = world.server(envelope.dst);
                        let response = environment.delivery(process, *envelope);
                        steps.extend(response.filter(|response| response.after == process));
                    }
                }
            }
        }
        repeated
    }

    /// Returns whether a message changes the state of its recipient.
    pub fn changes(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let process = world.server(envelope.dst);
        let step = self.model.environment.delivery(process, envelope);
        step.is_some_and(|step| step.after != process)
    }

    /// Returns whether a server may time out. `is_quiescent` means that no other fair step is
    /// enabled.
    ///
    /// * A follower may time out if its leader sends nothing that resets its timer and none of its
    ///   own messages changes the leader. If it does not serve yet, `is_quiescent` is also
    ///   sufficient.
    /// * A leader that is not established may time out if it cannot make progress, or if
    ///   `is_quiescent` is set.
    /// * An established leader may time out only if `is_quiescent` is set and it has no contact
    ///   with a quorum.
    pub fn steps_down(
        &self,
        cache: &LiveCache,
        world: &World,
        (id, faulty): Target,
        repeated: &Retransmissions,
        is_quiescent: bool,
    ) -> bool {
        let process = world.server(id);
        let resets_timer = |envelope: &&Interned<Envelope>| {
            envelope.dst == id
                && Some(envelope.src) != faulty
                && self.resets_timer(cache, process, **envelope)
        };
        let contacts = || -> ServerSet {
            repeated
                .iter()
                .filter(resets_timer)
                .map(|e| e.src)
                .collect()
        };
        let Some(state) = &process.state else {
            return false;
        };
        match state.role() {
            Role::Looking(_) => false, // The election ends this role, not a timeout.
            Role::Following(follower) => {
                let leader = follower.leader;
                let affects_leader = |envelope: &Interned<Envelope>| {
                    (envelope.src, envelope.dst) == (id, leader) && self.changes(world, *envelope)
                };
                let is_alone = !contacts().contains(leader) && !repeated.iter().any(affects_leader);
                is_alone || (is_quiescent && !follower.serving)
            }
            Role::Leading(leader) => {
                let voter_config = self.model.environment.zab.voter_config(state);
                let with_it = || contacts().union(&ServerSet::of(id));
                if leader.established() {
                    is_quiescent && !voter_config.is_quorum(&with_it())
                } else {
                    is_quiescent || !self.can_progress(world, (id, faulty), repeated)
                }
            }
        }
    }

    /// Returns whether the leader and some healthy server can still change each other's state, now
    /// or after that server starts to follow the leader.
    fn can_progress(
        &self,
        world: &World,
        (leader, faulty): Target,
        repeated: &Retransmissions,
    ) -> bool {
        let matters = |world: &World, repeated: &Retransmissions, other: ServerId| {
            let between = repeated.iter().filter(|envelope| {
                let ends = (envelope.src, envelope.dst);
                ends == (leader, other) || ends == (other, leader)
            });
            let mut between = between.copied();
            between.any(|envelope| self.changes(world, envelope))
        };
        let others = world
            .ids()
            .filter(|id| *id != leader && Some(*id) != faulty);
        let mut others = others.chain([leader]);
        others.any(|server| {
            let elect = Action::Elect { server, leader };
            let follows = || {
                let step = self.model.environment.step_of(world, elect)?;
                let mut next = world.clone();
                next.nodes[usize::from(server.0) - 1] = self.node(server, step.after);
                let repeated = self.repeated(&next);
                Some(matters(&next, &repeated, server))
            };
            !world.server(server).unsaved.is_empty()
                || matters(world, repeated, server)
                || (server != leader && follows().unwrap_or(false))
        })
    }

    /// Returns whether a message resets the recipient's peer timer for the sender.
    fn resets_timer(
        &self,
        cache: &LiveCache,
        process: Interned<CachedProcess>,
        envelope: Interned<Envelope>,
    ) -> bool {
        let key = u64::from(process.number()) << 32 | u64::from(envelope.number());
        *cache.contacts.get(key, || {
            let Envelope { src, dst, message } = envelope.get();
            let environment = &self.model.environment;
            let handled = environment.handle(*dst, &process, |zab, me, state, out| {
                zab.on_msg(me, state, (*src).into(), Msg::Peer(message.clone()), out);
            });
            let is_set =
                |timer: &(Timer, Option<_>)| timer.0 == Timer::Peer(*src) && timer.1.is_some();
            let resets = handled.is_some_and(|(step, _)| step.timers.iter().any(is_set));
            if resets { &true } else { &false }
        })
    }

    /// Returns whether the leader is established and every healthy server serves clients in its
    /// epoch.
    pub fn is_converged(&self, (leader, faulty): Target, nodes: &Nodes) -> bool {
        let world = self.world(nodes);
        let Some(leads) = &world.server(leader).get().process.state else {
            return false;
        };
        let serves = |id: ServerId| {
            let state = world.server(id).get().process.state.as_ref();
            let follows = |state: &State<Writes>| {
                state.following() == Some(leader)
                    && state.epoch() == leads.epoch()
                    && state.serving()
            };
            id == leader || state.is_some_and(follows)
        };
        matches!(leads.role(), Role::Leading(leader) if leader.established())
            && world.ids().filter(|id| Some(*id) != faulty).all(serves)
    }

    /// Describes which healthy servers do not serve or have not delivered all transactions.
    pub fn describe_lagging(&self, (leader, faulty): Target, nodes: &Nodes) -> String {
        let world = self.world(nodes);
        let asked = || world.ids().filter(|id| Some(*id) != faulty);
        let state = |id: ServerId| world.server(id).get().process.state.as_ref();
        let serves = |id: &ServerId| state(*id).is_some_and(State::serving);
        let lagging: Vec<_> = asked().filter(|id| !serves(id)).collect();
        let last = state(leader).map(|state| state.storage().history.last_zxid());
        let late = asked().filter(|id| state(*id).map(State::committed) != last);
        let (which, does) = if lagging.is_empty() {
            (late.collect(), "not deliver all writes")
        } else {
            (lagging, "not serve")
        };
        let names: Vec<_> = which.iter().map(|id| format!("server {id}")).collect();
        match names.len() {
            0 => format!("some servers do not follow server {leader} in its epoch"),
            1 => format!("{} does {does}", names[0]),
            _ => format!("{} do {does}", names.join(" and ")),
        }
    }

    /// Returns whether the ensemble has converged and every healthy server has delivered the
    /// leader's whole history.
    pub fn is_caught_up(&self, order: Target, nodes: &Nodes) -> bool {
        let (leader, faulty) = order;
        let world = self.world(nodes);
        let state = |id| world.server(id).get().process.state.as_ref();
        let last = state(leader).map(|state| state.storage().history.last_zxid());
        let has_all = |id| {
            let committed = state(id).map(State::committed);
            committed == last && state(id).is_some_and(|state| state.pending_saves() == 0)
        };
        self.is_converged(order, nodes) && world.ids().filter(|id| Some(*id) != faulty).all(has_all)
    }
}

/// The fairness classes of the local steps of a server.
#[derive(Clone, Copy)]
pub enum LocalClass {
    /// The oracle names the leader, or the wait for a better vote ends.
    Elected,
    /// The oldest pending save becomes durable.
    Saves,
    /// The server times out.
    StepsDown,
}

/// The number of message types that have their own fairness class.
const KINDS: u8 = 9;

fn kind(message: &Message<Writes>) -> u8 {
    match message {
        Message::FollowerInfo(_) => 0,
        Message::NewEpoch(_) => 1,
        Message::AckEpoch(_) => 2,
        Message::Sync(_) => 3,
        Message::NewLeader(_) => 4,
        Message::Propose(_) => 5,
        Message::Ack(_) => 6,
        Message::Commit(_) => 7,
        // This check has no diverged histories and no observers, so only votes use this class.
        Message::Reject(_) | Message::Notification(_) | Message::Inform(_) => 8,
    }
}
