//! The leader's part of the service: ordering and validating writes, and expiring sessions.
//!
//! The leader keeps a second tree that includes all proposed transactions. It validates each write
//! against that tree, because the write will be applied after them. It drops writes from a
//! connection that no longer owns its session. All state here is discarded when the leadership
//! ends.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D19, D33, D38, D60 and D71 in
//! `spec/deviations.toml`.

mod cleanup;
mod queue;
pub(crate) mod transfer;

use crate::Config;
pub use crate::payload::NO_CXID;

use crate::clock::Clock;
use crate::digest::Differing;
use crate::hooks::condition::Condition;
use crate::leader::queue::Queue;
use crate::leader::transfer::Transfer;
use crate::message::Warning;
use crate::payload::internal_txn;
use crate::reconfig::{self, EnsembleStatus};
use crate::requests::classify::{Submission, Write};
use crate::requests::forward::{Forward, Inbox, StreamId};
use crate::requests::prepare::{self, Requester};
use crate::sessions::secret::{self, Secret};
use crate::sessions::tracker::{self, Expiry};
use stateright::actor::Id;
use std::sync::Arc;
use types::persistent::OrdMap;
use types::{Epoch, ServerId, Zxid};
use zab::mutant;
use znode::quota::{Growth, QuotaViolation};
use znode::{CONFIG, Data, ErrorCode, SessionId, Tree, Txn, TxnBody};

/// The state that the service has only while it leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaderState {
    /// The epoch in which this leadership began.
    began: Epoch,
    /// The tree with all proposed transactions applied.
    pub(crate) tree: Tree,
    /// Whether that tree contains the ensemble's secret.
    has_secret: bool,
    /// The last transaction that has been proposed.
    proposed: Zxid,
    inboxes: OrdMap<ServerId, Inbox>,
    waiting: Queue<Queued>,
    /// The connection that owns each session that was created or resumed under this leader.
    owners: OrdMap<SessionId, Owner>,
    /// The time that each session has left.
    pub expiry: Expiry,
    /// The time of the last sweep for unused znodes, according to [`Clock::now_ms`].
    swept_ms: i64,
    /// The servers whose trees differ from this leader's.
    differing: Differing,
    /// The leadership transfer that has been proposed, if any.
    pub(crate) pending_transfer: Option<Transfer>,
}

/// Identifies a client connection across the whole ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Owner {
    origin: ServerId,
    incarnation: u64,
    connection: Id,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Queued {
    /// A client's write.
    Submitted {
        owner: Owner,
        write: Arc<Submission>,
    },
    /// The session has timed out.
    Expired { session: SessionId },
    /// The leadership has begun, so `/zookeeper/config` may need an update.
    Members,
    /// A learner needs a transaction from this leader in order to compare digests.
    Comparison,
    /// A sweep found this container or TTL znode unused.
    Unused { path: String },
}

/// The inputs, other than the tree, from which a transaction is prepared.
#[derive(Clone, Copy)]
struct ProposalContext<'a> {
    zxid: Zxid,
    /// Computes the status of the ensemble on demand, because few writes need it.
    ensemble: &'a dyn Fn() -> EnsembleStatus,
    /// The timestamp of the transaction.
    time: i64,
}

/// The leader's response to forwarded writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// The leader has queued the stream's writes up to a sequence number.
    Accepted {
        /// The sequence number of the last queued write.
        through: u64,
    },
    /// The stream began before this leadership, or a newer stream has replaced it.
    Rejected,
}

/// The result of preparing the next queued write.
enum Next {
    /// No write is ready.
    NothingWaits,
    /// The queued item needs no transaction, or it is a write whose connection has lost its
    /// session.
    NoEffect,
    Txn(Txn),
}

impl LeaderState {
    /// Starts a leadership in epoch `began`. `tree` includes the whole history, up to `proposed`.
    pub fn new(began: Epoch, tree: Tree, proposed: Zxid, clock: &Clock) -> Self {
        Self {
            began,
            has_secret: Secret::of(&tree).is_some(),
            tree,
            proposed,
            inboxes: OrdMap::new(),
            waiting: Queue::new(),
            owners: OrdMap::new(),
            expiry: Expiry::default(),
            swept_ms: clock.now_ms(),
            differing: Differing::default(),
            pending_transfer: None,
        }
    }

    /// Queues an update of `/zookeeper/config`, from which clients read the membership.
    pub fn publish_members(&mut self) {
        self.waiting.push(Queued::Members);
    }

