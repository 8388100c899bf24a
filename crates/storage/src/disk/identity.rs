//! Checks that a path still refers to the file or directory that was opened there.
//!
//! An open file, or its directory, can be moved or removed. Writes to the file still succeed, but
//! recovery would not find them. Comparing the device and inode numbers detects this.
//!
//! Spec: `spec/server/storage.md`, S8.

use crate::error::StorageError;
use keepright_platform::fs::FileId;
use std::fs::File;
use std::io;
use std::path::Path;

/// Fails if `path` does not refer to the open `file`.
pub(crate) fn ensure_same_file(path: &Path, file: &File) -> Result<(), StorageError> {
    let opened = FileId::of(file).map_err(StorageError::io("stat", path))?;
    match FileId::at(path) {
        Ok(found) if found == opened => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("stat", path)(error))
        }
        Ok(_) | Err(_) => Err(StorageError::Moved {
            path: path.to_owned(),
        }),
    }
}
