//! A bounded queue between the threads that log and the reader of the log.
//!
//! A write to a pipe, a socket or a terminal blocks while its reader is stopped or slow. If the
//! event loop made that write, the server would stop serving. A separate thread therefore writes
//! the lines. When the queue is full, new lines are dropped, and the log later reports how many.
//!
//! Spec: `spec/server/monitoring.md`.

use std::cell::Cell;
use std::io::{self, Write};
use std::mem::take;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// The maximum size of the lines that are not written yet. It holds about 50,000 audit records.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// The longest time for which an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The `tracing` target of audit records.
const AUDIT: &str = "audit";

thread_local! {
    /// Whether this thread writes the queued lines. Its reports of dropped lines are never dropped.
    static IS_WRITER: Cell<bool> = const { Cell::new(false) };
}

/// A handle to the queue.
#[derive(Clone, Default)]
pub struct Queue(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    has_lines: Condvar,
    is_empty: Condvar,
}

#[derive(Default)]
struct State {
    /// The lines that the writer has not taken yet.
    lines: Vec<u8>,
    /// The size of `lines` and of the lines that are being written.
    unwritten_bytes: usize,
    dropped_lines: u64,
    dropped_audit_records: u64,
}

/// Adds the line of one event to the queue.
pub struct LineWriter<'a> {
    queue: &'a Queue,
    is_audit: bool,
}

impl Queue {
    /// Starts a thread that writes the queued lines to `out`.
    pub fn start(out: impl Write + Send + 'static) -> io::Result<Self> {
        let queue = Self::default();
        let writer = queue.clone();
        let thread = std::thread::Builder::new().name("diagnostics".to_owned());
        thread.spawn(move || writer.write_to(out))?;
        Ok(queue)
    }

    /// Waits until all lines are written, but at most for [`FLUSH_TIMEOUT`].
    pub fn flush(&self) {
        let is_pending = |state: &mut State| state.unwritten_bytes > 0;
        let is_empty = &self.0.is_empty;
        drop(is_empty.wait_timeout_while(self.lock(), FLUSH_TIMEOUT, is_pending));
    }

    fn write_to(&self, mut out: impl Write) {
        IS_WRITER.set(true);
        loop {
            let is_idle = |state: &mut State| state.lines.is_empty();
            let state = self.0.has_lines.wait_while(self.lock(), is_idle);
            let lines = take(&mut state.unwrap_or_else(PoisonError::into_inner).lines);
            // Processes that share a pipe do not mix their lines if each line is one write.
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                // The reader may have closed the pipe, and the failure cannot be reported anywhere.
                let _ = out.write_all(line);
                self.lock().unwritten_bytes -= line.len();
            }
            self.report_dropped_lines();
            self.0.is_empty.notify_all();
        }
    }

    fn report_dropped_lines(&self) {
        let mut state = self.lock();
        let lines = take(&mut state.dropped_lines);
        let records = take(&mut state.dropped_audit_records);
        drop(state);
        if lines > 0 {
            tracing::warn!(
                lines,
                "dropped log lines: the reader of the log is too slow"
            );
        }
        // The gap must be visible even if the log level admits only audit records.
        if records > 0 {
            tracing::error!(target: AUDIT, records, "dropped audit records: the reader of the log is too slow");
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> MakeWriter<'a> for Queue {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter {
            queue: self,
            is_audit: false,
        }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> LineWriter<'a> {
        LineWriter {
            queue: self,
            is_audit: event.target() == AUDIT,
        }
    }
}

impl Write for LineWriter<'_> {
    /// Queues or drops `line`. The formatter passes each event in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.queue.lock();
        if state.unwritten_bytes < MAX_QUEUED_BYTES || IS_WRITER.get() {
            state.unwritten_bytes += line.len();
            state.lines.extend_from_slice(line);
            self.queue.0.has_lines.notify_one();
        } else if self.is_audit {
            state.dropped_audit_records += 1;
        } else {
            state.dropped_lines += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
