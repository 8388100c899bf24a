//! What happens once the faults have ended.
//!
//! Spec: `spec/13-liveness.md`, "What may be relied on". The steps of the model with budgets, by the production handlers. What
//! it must never do: rely on a message that nobody repeats, or let a server wait that nobody speaks to.

use super::{Event, Live, LiveCache, LiveState, Nodes, Transition};
use crate::unbounded::model::{SearchCache, role};
use crate::unbounded::quotient::{self, Retain};
use crate::zab::model::Action;
use crate::zab::state::{CachedProcess, Envelope, World, Writes};
use crate::zab::transition::LocalStep;
use search::fair::{Class, Step};
use search::intern::Interned;
use smallvec::SmallVec;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::{Message, Msg, Role, State, Timer};

/// What servers say again and again.
pub type Retransmissions = SmallVec<[Interned<Envelope>; 12]>;

/// Who leads once the faults have ended, and whose faults go on.
pub type Target = (ServerId, Option<ServerId>);

impl Live<'_> {
    /// Everything that can happen, always in the same order.
    pub fn suffix(&self, cache: &LiveCache, order: Target, nodes: &Nodes) -> Vec<Transition> {
        let environment = &self.model.environment;
        let world = self.world(nodes);
        let (leader, faulty) = order;
        let repeated = self.repeated(&world);
        let is_relied_on = |id: ServerId| Some(id) != faulty;
        let mut all: SmallVec<[(Action, Option<Class>); 16]> = SmallVec::new();
        for envelope in &repeated {
            let Envelope { src, dst, .. } = envelope.get();
            if self.changes(&world, *envelope) {
                let fair = is_relied_on(*src) && is_relied_on(*dst);
                let class = fair.then(|| self.of_link(envelope)).flatten();
                all.push((Action::Deliver(*envelope), class));
            }
        }
        for server in world.ids() {
            let process = world.server(server);
            let own = |kind| {
                self.of_server(server, kind)
                    .filter(|_| is_relied_on(server))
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
        // Timeouts are longer than everything else takes.
        let is_quiescent = all.iter().all(|(_, class)| class.is_none());
        for server in world.ids().filter(|id| is_relied_on(*id)) {
            if self.steps_down(cache, &world, (server, faulty), &repeated, is_quiescent) {
                // A timer runs on while others begin and end something.
                let class = self.of_server(server, LocalClass::StepsDown);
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

    /// The class of a message: by who speaks to whom, and of what.
    pub fn of_link(&self, envelope: &Envelope) -> Option<Class> {
        let Envelope { src, dst, message } = envelope;
        let others = self.model.environment.size() - 1;
        let link = (src.0 - 1) * others + dst.0 - 1 - u8::from(dst > src);
        Class::new(link * KINDS + kind(message))
    }

    /// The class of what a server does by itself.
    pub fn of_server(&self, server: ServerId, own: LocalClass) -> Option<Class> {
        let size = self.model.environment.size();
        let links = size * (size - 1) * KINDS;
        Class::new(links + 3 * (server.0 - 1) + own as u8)
    }

    /// The same servers with numbers as small as they can be; and whether a transaction is left out now that all have delivered.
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

    /// What the servers say as long as they stay as they are: on each heartbeat, and in answer to that.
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

    /// Whether a message changes the server that receives it.
    pub fn changes(&self, world: &World, envelope: Interned<Envelope>) -> bool {
        let process = world.server(envelope.dst);
        let step = self.model.environment.delivery(process, envelope);
        step.is_some_and(|step| step.after != process)
    }

    /// Whether a timer of a server may fire. A follower gives up a leader from whom it hears nothing, and who makes nothing of
    /// what it says. Everybody else waits until nothing is left that has to happen, `is_quiescent`.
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
            Role::Looking(_) => false, // It is told whom to follow.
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
                match leader.established() {
                    true => is_quiescent && !voter_config.is_quorum(&with_it()),
                    false => is_quiescent || !self.can_progress(world, (id, faulty), repeated),
                }
            }
        }
    }

    /// Whether a leader and another server can still bring about something between them, now or once the other one is told to follow it.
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
            let told = Action::Elect { server, leader };
            let follows = || {
                let step = self.model.environment.step_of(world, told)?;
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

    /// Whether a server takes a message for a sign that its sender is there: it sets the timer anew.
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
            match handled.is_some_and(|(step, _)| step.timers.iter().any(is_set)) {
                true => &true,
                false => &false,
            }
        })
    }

    /// Whether all of whom it is asked serve, in the epoch of the leader.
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

    /// Who does not serve, or has not delivered everything, in words.
    pub fn idle(&self, (leader, faulty): Target, nodes: &Nodes) -> String {
        let world = self.world(nodes);
        let asked = || world.ids().filter(|id| Some(*id) != faulty);
        let state = |id: ServerId| world.server(id).get().process.state.as_ref();
        let serves = |id: &ServerId| state(*id).is_some_and(State::serving);
        let idle: Vec<_> = asked().filter(|id| !serves(id)).collect();
        let last = state(leader).map(|state| state.storage().history.last_zxid());
        let late = asked().filter(|id| state(*id).map(State::committed) != last);
        let (which, does) = match idle.is_empty() {
            false => (idle, "not serve"),
            true => (
                late.collect(),
                "not know of all writes that they are committed",
            ),
        };
        let names: Vec<_> = which.iter().map(|id| format!("server {id}")).collect();
        match names.len() {
            0 => format!("not everybody follows server {leader} in its epoch"),
            1 => format!("{} does {does}", names[0]),
            _ => format!("{} do {does}", names.join(" and ")),
        }
    }

    /// Whether they have delivered everything that the leader has.
    pub fn is_done(&self, order: Target, nodes: &Nodes) -> bool {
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

/// What a server does by itself, and may be relied on to do.
#[derive(Clone, Copy)]
pub enum LocalClass {
    /// It is told whom to follow, or has waited long enough for a better vote.
    Elected,
    /// Its oldest pending save becomes durable.
    Saves,
    StepsDown,
}

/// How many kinds of messages there are.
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
        // Nobody is refused, and nobody observes here.
        Message::Reject(_) | Message::Notification(_) | Message::Inform(_) => 8,
    }
}
