//! The model of a client library, and the checks on each message that it receives.
//!
//! A client expects responses in request order. It keeps its watches until they fire and restores
//! them after reconnecting. It treats a lost connection as an unknown outcome. It compares every
//! response and every watch event with the sequential specification.
//!
//! Spec: `spec/verification/service-model.md`.

use super::committed::{CommittedHistory, CommittedTxn};
use super::explain::{describe_change, describe_op, describe_result, name};
use super::monitor::Violations;
use super::record::{RequestLog, Ret, data, slot};
use super::scenario::Scenario;
use super::script::{Feature, Op, Script, Sessions, WatchKind, privileged_id};
use super::state::{Client, Connection, Position, Waiting};
use crate::reference::{Caller, Change, Watch};
use keepright_data::jute::{
    ConnectRequest, ConnectResponse, EventType, Reply, Request, Response, SetWatches, WatchEvent,
};
use keepright_data::znode::{AuthId, ErrorCode, SessionId};
use keepright_service::watches::NO_ZXID;
use keepright_service::{ClientInput, ClientOutput};
use keepright_types::{ServerId, Zxid};
use smallvec::SmallVec;
use stateright::actor::Id;
use std::net::{IpAddr, Ipv4Addr};

/// The xid of setWatches.
const SET_WATCHES: i32 = -8;
/// The xid of an authentication request.
const AUTH: i32 = -4;

/// The xid of a ping that is not part of a script.
pub const PING: i32 = -2;
/// The xid of the requests that create the initial znodes.
pub const SETUP: i32 = 0;
/// The first actor id for connections. Lower ids belong to servers.
const CONNECTIONS: usize = 1 << 8;

/// The address of every client.
pub const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Returns the xid of the script operation with the given index.
pub fn xid(number: u8) -> i32 {
    i32::from(number) + 1
}

/// Returns the index of the script operation that has this xid, if one can have it.
pub fn number_of(xid: i32) -> Option<u8> {
    u8::try_from(xid).ok()?.checked_sub(1)
}

/// Returns whether the request log records the operation with the given index. It records writes,
/// and a sync that a getData follows.
pub fn is_logged(ops: &[Op], number: u8) -> bool {
    let number = usize::from(number);
    match ops[number] {
        Op::Sync(_) => matches!(ops.get(number + 1), Some(Op::Get(..))),
        Op::Reconfigure(_) | Op::MoveLeader(_) => false,
        op => !op.is_read(),
    }
}

/// Returns whether the response to `op` must show everything that was committed before it was sent.
pub fn is_sync(scenario: &Scenario, op: Op) -> bool {
    let reads_tree = || !matches!(op.request(0), Request::Ping | Request::AddWatch { .. });
    match op {
        Op::Sync(_) | Op::Other(Request::Sync { .. }) => true,
        Op::Authenticate => false,
        _ => scenario.feature == Some(Feature::QuorumReads) && op.is_read() && reads_tree(),
    }
}

/// Returns the input with which the runtime reports a successful authentication.
fn authentication() -> ClientInput {
    ClientInput::Auth {
        xid: AUTH,
        auth_ids: vec![privileged_id()],
        result: Ok(Response::Empty),
    }
}

