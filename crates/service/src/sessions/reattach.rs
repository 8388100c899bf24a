//! Completes the writes of a connection exactly once and in order across serving periods.
//!
//! When a serving period ends, its connections become *detached*: they send no writes, and the
//! writes that they have sent may still be committed. The server responds to those as usual when it
//! applies them. Before a detached connection sends anything, it *reattaches* with a transaction
//! that changes nothing. That transaction has two purposes.
//!
//! * It is a fence. The leader orders it behind the session's queued writes, and accepts no more
//!   from the old stream. Proposals of earlier leaders are before it in the log, or lost. A write
//!   that has no response at the fence will therefore never be committed, and can be sent again.
//! * It makes the connection the owner of its session, which a new leader does not know.
//!
//! The leader grants the request only if the session has no transaction that the origin has not
//! seen. Such a transaction may have moved the session to another server. After a rejection, the
//! origin has applied that transaction and tries again. If a snapshot has replaced it, the outcome
//! of the writes cannot be determined, and the origin closes the connection.
//!
//! Spec: `spec/service/elections-and-clients.md`.

use crate::requests::classify::{Submission, Write};
use crate::requests::connection::Attachment;
use crate::state::LastTransactions;
use crate::{Env, Service};
use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};
use keepright_types::Zxid;
use keepright_types::persistent::OrdMap;
use stateright::actor::Id;
use std::sync::Arc;

impl LastTransactions {
    /// Starts the record at a snapshot.
    pub(crate) fn after(since: Zxid) -> Self {
        let by_session = OrdMap::new();
        Self { since, by_session }
    }

    /// Records a transaction that `tree` includes.
    pub(crate) fn record(&mut self, zxid: Zxid, txn: &Txn, tree: &Tree) {
        if !matches!(txn.body, TxnBody::CloseSession { .. })
            && let Some(last) = self.by_session.get_mut(&txn.session)
        {
            *last = zxid;
        } else if tree.sessions().contains_key(&txn.session) {
            self.by_session.insert(txn.session, zxid);
        } else {
            self.by_session.remove(&txn.session);
        }
    }

    /// Returns whether it is certain that an open session has no transaction after `seen`.
    pub(crate) fn has_none_after(&self, session: SessionId, seen: Zxid) -> bool {
        self.since <= seen && self.by_session.get(&session).is_none_or(|it| *it <= seen)
    }
}

impl Service {
    /// Starts to reattach a detached connection that has writes to send or has missed transactions.
    /// Other connections cause no transaction, so idle sessions do not slow down an election.
    pub(crate) fn reattach(&mut self, env: &mut Env, id: Id) {
        let Some(connection) = self.connections.get(&id).filter(|_| self.is_serving()) else {
            return;
        };
        let is_needed = || connection.writes().next().is_some() || connection.gap.is_some();
        if connection.is_abandoned && connection.writes().next().is_none() {
            return self.forget_connection(env.config, id);
        } else if connection.attachment != Attachment::Detached || !is_needed() {
            return;
        }
        let seen = connection.gap.unwrap_or(self.applied);
        let is_local = self.local.timeout_ms(connection.session).is_some();
        let cxid = self.next_connect_cxid(env.config);
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.attachment = Attachment::Reattaching { cxid };
            let fence = connection.submission(id, is_local, cxid, Write::Reattach { seen });
            self.handshakes.begin(cxid, id);
            self.send(env, fence);
        }
    }

    /// Handles the transaction with this cxid, if a connection waits for it in order to reattach.
    pub(crate) fn finish_reattach(&mut self, env: &mut Env, cxid: i32, is_granted: bool) {
        let Some(id) = self.handshakes.connection(cxid) else {
            return;
        };
        let connection = self.connections.get_mut(&id);
        let Some(connection) =
            connection.filter(|it| it.attachment == Attachment::Reattaching { cxid })
        else {
            return;
        };
        self.handshakes.end(cxid);
        if !is_granted {
            connection.attachment = Attachment::Detached;
            return match connection.gap {
                Some(_) => self.close(env, id),
                None => self.reattach(env, id),
            };
        }
        (connection.attachment, connection.gap) = (Attachment::Attached, None);
        let session = connection.session;
        let writes = connection.writes().cloned().collect();
        self.serve_queued_reads(env, id);
        self.resend(env, id, session, writes);
        if self.connections.get(&id).is_some_and(|it| it.is_abandoned) {
            self.forget_connection(env.config, id);
        }
    }

    /// Forgets a closed connection, unless it must first reattach in order to send its writes. A
    /// client may send closeSession and disconnect without waiting for the response.
    pub(crate) fn on_disconnected(&mut self, env: &mut Env, id: Id) {
        match self.connections.get_mut(&id) {
            Some(it) if it.attachment != Attachment::Attached && it.writes().next().is_some() => {
                it.is_abandoned = true;
            }
            Some(_) | None => self.forget_connection(env.config, id),
        }
    }

    fn resend(&mut self, env: &mut Env, id: Id, session: SessionId, writes: Vec<Arc<Submission>>) {
        self.submit_upgrade(env, id, session);
        // The upgrade now precedes all writes, so none of them may bypass the leader's checks.
        let is_local = self.local.contains(session);
        for mut write in writes {
            if write.is_local != is_local {
                Arc::make_mut(&mut write).is_local = is_local;
            }
            self.send(env, write);
        }
    }

    /// Prepares the held connections for a snapshot that has replaced the transactions after
    /// `seen`.
    pub(crate) fn on_gap(&mut self, env: &mut Env, seen: Zxid) {
        for id in self.connection_ids() {
            let Some(connection) = self.connections.get_mut(&id) else {
                continue;
            };
            let session = connection.session;
            let is_kept = if self.local.timeout_ms(session).is_some() {
                // The leader has no record of the transactions of a local session.
                self.local.contains(session) && connection.writes().next().is_none()
            } else {
                connection.gap.get_or_insert(seen);
                self.tree.sessions().contains_key(&session)
            };
            if !is_kept {
                self.close(env, id);
            }
        }
    }
}
