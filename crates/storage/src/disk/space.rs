//! Measures the space for snapshots and logs, and keeps a reserve of it free.
//!
//! | free space of a volume | consequence |
//! | --- | --- |
//! | below twice the reserve | old files are purged ahead of the schedule |
//! | below the reserve | the log space is low, so a leader admits only the writes of a cleanup |
//!
//! A snapshot on the volume of the log fails before it takes the last space, because a log that
//! cannot grow stops the server.
//!
//! Spec: `spec/service/admission.md`.

use crate::directory::layout::{ASIDE, Layout, file_name};
use crate::disk::files;
use crate::retention::retired;
use keepright_platform::fs::{FileId, allocated_bytes};
use keepright_types::storage::{DiskSpace, Purge};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// The time between two measurements, while there is enough space and while there is not.
const INTERVAL: Duration = Duration::from_secs(1);
const TIGHT_INTERVAL: Duration = Duration::from_millis(100);
/// The log writer spends at most one part in this many of its time on periodic measurements, which
/// are slow if the directories have many files. It still measures as often as an idle one.
const PAUSE_FACTOR: u32 = 1000;
/// An idle log writer measures when another program that writes at this rate could have made the
/// space tight, but at least at this interval.
const FILL_BYTES_PER_SECOND: u64 = 1 << 30;
const MAX_IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The starts of the names of snapshots and logs, including unfinished ones.
const PREFIXES: [&str; 4] = [
    "snapshot.",
    "log.",
    "keepright.incoming",
    "keepright.repaired",
];

/// The space of a server on one volume, in bytes.
#[derive(Clone, Copy, Debug)]
struct Volume {
    /// The free space together with the size of the server's snapshots and logs.
    total: u64,
    free: u64,
    used: u64,
}

impl Volume {
    /// Returns the space that remains for the writes in flight and for a cleanup.
    fn reserve(self) -> u64 {
        let of_small_volume = (self.total / 4).min(16 << 20);
        (self.total / 8)
            .max(of_small_volume)
            .clamp(1 << 20, 1 << 30)
    }

    fn is_low(self) -> bool {
        self.free < self.reserve()
    }

    fn is_tight(self) -> bool {
        self.free < 2 * self.reserve()
    }

    /// Returns the number of bytes that can be written before the space is tight.
    fn spare(self) -> u64 {
        self.free.saturating_sub(2 * self.reserve())
    }

    /// Returns the number of bytes that a thread may write before it must measure again.
    fn unmeasured_bytes(self) -> u64 {
        (self.spare() / 4).max(self.reserve() / 8)
    }
}

/// A measurement of both directories.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    snapshots: Volume,
    logs: Volume,
    /// Whether both are the same volume.
    is_shared: bool,
    snapshot_files: usize,
    pub(crate) has_retired_files: bool,
    log_bytes: u64,
}

