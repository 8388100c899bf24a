//! Checks that a path still refers to the file or directory that was opened there.
//!
//! An open file, or its directory, can be moved or removed. Writes to the file still succeed, but
//! recovery would not find them. Comparing the device and inode numbers detects this.
//!
//! Spec: `spec/server/server.md`, S8.

use crate::error::StorageError;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Fails if `path` does not refer to the open `file`.
pub(crate) fn ensure_same_file(path: &Path, file: &File) -> Result<(), StorageError> {
    if has_same_inode(path, file) {
        return Ok(());
    }
    let opened = file.metadata().map_err(StorageError::io("stat", path))?;
    let identity = |file: &Metadata| (file.dev(), file.ino());
    match fs::metadata(path) {
        Ok(found) if identity(&found) == identity(&opened) => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("stat", path)(error))
        }
        Ok(_) | Err(_) => Err(StorageError::Moved {
            path: path.to_owned(),
        }),
    }
}

/// Compares inode numbers without reading timestamps. Since Linux 6.13, reading a file's timestamps
/// makes the next write update them. The next flush must then write them, which made each flush 50
/// % slower.
#[cfg(target_os = "linux")]
fn has_same_inode(path: &Path, file: &File) -> bool {
    use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};
    let identity = |file: Statx| (file.stx_dev_major, file.stx_dev_minor, file.stx_ino);
    let opened = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::INO).map(identity);
    opened.is_ok() && opened == statx(CWD, path, AtFlags::empty(), StatxFlags::INO).map(identity)
}

#[cfg(not(target_os = "linux"))]
fn has_same_inode(_: &Path, _: &File) -> bool {
    false
}
