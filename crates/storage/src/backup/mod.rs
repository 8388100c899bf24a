//! Backs up a data directory to one file, and restores a new ensemble from such a file.
//!
//! A backup is a gzip-compressed tar archive of the snapshots, logs and epoch files in ZooKeeper's
//! formats, so other tools can read it. It also contains a [`Manifest`], and may contain retired files.
//!
//! A server may run during a backup. It appends to its last log and creates new files, and the
//! purge lock stops it from removing old ones. It truncates its history only when it follows
//! another leader, which also changes its lineage. The copy is therefore consistent if afterwards
//! no file is missing and the epochs and the lineage are unchanged. Otherwise the backup is
//! retried.
//!
//! Every kind of backup first reads the outline of the directory, and
//! completes the archive only if it has copied the snapshot and all transactions of that outline.
//!
//! A restored directory belongs to a [new ensemble](crate::backup::new_ensemble).
//!
//! Spec: `spec/server/tools.md`, `spec/extensions/lineage.md`.

pub(crate) mod completeness;
pub(crate) mod manifest;
pub mod new_ensemble;
mod sources;

use crate::backup::completeness::{Outline, oldest_state, outline};
pub use crate::backup::manifest::Manifest;
use crate::backup::new_ensemble::{MAX_FIRST_EPOCH, Summary, default_epoch};
use crate::backup::sources::unpack;
use crate::directory::examined_dir::ExaminedDir;
use crate::directory::layout::Layout;
use crate::disk::checksummed::read_if_exists;
use crate::disk::{Disk, temporary};
use crate::error::StorageError;
use crate::log::format::HEADER;
use crate::log::limits::Limits;
use crate::log::log_reader::{LogReader, Part};
use crate::log::replacement::pending_replacement;
use crate::metadata;
use crate::recovery::{OnCorruption, Recovered, examine, examine_complete};
use crate::retention::purge_lock::PurgeLock;
use crate::retention::{AllFiles, is_from_zookeeper};
use crate::snapshots;
use crate::zookeeper::ZooKeeperCodec;
use flate2::write::GzEncoder;
use keepright_service::ZooKeeper;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{DiskState, History, Storage};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

/// The maximum number of attempts to copy a directory that keeps changing.
const MAX_ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The leader of the epoch that a restore creates. It is the same for all servers, so that they
/// derive the same ensemble id. No server can have this id.
const RESTORE_LEADER: ServerId = ServerId(u64::MAX);

const SCRATCH: &str = "keepright.restoring";

/// The reason why a backup, a restore or the creation of a new ensemble failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A data directory cannot be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The archive or a temporary file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The affected file.
        path: PathBuf,
        /// The error from the operating system or the archive decoder.
        source: io::Error,
    },
    /// The backup cannot be written to its stream.
    #[error("cannot write the backup: {0}; discard the output and try again")]
    Stream(io::Error),
    /// The data directory contains no transaction.
    #[error(
        "{} contains no data: its server has never joined an ensemble, or its data was reset. Use a server that has the data",
        .0.display()
    )]
    NoData(PathBuf),
    /// The backup file already exists.
    #[error("{} already exists: specify a new file", .0.display())]
    FileExists(PathBuf),
    /// The directory changed during every attempt to copy it.
    #[error("{} keeps changing: try again when the ensemble is stable", .0.display())]
    KeepsChanging(PathBuf),
    /// The target directory of a restore is not empty.
    #[error("{} contains data: to move it aside and replace it, pass --yes", .dir.display())]
    NotEmpty {
        /// The `version-2` directory that contains files.
        dir: PathBuf,
    },
    /// The archive contains no data.
    #[error("{} is not a backup: it contains no data", .0.display())]
    NotABackup(PathBuf),
    /// The files of an archive do not produce the state that was backed up.
    #[error(
        "the backup is incomplete or was changed: its manifest records {recorded}, but its files produce {found}. Use another backup"
    )]
    WrongState {
        /// The state that was backed up.
        recorded: Manifest,
        /// The nearest state that the files produce.
        found: Manifest,
    },
    /// Old data next to the target has accepted this epoch, which is not below the new one.
    #[error(
        "the old data here has been in epoch {known}: restore with --epoch {} on all servers",
        default_epoch(*.known)
    )]
    EpochAlreadyUsed {
        /// The highest accepted epoch of the old data.
        known: Epoch,
    },
    /// The requested epoch is too high, or is not above this accepted epoch of the data.
    #[error(
        "the data is from epoch {0}: --epoch must be higher than that, and at most {MAX_FIRST_EPOCH}"
    )]
    EpochOutOfRange(Epoch),
    /// No epoch is left after this accepted epoch of the data.
    #[error(
        "the data is from epoch {0}, and clients cannot use a higher one: copy the znodes to an empty ensemble with a client"
    )]
    EpochsExhausted(Epoch),
    /// The requested zxid is below this first zxid of the backup.
    #[error("the backup begins at zxid {:#x}", .0.0)]
    BeforeStart(Zxid),
    /// The requested zxid is above this last zxid of the backup.
    #[error("the backup ends at zxid {:#x}", .0.0)]
    AfterEnd(Zxid),
    /// No transaction has the requested zxid. This is the last one before it.
    #[error("no transaction has that zxid, and the last one before it is {:#x}: check the number", .0.0)]
    Unknown(Zxid),
    /// The state at this zxid is not exact, as happens shortly after a fuzzy snapshot.
    #[error("the state at zxid {:#x} does not match its digest or includes later changes: choose a later zxid", .0.0)]
    Inconsistent(Zxid),
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::File { path, source }
}

