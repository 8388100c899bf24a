//! Keeps the files of a [replaced](crate::log::replacement) history for reads of the past.
//!
//! Those files may end with transactions that were never committed, and a gap follows them. They
//! are therefore *retired*: renamed to `history.ENSEMBLE.END.NAME`, which recovery, backups and
//! ZooKeeper ignore. `END` is the last zxid that they share with the new history. No reader goes
//! beyond it.
//!
//! Spec: `spec/server/history.md`.

use crate::directory::layout::{Layout, file_name};
use crate::disk::files;
use crate::error::StorageError;
use keepright_types::{EpochId, Zxid};
use keepright_zab::EnsembleId;
use keepright_zab::lineage::HistoryId;
use std::path::{Path, PathBuf};

/// The start of the name of each retired file.
pub(crate) const PREFIX: &str = "history.";

/// The parts of the name of a retired file.
pub(crate) struct Name<'a> {
    pub(crate) ensemble: &'a str,
    pub(crate) end: Zxid,
    pub(crate) original: &'a str,
}

impl<'a> Name<'a> {
    pub(crate) fn of(path: &'a Path) -> Option<Self> {
        let rest = path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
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
        "{PREFIX}{ensemble}.{:x}.{}",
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
