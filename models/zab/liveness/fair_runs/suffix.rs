//! The fault-free suffix: its transitions and its fairness classes.
//!
//! Every transition runs the production handlers. Fairness applies only to messages that their
//! sender retransmits, and a server that receives no useful messages eventually times out.
//!
//! Spec: `spec/verification/liveness.md`.

use super::graph::{Event, Live, LiveState, Nodes, Stage, Target, Transition};
use crate::bounded::model::Action;
use crate::bounded::state::{Envelope, World, Writes};
use search::fair::{Class, Step};
use search::intern::Interned;
use smallvec::SmallVec;
use types::ServerId;
use types::quorum::ServerSet;
use verification::runtime::Input;
use zab::{Message, Role, State, Timer};

/// The enabled actions of a state, each with its fairness class if it has one.
pub type Enabled = SmallVec<[(Action, Option<Class>); 16]>;

/// Returns whether no fair step is enabled.
pub fn is_quiescent(enabled: &Enabled) -> bool {
    enabled.iter().all(|(_, class)| class.is_none())
}

impl Live<'_> {
    /// Returns all transitions of the fault-free suffix, in a deterministic order.
    pub fn suffix(&self, target: Target, nodes: &Nodes) -> Vec<Transition> {
        let Target { leader, faulty } = target;
        let environment = &self.model.environment;
        let network = Network::of(self, nodes, faulty);
        let world = &network.world;
        let mut enabled = network.deliveries(&[]);
        for server in world.ids() {
            if let Some(Role::Looking(_)) = world.role(server) {
                enabled.push(network.fair(Action::Elect { server, leader }));
            }
            if !world.server(server).unsaved.is_empty() {
                enabled.push(network.fair(Action::Flush(server)));
            }
            if world.state(server).and_then(State::next_zxid).is_some()
                && self.model.bounds.can_write(&world.server(server))
            {
                enabled.push((Action::Write(server), None));
            }
        }
        // Timeouts are longer than the delay of any other fair step.
        enabled.extend(network.timeouts(is_quiescent(&enabled)));
        if let Some(faulty) = faulty {
            let mut steps = Vec::new();
            environment.actions_of_servers(world, &mut steps);
            steps.retain(|step| {
                matches!(
                    step,
                    Action::Restart(_) | Action::Timeout(_) | Action::Crash { .. }
                ) && step.server() == faulty
            });
            enabled.extend(steps.into_iter().map(|fault| (fault, None)));
        }
        let transition = |(action, class)| {
            let taken = environment.step_of(world, action)?;
            let (nodes, is_progress) = self.canonical(&self.with(nodes, taken.server, taken.after));
            let stage = Stage::Suffix(target);
            let to = LiveState { stage, nodes };
            Some((
                Event::Step(action),
                Step {
                    to,
                    class,
                    is_progress,
                },
            ))
        };
        enabled.into_iter().filter_map(transition).collect()
    }
}

/// A state with the messages that are in flight in it.
pub struct Network<'a> {
    live: &'a Live<'a>,
    pub world: World,
    faulty: Option<ServerId>,
    /// The messages that the servers keep sending while their states do not change: heartbeats, and
    /// the responses that these cause.
    repeated: SmallVec<[Interned<Envelope>; 12]>,
}

impl<'a> Network<'a> {
    pub fn of(live: &'a Live<'a>, nodes: &Nodes, faulty: Option<ServerId>) -> Self {
        let environment = &live.model.environment;
        let world = live.world(nodes);
        let heartbeat = |id| environment.step_of(&world, Action::Heartbeat(id));
        let mut steps: SmallVec<[_; 12]> = world.ids().filter_map(heartbeat).collect();
        let mut repeated = SmallVec::new();
        let mut next = 0;
        while let Some(&step) = steps.get(next) {
            next += 1;
            let effects = step.remote_effects.iter();
            for envelope in effects.flat_map(|remote| &remote.effect.get().sent) {
                if !repeated.contains(envelope) {
                    repeated.push(*envelope);
                    let process = world.server(envelope.dst);
                    let response = environment.delivery(process, *envelope);
                    steps.extend(response.filter(|response| response.after == process));
                }
            }
        }
        Self {
            live,
            world,
            faulty,
            repeated,
        }
    }

    /// Returns the deliveries that change their recipient, of the repeated and the `extra`
    /// messages.
    pub fn deliveries(&self, extra: &[Interned<Envelope>]) -> Enabled {
        let all = self.repeated.iter().chain(extra).copied();
        all.filter(|envelope| self.changes(*envelope))
            .map(|envelope| self.fair(Action::Deliver(envelope)))
            .collect()
    }

    /// Returns the timeouts of the healthy servers that [may time out](Self::may_time_out).
    pub fn timeouts(&self, is_quiescent: bool) -> impl Iterator<Item = (Action, Option<Class>)> {
        let is_due =
            move |id: &ServerId| self.is_healthy(*id) && self.may_time_out(*id, is_quiescent);
        self.world
            .ids()
            .filter(is_due)
            .map(|id| self.fair(Action::Timeout(id)))
    }

