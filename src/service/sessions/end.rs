//! Ends a session at an operator's request. For its client, the session has expired.
//!
//! Spec: `spec/service/tenants.md`. Deviations from ZooKeeper: D291 in `spec/deviations.toml`.

use crate::leader::state::{LeaderState, Queued};
use crate::requests::prepare::Requester;
use crate::{Env, Service, reconfig};
use stateright::actor::Id;
use znode::{ErrorCode, SessionId, Tree};

impl LeaderState {
    /// Queues the end of a global session, and then the response to the request `cxid`. The operator
    /// thus gets the response only after the end is committed.
    pub(crate) fn end_for_operator(
        &mut self,
        env: &mut Env,
        requester: Requester,
        cxid: i32,
        session: SessionId,
    ) -> Result<(), ErrorCode> {
        let is_open = self.tree.sessions().contains_key(&session);
        accept(env, &self.tree, requester, session, is_open)?;
        let confirmation = Queued::Confirmation {
            session: requester.session,
            cxid,
        };
        self.waiting
            .put_back([Queued::Ended { session }, confirmation].into_iter());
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
        accept(env, &self.tree, requester, session, true)?;
        self.expire_local(env, session);
        Ok(())
    }
}

/// Validates the request, and logs it if it is valid.
fn accept(
    env: &mut Env,
    tree: &Tree,
    requester: Requester,
    session: SessionId,
    is_open: bool,
) -> Result<(), ErrorCode> {
    reconfig::permit(tree, requester)?;
    if session == requester.session {
        return Err(ErrorCode::BadArguments);
    } else if !is_open {
        return Err(ErrorCode::NoNode);
    }
    let detail = format!(
        "session {session}, requested by session {}",
        requester.session
    );
    env.warn("ending a session at an operator's request", detail);
    Ok(())
}
