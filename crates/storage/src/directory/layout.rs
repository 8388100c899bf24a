//! The names of the files in a data directory, and the directory locks.

use crate::disk::files::{self, in_memory};
use crate::disk::space::file_bytes;
use crate::error::StorageError;
use keepright_types::Zxid;
use keepright_types::storage::{Compression, Purge, Retention, Settings};
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The file that a server locks in `dataDir` and in `dataLogDir`.
pub(crate) const LOCK_FILE: &str = "keepright.lock";
/// The copy of the metadata next to the snapshots.
pub(crate) const METADATA: &str = "keepright.meta";
/// The copy of the metadata next to the logs.
pub(crate) const LOG_METADATA: &str = "keepright.logmeta";

/// The start of the name of a directory that was moved aside. A number follows.
pub(crate) const ASIDE: &str = "version-2.aside-";

/// The location of a server's files, and the settings for writing and purging them.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The directory for snapshots and epochs (`dataDir`).
    pub data_dir: PathBuf,
    /// The directory for transaction logs (`dataLogDir`).
    pub log_dir: PathBuf,
    /// The number of snapshots to keep. A purge removes older ones and the logs that only they
    /// need.
    pub retain: usize,
    /// The schedule for purging old snapshots and logs.
    pub purge: Purge,
    /// The older files that a purge also keeps.
    pub history: Retention,
    /// The compression of new snapshots. Existing snapshots are read in any format.
    pub compression: Compression,
}

impl<T: Into<Settings>> From<T> for Layout {
    fn from(config: T) -> Self {
        let settings = config.into();
        Self {
            data_dir: settings.data_dir,
            log_dir: settings.log_dir,
            retain: settings.retain,
            purge: settings.purge,
            history: settings.history,
            compression: settings.compression,
        }
    }
}

impl Layout {
    /// Checks that both directories exist. Used when `datadir.autocreate=false`.
    ///
    /// # Errors
    /// Returns [`StorageError::Missing`] if a directory does not exist.
    pub fn must_exist(&self) -> Result<(), StorageError> {
        let mut dirs = [self.logs(), self.snapshots()].into_iter();
        match dirs.find(|dir| !dir.is_dir()) {
            Some(dir) => Err(StorageError::Missing { dir }),
            None => Ok(()),
        }
    }

