//! Removes the snapshots and logs that newer snapshots have made obsolete.
//!
//! A purge keeps at least the three newest snapshots, and every log that the oldest retained
//! snapshot needs.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D40 in `spec/deviations.toml`.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::layout::Layout;
use crate::purge_lock::PurgeLock;

/// Removes all but the newest snapshots, and the logs that those snapshots do not need. Does
/// nothing while a backup holds the purge lock.
pub(crate) fn purge(layout: &Layout, disk: &Disk) -> Result<(), StorageError> {
    let Some(_lock) = PurgeLock::for_purge(layout) else {
        let dir = layout.snapshots();
        tracing::warn!(dir = %dir.display(), "skipped purge: directory is locked, probably by a backup");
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
    // The last log that starts at or before the oldest snapshot may extend beyond it.
    let needed = logs.iter().rposition(|(first, _)| first <= oldest);
    for (_, path) in &logs[..needed.unwrap_or(0)] {
        disk.remove_large(path)?;
    }
    Ok(())
}