impl Usage {
    /// Measures the volumes, of each of which the server may use at most `max_bytes`. Returns
    /// `None` if there is no such limit, or if a directory cannot be read.
    pub(crate) fn measure(layout: &Layout, max_bytes: Option<u64>) -> Option<Self> {
        let max_bytes = max_bytes?;
        let dirs = [layout.snapshots(), layout.logs()];
        let is_shared = FileId::at(&dirs[0]).ok()?.volume == FileId::at(&dirs[1]).ok()?.volume;
        let free_before = dirs.each_ref().map(|dir| free_bytes(dir));
        let mut used = [0; 2];
        let mut snapshot_files = 0;
        let mut has_retired_files = false;
        let mut log_bytes = 0;
        for (dir, used) in layout.dirs().iter().zip(&mut used) {
            for path in files::list(dir).ok()? {
                let name = retired::original_name(&path);
                if PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                    let bytes = file_bytes(&path);
                    *used += bytes;
                    has_retired_files |= retired::end(&path).is_some();
                    snapshot_files += usize::from(name.starts_with("snapshot."));
                    log_bytes += if name.starts_with("log.") { bytes } else { 0 };
                }
            }
        }
        let [snapshots, logs] = [0, 1].map(|index| {
            let used = if is_shared {
                used[0] + used[1]
            } else {
                used[index]
            };
            // A file that was written or removed meanwhile must not count as both used and free.
            let free = free_before[index].min(free_bytes(&dirs[index]));
            let own = free.saturating_add(used).min(max_bytes);
            let free = own.saturating_sub(used);
            // Old data that was moved aside may take the part that the history would otherwise have.
            let aside = aside_bytes(&dirs[index]).min(own / 3);
            let total = own.saturating_add(aside).min(max_bytes);
            let used = used.saturating_add(total - own);
            Volume { total, free, used }
        });
        Some(Self {
            snapshots,
            logs,
            is_shared,
            snapshot_files,
            has_retired_files,
            log_bytes,
        })
    }

    /// Returns whether old files should be purged now.
    pub(crate) fn is_tight(&self) -> bool {
        self.snapshots.is_tight() || self.logs.is_tight()
    }

    /// Returns whether the files take at most `percent` of each volume, once so many bytes of
    /// snapshots and of logs are removed.
    pub(crate) fn fits_without(&self, snapshot_bytes: u64, log_bytes: u64, percent: u32) -> bool {
        let fits = |volume: Volume, removed: u64| {
            volume.used.saturating_sub(removed) <= volume.total / 100 * u64::from(percent)
        };
        if self.is_shared {
            return fits(self.logs, snapshot_bytes + log_bytes);
        }
        fits(self.snapshots, snapshot_bytes) && fits(self.logs, log_bytes)
    }

    /// Returns the time until the next measurement if the server writes nothing.
    fn idle_interval(&self) -> Duration {
        let spare = self.snapshots.spare().min(self.logs.spare());
        Duration::from_secs(spare / FILL_BYTES_PER_SECOND).clamp(INTERVAL, MAX_IDLE_INTERVAL)
    }

    /// Returns the facts for the service.
    pub(crate) fn summarize(&self, purge: Purge) -> DiskSpace {
        let is_log_space_low = self.logs.is_low();
        // If older snapshots remain, something prevents the purge, and a new one would not help.
        let has_purged = purge != Purge::Never && self.snapshot_files <= 1;
        DiskSpace {
            data_dir_bytes: round_down(self.snapshots.total),
            log_dir_bytes: (!self.is_shared).then(|| round_down(self.logs.total)),
            is_log_space_low,
            needs_snapshot: is_log_space_low
                && has_purged
                && self.log_bytes > self.logs.reserve() / 4,
        }
    }
}

/// Schedules the measurements of the log writer, and reports their changes.
pub(crate) struct SpaceMonitor {
    report: Box<dyn Fn(DiskSpace) + Send>,
    reported: Option<DiskSpace>,
    /// The next measurement is due at this time, or when the log has reached this size.
    due_at: Instant,
    due_bytes: u64,
    /// The time for which an idle log writer may sleep before it calls [`Self::poll`].
    pub(crate) idle_interval: Duration,
}

impl SpaceMonitor {
    pub(crate) fn new(report: Box<dyn Fn(DiskSpace) + Send>) -> Self {
        Self {
            report,
            reported: None,
            due_at: Instant::now(),
            due_bytes: 0,
            idle_interval: INTERVAL,
        }
    }

    /// Measures and reports if that is due. `written_bytes` is the total size of all log records.
    ///
    /// A report of low log space makes the leader reject writes. If the server has history,
    /// `reclaim` is called first, and must wait for a purge.
    pub(crate) fn poll(
        &mut self,
        layout: &Layout,
        max_bytes: Option<u64>,
        written_bytes: u64,
        reclaim: &dyn Fn(),
    ) -> Option<Usage> {
        let start = Instant::now();
        if start < self.due_at && written_bytes < self.due_bytes {
            return None;
        }
        let mut usage = Usage::measure(layout, max_bytes);
        let pause = start.elapsed() * PAUSE_FACTOR;
        let was_low = self.reported.is_some_and(|it| it.is_log_space_low);
        let can_release = |it: Usage| {
            it.logs.is_low() && (it.has_retired_files || it.snapshot_files > layout.retain)
        };
        if layout.history.hours > 0 && !was_low && usage.is_some_and(can_release) {
            reclaim();
            usage = Usage::measure(layout, max_bytes);
        }
        let is_tight = usage.is_some_and(|it| it.is_tight());
        let interval = if is_tight { TIGHT_INTERVAL } else { INTERVAL };
        self.idle_interval = usage.map_or(INTERVAL, |it| it.idle_interval());
        self.due_at = start + pause.clamp(interval, self.idle_interval);
        self.due_bytes = usage.map_or(u64::MAX, |it| written_bytes + it.logs.unmeasured_bytes());
        let space = usage?.summarize(layout.purge);
        if self.reported.replace(space) != Some(space) {
            (self.report)(space);
        }
        usage
    }
}

