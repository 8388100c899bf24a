//! The messages with which a server obtains a [read index](keepright_zab::extensions::read_index).
//!
//! ```text
//! origin                    leader                 other followers
//!   |------- Confirm -------->|                           |
//!   |                         |--------- Query ---------->|  only if the origin and the
//!   |                         |<-------- Confirm ---------|  leader are not a quorum
//!   |<------- Index ----------|                           |
//! ```
//!
//! Each message names its [round](crate::requests::sync). That id did not exist before the reads
//! began, so no delayed or duplicated message can confirm a later round. It does confirm all
//! earlier rounds of that process. The origin repeats its latest message on each heartbeat and in
//! each new epoch.
//!
//! Spec: `spec/service/service.md`.

use super::ActorStep;
use crate::PeerMsg;
pub use crate::message::{RoundId, RoundStep};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId};

/// The rounds that one server takes part in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReadIndexes {
    /// The round whose index this server has requested since its last heartbeat, and the epoch in
    /// which it did so.
    pub(super) requested: Option<(u64, Epoch)>,
    /// On the leader, the incomplete rounds of each origin.
    open: VecMap<ServerId, Open>,
}

/// The incomplete rounds of one process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Open {
    /// The latest round whose index the origin has requested.
    latest: RoundId,
    /// The latest of these rounds that each server has confirmed.
    confirmed: VecMap<ServerId, u64>,
}

impl Open {
    /// Returns the servers that have confirmed the round with this number.
    fn confirming(&self, number: u64) -> ServerSet {
        let all = self.confirmed.iter().filter(|(_, it)| **it >= number);
        all.map(|(server, _)| *server).collect()
    }
}

impl ActorStep<'_> {
    /// Requests the index for the service's round, unless the request is in flight.
    pub(super) fn request_read_index(&mut self) {
        let state = &*self.replication.state;
        let config = self.env.config;
        if !state.is_leading() && !self.reads.open.is_empty() {
            self.reads.open.clear();
        }
        let epoch = state.storage().current_epoch;
        let leader = state.leader(config.sid).filter(|_| state.serving());
        // A sole voter completes a round at once, which may let another sync begin.
        while let (Some(number), Some(leader)) = (self.service.awaited_round(), leader)
            && self.reads.requested.replace((number, epoch)) != Some((number, epoch))
        {
            let round = RoundId {
                origin: config.sid,
                incarnation: config.incarnation,
                number,
            };
            self.confirm(leader, round);
        }
        if self.service.awaited_round().is_none() {
            self.reads.requested = None;
        }
    }

    /// Handles a step of a round from the server `from`, which may be this server.
    pub(super) fn on_round_step(&mut self, from: ServerId, round: RoundId, step: RoundStep) {
        let state = &*self.replication.state;
        let config = self.env.config;
        match step {
            RoundStep::Confirm(epoch) if state.is_leading() => self.on_confirm(from, round, epoch),
            RoundStep::Query if state.following() == Some(from) => self.confirm(from, round),
            RoundStep::Index(index)
                if (round.origin, round.incarnation) == (config.sid, config.incarnation) =>
            {
                (self.service).on_read_index(&mut self.env, round.number, index);
            }
            RoundStep::Confirm(_) | RoundStep::Query | RoundStep::Index(_) => {}
        }
    }

    /// Reports this server's accepted epoch to `leader`. A server that is not synchronized sends
    /// nothing, because the leader may not know yet that it has lost its disk.
    fn confirm(&mut self, leader: ServerId, round: RoundId) {
        let state = &self.replication.state;
        if state.serving() {
            let epoch = state.storage().accepted_epoch;
            self.send_round_step(leader, round, RoundStep::Confirm(epoch));
        }
    }

    /// Leader: sends the index if a quorum has confirmed the round. Otherwise a request from the
    /// origin makes it query the followers that have not.
    fn on_confirm(&mut self, from: ServerId, round: RoundId, epoch: Epoch) {
        let zab = self.replication.actor;
        let me = self.replication.me;
        let state = &*self.replication.state;
        let is_request = from == round.origin;
        let known = self.reads.open.get(&round.origin);
        let mut open = match known.filter(|it| it.latest.incarnation == round.incarnation) {
            Some(open) if is_request || round.number <= open.latest.number => open.clone(),
            _ if is_request => Open {
                latest: round,
                confirmed: VecMap::new(),
            },
            _ => return, // The round is complete, or it belongs to another process.
        };
        open.latest.number = open.latest.number.max(round.number);
        if state.epoch() == Some(epoch) && open.confirmed.get(&from) < Some(&round.number) {
            open.confirmed.insert(from, round.number);
        }
        let confirmed = open.confirming(round.number);
        let index = zab.read_index(me, state, confirmed.clone());
        if index.is_some() && round == open.latest {
            self.reads.open.remove(&round.origin);
        } else {
            self.reads.open.insert(round.origin, open);
        }
        if let Some(index) = index {
            self.send_round_step(round.origin, round, RoundStep::Index(index));
        } else if is_request {
            for peer in self
                .replication
                .protocol()
                .unconfirmed_followers(&confirmed)
                .iter()
            {
                self.send_round_step(peer, round, RoundStep::Query);
            }
        }
    }

    fn send_round_step(&mut self, to: ServerId, round: RoundId, step: RoundStep) {
        self.send_to_peer(to, PeerMsg::ReadIndex(round, step));
    }
}
