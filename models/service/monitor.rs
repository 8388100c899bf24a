//! Rules for single steps of a server.
//!
//! A client sees only its current connection. These rules also cover the connections that clients
//! have dropped, because a server cannot distinguish them from slow connections.
//!
//! Spec: `spec/service/service.md`.

use super::client::number_of;
use super::explain::name;
use super::oracle::Transaction;
use super::script::Op;
use super::state::{Envelope, LocalStep, Server, Violations, World};
use super::steps::Input;
use super::{Model, SWEEP_MS, startup, sweeps};
use search::intern::Interned;
use service::leader::NO_CXID;
use service::{ClientInput, ClientOutput, PeerMsg, Service};
use stateright::actor::Id;
use std::collections::BTreeSet;
use types::ServerId;
use znode::{ErrorCode, SessionId, Txn, TxnBody};

/// The messages of one step to client connections.
type Outputs = [(Id, Interned<ClientOutput>)];

/// Returns the rules that a step breaks, as far as they depend only on the server.
pub fn check(
    before: &Server,
    input: Input,
    after: &Server,
    outputs: &Outputs,
    sent: &[Interned<Envelope>],
) -> Violations {
    let id = after.id;
    let gaps = &before.gaps;
    let (Some(before), Some(after)) = (&before.service, &after.service) else {
        return Vec::new();
    };
    let problem = match input {
        Input::Committed(entry) => find_survivor(before, &entry.txn, outputs, gaps)
            .or_else(|| find_disturbed(before, &entry.txn, outputs))
            .or_else(|| find_unchecked_write(before, sent)),
        Input::Client(message) => find_lost_local_session(before, &message.input, after, outputs),
        _ => None,
    };
    let problem = problem
        .or_else(|| find_stray_connection(after))
        .or_else(|| find_stray_watch(after));
    Vec::from_iter(problem.map(|what| ("connection_stays_open", format!("server {id} {what}"))))
}

/// Returns the connections that have a gap after a step, which has led to `server`.
///
/// A snapshot opens a gap for each connection. The gap is over at the latest when the server passes
/// on a request of that connection, because only a connection that has reattached may send one.
pub fn gaps_after(
    server: &Server,
    input: Input,
    sent: &[Interned<Envelope>],
    proposed: &[Interned<Transaction>],
) -> Vec<Id> {
    let is_snapshot = matches!(input, Input::InstallsSnapshot(_));
    let forwards = |id: Id| {
        sent.iter().any(|envelope| match &envelope.message {
            PeerMsg::Forward(it) => it
                .writes
                .iter()
                .any(|it| it.connection == id && it.cxid > 0),
            _ => false,
        })
    };
    // A proposal for a forwarded write can belong to another connection of the same session.
    let proposes = |session: Option<SessionId>| {
        let mut txns = proposed.iter().map(|entry| &entry.txn);
        !matches!(input, Input::Peer(_))
            && txns.any(|it| Some(it.session) == session && it.cxid > 0)
    };
    let has_gap =
        |id: Id, session| server.gaps.contains(&id) && !forwards(id) && !proposes(session);
    let connections = server.service.iter().flat_map(Service::connections);
    let with_gap = connections.filter(|it| is_snapshot || has_gap(it.id, it.session));
    with_gap.map(|it| it.id).collect()
}

/// Checks that each open connection has a session of its own.
fn find_stray_connection(service: &Service) -> Option<String> {
    let mut seen = BTreeSet::new();
    service.connections().find_map(|connection| {
        let session = connection.session?;
        let exists = service.tree().sessions().contains_key(&session)
            || service.local_sessions().timeout_ms(session).is_some();
        (!exists || !seen.insert(session))
            .then(|| format!("keeps a connection that has lost its session {session}"))
    })
}

/// Checks that a write which is sent again after an upgrade does not count as local. The leader
/// would accept it even if the session has ended or moved.
fn find_unchecked_write(service: &Service, sent: &[Interned<Envelope>]) -> Option<String> {
    let mut writes = sent.iter().flat_map(|envelope| match &envelope.message {
        PeerMsg::Forward(it) => &it.writes[..],
        _ => &[],
    });
    let local = service.local_sessions();
    let session = writes
        .find(|it| it.cxid > 0 && it.is_local && !local.contains(it.session))?
        .session;
    Some(format!(
        "marks a write of the global session {session} as local"
    ))
}

/// Checks that each watch belongs to a connection.
fn find_stray_watch(service: &Service) -> Option<String> {
    let is_stray = |(_, id): &(&str, Id)| service.connections().all(|it| it.id != *id);
    let (path, _) = service.watches().iter().find(is_stray)?;
    Some(format!("keeps the watch of a closed connection on {path}"))
}

