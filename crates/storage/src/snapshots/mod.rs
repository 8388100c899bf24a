//! Snapshot files, and the background thread that writes and purges them.
//!
//! A snapshot is an immutable value that shares structure with the live tree, so writing it blocks
//! neither the log nor the event loop. A snapshot file gets its final name only after it is
//! durable.
//!
//! Spec: `spec/server/storage.md`.

pub(crate) mod compress;
pub(crate) mod pacing;
pub(crate) mod parallel;

use crate::directory::layout::Layout;
use crate::disk::Disk;
use crate::disk::files;
use crate::disk::space::GuardedFile;
use crate::error::StorageError;
use crate::log::format::Codec;
use crate::metrics::Distribution;
use crate::retention::purge::{free_space, purge_or_log, reclaim};
use crate::retention::purge_lock::PurgeLock;
use crate::retention::{self, Start, retired};
use crate::snapshots::pacing::LogProgress;
use crate::worker::Worker;
use keepright_types::Zxid;
use keepright_types::storage::Purge;
use keepright_zab::{Payload, Snapshot};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// The snapshot thread pauses up to this many times as long as it works.
const PAUSE_FACTOR: usize = 9;

/// Writes a snapshot file atomically and durably.
pub(crate) fn write<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    snapshot: &Snapshot<P::Snapshot>,
    path: &Path,
) -> Result<(), StorageError> {
    disk.write_file(path, |file| encode(layout, codec, snapshot, file))
}

/// Writes the content of a snapshot file, compressed as configured.
fn encode<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    snapshot: &Snapshot<P::Snapshot>,
    file: &mut dyn Write,
) -> io::Result<()> {
    compress::write(layout.compression, file, |out| {
        codec.write_snapshot(snapshot, out)
    })
}

/// Reads a snapshot file, which may be compressed.
pub(crate) fn read<P: Payload, C: Codec<P>>(
    codec: &C,
    zxid: Zxid,
    path: &Path,
) -> io::Result<P::Snapshot> {
    compress::read(files::reader(path)?, |input| {
        codec.read_snapshot(zxid, input)
    })
}

/// Checks that a snapshot file is intact.
pub(crate) fn verify<P: Payload>(
    codec: &impl Codec<P>,
    zxid: Zxid,
    path: &Path,
) -> Result<(), StorageError> {
    let mut file = files::reader(path).map_err(StorageError::io("read", path))?;
    verify_content(codec, zxid, path, &mut file)
}

/// Like [`verify`], for a file that is already open.
pub(crate) fn verify_content<P: Payload>(
    codec: &impl Codec<P>,
    zxid: Zxid,
    path: &Path,
    file: &mut dyn io::Read,
) -> Result<(), StorageError> {
    let verified = compress::read(file, |input| codec.verify_snapshot(zxid, input));
    verified.map_err(|error| StorageError::Unreadable {
        file: path.to_owned(),
        problem: error.to_string(),
    })
}

/// The newest snapshots of a directory, down to the first one that can be read.
pub(crate) struct Newest<P: Payload> {
    /// The newest readable snapshot, and its file.
    pub(crate) readable: Option<(PathBuf, Snapshot<P::Snapshot>)>,
    /// The zxid, file and error of each snapshot after that one, newest first.
    pub(crate) unreadable: Vec<(Zxid, PathBuf, String)>,
}

/// Reads the newest snapshot that can be read.
pub(crate) fn read_newest<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
) -> Result<Newest<P>, StorageError> {
    let mut readable = None;
    let mut unreadable = Vec::new();
    let mut files = layout.list_snapshots()?;
    while readable.is_none()
        && let Some((zxid, path)) = files.pop()
    {
        match read(codec, zxid, &path) {
            Ok(state) => readable = Some((path, Snapshot { zxid, state })),
            Err(error) => unreadable.push((zxid, path, error.to_string())),
        }
    }
    Ok(Newest {
        readable,
        unreadable,
    })
}

