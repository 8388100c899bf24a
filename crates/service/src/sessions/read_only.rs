//! Read-only mode, in which a server that has lost its leader still serves reads.
//!
//! Only clients that accept read-only mode are served, and their writes fail. A read-only session
//! exists only on this server. It ends with its connection or when the mode ends.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D42 in `spec/deviations.toml`.

use crate::forwarding::StreamId;
use crate::requests::classify::Write;
use crate::requests::connection::Handshake;
use crate::sessions::secret::Secret;
use crate::{ClientOutput, Env, Service};
use keepright_data::jute::{ConnectResponse, Reply, Response};
use keepright_data::znode::{ErrorCode, SessionId};
use stateright::actor::Id;

/// The number of session ticks without a leader before read-only mode starts. This equals two
/// tickTimes, which is longer than a normal election.
const READ_ONLY_DELAY_TICKS: u8 = 4;

impl Service {
    /// Returns whether the server is in read-only mode. A server that has not served since startup
    /// never enters it, because it does not know which part of its log is committed.
    pub fn is_read_only(&self) -> bool {
        self.leaderless == READ_ONLY_DELAY_TICKS
    }

    /// Counts a session tick outside a serving period. A server whose tree has diverged must not
    /// serve it, so it never reaches read-only mode. That mode ends a hold, because a client must
    /// reconnect in order to use it.
    pub(crate) fn on_leaderless_tick(&mut self, env: &mut Env) {
        let has_served = self.period != StreamId::default();
        if env.config.read_only_mode && has_served && self.mismatch().is_none() {
            self.leaderless = (self.leaderless + 1).min(READ_ONLY_DELAY_TICKS);
        }
        if self.is_read_only() && self.is_holding() {
            self.close_all(env);
        }
    }

    /// Handles a handshake in read-only mode.
    pub(crate) fn connect_read_only(&mut self, env: &mut Env, handshake: Handshake) {
        let id = handshake.id;
        let request = &handshake.request;
        let session = self.next_session(env.config);
        let password = Secret::of(&self.tree).map(|it| it.password(session));
        let resumes_known = self.tree.sessions().contains_key(&request.session);
        let (Some(password), Some(true), false) = (password, request.read_only, resumes_known)
        else {
            return env.send_to_client(id, ClientOutput::Close); // The client can try another server.
        };
        if request.session != SessionId::default() {
            return crate::sessions::clients::reject_session(env, id, true);
        }
        let response = ConnectResponse {
            timeout_ms: env.config.negotiate_timeout(request.timeout_ms),
            session,
            password,
            read_only: Some(true),
        };
        self.accept(env, handshake, response);
    }

    /// Responds to a write in read-only mode. Only closeSession succeeds.
    pub(crate) fn reply_read_only(
        &mut self,
        env: &mut Env,
        id: Id,
        session: SessionId,
        xid: i32,
        write: &Write,
    ) {
        let closes = matches!(write, Write::CloseSession);
        let result = closes.then_some(Response::Empty);
        let zxid = self.applied;
        let result = result.ok_or(ErrorCode::NotReadOnly);
        // A setWatches may be waiting for its next slice.
        self.serve_reads_through(env, id, u64::MAX);
        self.catch_up_watcher(env, id);
        env.reply(id, session, Reply { xid, zxid, result });
        if closes {
            self.close(env, id);
        }
    }
}