    /// Queues the deletion of ephemerals whose session does not exist. Nothing else would ever
    /// delete them. A data directory from ZooKeeper can contain such ephemerals.
    pub fn delete_orphaned_ephemerals(&mut self) {
        let owners: Vec<SessionId> = self.tree.owners_without_session().collect();
        for session in owners {
            self.waiting.push(Queued::Expired { session });
        }
    }

    /// Returns the zxid of the last proposed transaction.
    pub fn proposed(&self) -> Zxid {
        self.proposed
    }

    /// Records that the tree of `from` has differed from its leader's since `zxid`.
    pub fn on_digest_mismatch(&mut self, from: ServerId, zxid: Zxid) {
        if zxid.epoch() >= self.began {
            self.differing.insert(from);
        } else {
            // The mismatch was with an earlier leader. A new transaction lets the learner compare
            // its tree with this leader's.
            self.waiting.push(Queued::Comparison);
        }
    }

    /// Returns whether most synchronized servers have a different tree than this leader.
    pub fn is_outvoted(&self, ensemble: impl FnOnce() -> EnsembleStatus) -> bool {
        self.differing.are_most(ensemble)
    }

    /// Records that all transactions up to `saved` are durable on this server.
    pub fn on_saved(&mut self, saved: Zxid) {
        self.waiting.on_saved(saved);
    }

    /// Records that all transactions up to `committed` are committed.
    pub fn on_committed(&mut self, committed: Zxid) {
        self.waiting.on_committed(committed);
    }

    /// Returns the number of sessions whose owner or timeout is tracked.
    pub fn tracked_sessions(&self) -> usize {
        self.owners.len().max(self.expiry.len())
    }

    /// Returns the number of writes that wait for a zxid.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Starts tracking a session with its full timeout. One tick is added, because a learner
    /// reports client activity only once per tick.
    pub fn track_session(&mut self, config: &Config, session: SessionId, timeout_ms: i32) {
        let ticks = tracker::timeout_ticks(config.session_tick, timeout_ms);
        self.expiry.insert(session, ticks + 1);
    }

    /// Queues a write from a connection on the server `origin`.
    pub fn submit(&mut self, origin: ServerId, incarnation: u64, write: Arc<Submission>) {
        let owner = Owner {
            origin,
            incarnation,
            connection: write.connection,
        };
        self.expiry.touch(write.session, 0);
        let (session, weight) = (write.session, write.write.weight());
        let write = Queued::Submitted { owner, write };
        self.waiting.push_write(session, weight, write);
    }

    /// Handles writes that the server `origin` has forwarded.
    pub fn on_forward(&mut self, config: &Config, origin: ServerId, message: Forward) -> Receipt {
        let is_stale = message.began < self.began;
        mutant!(config.hooks, is_stale = condition(Condition::StreamIsStale));
        if is_stale {
            return Receipt::Rejected;
        }
        let StreamId { incarnation, .. } = message.stream;
        mutant!(
            config.hooks,
            return forward_received(self, origin, &message)
        );
        let inbox = self.inboxes.entry(origin).or_default();
        let Some(writes) = inbox.on_forward(message) else {
            return Receipt::Rejected;
        };
        let through = inbox.taken();
        for write in writes {
            self.submit(origin, incarnation, write);
        }
        Receipt::Accepted { through }
    }

    /// Counts a session tick. Queues the closing of expired sessions, and sweeps for unused znodes
    /// when that is due.
    pub fn on_tick(&mut self, config: &Config, clock: &Clock, committed: &Tree) {
        for session in self.expiry.tick() {
            self.waiting.push(Queued::Expired { session });
        }
        if clock.now_ms() - self.swept_ms >= config.container_check_ms {
            self.sweep(config, clock, committed);
        }
    }

    /// Queues the deletion of unused container and TTL znodes.
    pub fn sweep(&mut self, config: &Config, clock: &Clock, committed: &Tree) {
        self.swept_ms = clock.now_ms();
        for path in cleanup::unused(config, clock, self.in_use(config, committed)) {
            self.waiting.push(Queued::Unused { path });
        }
    }

    /// Returns the tree that decides whether a znode is unused. It must include all proposals,
    /// because a proposed transaction may already use the znode.
    fn in_use<'a>(&'a self, config: &Config, committed: &'a Tree) -> &'a Tree {
        let tree = &self.tree;
        mutant!(config.hooks, tree = cleanup_tree(committed));
        tree
    }

