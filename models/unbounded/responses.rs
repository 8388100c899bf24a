//! Sends the messages that a server can send without changing its state.
//!
//! The model drops requests that have been handled, so a leader sends unprompted every response
//! that any request could cause. The production handlers generate each response.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::cache::{CheckedStep, Plain, Quotient, Responses, leak};
use super::draft::{Draft, MAX_SERVERS, Member, id_at, index_of};
use super::normalize::ActiveEpochs;
use crate::zab::model::Action;
use crate::zab::node::sender;
use crate::zab::state::{Budget, CachedProcess, Effect, Envelope, Inbox, RemoteEffect};
use crate::zab::state::{Step, Writes, sort_inbox};
use search::intern::{Images, Interned};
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
            let mut all = [None; MAX_SERVERS];
            for index in 0..draft.size {
                let (id, plain) = (id_at(index), active_epochs.servers[index]);
                let can_send = !plain.is_leading || active_epochs.has_leader(id);
                if can_send && prompted >> index & 1 == 1 {
                    all[index] = Some(self.responses(id, plain, draft.members[index]));
                }
            }
            prompted = 0;
            for responses in &all[..draft.size] {
                let Some(responses) = responses else { continue };
                draft.broken = draft.broken.or(responses.broken);
                for step in responses.recorded.as_slice() {
                    let is_new = |remote: &RemoteEffect| {
                        !remote.is_repetition(&draft.members[index_of(remote.to)].inbox.all)
                    };
                    if step.remote_effects.iter().any(is_new) && self.apply(draft, step) {
                        prompted = u8::MAX;
                    }
                }
                for remote in responses.effects.as_slice() {
                    prompted |= u8::from(self.receive(draft, remote)) << index_of(remote.to);
                }
            }
        }
        active_epochs
    }

    /// Returns the steps that send messages and leave the server unchanged.
    fn responses(&self, id: ServerId, plain: &Plain, member: Member) -> &'static Responses {
        self.cache.responses.get(member.key(id.0.into()), || {
            let (process, budget) = (member.process, Budget::default());
            let unprompted = plain.unprompted.get_or_init(|| self.unprompted(id, plain));
            let deliveries = member.inbox.all.iter().copied().map(Action::Deliver);
            let deliveries = deliveries.map(|action| self.checked_step(process, &budget, action));
            let (mut responses, mut sent) = (Responses::default(), Inbox::new());
            for checked in deliveries.chain(unprompted) {
                responses.broken = responses.broken.or(checked.broken);
                let Some(step) = checked.step.filter(|step| step.after == process) else {
                    continue;
                };
                responses
                    .recorded
                    .extend(step.updates_record.then_some(step));
                for remote in step.remote_effects.as_slice() {
                    sent.extend_from_slice(&remote.effect.sent);
                }
            }
            sort_inbox(&mut sent);
            for to in (1..=self.environment.size()).map(ServerId) {
                let sent: Inbox = sent.iter().copied().filter(|e| e.dst == to).collect();
                if !sent.is_empty() {
                    let (from, effects) = (sender(id, &process), &self.environment.effects);
                    let effect = effects.intern(Effect { from, sent }, |_| Images::new());
                    responses.effects.push(RemoteEffect {
                        to,
                        changes_sender: false,
                        number: effect.number(),
                        effect,
                    });
                }
            }
            leak(responses)
        })
    }

    /// Returns the steps that do not depend on the inbox: the responses to a FollowerInfo from any
    /// peer, and the heartbeat and the snapshot offers of a leader.
    fn unprompted(&self, id: ServerId, plain: &Plain) -> Vec<CheckedStep> {
        let others = (1..=self.environment.size()).map(ServerId);
        let others = others.filter(|other| *other != id);
        let info = |other| Action::Deliver(self.follower_info(other, id, Epoch(0)));
        let heartbeat = plain.is_leading.then_some(Action::Heartbeat(id));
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
        let (environment, state) = (self.environment, process.state.as_ref()?);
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
        let key = u64::from(accepted_epoch.0) << 16 | u64::from(src.0) << 8 | u64::from(dst.0);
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
