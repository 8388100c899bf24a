//! Decides which old snapshots and logs a purge keeps as [history](crate::past).
//!
//! The share of a volume applies to all snapshots and logs together. A server therefore keeps history
//! only while at least half of its space is free, and the history never lowers its capacity.
//!
//! Spec: `spec/server/history.md`.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::layout::Layout;
use crate::space::{Usage, file_bytes};
use crate::{compress, files};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use types::Zxid;

/// The most snapshots that a history has. This bounds the cost of listing the directory.
const MAX_SNAPSHOTS: usize = 5000;

/// The snapshot at which the history starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The zxid of the snapshot.
    pub zxid: Zxid,
    /// The time at which its file was written, in milliseconds since the Unix epoch.
    pub time: i64,
}

impl Start {
    /// Returns the start of the history that has these snapshots.
    ///
    /// Only the last of ZooKeeper's snapshots counts. When ZooKeeper receives a snapshot, it keeps
    /// its older logs, which can end with transactions that were never committed.
    pub(crate) fn of(snapshots: &[(Zxid, PathBuf)]) -> Option<Self> {
        let foreign = snapshots.partition_point(|(_, path)| is_from_zookeeper(path));
        let mut usable = snapshots[foreign.saturating_sub(1)..].iter();
        usable.find_map(|(zxid, path)| {
            let time = unix_ms(path.metadata().ok()?.modified().ok()?);
            Some(Self { zxid: *zxid, time })
        })
    }
}

/// Returns the number of oldest snapshots that the history does not need or cannot afford.
pub(crate) fn expendable(layout: &Layout, disk: &Disk, snapshots: &[(Zxid, PathBuf)]) -> usize {
    if layout.history.hours == 0 {
        return snapshots.len();
    }
    let period = Duration::from_secs(u64::from(layout.history.hours) * 3600);
    let is_old = |(_, path): &&(Zxid, PathBuf)| {
        let written = path.metadata().and_then(|it| it.modified());
        written.is_ok_and(|time| time.elapsed().is_ok_and(|age| age >= period))
    };
    // The state at the start of the period is rebuilt from the last snapshot before it.
    let expired = snapshots
        .iter()
        .take_while(is_old)
        .count()
        .saturating_sub(1);
    let surplus = snapshots.len().saturating_sub(MAX_SNAPSHOTS);
    // A failed measurement, as without free file descriptors, must not destroy the history.
    let unaffordable = unaffordable(layout, disk, snapshots).unwrap_or(0);
    expired.max(surplus).max(unaffordable)
}

/// Returns the number of oldest snapshots without which the files fit into their share.
fn unaffordable(layout: &Layout, disk: &Disk, snapshots: &[(Zxid, PathBuf)]) -> Option<usize> {
    let usage = Usage::measure(layout, disk.max_volume_bytes.or(Some(u64::MAX)))?;
    let logs = layout.list_logs().ok()?;
    let mut logs = logs.windows(2).peekable();
    let mut snapshot_bytes = 0;
    let mut log_bytes = 0;
    for (count, (zxid, path)) in snapshots.iter().enumerate() {
        while let Some(pair) = logs.next_if(|pair| pair[1].0 <= *zxid) {
            log_bytes += file_bytes(&pair[0].1);
        }
        if usage.fits_without(snapshot_bytes, log_bytes, layout.history.disk_percent) {
            return Some(count);
        }
        snapshot_bytes += file_bytes(path);
    }
    Some(snapshots.len())
}

/// Returns the files that a purge would remove if the server retained no history.
pub(crate) fn history_files(layout: &Layout) -> Result<BTreeSet<PathBuf>, StorageError> {
    if layout.history.hours == 0 {
        return Ok(BTreeSet::new());
    }
    let mut snapshots = layout.list_snapshots()?;
    let recent = snapshots.split_off(snapshots.len().saturating_sub(layout.retain));
    let oldest = recent.first().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
    let mut logs = layout.list_logs()?;
    logs.truncate(
        logs.iter()
            .rposition(|(first, _)| *first <= oldest)
            .unwrap_or(0),
    );
    Ok(snapshots
        .into_iter()
        .chain(logs)
        .map(|(_, path)| path)
        .collect())
}

fn is_from_zookeeper(snapshot: &Path) -> bool {
    let mut header = [0; jute::snapshot::HEADER_BYTES];
    // This fails in any case, because the file continues after its header.
    let _ = files::reader(snapshot)
        .and_then(|file| compress::read(file, |input| input.read_exact(&mut header)));
    jute::snapshot::is_from_zookeeper(&header)
}

pub(crate) fn unix_ms(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as i64
}
