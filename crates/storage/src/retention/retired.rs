//! Keeps the files that only reads of the past need.
//!
//! Such a file is *retired*: renamed to `history.ENSEMBLE.END.NAME`, which recovery and ZooKeeper
//! ignore, and later compressed. No reader goes beyond the zxid `END`.
//!
//! A purge retires old files. A [replacement](crate::log::replacement) retires all files, although
//! they may end with transactions that were never committed, and a gap follows them. Their `END` is
//! the last zxid that they share with the new history.
//!
//! Spec: `spec/server/history.md`.

use crate::directory::layout::{Layout, file_name};
use crate::disk::files::{self, RETIRED};
use crate::disk::{Disk, temporary, zstd};
use crate::error::StorageError;
use keepright_types::{EpochId, Zxid};
use keepright_zab::EnsembleId;
use keepright_zab::lineage::HistoryId;
use std::io;
use std::path::{Path, PathBuf};

/// The parts of the name of a retired file.
pub(crate) struct Name<'a> {
    pub(crate) ensemble: &'a str,
    pub(crate) end: Zxid,
    pub(crate) original: &'a str,
}

impl<'a> Name<'a> {
    pub(crate) fn of(path: &'a Path) -> Option<Self> {
        let rest = path.file_name()?.to_str()?.strip_prefix(RETIRED)?;
        let mut parts = rest.splitn(3, '.');
        Some(Self {
            ensemble: parts.next()?,
            end: Zxid(u64::from_str_radix(parts.next()?, 16).ok()?),
            original: parts.next()?,
        })
    }
}

/// Returns the path to which `file` is retired.
pub(crate) fn path(file: &Path, ensemble: EnsembleId, end: Zxid) -> PathBuf {
    file.with_file_name(format!(
        "{RETIRED}{ensemble}.{:x}.{}",
        end.0,
        file_name(file)
    ))
}

/// Returns the last valid zxid of a file, if it is retired.
pub(crate) fn end(file: &Path) -> Option<Zxid> {
    Name::of(file).map(|name| name.end)
}

/// Returns the name under which a file was written.
pub(crate) fn original_name(file: &Path) -> String {
    Name::of(file).map_or_else(|| file_name(file), |name| name.original.to_owned())
}

/// Returns the last zxid up to which the ids of their epochs prove that two histories are equal.
/// Unlike the protocol, this never relies on zxids alone.
pub(crate) fn shared_end(old: HistoryId<'_>, new: HistoryId<'_>) -> Option<Zxid> {
    if old.ensemble()? != new.ensemble()? {
        return None;
    }
    let records = old.lineage.records().iter();
    let shared = records
        .filter(|it| it.id != EpochId::NONE)
        .filter_map(|record| {
            let end_in = |history: HistoryId<'_>| {
                let mut records = history.lineage.records().iter();
                records.find(|it| (it.epoch, it.id) == (record.epoch, record.id))?;
                Some(
                    records
                        .next()
                        .map_or(history.last, |next| next.after.min(history.last)),
                )
            };
            // A later end lies in an epoch whose id is not known.
            let ends = [end_in(old)?, end_in(new)?];
            ends.iter()
                .all(|end| end.epoch() <= record.epoch)
                .then(|| ends[0].min(ends[1]))
        });
    shared.max()
}

/// Lists all retired files, in any order.
pub(crate) fn list(layout: &Layout) -> Result<Vec<PathBuf>, StorageError> {
    let mut all = Vec::new();
    for dir in layout.dirs() {
        all.extend(
            files::list(&dir)?
                .into_iter()
                .filter(|it| end(it).is_some()),
        );
    }
    Ok(all)
}

/// Compresses the retired files that are not compressed yet, and logs each failure. It calls `pause`
/// before each file and after each megabyte, and stops if that returns `false`.
pub(crate) fn compress_all(layout: &Layout, disk: &Disk, pause: &mut dyn FnMut() -> bool) {
    let mut all = list(layout).unwrap_or_default();
    // The logs come first, because a large snapshot may be interrupted every time.
    all.sort_by_cached_key(|path| original_name(path));
    let mut is_stopped = false;
    for path in all {
        let mut after_frame = || {
            is_stopped = !pause();
            let stopped = || io::ErrorKind::Interrupted.into();
            (!is_stopped).then_some(()).ok_or_else(stopped)
        };
        if after_frame().is_err() {
            return;
        }
        match compress(disk, &path, &mut after_frame) {
            Err(_) if is_stopped => return,
            Err(error) => tracing::warn!(%error, "failed to compress a file of the history"),
            Ok(()) => {}
        }
    }
}

/// Replaces a file atomically with its compressed form, which has the same modification time.
fn compress(
    disk: &Disk,
    path: &Path,
    after_frame: &mut dyn FnMut() -> io::Result<()>,
) -> Result<(), StorageError> {
    let is_done = files::open_stored(path)
        .and_then(|(file, length)| Ok(length == 0 || zstd::is_compressed(&file)?));
    if is_done.map_err(StorageError::io("read", path))? {
        return Ok(());
    }
    disk.write_file(path, |out| {
        zstd::compress(&mut files::reader(path)?, out, after_frame)?;
        out.flush()?;
        let written = std::fs::File::options().write(true).open(temporary(path))?;
        written.set_modified(path.metadata()?.modified()?)
    })
}
