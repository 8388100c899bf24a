//! The history of transactions, and the differences (DIFF, TRUNC, SNAP) between two histories.
//!
//! A history keeps its transactions in zxid order. Compaction drops only transactions that the
//! snapshot covers.
//!
//! Spec: `spec/protocol/assumptions.md`. Departs from ZooKeeper: D08 in `spec/deviations.toml`.

use super::entries::Entries;
use super::membership::{Change, MembershipLog};
use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use keepright_types::quorum::Membership;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

/// The data that the protocol replicates. Zab treats it as opaque, except for membership changes.
pub trait Payload: Clone + Debug + PartialEq + Eq + Hash + 'static {
    /// A transaction.
    type Txn: Clone + Debug + PartialEq + Eq + Hash;
    /// The state that results from applying a prefix of the transactions. `Default` is the state
    /// before the first transaction. Cloning must be cheap, so use persistent collections.
    type Snapshot: Clone + Debug + Default + PartialEq + Eq + Hash;

    /// Describes a transaction in a few words, for logs and traces.
    fn describe(txn: &Self::Txn) -> String {
        format!("{txn:?}")
    }

    /// Returns the approximate size of a transaction in bytes, including its overhead in memory. It
    /// must not be zero, because all limits on transactions are limits on this size.
    fn weight(_: &Self::Txn) -> usize {
        1
    }

    /// Returns the approximate size of a snapshot in bytes.
    fn snapshot_weight(_: &Self::Snapshot) -> usize {
        0
    }

    /// Returns the membership change that a transaction makes, if any.
    fn change(_: &Self::Txn) -> Option<Change> {
        None
    }

    /// Returns the transaction that represents [`Change::Activate`], or `None` if the payload does
    /// not support reconfiguration.
    fn activation() -> Option<Self::Txn> {
        None
    }

    /// Returns a transaction that changes nothing, if there is one. The leader proposes it to
    /// confirm its leadership before it readmits a recovering voter.
    fn noop() -> Option<Self::Txn> {
        None
    }

    /// Returns the active membership in a snapshot, if the snapshot contains one.
    fn membership(_: &Self::Snapshot) -> Option<Membership> {
        None
    }
}

/// A payload whose transactions and snapshots can be serialized, as those of a real server must.
pub trait Serializable:
    Payload<Txn: Serialize + DeserializeOwned, Snapshot: Serialize + DeserializeOwned>
{
}

impl<P> Serializable for P where
    P: Payload<Txn: Serialize + DeserializeOwned, Snapshot: Serialize + DeserializeOwned>
{
}

/// A transaction with its zxid.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry<T> {
    /// The zxid that the leader assigned.
    pub zxid: Zxid,
    /// The transaction.
    pub txn: T,
}

/// The state of the service at one point in the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Snapshot<S> {
    /// The zxid of the last transaction that the state includes.
    pub zxid: Zxid,
    /// The state after that transaction.
    pub state: S,
}

/// A sequence of transactions, of which the oldest may have been compacted into a snapshot.
///
/// ```text
/// start          snapshot.zxid           last_zxid
///   |---- retained ----|--------------------|
/// ```
///
/// The history holds an entry for every transaction after `start`. The entries before the snapshot
/// are retained so that a learner that is slightly behind does not need the whole snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct History<P: Payload> {
    start: Zxid,
    entries: Entries<P::Txn>,
    /// The snapshot is shared, because each pending save holds a copy of the history.
    snapshot: Arc<Snapshot<P::Snapshot>>,
    /// An index of the memberships in the snapshot and the entries. `None` if there are none.
    pub(crate) membership_log: Option<Arc<MembershipLog>>,
}

