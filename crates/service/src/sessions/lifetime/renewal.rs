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
//! has confirmed its epoch, as for a [read index](keepright_zab::extensions::read_index). No later
//! leader had then started to count, and a quorum has restarted its
//! measurement of their silence. The leader renews the sessions of its own
//! clients in the same way.
//!
//! Each message contains the origin's time of the Touch, and the lease starts at that time. A
//! delayed or duplicated message therefore cannot make a lease too long.
//!
//! Spec: `spec/service/leases.md`.

use super::{Effect, MAX_SESSIONS_PER_MESSAGE, Step};
use crate::jobs::{Job, cost};
use crate::message::{RenewalId, RenewalStep, Touch};
use crate::{Config, PeerMsg};
use keepright_data::znode::SessionId;
use keepright_types::persistent::{OrdMap, OrdSet};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use std::time::Duration;

/// The renewals that one server takes part in. Times are values of `Clock::now_ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Renewals {
    /// The sessions with activity that no grant covers yet. Each tick requests them again.
    due: OrdMap<SessionId, Due>,
    /// The review that the last session tick has started, until it is complete.
    review: Option<Review>,
    /// The sessions whose renewal a later slice must request.
    queued: OrdSet<SessionId>,
    /// On the leader, the renewals that wait for confirmations of an epoch. Those that have arrived
    /// during a counter rollover have no epoch yet.
    open: OrdMap<(Option<Epoch>, Touch), Open>,
}

/// A pass over the sessions that are due or have been active, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Review {
    tick_ms: i64,
    /// The sessions that were active before the tick. The pass makes them due.
    active: OrdSet<SessionId>,
    /// The sessions that were due at the tick, and that the pass has not visited.
    waiting: OrdMap<SessionId, Due>,
    /// The number of connections that the pass has closed.
    closed: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Due {
    /// The start of the wait for a grant.
    since_ms: i64,
    /// A renewal from this time on covers all activity.
    latest_ms: i64,
    /// Whether the runtime has output that waits for this renewal.
    holds_output: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Open {
    received_ms: i64,
    confirmed: ServerSet,
}

impl Review {
    fn next(&self) -> Option<SessionId> {
        let waiting = self.waiting.get_min().map(|(session, _)| session);
        waiting
            .into_iter()
            .chain(self.active.get_min())
            .min()
            .copied()
    }
}

impl Renewals {
    pub(super) fn due(&self) -> Vec<SessionId> {
        let active = self.review.iter().flat_map(|it| &it.active);
        self.due.keys().chain(active).copied().collect()
    }

    pub(super) fn is_due(&self, session: SessionId) -> bool {
        self.due.contains_key(&session) || self.review.iter().any(|it| it.active.contains(&session))
    }

    /// Stops waiting for the earlier renewals of a session.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.due.remove(&session);
    }

    /// Replaces the wait of a session, if it has one, with the wait for a new renewal.
    pub(super) fn restart(&mut self, session: SessionId) {
        if self.due.remove(&session).is_some() {
            self.queued.insert(session);
        }
    }

    /// Records sessions whose renewal the end of the step, or a later slice, must request.
    pub(super) fn queue(&mut self, sessions: impl IntoIterator<Item = SessionId>) {
        self.queued.extend(sessions);
    }

    /// Starts a wait for a grant, unless the session has one.
    fn await_grant(&mut self, session: SessionId, now_ms: i64) -> &mut Due {
        self.due.entry(session).or_insert(Due {
            since_ms: now_ms,
            latest_ms: now_ms,
            holds_output: false,
        })
    }

    /// Records activity that only a renewal from `now_ms` on covers.
    fn add_due(&mut self, session: SessionId, now_ms: i64) -> &mut Due {
        let due = self.await_grant(session, now_ms);
        due.latest_ms = due.latest_ms.max(now_ms);
        due
    }
}

/// Returns the messages that request a renewal of `sessions` at the time `now_ms`.
pub(crate) fn touches(config: &Config, now_ms: i64, sessions: &[SessionId]) -> Vec<Touch> {
    let touch = |sessions: &[SessionId]| Touch {
        id: RenewalId {
            origin: config.sid,
            incarnation: config.incarnation,
            requested_ms: now_ms,
        },
        sessions: sessions.to_vec(),
    };
    sessions
        .chunks(MAX_SESSIONS_PER_MESSAGE)
        .map(touch)
        .collect()
}

