//! The messages with which a leader learns how long its inherited sessions have been silent.
//!
//! ```text
//! leader                         voters
//!   |------- SilenceQuery -------->|  at each tick: the sessions without activity under this leader
//!   |<------ SilenceReport --------|  those whose silence has lasted for a whole countdown there
//! ```
//!
//! Spec: `spec/service/leases.md`. Deviations from ZooKeeper: D162 in `spec/deviations.toml`.

use super::{MAX_SESSIONS_PER_MESSAGE, Step};
use crate::PeerMsg;
use crate::message::SilentSessions;
use keepright_data::znode::SessionId;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;

impl Step<'_> {
    /// Records a message as a contact: a learner needs one from its leader, and a leader one from
    /// each server of a quorum.
    pub(super) fn record_contact(&mut self, from: ServerId) {
        let zab = self.zab;
        let me = self.config.sid;
        let silences = &mut *self.silences;
        match zab.state.leader(me) {
            Some(leader) if leader == me => silences.on_message(from, |senders| {
                let voters = zab.actor.voter_config(zab.state);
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
            self.silences.on_renewal(*session);
        }
    }

    /// Leader: sends one slice of this tick's queries to all voters.
    pub(crate) fn query_silences(&mut self) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let slice = leading.countdowns.next_queries(self.budget);
        for sessions in slice.chunks(MAX_SESSIONS_PER_MESSAGE) {
            let query = SilentSessions {
                epoch: self.service.epoch,
                period: self.service.period,
                sessions: sessions.to_vec(),
            };
            let followers = self.zab.unconfirmed_followers(&ServerSet::EMPTY);
            for voter in followers.iter().chain([self.config.sid]) {
                self.send_to_peer(voter, PeerMsg::SilenceQuery(query.clone()));
            }
        }
    }

    /// Reports the sessions of a query that have timed out on this server.
    ///
    /// A server that serves in the leader's epoch has applied the handshakes of all earlier epochs,
    /// and confirms no further renewal for them.
    pub(super) fn on_silence_query(&mut self, from: ServerId, mut query: SilentSessions) {
        let config = self.config;
        let is_current = self.service.leader.is_some() && self.service.epoch == query.epoch;
        if !is_current {
            return;
        }
        query.sessions.retain(|&session| {
            // The grant of a renewal that this server has requested may still arrive.
            let is_active = self.is_active(session);
            let silences = &*self.silences;
            let has_timed_out = |it| silences.has_timed_out(session, config.session_tick, it);
            !is_active && self.timeout_ms(session).is_some_and(has_timed_out)
        });
        if !query.sessions.is_empty() {
            self.send_to_peer(from, PeerMsg::SilenceReport(query));
        }
    }

    /// Leader: expires the inherited sessions that have timed out on a quorum.
    pub(super) fn on_silence_report(&mut self, from: ServerId, report: SilentSessions) {
        let is_current = report.period == self.service.period;
        let (Some(leading), true) = (&mut self.leading, is_current) else {
            return;
        };
        let voters = self.zab.actor.voter_config(self.zab.state);
        for session in report.sessions {
            (leading.countdowns).on_report(session, from, |it| voters.is_quorum(it));
        }
    }
}
