//! Handles input from client connections: the handshake, requests, authentication and disconnects.
//!
//! Client input is untrusted. Responses are sent in request order, except that an authentication
//! request is handled immediately, as in ZooKeeper.
//!
//! Spec: `spec/service/service.md`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::{ConnectionIsIdle, ServerIsBehind};

use crate::capacity::REFUSED;
use crate::requests::classify::{Disposition, Read, Write};
use crate::requests::connection::{Attachment, Connection, Handshake, SessionStage, Waiting};
use crate::requests::long_read::{self, LongRead, Query};
use crate::requests::response::Reader;
use crate::requests::{size, work};
use crate::sessions::end::REVOKED;
use crate::sessions::handshakes::Handshakes;
use crate::sessions::secret::{self, Secret};
use crate::watches::restore;
use crate::{ClientInput, ClientOutput, Config, Env, Service, ServingRole, sessions::tracker};
use bytes::Bytes;
use keepright_data::jute::{ConnectRequest, ConnectResponse, Reply, Request, Response};
use keepright_data::znode::{AuthId, ErrorCode, Identities, SessionId};
use keepright_types::Zxid;
use keepright_types::quorum::ServerSet;
use keepright_zab::mutant;
use stateright::actor::Id;

impl Service {
    /// Handles an input from the client connection `id`.
    pub fn on_client(&mut self, env: &mut Env, id: Id, input: ClientInput) {
        let Some(input) = self.hold_handshake(id, input) else {
            return;
        };
        match input {
            ClientInput::Connect {
                request,
                from,
                auth_ids,
            } => self.on_connect(
                env,
                Handshake {
                    id,
                    request,
                    from,
                    auth_ids,
                },
            ),
            ClientInput::Request { xid, request } => self.on_request(env, id, xid, request),
            ClientInput::Auth {
                xid,
                auth_ids,
                result,
            } => self.on_auth(env, id, xid, auth_ids, result),
            ClientInput::Disconnected => self.on_disconnected(env, id),
        }
    }

    /// Returns whether the client has seen a later zxid than this server has applied. Such a client
    /// must be rejected, or its reads would go back in time. The protocol's zxids are signed.
    ///
    /// After a restore, the zxid of a client whose session is from another ensemble does not count.
    /// This server may never reach that zxid, and the client must learn that its session has ended.
    pub fn is_behind(&self, request: &ConnectRequest) -> bool {
        let is_from_replaced_ensemble = || {
            let is_invalid = |secret: Secret| !secret.verify(request.session, &request.password);
            request.session != SessionId::default()
                && secret::was_replaced(&self.tree)
                && Secret::of(&self.tree).is_some_and(is_invalid)
        };
        // A ZooKeeper server reports the start of its epoch as a zxid, which no transaction has. It
        // stands for the epoch's initial history, which precedes the handshake's transaction.
        let seen = request.last_zxid_seen;
        if seen.counter() == 0 && seen.epoch() <= self.epoch && self.is_serving() {
            return false;
        }
        request.last_zxid_seen.0 as i64 > self.applied.0 as i64 && !is_from_replaced_ensemble()
    }

    /// Estimates the size of the response to `request` in bytes. Returns 0 for requests whose
    /// responses are always small.
    pub fn response_size(&self, request: &Request) -> usize {
        size::of_response(&self.tree, request)
    }

    fn on_connect(&mut self, env: &mut Env, handshake: Handshake) {
        let config = env.config;
        let id = handshake.id;
        let request = &handshake.request;
        if self.connections.contains_key(&id) {
            return self.close(env, id); // A second handshake violates the protocol.
        }
        let is_behind = self.is_behind(request);
        if self.is_read_only() && !is_behind {
            return self.connect_read_only(env, handshake);
        }
        mutant!(config.hooks, is_behind = condition(ServerIsBehind));
        let only_leads = !config.leader_serves && self.leader_state().is_some();
        if !self.is_serving() || only_leads || is_behind {
            return env.send_to_client(id, ClientOutput::Close);
        }
        let is_new = request.session == SessionId::default();
        if is_new && config.local_sessions {
            return self.open_local(env, handshake);
        }
        let session = if is_new {
            self.next_session(config)
        } else {
            request.session
        };
        let timeout_ms = config.negotiate_timeout(request.timeout_ms);
        let send_read_only_flag = request.read_only.is_some();
        if !is_new {
            let is_valid = secret::verify(&self.tree, session, &request.password);
            // The password may come from a secret that this server has not applied yet.
            if !is_valid && Secret::of(&self.tree).is_none() {
                return env.send_to_client(id, ClientOutput::Close);
            }
            if !is_valid {
                return reject_session(env, id, send_read_only_flag);
            }
            self.resume_local(env, id, session, timeout_ms);
        }
        let cxid = self.next_connect_cxid(config);
        let stage = SessionStage::Opening {
            cxid,
            send_read_only_flag,
        };
        self.handshakes.begin(cxid, id);
        let connection = Connection::new(handshake, session, stage);
        self.connections.insert(id, connection);
        let write = if is_new {
            Write::CreateSession { timeout_ms }
        } else {
            // Resuming is a transaction too. Its position in the log decides whether the session is
            // still open, and this server applies the client's earlier writes before it.
            Write::Resume { timeout_ms }
        };
        self.submit(env, id, cxid, write);
        mutant!(env.config.hooks, handshake_submitted(self, env, id, is_new));
    }

