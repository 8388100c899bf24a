//! Computes the effect of an action on one server by running the actor's handlers.
//!
//! A handler sees only the state of its server, its disk and the action. The result can therefore
//! be cached and reused in every global state that contains this server.

use super::action::{Action, CrashOutcome};
use super::coverage::{self, Input, InstrumentedActor, is_effect};
use super::faults;
use super::model::Environment;
use super::node::sender;
use super::state::{
    Budget, CachedProcess, Effect, Envelope, LocalStep, Process, RemoteEffect, Step, Timing, World,
    Writes,
};
use super::transaction;
use search::intern::{Images, Interned};
use smallvec::SmallVec;
use stateright::actor::{Command, Id};
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use types::ServerId;
use verification::obsolete::Peer;
use verification::prelude::*;
use verification::{Mutant, invariants, torn};
use zab::{Message, Msg, Out, Role, Snapshot, Stage, State, StepOutcome, Storage, Timer};

impl Environment {
    /// Returns the effect of an action on its server, from the cache if possible. Returns `None` if
    /// the action has no effect.
    pub fn step_of(&self, world: &World, action: Action) -> Option<&'static LocalStep> {
        let server = action.server();
        self.known_step(server, world.server(server), &world.budget, action)
    }

    pub(super) fn known_step(
        &self,
        server: ServerId,
        before: Interned<CachedProcess>,
        budget: &Budget,
        action: Action,
    ) -> Option<&'static LocalStep> {
        let key = action.key(server, budget);
        before.get().steps.get(key, || {
            let step = self.local_step(&before, budget, action)?;
            Some(Box::leak(Box::new(self.interned(action, &before, step))))
        })
    }

    /// Returns the effect of an action on a server, as if no budget had been spent yet. Returns
    /// `None` if the action has no effect.
    pub fn step_at(
        &self,
        before: Interned<CachedProcess>,
        action: Action,
    ) -> Option<&'static LocalStep> {
        self.known_step(action.server(), before, &Budget::of(&self.bounds), action)
    }

    /// Returns the effect of a message on a server, or `None` if it has no effect.
    pub fn delivery(
        &self,
        before: Interned<CachedProcess>,
        envelope: Interned<Envelope>,
    ) -> Option<&'static LocalStep> {
        self.step_at(before, Action::Deliver(envelope))
    }

    /// Runs a handler of server `id` and checks its timers. `fired` lists the timers that caused
    /// the call, if any. Returns `None` if the server is down, or if the handler changes no state,
    /// sends nothing and saves nothing.
    fn step(
        &self,
        id: ServerId,
        process: &Process,
        fired: &[Timer],
        handler: impl FnOnce(
            &InstrumentedActor<Writes>,
            Id,
            &mut Cow<'_, State<Writes>>,
            &mut Out<Writes>,
        ),
    ) -> Option<Step> {
        let (mut step, has_effect) = self.handle(id, process, handler)?;
        self.check_timers(id, process.state.as_ref(), fired, &step);
        step.left_behind = {
            let (before, after) = (process.state.as_ref()?, step.process.state.as_ref()?);
            let sent: Vec<_> = step.sent.iter().map(|e| (e.dst, &e.message)).collect();
            invariants::leaves_behind(&self.zab, before, after, &sent)
        };
        has_effect.then_some(step)
    }

    /// Runs a handler of server `id`. Returns the step and whether it changed the state, sent a
    /// message or requested a save. A step without such an effect can still set timers. Returns
    /// `None` if the server is down.
    pub fn handle(
        &self,
        id: ServerId,
        process: &Process,
        handler: impl FnOnce(
            &InstrumentedActor<Writes>,
            Id,
            &mut Cow<'_, State<Writes>>,
            &mut Out<Writes>,
        ),
    ) -> Option<(Step, bool)> {
        let mut state = Cow::Borrowed(process.state.as_ref()?);
        let mut out = Out::new();
        handler(&self.instrumented(), id.into(), &mut state, &mut out);
        let has_effect = matches!(state, Cow::Owned(_)) || out.iter().any(is_effect);
        let process = Process {
            disk: process.disk.clone(),
            unsaved: process.unsaved.clone(),
            state: Some(state.into_owned()),
        };
        let mut step = Step::of(process);
        self.execute_commands(id, &mut step, out);
        Some((step, has_effect))
    }

    /// Returns the actor, wrapped so that it counts handler coverage.
    fn instrumented(&self) -> InstrumentedActor<'_, Writes> {
        InstrumentedActor {
            zab: &self.zab,
            coverage: &self.coverage,
        }
    }

    /// Executes the actor's commands. Sends and saves take effect, and timer commands are recorded.
    fn execute_commands(&self, id: ServerId, step: &mut Step, mut out: Out<Writes>) {
        loop {
            let mut durable = 0;
            for command in std::mem::take(&mut out) {
                match command {
                    Command::Send(dst, Msg::Peer(message)) => {
                        let dst = ServerId::from_actor(dst).expect("a server's id");
                        step.sent_before_durable |=
                            !invariants::is_durable(&step.process.disk, &message);
                        step.sent.push(Envelope {
                            src: id,
                            dst,
                            message,
                        });
                    }
                    Command::Send(..) => unreachable!("the actor sends only peer messages"),
                    Command::Save(storage) if self.bounds.pending_saves => {
                        step.process.unsaved.push(storage);
                    }
                    Command::Save(storage) => {
                        self.report(&mut step.process, storage);
                        durable += 1;
                    }
                    Command::SetTimer(timer, range) => {
                        step.timers.push((timer, Some(range.start)));
                    }
                    Command::CancelTimer(timer) => step.timers.push((timer, None)),
                    Command::ChooseRandom(..) => unreachable!("the actor makes no random choices"),
                }
            }
            if durable == 0 {
                return;
            }
            let state = step
                .process
                .state
                .take()
                .expect("a server that takes a step is up");
            let mut state = Cow::Owned(state);
            self.instrumented().on_msg(
                id.into(),
                &mut state,
                id.into(),
                Msg::Saved(durable),
                &mut out,
            );
            step.process.state = Some(state.into_owned());
        }
    }

    /// Updates the disk for a save that is reported as durable. A storage mutant may persist less
    /// than it reports.
    pub fn report(&self, process: &mut Process, save: Storage<Writes>) {
        process.disk = torn::reported(self.zab.mutant(), &process.disk, save);
    }

    /// Starts a server. Returns `None` if it cannot start because transactions are missing from its
    /// disk.
    pub fn start(&self, id: ServerId, disk: &Storage<Writes>) -> Option<Step> {
        if disk.incomplete_epoch().is_some() {
            return None;
        }
        let mut out = Out::new();
        let state = self.instrumented().on_start(id.into(), disk, &mut out);
        let mut step = Step::of(Process {
            disk: disk.clone(),
            unsaved: Vec::new(),
            state: Some(state),
        });
        self.execute_commands(id, &mut step, out);
        self.check_timers(id, None, &[], &step);
        Some(step)
    }

    /// Computes the effect of an action on its server. `budget` is the remaining budget before the
    /// step.
    pub fn local_step(&self, process: &Process, budget: &Budget, action: Action) -> Option<Step> {
        let variant = self.zab.mutant();
        let fails = |input, disk| {
            coverage::record(&self.coverage, input, process.state.as_ref(), true);
            Some(faults::down(disk))
        };
        match action {
            Action::Deliver(envelope) => {
                let Envelope { src, dst, message } = envelope.get();
                self.step(*dst, process, &[], |zab, id, state, out| {
                    zab.on_msg(id, state, (*src).into(), Msg::Peer(message.clone()), out);
                })
            }
            Action::Flush(server) => {
                let mut process = process.clone();
                let save = process.unsaved.remove(0);
                self.report(&mut process, save);
                self.saved(server, &process)
            }
            Action::Elect { server, leader } => self.input(process, server, Msg::Elected(leader)),
            Action::Write(server) => {
                let number = self.bounds.writes - budget.writes + 1;
                let txn = match self.bounds.reconfigure {
                    Some(reconfiguration) if reconfiguration.write == number => {
                        let now = self.zab.voter_config(process.state.as_ref()?).now.voters;
                        // The unbounded model reconfigures repeatedly and alternates between the
                        // two sets of voters.
                        transaction::proposing(if now == reconfiguration.voters() {
                            self.zab.config.membership.voters
                        } else {
                            reconfiguration.voters()
                        })
                    }
                    Some(_) | None => number,
                };
                self.input(process, server, Msg::Propose(txn))
            }
            Action::Snapshot(server) => {
                let state = process.state.as_ref()?;
                let entries = invariants::delivered(state).into_iter().cloned().collect();
                let snapshot = Snapshot {
                    zxid: state.committed(),
                    state: entries,
                };
                self.input(process, server, Msg::Snapshot(snapshot))
            }
            Action::Finalize(server) => self.timer(process, server, &[Timer::Finalize]),
            Action::Heartbeat(server) => self.timer(process, server, &[Timer::Heartbeat]),
            Action::Timeout(server) => {
                let timers = timeout_timers(process.state.as_ref()?);
                self.timer(process, server, &timers)
            }
            Action::PeerTimeout { server, peer } => {
                self.timer(process, server, &[Timer::Peer(peer)])
            }
            Action::Links { server, links } => {
                self.input(process, server, Msg::Links(links.servers()))
            }
            Action::Crash { left, .. } => {
                fails(Input::Crash, faults::disk_after(variant, process, left))
            }
            Action::DiskError { server, .. } if variant == Mutant::DiskErrorIgnored => {
                let mut process = process.clone();
                process.unsaved.remove(0);
                self.saved(server, &process)
            }
            Action::DiskError { torn, .. } => {
                let left = CrashOutcome { kept: 0, torn };
                fails(Input::DiskError, faults::disk_after(variant, process, left))
            }
            Action::Wipe(_) => fails(Input::Wipe, faults::replaced(self, &process.disk)),
            Action::Alone(server) => {
                let disk = faults::used_alone(&process.disk, server);
                let alone = disk.history.entries().last().cloned();
                let step = fails(Input::Alone, disk)?;
                Some(Step { alone, ..step })
            }
            Action::Outage(_) => unreachable!("an outage is a crash of each server"),
            Action::Restart(server) => self.start(server, &process.disk),
        }
    }

    /// Returns the outcome that the actor reports for a message, a link report or a timeout.
    /// Returns `None` for other actions.
    pub fn reaction(&self, process: &Process, action: Action) -> Option<StepOutcome> {
        let state = process.state.as_ref()?;
        let id = Id::from(action.server());
        let (mut after, mut out) = (Cow::Borrowed(state), Out::new());
        let timers = match action {
            Action::Deliver(envelope) => {
                let Envelope { src, message, .. } = envelope.get();
                let message = Msg::Peer(message.clone());
                let reaction = self
                    .zab
                    .handle(id, &mut after, (*src).into(), message, &mut out);
                return Some(reaction);
            }
            Action::Links { links, .. } => {
                let links = Msg::Links(links.servers());
                return Some(self.zab.handle(id, &mut after, id, links, &mut out));
            }
            Action::Timeout(_) => timeout_timers(state),
            Action::PeerTimeout { peer, .. } => [Timer::Peer(peer)].into_iter().collect(),
            _ => return None,
        };
        let reactions = timers
            .iter()
            .map(|timer| self.zab.handle_timeout(id, &mut after, timer, &mut out));
        reactions.max_by_key(|reaction| matches!(reaction, StepOutcome::StartedElection(_)))
    }

    /// Notifies the server that its oldest pending save is durable.
    fn saved(&self, server: ServerId, process: &Process) -> Option<Step> {
        self.step(server, process, &[], |zab, id, state, out| {
            zab.on_msg(id, state, id, Msg::Saved(1), out);
        })
    }

    fn input(&self, process: &Process, server: ServerId, msg: Msg<Writes>) -> Option<Step> {
        self.step(server, process, &[], |zab, id, state, out| {
            zab.on_msg(id, state, id, msg, out);
        })
    }

    fn timer(&self, process: &Process, server: ServerId, timers: &[Timer]) -> Option<Step> {
        self.step(server, process, timers, |zab, id, state, out| {
            for timer in timers {
                zab.on_timeout(id, state, timer, out);
            }
        })
    }

    /// Interns a step and computes its effects on the other servers.
    pub fn interned(&self, action: Action, before: &CachedProcess, step: Step) -> LocalStep {
        let server = action.server();
        let (old, new) = (before.state.as_ref(), step.process.state.as_ref());
        let is_leading = |state: Option<&State<Writes>>| state.is_some_and(State::is_leading);
        let is_recorded = step.sent_before_durable || step.left_behind || changes_record(old, new);
        let (is_elected, updates_record) = (
            is_leading(new) && matches!(old.map(State::role), Some(Role::Looking(_))),
            is_recorded && new.is_some() || step.alone.is_some(),
        );
        let (seen_before, seen_after) = (as_peer(server, before), as_peer(server, &step.process));
        let view_changes = !self.zab.is_alike(&seen_before, &seen_after);
        let after = self.intern_process(step.process);
        let mut sent = self.intern_envelopes(step.sent);
        if self.setting.election_alone {
            sent.retain(|envelope| matches!(envelope.message, Message::Notification(_)));
        }
        sent.sort_by_key(|envelope| envelope.number());
        sent.dedup();
        let remote_effects = (1..=self.size()).map(ServerId).filter_map(|to| {
            let for_it = sent.iter().copied().filter(|envelope| envelope.dst == to);
            let effect = Effect {
                from: sender(server, after.get()),
                sent: for_it.collect(),
            };
            let changes_sender = after.sender_hash != before.sender_hash;
            let is_affected = to != server && (changes_sender || !effect.sent.is_empty());
            is_affected.then(|| {
                let effect = self.effects.intern(effect, |_| Images::new());
                let number = effect.number();
                RemoteEffect {
                    to,
                    changes_sender,
                    number,
                    effect,
                }
            })
        });
        LocalStep {
            number: self.steps.fetch_add(1, Relaxed),
            server,
            spends: action.spends(),
            timing: Timing::of(action, before, &after),
            after,
            after_number: after.number(),
            remote_effects: remote_effects.collect(),
            view_changes,
            sent_before_durable: step.sent_before_durable,
            left_behind: step.left_behind,
            alone: step.alone,
            is_elected,
            updates_record,
        }
    }
}

