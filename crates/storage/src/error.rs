//! The errors of the storage layer. Each message names the cause, the path and the next step.

use crate::log::format::Mismatch;
use keepright_data::znode;
use keepright_platform::errors::OsError;
use keepright_zab::Gap;
use std::fmt::{self, Display, Formatter};
use std::io;
use std::path::{Path, PathBuf};

/// The advice that most recovery errors end with.
const RESYNC_HINT: &str =
    "move this server's data directory away so that it resynchronizes from the leader";

/// The number of flaws that an error message lists.
const MAX_CAUSES: usize = 8;

/// The reason why the data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A restore was interrupted while it replaced the data.
    #[error("a restore of {} was interrupted; repeat the same `keepright restore` command", dir.display())]
    UnfinishedRestore {
        /// The data directory.
        dir: PathBuf,
    },
    /// A file system call failed.
    #[error("cannot {action} {}: {source}; {}, then restart the server", path.display(), io_hint(source))]
    Io {
        /// The operation that failed, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A file contains invalid bytes that an interrupted write cannot explain.
    #[error(
        "{} is corrupt at offset {offset}: {problem}. If the other servers are healthy, \
         {RESYNC_HINT}; otherwise restore the file from a backup",
        file.display()
    )]
    Corrupt {
        /// The corrupt file.
        file: PathBuf,
        /// The byte offset of the first invalid record. Later bytes cannot be trusted.
        offset: u64,
        /// A description of the corruption.
        problem: String,
    },
    /// The history lacks transactions that may have been acknowledged.
    #[error(
        "transactions are missing: zxid {}. {}. A member of an ensemble fetches them from the other \
         servers when it starts. If no server has a copy, restore the files of {} from a backup, or \
         run `keepright restore --config zoo.cfg` to discard all transactions from the first missing \
         one on",
        Gap::list(gaps),
        Vec::from_iter(causes.iter().take(MAX_CAUSES).map(Flaw::to_string)).join("; "),
        data_dir.display()
    )]
    Incomplete {
        /// The configured `dataDir`.
        data_dir: PathBuf,
        /// The missing transactions.
        gaps: Vec<Gap>,
        /// The corruption that recovery has found.
        causes: Vec<Flaw>,
    },
    /// The snapshot of an unfinished replacement is unreadable.
    #[error(
        "{} was about to replace the history, but cannot be read ({problem}); {RESYNC_HINT}",
        file.display()
    )]
    NoSnapshot {
        /// The snapshot.
        file: PathBuf,
        /// The reason why it cannot be read.
        problem: String,
    },
    /// Replaying the log does not produce the tree digests that the log records.
    #[error(
        "{}: digest mismatch from zxid 0x{:x} on (computed 0x{:x}, logged 0x{:x}): an earlier file \
         is missing or belongs to another ensemble. Restore the correct log and snapshot files, or \
         {RESYNC_HINT}. As a last resort, set `digest.enabled=false` to start with the existing data",
        file.display(), mismatch.zxid.0, mismatch.found, mismatch.written
    )]
    DigestMismatch {
        /// The log file that contains the mismatching transaction.
        file: PathBuf,
        /// The transaction and its two digests.
        mismatch: Mismatch,
    },
    /// A snapshot was not written, because the state in memory is corrupt.
    #[error("memory is corrupt: {0}; check the memory of this machine")]
    CorruptMemory(znode::CorruptZnode),
    /// A file was not repaired, because the transactions in memory may be corrupt from this zxid
    /// on.
    #[error(
        "the transactions in memory do not match their digests from zxid {0:#x} on; restart this \
         server while its peers run, so that they repair it"
    )]
    CorruptHistory(u64),
    /// A snapshot file cannot be decoded.
    #[error("{} is corrupt: {problem}", file.display())]
    Unreadable {
        /// The snapshot file.
        file: PathBuf,
        /// The reason why it cannot be decoded.
        problem: String,
    },
    /// An epoch file has invalid content.
    #[error(
        "{} contains `{text}`, which {problem}; restore it from a backup, or {RESYNC_HINT}",
        file.display()
    )]
    Epoch {
        /// The `acceptedEpoch` or `currentEpoch` file.
        file: PathBuf,
        /// The content of the file.
        text: String,
        /// The reason why the content is invalid.
        problem: String,
    },
    /// A newer version of keepright has written a file.
    #[error(
        "{} has format version {found}, but this keepright supports only versions up to \
         {supported}. Nothing was changed. Run the newer keepright that wrote the file",
        file.display()
    )]
    NewerFormat {
        /// The file.
        file: PathBuf,
        /// The version of the file.
        found: u32,
        /// The newest version that this program can read.
        supported: u32,
    },
    /// Another process holds the lock of the directory.
    #[error(
        "another server uses {} (its lock file is held); stop that server, or give this server its \
         own dataDir",
        dir.display()
    )]
    Locked {
        /// The locked directory.
        dir: PathBuf,
    },
    /// A process that takes no lock, such as a ZooKeeper server, uses the directory.
    #[error(
        "process {pid} ({name}) uses {}; stop that process, or choose another directory",
        path.display()
    )]
    InUse {
        /// The file or directory that the process uses.
        path: PathBuf,
        /// The id of the process.
        pid: u32,
        /// The name of its program.
        name: String,
    },
    /// The files changed between reading them and locking the directory.
    #[error(
        "another process changed the data of {} while it was being read; make sure that no other \
         server uses dataDir or dataLogDir, and try again",
        dir.display()
    )]
    Changed {
        /// The configured `dataDir`.
        dir: PathBuf,
    },
    /// `dataDir` and `dataLogDir` do not belong together.
    #[error("{problem} (dataDir {}, dataLogDir {}); {hint}", data_dir.display(), log_dir.display())]
    DirectoryMismatch {
        /// The configured `dataDir`.
        data_dir: PathBuf,
        /// The configured `dataLogDir`.
        log_dir: PathBuf,
        /// A description of the mismatch.
        problem: String,
        /// The steps that fix it.
        hint: String,
    },
    /// A path no longer refers to the file or directory that the server opened.
    #[error(
        "{} was moved, removed or replaced while the server was running, so a restart would not \
         find new writes. Put the original back, then restart the server",
        path.display()
    )]
    Moved {
        /// The path that changed.
        path: PathBuf,
    },
    /// A directory does not exist, and the configuration forbids creating it.
    #[error(
        "{} does not exist, and datadir.autocreate=false forbids creating it; mount or create it, \
         or remove the key",
        dir.display()
    )]
    Missing {
        /// The missing directory.
        dir: PathBuf,
    },
    /// A path from the command line is not a data directory.
    #[error(
        "{} {problem}; specify the {} of a server, which is the directory that contains version-2",
        dir.display(), if *is_log_dir { "dataLogDir" } else { "dataDir" }
    )]
    NoData {
        /// The path as the user gave it.
        dir: PathBuf,
        /// The reason why it is not a data directory.
        problem: &'static str,
        /// Whether the user gave the path as the log directory.
        is_log_dir: bool,
    },
    /// A truncation would remove transactions that a snapshot on disk contains.
    #[error("cannot truncate the log to zxid 0x{to:x}: {} contains a newer state", file.display())]
    BelowSnapshot {
        /// The newest snapshot.
        file: PathBuf,
        /// The last zxid that the truncation would keep.
        to: u64,
    },
}

