//! The specification of one connection: which outputs it may get, and which it must have got.

use crate::committed::CommittedTxn;
use crate::script::WatchKind;
use crate::tests::Verdict;
use jute::{ConnectRequest, EventType, Reply, Request, Response, SetWatches, WatchEvent};
use promises::reference::{Caller, Watch};
use service::watches::NO_ZXID;
use std::collections::{BTreeSet, VecDeque};
use types::Zxid;
use znode::{ErrorCode, SessionId};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Stage {
    /// The server has not looked at the handshake yet.
    #[default]
    Held,
    Opening,
    Open,
    /// The client has disconnected, but its writes must still take effect.
    Abandoned,
    Closed,
}

/// Whether the server closes a connection in the current step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Closing {
    #[default]
    Forbidden,
    Allowed,
    Required,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Read,
    /// A read that must see the transactions up to this one.
    Sync(Zxid),
    Write,
    /// An authentication, with its error if it fails.
    Auth(Option<ErrorCode>),
}

/// A request that a client has sent.
#[derive(Debug)]
pub struct Call {
    pub xid: i32,
    pub kind: Kind,
    pub request: Request,
    pub caller: Caller,
    /// The zxid of its transaction, once that is committed.
    pub committed: Option<Zxid>,
}

pub struct Connection {
    pub server: usize,
    pub handshake: ConnectRequest,
    pub has_wrong_password: bool,
    /// The session, if it is known, and the current identities.
    pub caller: Caller,
    pub stage: Stage,
    pub closing: Closing,
    /// The error of all pending requests, if the connection has lost its session.
    pub failure: Option<ErrorCode>,
    pub is_read_only: bool,
    /// Whether a snapshot may have hidden a transaction of the session.
    pub has_gap: bool,
    /// The requests without a response. Only these may still be committed.
    pub pending: VecDeque<Call>,
    pub watcher: Watcher,
}

impl Connection {
    pub fn is_connected(&self) -> bool {
        !matches!(self.stage, Stage::Abandoned | Stage::Closed)
    }

    /// Returns whether the server has accepted a handshake of this connection for `session`.
    pub fn holds(&self, session: SessionId) -> bool {
        self.stage != Stage::Held && self.caller.session == session
    }

    pub fn has_sent_close(&self) -> bool {
        self.pending
            .back()
            .is_some_and(|call| call.request == Request::CloseSession)
    }

    /// Records a reason for the server to close the connection.
    pub fn expect(&mut self, closing: Closing) {
        self.closing = self.closing.max(closing);
    }

    /// Returns the only write that may be committed next.
    pub fn next_write(&mut self) -> Option<&mut Call> {
        self.pending
            .iter_mut()
            .find(|call| call.kind == Kind::Write && call.committed.is_none())
    }

    /// Checks a response. `txn` is the last transaction that the response reflects.
    pub fn on_reply(&mut self, reply: &Reply, txn: &CommittedTxn) -> Verdict {
        // Only an authentication may overtake other requests.
        let index = self.pending.iter().position(|call| call.xid == reply.xid);
        let index = index.filter(|index| *index == 0 || reply.xid < 0);
        let call = index.and_then(|index| self.pending.remove(index));
        let Some(call) = call.filter(|_| self.stage == Stage::Open) else {
            return Err(format!("sends {reply:?} out of order"));
        };
        let is_close = call.request == Request::CloseSession;
        let expected = match (call.kind, call.committed, self.failure) {
            (_, Some(zxid), _) => txn.result.clone().filter(|_| zxid == txn.zxid),
            (_, _, Some(error)) => Some(Err(error)),
            (Kind::Auth(error), ..) => Some(error.map_or(Ok(Response::Empty), Err)),
            _ if is_close => {
                let is_global = txn.tree.sessions().contains_key(&self.caller.session);
                (!is_global).then_some(Ok(Response::Empty))
            }
            (Kind::Write | Kind::Sync(_), ..) if self.is_read_only => {
                Some(Err(ErrorCode::NotReadOnly))
            }
            (Kind::Write, ..) => None,
            (Kind::Sync(zxid), ..) if zxid > txn.zxid => None,
            (Kind::Sync(_) | Kind::Read, ..) => Some(self.read(&call, txn)?),
        };
        ensure!(
            expected.as_ref() == Some(&reply.result),
            "sends {reply:?} instead of {expected:?} for {call:?}"
        );
        if is_close || matches!(call.kind, Kind::Auth(Some(_))) {
            self.expect(Closing::Required);
        }
        self.has_gap &= call.committed.is_none();
        self.watcher.check_complete()
    }

