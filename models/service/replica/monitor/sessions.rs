//! The rules that keep the session of an active client from expiring.

use super::connections::Connections;
use super::transition::{Transition, Verdict};
use crate::replica::violation::SESSIONS;
use service::leader::NO_CXID;
use service::replica::renewal::RenewalStep;
use service::{Input, PeerMsg};
use std::collections::BTreeMap;
use znode::{SessionId, TxnBody};

/// The ticks that a session gets in addition to its timeout. The first tick can follow a request
/// immediately, and a learner reports a request only at its next tick.
const GRACE_TICKS: u32 = 2;

/// The number of ticks since the last activity of each session. A leader has
/// every session that was inactive at a tick. A learner has those that it must still report, with
/// 1 for those that it has reported without a grant.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Sessions(BTreeMap<SessionId, u32>);

impl Sessions {
    pub fn check(&mut self, t: &Transition<'_>, connections: &Connections) -> Verdict {
        // Activity that a learner has not reported stays due through a hold.
        let service = t.after.service();
        let restarts = t.leads(t.before) || t.leads(t.after) || !t.config().hold_connections;
        if t.changes_period() && restarts || !service.is_serving() && !service.is_holding() {
            self.0.clear();
        }
        let active = connections.request(t).and_then(|(from, ..)| from.session);
        let is_global =
            |session: &SessionId| t.after.service().tree().sessions().contains_key(session);
        if t.leads(t.after) {
            self.check_leader(t, active)
        } else if service.is_serving() || service.is_holding() {
            self.0
                .extend(active.filter(is_global).map(|session| (session, 0)));
            self.check_learner(t)
        } else {
            Ok(())
        }
    }

    /// Checks that a leader expires a session only after its whole timeout has passed under this
    /// leader.
    fn check_leader(&mut self, t: &Transition<'_>, active: Option<SessionId>) -> Verdict {
        let timeouts = t.before.service().tree().sessions();
        self.0.retain(|session, _| Some(*session) != active);
        if let Input::Peer(_, PeerMsg::Touch(touch)) = t.input {
            self.0
                .retain(|session, _| !touch.sessions.contains(session));
        }
        if t.is_tick() {
            for session in timeouts.keys() {
                *self.0.entry(*session).or_default() += 1;
            }
        }
        for entry in t.proposals().filter(|entry| entry.txn.cxid == NO_CXID) {
            let id = t.id;
            let session = entry.txn.session;
            if let (TxnBody::CloseSession { .. }, Some(timeout)) =
                (&entry.txn.body, timeouts.get(&session))
            {
                let idle = self.0.get(&session).copied().unwrap_or(0);
                let timeout = *timeout as u32 / t.config().session_tick.as_millis() as u32;
                ensure!(
                    SESSIONS,
                    idle >= timeout + GRACE_TICKS,
                    "server {id} expires session {session} after {idle} idle ticks under its \
                     leadership; the timeout is {timeout}, plus {GRACE_TICKS} ticks of grace"
                );
            }
        }
        Ok(())
    }

    /// Checks that a learner reports each request to its leader at every tick, until the leader
    /// grants the renewal or the connection closes.
    fn check_learner(&mut self, t: &Transition<'_>) -> Verdict {
        if let Input::Peer(_, PeerMsg::Renewal(_, RenewalStep::Grant(granted))) = t.input {
            self.0
                .retain(|session, idle| *idle == 0 || !granted.contains(session));
        }
        let is_connected = |session| {
            t.after
                .service()
                .connections()
                .any(|it| it.session == Some(session))
        };
        self.0
            .retain(|session, idle| *idle == 0 || is_connected(*session));
        if !t.is_tick() || !t.after.service().is_serving() {
            return Ok(());
        }
        let id = t.id;
        let leader = t.after.service().leader(t.id);
        let due = self.0.clone();
        self.0.values_mut().for_each(|idle| *idle = 1);
        for session in due.into_keys() {
            let is_reported = t.sent().any(|(to, message)| {
                matches!(message, PeerMsg::Touch(touch)
                    if Some(to) == leader && touch.sessions.contains(&session))
            });
            ensure!(
                SESSIONS,
                is_reported,
                "server {id} does not report that session {session} was active"
            );
        }
        Ok(())
    }
}
