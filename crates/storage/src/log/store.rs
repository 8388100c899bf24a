//! Makes saves durable.
//!
//! At every moment, recovery must find either the previous save or a safe intermediate state
//! between it and the next save. A save is therefore written in this order:
//!
//! 1. All earlier writes are flushed, so the disk always reflects a prefix of the saves.
//! 2. The accepted epoch. This promise restricts only this server, so storing it early is safe.
//! 3. The history. Removed transactions are durably truncated, starting with the last, before any
//!    transaction is appended. The log is thus always a prefix of the old or of the new history.
//! 4. The lineage, which stores the ids of the history's epochs, changes together with the history.
//!    An epoch that starts after a truncated transaction is removed before the truncation.
//!    Otherwise recovery would conclude that the end of the log is missing, and would refuse to
//!    start. A new epoch is recorded before its transactions are appended.
//! 5. The current epoch, after another flush, because it asserts that the history is synchronized.
//!
//! If the new history shares nothing with the log (SNAP), step 3 replaces the history instead:
//!
//! 1. The snapshot is written and flushed under a name that recovery ignores.
//! 2. The metadata records the replacement. This is the commit point. The same update stores the
//!    new lineage, because the old lineage would misidentify the new history.
//! 3. The snapshot is renamed, the old logs and snapshots are removed or [retired], and finally the
//!    metadata records the completion. Recovery first completes a recorded replacement, so it never
//!    reads an old log tail.
//!
//! The save that completes a corrupt history is also such a [replacement](crate::log::replacement).
//!
//! Steps 4 and 5 of a save share one update of the metadata if no transaction lies between them.
//!
//! `verification::torn` lists the intermediate states, for the tests of this module and for the
//! model checker.
//!
//! Consecutive saves that only append share one flush. A newer snapshot of the same history delays
//! no save, because the log still covers it (see [`crate::log::writer`]).
//!
//! Spec: `spec/server/storage.md`. Differs from ZooKeeper: D22 in `spec/deviations.toml`.

use crate::directory::aside::copy_aside;
use crate::directory::layout::{Layout, file_name};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::diff::{LogChange, diff};
use crate::log::format::{Codec, Predecessor, append_record};
use crate::log::log_reader::end_of;
use crate::log::replacement::{finish_replacement, stage_log};
use crate::log::save::Save;
use crate::log::segment::Segment;
use crate::metadata::{Metadata, MetadataFile};
use crate::recovery::fetched;
use crate::retention::retired;
use crate::snapshots;
use keepright_types::Zxid;
use keepright_zab::lineage::HistoryId;
use keepright_zab::{DiskState, Entry, History, Payload, Snapshot, Storage};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Writes saves to a recovered data directory.
#[derive(Clone)]
pub(crate) struct Store<P: Payload, C> {
    pub(crate) layout: Layout,
    pub(crate) codec: C,
    pub(crate) disk: Disk,
    /// The state after the last save that was applied.
    saved: Storage<P>,
    pub(crate) metadata: MetadataFile,
    /// The value of [`LogWriter::set_committed`](crate::LogWriter::set_committed).
    pub(crate) committed: Arc<AtomicU64>,
    /// The names of the corrupt files that recovery has found. A repair keeps them aside.
    pub(crate) corrupt: Vec<String>,
    /// A durable file with the snapshot of the next replacement. Only a restore has one.
    pub(crate) prepared_snapshot: Option<PathBuf>,
    /// The zxid of the last transaction that was appended.
    end: Zxid,
    log: Option<Segment>,
    /// Whether another process has deleted, replaced or shortened the open log.
    is_log_changed: bool,
    /// Encoded records that are not yet written to the file.
    buffer: Vec<u8>,
    /// A new snapshot of the history that [`Self::snapshot_due`] has not yet returned.
    snapshot_due: Option<Snapshot<P::Snapshot>>,
    /// The history before that snapshot. The log writer drops it on another thread, because freeing
    /// 100,000 transactions and the old snapshot would delay writes.
    pub(crate) outdated: Option<History<P>>,
    /// The limit of [`DataDir::defer_snapshots`](crate::DataDir::defer_snapshots), in bytes.
    pub(crate) max_deferred_bytes: usize,
    /// The lower limit that applies if the disk is small.
    pub(crate) affordable_deferred_bytes: usize,
    /// The size of the transactions since the last snapshot file, or `usize::MAX` if it is unknown.
    logged_bytes: usize,
    /// The size of all records that this store has written.
    pub(crate) written_bytes: u64,
}

