//! The log file that is currently being written.
//!
//! Flushing a file that has grown also writes its metadata and waits for the file system's journal.
//! Like ZooKeeper, we therefore preallocate the file with zeros, so that most flushes only
//! overwrite existing blocks. Preallocation never overwrites a record.
//!
//! Spec: `spec/server/server.md`.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::OpenFile;
use crate::format::HEADER;
use std::path::PathBuf;

/// The maximum size of one preallocation. With one small transaction per flush, about one flush in
/// a thousand includes a preallocation.
const MAX_PREALLOCATION_BYTES: u64 = 256 << 10;
/// No preallocation follows a write of at least this size. The next writes are likely to be as
/// large, so every byte would be written twice.
const LARGE_WRITE_BYTES: usize = 16 << 10;

/// An open log file.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) file: OpenFile,
    pub(crate) path: PathBuf,
    /// The offset just after the last record.
    pub(crate) length: u64,
    /// The offset just after the preallocated zeros.
    pub(crate) allocated: u64,
    /// Whether the file has unflushed writes.
    pub(crate) dirty: bool,
    /// Whether the file was never flushed. A crash may then lose it, but it contains no
    /// acknowledged transaction.
    pub(crate) is_new: bool,
}

impl Segment {
    /// Creates a log file, which must not exist yet, and writes its header.
    pub(crate) fn begin(disk: &Disk, path: PathBuf) -> Result<Self, StorageError> {
        let mut segment = Self {
            file: disk.create(&path)?,
            path,
            length: 0,
            allocated: 0,
            dirty: true,
            is_new: true,
        };
        segment.append(disk, &HEADER)?;
        Ok(segment)
    }

    /// Writes `bytes` after the last record without flushing them.
    pub(crate) fn append(&mut self, disk: &Disk, bytes: &[u8]) -> Result<(), StorageError> {
        disk.write_at(&self.file, &self.path, self.length, bytes)?;
        self.length += bytes.len() as u64;
        self.dirty = true;
        if self.length >= self.allocated.max(disk.limits.min_preallocated_log_bytes)
            && bytes.len() < LARGE_WRITE_BYTES
        {
            let ahead = self.length.min(MAX_PREALLOCATION_BYTES);
            let zeros = vec![0; ahead as usize];
            disk.write_at(&self.file, &self.path, self.length, &zeros)?;
            self.allocated = self.length + ahead;
        }
        Ok(())
    }
}
