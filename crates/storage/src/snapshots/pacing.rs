//! Limits the rate at which a snapshot is written, so that it delays few flushes of the log.
//!
//! The snapshot thread normally works a tenth of the time. It works more if the log grows quickly,
//! because the server keeps the old log files and the old version of the tree until the snapshot is
//! complete.
//!
//! Spec: `spec/server/storage.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The longest sleep between two checks of the log.
const MAX_SLEEP: Duration = Duration::from_millis(25);
/// The number of bytes that a snapshot must write for each new byte of the log before it pauses.
const MIN_LEAD: u64 = 2;

/// The number of bytes that the log writer has appended. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogProgress {
    bytes: Arc<AtomicU64>,
    /// Whether the server needs the memory of the snapshot that is being written.
    pub(crate) is_urgent: Arc<AtomicBool>,
}

impl LogProgress {
    /// Records the total number of bytes so far.
    pub(crate) fn set(&self, bytes: u64) {
        self.bytes.store(bytes, Relaxed);
    }

    /// Ends all pauses until the next [`Self::set`], because a thread waits for the snapshot.
    pub(crate) fn end_pauses(&self) {
        self.set(u64::MAX);
    }

    /// Returns the pacer for a file that starts now. A pause lasts at most `factor` times as long
    /// as the work before it.
    pub(crate) fn pacer(&self, factor: usize) -> Pacer<'_> {
        let start = self.bytes.load(Relaxed);
        Pacer {
            log: self,
            start,
            factor,
        }
    }
}

/// Decides the pauses for one file.
pub(crate) struct Pacer<'a> {
    log: &'a LogProgress,
    /// The progress of the log when the file started.
    start: u64,
    factor: usize,
}

impl Pacer<'_> {
    /// Yields the sleeps of one pause. The file has `length` bytes, and its last part took `work`.
    pub(crate) fn sleeps(&self, length: u64, work: Duration) -> impl Iterator<Item = Duration> {
        let end = self.start.saturating_add(length / MIN_LEAD);
        let sleeps = std::iter::repeat_n(work.min(MAX_SLEEP), self.factor);
        let log = self.log;
        sleeps.take_while(move |_| log.bytes.load(Relaxed) < end && !log.is_urgent.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_pauses_only_while_it_is_ahead_of_the_log_and_no_thread_waits() {
        let log = LogProgress::default();
        log.set(5000);
        let pacer = log.pacer(9);
        let sleeps = |length| pacer.sleeps(length, MAX_SLEEP).count();
        log.set(5499);
        assert_eq!(sleeps(1000), 9);
        log.is_urgent.store(true, Relaxed);
        assert_eq!(sleeps(1000), 0);
        log.is_urgent.store(false, Relaxed);
        log.set(5500);
        assert_eq!([sleeps(1000), sleeps(2000)], [0, 9]);
        log.end_pauses();
        assert_eq!(sleeps(2000), 0);
        assert_eq!(log.pacer(9).sleeps(2000, MAX_SLEEP).count(), 0);
    }
}