/// The range of zxids whose states a backup can restore.
#[derive(Clone, Copy, Debug)]
pub struct ZxidRange {
    /// The zxid of the oldest snapshot that is intact and is followed by a complete log.
    pub first: Zxid,
    /// The zxid of the last transaction.
    pub last: Zxid,
    /// Whether that transaction is known to be committed.
    pub is_committed: bool,
}

/// The files to back up. A [`Layout`] converts to all of its files.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// The data directory.
    pub layout: &'a Layout,
    /// Whether to include the files that only earlier states need.
    pub has_history: bool,
}

impl<'a> From<&'a Layout> for Source<'a> {
    fn from(layout: &'a Layout) -> Self {
        Self {
            layout,
            has_history: true,
        }
    }
}

/// The verified data that an archive must contain.
struct Contents<'a> {
    outline: &'a Storage<Outline>,
    manifest: Manifest,
    /// The zxid before which no snapshot is copied.
    oldest: Zxid,
    /// The zxid of the newest snapshot to copy. A later one may include changes after the manifest.
    snapshot: Zxid,
}

/// A listing of a data directory at one moment.
struct Files {
    /// The epoch files and the metadata, with their content.
    small: Vec<(PathBuf, Vec<u8>)>,
    snapshots: Vec<(Zxid, PathBuf)>,
    logs: Vec<(Zxid, PathBuf)>,
}

impl Files {
    fn of(layout: &Layout) -> Result<Self, StorageError> {
        let mut small = Vec::new();
        if let Some(metadata) = metadata::read(layout)? {
            small.extend(
                layout
                    .metadata()
                    .map(|path| (path, metadata.for_backup().encode())),
            );
        }
        for path in [layout.accepted_epoch(), layout.current_epoch()] {
            // A directory from ZooKeeper may have no epoch files.
            if let Some(bytes) = read_if_exists(&path)? {
                small.push((path, bytes));
            }
        }
        Ok(Self {
            small,
            snapshots: layout.list_snapshots()?,
            logs: layout.list_logs()?,
        })
    }

    /// Returns whether `later` differs from this listing only by additional snapshots and logs.
    fn are_still_in(&self, later: &Self) -> bool {
        self.small == later.small
            && self
                .snapshots
                .iter()
                .all(|own| later.snapshots.contains(own))
            && self.logs.iter().all(|own| later.logs.contains(own))
    }

    fn have_changed(&self, layout: &Layout) -> Result<bool, StorageError> {
        Ok(!self.are_still_in(&Self::of(layout)?))
    }

