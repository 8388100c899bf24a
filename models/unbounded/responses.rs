//! Computes the messages that a server can send without changing its state.
//!
//! The model drops requests that have been handled, so a leader sends unprompted every response
//! that any request could cause. The production handlers generate each response.
//!
//! Spec: `spec/12-unbounded-model.md`.

use super::quotient::Quotient;
use crate::zab::model::Action;
use crate::zab::state::{Budget, Envelope, LocalStep, Node, Step, Writes};
use search::intern::Interned;
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, Lineage, Message, State};

impl Quotient<'_> {
    /// Returns the steps that send messages and leave the server unchanged. They are triggered by
    /// its inbox, by a FollowerInfo from any peer, and by the heartbeat of a leader.
    pub fn responses(self, node: Interned<Node>) -> &'static [&'static LocalStep] {
        let find = || -> &'static Vec<_> {
            let process = node.process;
            let others = (1..=self.environment.size()).map(ServerId);
            let others = others.filter(|other| *other != node.id);
            let info = |other| self.follower_info(other, node.id, Epoch(0));
            let all = node.inbox.iter().copied().chain(others.clone().map(info));
            let leads = process.state.as_ref().is_some_and(State::is_leading);
            let heartbeat = leads.then_some(Action::Heartbeat(node.id));
            let actions = all.map(Action::Deliver).chain(heartbeat);
            let steps = actions.filter_map(|action| self.environment.step_at(process, action));
            let steps = steps.filter(|step| step.after == process);
            let snapshots = others.filter_map(|other| self.snapshot_offer(&node, other));
            Box::leak(Box::new(steps.chain(snapshots).collect()))
        };
        self.cache
            .responses
            .get(node.number().into(), find)
            .as_slice()
    }

    /// Returns the response of a leader with a snapshot to an AckEpoch whose history is older than
    /// the leader's log. Such an AckEpoch can always be in flight, although the canonical form no
    /// longer represents that history.
    fn snapshot_offer(self, node: &Node, to: ServerId) -> Option<&'static LocalStep> {
        let (environment, process) = (self.environment, &node.process.process);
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
        });
        let action = Action::Deliver(self.envelope(to, node.id, report));
        let compacted = process.clone().compacted();
        let step = Step {
            process: process.clone(),
            ..environment.local_step(&compacted, &Budget::default(), action)?
        };
        let step = environment.interned(action, &node.process, step);
        Some(Box::leak(Box::new(step)))
    }

    /// Returns the FollowerInfo message of a server that has accepted `accepted_epoch`.
    pub fn follower_info(
        self,
        src: ServerId,
        dst: ServerId,
        accepted_epoch: Epoch,
    ) -> Interned<Envelope> {
        let key = u64::from(accepted_epoch.0) << 16 | u64::from(src.0) << 8 | u64::from(dst.0);
        let message = Message::FollowerInfo(zab::FollowerInfo { accepted_epoch });
        let find = || self.envelope(src, dst, message);
        self.cache.follower_info.get(key, find)
    }

    fn envelope(
        self,
        src: ServerId,
        dst: ServerId,
        message: Message<Writes>,
    ) -> Interned<Envelope> {
        let sent = smallvec::smallvec![Envelope { src, dst, message }];
        self.environment.intern_envelopes(sent)[0]
    }
}
