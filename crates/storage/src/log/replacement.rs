//! Replaces the whole history atomically, for a SNAP or a repair.
//!
//! The new files are first *staged* under names that recovery ignores. One update of the metadata
//! then commits them, so no old file is touched before its successor is durable and verified. A
//! repair stages a log as well as a snapshot, because the server has acknowledged its transactions.
//!
//! Spec: `spec/server/storage.md`, S4 and R8.

use crate::directory::aside::set_aside;
use crate::directory::layout::{Layout, file_name, zxid_of};
use crate::disk::Disk;
use crate::disk::files;
use crate::error::StorageError;
use crate::log::format::{Codec, HEADER, append_record};
use crate::log::log_reader::{Bounds, LogReader, Part};
use crate::metadata::{self, Metadata};
use crate::recovery::fetched;
use crate::recovery::replay::Replay;
use crate::retention::retired;
use crate::snapshots::{self, Newest};
use keepright_types::Zxid;
use keepright_zab::{History, Payload, Snapshot};
use std::path::{Path, PathBuf};

/// A replacement of the history that is committed, but may be unfinished.
pub(crate) struct Replacement {
    /// The snapshot file that replaces the history.
    snapshot: PathBuf,
    pub(crate) zxid: Zxid,
    /// The first zxid of the log that follows the snapshot.
    log: Option<Zxid>,
}

impl Replacement {
    pub(crate) fn of(layout: &Layout, metadata: &Metadata) -> Option<Self> {
        let name = metadata.is_replacing.then_some(&metadata.end_file)?;
        Some(Self {
            snapshot: layout.snapshots().join(name),
            zxid: zxid_of(name, "snapshot.")?,
            log: zxid_of(&metadata.repaired_log, "log."),
        })
    }

    /// Reads the snapshot, which may not have its final name yet.
    pub(crate) fn read<P: Payload, C: Codec<P>>(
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

    /// Returns the log, which may not have its final name yet.
    pub(crate) fn log(&self, layout: &Layout) -> Option<(Zxid, PathBuf)> {
        let first = self.log?;
        let mut paths = [layout.incoming_log(), layout.log(first)].into_iter();
        Some((first, paths.find(|path| files::exists(path))?))
    }
}

/// Returns the replacement that the metadata records, if there is one.
pub(crate) fn pending_replacement(layout: &Layout) -> Result<Option<Replacement>, StorageError> {
    Ok(metadata::read(layout)?.and_then(|metadata| Replacement::of(layout, &metadata)))
}

/// Stages the transactions after the snapshot of a repaired history. Returns the future name of
/// their log, or an empty name if the history ends with the snapshot.
///
/// The transactions come from several corrupt files, so this fails unless their digests match.
pub(crate) fn stage_log<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    disk: &Disk,
    history: &History<P>,
) -> Result<String, StorageError> {
    let entries = || history.after(history.snapshot().zxid);
    let Some(first) = entries().next() else {
        return Ok(String::new());
    };
    let file = layout.incoming_log();
    disk.write_file(&file, |out| {
        let mut bytes = HEADER.to_vec();
        for entry in entries() {
            append_record(&mut bytes, |body| codec.encode_entry(entry, body));
            out.write_all(&bytes)?;
            bytes.clear();
        }
        Ok(())
    })?;
    let mut replay = Replay::<P>::new(history.snapshot().clone());
    let mut log = LogReader::open(&file, codec, Bounds::default())?;
    for expected in entries() {
        if !matches!(log.next()?, Some(Part::Record(_, entry)) if entry.zxid == expected.zxid) {
            let file = file.clone();
            let problem = "the disk does not return the data that was just written".to_owned();
            return Err(StorageError::Unreadable { file, problem });
        }
        if let Some(apply) = codec.applier().filter(|_| codec.checks_digests()) {
            replay.step(apply, expected);
        }
    }
    if let Some(mismatch) = replay.mismatch
        && !codec.explains(
            &replay.end.state,
            &mismatch,
            mismatch.zxid == first.zxid,
            false,
        )
    {
        let file = file.clone();
        return Err(StorageError::DigestMismatch { file, mismatch });
    }
    Ok(file_name(&layout.log(first.zxid)))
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
    let snapshot = replacement.snapshot;
    let log = replacement.log.map(|first| layout.log(first));
    let is_corrupt = |path: &Path| metadata.corrupt.contains(&file_name(path));
    let moves = [
        (layout.incoming(), Some(&snapshot)),
        (layout.incoming_log(), log.as_ref()),
    ];
    for (staged, target) in moves {
        // A file with the final name belongs to the old history as long as the staged one exists.
        if let Some(target) = target.filter(|_| files::exists(&staged)) {
            if is_corrupt(target) && files::exists(target) {
                set_aside(disk, target)?;
            }
            disk.rename(&staged, target)?;
        }
    }
    if !files::exists(&snapshot) {
        return Err(StorageError::NoSnapshot {
            file: snapshot,
            problem: "the file does not exist".to_owned(),
        });
    }
    for path in retired::list(layout)? {
        if retired::end(&path) > metadata.retired {
            disk.remove(&path)?;
        }
    }
    let ensemble = metadata.lineage.ensemble();
    for (zxid, path) in [layout.list_logs()?, layout.list_snapshots()?].concat() {
        if path == snapshot || Some(&path) == log.as_ref() {
            continue;
        }
        if is_corrupt(&path) {
            set_aside(disk, &path)?;
        } else if let Some(end) = metadata.retired.filter(|end| zxid <= *end) {
            disk.check_pinned(&path)?;
            disk.rename_unflushed(&path, &retired::path(&path, ensemble, end))?;
        } else {
            disk.remove(&path)?;
        }
    }
    if metadata.retired.is_some() {
        layout
            .dirs()
            .iter()
            .try_for_each(|dir| disk.sync_dir(dir))?;
    }
    fetched::remove(layout, disk)
}
