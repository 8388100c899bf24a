//! Recovers a data directory at startup.
//!
//! Recovery fails if it finds that a transaction that may have been acknowledged is missing. It
//! discards only the remains of an interrupted write at the end of a log file.
//!
//! It copies no log, and it overwrites the small files in place. It reads one log at a time, and
//! keeps only the transactions that the previous process had in memory.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D21 in `spec/deviations.toml`.

use crate::disk::Disk;
use crate::epochs::{EpochFiles, epoch_files};
use crate::error::StorageError;
use crate::files;
use crate::format::{self, Codec, RECORD_HEADER_BYTES, Scan, Tail, has_hole};
use crate::layout::{Layout, file_name, zxid_of};
use crate::metadata::{self, Copies, Metadata, MetadataFile};
use crate::pairing;
use crate::replay::Replay;
use crate::snapshots::{self, Newest};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use types::persistent::Vector;
use types::{Epoch, Zxid};
use zab::{DiskState, Entry, History, Lineage, Payload, Snapshot, Storage, retained};

/// The number of transactions before the snapshot that stay in memory, so that a learner can catch
/// up without a full snapshot (ZooKeeper's `commitLogCount`).
const RETAINED_TXNS: usize = 500;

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
) -> Result<(Recovered<P>, MetadataFile), StorageError> {
    for dir in layout.dirs() {
        disk.sync_dir(&dir)?;
    }
    let mut found = examined.map_or_else(|| examine(layout, codec), Ok)?;
    let file = MetadataFile::open(layout, disk, &found.copies)?;
    finish_replacement(layout, disk, &found.metadata)?;
    for path in temporary_files(layout)? {
        disk.remove(&path)?;
    }

    for repair in found.repairs.drain(..) {
        match repair {
            Repair::Remove(path) => disk.remove(&path)?,
            // The metadata refers to this log, so the log must be durable first.
            Repair::Seal(path, offset, tail) => disk.seal(&path, offset, &tail)?,
            Repair::FirstSnapshot => {
                let path = layout.snapshot(Zxid::ZERO);
                snapshots::write(layout, codec, disk, &Snapshot::default(), &path)?;
            }
        }
    }
    let storage = &found.storage;
    let mut next = Metadata {
        accepted: storage.accepted_epoch,
        current: storage.current_epoch,
        snapshot: storage.history.snapshot().zxid,
        is_replacing: false,
        is_open: true,
        logs: pairing::log_path(layout),
        ..found.metadata.clone()
    };
    next.set_lineage(storage);
    next.set_end(layout, storage.history.last_zxid())?;
    let file = match file {
        Some(mut file) => {
            file.commit(disk, next)?;
            file
        }
        None => MetadataFile::create(layout, disk, next)?,
    };
    // A checksum in these files states that the metadata exists and has ZooKeeper's last epochs, so
    // they come last. They are always written, because the previous process may not have flushed them.
    disk.overwrite_and_flush(&epoch_files(layout, file.content()), None)?;
    for path in metadata::unversioned_files(layout) {
        if files::exists(&path) {
            disk.remove(&path)?;
        }
    }
    Ok((found, file))
}

/// The content of a data directory, and the repairs that it needs before new writes.
pub(crate) struct Recovered<P: Payload> {
    pub(crate) storage: Storage<P>,
    /// The metadata that was found, and the condition of its copies.
    pub(crate) metadata: Metadata,
    copies: Copies,
    /// The zxid of the snapshot file that was loaded. The snapshot of the history is later if
    /// recovery has rebuilt it from the log.
    pub(crate) base: Zxid,
    pub(crate) repairs: Vec<Repair>,
    pub(crate) warnings: Vec<String>,
    pub(crate) loading: LoadStats,
    /// The state after the last transaction, if the digest check computed it.
    pub(crate) end: Option<Snapshot<P::Snapshot>>,
}

/// A change that recovery makes to the directory.
pub(crate) enum Repair {
    /// Removes the last log if it has no transactions, because a new log may need its name.
    Remove(PathBuf),
    /// [Seals](Disk::seal) the last log. Has the offset and the bytes of the valid records that are
    /// not known to be durable.
    Seal(PathBuf, usize, Vec<u8>),
    /// Writes a snapshot of the empty state, because ZooKeeper rejects a log without a snapshot.
    FirstSnapshot,
}

