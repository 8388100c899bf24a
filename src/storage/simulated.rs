//! The storage of a simulated machine: the store of the log writer without its threads, over real files and a disk with faults.
//!
//! Spec: `spec/6-server.md`, "Storage"; `spec/11-simulation.md`. What it must never do: save in another way than the log writer does.

pub use super::faults::{Fault, Faults, Plan};

use super::disk::Disk;
use super::snapshots::write_and_purge;
use super::store::Store;
use super::{DataDir, Layout, Save, StorageError, ZooKeeperCodec};
use service::ZooKeeper;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use types::Zxid;
use zab::Snapshot;
use znode::Tree;

/// A data directory as [`DataDir::open`] opens it, on a disk with these faults.
///
/// # Errors
/// As there.
pub fn open(
    layout: Layout,
    digests: bool,
    faults: &Arc<Faults>,
) -> Result<DataDir<ZooKeeper, ZooKeeperCodec>, StorageError> {
    let mut disk = Disk::default();
    disk.faults = Some(Arc::clone(faults));
    DataDir::open_on(layout, ZooKeeperCodec { digests }, disk)
}

/// The zxids in the names of the oldest snapshot and of the first log of a directory.
///
/// # Errors
/// If the directory cannot be read.
pub fn oldest(layout: &Layout) -> Result<(Option<Zxid>, Option<Zxid>), StorageError> {
    let first = |files: Vec<(Zxid, PathBuf)>| files.first().map(|(zxid, _)| *zxid);
    Ok((first(layout.list_snapshots()?), first(layout.list_logs()?)))
}

/// What the threads of a log writer do, when they are told to.
pub struct Log {
    store: Store<ZooKeeper, ZooKeeperCodec>,
    /// Whether the disk has failed: then the log writer is gone.
    failed: bool,
    /// The snapshot that is to be written.
    due: Option<Snapshot<Tree>>,
    _locks: Vec<File>,
}

impl Log {
    /// The log writer of an open directory.
    pub fn new(dir: DataDir<ZooKeeper, ZooKeeperCodec>) -> Self {
        Self {
            store: dir.store,
            failed: false,
            due: None,
            _locks: dir.locks,
        }
    }

    /// Makes saves durable, and says how many they were. When the disk has failed once nothing happens any more.
    ///
    /// # Errors
    /// If the disk fails.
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

    /// Ends the log in order. If this fails, the log holds everything all the same.
    pub fn close(&mut self) {
        self.write_snapshot();
        let _ = self.store.finish();
    }

    /// Whether a snapshot is to be written.
    pub fn owes_snapshot(&self) -> bool {
        self.due.is_some()
    }

    /// Writes the snapshot, and removes what it makes superfluous.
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
