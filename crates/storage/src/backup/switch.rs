//! Replaces the data of a stopped server with the first state of a new ensemble.
//!
//! The old data may be unreadable, and may be on two volumes, so no single step can replace it:
//!
//! 1. The new snapshot is written and verified beside the old data.
//! 2. A *marker* is written. While it exists, no server starts from the directory.
//! 3. The old directories are moved aside, under the number in the marker.
//! 4. The snapshot is moved into the new directory, which gets its metadata.
//! 5. The marker is removed.
//!
//! A restore that finds a marker continues with its number. A directory with that number has old
//! data, so the one that has taken its place can contain only parts of the new state.
//!
//! Spec: `spec/server/tools.md`.

use super::completeness::Outline;
use super::error::{BackupError, file_error};
use super::new_ensemble;
use crate::directory::data_dir::{DataDir, aside_path};
use crate::directory::layout::Layout;
use crate::directory::pairing;
use crate::disk::space::{dir_bytes, free_bytes};
use crate::disk::{Disk, files};
use crate::error::StorageError;
use crate::recovery::OnCorruption;
use crate::retention::{AllFiles, purge};
use crate::zookeeper::ZooKeeperCodec;
use crate::{metadata, snapshots};
use keepright_platform::fs::FileId;
use keepright_service::TreePayload;
use keepright_types::Epoch;
use keepright_types::storage::{Purge, Retention};
use keepright_zab::{DiskState, Storage};
use std::fs;
use std::path::{Path, PathBuf};

/// The directory in which the new snapshot waits for the switch.
const STAGE: &str = "version-2.restored";
/// The space that the first log needs, in addition to the snapshot.
const MARGIN_BYTES: u64 = 1 << 20;

/// The plan for one target.
pub(crate) struct Switch {
    target: Layout,
    pub(crate) disk: Disk,
    /// The number under which the old data is moved aside.
    number: u32,
    /// The directories that have old data.
    occupied: Vec<PathBuf>,
    /// Whether the old data keeps only its latest state.
    pub(super) purges_history: bool,
}

impl Switch {
    /// Examines the target, and changes nothing.
    ///
    /// Fails if old data has reached the epoch of `new`, because servers that still have such data
    /// would be mistaken for members of the new ensemble.
    pub(super) fn plan(target: &Layout, new: &Storage<TreePayload>) -> Result<Self, BackupError> {
        pairing::ensure_one_server(target)?;
        let resumed = interrupted_number(target);
        let number = resumed.unwrap_or_else(|| target.free_aside_number());
        let metadata = metadata::read(target).ok().flatten();
        // `Layout::move_aside` leaves only the metadata of a wiped disk.
        let was_reset = (metadata.as_ref()).is_some_and(|it| it.disk_state == DiskState::Wiped);
        // The same restore has already completed, and no server has used its result.
        let is_repeated = metadata.is_some_and(|it| {
            it.accepted == new.accepted_epoch && it.lineage.ensemble() == new.lineage.ensemble()
        });
        let has_old_data = |dir: &PathBuf| {
            let is_marker = |it: fs::DirEntry| was_reset && target.metadata().contains(&it.path());
            let mut entries = dir.read_dir().into_iter().flatten();
            let is_empty = entries.all(|entry| entry.is_ok_and(is_marker));
            !is_empty && !is_repeated && !aside_path(dir, number).exists()
        };
        let occupied = Vec::from_iter(target.dirs().into_iter().filter(has_old_data));

        let known = epoch_of_data_beside(target);
        let is_own = (resumed.is_some() || is_repeated) && known == new.current_epoch;
        if known >= new.current_epoch && !is_own {
            return Err(BackupError::EpochAlreadyUsed { known });
        }
        // The server can spare a quarter of its volume for old data.
        let is_too_large = |dir: &PathBuf| {
            let free = free_bytes(dir);
            dir_bytes(dir) > free / 3 || free < needed_bytes(new)
        };
        Ok(Self {
            target: target.clone(),
            disk: Disk::default(),
            number,
            purges_history: resumed.is_none() && occupied.iter().any(is_too_large),
            occupied,
        })
    }

    /// Returns the directories that have the data of `target` from before any interrupted restore.
    pub(super) fn old_dirs(target: &Layout) -> Vec<PathBuf> {
        let number = interrupted_number(target);
        let current = |dir: PathBuf| {
            let aside = number.map(|it| aside_path(&dir, it));
            aside.filter(|it| it.exists()).unwrap_or(dir)
        };
        target.dirs().into_iter().map(current).collect()
    }

    pub(super) fn occupied(&self) -> Option<PathBuf> {
        self.occupied.first().cloned()
    }

