//! The rules for client connections: which handshakes a server accepts, and when it closes them.

use super::transition::{Transition, Verdict};
use crate::replica::actor::{Actor, Output, run, superuser};
use crate::replica::violation::{CONNECTIONS, SURVIVE, Violation};
use crate::script::Op;
use jute::{ConnectRequest, Request};
use service::replica::State;
use service::replica::renewal::RenewalStep;
use service::sessions::secret::Secret;
use service::{ClientInput, ClientOutput, Input, PeerMsg, reconfig};
use stateright::actor::Id;
use std::net::Ipv4Addr;
use types::Zxid;
use znode::{ErrorCode, SessionId, Txn, TxnBody};

/// The number of session ticks without a leader after which read-only mode starts.
const READ_ONLY_DELAY_TICKS: u8 = 4;

/// The session tick of a hold at which a server stops holding handshakes.
const HANDSHAKE_TICKS: u8 = 2;

/// The id of the connection that probes a server. No client uses it.
const PROBE: u64 = 1 << 16;

/// The connections that the server has not closed.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Connections {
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
pub struct Connection {
    id: Id,
    /// The session, once the handshake is complete.
    pub session: Option<SessionId>,
    /// The session timeout in the response to the handshake.
    timeout_ms: i32,
    /// The time of the handshake, or of the last request for a renewal that a peer has granted.
    renewed_ms: i64,
    pub is_superuser: bool,
    /// Whether a snapshot has skipped transactions since the connection last forwarded a request.
    has_gap: bool,
}

