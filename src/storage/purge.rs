//! Removing what newer snapshots have made superfluous.
//!
//! Spec: `spec/6-server.md`, "Snapshots". What it must never do: remove a file that the oldest snapshot
//! which is kept needs, or one of the last three snapshots.
//!
//! Departs from ZooKeeper: D40 in `spec/deviations.toml`.

use super::disk::Disk;
use super::readers::Lock;
use super::{Layout, StorageError};

/// Removes all but the newest snapshots, and the log files that none of those needs; nothing while somebody reads them.
pub(super) fn purge(layout: &Layout, disk: &Disk) -> Result<(), StorageError> {
    let Some(_lock) = Lock::to_purge(layout) else {
        let dir = layout.snapshots();
        tracing::warn!(
            "old snapshots and logs stay for now: {} is locked, as by a backup",
            dir.display()
        );
        return Ok(());
    };
    let mut snapshots = layout.list_snapshots()?;
    let Some(oldest) = snapshots.len().checked_sub(layout.retain) else {
        return Ok(());
    };
    let kept = snapshots.split_off(oldest);
    for (_, path) in snapshots {
        disk.remove_large(&path)?;
    }
    let Some((oldest, _)) = kept.first() else {
        return Ok(());
    };
    let logs = layout.list_logs()?;
    // The last file that begins at or before the oldest snapshot may reach beyond it.
    let needed = logs
        .iter()
        .rposition(|(first, _)| first <= oldest)
        .unwrap_or(0);
    for (_, path) in &logs[..needed] {
        disk.remove_large(path)?;
    }
    Ok(())
}
