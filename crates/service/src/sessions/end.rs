//! Ends a session at an operator's request. For its client, the session has expired.
//!
//! The client may hold a lock, and its server may be unreachable. The leader therefore only
//! *revokes* a global session: it accepts no more writes, renewals or resumptions. The session then
//! expires like that of a client behind a partition, after its lease and its read timeout.
//!
//! Spec: `spec/service/tenants.md`. Deviations from ZooKeeper: D291 in `spec/deviations.toml`.

use crate::leader::state::{LeaderState, Queued};
use crate::requests::prepare::Requester;
use crate::{Env, Service};
use keepright_data::znode::{ErrorCode, SessionId};
use stateright::actor::Id;

/// The error of a transaction that closes the connection of a revoked session.
pub(crate) const REVOKED: ErrorCode = ErrorCode::ConnectionLoss;

impl LeaderState {
    /// Queues the revocation of a global session, and then the response to the request `cxid`.
    pub(crate) fn end_for_operator(
        &mut self,
        env: &mut Env,
        requester: Requester,
        cxid: i32,
        session: SessionId,
    ) -> Result<(), ErrorCode> {
        let is_open = self.tree.sessions().contains_key(&session);
        validate(requester, session, is_open)?;
        let is_new = !self.countdowns.is_revoked(session);
        if is_new {
            log(env, requester, session);
        }
        let revocation = is_new.then_some(Queued::Revoked { session });
        let confirmation = Queued::Confirmation {
            session: requester.session,
            cxid,
        };
        self.waiting
            .put_back(revocation.into_iter().chain([confirmation]));
        Ok(())
    }
}

impl Service {
    /// Ends a local session of this server at the request of the connection `id`.
    pub(crate) fn end_local_for_operator(
        &mut self,
        env: &mut Env,
        id: Id,
        session: SessionId,
    ) -> Result<(), ErrorCode> {
        let connection = self.connections.get(&id).ok_or(ErrorCode::NoAuth)?;
        let requester = Requester {
            session: connection.session,
            auth: &connection.auth,
            is_local: self.local.contains(connection.session),
            config: env.config,
        };
        validate(requester, session, true)?;
        log(env, requester, session);
        self.expire_local(env, session);
        Ok(())
    }
}

fn validate(requester: Requester, session: SessionId, is_open: bool) -> Result<(), ErrorCode> {
    requester.require_superuser()?;
    if session == requester.session {
        return Err(ErrorCode::BadArguments);
    } else if !is_open {
        return Err(ErrorCode::NoNode);
    }
    Ok(())
}

fn log(env: &mut Env, requester: Requester, session: SessionId) {
    let detail = format!(
        "session {session}, requested by session {}",
        requester.session
    );
    env.warn("ending a session at an operator's request", detail);
}
