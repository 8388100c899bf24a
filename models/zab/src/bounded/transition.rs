//! Computes the effect of an action on one server by running the actor's handlers.
//!
//! A handler sees only the state of its server, its disk and the action. The result can therefore
//! be cached and reused in every global state that contains this server.

use super::action::{Action, CrashOutcome};
use super::bounds::Reconfiguration;
use super::coverage;
use super::faults;
use super::model::Environment;
use super::state::{Budget, CachedProcess, Effect, Envelope, LocalStep, Process, RemoteEffect};
use super::state::{Step, World, Writes, sort_inbox};
use super::statuses;
use keepright_engine::search::intern::{Images, Interned};
use keepright_properties::invariants::Record;
use keepright_properties::prelude::*;
use keepright_properties::refinement::{self, Unrefined};
use keepright_properties::runtime::{Input, Runtime};
use keepright_properties::{Mutant, invariants, transaction};
use keepright_types::ServerId;
use keepright_zab::{Msg, Out, Role, Snapshot, State, StepOutcome, Storage, Timer};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;

impl Environment {
    /// Returns the effect of an action on its server, from the cache if possible. Returns `None` if
    /// the action has no effect.
    pub fn step_of(&self, world: &World, action: Action) -> Option<&'static LocalStep> {
        let server = action.server();
        self.known_step(server, world.server(server), &world.budget, action)
    }

    pub(crate) fn known_step(
        &self,
        server: ServerId,
        before: Interned<CachedProcess>,
        budget: &Budget,
        action: Action,
    ) -> Option<&'static LocalStep> {
        let key = action.key(server, budget);
        before.get().steps.get(key, || {
            let step = self.local_step(&before, budget, action);
            self.verify_symmetry(before, budget, action, step.as_ref());
            Some(Box::leak(Box::new(self.interned(action, &before, step?))))
        })
    }

    /// Returns the effect of a message on a server, or `None` if it has no effect.
    pub fn delivery(
        &self,
        before: Interned<CachedProcess>,
        envelope: Interned<Envelope>,
    ) -> Option<&'static LocalStep> {
        self.known_step(
            envelope.dst,
            before,
            &Budget::default(),
            Action::Deliver(envelope),
        )
    }

    /// Calls `f` with the runtime of server `id`, which counts handler coverage.
    fn with_runtime<R>(&self, id: ServerId, f: impl FnOnce(Runtime<'_>) -> R) -> R {
        f(Runtime {
            zab: self.actor(id),
            id,
            pending_saves: self.bounds.pending_saves,
            checks_refinement: self.checks_refinement,
            on_handled: &|input, before, has_effect| {
                coverage::Input::of(input).count(&self.coverage, Some(before), has_effect);
            },
        })
    }

    /// Calls [`Runtime::handle`] for server `id`.
    pub fn handle(
        &self,
        id: ServerId,
        process: &Process,
        inputs: &[Input],
    ) -> Option<(Step, bool)> {
        self.with_runtime(id, |runtime| runtime.handle(process, inputs))
    }

    /// Starts a server and checks its timers. Returns `None` if it cannot start because
    /// transactions are missing from its disk.
    pub fn start(&self, id: ServerId, disk: &Storage<Writes>) -> Option<Step> {
        let step = self.with_runtime(id, |runtime| runtime.start(disk))?;
        coverage::Input::Start.count(&self.coverage, None, true);
        self.check_timers(id, None, &[], &step);
        Some(step)
    }

    /// Runs the handlers of server `id` and checks its timers. Returns `None` if the server is
    /// down, or if the handlers change no state, send nothing and save nothing.
    fn step(&self, id: ServerId, process: &Process, inputs: &[Input]) -> Option<Step> {
        let before = process.state.as_ref()?;
        let (mut step, has_effect) = self.handle(id, process, inputs)?;
        self.check_timers(id, Some(before), inputs, &step);
        step.check_omissions(self.actor(id), before);
        has_effect.then_some(step)
    }

    /// Computes the effect of an action on its server. `budget` is the remaining budget before the
    /// step.
    pub fn local_step(&self, process: &Process, budget: &Budget, action: Action) -> Option<Step> {
        let mut step = self.run_action(process, budget, action)?;
        let exceeds =
            |state: &State<Writes>| state.storage.accepted_epoch.0 > self.bounds.max_epoch;
        if process.state.is_some() && step.process.state.as_ref().is_some_and(exceeds) {
            return None;
        }
        statuses::restrict(process.state.as_ref(), &mut step);
        if !self.checks_refinement {
            return Some(step);
        }
        let found = self.check_disk_change(process, action, &step.process.disk);
        Some(step.preceded_by(found))
    }

    /// Runs the refinement check for an action that changes the disk of `process` to `disk` before
    /// any handler runs. A standalone run is outside the specification.
    fn check_disk_change(
        &self,
        process: &Process,
        action: Action,
        disk: &Storage<Writes>,
    ) -> Unrefined {
        let id = action.server();
        let state = process.state.as_ref();
        match action {
            Action::Flush(_) => refinement::check_flush(
                self.zab.mutant(),
                id,
                state,
                &process.disk,
                &process.unsaved[0],
            ),
            Action::Crash { left, .. } => process.check_crash(id, left, disk),
            Action::DiskError { torn, .. } => {
                process.check_crash(id, CrashOutcome { kept: 0, torn }, disk)
            }
            Action::Wipe(_) => refinement::check_replacement(self.actor(id), id, disk).into(),
            _ => Unrefined::default(),
        }
    }

    fn run_action(&self, process: &Process, budget: &Budget, action: Action) -> Option<Step> {
        let id = action.server();
        let state = process.state.as_ref();
        let mutant = self.zab.mutant();
        let local = |process: &Process, msg| self.step(id, process, &[Input::Local(msg)]);
        let fails = |fault: coverage::Input, disk| {
            fault.count(&self.coverage, state, true);
            Some(Step::of(Process::down(disk)))
        };
        match action {
            Action::Restart(_) => self.start(id, &process.disk),
            Action::Flush(_) => {
                let mut process = process.clone();
                let save = process.unsaved.remove(0);
                process.persist(mutant, save);
                local(&process, Msg::Saved(1))
            }
            Action::Write(_) => {
                // The first transaction of a batch gets a number above those of all writes.
                let first = || (2 * self.bounds.writes - budget.writes + 1).min(100);
                let mut txns = Vec::from_iter(self.bounds.batches.then(first));
                txns.push(self.next_write(budget));
                local(process, Msg::Propose(txns))
            }
            Action::Snapshot(_) => {
                let zxid = state?.committed();
                let state = invariants::delivered(state?).into_iter().cloned().collect();
                local(process, Msg::Snapshot(Snapshot { zxid, state }))
            }
            Action::Crash { left, .. } => {
                fails(coverage::Input::Crash, process.disk_after(mutant, left))
            }
            Action::DiskError { .. } if mutant == Mutant::DiskErrorIgnored => {
                let mut process = process.clone();
                process.unsaved.remove(0);
                local(&process, Msg::Saved(1))
            }
            Action::DiskError { torn, .. } => {
                let disk = process.disk_after(mutant, CrashOutcome { kept: 0, torn });
                fails(coverage::Input::DiskError, disk)
            }
            Action::Wipe(_) => fails(coverage::Input::Wipe, faults::replaced(self, &process.disk)),
            Action::Alone(_) => {
                let disk = faults::used_alone(self, &process.disk, id);
                let alone = disk.history.entries().last().cloned();
                fails(coverage::Input::Alone, disk).map(|step| Step { alone, ..step })
            }
            _ => self.step(id, process, &inputs(action, state?)),
        }
    }

    /// Returns the transaction of the next client write.
    fn next_write(&self, budget: &Budget) -> u8 {
        let number = self.bounds.writes - budget.writes + 1;
        let Some(change) = self.bounds.reconfigure.filter(|r| r.write == number) else {
            let previous = self.bounds.reconfigure.filter(|r| r.write == number - 1);
            let second = previous.and_then(Reconfiguration::second);
            return second.map_or(number, transaction::proposing);
        };
        transaction::proposing(change.voters())
    }

    /// Returns the outcome that the actor reports for an action, or `None` if the action has no
    /// [`inputs`].
    pub(super) fn outcome(&self, process: &Process, action: Action) -> Option<StepOutcome> {
        let state = process.state.as_ref()?;
        let mut after = Cow::Borrowed(state);
        let mut out = Out::new();
        let id = action.server();
        let run = |input: Input<'_>| input.run(self.actor(id), id, &mut after, &mut out);
        let outcomes = inputs(action, state).into_iter().map(run);
        outcomes.max_by_key(|outcome| matches!(outcome, StepOutcome::StartedElection(_)))
    }

    /// Interns a step and computes its effects on the other servers.
    fn interned(&self, action: Action, before: &CachedProcess, step: Step) -> LocalStep {
        let server = action.server();
        let old = before.state.as_ref();
        let new = step.process.state.as_ref();
        let is_flagged = step.sent_before_durable || step.broke_promise || step.left_behind;
        let is_recorded = is_flagged || new.is_some_and(|new| Record::may_change(server, old, new));
        let updates_record = is_recorded && new.is_some() || step.alone.is_some();
        let is_quiet = self.is_quiet(action, before, &step);
        let updates_record = updates_record || step.unrefined.0.is_some();
        let after = self.intern_process(step.process);
        let only_enables = match action {
            Action::Deliver(_) | Action::Heartbeat(_) => *after == *before,
            Action::Restart(_) => after.disk == before.disk,
            _ => false,
        };
        let mut sent = self.intern_envelopes(step.sent);
        if self.setting.election_alone {
            sent.retain(|envelope| statuses::is_status(envelope));
        }
        // A model of whole phases has no network. It passes the messages on by itself.
        let (in_order, recipients) = if self.setting.whole_phases {
            (sent.to_vec(), 0)
        } else {
            (Vec::new(), self.size())
        };
        sort_inbox(&mut sent);
        let remote_effects = (1..=recipients)
            .map(|id| ServerId(id.into()))
            .filter_map(|to| {
                let for_it = sent.iter().copied().filter(|envelope| envelope.dst == to);
                let effect = Effect {
                    sent: for_it.collect(),
                };
                let is_affected = to != server && !effect.sent.is_empty();
                is_affected.then(|| {
                    let effect = self.effects.intern(effect, |_| Images::new());
                    RemoteEffect {
                        to,
                        number: effect.number(),
                        effect,
                    }
                })
            });
        LocalStep {
            number: self.steps.fetch_add(1, Relaxed),
            server,
            spends: action.spends(),
            only_enables,
            after,
            after_number: after.number(),
            remote_effects: remote_effects.collect(),
            sent: in_order.into(),

            sent_before_durable: step.sent_before_durable,
            broke_promise: step.broke_promise,
            left_behind: step.left_behind,
            unrefined: step.unrefined,
            alone: step.alone,
            is_quiet,
            updates_record,
        }
    }
}

