//! Recovers a data directory at startup.
//!
//! Recovery reports each missing transaction that may have been acknowledged. It then changes no
//! log and no snapshot, because any of their records may be the last copy in the ensemble.
//! Otherwise it discards only the invalid bytes at the end of the last log.
//!
//! It copies only logs that overlap, and it overwrites the small files in place. It reads one
//! record at a time, and keeps only the transactions that the previous process had in memory, and
//! those after a gap.
//!
//! Spec: `spec/server/storage.md`. Differs from ZooKeeper: D21 in `spec/deviations.toml`.

pub(crate) mod fetched;
pub(crate) mod overlap;
pub(crate) mod replay;
pub(crate) mod sequence;

use crate::directory::aside::set_aside;
use crate::directory::layout::{Layout, file_name};
use crate::directory::pairing;
use crate::disk::Disk;
use crate::disk::files;
use crate::error::{Flaw, StorageError};
use crate::log::format::Codec;
use crate::log::log_reader::Bounds;
use crate::log::replacement::{Replacement, finish_replacement};
use crate::metadata::epochs::{EpochFiles, epoch_files};
use crate::metadata::{Copies, Metadata, MetadataFile};
use crate::recovery::replay::Replay;
use crate::recovery::sequence::{Logs, Sequence};
use crate::snapshots;
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Corruption, DiskState, History, Payload, Run, Snapshot, Storage};
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The response to a history that lacks transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCorruption {
    /// Opening fails with [`StorageError::Incomplete`], and changes nothing.
    Fail,
    /// The recovered storage has [`Corruption`], which later saves reduce.
    Repair,
}

/// Statistics about reading a data directory at startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadStats {
    /// The time spent reading the snapshot.
    pub snapshot: Duration,
    /// The time spent reading the log.
    pub log: Duration,
    /// The number of transactions after the snapshot file.
    pub transactions: usize,
}

/// Recovers the durable state and prepares the directory for new writes.
///
/// The recovered state is durable only once this function returns. The previous process may have
/// exited before its flush, so a power loss could still lose that state.
pub(crate) fn recover<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    examined: Option<Recovered<P>>,
    on_corruption: OnCorruption,
) -> Result<(Recovered<P>, MetadataFile), StorageError> {
    for dir in layout.dirs() {
        disk.sync_dir(&dir)?;
    }
    let mut found = examined.map_or_else(|| examine(layout, codec), Ok)?;
    found.check(layout, on_corruption)?;
    let file = MetadataFile::open(layout, disk, &found.copies)?;
    finish_replacement(layout, disk, &found.metadata)?;
    for path in temporary_files(layout)? {
        disk.remove(&path)?;
    }

    for repair in found.repairs.drain(..) {
        match repair {
            Repair::Remove(path) => disk.remove(&path)?,
            // The metadata refers to this log, so the log must be durable first.
            Repair::Seal(path, tail) => disk.seal(&path, tail)?,
            Repair::SetAside(path) => set_aside(disk, &path)?,
            Repair::Merge(logs, bounds) => {
                let history = found.logged.as_ref().unwrap_or(&found.storage.history);
                overlap::merge(codec, disk, &logs, bounds, history)?;
            }
            Repair::FirstSnapshot => {
                let path = layout.snapshot(Zxid::ZERO);
                snapshots::write(layout, codec, disk, &Snapshot::default(), &path)?;
            }
            Repair::ImportedSnapshot => {
                let snapshot = found.storage.history.snapshot();
                let path = layout.snapshot(snapshot.zxid);
                snapshots::write(layout, codec, disk, snapshot, &path)?;
                for (zxid, other) in layout.list_snapshots()? {
                    if zxid == snapshot.zxid && other != path {
                        disk.remove(&other)?;
                    }
                }
                found.base = snapshot.zxid;
            }
        }
    }
    let storage = &found.storage;
    let mut next = Metadata {
        accepted: storage.accepted_epoch,
        current: storage.current_epoch,
        committed: Zxid::ZERO,
        logs: pairing::log_path(layout),
        ..found.metadata.clone()
    };
    next.set_lineage(storage);
    next.end_replacement();
    // Until a repair is durable, the next start must find the same corruption.
    if storage.corruption.is_none() {
        next.snapshot = storage.history.snapshot().zxid;
        next.is_open = true;
        next.set_end(layout, storage.history.last_zxid())?;
    }
    let file = match file {
        Some(mut file) => {
            file.commit(disk, next)?;
            file
        }
        None => MetadataFile::create(layout, disk, next)?,
    };
    // A checksum in these files states that the metadata exists and has ZooKeeper's last epochs, so
    // they come last. They are always written, because the previous process may not have flushed
    // them.
    disk.overwrite_and_flush(&epoch_files(layout, file.content()), None)?;
    Ok((found, file))
}

