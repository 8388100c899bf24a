//! Snapshot files, and the background thread that writes and purges them.
//!
//! A snapshot is an immutable value that shares structure with the live tree, so writing it blocks
//! neither the log nor the event loop. A snapshot file gets its final name only after it is
//! durable.
//!
//! Spec: `spec/6-server.md`.

use crate::compress;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::format::Codec;
use crate::layout::Layout;
use crate::purge::purge;
use config::Purge;
use metrics::Distribution;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use types::Zxid;
use zab::{Payload, Snapshot};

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
pub(crate) fn encode<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    snapshot: &Snapshot<P::Snapshot>,
    file: &mut dyn Write,
) -> io::Result<()> {
    let compression = layout.compression;
    crate::compress::write(compression, file, |out| codec.write_snapshot(snapshot, out))
}

/// Reads a snapshot file, which may be compressed.
pub(crate) fn read<P: Payload, C: Codec<P>>(
    codec: &C,
    zxid: Zxid,
    path: &Path,
) -> io::Result<P::Snapshot> {
    compress::read(File::open(path)?, |input| codec.read_snapshot(zxid, input))
}

/// Writes a snapshot and, if so configured, purges the files that it makes obsolete. Returns how
/// long the write took.
///
/// A failure is logged and returns `None`. It is not fatal, because the log still contains every
/// transaction.
pub(crate) fn write_and_purge<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    snapshot: &Snapshot<P::Snapshot>,
) -> Option<Duration> {
    let path = layout.snapshot(snapshot.zxid);
    let begin = Instant::now();
    match write(layout, codec, disk, snapshot, &path) {
        Ok(()) => tracing::info!(path = %path.display(), "wrote snapshot"),
        Err(error) => {
            tracing::error!(%error, "failed to write snapshot");
            return None;
        }
    }
    let took = begin.elapsed();
    if layout.purge == Purge::WithSnapshots {
        purge_or_log(layout, disk);
    }
    Some(took)
}

fn purge_or_log(layout: &Layout, disk: &Disk) {
    if let Err(error) = purge(layout, disk) {
        tracing::error!(%error, "failed to purge old snapshots and logs");
    }
}

/// The handle of the thread that writes periodic snapshots and purges old files.
pub(crate) struct SnapshotWriter<S> {
    queue: Option<Sender<Job<S>>>,
    thread: Option<JoinHandle<()>>,
    /// The durations of snapshot writes, in milliseconds.
    times: Arc<Mutex<Distribution>>,
    /// The number of queued snapshots.
    waiting: Arc<AtomicUsize>,
}

enum Job<S> {
    Write(Snapshot<S>),
    /// Drops a large value that is no longer needed.
    Drop(Box<dyn Send>),
    /// Signals when all earlier jobs are done.
    Wait(Sender<()>),
}

impl<S: 'static> SnapshotWriter<S> {
    pub(crate) fn spawn<P: Payload<Snapshot = S>, C: Codec<P>>(
        layout: Layout,
        codec: C,
        disk: Disk,
    ) -> std::io::Result<Self>
    where
        Snapshot<S>: Send,
    {
        let (queue, jobs) = channel::<Job<S>>();
        let times = Arc::<Mutex<Distribution>>::default();
        let kept = Arc::clone(&times);
        let waiting = Arc::<AtomicUsize>::default();
        let queued = Arc::clone(&waiting);
        let thread = thread::Builder::new()
            .name("snapshot".to_owned())
            .spawn(move || work(&layout, &codec, &disk, &jobs, &queued, &kept))?;
        Ok(Self {
            queue: Some(queue),
            thread: Some(thread),
            times,
            waiting,
        })
    }

    pub(crate) fn times(&self) -> Arc<Mutex<Distribution>> {
        Arc::clone(&self.times)
    }

    /// Queues a snapshot. The thread skips it if a newer one is queued before the write starts.
    pub(crate) fn write(&self, snapshot: Snapshot<S>) {
        if let Some(queue) = &self.queue {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            let _ = queue.send(Job::Write(snapshot));
        }
    }

    /// Drops a large value on the snapshot thread, so that the caller does not wait for it.
    pub(crate) fn drop_in_background(&self, outdated: impl Send + 'static) {
        if let Some(queue) = &self.queue {
            let _ = queue.send(Job::Drop(Box::new(outdated)));
        }
    }

    /// Blocks until all queued jobs are done.
    pub(crate) fn wait(&self) {
        let (done, wait) = channel();
        if let Some(queue) = &self.queue
            && queue.send(Job::Wait(done)).is_ok()
        {
            // An error means that the thread has exited, so no job is pending either.
            let _ = wait.recv();
        }
    }
}

impl<S> Drop for SnapshotWriter<S> {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Runs jobs and periodic purges until the queue is closed.
fn work<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
    disk: &Disk,
    jobs: &Receiver<Job<P::Snapshot>>,
    waiting: &AtomicUsize,
    times: &Mutex<Distribution>,
) {
    let interval = match layout.purge {
        Purge::Every(interval) => {
            purge_or_log(layout, disk);
            interval
        }
        Purge::WithSnapshots | Purge::Never => Duration::MAX,
    };
    let mut purged = Instant::now();
    loop {
        match jobs.recv_timeout(interval.saturating_sub(purged.elapsed())) {
            // Under heavy load a newer snapshot may already be queued. It supersedes this one.
            Ok(Job::Write(_)) if waiting.fetch_sub(1, Ordering::Relaxed) > 1 => {}
            Ok(Job::Write(snapshot)) => {
                if let Some(took) = write_and_purge(layout, codec, disk, &snapshot) {
                    let mut times = times.lock().unwrap_or_else(PoisonError::into_inner);
                    times.add(took.as_millis() as u64);
                }
            }
            Ok(Job::Drop(outdated)) => drop(outdated),
            // The receiver may have been dropped.
            Ok(Job::Wait(done)) => drop(done.send(())),
            Err(RecvTimeoutError::Timeout) => {
                purge_or_log(layout, disk);
                purged = Instant::now();
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
