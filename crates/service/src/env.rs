//! The context of a step of the service, and the effects that it collects.

use crate::config::Config;
use crate::forwarding::Forward;
use crate::jobs::{Budget, Paused};
use crate::message::{ClientOutput, PeerMsg, Warning};
use keepright_data::jute::Reply;
use keepright_data::znode::SessionId;
use keepright_types::ServerId;
use stateright::actor::Id;
use std::fmt::Display;

/// An action that the service requests from its runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send to a client connection.
    ToClient(Id, ClientOutput),
    /// Send to another server.
    ToPeer(ServerId, PeerMsg),
    /// Log a warning.
    Warn(Warning),
    /// Call [`crate::Service::on_retransmit_timeout`] if the leader does not acknowledge the
    /// forwarded writes in time.
    SetRetransmitTimer,
}

/// The context of one step of the service: its configuration and the effects so far.
pub struct Env<'a> {
    /// The configuration of the service.
    pub config: &'a Config,
    /// The effects of the step, in order.
    pub out: Vec<Effect>,
    /// The work that the jobs may still do in this step.
    pub budget: Budget,
}

impl<'a> Env<'a> {
    /// Creates the context for a new step.
    pub fn new(config: &'a Config) -> Self {
        Self::with_paused(config, Paused::default())
    }

    /// Creates the context for a step in which the jobs in `paused` do not run.
    pub fn with_paused(config: &'a Config, paused: Paused) -> Self {
        Self {
            config,
            out: Vec::new(),
            budget: Budget::new(config.job_budget, paused),
        }
    }

    pub(crate) fn send_to_client(&mut self, connection: Id, output: ClientOutput) {
        self.out.push(Effect::ToClient(connection, output));
    }

    pub(crate) fn reply(&mut self, connection: Id, session: SessionId, reply: Reply) {
        self.send_to_client(connection, ClientOutput::Reply { session, reply });
    }

    pub(crate) fn send_to_peer(&mut self, peer: ServerId, message: PeerMsg) {
        self.out.push(Effect::ToPeer(peer, message));
    }

    /// Sends writes to the leader. If they continue the previous message, they join it.
    pub(crate) fn forward(&mut self, leader: ServerId, next: Forward) {
        match self.out.last_mut() {
            Some(Effect::ToPeer(_, PeerMsg::Forward(last))) if next.continues(last) => {
                last.writes.extend(next.writes);
            }
            _ => self.send_to_peer(leader, PeerMsg::Forward(next)),
        }
    }

    pub(crate) fn warn(&mut self, message: &'static str, detail: impl Display) {
        let detail = detail.to_string();
        self.out.push(Effect::Warn(Warning { message, detail }));
    }
}
