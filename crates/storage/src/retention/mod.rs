//! Decides which old snapshots and logs a purge keeps as [history](crate::archive).
//!
//! The share of a volume applies to all snapshots and logs together. A server therefore keeps
//! history only while at least half of its space is free, and the history never lowers its
//! capacity.
//!
//! Spec: `spec/server/history.md`.

pub(crate) mod purge;
pub(crate) mod purge_lock;
pub(crate) mod retired;

use crate::directory::layout::{Layout, zxid_of};
use crate::disk::Disk;
use crate::disk::files;
use crate::disk::space::{Usage, file_bytes};
use crate::error::StorageError;
use crate::metadata;
use crate::retention::retired::Name;
use crate::snapshots::compress;
use keepright_data::jute;
use keepright_types::Zxid;
use keepright_zab::EnsembleId;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The most snapshots that a history has. This bounds the cost of listing the directory.
const MAX_SNAPSHOTS: usize = 5000;

/// The snapshot at which the history starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The zxid of the snapshot.
    pub zxid: Zxid,
    /// The time at which its file was written, in milliseconds since the Unix epoch.
    pub time: i64,
    /// Whether the files take over half of what the history may have, so that their size limits it.
    pub is_limited: bool,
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
            Some(Self {
                zxid: *zxid,
                time,
                is_limited: false,
            })
        })
    }

    /// Returns the start of the history of a directory, and measures its size.
    pub(crate) fn measure(layout: &Layout, disk: &Disk) -> Option<Self> {
        let snapshots = AllFiles::list(layout).ok()?.snapshots;
        let fits = |it: Usage| it.fits_without(0, 0, layout.history.disk_percent / 2);
        let is_large = || {
            2 * snapshots.len() > MAX_SNAPSHOTS
                || !Usage::measure(layout, disk.max_volume_bytes.or(Some(u64::MAX)))
                    .is_none_or(fits)
        };
        Some(Self {
            is_limited: layout.history.hours > 0 && is_large(),
            ..Self::of(&snapshots)?
        })
    }
}

/// The retired and the current files with their zxids, oldest first.
pub(crate) struct AllFiles {
    pub(crate) snapshots: Vec<(Zxid, PathBuf)>,
    pub(crate) logs: Vec<(Zxid, PathBuf)>,
    /// The retired files of another history, which remain if an operator replaces the current ones.
    unrelated: Vec<PathBuf>,
}

impl AllFiles {
    pub(crate) fn list(layout: &Layout) -> Result<Self, StorageError> {
        // A concurrent purge retires snapshots first, and then logs. In this order, no file is missed.
        let mut all = Self {
            logs: layout.list_logs()?,
            snapshots: layout.list_snapshots()?,
            unrelated: Vec::new(),
        };
        let retired = retired::list(layout)?;
        if retired.is_empty() {
            return Ok(all);
        }
        let metadata = metadata::read(layout)?.filter(|it| !it.is_replacing);
        let (Some(metadata), Some(&(oldest, _))) = (metadata, all.snapshots.first()) else {
            return Ok(all);
        };
        let ensemble = metadata.lineage.ensemble().to_string();
        for file in retired {
            let name = Name::of(&file).filter(|it| it.ensemble == ensemble && it.end <= oldest);
            let zxid = |prefix| zxid_of(name.as_ref()?.original, prefix);
            match (zxid("snapshot."), zxid("log.")) {
                (Some(zxid), _) => all.snapshots.push((zxid, file)),
                (_, Some(zxid)) => all.logs.push((zxid, file)),
                (None, None) => all.unrelated.push(file),
            }
        }
        for list in [&mut all.snapshots, &mut all.logs] {
            // A retired name sorts before the name that the file had a moment ago.
            list.sort();
            list.dedup_by(|old, new| old.0 == new.0 && !files::exists(&old.1));
        }
        Ok(all)
    }

    /// Iterates over the retired files of this history.
    pub(crate) fn retired(&self) -> impl Iterator<Item = &Path> {
        let all = self.snapshots.iter().chain(&self.logs);
        (all.map(|it| it.1.as_path())).filter(|it| retired::end(it).is_some())
    }

    /// Iterates over the logs, each with the first zxid at which a snapshot makes it obsolete.
    fn obsolete_at(&self) -> impl Iterator<Item = (Zxid, &Path)> {
        self.logs
            .iter()
            .enumerate()
            .filter_map(|(index, (_, path))| {
                let next = self.logs.get(index + 1).map(|(first, _)| *first);
                Some((
                    next.into_iter().chain(retired::end(path)).min()?,
                    path.as_path(),
                ))
            })
    }