/// The content of a data directory, and the repairs that it needs before new writes.
pub(crate) struct Recovered<P: Payload> {
    pub(crate) storage: Storage<P>,
    /// The complete storage, if the [`fetched`] transactions fill all gaps. It must still be saved.
    pub(crate) completed: Option<Storage<P>>,
    /// The history in the files, if [`Repair::ImportedSnapshot`] will change it.
    logged: Option<History<P>>,
    /// The metadata that was found, and the condition of its copies.
    pub(crate) metadata: Metadata,
    copies: Copies,
    /// The zxid of the snapshot file that was loaded. The snapshot of the history is later if
    /// recovery has rebuilt it from the log.
    pub(crate) base: Zxid,
    pub(crate) repairs: Vec<Repair>,
    /// The corruption that was found, even if no transaction is missing because of it.
    pub(crate) flaws: Vec<Flaw>,
    pub(crate) warnings: Vec<String>,
    pub(crate) loading: LoadStats,
    /// The state after the last transaction, if the digest check computed it.
    pub(crate) end: Option<Snapshot<P::Snapshot>>,
}

impl<P: Payload> Recovered<P> {
    /// Fails if transactions are missing and `on_corruption` does not allow that.
    pub(crate) fn check(
        &self,
        layout: &Layout,
        on_corruption: OnCorruption,
    ) -> Result<(), StorageError> {
        if self.storage.corruption.is_none() || on_corruption == OnCorruption::Repair {
            return Ok(());
        }
        Err(StorageError::Incomplete {
            data_dir: layout.data_dir.clone(),
            gaps: self.storage.gaps(),
            causes: self.flaws.clone(),
        })
    }

    fn add_fetched(&mut self, runs: Vec<Run<P::Txn>>) {
        let mut filled = self.storage.clone();
        filled.fill_gaps(runs);
        if filled.corruption.is_some() {
            self.storage = filled;
        } else {
            self.completed = Some(filled);
        }
    }

    /// Returns the names of the corrupt files.
    pub(crate) fn corrupt_files(&self) -> Vec<String> {
        let corrupt = self.flaws.iter().filter(|flaw| flaw.is_corrupt);
        let mut names = Vec::from_iter(corrupt.map(|flaw| file_name(&flaw.file)));
        names.dedup();
        names
    }
}

/// A change that recovery makes to the directory.
pub(crate) enum Repair {
    /// Removes obsolete [`fetched`] transactions, or a last log without transactions, whose name a
    /// new log may need.
    Remove(PathBuf),
    /// Keeps such a log aside, because it is corrupt.
    SetAside(PathBuf),
    /// [Seals](Disk::seal) the last log. Has the range of the valid records that are not known to
    /// be durable.
    Seal(PathBuf, Range<usize>),
    /// [Merges](overlap::merge) these logs, which include the last one.
    Merge(Vec<(Zxid, PathBuf)>, Bounds),
    /// Writes a snapshot of the empty state, because ZooKeeper rejects a log without a snapshot.
    FirstSnapshot,
    /// Writes the snapshot of a history that has [lost its membership](Codec::without_membership).
    ImportedSnapshot,
}

/// Like [`examine`], but fails if transactions are missing.
pub(crate) fn examine_complete<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
) -> Result<Recovered<P>, StorageError> {
    let found = examine(layout, codec)?;
    found.check(layout, OnCorruption::Fail)?;
    Ok(found)
}

/// Reads a directory without changing it. A pending replacement counts as completed. If
/// transactions are missing, the storage in the result has [`Corruption`].
pub(crate) fn examine<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
) -> Result<Recovered<P>, StorageError> {
    examine_with_gap(layout, codec, None)
}