/// A sign of corruption in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// The file that shows the corruption.
    pub file: PathBuf,
    /// Whether that file is corrupt itself. Otherwise it proves the loss of other data.
    pub is_corrupt: bool,
    /// The offset of the first invalid byte, if it is known.
    pub offset: Option<u64>,
    /// A description of the corruption.
    pub problem: String,
}

impl Flaw {
    pub(crate) fn corrupt(file: &Path, offset: Option<usize>, problem: impl ToString) -> Self {
        Self {
            is_corrupt: true,
            offset: offset.map(|it| it as u64),
            ..Self::gap(file, problem.to_string())
        }
    }

    /// Creates the flaw for missing data. `problem` continues a sentence that starts with `file`.
    pub(crate) fn gap(file: &Path, problem: String) -> Self {
        Self {
            file: file.to_owned(),
            is_corrupt: false,
            offset: None,
            problem,
        }
    }
}

impl Display for Flaw {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        let problem = &self.problem;
        match (self.is_corrupt, self.offset) {
            (true, Some(offset)) => write!(f, "{file} is corrupt at offset {offset}: {problem}"),
            (true, None) => write!(f, "{file} is corrupt: {problem}"),
            (false, _) => write!(f, "{file} {problem}"),
        }
    }
}

/// Returns the operator's next step after an I/O error.
fn io_hint(error: &io::Error) -> &'static str {
    if OsError::TooManyFiles.matches(error) {
        return "raise the limit on open files (ulimit -n, or LimitNOFILE in systemd)";
    }
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free some disk space",
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "give the server read and write access"
        }
        io::ErrorKind::NotFound => "check the path and restore any missing files",
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "move away the file that occupies the directory's path"
        }
        _ => "check the disk",
    }
}

impl StorageError {
    /// Returns whether a write has failed for lack of space.
    pub fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Returns whether the process lacked descriptors or memory. That proves nothing about the disk.
    pub(crate) fn is_overload(&self) -> bool {
        matches!(self, Self::Io { source, .. }
            if OsError::TooManyFiles.matches(source) || source.kind() == io::ErrorKind::OutOfMemory)
    }

    /// Returns whether the content of a file is corrupt or unreadable. Other errors, such as a lack
    /// of permissions or descriptors, prove nothing about the file.
    pub(crate) fn is_corruption(&self) -> bool {
        match self {
            Self::Io { source, .. } => crate::disk::files::is_media_error(source),
            other => matches!(other, Self::Corrupt { .. } | Self::Unreadable { .. }),
        }
    }

    /// Creates the error for invalid bytes at `offset` of `file`.
    pub(crate) fn corrupt(file: &Path, offset: usize, problem: impl ToString) -> Self {
        Self::Corrupt {
            file: file.to_owned(),
            offset: offset as u64,
            problem: problem.to_string(),
        }
    }

    /// Returns a function for `map_err` that adds the operation and the path to an I/O error.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| match source.downcast() {
            Ok(znode) => Self::CorruptMemory(znode),
            Err(source) => Self::Io {
                action,
                path: path.to_owned(),
                source,
            },
        }
    }
}
