//! A run: a sequence of steps, and the state of the ensemble after each of them.
//!
//! The model's network is a set of messages that delivery does not consume. A run also records
//! whether each message is in flight, delivered or lost, so that the page can show it. A delivered
//! message can arrive again, and a lost message can still arrive late. A message to a server
//! that is down counts as lost, and so does the status of such a server.

use super::error::Error;
use super::scenario::Scenario;
use super::step::Step;
use crate::bounded::graph::Links;
use crate::bounded::model::{Action, Environment};
use crate::bounded::state::{Envelope, World, Writes};
use crate::bounded::statuses::is_status;
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::explorer;
use keepright_engine::search::intern::Interned;
use keepright_types::ServerId;
use keepright_zab::{Payload as _, Role, State};
use serde::Serialize;
use stateright::Model as _;

/// A scenario and the steps that were taken in it.
pub struct Run {
    pub scenario: &'static Scenario,
    pub model: Environment,
    /// The initial frame, followed by one frame per step.
    pub frames: Vec<Frame>,
}

/// The state of the ensemble and its network at one point of a run.
#[derive(Clone)]
pub struct Frame {
    pub world: World,
    /// Every message sent so far, ordered by first transmission. Steps number them from 1.
    pub packets: Vec<Packet>,
    /// The disconnected links, each with the lower server id first.
    pub disconnected: Vec<(ServerId, ServerId)>,
    /// The step that led to this frame, or `None` for the initial frame.
    pub transition: Option<Transition>,
    /// The ids of the violated invariants.
    pub violated: Vec<&'static str>,
}

/// A step that was taken.
#[derive(Clone)]
pub struct Transition {
    pub step: Step,
    /// The model's action. It is `None` for steps that the model lacks, such as losing a message.
    pub action: Option<Action>,
    pub description: String,
}

/// A message that a server has sent.
#[derive(Clone, Copy)]
pub struct Packet {
    pub envelope: Interned<Envelope>,
    pub delivery: Delivery,
}

/// The status of the most recent copy of a message.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    InFlight,
    Delivered,
    Lost,
}

impl Run {
    /// Starts a run in the first initial state of `scenario`.
    pub fn of(scenario: &'static Scenario) -> Self {
        let model = scenario.environment();
        let first = Frame::first(&model, 0).expect("every model has an initial state");

        Self {
            scenario,
            model,
            frames: vec![first],
        }
    }

    /// Returns the frame after the last step.
    pub fn last(&self) -> &Frame {
        &self.frames[self.frames.len() - 1]
    }

    /// Replaces the steps of this run. Reuses the frames of the common prefix.
    pub fn replay(&mut self, steps: &[Step]) -> Result<(), Error> {
        let known = self.steps(1).into_iter().zip(steps);
        let common = known.take_while(|(old, new)| old == *new).count();
        self.frames.truncate(1 + common);
        for (number, step) in (1..).zip(steps).skip(common) {
            self.push(*step).map_err(|cause| Error::AtStep {
                number,
                step: step.to_string(),
                cause: Box::new(cause),
            })?;
        }
        Ok(())
    }

    /// Appends a step. Fails if the step is not enabled.
    pub fn push(&mut self, step: Step) -> Result<(), Error> {
        let next = self.apply(self.last(), step)?;
        self.frames.push(next);
        Ok(())
    }

    /// Appends up to `count` steps that `choose` selects, and returns them. Stops early at a new
    /// violation, so that the user can inspect it.
    pub fn extend(
        &mut self,
        count: usize,
        mut choose: impl FnMut(&Self) -> Option<Step>,
    ) -> Vec<Step> {
        let first = self.frames.len();
        let violated = self.last().violated.len();
        while self.frames.len() - first < count && self.last().violated.len() <= violated {
            if choose(self).is_none_or(|step| self.push(step).is_err()) {
                break;
            }
        }
        self.steps(first)
    }

