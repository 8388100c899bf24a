//! The durable state of a server: its epochs and its history.
//!
//! Spec: `spec/protocol/assumptions.md`.

use super::corruption::{Corruption, Gap, Run};
use super::disks::DiskId;
use super::lineage::{EnsembleId, EpochRecord, HistoryId, Lineage};
use super::log::{History, Payload, Snapshot};
use super::membership::VoterConfig;
use keepright_types::quorum::Membership;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The part of a server's state that survives a crash.
///
/// Cloning is O(1). The runtime keeps the previous value and compares it with the next one to find
/// out what it has to write.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Storage<P: Payload> {
    /// The highest epoch that this server has promised to a leader (the paper's `f.p`).
    pub accepted_epoch: Epoch,
    /// The last epoch whose initial history this server has adopted (the paper's `f.a`).
    pub current_epoch: Epoch,
    /// The logged transactions (the paper's `h.f`).
    pub history: History<P>,
    /// The ensemble id, the initial membership, and the newest epochs that have transactions in the
    /// history, followed by the current epoch.
    pub lineage: Lineage,
    /// Whether the disk holds everything that this server has ever promised.
    pub disk_state: DiskState,
    /// The identity of this disk. Without one, its return after a replacement is not detected.
    pub disk_id: DiskId,
    /// A random id that the runtime generates at startup and does not store. It identifies the
    /// epochs that this process starts. Zero disables epoch ids.
    pub incarnation: u64,
    /// The rest of the history, if recovery could read only the prefix in `history`. The actor
    /// [repairs](crate::extensions::repair) it before it takes part in the protocol.
    pub corruption: Option<Arc<Corruption<P>>>,
}

impl<P: Payload> Storage<P> {
    /// Prepares a recovered storage for a new process, which has generated the number `random`.
    /// That number becomes the incarnation id, and also the id of a disk that has none yet.
    pub fn for_process(mut self, random: u64) -> Self {
        self.incarnation = random.max(1);
        if self.disk_id == DiskId::NONE {
            self.disk_id = DiskId::new(random);
        }
        self
    }

    /// Returns the id of any epoch that this process starts as the server `me`.
    pub fn epoch_id(&self, me: ServerId) -> EpochId {
        match self.incarnation {
            0 => EpochId::NONE,
            incarnation => EpochId {
                leader: me,
                incarnation,
            },
        }
    }

    /// Returns the current epoch and last zxid, which decide whose history is the most recent.
    pub fn summary(&self) -> StateSummary {
        StateSummary {
            current_epoch: self.current_epoch,
            last_zxid: self.end(),
        }
    }

    /// Returns the membership before the first reconfiguration. The `configured` one applies only
    /// until a leader has stored one.
    pub fn initial_membership<'a>(&'a self, configured: &'a Membership) -> &'a Membership {
        self.lineage.initial_membership().unwrap_or(configured)
    }

    /// Returns the voter configuration at the end of the history.
    pub fn voter_config<'a>(&'a self, configured: &'a Membership) -> VoterConfig<'a> {
        self.history
            .voter_config(self.initial_membership(configured))
    }

    /// Returns whether the data determines the voters, so that no configuration file does.
    pub fn has_membership(&self) -> bool {
        self.lineage.initial_membership().is_some() || self.history.is_reconfigured()
    }

    /// Returns the lineage that this server reports to peers: only the epochs that have
    /// transactions in its history.
    pub fn known_lineage(&self) -> Lineage {
        self.lineage.up_to(self.history.last_zxid())
    }

    /// Returns whether the history ends with transactions of the epoch with this number and id.
    /// Only that epoch's leader creates such transactions, so the history is then a prefix of that
    /// leader's history.
    pub fn has_entries_of(&self, epoch: Epoch, id: EpochId) -> bool {
        let is_same = |record: &EpochRecord| (record.epoch, record.id) == (epoch, id);
        id != EpochId::NONE && self.known_lineage().last().is_some_and(is_same)
    }

    /// Returns the record of the current epoch if the history lacks a part of that epoch's initial
    /// history. A server must not start from such a storage.
    pub fn incomplete_epoch(&self) -> Option<&EpochRecord> {
        self.lineage
            .last()
            .filter(|record| record.epoch == self.current_epoch && self.end() < record.after)
    }