/// Writes a snapshot and, if so configured, purges the files that it makes obsolete. Returns how
/// long the write took.
///
/// A failure is logged. It is not fatal, because the log still contains every transaction.
pub(crate) fn write_and_purge<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    snapshot: &Snapshot<P::Snapshot>,
) -> Result<Duration, StorageError> {
    let path = layout.snapshot(snapshot.zxid);
    let begin = Instant::now();
    let reclaim = || reclaim(layout, codec, disk);
    let content = |file: &mut dyn Write| {
        encode(
            layout,
            codec,
            snapshot,
            &mut GuardedFile::new(file, &reclaim),
        )
    };
    if let Err(error) = disk.write_file(&path, content) {
        tracing::error!(%error, "failed to write snapshot");
        if error.is_disk_full() {
            free_space(layout, codec, disk);
        }
        return Err(error);
    }
    tracing::info!(path = %path.display(), "wrote snapshot");
    let took = begin.elapsed();
    if layout.purge == Purge::WithSnapshots {
        purge_or_log(layout, codec, disk);
    }
    reclaim();
    Ok(took)
}

/// The handle of the thread that writes periodic snapshots and purges old files.
pub(crate) struct SnapshotWriter<S> {
    worker: Worker<Job>,
    pending: Arc<Pending<S>>,
    /// The log writer must keep this up to date.
    pub(crate) log: LogProgress,
    /// Drops large values. On the snapshot thread, they would accumulate during a long write.
    cleaner: Worker<Box<dyn Send>>,
    pub(crate) status: Arc<Status>,
}

/// Receives the result of a purge on demand.
pub type OnPurged = Box<dyn FnOnce(Result<bool, StorageError>) + Send>;

/// The state that the snapshot thread shares with other threads.
#[derive(Default)]
pub(crate) struct Status {
    /// The durations of snapshot writes, in milliseconds.
    pub(crate) times: Mutex<Distribution>,
    /// The number of snapshots that could not be written.
    pub(crate) errors: AtomicU64,
    /// The error of the latest snapshot, if it could not be written.
    pub(crate) last_error: Mutex<Option<String>>,
    /// The first corruption that was found in the state in memory.
    pub(crate) corruption: OnceLock<String>,
    /// The start of the history after the latest job.
    pub(crate) start: Mutex<Option<Start>>,
    /// The purge on demand that the log writer has not taken yet.
    pub(crate) demand: Mutex<Option<(Zxid, OnPurged)>>,
    /// Whether a [`Job::Reclaim`] is queued.
    is_reclaiming: AtomicBool,
}

impl Status {
    pub(crate) fn update_start(&self, layout: &Layout, disk: &Disk) {
        let start = Start::measure(layout, disk);
        *self.start.lock().unwrap_or_else(PoisonError::into_inner) = start;
    }

