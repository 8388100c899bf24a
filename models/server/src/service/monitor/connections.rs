//! The rules for client connections: which handshakes a server accepts, and when it closes them.
//!
//! A client sees only its current connection. These rules also cover the connections that clients
//! have dropped, because a server cannot distinguish them from slow connections.

use super::transition::{Transition, Verdict};
use crate::service::log::{is_expiry, is_handshake};
use crate::service::steps::Output;
use keepright_data::jute::Request;
use keepright_data::znode::{ErrorCode, SessionId, TxnBody};
use keepright_service::sessions::secret::Secret;
use keepright_service::{ClientInput, ClientOutput, Input, PeerMsg, reconfig};
use stateright::actor::Id;

const NEED_SERVICE: &str = "connections_need_service";
const STAYS_OPEN: &str = "connection_stays_open";

/// The number of session ticks without a leader after which read-only mode starts.
const READ_ONLY_DELAY_TICKS: u8 = 4;

/// The session tick of a hold at which a server stops holding handshakes.
const HANDSHAKE_TICKS: u8 = 2;

/// The connections that the server has not closed.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Connections {
    /// The connections, ordered by id.
    open: Vec<Connection>,
    /// The number of ticks since the last serving period, if the server has had one and read-only
    /// mode is enabled.
    leaderless: Option<u8>,
    /// The number of ticks since the server began to hold its connections. A tick in a serving
    /// period ends the hold.
    held: Option<u8>,
}

/// A connection that the server has not closed.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Connection {
    id: Id,
    /// The session, once the handshake is complete.
    session: Option<SessionId>,
    /// The session timeout in the response to the handshake.
    timeout_ms: i32,
    /// Whether the client has sent closeSession.
    is_closing: bool,
    /// Whether a snapshot has skipped transactions since the connection last forwarded a request.
    has_gap: bool,
}

impl Connections {
    /// Returns the session of the input, if it is a request on an open connection.
    pub fn active_session(&self, t: &Transition<'_>) -> Option<SessionId> {
        let (id, ClientInput::Request { .. }) = t.client_input()? else {
            return None;
        };
        self.open.iter().find(|it| it.id == id)?.session
    }

    /// Checks that a server rejects a handshake at once exactly if it cannot serve that client and
    /// does not expect a leader soon. Scripted clients present valid credentials.
    pub fn check_handshake(&self, t: &Transition<'_>) -> Verdict {
        let Some((connection, ClientInput::Connect { request, .. })) = t.client_input() else {
            return Ok(());
        };
        let id = t.id;
        let applied = t.before.applied();
        let seen = request.last_zxid_seen;
        let needs_secret = t.config.local_sessions || request.session != SessionId::default();
        let must_keep = if t.before.is_serving() {
            seen <= applied
                && (t.config.leader_serves || !t.leads())
                && (!needs_secret || Secret::of(t.before.tree()).is_some())
        } else {
            self.held.is_some_and(|ticks| ticks < HANDSHAKE_TICKS)
        };
        let is_kept = t
            .outputs_to(connection)
            .all(|it| *it != ClientOutput::Close);
        ensure!(
            "handshakes_checked",
            is_kept == must_keep,
            "server {id}, which has applied {applied}, {} a client that has seen {seen}",
            if is_kept { "accepts" } else { "rejects" }
        );
        Ok(())
    }

    /// Checks that each connection has a session of its own, that each watch has a connection, and
    /// that a local session outlasts its connection.
    pub fn check_ownership(&self, t: &Transition<'_>) -> Verdict {
        let id = t.id;
        let service = t.after;
        let sessions = Vec::from_iter(service.connections().filter_map(|it| it.session));
        for (index, session) in sessions.iter().enumerate() {
            let exists = service.tree().sessions().contains_key(session)
                || service.local_sessions().timeout_ms(*session).is_some();
            ensure!(
                STAYS_OPEN,
                exists && !sessions[..index].contains(session),
                "server {id} keeps a connection that has lost its session {session}"
            );
        }
        for (path, owner) in service.watches().iter() {
            ensure!(
                STAYS_OPEN,
                service.connections().any(|it| it.id == owner),
                "server {id} keeps the watch of a closed connection on {path}"
            );
        }
        if let Some((_, ClientInput::Connect { .. } | ClientInput::Disconnected)) = t.client_input()
        {
            for session in t.before.local_sessions().ids() {
                ensure!(
                    STAYS_OPEN,
                    service.local_sessions().contains(session),
                    "server {id} ends the local session {session} before its timeout"
                );
            }
        }
        self.check_lost_session(t)
    }

