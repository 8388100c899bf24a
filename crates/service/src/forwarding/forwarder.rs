//! A learner's end of forwarding, during one serving period.
//!
//! Spec: `spec/service/service.md`.

use super::stream::{Limits, Outbox, StreamId};
use crate::requests::classify::Submission;
use crate::{Effect, Env, PeerMsg};
use keepright_types::{Epoch, ServerId};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Forwards the writes of one serving period to its leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Forwarder {
    leader: ServerId,
    outbox: Outbox,
}

impl Forwarder {
    /// Starts a stream to `leader`. `epoch` is this server's current epoch.
    pub(crate) fn new(limits: Limits, leader: ServerId, stream: StreamId, epoch: Epoch) -> Self {
        let outbox = Outbox::new(stream, epoch).with_limits(limits);
        Self { leader, outbox }
    }

    pub(crate) fn leader(&self) -> ServerId {
        self.leader
    }

    pub(crate) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Sends a write, or queues it if the window is full.
    pub(crate) fn send(&mut self, env: &mut Env, write: Arc<Submission>) {
        if self.outbox.is_empty() {
            env.out.push(Effect::SetRetransmitTimer);
        }
        if let Some(message) = self.outbox.push(write) {
            env.forward(self.leader, message);
        }
    }

    /// Handles a message from another server. `epoch` is this server's current epoch. Returns
    /// `Break` if the serving period must end, so that the next one starts a new stream.
    pub(crate) fn on_peer(
        &mut self,
        env: &mut Env,
        from: ServerId,
        message: PeerMsg,
        epoch: Epoch,
    ) -> ControlFlow<()> {
        let is_current = |stream| from == self.leader && stream == self.outbox.stream();
        match message {
            PeerMsg::Accepted { stream, through } if is_current(stream) => {
                if let Some(message) = self.outbox.on_accepted(through) {
                    env.send_to_peer(from, PeerMsg::Forward(message));
                }
            }
            // Either the leader has lost its state for the stream, or it mistook a stream from an
            // earlier incarnation for a newer one. Until this server has the leader's epoch, a new
            // stream would be rejected too.
            PeerMsg::StreamRejected { stream, began }
                if is_current(stream) && (began <= epoch || !env.config.hold_connections) =>
            {
                return ControlFlow::Break(());
            }
            _ => {} // The message is for a leader, or about an earlier stream.
        }
        ControlFlow::Continue(())
    }

    /// Retransmits the oldest writes that the leader has not acknowledged.
    pub(crate) fn on_retransmit_timeout(&self, env: &mut Env) {
        if let Some(message) = self.outbox.retransmission() {
            env.send_to_peer(self.leader, PeerMsg::Forward(message));
            env.out.push(Effect::SetRetransmitTimer);
        }
    }
}
