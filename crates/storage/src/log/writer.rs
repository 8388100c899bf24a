//! The thread that writes the transaction log, with group commit.
//!
//! It reports a save only after the save is flushed. After the first disk error it reports nothing
//! more.
//!
//! Spec: `spec/server/storage.md`.

use crate::directory::data_dir::DataDir;
use crate::disk::files;
use crate::disk::space::SpaceMonitor;
use crate::error::StorageError;
use crate::log::format::Codec;
use crate::log::save::Save;
use crate::log::store::Store;
use crate::metrics::Distribution;
use crate::retention::Start;
use crate::retention::purge::{free_space, purge_all};
use crate::scrub::{self, CurrentTree, Repair, Scan, ScrubReport, Scrubber, rewrite_corrupt_files};
use crate::snapshots::{OnPurged, SnapshotWriter, Status};
use crate::worker::Worker;
use keepright_types::Zxid;
use keepright_zab::{DiskState, Payload, Snapshot, Storage};
use std::fs::File;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The writer adds no further saves to a group commit of this size. Without a limit, sustained load
/// could delay the flush forever.
const MAX_GROUP_SAVES: usize = 1024;
/// The idle time after which the writer commits the durable end to both copies of the metadata.
/// Under load, it flushes one copy at the same interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// A notification from the log writer.
#[derive(Debug)]
pub enum LogEvent {
    /// This number of the oldest pending saves became durable.
    Saved(usize),
    /// A disk operation failed. No further event follows.
    Failed(StorageError),
}

/// The handle of a server's log writer thread. Dropping it flushes all queued saves.
pub struct LogWriter<P: Payload> {
    /// The scrubber's thread. It is declared first, because it keeps the worker's queue open.
    scrubber: Option<Worker<()>>,
    /// The check of the files, until the scrubber takes it.
    scan: Option<Scan>,
    scrub: Arc<scrub::Shared>,
    committed: Arc<AtomicU64>,
    worker: Worker<Vec<Save<P>>>,
    snapshots: Arc<Status>,
    is_urgent: Arc<AtomicBool>,
    /// The directory locks. They are declared after the worker, so they are held until everything
    /// is written.
    _locks: Vec<File>,
}