    /// Returns whether this storage proves that an ensemble exists. It does if it has a
    /// transaction, or if it records that an epoch was established.
    pub fn has_data(&self) -> bool {
        let was_established = self.disk_state == DiskState::Intact && self.current_epoch > Epoch(0);
        was_established || self.end() > Zxid::ZERO
    }

    /// Returns whether the server is a full member of an ensemble or of an attempt to start one.
    /// Until then, the bootstrap rule (`spec/extensions/bootstrap.md`) applies to it.
    pub fn has_joined(&self) -> bool {
        let has_begun = self.current_epoch > Epoch(0) || self.has_data();
        has_begun && self.disk_state.has_all_promises(self.current_epoch)
    }

    /// Returns the id of this server's ensemble, or `None` while no id is binding.
    pub fn ensemble(&self) -> Option<EnsembleId> {
        self.history_id().ensemble()
    }

    /// Returns the identity of the history, for comparison with other histories.
    pub fn history_id(&self) -> HistoryId<'_> {
        HistoryId {
            lineage: &self.lineage,
            last: self.end(),
        }
    }
}

/// A history with [`Corruption`].
impl<P: Payload> Storage<P> {
    /// Returns the zxid of the last transaction, even if that transaction is unreadable.
    pub fn end(&self) -> Zxid {
        match &self.corruption {
            None => self.history.last_zxid(),
            Some(corruption) => corruption.end,
        }
    }

    /// Returns the unreadable parts of the history, in order.
    pub fn gaps(&self) -> Vec<Gap> {
        let runs = self
            .corruption
            .iter()
            .flat_map(|corruption| &corruption.runs);
        let starts = [self.history.last_zxid()].into_iter();
        let starts = starts.chain(runs.clone().map(Run::last_zxid));
        let ends = runs.map(|run| run.after).chain([self.end()]);
        let gaps = starts.zip(ends).filter(|(after, through)| after < through);
        gaps.map(|(after, through)| Gap { after, through })
            .collect()
    }

    /// Returns all intact transactions of the log, in order.
    pub fn intact_runs(&self) -> impl Iterator<Item = Run<P::Txn>> {
        let first = Run {
            after: self.history.start(),
            entries: self.history.entries().clone(),
        };
        let later = self
            .corruption
            .iter()
            .flat_map(|corruption| &corruption.runs);
        [first].into_iter().chain(later.cloned())
    }

    /// Returns the highest zxid of the history that does not exceed `zxid`, if it is known. Unlike
    /// [`History::floor`], this also considers compacted and unreadable transactions.
    pub(crate) fn floor(&self, zxid: Zxid) -> Option<Zxid> {
        if zxid >= self.end() {
            return Some(self.end());
        }
        let next = match self.intact_runs().find(|run| zxid <= run.last_zxid()) {
            Some(run) if run.after <= zxid => {
                let index = run.count_up_to(zxid).checked_sub(1);
                return Some(index.map_or(run.after, |index| run.entries[index].zxid));
            }
            Some(run) => run.after,
            None => self.end(),
        };
        let epoch_ends = self.lineage.records().iter().map(|record| record.after);
        let next = epoch_ends.filter(|end| *end >= zxid).fold(next, Zxid::min);
        // A history that has a transaction also has all earlier ones of the same epoch.
        if zxid.epoch() == next.epoch() || zxid == Zxid::ZERO {
            return Some(zxid);
        }
        // Otherwise epochs without a record can lie between `zxid` and `next`.
        let record = self.lineage.epoch_of(zxid)?;
        (record.epoch > zxid.epoch()).then_some(record.after)
    }

    /// Returns the parts of `runs` that lie in the gaps.
    pub fn missing_parts(&self, runs: impl IntoIterator<Item = Run<P::Txn>>) -> Vec<Run<P::Txn>> {
        let gaps = self.gaps();
        let mut parts = Vec::new();
        for run in runs {
            let first = gaps.partition_point(|gap| gap.through <= run.after);
            let overlapping = gaps[first..]
                .iter()
                .take_while(|gap| gap.after < run.last_zxid());
            parts.extend(overlapping.map(|gap| run.within(*gap)));
        }
        parts
    }

