//! Applies committed transactions.
//!
//! The order is fixed: the tree changes, watches fire, and then the waiting client gets its
//! response. A client thus receives a watch event before any response that shows the change.
//!
//! Spec: `spec/service/service.md`.

use crate::capacity::REFUSED;
#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::ContentsAreWatched;
use crate::payload::NO_CXID;
use crate::requests::connection::{Pending, SessionStage, Waiting};
use crate::requests::{response, visible};
use crate::sessions::end::REVOKED;
use crate::{Config, Env, Service, ServingRole, TreePayload, version};
use keepright_data::jute::Reply;
use keepright_data::znode::{
    Applied, ErrorCode, Outcome, SessionId, Tree, TreeEvent, TreeEventKind, Txn, TxnBody, path,
};
use keepright_types::Zxid;
use keepright_zab::{Entry, History, Snapshot, mutant};
use stateright::actor::Id;

/// After a larger transaction, the leader's trees share their memory without waiting for
/// [`Config::share_interval`]. These two limits bound the data that is stored twice.
const MAX_UNSHARED_TXN_BYTES: usize = 4 << 10;

impl Service {
    /// Applies the next committed transaction.
    ///
    /// # Panics
    /// Panics if `zxid` is not after [`Self::applied`]. Zab delivers each transaction exactly once.
    pub fn apply(&mut self, env: &mut Env, zxid: Zxid, txn: &Txn) {
        assert!(
            zxid > self.applied,
            "{zxid} delivered after {}",
            self.applied
        );
        self.serve_syncs_before(env, txn);
        mutant!(env.config.hooks, return before_apply(self, env, zxid, txn));
        let affected = self.affected_by(txn);
        let count = self.quota_count.take();
        let is_watched = !self.watches.is_empty();
        let applied = self
            .tree
            .apply_with(zxid, txn, is_watched, count.as_deref());
        self.on_applied(env, zxid, txn, applied);
        self.update_deadlines(env.config, &affected);
    }

    /// Performs the steps of [`Self::apply`] that follow the change to the tree.
    pub fn on_applied(&mut self, env: &mut Env, zxid: Zxid, txn: &Txn, applied: Applied) {
        self.share_with_proposed(env.config, zxid, txn);
        self.applied = zxid;
        if version::is_changed_by(&txn.body) {
            self.version = version::of_tree(&self.tree);
        }
        self.last_transactions.record(zxid, txn, &self.tree);
        self.sessions.on_applied(txn, &self.tree);
        self.clock.on_applied(&txn.body, &self.tree);
        if env.config.digests {
            let own = self.tree.digest();
            self.digests.log(zxid, own);
            if txn.digest == Some(own) || !self.may_be_imported(zxid, txn) {
                self.digests.compare(zxid, txn, own);
            }
            // A learner also applies transactions while it catches up outside a serving period.
            if (self.is_read_only() || self.is_holding()) && self.mismatch().is_some() {
                self.end(env);
            }
        }
        mutant!(
            env.config.hooks,
            return before_events(self, env, txn, &applied)
        );
        self.fire_watches(env, &applied.events);
        self.complete(env, txn, applied.outcome);
        self.review_addresses_after(env, &txn.body);
    }

    /// Performs the last step of [`Self::apply`]: updates session tracking and sends the
    /// response.
    pub fn complete(&mut self, env: &mut Env, txn: &Txn, outcome: Result<Outcome, ErrorCode>) {
        if let ServingRole::Leader(leading) = &mut self.role {
            match txn.body {
                TxnBody::CreateSession { timeout_ms } => {
                    leading
                        .countdowns
                        .start(env.config, txn.session, timeout_ms);
                }
                TxnBody::CloseSession { .. } => leading.forget(txn.session),
                _ => {}
            }
        }
        self.respond(env, txn, outcome);
    }

    /// Replaces the committed tree with an equal copy of the leader's tree of proposals, if one
    /// exists. The leader applies each transaction to both trees, and would otherwise store each
    /// znode twice.
    fn share_with_proposed(&mut self, config: &Config, zxid: Zxid, txn: &Txn) {
        let ServingRole::Leader(leading) = &mut self.role else {
            return;
        };
        let is_due = zxid.counter().is_multiple_of(config.share_interval)
            || txn.body.weight() > MAX_UNSHARED_TXN_BYTES;
        if is_due && leading.shared.is_none() {
            leading.shared = Some(Box::new(leading.tree.clone()));
        }
        // A difference must remain, so that the comparison of digests detects it.
        if let Some(shared) = leading.shared.take_if(|it| it.last_zxid() <= zxid)
            && shared.digest() == self.tree.digest()
        {
            self.tree = *shared;
        }
    }

    /// Jumps to the state `to`, which storage computed during recovery. While no clients are
    /// served, this is equivalent to applying each transaction. Their digests were verified during
    /// recovery.
    pub(crate) fn skip(&mut self, history: &History<TreePayload>, to: Snapshot<Tree>) {
        let entries = history.after(self.applied);
        for Entry { zxid, txn } in entries.take_while(|entry| entry.zxid <= to.zxid) {
            self.last_transactions.record(*zxid, txn, &to.state);
            self.clock.on_applied(&txn.body, &to.state);
        }
        self.sessions.on_skipped();
        self.tree = to.state;
        self.version = version::of_tree(&self.tree);
        self.applied = to.zxid;
    }