/// Reads a directory without changing it. A pending replacement counts as completed.
pub(crate) fn examine<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
) -> Result<Recovered<P>, StorageError> {
    let mut repairs = Vec::new();
    let mut warnings = Vec::new();
    let copies = Copies::read(layout)?;
    let epochs = EpochFiles::read(layout)?;
    let known = copies.recovered(layout, &epochs, &mut warnings)?;
    let metadata = known.clone().unwrap_or_default();
    let is_foreign = epochs.are_foreign(&metadata);
    let begin = Instant::now();
    let (newest, logs) = match Replacement::of(layout, &metadata) {
        Some(replacement) => (replacement.read(layout, codec)?, Vec::new()),
        None => (snapshots::read_newest(layout, codec)?, layout.list_logs()?),
    };
    let with_snapshot = Instant::now();
    for (_, path, problem) in &newest.unreadable {
        warnings.push(format!(
            "{} cannot be read ({problem}); trying an older snapshot and more of the log",
            path.display()
        ));
    }
    if newest.readable.is_none() && newest.unreadable.is_empty() {
        repairs.push(Repair::FirstSnapshot);
    }

    let lineage = metadata.lineage.clone();
    let base = newest
        .readable
        .as_ref()
        .map_or(Zxid::ZERO, |(_, it)| it.zxid);
    let logs = Logs {
        files: logs,
        lineage: &lineage,
        holes_after: metadata.holes_after(),
        durable: if is_foreign { Zxid::ZERO } else { metadata.end },
        snapshot: if is_foreign {
            Zxid::ZERO
        } else {
            metadata.snapshot
        },
    };
    let (history, mut replay, transactions) =
        read_logs(layout, codec, newest, logs, &mut repairs, &mut warnings)?;
    let loading = LoadStats {
        snapshot: with_snapshot - begin,
        log: with_snapshot.elapsed(),
        transactions,
    };
    let checked = codec
        .applier()
        .filter(|_| codec.checks_digests())
        .map(|apply| {
            for entry in history.after(replay.end.zxid) {
                replay.step(apply, entry);
            }
            replay.mismatch.map_or(Ok(replay.end.clone()), Err)
        });
    if let Some(Err(mismatch)) = checked {
        let mut logs = layout.list_logs()?.into_iter().rev();
        let log = logs.find(|(first, _)| *first <= mismatch.zxid);
        let starts_file = log
            .as_ref()
            .is_some_and(|(first, _)| *first == mismatch.zxid);
        let is_explained = codec.explains(&replay.end.state, &mismatch, starts_file);
        let file = log.map_or_else(|| layout.logs(), |(_, path)| path);
        // A directory from ZooKeeper that starts with the empty state cannot lack earlier files. If
        // none of its digests matches, they were computed in a different way.
        let is_imported = metadata.disk_state == DiskState::Intact
            && metadata.disk_id == zab::DiskId::NONE
            && lineage == Lineage::default();
        let is_complete = is_imported && base == Zxid::ZERO;
        if !is_explained && (mismatch.some_agree || !is_complete) {
            return Err(StorageError::DigestMismatch { file, mismatch });
        }
        warnings.push(format!(
            "{}: ignoring the digests from zxid {:#x} on, because ZooKeeper has computed them in another way",
            file.display(),
            mismatch.zxid.0
        ));
    }
    let last = history.last_zxid();
    let end = checked.and_then(Result::ok);
    let has_one_copy = copies.0.iter().filter_map(|it| it.valid()).count() == 1;
    let (accepted_epoch, current_epoch) = epochs.recover(
        layout,
        known.as_ref(),
        has_one_copy,
        last.epoch(),
        &mut warnings,
    )?;
    if !is_foreign {
        metadata.check_end(layout, last)?;
    }
    let is_new = known.is_none() && last == Zxid::ZERO && current_epoch == Epoch(0);
    let disk_state = if is_new {
        DiskState::New
    } else {
        metadata.disk_state
    };
    let storage = Storage {
        accepted_epoch,
        current_epoch,
        history,
        lineage,
        disk_state,
        disk_id: metadata.disk_id,
        incarnation: 0,
        damage: None,
    };
    if let Some(record) = storage.incomplete_epoch() {
        return Err(StorageError::EpochGap {
            dir: layout.snapshots(),
            epoch: record.epoch.0,
            after: record.after.0,
            end: last.0,
        });
    }
    Ok(Recovered {
        storage,
        metadata,
        copies,
        base,
        repairs,
        warnings,
        loading,
        end,
    })
}