/// Returns the view of a recipient that the obsolete-message rule needs.
fn as_peer(id: ServerId, process: &Process) -> Peer<'_, Writes> {
    Peer {
        id,
        durable: process.mark(),
        state: process.state.as_ref(),
    }
}

/// Returns whether this change of a server's state can change the ghost record.
fn changes_record(old: Option<&State<Writes>>, new: Option<&State<Writes>>) -> bool {
    let Some(new) = new else { return false };
    let stage = |s: &State<Writes>| match s.role() {
        Role::Leading(leader) => (
            matches!(leader.stage, Stage::Broadcast(_)),
            leader.established(),
        ),
        Role::Following(_) | Role::Looking(_) => (false, false),
    };
    let summary = |s: &State<Writes>| (s.is_leading(), stage(s), s.epoch(), s.summary());
    old.map(State::serving) != Some(new.serving())
        || old.map(State::committed) != Some(new.committed())
        || (new.is_leading() && old.map(summary) != Some(summary(new)))
}

/// Returns the timers that fire when a server receives no messages for a long time.
fn timeout_timers(state: &State<Writes>) -> SmallVec<[Timer; 4]> {
    match state.role() {
        Role::Looking(_) => SmallVec::new(),
        Role::Following(follower) => smallvec::smallvec![Timer::Peer(follower.leader)],
        Role::Leading(leader) => leader
            .active
            .iter()
            .map(Timer::Peer)
            .chain([Timer::Establish])
            .collect(),
    }
}
