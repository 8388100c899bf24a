//! A run: the steps that were taken, and the ensemble after each.
//!
//! The network of the model is a set of datagrams that are never used up. What has become of each of them is noted here, so that they can
//! be shown as on their way, delivered, or lost. What it must never do: forget one. What was delivered may arrive again, and what was lost
//! may only be late.

use super::scene::Scene;
use super::step::Step;
use crate::zab::model::{Action, Environment};
use crate::zab::state::{Envelope, World};
use explore::checked::Checked as _;
use search::intern::Interned;
use stateright::Model as _;
use types::ServerId;

/// A scene with the steps that were taken in it.
pub struct Run {
    pub scene: &'static Scene,
    pub model: Environment,
    /// At first, and after each step.
    pub stages: Vec<Stage>,
}

/// The ensemble after a step.
#[derive(Clone)]
pub struct Stage {
    pub world: World,
    /// Every datagram that was ever sent, in the order in which that was first done. A step names them by their place, from 1.
    pub letters: Vec<Letter>,
    /// The links that are cut: each as two servers, the lesser id first.
    pub cut: Vec<(ServerId, ServerId)>,
    /// What led here; nothing at first.
    pub taken: Option<Taken>,
    /// The invariants that do not hold.
    pub broken: Vec<&'static str>,
}

/// A step that was taken.
#[derive(Clone)]
pub struct Taken {
    pub step: Step,
    /// What the model knows of it: nothing of links and losses.
    pub action: Option<Action>,
    pub sentence: String,
    /// Why it had no effect, or why a server gave up.
    pub reason: Option<String>,
}

/// A datagram.
#[derive(Clone, Copy)]
pub struct Letter {
    pub envelope: Interned<Envelope>,
    pub fate: Fate,
}

/// What became of the last copy of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    OnItsWay,
    Delivered,
    Lost,
}

impl Run {
    pub fn of(scene: &'static Scene) -> Self {
        let model = scene.environment();
        let first = Stage::first(&model, 0).expect("every model begins somewhere");
        let stages = vec![first];
        Self {
            scene,
            model,
            stages,
        }
    }

    /// The ensemble as it is now.
    pub fn last(&self) -> &Stage {
        &self.stages[self.stages.len() - 1]
    }

    /// Goes where these steps lead. What they have in common with those of before is not done again.
    pub fn follow(&mut self, steps: &[Step]) -> Result<(), String> {
        let taken = self.stages[1..]
            .iter()
            .filter_map(|stage| stage.taken.as_ref());
        let common = taken
            .zip(steps)
            .take_while(|(taken, step)| taken.step == **step);
        let common = common.count();
        self.stages.truncate(1 + common);
        for (number, step) in (1..).zip(steps).skip(common) {
            let next = self.after(self.last(), *step);
            let next = next.map_err(|error| format!("step {number}, {step}: {error}"))?;
            self.stages.push(next);
        }
        Ok(())
    }

    /// The ensemble after a step. The error says why there can be no such step.
    pub fn after(&self, stage: &Stage, step: Step) -> Result<Stage, String> {
        let mut next = stage.clone();
        let (action, sentence) = match step {
            Step::Begin(number) => {
                let first = Stage::first(&self.model, number).filter(|_| stage.taken.is_none());
                next = first.ok_or("there is no such beginning")?;
                return Ok(next.told(step, "another beginning".to_owned()));
            }
            Step::Lose(number) => {
                let Envelope { src, dst, message } = stage.letter(number)?.envelope.get();
                next.letters[number - 1].fate = Fate::Lost;
                let sentence = format!("{message} from server {src} to server {dst} is lost");
                return Ok(next.told(step, sentence));
            }
            Step::Cut(one, other) | Step::Mend(one, other) => {
                let is_link = one < other && usize::from(other.0) <= stage.world.nodes.len();
                if !is_link || one.0 == 0 {
                    return Err(format!("there is no link between {one} and {other}"));
                }
                next.cut.retain(|link| *link != (one, other));
                let is_cut = matches!(step, Step::Cut(..));
                next.cut.extend(is_cut.then_some((one, other)));
                let what = if is_cut { "is cut" } else { "works again" };
                let sentence = format!("the link between servers {one} and {other} {what}");
                return Ok(next.told(step, sentence));
            }
            Step::Deliver(number) => {
                let envelope = stage.letter(number)?.envelope;
                if stage.is_cut(envelope.src, envelope.dst) {
                    return Err("its link is cut".to_owned());
                }
                if stage.world.server(envelope.dst).state.is_none() {
                    return Err("its receiver is down".to_owned());
                }
                next.letters[number - 1].fate = Fate::Delivered;
                let action = Action::Deliver(envelope);
                (action, self.model.format_action(&action))
            }
            Step::Act(action) => {
                if !self.acts(stage).contains(&action) {
                    return Err("that cannot happen now".to_owned());
                }
                (action, self.model.format_action(&action))
            }
        };
        let server = stage.world.server(action.server());
        let effect = self
            .model
            .local_step(server.get(), &stage.world.budget, action);
        if let Some(world) = self.model.next_state(&stage.world, action) {
            next.world = world;
            next.broken = self.model.violated(&next.world);
        }
        let sent = effect.map_or_else(Default::default, |effect| effect.sent);
        for envelope in self.model.intern_envelopes(sent) {
            next.is_sent(envelope);
        }
        next.taken = Some(Taken {
            step,
            action: Some(action),
            sentence,
            reason: self.model.reason(&stage.world, &action),
        });
        Ok(next)
    }

