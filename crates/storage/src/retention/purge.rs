//! Removes the snapshots and logs that newer snapshots have made obsolete.
//!
//! A purge keeps at least the three newest snapshots, and every log that the oldest retained
//! snapshot needs. It first reads the newest snapshot back, and never removes the last intact one.
//! It retires the older files that the [history](crate::retention) needs.
//! If the [space](crate::disk::space) is tight, it keeps fewer snapshots.
//!
//! Spec: `spec/server/storage.md`. Differs from ZooKeeper: D40 in `spec/deviations.toml`.

use crate::directory::aside;
use crate::directory::layout::Layout;
use crate::disk::Disk;
use crate::disk::space::Usage;
use crate::error::StorageError;
use crate::log::format::Codec;
use crate::retention::purge_lock::PurgeLock;
use crate::retention::{self, retired};
use crate::{metadata, snapshots};
use keepright_types::Zxid;
use keepright_types::storage::{Purge, Retention};
use keepright_zab::{Payload, Snapshot};
use std::io;

/// Purges ahead of the schedule because the disk is full, unless purging is disabled.
pub(crate) fn free_space<P: Payload>(layout: &Layout, codec: &impl Codec<P>, disk: &Disk) {
    // During a replacement, the snapshots with the highest zxids may belong to the old history.
    let is_settled = metadata::read(layout).is_ok_and(|it| it.is_none_or(|it| !it.is_replacing));
    if layout.purge != Purge::Never && is_settled {
        let history = Retention::default();
        purge_or_log(
            &Layout {
                history,
                ..layout.clone()
            },
            codec,
            disk,
        );
    }
}

/// Purges more and more snapshots while the space is tight, unless purging is disabled. Returns the
/// usage afterwards. No replacement of the history may be in progress.
pub(crate) fn reclaim<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    disk: &Disk,
) -> Option<Usage> {
    let measure = || Usage::measure(layout, disk.max_volume_bytes);
    let mut usage = measure()?;
    if !usage.is_tight() || layout.purge == Purge::Never || PurgeLock::for_purge(layout).is_none() {
        return Some(usage);
    }
    let snapshots = layout.list_snapshots().unwrap_or_default();
    let mut retain = layout.retain.min(snapshots.len());
    let mut history = layout.history;
    while retain > 0 && usage.is_tight() {
        // A purge reads a whole snapshot, so it runs only if it can remove something.
        let logs = layout.list_logs().unwrap_or_default();
        let has_old_log = logs
            .get(1)
            .is_some_and(|(first, _)| *first <= snapshots[0].0);
        if retain < snapshots.len() || has_old_log || usage.has_retired_files {
            tracing::warn!(kept_snapshots = retain, "purging early: disk space is low");
            purge_or_log(
                &Layout {
                    retain,
                    history,
                    ..layout.clone()
                },
                codec,
                disk,
            );
            usage = measure()?;
        }
        // The history shrinks to its share first, and is gone before any other snapshot is.
        if std::mem::take(&mut history).hours == 0 {
            retain = retain * 3 / 4;
        }
    }
    Some(usage)
}

/// Purges, and logs a failure.
pub(crate) fn purge_or_log<P: Payload>(layout: &Layout, codec: &impl Codec<P>, disk: &Disk) {
    if let Err(error) = purge(layout, codec, disk) {
        tracing::error!(%error, "failed to purge old snapshots and logs");
    }
}

/// Removes or retires all but the newest snapshots, and the logs that those do not need. Does
/// nothing while a backup holds the purge lock.
pub(crate) fn purge<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    disk: &Disk,
) -> Result<(), StorageError> {
    let Some(_lock) = PurgeLock::for_purge(layout) else {
        let dir = layout.snapshots();
        tracing::warn!(dir = %dir.display(), "skipped purge: directory is locked, probably by a backup");
        return Ok(());
    };
    let expendable = retention::trim(layout, disk)?;
    let mut snapshots = layout.list_snapshots()?;
    let Some(oldest) = snapshots.len().checked_sub(layout.retain) else {
        return Ok(());
    };
    let intact = snapshots.iter().rposition(|(zxid, path)| {
        snapshots::verify(codec, *zxid, path)
            .inspect_err(|error| tracing::error!(%error, "found corrupt snapshot"))
            .is_ok()
    });
    let Some(intact) = intact else {
        return Ok(());
    };
    let oldest = oldest.min(intact);
    let recent = snapshots[oldest].0;
    let kept = snapshots.split_off(oldest.min(expendable));
    for (_, path) in snapshots {
        disk.remove_large(&path)?;
    }
    let oldest = &kept[0].0;
    let logs = layout.list_logs()?;
    // The last log that starts at or before the oldest snapshot may extend beyond it.
    let needed = logs.iter().rposition(|(first, _)| first <= oldest);
    for (_, path) in &logs[..needed.unwrap_or(0)] {
        disk.remove_large(path)?;
    }
    if layout.history.hours > 0 {
        retention::retire_before(layout, disk, recent)?;
    }
    Ok(())
}

/// Writes `snapshot` if necessary, and removes all files that it makes obsolete. The logs up to the
/// transaction `end` must be closed. Returns whether no log starts at or before `through` anymore.
pub(crate) fn purge_all<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    disk: &Disk,
    snapshot: &Snapshot<P::Snapshot>,
    end: Zxid,
    through: Zxid,
) -> Result<bool, StorageError> {
    let path = layout.snapshot(snapshot.zxid);
    if snapshots::verify(codec, snapshot.zxid, &path).is_err() {
        snapshots::write_and_purge(layout, codec, disk, snapshot)?;
    }
    let Some(_lock) = PurgeLock::for_purge(layout) else {
        let problem = io::Error::other("a backup is reading it; try again later");
        return Err(StorageError::io("purge", &layout.snapshots())(problem));
    };
    // This file is about to become the only copy, so it is read from the device.
    crate::disk::files::evict(&path);
    snapshots::verify(codec, snapshot.zxid, &path)?;
    for path in retired::list(layout)? {
        disk.remove_large(&path)?;
    }
    for dir in layout.dirs() {
        aside::remove_all(disk, &dir)?;
    }
    for (zxid, path) in layout.list_snapshots()? {
        if zxid < snapshot.zxid {
            disk.remove_large(&path)?;
        }
    }
    let logs = layout.list_logs()?;
    for (index, (first, path)) in logs.iter().enumerate() {
        let last = logs
            .get(index + 1)
            .map_or(end, |(next, _)| end.min(Zxid(next.0.saturating_sub(1))));
        if last.max(*first) > snapshot.zxid {
            return Ok(*first > through);
        }
        disk.remove_large(path)?;
    }
    Ok(true)
}