impl<P: Payload> LogWriter<P>
where
    P::Txn: Send + Sync,
    P::Snapshot: Send + Sync,
{
    /// Starts the log writer and snapshot threads. `report` is called on the log writer thread.
    ///
    /// # Errors
    /// Fails if the operating system cannot create a thread.
    pub fn spawn<C: Codec<P>>(
        dir: DataDir<P, C>,
        report: impl FnMut(LogEvent) + Send + 'static,
    ) -> std::io::Result<Self> {
        let mut store = dir.store;
        let layout = store.layout.clone();
        let disk = store.disk.clone();
        let snapshots = SnapshotWriter::spawn(layout, store.codec.clone(), disk)?;
        if let Some(snapshot) = dir.rebuilt {
            snapshots.write(snapshot);
        }
        let status = Arc::clone(&snapshots.status);
        let is_urgent = Arc::clone(&snapshots.log.is_urgent);
        let layout = store.layout.clone();
        let codec = store.codec.clone();
        let disk = store.disk.clone();
        let scrub = Arc::default();
        let shared = Arc::clone(&scrub);
        let committed = Arc::clone(&store.committed);
        let space = dir.space;
        let mut last_retired = PathBuf::new();
        let run = move |saves| write_log(&mut store, &saves, &snapshots, space, &shared, report);
        Ok(Self {
            worker: Worker::spawn("log", run)?,
            scrubber: None,
            scan: Some(Box::new(move |pace| {
                // The files of another directory would look corrupt.
                disk.check_dirs()?;
                scrub::scan(&layout, &codec, &mut last_retired, pace)
            })),
            scrub,
            committed,
            snapshots: status,
            is_urgent,
            _locks: dir.locks,
        })
    }

    /// Starts a log writer for a test server without files. It applies each save to `memory`, which
    /// takes the place of the disk.
    ///
    /// # Errors
    /// Fails if the operating system cannot create a thread.
    pub fn in_memory(
        memory: Arc<Mutex<Storage<P>>>,
        mut report: impl FnMut(LogEvent) + Send + 'static,
    ) -> std::io::Result<Self> {
        let run = move |batches: Receiver<Vec<Save<P>>>| {
            for batch in batches {
                let count = batch.len();
                let mut saved = memory.lock().unwrap_or_else(PoisonError::into_inner);
                for save in batch {
                    match save {
                        Save::Append(entries) => {
                            for entry in entries {
                                saved.history.append(entry.zxid, entry.txn);
                            }
                        }
                        Save::Whole(storage) => *saved = *storage,
                    }
                }
                report(LogEvent::Saved(count));
            }
        };
        Ok(Self {
            worker: Worker::spawn("log", run)?,
            scrubber: None,
            scan: None,
            scrub: Arc::default(),
            committed: Arc::default(),
            snapshots: Arc::default(),
            is_urgent: Arc::default(),
            _locks: Vec::new(),
        })
    }

    /// Starts the scrubber, unless the rate is 0 or the server has no files. `interval` is the
    /// pause before each pass, which by default depends on the amount of data.
    ///
    /// # Errors
    /// Fails if the operating system cannot create a thread.
    pub fn start_scrubber(
        &mut self,
        bytes_per_second: u64,
        interval: Option<Duration>,
        tree: CurrentTree,
    ) -> std::io::Result<()> {
        let (Some(bytes_per_second), Some(scan), Some(queue)) = (
            NonZeroU64::new(bytes_per_second),
            self.scan.take(),
            self.worker.sender(),
        ) else {
            return Ok(());
        };
        let mut scrubber = Scrubber {
            bytes_per_second,
            interval,
            scan,
            tree,
            is_urgent: Arc::clone(&self.is_urgent),
            wake_writer: Box::new(move || drop(queue.send(Vec::new()))),
            has_failed: false,
        };
        let shared = Arc::clone(&self.scrub);
        self.scrubber = Some(Worker::spawn("scrub", move |stop| {
            scrubber.run(&shared, &stop)
        })?);
        Ok(())
    }

    /// Returns the results of the scrubber, if it runs.
    pub fn scrub_report(&self) -> Option<ScrubReport> {
        self.scrubber.as_ref().map(|_| self.scrub.report().clone())
    }

    /// Describes a moved directory, or a file that is unreadable or not repaired yet. A restart
    /// might not find all data meanwhile.
    pub fn file_problem(&self) -> Option<String> {
        let moved = self.scrub.moved().clone();
        moved.or_else(|| self.scrub.report().corruption.clone())
    }

    /// States that the history on disk is committed up to `zxid`. The metadata records this within
    /// about a second, for backups.
    pub fn set_committed(&self, zxid: Zxid) {
        self.committed.store(zxid.0, Ordering::Relaxed);
    }

    /// Selects whether snapshots are written without pauses, and the scrubber skips the tree. Both
    /// free the memory of old trees sooner.
    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Returns the start of the retained history, if the server has files.
    pub fn history_start(&self) -> Option<Start> {
        *self
            .snapshots
            .start
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes all files before the last saved snapshot, unless that is older than `through`.
    /// `done` learns whether all transactions up to that zxid are gone. A later call may cancel
    /// this one.
    pub fn purge_history(&self, through: Zxid, done: OnPurged) {
        if self.history_start().is_some() {
            *self
                .snapshots
                .demand
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Some((through, done));
            self.worker.send(Vec::new());
        }
    }

    /// Returns the durations of the snapshot writes so far, in milliseconds.
    pub fn snapshot_times(&self) -> Distribution {
        let times = self.snapshots.times.lock();
        times.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the number of snapshots that could not be written.
    pub fn snapshot_errors(&self) -> u64 {
        self.snapshots.errors.load(Ordering::Relaxed)
    }

    /// Returns the error of the latest snapshot, if it could not be written.
    pub fn last_snapshot_error(&self) -> Option<String> {
        let error = self.snapshots.last_error.lock();
        error.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Describes the corruption of this server's memory, if a snapshot or the scrubber has shown
    /// one.
    pub fn corruption(&self) -> Option<&String> {
        self.snapshots
            .corruption
            .get()
            .or(self.scrub.corruption.get())
    }

    /// Queues a save without blocking.
    pub fn save(&self, save: impl Into<Save<P>>) {
        self.save_all(vec![save.into()]);
    }

    /// Queues several saves that share one flush, without blocking.
    pub fn save_all(&self, saves: Vec<Save<P>>) {
        // The thread exits early only after it has reported a failure that stops the server.
        self.worker.send(saves);
    }
}

/// Waits for the next saves. Returns `None` when the queue is closed. Commits the durable end
/// if no save arrives for a while. Before each wait it calls `poll`, which returns the time after
/// which it must be called again. Returns no saves if the files need a repair.
fn next<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    saves: &Receiver<Vec<Save<P>>>,
    poll: &mut dyn FnMut(&mut Store<P, C>) -> Duration,
) -> Option<Vec<Save<P>>> {
    let mut is_recorded = false;
    loop {
        let until_poll = poll(store);
        if store.needs_rewrite() && store.check_files().is_ok() {
            return Some(Vec::new());
        }
        let timeout = if is_recorded {
            until_poll
        } else {
            IDLE_INTERVAL
        };
        match saves.recv_timeout(timeout) {
            Ok(save) => return Some(save),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) if is_recorded => {}
            Err(RecvTimeoutError::Timeout) => log_end_failure(store.commit_end()),
        }
        // The last transactions may still become committed.
        let metadata = store.metadata.content();
        is_recorded = metadata.committed >= metadata.end;
    }
}

/// Measures the space if that is due, and adapts the snapshots and purges to it.
fn check_space<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    monitor: &mut SpaceMonitor,
    snapshots: &SnapshotWriter<P::Snapshot>,
) where
    P::Snapshot: Send,
{
    // A corrupt directory must keep all its files until it is repaired.
    let may_purge = store.saved().corruption.is_none();
    let reclaim = || {
        if may_purge {
            snapshots.reclaim();
            snapshots.wait();
        }
    };
    let Some(usage) = monitor.poll(
        &store.layout,
        store.disk.max_volume_bytes,
        store.written_bytes,
        &reclaim,
    ) else {
        return;
    };
    let space = usage.summarize(store.layout.purge);
    let affordable = if space.needs_snapshot {
        0
    } else {
        space.max_interval_bytes() / 2
    };
    store.affordable_deferred_bytes = usize::try_from(affordable).unwrap_or(usize::MAX);
    if usage.is_tight() && may_purge {
        snapshots.reclaim();
    }
}

