//! The metadata file, which stores all durable state of a server except its history.
//!
//! It has two copies: `keepright.logmeta` next to the logs, and `keepright.meta` next to the
//! snapshots. Both are preallocated and overwritten in place, so an update needs neither free space
//! nor a flush of the directory. Three rules make that safe:
//!
//! 1. At most one copy has unflushed changes, so a power loss can tear only that one.
//! 2. An update is reported only when *both* copies are durable. If one becomes corrupt, the other
//!    still has every promise. (With one write for each update, to alternating copies, corruption of
//!    the newer copy would look like an interrupted write, and would silently undo a promise.)
//! 3. Recovery makes both copies equal and durable before it acts on the newer one.
//!
//! The exception to rule 2 is the *durable end* of the history, which proves the loss of a log's
//! tail. After each flush of the log, it is written to the copy next to the logs, but a second
//! flush would double the cost of a write. It is therefore exact while the machine runs, and at
//! most one second old after a power loss. It never exceeds the durable history.
//!
//! Spec: `spec/server/storage.md`, S10 and S11.

mod encoding;
pub(crate) mod epochs;
pub(crate) mod lineage;
#[cfg(test)]
pub(crate) mod tests;
mod writer;

pub(crate) use writer::MetadataFile;

use crate::directory::layout::{Layout, file_name};
use crate::disk::checksummed::read_redundant;
use crate::error::StorageError;
use crate::log::log_reader::Bounds;
use crate::metadata::epochs::EpochFiles;
use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskId, DiskState, Lineage, Payload, Storage};
use std::path::{Path, PathBuf};

/// The content of the metadata file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Metadata {
    /// The number of the update. Of two copies, the one with the higher number is newer.
    pub(crate) sequence: u64,
    /// The durable end: a zxid up to which the history is known to have been durable.
    pub(crate) end: Zxid,
    /// The name of the file that contains the durable end.
    pub(crate) end_file: String,
    /// A zxid up to which the last process knew that the history is committed, or zero. Only
    /// backups use it.
    pub(crate) committed: Zxid,
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
    pub(crate) disk_state: DiskState,
    pub(crate) disk_id: DiskId,
    pub(crate) lineage: Lineage,
    /// The zxid of the last snapshot in memory, whose file may have been deferred or may have
    /// failed. No truncation goes below it, so recovery need not keep earlier transactions.
    pub(crate) snapshot: Zxid,
    /// Whether the snapshot [`Self::end_file`] has replaced the history (SNAP), but the files of
    /// the old history may still exist.
    pub(crate) is_replacing: bool,
    /// The name of the log that follows that snapshot, if the replacement is a repair.
    pub(crate) repaired_log: String,
    /// The names of the old files that the replacement keeps aside.
    pub(crate) corrupt: Vec<String>,
    /// The zxid up to which the replacement [retires](crate::retention::retired) the old files.
    /// Without one, it removes them.
    pub(crate) retired: Option<Zxid>,
    /// Whether a server has started and has not shut down cleanly.
    pub(crate) is_open: bool,
    /// A random id that [pairs](crate::directory::pairing) the directories of the two copies.
    pub(crate) pair: u64,
    /// The last known path of the logs. It is empty if they are next to the snapshots.
    pub(crate) logs: String,
}

impl Metadata {
    /// Returns the metadata of a disk that has lost its promises.
    pub(crate) fn wiped() -> Self {
        Self {
            disk_state: DiskState::Wiped,
            ..Self::default()
        }
    }

    /// Returns the metadata of a directory that has lost both copies, and adds a warning.
    pub(crate) fn lost(layout: &Layout, warnings: &mut Vec<String>) -> Self {
        let paths = layout.metadata();
        warnings.push(format!(
            "{} and {} are both missing or corrupt; this server may have lost promises, so its \
             disk counts as wiped",
            paths[0].display(),
            paths[1].display()
        ));
        Self::wiped()
    }

    /// Discards the facts that ZooKeeper may have made obsolete since they were recorded. See
    /// `spec/server/replacement.md`.
    pub(crate) fn yield_to(&mut self, epochs: &EpochFiles) {
        let ensemble = Some(self.lineage.ensemble()).filter(|it| it.epoch <= self.end.epoch());
        self.lineage = Lineage::default().with_ensemble(ensemble.unwrap_or_default());
        if epochs.foreign_current() > Some(self.current) {
            self.disk_state = DiskState::Intact; // ZooKeeper has synchronized and counted it.
        }
        self.end = Zxid::ZERO;
        self.snapshot = Zxid::ZERO;
        self.is_open = false;
    }

