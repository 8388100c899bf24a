//! The changes that the Zab actor makes to its durable state.
//!
//! The model has no actor. It offers each kind of change whenever the protocol could make it, so it
//! includes sequences that need several leaders and failures in an ensemble.

use crate::disk::payload::{Entry, Storage, entry_after, transactions};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{DiskState, EpochRecord, History, Snapshot};

/// One change to the durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Appends a transaction of the accepted epoch: a proposal, or a DIFF before the adoption.
    Append,
    /// Accepts the next epoch.
    Accept,
    /// Makes the accepted epoch the current epoch.
    Adopt,
    /// Removes this number of transactions (TRUNC).
    Truncate(usize),
    /// Replaces the only transaction of the last epoch with two of the epoch before it (TRUNC and
    /// DIFF). The log then continues below a zxid that was durable.
    Rewind,
    /// Replaces the history with a snapshot that has one more transaction (SNAP).
    Replace,
    /// Replaces the history with a snapshot that ends at a lower zxid. The protocol does not need
    /// this, but the store supports it.
    ReplaceWithOlder,
    /// Takes a snapshot that omits this number of transactions.
    Compact(usize),
    /// Changes the disk state.
    Mark(DiskState),
}

impl Change {
    pub const ALL: [Self; 13] = [
        Self::Append,
        Self::Accept,
        Self::Adopt,
        Self::Truncate(1),
        Self::Truncate(2),
        Self::Truncate(3),
        Self::Rewind,
        Self::Replace,
        Self::ReplaceWithOlder,
        Self::Compact(0),
        Self::Compact(1),
        Self::Mark(DiskState::Intact),
        Self::Mark(DiskState::Wiped),
    ];

    /// Returns the state after this change, or `None` if the change is not possible. The
    /// transactions up to `committed` cannot be truncated.
    pub fn apply(self, before: &Storage, committed: Zxid) -> Option<Storage> {
        let mut storage = before.clone();
        let mut all = transactions(&before.history);
        let accepted = before.accepted_epoch;
        let last = before.history.last_zxid();
        let is_synchronizing = accepted > before.current_epoch;
        // A leader does not truncate the transactions of its own epoch.
        let may_truncate = is_synchronizing && last.epoch() < accepted;
        let compacted = before.history.snapshot().zxid;
        match self {
            Self::Append if accepted.0 > 0 => {
                let Entry { zxid, txn } = next_entry(&mut storage, &all);
                storage.history.append(zxid, txn);
            }
            Self::Accept => storage.accepted_epoch = accepted.next()?,
            Self::Adopt if is_synchronizing => {
                record_epoch(&mut storage);
                storage.current_epoch = accepted;
            }
            Self::Truncate(count) if may_truncate => {
                all.truncate(all.len().checked_sub(count)?);
                let end = Some(end_of(&all)).filter(|end| *end >= committed.max(compacted))?;
                storage.history.truncate(end);
                storage.lineage = before.lineage.up_to(end);
            }
            Self::Rewind if last.counter() == 1 && all.len() > 1 => {
                storage = Self::Truncate(1).apply(before, committed)?;
                all.pop();
                for _ in 0..2 {
                    let entry = entry_after(&all, Zxid(end_of(&all).0 + 1));
                    storage.history.append(entry.zxid, entry.txn);
                    all.push(entry);
                }
            }
            Self::Replace if accepted.0 > 0 => {
                all.push(next_entry(&mut storage, &all));
                storage.history = History::from_snapshot(snapshot(all));
            }
            Self::ReplaceWithOlder if may_truncate => {
                all.retain(|entry| entry.zxid.epoch() < last.epoch());
                let zxid = Zxid(all.last()?.zxid.0 + 1);
                all.push(entry_after(&all, zxid));
                storage.history = History::from_snapshot(snapshot(all));
                let mut records = before.lineage.records().to_vec();
                records.retain(|record| record.epoch <= zxid.epoch());
                storage.lineage = before.lineage.with_records(records);
            }
            Self::Compact(omitted) => {
                all.truncate(all.len().checked_sub(omitted)?);
                let snapshot = Some(snapshot(all)).filter(|new| new.zxid > compacted)?;
                storage.history.compact(snapshot, 0, last);
            }
            Self::Mark(state) if state != before.disk_state => storage.disk_state = state,
            _ => return None,
        }
        Some(storage)
    }
}

/// Returns the snapshot that contains exactly these transactions.
pub fn snapshot(state: Vec<Entry>) -> Snapshot<Vec<Entry>> {
    let zxid = end_of(&state);
    Snapshot { zxid, state }
}

/// Returns the last zxid of the transactions.
pub fn end_of(entries: &[Entry]) -> Zxid {
    entries.last().map_or(Zxid::ZERO, |entry| entry.zxid)
}

/// Returns the next transaction of the accepted epoch, and adds that epoch to the lineage.
fn next_entry(storage: &mut Storage, all: &[Entry]) -> Entry {
    record_epoch(storage);
    let previous = end_of(all).max(Zxid::new(storage.accepted_epoch, 0));
    entry_after(all, Zxid(previous.0 + 1))
}

/// Records that the accepted epoch starts at the end of the history, unless it has transactions.
fn record_epoch(storage: &mut Storage) {
    let epoch = storage.accepted_epoch;
    let after = storage.history.last_zxid();
    if after.epoch() < epoch {
        storage.lineage = storage.lineage.begin(epoch_record(epoch, after));
    }
}

/// Returns the record of an epoch. Its numbers differ between decimal and hexadecimal notation.
pub fn epoch_record(epoch: Epoch, after: Zxid) -> EpochRecord {
    let id = EpochId {
        leader: ServerId(12),
        incarnation: u64::MAX - u64::from(epoch.0),
    };
    EpochRecord { epoch, id, after }
}