/// Passes a purge on demand to the snapshot thread, if there is one. Call it after a flush.
fn start_demanded_purge<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    snapshots: &SnapshotWriter<P::Snapshot>,
) where
    P::Snapshot: Send,
{
    let demand = snapshots.status.demand.lock();
    let Some((through, done)) = demand.unwrap_or_else(PoisonError::into_inner).take() else {
        return;
    };
    let snapshot = store.saved().history.snapshot().clone();
    if snapshot.zxid < through || store.saved().corruption.is_some() {
        return done(Ok(false));
    }
    store.close_log();
    let end = store.saved().history.last_zxid();
    let layout = store.layout.clone();
    let codec = store.codec.clone();
    let disk = store.disk.clone();
    let status = Arc::clone(&snapshots.status);
    snapshots.run(Box::new(move || {
        let purged = purge_all(&layout, &codec, &disk, &snapshot, end, through);
        status.update_start(&layout, &disk);
        done(purged);
    }));
}

/// Removes a file `initialize` that has appeared since the start. If it outlived this server's data,
/// the empty server would count toward a quorum without the writes that it has acknowledged.
fn remove_initialize_marker<P: Payload, C: Codec<P>>(store: &Store<P, C>) {
    let file = store.layout.initialize_marker();
    if files::exists(&file) && store.disk.remove(&file).is_ok() {
        tracing::info!(file = %file.display(), "removed initialize file; this server has data");
    }
}

/// Logs a failure to record the durable end. It is not fatal, because the log itself is complete.
fn log_end_failure(recorded: Result<(), StorageError>) {
    if let Err(error) = recorded {
        tracing::warn!(%error, "failed to record the durable end of the log");
    }
}

