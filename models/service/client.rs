//! The model of a client library, and the checks on each message that it receives.
//!
//! A client expects responses in request order. It keeps its watches until they fire and restores
//! them after reconnecting. It treats a lost connection as an unknown outcome. Its behaviour
//! depends only on what a real client knows. Only the checks read the ghost state and the committed
//! history.
//!
//! Spec: `spec/5-service.md`.

use super::committed::{CommittedHistory, covers};
use super::explain::{describe_change, describe_result, name};
use super::invariants;
use super::record::{RequestLog, slot};
use super::reference::Ret;
use super::script::{Op, Scenario, Script, WatchKind};
use super::state::{Client, Connection, Waiting, Watch};
use super::{ADDRESS, CONNECTIONS};
use jute::{ConnectRequest, EventType, Reply, Request, Response, SetWatches, WatchEvent};
use service::sessions::secret;
use service::watches::NO_ZXID;
use service::{ClientInput, ClientOutput};
use smallvec::SmallVec;
use stateright::actor::Id;
use types::{ServerId, Zxid};
use znode::{ErrorCode, Identities, SessionId};

/// The xid of setWatches.
pub const SET_WATCHES: i32 = -8;

/// Returns the xid of the script operation with the given index.
pub fn xid(number: u8) -> i32 {
    i32::from(number) + 1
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

impl Client {
    /// Opens a connection to `server` for the client with the index `number`. Returns the id of the
    /// connection, its handshake, and the setWatches request if the client has watches.
    pub fn connect(
        &mut self,
        number: usize,
        script: &Script,
        server: ServerId,
    ) -> (Id, ClientInput, Option<Request>) {
        self.connects += 1;
        let id = Id::from(CONNECTIONS * (number + 1) + usize::from(self.connects));
        let sets_watches = !self.watches.is_empty();
        self.connection = Some(Connection {
            id,
            server,
            opened: false,
            unread: SmallVec::new(),
            waiting: SmallVec::from_iter(sets_watches.then_some(Waiting::SetWatches)),
            severed: false,
        });
        let (session, seen) = (self.session, self.seen);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: seen,
            timeout_ms: 1,
            session,
            password: if session == SessionId::default() {
                vec![0; 16].into()
            } else {
                secret::password(&[0; secret::SECRET_BYTES], session)
            },
            read_only: None,
        };
        let of_kind = |kind| {
            let watches = self.watches.iter().filter(|watch| watch.kind == kind);
            watches.map(|watch| watch.path.to_owned()).collect()
        };
        let set_watches = Request::SetWatches(SetWatches {
            relative_zxid: seen,
            data: of_kind(WatchKind::Data),
            exists: of_kind(WatchKind::Exist),
            children: of_kind(WatchKind::Child),
            persistent: of_kind(WatchKind::Persistent),
            recursive: of_kind(WatchKind::Recursive),
        });
        let handshake = ClientInput::Connect {
            request,
            from: ADDRESS,
            auth_ids: script.identities().iter().cloned().collect(),
        };
        (id, handshake, sets_watches.then_some(set_watches))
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

/// The id and a description of each invariant that a received message has violated.
pub type Violations = Vec<(&'static str, String)>;

impl Receiver<'_> {
    /// Records a violation of `invariant`. `how` describes what the client has experienced.
    fn violate(&mut self, invariant: &'static str, how: String) {
        self.record.broken |= 1 << invariants::number(invariant);
        let description = format!("{} {how}", name(self.number));
        self.violations.push((invariant, description));
    }

    /// Processes and checks the next message from the server.
    pub fn receive(&mut self, output: &ClientOutput) {
        match output {
            ClientOutput::Connected(response) if response.timeout_ms == 0 => {
                self.on_end();
                self.lose_connection();
            }
            ClientOutput::Connected(response) => {
                self.client.session = response.session;
                if let Some(connection) = &mut self.client.connection {
                    connection.opened = true;
                }
            }
            ClientOutput::Reply { reply, .. } => self.on_reply(reply),
            ClientOutput::LongRead(read) => self.on_reply(&read.respond()),
            ClientOutput::Event(event) => self.on_event(event),
            ClientOutput::Close => self.lose_connection(),
        }
    }

    /// Drops the connection. The outcome of its pending requests is unknown.
    pub fn lose_connection(&mut self) {
        self.client.connection = None;
    }

    /// Marks the client's session as ended and drops its watches. Checks that the committed history
    /// allows the service to report that the session has ended.
    fn on_end(&mut self) {
        self.client.ended = true;
        self.client.watches.clear();
        let session = self.client.session;
        if !self.history.is_over(session) {
            let how = format!(
                "is informed that its session {session} has ended, but no committed transaction ends it"
            );
            self.violate("ephemerals_have_session", how);
        }
    }

    fn on_reply(&mut self, reply: &Reply) {
        let Some(connection) = &mut self.client.connection else {
            return;
        };
        let waiting = (!connection.waiting.is_empty()).then(|| connection.waiting.remove(0));
        let asked = waiting.map(|waiting| match waiting {
            Waiting::SetWatches => SET_WATCHES,
            Waiting::Op { number, .. } => xid(number),
        });
        if asked != Some(reply.xid) {
            let waits = match asked {
                Some(xid) => format!("expects the response to request {xid}"),
                None => "expects no response".to_owned(),
            };
            let received = reply.xid;
            let how = format!("{waits}, but receives the response to request {received}");
            self.violate("requests_in_order", how);
            return self.lose_connection();
        }
        if let Err(ErrorCode::SessionExpired | ErrorCode::SessionMoved) = reply.result {
            return self.on_rejection(reply, waiting);
        }
        let (zxid, seen) = (reply.zxid, self.client.seen);
        if zxid < seen {
            let how = format!("has seen zxid {seen}, but receives a response from zxid {zxid}");
            self.violate("session_reads_monotonic", how);
        }
        self.client.seen = seen.max(zxid);
        let set_again = waiting == Some(Waiting::SetWatches);
        self.check_events_arrived(zxid, set_again);
        self.advance_watches(zxid, set_again);
        if let Some(Waiting::Op { number, .. }) = waiting {
            self.client.completed |= 1 << number;
            let op = self.scenario.clients[self.number].ops[usize::from(number)];
            if op.is_read() {
                self.on_read(number, op, reply)
            } else {
                self.on_written(number, op, reply)
            }
        }
    }

    /// Handles an error that means that the connection has lost its session, and that the request
    /// had no effect.
    fn on_rejection(&mut self, reply: &Reply, waiting: Option<Waiting>) {
        if reply.result == Err(ErrorCode::SessionExpired) {
            self.on_end();
        }
        if let Some(Waiting::Op { number, .. }) = waiting {
            if let Some(zxid) = self.zxid_of(number) {
                let xid = xid(number);
                let how = format!(
                    "is informed that its request {xid} had no effect, but it is committed as {zxid}"
                );
                self.violate("writes_linearizable", how);
            }
            self.record.denied(slot(self.number, number));
        }
    }

    fn zxid_of(&self, number: u8) -> Option<Zxid> {
        self.history.zxid_of(self.client.session, xid(number))
    }

    fn on_read(&mut self, number: u8, op: Op, reply: &Reply) {
        let (zxid, own) = (reply.zxid, self.client.ghost.own);
        let shown = self.history.expected_result(op, zxid, self.identities());
        let of_tree = !matches!(op, Op::Unwatch(..));
        if of_tree && shown.as_ref() != Some(&reply.result) {
            let invariant = match shown {
                Some(Err(ErrorCode::NoAuth)) => "watch_respects_acl",
                _ => "session_reads_monotonic",
            };
            let shown = match &shown {
                Some(shown) => format!("the correct result is {}", describe_result(shown)),
                None => "no such state was ever committed".to_owned(),
            };
            let read = describe_result(&reply.result);
            self.violate(invariant, format!("reads {read} at zxid {zxid}; {shown}"));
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
        self.arm(op, reply);
        if let Some(before) = number.checked_sub(1)
            && let Op::Sync(_) = self.scenario.clients[self.number].ops[usize::from(before)]
            && self.client.completed & 1 << before != 0
        {
            let ret = Ret::of(&reply.result);
            self.record.returned(slot(self.number, before), ret);
        }
    }

    fn on_written(&mut self, number: u8, op: Op, reply: &Reply) {
        if reply.result.is_ok() {
            // An uncommitted write counts as later than every zxid.
            self.client.ghost.own = self.zxid_of(number).unwrap_or(Zxid(u64::MAX));
        }
        let index = slot(self.number, number);
        if reply.result == Err(ErrorCode::EphemeralOnLocalSession) {
            return self.record.denied(index);
        }
        if op == Op::Close {
            self.on_end();
        }
        // A sync completes together with the read that follows it.
        if !matches!(op, Op::Sync(_)) {
            self.record.returned(index, Ret::of(&reply.result));
        }
    }

    /// Checks that all watch events up to `zxid` have arrived before a message that shows that
    /// zxid. `set_again` is true if the message is the response to setWatches.
    fn check_events_arrived(&mut self, zxid: Zxid, set_again: bool) {
        let (history, identities) = (self.history, self.identities());
        let missed = self.client.watches.iter().find(|watch| {
            if set_again {
                history.found(watch, zxid, identities).is_some()
            } else {
                history.fires(watch, zxid, identities)
            }
        });
        if let Some(&Watch { path, since, kind }) = missed {
            let invariant = if kind.stays() {
                "persistent_watch_kept"
            } else {
                "watch_event_before_data"
            };
            let how = format!(
                "has watched {path} since {since}, but sees zxid {zxid} before receiving the event for a change to it"
            );
            self.violate(invariant, how);
        }
    }

    /// Sets `since` to `zxid` for each watch that setWatches has just restored (`set_again`) or
    /// that has a change hidden by an ACL. The client expects no more events for changes up to
    /// `since`.
    fn advance_watches(&mut self, zxid: Zxid, set_again: bool) {
        let (history, identities) = (self.history, self.identities());
        for watch in &mut self.client.watches {
            let hidden = history.hides(watch, zxid, identities);
            self.client.ghost.change_hidden |= hidden;
            if set_again || hidden {
                watch.since = zxid;
            }
        }
    }

    /// Returns the client's authenticated identities.
    fn identities(&self) -> &'static Identities {
        self.scenario.clients[self.number].identities()
    }

    /// Returns the zxid of the next queued response. Events from setWatches immediately precede its
    /// response, so this is the zxid at which they were generated.
    fn shown_next(&self) -> Option<Zxid> {
        let mut unread = self.client.connection.as_ref()?.unread.iter();
        unread.find_map(|output| match output.get() {
            ClientOutput::Reply { reply, .. } => Some(reply.zxid),
            ClientOutput::LongRead(read) => Some(read.zxid),
            ClientOutput::Connected(_) | ClientOutput::Event(_) | ClientOutput::Close => None,
        })
    }

    /// Registers the watch that a read has set, or removes the one that it has removed.
    fn arm(&mut self, op: Op, reply: &Reply) {
        let (kind, path) = match (op, &reply.result) {
            (Op::Get(path, true) | Op::Exists(path, true), Ok(_)) => (WatchKind::Data, path),
            (Op::Exists(path, true), Err(ErrorCode::NoNode)) => (WatchKind::Exist, path),
            (Op::Children(path, true), Ok(Response::Children(_))) => (WatchKind::Child, path),
            (Op::Watch(path, kind) | Op::Unwatch(path, kind), Ok(_)) => (kind, path),
            _ => return,
        };
        let (watches, since) = (&mut self.client.watches, reply.zxid);
        watches.retain(|watch| (watch.kind, watch.path) != (kind, path));
        if !matches!(op, Op::Unwatch(..)) {
            watches.push(Watch { kind, path, since });
            watches.sort();
        }
    }

    fn on_event(&mut self, event: &WatchEvent) {
        let found = event.zxid == NO_ZXID;
        let concerns = |watch: &Watch| {
            covers(watch, &event.path)
                && match (watch.kind, event.kind) {
                    // setWatches generates events only for one-time watches.
                    (WatchKind::Persistent, _) => !found,
                    (WatchKind::Recursive, kind) => !found && kind != EventType::ChildrenChanged,
                    (_, EventType::Created | EventType::DataChanged) => {
                        watch.kind != WatchKind::Child
                    }
                    (_, EventType::Deleted) => true,
                    (_, EventType::ChildrenChanged) => watch.kind == WatchKind::Child,
                }
        };
        let (path, kind) = (&event.path, describe_change(event.kind));
        let (history, identities) = (self.history, self.identities());
        let found_at = found.then(|| self.shown_next()).flatten();
        if history.is_forbidden(event, found_at, identities) {
            let how = format!("receives the event that {path} {kind}, but may not read that znode");
            self.violate("watch_respects_acl", how);
        }
        let waited = |watch: &Watch| match found_at {
            Some(at) => {
                watch.path == event.path && history.found(watch, at, identities) == Some(event.kind)
            }
            // `NO_ZXID` is larger than every zxid, so it includes all changes.
            None => concerns(watch) && history.fires(watch, event.zxid, identities),
        };
        let is_true = found || history.has_happened(event);
        if !is_true || !self.client.watches.iter().any(waited) {
            let stays = |watch: &Watch| watch.kind.stays() && concerns(watch);
            let invariant = if self.client.watches.iter().any(stays) {
                "persistent_watch_kept"
            } else {
                "watch_fires_once"
            };
            let why = if self.client.watches.iter().any(concerns) {
                "no change has occurred that would fire its watch"
            } else {
                "it has no such watch, or the watch has already fired"
            };
            let how = match event.zxid {
                NO_ZXID => format!("receives the event that {path} {kind}; {why}"),
                at => format!("receives the event that {path} {kind}, at {at}; {why}"),
            };
            self.violate(invariant, how);
        }
        if !found {
            // The events for all earlier transactions must have arrived already.
            self.check_events_arrived(Zxid(event.zxid.0 - 1), false);
        }
        self.client.watches.retain_mut(|watch| {
            let concerned = concerns(watch);
            if concerned && watch.kind.stays() {
                watch.since = event.zxid;
                self.client.ghost.persistent_after_reconnect |= self.client.connects > 1;
            }
            !concerned || watch.kind.stays()
        });
        self.client.ghost.event = true;
        self.client.ghost.event_caught_up |= found;
    }
}
