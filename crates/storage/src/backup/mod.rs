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
mod error;
pub(crate) mod manifest;
pub mod new_ensemble;
mod restoration;
mod scratch;
mod sources;
mod switch;

use crate::backup::completeness::{Outline, oldest_state, outline};
pub use crate::backup::error::BackupError;
use crate::backup::error::file_error;
pub use crate::backup::manifest::Manifest;
pub use crate::backup::restoration::{Restoration, RestorePoint, restore};
pub use crate::backup::scratch::Scratch;
use crate::backup::sources::Unpacker;
use crate::directory::layout::Layout;
use crate::disk::checksummed::read_if_exists;
use crate::disk::{Disk, temporary};
use crate::error::StorageError;
use crate::log::limits::Limits;
use crate::log::log_reader::{LogReader, Part};
use crate::log::replacement::pending_replacement;
use crate::metadata;
use crate::recovery::{OnCorruption, Recovered, examine, examine_complete};
use crate::retention::AllFiles;
use crate::retention::purge_lock::PurgeLock;
use crate::snapshots;
use crate::zookeeper::ZooKeeperCodec;
use flate2::write::GzEncoder;
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_zab::Storage;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

/// The maximum number of attempts to copy a directory that keeps changing.
const MAX_ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// The range of zxids whose states a backup can restore.
#[derive(Clone, Copy, Debug)]
pub struct ZxidRange {
    /// The zxid of the oldest snapshot that is intact and is followed by a complete log.
    pub first: Zxid,
    /// The zxid of the last transaction.
    pub last: Zxid,
    /// Whether that transaction is known to be committed.
    pub is_committed: bool,
    /// Whether the tree was loaded and compared with the digests. Checksums and the completeness of
    /// the log are always verified.
    pub has_checked_digests: bool,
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
            let mut bytes = log.start.predecessor.header().to_vec();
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
        let (range, contents) = verify(source, outline, load(layout)?.as_ref(), None)?;
        write_private(file, |out| files.write(layout, &contents, out)).map(|()| range)
    })
}

/// Loads the data as a server would, unless it does not fit in the memory.
fn load(layout: &Layout) -> Result<Option<Recovered<TreePayload>>, StorageError> {
    let load = || examine_complete(layout, &ZooKeeperCodec::default());
    layout.tree_fits_in_memory().then(load).transpose()
}

/// Loads an unpacked archive, and compares it with its manifest.
///
/// An archive from another tool has none. It may lack the end of the history, because that tool may
/// have copied the log of a running server before its other files.
fn load_archive(copy: &Layout) -> Result<Recovered<TreePayload>, BackupError> {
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

/// Checks that the data is not empty. Returns the zxids that it covers, and what to copy. `found` is
/// the loaded data if it fits in the memory, and `sent` is the manifest of a download.
fn verify<'a>(
    Source {
        layout,
        has_history,
    }: Source<'_>,
    outline: &'a Storage<Outline>,
    found: Option<&Recovered<TreePayload>>,
    sent: Option<Manifest>,
) -> Result<(ZxidRange, Contents<'a>), BackupError> {
    if found.is_some_and(|it| new_ensemble::is_empty(&it.storage.history)) {
        return Err(BackupError::NoData(layout.data_dir.clone()));
    }
    let snapshot = outline.history.snapshot().zxid;
    let base = found.map_or(snapshot, |it| it.base);
    let first = if has_history {
        oldest_state(layout, outline)?
    } else {
        base.min(snapshot)
    };
    let end = match (sent, found) {
        (Some(sent), _) => sent,
        (None, Some(found)) => Manifest::choose(layout, &found.storage.history)?,
        (None, None) => Manifest::choose(layout, &outline.history)?,
    };
    let manifest = found.map_or(end, |found| Manifest {
        is_committed: end.is_committed,
        ..Manifest::of(found, end.zxid)
    });
    let range = ZxidRange {
        first,
        last: end.zxid,
        is_committed: end.is_committed,
        has_checked_digests: found.is_some(),
    };
    let contents = Contents {
        outline,
        manifest,
        oldest: if has_history { Zxid::ZERO } else { first },
        snapshot: base.max(snapshot),
    };
    Ok((range, contents))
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
    let written = disk.write_file(file, |out| hide().and_then(|()| content(out)));
    // The advice in the error of a data directory would not suit this file.
    written.map_err(|error| match error {
        StorageError::Io { source, .. } => file_error(file)(source),
        other => other.into(),
    })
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
        let (range, contents) = verify(source, outline, load(layout)?.as_ref(), None)?;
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
/// Fails if the directory is corrupt or keeps changing, if the backup would end before the zxid
/// `committed`, or if `out` cannot be written.
pub fn send<'a>(
    source: impl Into<Source<'a>>,
    committed: Zxid,
    out: &mut dyn Write,
) -> Result<(), BackupError> {
    let Source {
        layout,
        has_history,
    } = source.into();
    with_retries(layout, |files, outline| {
        let snapshot = outline.history.snapshot().zxid;
        let manifest = Manifest::choose(layout, &outline.history)?;
        if manifest.zxid < committed {
            return Err(BackupError::Stale(committed));
        }
        let contents = Contents {
            outline,
            manifest,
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
    Unpacker::new(&copy, source, true)?.archive(archive)?;
    let outline = outline(&copy)?;
    let sent = Manifest::read(&copy.snapshots())?;
    let found = copy.tree_fits_in_memory().then(|| load_archive(&copy));
    let found = found.transpose()?;
    let (range, contents) = match verify(Source::from(&copy), &outline, found.as_ref(), sent) {
        Err(BackupError::NoData(_)) => return Err(BackupError::NoData(source.to_owned())),
        verified => verified?,
    };
    drop(found);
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