    /// If the first applied transaction moves or expires a session, checks that its connection
    /// closes after its pending requests have failed with the right error.
    fn check_lost_session(&self, t: &Transition<'_>) -> Verdict {
        let Some(entry) = t.applied().next().filter(|_| !t.changes_period()) else {
            return Ok(());
        };
        let error = match entry.txn.body {
            _ if is_expiry(entry) => ErrorCode::SessionExpired,
            TxnBody::CreateSession { .. } | TxnBody::Noop if is_handshake(&entry.txn) => {
                ErrorCode::SessionMoved
            }
            _ => return Ok(()),
        };
        let id = t.id;
        let session = entry.txn.session;
        let Some(old) = t
            .before
            .connections()
            .find(|it| it.session == Some(session))
        else {
            return Ok(());
        };
        let has_failed = |it: &&ClientOutput| match it {
            ClientOutput::Reply { reply, .. } => reply.result == Err(error),
            _ => false,
        };
        // After a gap, the outcome can be unknown. A replica sends nothing without a lease.
        let must_respond =
            t.replica.is_none() && self.open.iter().any(|it| it.id == old.id && !it.has_gap);
        ensure!(
            STAYS_OPEN,
            t.outputs_to(old.id).any(|it| *it == ClientOutput::Close)
                && (!must_respond
                    || t.outputs_to(old.id).filter(has_failed).count() == old.outstanding),
            "server {id} does not close the connection of {session} with {error:?}"
        );
        Ok(())
    }

    /// Updates the ghost state of the hold. Returns whether all connections must close.
    fn update_hold(&mut self, t: &Transition<'_>) -> bool {
        let config = t.config;
        let [before, after] = [t.before, t.after];
        if t.is_tick() {
            self.held = self.held.filter(|_| !before.is_serving()).map(|it| it + 1);
        }
        let has_ended = before.is_serving() && t.changes_period();
        let is_interrupted = has_ended || t.skips_transactions && !before.is_serving();
        let is_removed = || {
            let members = reconfig::agreed(after.tree());
            members.is_some_and(|members| !members.servers().contains_key(&t.id))
        };
        let lags = has_ended && t.is_tick();
        let must_close = (is_interrupted || t.changes_period())
            && (!config.hold_connections || is_removed())
            || lags
            || after.mismatch().is_some()
            || before.is_read_only() != after.is_read_only()
            || t.changes_period() && t.leads() && !config.leader_serves;
        if must_close {
            self.held = None;
        } else if has_ended {
            self.held.get_or_insert(0);
        }
        must_close
    }

    /// Returns whether the hold has lasted too long for a connection.
    fn is_overdue(&self, t: &Transition<'_>, connection: &Connection) -> bool {
        let ticks = self.held.unwrap_or(0);
        let held = t.config.session_tick * ticks.into();
        match connection.session {
            Some(_) if !t.is_tick() => false,
            Some(_) => {
                3 * held.as_millis() as i32 > 2 * connection.timeout_ms || held >= t.config.max_hold
            }
            None => ticks >= HANDSHAKE_TICKS && !t.after.is_serving(),
        }
    }