impl Step<'_> {
    /// Renews sessions for which the runtime has output, but whose leases have ended.
    pub(crate) fn on_ended_leases(&mut self, sessions: Vec<SessionId>) {
        let now_ms = self.service.now_ms;
        for &session in &sessions {
            let due = self.renewals.add_due(session, now_ms);
            // If the output is already waiting, the runtime has only received an ended lease.
            if !std::mem::replace(&mut due.holds_output, true) {
                due.since_ms = now_ms;
            }
        }
        self.send_touches(&sessions);
    }

    /// Requests a renewal without waiting for the next session tick.
    ///
    /// This does not count as new activity. Otherwise a watch event during each renewal would cause
    /// the next one, and keep the session of a dead client open.
    pub(super) fn renew(&mut self, sessions: Vec<SessionId>) {
        for &session in &sessions {
            self.renewals.await_grant(session, self.service.now_ms);
        }
        self.send_touches(&sessions);
    }

    /// Requests one slice of the queued renewals.
    pub(super) fn renew_queued(&mut self) {
        let queued = &mut self.renewals.queued;
        let mut slice = Vec::new();
        while !queued.is_empty() && self.budget.take(Job::Renew, cost::SESSION) {
            slice.extend(queued.remove_min());
        }
        self.renew(slice);
    }

    /// Prepares the service's session tick, which must also report the sessions that are still due.
    ///
    /// The tick itself reports all new activity, so a slow review cannot make a session expire.
    pub(super) fn renew_on_tick(&mut self) {
        let tick_ms = self.service.now_ms;
        let max_hold = self.config.max_hold;
        let open = std::mem::take(&mut self.renewals.open).into_iter();
        let open = open
            .filter(|(_, it)| Duration::from_millis(tick_ms.abs_diff(it.received_ms)) <= max_hold);
        self.renewals.open = open.collect();
        let mut review = Review {
            tick_ms,
            active: self.touched.clone(),
            waiting: self.renewals.due.clone(),
            closed: 0,
        };
        if let Some(unfinished) = self.renewals.review.take() {
            review.active.extend(unfinished.active);
            review.closed = unfinished.closed;
        }
        self.renewals.review = Some(review);
        let due = self.review_renewals();
        if self.leading.is_some() {
            // Before the tick is counted, this does not delay the expiry of a session.
            self.send_touches(&due);
        } else if self.service.leader.is_some() {
            self.touched.extend(due);
        }
    }

    /// Runs one slice of the review, and returns the sessions whose renewal must be requested.
    pub(super) fn review_renewals(&mut self) -> Vec<SessionId> {
        let mut requests = Vec::new();
        let Some(mut review) = self.renewals.review.take() else {
            return requests;
        };
        let leads = self.leading.is_some();
        while let Some(session) = review.next() {
            if !self.budget.take(Job::Review, cost::SESSION) {
                self.renewals.review = Some(review);
                return requests;
            }
            if review.waiting.remove(&session).is_some() {
                review.closed += usize::from(self.abandon_if_overdue(session));
            }
            let is_active = review.active.remove(&session).is_some();
            if is_active {
                self.renewals.add_due(session, review.tick_ms);
            }
            // The tick of a learner has reported the active sessions.
            if (leads || !is_active) && self.renewals.due.contains_key(&session) {
                requests.push(session);
            }
        }
        if let closed @ 1.. = review.closed {
            let problem = "closing connections: no leader with a quorum has renewed their sessions";
            let hint = "check the links between the servers";
            self.warn(problem, format!("{closed} closed; {hint}"));
        }
        requests
    }

    /// Closes a connection that has waited too long for a grant, so that its client has a third of
    /// its timeout to reach another server. Returns whether it did.
    fn abandon_if_overdue(&mut self, session: SessionId) -> bool {
        let config = self.config;
        let now_ms = self.service.now_ms;
        let elapsed = |since_ms| Duration::from_millis(now_ms.abs_diff(since_ms));
        let due = self.renewals.due.get(&session);
        let Some((due, timeout_ms)) = due.zip(self.timeout_ms(session)) else {
            self.renewals.forget(session);
            return false;
        };
        let third = Duration::from_millis(timeout_ms.unsigned_abs().into()) / 3;
        let waited = elapsed(due.since_ms);
        let connection = self.service.connection_of.get(&session).copied();
        let lease_start_ms = connection.and_then(|id| self.leases.start_ms(id));
        // A client that pings late needs time for its renewal too.
        let is_at_risk = waited > third && lease_start_ms.is_none_or(|it| elapsed(it) > 2 * third);
        // Grants that arrive too late keep the session open, but the client receives nothing.
        let is_at_risk = is_at_risk || waited > 2 * third;
        let is_overdue = is_at_risk || waited >= config.max_hold;
        if !is_overdue {
            return false;
        }
        self.renewals.forget(session);
        let Some(id) = connection else {
            return false;
        };
        self.effects.push(Effect::Close(id));
        true
    }

    pub(super) fn send_touches(&mut self, sessions: &[SessionId]) {
        if !sessions.is_empty()
            && let Some(leader) = self.service.leader
        {
            for touch in touches(self.config, self.service.now_ms, sessions) {
                self.send_to_peer(leader, PeerMsg::Touch(touch));
            }
        }
    }

    /// Leader: restarts the timeouts, and collects confirmations.
    pub(super) fn on_touch(&mut self, from: ServerId, touch: Touch) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        for session in &touch.sessions {
            leading.countdowns.touch(*session);
        }
        self.record_renewal(&touch.sessions);
        let key = (self.established_epoch(), touch);
        let open = self.renewals.open.entry(key.clone()).or_default();
        open.received_ms = self.service.now_ms;
        self.count_confirmation(from, key.1.clone());
        if let Some(open) = self.renewals.open.get(&key) {
            let Touch { id, sessions } = key.1;
            for peer in self.zab.unconfirmed_followers(&open.confirmed).iter() {
                let query = RenewalStep::Query(sessions.clone());
                self.send_to_peer(peer, PeerMsg::Renewal(id, query));
            }
        }
    }

    /// Leader: restarts the renewals that a counter rollover has interrupted, as if their Touch had
    /// been delayed. The origin's next tick could be too late for a short session.
    pub(super) fn restart_interrupted_renewals(&mut self) {
        if !self.renewals.open.is_empty() && !self.zab.state.is_leading() {
            // A later leadership must not count this old activity as new.
            self.renewals.open.clear();
        }
        while let Some((key @ (opened_in, touch), _)) = self.renewals.open.get_min()
            && *opened_in < self.established_epoch()
            && self
                .budget
                .take(Job::Renew, cost::SESSION * touch.sessions.len())
        {
            let key = key.clone();
            self.renewals.open.remove(&key);
            self.on_touch(key.1.id.origin, key.1);
        }
    }

    /// Returns the epoch that this server leads, if a quorum has joined it.
    fn established_epoch(&self) -> Option<Epoch> {
        let broadcast = self.zab.state.broadcast()?;
        broadcast.established.then_some(broadcast.epoch)
    }

    /// Handles a step of a renewal from the server `from`, which may be this server.
    pub(super) fn on_renewal_step(&mut self, from: ServerId, id: RenewalId, step: RenewalStep) {
        let state = self.zab.state;
        let config = self.config;
        match step {
            RenewalStep::Query(sessions) if state.serving() && state.following() == Some(from) => {
                self.record_renewal(&sessions);
                self.send_to_peer(from, PeerMsg::Renewal(id, RenewalStep::Confirm(sessions)));
            }
            RenewalStep::Confirm(sessions) => self.count_confirmation(from, Touch { id, sessions }),
            RenewalStep::Grant(sessions)
                if (id.origin, id.incarnation) == (config.sid, config.incarnation) =>
            {
                self.record_renewal(&sessions);
                for session in sessions {
                    self.on_grant(session, id.requested_ms);
                }
            }
            RenewalStep::Query(_) | RenewalStep::Grant(_) => {}
        }
    }

    /// Leader: grants a renewal for the sessions that stay open, if a quorum has confirmed it.
    ///
    /// The sender may have been serving in an earlier epoch of this leader. It counts only once it
    /// has acknowledged the present epoch, and that later Ack is a confirmation too.
    fn count_confirmation(&mut self, from: ServerId, touch: Touch) {
        let state = self.zab.state;
        let key = (self.established_epoch(), touch);
        let Some(open) = self.renewals.open.get_mut(&key) else {
            return;
        };
        open.confirmed.insert(from);
        let zab = self.zab.actor;
        let index = zab.read_index(self.config.sid, state, open.confirmed.clone());
        let is_confirmed = index.is_some();
        if is_confirmed && let Some(leading) = &self.leading {
            self.renewals.open.remove(&key);
            let Touch { id, mut sessions } = key.1;
            sessions.retain(|it| leading.countdowns.may_renew(*it, leading.proposed));
            let step = RenewalStep::Grant(sessions);
            self.send_to_peer(id.origin, PeerMsg::Renewal(id, step));
        }
    }

    fn on_grant(&mut self, session: SessionId, requested_ms: i64) {
        if let Some(review) = self
            .renewals
            .review
            .as_mut()
            .filter(|it| it.tick_ms <= requested_ms)
        {
            review.active.remove(&session);
        }
        self.extend_lease(session, requested_ms);
        let blocked = self.connection_without_lease(session);
        let awaits_renewal = blocked.is_some_and(|id| self.leases.awaits_renewal(id));
        match self.renewals.due.get_mut(&session) {
            // The lease has already ended, so the output still waits and causes another renewal.
            // If each such grant ended the wait, a slow link would keep a dead client's session open.
            Some(due) if awaits_renewal || blocked.is_some() && due.holds_output => {}
            Some(due) if requested_ms < due.latest_ms => {
                due.since_ms = due.since_ms.max(requested_ms);
                due.holds_output = false;
            }
            Some(_) | None => self.renewals.forget(session),
        }
    }
}
