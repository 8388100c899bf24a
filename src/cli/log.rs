//! Logging to standard error, as text or JSON, with a level that can change at run time.

use std::io::IsTerminal;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::reload;

/// The default log level of a server.
pub const SERVER_LEVEL: &str = "info";

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One line of text per event
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

/// Replaces the log filter.
pub type SetLevel = Box<dyn Fn(EnvFilter) -> Result<(), reload::Error>>;

/// Installs the global logger. It uses `default_level` unless `RUST_LOG` is set.
pub fn init(format: Format, default_level: &str) -> SetLevel {
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default_level));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        // Otherwise the server would panic when the reader of its log closes the pipe.
        .log_internal_errors(false);
    match format {
        Format::Text => {
            let log = log.with_filter_reloading();
            let handle = log.reload_handle();
            log.init();
            Box::new(move |filter| handle.reload(filter))
        }
        Format::Json => {
            let log = log.json().flatten_event(true).with_filter_reloading();
            let handle = log.reload_handle();
            log.init();
            Box::new(move |filter| handle.reload(filter))
        }
    }
}
