//! Writes corrupt files again from the history in memory.
//!
//! That history consists of a snapshot and all later transactions, so a repair needs no peer. Each
//! step replaces a file atomically, or removes one that an intact snapshot covers. A crash during a
//! repair therefore loses no intact record.

use super::Shared;
use super::scan::{Findings, metadata_problems, scan_history, verify_snapshot};
use crate::directory::aside::{copy_aside, set_aside};
use crate::directory::layout::Layout;
use crate::disk::{Disk, files};
use crate::error::StorageError;
use crate::log::format::{Codec, Predecessor, append_record};
use crate::log::log_reader::end_of;
use crate::log::store::Store;
use crate::metadata::Metadata;
use crate::recovery::replay::Replay;
use crate::snapshots;
use keepright_platform::fs::change_time;
use keepright_types::Zxid;
use keepright_zab::{History, Payload};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The number of attempts to rewrite corrupt files. The command that has changed them may continue
/// after a pause.
const MAX_ATTEMPTS: usize = 3;
/// That command counts as finished when no file has changed for this time.
const QUIET_TIME: Duration = Duration::from_millis(250);
/// The longest wait for that command, as a multiple of [`QUIET_TIME`].
const MAX_QUIET_CHECKS: usize = 120;

/// If another process has changed an open file, writes all files again. The log writer runs this
/// repair itself, because it must not report a save that recovery would not find.
pub(crate) fn rewrite_corrupt_files<P: Payload, C: Codec<P>>(
    store: &mut Store<P, C>,
    shared: &Shared,
    wait_for_snapshots: &mut dyn FnMut(),
) -> Result<(), StorageError> {
    if !store.needs_rewrite() {
        return Ok(());
    }
    let problem = format!(
        "the open files in {} have changed; stop a server before you change its files",
        store.layout.data_dir.display()
    );
    wait_for_snapshots();
    let mut attempt = || {
        wait_until_unchanged(&store.layout);
        match store.rewrite() {
            // An exit would lose the data that only memory has. The scrubber's repair needs less
            // space, because it keeps the files that have valid checksums.
            Err(error) if error.is_disk_full() && !store.metadata.content().is_replacing => {
                store.disk.remove(&store.layout.incoming())?;
                Repair::new(store, Findings::default()).try_run(shared)
            }
            result => result,
        }
    };
    shared.repair(&[problem], &mut || {
        (1..MAX_ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()))
    })
}

/// Waits until no other process changes the files. A command such as `cp` could otherwise overwrite
/// a log just after its repair, when it is no longer open.
fn wait_until_unchanged(layout: &Layout) {
    let versions = || {
        let dirs = layout.dirs();
        let paths = dirs.iter().flat_map(|dir| files::list(dir)).flatten();
        BTreeMap::from_iter(paths.filter_map(|path| {
            let file = path.metadata().ok()?;
            Some((path, (file.len(), change_time(&file))))
        }))
    };
    let mut last = versions();
    for _ in 0..MAX_QUIET_CHECKS {
        std::thread::sleep(QUIET_TIME);
        let before = std::mem::replace(&mut last, versions());
        if before == last {
            break;
        }
    }
}

fn repair_metadata<P: Payload, C>(
    store: &mut Store<P, C>,
    shared: &Shared,
) -> Result<(), StorageError> {
    let problems = metadata_problems(&store.layout, store.metadata.content())?;
    shared.repair(&problems, &mut || {
        store.metadata.rewrite(&store.layout, &store.disk)
    })
}

fn log_failure(repaired: Result<(), StorageError>) {
    if let Err(error) = repaired {
        tracing::error!(%error, "scrubber failed to repair corruption");
    }
}

/// The repair of snapshots and logs. No purge or truncation may run at the same time.
pub(crate) struct Repair<P: Payload, C> {
    layout: Layout,
    codec: C,
    disk: Disk,
    /// The durable state when the log writer closed its file.
    metadata: Metadata,
    history: History<P>,
    suspicions: Findings,
}

impl<P: Payload, C: Codec<P>> Repair<P, C> {
    /// Does the log writer's part, and returns the rest. Call it after a flush.
    pub(crate) fn begin(
        store: &mut Store<P, C>,
        suspicions: Findings,
        shared: &Shared,
    ) -> Option<Self> {
        // Until the peers have repaired the history, the files have records that memory lacks.
        if store.saved().corruption.is_some() {
            return None;
        }
        log_failure(repair_metadata(store, shared));
        let is_needed = !suspicions.problems().is_empty() && !store.needs_rewrite();
        is_needed.then(|| Self::new(store, suspicions))
    }

    fn new(store: &mut Store<P, C>, suspicions: Findings) -> Self {
        store.close_log();
        Self {
            layout: store.layout.clone(),
            codec: store.codec.clone(),
            disk: store.disk.clone(),
            metadata: store.metadata.content().clone(),
            history: store.saved().history.clone(),
            suspicions,
        }
    }

    /// Confirms the suspicions, and repairs the corruption. Logs a failure.
    pub(crate) fn run(&self, shared: &Shared) {
        log_failure(self.try_run(shared));
    }