    /// Takes the disk state, the disk id and the lineage from `storage`.
    pub(crate) fn set_lineage<P: Payload>(&mut self, storage: &Storage<P>) {
        self.disk_state = storage.disk_state;
        self.disk_id = storage.disk_id;
        self.lineage = storage.lineage.clone();
    }

    /// Sets the durable end. Its file is the last log that starts at or before it, or a snapshot.
    pub(crate) fn set_end(&mut self, layout: &Layout, end: Zxid) -> Result<(), StorageError> {
        let logs = layout.list_logs()?.into_iter();
        let mut files = layout.list_snapshots()?.into_iter().chain(logs);
        let file = files.rfind(|(first, _)| *first <= end);
        self.end = end;
        self.end_file = file.map(|(_, path)| file_name(&path)).unwrap_or_default();
        Ok(())
    }

    /// Returns the facts about the log. After a clean shutdown it may have no holes, because
    /// another program may have appended to it, whose last flush is unknown.
    pub(crate) fn log_bounds(&self) -> Bounds {
        Bounds {
            durable: self.end,
            holes_after: self.is_open.then_some(self.end),
            next_log: None,
        }
    }

    /// Records that the files of a replaced history are gone.
    pub(crate) fn end_replacement(&mut self) {
        self.is_replacing = false;
        self.corrupt.clear();
        self.retired = None;
        if !self.repaired_log.is_empty() {
            self.end_file = std::mem::take(&mut self.repaired_log);
        }
    }

    /// Returns the metadata for a copy of the history. It omits all facts about particular files.
    pub(crate) fn for_backup(&self) -> Self {
        Self {
            sequence: 0,
            end: Zxid::ZERO,
            committed: Zxid::ZERO,
            end_file: String::new(),
            snapshot: Zxid::ZERO,
            is_open: false,
            logs: String::new(),
            ..self.clone()
        }
    }
}

/// The condition of one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    Valid(Box<Metadata>),
    Missing,
    /// The file is corrupt or unreadable, or a power loss has interrupted its update.
    Corrupt,
}

impl CopyState {
    fn read(path: &Path) -> Result<Self, StorageError> {
        let Some(bytes) = read_redundant(path)? else {
            return Ok(Self::Missing);
        };
        let decoded = Metadata::decode(path, &bytes)?;
        Ok(decoded.map(Box::new).map_or(Self::Corrupt, Self::Valid))
    }

    pub(crate) fn valid(&self) -> Option<&Metadata> {
        match self {
            Self::Valid(metadata) => Some(metadata),
            Self::Missing | Self::Corrupt => None,
        }
    }
}

/// Both copies, in the order of [`Layout::metadata`].
pub(crate) struct Copies(pub(crate) [CopyState; 2]);

impl Copies {
    /// Reads the copies. Call this before reading the log: a running server advances both, and the
    /// log that is read later then reaches the end that was read earlier.
    pub(crate) fn read(layout: &Layout) -> Result<Self, StorageError> {
        // A read can overlap with a write of a running server.
        let read = |path: PathBuf| match CopyState::read(&path)? {
            CopyState::Corrupt => CopyState::read(&path),
            copy => Ok(copy),
        };
        let [first, second] = layout.metadata().map(read);
        Ok(Self([first?, second?]))
    }

    /// Returns the newest valid copy.
    pub(crate) fn newest(&self) -> Option<&Metadata> {
        let valid = self.0.iter().filter_map(CopyState::valid);
        valid.max_by_key(|metadata| (metadata.sequence, metadata.end, metadata.committed))
    }

    /// Returns the metadata from which recovery starts, or `None` if keepright has never used the
    /// directory.
    pub(crate) fn recovered(
        &self,
        layout: &Layout,
        epochs: &EpochFiles,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Metadata>, StorageError> {
        let paths = layout.metadata();
        if let Some(newest) = self.newest() {
            if let Some(index) = self.0.iter().position(|copy| copy.valid().is_none()) {
                warnings.push(format!(
                    "{} is missing or corrupt; restoring it from the other copy",
                    paths[index].display()
                ));
            }
            return Ok(Some(newest.clone()));
        }
        if !self.0.contains(&CopyState::Corrupt) && !epochs.are_from_keepright() {
            return Ok(None);
        }
        Ok(Some(Metadata::lost(layout, warnings)))
    }
}

/// Reads the newest valid copy, if there is one.
pub(crate) fn read(layout: &Layout) -> Result<Option<Metadata>, StorageError> {
    Ok(Copies::read(layout)?.newest().cloned())
}

/// Reads [`Metadata::log_bounds`] for a tool that continues if the metadata is unreadable.
pub(crate) fn log_bounds(layout: &Layout) -> Bounds {
    read(layout).ok().flatten().unwrap_or_default().log_bounds()
}