impl Connections {
    /// Returns the input if it is a request on an open connection, with its xid.
    pub fn request<'a>(&self, t: &Transition<'a>) -> Option<(&Connection, i32, &'a Request)> {
        let Input::Client(id, ClientInput::Request { xid, request }) = t.input else {
            return None;
        };
        let id = Id::from(*id as usize);
        Some((self.open.iter().find(|it| it.id == id)?, *xid, request))
    }

    /// Returns whether `session` has an open connection.
    pub fn has(&self, session: SessionId) -> bool {
        self.open.iter().any(|it| it.session == Some(session))
    }

    /// Updates the ghost state of the hold. Returns whether all connections must close.
    fn update_hold(&mut self, t: &Transition<'_>) -> bool {
        let config = t.config();
        let [before, after] = [t.before, t.after].map(State::service);
        if t.is_tick() {
            self.held = self.held.filter(|_| !before.is_serving()).map(|it| it + 1);
        }
        let has_ended = before.is_serving() && t.changes_period();
        let is_interrupted = has_ended || t.skips_transactions() && !before.is_serving();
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
            || t.changes_period() && t.leads(t.after) && !config.leader_serves;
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
        let held = t.config().session_tick * ticks.into();
        match connection.session {
            Some(_) if !t.is_tick() => false,
            Some(_) => {
                3 * held.as_millis() as i32 > connection.timeout_ms || held >= t.config().max_hold
            }
            None => ticks >= HANDSHAKE_TICKS && !t.after.service().is_serving(),
        }
    }

    /// Checks that a connection closes exactly when it must, that it gets no data without a
    /// leader, and that read-only mode starts and ends on time.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        let id = t.id;
        let service = t.after.service();
        let must_close = self.update_hold(t);
        let is_read = self.request(t).is_some_and(|(.., it)| *it != Request::Ping);
        let mut lost = None;
        for connection in &mut self.open {
            if let Input::Peer(_, PeerMsg::Renewal(renewal, RenewalStep::Grant(granted))) = t.input
                && connection.session.is_some_and(|it| granted.contains(&it))
            {
                connection.renewed_ms = connection.renewed_ms.max(renewal.requested_ms);
            }
            connection.has_gap =
                connection.has_gap && !forwards_request(t, connection.id) || t.skips_transactions();
        }
        if let Input::Client(id, ClientInput::Connect { auth_ids, .. }) = t.input {
            self.open.push(Connection {
                id: Id::from(*id as usize),
                session: None,
                timeout_ms: 0,
                renewed_ms: service.now_ms(),
                is_superuser: auth_ids.contains(&superuser()),
                has_gap: false,
            });
        }
        for output in t.outputs {
            match output {
                Output::Client(id, ClientOutput::Close) => {
                    let own = self.open.iter().find(|it| it.id == *id);
                    let own = own.filter(|it| !must_close && !self.is_overdue(t, it));
                    lost = lost.or(own.and_then(|it| needless_close(t, it)));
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
        if t.config().read_only_mode {
            self.leaderless = match self.leaderless {
                _ if service.is_serving() => Some(0),
                Some(_) if t.skips_transactions() => Some(0),
                Some(ticks) if service.mismatch().is_some() => Some(ticks % READ_ONLY_DELAY_TICKS),
                Some(ticks) if t.is_tick() && !t.before.service().is_serving() => {
                    Some(READ_ONLY_DELAY_TICKS.min(ticks + 1))
                }
                unchanged => unchanged,
            };
        }
        ensure!(
            CONNECTIONS,
            self.open
                .iter()
                .all(|it| !must_close && !self.is_overdue(t, it)),
            "server {id} keeps a connection open that it may no longer hold"
        );
        let responds = t.outputs.iter().any(|it| matches!(it, Output::Client(..)));
        ensure!(
            CONNECTIONS,
            !(is_read && responds) || service.is_serving() || service.is_read_only(),
            "server {id} responds to a request without a leader"
        );
        if let Some(session) = lost {
            let why = format!("server {id} closes the connection of session {session} needlessly");
            return Err(Violation { id: SURVIVE, why });
        }
        let is_due = self.leaderless == Some(READ_ONLY_DELAY_TICKS);
        ensure!(
            CONNECTIONS,
            service.is_read_only() == is_due,
            "server {id} {} read-only mode after {} ticks without a leader",
            if is_due { "is not in" } else { "is in" },
            self.leaderless.unwrap_or(0)
        );
        Ok(())
    }
}

/// Returns whether the server forwards a request of a connection, which has therefore reattached.
fn forwards_request(t: &Transition<'_>, id: Id) -> bool {
    t.sent().any(|(_, message)| match message {
        PeerMsg::Forward(it) => it
            .writes
            .iter()
            .any(|it| it.connection == id && it.cxid > 0),
        _ => false,
    })
}

/// Returns the session of a connection that is closed although nothing has happened to the session.
/// During a gap, the monitor cannot know that.
fn needless_close(t: &Transition<'_>, connection: &Connection) -> Option<SessionId> {
    let session = connection.session.filter(|_| !connection.has_gap)?;
    let [before, after] = [t.before, t.after].map(State::service);
    let applied = t.plain.storage().history.after(before.applied()).cloned();
    let mut applied = applied
        .chain(t.committed())
        .filter(|it| it.zxid <= after.applied());
    // Only handshakes and expirations have negative cxids.
    let ends = |txn: &Txn| txn.cxid < 0 || matches!(txn.body, TxnBody::CloseSession { .. });
    let has_ended = applied.any(|entry| entry.txn.session == session && ends(&entry.txn));
    let is_local = before.local_sessions().contains(session);
    let has_ended_locally = is_local && (t.is_tick() || matches!(t.input, Input::Client(..)));
    let unrenewed_ms = after.now_ms() - connection.renewed_ms;
    let lacks_lease = t.is_tick() && 3 * unrenewed_ms > connection.timeout_ms.into();
    (!has_ended && !has_ended_locally && !lacks_lease).then_some(session)
}

/// Tries several handshakes on copies of a server, and returns the rules that it breaks.
///
/// A server that does not serve reacts without any other server, so these clients need not be part
/// of the state.
pub fn probe(actor: &Actor, state: Option<&State>, connections: &Connections) -> Vec<Violation> {
    let Some(state) = state else {
        return Vec::new();
    };
    let held = connections.held;
    let must_hold = !state.service().is_serving() && held.is_some_and(|it| it < HANDSHAKE_TICKS);
    let applied = state.service().applied();
    let ahead = Zxid(applied.0 + 1);
    let known = state.service().tree().sessions().keys().next().copied();
    let mut all = vec![(None, applied, None), (Some(true), ahead, None)];
    if !state.service().is_serving() {
        all.extend([(Some(true), applied, None), (Some(false), applied, None)]);
        all.extend(known.map(|_| (Some(true), applied, known)));
    }
    let verdicts = all.into_iter().map(|(read_only, last_zxid_seen, session)| {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen,
            timeout_ms: 1,
            session: session.unwrap_or_default(),
            password: vec![0; 16].into(),
            read_only,
        };
        check_handshake(actor, state, must_hold, request)
    });
    verdicts.filter_map(Result::err).collect()
}

