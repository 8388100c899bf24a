//! Builds the first state of a new ensemble from a backup, or from another copy of a directory.
//!
//! The source is unpacked into a temporary directory, and loaded from there. The target changes
//! only afterwards, in a [switch](super::switch).
//!
//! Spec: `spec/server/tools.md`.

use super::error::{BackupError, file_error};
use super::new_ensemble::{self, Summary};
use super::sources::{self, Unpacker};
use super::switch::Switch;
use super::{Manifest, Scratch, load_archive, manifest};
use crate::directory::layout::Layout;
use crate::disk::Disk;
use crate::disk::space::free_bytes;
use crate::metadata;
use crate::recovery::{OnCorruption, examine};
use crate::retention::{AllFiles, is_from_zookeeper};
use crate::zookeeper::ZooKeeperCodec;
use keepright_platform::fs::is_same_file;
use keepright_service::TreePayload;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{History, Storage};
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The leader of the epoch that a restore creates. It is the same for all servers, so that they
/// derive the same ensemble id. No server can have this id.
const RESTORE_LEADER: ServerId = ServerId(u64::MAX);

/// Directories that are removed on drop if they are empty, starting with the innermost.
struct NewDirs<'a>(Vec<&'a Path>);

impl Drop for NewDirs<'_> {
    fn drop(&mut self) {
        let _ = self.0.iter().try_for_each(fs::remove_dir);
    }
}

/// The options of a restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestorePoint {
    /// The last transaction to restore. The default is the one in the manifest.
    pub to: Option<Zxid>,
    /// The first epoch of the restored ensemble. The default is the backup's epoch plus 100,000.
    pub epoch: Option<Epoch>,
}

/// Creates a data directory from a backup, like [`Restoration`].
///
/// # Errors
/// Also fails if the target contains data.
pub fn restore(
    archive: &mut dyn Read,
    file: &Path,
    target: &Layout,
    start: RestorePoint,
) -> Result<Summary, BackupError> {
    let restoration = Restoration::of_archive(archive, file, target, start)?;
    match restoration.occupied() {
        Some(dir) => Err(BackupError::NotEmpty { dir }),
        None => {
            let summary = restoration.summary;
            restoration.commit()?;
            Ok(summary)
        }
    }
}

/// The first state of a new ensemble, from a backup. The same backup and options always produce the
/// same state, so each server can restore its own copy.
pub struct Restoration {
    /// A description of the new ensemble.
    pub summary: Summary,
    /// The files of the source that contain no data of a server, and were skipped.
    pub skipped: Vec<PathBuf>,
    storage: Storage<TreePayload>,
    pub(crate) switch: Switch,
}

impl Restoration {
    /// Reads a backup, any other tar archive of a data directory, or one snapshot. `file` is its name
    /// in error messages.
    ///
    /// # Errors
    /// Fails if the target is in use, if the backup is corrupt, or if it does not contain the
    /// requested zxid. Also fails if old data in the target has reached the new epoch, because servers
    /// that still have such data would be mistaken for members of the new ensemble.
    pub fn of_archive(
        archive: &mut dyn Read,
        file: &Path,
        target: &Layout,
        start: RestorePoint,
    ) -> Result<Self, BackupError> {
        Self::of(&mut |it| it.archive(archive), file, target, start)
    }

    /// Reads a data directory, its directory `version-2`, or a directory that has both a `dataDir`
    /// and a `dataLogDir`. It may be that of the target.
    ///
    /// # Errors
    /// Fails like [`Self::of_archive`].
    pub fn of_directory(
        source: &Path,
        target: &Layout,
        start: RestorePoint,
    ) -> Result<Self, BackupError> {
        let mut dirs = if is_same_file(source, &target.data_dir) {
            vec![target.snapshots()]
        } else {
            sources::data_dirs(source)
        };
        let is_in = |dir: &Path, parent: &Path| {
            let own = dir.parent().filter(|_| dir.ends_with("version-2"));
            own.is_some_and(|it| is_same_file(&Path::new(".").join(it), parent))
        };
        // An interrupted restore may have moved the directories of the target.
        let is_target = dirs.iter().any(|it| is_in(it, &target.data_dir));
        if is_target {
            dirs.retain(|it| !is_in(it, &target.data_dir) && !is_in(it, &target.log_dir));
            dirs.extend(Switch::old_dirs(target));
        }
        dirs.retain(|it| it.is_dir());
        let mut fill = |it: &mut Unpacker<'_>| dirs.iter().try_for_each(|dir| it.directory(dir));
        let mut restoration = Self::of(&mut fill, source, target, start)?;
        // After an interruption, the same command needs that part of the history again.
        restoration.switch.purges_history &= !(is_target && start.to.is_some());
        Ok(restoration)
    }

