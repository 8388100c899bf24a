//! Logging to standard error, as text or JSON, with a level that can change at run time.

mod queue;

use queue::Queue;
use std::fs::File;
use std::io::IsTerminal;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

/// The default log level of a server.
pub const SERVER_LEVEL: &str = "info";

/// The format of the log.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Format {
    /// One line of text per event
    Text,
    /// One JSON object per line
    Json,
}

/// A handle with which the log filter can be replaced.
pub type Filter = reload::Handle<EnvFilter, Registry>;

/// The installed logger. Dropping it writes the remaining lines.
pub struct Log {
    pub filter: Filter,
    queue: Option<Queue>,
}

impl Drop for Log {
    fn drop(&mut self) {
        self.queue.iter().for_each(Queue::flush);
    }
}

/// Installs the logger of a server, which never waits for the reader of the log.
pub fn for_server(format: Format) -> Log {
    // A separate descriptor keeps the lock of `Stderr` free while a write is blocked.
    let stderr = keepright_platform::fs::duplicate(&std::io::stderr());
    // A regular file has no reader that could block it, and a direct write survives a crash.
    let can_block = |out: &File| !out.metadata().is_ok_and(|found| found.is_file());
    let queue = stderr.ok().filter(can_block).map(Queue::start);
    init(format, SERVER_LEVEL, queue.and_then(Result::ok))
}

/// Installs the logger of a tool. It logs only warnings, so that it does not obscure the output.
pub fn for_tool() -> Log {
    init(Format::Text, "warn", None)
}

/// Installs the global logger. It uses `default_level` unless `RUST_LOG` is set.
fn init(format: Format, default_level: &str, queue: Option<Queue>) -> Log {
    let writer = match &queue {
        Some(queue) => BoxMakeWriter::new(queue.clone()),
        None => BoxMakeWriter::new(std::io::stderr),
    };
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default_level));
    let (filter, handle) = reload::Layer::new(filter);
    let log = fmt::layer()
        .with_writer(writer)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        // Otherwise the server would panic when the reader of its log closes the pipe.
        .log_internal_errors(false);
    let log = match format {
        Format::Text => log.boxed(),
        Format::Json => log.json().flatten_event(true).boxed(),
    };
    Registry::default().with(filter).with(log).init();
    Log {
        filter: handle,
        queue,
    }
}
