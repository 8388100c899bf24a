//! The replicated log, against which trees and responses are checked.
//!
//! The oracle decides its content. On Zab, it only records what the servers have committed.

use crate::service::cache::Cached;
use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};
use keepright_engine::search::intern::Interned;
use keepright_engine::search::row::Row;
use keepright_service::leader::NO_CXID;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::Entry;
use std::sync::Arc;

/// A transaction with its zxid.
pub type Transaction = Entry<Arc<Txn>>;

pub type SharedLog = Interned<Cached<Log, LogCache>>;

/// The successors of a log.
#[derive(Default)]
pub struct LogCache(pub Row<SharedLog>);

/// The global state of the replicated log. Zab uses only the field `committed`.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// All committed transactions, in order.
    pub committed: Vec<Interned<Transaction>>,
    /// The latest leader's uncommitted proposals. The next election decides how many survive.
    pub in_flight: Vec<Interned<Transaction>>,
    /// The latest epoch.
    pub epoch: Epoch,
    /// The leader of the latest epoch, or `None` after it has crashed.
    pub leader: Option<ServerId>,
    /// The end of the epoch's initial history. Every follower in the epoch has the log up to here.
    pub initial: Zxid,
}

impl Log {
    pub fn last(&self) -> Zxid {
        self.committed.last().map_or(Zxid::ZERO, |entry| entry.zxid)
    }

    /// Returns the first committed transaction after `zxid`.
    pub fn next_after(&self, zxid: Zxid) -> Option<Interned<Transaction>> {
        // Most servers lack few transactions, so the search starts at the end.
        let later = self
            .committed
            .iter()
            .rev()
            .take_while(|entry| entry.zxid > zxid);
        later.last().copied()
    }

    /// Returns the tree that results from the committed transactions.
    pub fn tree(&self) -> Tree {
        let mut tree = Tree::default();
        for entry in &self.committed {
            let _ = tree.apply(entry.zxid, &entry.txn);
        }
        tree
    }
}

/// Returns whether a transaction closes a session because of its timeout.
pub fn is_expiry(entry: &Transaction) -> bool {
    entry.txn.cxid == NO_CXID && matches!(entry.txn.body, TxnBody::CloseSession { .. })
}

/// Returns whether a transaction is the result of a handshake.
pub fn is_handshake(txn: &Txn) -> bool {
    txn.cxid < 0 && txn.cxid != NO_CXID && txn.session != SessionId::default()
}
