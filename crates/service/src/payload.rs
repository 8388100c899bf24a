//! The transactions and snapshots that Zab replicates for the service.

use keepright_data::members::Members;
use keepright_data::znode::{CONFIG, SessionId, Tree, Txn, TxnBody};
use keepright_types::quorum::Membership;
use keepright_zab::{Change, Payload};
use std::sync::Arc;

/// The cxid of transactions that no connection waits for.
pub const NO_CXID: i32 = i32::MIN;

/// The approximate size in bytes of a transaction without its paths and data.
pub(crate) const TXN_OVERHEAD_BYTES: usize = 128;
/// Returns a transaction that no client has requested.
pub(crate) fn internal_txn(time: i64, body: TxnBody) -> Txn {
    new_txn(SessionId::default(), NO_CXID, time, body)
}

/// The payload that Zab replicates in a server: ZooKeeper's transactions and data tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TreePayload;

impl Payload for TreePayload {
    /// Transactions are shared. Each save holds a clone of the history, so the next append copies
    /// part of it.
    type Txn = Arc<Txn>;
    type Snapshot = Tree;

    fn describe(txn: &Arc<Txn>) -> String {
        txn.body.to_string()
    }

    #[inline]
    fn weight(txn: &Arc<Txn>) -> usize {
        txn.body.weight() + TXN_OVERHEAD_BYTES
    }

    fn snapshot_weight(tree: &Tree) -> usize {
        usize::try_from(tree.approximate_data_size()).unwrap_or(usize::MAX)
    }

    #[inline]
    fn change(txn: &Arc<Txn>) -> Option<Change> {
        change(&txn.body)
    }

    fn activation() -> Option<Arc<Txn>> {
        Some(Arc::new(internal_txn(0, TxnBody::Activate)))
    }

    fn noop() -> Option<Arc<Txn>> {
        Some(Arc::new(internal_txn(0, TxnBody::Noop)))
    }

    fn membership(tree: &Tree) -> Option<Membership> {
        Some(agreed(tree)?.membership().clone())
    }
}

/// Returns a transaction without a digest.
pub(crate) fn new_txn(session: SessionId, cxid: i32, time: i64, body: TxnBody) -> Txn {
    Txn {
        session,
        cxid,
        time,
        body,
        digest: None,
    }
}

/// Returns the membership that a reconfiguration has stored in the tree, or `None` if the
/// initial membership still applies.
pub fn agreed(tree: &Tree) -> Option<Members> {
    read(published(tree)?)
}

/// Returns the data of `/zookeeper/config` if a server has written it. A server gives that znode
/// the version -1, which never results from the write of a client.
pub fn published(tree: &Tree) -> Option<&[u8]> {
    let node = tree.node(CONFIG).filter(|node| node.version == -1)?;
    Some(node.data.bytes())
}

/// Returns the membership change that a transaction makes, if any.
pub fn change(body: &TxnBody) -> Option<Change> {
    match body {
        TxnBody::Activate => Some(Change::Activate),
        _ => Some(Change::Propose(listed(body)?.membership().clone())),
    }
}

/// Returns the membership that a transaction proposes.
pub(crate) fn listed(body: &TxnBody) -> Option<Members> {
    match body {
        TxnBody::Reconfigure { data } => read(data),
        _ => None,
    }
}

/// Parses a membership that a keepright reconfiguration wrote. Returns `None` for any other data,
/// such as a list that ZooKeeper wrote or a copy of the configured membership.
fn read(data: &[u8]) -> Option<Members> {
    parse(data).filter(|members| members.version().is_some())
}

/// Parses the data of `/zookeeper/config`.
pub(crate) fn parse(data: &[u8]) -> Option<Members> {
    Members::parse(std::str::from_utf8(data).ok()?).ok()
}
