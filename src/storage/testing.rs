//! Storage for a simulated machine: the production store without threads, on real files with fault
//! injection. A server is built without this module.
//!
//! Spec: `spec/6-server.md`, `spec/11-simulation.md`.

pub use crate::fault_model::{Fault, Faults, Plan};

use crate::data_dir::DataDir;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::layout::Layout;
use crate::save::Save;
use crate::snapshots::write_and_purge;
use crate::store::Store;
use crate::zookeeper::ZooKeeperCodec;
use service::ZooKeeper;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use types::Zxid;
use zab::Snapshot;
use znode::Tree;

/// Opens a data directory like [`DataDir::open`], on a disk with these faults.
///
/// # Errors
/// Fails in the same cases as [`DataDir::open`].
pub fn open(
    layout: Layout,
    digests: bool,
    faults: &Arc<Faults>,
) -> Result<DataDir<ZooKeeper, ZooKeeperCodec>, StorageError> {
    let mut disk = Disk::default();
    disk.faults = Some(Arc::clone(faults));
    DataDir::open_on(layout, ZooKeeperCodec { digests }, disk)
}

/// Returns the zxids in the names of the oldest snapshot and the oldest log.
///
/// # Errors
/// Fails if a directory cannot be listed.
pub fn oldest(layout: &Layout) -> Result<(Option<Zxid>, Option<Zxid>), StorageError> {
    let first = |files: Vec<(Zxid, PathBuf)>| files.first().map(|(zxid, _)| *zxid);
    Ok((first(layout.list_snapshots()?), first(layout.list_logs()?)))
}

/// Does the work of the log writer and snapshot threads when the simulator calls it.
pub struct Log {
    store: Store<ZooKeeper, ZooKeeperCodec>,
    /// Whether the disk has failed. The real log writer exits in that case.
    failed: bool,
    /// The snapshot that is waiting to be written.
    due: Option<Snapshot<Tree>>,
    _locks: Vec<File>,
}

impl Log {
    /// Creates the log writer for an open directory.
    pub fn new(dir: DataDir<ZooKeeper, ZooKeeperCodec>) -> Self {
        Self {
            store: dir.store,
            failed: false,
            due: None,
            _locks: dir.locks,
        }
    }

    /// Makes the saves durable and returns their number. After a disk failure it does nothing and
    /// returns 0.
    ///
    /// # Errors
    /// Returns the first disk failure.
    pub fn save(
        &mut self,
        saves: impl Iterator<Item = Save<ZooKeeper>>,
    ) -> Result<usize, StorageError> {
        if self.failed {
            return Ok(0);
        }
        let saved = self.save_all(saves);
        self.failed = saved.is_err();
        saved
    }

    fn save_all(
        &mut self,
        saves: impl Iterator<Item = Save<ZooKeeper>>,
    ) -> Result<usize, StorageError> {
        let Self { store, due, .. } = self;
        let (layout, codec, disk) = (store.layout.clone(), store.codec, store.disk.clone());
        let count = store.save_all(saves, || {
            if let Some(snapshot) = due.take() {
                write_and_purge(&layout, &codec, &disk, &snapshot);
            }
        })?;
        if let Some(snapshot) = store.snapshot_due()? {
            self.due = Some(snapshot);
        }
        Ok(count)
    }

    /// Shuts the log down cleanly. A failure is ignored, because the log is still complete.
    pub fn close(&mut self) {
        self.write_snapshot();
        let _ = self.store.finish();
    }

    /// Returns whether a snapshot is waiting to be written.
    pub fn has_pending_snapshot(&self) -> bool {
        self.due.is_some()
    }

    /// Writes the waiting snapshot and purges the files that it makes obsolete.
    pub fn write_snapshot(&mut self) {
        if let Some(snapshot) = self.due.take() {
            let Store {
                layout,
                codec,
                disk,
                ..
            } = &self.store;
            write_and_purge(layout, codec, disk, &snapshot);
        }
    }
}
