//! Executes the actions of the unbounded model as sequences of steps of the bounded model.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::action::{Action, RoleLoss};
use super::bounds::RECONFIG_WRITE;
use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, index_of, key};
use super::member::CheckedStep;
use super::sequence::Plan;
use crate::bounded::model;
use crate::bounded::state::{Budget, CachedProcess};
use search::intern::Interned;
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
                if is_awaited {
                    self.end_role(draft, lost);
                    self.receive_promise(draft, by.src, by.dst)
                } else {
                    self.execute(draft, by.dst, Plan::Join(lost, by))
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
                    self.execute(draft, server, Plan::Propose(accepted))?;
                    self.send_all(draft);
                    self.receive_promise(draft, server, first)
                } else if self.starts_alone(&draft.member(server)) {
                    // The server promised `accepted` to another leader, whose epoch never started.
                    let member = &mut draft.members[index_of(server)];
                    *member = self
                        .with_process(*member, self.with_accepted_epoch(member.process, accepted));
                    self.execute(draft, server, Plan::Propose(accepted))
                } else {
                    self.execute(draft, server, Plan::FailProposal(accepted))
                }
            }
            Action::Reconfigure(server) => {
                draft.budget.writes = self.environment.bounds.writes - (RECONFIG_WRITE - 1);
                self.step(draft, model::Action::Write(server))
            }
            Action::Compact { server, waits_for } => {
                let member = &mut draft.members[index_of(server)];
                *member =
                    self.with_process(*member, self.with_active_learner(member.process, waits_for));
                self.step(draft, model::Action::Snapshot(server))
            }
        }
    }

    /// Applies the crash or timeout `lost`, and restarts a crashed server, so that the server is
    /// LOOKING. Changes nothing if the server cannot restart.
    pub fn end_role(&self, draft: &mut Draft, lost: RoleLoss) {
        if let Some(lost) = lost {
            self.execute(draft, lost.server(), Plan::EndRole(lost));
        }
    }

    /// Drops the messages that normalization would drop at the end of an epoch in a sorted run.
    /// This makes more transitions equal early. An Ack stays for now, because it may be forged.
    fn drop_ended_epoch(&self, draft: &mut Draft) {
        for member in &mut draft.members[..draft.size] {
            *member = self.changed_member(*member, Change::OnlyAcks.with(0), || {
                let acks = self.changed_inbox(member.inbox, &mut |all| {
                    all.retain(|envelope| matches!(envelope.message, Message::Ack(_)));
                });
                (member.process, acks)
            });
        }
    }

    /// Makes `first` promise the epoch that `leader` proposes, and delivers that promise to the
    /// leader. Returns `None` if `first` does not promise.
    fn receive_promise(&self, draft: &mut Draft, leader: ServerId, first: ServerId) -> Option<()> {
        let epoch = draft.member(leader).plain.led?.epoch;
        let inbox = |draft: &Draft, id| draft.member(id).inbox.get().as_slice();
        let proposal = *inbox(draft, first).iter().find(|envelope| {
            envelope.src == leader
                && matches!(&envelope.message, Message::NewEpoch(new) if new.epoch == epoch)
        })?;
        self.execute(draft, first, Plan::Promise(proposal))?;
        let promise = *inbox(draft, leader).iter().find(|envelope| {
            let Message::AckEpoch(ack) = &envelope.message else {
                return false;
            };
            envelope.src == first && ack.epoch == epoch && ack.promise
        })?;
        self.step(draft, model::Action::Deliver(promise))
    }

    /// Takes one step of the bounded model. Returns `None` if it changes nothing.
    pub(super) fn step(&self, draft: &mut Draft, action: model::Action) -> Option<()> {
        self.execute(draft, action.server(), Plan::Step(action))
    }

    /// Returns the result of an action on a server. Checks the assumptions about this step when it
    /// is computed.
    pub(super) fn checked_step(
        &self,
        process: Interned<CachedProcess>,
        budget: &Budget,
        action: model::Action,
    ) -> &'static CheckedStep {
        let environment = self.environment;
        let server = action.server();
        let key = key(process, action.key(server, budget));
        self.cache.steps.get(key, || {
            let step = environment.known_step(server, process, budget, action);
            let epochs = || self.epochs_of_step(process, action);
            let broken = self.assumptions.check_step(
                environment,
                process,
                budget,
                action,
                step.map(|step| step.after),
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
}