    /// What can happen beside deliveries.
    pub fn acts(&self, stage: &Stage) -> Vec<Action> {
        let mut actions = Vec::new();
        self.model.actions_of_servers(&stage.world, &mut actions);
        actions.retain(|action| !matches!(action, Action::Deliver(_) | Action::Heartbeat(_)));
        // In a search heartbeats say nothing new; here something may have been lost.
        let up = stage.world.ids().filter(|id| stage.is_up(*id));
        actions.extend(up.map(Action::Heartbeat));
        actions
    }

    /// The datagrams that may arrive, by number, with what they would lead to: nothing if they had no effect.
    pub fn arrivals<'a>(
        &'a self,
        stage: &'a Stage,
    ) -> impl Iterator<Item = (usize, &'a Letter, Option<World>)> {
        let letters = (1..).zip(&stage.letters);
        let may_arrive = letters.filter(|(number, _)| stage.letter(*number).is_ok());
        may_arrive.map(|(number, letter)| {
            let action = Action::Deliver(letter.envelope);
            let is_up = stage.is_up(letter.envelope.dst);
            let next = is_up.then(|| self.model.next_state(&stage.world, action));
            (number, letter, next.flatten())
        })
    }

    /// Goes on as a search has found: its actions are those of the same model in other bounds. Returns the steps.
    pub fn retrace(&mut self, actions: impl Iterator<Item = Action>) -> Result<Vec<Step>, String> {
        let first = self.stages.len();
        for action in actions {
            let stage = self.last();
            let step = match action {
                Action::Deliver(envelope) => {
                    let is_it = |letter: &Letter| letter.envelope.get() == envelope.get();
                    let place = stage.letters.iter().position(is_it);
                    Step::Deliver(1 + place.ok_or("a message that was never sent")?)
                }
                action => Step::Act(action),
            };
            let next = self.after(stage, step)?;
            self.stages.push(next);
        }
        Ok(self.steps(first))
    }

    /// The steps from that stage on.
    pub fn steps(&self, first: usize) -> Vec<Step> {
        let stages = self.stages[first..].iter();
        let taken = stages.filter_map(|stage| stage.taken.as_ref());
        taken.map(|taken| taken.step).collect()
    }
}

impl Stage {
    /// That one of the initial states.
    fn first(model: &Environment, number: usize) -> Option<Self> {
        let world = model.init_states().into_iter().nth(number)?;
        let mut envelopes: Vec<_> = world.network().collect();
        envelopes.sort_by_cached_key(|e| (e.src, e.dst, e.message.to_string()));
        let mut first = Self {
            broken: model.violated(&world),
            world,
            letters: Vec::new(),
            cut: Vec::new(),
            taken: None,
        };
        envelopes
            .into_iter()
            .for_each(|envelope| first.is_sent(envelope));
        Some(first)
    }

    /// The same after a step of which the servers know nothing.
    fn told(mut self, step: Step, sentence: String) -> Self {
        self.taken = Some(Taken {
            step,
            action: None,
            sentence,
            reason: None,
        });
        self
    }

    fn is_sent(&mut self, envelope: Interned<Envelope>) {
        let known = self
            .letters
            .iter_mut()
            .find(|letter| letter.envelope == envelope);
        let fate = Fate::OnItsWay;
        match known {
            Some(letter) => letter.fate = fate,
            None => self.letters.push(Letter { envelope, fate }),
        }
    }

    /// The datagram with this number, if it may still arrive: the model drops what can have no effect any more.
    pub fn letter(&self, number: usize) -> Result<&Letter, String> {
        let letter = number
            .checked_sub(1)
            .and_then(|place| self.letters.get(place));
        let is_there = |letter: &&Letter| {
            let inbox = &self.world.node(letter.envelope.dst).get().inbox;
            inbox.contains(&letter.envelope)
        };
        let letter = letter.filter(is_there);
        letter.ok_or_else(|| "there is no such message on its way".to_owned())
    }

    pub fn is_up(&self, server: ServerId) -> bool {
        self.world.server(server).state.is_some()
    }

    pub fn is_cut(&self, one: ServerId, other: ServerId) -> bool {
        self.cut.contains(&(one.min(other), one.max(other)))
    }
}
