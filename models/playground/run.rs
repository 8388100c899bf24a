//! A run: a sequence of steps, and the state of the ensemble after each of them.
//!
//! The model's network is a set of messages that delivery does not consume. A run also records
//! whether each message is in flight, delivered or lost, so that the page can show it. A delivered
//! message can arrive again, and a lost message can still arrive late.

use super::error::Error;
use super::scenario::Scenario;
use super::step::Step;
use crate::zab::model::{Action, Environment};
use crate::zab::state::{Envelope, World};
use explore::checked::Checked as _;
use explore::explorer;
use search::intern::Interned;
use stateright::Model as _;
use types::ServerId;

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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
        let frames = vec![first];
        Self {
            scenario,
            model,
            frames,
        }
    }

    /// Returns the frame after the last step.
    pub fn last(&self) -> &Frame {
        &self.frames[self.frames.len() - 1]
    }

    /// Replaces the steps of this run. Reuses the frames of the common prefix.
    pub fn replay(&mut self, steps: &[Step]) -> Result<(), Error> {
        let transition = self.frames[1..]
            .iter()
            .filter_map(|frame| frame.transition.as_ref());
        let common = transition
            .zip(steps)
            .take_while(|(transition, step)| transition.step == **step);
        let common = common.count();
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

    /// Returns the frame that follows `frame` after `step`. Fails if the step is not enabled.
    pub fn apply(&self, frame: &Frame, step: Step) -> Result<Frame, Error> {
        let mut next = frame.clone();
        let action = match step {
            Step::Initial(number) => {
                let first =
                    Frame::first(&self.model, number).filter(|_| frame.transition.is_none());
                next = first.ok_or(Error::UnknownInitialState)?;
                return Ok(
                    next.with_transition(step, format!("the run starts in initial state {number}"))
                );
            }
            Step::Lose(number) => {
                let Envelope { src, dst, message } = frame.packet(number)?.envelope.get();
                next.packets[number - 1].delivery = Delivery::Lost;
                let description = format!("{message} from server {src} to server {dst} is lost");
                return Ok(next.with_transition(step, description));
            }
            Step::Disconnect(one, other) | Step::Reconnect(one, other) => {
                let is_link = one < other && usize::from(other.0) <= frame.world.nodes.len();
                if !is_link || one.0 == 0 {
                    return Err(Error::UnknownLink(one, other));
                }
                next.disconnected.retain(|link| *link != (one, other));
                let is_disconnected = matches!(step, Step::Disconnect(..));
                next.disconnected
                    .extend(is_disconnected.then_some((one, other)));
                let what = if is_disconnected {
                    "fails"
                } else {
                    "is restored"
                };
                let description = format!("the link between servers {one} and {other} {what}");
                return Ok(next.with_transition(step, description));
            }
            Step::Deliver(number) => {
                let envelope = frame.packet(number)?.envelope;
                if frame.is_disconnected(envelope.src, envelope.dst) {
                    return Err(Error::LinkDown);
                }
                if frame.world.server(envelope.dst).state.is_none() {
                    return Err(Error::ReceiverDown);
                }
                next.packets[number - 1].delivery = Delivery::Delivered;
                Action::Deliver(envelope)
            }
            Step::Local(action) => {
                if !self.local_actions(frame).contains(&action) {
                    return Err(Error::NotEnabled);
                }
                action
            }
        };
        let server = frame.world.server(action.server());
        let effect = self
            .model
            .local_step(server.get(), &frame.world.budget, action);
        if let Some(world) = self.model.next_state(&frame.world, action) {
            next.world = world;
            next.violated = self.model.violated(&next.world);
        }
        let sent = effect.map_or_else(Default::default, |effect| effect.sent);
        for envelope in self.model.intern_envelopes(sent) {
            next.record_sent(envelope);
        }
        next.transition = Some(Transition {
            step,
            action: Some(action),
            description: explorer::step::description(&self.model, &frame.world, &action),
        });
        Ok(next)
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
        actions
    }

    /// Returns the messages that can still arrive. Each has its number and the state after its
    /// delivery, or `None` if the delivery has no effect.
    pub fn deliveries<'a>(
        &'a self,
        frame: &'a Frame,
    ) -> impl Iterator<Item = (usize, &'a Packet, Option<World>)> {
        let packets = (1..).zip(&frame.packets);
        let may_arrive = packets.filter(|(number, _)| frame.packet(*number).is_ok());
        may_arrive.map(|(number, packet)| {
            let action = Action::Deliver(packet.envelope);
            let is_up = frame.is_up(packet.envelope.dst);
            let next = is_up.then(|| self.model.next_state(&frame.world, action));
            (number, packet, next.flatten())
        })
    }

    /// Appends the actions that a search of the same model with other bounds has found. Returns
    /// them as steps.
    pub fn append_actions(
        &mut self,
        actions: impl Iterator<Item = Action>,
    ) -> Result<Vec<Step>, Error> {
        let first = self.frames.len();
        for action in actions {
            let frame = self.last();
            let step = match action {
                Action::Deliver(envelope) => {
                    let is_same = |packet: &Packet| packet.envelope.get() == envelope.get();
                    let index = frame.packets.iter().position(is_same);
                    Step::Deliver(1 + index.ok_or(Error::UnknownMessage)?)
                }
                action => Step::Local(action),
            };
            self.push(step)?;
        }
        Ok(self.steps(first))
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
        let mut first = Self {
            violated: model.violated(&world),
            world,
            packets: Vec::new(),
            disconnected: Vec::new(),
            transition: None,
        };
        envelopes
            .into_iter()
            .for_each(|envelope| first.record_sent(envelope));
        Some(first)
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
        let known = self
            .packets
            .iter_mut()
            .find(|packet| packet.envelope == envelope);
        let delivery = Delivery::InFlight;
        match known {
            Some(packet) => packet.delivery = delivery,
            None => self.packets.push(Packet { envelope, delivery }),
        }
    }

    /// Returns the message with this number if it can still arrive. The model discards obsolete
    /// messages.
    pub fn packet(&self, number: usize) -> Result<&Packet, Error> {
        let packet = number
            .checked_sub(1)
            .and_then(|index| self.packets.get(index));
        let is_in_network = |packet: &&Packet| {
            let inbox = &self.world.node(packet.envelope.dst).get().inbox;
            inbox.contains(&packet.envelope)
        };
        let packet = packet.filter(is_in_network);
        packet.ok_or(Error::UnknownMessage)
    }

    pub fn is_up(&self, server: ServerId) -> bool {
        self.world.server(server).state.is_some()
    }

    pub fn is_disconnected(&self, one: ServerId, other: ServerId) -> bool {
        self.disconnected
            .contains(&(one.min(other), one.max(other)))
    }
}
