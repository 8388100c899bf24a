//! The runtime of a simulated server: it runs the production handlers and executes their commands.
//!
//! The models of Zab, the liveness checks and the tests of the protocol all take their steps here.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::refinement::{self, Unrefined};
use crate::{Envelope, Mutated, Process, Writes, invariants};
use keepright_types::ServerId;
use keepright_zab::{Entry, Msg, Out, State, StepOutcome, Storage, Timer, Zab};
use smallvec::SmallVec;
use stateright::actor::{Actor, Command, Id};
use std::borrow::Cow;
use std::time::Duration;

/// An input for which the actor has a handler.
pub enum Input<'a> {
    /// A message arrives from a peer.
    Deliver(&'a Envelope),
    /// The server's own runtime reports an event.
    Local(Msg<Writes>),
    /// A timer fires.
    Timeout(Timer),
    /// The service starts (`true`) or ceases to decline leadership.
    Decline(bool),
}

impl Input<'_> {
    /// Runs the handler of server `id` for this input, and appends its commands to `out`.
    pub fn run(
        &self,
        zab: &Zab<Writes>,
        id: ServerId,
        state: &mut Cow<'_, State<Writes>>,
        out: &mut Out<Writes>,
    ) -> StepOutcome {
        let (src, msg) = match self {
            Self::Deliver(envelope) => (envelope.src, Msg::Peer(envelope.message.clone())),
            Self::Local(msg) => (id, msg.clone()),
            Self::Decline(declines) => return zab.decline_leadership(id, state, *declines, out),
            Self::Timeout(timer) => return zab.handle_timeout(id.into(), state, timer, out),
        };
        zab.handle(id.into(), state, src.into(), msg, out)
    }
}

/// The result of running the handlers for one action on one server.
pub struct Step {
    /// The server after the step.
    pub process: Process,
    /// The messages that the server sent.
    pub sent: SmallVec<Envelope, 2>,
    /// The timer commands in order: a duration for a timer that is set, `None` for one that is
    /// cancelled. The search ignores them, because it lets timers fire at any time. The fair
    /// scheduler follows them.
    pub timers: SmallVec<(Timer, Option<Duration>), 4>,
    /// Whether the server sent a message that depends on data that is not durable yet.
    pub sent_before_durable: bool,
    /// Whether the server acknowledged an epoch despite its promise for a later one.
    pub broke_promise: bool,
    /// Whether a leader failed to send a learner all the proposals that it needs. Only
    /// [`Self::check_omissions`] sets this.
    pub left_behind: bool,
    /// The first part of the step that the abstract specification does not allow.
    pub unrefined: Unrefined,
    /// The transaction that the server committed while it ran standalone.
    pub alone: Option<Entry<u8>>,
}

impl Step {
    /// Returns a step that results in `process` and has no other effects.
    pub fn of(process: Process) -> Self {
        Self {
            process,
            sent: SmallVec::new(),
            timers: SmallVec::new(),
            sent_before_durable: false,
            broke_promise: false,
            left_behind: false,
            unrefined: Unrefined::default(),
            alone: None,
        }
    }

    /// Adds the result of the refinement check for the change of the disk that precedes the step.
    pub fn preceded_by(mut self, mut earlier: Unrefined) -> Self {
        earlier.add(&self.unrefined);
        self.unrefined = earlier;
        self
    }

    /// Sets [`Self::left_behind`] for a step that started in the state `before`.
    pub fn check_omissions(&mut self, zab: &Zab<Writes>, before: &State<Writes>) {
        let sent: Vec<_> = self.sent.iter().map(|e| (e.dst, &e.message)).collect();
        let omits = |after| invariants::leaves_behind(zab, before, after, &sent);
        self.left_behind = self.process.state.as_ref().is_some_and(omits);
    }
}

/// The runtime of one server.
pub struct Runtime<'a> {
    /// The actor.
    pub zab: &'a Zab<Writes>,
    /// The id of the server.
    pub id: ServerId,
    /// Whether a save becomes durable in a later step, and not in the step that requests it.
    pub pending_saves: bool,
    /// Whether to set [`Step::unrefined`].
    pub checks_refinement: bool,
    /// A callback for each input. It receives the input, the state before its handler ran, and
    /// whether the handler changed the state, sent a message or requested a save.
    pub on_handled: &'a dyn Fn(&Input<'_>, &State<Writes>, bool),
}