    /// Returns whether the state of `snapshot` can be rebuilt from the `previous` one, with a log that
    /// is too short to justify another snapshot.
    fn can_skip(
        &self,
        disk: &Disk,
        previous: &(Zxid, PathBuf),
        snapshot: &(Zxid, PathBuf),
    ) -> bool {
        let logs = &self.logs[..self.logs.partition_point(|it| it.0 <= snapshot.0)];
        // After a replacement, no current log leads to the first snapshot.
        let is_continued = logs.last().is_some_and(|it| retired::end(&it.1).is_none());
        let between = logs.iter().filter(|it| it.0 > previous.0);
        let log_bytes: u64 = between.map(|it| file_bytes(&it.1)).sum();
        is_continued
            && log_bytes < disk.limits.log_per_snapshot * file_bytes(&snapshot.1)
            && !is_from_zookeeper(&previous.1)
    }

    /// Removes the retired files that a history without the oldest `count` snapshots does not need.
    /// Returns how many of those snapshots remain, because they are not retired.
    fn purge_retired(&self, disk: &Disk, count: usize) -> Result<usize, StorageError> {
        let start = self.snapshots.get(count).map_or(Zxid(u64::MAX), |it| it.0);
        let snapshots = self.snapshots[..count].iter().map(|it| it.1.as_path());
        let logs = self.obsolete_at().filter(|it| it.0 <= start).map(|it| it.1);
        let unrelated = self.unrelated.iter().map(PathBuf::as_path);
        for file in snapshots.clone().chain(logs).chain(unrelated) {
            if retired::end(file).is_some() {
                disk.remove_large(file)?;
            }
        }
        Ok(snapshots.filter(|it| retired::end(it).is_none()).count())
    }
}

/// Removes the retired files that the history does not need or cannot afford. Returns the number of
/// other snapshots for which that is true. The caller must hold the purge lock.
pub(crate) fn trim(layout: &Layout, disk: &Disk) -> Result<usize, StorageError> {
    let files = AllFiles::list(layout)?;
    files.purge_retired(disk, expendable(layout, disk, &files))
}

/// Returns the number of oldest snapshots that the history does not need or cannot afford.
fn expendable(layout: &Layout, disk: &Disk, files: &AllFiles) -> usize {
    let snapshots = &files.snapshots;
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
    let unaffordable = unaffordable(layout, disk, files).unwrap_or(0);
    expired.max(surplus).max(unaffordable)
}

/// Returns the number of oldest snapshots without which the files fit into their share.
fn unaffordable(layout: &Layout, disk: &Disk, files: &AllFiles) -> Option<usize> {
    let snapshots = &files.snapshots;
    let usage = Usage::measure(layout, disk.max_volume_bytes.or(Some(u64::MAX)))?;
    let mut logs = files.obsolete_at().peekable();
    let mut snapshot_bytes = 0;
    let mut log_bytes = 0;
    for (count, (zxid, path)) in snapshots.iter().enumerate() {
        while let Some((_, log)) = logs.next_if(|(at, _)| at <= zxid) {
            log_bytes += file_bytes(log);
        }
        if usage.fits_without(snapshot_bytes, log_bytes, layout.history.disk_percent) {
            return Some(count);
        }
        snapshot_bytes += file_bytes(path);
    }
    Some(snapshots.len())
}

/// Retires the snapshots and logs that the snapshot `oldest` makes obsolete, except the snapshots
/// that the history can do without. Leaves all in place until the ensemble has an id.
pub(crate) fn retire_before(
    layout: &Layout,
    disk: &Disk,
    oldest: Zxid,
) -> Result<(), StorageError> {
    let files = AllFiles::list(layout)?;
    let is_current = |path: &Path| retired::end(path).is_none();
    let ensemble = metadata::read(layout)?.map(|it| it.lineage.ensemble());
    let Some(ensemble) = ensemble.filter(|it| *it != EnsembleId::NONE) else {
        return Ok(());
    };
    let mut previous = None;
    for snapshot @ (zxid, path) in files.snapshots.iter().filter(|it| it.0 < oldest) {
        if is_current(path)
            && previous
                .as_ref()
                .is_some_and(|it| files.can_skip(disk, it, snapshot))
        {
            disk.remove_large(path)?;
            continue;
        }
        let mut kept = path.clone();
        if is_current(path) {
            kept = retired::path(path, ensemble, *zxid);
            disk.check_pinned(path)?;
            disk.rename(path, &kept)?;
        }
        previous = Some((*zxid, kept));
    }
    for (obsolete_at, path) in files.obsolete_at() {
        if obsolete_at <= oldest && is_current(path) {
            disk.check_pinned(path)?;
            disk.rename(path, &retired::path(path, ensemble, oldest))?;
        }
    }
    Ok(())
}

/// Returns whether ZooKeeper has written a snapshot. Only such a snapshot can be fuzzy.
pub(crate) fn is_from_zookeeper(snapshot: &Path) -> bool {
    let mut is_foreign = false;
    let read = |input: &mut dyn std::io::Read| {
        is_foreign = jute::snapshot::is_from_zookeeper(input).unwrap_or(false);
        Ok(())
    };
    // This fails in any case, because the file continues after its start.
    let _ = files::reader(snapshot).and_then(|file| compress::read(file, read));
    is_foreign
}

pub(crate) fn unix_ms(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as i64
}