    /// Returns the frame that follows `frame` after `step`. Fails if the step is not enabled.
    pub fn apply(&self, frame: &Frame, step: Step) -> Result<Frame, Error> {
        let mut next = frame.clone();
        let action = match step {
            Step::Initial(number) => {
                let first = Frame::first(&self.model, number);
                let first = first.filter(|_| frame.transition.is_none());
                let description = format!("the run starts in initial state {number}");
                next = first.ok_or(Error::UnknownInitialState)?;
                return Ok(next.with_transition(step, description));
            }
            Step::Lose(number) => {
                let Envelope { src, dst, message } = frame.packet(number)?.envelope.get();
                next.packets[number - 1].delivery = Delivery::Lost;
                let description = format!("{message} from server {src} to server {dst} is lost");
                return Ok(next.with_transition(step, description));
            }
            Step::Disconnect(one, other) | Step::Reconnect(one, other) => {
                let is_link = one < other && other.0 as usize <= frame.world.nodes.len();
                if !is_link || one.0 == 0 {
                    return Err(Error::UnknownLink(one, other));
                }
                next.disconnected.retain(|link| *link != (one, other));
                let mut what = "is restored";
                if let Step::Disconnect(..) = step {
                    next.disconnected.push((one, other));
                    what = "fails";
                }
                let description = format!("the link between servers {one} and {other} {what}");
                return Ok(next.with_transition(step, description));
            }
            Step::Deliver(number) => {
                let envelope = frame.packet(number)?.envelope;
                if frame.is_disconnected(envelope.src, envelope.dst) {
                    return Err(Error::LinkDown);
                }
                if !frame.is_up(envelope.dst) {
                    return Err(Error::ReceiverDown);
                }
                next.packets[number - 1].delivery = Delivery::Delivered;
                Action::Deliver(envelope)
            }
            Step::Forward(server) => self
                .forwarded_write(frame, server)
                .ok_or(Error::NotEnabled)?,
            Step::Local(action) if self.local_actions(frame).contains(&action) => action,
            Step::Local(_) => return Err(Error::NotEnabled),
        };
        let server = frame.world.server(action.server()).get();
        let effect = self.model.local_step(server, &frame.world.budget, action);
        if let Some(world) = self.model.next_state(&frame.world, action) {
            next.world = world;
            next.violated = self.model.violated(&next.world);
        }
        let sent = effect.map_or_else(Default::default, |effect| effect.sent);
        for envelope in self.model.intern_envelopes(sent) {
            next.record_sent(envelope);
        }
        for packet in &mut next.packets {
            let is_down = |id| next.world.state(id).is_none();
            let sent = packet.envelope;
            let is_lost = is_down(sent.dst) || (is_down(sent.src) && is_status(&sent));
            if packet.delivery == Delivery::InFlight && is_lost {
                packet.delivery = Delivery::Lost;
            }
        }
        let description = match step {
            Step::Forward(server) => format!("server {server} forwards a client's write"),
            _ => explorer::step::description(&self.model, &frame.world, &action),
        };
        next.transition = Some(Transition {
            step,
            action: Some(action),
            description,
        });
        Ok(next)
    }

    /// Returns the write at the leader of `server`, if that learner serves and can reach it.
    fn forwarded_write(&self, frame: &Frame, server: ServerId) -> Option<Action> {
        let server = frame.world.ids().find(|id| *id == server)?;
        let Role::Following(follower) = frame.world.state(server).map(State::role)? else {
            return None;
        };
        let write = Action::Write(follower.leader);
        let can_send = follower.serving && !frame.is_disconnected(server, follower.leader);
        (can_send && self.local_actions(frame).contains(&write)).then_some(write)
    }

    /// Returns the enabled actions other than deliveries.
    pub fn local_actions(&self, frame: &Frame) -> Vec<Action> {
        let mut actions = Vec::new();
        self.model.actions_of_servers(&frame.world, &mut actions);
        actions.retain(|action| !matches!(action, Action::Deliver(_) | Action::Heartbeat(_)));
        // A search needs no heartbeats, but here they retransmit the messages that the user has
        // dropped.
        let up = frame.world.ids().filter(|id| frame.is_up(*id));
        actions.extend(up.map(Action::Heartbeat));
        actions.extend(
            frame
                .world
                .ids()
                .filter_map(|id| self.link_report(frame, id)),
        );
        actions
    }

    /// Returns the report of its true links to a server that assumes other ones.
    pub fn link_report(&self, frame: &Frame, server: ServerId) -> Option<Action> {
        let is_possible = self.scenario.bug.is_none() && frame.world.budget.link_failures > 0;
        let state = frame.world.state(server).filter(|_| is_possible)?;
        let peers = frame.world.ids().filter(|id| *id != server);
        let peers = peers.filter(|id| frame.can_reach(server, *id)).collect();
        let links = Links::all(server, self.model.size()).find(|it| it.servers() == peers)?;
        let is_new = self.model.zab.linked_peers(server, state) != peers;
        is_new.then_some(Action::Links { server, links })
    }

    /// Returns whether an action changes the state of the model.
    pub fn has_effect(&self, frame: &Frame, action: Action) -> bool {
        self.model.next_state(&frame.world, action).is_some()
    }

