//! The thread that writes the log.
//!
//! Spec: `spec/6-server.md`, "Storage". What it must never do: report a save before it is flushed, or
//! report anything after the disk has failed once.

use super::format::Codec;
use super::save::Save;
use super::snapshots::SnapshotWriter;
use super::store::Store;
use super::{DataDir, StorageError};
use metrics::Distribution;
use std::fs::File;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use zab::Payload;

/// When a flush has so many saves, it takes those of no further turn: under endless load somebody must be told some time.
const GROUP: usize = 1024;
/// After so long without a save it is noted how far the history reaches; and so often among saves, how far the log is flushed.
const IDLE: Duration = Duration::from_secs(1);

/// What the log writer has to say.
#[derive(Debug)]
pub enum LogEvent {
    /// That many of the oldest saves that were pending are durable.
    Saved(usize),
    /// The disk has failed: nothing more will ever be reported.
    Failed(StorageError),
}

/// The log writer of a server. Dropping it flushes what is queued.
pub struct LogWriter<P: Payload> {
    queue: Option<Sender<Vec<Save<P>>>>,
    thread: Option<JoinHandle<()>>,
    snapshot_times: Arc<Mutex<Distribution>>,
    /// Held until everything is written.
    _locks: Vec<File>,
}

impl<P: Payload> LogWriter<P>
where
    P::Txn: Send + Sync,
    P::Snapshot: Send + Sync,
{
    /// Starts the threads over an open directory. `report` is called on the log writer's thread.
    ///
    /// # Errors
    /// If the operating system has no thread for it.
    pub fn spawn<C: Codec<P>>(
        dir: DataDir<P, C>,
        report: impl FnMut(LogEvent) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (queue, saves) = channel();
        let mut store = dir.store;
        let snapshots = SnapshotWriter::spawn(
            store.layout.clone(),
            store.codec.clone(),
            store.disk.clone().shared(),
        )?;
        let snapshot_times = snapshots.times();
        let thread = thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write_log(&mut store, &saves, &snapshots, report))?;
        Ok(Self {
            queue: Some(queue),
            thread: Some(thread),
            snapshot_times,
            _locks: dir.locks,
        })
    }

    /// How long snapshots took so far.
    pub fn snapshot_times(&self) -> Distribution {
        let times = self.snapshot_times.lock();
        times.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Queues a save. Never waits.
    pub fn save(&self, save: impl Into<Save<P>>) {
        self.save_all(vec![save.into()]);
    }

    /// The same for those of a turn, which share a flush.
    pub fn save_all(&self, saves: Vec<Save<P>>) {
        // The thread is gone only after it has reported the failure that ends this server.
        if let Some(queue) = &self.queue {
            let _ = queue.send(saves);
        }
    }
}

impl<P: Payload> Drop for LogWriter<P> {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The saves of the next turn; `None` if there will be no more. Where nothing comes for a while, it is noted how far the history reaches.
fn next<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    saves: &Receiver<Vec<Save<P>>>,
) -> Option<Vec<Save<P>>> {
    match saves.recv_timeout(IDLE) {
        Ok(save) => return Some(save),
        Err(RecvTimeoutError::Disconnected) => return None,
        Err(RecvTimeoutError::Timeout) => bear(store.close()),
    }
    saves.recv().ok()
}

/// The log holds everything all the same, so a failure stops nobody.
fn bear(noted: Result<(), StorageError>) {
    if let Err(error) = noted {
        tracing::warn!("how far the log reaches is not noted: {error}");
    }
}

/// Takes what is queued, flushes once, reports; until the queue is closed or the disk fails.
fn write_log<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    saves: &Receiver<Vec<Save<P>>>,
    snapshots: &SnapshotWriter<P::Snapshot>,
    mut report: impl FnMut(LogEvent),
) where
    P::Txn: Send + Sync,
    P::Snapshot: Send + Sync,
{
    let mut noted = Instant::now();
    while let Some(mut batch) = next(store, saves) {
        while batch.len() < GROUP
            && let Ok(more) = saves.try_recv()
        {
            batch.extend(more);
        }
        match store.save_all(batch.into_iter(), || snapshots.wait()) {
            Ok(count) => report(LogEvent::Saved(count)),
            Err(error) => return report(LogEvent::Failed(error)),
        }
        if noted.elapsed() >= IDLE {
            bear(store.note_flushed());
            noted = Instant::now();
        }
        if let Some(outdated) = store.outdated.take() {
            snapshots.forget(outdated);
        }
        match store.snapshot_due() {
            Ok(None) => {}
            Ok(Some(snapshot)) => snapshots.write(snapshot),
            Err(error) => return report(LogEvent::Failed(error)),
        }
    }
    bear(store.finish());
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Op, Plain, layout, open, scratch, script, write};
    use super::*;

    #[test]
    fn a_writer_keeps_no_outdated_history_and_notes_at_its_end_how_far_it_came() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut store = open(&layout).unwrap().store;
        let saves = script(&[Op::Append(2), Op::Append(1), Op::Compact(2, 0)]);
        write(&mut store, &saves[..1], 1);
        let (queue, queued) = channel();
        queue.send(vec![saves[2].clone().into()]).unwrap();
        drop(queue);
        let snapshots = SnapshotWriter::spawn(layout.clone(), Plain, store.disk.clone());
        write_log(&mut store, &queued, &snapshots.unwrap(), drop);
        assert!(store.outdated.is_none());
        let (reached, _) = super::super::reach::read(&layout).unwrap();
        assert_eq!(reached.zxid.counter(), 3);
    }

    #[test]
    fn turns_that_wait_share_a_flush_until_it_is_full() {
        let dir = scratch();
        let mut store = open(&layout(&dir)).unwrap().store;
        let (queue, queued) = channel();
        for save in script(&[Op::Append(1); GROUP + 2]) {
            queue.send(vec![save.into()]).unwrap();
        }
        drop(queue);
        let snapshots = SnapshotWriter::spawn(layout(&dir), Plain, store.disk.clone()).unwrap();
        let mut told = Vec::new();
        write_log(&mut store, &queued, &snapshots, |event| told.push(event));
        assert!(matches!(
            told[..],
            [LogEvent::Saved(GROUP), LogEvent::Saved(2)]
        ));
    }
}
