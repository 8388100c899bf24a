//! Local sessions, which one server creates, tracks and closes without transactions.
//!
//! A local session cannot own ephemerals, because the other servers would not know when to delete
//! them. It has at most one connection, and it ends when the server closes all connections.
//!
//! The leader does not track local sessions and trusts the origin to check them. One origin's
//! writes arrive in order, so the leader does not need to know which connection owns the session.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D35 in `spec/deviations.toml`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::MayUpgradeSession;
use crate::jobs::{Job, cost};
use crate::leader::NO_CXID;
use crate::requests::classify::{Disposition, Read, Write};
use crate::requests::connection::{Attachment, Connection, Handshake, SessionStage};
use crate::sessions::secret::Secret;
use crate::sessions::tracker;
use crate::state::Local;
pub use crate::state::LocalSessions;
use crate::{ClientOutput, Env, Service};
use keepright_data::jute::ConnectResponse;
use keepright_data::znode::SessionId;
use keepright_types::persistent::OrdMap;
use keepright_zab::mutant;
use stateright::actor::Id;
use std::time::Duration;

impl LocalSessions {
    /// Returns whether the session is local to this server.
    pub fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Returns the timeout in milliseconds of a session that is local or is being upgraded.
    pub fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let local = self.sessions.get(&session).map(|local| local.timeout_ms);
        local.or_else(|| self.upgraded.get(&session).copied())
    }

    /// Returns the ids of the local sessions.
    pub fn ids(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.sessions.keys().copied()
    }

    /// Returns the number of local sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    fn open(&mut self, session: SessionId, tick: Duration, timeout_ms: i32, connection: Id) {
        let ticks = tracker::timeout_ticks(tick, timeout_ms);
        self.expiry.insert(session, ticks);
        let local = Local {
            timeout_ms,
            connection,
        };
        self.sessions.insert(session, local);
    }

    fn close(&mut self, session: SessionId) -> Option<Local> {
        self.expiry.remove(session);
        self.shares.remove(session);
        self.sessions.remove(&session)
    }

    /// Forgets an upgrade that is complete or cannot continue. Returns whether this server was
    /// upgrading the session.
    pub fn forget_upgraded(&mut self, session: SessionId) -> bool {
        self.upgraded.remove(&session).is_some()
    }

    /// Forgets the upgrades of sessions that have no connection. Their transactions may be lost,
    /// and no connection would submit them again.
    pub(crate) fn retain_upgrades(&mut self, connected: &OrdMap<SessionId, Id>) {
        let all = std::mem::take(&mut self.upgraded).into_iter();
        self.upgraded = all.filter(|(it, _)| connected.contains_key(it)).collect();
    }
}

impl Service {
    /// Creates a local session for a new client.
    pub(crate) fn open_local(&mut self, env: &mut Env, handshake: Handshake) {
        let id = handshake.id;
        let tick = env.config.session_tick;
        let session = self.next_session(env.config);
        let Some(password) = Secret::of(&self.tree).map(|secret| secret.password(session)) else {
            // Passwords need the secret, and this server has not applied the first transaction yet.
            return env.send_to_client(id, ClientOutput::Close);
        };
        let limit = self.resources().capacity().sessions;
        let open = self.local.len();
        let warn = &mut |problem, detail| env.warn(problem, detail);
        if !self
            .local
            .shares
            .admit(warn, session, handshake.from, open, limit)
        {
            return env.send_to_client(id, ClientOutput::Close);
        }
        let timeout_ms = env.config.negotiate_timeout(handshake.request.timeout_ms);
        self.local.open(session, tick, timeout_ms, id);
        let response = ConnectResponse {
            timeout_ms,
            session,
            password,
            read_only: handshake.request.read_only.map(|_| false),
        };
        self.accept(env, handshake, response);
    }

