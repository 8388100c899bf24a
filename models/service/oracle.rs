//! The oracle that replaces Zab in the service model.
//!
//! The oracle assumes only what the protocol models check:
//!
//! * Committed transactions form one sequence that is never lost.
//! * Each epoch has one leader, whose history has all committed transactions and possibly some
//!   earlier proposals.
//! * Every other server can lag by any amount.
//!
//! Spec: `spec/service/service.md`.

use search::intern::Interned;
use service::ZooKeeper;
use service::reconfig::EnsembleStatus;
use service::replication::Replication;
use std::sync::Arc;
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, History, Snapshot};
use znode::{Tree, Txn};

/// A transaction with its zxid.
pub type Transaction = Entry<Arc<Txn>>;

/// The learners that count as synchronized when a leader compares digests. They do not run.
pub const LEARNERS: [ServerId; 3] = [ServerId(7), ServerId(8), ServerId(9)];

/// The global state of the replicated log.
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

/// The role that a server assumes it has. It can be out of date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum BelievedRole {
    #[default]
    Looking,
    Following(ServerId),
    Leading,
}

/// One server's copy of the log. A follower's uncommitted transactions are omitted, because its
/// service never sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Copy {
    pub history: History<ZooKeeper>,
    pub committed: Zxid,
    pub epoch: Epoch,
    pub role: BelievedRole,
}

impl Copy {
    /// Takes a role in the log's epoch, and adopts the epoch's initial history on top of this
    /// server's snapshot.
    pub fn join(&mut self, log: &Log, role: BelievedRole) {
        (self.epoch, self.role) = (log.epoch, role);
        let end = log.initial.max(self.committed);
        let start = self.history.start();
        let entries = log.committed.iter().map(|entry| entry.get());
        let entries = entries.filter(|entry| entry.zxid > start && entry.zxid <= end);
        let snapshot = self.history.snapshot().clone();
        self.history = History::from_parts(start, entries.cloned().collect(), snapshot)
            .expect("the snapshot is part of the committed history");
        self.committed = end;
    }
}

/// The model's replacement for Zab, as one server's service sees it during a step.
pub struct Oracle<'a> {
    pub me: ServerId,
    pub copy: &'a mut Copy,
}

impl Replication for Oracle<'_> {
    fn committed(&self) -> Zxid {
        self.copy.committed
    }

    fn leader(&self) -> Option<ServerId> {
        match self.copy.role {
            BelievedRole::Looking => None,
            BelievedRole::Following(leader) => Some(leader),
            BelievedRole::Leading => Some(self.me),
        }
    }

    fn epoch(&self) -> Epoch {
        self.copy.epoch
    }

    fn history(&self) -> &History<ZooKeeper> {
        &self.copy.history
    }

    fn next_zxid(&self) -> Option<Zxid> {
        let last = self.copy.history.last_zxid();
        let epoch = self.copy.epoch;
        let counter = last.max(Zxid::new(epoch, 0)).counter();
        let leads = self.copy.role == BelievedRole::Leading;
        leads.then(|| Zxid::new(epoch, counter + 1))
    }

    /// No scenario changes the membership. The protocol models check reconfiguration.
    fn ensemble(&self) -> EnsembleStatus {
        EnsembleStatus {
            synchronized: LEARNERS.into_iter().chain([self.me]).collect(),
            ..EnsembleStatus::default()
        }
    }

    fn propose(&mut self, txns: Vec<Arc<Txn>>) {
        for txn in txns {
            if let Some(zxid) = self.next_zxid() {
                self.copy.history.append(zxid, txn);
            }
        }
    }

    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        let keep_after = snapshot.zxid;
        self.copy.history.compact(snapshot, 0, keep_after);
    }
}
