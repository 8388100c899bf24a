//! The messages with which a server renews sessions, and thus extends their leases.
//!
//! ```text
//! origin                    leader                 other followers
//!   |-------- Touch --------->|                           |
//!   |                         |--------- Query ---------->|  only if the origin and the
//!   |                         |<-------- Confirm ---------|  leader are not a quorum
//!   |<------- Grant ----------|                           |
//! ```
//!
//! The leader restarts the timeouts when it receives the Touch. It grants the renewal when a quorum
//! has confirmed its epoch, as for a [read index](zab::extensions::read_index). No later leader had
//! then started to count. The leader renews the sessions of its own clients in the same way.
//!
//! Each message contains the origin's time of the Touch, and the lease starts at that time. A
//! delayed or duplicated message therefore cannot make a lease too long.
//!
//! Spec: `spec/service/leases.md`.

use super::ActorStep;
pub use crate::message::{RenewalId, RenewalStep, Touch};
use crate::sessions::hold;
use crate::{Msg, PeerMsg};
use std::time::Duration;
use types::persistent::{OrdMap, OrdSet};
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use znode::SessionId;

/// The renewals that one server takes part in. Times are values of `Clock::now_ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Renewals {
    /// The sessions with activity that no grant covers yet. Each tick requests them again.
    due: OrdMap<SessionId, Due>,
    /// On the leader, the renewals that wait for confirmations of an epoch.
    open: OrdMap<(Epoch, RenewalId), Open>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Due {
    /// The start of the wait for a grant.
    since_ms: i64,
    /// A renewal from this time on covers all activity.
    latest_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Open {
    received_ms: i64,
    sessions: OrdSet<SessionId>,
    confirmed: ServerSet,
}

impl Renewals {
    pub(super) fn due(&self) -> Vec<SessionId> {
        self.due.keys().copied().collect()
    }

    pub(super) fn is_due(&self, session: SessionId) -> bool {
        self.due.contains_key(&session)
    }

    /// Stops waiting for the earlier renewals of a session.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.due.remove(&session);
    }

    fn add_due(&mut self, session: SessionId, now_ms: i64) {
        let since_ms = self.due.get(&session).map_or(now_ms, |it| it.since_ms);
        let due = Due {
            since_ms,
            latest_ms: now_ms,
        };
        self.due.insert(session, due);
    }
}