/// If `txn` moves or expires a session, checks that the session's connection is closed after its
/// pending requests have failed with the right error. After a gap, their outcome can be unknown.
fn find_survivor(before: &Service, txn: &Txn, outputs: &Outputs, gaps: &[Id]) -> Option<String> {
    let error = match txn.body {
        TxnBody::CloseSession { .. } if txn.cxid == NO_CXID => ErrorCode::SessionExpired,
        TxnBody::CreateSession { .. } | TxnBody::Error(None) if is_handshake(txn) => {
            ErrorCode::SessionMoved
        }
        _ => return None,
    };
    let old = before
        .connections()
        .find(|it| it.session == Some(txn.session))?;
    let mut failed = 0;
    let mut is_closed = false;
    for (_, output) in outputs.iter().filter(|(id, _)| *id == old.id) {
        match output.get() {
            ClientOutput::Reply { reply, .. } => failed += usize::from(reply.result == Err(error)),
            output => is_closed |= *output == ClientOutput::Close,
        }
    }
    (!is_closed || failed != old.outstanding && !gaps.contains(&old.id)).then(|| {
        let session = txn.session;
        format!("does not fail the requests of {session} with {error:?} and close their connection")
    })
}

/// If `txn` rejects a handshake, checks that the session's open connection stays open. The leader
/// rejects each attempt to resume a local session on another server.
fn find_disturbed(before: &Service, txn: &Txn, outputs: &Outputs) -> Option<String> {
    if !is_handshake(txn) || !matches!(txn.body, TxnBody::Error(Some(_))) {
        return None;
    }
    let session = txn.session;
    let open = before
        .connections()
        .find(|it| it.session == Some(session))?;
    let mut own = outputs.iter().filter(|(id, _)| *id == open.id);
    // The same step can complete a sync, and with it a closeSession that has waited behind it.
    let is_disturbed = match own.next()?.1.get() {
        ClientOutput::Reply { reply, .. } => reply.result == Err(ErrorCode::SessionMoved),
        output => *output == ClientOutput::Close,
    };
    is_disturbed.then(|| format!("closes the connection of {session} after a rejected handshake"))
}

/// Checks that a local session outlasts its connection.
fn find_lost_local_session(
    before: &Service,
    input: &ClientInput,
    after: &Service,
    outputs: &Outputs,
) -> Option<String> {
    let is_rejection =
        |output: &ClientOutput| matches!(output, ClientOutput::Connected(it) if it.timeout_ms == 0);
    let session = before.local_sessions().ids().find(|session| match input {
        ClientInput::Connect { request, .. } if request.session == *session => {
            outputs.iter().any(|(_, output)| is_rejection(output))
                || !after.local_sessions().contains(*session)
        }
        ClientInput::Connect { .. } | ClientInput::Disconnected => {
            !after.local_sessions().contains(*session)
        }
        _ => false,
    })?;
    Some(format!(
        "ends the local session {session} before its timeout"
    ))
}

/// Returns whether a transaction is the result of a handshake.
fn is_handshake(txn: &Txn) -> bool {
    txn.cxid < 0 && txn.cxid != NO_CXID && txn.session != SessionId::default()
}

impl Model {
    /// Records the rules that a step of the server `id` breaks. `world` is the state before it.
    pub(super) fn check_step(&self, world: &mut World, id: ServerId, step: &'static LocalStep) {
        let mut neglected: &[_] = &[];
        if world.scenario.tests_duties {
            let server = step.after.get();
            neglected = server.cache.neglected.get_or_init(|| {
                let config = self.config(server);
                let now_ms = u32::from(self.bounds.sweeps) * SWEEP_MS;
                let all = [
                    ("unused_deleted", sweeps::check(server, &config, now_ms)),
                    ("handshakes_checked", startup::check(server, &config)),
                ];
                let found = all
                    .into_iter()
                    .filter_map(|(invariant, result)| Some((invariant, result.err()?)));
                found
                    .map(|(invariant, what)| {
                        (
                            invariant,
                            format!("if server {id} leads from here on, it {what}"),
                        )
                    })
                    .collect()
            });
        }
        for (invariant, how) in step.violations.iter().chain(neglected) {
            self.violate(world, invariant, how.clone());
        }
        for entry in &step.proposed {
            if let Some((invariant, how)) = world
                .leads(id)
                .then(|| find_invalid(world, entry))
                .flatten()
            {
                self.violate(world, invariant, how);
            }
        }
    }
}

/// Checks that a proposal is for no request behind closeSession, and that a server cannot mistake
/// it for the transaction of another handshake.
fn find_invalid(world: &World, entry: &Transaction) -> Option<(&'static str, String)> {
    let zxid = entry.zxid;
    let Txn { session, cxid, .. } = &*entry.txn;
    if is_handshake(&entry.txn) {
        let mut all = world.log.committed.iter().chain(&world.log.in_flight);
        let other = all
            .find(|it| (it.txn.session, it.txn.cxid) == (*session, *cxid))?
            .zxid;
        let how = format!("the handshakes {other} and {zxid} of {session} have the same cxid");
        return Some(("handshakes_checked", how));
    }
    let client = world.clients.iter().position(|it| it.session == *session)?;
    let earlier = world.scenario.clients[client]
        .ops
        .get(..number_of(*cxid)?.into())?;
    earlier.contains(&Op::Close).then(|| {
        let how = format!(
            "{zxid} is a request that {} sent after closeSession",
            name(client)
        );
        ("requests_in_order", how)
    })
}