    pub(crate) fn next_session(&mut self, config: &Config) -> SessionId {
        let prefix = self.session_prefix(config);
        loop {
            let counter = self.handshakes.next_session();
            let session = tracker::session_id(prefix, config.incarnation, counter);
            mutant!(config.hooks, session = session_generated());
            // Incarnations are random, so an id can repeat. Skip ids that are in use. Local
            // sessions need no check, because they end with this incarnation.
            if !self.tree.sessions().contains_key(&session) {
                return session;
            }
        }
    }

    /// Returns the byte that distinguishes this server's session ids and handshakes from those of
    /// the other members.
    fn session_prefix(&self, config: &Config) -> u8 {
        u8::try_from(config.sid.0).unwrap_or_else(|_| {
            let members = crate::reconfig::current(config, &self.tree, &Default::default(), None);
            let ids = members.iter().flat_map(|it| it.servers().keys().copied());
            ServerSet::from_iter(ids).session_prefix(config.sid)
        })
    }

    /// Returns the cxid for the transaction that creates, resumes or reattaches a session.
    ///
    /// No other pending handshake on any server has this cxid, and no client uses it as an xid.
    pub(crate) fn next_connect_cxid(&mut self, config: &Config) -> i32 {
        let first = Handshakes::first_offset(config.incarnation);
        mutant!(config.hooks, first = first_connect_cxid());
        let prefix = self.session_prefix(config);
        self.handshakes.next_cxid(prefix, first)
    }

    fn on_request(&mut self, env: &mut Env, id: Id, xid: i32, request: Request) {
        // The remaining requests of a closed or closing connection are dropped.
        let Some(connection) = self.connections.get(&id).filter(|c| !c.is_closing()) else {
            return;
        };
        let session = connection.session;
        let mut disposition = Disposition::of(request);
        if env.config.reads_through_quorum {
            disposition = disposition.through_quorum();
        }
        if let Disposition::Write(Write::EndSession { session }, _) = disposition
            && self.local.contains(session)
        {
            let result = self.end_local_for_operator(env, id, session);
            disposition = Disposition::Read(Read::Decided(result.map(|()| Response::Empty)));
        }
        if self.local.contains(session) {
            disposition = self.adjust_for_local(env, id, session, disposition);
        }
        if self.is_read_only() && matches!(disposition, Disposition::Sync(_)) {
            disposition = Disposition::Read(Read::Decided(Err(ErrorCode::NotReadOnly)));
        }
        mutant!(env.config.hooks, disposition = classified());
        let is_read_only = self.is_read_only();
        let is_local = self.local.contains(session);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let is_idle = connection.is_idle();
        mutant!(env.config.hooks, is_idle = condition(ConnectionIsIdle));
        match disposition {
            Disposition::Read(Read::Request(Request::SetWatches(mut all))) if is_idle => {
                restore::defer_if_large(env, &mut all);
                let read = Read::Request(Request::SetWatches(all));
                connection.wait(xid, Waiting::ForEarlierRequests(read));
                self.serve_queued_reads(env, id);
            }
            Disposition::Read(read) if is_idle => {
                let auth = connection.auth.clone();
                self.serve_read(env, id, xid, &auth, read, None)
            }
            Disposition::Read(read) => connection.wait(xid, Waiting::ForEarlierRequests(read)),
            Disposition::Sync(read) => {
                connection.wait(xid, Waiting::ForRound(self.rounds.join(id), read));
            }
            Disposition::Write(write, _) if is_read_only => {
                self.reply_read_only(env, id, session, xid, &write);
            }
            Disposition::Write(write, form) => {
                let write = connection.submission(id, is_local, xid, write);
                connection.wait(xid, Waiting::ForTransaction(form, write.clone()));
                match connection.attachment {
                    Attachment::Attached => self.send(env, write),
                    Attachment::Detached => self.reattach(env, id),
                    Attachment::Reattaching { .. } => {}
                }
            }
        }
        self.touch(session);
    }

