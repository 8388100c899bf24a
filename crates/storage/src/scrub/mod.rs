//! The scrubber, which finds corruption while the server still has all of its data in memory.
//!
//! A server reads its files only at startup, so corruption could otherwise accumulate on all
//! servers and appear at the worst moment. The work has three steps:
//!
//! 1. The scrubber's thread reads all files at a limited rate (`scan.rs`). It takes no lock, so a
//!    concurrent purge or truncation can mislead it. Its findings are only suspicions.
//! 2. The log writer repairs the metadata, and continues the log in a new file.
//! 3. The snapshot thread, for which every purge and truncation waits, reads the suspected files
//!    again, and writes the corrupt ones from memory (`repair.rs`). Writes continue meanwhile.
//!
//! Spec: `spec/server/storage.md`, "Scrubbing".

mod repair;
mod scan;
#[cfg(test)]
mod tests;

pub(crate) use repair::{Repair, rewrite_corrupt_files};
pub(crate) use scan::{Findings, scan};

use crate::error::StorageError;
use keepright_data::znode::{CorruptZnode, Tree};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// By default, the pause after a pass is this many times as long as the pass, within these limits.
/// A small directory is thus checked often, and an idle server still does almost no work.
const PAUSE_FACTOR: u32 = 10;
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// The shortest default pause while a repair fails, because each attempt starts a new log.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The scrubber reads at least this number of bytes between two sleeps. It reads more if it would
/// otherwise wake up too often.
const MIN_BURST_BYTES: u64 = 64 << 10;
const MAX_BURSTS_PER_SECOND: u64 = 8;
/// Memory is checked this many times as fast as files, because the check retains an old version of
/// the tree.
const MEMORY_SPEEDUP: usize = 4;
/// The size of a znode without its path and its data.
const ZNODE_BYTES: usize = 64;

/// Accounts for a number of bytes, and sleeps to limit the rate. Returns `false` if the server
/// stops.
pub(crate) type Pace<'a> = &'a mut dyn FnMut(usize) -> bool;

/// Returns the tree that the server currently serves, unless the server is busy or stops.
pub type CurrentTree = Box<dyn Fn() -> Option<Tree> + Send>;

/// The results of the scrubber since the server started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// The number of completed passes.
    pub passes: u64,
    /// The number of bytes of logs and snapshots that were verified.
    pub bytes: u64,
    /// The number of corrupt or missing files that were repaired.
    pub repairs: u64,
    /// The corruption that was repaired last.
    pub last_repair: Option<String>,
    /// The corruption that is not repaired yet, or the error that keeps the scrubber from reading
    /// the files.
    pub corruption: Option<String>,
}

/// The state that the three threads share.
#[derive(Default)]
pub(crate) struct Shared {
    report: Mutex<ScrubReport>,
    /// The findings that the log writer has not taken yet.
    suspicions: Mutex<Option<Findings>>,
    /// The error at which the next write would stop the server, because its directory was moved.
    moved: Mutex<Option<String>>,
    /// The first corruption that was found in the tree.
    pub(crate) corruption: OnceLock<String>,
}