impl Client {
    /// Returns whether the client has a message from its server that it has not received yet.
    #[inline]
    pub fn has_unread(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|it| !it.unread.is_empty())
    }

    /// Returns the client's connection if it is open and no request is waiting on it.
    pub fn idle_connection(&self) -> Option<&Connection> {
        self.connection
            .as_ref()
            .filter(|it| it.opened && it.waiting.is_empty())
    }

    /// Opens a connection to `server` for the client with the index `number`. Returns the inputs
    /// that the client sends on it: the handshake, its credentials and its watches.
    pub fn connect(
        &mut self,
        number: usize,
        script: &Script,
        server: ServerId,
    ) -> Vec<ClientInput> {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.seen,
            timeout_ms: script.timeouts_ms[usize::from(self.connects > 0)],
            session: self.session,
            password: self.password.to_vec().into(),
            read_only: None,
        };
        let superuser = script.is_superuser.then(AuthId::superuser);
        let mut inputs = vec![ClientInput::Connect {
            request,
            from: ADDRESS,
            auth_ids: Vec::from_iter(
                script
                    .is_privileged
                    .then(privileged_id)
                    .into_iter()
                    .chain(superuser),
            ),
        }];
        let mut waiting = SmallVec::new();
        if script.authenticates_before(self.sent) {
            inputs.push(authentication());
            waiting.push(Waiting::Auth);
        }
        if !self.watches.is_empty() {
            let xid = SET_WATCHES;
            let request = self.restore_watches();
            inputs.push(ClientInput::Request { xid, request });
            waiting.push(Waiting::SetWatches);
        }
        self.connects += 1;
        self.floors.clear();
        // Each process numbers its own connections, so equal ids occur on different servers.
        self.visited.push(server);
        let count = self.visited.iter().filter(|id| **id == server).count();
        self.connection = Some(Connection {
            id: Id::from(CONNECTIONS * (number + 1) + count),
            server,
            opened: false,
            unread: SmallVec::new(),
            waiting,
            fired: Vec::new(),
            severed: false,
        });
        inputs
    }

    /// Returns the setWatches request. It can restore a watch on contents only as a child watch.
    fn restore_watches(&mut self) -> Request {
        let restored = |mut watch: Watch| {
            if watch.kind == WatchKind::Contents {
                watch.kind = WatchKind::Child;
            }
            watch
        };
        self.watches = self.watches.iter().cloned().map(restored).collect();
        let of_kind = |kind| {
            let watches = self.watches.iter().filter(|watch| watch.kind == kind);
            watches.map(|watch| watch.path.clone()).collect()
        };
        Request::SetWatches(SetWatches {
            relative_zxid: self.seen,
            data: of_kind(WatchKind::Data),
            exists: of_kind(WatchKind::Exist),
            children: of_kind(WatchKind::Child),
            persistent: of_kind(WatchKind::Persistent),
            recursive: of_kind(WatchKind::Recursive),
        })
    }

    /// Sends the next operation of `ops` for the client with the index `client`.
    pub fn send(&mut self, client: usize, ops: &[Op]) -> ClientInput {
        let number = self.sent;
        self.sent += 1;
        let (waiting, input) = match ops[usize::from(number)] {
            Op::Authenticate => (Waiting::Auth, authentication()),
            op => {
                let xid = xid(number);
                let request = op.request(data(client, number));
                (Waiting::Op(number), ClientInput::Request { xid, request })
            }
        };
        if let Some(connection) = &mut self.connection {
            connection.waiting.push(waiting);
        }
        input
    }
}

/// A client that receives a message, with the state that is needed to check the message.
pub struct Receiver<'a> {
    pub scenario: &'a Scenario,
    pub number: usize,
    pub client: &'a mut Client,
    pub history: &'a CommittedHistory,
    pub record: &'a mut RequestLog,
    pub violations: &'a mut Violations,
}

impl<'a> Receiver<'a> {
    /// Records a violation of `invariant`. `how` describes what the client has experienced.
    fn violate(&mut self, invariant: &'static str, how: String) {
        let description = format!("{} {how}", name(self.number));
        self.violations.push((invariant, description));
    }

    /// Processes and checks the next message from the server.
    pub fn receive(&mut self, output: &ClientOutput) {
        match output {
            ClientOutput::Connected(response) => self.on_connected(response),
            ClientOutput::Reply { reply, .. } if [PING, SETUP].contains(&reply.xid) => {}
            ClientOutput::Reply { reply, .. } => self.on_reply(reply),
            ClientOutput::LongRead(read) => self.on_reply(&read.respond()),
            ClientOutput::Events(events) => events.decode().for_each(|event| match event.zxid {
                NO_ZXID => self.on_missed_event(&event),
                _ => self.on_event(&event),
            }),
            ClientOutput::Close => self.client.connection = None,
        }
    }