/// Returns the number of transactions to retain from before a snapshot: at most `limit`, with at
/// most `max_bytes` in total. `latest` yields those transactions, newest first.
pub fn retained<'a, P: Payload>(
    latest: impl Iterator<Item = &'a Entry<P::Txn>>,
    limit: usize,
    max_bytes: usize,
) -> usize {
    let sizes = latest.take(limit).map(|entry| P::weight(&entry.txn));
    let sums = sizes.scan(0, |sum: &mut usize, size| {
        *sum = sum.saturating_add(size);
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= max_bytes).count()
}

impl<P: Payload> Default for History<P> {
    fn default() -> Self {
        Self::from_snapshot(Snapshot {
            zxid: Zxid::ZERO,
            state: P::Snapshot::default(),
        })
    }
}

impl<P: Payload> History<P> {
    /// Creates a history that consists only of a snapshot.
    pub fn from_snapshot(snapshot: impl Into<Arc<Snapshot<P::Snapshot>>>) -> Self {
        let snapshot = snapshot.into();
        Self {
            start: snapshot.zxid,
            entries: Vector::new().into(),
            membership_log: MembershipLog::of::<P>(&snapshot.state, std::iter::empty()),
            snapshot,
        }
    }

    /// Creates a history from a snapshot and the `entries` after `start`, as read from a disk.
    ///
    /// Returns `None` if the zxids of the entries do not strictly increase from `start`, or if the
    /// snapshot's zxid is neither `start` nor the zxid of an entry.
    pub fn from_parts(
        start: Zxid,
        entries: Vector<Entry<P::Txn>>,
        snapshot: impl Into<Arc<Snapshot<P::Snapshot>>>,
    ) -> Option<Self> {
        let snapshot = snapshot.into();
        let ordered = entries
            .iter()
            .try_fold(start, |previous, entry| {
                (entry.zxid > previous).then_some(entry.zxid)
            })
            .is_some();
        let later = entries.iter().filter(|entry| entry.zxid > snapshot.zxid);
        let history = Self {
            start,
            membership_log: MembershipLog::of::<P>(&snapshot.state, later),
            entries: entries.into(),
            snapshot,
        };
        (ordered && history.contains(history.snapshot.zxid)).then_some(history)
    }

    /// Returns the zxid of the last transaction, or [`Zxid::ZERO`] if the history is empty.
    pub fn last_zxid(&self) -> Zxid {
        self.entries.end().unwrap_or(self.start)
    }

    /// Returns the zxid before the first entry. Transactions up to it exist only in the snapshot.
    pub fn start(&self) -> Zxid {
        self.start
    }

    /// Returns the transactions after [`Self::start`], in order.
    pub fn entries(&self) -> &Vector<Entry<P::Txn>> {
        &self.entries
    }

    /// Returns the latest snapshot.
    pub fn snapshot(&self) -> &Snapshot<P::Snapshot> {
        &self.snapshot
    }

    /// Returns whether `zxid` is the start or the zxid of an entry.
    pub fn contains(&self, zxid: Zxid) -> bool {
        zxid == self.start || self.position(zxid).is_ok()
    }

    /// Returns whether `zxid` is in the history or precedes its start. In the second case the
    /// snapshot is assumed to include it.
    pub fn covers(&self, zxid: Zxid) -> bool {
        self.floor(zxid).is_none_or(|floor| floor == zxid)
    }

    /// Returns the highest zxid in this history that does not exceed `zxid`, or `None` if `zxid`
    /// precedes the start.
    pub fn floor(&self, zxid: Zxid) -> Option<Zxid> {
        match self.index_after(zxid) {
            0 => (zxid >= self.start).then_some(self.start),
            count => Some(self.entries[count - 1].zxid),
        }
    }

    /// Returns the transactions after `zxid`, in order. Finding the first one takes no linear scan.
    pub fn after(&self, zxid: Zxid) -> impl Iterator<Item = &Entry<P::Txn>> {
        // A caller that is up to date asks this in every step, so the empty case must be cheap.
        let later = self.last_zxid() > zxid;
        let later = later.then(|| self.entries.focus().narrow(self.index_after(zxid)..));
        later.into_iter().flatten()
    }

    /// Returns the transactions up to `zxid`, newest first.
    pub fn newest_first(&self, zxid: Zxid) -> impl Iterator<Item = &Entry<P::Txn>> {
        let count = self.index_after(zxid);
        (0..count).rev().map(|index| &self.entries[index])
    }
    /// Appends a transaction.
    ///
    /// # Panics
    /// Panics if `zxid` is not greater than the last zxid.
    pub fn append(&mut self, zxid: Zxid, txn: P::Txn) {
        assert!(
            zxid > self.last_zxid(),
            "{zxid} appended after {}",
            self.last_zxid()
        );
        if let Some(change) = P::change(&txn) {
            MembershipLog::push(&mut self.membership_log, zxid, change);
        }
        self.entries.push(Entry { zxid, txn });
    }

    /// Appends an entry without checking its order or indexing a membership change. The protocol
    /// never calls this. It lets the model checker represent corrupt histories.
    pub fn append_unchecked(&mut self, entry: Entry<P::Txn>) {
        self.entries.push(entry);
    }

    /// Removes all transactions after `zxid`.
    ///
    /// # Panics
    /// Panics if `zxid` precedes the snapshot, which contains only committed transactions.
    pub fn truncate(&mut self, zxid: Zxid) {
        assert!(
            zxid >= self.snapshot.zxid,
            "truncating to {zxid}, before the snapshot"
        );
        self.entries.truncate(self.index_after(zxid));
        MembershipLog::truncate(&mut self.membership_log, zxid);
    }

    /// Installs a newer snapshot of this history and drops the entries that it covers. Keeps the
    /// last `retain` of them and all entries after `keep_after`.
    ///
    /// # Panics
    /// Panics if the snapshot's zxid is not in this history.
    pub fn compact(&mut self, snapshot: Snapshot<P::Snapshot>, retain: usize, keep_after: Zxid) {
        assert!(
            self.contains(snapshot.zxid),
            "the snapshot at {} does not belong to this history",
            snapshot.zxid
        );
        let unneeded = self.index_after(snapshot.zxid).saturating_sub(retain);
        let drop = unneeded.min(self.index_after(keep_after));
        if drop > 0 {
            self.start = self.entries[drop - 1].zxid;
            self.entries.skip(drop);
        }
        self.snapshot = snapshot.into();
        self.membership_log =
            MembershipLog::of::<P>(&self.snapshot.state, self.after(self.snapshot.zxid));
    }

    /// Returns the index of the entry with this zxid, or as the error the index at which it would
    /// be inserted.
    ///
    /// Most lookups are in the last epoch, whose counters are consecutive. In that case the index
    /// is computed and only verified. Other lookups use a binary search.
    fn position(&self, zxid: Zxid) -> Result<usize, usize> {
        let end = self.entries.len();
        let Some(last) = self.entries.end() else {
            return Err(0);
        };
        if last < zxid {
            return Err(end);
        }
        if last.epoch() == zxid.epoch() {
            let back = (last.counter() - zxid.counter()) as usize + 1;
            let guess = end.checked_sub(back);
            let is_there = |at: &usize| self.entries.get(*at).is_some_and(|e| e.zxid == zxid);
            if let Some(at) = guess.filter(is_there) {
                return Ok(at);
            }
        }
        self.entries.binary_search_by_key(&zxid, |e| e.zxid)
    }

    /// Returns the index of the first entry after `zxid`.
    fn index_after(&self, zxid: Zxid) -> usize {
        match self.position(zxid) {
            Ok(index) => index + 1,
            Err(index) => index,
        }
    }
}

/// One step that brings a history closer to another: ZooKeeper's DIFF, TRUNC or SNAP.
///
/// DIFF and TRUNC name the zxid at which they start. A receiver whose history ends elsewhere
/// ignores them, which protects it from delayed and duplicated steps.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub enum Difference<P: Payload> {
    /// Appends transactions.
    Diff {
        /// The zxid at which the receiver's history must end.
        after: Zxid,
        /// The transactions to append.
        entries: Vec<Entry<P::Txn>>,
    },
    /// Removes transactions that the sender does not have.
    Trunc {
        /// The zxid at which the receiver's history must end.
        from: Zxid,
        /// The receiver removes everything after this zxid. If it does not have this zxid, its
        /// history then ends earlier, and it needs another step.
        to: Zxid,
    },
    /// Replaces the whole history.
    Snap {
        /// The sender's snapshot.
        snapshot: Arc<Snapshot<P::Snapshot>>,
        /// The transactions after the snapshot.
        entries: Vec<Entry<P::Txn>>,
    },
}

