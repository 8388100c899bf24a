//! Detects a directory from ZooKeeper whose logs are probably elsewhere.
//!
//! Spec: S9 in `spec/server/storage.md`.

use crate::directory::layout::{LOCK_FILE, LOG_METADATA, Layout, METADATA};
use crate::directory::pairing::mismatch_error;
use crate::disk::files;
use crate::error::StorageError;
use crate::metadata::epochs::EpochFile;
use crate::snapshots;
use crate::zookeeper::ZooKeeperCodec;
use keepright_data::znode::Tree;
use keepright_types::{Epoch, Zxid};
use std::path::Path;

/// The file with which an operator confirms that ZooKeeper has written no log.
const NO_LOGS: &str = "keepright.nologs";

/// No snapshot of an empty tree is larger.
const MAX_EMPTY_SNAPSHOT_BYTES: u64 = 4096;

/// A directory from ZooKeeper that has snapshots, but no log.
///
/// Either `dataLogDir` is wrong, or the server has logged nothing since it received or restored a
/// snapshot. ZooKeeper does not record the path of its logs, so both can leave the same files.
#[derive(Debug)]
pub struct MissingLogs {
    /// Whether the files alone show that the server should have a log.
    pub is_evident: bool,
    /// Whether the server has joined an ensemble, whose other members may know of later writes.
    pub is_member: bool,
    /// The number of snapshots that contain a transaction, as those of a backup would.
    pub snapshots_with_data: usize,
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
        let is_confirmed = [LOG_METADATA, NO_LOGS]
            .iter()
            .any(|it| files::exists(&logs.join(it)));
        if is_confirmed || self.list_logs().is_ok_and(|it| !it.is_empty()) {
            return None;
        }
        let snapshots = self.list_snapshots().ok()?;
        let (newest, _) = snapshots.last()?;
        let snapshots_with_data = snapshots.iter().filter(|it| it.0.counter() > 0).count();
        // ZooKeeper creates this directory when it starts, even if it never logs a transaction.
        let has_empty_directory = logs != self.snapshots() && files::is_dir(&logs);
        if has_empty_directory && snapshots_with_data == 0 {
            return None;
        }
        let (epoch, is_evident) = match EpochFile::read(&self.current_epoch()).ok()? {
            // A server normally logs the transactions between two snapshots. A separate directory
            // that ZooKeeper has not created cannot be the one that it has used.
            EpochFile::Plain(epoch @ Epoch(1..)) if snapshots_with_data > 1 => (epoch, true),
            EpochFile::Plain(epoch @ Epoch(1..)) if !has_empty_directory => {
                (epoch, logs != self.snapshots())
            }
            // A standalone server has no epoch, and neither has a snapshot that was restored on its
            // own. Only the former starts with an empty snapshot, and it logs its first session.
            EpochFile::Missing if !files::exists(&self.snapshots().join(METADATA)) => {
                // keepright's first start also writes an empty snapshot before the metadata.
                if *newest == Zxid::ZERO && files::exists(&self.data_dir.join(LOCK_FILE)) {
                    return None;
                }
                let (zxid, path) = &snapshots[0];
                (Epoch(0), *zxid == Zxid::ZERO && is_empty_snapshot(path))
            }
            _ => return None,
        };
        let problem = format!(
            "ZooKeeper has left snapshots, but {} has no log",
            logs.display()
        );
        let hint = format!(
            "set dataLogDir to the directory that ZooKeeper uses; or, if this server has logged \
             nothing since its newest snapshot, or you accept the loss of the later writes, confirm \
             that with the empty file {}",
            logs.join(NO_LOGS).display()
        );
        Some(MissingLogs {
            is_evident,
            is_member: epoch > Epoch(0),
            snapshots_with_data,
            last_zxid: Zxid::new(epoch, 0).max(*newest),
            error: mismatch_error(self, problem, hint),
        })
    }
}

/// Returns whether a snapshot has only the znodes of a new server.
fn is_empty_snapshot(path: &Path) -> bool {
    let is_empty = |tree: Tree| tree.znode_count() <= Tree::default().znode_count();
    path.metadata()
        .is_ok_and(|it| it.len() <= MAX_EMPTY_SNAPSHOT_BYTES)
        && snapshots::read(&ZooKeeperCodec::default(), Zxid::ZERO, path).is_ok_and(is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use keepright_zab::Snapshot;
    use std::fs;

    #[test]
    fn the_first_snapshot_of_a_standalone_server_shows_that_its_log_is_missing() {
        for (names, is_evident) in [
            ("snapshot.0", Some(true)),
            ("snapshot.0 snapshot.64", Some(true)),
            ("snapshot.0 snapshot.64 ../keepright.lock", Some(true)),
            ("snapshot.64", Some(false)),
            ("snapshot.32 snapshot.64", Some(false)),
            ("snapshot.0 log.1", None),
            ("snapshot.0 keepright.nologs", None),
            ("snapshot.0 ../keepright.lock", None),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let layout = Layout::new(dir.path(), dir.path());
            fs::create_dir(layout.snapshots()).unwrap();
            for name in names.split(' ') {
                let (codec, path) = (ZooKeeperCodec::default(), layout.snapshots().join(name));
                snapshots::write(
                    &layout,
                    &codec,
                    &Disk::default(),
                    &Snapshot::default(),
                    &path,
                )
                .unwrap();
            }
            let missing = layout.missing_logs();
            assert_eq!(missing.map(|it| it.is_evident), is_evident, "{names}");
        }
    }

    #[test]
    fn a_member_cannot_have_used_a_log_directory_that_does_not_exist() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(dir.path(), &dir.path().join("logs"));
        fs::create_dir(layout.snapshots()).unwrap();
        fs::write(layout.snapshot(Zxid::new(Epoch(1), 7)), "").unwrap();
        fs::write(layout.current_epoch(), "1").unwrap();
        assert!(layout.missing_logs().unwrap().is_evident);
        let joint = Layout::new(dir.path(), dir.path());
        assert!(!joint.missing_logs().unwrap().is_evident);
        fs::create_dir_all(layout.logs()).unwrap();
        assert!(layout.missing_logs().is_none());
        fs::write(layout.snapshot(Zxid::new(Epoch(1), 9)), "").unwrap();
        assert!(layout.missing_logs().unwrap().is_evident);
    }
}
