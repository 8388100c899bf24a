//! What happens when a transaction is committed: the tree changes, watches fire, and whoever waits for
//! it is answered, in this order.
//!
//! Spec: `spec/5-service.md`, "Commit". What it must never do: answer before the watches have fired, or
//! take the transaction of another connection for an answer.

use crate::requests::classify::ResponseKind;
use crate::sessions::connection::{Pending, Waiting};
use crate::variant::Variant;
use crate::watches::WatchKind;
use crate::{ClientOutput, Env, Rank, Service, ZooKeeper, requests::response, requests::visible};
use jute::Reply;
use stateright::actor::Id;
use types::Zxid;
use zab::{Entry, History, Snapshot};
use znode::{
    AclList, Applied, ErrorCode, Outcome, Perms, Tree, TreeEvent, TreeEventKind, Txn, TxnBody, acl,
    path,
};

impl Service {
    /// Applies the next committed transaction.
    ///
    /// # Panics
    /// If it is not after [`Self::applied`]: Zab delivers every transaction once.
    pub fn apply(&mut self, env: &mut Env, zxid: Zxid, txn: &Txn) {
        assert!(
            zxid > self.applied,
            "{zxid} delivered after {}",
            self.applied
        );
        let is_left_out = env.config.variant == Variant::OriginSkipsWrite
            && self.sessions.contains_key(&txn.session);
        let before = is_left_out.then(|| self.tree.clone());
        let Applied { outcome, events } = self.tree.apply(zxid, txn);
        if let Some(before) = before {
            self.tree = before;
        }
        self.share_with_proposed(&events);
        self.applied = zxid;
        self.clock.on_applied(txn, &self.tree);
        if env.config.digests {
            let own = self.tree.digest();
            self.digests.keep(zxid, own);
            self.digests.compare(zxid, txn, own);
        }
        if env.config.variant == Variant::ReplyBeforeEvents {
            self.follow_session(env, txn);
            self.answer(env, zxid, txn, outcome);
            return self.fire(env, zxid, &events);
        }
        self.fire(env, zxid, &events);
        self.follow_session(env, txn);
        self.answer(env, zxid, txn, outcome);
        self.resign(zxid);
    }

    /// A leader has applied the transaction once before, to the tree that it judges by. It would keep each znode twice.
    fn share_with_proposed(&mut self, events: &[TreeEvent]) {
        if let Some(Rank::Leader(leading)) = self.period.as_ref().map(|period| &period.rank) {
            for event in events {
                self.tree.share_with(leading.tree(), &event.path);
            }
        }
    }

    /// Whether no client has come yet, and none was served.
    pub(crate) fn is_unused(&self) -> bool {
        self.period.is_none() && self.connections.is_empty()
    }

    /// Goes on from a later state of the history, to which somebody has applied what comes before. It is all that applying it would come
    /// to while nobody is served: the transactions were on the disk when the server started, where their digests were compared.
    pub(crate) fn skip(&mut self, history: &History<ZooKeeper>, to: Snapshot<Tree>) {
        let entries = history.after(self.applied);
        for Entry { txn, .. } in entries.take_while(|entry| entry.zxid <= to.zxid) {
            self.clock.on_applied(txn, &to.state);
        }
        self.tree = to.state;
        self.applied = to.zxid;
    }

    /// Tells those who watch for these changes.
    fn fire(&mut self, env: &mut Env, zxid: Zxid, events: &[TreeEvent]) {
        let kept = (env.config.variant == Variant::WatchKept).then(|| self.watches.clone());
        for change in events {
            self.tell(env, zxid, change, None);
            if let Some(event) = self.child_set(change) {
                self.tell(env, zxid, &event, Some(&change.acl));
            }
        }
        if let Some(watches) = kept {
            self.watches = watches;
        }
    }

    /// What a change is to those who have listed the data of the parent's children, if there are any.
    fn child_set(&self, change: &TreeEvent) -> Option<TreeEvent> {
        if change.kind != TreeEventKind::DataChanged || !self.watches.wait_for_contents() {
            return None;
        }
        let above = path::parent(&change.path)?;
        Some(TreeEvent {
            kind: TreeEventKind::ChildSet,
            path: above.to_owned(),
            acl: self.tree.node(above)?.acl.clone(),
        })
    }

