//! Making saves durable.
//!
//! Spec: `spec/6-server.md`, "Storage". What it must never do: leave the directory, at any moment, in
//! a state from which recovery would build what was neither the save before nor a step on the way to
//! the one after.
//!
//! The order within one save, and why a crash between two steps is safe:
//!
//! 1. Everything before is flushed. So what is on disk is always a prefix of the saves.
//! 2. The accepted epoch. It is a promise that binds this server alone: to keep it too early harms
//!    nobody.
//! 3. The history. Transactions that it no longer holds are removed, from the last one backwards,
//!    durably, before any is appended: at each moment the log is a prefix of the old history or of
//!    the new one. If the log has nothing of use (SNAP), the snapshot is written and flushed under
//!    a name that recovery ignores; then an order to replace is written, which is the moment of
//!    change; then the snapshot gets its name, the old logs and snapshots go, and the order last.
//!    Recovery begins by carrying out an order that it finds, so no tail of an old log outlives it.
//! 4. The lineage, which names the epochs of the history, changes with it. An epoch that goes on from what is removed goes
//!    before the removal: a history that ends before its current epoch has begun looks like one of which the end is missing, and
//!    the start would be refused. What is appended has its name before. An order to replace holds the names, too: with those of the
//!    old history the new one would be taken for another than it is.
//! 5. The current epoch, after a flush: it vouches for the history.
//!
//! What may be found between two steps is said by [`zab::torn`], for the tests of this store and for the checker.
//!
//! Consecutive saves that only append share one flush.
//!
//! A newer snapshot of the same history delays nothing, for the log still covers it: see
//! [`super::writer`].
//!
//! Departs from ZooKeeper: D22 in `spec/deviations.toml`.

use super::diff::{LogChange, diff};
use super::disk::Disk;
use super::flushed::Flushed;
use super::format::{Codec, append_record};
use super::lineage;
use super::place::leads_to;
use super::reach::{self, Reach};
use super::recovery::{end_of, epoch_file, finish_replacement};
use super::save::Save;
use super::sealed::seal;
use super::segment::Segment;
use super::snapshots;
use super::{Layout, StorageError};
use std::path::PathBuf;
use types::{Epoch, Zxid};
use zab::{DiskState, Entry, History, Lineage, Payload, Snapshot, Storage};

/// A new log file is begun when one has grown to this, in bytes.
const SEGMENT: u64 = 64 << 20;
/// So much is gathered before it is handed to the operating system, in bytes.
const GATHERED: usize = 1 << 20;

pub(super) struct Store<P: Payload, C> {
    pub(super) layout: Layout,
    pub(super) codec: C,
    pub(super) disk: Disk,
    /// The save that was taken last.
    saved: Storage<P>,
    /// How far the history reaches, as the disk says.
    reached: Reach,
    flushed: Flushed,
    /// The last transaction that was taken.
    end: Zxid,
    log: Option<Segment>,
    /// Records that are not yet written.
    gathered: Vec<u8>,
    /// A snapshot that the history took in since it was last asked for.
    snapshot_due: Option<Snapshot<P::Snapshot>>,
    /// The history before it. To drop a hundred thousand transactions and what only the old snapshot held takes so long that writes
    /// would wait for it.
    pub(super) outdated: Option<History<P>>,
}

impl<P: Payload, C: Codec<P>> Store<P, C> {
    /// The store of a directory from which `saved` was recovered.
    pub(super) fn new(
        layout: Layout,
        codec: C,
        disk: Disk,
        saved: Storage<P>,
    ) -> Result<Self, StorageError> {
        let end = saved.history.last_zxid();
        Ok(Self {
            flushed: Flushed::open(&layout, end)?,
            layout,
            codec,
            disk,
            reached: Reach::of(&saved),
            end,
            saved,
            log: None,
            gathered: Vec::new(),
            snapshot_due: None,
            outdated: None,
        })
    }

    pub(super) fn saved(&self) -> &Storage<P> {
        &self.saved
    }

    /// Makes saves durable by one flush, and says how many they were. `settle` is called before transactions are removed: then no
    /// snapshot may be on its way.
    pub(super) fn save_all(
        &mut self,
        saves: impl Iterator<Item = Save<P>>,
        mut settle: impl FnMut(),
    ) -> Result<usize, StorageError> {
        let mut count = 0;
        for save in saves {
            match save {
                Save::Next(entry) => self.append(entry)?,
                Save::Whole(storage) => {
                    if self.removes(&storage) {
                        settle();
                    }
                    self.take(*storage)?;
                }
            }
            count += 1;
        }
        self.flush()?;
        Ok(count)
    }