/// A replacement of the history (SNAP) that is committed, but may be unfinished.
pub(crate) struct Replacement {
    /// The snapshot file that replaces the history.
    snapshot: PathBuf,
    pub(crate) zxid: Zxid,
}

impl Replacement {
    fn of(layout: &Layout, metadata: &Metadata) -> Option<Self> {
        let name = metadata.is_replacing.then_some(&metadata.end_file)?;
        Some(Self {
            snapshot: layout.snapshots().join(name),
            zxid: zxid_of(name, "snapshot.")?,
        })
    }

    /// Reads the snapshot, which may not have its final name yet.
    fn read<P: Payload, C: Codec<P>>(
        &self,
        layout: &Layout,
        codec: &C,
    ) -> Result<Newest<P>, StorageError> {
        let zxid = self.zxid;
        let staged = Some(layout.incoming()).filter(|file| files::exists(file));
        let file = staged.unwrap_or_else(|| self.snapshot.clone());
        match snapshots::read(codec, zxid, &file) {
            Ok(state) => Ok(Newest {
                readable: Some((file, Snapshot { zxid, state })),
                unreadable: Vec::new(),
            }),
            Err(error) => Err(StorageError::NoSnapshot {
                file,
                problem: error.to_string(),
            }),
        }
    }
}

/// Returns the replacement that the metadata records, if there is one.
pub(crate) fn pending_replacement(layout: &Layout) -> Result<Option<Replacement>, StorageError> {
    Ok(metadata::read(layout)?.and_then(|metadata| Replacement::of(layout, &metadata)))
}

/// Completes a pending replacement of the history, if there is one. Every step is idempotent, so
/// a crash at any point is safe. The caller must have verified the snapshot, and must then record
/// the completion in the metadata.
pub(crate) fn finish_replacement(
    layout: &Layout,
    disk: &Disk,
    metadata: &Metadata,
) -> Result<(), StorageError> {
    let Some(replacement) = Replacement::of(layout, metadata) else {
        return Ok(());
    };
    let target = replacement.snapshot;
    if files::exists(&layout.incoming()) {
        disk.rename(&layout.incoming(), &target)?;
    }
    if !files::exists(&target) {
        return Err(StorageError::NoSnapshot {
            file: target,
            problem: "the file does not exist".to_owned(),
        });
    }
    for (_, path) in layout.list_logs()? {
        disk.remove(&path)?;
    }
    for (_, path) in layout.list_snapshots()? {
        if path != target {
            disk.remove(&path)?;
        }
    }
    Ok(())
}