    /// Tells those who watch for a change, and may read its znode and, if it says more of another one, whatever has that list.
    fn tell(&mut self, env: &mut Env, zxid: Zxid, change: &TreeEvent, also: Option<&AclList>) {
        let tells_strangers = env.config.variant == Variant::WatchIgnoresAcl;
        let connections = &self.connections;
        let may_read = |id: Id| {
            let connection = connections.get(&id);
            let permits =
                |acl: &AclList| connection.is_some_and(|c| acl::permits(acl, Perms::READ, &c.auth));
            permits(&change.acl) && also.is_none_or(permits)
        };
        let may_know = |id| tells_strangers || may_read(id);
        for (id, event) in self.watches.on_event(change, zxid, may_know) {
            if env.config.variant == Variant::PersistentFiresOnce {
                self.watches.remove(WatchKind::Persistent, &change.path, id);
            }
            env.tell_client(id, ClientOutput::Event(event));
        }
    }

    /// The leader watches over the time of every session.
    fn follow_session(&mut self, env: &Env, txn: &Txn) {
        let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank)
        else {
            return;
        };
        match &txn.body {
            TxnBody::CreateSession { timeout_ms } => {
                leading.watch_over(env.config, txn.session, *timeout_ms);
            }
            TxnBody::CloseSession { .. } => leading.forget(txn.session),
            TxnBody::Create { .. }
            | TxnBody::Delete { .. }
            | TxnBody::SetData { .. }
            | TxnBody::Reconfigure { .. }
            | TxnBody::Activate
            | TxnBody::SetAcl { .. }
            | TxnBody::Check { .. }
            | TxnBody::Error(_)
            | TxnBody::Multi(_)
            | TxnBody::FailedMulti(_) => {}
        }
    }

    fn answer(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        txn: &Txn,
        mut outcome: Result<Outcome, ErrorCode>,
    ) {
        if let Some(opening) = self.opening_of(txn) {
            return self.on_opened(env, opening, outcome.map(|_| ()));
        }
        if matches!(txn.body, TxnBody::CreateSession { .. })
            && self.local.forget_upgraded(txn.session)
        {
            return; // It was local until now: nobody waits for this.
        }
        let Some(id) = self.sessions.get(&txn.session).copied() else {
            return; // The client is somewhere else, or gone.
        };
        if let Ok(outcome) = &mut outcome {
            visible::amend(&self.tree, &txn.body, outcome);
        }
        if self.answer_first(env, id, zxid, txn.cxid, outcome) {
            return;
        }
        if self.local.timeout_ms(txn.session).is_some() {
            return; // The ensemble does not know this session: it was asked for elsewhere, and refused there.
        }
        // The leader takes no more writes of a connection once its session is closed or resumed
        // elsewhere. So a transaction of the session that this connection has not asked for says that
        // the connection has lost it, and that nothing it waits for has happened.
        let ended = matches!(txn.body, TxnBody::CloseSession { .. });
        let error = match ended {
            true => ErrorCode::SessionExpired,
            false => ErrorCode::SessionMoved,
        };
        self.dismiss(env, id, error);
    }

    /// The connection whose session this transaction opens or resumes.
    fn opening_of(&self, txn: &Txn) -> Option<Id> {
        let id = *self.openings.get(&txn.cxid)?;
        let connection = self.connections.get(&id)?;
        (connection.session == txn.session).then_some(id)
    }

    /// If the first request that waits is that of the transaction, answers it and the reads behind it.
    pub(crate) fn answer_first(
        &mut self,
        env: &mut Env,
        id: Id,
        zxid: Zxid,
        cxid: i32,
        outcome: Result<Outcome, ErrorCode>,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        let (form, auth) = match connection.pending.front() {
            Some(Pending {
                xid,
                auth,
                request: Waiting::ForTransaction(form),
            }) if *xid == cxid => (form.clone(), auth.clone()),
            _ => return false,
        };
        let closed = connection.is_closing() && connection.pending.len() == 1;
        connection.pending.pop_front();
        let session = connection.session;
        if let ResponseKind::Read(read) = form {
            self.answer_read(env, id, cxid, &auth, read);
        } else {
            let reply = Reply {
                xid: cxid,
                zxid,
                result: response::written(form, outcome),
            };
            env.tell_client(id, ClientOutput::Reply { session, reply });
        }
        if closed {
            self.close(env, id);
        } else {
            self.answer_reads(env, id);
        }
        true
    }
}
