//! Handles log files of ZooKeeper that overlap.
//!
//! A ZooKeeper follower can log the same transactions in each attempt to synchronize. If it starts
//! a new file meanwhile, the names no longer show which file has a transaction. Truncation and
//! purging rely on those names, so recovery merges such files.
//!
//! Spec: `spec/server/storage.md`, R3.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::format::{Codec, HEADER};
use crate::log::log_reader::{Bounds, LogReader, Part};
use keepright_types::Zxid;
use keepright_zab::{History, Payload};
use std::io;
use std::path::{Path, PathBuf};

/// Returns whether the intact start of a log has a transaction after `zxid`.
pub(crate) fn extends_beyond<P: Payload>(path: &Path, codec: &impl Codec<P>, zxid: Zxid) -> bool {
    let Ok(mut log) = LogReader::open(path, codec, Bounds::default()) else {
        return false;
    };
    while let Ok(Some(Part::Record(_, entry))) = log.next() {
        if entry.zxid > zxid {
            return true;
        }
    }
    false
}

/// Replaces the first of `logs` with one copy of each of their transactions, and removes the
/// others. `history` must have been read from these logs with these `bounds`.
pub(crate) fn merge<P: Payload>(
    codec: &impl Codec<P>,
    disk: &Disk,
    logs: &[(Zxid, PathBuf)],
    bounds: Bounds,
    history: &History<P>,
) -> Result<(), StorageError> {
    let ((_, merged), others) = logs.split_first().expect("an overlap needs two logs");
    disk.write_file(merged, |out| {
        out.write_all(&HEADER)?;
        let mut due = history.after(history.start()).peekable();
        let mut last = None;
        for (index, (_, path)) in logs.iter().enumerate() {
            let bounds = bounds.of_log(logs, index);
            let mut log = LogReader::open(path, codec, bounds).map_err(io::Error::other)?;
            while let Some(part) = log.next().map_err(io::Error::other)? {
                if let Part::Record(bytes, entry) = part
                    && last < Some(entry.zxid)
                    && (entry.zxid <= history.start() || due.next_if_eq(&&entry).is_some())
                {
                    last = Some(entry.zxid);
                    out.write_all(log.bytes(bytes))?;
                }
            }
        }
        match due.next() {
            Some(_) => Err(io::Error::other("the logs have changed during recovery")),
            None => Ok(()),
        }
    })?;
    // The oldest goes first. After a crash, recovery then starts either with the merged file, or
    // with the same files as before.
    others.iter().try_for_each(|(_, path)| disk.remove(path))?;
    tracing::warn!(path = %merged.display(), count = logs.len(), "merged overlapping logs");
    Ok(())
}