/// Like [`examine`], but assumes that transactions are missing before `after_gap`.
fn examine_with_gap<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    after_gap: Option<Zxid>,
) -> Result<Recovered<P>, StorageError> {
    let mut warnings = Vec::new();
    let copies = Copies::read(layout)?;
    let epochs = EpochFiles::read(layout)?;
    let mut known = copies.recovered(layout, &epochs, &mut warnings)?;
    let mut metadata = known.clone().unwrap_or_default();
    let mut bounds = metadata.log_bounds();
    if epochs.are_foreign(&metadata) {
        metadata.yield_to(&epochs);
        bounds.durable = Zxid::ZERO;
    }
    let begin = Instant::now();
    let (newest, snapshots, files) = match Replacement::of(layout, &metadata) {
        Some(it) => (
            it.read(layout, codec)?,
            Vec::new(),
            Vec::from_iter(it.log(layout)),
        ),
        None => (
            snapshots::read_newest(layout, codec)?,
            layout.list_snapshots()?,
            layout.list_logs()?,
        ),
    };
    let with_snapshot = Instant::now();
    let (path, snapshot) = newest.readable.unzip();
    let base = snapshot.as_ref().map(|it| it.zxid);
    let read = |(zxid, path): (_, PathBuf)| {
        snapshots::read(codec, zxid, &path).map(|state| Snapshot { zxid, state })
    };
    let reread = || base.zip(path).map(read).transpose();
    let logs = Logs {
        files: &files,
        snapshots: &snapshots,
        lineage: &metadata.lineage,
        bounds,
        snapshot: metadata.snapshot,
        after_gap,
    };
    let (history, replay, log) = Sequence::read(codec, snapshot, reread, logs)?.finish();
    let loading = LoadStats {
        snapshot: with_snapshot - begin,
        log: with_snapshot.elapsed(),
        transactions: log.transactions,
    };
    warnings.extend(log.warnings);
    if known.is_none() && epochs.are_missing() && codec.implies_metadata(&history) {
        metadata = Metadata::lost(layout, &mut warnings);
        known = Some(metadata.clone());
    }

    let mut flaws = Vec::new();
    let mut end = log.end.max(history.last_zxid());
    for (zxid, path, problem) in &newest.unreadable {
        flaws.push(Flaw::corrupt(path, None, problem));
        end = end.max(*zxid);
    }
    flaws.extend(log.flaws);
    if end < metadata.end {
        flaws.push(lost_end(layout, &metadata));
        end = metadata.end;
    }
    let (accepted_epoch, current_epoch) =
        epochs.recover(layout, known.as_ref(), end.epoch(), &mut warnings)?;
    let mut storage = Storage {
        accepted_epoch,
        current_epoch,
        history,
        lineage: metadata.lineage.clone(),
        disk_state: metadata.disk_state,
        disk_id: metadata.disk_id,
        incarnation: 0,
        corruption: None,
    };
    if let Some(record) = storage.incomplete_epoch().filter(|it| end < it.after) {
        end = record.after;
        let problem = format!(
            "records that epoch {} starts after zxid {:#x}",
            record.epoch, end.0
        );
        flaws.push(Flaw::gap(&layout.metadata()[1], problem));
    }
    storage.set_corruption(Corruption {
        runs: log.runs,
        end,
    });
    if known.is_none() && end == Zxid::ZERO && current_epoch == Epoch(0) {
        storage.disk_state = DiskState::New;
    }
    let mut found = Recovered {
        storage,
        completed: None,
        logged: None,
        metadata,
        copies,
        base: base.unwrap_or_default(),
        repairs: Vec::new(),
        flaws,
        warnings,
        loading,
        end: None,
    };
    found
        .warnings
        .extend(found.flaws.iter().map(Flaw::to_string));
    let may_have_changed = found.metadata.is_replacing || epochs.are_foreign(&found.metadata);
    let uses_fetched = found.storage.corruption.is_some() && !may_have_changed;
    if !uses_fetched && files::exists(&layout.fetched()) {
        found.repairs.push(Repair::Remove(layout.fetched()));
    }
    let checked = check_digests(layout, codec, replay, &mut found);
    if let Err(StorageError::DigestMismatch { mismatch, .. }) = &checked
        && mismatch.may_lack_epoch
    {
        // If the lineage has forgotten an epoch, only the digests show that the log before it is
        // missing. The peers can fill that gap like any other.
        let start = Zxid::new(mismatch.zxid.epoch(), 1);
        let oldest = found.storage.lineage.records().first();
        if after_gap.is_none() && oldest.is_some_and(|it| start.epoch() < it.epoch) {
            drop(found);
            return examine_with_gap(layout, codec, Some(start));
        }
        return checked.map(|()| found);
    }
    if found.storage.corruption.is_some() {
        found.end = None;
        if log.has_corrupt_end && bounds.durable == Zxid::ZERO {
            // Nothing shows how many transactions this server has acknowledged.
            found.storage.disk_state = DiskState::Wiped;
            found.storage.current_epoch = Epoch(0);
        }
        if uses_fetched {
            found.add_fetched(fetched::read(layout, codec)?);
        }
        return Ok(found);
    }
    checked?;
    if base.is_none() && newest.unreadable.is_empty() {
        found.repairs.push(Repair::FirstSnapshot);
    }
    if let Some(first) = log.overlap {
        let logs = files[first..].to_vec();
        found.repairs.push(Repair::Merge(logs, bounds));
    } else if let Some((_, path)) = files.last().cloned()
        // The log of a replacement is already durable.
        && !found.metadata.is_replacing
    {
        found.repairs.push(match log.unflushed {
            Some(tail) => Repair::Seal(path, tail),
            None if log.has_corrupt_end => Repair::SetAside(path),
            None => Repair::Remove(path),
        });
    }
    if epochs.foreign_current().is_some()
        && found.storage.lineage.last().is_none()
        && let Some(history) = codec.without_membership(&found.storage.history)
    {
        let logged = std::mem::replace(&mut found.storage.history, history);
        found.logged = Some(logged);
        found.end = None;
        found.repairs.push(Repair::ImportedSnapshot);
    }
    Ok(found)
}

