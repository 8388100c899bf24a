//! How far the log is flushed: so that a hole that a power cut leaves is told from damage.
//!
//! Spec: `spec/6-server.md`, "Storage", S11. What it must never do: say more than is durable, or stay above what is removed on purpose.
//!
//! A disk writes the sectors of one flush in any order. After a power cut later ones may be there and earlier ones not, and the log
//! looks like one of which a sector was wiped. ZooKeeper's format does not say where a flush has ended, so `keepright.flushed` does:
//! a zxid with a checksum, overwritten after each flush. It is not flushed with the log, which would double the cost. So it is exact
//! for as long as the machine runs, and after a power cut a second old at most.
//!
//! The file is there from a start to an orderly end. Without it no hole is taken for the trace of a power cut: nobody knows
//! how far another program has flushed.

use super::disk::Disk;
use super::sealed::{Text, seal, unseal};
use super::{Layout, StorageError, reach};
use std::fs::{self, File};
use std::path::PathBuf;
use types::Zxid;

/// The file of a server that runs.
pub(super) struct Flushed {
    file: File,
    path: PathBuf,
    /// What it says.
    zxid: Zxid,
}

impl Flushed {
    /// Opens what a start has written by [`file`].
    pub(super) fn open(layout: &Layout, zxid: Zxid) -> Result<Self, StorageError> {
        let path = layout.flushed();
        let file = File::options().write(true).open(&path);
        let file = file.map_err(StorageError::io("open", &path))?;
        Ok(Self { file, path, zxid })
    }

    /// Notes that the log is durable up to here, and no further. Only a note that goes back is durable at once.
    pub(super) fn set(&mut self, disk: &Disk, zxid: Zxid) -> Result<(), StorageError> {
        let before = std::mem::replace(&mut self.zxid, zxid);
        if zxid != before {
            disk.write_at(&self.file, &self.path, 0, &content(zxid))?;
        }
        match zxid < before {
            true => self.sync(disk),
            false => Ok(()),
        }
    }

    /// Makes the note durable.
    pub(super) fn sync(&self, disk: &Disk) -> Result<(), StorageError> {
        disk.sync(&self.file, &self.path)
    }
}

/// The file, and what is to be in it.
pub(super) fn file(layout: &Layout, zxid: Zxid) -> (PathBuf, Vec<u8>) {
    (layout.flushed(), content(zxid))
}

/// It always has the same length, and lies in one sector.
fn content(zxid: Zxid) -> Vec<u8> {
    seal(&format!("{:016x}", zxid.0)).into_bytes()
}

/// The zxid after which the log may have holes; `None` if it may have none. Where a server runs, ask before the log is read.
///
/// A note that is just being written says nothing, and [`reach`] has to do.
pub(super) fn read(layout: &Layout) -> Option<Zxid> {
    let noted = match unseal(&fs::read(layout.flushed()).ok()?) {
        Text::Sealed(line) => u64::from_str_radix(&line, 16).ok(),
        Text::Plain(_) | Text::Damaged => None,
    };
    let (reached, _) = reach::read(layout).ok()?;
    Some(reached.zxid.max(Zxid(noted.unwrap_or(0))))
}