    fn script(&self) -> &'a Script {
        &self.scenario.clients[self.number]
    }

    fn on_connected(&mut self, response: &ConnectResponse) {
        let session = response.session;
        let is_new = self.client.session == SessionId::default();
        if response.timeout_ms == 0 && !is_new {
            self.on_end();
            self.client.connection = None;
            return;
        }
        let granted = response.timeout_ms;
        let correct = self.scenario.timeout_ms(self.number, self.client.connects);
        if granted == 0 || self.scenario.has_ticks && granted != correct {
            let how = format!("gets a session timeout of {granted} ms instead of {correct} ms");
            self.violate("handshakes_checked", how);
        }
        let has = |txn: &CommittedTxn| txn.tree.sessions().contains_key(&session);
        let exists = self.scenario.sessions != Sessions::Global || self.history.txns().any(has);
        if !exists || !is_new && session != self.client.session {
            let how = format!("gets the session {session}, which it has not opened");
            self.violate("handshakes_checked", how);
        }
        self.client.session = session;
        self.client.password = response.password[..].try_into().unwrap_or_default();
        if let Some(connection) = &mut self.client.connection {
            connection.opened = true;
        }
    }

    /// Marks the client's session as ended and drops its watches. Checks that the committed history
    /// allows the service to report that the session has ended.
    fn on_end(&mut self) {
        self.client.ended = true;
        self.client.watches.clear();
        let session = self.client.session;
        if !self.history.is_over(session) {
            let how = format!(
                "is informed that its session {session} has ended, but no committed transaction \
                 ends it"
            );
            self.violate("ephemerals_have_session", how);
        }
    }

    fn on_reply(&mut self, reply: &Reply) {
        let Some(waiting) = self.take_request(reply.xid) else {
            self.client.connection = None;
            return;
        };
        if let Err(ErrorCode::SessionExpired | ErrorCode::SessionMoved) = reply.result {
            return self.on_rejection(reply, waiting);
        }
        if waiting == Waiting::Auth {
            self.client.authenticated = true; // Client libraries ignore the zxid of this response.
            return;
        }
        let zxid = reply.zxid;
        let seen = self.client.seen;
        if zxid < seen {
            let how = format!("has seen zxid {seen}, but receives a response from zxid {zxid}");
            self.violate("session_reads_monotonic", how);
        }
        match waiting {
            Waiting::SetWatches => self.check_restored(zxid),
            _ => self.check_events_arrived((zxid, usize::MAX)),
        }
        self.client.seen = seen.max(zxid);
        self.client
            .notified
            .take_if(|(notified, _)| *notified <= zxid);
        if let Waiting::Op(number) = waiting {
            self.client.completed |= 1 << number;
            let op = self.script().ops[usize::from(number)];
            if op.is_read() {
                self.on_read(number, op, reply)
            } else {
                self.on_written(number, op, reply)
            }
        }
    }

    /// Removes the request that a response is for. Only an authentication may overtake others.
    fn take_request(&mut self, received: i32) -> Option<Waiting> {
        let connection = self.client.connection.as_mut()?;
        let xid_of = |waiting: &Waiting| match *waiting {
            Waiting::SetWatches => SET_WATCHES,
            Waiting::Auth => AUTH,
            Waiting::Op(number) => xid(number),
        };
        let index = connection
            .waiting
            .iter()
            .position(|one| xid_of(one) == received);
        let index = index.filter(|index| connection.opened && (*index == 0 || received == AUTH));
        if let Some(index) = index {
            return Some(connection.waiting.remove(index));
        }
        let waits = match connection.waiting.first().map(xid_of) {
            _ if !connection.opened => "expects the handshake response".to_owned(),
            Some(xid) => format!("expects the response to request {xid}"),
            None => "expects no response".to_owned(),
        };
        let how = format!("{waits}, but receives the response to request {received}");
        self.violate("requests_in_order", how);
        None
    }

    /// Handles an error that means that the connection has lost its session, and that the request
    /// had no effect.
    fn on_rejection(&mut self, reply: &Reply, waiting: Waiting) {
        let closes = |txn: &CommittedTxn| txn.reference.closed.contains(&self.client.session);
        if reply.result == Err(ErrorCode::SessionExpired) {
            self.on_end();
        } else if self.client.connects == 1 && self.history.at(reply.zxid).is_some_and(closes) {
            let how = "is informed that its session has moved, but it has ended".to_owned();
            self.violate("results_match_reference", how);
        }
        if let Waiting::Op(number) = waiting {
            if let Some(CommittedTxn { zxid, .. }) = self.txn_of(number) {
                let xid = xid(number);
                let how = format!(
                    "is informed that its request {xid} had no effect, but it is committed as \
                     {zxid}"
                );
                self.violate("writes_linearizable", how);
            }
            self.record.denied(slot(self.number, number));
        }
    }

    fn txn_of(&self, number: u8) -> Option<&'a CommittedTxn> {
        self.history.of_request(self.client.session, xid(number))
    }

    fn on_read(&mut self, number: u8, op: Op, reply: &Reply) {
        let zxid = reply.zxid;
        let own = self.client.ghost.own;
        let caller = self
            .scenario
            .caller(self.number, number, self.client.session);
        let request = op.request(0);
        let watches = &mut self.client.watches;
        match self
            .history
            .at(zxid)
            .map(|txn| txn.reference.read(caller, &request, watches))
        {
            Some(Err(ErrorCode::NoAuth)) if reply.result.is_ok() => {
                let how = format!(
                    "may not {} at zxid {zxid}, but the read succeeds",
                    describe_op(&op)
                );
                self.violate("watch_respects_acl", how);
            }
            Some(correct) => self.check_result(op, reply, &correct),
            None => {
                let how = format!("reads at zxid {zxid}, but no such state was ever committed");
                self.violate("session_reads_monotonic", how);
            }
        }
        if let Some(&(_, floor)) = self.client.floors.first().filter(|it| it.0 == number) {
            self.client.floors.remove(0);
            if zxid < floor {
                let op = describe_op(&op);
                let how = format!("sends {op} after {floor} is committed, but reads at {zxid}");
                self.violate("sync_sees_commits", how);
            }
        }
        if zxid < own {
            let write = match own {
                Zxid(u64::MAX) => "which is not committed yet".to_owned(),
                own => format!("which is committed as {own}"),
            };
            let how = format!(
                "has received the response to a write, {write}, and then reads at zxid {zxid}"
            );
            self.violate("session_reads_own_writes", how);
        }
        self.client.ghost.read = Some((xid(number), zxid));
        self.client.ghost.read_after_reconnect |= self.client.connects > 1;
        // In the request log, a sync completes together with the read that follows it.
        if let Some(before) = number.checked_sub(1)
            && let Op::Sync(_) = self.script().ops[usize::from(before)]
            && is_logged(self.script().ops, before)
            && self.client.completed & 1 << before != 0
        {
            let ret = Ret::of(&reply.result);
            self.record.returned(slot(self.number, before), ret);
        }
    }

    fn on_written(&mut self, number: u8, op: Op, reply: &Reply) {
        let txn = self.txn_of(number);
        let is_local_close = op == Op::Close && self.scenario.sessions != Sessions::Global;
        match txn {
            Some(CommittedTxn { zxid, result, .. }) if *zxid == reply.zxid => {
                result
                    .iter()
                    .for_each(|correct| self.check_result(op, reply, correct));
            }
            None if is_local_close => self.check_result(op, reply, &Ok(Response::Empty)),
            _ => {
                let op = describe_op(&op);
                let zxid = reply.zxid;
                let how = format!(
                    "receives the response to {op} at {zxid}, which is not its transaction"
                );
                self.violate("results_match_reference", how);
            }
        }
        if reply.result.is_ok() {
            // An uncommitted write counts as later than every zxid.
            self.client.ghost.own = txn.map_or(Zxid(u64::MAX), |txn| txn.zxid);
        }
        let index = slot(self.number, number);
        if reply.result == Err(ErrorCode::EphemeralOnLocalSession) {
            return self.record.denied(index);
        }
        if op == Op::Close {
            self.on_end();
        }
        self.record.returned(index, Ret::of(&reply.result));
    }

    fn check_result(&mut self, op: Op, reply: &Reply, correct: &Result<Response, ErrorCode>) {
        if reply.result == *correct {
            return;
        }
        let both = [&reply.result, correct];
        let [found, correct] = match both.map(describe_result) {
            [one, two] if one == two => both.map(|result| format!("{result:?}")),
            summaries => summaries,
        };
        let op = describe_op(&op);
        let zxid = reply.zxid;
        let how = format!("sends {op}, and the result at {zxid} is {found} instead of {correct}");
        self.violate("results_match_reference", how);
    }

    fn is_privileged(&self) -> bool {
        self.script().is_privileged || self.client.authenticated
    }

    fn may_see(&self, change: &Change) -> bool {
        self.script().is_superuser || change.is_visible(self.is_privileged())
    }

    /// Returns the changes after the client's last response and last event.
    fn unreported(&self) -> impl Iterator<Item = (Position, &'a Change)> + use<'a> {
        let seen = (self.client.seen, usize::MAX);
        self.history
            .changes(self.client.notified.map_or(seen, |last| last.max(seen)))
    }

    fn watch_for(&self, change: &Change) -> Option<&Watch> {
        self.client
            .watches
            .iter()
            .find(|watch| watch.matches(change))
    }

    /// Checks that the events for all changes before `until` have arrived.
    fn check_events_arrived(&mut self, until: Position) {
        for ((zxid, _), change) in self.unreported().take_while(|(at, _)| *at < until) {
            let Some(Watch { kind, path }) = self.watch_for(change) else {
                continue;
            };
            if !self.may_see(change) {
                self.client.ghost.change_hidden = true;
                continue;
            }
            let invariant = if kind.stays() {
                "persistent_watch_kept"
            } else {
                "watch_event_before_data"
            };
            let changed = &change.path;
            let what = describe_change(change.kind);
            let until = until.0;
            let how = format!(
                "watches {path}, but sees zxid {until} without the event that {changed} {what} \
                 at {zxid}"
            );
            return self.violate(invariant, how);
        }
    }

    fn on_event(&mut self, event: &WatchEvent) {
        let WatchEvent { kind, path, zxid } = event;
        let is_same = |((at, _), change): &(Position, &Change)| {
            (at, &change.kind, &change.path) == (zxid, kind, path)
                && self.watch_for(change).is_some()
        };
        let same: Vec<_> = self.unreported().filter(is_same).collect();
        let visible = same.iter().find(|(_, change)| self.may_see(change));
        let received = || {
            format!(
                "receives the event that {path} {}, at {zxid}",
                describe_change(*kind)
            )
        };
        let Some(&(position, change)) = visible else {
            let stays = |watch: &Watch| watch.kind.stays() && watch.covers(path);
            let unexpected = "no watch of the client is waiting for such a change";
            let (invariant, why) = match same[..] {
                [] if self.client.watches.iter().any(stays) => {
                    ("persistent_watch_kept", unexpected)
                }
                [] => ("watch_fires_once", unexpected),
                _ => ("watch_respects_acl", "it may not read that znode"),
            };
            return self.violate(invariant, format!("{}; {why}", received()));
        };
        self.check_events_arrived(position);
        let client = &mut *self.client;
        client.notified = Some(position);
        client
            .watches
            .retain(|watch| watch.kind.stays() || !watch.matches(change));
        client.ghost.event = true;
        let is_kept = client.watches.iter().any(|watch| watch.matches(change));
        client.ghost.persistent_after_reconnect |= is_kept && client.connects > 1;
    }

    /// Handles an event for a change that the server has skipped by installing a snapshot. As with
    /// setWatches, every client may learn that a znode is deleted.
    fn on_skipped_change(&mut self, event: &WatchEvent) {
        let is_same = |change: &&Change| {
            (change.kind, &change.path) == (event.kind, &event.path)
                && self.watch_for(change).is_some_and(|it| !it.kind.stays())
                && (change.kind == EventType::Deleted || self.may_see(change))
        };
        let path = &event.path;
        let what = describe_change(event.kind);
        let Some(change) = self.unreported().map(|(_, it)| it).find(is_same) else {
            let how =
                format!("receives the event that {path} {what}, but waits for no such change");
            return self.violate("watch_fires_once", how);
        };
        let watches = &mut self.client.watches;
        watches.retain(|watch| watch.kind.stays() || !watch.matches(change));
        self.client.ghost.event = true;
    }

    /// Handles an event without a zxid. One from setWatches is checked with the response.
    fn on_missed_event(&mut self, event: &WatchEvent) {
        let mut waiting = self.client.connection.iter().flat_map(|it| &it.waiting);
        if waiting.next() != Some(&Waiting::SetWatches) {
            return self.on_skipped_change(event);
        }
        let kinds: &[WatchKind] = match event.kind {
            EventType::Created => &[WatchKind::Exist],
            EventType::DataChanged => &[WatchKind::Data],
            EventType::ChildrenChanged => &[WatchKind::Child],
            EventType::Deleted => &[WatchKind::Data, WatchKind::Child],
        };
        let client = &mut *self.client;
        let path = || event.path.clone();
        let watch = kinds
            .iter()
            .find_map(|&kind| client.watches.take(&Watch { kind, path: path() }));
        match (watch, &mut client.connection) {
            (Some(watch), Some(connection)) => {
                connection.fired.push((watch, event.kind));
                (client.ghost.event, client.ghost.event_caught_up) = (true, true);
            }
            _ => {
                let path = path();
                let what = describe_change(event.kind);
                let how = format!(
                    "receives the event that {path} {what}, but is restoring no such watch"
                );
                self.violate("watch_fires_once", how);
            }
        }
    }

    /// Checks the events that setWatches has generated at `zxid`.
    fn check_restored(&mut self, zxid: Zxid) {
        let (Some(txn), Some(connection)) = (self.history.at(zxid), &mut self.client.connection)
        else {
            return;
        };
        let fired = connection
            .fired
            .drain(..)
            .map(|(watch, kind)| (watch, Some(kind)));
        let kept = self
            .client
            .watches
            .iter()
            .map(|watch| (watch.clone(), None));
        let all: Vec<_> = fired.chain(kept).collect();
        let caller = Caller {
            is_privileged: self.is_privileged(),
            ..self.scenario.caller(self.number, 0, self.client.session)
        };
        let seen = self.client.seen;
        for (watch, event) in all {
            let (invariant, what, kind) = match (event, txn.reference.missed(caller, &watch, seen))
            {
                (None, Ok(Some(kind))) => ("watch_event_before_data", "no event", kind),
                (Some(kind), Err(_)) => ("watch_respects_acl", "the forbidden event", kind),
                (Some(kind), Ok(correct)) if correct != event => {
                    ("watch_fires_once", "the wrong event", kind)
                }
                _ => continue,
            };
            let path = watch.path;
            let kind = describe_change(kind);
            let how = format!(
                "has seen {seen} and restores its watches at {zxid}, but gets {what} that \
                 {path} {kind}"
            );
            self.violate(invariant, how);
        }
    }
}
