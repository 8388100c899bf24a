//! The messages with which a leader learns how long its inherited sessions have been silent.
//!
//! ```text
//! leader                         voters
//!   |------- SilenceQuery -------->|  at each tick: the sessions without activity under this leader
//!   |<------ SilenceReport --------|  those whose silence has lasted for a whole countdown there
//! ```
//!
//! Spec: `spec/service/leases.md`. Deviations from ZooKeeper: D162 in `spec/deviations.toml`.

use super::ActorStep;
use crate::message::SilentSessions;
use crate::{MAX_TOUCHED_SESSIONS, PeerMsg, ServingRole};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_wire::znode::SessionId;

impl ActorStep<'_> {
    /// Records a message as a contact: a learner needs one from its leader, and a leader one from
    /// each server of a quorum.
    pub(super) fn record_contact(&mut self, from: ServerId) {
        let replication = &self.replication;
        let silences = &mut self.service.silences;
        match replication.state.leader(replication.me) {
            Some(leader) if leader == replication.me => silences.on_message(from, |senders| {
                let voters = replication.actor.voter_config(replication.state);
                voters.is_quorum(&senders.union(&ServerSet::of(leader)))
            }),
            Some(leader) if leader == from => silences.on_message(from, |_| true),
            Some(_) | None => {}
        }
    }

    /// Ends the silence of sessions in whose renewal this server takes part.
    pub(super) fn record_renewal(&mut self, sessions: &[SessionId]) {
        let open = self.service.tree.sessions();
        for session in sessions.iter().filter(|it| open.contains_key(*it)) {
            self.service.silences.on_renewal(*session);
        }
    }

    /// Leader: sends one slice of this tick's queries to all voters.
    pub(super) fn query_silences(&mut self) {
        let ServingRole::Leader(leading) = &mut self.service.role else {
            return;
        };
        let slice = leading.inherited.next_queries(&mut self.env.budget);
        for sessions in slice.chunks(MAX_TOUCHED_SESSIONS) {
            let query = SilentSessions {
                epoch: self.service.epoch,
                period: self.service.period,
                sessions: sessions.to_vec(),
            };
            let followers = self.unconfirmed_followers(&ServerSet::EMPTY);
            for voter in followers.iter().chain([self.replication.me]) {
                self.send_to_peer(voter, PeerMsg::SilenceQuery(query.clone()));
            }
        }
    }

    /// Reports the sessions of a query that have timed out on this server.
    ///
    /// A server that serves in the leader's epoch has applied the handshakes of all earlier epochs,
    /// and confirms no further renewal for them.
    pub(super) fn on_silence_query(&mut self, from: ServerId, mut query: SilentSessions) {
        let service = &*self.service;
        let config = self.env.config;
        let is_current = service.is_serving() && service.epoch == query.epoch;
        if !is_current {
            return;
        }
        query.sessions.retain(|&session| {
            // The grant of a renewal that this server has requested may still arrive.
            let is_active = self.is_active(session);
            let silences = &service.silences;
            let has_timed_out = |it| silences.has_timed_out(session, config.session_tick, it);
            !is_active && service.timeout_ms(session).is_some_and(has_timed_out)
        });
        if !query.sessions.is_empty() {
            self.send_to_peer(from, PeerMsg::SilenceReport(query));
        }
    }

    /// Leader: expires the inherited sessions that have timed out on a quorum.
    pub(super) fn on_silence_report(&mut self, from: ServerId, report: SilentSessions) {
        let is_current = report.period == self.service.period;
        let (ServingRole::Leader(leading), true) = (&mut self.service.role, is_current) else {
            return;
        };
        let voters = self.replication.actor.voter_config(self.replication.state);
        for session in report.sessions {
            let servers = leading.inherited.on_report(session, from);
            if servers.is_some_and(|it| voters.is_quorum(it)) {
                leading.expiry.end(session);
            }
        }
    }
}