    /// Appends the watched changes of the last applied transaction to the backlog of events.
    pub fn fire_watches(&mut self, env: &mut Env, events: &[TreeEvent]) {
        // The ACL of a hidden znode does not stop the superuser's recursive watches.
        for (index, change) in events.iter().enumerate() {
            if visible::is_hidden(&change.path) {
                continue;
            }
            self.backlog.push(&self.watches, change, self.applied, None);
            if let Some(event) = self.child_set(env.config, change, &events[index..]) {
                self.backlog
                    .push(&self.watches, &event, self.applied, Some(&change.acl));
            }
        }
    }

    /// Converts a data change to an event on the parent, for Keeper listings that watch the data of
    /// children. Returns `None` if there are no such watches. `later` has the remaining changes of
    /// the transaction, which may delete or replace the parent.
    fn child_set(
        &self,
        config: &Config,
        change: &TreeEvent,
        later: &[TreeEvent],
    ) -> Option<TreeEvent> {
        let is_watched = self.watches.wait_for_contents();
        mutant!(config.hooks, is_watched = condition(ContentsAreWatched));
        if change.kind != TreeEventKind::DataChanged || !is_watched {
            return None;
        }
        let above = path::parent(&change.path)?;
        let is_deletion = |it: &&TreeEvent| it.kind == TreeEventKind::Deleted && it.path == above;
        let acl = match self.tree.node(above) {
            Some(parent) if parent.czxid < self.applied => parent.acl,
            parent => match later.iter().find(is_deletion) {
                Some(deletion) => &deletion.acl,
                None => parent?.acl,
            },
        };
        Some(TreeEvent {
            kind: TreeEventKind::ChildSet,
            path: above.to_owned(),
            acl: acl.clone(),
        })
    }

    fn respond(&mut self, env: &mut Env, txn: &Txn, mut outcome: Result<Outcome, ErrorCode>) {
        if txn.session == SessionId::default() {
            return self.finish_reattach(env, txn.cxid, outcome.is_ok());
        }
        if let Some(opening) = self.handshake_of(txn) {
            return self.finish_handshake(env, opening, outcome.map(|_| ()));
        }
        if matches!(txn.body, TxnBody::CreateSession { .. })
            && self.local.forget_upgraded(txn.session)
        {
            return; // A local session was upgraded. No request waits for this transaction.
        }
        if txn.cxid == NO_CXID && txn.body == TxnBody::Error(REFUSED) {
            // There are too many global sessions for an upgrade, so the local session ends.
            if self.local.forget_upgraded(txn.session)
                && let Some(&id) = self.connection_of.get(&txn.session)
            {
                self.close(env, id);
            }
            return;
        }
        let Some(id) = self.connection_of.get(&txn.session).copied() else {
            return; // The client is not connected to this server.
        };
        if let Ok(outcome) = &mut outcome {
            visible::amend(&self.tree, &txn.body, outcome);
        }
        if self.reply_to_write(env, id, txn.cxid, outcome) {
            return;
        }
        if self.local.timeout_ms(txn.session).is_some() {
            return; // Another server tried to resume this local session, and the leader rejected that.
        }
        // This connection did not request the transaction, so the session was closed, revoked or
        // resumed elsewhere. The leader accepts no more writes from this connection after that
        // point, so none of its pending requests will take effect.
        let error = match txn.body {
            TxnBody::CloseSession { .. } => ErrorCode::SessionExpired,
            TxnBody::Error(REVOKED) => return self.close(env, id),
            _ => ErrorCode::SessionMoved,
        };
        self.fail_connection(env, id, error);
    }

    /// Returns the connection whose handshake waits for this transaction.
    fn handshake_of(&self, txn: &Txn) -> Option<Id> {
        let id = self.handshakes.connection(txn.cxid)?;
        let connection = self.connections.get(&id)?;
        let is_opening = connection.stage != SessionStage::Open;
        (is_opening && connection.session == txn.session).then_some(id)
    }

    /// Responds to the connection's oldest pending request if its xid is `cxid`, and then serves
    /// the reads queued behind it. Returns whether the request matched.
    pub fn reply_to_write(
        &mut self,
        env: &mut Env,
        id: Id,
        cxid: i32,
        outcome: Result<Outcome, ErrorCode>,
    ) -> bool {
        // After a gap, the oldest request may have been committed, and `cxid` may be a later one.
        let Some(connection) = self.connections.get_mut(&id).filter(|it| it.gap.is_none()) else {
            return false;
        };
        let form = match connection.pending.front().map(|it| &**it) {
            Some(Pending {
                xid,
                request: Waiting::ForTransaction(form, _),
                ..
            }) if *xid == cxid => form.clone(),
            _ => return false,
        };
        let closed = connection.pending.len() == 1 && connection.is_closing();
        connection.pop_pending();
        let has_reads = connection.starts_with_read();
        let session = connection.session;
        let xid = cxid;
        let zxid = self.applied;
        let result = response::written(form, outcome);
        self.catch_up_watcher(env, id);
        env.reply(id, session, Reply { xid, zxid, result });
        if closed {
            self.close(env, id);
        } else if has_reads {
            self.serve_queued_reads(env, id);
        }
        true
    }
}