    /// Replaces the data, and returns the directories that have the old data.
    pub(super) fn run(self, new: Storage<TreePayload>) -> Result<Vec<PathBuf>, BackupError> {
        let (target, disk) = (&self.target, &self.disk);
        target.ensure_unused()?;
        let stage = target.data_dir.join(STAGE);
        // An interrupted restore may have left this directory.
        let _ = fs::remove_dir_all(&stage);
        disk.create_dir(&stage)?;
        disk.create_dir(&target.log_dir)?;
        let locks = target.lock()?;
        let prepared = self.prepare(&stage, &new);
        let prepared = prepared.inspect_err(|_| drop(fs::remove_dir_all(&stage)))?;

        let marker = target.restore_marker();
        disk.write_file(&marker, |out| write!(out, "{}", self.number))?;
        self.clear_target()?;
        drop(locks);

        let (codec, on_corruption) = (ZooKeeperCodec::default(), OnCorruption::Fail);
        let mut dir = DataDir::open_with(target.clone(), codec, disk.clone(), None, on_corruption)?;
        dir.store.prepared_snapshot = Some(prepared);
        new_ensemble::install(&mut dir, new)?;
        fs::remove_dir_all(&stage).map_err(file_error(&stage))?;
        disk.remove(&marker)?;
        let aside = target
            .dirs()
            .into_iter()
            .map(|it| aside_path(&it, self.number));
        Ok(aside.filter(|it| it.exists()).collect())
    }

    /// Checks the space, writes the new snapshot to the directory `stage`, and returns its path.
    fn prepare(&self, stage: &Path, new: &Storage<TreePayload>) -> Result<PathBuf, BackupError> {
        let (target, disk) = (&self.target, &self.disk);
        if interrupted_number(target).is_some() {
            self.clear_target()?;
        }
        let needed = needed_bytes(new);
        // A restore that cannot succeed must not change the old data.
        if self.purges_history && free_bytes(stage) + purgeable_bytes(target)? >= needed {
            let latest = Layout {
                retain: 1,
                purge: Purge::WithSnapshots,
                history: Retention::default(),
                ..target.clone()
            };
            purge::free_space(&latest, &Outline, disk);
        }
        let free = free_bytes(stage);
        if free < needed {
            let dir = target.data_dir.clone();
            return Err(BackupError::NoSpace { dir, needed, free });
        }
        let (codec, snapshot) = (ZooKeeperCodec::default(), new.history.snapshot());
        let path = stage.join("keepright.incoming");
        snapshots::write(target, &codec, disk, snapshot, &path)?;
        snapshots::verify(&codec, snapshot.zxid, &path)?;
        Ok(path)
    }

    /// Moves the old data aside, and removes all other files of the target. The marker must exist.
    fn clear_target(&self) -> Result<(), StorageError> {
        for dir in self.target.dirs().into_iter().filter(|it| it.exists()) {
            if self.occupied.contains(&dir) {
                self.disk.rename(&dir, &aside_path(&dir, self.number))?;
            } else {
                (files::list(&dir)?.iter()).try_for_each(|it| self.disk.remove(it))?;
            }
        }
        Ok(())
    }
}

/// Returns the number in the marker of an interrupted restore.
fn interrupted_number(target: &Layout) -> Option<u32> {
    let text = fs::read_to_string(target.restore_marker()).ok()?;
    text.parse().ok()
}

/// Returns the bytes on the volume of the snapshots that the latest state does not need.
fn purgeable_bytes(target: &Layout) -> Result<u64, StorageError> {
    let AllFiles {
        snapshots, logs, ..
    } = AllFiles::list(target)?;
    let Some(((newest, _), older)) = snapshots.split_last() else {
        return Ok(0);
    };
    let needed = logs.iter().rposition(|it| it.0 <= *newest);
    let volume = |dir| FileId::at(dir).ok().map(|it| it.volume);
    let needed = needed.filter(|_| volume(&target.data_dir) == volume(&target.log_dir));
    let files = older.iter().chain(&logs[..needed.unwrap_or(0)]);
    let sizes = files.filter_map(|(_, path)| path.metadata().ok());
    Ok(sizes.map(|it| it.len()).sum())
}

/// Returns an upper bound on the space for the new state.
fn needed_bytes(new: &Storage<TreePayload>) -> u64 {
    new.history.snapshot().state.logical_size() + MARGIN_BYTES
}

/// Returns the highest accepted epoch in any subdirectory of the target, such as old data that was
/// moved aside.
fn epoch_of_data_beside(target: &Layout) -> Epoch {
    let beside = target.data_dir.read_dir().into_iter().flatten().flatten();
    let epochs = beside.filter_map(|entry| {
        let text = fs::read_to_string(entry.path().join("acceptedEpoch")).ok()?;
        text.lines().next()?.trim().parse().ok() // The second line is a checksum.
    });
    Epoch(epochs.max().unwrap_or(0))
}
