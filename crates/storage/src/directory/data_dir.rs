//! Opens a data directory for a server, or moves its content aside.

use crate::directory::layout::{ASIDE, Layout};
use crate::directory::pairing;
use crate::disk::files;
use crate::disk::space::{SpaceMonitor, Usage};
use crate::disk::{Disk, temporary};
use crate::error::StorageError;
use crate::log::format::Codec;
use crate::log::store::Store;
use crate::metadata::{self, Metadata, MetadataFile};
use crate::recovery::{self, LoadStats, OnCorruption, Recovered};
use crate::retention::{purge, retired};
use keepright_types::storage::DiskSpace;
use keepright_zab::{DiskState, Payload, Snapshot, Storage};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// A data directory that this process has locked and recovered.
pub struct DataDir<P: Payload, C> {
    pub(crate) store: Store<P, C>,
    pub(crate) locks: Vec<File>,
    pub(crate) space: Option<SpaceMonitor>,
    warnings: Vec<String>,
    loading: LoadStats,
    end: Option<Snapshot<P::Snapshot>>,
    /// The snapshot that recovery has rebuilt from the log. The log writer must write its file.
    pub(crate) rebuilt: Option<Snapshot<P::Snapshot>>,
}

impl<P: Payload, C: Codec<P>> DataDir<P, C> {
    /// Creates the directories if necessary, locks them and recovers their content.
    ///
    /// The lock excludes only keepright. If another program could be using the directories, open
    /// them through [`ExaminedDir`](crate::ExaminedDir).
    ///
    /// # Errors
    /// Fails if another server holds the lock, if transactions are missing, or if a file system
    /// call fails. A torn write at the end of the log is not an error.
    pub fn open(layout: Layout, codec: C) -> Result<Self, StorageError> {
        Self::open_on(layout, codec, Disk::default())
    }

    pub(crate) fn open_on(layout: Layout, codec: C, disk: Disk) -> Result<Self, StorageError> {
        Self::open_with(layout, codec, disk, None, OnCorruption::Fail)
    }

    /// Opens the directories. `examined` is their content, if it has already been read.
    pub(crate) fn open_with(
        layout: Layout,
        codec: C,
        mut disk: Disk,
        examined: Option<Recovered<P>>,
        on_corruption: OnCorruption,
    ) -> Result<Self, StorageError> {
        for dir in layout.dirs() {
            disk.create_dir(&dir)?;
        }
        let locks = layout.lock()?;
        disk.pin_dirs(&layout.dirs())?;
        let recover = |examined| {
            pairing::examine(&layout)?;
            recovery::recover(&layout, &codec, &disk, examined, on_corruption)
        };
        let (recovered, metadata) = match recover(examined) {
            Err(error) if error.is_disk_full() => {
                purge::free_space(&layout, &codec, &disk);
                recover(None)?
            }
            result => result?,
        };
        // Recovery has needed no space, but the first write will.
        if layout.dirs().iter().any(|dir| files::is_nearly_full(dir)) {
            purge::free_space(&layout, &codec, &disk);
        }
        let snapshot = recovered.storage.history.snapshot();
        let is_rebuilt = snapshot.zxid > recovered.base && recovered.storage.corruption.is_none();
        let rebuilt = is_rebuilt.then(|| snapshot.clone());
        let corrupt = recovered.corrupt_files();
        let mut store = Store::new(layout, codec, disk, recovered.storage, metadata);
        store.corrupt = corrupt;
        if let Some(completed) = recovered.completed {
            store.apply(completed)?;
        }
        Ok(Self {
            rebuilt,
            space: None,
            store,
            locks,
            warnings: recovered.warnings,
            loading: recovered.loading,
            end: recovered.end,
        })
    }

    /// Writes a snapshot file only when the transactions since the previous one weigh as much as
    /// the snapshot, or `max_bytes`. A large tree is then not written continuously, but recovery
    /// may have to replay that many bytes. With the default of 0, every snapshot is written. The
    /// first one after a start is always written.
    pub fn defer_snapshots(&mut self, max_bytes: usize) {
        self.store.max_deferred_bytes = max_bytes;
    }