    /// Prepares the next transaction, which will get `zxid`, and returns it with any warnings to
    /// log. Only mutants read `committed`, the tree without uncommitted proposals.
    pub fn next_proposal(
        &mut self,
        config: &Config,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
        committed: &Tree,
        clock: &Clock,
    ) -> Option<(Txn, Vec<Warning>)> {
        let mut warnings = Vec::new();
        let time = clock.stamp_ms();
        let context = ProposalContext {
            zxid,
            ensemble,
            time,
        };
        loop {
            let next = match self.secret(config) {
                Some(secret) => Next::Txn(secret),
                None => self.next_write(config, context, committed, clock, &mut warnings),
            };
            let mut txn = match next {
                Next::NothingWaits => return None,
                Next::NoEffect => continue,
                Next::Txn(txn) => txn,
            };
            let excess = self.excess(config, &txn.body);
            warnings.extend(excess.iter().map(|e| Warning::new("quota exceeded", e)));
            self.waiting.on_proposed(zxid, txn.body.weight());
            self.record_proposal(zxid, &txn);
            txn.digest = config.digests.then_some(self.tree.digest());
            return Some((txn, warnings));
        }
    }

    /// Applies a proposed transaction, from the service or from Zab, to the leader's tree.
    pub fn record_proposal(&mut self, zxid: Zxid, txn: &Txn) {
        // The outcome is ignored here. The client gets its response after the commit.
        let _ = self.tree.apply(zxid, txn);
        self.proposed = zxid;
    }

    /// Returns the transaction that creates the ensemble's secret, if there is no secret yet. It
    /// precedes all other transactions.
    fn secret(&mut self, config: &Config) -> Option<Txn> {
        if std::mem::replace(&mut self.has_secret, true) {
            return None;
        }
        Some(internal_txn(0, secret::creation(&self.tree, config)?))
    }

    /// Prepares the next queued write.
    fn next_write(
        &mut self,
        config: &Config,
        context: ProposalContext<'_>,
        committed: &Tree,
        clock: &Clock,
        warnings: &mut Vec<Warning>,
    ) -> Next {
        let time = context.time;
        let Some(first) = self.waiting.next() else {
            return Next::NothingWaits;
        };
        let txn = match first {
            Queued::Submitted { owner, write } => {
                let write = Arc::unwrap_or_clone(write);
                self.prepare(config, context, owner, write, warnings)
            }
            Queued::Expired { session } => self.close(session, NO_CXID, time),
            Queued::Unused { path } => {
                let tree = self.in_use(config, committed);
                delete_unused(config, clock, tree, path)
            }
            Queued::Members => self.members(config, context),
            Queued::Comparison => config
                .digests
                .then(|| internal_txn(time, TxnBody::Error(None))),
        };
        txn.map_or(Next::NoEffect, Next::Txn)
    }

    /// Stops tracking a session that has been closed.
    pub fn forget(&mut self, session: SessionId) {
        self.owners.remove(&session);
        self.expiry.remove(session);
    }

