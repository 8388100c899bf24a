//! The flush marker, which lets recovery distinguish an interrupted write from lost data.
//!
//! A disk writes the sectors of one flush in any order. After a power loss, later sectors may be
//! present while earlier ones are missing, which looks like a wiped sector. ZooKeeper's format does
//! not record where a flush ended, so `keepright.flushed` does. It contains a checksummed zxid and
//! is overwritten after each flush.
//!
//! The marker never exceeds the durable log, and it is lowered before a truncation. It is not
//! flushed together with the log, because that would double the cost. It is exact while the machine
//! runs, and at most one second old after a power loss.
//!
//! The file exists from startup until a clean shutdown. Without it, every hole counts as
//! corruption, because another program may have written the log and its flush position is unknown.
//!
//! Spec: `spec/server/server.md`, S11.

use crate::checksummed::{LineFile, parse_line_file, with_checksum};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::{self, OpenFile};

use crate::layout::Layout;
use std::path::PathBuf;
use types::Zxid;

/// The open flush marker of a running server.
#[derive(Clone)]
pub(crate) struct FlushMarker {
    file: OpenFile,
    path: PathBuf,
    /// The zxid in the file.
    pub(crate) zxid: Zxid,
}

impl FlushMarker {
    /// Opens the marker that recovery wrote with [`file()`].
    pub(crate) fn open(layout: &Layout, zxid: Zxid) -> Result<Self, StorageError> {
        let path = layout.flushed();
        let file = OpenFile::open(&path);
        let file = file.map_err(StorageError::io("open", &path))?;
        Ok(Self { file, path, zxid })
    }

    /// Records that the log is durable exactly up to `zxid`. The marker is flushed immediately only
    /// if it decreases.
    pub(crate) fn set(&mut self, disk: &Disk, zxid: Zxid) -> Result<(), StorageError> {
        let before = std::mem::replace(&mut self.zxid, zxid);
        if zxid != before {
            disk.write_at(&self.file, &self.path, 0, &content(zxid))?;
        }
        if zxid < before {
            self.sync(disk)?;
        }
        Ok(())
    }

    /// Makes the marker durable.
    pub(crate) fn sync(&self, disk: &Disk) -> Result<(), StorageError> {
        disk.sync(&self.file, &self.path)
    }
}

/// Returns the path and the content of the marker file.
pub(crate) fn file(layout: &Layout, zxid: Zxid) -> (PathBuf, Vec<u8>) {
    (layout.flushed(), content(zxid))
}

/// Encodes the marker. It has a fixed length and fits in one sector.
fn content(zxid: Zxid) -> Vec<u8> {
    with_checksum(&format!("{:016x}", zxid.0)).into_bytes()
}

/// Returns the zxid in the marker, or `None` if there is no marker. A marker that is corrupt or is
/// being written proves nothing, and yields zero.
pub(crate) fn read(layout: &Layout) -> Option<Zxid> {
    let recorded = match parse_line_file(&files::read(&layout.flushed()).ok()?) {
        LineFile::Checksummed(line) => u64::from_str_radix(&line, 16).ok(),
        LineFile::Plain(_) | LineFile::Corrupt => None,
    };
    Some(Zxid(recorded.unwrap_or(0)))
}