    /// Whether taking this save would remove transactions.
    fn removes(&self, next: &Storage<P>) -> bool {
        !matches!(
            diff(&self.saved.history, &next.history),
            LogChange::Append(_)
        )
    }

    /// Notes durably whether the disk remembers everything.
    pub(super) fn set_memory(&mut self, disk_state: DiskState) -> Result<(), StorageError> {
        self.set_lineage(disk_state, self.saved.lineage.clone())
    }

    fn set_lineage(&mut self, disk_state: DiskState, lineage: Lineage) -> Result<(), StorageError> {
        if (disk_state, &lineage) != (self.saved.disk_state, &self.saved.lineage) {
            self.flush()?;
            lineage::write(&self.layout, &self.disk, disk_state, &lineage)?;
            self.saved.disk_state = disk_state;
            self.saved.lineage = lineage;
        }
        Ok(())
    }

    /// Takes a save that is one transaction more.
    fn append(&mut self, entry: Entry<P::Txn>) -> Result<(), StorageError> {
        self.log(&entry)?;
        self.saved.history.append(entry.zxid, entry.txn);
        Ok(())
    }

    /// Writes a transaction at the end of the log.
    fn log(&mut self, entry: &Entry<P::Txn>) -> Result<(), StorageError> {
        let codec = &self.codec;
        append_record(&mut self.gathered, |bytes| codec.encode_entry(entry, bytes));
        self.end = entry.zxid;
        if self.log.is_none() {
            self.log = Some(Segment::begin(&self.disk, self.layout.log(entry.zxid))?);
        }
        match self.gathered.len() {
            0..GATHERED => Ok(()),
            _ => self.write_gathered(),
        }
    }

    /// Takes a whole save. It is durable after [`Self::flush`].
    pub(super) fn take(&mut self, next: Storage<P>) -> Result<(), StorageError> {
        if next.accepted_epoch != self.saved.accepted_epoch {
            self.flush()?;
            let epoch = epoch_file(self.layout.accepted_epoch(), next.accepted_epoch);
            self.reach_and(next.accepted_epoch, self.end, Some(epoch))?;
        }
        let change = diff(&self.saved.history, &next.history);
        let after = match change {
            LogChange::Append(after) => after,
            LogChange::Truncate(to) => {
                self.flush()?;
                self.set_lineage(self.saved.disk_state, self.saved.lineage.begun_by(to))?;
                self.truncate(to)?;
                to
            }
            LogChange::Replace(zxid) => {
                self.flush()?;
                self.replace(&next)?;
                zxid
            }
        };
        self.set_lineage(next.disk_state, next.lineage.clone())?;
        for entry in next.history.after(after) {
            self.log(entry)?;
        }
        if next.current_epoch != self.saved.current_epoch {
            self.flush()?;
            let epoch = epoch_file(self.layout.current_epoch(), next.current_epoch);
            self.disk.write_files(&[epoch])?;
        }
        let before = std::mem::replace(&mut self.saved, next).history;
        let snapshot = self.saved.history.snapshot();
        if snapshot.zxid != before.snapshot().zxid {
            if change != LogChange::Replace(snapshot.zxid) {
                self.snapshot_due = Some(snapshot.clone());
            }
            self.outdated = Some(before);
        }
        Ok(())
    }

