//! The leader's countdown for each global session. The session expires when it ends.
//!
//! A new leader *inherits* the sessions of its predecessors. Their clients have not been active under
//! it, but their silence began earlier. It [asks](super::inquiry) the voters about them at each tick,
//! and ends a countdown early if a quorum has measured a whole one.
//!
//! Spec: `spec/service/leases.md`.

use crate::Config;
use crate::jobs::{Budget, Job, cost};
use crate::sessions::tracker::{Expiry, countdown_ticks};
use keepright_data::znode::{SessionId, Tree};
use keepright_types::ServerId;
use keepright_types::persistent::OrdMap;
use keepright_types::quorum::ServerSet;

/// The time that each global session has left under one leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Countdowns {
    expiry: Expiry,
    /// The first session of an earlier leader whose countdown has not been started yet.
    untracked: Option<SessionId>,
    inherited: Inherited,
}

/// The sessions that may time out before their countdowns end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Inherited {
    /// The sessions without any activity under this leader, with their timeouts.
    sessions: OrdMap<SessionId, i32>,
    /// For some of them, the servers that have reported a timeout.
    reports: OrdMap<SessionId, ServerSet>,
    /// The first session that the queries of this tick have not included yet.
    unqueried: Option<SessionId>,
}

impl Countdowns {
    /// Starts a leadership. A quorum may end the countdowns of `inherited` early.
    pub(crate) fn new(inherited: OrdMap<SessionId, i32>) -> Self {
        Self {
            expiry: Expiry::default(),
            untracked: Some(SessionId(i64::MIN)),
            inherited: Inherited {
                sessions: inherited,
                ..Inherited::default()
            },
        }
    }

    /// Gives a mutant write access to the timing wheel.
    #[cfg(feature = "mutants")]
    pub fn expiry_mut(&mut self) -> &mut Expiry {
        &mut self.expiry
    }

    /// Returns the number of running countdowns.
    pub(crate) fn len(&self) -> usize {
        self.expiry.len()
    }

    /// Starts the countdown of a session with its full timeout.
    pub(crate) fn start(&mut self, config: &Config, session: SessionId, timeout_ms: i32) {
        let ticks = countdown_ticks(config.session_tick, timeout_ms);
        self.expiry.insert(session, ticks);
    }

    /// Runs one slice that starts the countdowns of the sessions from before this leadership. Returns
    /// whether all have started. A countdown that starts late only ends late.
    pub(crate) fn start_earlier(
        &mut self,
        config: &Config,
        budget: &mut Budget,
        tree: &Tree,
    ) -> bool {
        if let Some(first) = self.untracked.take() {
            for (&session, &timeout_ms) in tree.sessions().range(first..) {
                if !budget.take(Job::Expire, cost::ENTRY) {
                    self.untracked = Some(session);
                    return false;
                }
                self.start(config, session, timeout_ms);
            }
        }
        true
    }

    /// Restarts the countdown of a session whose client has been active.
    pub(crate) fn touch(&mut self, session: SessionId) {
        self.expiry.touch(session);
        self.inherited.remove(session);
    }

    /// Counts a session tick, and starts the next pass of queries unless the last one is unfinished.
    pub(crate) fn on_tick(&mut self) {
        self.expiry.tick();
        let first = self
            .inherited
            .sessions
            .get_min()
            .map(|(session, _)| *session);
        self.inherited.unqueried = self.inherited.unqueried.or(first);
    }

    /// Removes a session whose countdown has ended, if `admits` accepts it. No renewal is granted for
    /// it afterwards.
    pub(crate) fn take_due(&mut self, admits: impl FnOnce(SessionId) -> bool) -> Option<SessionId> {
        let session = self.expiry.first_due()?;
        admits(session).then(|| {
            self.expiry.remove(session);
            session
        })
    }

    /// Returns whether the session is open, and its end is neither due nor in the tree `proposed`.
    pub(crate) fn keeps_open(&self, session: SessionId, proposed: &Tree) -> bool {
        let is_untracked = self.untracked.is_some_and(|first| first <= session);
        (self.expiry.contains(session) || is_untracked)
            && proposed.sessions().contains_key(&session)
    }

    pub(super) fn may_renew(&self, session: SessionId, proposed: &Tree) -> bool {
        self.keeps_open(session, proposed) && !self.is_revoked(session)
    }

    /// Ignores all further activity of a session, so that it expires.
    pub(crate) fn revoke(&mut self, session: SessionId) {
        self.expiry.revoke(session);
    }

    pub(crate) fn is_revoked(&self, session: SessionId) -> bool {
        self.expiry.is_revoked(session)
    }

    /// Removes a session that has been closed.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.expiry.forget(session);
        self.inherited.remove(session);
    }

    /// Records a change of the membership. A quorum of the new members need not know of any earlier
    /// renewal, so it must not end a countdown early.
    pub(crate) fn on_new_members(&mut self) {
        self.inherited = Inherited::default();
    }

    /// Returns the inherited sessions for the next slice of queries.
    pub(super) fn next_queries(&mut self, budget: &mut Budget) -> Vec<SessionId> {
        let mut slice = Vec::new();
        if let Some(first) = self.inherited.unqueried.take() {
            for (&session, _) in self.inherited.sessions.range(first..) {
                if !budget.take(Job::Expire, cost::ENTRY) {
                    self.inherited.unqueried = Some(session);
                    break;
                }
                slice.push(session);
            }
        }
        slice
    }

    /// Records that a session has timed out on `server`. If it has not been active under this leader,
    /// its countdown ends when such servers are a quorum.
    pub(super) fn on_report(
        &mut self,
        session: SessionId,
        server: ServerId,
        is_quorum: impl FnOnce(&ServerSet) -> bool,
    ) {
        if self.inherited.sessions.contains_key(&session) {
            let servers = self.inherited.reports.entry(session).or_default();
            servers.insert(server);
            if is_quorum(servers) {
                self.expiry.end(session);
            }
        }
    }
}

impl Inherited {
    /// Removes a session that has ended or has been active. Its countdown alone then decides.
    fn remove(&mut self, session: SessionId) {
        if !self.sessions.is_empty() && self.sessions.remove(&session).is_some() {
            self.reports.remove(&session);
        }
    }
}