/// Lists the temporary files that interrupted writes left behind. They include a staged snapshot,
/// because without a committed replacement the old history is still valid.
pub(crate) fn temporary_files(layout: &Layout) -> Result<Vec<PathBuf>, StorageError> {
    let mut files = Vec::new();
    if files::exists(&layout.incoming()) {
        files.push(layout.incoming());
    }
    for dir in layout.dirs() {
        for path in files::list(&dir)? {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            let ours = stem.is_some_and(|stem| {
                let starts = ["snapshot.", "log.", "keepright."];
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

/// The log files, and the facts that other files record about them.
struct Logs<'a> {
    files: Vec<(Zxid, PathBuf)>,
    lineage: &'a Lineage,
    /// The zxid up to which the log is known to have been durable.
    durable: Zxid,
    /// The zxid after which the log may have holes.
    holes_after: Option<Zxid>,
    /// The zxid of the last snapshot that the previous process had in memory.
    snapshot: Zxid,
}

/// Reads the logs that follow the snapshot file. Returns the history, the replay up to the snapshot
/// of that history, and the number of transactions after the snapshot file.
fn read_logs<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    newest: Newest<P>,
    logs: Logs<'_>,
    repairs: &mut Vec<Repair>,
    warnings: &mut Vec<String>,
) -> Result<(History<P>, Replay<P>, usize), StorageError> {
    let stored = newest.readable.is_some();
    let (_, snapshot) = newest.readable.unwrap_or_default();
    let base = snapshot.zxid;
    let mut replay = Replay::new(snapshot);
    let mut transactions = 0;
    let mut files = logs.files;
    // A log is named after its first zxid. The last log that starts at or before the snapshot is
    // therefore the first one that can contain later transactions.
    if let Some(first) = files.iter().rposition(|(zxid, _)| *zxid <= base) {
        files.drain(..first);
    }
    let snapshots = layout.list_snapshots()?;
    let is_next = |previous, next| follows(previous, next, logs.lineage, &snapshots);
    let mut entries = Vec::new();
    for (index, (_, path)) in files.iter().enumerate() {
        let read = read_log(path, codec, logs.holes_after)?;
        if index + 1 == files.len() {
            repairs.push(repair_of_last(path, &read, logs.durable));
        }
        drop(read.bytes);
        let mut has_new_entry = false;
        for (offset, entry) in read.entries {
            if is_unparsed_request(codec, entries.last(), &entry) {
                continue;
            }
            // A file must not start with a repeat. Truncation and purging assume that the earlier
            // files contain no zxid at or above the one in its name.
            if has_new_entry && is_repeat(&entries, &entry, replay.end.zxid) {
                continue;
            }
            has_new_entry = true;
            if !stored && entries.is_empty() && !FIRST_ZXIDS.contains(&entry.zxid) {
                if let Some((_, file, problem)) = newest.unreadable.into_iter().next() {
                    return Err(StorageError::NoSnapshot { file, problem });
                }
                return Err(StorageError::MissingPrefix {
                    file: path.clone(),
                    found: entry.zxid.0,
                });
            }
            transactions += usize::from(entry.zxid > base);
            push(&mut entries, entry, base, is_next, path, offset)?;
        }
        match read.scan.tail {
            Tail::Clean => {}
            // ZooKeeper does not truncate a torn tail and continues in a new file, so an earlier
            // file can have one too. The next file must then continue the last valid record.
            Tail::Torn(problem) => warnings.push(format!(
                "{}: dropping the data after offset {}, which was left by an interrupted write ({problem})",
                path.display(),
                read.scan.end
            )),
            Tail::Corrupt(problem) => {
                let Zxid(intact) = entries.last().map_or(base, |entry| entry.zxid.max(base));
                let Zxid(durable) = logs.durable;
                let mut text = format!("{problem}. The history is intact up to zxid {intact:#x}");
                if intact < durable {
                    text += &format!(", and was durable up to zxid {durable:#x}");
                }
                return Err(StorageError::corrupt(path, read.scan.end, text));
            }
        }
        if let Some(apply) = codec.applier() {
            let first = entries.partition_point(|entry| entry.zxid <= replay.end.zxid);
            for entry in entries[first..]
                .iter()
                .take_while(|entry| entry.zxid <= logs.snapshot)
            {
                replay.step(apply, entry);
            }
        }
        if replay.end.zxid > base {
            entries.drain(..start_index::<P>(&entries, replay.end.zxid));
        }
    }
    // The log must extend at least to the zxid of the newest unreadable snapshot.
    let last = entries.last().map_or(base, |entry| entry.zxid.max(base));
    if let Some((zxid, file, problem)) = newest.unreadable.into_iter().next()
        && last < zxid
    {
        return Err(StorageError::NoSnapshot { file, problem });
    }
    let has_snapshot = stored || replay.end.zxid > base;
    let history = assemble(replay.end.clone(), has_snapshot, entries);
    Ok((history, replay, transactions))
}

/// Returns the repair that makes the valid part of the last log durable.
fn repair_of_last<T>(path: &Path, log: &LogFile<T>, durable: Zxid) -> Repair {
    if log.entries.is_empty() {
        return Repair::Remove(path.to_owned());
    }
    let offset = match log
        .entries
        .iter()
        .position(|(_, entry)| entry.zxid > durable)
    {
        Some(0) => 0, // The header is flushed together with the first record.
        Some(index) => log.entries[index].0,
        None => log.scan.end,
    };
    Repair::Seal(
        path.to_owned(),
        offset,
        log.bytes[offset..log.scan.end].to_vec(),
    )
}

/// The possible zxids of the very first transaction: in standalone ZooKeeper, and in an ensemble or
/// keepright.
const FIRST_ZXIDS: [Zxid; 2] = [Zxid(1), Zxid::new(Epoch(1), 1)];

/// Returns whether `entry` records a request that ZooKeeper could not parse. ZooKeeper logs such a
/// failure with the previous transaction's zxid, or with counter 0 at the start of an epoch. It is
/// not a transaction.
fn is_unparsed_request<P: Payload, C: Codec<P>>(
    codec: &C,
    last: Option<&Entry<P::Txn>>,
    entry: &Entry<P::Txn>,
) -> bool {
    codec.changes_nothing(&entry.txn)
        && (entry.zxid.counter() == 0 || last.is_some_and(|last| last.zxid == entry.zxid))
}

/// Returns whether `entry` repeats a transaction that the history already contains. ZooKeeper 3.8.0
/// has been seen to log a run of transactions twice.
///
/// A repeat must equal the original, unless only the snapshot at `base` still covers that.
fn is_repeat<T: PartialEq>(entries: &[Entry<T>], entry: &Entry<T>, base: Zxid) -> bool {
    if entries.last().is_none_or(|last| last.zxid < entry.zxid) {
        return false;
    }
    match entries.binary_search_by_key(&entry.zxid, |entry| entry.zxid) {
        Ok(index) => entries[index].txn == entry.txn,
        Err(index) => index == 0 && entry.zxid <= base,
    }
}

/// Appends `entry` to `entries`. Fails unless it continues them or the snapshot at `base`.
fn push<T>(
    entries: &mut Vec<Entry<T>>,
    entry: Entry<T>,
    base: Zxid,
    is_next: impl Fn(Zxid, Zxid) -> bool,
    path: &Path,
    offset: usize,
) -> Result<(), StorageError> {
    let last = entries.last().map(|entry| entry.zxid);
    if last.is_some_and(|last| entry.zxid <= last) {
        let problem = format!("zxid 0x{:x} is out of order", entry.zxid.0);
        return Err(StorageError::corrupt(path, offset, problem));
    }
    let follows = |previous| is_next(previous, entry.zxid);
    if !last.is_some_and(follows) {
        if entry.zxid > base && !follows(base) {
            return Err(StorageError::Gap {
                file: path.to_owned(),
                end: last.unwrap_or(base).max(base).0,
                found: entry.zxid.0,
            });
        }
        // A gap that the snapshot covers is harmless. The entries before the gap are dropped,
        // because the history must be contiguous.
        entries.clear();
    }
    entries.push(entry);
    Ok(())
}

/// Returns whether `next` can directly follow `previous`. Either the zxid increases by one, or
/// `next` is the first zxid of a later epoch that, according to the lineage, starts no later than
/// `previous`.
///
/// ZooKeeper's files have no lineage, but a snapshot between the two zxids also proves that
/// transactions are missing, even if it is unreadable. A name with counter 0 is not a transaction.
///
/// Standalone ZooKeeper has no epochs: 0x100000000 follows 0xffffffff.
pub(crate) fn follows(
    previous: Zxid,
    next: Zxid,
    lineage: &Lineage,
    snapshots: &[(Zxid, PathBuf)],
) -> bool {
    let mut records = lineage.records().iter();
    let record = records.find(|record| record.epoch == next.epoch());
    let is_next = record.is_none_or(|record| record.after <= previous);
    let begins = next.epoch() > previous.epoch() && next.counter() == 1 && is_next;
    let is_skipped = |&(zxid, _): &(Zxid, _)| previous < zxid && zxid < next && zxid.counter() > 0;
    begins && !snapshots.iter().any(is_skipped) || next.0.checked_sub(1) == Some(previous.0)
}

/// Builds a history from the snapshot and the transactions before and after it.
fn assemble<P: Payload>(
    snapshot: Snapshot<P::Snapshot>,
    stored: bool,
    mut entries: Vec<Entry<P::Txn>>,
) -> History<P> {
    let before = entries.partition_point(|entry| entry.zxid <= snapshot.zxid);
    let reaches = before > 0 && entries[before - 1].zxid == snapshot.zxid;
    let start = if !stored {
        Zxid::ZERO
    } else if reaches {
        let drop = start_index::<P>(&entries, snapshot.zxid);
        let start = entries[drop].zxid;
        entries.drain(..=drop);
        start
    } else {
        entries.drain(..before);
        snapshot.zxid
    };
    History::from_parts(start, Vector::from(entries), snapshot)
        .expect("entries are sorted, and the snapshot is at the start or at an entry")
}

/// Returns the index of the entry whose zxid becomes the start of a history with this snapshot. The
/// history retains only the later entries.
fn start_index<P: Payload>(entries: &[Entry<P::Txn>], snapshot: Zxid) -> usize {
    let before = entries.partition_point(|entry| entry.zxid <= snapshot);
    let latest = entries[..before].iter().rev();
    let kept = retained::<P>(latest, RETAINED_TXNS, zab::Config::RETAIN_BYTES);
    (before - kept).saturating_sub(1)
}

/// The valid part of a log file.
pub(crate) struct LogFile<T> {
    pub(crate) scan: Scan,
    /// The transactions, each with its byte offset.
    pub(crate) entries: Vec<(usize, Entry<T>)>,
    bytes: Vec<u8>,
}

/// Reads a log file. A hole after the zxid `flushed` counts as a torn write; any other hole is
/// corruption.
pub(crate) fn read_log<P: Payload, C: Codec<P>>(
    path: &Path,
    codec: &C,
    flushed: Option<Zxid>,
) -> Result<LogFile<P::Txn>, StorageError> {
    let bytes = files::read(path).map_err(StorageError::io("read", path))?;
    let mut scan = format::scan(&bytes);
    let mut entries = Vec::with_capacity(scan.records.len());
    for body in &scan.records {
        let offset = body.start - RECORD_HEADER_BYTES;
        let entry = codec.decode_entry(&bytes[body.clone()]);
        let entry = entry.map_err(|error| StorageError::corrupt(path, offset, error))?;
        entries.push((offset, entry));
    }
    let has_all_up_to = |flushed| match entries.last() {
        Some((_, last)) => last.zxid >= flushed,
        None => zxid_of(&file_name(path), "log.").is_some_and(|first| first > flushed),
    };
    // While a running server overwrites preallocated zeros, a reader can see later bytes before
    // earlier ones.
    let has_grown = || files::read(path).is_ok_and(|now| format::scan(&now).end > scan.end);
    scan.tail = match scan.tail {
        Tail::Corrupt(_) if flushed.is_some_and(has_all_up_to) && has_hole(&bytes, scan.end) => {
            Tail::Torn("a sector is missing")
        }
        Tail::Corrupt(_) if has_grown() => Tail::Torn("the record is being written"),
        tail => tail,
    };
    Ok(LogFile {
        scan,
        entries,
        bytes,
    })
}

/// Returns the offset at which the transactions above `zxid` start in a log file, or `None` if all
/// of its transactions are above `zxid`.
pub(crate) fn end_of<P: Payload, C: Codec<P>>(
    path: &Path,
    codec: &C,
    zxid: Zxid,
) -> Result<Option<u64>, StorageError> {
    let read = read_log(path, codec, None)?;
    let records = read.entries.iter().zip(&read.scan.records);
    let kept = records.take_while(|((_, entry), _)| entry.zxid <= zxid);
    Ok(kept.last().map(|(_, body)| body.end as u64 + 1))
}