/// Describes the loss of the durable end.
fn lost_end(layout: &Layout, metadata: &Metadata) -> Flaw {
    let name = &metadata.end_file;
    let fact = format!("zxid {:#x} was durable in {name}", metadata.end.0);
    let log = layout.logs().join(name);
    if name.starts_with("log.") && files::exists(&log) {
        Flaw::corrupt(&log, None, format!("it ends too early; {fact}"))
    } else {
        Flaw::gap(
            &layout.metadata()[0],
            format!("records that {fact}, which is missing"),
        )
    }
}

/// Continues `replay` to the end of a complete history, if the codec checks digests.
fn check_digests<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    mut replay: Replay<P>,
    found: &mut Recovered<P>,
) -> Result<(), StorageError> {
    let Some(apply) = codec.applier().filter(|_| codec.checks_digests()) else {
        return Ok(());
    };
    for entry in found.storage.history.after(replay.end.zxid) {
        replay.step(apply, entry);
    }
    let Some(mismatch) = replay.mismatch else {
        found.end = Some(replay.end);
        return Ok(());
    };
    let mut logs = layout.list_logs()?.into_iter().rev();
    let log = logs.find(|(first, _)| *first <= mismatch.zxid);
    let starts_file = log
        .as_ref()
        .is_some_and(|(first, _)| *first == mismatch.zxid);
    let metadata = &found.metadata;
    let is_imported = metadata.disk_state == DiskState::Intact
        && metadata.lineage.epoch_of(mismatch.zxid).is_none();
    let is_explained = codec.explains(&replay.end.state, &mismatch, starts_file, is_imported);
    let file = log.map_or_else(|| layout.logs(), |(_, path)| path);
    // A directory from ZooKeeper that starts with the empty state cannot lack earlier files. If
    // none of its digests matches, they were computed in a different way.
    let is_complete = is_imported
        && metadata.disk_id == keepright_zab::DiskId::NONE
        && metadata.lineage.last().is_none()
        && found.base == Zxid::ZERO;
    if !is_explained && (mismatch.some_agree || !is_complete) {
        return Err(StorageError::DigestMismatch { file, mismatch });
    }
    found.warnings.push(format!(
        "{}: ignoring the digests from zxid {:#x} on, because ZooKeeper has computed them in another way",
        file.display(),
        mismatch.zxid.0
    ));
    Ok(())
}

/// Lists the temporary files that interrupted writes left behind. They include the staged files,
/// because without a committed replacement the old history is still valid.
pub(crate) fn temporary_files(layout: &Layout) -> Result<Vec<PathBuf>, StorageError> {
    let mut files = vec![layout.incoming(), layout.incoming_log()];
    files.retain(|staged| files::exists(staged));
    for dir in layout.dirs() {
        for path in files::list(&dir)? {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            let ours = stem.is_some_and(|stem| {
                let starts = ["snapshot.", "log.", "keepright.", files::RETIRED];
                starts.iter().any(|start| stem.starts_with(start)) || stem.ends_with("Epoch")
            });
            if ours && path.extension().is_some_and(|extension| extension == "tmp") {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}
