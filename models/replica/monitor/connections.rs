//! The rules for client connections: which handshakes a server accepts, and when it closes them.

use super::{Transition, Verdict};
use crate::invariants::CONNECTIONS;
use crate::observer::superuser;
use crate::state::{Server, Violation};
use crate::step::{Actor, Output, run};
use jute::{ConnectRequest, Request};
use models::service::script::Op;
use service::replica::State;
use service::sessions::secret::Secret;
use service::{ClientInput, ClientOutput, Input};
use stateright::actor::Id;
use std::net::Ipv4Addr;
use types::Zxid;
use znode::{ErrorCode, SessionId};

/// The number of session ticks without a leader after which read-only mode starts.
const READ_ONLY_DELAY_TICKS: u8 = 4;

/// The id of the connection that probes a server. No client uses it.
const PROBE: u64 = 1 << 16;

/// The connections that the server has not closed.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Connections {
    open: Vec<Connection>,
    /// The number of ticks since the last serving period, if the server has had one and read-only
    /// mode is enabled.
    leaderless: Option<u8>,
}

/// A connection that the server has not closed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Connection {
    id: Id,
    /// The session, once the handshake is complete.
    pub session: Option<SessionId>,
    pub is_superuser: bool,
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

    /// Checks that no connection outlives its serving period, and that read-only mode starts and
    /// ends on time.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        if let Input::Client(id, ClientInput::Connect { auth_ids, .. }) = t.input {
            self.open.push(Connection {
                id: Id::from(*id as usize),
                session: None,
                is_superuser: auth_ids.contains(&superuser()),
            });
        }
        for output in t.outputs {
            match output {
                Output::Client(id, ClientOutput::Close) => self.open.retain(|it| it.id != *id),
                Output::Client(id, ClientOutput::Connected(response)) => {
                    let own = self.open.iter_mut().filter(|it| it.id == *id);
                    own.for_each(|it| it.session = Some(response.session));
                }
                _ => {}
            }
        }
        let (id, service) = (t.id, t.after.service());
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
            self.open.is_empty() || !t.changes_period(),
            "server {id} ends its serving period without closing a connection"
        );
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

/// Tries several handshakes on copies of a server, and returns the rules that it breaks.
///
/// A server that does not serve reacts without any other server, so these clients need not be part
/// of the state.
pub fn probe(actor: &Actor, server: &Server) -> Vec<Violation> {
    let Some(state) = &server.state else {
        return Vec::new();
    };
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
        check_handshake(actor, state, request)
    });
    verdicts.filter_map(Result::err).collect()
}

fn check_handshake(actor: &Actor, state: &State, request: ConnectRequest) -> Verdict {
    let (id, service) = (actor.config.sid, state.service());
    let (applied, seen) = (service.applied(), request.last_zxid_seen);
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
    let (from, auth_ids, flag) = (Ipv4Addr::LOCALHOST.into(), Vec::new(), request.read_only);
    let response = send(ClientInput::Connect {
        request,
        from,
        auth_ids,
    });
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
    let rejects = Some((applied, Some(ErrorCode::NotReadOnly)));
    ensure!(
        CONNECTIONS,
        is_marked
            && call(1, Op::Set("/", -1)) == rejects
            && call(2, Op::Sync("/")) == rejects
            && call(3, Op::Get("/", false)) == Some((applied, None)),
        "server {id} is in read-only mode, but would not report it, reject writes and serve reads"
    );
    Ok(())
}