    /// Returns an action with its fairness class. There is one class per sender, recipient and
    /// message type, and one per server and kind of local step. A faulty server has no guarantees.
    pub fn fair(&self, action: Action) -> (Action, Option<Class>) {
        let server = action.server();
        let size = self.live.model.environment.size();
        let local = |kind| {
            Class::new(size * (size - 1) * MESSAGE_KINDS + (3 * (server.0 - 1)) as u8 + kind)
        };
        let class = match action {
            Action::Deliver(envelope) if self.is_healthy(envelope.src) => {
                let Envelope { src, dst, message } = envelope.get();
                let link = (src.0 - 1) * u64::from(size - 1) + dst.0 - 1 - u64::from(dst > src);
                Class::new(
                    (link * u64::from(MESSAGE_KINDS) + u64::from(message_kind(message))) as u8,
                )
            }
            Action::Elect { .. } => local(0),
            Action::Flush(_) => local(1),
            // A timer keeps running while other servers start and abandon attempts, so it is
            // strongly fair. No model has both the oracle and the wait for a better vote.
            Action::Finalize(_) => local(0).map(Class::strong),
            Action::Timeout(_) => local(2).map(Class::strong),
            _ => None,
        };
        (action, class.filter(|_| self.is_healthy(server)))
    }

    fn is_healthy(&self, id: ServerId) -> bool {
        Some(id) != self.faulty
    }

    /// Returns whether a message changes the state of its recipient.
    fn changes(&self, envelope: Interned<Envelope>) -> bool {
        let process = self.world.server(envelope.dst);
        let step = self.live.model.environment.delivery(process, envelope);
        step.is_some_and(|step| step.after != process)
    }

    /// Returns whether a repeated message from `src` changes the state of `dst`.
    fn affects(&self, src: ServerId, dst: ServerId) -> bool {
        let mut repeated = self.repeated.iter();
        repeated
            .any(|envelope| (envelope.src, envelope.dst) == (src, dst) && self.changes(*envelope))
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
    fn may_time_out(&self, id: ServerId, is_quiescent: bool) -> bool {
        let Some(state) = self.world.state(id) else {
            return false;
        };
        match state.role() {
            Role::Looking(_) => false, // The election ends this role, not a timeout.
            Role::Following(follower) => {
                let leader = follower.leader;
                let is_alone = !self.contacts(id).contains(leader) && !self.affects(id, leader);
                is_alone || (is_quiescent && !follower.serving)
            }
            Role::Leading(leader) if leader.established() => {
                let voters = self.live.model.environment.zab.voter_config(state);
                is_quiescent && !voters.is_quorum(&self.contacts(id).union(&ServerSet::of(id)))
            }
            Role::Leading(_) => is_quiescent || !self.can_progress(id),
        }
    }

    /// Returns whether a healthy server has a pending save, or whether it and the leader can still
    /// change each other's state, now or after that server starts to follow the leader.
    fn can_progress(&self, leader: ServerId) -> bool {
        let Self { live, world, .. } = self;
        world.ids().filter(|id| self.is_healthy(*id)).any(|server| {
            let interact =
                |network: &Self| network.affects(leader, server) || network.affects(server, leader);
            let after_following = || {
                let step = live
                    .model
                    .environment
                    .step_of(world, Action::Elect { server, leader })?;
                Some(Self::of(
                    live,
                    &live.with(&world.nodes, server, step.after),
                    self.faulty,
                ))
            };
            !world.server(server).unsaved.is_empty()
                || interact(self)
                || (server != leader && after_following().is_some_and(|next| interact(&next)))
        })
    }

    /// Returns the healthy peers whose repeated messages reset their peer timer at server `id`.
    fn contacts(&self, id: ServerId) -> ServerSet {
        let environment = &self.live.model.environment;
        let process = self.world.server(id);
        let resets_timer = |envelope: &&Interned<Envelope>| {
            let key = u64::from(process.number()) << 32 | u64::from(envelope.number());
            *self.live.contacts.get(key, || {
                let Envelope { src, .. } = envelope.get();
                let handled = environment.handle(id, &process, &[Input::Deliver(envelope)]);
                let mut commands = handled.iter().flat_map(|(step, _)| &step.timers);
                let resets =
                    commands.any(|(timer, set)| *timer == Timer::Peer(*src) && set.is_some());
                if resets { &true } else { &false }
            })
        };
        let received = self
            .repeated
            .iter()
            .filter(|envelope| envelope.dst == id && self.is_healthy(envelope.src));
        received
            .filter(resets_timer)
            .map(|envelope| envelope.src)
            .collect()
    }
}

/// The number of message types that have their own fairness class.
const MESSAGE_KINDS: u8 = 9;

fn message_kind(message: &Message<Writes>) -> u8 {
    match message {
        Message::FollowerInfo(_) => 0,
        Message::NewEpoch(_) => 1,
        Message::AckEpoch(_) => 2,
        Message::Sync(_) => 3,
        Message::NewLeader(_) => 4,
        Message::Propose(_) => 5,
        Message::Ack(_) => 6,
        Message::Commit(_) => 7,
        // This check has no diverged histories, observers or flow control, so only votes use this
        // class.
        Message::Reject(_)
        | Message::Notice(_)
        | Message::Notification(_)
        | Message::Inform(_)
        | Message::RepairRequest(_)
        | Message::RepairResponse(_)
        | Message::Fetch(_) => 8,
    }
}
