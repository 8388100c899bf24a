//! A learner's state of [forwarding](super::forward).
//!
//! Spec: `spec/service/service.md`.

mod handlers;

use super::forward::{Limits, Outbox, StreamId};
use keepright_types::{Epoch, ServerId};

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
}
