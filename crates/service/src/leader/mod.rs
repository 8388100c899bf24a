//! The leader's part of the service: ordering and validating writes, and expiring sessions.
//!
//! The leader keeps a second tree that includes all proposed transactions. It validates each write
//! against that tree, because the write will be applied after them. It drops writes from a
//! connection that no longer owns its session. All state here is discarded when the leadership
//! ends.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D19, D33, D38, D60 and D71 in
//! `spec/deviations.toml`.

mod admission;
mod cleanup;
mod deadlines;
mod membership;
mod queue;
mod reserve;
pub(crate) mod state;
mod transfer;
mod version;

pub use crate::payload::NO_CXID;
pub use state::LeaderState;

use crate::capacity::Capacity;
use crate::clock::Clock;
use crate::forwarding::Forward;
#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::{
    ConnectionOwnsSession, SessionIsOpen, SessionIsUnchanged,
};
use crate::jobs::{Job, QuotaCount, cost};
use crate::leader::queue::Queue;
use crate::payload::{internal_txn, new_txn};
use crate::reconfig::{self, EnsembleStatus};
use crate::requests::classify::{Submission, Write};
use crate::requests::prepare::{self, Requester};
use crate::sessions::end::REVOKED;
use crate::sessions::lifetime::Countdowns;
use crate::sessions::secret::Secret;
use crate::state::{LastTransactions, Service};
use crate::{Config, Env, PeerMsg};
use keepright_data::members::Moves;
use keepright_data::znode::quota::Growth;
use keepright_data::znode::{ErrorCode, SessionId, Tree, Txn, TxnBody};
use keepright_types::persistent::OrdMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::mutant;
use state::{Delayed, Differing, Owner, Queued, Transfer};
use std::sync::Arc;

impl LeaderState {
    /// Starts a leadership in epoch `began`. `tree` includes the whole history, up to `proposed`.
    pub(crate) fn new(
        config: &Config,
        began: Epoch,
        tree: Tree,
        proposed: Zxid,
        last_transactions: LastTransactions,
        service: &Service,
    ) -> Self {
        let clock = &service.clock;
        let mut waiting = Queue::new();
        if config.members.is_some() {
            waiting.push(Queued::Members);
        }
        // A data directory from ZooKeeper can contain ephemerals whose session does not exist.
        // Nothing else would ever delete them.
        for session in tree.owners_without_session() {
            waiting.push(Queued::Expired { session });
        }
        // Without a clock, no server measures silence. A handshake that is not applied yet may still
        // start a lease.
        let inherits = clock.now_ms() > 0 && proposed == service.applied;
        let inherited = inherits.then(|| tree.sessions().clone());
        Self {
            began,
            must_initialize: Secret::of(&tree).is_none(),
            builds: service.builds.clone(),
            tree,
            shared: None,
            limit: Capacity::UNLIMITED,
            reserve: Default::default(),
            rejections: 0,
            proposed,
            inboxes: OrdMap::new(),
            waiting,
            delayed: None,
            is_file_due: false,
            owners: OrdMap::new(),
            last_transactions,
            shares: Default::default(),
            countdowns: Countdowns::new(inherited.unwrap_or_default()),
            deadlines: state::Deadlines::new(),
            sweep: None,
            needs_checkpoint: false,
            prepared: None,
            quota_count: QuotaCount::default(),
            swept_ms: clock.now_ms(),
            checkpoints: None,
            differing: Differing::default(),
            pending_transfer: None,
            confirmed_addresses: Vec::new(),
        }
    }

    /// Records that the tree of `from` has differed from its leader's since `zxid`.
    pub fn on_digest_mismatch(&mut self, from: ServerId, zxid: Zxid) {
        if zxid.epoch() >= self.began {
            self.differing.insert(from);
        }
        // The mismatch may have been with an earlier leader. Also, learners that have restarted
        // since the last transaction have not compared their trees with this leader's.
        self.request_comparison();
    }

    /// Queues a no-op, so that all learners compare their trees with this leader's.
    pub(crate) fn request_comparison(&mut self) {
        self.waiting.push(Queued::Comparison);
    }

    /// Returns the number of sessions whose owner or timeout is tracked.
    pub fn tracked_sessions(&self) -> usize {
        self.owners.len().max(self.countdowns.len())
    }

    /// Queues a write from a connection on the server `origin`.
    pub fn submit(&mut self, origin: ServerId, incarnation: u64, write: Arc<Submission>) {
        let owner = Owner {
            origin,
            incarnation,
            connection: write.connection,
        };
        // After a snapshot, the connection of a failed client reattaches too.
        if !matches!(write.write, Write::Reattach { .. }) {
            self.countdowns.touch(write.session);
        }
        let session = write.session;
        let weight = write.write.weight();
        let write = Queued::Submitted { owner, write };
        self.waiting.push_write(session, weight, write);
    }

