//! Executes the actions of the unbounded model as sequences of steps of the bounded model.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::action::{Action, RoleLoss, discovers};
use super::bounds::RECONFIG_WRITE;
use super::cache::{Change, CheckedStep, Quotient, leak};
use super::draft::{Draft, Member, MessageSet, id_at, index_of, key};
use crate::zab::model;
use crate::zab::node::{RemainingFaults, peer};
use crate::zab::state::{Budget, CachedProcess, Envelope, LocalStep, RemoteEffect};
use search::intern::{Interned, mix};
use types::{Epoch, ServerId};
use zab::Message;

impl Quotient<'_> {
    /// Applies an action without normalizing the result. Returns `None` if the action has no
    /// effect; the draft is then meaningless.
    pub fn take(&self, draft: &mut Draft, action: Action) -> Option<()> {
        match action {
            Action::Step(action) => self.step(draft, action),
            Action::Join { lost, by } => {
                let is_awaited =
                    self.is_sorted && self.active_epochs(draft).awaits_promises(by.src);
                self.end_role(draft, lost);
                if is_awaited {
                    self.receive_promise(draft, by.src, by.dst)
                } else {
                    self.join(draft, by)
                }
            }
            Action::Restart(crash) => {
                self.end_role(draft, Some(crash));
                Some(())
            }
            Action::StepDown([one, other]) => {
                if self.is_sorted {
                    self.drop_ended_epoch(draft);
                }
                self.end_role(draft, one.1);
                if other.0 != one.0 {
                    self.end_role(draft, other.1);
                }
                draft.budget.timeouts = 0;
                Some(())
            }
            Action::BeginEpoch {
                server,
                accepted,
                apart,
                first,
            } => {
                draft.budget = Budget::of(&self.environment.bounds);
                if apart {
                    self.open_gap(draft, Epoch(accepted.0 + 1));
                }
                if let Some(first) = first {
                    self.propose(draft, server, accepted)?;
                    self.send_all(draft);
                    self.receive_promise(draft, server, first)
                } else if self.is_quorum_alone(draft.server(server), server, None) {
                    // The server promised `accepted` to another leader, whose epoch never started.
                    let process = &mut draft.members[index_of(server)].process;
                    *process = self.with_accepted_epoch(*process, accepted);
                    self.propose(draft, server, accepted)
                } else {
                    self.fail_proposal(draft, server, accepted)
                }
            }
            Action::Reconfigure(server) => {
                draft.budget.writes = self.environment.bounds.writes - (RECONFIG_WRITE - 1);
                self.step(draft, model::Action::Write(server))
            }
            Action::Compact { server, waits_for } => {
                let process = &mut draft.members[index_of(server)].process;
                *process = self.with_active_learner(*process, waits_for);
                self.step(draft, model::Action::Snapshot(server))
            }
        }
    }

    /// Applies the crash or timeout `lost`, and restarts a crashed server, so that the server is
    /// LOOKING. Changes nothing if the server cannot restart.
    pub fn end_role(&self, draft: &mut Draft, lost: RoleLoss) {
        match lost {
            Some(crash @ model::Action::Crash { server, .. }) => {
                let before = *draft;
                self.step(draft, crash);
                if self.step(draft, model::Action::Restart(server)).is_none() {
                    draft.restore(&before);
                }
            }
            Some(timeout) => _ = self.step(draft, timeout),
            None => {}
        }
    }

    /// Drops the messages that normalization would drop at the end of an epoch in a sorted run.
    /// This makes more transitions equal early. An Ack stays for now, because it may be forged.
    fn drop_ended_epoch(&self, draft: &mut Draft) {
        for Member { inbox, .. } in &mut draft.members[..draft.size] {
            let key = key(*inbox, Change::OnlyAcks.with(0));
            *inbox = self.cache.inboxes.get(key, || {
                self.changed_inbox(*inbox, &mut |all| {
                    all.retain(|envelope| matches!(envelope.message, Message::Ack(_)));
                })
            });
        }
    }

    /// Makes a LOOKING server propose the epoch after `accepted` and flush its own promise.
    fn propose(&self, draft: &mut Draft, server: ServerId, accepted: Epoch) -> Option<()> {
        let leader = server;
        self.step(draft, model::Action::Elect { server, leader })?;
        for follower in draft.ids().filter(|id| *id != server) {
            if !discovers(&draft.server(server)) {
                break;
            }
            let info = self.follower_info(follower, server, accepted);
            self.step(draft, model::Action::Deliver(info));
        }
        self.flush(draft, server);
        Some(())
    }

    /// Makes a server propose an epoch that receives no promise, and then step down. Returns `None`
    /// if only its own promise changed, which is always true for the unmodified protocol.
    fn fail_proposal(&self, draft: &mut Draft, server: ServerId, accepted: Epoch) -> Option<()> {
        let mut flushed = *draft;
        self.flush(&mut flushed, server);
        self.propose(draft, server, accepted)?;
        let (before, after) = (flushed.server(server).mark, draft.server(server).mark);
        let is_promise =
            (before.current_epoch, before.last_zxid) == (after.current_epoch, after.last_zxid);
        (!is_promise).then(|| self.end_role(draft, Some(model::Action::Timeout(server))))
    }

    /// Makes a LOOKING server follow the sender of a NewEpoch message and receive it. A new promise
    /// is flushed in the same step, because it has no effect until it is durable.
    fn join(&self, draft: &mut Draft, by: Interned<Envelope>) -> Option<()> {
        let (server, leader) = (by.dst, by.src);
        let is_promise = by.message.epoch() > Some(draft.server(server).mark.accepted_epoch);
        self.step(draft, model::Action::Elect { server, leader })?;
        self.step(draft, model::Action::Deliver(by))?;
        if is_promise {
            self.flush(draft, server);
        }
        Some(())
    }

    /// Makes `first` promise the epoch that `leader` proposes, and delivers that promise to the
    /// leader. Returns `None` if `first` does not promise.
    fn receive_promise(&self, draft: &mut Draft, leader: ServerId, first: ServerId) -> Option<()> {
        let epoch = draft.server(leader).state.as_ref()?.leading()?.epoch()?;
        let inbox = |draft: &Draft, id| draft.members[index_of(id)].inbox.get().all.as_slice();
        let proposal = *inbox(draft, first).iter().find(|envelope| {
            envelope.src == leader
                && matches!(&envelope.message, Message::NewEpoch(new) if new.epoch == epoch)
        })?;
        self.join(draft, proposal)?;
        self.flush(draft, first);
        let promise = *inbox(draft, leader).iter().find(|envelope| {
            let Message::AckEpoch(ack) = &envelope.message else {
                return false;
            };
            envelope.src == first && ack.epoch == epoch && ack.promise
        })?;
        self.step(draft, model::Action::Deliver(promise))
    }

    /// Flushes all pending saves of a server, which releases the messages that wait for them.
    fn flush(&self, draft: &mut Draft, server: ServerId) {
        for _ in 0..draft.server(server).unsaved.len() {
            let flushed = self.step(draft, model::Action::Flush(server));
            flushed.expect("the server has a pending save");
        }
    }

    /// Takes one step of the bounded model. Returns `None` if it changes nothing.
    pub(super) fn step(&self, draft: &mut Draft, action: model::Action) -> Option<()> {
        let checked = self.checked_step(draft.server(action.server()), &draft.budget, action);
        draft.broken = draft.broken.or(checked.broken);
        self.apply(draft, checked.step?).then_some(())
    }

    /// Returns the result of an action on a server. Checks the assumptions about this step when it
    /// is computed.
    pub(super) fn checked_step(
        &self,
        process: Interned<CachedProcess>,
        budget: &Budget,
        action: model::Action,
    ) -> &'static CheckedStep {
        let (environment, server) = (self.environment, action.server());
        let key = key(process, action.key(server, budget));
        self.cache.steps.get(key, || {
            let step = environment.known_step(server, process, budget, action);
            let epochs = || self.epochs_of_step(process, action);
            let broken = self.assumptions.check_step(
                environment,
                process,
                budget,
                action,
                step.is_some(),
                &epochs,
            );
            match (step, broken) {
                (None, None) => &CheckedStep {
                    step: None,
                    broken: None,
                },
                _ => leak(CheckedStep { step, broken }),
            }
        })
    }

    /// Applies a step to its server, to the network and to the record. Returns whether it changed
    /// any of them.
    pub(super) fn apply(&self, draft: &mut Draft, step: &LocalStep) -> bool {
        let (index, record) = (index_of(step.server), draft.record);
        if step.updates_record {
            let (memory, server) = (&self.cache.bounded, |id| draft.server(id));
            draft.record = self.environment.record_after(memory, record, &server, step);
        }
        let mut has_changed = draft.record != record || draft.members[index].process != step.after;
        draft.members[index].process = step.after;
        if self.bounds.election {
            return has_changed; // Every message is in flight from the start.
        }
        if step.view_changes && draft.members[index].inbox.senders != 0 {
            draft.members[index].inbox = self.without_obsolete(draft, index);
        }
        for remote in step.remote_effects.as_slice() {
            let to = &draft.members[index_of(remote.to)];
            if to.inbox.has_sender(index) || !remote.effect.sent.is_empty() {
                has_changed |= self.receive(draft, remote);
            }
        }
        has_changed
    }

    /// Returns the inbox of a server without the messages that have become obsolete.
    fn without_obsolete(&self, draft: &Draft, index: usize) -> Interned<MessageSet> {
        let member = draft.members[index];
        let mut senders = index as u64;
        for other in 0..draft.size {
            if member.inbox.has_sender(other) {
                senders = mix(draft.members[other].process.sender_hash, senders);
            }
        }
        self.cache.received.get(member.key(senders), || {
            let (to, server) = (peer(id_at(index), &member.process), |id| draft.server(id));
            self.changed_inbox(member.inbox, &mut |inbox| {
                self.environment
                    .drop_obsolete(&to, inbox, &server, self.faults());
            })
        })
    }

    /// Updates an inbox after a step of another server. Returns whether the inbox changed.
    pub(super) fn receive(&self, draft: &mut Draft, remote: &RemoteEffect) -> bool {
        let member = &mut draft.members[index_of(remote.to)];
        let Member { process, inbox } = *member;
        // Most effects are repetitions. Comparing the lists is faster than a lookup.
        if remote.is_repetition(&inbox.all) {
            return false;
        }
        let flags = u64::from(remote.to.0) << 1 | u64::from(remote.changes_sender);
        let by = u64::from(remote.number) << 16 | flags;
        member.inbox = self.cache.received.get(member.key(by), || {
            self.changed_inbox(inbox, &mut |inbox| {
                let to = peer(remote.to, &process);
                self.environment
                    .receive(&to, inbox, &remote.effect, self.faults());
                // A leader responds to a FollowerInfo from every server without receiving one.
                inbox.retain(|envelope| !matches!(envelope.message, Message::FollowerInfo(_)));
            })
        });
        member.inbox != inbox
    }

    fn faults(&self) -> RemainingFaults {
        RemainingFaults::of(Budget::of(&self.environment.bounds))
    }
}