    fn try_run(&self, shared: &Shared) -> Result<(), StorageError> {
        // Memory has no copy of the history. The tools read the resulting gap from other servers.
        for (path, problem) in Findings::confirm_retired(&self.codec, &self.suspicions)?.corrupt {
            shared.repair(&[problem], &mut || set_aside(&self.disk, &path))?;
        }
        let found = self.scan()?;
        shared.repair(&found.problems(), &mut || self.repair(&found))
    }

    fn scan(&self) -> Result<Findings, StorageError> {
        let also = |path: &Path| self.suspicions.is_corrupt(path);
        scan_history(
            &self.layout,
            &self.codec,
            &self.metadata,
            Some(&self.history),
            &also,
            &mut |_| true,
        )
    }

    fn repair(&self, found: &Findings) -> Result<(), StorageError> {
        self.verify_history()?;
        self.repair_snapshots(found)?;
        for (first, path) in self.layout.list_logs()? {
            if found.is_corrupt(&path) {
                self.write_log(first, &path)?;
            }
        }
        let mut left = self.scan()?;
        if left.corrupt.is_empty() && !left.gaps.is_empty() {
            for gap in &left.gaps {
                // These files have lost all of their records.
                for (first, path) in self.layout.list_logs()? {
                    if gap.contains(&first) {
                        set_aside(&self.disk, &path)?;
                    }
                }
                // The remains of a lost record would hide the file's other records after any further
                // corruption.
                let logs = self.layout.list_logs()?;
                if let Some((_, path)) = logs.iter().rfind(|(first, _)| *first < gap.start)
                    && let Some(end) = end_of(path, &self.codec, Zxid(u64::MAX))?
                {
                    self.disk.truncate(path, end)?;
                }
                self.write_log(gap.start, &self.layout.log(gap.start))?;
            }
            left = self.scan()?;
        }
        left.problems().pop().map_or(Ok(()), |problem| {
            let file = self.layout.data_dir.clone();
            Err(StorageError::Unreadable { file, problem })
        })
    }

    /// Fails unless the transactions in memory produce their digests. They have no checksums of
    /// their own, and a corrupt one must not get a valid checksum in a new log.
    fn verify_history(&self) -> Result<(), StorageError> {
        let Some(apply) = self.codec.applier().filter(|_| self.codec.checks_digests()) else {
            return Ok(());
        };
        let mut replay = Replay::<P>::new(self.history.snapshot().clone());
        let first = self.history.after(replay.end.zxid).next().map(|it| it.zxid);
        for entry in self.history.after(replay.end.zxid) {
            replay.step(apply, entry);
        }
        let state = &replay.end.state;
        let mismatch = replay.mismatch.filter(|it| {
            !self
                .codec
                .explains(state, it, Some(it.zxid) == first, false)
        });
        mismatch.map_or(Ok(()), |mismatch| {
            Err(StorageError::CorruptHistory(mismatch.zxid.0))
        })
    }

    /// Makes sure that an intact file covers the snapshot in memory, and sets the corrupt ones
    /// aside.
    fn repair_snapshots(&self, found: &Findings) -> Result<(), StorageError> {
        let snapshot = self.history.snapshot();
        let mut corrupt = self.layout.list_snapshots()?;
        corrupt.retain(|(_, path)| found.is_corrupt(path));
        if found.base < Some(snapshot.zxid) {
            let path = self.layout.snapshot(snapshot.zxid);
            copy_aside(&self.disk, &path);
            snapshots::write(&self.layout, &self.codec, &self.disk, snapshot, &path)?;
            verify_snapshot(&self.codec, snapshot.zxid, &path, &mut |_| true)?;
            corrupt.retain(|(_, other)| *other != path);
        }
        corrupt
            .iter()
            .try_for_each(|(_, path)| set_aside(&self.disk, path))
    }

    /// Replaces the log at `path` with the transactions from `first` up to the next log. Omits
    /// those that the snapshot covers.
    fn write_log(&self, first: Zxid, path: &Path) -> Result<(), StorageError> {
        let mut names = self.layout.list_logs()?.into_iter().map(|(name, _)| name);
        let next = names.find(|name| *name > first).unwrap_or(Zxid(u64::MAX));
        let entries = self.history.after(self.history.snapshot().zxid);
        let mut entries = entries
            .filter(|it| (first..next).contains(&it.zxid))
            .peekable();
        let Some(start) = entries.peek().map(|entry| entry.zxid) else {
            return set_aside(&self.disk, path);
        };
        let name = self.layout.log(start);
        let previous = self.history.newest_first(start).nth(1);
        let previous = previous.map_or(self.history.start(), |entry| entry.zxid);
        copy_aside(&self.disk, path);
        self.disk.write_file(path, |file| {
            file.write_all(&Predecessor::of(previous, start).header())?;
            let mut record = Vec::new();
            entries.try_for_each(|entry| {
                record.clear();
                append_record(&mut record, |bytes| self.codec.encode_entry(entry, bytes));
                file.write_all(&record)
            })
        })?;
        // The name changes last, because the old and the new file must never exist together.
        if name != path {
            self.disk.rename(path, &name)?;
        }
        Ok(())
    }
}
