//! The errors of backups and restores.
//!
//! Spec: `spec/server/tools.md`.

use super::manifest::Manifest;
use super::new_ensemble::{MAX_FIRST_EPOCH, default_epoch};
use crate::error::StorageError;
use keepright_types::{Epoch, Zxid};
use std::io;
use std::path::{Path, PathBuf};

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
    /// The volume of a backup file or of a temporary file is full.
    #[error("{} has too little space: free some, or use another volume", .0.display())]
    VolumeFull(PathBuf),
    /// The volume of a restored directory has too little space. Nothing was replaced.
    #[error(
        "the restored data needs {needed} bytes, but {} has only {free} free: enlarge the volume, or delete old data such as version-2.aside-*",
        dir.display()
    )]
    NoSpace {
        /// The data directory.
        dir: PathBuf,
        /// The size of the new snapshot with a margin, in bytes.
        needed: u64,
        /// The free space in bytes.
        free: u64,
    },
    /// The server has not recorded the commit of this transaction, which the backup must contain.
    #[error("this server has not recorded the commit of zxid {:#x}: try again, or use another server", .0.0)]
    Stale(Zxid),
    /// The source has no log, although its files show that it had one. This is its last zxid.
    #[error(
        "the source has no transaction log, so it lacks the writes after its newest snapshot: include the dataLogDir. To restore only that snapshot, pass --to {:#x}",
        .0.0
    )]
    NoLogs(Zxid),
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
    /// The files of an extracted backup end before the transaction in its manifest.
    #[error(
        "the backup is incomplete: its manifest records zxid {recorded:#x}, but its files end at {found:#x}. Extract it again, or pass --to {found:#x} to restore only that part",
        recorded = .recorded.0,
        found = .found.0
    )]
    Incomplete {
        /// The last zxid that was backed up.
        recorded: Zxid,
        /// The last zxid of the files.
        found: Zxid,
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

pub(super) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => BackupError::VolumeFull(path),
        _ => BackupError::File { path, source },
    }
}