    /// Reads the files that `fill` unpacks.
    fn of(
        fill: &mut dyn FnMut(&mut Unpacker<'_>) -> Result<(), BackupError>,
        file: &Path,
        target: &Layout,
        start: RestorePoint,
    ) -> Result<Self, BackupError> {
        target.ensure_unused()?;
        // A dry run must not leave a new directory behind.
        let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && dir.symlink_metadata().is_err();
        let new = Vec::from_iter(target.data_dir.ancestors().take_while(is_new));
        let _new = NewDirs(new);
        fs::create_dir_all(&target.data_dir).map_err(file_error(&target.data_dir))?;
        let scratch = largest_scratch(&target.data_dir)?;
        let copy = Layout::new(scratch.path(), scratch.path());
        let mut unpacker = Unpacker::new(&copy, file, start.to.is_some())?;
        fill(&mut unpacker)?;
        let is_original = unpacker.is_original();
        let skipped = unpacker.finish()?;
        sources::name_lone_snapshot(&copy, file)?;
        let extracted = Manifest::read(&copy.snapshots())?.filter(|_| !is_original);
        if extracted.is_some() {
            Disk::default().remove(&copy.snapshots().join(manifest::NAME))?;
        }
        let (storage, summary) = restored_state(&copy, file, start)?;
        if let Some(Manifest { zxid: recorded, .. }) = extracted
            && start.to.is_none()
            && summary.last < recorded
        {
            let found = summary.last;
            return Err(BackupError::Incomplete { recorded, found });
        }
        // The plan depends on the free space.
        drop(scratch);
        Ok(Self {
            summary,
            skipped,
            switch: Switch::plan(target, &storage)?,
            storage,
        })
    }

    /// Returns a directory of the target that has data which the restore moves aside.
    pub fn occupied(&self) -> Option<PathBuf> {
        self.switch.occupied()
    }

    /// Returns whether the old data loses its earlier states, to make space for the new data.
    pub fn purges_old_history(&self) -> bool {
        self.switch.purges_history
    }

    /// Writes the new state, and then moves any data of the target aside. Returns the directories
    /// with the old data.
    ///
    /// # Errors
    /// Fails if the target is in use or too small, or if a file system call fails. A server then
    /// starts with the old state or refuses to start, and another restore completes the work.
    pub fn commit(self) -> Result<Vec<PathBuf>, BackupError> {
        self.switch.run(self.storage)
    }
}

/// Creates a temporary directory in `data_dir`, or in that of the system if it has more space.
fn largest_scratch(data_dir: &Path) -> Result<Scratch, BackupError> {
    Scratch::remove_abandoned(data_dir);
    let system = std::env::temp_dir();
    let is_larger = free_bytes(&system) / 2 > free_bytes(data_dir)
        && !keepright_platform::fs::is_in_memory(&system);
    let other = is_larger.then(|| Scratch::new_in(&system).ok()).flatten();
    other.map_or_else(|| Scratch::new_in(data_dir), Ok)
}

/// Builds the initial state of a new ensemble from the unpacked backup in `copy`.
fn restored_state(
    copy: &Layout,
    file: &Path,
    RestorePoint { to, epoch }: RestorePoint,
) -> Result<(Storage<TreePayload>, Summary), BackupError> {
    let snapshots = AllFiles::list(copy)?.snapshots;
    let is_later = |zxid: &Zxid| to.is_some_and(|to| *zxid > to);
    if let Some((first, _)) = snapshots.first().filter(|(first, _)| is_later(first)) {
        return Err(BackupError::BeforeStart(*first));
    }
    let mut found = load_archive(copy)?.storage;
    if let Some(to) = to.filter(|to| found.history.snapshot().zxid > *to) {
        drop(std::mem::take(&mut found.history));
        found.history = history_around(copy, to)?;
    }
    if new_ensemble::is_empty(&found.history) {
        return Err(BackupError::NotABackup(file.to_owned()));
    }
    let end = found.history.last_zxid();
    let had_logs =
        || found.corruption.is_some() || copy.missing_logs().is_some_and(|it| it.is_evident);
    if to.is_none() && copy.list_logs()?.is_empty() && had_logs() {
        return Err(BackupError::NoLogs(end));
    }
    // ZooKeeper reports the start of an epoch as its last zxid, although it logs nothing.
    if let Some(to) = to.filter(|it| *it <= end && it.counter() > 0)
        && let Some(before) = found.history.floor(to).filter(|it| *it != to)
    {
        return Err(BackupError::Unknown(before));
    }
    // The logs may continue beyond the manifest, with transactions that were never committed.
    let recorded = Manifest::read(&copy.snapshots())?.map(|it| it.zxid);
    let to = to.or(recorded).unwrap_or(end);
    if to > end {
        return Err(BackupError::AfterEnd(end));
    }
    // The digest covers the zxids of all znodes, so the id differs if the data or the epoch does.
    let old = found.lineage.ensemble().founder.incarnation;
    new_ensemble::derive(&found, to, epoch, |digest| EpochId {
        leader: RESTORE_LEADER,
        incarnation: digest ^ old,
    })
}

/// Loads the part of an unpacked backup around `to`, and removes the later files. The transactions of
/// a whole day would not fit into memory.
fn history_around(copy: &Layout, to: Zxid) -> Result<History<TreePayload>, BackupError> {
    let all = AllFiles::list(copy)?;
    let (earlier, later) = (all.snapshots).split_at(all.snapshots.partition_point(|it| it.0 <= to));
    let (base, base_file) = earlier.last().ok_or(BackupError::BeforeStart(to))?;
    let is_fuzzy = is_from_zookeeper(base_file);
    // Only later transactions can show whether a fuzzy snapshot gives the exact state. ZooKeeper may
    // name a snapshot after the start of an epoch, which is not a transaction.
    let next = later.iter().map(|it| it.0).find(|it| it.counter() > 0);
    let next = if is_fuzzy { next } else { Some(to) };
    let next = next.unwrap_or(Zxid(u64::MAX));
    let needed = all
        .logs
        .partition_point(|it| it.0 <= *base)
        .saturating_sub(1)
        ..all
            .logs
            .len()
            .min(all.logs.partition_point(|it| it.0 <= next) + 1);
    sources::revive(base_file)?;
    (all.logs[needed].iter()).try_for_each(|(_, path)| sources::revive(path))?;
    let mut snapshots = copy.list_snapshots()?;
    snapshots.retain(|(zxid, _)| *zxid > to);
    // One more log remains, so that recovery notices a gap before it.
    let logs = copy
        .list_logs()?
        .into_iter()
        .filter(|it| it.0 > next)
        .skip(1);
    for (_, path) in snapshots.into_iter().chain(logs) {
        fs::remove_file(&path).map_err(file_error(&path))?;
    }
    // Recovery applies the transactions up to the snapshot in the metadata, and does not keep them.
    if let Some(metadata) = metadata::read(copy)? {
        let mut metadata = metadata.for_backup();
        let last_log = all.logs.iter().rfind(|it| it.0 <= to && !is_fuzzy);
        metadata.snapshot = last_log.map_or(Zxid::ZERO, |it| Zxid(it.0.0.saturating_sub(1)));
        let files = copy.metadata().map(|path| (path, metadata.encode()));
        Disk::default().overwrite_and_flush(&files, None)?;
    }
    let found = examine(copy, &ZooKeeperCodec::default())?;
    if found.storage.history.last_zxid() < next {
        found.check(copy, OnCorruption::Fail)?;
    }
    Ok(found.storage.history)
}