    /// Makes the log writer monitor the space, and purge early if it is tight. The files may take
    /// at most `max_bytes` of each volume. Returns the current space, and passes changes to
    /// `report`.
    pub fn monitor_space(
        &mut self,
        max_bytes: u64,
        report: Box<dyn Fn(DiskSpace) + Send>,
    ) -> Option<DiskSpace> {
        self.store.disk.max_volume_bytes = Some(max_bytes);
        self.space = Some(SpaceMonitor::new(report));
        let Store {
            layout,
            codec,
            disk,
            ..
        } = &self.store;
        let usage = match self.storage().corruption {
            Some(_) => Usage::measure(layout, Some(max_bytes)),
            None => purge::reclaim(layout, codec, disk),
        };
        Some(usage?.summarize(layout.purge))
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

    /// Treats this disk as intact without a flush. The first save of an epoch records that.
    pub fn assume_intact(&mut self) {
        self.store.assume_intact();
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
    /// Fails if a server is using the directories, if they are not the two directories of one
    /// server, or if a file system call fails.
    pub fn move_aside(&self) -> Result<Vec<(PathBuf, PathBuf)>, StorageError> {
        self.ensure_unused()?;
        pairing::ensure_one_server(self)?;
        let _locks = self.lock()?;
        let disk = Disk::default();
        disk.remove(&self.initialize_marker())?;
        let number = self.free_aside_number();
        let mut moved = Vec::new();
        for dir in self.dirs() {
            let to = aside_path(&dir, number);
            disk.rename(&dir, &to)?;
            disk.create_dir(&dir)?;
            moved.push((dir, to));
        }
        MetadataFile::create(self, &disk, Metadata::wiped())?;
        disk.remove(&self.restore_marker())?;
        Ok(moved)
    }

    /// Makes durable copies of the directories, under the names that [`Self::move_aside`] would
    /// use, and returns their paths. The caller must hold the locks.
    ///
    /// Snapshots and logs become hard links if possible, so the caller must not append to them.
    pub(crate) fn copy_aside(&self) -> Result<Vec<PathBuf>, StorageError> {
        let disk = Disk::default();
        let number = self.free_aside_number();
        let large = [self.list_snapshots()?, self.list_logs()?].concat();
        // With the same id, one of the copies could start together with one of the originals.
        let pair = pairing::random_id(self)?;
        let metadata = metadata::read(self)?.map(|it| Metadata { pair, ..it });
        let mut copies = Vec::new();
        for dir in self.dirs() {
            let aside = aside_path(&dir, number);
            // An incomplete copy must not look like a data directory.
            let partial = temporary(&aside);
            let _ = fs::remove_dir_all(&partial);
            disk.create_dir(&partial)?;
            let permissions = fs::metadata(&dir).map(|dir| dir.permissions());
            permissions
                .and_then(|permissions| fs::set_permissions(&partial, permissions))
                .map_err(StorageError::io("set the permissions of", &partial))?;
            for entry in dir.read_dir().map_err(StorageError::io("list", &dir))? {
                let entry = entry.map_err(StorageError::io("list", &dir))?;
                let from = entry.path();
                let to = partial.join(entry.file_name());
                let is_large = large.iter().any(|(_, path)| *path == from)
                    || retired::end(&from).is_some()
                    || entry
                        .file_name()
                        .as_encoded_bytes()
                        .starts_with(b"corrupt.");
                if let Some(metadata) = &metadata
                    && self.metadata().contains(&from)
                {
                    disk.write_file(&to, |out| out.write_all(&metadata.encode()))?;
                } else if from.is_file() && !(is_large && fs::hard_link(&from, &to).is_ok()) {
                    let copied =
                        fs::copy(&from, &to).and_then(|_| keepright_platform::fs::sync_file(&to));
                    copied.map_err(StorageError::io("copy", &from))?;
                }
            }
            disk.sync_dir(&partial)?;
            disk.rename(&partial, &aside)?;
            copies.push(aside);
        }
        Ok(copies)
    }

    /// Returns the lowest number that no directory that was moved aside has.
    pub(crate) fn free_aside_number(&self) -> u32 {
        let dirs = self.dirs();
        let free = |number: &u32| dirs.iter().all(|dir| !aside_path(dir, *number).exists());
        (1..).find(free).unwrap_or_default()
    }
}

/// Returns the name that `dir` gets when it is moved aside.
pub(crate) fn aside_path(dir: &Path, number: u32) -> PathBuf {
    dir.with_file_name(format!("{ASIDE}{number}"))
}
