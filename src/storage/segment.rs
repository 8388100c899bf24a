//! The log file that is being written.
//!
//! Spec: `spec/6-server.md`, "The log". What it must never do: write zeros over a record.
//!
//! To flush a file that has grown is to write its length and its blocks, too, and to wait for the journal of the file system. So zeros
//! are written in advance, as ZooKeeper does, and most flushes only overwrite them.

use super::StorageError;
use super::disk::Disk;
use super::format::HEADER;
use std::fs::File;
use std::path::PathBuf;

/// So many zeros are written in advance at most, in bytes: one flush in a thousand takes them along.
const AHEAD: u64 = 256 << 10;
/// A log that is shorter has none.
const SHORT: u64 = 4 << 10;
/// After a write of so many bytes there are none: the next flushes are likely to be as large, and all would be written twice.
const LARGE: usize = 16 << 10;

pub(super) struct Segment {
    pub(super) file: File,
    pub(super) path: PathBuf,
    /// Where its records end, and where the zeros after them do.
    pub(super) length: u64,
    room: u64,
    /// Whether it holds anything that is not flushed.
    pub(super) dirty: bool,
    /// Whether it was never flushed: its name may be lost, and nobody would miss it.
    pub(super) is_new: bool,
}

impl Segment {
    /// Begins a file that must not be there yet.
    pub(super) fn begin(disk: &Disk, path: PathBuf) -> Result<Self, StorageError> {
        let mut segment = Self {
            file: disk.create(&path)?,
            path,
            length: 0,
            room: 0,
            dirty: true,
            is_new: true,
        };
        segment.append(disk, &HEADER)?;
        Ok(segment)
    }

    /// Writes after the last record, not yet durably.
    pub(super) fn append(&mut self, disk: &Disk, bytes: &[u8]) -> Result<(), StorageError> {
        disk.write_at(&self.file, &self.path, self.length, bytes)?;
        self.length += bytes.len() as u64;
        self.dirty = true;
        if self.length >= self.room.max(SHORT) && bytes.len() < LARGE {
            let ahead = self.length.min(AHEAD);
            let zeros = vec![0; ahead as usize];
            disk.write_at(&self.file, &self.path, self.length, &zeros)?;
            self.room = self.length + ahead;
        }
        Ok(())
    }
}