    fn read(
        &mut self,
        call: &Call,
        txn: &CommittedTxn,
    ) -> Result<Result<Response, ErrorCode>, String> {
        let mut later = self.pending.iter().filter_map(|call| call.committed);
        ensure!(
            later.all(|zxid| zxid > txn.zxid),
            "shows a later write to {call:?}"
        );
        let caller = Caller {
            session: self.caller.session,
            ..call.caller
        };
        if let Request::SetWatches(request) = &call.request {
            self.watcher.restore(caller, request, txn)?;
            return Ok(Ok(Response::Empty));
        }
        Ok(txn
            .reference
            .read(caller, &call.request, &mut self.watcher.watches))
    }

    /// Checks that the server has sent everything that is due at the end of a step.
    pub fn check_complete(&mut self, applied: Zxid, is_serving: bool) -> Verdict {
        let closing = std::mem::take(&mut self.closing);
        ensure!(closing != Closing::Required, "keeps the connection open");
        if let Some(call) = self
            .pending
            .front()
            .filter(|_| self.stage == Stage::Open && !self.has_gap)
        {
            let is_applied = call.committed.is_some_and(|zxid| zxid <= applied);
            let is_due = is_applied || self.is_read_only || is_serving && call.kind == Kind::Read;
            ensure!(!is_due, "does not respond to {call:?}");
        }
        self.watcher.check_complete()
    }
}

/// The watches of a connection.
#[derive(Default)]
pub struct Watcher {
    pub watches: BTreeSet<Watch>,
    /// The last transaction whose events have been computed.
    zxid: Zxid,
    /// The events that the server must send next.
    due: VecDeque<WatchEvent>,
    /// The received events that setWatches or a snapshot must explain.
    unexplained: Vec<(EventType, String)>,
}

impl Watcher {
    /// Computes the events of `txn`, unless that has been done.
    pub fn advance(&mut self, caller: Caller, txn: &CommittedTxn) {
        if self.zxid >= txn.zxid {
            return;
        }
        self.zxid = txn.zxid;
        for change in txn
            .reference
            .changes
            .iter()
            .filter(|change| caller.may_see(change))
        {
            if self.watches.iter().any(|watch| watch.matches(change)) {
                self.watches
                    .retain(|watch| watch.kind.stays() || !watch.matches(change));
                let kind = change.kind;
                let path = change.path.clone();
                let zxid = txn.zxid;
                self.due.push_back(WatchEvent { kind, path, zxid });
            }
        }
    }

    pub fn on_event(&mut self, event: WatchEvent) -> Verdict {
        if event.zxid == NO_ZXID {
            self.unexplained.push((event.kind, event.path));
            return Ok(());
        }
        let due = self.due.pop_front();
        ensure!(
            due.as_ref() == Some(&event),
            "sends {event:?} instead of {due:?}"
        );
        Ok(())
    }

    /// Checks the events of a connection that stays open although a snapshot has skipped `txns`.
    pub fn on_snapshot(&mut self, caller: Caller, txns: &[CommittedTxn]) -> Verdict {
        let changes = || txns.iter().flat_map(|txn| &txn.reference.changes);
        for (kind, path) in std::mem::take(&mut self.unexplained) {
            let count = self.watches.len();
            for change in changes().filter(|change| change.kind == kind && change.path == path) {
                // Every client may learn of a deletion, because `exists` reveals it.
                if kind == EventType::Deleted || caller.may_see(change) {
                    self.watches
                        .retain(|watch| watch.kind.stays() || !watch.matches(change));
                }
            }
            ensure!(
                self.watches.len() < count,
                "invents {kind:?} of {path} after a snapshot"
            );
        }
        txns.iter().for_each(|txn| self.advance(caller, txn));
        self.check_complete()
    }

    fn restore(&mut self, caller: Caller, request: &SetWatches, txn: &CommittedTxn) -> Verdict {
        let mut expected = Vec::new();
        for (kind, paths) in [
            (WatchKind::Data, &request.data),
            (WatchKind::Exist, &request.exists),
            (WatchKind::Child, &request.children),
            (WatchKind::Persistent, &request.persistent),
            (WatchKind::Recursive, &request.recursive),
        ] {
            for watch in paths.iter().cloned().map(|path| Watch { kind, path }) {
                match txn.reference.missed(caller, &watch, request.relative_zxid) {
                    Ok(Some(event)) => expected.push((event, watch.path)),
                    Ok(None) | Err(_) => _ = self.watches.insert(watch),
                }
            }
        }
        let found = std::mem::take(&mut self.unexplained);
        ensure!(
            found == expected,
            "sends {found:?} instead of {expected:?} for setWatches"
        );
        Ok(())
    }

    fn check_complete(&self) -> Verdict {
        ensure!(self.due.is_empty(), "does not send {:?}", self.due);
        ensure!(
            self.unexplained.is_empty(),
            "invents {:?}",
            self.unexplained
        );
        Ok(())
    }
}