    /// Returns whether an action sends a message again that is not in flight and would have an
    /// effect. The model's state does not show this, because its network keeps every message.
    pub fn retransmits(&self, frame: &Frame, action: Action) -> bool {
        let step = self.model.step_of(&frame.world, action);
        let effects = step.into_iter().flat_map(|step| &step.remote_effects);
        effects.flat_map(|it| &it.effect.get().sent).any(|sent| {
            let is_gone = |it: &Packet| it.envelope == *sent && it.delivery != Delivery::InFlight;
            frame.packets.iter().any(is_gone)
                && frame.is_up(sent.dst)
                && self.has_effect(frame, Action::Deliver(*sent))
        })
    }

    /// Iterates over the messages that can still arrive. Each has its number and whether its
    /// delivery has an effect.
    pub fn deliveries(&self, frame: &Frame) -> impl Iterator<Item = (usize, Packet, bool)> {
        (1..=frame.packets.len()).filter_map(|number| {
            let packet = *frame.packet(number).ok()?;
            let action = Action::Deliver(packet.envelope);
            let is_new = packet.delivery == Delivery::InFlight;
            let has_effect = frame.is_up(packet.envelope.dst)
                && (self.has_effect(frame, action) || is_new && self.retransmits(frame, action));
            Some((number, packet, has_effect))
        })
    }

    /// Appends the actions that a search of the same model with other bounds has found.
    pub fn append_actions(&mut self, actions: impl Iterator<Item = Action>) -> Result<(), Error> {
        for action in actions {
            let step = match action {
                Action::Deliver(envelope) => {
                    let is_same = |packet: &Packet| packet.envelope.get() == envelope.get();
                    let index = self.last().packets.iter().position(is_same);
                    Step::Deliver(1 + index.ok_or(Error::UnknownMessage)?)
                }
                action => Step::Local(action),
            };
            self.push(step)?;
        }
        Ok(())
    }

    /// Returns the steps that led to the frames from index `first` on.
    pub fn steps(&self, first: usize) -> Vec<Step> {
        let frames = self.frames[first..].iter();
        let transitions = frames.filter_map(|frame| frame.transition.as_ref());
        transitions.map(|transition| transition.step).collect()
    }
}

impl Frame {
    /// Returns the frame for the model's initial state with index `number`.
    fn first(model: &Environment, number: usize) -> Option<Self> {
        let world = model.init_states().into_iter().nth(number)?;
        let mut envelopes: Vec<_> = world.network().collect();
        envelopes.sort_by_cached_key(|e| (e.src, e.dst, e.message.to_string()));
        let delivery = Delivery::InFlight;
        let packet = |envelope| Packet { envelope, delivery };
        Some(Self {
            violated: model.violated(&world),
            world,
            packets: envelopes.into_iter().map(packet).collect(),
            disconnected: Vec::new(),
            transition: None,
        })
    }

    /// Records a step that has no action in the model.
    fn with_transition(mut self, step: Step, description: String) -> Self {
        self.transition = Some(Transition {
            step,
            action: None,
            description,
        });
        self
    }

    fn record_sent(&mut self, envelope: Interned<Envelope>) {
        let delivery = Delivery::InFlight;
        match self.packets.iter_mut().find(|old| old.envelope == envelope) {
            Some(packet) => packet.delivery = delivery,
            None => self.packets.push(Packet { envelope, delivery }),
        }
    }

    /// Returns the message with this number if it can still arrive. A later status replaces an
    /// earlier one.
    pub fn packet(&self, number: usize) -> Result<&Packet, Error> {
        let is_in_network = |packet: &&Packet| {
            let inbox = &self.world.node(packet.envelope.dst).get().inbox;
            inbox.contains(&packet.envelope)
        };
        let packet = number.checked_sub(1).and_then(|i| self.packets.get(i));
        packet.filter(is_in_network).ok_or(Error::UnknownMessage)
    }

    /// Returns the names of the writes that any server has committed so far.
    pub fn committed(&self) -> Vec<String> {
        let entries = self.world.record.get().delivered.iter();
        entries.map(|entry| Writes::describe(&entry.txn)).collect()
    }

    pub fn is_up(&self, server: ServerId) -> bool {
        self.world.state(server).is_some()
    }

    pub fn can_reach(&self, server: ServerId, peer: ServerId) -> bool {
        self.is_up(peer) && !self.is_disconnected(server, peer)
    }

    pub fn is_disconnected(&self, one: ServerId, other: ServerId) -> bool {
        let link = (one.min(other), one.max(other));
        self.disconnected.contains(&link)
    }
}
