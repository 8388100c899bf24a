//! Opens a data directory for a server, or moves its content aside.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::format::Codec;
use crate::layout::Layout;
use crate::recovery::{self, LoadStats};
use crate::store::Store;
use crate::{lineage, pairing};
use std::fs::File;
use std::path::{Path, PathBuf};
use zab::{DiskState, Lineage, Payload, Snapshot, Storage};

/// A data directory that this process has locked and recovered.
pub struct DataDir<P: Payload, C> {
    pub(crate) store: Store<P, C>,
    pub(crate) locks: Vec<File>,
    warnings: Vec<String>,
    loading: LoadStats,
    end: Option<Snapshot<P::Snapshot>>,
}

impl<P: Payload, C: Codec<P>> DataDir<P, C> {
    /// Creates the directories if necessary, locks them and recovers their content.
    ///
    /// # Errors
    /// Fails if another server holds the lock, if a file is missing or corrupt, or if a file system
    /// call fails. A torn write at the end of the log is not an error.
    pub fn open(layout: Layout, codec: C) -> Result<Self, StorageError> {
        Self::open_on(layout, codec, Disk::default())
    }

    pub(crate) fn open_on(layout: Layout, codec: C, mut disk: Disk) -> Result<Self, StorageError> {
        for dir in layout.dirs() {
            disk.create_dir(&dir)?;
        }
        let locks = layout.lock()?;
        disk.pin_dirs(&layout.dirs())?;
        pairing::join(&layout, &disk)?;
        let recovered = recovery::recover(&layout, &codec, &disk)?;
        Ok(Self {
            store: Store::new(layout, codec, disk, recovered.storage)?,
            locks,
            warnings: recovered.warnings,
            loading: recovered.loading,
            end: recovered.end,
        })
    }

    /// Takes the state after the last transaction, if recovery computed it while checking digests.
    pub fn take_final_state(&mut self) -> Option<Snapshot<P::Snapshot>> {
        self.end.take()
    }

    /// Returns the recovered protocol state.
    pub fn storage(&self) -> &Storage<P> {
        self.store.saved()
    }

    /// Durably records whether this disk is intact, new or wiped. Recovery alone cannot always
    /// determine that.
    ///
    /// # Errors
    /// Fails if a file system call fails.
    pub fn set_disk_state(&mut self, disk_state: DiskState) -> Result<(), StorageError> {
        self.store.set_disk_state(disk_state)
    }

    /// Returns how long recovery took.
    pub fn loading(&self) -> LoadStats {
        self.loading
    }

    /// Returns a description of each problem that recovery repaired or ignored, for logging.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

impl Layout {
    /// Renames the directories of a stopped server and creates empty ones that are marked as wiped.
    /// Returns the old and the new path of each directory.
    ///
    /// # Errors
    /// Fails if a server is using the directories, or if a file system call fails.
    pub fn move_aside(&self) -> Result<Vec<(PathBuf, PathBuf)>, StorageError> {
        let _locks = self.lock()?;
        let disk = Disk::default();
        let dirs = self.dirs();
        let free = |number: &u32| dirs.iter().all(|dir| !aside_path(dir, *number).exists());
        let number = (1..).find(free).unwrap_or_default();
        let mut moved = Vec::new();
        for dir in dirs {
            let to = aside_path(&dir, number);
            disk.rename(&dir, &to)?;
            disk.create_dir(&dir)?;
            moved.push((dir, to));
        }
        lineage::write(self, &disk, DiskState::Wiped, &Lineage::default())?;
        Ok(moved)
    }
}

/// Returns the name that `dir` gets when it is moved aside.
fn aside_path(dir: &Path, number: u32) -> PathBuf {
    dir.with_file_name(format!("version-2.aside-{number}"))
}