impl ActorStep<'_> {
    /// Requests a renewal without waiting for the next session tick.
    pub(super) fn renew(&mut self, sessions: Vec<SessionId>) {
        for &session in &sessions {
            self.renewals.add_due(session, self.service.now_ms());
        }
        self.send_touches(&sessions);
    }

    /// Prepares the service's session tick, which must also report the sessions that are still due.
    pub(super) fn renew_on_tick(&mut self) {
        self.abandon_overdue();
        for &session in &self.service.touched {
            self.renewals.add_due(session, self.service.now_ms());
        }
        let due = self.renewals.due();
        if self.service.leader_state().is_some() {
            // Before the tick is counted, this does not delay the expiry of a session.
            self.send_touches(&due);
        } else if self.service.is_serving() {
            self.service.touched.extend(due);
        }
    }

    /// Closes the connections that have waited too long for a grant, so that their clients can
    /// reach another server in time.
    fn abandon_overdue(&mut self) {
        let config = self.env.config;
        let now_ms = self.service.now_ms();
        let elapsed = |since_ms| Duration::from_millis(now_ms.abs_diff(since_ms));
        let open = std::mem::take(&mut self.renewals.open).into_iter();
        let open = open.filter(|(_, it)| elapsed(it.received_ms) <= config.max_hold);
        self.renewals.open = open.collect();
        let mut closed = 0;
        for (session, due) in std::mem::take(&mut self.renewals.due) {
            let Some(timeout_ms) = self.service.timeout_ms(session) else {
                continue;
            };
            if !hold::has_ended(config, elapsed(due.since_ms), timeout_ms) {
                self.renewals.due.insert(session, due);
            } else if let Some(&id) = self.service.sessions.get(&session) {
                self.service.close(&mut self.env, id);
                closed += 1;
            }
        }
        if closed > 0 {
            let problem = "closing connections: no leader with a quorum has renewed their sessions";
            let hint = "check the links between the servers";
            self.env
                .warn(problem, format_args!("{closed} closed; {hint}"));
        }
    }

    fn send_touches(&mut self, sessions: &[SessionId]) {
        if let Some(leader) = self.service.leader(self.replication.me) {
            for touch in self.service.touches(self.env.config, sessions) {
                self.send_to_peer(leader, PeerMsg::Touch(touch));
            }
        }
    }

    /// Leader: restarts the timeouts, and collects confirmations for the sessions that stay open.
    pub(super) fn on_touch(&mut self, from: ServerId, touch: Touch) {
        let message = PeerMsg::Touch(touch.clone());
        self.service.on_peer(&mut self.env, from, message);
        let Some(leading) = self.service.leader_state() else {
            return;
        };
        let key = (self.service.epoch, touch.id);
        let open = self.renewals.open.entry(key).or_default();
        open.received_ms = self.service.now_ms();
        let sessions = touch.sessions.into_iter();
        open.sessions
            .extend(sessions.filter(|it| leading.keeps_open(*it)));
        self.count_confirmation(from, touch.id, touch.epoch);
        if let Some(open) = self.renewals.open.get(&key) {
            for peer in self.unconfirmed_followers(&open.confirmed).iter() {
                self.send_to_peer(peer, PeerMsg::Renewal(touch.id, RenewalStep::Query));
            }
        }
    }

    /// Handles a step of a renewal from the server `from`, which may be this server.
    pub(super) fn on_renewal_step(&mut self, from: ServerId, id: RenewalId, step: RenewalStep) {
        let state = &*self.replication.state;
        let config = self.env.config;
        match step {
            RenewalStep::Query if state.serving() && state.following() == Some(from) => {
                let step = RenewalStep::Confirm(state.storage().accepted_epoch);
                self.send_to_peer(from, PeerMsg::Renewal(id, step));
            }
            RenewalStep::Confirm(epoch) => self.count_confirmation(from, id, epoch),
            RenewalStep::Grant(sessions)
                if (id.origin, id.incarnation) == (config.sid, config.incarnation) =>
            {
                for session in sessions {
                    self.on_grant(session, id.requested_ms);
                }
            }
            RenewalStep::Query | RenewalStep::Grant(_) => {}
        }
    }

    /// Leader: grants a renewal if a quorum has confirmed the epoch in which its Touch arrived.
    fn count_confirmation(&mut self, from: ServerId, id: RenewalId, epoch: Epoch) {
        let state = &*self.replication.state;
        let open = self.renewals.open.get_mut(&(epoch, id));
        let Some(open) = open.filter(|_| state.epoch() == Some(epoch)) else {
            return;
        };
        open.confirmed.insert(from);
        let zab = self.replication.actor;
        let index = zab.read_index(self.replication.me, state, open.confirmed.clone());
        let is_confirmed = index.is_some();
        if is_confirmed && let Some(open) = self.renewals.open.remove(&(epoch, id)) {
            let step = RenewalStep::Grant(open.sessions.into_iter().collect());
            self.send_to_peer(id.origin, PeerMsg::Renewal(id, step));
        }
    }

    fn on_grant(&mut self, session: SessionId, requested_ms: i64) {
        match self.renewals.due.get_mut(&session) {
            Some(due) if requested_ms < due.latest_ms => {
                due.since_ms = due.since_ms.max(requested_ms);
            }
            Some(_) | None => self.renewals.forget(session),
        }
        self.extend_lease(session, requested_ms);
    }

    /// Sends a message to a server, or handles it at once if that is this server.
    pub(super) fn send_to_peer(&mut self, to: ServerId, message: PeerMsg) {
        if to == self.replication.me {
            self.on_peer(to.into(), message);
        } else {
            self.replication.out.send(to.into(), Msg::Peer(message));
        }
    }
}