/// Writes a snapshot without taking the last space from the log.
pub(crate) struct GuardedFile<'a> {
    file: &'a mut dyn Write,
    /// Purges if the space is tight, and returns the usage afterwards.
    reclaim: &'a dyn Fn() -> Option<Usage>,
    /// The number of bytes until the next measurement.
    allowed_bytes: u64,
    /// The space that must stay free: half of the reserve, or of what was free at the start. Even
    /// a nearly full volume thus accepts a small snapshot, which makes its logs obsolete.
    floor_bytes: Option<u64>,
}

impl<'a> GuardedFile<'a> {
    pub(crate) fn new(file: &'a mut dyn Write, reclaim: &'a dyn Fn() -> Option<Usage>) -> Self {
        Self {
            file,
            reclaim,
            allowed_bytes: 0,
            floor_bytes: None,
        }
    }

    /// Returns the number of bytes that may be written before the next measurement.
    fn measure(&mut self) -> u64 {
        let Some(usage) = (self.reclaim)() else {
            return u64::MAX;
        };
        let volume = usage.snapshots;
        if !usage.is_shared {
            return volume.unmeasured_bytes();
        }
        let floor = *self
            .floor_bytes
            .get_or_insert(volume.reserve().min(volume.free) / 2);
        volume
            .unmeasured_bytes()
            .min(volume.free.saturating_sub(floor))
    }
}

impl Write for GuardedFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.allowed_bytes == 0 {
            self.file.flush()?; // The measurement must include the buffered bytes.
            self.allowed_bytes = self.measure();
            if self.allowed_bytes == 0 {
                let problem = "the remaining space is reserved for the transaction log";
                return Err(io::Error::new(io::ErrorKind::StorageFull, problem));
            }
        }
        let length = self.allowed_bytes.min(bytes.len() as u64) as usize;
        let count = self.file.write(&bytes[..length])?;
        self.allowed_bytes -= count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns the space of the directories that a restore or a reset has moved aside from `dir`.
fn aside_bytes(dir: &Path) -> u64 {
    let beside = dir.parent().and_then(|it| it.read_dir().ok());
    let paths = beside.into_iter().flatten().flatten().map(|it| it.path());
    let aside = paths.filter(|it| file_name(it).starts_with(ASIDE));
    aside.map(|it| dir_bytes(&it)).sum()
}

/// Returns the space that the files of a directory take.
pub(crate) fn dir_bytes(dir: &Path) -> u64 {
    let paths = files::list(dir).unwrap_or_default();
    paths.iter().map(|it| file_bytes(it)).sum()
}

/// Returns the space that a file takes. ZooKeeper's logs are sparse, so they take less than their
/// length.
pub(crate) fn file_bytes(path: &Path) -> u64 {
    path.symlink_metadata().map_or(0, |it| allocated_bytes(&it))
}

/// Returns the free space of a volume, or `u64::MAX` if its file system does not report a size.
pub(crate) fn free_bytes(dir: &Path) -> u64 {
    keepright_platform::fs::free_bytes(dir).unwrap_or(u64::MAX)
}

/// Keeps the eight highest bits of a size, so that small changes on the volume cause no report.
fn round_down(bytes: u64) -> u64 {
    let shift = bytes.max(1).ilog2().saturating_sub(7);
    bytes >> shift << shift
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_interval_depends_on_the_fuller_volume() {
        let seconds = |free_gib: [u64; 2]| {
            let [snapshots, logs] = free_gib.map(|free| Volume {
                total: 100 << 30,
                free: free << 30,
                used: (100 - free) << 30,
            });
            let usage = Usage {
                snapshots,
                logs,
                is_shared: false,
                snapshot_files: 1,
                has_retired_files: false,
                log_bytes: 0,
            };
            usage.idle_interval().as_secs()
        };
        assert_eq!([[90, 90], [90, 7], [0, 90]].map(seconds), [30, 5, 1]);
    }
}