    /// Returns the transaction for a client's write, or `None` if the write must be dropped.
    fn prepare(
        &mut self,
        config: &Config,
        ProposalContext {
            zxid,
            ensemble,
            time,
        }: ProposalContext<'_>,
        owner: Owner,
        write: Submission,
        warnings: &mut Vec<Warning>,
    ) -> Option<Txn> {
        let Submission {
            session,
            is_local,
            cxid,
            auth,
            write,
            ..
        } = write;
        let requester = Requester {
            session,
            auth: &auth,
            is_local,
            config,
        };
        let is_open = is_local || self.tree.sessions().contains_key(&session);
        mutant!(config.hooks, is_open = condition(Condition::SessionIsOpen));
        let is_owner = is_local || self.owners.get(&session) == Some(&owner);
        mutant!(
            config.hooks,
            is_owner = condition(Condition::ConnectionOwnsSession)
        );
        let body = match write {
            // The same id was generated twice. The new client must not get the existing session.
            Write::CreateSession { .. } if self.tree.sessions().contains_key(&session) => {
                TxnBody::Error(Some(ErrorCode::SessionExpired))
            }
            Write::CreateSession { timeout_ms } => {
                self.owners.insert(session, owner);
                TxnBody::CreateSession { timeout_ms }
            }
            Write::Resume { .. } if is_local => TxnBody::Error(None),
            Write::Resume { timeout_ms } if is_open => {
                self.owners.insert(session, owner);
                let before = self.tree.sessions().get(&session);
                if before.is_some_and(|before| *before != timeout_ms) {
                    // D60: the session keeps the newly negotiated timeout.
                    TxnBody::CreateSession { timeout_ms }
                } else {
                    TxnBody::Error(None)
                }
            }
            Write::Resume { .. } => TxnBody::Error(Some(ErrorCode::SessionExpired)),
            // The session has ended or moved to another connection. The transaction that caused
            // this comes first in the log, and makes the origin fail this request and close the
            // connection.
            _ if !is_open || !is_owner => return None,
            Write::CloseSession => return self.close(session, cxid, time),
            Write::Sync => TxnBody::Error(None),
            Write::Operation(operation) => prepare::operation(&self.tree, requester, operation)
                .unwrap_or_else(|error| TxnBody::Error(Some(error))),
            Write::Multi(operations) => prepare::multi(&self.tree, zxid, requester, operations),
            Write::MoveLeader { to } => {
                match transfer::validate(&self.tree, requester, ensemble(), to) {
                    Ok(others) => {
                        self.pending_transfer = Some(Transfer { at: zxid, others });
                        TxnBody::Error(None)
                    }
                    Err(error) => TxnBody::Error(Some(error)),
                }
            }
            Write::Reconfigure(requested) => {
                let prepared =
                    reconfig::prepare(&self.tree, zxid, requester, ensemble(), &requested);
                prepared.unwrap_or_else(|rejection| {
                    let problem = rejection.problem;
                    warnings.extend(problem.map(|p| Warning::new("rejected reconfiguration", p)));
                    TxnBody::Error(Some(rejection.code))
                })
            }
        };
        Some(Txn {
            session,
            cxid,
            time,
            body,
            digest: None,
        })
    }

    /// Returns the quotas that a transaction exceeds. These are soft quotas, because a hard quota
    /// would have rejected the write.
    fn excess(&self, config: &Config, body: &TxnBody) -> Vec<QuotaViolation> {
        match body {
            _ if !config.enforce_quota => Vec::new(),
            TxnBody::Create { path, data, .. } => {
                let bytes = data.len() as i64;
                self.tree.excess(path, Growth { count: 1, bytes })
            }
            TxnBody::SetData { path, data, .. } => {
                let before = self.tree.node(path).map_or(0, |node| node.data.len());
                let bytes = data.len() as i64 - before as i64;
                self.tree.excess(path, Growth { count: 0, bytes })
            }
            TxnBody::Multi(bodies) => {
                let all = bodies.iter().map(|body| self.excess(config, body));
                all.flatten().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the transaction that writes the configured membership to `/zookeeper/config`.
    /// Returns `None` if the znode is up to date or a reconfiguration has replaced that membership.
    fn members(
        &self,
        config: &Config,
        ProposalContext { zxid, time, .. }: ProposalContext,
    ) -> Option<Txn> {
        if reconfig::agreed(&self.tree).is_some() {
            return None;
        }
        let members = config.members.as_ref()?;
        let text = |zxid| Data::from(members.shown_at(zxid).into_bytes());
        let shown = self.tree.node(CONFIG)?;
        (shown.data != (&text(shown.mzxid)).into()).then(|| {
            internal_txn(
                time,
                TxnBody::SetData {
                    path: CONFIG.to_owned(),
                    data: text(zxid),
                    // ZooKeeper gives this znode the version -1.
                    version: -1,
                },
            )
        })
    }

    fn close(&self, session: SessionId, cxid: i32, time: i64) -> Option<Txn> {
        let ephemerals = self.tree.ephemerals(session);
        let is_there = self.tree.sessions().contains_key(&session) || !ephemerals.is_empty();
        is_there.then_some(Txn {
            session,
            cxid,
            time,
            body: TxnBody::CloseSession { ephemerals },
            digest: None,
        })
    }
}

/// Returns the transaction that deletes an unused znode. The znode is checked again, because an
/// earlier write in the queue may have used it since the sweep.
fn delete_unused(config: &Config, clock: &Clock, tree: &Tree, path: String) -> Option<Txn> {
    let is_unused = tree
        .node(&path)
        .is_some_and(|node| cleanup::is_unused(config, clock, &path, &node));
    is_unused.then(|| internal_txn(clock.stamp_ms(), TxnBody::Delete { path }))
}
