//! Keeps corrupt files for an investigation, under names that no server reads.
//!
//! Spec: `spec/server/storage.md`, R8.

use crate::directory::layout::file_name;
use crate::disk::Disk;
use crate::disk::files;
use crate::error::StorageError;
use std::path::{Path, PathBuf};

/// The number of corrupt files that a directory keeps, so that a failing disk does not fill up.
const MAX_KEPT_FILES: usize = 8;

/// Renames a file to `corrupt.N.NAME`, and removes the oldest such files beyond the limit. All data
/// that the server needs from the file must be durable elsewhere.
pub(crate) fn set_aside(disk: &Disk, path: &Path) -> Result<(), StorageError> {
    keep(disk, path, &|aside| disk.rename(path, aside))
}

/// Like [`set_aside`], but makes a copy, so that a new file can replace the original atomically. A
/// file that is unreadable or does not fit is not kept, because its repair matters more.
pub(crate) fn copy_aside(disk: &Disk, path: &Path) {
    let copy = |aside: &Path| {
        // Recovery removes a file with this name.
        let staged = path.with_file_name("keepright.corrupt.tmp");
        disk.write_file(&staged, |file| {
            std::io::copy(&mut files::reader(path)?, file).map(drop)
        })?;
        disk.rename(&staged, aside)
    };
    if files::exists(path)
        && let Err(error) = keep(disk, path, &copy)
    {
        tracing::warn!(%error, "cannot keep a copy of a corrupt file");
    }
}

/// Removes the files that were set aside in `dir`.
pub(crate) fn remove_all(disk: &Disk, dir: &Path) -> Result<(), StorageError> {
    list(dir)?
        .iter()
        .try_for_each(|(_, path)| disk.remove(path))
}

/// Passes the next free name to `store`, and then removes the oldest files.
fn keep(
    disk: &Disk,
    path: &Path,
    store: &dyn Fn(&Path) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    disk.check_pinned(path)?;
    let kept = list(path.parent().unwrap_or(path))?;
    let number = kept.last().map_or(0, |(number, _)| u64::from(*number)) + 1;
    let aside = path.with_file_name(format!("corrupt.{number}.{}", file_name(path)));
    store(&aside)?;
    tracing::warn!(path = %aside.display(), "kept corrupt file aside");
    let mut oldest = kept.iter().rev().skip(MAX_KEPT_FILES - 1);
    oldest.try_for_each(|(_, path)| disk.remove(path))
}

/// Lists the files that were set aside in `dir` with their numbers, oldest first.
fn list(dir: &Path) -> Result<Vec<(u32, PathBuf)>, StorageError> {
    let with_number = |path: PathBuf| {
        let name = file_name(&path);
        let (number, _) = name.strip_prefix("corrupt.")?.split_once('.')?;
        Some((number.parse().ok()?, path))
    };
    let mut kept = Vec::from_iter(files::list(dir)?.into_iter().filter_map(with_number));
    kept.sort();
    Ok(kept)
}