    /// Handles writes that the server `origin` has forwarded, and returns the response.
    pub fn on_forward(&mut self, origin: ServerId, message: Forward) -> PeerMsg {
        let stream = message.stream;
        let began = self.began;
        if message.began < self.began {
            return PeerMsg::StreamRejected { stream, began };
        }
        let inbox = self.inboxes.entry(origin).or_default();
        let Some(writes) = inbox.on_forward(message) else {
            return PeerMsg::StreamRejected { stream, began };
        };
        let through = inbox.taken();
        for write in writes {
            self.submit(origin, stream.incarnation, write);
        }
        PeerMsg::Accepted { stream, through }
    }

    /// Counts a session tick, and starts to close the sessions that expire.
    pub(crate) fn on_tick(&mut self, env: &mut Env, committed: &Tree) {
        self.delayed.iter_mut().for_each(Delayed::on_tick);
        self.countdowns.on_tick();
        self.shares.on_tick();
        self.expire_sessions(env, committed);
    }

    /// Runs one slice that starts the countdowns of the sessions from before this leadership, and
    /// then queues the closing of expired sessions.
    pub(crate) fn expire_sessions(&mut self, env: &mut Env, committed: &Tree) {
        let budget = &mut env.budget;
        if !self.countdowns.start_earlier(env.config, budget, committed) {
            return;
        }
        // A slice queues no more than a slice can propose, and nothing while proposals wait.
        // The writes of clients thus do not queue behind a mass expiry.
        let mut admits = |session| {
            !budget.paused().contains(Job::Apply)
                && budget.take(Job::Expire, cost::of_close(session, &self.tree))
        };
        while let Some(session) = self.countdowns.take_due(&mut admits) {
            self.waiting.push(Queued::Expired { session });
        }
    }

    /// Prepares the next transaction, which will get `zxid`. Returns `None` if nothing is ready.
    ///
    /// `ensemble` computes the status of the ensemble on demand, because few writes need it.
    pub fn next_proposal(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        clock: &Clock,
        moves: &Moves,
    ) -> Option<Txn> {
        let config = env.config;
        let time = clock.stamp_ms();
        let internal = |body| internal_txn(time, body);
        let prepared = self.prepared.take().map(|txn| *txn);
        let mut next = prepared
            .or_else(|| self.initialization(config, ensemble))
            .or_else(|| {
                self.propose_file(config, zxid, ensemble, moves)
                    .map(internal)
            });
        // Skip the items that need no transaction, and the writes that must be dropped.
        while next.is_none() {
            next = match self.next_item(config, zxid, ensemble, moves)? {
                Queued::Submitted { owner, write } => {
                    let (session, cxid) = match write.write {
                        Write::Reattach { .. } => (SessionId::default(), write.cxid),
                        _ => (write.session, write.cxid),
                    };
                    let body = self.prepare(
                        env,
                        zxid,
                        ensemble,
                        moves,
                        owner,
                        Arc::unwrap_or_clone(write),
                    );
                    body.map(|body| new_txn(session, cxid, time, body))
                }
                // A resumption has set a new timeout since, and a lease may rely on it.
                Queued::Expired { session } if self.countdowns.keeps_open(session, &self.tree) => {
                    None
                }
                Queued::Revoked { session } => {
                    self.countdowns.revoke(session);
                    self.owners.remove(&session);
                    Some(new_txn(session, NO_CXID, time, TxnBody::Error(REVOKED)))
                }
                Queued::Expired { session } => {
                    let body = self.close(session);
                    body.map(|body| new_txn(session, NO_CXID, time, body))
                }
                // An earlier write in the queue may have used the znode since the sweep.
                Queued::Unused { path } => cleanup::is_unused(config, clock, &self.tree, &path)
                    .then(|| internal(TxnBody::Delete { path })),
                Queued::Checkpoint => clock
                    .write_checkpoint(config.boot_id, &self.deadlines.ages, &self.tree)
                    .map(internal),
                Queued::Members => self
                    .update_members(config, zxid, ensemble, moves)
                    .map(internal),
                Queued::Confirmation { session, cxid } => {
                    Some(new_txn(session, cxid, time, TxnBody::Noop))
                }
                Queued::Probe => Some(internal(TxnBody::Noop)),
                Queued::Comparison => config.digests.then(|| internal(TxnBody::Noop)),
            };
        }
        let mut txn = next?;
        if !self
            .quota_count
            .run(&mut env.budget, Job::Propose, &self.tree, &txn)
        {
            self.prepared = Some(Box::new(txn));
            return None;
        }
        env.budget.charge(Job::Propose, cost::of(&txn, &self.tree));
        if config.enforce_quota {
            self.warn_about_quotas(env, &txn.body);
        }
        self.waiting.on_proposed(zxid, txn.body.weight());
        self.record_proposal(zxid, &txn);
        txn.digest = config.digests.then_some(self.tree.digest());
        Some(txn)
    }

    /// Applies a proposed transaction, from the service or from Zab, to the leader's tree.
    pub fn record_proposal(&mut self, zxid: Zxid, txn: &Txn) {
        let count = self.quota_count.take();
        if txn.body == TxnBody::Activate {
            self.countdowns.on_new_members();
        }
        // The outcome is ignored here. The client gets its response after the commit.
        let _ = self.tree.apply_with(zxid, txn, false, count.as_deref());
        self.last_transactions.record(zxid, txn, &self.tree);
        self.proposed = zxid;
    }