    /// Makes everything that was taken durable.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.write_gathered()?;
        let Some(log) = &mut self.log else {
            return Ok(());
        };
        match (log.is_new, log.dirty) {
            (true, _) => self.reach(self.reached.accepted, self.end)?,
            (false, true) => self.disk.sync(&log.file, &log.path)?,
            (false, false) => {}
        }
        if let Some(log) = &mut self.log {
            (log.is_new, log.dirty) = (false, false);
        }
        self.log.take_if(|log| log.length >= SEGMENT);
        self.flushed.set(&self.disk, self.end)
    }

    /// Makes it durable how far the log is flushed. That is cheaper than to note how far the history reaches.
    pub(super) fn note_flushed(&self) -> Result<(), StorageError> {
        self.flushed.sync(&self.disk)
    }

    /// Notes that nothing more will be written. Call it after a flush.
    pub(super) fn finish(&mut self) -> Result<(), StorageError> {
        self.close()?;
        self.disk.remove(&self.layout.flushed())
    }

    /// Notes durably how far the history reaches, if that is not known: all of it, after a flush.
    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        self.reach(self.reached.accepted, self.end)
    }

    fn reach(&mut self, accepted: Epoch, zxid: Zxid) -> Result<(), StorageError> {
        self.reach_and(accepted, zxid, None)
    }

    /// Notes how far the history reaches, and then writes another file, with one wait for the disk. A log that has just been begun is
    /// durable before.
    fn reach_and(
        &mut self,
        accepted: Epoch,
        zxid: Zxid,
        other: Option<(PathBuf, Vec<u8>)>,
    ) -> Result<(), StorageError> {
        let reached = Reach {
            accepted,
            current: self.saved.current_epoch,
            zxid,
        };
        let mut files = Vec::new();
        if reached != self.reached {
            // If this fails it may be written all the same: then the next one must not be left out.
            self.reached.zxid = Zxid(u64::MAX);
            let last_log = self.log.as_ref().map(|log| &*log.path);
            files.push(reach::file(&self.layout, &self.disk, reached, last_log)?);
        }
        files.extend(other);
        let new = self.log.as_ref().filter(|log| log.is_new);
        let new = new.map(|log| (&log.file, &*log.path));
        self.disk.write_files_after(new, &files)?;
        self.reached = reached;
        Ok(())
    }

    /// Before transactions above `to` are removed: they are not to be missed.
    fn lower(&mut self, to: Zxid) -> Result<(), StorageError> {
        let kept = self.reached.zxid.min(self.end).min(to);
        self.flushed.set(&self.disk, self.end.min(to))?;
        self.end = to;
        self.reach(self.reached.accepted, kept)
    }

    /// The snapshot to write, if there is a new one; the log goes on in a new file, so that the old
    /// one can be removed some day. Call it after a flush.
    pub(super) fn snapshot_due(&mut self) -> Result<Option<Snapshot<P::Snapshot>>, StorageError> {
        let due = self.snapshot_due.take();
        if due.is_some()
            && let Some(ended) = self.log.take()
        {
            leads_to(&ended.path, &ended.file)?;
        }
        Ok(due)
    }

    fn write_gathered(&mut self) -> Result<(), StorageError> {
        if let Some(log) = &mut self.log
            && !self.gathered.is_empty()
        {
            log.append(&self.disk, &self.gathered)?;
            self.gathered.clear();
        }
        Ok(())
    }

    /// Removes every transaction above `to` from the log, the last ones first.
    fn truncate(&mut self, to: Zxid) -> Result<(), StorageError> {
        self.log = None;
        if let Some((zxid, file)) = self.layout.list_snapshots()?.pop()
            && zxid > to
        {
            return Err(StorageError::BelowSnapshot { file, to: to.0 });
        }
        self.lower(to)?;
        for (first, path) in self.layout.list_logs()?.into_iter().rev() {
            if first > to {
                self.disk.remove(&path)?;
                continue;
            }
            match end_of(&path, &self.codec, to)? {
                Some(length) => self.disk.cut(&path, length)?,
                None => self.disk.remove(&path)?,
            }
            break;
        }
        Ok(())
    }

    /// Puts the snapshot of the next save in the place of the whole history, and the names of its epochs in that of the old ones.
    fn replace(&mut self, next: &Storage<P>) -> Result<(), StorageError> {
        let snapshot = next.history.snapshot();
        self.log = None;
        self.snapshot_due = None;
        let incoming = self.layout.incoming();
        snapshots::write(&self.layout, &self.codec, &self.disk, snapshot, &incoming)?;
        self.lower(snapshot.zxid)?;
        let target = self.layout.snapshot(snapshot.zxid);
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        let order = format!("{name} {}", lineage::format(next.disk_state, &next.lineage));
        self.disk.write_file(&self.layout.replace_order(), |file| {
            file.write_all(seal(&order).as_bytes())
        })?;
        finish_replacement(&self.layout, &self.disk)?;
        self.saved.disk_state = next.disk_state;
        self.saved.lineage = next.lineage.clone();
        self.close()?;
        tracing::info!("the history is replaced by a snapshot at {}", snapshot.zxid);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Op, Script, layout, open, scratch, write};
    use super::*;

    #[test]
    fn a_log_that_has_grown_large_is_followed_by_another_one() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut opened = open(&layout).unwrap();
        let mut script = Script::new();
        for _ in 0..3 {
            let save = script.step(Op::Append(2));
            assert_eq!(write(&mut opened.store, &[save], 1), 1);
            if let Some(log) = &mut opened.store.log {
                assert_eq!(log.length, log.file.metadata().unwrap().len());
                log.length = SEGMENT;
            }
        }
        let logs = layout.list_logs().unwrap().into_iter();
        let begins: Vec<u32> = logs.map(|(first, _)| first.counter()).collect();
        assert_eq!(begins, [1, 5]);
    }
}