    /// Writes the archive. Fails if it lacks a part of `contents`, or if the files have changed by
    /// the end.
    fn write(
        &self,
        layout: &Layout,
        contents: &Contents<'_>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let Contents {
            outline,
            manifest,
            oldest,
            snapshot,
        } = *contents;
        // Dropping the archive would complete it. After an error it must stay incomplete, so that
        // `restore` rejects it even if a script has ignored the exit code.
        let encoder = GzEncoder::new(out, flate2::Compression::fast());
        let mut archive = ManuallyDrop::new(tar::Builder::new(encoder));
        let mut append = |name: &Path, length: u64, content: &mut dyn Read| {
            let mut header = tar::Header::new_gnu();
            header.set_size(length);
            header.set_mode(0o600);
            archive.append_data(&mut header, name, content.take(length))
        };
        let text = manifest.encode();
        append(
            manifest::NAME.as_ref(),
            text.len() as u64,
            &mut text.as_bytes(),
        )?;
        let mut add = |path: &Path, length: u64, content: &mut dyn Read| {
            let name = Path::new("version-2").join(path.file_name().unwrap_or_default());
            append(&name, length, content)
        };
        for (path, bytes) in &self.small {
            add(path, bytes.len() as u64, &mut &bytes[..])?;
        }
        if oldest == Zxid::ZERO {
            for path in AllFiles::list(layout).map_err(io::Error::other)?.retired() {
                let mut file = File::open(path)?;
                add(path, file.metadata()?.len(), &mut file)?;
            }
        }
        // The outline may include files that are newer than this listing.
        let current = Self::of(layout).map_err(io::Error::other)?;
        let base = outline.history.snapshot().zxid;
        let mut has_base = base == Zxid::ZERO;
        for (zxid, path) in current
            .snapshots
            .iter()
            .filter(|it| (oldest..=snapshot).contains(&it.0))
        {
            let mut file = File::open(path)?;
            add(path, file.metadata()?.len(), &mut file)?;
            has_base |= *zxid == base && snapshots::read(&Outline, base, path).is_ok();
        }
        let mut has_end = manifest.zxid == snapshot;
        let mut missing = outline.history.after(base).peekable();
        let bounds = metadata::log_bounds(layout);
        let first = current.logs.iter().rposition(|it| it.0 <= oldest);
        for (index, (_, path)) in current.logs.iter().enumerate().skip(first.unwrap_or(0)) {
            // Only valid records are copied, because a log may end in an incomplete write.
            let bounds = bounds.of_log(&current.logs, index);
            let mut log = LogReader::open(path, &Outline, bounds).map_err(io::Error::other)?;
            let mut bytes = HEADER.to_vec();
            while let Some(part) = log.next().map_err(io::Error::other)? {
                if let Part::Record(record, entry) = part {
                    bytes.extend_from_slice(log.bytes(record));
                    has_end |= entry.zxid == manifest.zxid;
                    missing.next_if_eq(&&entry);
                }
            }
            bytes.resize(bytes.len() + Limits::default().end_bytes, 0);
            add(path, bytes.len() as u64, &mut &bytes[..])?;
        }
        if self.have_changed(layout).map_err(io::Error::other)? {
            return Err(io::Error::other("the data directory has changed"));
        }
        if !has_base || !has_end || missing.peek().is_some() {
            return Err(io::Error::other("a file was corrupted during the backup"));
        }
        let archive = ManuallyDrop::into_inner(archive);
        archive.into_inner()?.finish()?.flush()
    }
}

/// Writes a backup of a data directory to a new file. A server may be running on the directory.
///
/// # Errors
/// Fails if the directory has no data, is corrupt or keeps changing, or if `file` exists or cannot
/// be written.
pub fn backup<'a>(source: impl Into<Source<'a>>, file: &Path) -> Result<ZxidRange, BackupError> {
    let source @ Source { layout, .. } = source.into();
    must_be_new(file)?;
    with_retries(layout, |files, outline| {
        let (range, contents) = verify(source, outline, &load(layout)?, false)?;
        write_private(file, |out| files.write(layout, &contents, out)).map(|()| range)
    })
}