    /// Records activity on a session, which restarts its timeout.
    fn touch(&mut self, session: SessionId) {
        if self.local.contains(session) {
            return self.local.expiry.touch(session);
        }
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.countdowns.touch(session);
        }
        if self.is_serving() || self.is_holding() {
            self.sessions.touch(session);
        }
    }

    /// Returns the timeout in milliseconds of a global or local session that is open.
    pub(crate) fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let global = self.tree.sessions().get(&session).copied();
        global.or_else(|| self.local.timeout_ms(session))
    }

    /// Handles the result of an authentication request that the runtime has verified.
    fn on_auth(
        &mut self,
        env: &mut Env,
        id: Id,
        xid: i32,
        auth_ids: Vec<AuthId>,
        result: Result<Response, ErrorCode>,
    ) {
        self.catch_up_watcher(env, id);
        let Some(connection) = self.connections.get_mut(&id).filter(|c| !c.is_closing()) else {
            return;
        };
        let session = connection.session;
        connection.add_auth(auth_ids);
        if connection.stage == SessionStage::Open {
            let failed = result.is_err();
            let zxid = Zxid::ZERO;
            env.reply(id, session, Reply { xid, zxid, result });
            if failed {
                self.close(env, id);
            }
        } else {
            // Clients authenticate without waiting for the handshake, but they expect the
            // handshake's response first.
            connection.wait(xid, Waiting::ForEarlierRequests(Read::Decided(result)));
        }
        self.touch(session);
    }

    /// Serves the queued reads up to the connection's next pending write or incomplete sync.
    pub(crate) fn serve_queued_reads(&mut self, env: &mut Env, id: Id) {
        self.serve_reads_through(env, id, self.rounds.completed());
    }

    /// Serves the queued reads up to the next pending write, or the next sync after `last_round`.
    pub(crate) fn serve_reads_through(&mut self, env: &mut Env, id: Id, last_round: u64) {
        while let Some(connection) = self.connections.get(&id) {
            if connection.gap.is_some() && connection.writes().next().is_some() {
                return; // The snapshot may include a later write, which the reads must not see.
            }
            // The connection's write cannot wait for a later slice.
            let precedes_write = last_round == u64::MAX;
            if !precedes_write && !self.restore_leading_parts(env, id) {
                return;
            }
            let connection = self.connections.get_mut(&id);
            let Some((xid, auth, read)) = connection.and_then(|it| it.take_read(last_round)) else {
                return;
            };
            let max_bytes = Some(env.config.max_queued_response_bytes);
            self.serve_read(env, id, xid, &auth, read, max_bytes);
        }
    }

    /// Serves a read. `auth` holds the identities that the client had when it sent the request.
    ///
    /// `max_bytes` is set for a read that has waited for an earlier request. The runtime admitted
    /// it because its response would have been small, but the writes since then may have made it
    /// large. The read cannot wait for the client, because the connection's next write may already
    /// be committed. A larger response is therefore replaced by a [`LongRead`], which shares the
    /// tree instead of copying from it.
    fn serve_read(
        &mut self,
        env: &mut Env,
        id: Id,
        xid: i32,
        auth: &Identities,
        read: Read,
        max_bytes: Option<usize>,
    ) {
        self.catch_up_watcher(env, id);
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let session = connection.session;
        let zxid = self.applied;
        if let Read::Request(Request::SetWatches(all)) = &read
            && self.close_unless_restorable(env, id, all)
        {
            return;
        }
        let read = match read {
            Read::Request(request) if !self.admits_watches(id, &request) => {
                Read::Decided(Err(REFUSED))
            }
            Read::Request(request) if !work::allows_read(&self.tree, &request) => {
                Read::Decided(Err(ErrorCode::BadArguments))
            }
            read => read,
        };
        let ends = matches!(read, Read::EndLocal);
        let mut reader = Reader {
            tree: &self.tree,
            watches: &mut self.watches,
            connection: id,
            session,
            auth,
            features: env.config.features(),
            events: Vec::new(),
        };
        let deferred = |query: (Query, &str)| {
            let read = LongRead::new((session, xid, zxid), &self.tree, auth, query);
            ClientOutput::LongRead(Box::new(read))
        };
        let result = match read {
            Read::Request(request) => {
                if let Some(query) = Query::of(&request, &self.tree)
                    && !reader.is_generated(&request)
                {
                    reader.watch_children(&request);
                    return env.send_to_client(id, deferred(query));
                }
                if let Some(size) = long_read::size_if_long(&request, &self.tree, session) {
                    reader.watch_parts(&request);
                    let query = Query::Any {
                        request,
                        features: reader.features,
                        size,
                    };
                    return env.send_to_client(id, deferred((query, "")));
                }
                // Executing the read sets exactly the right watches, and gives the exact size.
                let result = reader.read(&request);
                if let (Some(max_bytes), Ok(response)) = (max_bytes, &result)
                    && let size = size::of_built(response)
                    && size > max_bytes
                    && size::depends_on_tree(&request)
                {
                    let query = Query::Any {
                        request,
                        features: reader.features,
                        size,
                    };
                    return env.send_to_client(id, deferred((query, "")));
                }
                result
            }
            Read::EndLocal => Ok(Response::Empty),
            Read::Decided(result) => result,
        };
        if !reader.events.is_empty() {
            env.send_to_client(
                id,
                ClientOutput::Events(reader.events.into_iter().collect()),
            );
        }
        let failed = matches!(
            result,
            Err(ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth)
        );
        env.reply(id, session, Reply { xid, zxid, result });
        if ends {
            self.end_local(env, id, session);
        } else if failed {
            self.close(env, id);
        }
    }

    /// Fails every pending request with `error` and closes the connection.
    ///
    /// The connection must have lost its session. Only then is it certain that none of its pending
    /// requests will take effect. If a snapshot may include some of them, they get no response.
    pub fn fail_connection(&mut self, env: &mut Env, id: Id, error: ErrorCode) {
        if self.connections.get(&id).is_some_and(|it| !it.is_idle()) {
            self.catch_up_watcher(env, id);
        }
        let is_certain = |it: &&Connection| it.gap.is_none();
        if let Some(connection) = self.connections.get(&id).filter(is_certain) {
            for xid in connection.pending.iter().map(|it| it.xid) {
                let zxid = self.applied;
                let result = Err(error);
                env.reply(id, connection.session, Reply { xid, zxid, result });
            }
        }
        self.close(env, id);
    }

    pub(crate) fn close(&mut self, env: &mut Env, id: Id) {
        self.send_last_events(env, id);
        env.send_to_client(id, ClientOutput::Close);
        self.forget_connection(env.config, id);
    }

    pub(crate) fn forget_connection(&mut self, config: &Config, id: Id) {
        let Some(connection) = self.connections.remove(&id) else {
            return;
        };
        if let (SessionStage::Opening { cxid, .. }, _) | (_, Attachment::Reattaching { cxid }) =
            (connection.stage, connection.attachment)
        {
            self.handshakes.end(cxid);
        }
        if self.connection_of.get(&connection.session) == Some(&id) {
            self.connection_of.remove(&connection.session);
            if connection.attachment != Attachment::Attached {
                // Only this connection would have submitted an unfinished upgrade again.
                self.local.forget_upgraded(connection.session);
            }
        }
        mutant!(config.hooks, return before_removing_watches());
        self.watches.close(id);
        self.backlog.forget(id);
    }

    /// Completes a handshake after its transaction has been applied.
    pub fn finish_handshake(&mut self, env: &mut Env, id: Id, result: Result<(), ErrorCode>) {
        if matches!(result, Err(REFUSED | REVOKED)) {
            // There are too many sessions, or this one has not expired yet. The client tries again.
            return self.close(env, id);
        }
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let SessionStage::Opening {
            cxid,
            send_read_only_flag,
        } = connection.stage
        else {
            return;
        };
        self.handshakes.end(cxid);
        let session = connection.session;
        let timeout_ms = self.tree.sessions().get(&session).copied();
        let timeout_ms = timeout_ms.or_else(|| self.local.timeout_ms(session));
        let password = secret::password_in(&self.tree, session);
        let (Ok(()), Some(timeout_ms)) = (result, timeout_ms) else {
            reject_session(env, id, send_read_only_flag);
            return self.forget_connection(env.config, id);
        };
        connection.stage = SessionStage::Open;
        if let Some(before) = self.connection_of.get(&session).copied() {
            self.fail_connection(env, before, ErrorCode::SessionMoved);
        }
        self.connection_of.insert(session, id);
        let response = ConnectResponse {
            timeout_ms,
            session,
            password,
            read_only: send_read_only_flag.then_some(false),
        };
        env.send_to_client(id, ClientOutput::Connected(response));
        self.touch(session);
        self.serve_queued_reads(env, id);
    }
}

/// Sends the handshake response that means "session expired" and closes the connection.
pub(crate) fn reject_session(env: &mut Env, id: Id, send_read_only_flag: bool) {
    let response = ConnectResponse {
        timeout_ms: 0,
        session: SessionId::default(),
        password: Bytes::from_static(&[0; 16]),
        read_only: send_read_only_flag.then_some(false),
    };
    env.send_to_client(id, ClientOutput::Connected(response));
    env.send_to_client(id, ClientOutput::Close);
}
