//! Logging to standard error, as text or JSON, with a level that can change at run time.

use std::io::IsTerminal;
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

/// Installs the global logger. It uses `default_level` unless `RUST_LOG` is set.
pub fn init(format: Format, default_level: &str) -> Filter {
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default_level));
    let (filter, handle) = reload::Layer::new(filter);
    let log = fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        // Otherwise the server would panic when the reader of its log closes the pipe.
        .log_internal_errors(false);
    let log = match format {
        Format::Text => log.boxed(),
        Format::Json => log.json().flatten_event(true).boxed(),
    };
    Registry::default().with(filter).with(log).init();
    handle
}