    /// Stops tracking a session that has been closed.
    pub fn forget(&mut self, session: SessionId) {
        self.owners.remove(&session);
        self.countdowns.forget(session);
        self.shares.remove(session);
    }

    /// Returns the transaction for a client's write, or `None` if the write must be dropped.
    fn prepare(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        moves: &Moves,
        owner: Owner,
        submission: Submission,
    ) -> Option<TxnBody> {
        let config = env.config;
        let session = submission.session;
        let is_local = submission.is_local;
        let requester = Requester {
            session,
            auth: &submission.auth,
            is_local,
            config,
        };
        let is_open = is_local || self.tree.sessions().contains_key(&session);
        mutant!(config.hooks, is_open = condition(SessionIsOpen));
        let is_owner = is_local || self.owners.get(&session) == Some(&owner);
        mutant!(config.hooks, is_owner = condition(ConnectionOwnsSession));
        let prepared = match submission.write {
            // The same id was generated twice. The new client must not get the existing session.
            Write::CreateSession { .. } if self.tree.sessions().contains_key(&session) => {
                Err(ErrorCode::SessionExpired)
            }
            Write::CreateSession { timeout_ms } => self.admit_session(env, requester).map(|()| {
                self.owners.insert(session, owner);
                TxnBody::CreateSession { timeout_ms }
            }),
            Write::Resume { .. } if is_local => Ok(TxnBody::Noop),
            // A resumption would give the new connection a lease.
            Write::Resume { .. } if is_open && self.countdowns.is_revoked(session) => Err(REVOKED),
            Write::Resume { timeout_ms } if is_open => {
                self.owners.insert(session, owner);
                let before = self.tree.sessions().get(&session);
                if before.is_some_and(|before| *before != timeout_ms) {
                    // D60: the session keeps the newly negotiated timeout.
                    Ok(TxnBody::CreateSession { timeout_ms })
                } else {
                    Ok(TxnBody::Noop)
                }
            }
            Write::Resume { .. } => Err(ErrorCode::SessionExpired),
            Write::Reattach { seen } if self.tree.sessions().contains_key(&session) => {
                let is_unchanged = self.last_transactions.has_none_after(session, seen);
                mutant!(config.hooks, is_unchanged = condition(SessionIsUnchanged));
                if is_unchanged {
                    self.owners.insert(session, owner);
                }
                is_unchanged
                    .then_some(TxnBody::Noop)
                    .ok_or(ErrorCode::SessionMoved)
            }
            Write::Reattach { .. } if is_local => Ok(TxnBody::Noop),
            Write::Reattach { .. } => Err(ErrorCode::SessionExpired),
            // The session has ended or moved to another connection. The transaction that caused
            // this comes first in the log, and makes the origin fail this request and close the
            // connection.
            _ if !is_open || !is_owner => return None,
            Write::CloseSession => return self.close(session),
            Write::Operation(operation) => prepare::operation(&self.tree, requester, operation)
                .and_then(|body| self.admit(zxid, requester, body)),
            Write::Multi(operations) => Ok(self.admit_multi(zxid, requester, operations)),
            Write::MoveLeader { to } => transfer::validate(requester, ensemble(), to).map(|()| {
                self.pending_transfer = Some(Transfer { at: zxid, to });
                TxnBody::Noop
            }),
            Write::RaiseVersion { to } => self.raise_version(env, requester, &ensemble(), to),
            Write::EndSession { session } => {
                match self.end_for_operator(env, requester, submission.cxid, session) {
                    Ok(()) => return None, // The queue now has its transactions.
                    Err(error) => Err(error),
                }
            }
            Write::Reconfigure(request) => {
                let mut ensemble = ensemble();
                ensemble.is_changing |= self.delayed.is_some();
                reconfig::prepare(env, &self.tree, zxid, requester, ensemble, moves, &request)
            }
        };
        Some(prepared.unwrap_or_else(TxnBody::Error))
    }

    /// Logs the quotas that a transaction exceeds. These are soft quotas, because a
    /// hard quota would have rejected the write.
    fn warn_about_quotas(&self, env: &mut Env, body: &TxnBody) {
        let (path, count, bytes) = match body {
            TxnBody::Create { path, data, .. } => (path, 1, data.len() as i64),
            TxnBody::SetData { path, data, .. } => {
                let before = self.tree.node(path).map_or(0, |node| node.data.len());
                (path, 0, data.len() as i64 - before as i64)
            }
            TxnBody::Multi(bodies) => {
                return bodies
                    .iter()
                    .for_each(|body| self.warn_about_quotas(env, body));
            }
            _ => return,
        };
        for violation in self.tree.excess(path, Growth { count, bytes }) {
            env.warn("quota exceeded", violation);
        }
    }

    /// Returns the transaction that closes a session, or `None` if nothing of it is
    /// left.
    fn close(&self, session: SessionId) -> Option<TxnBody> {
        let ephemerals = self.tree.ephemerals(session);
        let is_there = self.tree.sessions().contains_key(&session) || !ephemerals.is_empty();
        is_there.then_some(TxnBody::CloseSession { ephemerals })
    }
}
