//! Executes the clients' writes on the sequential specification, in the order of their commits.
//!
//! The specification executes the request, and not the transaction that the leader made from it. A
//! wrong decision of the leader therefore shows as a difference.

use keepright_data::jute::{KeeperWrite, Request, Response};
use keepright_data::znode::{ErrorCode, SessionId, Tree, Txn, TxnBody};
use keepright_server_models::reference::{Caller, Change, Features, ReferenceTree};
use keepright_types::Zxid;
use keepright_types::small::VecMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// A change that can fire watches, with its transaction and the time of the commit.
pub struct CommittedChange {
    pub change: Change,
    pub zxid: Zxid,
    pub at: Duration,
}

impl Display for CommittedChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Change { kind, path, .. } = &self.change;
        write!(f, "{kind:?} of {path} at {}", self.zxid)
    }
}

#[derive(Default)]
pub struct Specification {
    tree: ReferenceTree,
    /// The state after each transaction.
    trees: VecMap<Zxid, ReferenceTree>,
    /// The changes of all transactions, in order.
    pub changes: Vec<CommittedChange>,
    /// Whether the servers are so small that the leader may reject a write that needs space.
    pub is_limited: bool,
    /// The writes that are not committed, by session and xid.
    requests: VecMap<(SessionId, i32), (Caller, Request)>,
    /// The correct result of each committed write.
    pub results: VecMap<Zxid, Result<Response, ErrorCode>>,
}

impl Specification {
    /// Records a write that a client sends.
    pub fn on_write(&mut self, caller: Caller, xid: i32, request: &Request) {
        if !matches!(
            request,
            Request::Reconfig(_) | Request::MoveLeader { .. } | Request::EndSession { .. }
        ) {
            self.requests
                .insert((caller.session, xid), (caller, request.clone()));
        }
    }

    /// Returns the state after a committed transaction.
    pub fn tree_at(&self, zxid: Zxid) -> &ReferenceTree {
        &self.trees[&zxid]
    }

    /// Executes the cause of a transaction, and compares the result with the servers' `tree`.
    pub fn on_commit(
        &mut self,
        zxid: Zxid,
        txn: &Txn,
        tree: &Tree,
        at: Duration,
    ) -> Result<(), String> {
        let result = self.execute(zxid, txn, tree);
        let changes = self.tree.changes.drain(..);
        self.changes
            .extend(changes.map(|change| CommittedChange { change, zxid, at }));
        self.trees.insert(zxid, self.tree.clone());
        result
    }

    fn execute(&mut self, zxid: Zxid, txn: &Txn, tree: &Tree) -> Result<(), String> {
        self.tree.begin(zxid, txn.time);
        match self.requests.remove(&(txn.session, txn.cxid)) {
            Some((_, request))
                if self.is_limited && is_rejected(txn) && needs_space(tree, &request) => {}
            Some((caller, request)) => {
                self.results.insert(zxid, self.tree.write(caller, &request));
            }
            None => self.tree.apply_internal(txn.session, &txn.body),
        }
        self.tree.difference(tree).map_or(Ok(()), |difference| {
            Err(format!(
                "the tree at {zxid} contradicts the specification: {difference}"
            ))
        })
    }
}

/// Returns the sender of a request, with the settings of the simulated servers.
pub fn caller(session: SessionId, is_privileged: bool) -> Caller {
    Caller {
        session,
        is_privileged,
        is_superuser: false,
        features: Features {
            ephemerals: true,
            ttl: true,
            quotas: false,
        },
    }
}

/// Returns whether a leader has rejected a request because the ensemble is full.
pub fn is_rejected(txn: &Txn) -> bool {
    let full = Some(ErrorCode::SystemError);
    match &txn.body {
        TxnBody::FailedMulti(errors) => errors.contains(&full),
        body => *body == full.map_or(TxnBody::Noop, TxnBody::Error),
    }
}

/// Returns false for the writes of a cleanup: those that delete znodes, or at least half of a
/// value.
fn needs_space(tree: &Tree, request: &Request) -> bool {
    match request {
        Request::Create { .. } | Request::SetAcl { .. } | Request::RaiseCounter { .. } => true,
        Request::KeeperWrite(write) => matches!(write, KeeperWrite::CreateIfNotExists { .. }),
        Request::SetData { path, data, .. } => tree
            .node(path)
            .is_some_and(|node| 2 * data.len() > node.data.len()),
        Request::Multi(requests) => requests.iter().any(|it| needs_space(tree, it)),
        _ => false,
    }
}