/// Loads the data as a server would.
fn load(layout: &Layout) -> Result<Recovered<ZooKeeper>, StorageError> {
    examine_complete(layout, &ZooKeeperCodec::default())
}

/// Loads an unpacked archive, and compares it with its manifest.
///
/// An archive from another tool has none. It may lack the end of the history, because that tool may
/// have copied the log of a running server before its other files.
fn load_archive(copy: &Layout) -> Result<Recovered<ZooKeeper>, BackupError> {
    let manifest = Manifest::read(&copy.snapshots())?;
    let loaded = examine(copy, &ZooKeeperCodec::default())?;
    let corruption = loaded.storage.corruption.as_ref();
    if manifest.is_some() || corruption.is_some_and(|it| !it.runs.is_empty()) {
        loaded.check(copy, OnCorruption::Fail)?;
    }
    if let Some(recorded) = manifest {
        let found = Manifest::of(&loaded, recorded.zxid);
        if !recorded.matches(found) {
            return Err(BackupError::WrongState { recorded, found });
        }
    }
    Ok(loaded)
}

/// Checks that the loaded data is not empty. Returns the zxids that it covers, and what to copy.
fn verify<'a>(
    Source {
        layout,
        has_history,
    }: Source<'_>,
    outline: &'a Storage<Outline>,
    found: &Recovered<ZooKeeper>,
    is_download: bool,
) -> Result<(ZxidRange, Contents<'a>), BackupError> {
    if new_ensemble::is_empty(&found.storage.history) {
        return Err(BackupError::NoData(layout.data_dir.clone()));
    }
    let first = if has_history {
        oldest_state(layout, outline)?
    } else {
        found.base.min(outline.history.snapshot().zxid)
    };
    let end = match Manifest::read(&layout.snapshots())?.filter(|_| is_download) {
        Some(sent) => sent,
        None => Manifest::choose(layout, &found.storage.history)?,
    };
    let Manifest {
        zxid: last,
        is_committed,
        ..
    } = end;
    let contents = Contents {
        outline,
        manifest: Manifest {
            is_committed,
            ..Manifest::of(found, last)
        },
        oldest: if has_history { Zxid::ZERO } else { first },
        snapshot: found.base.max(outline.history.snapshot().zxid),
    };
    Ok((
        ZxidRange {
            first,
            last,
            is_committed,
        },
        contents,
    ))
}

/// Returns whether a directory has snapshots of ZooKeeper but no log. Its logs are then probably in
/// a separate directory, which ZooKeeper's files do not record.
///
/// # Errors
/// Fails if a directory cannot be listed.
pub fn may_lack_logs(layout: &Layout) -> Result<bool, StorageError> {
    let files = Files::of(layout)?;
    Ok(files.logs.is_empty() && !files.snapshots.is_empty() && metadata::read(layout)?.is_none())
}

fn must_be_new(file: &Path) -> Result<(), BackupError> {
    if file.exists() {
        return Err(BackupError::FileExists(file.to_owned()));
    }
    match file.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        Some(dir) => dir.metadata().map(drop).map_err(file_error(dir)),
        None => Ok(()),
    }
}

/// Writes a file atomically. Only its owner may read it, because ACLs protect the data in it.
fn write_private(
    file: &Path,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), BackupError> {
    let private = keepright_platform::fs::private_permissions(false);
    let hide = || private.map_or(Ok(()), |it| fs::set_permissions(temporary(file), it));
    let disk = Disk::default().paced(&Default::default(), 1);
    Ok(disk.write_file(file, |out| hide().and_then(|()| content(out)))?)
}

/// Like [`backup`], but writes to a stream such as a pipe. There is no retry after the first byte.
///
/// # Errors
/// Fails like [`backup`]. The output is then incomplete, and [`restore`] rejects it.
pub fn backup_to_stream<'a>(
    source: impl Into<Source<'a>>,
    out: &mut dyn Write,
) -> Result<ZxidRange, BackupError> {
    let source @ Source { layout, .. } = source.into();
    with_retries(layout, |files, outline| {
        let (range, contents) = verify(source, outline, &load(layout)?, false)?;
        files
            .write(layout, &contents, out)
            .map_err(BackupError::Stream)?;
        Ok(range)
    })
}

