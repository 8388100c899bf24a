//! Local sessions, which one server creates, tracks and closes without transactions.
//!
//! A local session cannot own ephemerals, because the other servers would not know when to delete
//! them. It has at most one connection, and it ends with the serving period.
//!
//! The leader does not track local sessions and trusts the origin to check them. One origin's
//! writes arrive in order, so the leader does not need to know which connection owns the session.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D35 in `spec/deviations.toml`.

use crate::hooks::condition::Condition;
use crate::leader::NO_CXID;
use crate::requests::classify::{Disposition, Read, Write};
use crate::sessions::connection::{Connection, SessionStage};
use crate::sessions::secret::Secret;
use crate::sessions::tracker::{self, Expiry};
use crate::{ClientOutput, Env, Service};
use jute::{ConnectRequest, ConnectResponse};
use stateright::actor::Id;
use std::net::IpAddr;
use std::time::Duration;
use types::persistent::{OrdMap, OrdSet};
use zab::mutant;
use znode::{AuthId, SessionId};

/// The local sessions of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LocalSessions {
    sessions: OrdMap<SessionId, Local>,
    /// The time that each local session has left.
    expiry: Expiry,
    /// The timeouts in milliseconds of sessions that are being upgraded to global sessions. An
    /// entry stays until the transaction that creates the session is applied.
    upgraded: OrdMap<SessionId, i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Local {
    timeout_ms: i32,
    /// The connection that most recently created or resumed the session.
    connection: Id,
}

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

    /// Returns the tracker of their timeouts.
    pub(crate) fn expiry(&self) -> &Expiry {
        &self.expiry
    }

    /// Returns the number of local sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    fn open(&mut self, session: SessionId, tick: Duration, local: Local) {
        let ticks = tracker::timeout_ticks(tick, local.timeout_ms);
        self.expiry.insert(session, ticks);
        self.sessions.insert(session, local);
    }

    fn close(&mut self, session: SessionId) -> Option<Local> {
        self.expiry.remove(session);
        self.sessions.remove(&session)
    }

    /// Completes an upgrade after its transaction is applied. Returns whether this server was
    /// upgrading the session.
    pub fn forget_upgraded(&mut self, session: SessionId) -> bool {
        self.upgraded.remove(&session).is_some()
    }
}

impl Service {
    /// Creates a local session for a new client.
    pub(crate) fn open_local(
        &mut self,
        env: &mut Env,
        id: Id,
        request: ConnectRequest,
        from: IpAddr,
        auth_ids: Vec<AuthId>,
    ) {
        let session = self.next_session(env.config);
        let Some(password) = Secret::of(&self.tree).map(|secret| secret.password(session)) else {
            // Passwords need the secret, and this server has not applied the first transaction yet.
            return env.send_to_client(id, ClientOutput::Close);
        };
        let timeout_ms = tracker::negotiate_timeout(env.config, request.timeout_ms);
        let local = Local {
            timeout_ms,
            connection: id,
        };
        self.local.open(session, env.config.session_tick, local);
        let response = ConnectResponse {
            timeout_ms,
            session,
            password,
            read_only: request.read_only.map(|_| false),
        };
        self.connect_without_txn(env, id, from, auth_ids, response);
    }

    /// Completes a handshake that needs no transaction.
    pub(crate) fn connect_without_txn(
        &mut self,
        env: &mut Env,
        id: Id,
        from: IpAddr,
        auth_ids: Vec<AuthId>,
        response: ConnectResponse,
    ) {
        let session = response.session;
        let connection = Connection::new(session, from, auth_ids, SessionStage::Open);
        self.connections.insert(id, connection);
        self.sessions.insert(session, id);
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
        let connection = id;
        let Some(before) = self.local.sessions.get(&session).map(|l| l.connection) else {
            return;
        };
        let local = Local {
            timeout_ms,
            connection,
        };
        self.local.open(session, env.config.session_tick, local);
        if self.connections.contains_key(&before) {
            self.close(env, before);
        }
    }

    /// Adjusts the handling of a request for a local session, and upgrades the session if needed.
    pub(crate) fn adjust_for_local(
        &mut self,
        env: &mut Env,
        id: Id,
        disposition: Disposition,
    ) -> Disposition {
        match disposition {
            Disposition::Write(Write::CloseSession, _) => Disposition::Read(Read::EndLocal),
            Disposition::Write(write, form) if write.makes_ephemeral() => {
                // If upgrading is disabled, the leader rejects the write like any invalid write.
                let may_upgrade = env.config.local_sessions_upgrading;
                mutant!(
                    env.config.hooks,
                    may_upgrade = condition(Condition::MayUpgradeSession)
                );
                if may_upgrade {
                    self.upgrade(env, id);
                }
                Disposition::Write(write, form)
            }
            Disposition::Write(..) | Disposition::Read(_) => disposition,
        }
    }

    /// Upgrades the connection's local session to a global session. The transaction that creates it
    /// precedes the client's next write, and no request waits for it.
    fn upgrade(&mut self, env: &mut Env, id: Id) {
        let session = self.connections.get(&id).map(|c| c.session);
        let Some((session, local)) = session.and_then(|s| Some((s, self.local.close(s)?))) else {
            return;
        };
        let timeout_ms = local.timeout_ms;
        self.local.upgraded.insert(session, timeout_ms);
        self.submit(env, id, NO_CXID, Write::CreateSession { timeout_ms });
    }

    /// Restarts the timeout of a local session. Returns whether the session is local.
    pub(crate) fn touch_local(&mut self, session: SessionId) -> bool {
        let is_local = self.local.contains(session);
        if is_local {
            self.local.expiry.touch(session, 0);
        }
        is_local
    }

    /// Closes a local session at its client's request.
    pub(crate) fn end_local(&mut self, env: &mut Env, id: Id, session: SessionId) {
        self.local.close(session);
        self.close(env, id);
    }

    /// Counts a session tick and expires local sessions that have timed out.
    pub(crate) fn on_local_tick(&mut self, env: &mut Env) {
        let expired: OrdSet<SessionId> = self.local.expiry.tick();
        for session in expired {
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
