//! The actions of clients.

use super::connection::{Call, Closing, Connection, Kind, Stage};
use super::ensemble::{Ensemble, HANDSHAKE_TICKS};
use super::requests::{Generator, may_end_local_session};
use crate::alone::{connection, new_session, resumption};
use crate::client::ADDRESS;
use crate::script::privileged_id;
use crate::tests::Verdict;
use jute::{Request, Response};
use promises::reference::Caller;
use service::{ClientInput, Effect};
use types::Zxid;
use znode::{AuthId, ErrorCode, SessionId};

/// The xids of different sessions overlap. A connection that does not know its session yet uses
/// xids above this one, so that its transactions can be recognized.
pub const EARLY_XIDS: i32 = 1 << 20;

impl Ensemble {
    /// Connects a client that opens a session, or resumes one that may have ended or be in use.
    /// An intruder always has a wrong password.
    pub fn connect(&mut self, server: usize, is_intruder: bool) -> Verdict {
        let seen = self.recent_zxid();
        let rng = &mut self.rng;
        let known = self
            .sessions
            .iter()
            .nth_back(usize::from(rng.few(6)) - 1)
            .filter(|_| rng.one_in(2) || is_intruder);
        let mut request = known.map_or_else(new_session, resumption);
        let has_wrong_password = known.is_some() && (rng.one_in(6) || is_intruder);
        if is_intruder && !has_wrong_password {
            return Ok(());
        }
        if has_wrong_password {
            let mut password = request.password.to_vec();
            match rng.below(18) as usize {
                16 => password.truncate(rng.below(16) as usize),
                17 => password.push(0),
                index => password[index] ^= 1,
            }
            request.password = password.into();
        }
        request.timeout_ms = rng.below(self.settings.timeouts_ms.1 as u64 + 4) as i32 - 1;
        request.read_only = *rng.pick(&[None, Some(false), Some(true), Some(true)]);
        request.last_zxid_seen = *rng.pick(&[Zxid::ZERO, Zxid(u64::MAX), seen]);
        let is_privileged = rng.one_in(3);
        let is_superuser = rng.one_in(4);
        let auth_ids = [
            is_privileged.then(privileged_id),
            is_superuser.then(AuthId::superuser),
        ];
        let index = self.connections.len();
        self.connections.push(Connection {
            server,
            handshake: request.clone(),
            has_wrong_password,
            caller: Caller {
                session: request.session,
                is_privileged,
                is_superuser,
                features: self.settings.features(),
            },
            stage: Stage::Held,
            closing: Closing::Forbidden,
            failure: None,
            is_read_only: false,
            has_gap: false,
            pending: Default::default(),
            watcher: Default::default(),
        });
        let server = &self.servers[server];
        if server.is_serving()
            || server
                .process
                .held_ticks
                .is_none_or(|it| it >= HANDSHAKE_TICKS)
        {
            self.admit(index);
        }
        let auth_ids = auth_ids.into_iter().flatten().collect();
        self.send(
            index,
            &ClientInput::Connect {
                request,
                from: ADDRESS,
                auth_ids,
            },
        )
    }

    /// Specifies the step in which a server looks at a handshake.
    pub fn admit(&mut self, index: usize) {
        let it = &mut self.connections[index];
        let at = it.server;
        let server = &self.servers[it.server];
        let request = &it.handshake;
        let service = &server.node.service;
        let session = request.session;
        let is_available = if server.is_read_only() {
            request.read_only == Some(true) && server.timeout_ms(session).is_none()
        } else {
            server.is_serving() && (at != self.leader || server.node.config.leader_serves)
        };
        if !is_available || request.last_zxid_seen.0 as i64 > service.applied().0 as i64 {
            return it.expect(Closing::Required);
        }
        it.is_read_only = server.is_read_only();
        if it.has_wrong_password {
            it.expect(Closing::Required);
        } else if service.local_sessions().contains(session) {
            for other in self.connections_of(at).filter(|it| it.holds(session)) {
                // The requests behind another held handshake may upgrade the session first.
                other.expect(if other.stage == Stage::Open {
                    Closing::Required
                } else {
                    Closing::Allowed
                });
            }
            self.touch(at, session);
        }
        self.connections[index].stage = Stage::Opening;
    }