impl<P: Payload, C: Codec<P>> Store<P, C> {
    /// Creates the store for a directory from which `saved` was recovered.
    pub(crate) fn new(
        layout: Layout,
        codec: C,
        disk: Disk,
        saved: Storage<P>,
        metadata: MetadataFile,
    ) -> Self {
        let end = saved.history.last_zxid();
        Self {
            layout,
            codec,
            disk,
            metadata,
            end,
            saved,
            corrupt: Vec::new(),
            prepared_snapshot: None,
            committed: Arc::default(),
            log: None,
            is_log_changed: false,
            buffer: Vec::new(),
            snapshot_due: None,
            outdated: None,
            max_deferred_bytes: 0,
            affordable_deferred_bytes: usize::MAX,
            logged_bytes: usize::MAX,
            written_bytes: 0,
        }
    }

    pub(crate) fn saved(&self) -> &Storage<P> {
        &self.saved
    }

    /// Returns the values that determine the store's future behavior, so that the model checker can
    /// recognize equal states.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn variables(&self) -> impl std::hash::Hash + Eq {
        let log = self.log.as_ref();
        let log = log.map(|log| (&log.path, log.length, log.allocated, log.dirty, log.is_new));
        let positions = (self.metadata.variables(), self.end);
        (
            &self.saved,
            positions,
            log,
            &self.buffer,
            &self.snapshot_due,
        )
    }

    /// Makes the saves durable with one final flush, and returns their number.
    ///
    /// `wait_for_snapshots` is called before transactions are removed. It must wait until no
    /// snapshot write is in flight.
    pub(crate) fn save_all(
        &mut self,
        saves: impl Iterator<Item = Save<P>>,
        mut wait_for_snapshots: impl FnMut(),
    ) -> Result<usize, StorageError> {
        let mut count = 0;
        for save in saves {
            match save {
                Save::Append(entries) => {
                    for entry in entries {
                        self.log(&entry)?;
                        self.saved.history.append(entry.zxid, entry.txn);
                    }
                }
                Save::Whole(storage) => {
                    // This save may close the log without a write to it.
                    self.check_log()?;
                    let change = diff(&self.saved.history, &storage.history);
                    if !matches!(change, LogChange::Append(_)) || self.saved.corruption.is_some() {
                        wait_for_snapshots();
                    }
                    self.apply(*storage)?;
                }
            }
            count += 1;
        }
        self.flush()?;
        Ok(count)
    }

    /// Durably records whether the disk is intact, new or wiped.
    pub(crate) fn set_disk_state(&mut self, disk_state: DiskState) -> Result<(), StorageError> {
        self.saved.disk_state = disk_state;
        self.record(&|metadata| metadata.disk_state = disk_state)
    }

    /// Treats the disk as intact. The next full save records that.
    pub(crate) fn assume_intact(&mut self) {
        self.saved.disk_state = DiskState::Intact;
    }

    /// Durably changes the metadata, after all earlier writes. Does nothing if `change` has no
    /// effect.
    pub(crate) fn record(&mut self, change: &dyn Fn(&mut Metadata)) -> Result<(), StorageError> {
        let changed = |file: &MetadataFile| {
            let mut next = file.content().clone();
            change(&mut next);
            next
        };
        if changed(&self.metadata) == *self.metadata.content() {
            return Ok(());
        }
        self.flush()?;
        let next = changed(&self.metadata);
        self.metadata
            .commit_with_epochs(&self.layout, &self.disk, next)
    }

    /// Appends a transaction to the log without flushing it.
    fn log(&mut self, entry: &Entry<P::Txn>) -> Result<(), StorageError> {
        let codec = &self.codec;
        let start = self.buffer.len();
        append_record(&mut self.buffer, |bytes| codec.encode_entry(entry, bytes));
        let previous = std::mem::replace(&mut self.end, entry.zxid);
        // The weight includes the overhead in memory, but only the record includes every field.
        let bytes = P::weight(&entry.txn).max(self.buffer.len() - start);
        self.logged_bytes = self.logged_bytes.saturating_add(bytes);
        if self.log.is_none() {
            let after = Predecessor::of(previous, entry.zxid);
            self.log = Some(Segment::begin(
                &self.disk,
                self.layout.log(entry.zxid),
                after,
            )?);
        }
        if self.buffer.len() >= self.disk.limits.write_buffer_bytes {
            self.write_buffer()?;
        }
        Ok(())
    }

    /// Applies a full save. It is durable after the next [`Self::flush`].
    pub(crate) fn apply(&mut self, next: Storage<P>) -> Result<(), StorageError> {
        if next.corruption.is_some() {
            return self.add_fetched(next);
        }
        if self.saved.corruption.is_some() {
            return self.repair(next);
        }
        let change = diff(&self.saved.history, &next.history);
        // The first promise also gives the disk its identity, and one update can record both.
        let is_only_promise = change == LogChange::Append(next.history.last_zxid())
            && next.current_epoch == self.saved.current_epoch;
        self.record(&|metadata| {
            metadata.accepted = next.accepted_epoch;
            if is_only_promise {
                metadata.set_lineage(&next);
            }
        })?;
        let after = match change {
            LogChange::Append(after) => after,
            LogChange::Truncate(to) => {
                self.flush()?;
                self.truncate(to)?;
                to
            }
            LogChange::Replace(zxid) => {
                self.flush()?;
                self.replace(&next)?;
                zxid
            }
        };
        if next.history.last_zxid() > after {
            self.record(&|metadata| metadata.set_lineage(&next))?;
        }
        for entry in next.history.after(after) {
            self.log(entry)?;
        }
        self.record(&|metadata| {
            metadata.set_lineage(&next);
            metadata.current = next.current_epoch;
        })?;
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

    /// Makes all applied saves durable, unless the files [need a rewrite](Self::needs_rewrite).
    pub(crate) fn flush(&mut self) -> Result<(), StorageError> {
        self.flush_log().or_else(|error| self.on_log_error(error))
    }

    fn flush_log(&mut self) -> Result<(), StorageError> {
        self.write_buffer()?;
        let Some(log) = &mut self.log else {
            return Ok(());
        };
        if log.is_new {
            self.disk.sync_new(&log.file, &log.path)?;
            // Both copies must name the new log. Otherwise the loss of the whole file, or of its
            // device, could go unnoticed.
            let next = Metadata {
                end: self.end,
                end_file: file_name(&log.path),
                ..self.metadata.content().clone()
            };
            self.metadata.commit(&self.disk, next)?;
        } else if log.dirty {
            self.disk.sync(&log.file, &log.path)?;
        }
        (log.is_new, log.dirty) = (false, false);
        let max_bytes = self.disk.limits.max_segment_bytes;
        self.log.take_if(|log| log.length >= max_bytes);
        self.metadata.advance(&self.disk, self.end)
    }

    /// Requests a rewrite if the open log was deleted or replaced, and returns any other error. If a
    /// *directory* was replaced, the new one must stay as it is.
    fn on_log_error(&mut self, error: StorageError) -> Result<(), StorageError> {
        match (&error, &self.log) {
            (StorageError::Moved { path }, Some(log)) if *path == log.path => {}
            _ => return Err(error),
        }
        self.disk.check_dirs()?;
        self.log = None;
        self.is_log_changed = true;
        self.buffer.clear();
        let next = Metadata {
            end: self.end,
            ..self.metadata.content().clone()
        };
        self.metadata.commit(&self.disk, next)
    }

    /// Returns whether another process has changed an open file. No save may then be reported before
    /// a [`Self::rewrite`].
    pub(crate) fn needs_rewrite(&self) -> bool {
        // Until the peers have repaired the history, the files have records that memory lacks.
        (self.is_log_changed || self.metadata.is_changed) && self.saved.corruption.is_none()
    }

    /// Replaces all files with the saved state. It reuses none of them, because a file with valid
    /// checksums may come from another history. Call it after a flush, and when no snapshot write
    /// is in flight.
    pub(crate) fn rewrite(&mut self) -> Result<(), StorageError> {
        self.log = None;
        self.metadata.rewrite(&self.layout, &self.disk)?;
        self.is_log_changed = false;
        self.metadata.is_changed = false;
        // Earlier files remain for reads of the past. The others may be an operator's only copy.
        let snapshot = self.saved.history.snapshot().zxid;
        let files = [self.layout.list_logs()?, self.layout.list_snapshots()?].concat();
        let is_replaced = |(zxid, path): &&(Zxid, PathBuf)| {
            *zxid > snapshot || *path == self.layout.snapshot(snapshot)
        };
        let replaced = files.iter().filter(is_replaced);
        self.corrupt = replaced.map(|(_, path)| file_name(path)).collect();
        self.repair(self.saved.clone())?;
        self.snapshot_due = None;
        Ok(())
    }

    /// Checks all open files without a write to them. Fails if a directory was replaced, and
    /// otherwise updates [`Self::needs_rewrite`].
    pub(crate) fn check_files(&mut self) -> Result<(), StorageError> {
        self.disk.check_dirs()?;
        self.check_log()?;
        self.metadata.check_copies();
        Ok(())
    }

    /// Checks the open log, as a write and its flush do.
    fn check_log(&mut self) -> Result<(), StorageError> {
        self.is_log_changed |= self.log.as_ref().is_some_and(Segment::is_shortened);
        let checked = self
            .log
            .iter()
            .try_for_each(|it| it.file.ensure_at(&it.path));
        checked.or_else(|error| self.on_log_error(error))
    }

    /// Flushes the durable end in one copy of the metadata.
    pub(crate) fn sync_end(&mut self) -> Result<(), StorageError> {
        self.metadata
            .sync_committed(&self.disk, self.known_committed())
    }

    /// Flushes the durable end in both copies of the metadata.
    pub(crate) fn commit_end(&mut self) -> Result<(), StorageError> {
        let next = Metadata {
            committed: self.known_committed(),
            ..self.metadata.content().clone()
        };
        self.metadata.commit(&self.disk, next)
    }

    /// Returns the zxid up to which the flushed history is known to be committed.
    pub(crate) fn known_committed(&self) -> Zxid {
        Zxid(self.committed.load(Ordering::Relaxed)).min(self.end)
    }

    /// Records a clean shutdown.
    pub(crate) fn finish(&mut self) -> Result<(), StorageError> {
        // Recovery has not removed the interrupted writes from a corrupt log.
        let is_corrupt = self.saved.corruption.is_some();
        let committed = self.known_committed();
        self.record(&|metadata| {
            metadata.is_open &= is_corrupt;
            metadata.committed = committed;
        })
    }

    /// Returns the new snapshot to write, if one is due and is not deferred. After each new
    /// snapshot the log continues in a new file, so that the old one can be purged later.
    /// Call it after a flush.
    pub(crate) fn snapshot_due(&mut self) -> Result<Option<Snapshot<P::Snapshot>>, StorageError> {
        let Some(due) = self.snapshot_due.take() else {
            return Ok(None);
        };
        // This also commits the durable end. If a power loss left it at a zxid that the snapshot
        // covers, the loss of the log file would go unnoticed, although the file extends beyond the
        // snapshot.
        self.record(&|metadata| metadata.snapshot = due.zxid)?;
        self.check_log()?;
        self.close_log();
        let max_bytes = self.max_deferred_bytes.min(self.affordable_deferred_bytes);
        if self.logged_bytes < P::snapshot_weight(&due.state).min(max_bytes) {
            return Ok(None);
        }
        self.logged_bytes = 0;
        Ok(Some(due))
    }

    /// Makes the next transaction start a new log file. Call it after a flush.
    pub(crate) fn close_log(&mut self) {
        self.log = None;
    }

    fn write_buffer(&mut self) -> Result<(), StorageError> {
        if let Some(log) = &mut self.log
            && !self.buffer.is_empty()
        {
            self.is_log_changed |= log.is_shortened();
            log.append(&self.disk, &self.buffer)?;
            self.written_bytes += self.buffer.len() as u64;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Removes every transaction above `to` from the log, starting with the last.
    fn truncate(&mut self, to: Zxid) -> Result<(), StorageError> {
        self.log = None;
        if let Some((zxid, file)) = self.layout.list_snapshots()?.pop()
            && zxid > to
        {
            return Err(StorageError::BelowSnapshot { file, to: to.0 });
        }
        // The metadata changes first. Otherwise recovery would report the transactions as missing.
        let mut next = self.metadata.content().clone();
        next.lineage = next.lineage.begun_by(to);
        next.set_end(&self.layout, to)?;
        if to < next.snapshot {
            next.snapshot = Zxid::ZERO;
        }
        self.metadata.commit(&self.disk, next)?;
        self.end = to;
        for (first, path) in self.layout.list_logs()?.into_iter().rev() {
            if first > to {
                self.disk.remove(&path)?;
                continue;
            }
            match end_of(&path, &self.codec, to)? {
                Some(length) => self.disk.truncate(&path, length)?,
                None => self.disk.remove(&path)?,
            }
            break;
        }
        Ok(())
    }

    /// Replaces the whole history and its lineage with the snapshot and the lineage of `next`.
    fn replace(&mut self, next: &Storage<P>) -> Result<(), StorageError> {
        let snapshot = next.history.snapshot();
        self.log = None;
        (self.snapshot_due, self.logged_bytes) = (None, 0);
        self.stage_snapshot(snapshot)?;
        self.commit_replacement(next, snapshot.zxid, &|_| ())?;
        tracing::info!(zxid = %format_args!("{:#x}", snapshot.zxid.0), "history replaced by a snapshot");
        Ok(())
    }

    /// Stores the parts of the corrupt history `next` that the files lack.
    fn add_fetched(&mut self, next: Storage<P>) -> Result<(), StorageError> {
        assert!(
            self.saved.corruption.is_some() && next.summary() == self.saved.summary(),
            "an incomplete repair must only fill gaps"
        );
        let snapshot = next.history.snapshot();
        if snapshot.zxid > self.saved.history.snapshot().zxid {
            let path = self.layout.snapshot(snapshot.zxid);
            self.stage_snapshot(snapshot)?;
            copy_aside(&self.disk, &path);
            self.disk.rename(&self.layout.incoming(), &path)?;
            self.corrupt.retain(|name| *name != file_name(&path));
        }
        let runs = self.saved.missing_parts(next.intact_runs());
        fetched::add(&self.layout, &self.codec, &self.disk, runs)?;
        self.saved = next;
        Ok(())
    }

    /// Replaces corrupt files with `next` in one atomic step.
    fn repair(&mut self, next: Storage<P>) -> Result<(), StorageError> {
        let snapshot = next.history.snapshot();
        let corrupt = std::mem::take(&mut self.corrupt);
        // An intact snapshot is reused, so that most repairs need space only for a log.
        let path = self.layout.snapshot(snapshot.zxid);
        if corrupt.contains(&file_name(&path))
            || snapshots::verify(&self.codec, snapshot.zxid, &path).is_err()
        {
            self.stage_snapshot(snapshot)?;
        }
        let log = stage_log(&self.layout, &self.codec, &self.disk, &next.history)?;
        self.commit_replacement(&next, next.history.last_zxid(), &|metadata| {
            metadata.accepted = next.accepted_epoch;
            metadata.current = next.current_epoch;
            metadata.repaired_log.clone_from(&log);
            metadata.corrupt.clone_from(&corrupt);
            metadata.is_open = true;
        })?;
        self.saved = next;
        Ok(())
    }

    fn stage_snapshot(&self, snapshot: &Snapshot<P::Snapshot>) -> Result<(), StorageError> {
        let incoming = self.layout.incoming();
        // A rename fails if the directory is a volume of its own.
        let prepared = self.prepared_snapshot.as_ref();
        if prepared.is_none_or(|it| self.disk.rename(it, &incoming).is_err()) {
            snapshots::write(&self.layout, &self.codec, &self.disk, snapshot, &incoming)?;
        }
        // This file is about to become the only copy of the history.
        snapshots::verify(&self.codec, snapshot.zxid, &incoming)
    }

    /// Commits the staged files, which contain `next` up to `end`, together with `change`. Then
    /// removes or retires the old files.
    fn commit_replacement(
        &mut self,
        next: &Storage<P>,
        end: Zxid,
        change: &dyn Fn(&mut Metadata),
    ) -> Result<(), StorageError> {
        let snapshot = next.history.snapshot().zxid;
        let name = file_name(&self.layout.snapshot(snapshot));
        let retired = self.retained_end(next);
        self.record(&|metadata| {
            metadata.set_lineage(next);
            metadata.end = end;
            metadata.end_file.clone_from(&name);
            metadata.snapshot = snapshot;
            metadata.is_replacing = true;
            metadata.retired = retired;
            change(metadata);
        })?;
        self.end = end;
        finish_replacement(&self.layout, &self.disk, self.metadata.content())?;
        self.record(&Metadata::end_replacement)
    }

    /// Returns the zxid up to which the files remain readable after `next` has replaced them.
    fn retained_end(&self, next: &Storage<P>) -> Option<Zxid> {
        if self.layout.history.hours == 0 {
            return None;
        }
        let corruption = self.saved.corruption.as_ref();
        let old = HistoryId {
            lineage: &self.metadata.content().lineage,
            last: corruption.map_or(self.end, |it| it.end),
        };
        let new = HistoryId {
            lineage: &next.lineage,
            last: next.history.snapshot().zxid,
        };
        retired::shared_end(old, new)
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::{Op, Script, layout, open, scratch, write};

    #[test]
    fn snapshot_is_deferred_until_the_log_reaches_its_size_or_the_limit() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let mut store = open(&layout).unwrap().store;
        store.max_deferred_bytes = 80;
        // Each transaction adds 29 bytes to the log, and one byte to the snapshot.
        let newest = [40, 1, 1, 99, 1, 1, 1].map(|count| {
            (1..count).for_each(|_| drop(script.step(Op::Append(1))));
            let mut save = script.step(Op::Append(1));
            let last = save.history.last_zxid();
            let snapshot = crate::tests::snapshot_at(&save.history, last);
            save.history.compact(snapshot, usize::MAX, last);
            assert_eq!(write(&mut store, &[save], 1), 1);
            layout.list_snapshots().unwrap().pop().unwrap().0.counter()
        });
        assert_eq!(newest, [40, 40, 42, 141, 141, 141, 144]);
    }

    #[test]
    fn full_log_file_is_followed_by_a_new_one() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut opened = open(&layout).unwrap();
        let mut script = Script::new();
        for _ in 0..3 {
            let save = script.step(Op::Append(2));
            assert_eq!(write(&mut opened.store, &[save], 1), 1);
            if let Some(log) = &mut opened.store.log {
                let zeros = opened.store.disk.limits.end_bytes as u64;
                assert_eq!(log.length + zeros, log.path.metadata().unwrap().len());
                log.length = opened.store.disk.limits.max_segment_bytes;
            }
        }
        let logs = layout.list_logs().unwrap().into_iter();
        let begins: Vec<u32> = logs.map(|(first, _)| first.counter()).collect();
        assert_eq!(begins, [1, 5]);
    }
}