/// Like [`backup_to_stream`], but does not load the tree. The recipient checks the digests with
/// [`receive`].
///
/// # Errors
/// Fails if the directory is corrupt or keeps changing, or if `out` cannot be written.
pub fn send<'a>(source: impl Into<Source<'a>>, out: &mut dyn Write) -> Result<(), BackupError> {
    let Source {
        layout,
        has_history,
    } = source.into();
    with_retries(layout, |files, outline| {
        let snapshot = outline.history.snapshot().zxid;
        let contents = Contents {
            outline,
            manifest: Manifest::choose(layout, &outline.history)?,
            oldest: if has_history { Zxid::ZERO } else { snapshot },
            snapshot,
        };
        files
            .write(layout, &contents, out)
            .map_err(BackupError::Stream)
    })
}

/// A backup from another machine that has been checked. It is stored in a temporary directory.
pub struct Received {
    archive: PathBuf,
    /// The states that the backup can restore.
    pub range: ZxidRange,
}

/// Stores the output of [`send`] in the empty, private directory `scratch`, and checks that a
/// server could start from it. `source` is the name of `archive` in error messages.
///
/// # Errors
/// Fails if the archive is incomplete, corrupt or empty, or if `scratch` cannot be written.
pub fn receive(
    archive: &mut dyn Read,
    source: &Path,
    scratch: &Path,
) -> Result<Received, BackupError> {
    let path = scratch.join("backup.tar.gz");
    let copy = Layout::new(scratch, scratch);
    fs::create_dir(copy.snapshots()).map_err(file_error(scratch))?;
    unpack(archive, &copy.snapshots()).map_err(file_error(source))?;
    let outline = outline(&copy)?;
    let (range, contents) = match verify(Source::from(&copy), &outline, &load_archive(&copy)?, true)
    {
        Err(BackupError::NoData(_)) => return Err(BackupError::NoData(source.to_owned())),
        verified => verified?,
    };
    // The archive is written again, so that its manifest includes the digest.
    let files = Files::of(&copy)?;
    File::create_new(&path)
        .and_then(|mut stored| files.write(&copy, &contents, &mut stored))
        .map_err(file_error(&path))?;
    Ok(Received {
        archive: path,
        range,
    })
}

impl Received {
    /// Writes the backup to a new file, like [`backup`].
    ///
    /// # Errors
    /// Fails if `file` exists or cannot be written.
    pub fn save(&self, file: &Path) -> Result<(), BackupError> {
        must_be_new(file)?;
        write_private(file, |out| self.copy(out))
    }

    /// Writes the backup to a stream.
    ///
    /// # Errors
    /// Fails if `out` cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> Result<(), BackupError> {
        self.copy(out).map_err(BackupError::Stream)
    }

    fn copy(&self, out: &mut dyn Write) -> io::Result<()> {
        io::copy(&mut File::open(&self.archive)?, out)?;
        out.flush()
    }
}

/// Lists the files, and passes them and their outline to `write`. Starts again after a failure that
/// a change of the directory can explain.
fn with_retries<T>(
    layout: &Layout,
    mut write: impl FnMut(&Files, &Storage<Outline>) -> Result<T, BackupError>,
) -> Result<T, BackupError> {
    let keeps_changing = || BackupError::KeepsChanging(layout.data_dir.clone());
    let mut attempt = || {
        if pending_replacement(layout)?.is_some() {
            return Err(keeps_changing());
        }
        let _lock = PurgeLock::for_reading(layout);
        let files = Files::of(layout)?;
        let outline = outline(layout).map_err(BackupError::from);
        match outline.and_then(|outline| write(&files, &outline)) {
            Err(error @ BackupError::Stream(_)) => Err(error),
            // An error about a file that has disappeared is not corruption.
            Err(_) if files.have_changed(layout)? => Err(keeps_changing()),
            result => result,
        }
    };
    let mut tries = 1..MAX_ATTEMPTS;
    loop {
        match attempt() {
            Err(BackupError::KeepsChanging(_) | BackupError::Storage(_))
                if tries.next().is_some() =>
            {
                sleep(RETRY_DELAY)
            }
            result => return result,
        }
    }
}