impl Runtime<'_> {
    /// Starts the server from `disk`. Returns `None` if the disk lacks a part of the initial
    /// history of its current epoch, because a real server refuses to start from such a disk.
    pub fn start(&self, disk: &Storage<Writes>) -> Option<Step> {
        if disk.incomplete_epoch().is_some() {
            return None;
        }
        let mut out = Out::new();
        let state = self
            .zab
            .on_start(Id::from(self.id), &Some(disk.clone()), &mut out);
        let mut step = Step::of(Process::down(disk.clone()));
        if self.checks_refinement {
            let server = (self.zab, self.id, disk);
            step.unrefined = refinement::check_handler(server, (None, &state), None, (&out, 0));
        }
        Some(self.execute(step, Cow::Owned(state), out))
    }

    /// Runs the handlers for `inputs` as one step. Returns the step and whether it changed the
    /// state, sent a message or requested a save. A step without such an effect can still set
    /// timers. Returns `None` if the server is down.
    pub fn handle(&self, process: &Process, inputs: &[Input<'_>]) -> Option<(Step, bool)> {
        let mut state = Cow::Borrowed(process.state.as_ref()?);
        let mut out = Out::new();
        let mut step = Step::of(Process {
            unsaved: process.unsaved.clone(),
            ..Process::down(process.disk.clone())
        });
        let mut has_effect = false;
        for input in inputs {
            has_effect |= self.run(input, &mut step, &mut state, &mut out);
        }
        Some((self.execute(step, state, out), has_effect))
    }

    /// Runs one handler, and returns whether it had an effect other than on timers.
    fn run(
        &self,
        input: &Input<'_>,
        step: &mut Step,
        state: &mut Cow<'_, State<Writes>>,
        out: &mut Out<Writes>,
    ) -> bool {
        let mut after = Cow::Borrowed(&**state);
        let earlier = out.len();
        let _ = input.run(self.zab, self.id, &mut after, out);
        let mut commands = out.iter().skip(earlier);
        let has_effect = matches!(after, Cow::Owned(_))
            || commands.any(|command| matches!(command, Command::Send(..) | Command::Save(_)));
        (self.on_handled)(input, state, has_effect);
        if self.checks_refinement && has_effect {
            let received = match input {
                Input::Deliver(envelope) => Some((envelope.src, &envelope.message)),
                Input::Local(_) | Input::Timeout(_) | Input::Decline(_) => None,
            };
            let server = (self.zab, self.id, &step.process.disk);
            let states = (Some(&**state), &*after);
            let found = refinement::check_handler(server, states, received, (out, earlier));
            step.unrefined.add(&found);
        }
        if let Cow::Owned(after) = after {
            *state = Cow::Owned(after);
        }
        has_effect
    }

    /// Executes the commands of an actor that is now in `state`, on the disk of `step`. Sends
    /// and saves take effect, and timer commands are recorded.
    pub fn execute(
        &self,
        mut step: Step,
        mut state: Cow<'_, State<Writes>>,
        mut out: Out<Writes>,
    ) -> Step {
        let src = self.id;
        let mutant = self.zab.mutant();
        loop {
            if self.zab.hooks.is_none() {
                state.assert_valid();
            }
            let mut durable = 0;
            for command in std::mem::take(&mut out) {
                match command {
                    Command::Send(dst, Msg::Peer(message)) => {
                        let dst = ServerId::from_actor(dst).expect("a server's id");
                        step.sent_before_durable |=
                            !invariants::is_durable(&step.process.disk, &message)
                                || invariants::hides_replacement(
                                    src,
                                    &state,
                                    &step.process.disk,
                                    &message,
                                );
                        step.broke_promise |=
                            invariants::breaks_promise(self.zab, src, &step.process.disk, &message);
                        step.sent.push(Envelope { src, dst, message });
                    }
                    Command::Send(..) => unreachable!("the actor sends only peer messages"),
                    Command::Save(save) if self.pending_saves => step.process.unsaved.push(save),
                    Command::Save(save) => {
                        if self.checks_refinement {
                            let disk = &step.process.disk;
                            let found =
                                refinement::check_flush(mutant, src, Some(&state), disk, &save);
                            step.unrefined.add(&found);
                        }
                        step.process.persist(mutant, save);
                        durable += 1;
                    }
                    Command::SetTimer(timer, range) => step.timers.push((timer, Some(range.start))),
                    Command::CancelTimer(timer) => step.timers.push((timer, None)),
                    Command::ChooseRandom(..) => unreachable!("the actor makes no random choices"),
                }
            }
            if durable == 0 {
                step.process.state = Some(state.into_owned());
                return step;
            }
            let saved = Input::Local(Msg::Saved(durable));
            self.run(&saved, &mut step, &mut state, &mut out);
        }
    }
}