    /// Checks that this process could create or open the directories, without locking them. The
    /// check creates and removes an empty file, because permission bits do not show read-only file
    /// systems or security policies.
    ///
    /// # Errors
    /// Returns [`StorageError::Io`] for the first directory or file that cannot be used.
    pub fn check_access(&self) -> Result<(), StorageError> {
        let roots = [&self.data_dir, &self.log_dir];
        for dir in roots.into_iter().chain(&self.dirs()) {
            // A server creates a missing directory inside its nearest existing ancestor.
            let existing = dir.ancestors().find(|dir| dir.symlink_metadata().is_ok());
            let action = if dir.is_dir() { "write to" } else { "create" };
            let name = format!("keepright.check.{}", std::process::id());
            let probe = existing.unwrap_or(Path::new(".")).join(name);
            let outcome = File::create_new(&probe).and_then(|_| std::fs::remove_file(&probe));
            outcome.map_err(StorageError::io(action, dir))?;
        }
        // Files that another user has created, typically root, also prevent a start.
        let logs = self.list_logs().unwrap_or_default();
        let snapshots = self.list_snapshots().unwrap_or_default();
        let read = logs.into_iter().chain(snapshots).map(|(_, path)| path);
        let read = read
            .chain([self.accepted_epoch(), self.current_epoch()])
            .chain(self.metadata());
        let written = roots.map(|dir| (dir.join(LOCK_FILE), true));
        for (path, is_written) in read.map(|path| (path, false)).chain(written) {
            match File::options().read(true).write(is_written).open(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(StorageError::io("open", &path)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.data_dir.join("version-2")
    }

    pub(crate) fn logs(&self) -> PathBuf {
        self.log_dir.join("version-2")
    }

    /// Returns the snapshot directory and, if it is a different one, the log directory.
    pub(crate) fn dirs(&self) -> Vec<PathBuf> {
        let mut dirs = vec![self.snapshots(), self.logs()];
        dirs.dedup();
        dirs
    }

    pub(crate) fn accepted_epoch(&self) -> PathBuf {
        self.snapshots().join("acceptedEpoch")
    }

    pub(crate) fn current_epoch(&self) -> PathBuf {
        self.snapshots().join("currentEpoch")
    }

    /// Returns the paths of the metadata's copies: next to the logs, and next to the snapshots.
    pub(crate) fn metadata(&self) -> [PathBuf; 2] {
        [
            self.logs().join(LOG_METADATA),
            self.snapshots().join(METADATA),
        ]
    }

    pub(crate) fn snapshot(&self, zxid: Zxid) -> PathBuf {
        let suffix = self.compression.suffix();
        self.snapshots()
            .join(format!("snapshot.{:x}{suffix}", zxid.0))
    }

    pub(crate) fn log(&self, first: Zxid) -> PathBuf {
        self.logs().join(format!("log.{:x}", first.0))
    }

    /// Returns the path at which a snapshot is staged before it replaces the whole history.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.snapshots().join("keepright.incoming")
    }

    /// Returns the path at which the log of a repaired history is staged.
    pub(crate) fn incoming_log(&self) -> PathBuf {
        self.logs().join("keepright.repaired")
    }

    /// Returns the path of the transactions that an incomplete repair has
    /// [fetched](crate::recovery::fetched).
    pub(crate) fn fetched(&self) -> PathBuf {
        self.logs().join("keepright.fetched")
    }

    /// Returns the path of the file with which an operator declares that the server has never held
    /// data. ZooKeeper has the same file.
    pub fn initialize_marker(&self) -> PathBuf {
        self.data_dir.join("initialize")
    }

    /// Returns the path of the file that exists while a restore replaces the data.
    pub(crate) fn restore_marker(&self) -> PathBuf {
        self.data_dir.join("keepright.unfinished-restore")
    }

    /// Fails if a restore has started to replace the data, and has not finished.
    pub(crate) fn ensure_no_restore(&self) -> Result<(), StorageError> {
        if files::exists(&self.restore_marker()) {
            let dir = self.data_dir.clone();
            return Err(StorageError::UnfinishedRestore { dir });
        }
        Ok(())
    }

    /// Returns whether a tool may load the tree of this directory without endangering a server that
    /// shares its memory. At most half of the memory may be in use afterwards.
    pub fn tree_fits_in_memory(&self) -> bool {
        /// The size up to which any tool loads a tree.
        const SMALL_BYTES: u64 = 4 << 20;
        /// The assumed ratio of a compressed snapshot.
        const COMPRESSION: u64 = 8;
        let newest = self.list_snapshots().ok().and_then(|mut it| it.pop());
        let (zxid, snapshot) = newest.map_or((Zxid::ZERO, 0), |(zxid, path)| {
            let is_plain = file_name(&path) == format!("snapshot.{:x}", zxid.0);
            let ratio = if is_plain { 1 } else { COMPRESSION };
            (zxid, ratio * path.metadata().map_or(0, |it| it.len()))
        });
        let logs = self.list_logs().unwrap_or_default();
        let first = logs.iter().rposition(|it| it.0 <= zxid).unwrap_or(0);
        let logs = logs[first..].iter().map(|it| file_bytes(&it.1));
        let needed = (snapshot + logs.sum::<u64>()) / 2 * 3;
        let fits = |(limit, used): (u64, u64)| used.saturating_add(needed) <= limit / 2;
        needed <= SMALL_BYTES || keepright_platform::memory::measure().is_none_or(fits)
    }

    /// Returns whether a running server uses this directory, and a second tree does not
    /// [fit](Self::tree_fits_in_memory).
    pub fn is_too_large_beside_server(&self) -> bool {
        is_locked(&self.data_dir) && !self.tree_fits_in_memory()
    }

    /// Takes the lock of each directory. The locks are released when the files are dropped.
    pub(crate) fn lock(&self) -> Result<Vec<File>, StorageError> {
        in_memory!(|_| Ok(Vec::new()));
        let mut locks = vec![lock(&self.data_dir)?];
        if self.log_dir != self.data_dir {
            locks.push(lock(&self.log_dir)?);
        }
        Ok(locks)
    }

    /// Returns the snapshot files with their zxids, oldest first.
    pub(crate) fn list_snapshots(&self) -> Result<Vec<(Zxid, PathBuf)>, StorageError> {
        list(&self.snapshots(), "snapshot.")
    }

    /// Returns the total size in bytes of the snapshot directory and of the log directory. An
    /// unreadable directory counts as 0.
    pub fn sizes(&self) -> [u64; 2] {
        [self.snapshots(), self.logs()].map(|dir| {
            let entries = dir.read_dir().into_iter().flatten().flatten();
            let files = entries.filter_map(|entry| entry.metadata().ok());
            let files = files.filter(|file| file.is_file());
            files.map(|file| file.len()).sum()
        })
    }

    /// Returns the zxid of the newest snapshot file and its modification time in seconds since the
    /// Unix epoch.
    pub fn newest_snapshot(&self) -> Option<(Zxid, u64)> {
        let (zxid, path) = self.list_snapshots().ok()?.pop()?;
        let written = path.metadata().ok()?.modified().ok()?;
        Some((zxid, written.duration_since(UNIX_EPOCH).ok()?.as_secs()))
    }

    /// Returns the log files with their first zxids, oldest first.
    pub(crate) fn list_logs(&self) -> Result<Vec<(Zxid, PathBuf)>, StorageError> {
        list(&self.logs(), "log.")
    }
}

/// Returns the last part of a path.
pub(crate) fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Lists the files in `dir` whose name is `prefix` followed by a zxid, oldest first.
pub(crate) fn list(dir: &Path, prefix: &str) -> Result<Vec<(Zxid, PathBuf)>, StorageError> {
    let with_zxid = |path: PathBuf| Some((zxid_of(path.file_name()?.to_str()?, prefix)?, path));
    let mut files = Vec::from_iter(files::list(dir)?.into_iter().filter_map(with_zxid));
    files.sort();
    Ok(files)
}

/// Parses the zxid in the name of a log or snapshot file.
pub(crate) fn zxid_of(name: &str, prefix: &str) -> Option<Zxid> {
    let rest = name.strip_prefix(prefix)?;
    if prefix == "log." {
        // Servers never compress logs, so a name such as log.5.gz is an operator's copy.
        return u64::from_str_radix(rest, 16).ok().map(Zxid);
    }
    let suffixes = [Compression::Gzip, Compression::Snappy].map(Compression::suffix);
    let hex = suffixes.iter().find_map(|suffix| rest.strip_suffix(suffix));
    u64::from_str_radix(hex.unwrap_or(rest), 16).ok().map(Zxid)
}

/// Returns whether a process holds the lock of `dir`.
pub(crate) fn is_locked(dir: &Path) -> bool {
    let Ok(file) = File::open(dir.join(LOCK_FILE)) else {
        return false;
    };
    let attempt = file.try_lock_shared();
    // Closing is not enough while a child process has a copy of the descriptor.
    let _ = file.unlock();
    matches!(attempt, Err(TryLockError::WouldBlock))
}

fn lock(dir: &Path) -> Result<File, StorageError> {
    let path = dir.join(LOCK_FILE);
    let mut options = File::options();
    let file = options.create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(StorageError::io("open", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked { dir: dir.into() }),
        Err(TryLockError::Error(error)) => Err(StorageError::io("lock", &path)(error)),
    }
}
