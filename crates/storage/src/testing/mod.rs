//! Storage for a simulated machine: the production store without threads, either on real files with
//! fault injection or on a file system in memory. A server is built without this module.
//!
//! Spec: `spec/server/storage.md`, `spec/verification/simulation.md`,
//! `spec/verification/disk-model.md`.

pub(crate) mod fault_model;
pub(crate) mod file_system;
pub(crate) mod memory;

pub use crate::log::limits::Limits;
pub use crate::testing::fault_model::{Fault, Faults, Plan, break_sector};
pub use crate::testing::file_system::{FileOp, FileSystem, Name};
pub use crate::testing::memory::Memory;

use crate::directory::data_dir::DataDir;
use crate::directory::layout::Layout;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::format::{Codec, HEADER, append_record};
use crate::log::save::Save;
use crate::log::store::Store;
use crate::log::writer::write_group;
use crate::metadata::Metadata;
use crate::recovery::OnCorruption;
use crate::scrub::{self, Repair, ScrubReport};
use crate::snapshots::write_and_purge;
use crate::zookeeper::ZooKeeperCodec;
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_zab::{Entry, Payload, Snapshot};
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::path::PathBuf;
use std::sync::Arc;

/// Opens a data directory like [`DataDir::open`], on a disk with these faults.
///
/// # Errors
/// Fails in the same cases as [`DataDir::open`].
pub fn open(
    layout: Layout,
    digests: bool,
    faults: &Arc<Faults>,
    on_corruption: OnCorruption,
) -> Result<DataDir<TreePayload, ZooKeeperCodec>, StorageError> {
    let mut disk = Disk::default();
    disk.faults = Some(Arc::clone(faults));
    DataDir::open_with(
        layout,
        ZooKeeperCodec { digests },
        disk,
        None,
        on_corruption,
    )
}

/// Returns the zxids in the names of the oldest snapshot and the oldest log.
///
/// # Errors
/// Fails if a directory cannot be listed.
pub fn oldest(layout: &Layout) -> Result<(Option<Zxid>, Option<Zxid>), StorageError> {
    let first = |files: Vec<(Zxid, PathBuf)>| files.first().map(|(zxid, _)| *zxid);
    Ok((first(layout.list_snapshots()?), first(layout.list_logs()?)))
}

/// Opens a data directory like [`DataDir::open`], with other size limits.
///
/// # Errors
/// Fails in the same cases as [`DataDir::open`].
pub fn open_with_limits<P: Payload, C: Codec<P>>(
    layout: Layout,
    codec: C,
    limits: Limits,
) -> Result<DataDir<P, C>, StorageError> {
    let mut disk = Disk::default();
    disk.limits = limits;
    DataDir::open_on(layout, codec, disk)
}

/// Returns the paths and the contents of the files that `keepright reset-data` leaves.
pub fn wiped_metadata(layout: &Layout) -> [(PathBuf, Vec<u8>); 2] {
    layout
        .metadata()
        .map(|path| (path, Metadata::wiped().encode()))
}

/// Returns the content of a log file with these transactions.
pub fn log_file<P: Payload>(codec: &impl Codec<P>, entries: &[Entry<P::Txn>]) -> Vec<u8> {
    let mut log = HEADER.to_vec();
    for entry in entries {
        append_record(&mut log, |bytes| codec.encode_entry(entry, bytes));
    }
    log
}

/// Does the work of the log writer and snapshot threads when a simulator or a model calls it.
#[derive(Clone)]
pub struct Log<P: Payload = TreePayload, C = ZooKeeperCodec> {
    store: Store<P, C>,
    /// Whether the disk has failed. The real log writer exits in that case.
    failed: bool,
    /// The snapshot that is waiting to be written.
    due: Option<Snapshot<P::Snapshot>>,
    _locks: Arc<[File]>,
}

impl<P: Payload, C: Codec<P>> Log<P, C> {
    /// Creates the log writer for an open directory.
    pub fn new(dir: DataDir<P, C>) -> Self {
        Self {
            store: dir.store,
            failed: false,
            due: dir.rebuilt,
            _locks: dir.locks.into(),
        }
    }

    /// Makes the saves durable and returns their number. After a disk failure it does nothing and
    /// returns 0.
    ///
    /// # Errors
    /// Returns the first disk failure.
    pub fn save(&mut self, saves: impl Iterator<Item = Save<P>>) -> Result<usize, StorageError> {
        let mut saved = 0;
        self.save_and_report(saves, |count| saved = count)?;
        Ok(saved)
    }

    /// Like [`Self::save`], but calls `report` at the moment when the log writer reports the saves.
    ///
    /// # Errors
    /// Returns the first disk failure.
    pub fn save_and_report(
        &mut self,
        saves: impl Iterator<Item = Save<P>>,
        report: impl FnOnce(usize),
    ) -> Result<(), StorageError> {
        if self.failed {
            return Ok(());
        }
        let Self { store, due, .. } = self;
        let layout = store.layout.clone();
        let codec = store.codec.clone();
        let disk = store.disk.clone();
        let wait_for_snapshots = || {
            if let Some(snapshot) = due.take() {
                let _ = write_and_purge(&layout, &codec, &disk, &snapshot);
            }
        };
        let written = write_group(
            store,
            saves,
            &scrub::Shared::default(),
            wait_for_snapshots,
            report,
        );
        self.failed = written.is_err();
        self.due = written?.or(self.due.take());
        Ok(())
    }

    /// Does the work of a log writer that has been idle for a second. As there, a failure is not
    /// fatal.
    pub fn idle(&mut self) {
        let _ = self.store.commit_end();
    }

    /// Does the work that a busy log writer does once per second. As there, a failure is not fatal.
    pub fn sync_end(&mut self) {
        let _ = self.store.sync_end();
    }

    /// Runs one pass of the scrubber over the files, including its repairs. Returns only the
    /// repairs and the corruption of this pass.
    pub fn scrub(&mut self) -> ScrubReport {
        let shared = scrub::Shared::default();
        let Store { layout, codec, .. } = &self.store;
        match scrub::scan(layout, codec, &mut PathBuf::new(), &mut |_| true) {
            Ok(found) if found.is_empty() || self.failed => {}
            Ok(found) => {
                if let Some(repair) = Repair::begin(&mut self.store, found, &shared) {
                    self.write_snapshot(); // The snapshot thread runs its jobs in order.
                    repair.run(&shared);
                }
            }
            Err(error) => shared.report().corruption = Some(error.to_string()),
        }
        shared.report().clone()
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
            let _ = write_and_purge(layout, codec, disk, &snapshot);
            crate::retention::retired::compress_all(layout, disk, &mut || true);
        }
    }

    fn variables(&self) -> impl Hash + Eq {
        (self.store.variables(), self.failed, &self.due)
    }
}

impl<P: Payload, C: Codec<P>> PartialEq for Log<P, C> {
    fn eq(&self, other: &Self) -> bool {
        self.variables() == other.variables()
    }
}

impl<P: Payload, C: Codec<P>> Hash for Log<P, C> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.variables().hash(state);
    }
}