    /// Checks that a connection closes exactly when it must, and that read-only mode starts and
    /// ends on time.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        let id = t.id;
        let service = t.after;
        let must_close = self.update_hold(t);
        let mut lost = None;
        for connection in &mut self.open {
            connection.has_gap =
                connection.has_gap && !passes_request(t, connection) || t.skips_transactions;
        }
        match t.client_input() {
            Some((id, ClientInput::Connect { .. })) => {
                let connection = Connection {
                    id,
                    session: None,
                    timeout_ms: 0,
                    is_closing: false,
                    has_gap: false,
                };
                self.open
                    .insert(self.open.partition_point(|it| it.id < id), connection);
            }
            Some((
                id,
                ClientInput::Request {
                    request: Request::CloseSession,
                    ..
                },
            )) => {
                self.open
                    .iter_mut()
                    .for_each(|it| it.is_closing |= it.id == id);
            }
            Some((id, ClientInput::Disconnected)) => self.open.retain(|it| it.id != id),
            _ => {}
        }
        for output in t.outputs {
            match output {
                Output::Client(id, ClientOutput::Close) => {
                    let own = self.open.iter().find(|it| it.id == *id);
                    let own = own.filter(|it| !must_close && !self.is_overdue(t, it));
                    lost = lost.or(own.filter(|it| !may_close(t, it)).map(|it| it.session));
                    self.open.retain(|it| it.id != *id);
                }
                Output::Client(id, ClientOutput::Connected(response)) => {
                    let own = self.open.iter_mut().filter(|it| it.id == *id);
                    let session = (response.timeout_ms > 0).then_some(response.session);
                    own.for_each(|it| (it.session, it.timeout_ms) = (session, response.timeout_ms));
                }
                _ => {}
            }
        }
        let is_over = |ticks: &mut u8| *ticks >= HANDSHAKE_TICKS && t.is_tick();
        if self.open.is_empty() {
            self.held.take_if(is_over);
        }
        if t.config.read_only_mode {
            self.leaderless = match self.leaderless {
                _ if service.is_serving() => Some(0),
                Some(_) if t.skips_transactions => Some(0),
                Some(ticks) if service.mismatch().is_some() => Some(ticks % READ_ONLY_DELAY_TICKS),
                Some(ticks) if t.is_tick() && !t.before.is_serving() => {
                    Some(READ_ONLY_DELAY_TICKS.min(ticks + 1))
                }
                unchanged => unchanged,
            };
        }
        ensure!(
            NEED_SERVICE,
            self.open
                .iter()
                .all(|it| !must_close && !self.is_overdue(t, it)),
            "server {id} keeps a connection open that it may no longer hold"
        );
        if let Some(session) = lost {
            let what = session.map_or("a new connection".to_owned(), |it| {
                format!("the connection of session {it}")
            });
            return Err((
                STAYS_OPEN,
                format!("server {id} closes {what} without a reason"),
            ));
        }
        let is_due = self.leaderless == Some(READ_ONLY_DELAY_TICKS);
        ensure!(
            NEED_SERVICE,
            service.is_read_only() == is_due,
            "server {id} {} read-only mode after {} ticks without a leader",
            if is_due { "is not in" } else { "is in" },
            self.leaderless.unwrap_or(0)
        );
        Ok(())
    }
}

/// Returns whether the server passes on a request of a connection, which has therefore reattached.
fn passes_request(t: &Transition<'_>, connection: &Connection) -> bool {
    let forwards = t.outputs.iter().any(|output| match output {
        Output::Peer(_, PeerMsg::Forward(forward)) => forward
            .writes
            .iter()
            .any(|it| it.connection == connection.id && it.cxid > 0),
        _ => false,
    });
    // A proposal for a forwarded write can belong to another connection of the same session.
    let mut proposed = t.proposed.iter().map(|entry| &entry.txn);
    forwards
        || !matches!(t.input, Some(Input::Peer(..)))
            && proposed.any(|it| Some(it.session) == connection.session && it.cxid > 0)
}

/// Returns whether something has happened to a connection or its session that justifies closing it.
fn may_close(t: &Transition<'_>, connection: &Connection) -> bool {
    let handshake = match t.client_input() {
        Some((id, ClientInput::Connect { request, .. })) => Some((id, request.session)),
        _ => None,
    };
    // Only handshakes, reattachments and expirations have negative cxids.
    let is_decided = || t.applied().any(|it| it.txn.cxid < 0);
    let Some(session) = connection.session else {
        return handshake.is_some_and(|(id, _)| id == connection.id)
            || is_decided()
            || t.changes_period()
            || t.is_tick() && t.replica.is_some();
    };
    let is_lost = if t.before.local_sessions().contains(session) {
        // The leader rejects each attempt to resume a local session on another server.
        handshake.is_some_and(|(_, resumed)| resumed == session)
            || (t.is_tick() || t.input.is_none())
                && t.applied().next().is_none()
                && !t.after.local_sessions().contains(session)
    } else {
        t.applied()
            .any(|it| it.txn.session == session && (it.txn.cxid < 0 || connection.has_gap))
    };
    let is_in_doubt = t.skips_transactions || connection.has_gap && is_decided();
    connection.is_closing || is_lost || is_in_doubt
}