    fn record(&self, written: Result<Duration, StorageError>) {
        let error = written.as_ref().err().map(ToString::to_string);
        *self
            .last_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = error;
        match written {
            Ok(took) => {
                let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
                times.add(took.as_millis() as u64);
            }
            Err(error) => {
                if let StorageError::CorruptMemory(znode) = error {
                    self.corruption.get_or_init(|| znode.to_string());
                }
                self.errors.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// The next snapshot to write. Only the newest one is kept, because each one holds an old version
/// of the state.
type Pending<S> = Mutex<Option<Snapshot<S>>>;

enum Job {
    /// Writes the pending snapshot.
    Write,
    /// Purges if the space is tight.
    Reclaim,
    /// Applies the retention to the files that a replacement has retired.
    Trim,
    /// Runs a function while no snapshot is written and no purge runs.
    Run(Box<dyn FnOnce() + Send>),
    /// Signals when all earlier jobs are done.
    Wait(Sender<()>),
}

impl<S: Send + 'static> SnapshotWriter<S> {
    pub(crate) fn spawn<P: Payload<Snapshot = S>, C: Codec<P>>(
        layout: Layout,
        codec: C,
        disk: Disk,
    ) -> io::Result<Self> {
        let status = Arc::<Status>::default();
        let shared = Arc::clone(&status);
        let log = LogProgress::default();
        let disk = disk.paced(&log, PAUSE_FACTOR);
        let pending = Arc::new(Mutex::new(None));
        let source = Arc::clone(&pending);
        let run = move |jobs| work(&layout, &codec, &disk, &jobs, &source, &shared);
        Ok(Self {
            worker: Worker::spawn("snapshot", run)?,
            cleaner: Worker::spawn("cleaner", |values| values.iter().for_each(drop))?,
            pending,
            log,
            status,
        })
    }

    /// Queues a snapshot. The thread skips it if a newer one is queued before the write starts.
    pub(crate) fn write(&self, snapshot: Snapshot<S>) {
        let mut slot = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        match slot.replace(snapshot) {
            Some(skipped) => self.drop_in_background(skipped),
            None => self.worker.send(Job::Write),
        }
    }

    /// Queues a purge because the space is tight, unless one is queued already.
    pub(crate) fn reclaim(&self) {
        if !self.status.is_reclaiming.swap(true, Ordering::Relaxed) {
            self.worker.send(Job::Reclaim);
        }
    }

    /// Queues the work that follows a truncation or a replacement.
    pub(crate) fn trim(&self) {
        self.worker.send(Job::Trim);
    }

    /// Queues a function that changes snapshots or closed logs.
    pub(crate) fn run(&self, function: Box<dyn FnOnce() + Send>) {
        self.worker.send(Job::Run(function));
    }

    /// Drops a large value on another thread, so that the caller does not wait for it.
    pub(crate) fn drop_in_background(&self, outdated: impl Send + 'static) {
        self.cleaner.send(Box::new(outdated));
    }

    /// Blocks until all queued jobs are done.
    pub(crate) fn wait(&self) {
        let (done, wait) = channel();
        self.log.end_pauses();
        self.worker.send(Job::Wait(done));
        // An error means that the thread has exited, so no job is pending either.
        let _ = wait.recv();
    }
}

impl<S> Drop for SnapshotWriter<S> {
    fn drop(&mut self) {
        // Dropping the worker waits for the current write.
        self.log.end_pauses();
    }
}

/// Runs jobs and periodic purges until the queue is closed.
fn work<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    jobs: &Receiver<Job>,
    pending: &Pending<P::Snapshot>,
    status: &Status,
) {
    let interval = match layout.purge {
        Purge::Every(interval) => {
            purge_or_log(layout, codec, disk);
            interval
        }
        Purge::WithSnapshots | Purge::Never => Duration::MAX,
    };
    let mut purged = Instant::now();
    loop {
        status.update_start(layout, disk);
        let job = compress_until_job(layout, disk, jobs);
        match job.unwrap_or_else(|| jobs.recv_timeout(interval.saturating_sub(purged.elapsed()))) {
            Ok(Job::Write) => {
                let snapshot = pending
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .take();
                if let Some(snapshot) = snapshot {
                    status.record(write_and_purge(layout, codec, disk, &snapshot));
                }
            }
            Ok(Job::Reclaim) => {
                reclaim(layout, codec, disk);
                status.is_reclaiming.store(false, Ordering::Relaxed);
            }
            Ok(Job::Trim) => {
                if layout.purge == Purge::WithSnapshots
                    && let Some(_lock) = PurgeLock::for_purge(layout)
                    && let Err(error) = retention::trim(layout, disk)
                {
                    tracing::error!(%error, "failed to purge old snapshots and logs");
                }
            }
            Ok(Job::Run(function)) => function(),
            // The receiver may have been dropped.
            Ok(Job::Wait(done)) => drop(done.send(())),
            Err(RecvTimeoutError::Timeout) => {
                purge_or_log(layout, codec, disk);
                purged = Instant::now();
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Compresses the history for a tenth of the time. Returns early if a job arrives, or if the queue is
/// closed.
fn compress_until_job(
    layout: &Layout,
    disk: &Disk,
    jobs: &Receiver<Job>,
) -> Option<Result<Job, RecvTimeoutError>> {
    let mut next = None;
    let mut resumed = Instant::now();
    retired::compress_all(layout, &disk.unpaced(), &mut || {
        let received = jobs.recv_timeout(resumed.elapsed() * PAUSE_FACTOR as u32);
        resumed = Instant::now();
        next = Some(received).filter(|it| !matches!(it, Err(RecvTimeoutError::Timeout)));
        next.is_none()
    });
    next
}
