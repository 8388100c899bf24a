//! Sends the messages that a server can send without changing its state.
//!
//! The model drops requests that have been handled, so a leader sends unprompted every response
//! that any request could cause. The production handlers generate each response.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::cache::{Quotient, leak};
use super::draft::{Draft, index_of};
use super::member::{CheckedStep, Member, Plain, Responses, RoleSummary, Sequence, recipients};
use super::normalize::ActiveEpochs;
use crate::bounded::model::Action;
use crate::bounded::node::sender;
use crate::bounded::state::{Budget, CachedProcess, Effect, Envelope, Inbox, RemoteEffect};
use crate::bounded::state::{Step, Writes, sort_inbox};
use search::intern::{Images, Interned, fingerprint};
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, Lineage, Message};

impl Quotient<'_> {
    /// Clears the dead fields, and takes all steps that only send messages, until a fixed point.
    /// This disables nothing, because a message in flight does not have to arrive.
    pub(super) fn send_all(&self, draft: &mut Draft) -> ActiveEpochs {
        let active_epochs = self.clear_dead_fields(draft);
        // The servers whose inboxes have changed since they last responded, as a bit mask.
        let mut prompted = u8::MAX;
        while prompted != 0 {
            let members = draft.members;
            let due = std::mem::take(&mut prompted);
            for (index, member) in members[..draft.size].iter().enumerate() {
                let leads = matches!(member.plain.role, RoleSummary::Leading { .. });
                if due >> index & 1 == 0 || (leads && !active_epochs.has_leader(member.id)) {
                    continue;
                }
                let responses = *member.responses.get_or_init(|| self.responses(member));
                draft.broken = draft.broken.or(responses.broken);
                for sequence in responses.recorded.as_slice() {
                    let is_new = |remote: &RemoteEffect| {
                        !remote.is_repetition(&draft.member(remote.to).inbox)
                    };
                    let mut effects = sequence.steps.iter().flat_map(|step| &step.remote_effects);
                    if effects.any(is_new) && self.apply(draft, member.id, sequence) {
                        prompted = u8::MAX;
                    }
                }
                for recipient in responses.recipients.as_slice() {
                    let has_changed = self.receive(draft, recipient, responses.effects.iter());
                    prompted |= u8::from(has_changed) << index_of(recipient.id);
                }
            }
        }
        active_epochs
    }

    /// Returns the steps that send messages and leave the server unchanged.
    fn responses(&self, member: &Member) -> &'static Responses {
        let Member {
            id, process, plain, ..
        } = *member;
        let unprompted = plain.unprompted.get_or_init(|| self.unprompted(id, plain));
        let deliveries = member.inbox.iter().copied().map(Action::Deliver);
        let deliveries =
            deliveries.map(|action| self.checked_step(process, &Budget::default(), action));
        let mut responses = Responses::default();
        let mut sent = Inbox::new();
        for checked in deliveries.chain(unprompted) {
            responses.broken = responses.broken.or(checked.broken);
            let Some(step) = checked.step.filter(|step| step.after == process) else {
                continue;
            };
            if step.updates_record {
                responses
                    .recorded
                    .push(leak(Sequence::of(vec![step], None)));
            }
            for remote in step.remote_effects.as_slice() {
                sent.extend_from_slice(&remote.effect.sent);
            }
        }
        sort_inbox(&mut sent);
        let from = sender(id, &process);
        let only_sends = responses.broken.is_none() && responses.recorded.is_empty();
        let complete = || {
            for to in (1..=self.environment.size()).map(|id| ServerId(id.into())) {
                let sent: Inbox = sent.iter().copied().filter(|e| e.dst == to).collect();
                if !sent.is_empty() {
                    let effects = &self.environment.effects;
                    let effect = effects.intern(Effect { from, sent }, |_| Images::new());
                    responses.effects.push(RemoteEffect {
                        to,
                        changes_sender: false,
                        number: effect.number(),
                        effect,
                    });
                }
            }
            responses.recipients = recipients(responses.effects.iter());
            leak(responses)
        };
        if only_sends {
            self.cache
                .responses
                .get(fingerprint(&(from, &sent)), complete)
        } else {
            complete()
        }
    }

    /// Returns the steps that do not depend on the inbox: the responses to a FollowerInfo from any
    /// peer, and the heartbeat and the snapshot offers of a leader.
    fn unprompted(&self, id: ServerId, plain: &Plain) -> Vec<CheckedStep> {
        let others = (1..=self.environment.size()).map(|id| ServerId(id.into()));
        let others = others.filter(|other| *other != id);
        let info = |other| Action::Deliver(self.follower_info(other, id, Epoch(0)));
        let leads = matches!(plain.role, RoleSummary::Leading { .. });
        let heartbeat = leads.then_some(Action::Heartbeat(id));
        let actions = others.clone().map(info).chain(heartbeat);
        let steps =
            actions.map(|action| self.checked_step(plain.process, &Budget::default(), action));
        let offers = others.filter_map(|other| self.snapshot_offer(id, plain.process, other));
        steps.copied().chain(offers).collect()
    }

    /// Returns the response of a leader with a snapshot to an AckEpoch whose history is older than
    /// the leader's log. Such an AckEpoch can always be in flight, although the canonical form no
    /// longer represents that history.
    fn snapshot_offer(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        to: ServerId,
    ) -> Option<CheckedStep> {
        let environment = self.environment;
        let state = process.state.as_ref()?;
        let epoch = state.broadcast()?.epoch;
        if state.storage().history.snapshot().zxid == Zxid::ZERO {
            return None;
        }
        let report = Message::AckEpoch(zab::AckEpoch {
            epoch,
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            promise: true,
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            newer: None,
            disk_id: zab::DiskId::NONE,
        });
        let action = Action::Deliver(self.envelope(to, id, report));
        let compacted = environment.intern_process(process.process.clone().compacted());
        let budget = Budget::default();
        let step = Step {
            process: process.process.clone(),
            ..environment.local_step(&compacted, &budget, action)?
        };
        Some(CheckedStep {
            step: Some(leak(environment.interned(action, &process, step))),
            broken: self.checked_step(compacted, &budget, action).broken,
        })
    }

    /// Returns the FollowerInfo message of a server that has accepted `accepted_epoch`.
    pub(super) fn follower_info(
        &self,
        src: ServerId,
        dst: ServerId,
        accepted_epoch: Epoch,
    ) -> Interned<Envelope> {
        let key = u64::from(accepted_epoch.0) << 16 | src.0 << 8 | dst.0;
        let message = || Message::FollowerInfo(zab::FollowerInfo::new(accepted_epoch));
        let find = || self.envelope(src, dst, message());
        self.cache.follower_info.get(key, find)
    }

    /// Interns a message.
    pub(super) fn envelope(
        &self,
        src: ServerId,
        dst: ServerId,
        message: Message<Writes>,
    ) -> Interned<Envelope> {
        let sent = smallvec::smallvec![Envelope { src, dst, message }];
        self.environment.intern_envelopes(sent)[0]
    }
}