    /// Sends a random read or write.
    pub fn request(&mut self, index: usize, is_write: bool) -> Verdict {
        let mut generator = Generator {
            zxid: self.recent_zxid(),
            rng: &mut self.rng,
            tree: &self.log[self.log.len() - 1].reference,
            has_large_writes: self.has_large_writes,
        };
        let request = if is_write {
            generator.write()
        } else {
            generator.read()
        };
        let kind = match request {
            _ if is_write => Kind::Write,
            Request::Sync { .. } => Kind::Sync(self.committed()),
            Request::Ping
            | Request::SetWatches(_)
            | Request::AddWatch { .. }
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. } => Kind::Read,
            _ if self.servers[0].node.config.reads_through_quorum => Kind::Sync(self.committed()),
            _ => Kind::Read,
        };
        self.call(index, kind, request)
    }

    /// Sends a request, which a view may serve instead of the service.
    fn call(&mut self, index: usize, kind: Kind, request: Request) -> Verdict {
        let xid = self.record(index, kind, &request);
        let at = self.connections[index].server;
        let count = self.connections[index].pending.len();
        let server = &self.servers[at];
        let must_wait = !server.is_serving() && !server.is_read_only() && request != Request::Ping;
        let id = connection(index);
        let view = server.node.service.view(&server.node.config);
        match view.and_then(|view| view.session_view(id)?.respond(xid, &request)) {
            Some(output) if self.rng.one_in(2) => {
                self.step(at, &|_, env| {
                    env.out.push(Effect::ToClient(id, output.clone()))
                })?;
            }
            _ => self.send(index, &ClientInput::Request { xid, request })?,
        }
        let has_waited = self.connections[index].pending.len() == count;
        ensure!(
            has_waited || !must_wait,
            "responds on connection {index} without a leader"
        );
        Ok(())
    }

    /// Sends an authentication that succeeds or fails.
    pub fn authenticate(&mut self, index: usize) -> Verdict {
        let errors = [
            ErrorCode::AuthFailed,
            ErrorCode::SessionClosedRequireSaslAuth,
        ];
        let error = errors.get(self.rng.below(8) as usize).copied();
        let auth_ids = Vec::from_iter(error.is_none().then(privileged_id));
        let xid = self.record(index, Kind::Auth(error), &Request::Ping);
        let it = &mut self.connections[index];
        it.caller.is_privileged |= error.is_none() && !it.has_sent_close();
        let result = error.map_or(Ok(Response::Empty), Err);
        self.send(
            index,
            &ClientInput::Auth {
                xid,
                auth_ids,
                result,
            },
        )?;
        let it = &self.connections[index];
        let is_late = it.stage == Stage::Open && it.pending.iter().any(|call| call.xid == xid);
        ensure!(!is_late, "delays an authentication on connection {index}");
        Ok(())
    }

    pub fn disconnect(&mut self, index: usize) -> Verdict {
        let it = &mut self.connections[index];
        if it.stage == Stage::Held {
            it.pending.clear();
        }
        let is_rejected = it
            .pending
            .iter()
            .any(|call| matches!(call.kind, Kind::Auth(Some(_))));
        it.stage = if it.stage == Stage::Open && !it.has_gap && !is_rejected {
            Stage::Abandoned
        } else {
            Stage::Closed
        };
        self.send(index, &ClientInput::Disconnected)
    }

    /// Returns the xid for a request, and records the request unless the server must ignore it.
    fn record(&mut self, index: usize, kind: Kind, request: &Request) -> i32 {
        let it = &mut self.connections[index];
        let server = it.server;
        let caller = it.caller;
        let first = if caller.session == SessionId::default() {
            EARLY_XIDS
        } else {
            0
        };
        let last = self.xids.entry(caller.session).or_insert(first);
        *last += 1;
        let xid = if matches!(kind, Kind::Auth(_)) {
            -*last
        } else {
            *last
        };
        if may_end_local_session(request) {
            self.servers[server].process.local.remove(&caller.session);
        }
        if !it.has_sent_close() {
            it.pending.push_back(Call {
                xid,
                kind,
                request: request.clone(),
                caller,
                committed: None,
            });
            if it.stage != Stage::Held {
                self.touch(server, caller.session);
            }
        }
        xid
    }

    fn send(&mut self, index: usize, input: &ClientInput) -> Verdict {
        let server = self.connections[index].server;
        self.step(server, &|service, env| {
            service.on_client(env, connection(index), input.clone())
        })
    }

    fn recent_zxid(&mut self) -> Zxid {
        let txn = self.log.iter().nth_back(usize::from(self.rng.few(12)) - 1);
        txn.map_or(Zxid::ZERO, |txn| txn.zxid)
    }
}