/// A temporary directory that is removed on drop.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        // A failure is harmless, because the next restore removes the directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}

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
    storage: Storage<ZooKeeper>,
    target: Layout,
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
        Self::of(&mut |dir| unpack(archive, dir), file, target, start)
    }

    /// Reads a data directory, or its directory `version-2`. It may be that of the target.
    ///
    /// # Errors
    /// Fails like [`Self::of_archive`].
    pub fn of_directory(
        source: &Path,
        target: &Layout,
        start: RestorePoint,
    ) -> Result<Self, BackupError> {
        let is_target = keepright_platform::fs::is_same_file(source, &target.data_dir);
        let logs = Some(target.logs()).filter(|it| is_target && *it != target.snapshots());
        let mut all = [source].into_iter().chain(logs.as_deref());
        let mut fill = |dir: &Path| all.try_for_each(|it| sources::copy(it, dir));
        Self::of(&mut fill, source, target, start)
    }

    /// Reads the files that `fill` puts into an empty directory.
    fn of(
        fill: &mut dyn FnMut(&Path) -> io::Result<()>,
        file: &Path,
        target: &Layout,
        start: RestorePoint,
    ) -> Result<Self, BackupError> {
        target.ensure_unused()?;
        // A dry run must not leave a new directory behind.
        let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && dir.symlink_metadata().is_err();
        let new = Vec::from_iter(target.data_dir.ancestors().take_while(is_new));
        let _new = NewDirs(new);
        let scratch = Scratch(target.data_dir.join(SCRATCH));
        drop(Scratch(scratch.0.clone()));
        let copy = Layout::new(&scratch.0, &scratch.0);
        fs::create_dir_all(copy.snapshots()).map_err(file_error(&scratch.0))?;
        fill(&copy.snapshots()).map_err(file_error(file))?;
        sources::name_lone_snapshot(&copy, file)?;
        let (storage, summary) = restored_state(&copy, file, start)?;
        let known = epoch_of_data_beside(target);
        if storage.current_epoch <= known {
            return Err(BackupError::EpochAlreadyUsed { known });
        }
        Ok(Self {
            summary,
            storage,
            target: target.clone(),
        })
    }

    /// Returns a directory of the target that has data.
    pub fn occupied(&self) -> Option<PathBuf> {
        let target = &self.target;
        // `Layout::move_aside` leaves only the metadata of a wiped disk.
        let was_reset =
            matches!(metadata::read(target), Ok(Some(it)) if it.disk_state == DiskState::Wiped);
        let is_marker = |it: fs::DirEntry| was_reset && target.metadata().contains(&it.path());
        [target.snapshots(), target.logs()].into_iter().find(|dir| {
            let mut entries = dir.read_dir().into_iter().flatten();
            !entries.all(|entry| entry.is_ok_and(is_marker))
        })
    }

    /// Moves any data of the target aside, and writes the new state. Returns the directories with
    /// the old data.
    ///
    /// # Errors
    /// Fails if the target is in use, or if a file system call fails.
    pub fn commit(self) -> Result<Vec<PathBuf>, StorageError> {
        let moved = self.occupied().map(|_| self.target.move_aside());
        let moved = moved.transpose()?.unwrap_or_default();
        let mut dir = ExaminedDir::read(self.target, ZooKeeperCodec::default())?.open()?;
        new_ensemble::install(&mut dir, self.storage)?;
        Ok(moved.into_iter().map(|(_, to)| to).collect())
    }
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

/// Builds the initial state of a new ensemble from the unpacked backup in `copy`.
fn restored_state(
    copy: &Layout,
    file: &Path,
    RestorePoint { to, epoch }: RestorePoint,
) -> Result<(Storage<ZooKeeper>, Summary), BackupError> {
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
fn history_around(copy: &Layout, to: Zxid) -> Result<History<ZooKeeper>, BackupError> {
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