fn check_handshake(
    actor: &Actor,
    state: &State,
    must_hold: bool,
    request: ConnectRequest,
) -> Verdict {
    let id = actor.config.sid;
    let service = state.service();
    let applied = service.applied();
    let seen = request.last_zxid_seen;
    let only_leads = !actor.config.leader_serves && service.leader(id) == Some(id);
    let is_new = request.session == SessionId::default();
    let reads_only = service.is_read_only() && request.read_only == Some(true) && is_new;
    // A local session gets its password at once, so it needs the ensemble's secret.
    let lacks_secret = actor.config.local_sessions && Secret::of(service.tree()).is_none();
    let serves = service.is_serving() && !only_leads && !lacks_secret;
    let must_accept = seen <= applied && (reads_only || serves);

    let mut copy = Some(state.clone());
    let mut send = |input| {
        let outputs = run(&actor.replica, &mut copy, Input::Client(PROBE, input)).into_iter();
        Vec::from_iter(outputs.filter_map(|output| match output {
            Output::Client(to, output) if to == Id::from(PROBE as usize) => Some(output),
            _ => None,
        }))
    };
    let from = Ipv4Addr::LOCALHOST.into();
    let auth_ids = Vec::new();
    let flag = request.read_only;
    let response = send(ClientInput::Connect {
        request,
        from,
        auth_ids,
    });
    if must_hold {
        ensure!(
            SURVIVE,
            response.is_empty(),
            "server {id} has just lost its leader, but would not hold a handshake"
        );
        send(ClientInput::Disconnected);
        ensure!(
            CONNECTIONS,
            copy.is_some_and(|it| it.service() == service),
            "server {id} would keep a held handshake after its client has disconnected"
        );
        return Ok(());
    }
    ensure!(
        CONNECTIONS,
        (response == [ClientOutput::Close]) != must_accept,
        "server {id}, which has applied {applied}, would {} the handshake of a client that has \
         seen {seen}, has {} session, and sends the read-only flag {flag:?}",
        if must_accept {
            "reject"
        } else {
            "not simply close after"
        },
        if is_new { "no" } else { "a" }
    );
    if !(must_accept && reads_only) {
        return Ok(());
    }
    let mut call = |xid, op: Op| {
        let request = op.request(0);
        match send(ClientInput::Request { xid, request }).as_slice() {
            [ClientOutput::Reply { reply, .. }] => Some((reply.zxid, reply.result.clone().err())),
            _ => None,
        }
    };
    let is_marked =
        matches!(&response[..], [ClientOutput::Connected(it)] if it.read_only == Some(true));
    // A linearizable read is impossible without a quorum.
    let read_error = actor
        .config
        .reads_through_quorum
        .then_some(ErrorCode::NotReadOnly);
    let rejects = Some((applied, Some(ErrorCode::NotReadOnly)));
    ensure!(
        CONNECTIONS,
        is_marked
            && call(1, Op::Set("/", -1)) == rejects
            && call(2, Op::Sync("/")) == rejects
            && call(3, Op::Get("/", false)) == Some((applied, read_error)),
        "server {id} is in read-only mode, but would not report it, reject writes and serve reads"
    );
    Ok(())
}