impl<P: Payload> History<P> {
    /// Returns the next step that brings a history that ends at `last` toward this history up to
    /// `end`. Returns `None` if `last` is in this history and does not precede `end`.
    ///
    /// The last zxid is enough to choose the step, because two histories that contain the same zxid
    /// agree on all transactions up to it.
    pub fn difference(&self, last: Zxid, end: Zxid) -> Option<Difference<P>> {
        let up_to_end = |after| -> Vec<_> {
            self.after(after)
                .take_while(|entry| entry.zxid <= end)
                .cloned()
                .collect()
        };
        if self.contains(last) {
            (last < end).then(|| Difference::Diff {
                after: last,
                entries: up_to_end(last),
            })
        } else if let Some(to) = self.floor(last) {
            Some(Difference::Trunc { from: last, to })
        } else {
            let snapshot = self.snapshot.clone();
            Some(Difference::Snap {
                entries: up_to_end(snapshot.zxid),
                snapshot,
            })
        }
    }

    /// Returns a SNAP that contains only the snapshot.
    pub fn up_to_snapshot(&self) -> Difference<P> {
        Difference::Snap {
            snapshot: self.snapshot.clone(),
            entries: Vec::new(),
        }
    }

    /// Returns a SNAP that contains the snapshot and all later transactions.
    pub fn whole(&self) -> Difference<P> {
        Difference::Snap {
            snapshot: self.snapshot.clone(),
            entries: self.after(self.snapshot.zxid).cloned().collect(),
        }
    }

    /// Returns the history that results from applying `step` to this one. Returns `None` if the
    /// step does not start at the end of this history, has entries out of order, truncates a part
    /// of the snapshot, or would remove the transaction `committed`.
    pub fn apply(&self, step: &Difference<P>, committed: Zxid) -> Option<Self> {
        let mut result = self.clone();
        let entries = match step {
            Difference::Diff { after, entries } => {
                if *after != self.last_zxid() {
                    return None;
                }
                entries
            }
            Difference::Trunc { from, to } => {
                if *from != self.last_zxid() {
                    return None;
                }
                let floor = self.floor(*to).filter(|zxid| *zxid >= self.snapshot.zxid)?;
                result.truncate(floor);
                &Vec::new()
            }
            Difference::Snap { snapshot, entries } => {
                result = Self::from_snapshot(snapshot.clone());
                entries
            }
        };
        for Entry { zxid, txn } in entries {
            if *zxid <= result.last_zxid() {
                return None;
            }
            result.append(*zxid, txn.clone());
        }
        result.covers(committed).then_some(result)
    }
}