/// Writes the queued saves, flushes once and reports them. Repeats until the queue is closed or the
/// disk fails.
fn write_log<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    saves: &Receiver<Vec<Save<P>>>,
    snapshots: &SnapshotWriter<P::Snapshot>,
    mut space: Option<SpaceMonitor>,
    scrub: &Arc<scrub::Shared>,
    mut report: impl FnMut(LogEvent),
) where
    P::Txn: Send + Sync,
    P::Snapshot: Send + Sync,
{
    let mut recorded = Instant::now();
    let mut checked: Option<Instant> = None;
    let mut poll = |store: &mut Store<P, C>| {
        if checked.is_none_or(|it| it.elapsed() >= IDLE_INTERVAL) {
            let moved = store.check_files().err();
            let moved = moved.filter(|it| !it.is_overload());
            *scrub.moved() = moved.map(|it| it.to_string());
            if store.saved().disk_state == DiskState::Intact {
                checked = Some(Instant::now());
                remove_initialize_marker(store);
            }
        }
        // The alarm should end soon after the operator has put the directory back.
        if scrub.moved().is_some() {
            return IDLE_INTERVAL;
        }
        space.as_mut().map_or(Duration::MAX, |monitor| {
            check_space(store, monitor, snapshots);
            monitor.idle_interval
        })
    };
    while let Some(mut batch) = next(store, saves, &mut poll) {
        while batch.len() < MAX_GROUP_SAVES
            && let Ok(more) = saves.try_recv()
        {
            batch.extend(more);
        }
        // The scrubber and a purge on demand wake this thread with an empty batch.
        let saved = |count| {
            if count > 0 {
                report(LogEvent::Saved(count));
            }
        };
        let mut has_removed_files = false;
        let wait = || {
            has_removed_files = true;
            snapshots.wait();
        };
        let due = match write_group(store, batch.into_iter(), scrub, wait, saved) {
            Ok(due) => due,
            Err(error) => {
                // The server stops anyway, but the next process should find space for its writes.
                if error.is_disk_full() {
                    free_space(&store.layout, &store.codec, &store.disk);
                }
                return report(LogEvent::Failed(error));
            }
        };
        // A backup waits for a commit only if this process has recorded one.
        let is_first_commit = store.metadata.content().committed == Zxid::ZERO
            && store.known_committed() > Zxid::ZERO;
        if recorded.elapsed() >= IDLE_INTERVAL || is_first_commit {
            log_end_failure(store.sync_end());
            recorded = Instant::now();
        }
        snapshots.log.set(store.written_bytes);
        if let Some(outdated) = store.outdated.take() {
            snapshots.drop_in_background(outdated);
        }
        if let Some(snapshot) = due {
            snapshots.write(snapshot);
        }
        if has_removed_files {
            snapshots.trim();
        }
        start_demanded_purge(store, snapshots);
        let suspicions = scrub.suspicions().take();
        if let Some(repair) = suspicions.and_then(|it| Repair::begin(store, it, scrub)) {
            let scrub = Arc::clone(scrub);
            snapshots.run(Box::new(move || repair.run(&scrub)));
        }
    }
    let checked = store.check_files();
    if let Err(error) =
        checked.and_then(|()| rewrite_corrupt_files(store, scrub, &mut || snapshots.wait()))
    {
        return report(LogEvent::Failed(error));
    }
    log_end_failure(store.finish());
}

/// Makes the saves durable with one flush, and then passes their number to `report`. Returns the
/// snapshot that must be written next, if there is one.
pub(crate) fn write_group<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    saves: impl Iterator<Item = Save<P>>,
    scrub: &scrub::Shared,
    mut wait_for_snapshots: impl FnMut(),
    report: impl FnOnce(usize),
) -> Result<Option<Snapshot<P::Snapshot>>, StorageError> {
    let count = store.save_all(saves, &mut wait_for_snapshots)?;
    rewrite_corrupt_files(store, scrub, &mut wait_for_snapshots)?;
    report(count);
    let due = store.snapshot_due()?;
    rewrite_corrupt_files(store, scrub, &mut wait_for_snapshots)?;
    Ok(due)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Op, Plain, layout, open, scratch, script, write};
    use std::assert_matches;
    use std::sync::mpsc::channel;

    #[test]
    fn writer_drops_outdated_history_and_updates_the_metadata_on_exit() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut store = open(&layout).unwrap().store;
        let saves = script(&[Op::Append(2), Op::Append(1), Op::Compact(2, 0)]);
        write(&mut store, &saves[..1], 1);
        let (queue, queued) = channel();
        queue.send(vec![saves[2].clone().into()]).unwrap();
        drop(queue);
        let snapshots = SnapshotWriter::spawn(layout.clone(), Plain, store.disk.clone());
        write_log(
            &mut store,
            &queued,
            &snapshots.unwrap(),
            None,
            &Arc::default(),
            drop,
        );
        assert!(store.outdated.is_none());
        let metadata = crate::metadata::read(&layout).unwrap().unwrap();
        assert_eq!((metadata.end.counter(), metadata.is_open), (3, false));
    }

    #[test]
    fn queued_saves_share_a_flush_up_to_the_group_limit() {
        let dir = scratch();
        let mut store = open(&layout(&dir)).unwrap().store;
        let (queue, queued) = channel();
        for save in script(&[Op::Append(1); MAX_GROUP_SAVES + 2]) {
            queue.send(vec![save.into()]).unwrap();
        }
        drop(queue);
        let snapshots = SnapshotWriter::spawn(layout(&dir), Plain, store.disk.clone()).unwrap();
        let mut reported = Vec::new();
        write_log(
            &mut store,
            &queued,
            &snapshots,
            None,
            &Arc::default(),
            |event| reported.push(event),
        );
        assert_matches!(
            reported[..],
            [LogEvent::Saved(MAX_GROUP_SAVES), LogEvent::Saved(2)]
        );
    }
}