    /// Completes a handshake that needs no transaction.
    pub(crate) fn accept(
        &mut self,
        env: &mut Env,
        handshake: Handshake,
        response: ConnectResponse,
    ) {
        let id = handshake.id;
        let session = response.session;
        let connection = Connection::new(handshake, session, SessionStage::Open);
        self.connections.insert(id, connection);
        self.connection_of.insert(session, id);
        env.send_to_client(id, ClientOutput::Connected(response));
    }

    /// If `session` is local, moves it to the connection `id` and closes the old connection
    /// immediately. The old connection's writes are thus all ordered before the resumption.
    pub(crate) fn resume_local(
        &mut self,
        env: &mut Env,
        id: Id,
        session: SessionId,
        timeout_ms: i32,
    ) {
        let Some(before) = self.local.sessions.get(&session).map(|l| l.connection) else {
            return;
        };
        let tick = env.config.session_tick;
        self.local.open(session, tick, timeout_ms, id);
        if self.connections.contains_key(&before) {
            self.close(env, before);
        }
    }

    /// Adjusts the handling of a request for a local session, and upgrades the session if needed.
    pub(crate) fn adjust_for_local(
        &mut self,
        env: &mut Env,
        id: Id,
        session: SessionId,
        disposition: Disposition,
    ) -> Disposition {
        match disposition {
            Disposition::Write(Write::CloseSession, _) => Disposition::Read(Read::EndLocal),
            Disposition::Write(write, form) if write.makes_ephemeral() => {
                // If upgrading is disabled, the leader rejects the write like any invalid write.
                let may_upgrade = env.config.local_sessions_upgrading;
                mutant!(env.config.hooks, may_upgrade = condition(MayUpgradeSession));
                if may_upgrade {
                    self.upgrade(env, id, session);
                }
                Disposition::Write(write, form)
            }
            Disposition::Write(..) | Disposition::Read(_) | Disposition::Sync(_) => disposition,
        }
    }

    /// Upgrades the connection's local session to a global session. The transaction that creates it
    /// precedes the client's next write, and no request waits for it.
    fn upgrade(&mut self, env: &mut Env, id: Id, session: SessionId) {
        if let Some(Local { timeout_ms, .. }) = self.local.close(session) {
            self.local.upgraded.insert(session, timeout_ms);
            self.submit_upgrade(env, id, session);
        }
    }

    /// Submits the transaction of an unfinished upgrade. A connection that is not attached does so
    /// when it has reattached.
    pub(crate) fn submit_upgrade(&mut self, env: &mut Env, id: Id, session: SessionId) {
        let connection = self.connections.get(&id);
        if let Some(&timeout_ms) = self.local.upgraded.get(&session)
            && connection.is_some_and(|it| it.attachment == Attachment::Attached)
        {
            self.submit(env, id, NO_CXID, Write::CreateSession { timeout_ms });
        }
    }

    /// Closes a local session at its client's request.
    pub(crate) fn end_local(&mut self, env: &mut Env, id: Id, session: SessionId) {
        self.local.close(session);
        self.close(env, id);
    }

    /// Counts a session tick and expires local sessions that have timed out.
    pub(crate) fn on_local_tick(&mut self, env: &mut Env) {
        self.local.expiry.tick();
        self.local.shares.on_tick();
        self.expire_local_sessions(env);
    }

    /// Expires one slice of the local sessions that have timed out.
    pub(crate) fn expire_local_sessions(&mut self, env: &mut Env) {
        while let Some(session) = self.local.expiry.first_due()
            && env.budget.take(Job::Expire, cost::SESSION)
        {
            self.expire_local(env, session);
        }
    }

    /// Expires a local session and closes its connection. Pending writes get no error response,
    /// because they may still take effect.
    pub fn expire_local(&mut self, env: &mut Env, session: SessionId) {
        if let Some(local) = self.local.close(session)
            && self.connections.contains_key(&local.connection)
        {
            self.close(env, local.connection);
        }
    }
}
