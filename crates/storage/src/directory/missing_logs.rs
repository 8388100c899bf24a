//! Detects a directory from ZooKeeper whose logs are probably elsewhere.
//!
//! Spec: S9 in `spec/server/storage.md`.

use crate::directory::layout::{LOG_METADATA, Layout};
use crate::directory::pairing::mismatch_error;
use crate::disk::files;
use crate::error::StorageError;
use crate::metadata::epochs::EpochFile;
use keepright_types::{Epoch, Zxid};

/// The file with which an operator confirms that ZooKeeper has written no log.
const NO_LOGS: &str = "keepright.nologs";

/// The directory of a ZooKeeper ensemble's member that has snapshots, but no log.
///
/// Either `dataLogDir` is wrong, or the server has logged nothing since it received a snapshot.
/// ZooKeeper does not record the path of its logs, so both cases can leave the same files.
#[derive(Debug)]
pub struct MissingLogs {
    /// Whether several snapshots have transactions. A server normally logs those between them.
    pub has_advanced: bool,
    /// The latest zxid that the files account for: that of a snapshot, or the start of the epoch.
    pub last_zxid: Zxid,
    /// The error to report if the logs are probably elsewhere.
    pub error: StorageError,
}

impl Layout {
    /// Returns the evidence if ZooKeeper may have written its logs to another directory. Recovery
    /// reports unreadable files, so this method does not.
    pub fn missing_logs(&self) -> Option<MissingLogs> {
        let logs = self.logs();
        // ZooKeeper creates this directory when it starts, even if it never logs a transaction.
        let is_separate = logs != self.snapshots() && files::is_dir(&logs);
        let is_confirmed = [LOG_METADATA, NO_LOGS]
            .iter()
            .any(|it| files::exists(&logs.join(it)));
        if is_separate || is_confirmed || self.list_logs().is_ok_and(|it| !it.is_empty()) {
            return None;
        }
        // A snapshot that was restored on its own has no epoch.
        let Ok(EpochFile::Plain(epoch @ Epoch(1..))) = EpochFile::read(&self.current_epoch())
        else {
            return None;
        };
        let snapshots = self.list_snapshots().ok()?;
        let problem = format!(
            "ZooKeeper has left snapshots, but {} has no log",
            logs.display()
        );
        let hint = format!(
            "set dataLogDir to the directory that ZooKeeper uses; or, if this server has logged \
             nothing since it received or restored a snapshot, create the empty file {}",
            logs.join(NO_LOGS).display()
        );
        Some(MissingLogs {
            has_advanced: snapshots.iter().filter(|(it, _)| it.counter() > 0).count() > 1,
            last_zxid: snapshots.last()?.0.max(Zxid::new(epoch, 0)),
            error: mismatch_error(self, problem, hint),
        })
    }
}