/// Returns the inputs for an action that only delivers a message, fires timers or reports an event.
/// The list is empty for the actions that also involve the disk, a client or the service.
fn inputs(action: Action, state: &State<Writes>) -> SmallVec<Input<'static>, 1> {
    let input = match (action, state.role()) {
        (Action::Deliver(envelope), _) => Input::Deliver(envelope.get()),
        (Action::Elect { leader, .. }, _) => Input::Local(Msg::Elected(leader)),
        (Action::Links { links, .. }, _) => Input::Local(Msg::Links(links.servers())),
        (Action::Report { report, .. }, _) => Input::Local(report.input()),
        (Action::Finalize(_), _) => Input::Timeout(Timer::Finalize),
        (Action::Expire { timer, .. }, _) => Input::Timeout(timer),
        (Action::Delay(_), _) => {
            let timers = [Timer::Heartbeat, Timer::Fetch];
            return timers.into_iter().map(Input::Timeout).collect();
        }
        // The timers of flow control fire at least as often as the heartbeat.
        (Action::Heartbeat(_), _) if state.receive_window.has_gap() => {
            return [Timer::Heartbeat, Timer::Fetch]
                .map(Input::Timeout)
                .into_iter()
                .collect();
        }
        (Action::Contact { contact, .. }, _) => Input::Local(Msg::Contact(contact)),
        (Action::Heartbeat(_), _) => Input::Timeout(Timer::Heartbeat),
        (Action::PeerTimeout { peer, .. }, _) => Input::Timeout(Timer::Peer(peer)),
        // These timers fire when a server receives no messages for a long time.
        (Action::Timeout(_), Role::Looking) => Input::Timeout(Timer::Candidate),
        (Action::Timeout(_), Role::Following(own)) => Input::Timeout(Timer::Peer(own.leader)),
        (Action::Timeout(_), Role::Leading(leader)) => {
            let peers = leader.active.iter().map(Timer::Peer);
            let timers = peers.chain([Timer::Establish]);
            let mut inputs = SmallVec::from_iter(timers.map(Input::Timeout));
            // A sole voter with a pending save extends `Establish`, but its service can still end
            // its role.
            if state.pending_saves() > 0 && !leader.established() {
                inputs.extend([true, false].map(Input::Decline));
            }
            return inputs;
        }
        _ => return SmallVec::new(),
    };
    [input].into()
}