impl Shared {
    pub(crate) fn report(&self) -> MutexGuard<'_, ScrubReport> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn moved(&self) -> MutexGuard<'_, Option<String>> {
        self.moved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn suspicions(&self) -> MutexGuard<'_, Option<Findings>> {
        self.suspicions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports confirmed corruption, if there is any, and the success of `repair`.
    fn repair(
        &self,
        problems: &[String],
        repair: &mut dyn FnMut() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let Some(last) = problems.last() else {
            return Ok(());
        };
        for problem in problems {
            tracing::error!(problem, "scrubber found corruption");
        }
        self.report().corruption = Some(last.clone());
        repair()?;
        tracing::warn!(
            files = problems.len(),
            "scrubber repaired corruption; check the disk"
        );
        let mut report = self.report();
        report.repairs += problems.len() as u64;
        report.last_repair = Some(last.clone());
        report.corruption = None;
        Ok(())
    }
}

/// Checks all files of the server once.
pub(crate) type Scan = Box<dyn FnMut(Pace<'_>) -> Result<Findings, StorageError> + Send>;

/// The work of the scrubber's thread.
pub(crate) struct Scrubber {
    pub(crate) bytes_per_second: NonZeroU64,
    /// The pause before each pass, unless it is the default.
    pub(crate) interval: Option<Duration>,
    pub(crate) scan: Scan,
    pub(crate) tree: CurrentTree,
    /// Whether the server needs the memory of old trees.
    pub(crate) is_urgent: Arc<AtomicBool>,
    /// Makes the log writer take the suspicions.
    pub(crate) wake_writer: Box<dyn Fn() + Send>,
    /// Whether the disk has caused an error since the last complete scan.
    pub(crate) has_failed: bool,
}

impl Scrubber {
    /// Runs passes until `stop` is closed.
    pub(crate) fn run(&mut self, shared: &Shared, stop: &Receiver<()>) {
        let sleep = |time| stop.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        let mut pause = MIN_PAUSE;
        let rate = self.bytes_per_second.get();
        let burst_bytes = MIN_BURST_BYTES.max(rate / MAX_BURSTS_PER_SECOND);
        let mut burst = 0;
        while sleep(self.interval.unwrap_or(pause)) {
            let mut duration = Duration::ZERO;
            self.pass(shared, &mut |bytes| {
                burst += bytes as u64;
                if burst >= burst_bytes {
                    let seconds = burst as f64 / rate as f64;
                    let time = Duration::from_secs_f64(seconds);
                    if !sleep(time) {
                        return false;
                    }
                    duration += time;
                    burst = 0;
                }
                true
            });
            // A failed scan starts no repair, and its alarm should end soon after its cause.
            let is_failing = !self.has_failed && shared.report().corruption.is_some();
            let shortest = if is_failing { RETRY_PAUSE } else { MIN_PAUSE };
            pause = (duration * PAUSE_FACTOR).clamp(shortest, MAX_PAUSE);
        }
    }

    pub(crate) fn pass(&mut self, shared: &Shared, pace: Pace<'_>) {
        let findings = (self.scan)(&mut |bytes| {
            shared.report().bytes += bytes as u64;
            pace(bytes)
        });
        if !pace(0) {
            return;
        }
        let is_complete = findings.is_ok();
        self.has_failed &= !is_complete;
        match findings {
            // A purge may have removed a file whose repair has failed.
            Ok(findings) if findings.is_empty() => shared.report().corruption = None,
            Ok(findings) => {
                *shared.suspicions() = Some(findings);
                (self.wake_writer)();
            }
            Err(error) => {
                tracing::warn!(%error, "scrubber cannot read the data directory");
                // A scan takes no lock, so only a repeated error shows that a restart would fail.
                if !error.is_overload() && std::mem::replace(&mut self.has_failed, true) {
                    shared.report().corruption = Some(error.to_string());
                }
            }
        }
        // This clone of the tree keeps the old version of each znode that changes meanwhile.
        let pace = &mut |bytes| !self.is_urgent.load(Ordering::Relaxed) && pace(bytes);
        if let Some(Err(znode)) = (self.tree)().map(|tree| verify_tree(&tree, pace)) {
            shared.corruption.get_or_init(|| znode.to_string());
        }
        shared.report().passes += u64::from(is_complete);
    }
}

/// Recomputes the digest of each znode from its bytes.
fn verify_tree(tree: &Tree, pace: Pace<'_>) -> Result<(), CorruptZnode> {
    for znode in tree.walk_verified() {
        let (path, node, _) = znode?;
        if !pace((ZNODE_BYTES + path.len() + node.data.len()) / MEMORY_SPEEDUP) {
            break;
        }
    }
    Ok(())
}