    /// Adds the missing transactions of `runs`, which belong to this history and do not overlap.
    pub fn fill_gaps(&mut self, runs: impl IntoIterator<Item = Run<P::Txn>>) {
        let parts = self.missing_parts(runs);
        if !parts.is_empty() {
            let mut corruption = self.take_corruption();
            corruption.runs.extend(parts);
            corruption
                .runs
                .sort_by_key(|run| (run.after, run.last_zxid()));
            self.set_corruption(corruption);
        }
    }

    /// Replaces everything up to a snapshot that is beyond the start of the first gap.
    pub(crate) fn restore_snapshot(&mut self, snapshot: Arc<Snapshot<P::Snapshot>>) {
        let corruption = self.take_corruption();
        self.history = History::from_snapshot(snapshot);
        self.set_corruption(corruption);
    }

    /// Removes everything after the transaction `end`, which must not precede the snapshot.
    pub(crate) fn discard_after(&mut self, end: Zxid) {
        let mut runs = self.take_corruption().runs;
        runs.retain(|run| run.after < end);
        if let Some(run) = runs.last_mut() {
            run.entries.truncate(run.count_up_to(end));
        }
        self.history.truncate(end);
        self.lineage = self.lineage.up_to(end);
        self.set_corruption(Corruption { runs, end });
    }

    /// Appends the runs that continue the history, and records the rest of `corruption`, if any.
    pub fn set_corruption(&mut self, mut corruption: Corruption<P>) {
        let history = &mut self.history;
        corruption.runs.retain(|run| {
            let last = history.last_zxid();
            if run.after > last {
                return true;
            }
            for entry in run.entries.iter().filter(|entry| entry.zxid > last) {
                history.append(entry.zxid, entry.txn.clone());
            }
            false
        });
        self.corruption = (history.last_zxid() < corruption.end).then(|| Arc::new(corruption));
    }

    fn take_corruption(&mut self) -> Corruption<P> {
        Arc::unwrap_or_clone(self.corruption.take().expect("the storage must be corrupt"))
    }
}

impl<P: Payload> Default for Storage<P> {
    fn default() -> Self {
        Self {
            accepted_epoch: Epoch(0),
            current_epoch: Epoch(0),
            history: History::default(),
            lineage: Lineage::default(),
            disk_state: DiskState::default(),
            disk_id: DiskId::NONE,
            incarnation: 0,
            corruption: None,
        }
    }
}

/// Whether a disk holds everything that its server has ever promised and acknowledged. See
/// `spec/extensions/lineage.md`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DiskState {
    /// The disk holds everything, and an epoch has been established since the disk was new.
    #[default]
    Intact,
    /// The disk was empty at startup, and it is unknown whether it held data before. The server
    /// counts toward a quorum if no other server in the discovery has data either.
    New,
    /// The disk was empty while other servers had data, or while `db.autocreate` was false. The
    /// server counts toward a quorum only after a leader has readmitted it, or if all voters start
    /// an empty ensemble together.
    Wiped,
}

impl DiskState {
    /// Returns whether a disk in this state holds all promises of its server. A new disk does once
    /// it has adopted an epoch without being classified as wiped.
    pub fn has_all_promises(self, current_epoch: Epoch) -> bool {
        match self {
            Self::Intact => true,
            Self::New => current_epoch > Epoch(0),
            Self::Wiped => false,
        }
    }
}

/// The facts about a [`Storage`] that a server may report once that storage is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DurableMark {
    /// The accepted epoch.
    pub accepted_epoch: Epoch,
    /// The current epoch.
    pub current_epoch: Epoch,
    /// The last zxid of the history.
    pub last_zxid: Zxid,
    /// Whether the disk is marked as [`DiskState::Wiped`].
    pub is_wiped: bool,
}

impl<P: Payload> From<&Storage<P>> for DurableMark {
    fn from(storage: &Storage<P>) -> Self {
        Self {
            accepted_epoch: storage.accepted_epoch,
            current_epoch: storage.current_epoch,
            last_zxid: storage.history.last_zxid(),
            is_wiped: storage.disk_state == DiskState::Wiped,
        }
    }
}

/// The current epoch and last zxid of a server, as in ZooKeeper's class of the same name. The
/// greater summary describes the more recent history.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct StateSummary {
    /// The server's current epoch, which is compared first.
    pub current_epoch: Epoch,
    /// The last zxid of the server's history.
    pub last_zxid: Zxid,
}
