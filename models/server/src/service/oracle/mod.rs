//! The replication layer of the model `service`: an oracle in place of Zab.
//!
//! The oracle assumes only what the protocol models check:
//!
//! * Committed transactions form one sequence that is never lost.
//! * Each epoch has one leader, whose history has all committed transactions and possibly some
//!   earlier proposals.
//! * Every other server can lag by any amount.
//!
//! Spec: `spec/verification/service-model.md`.

mod actions;
pub mod catalogue;
mod families;
mod fault_free;
mod step;
mod timeouts;

pub use families::LONG_LISTING;

use crate::service::log::Log;
use keepright_data::znode::{Tree, Txn};
use keepright_service::jobs::Paused;
use keepright_service::reconfig::EnsembleStatus;
use keepright_service::replication::Replication;
use keepright_service::{Service, TreePayload};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{History, Snapshot};
use std::sync::Arc;

/// The time that passes before each sweep.
pub const SWEEP_MS: u32 = 300;

/// The TTL of the scenarios' TTL znodes.
pub const TTL_MS: i64 = 400;

/// The learners that count as synchronized when a leader compares digests. They do not run.
pub const LEARNERS: [ServerId; 3] = [ServerId(7), ServerId(8), ServerId(9)];

/// The production service with its copy of the log.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub copy: Copy,
    /// The service, or `None` while the server is down.
    pub service: Option<Service>,
    /// The jobs that wait for their timer.
    pub paused: Paused,
}

/// The role that a server assumes it has. It can be out of date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum BelievedRole {
    /// The server has no leader.
    #[default]
    Looking,
    /// The server follows this leader.
    Following(ServerId),
    /// The server leads.
    Leading,
}

/// One server's copy of the log. A follower's uncommitted transactions are omitted, because its
/// service never sees them.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Copy {
    /// The snapshot and the later transactions.
    pub history: History<TreePayload>,
    /// The last transaction that the server knows to be committed.
    pub committed: Zxid,
    /// The last epoch that the server has joined.
    pub epoch: Epoch,
    /// The role in that epoch.
    pub role: BelievedRole,
}

impl Copy {
    /// Takes a role in the log's epoch, and adopts the epoch's initial history on top of this
    /// server's snapshot.
    fn join(&mut self, log: &Log, role: BelievedRole) {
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
    /// The id of the server.
    pub me: ServerId,
    /// The server's copy of the log.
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

    fn history(&self) -> &History<TreePayload> {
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
