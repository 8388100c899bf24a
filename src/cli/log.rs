//! The log of the program: to the standard error, as lines for people or as JSON, with a level that can change while it runs.

use std::io::IsTerminal;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::reload;

/// The form of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Form {
    #[default]
    Text,
    /// One object a line
    Json,
}

/// Changes what is logged from now on.
pub type SetLevel = Box<dyn Fn(EnvFilter) -> Result<(), reload::Error>>;

/// Begins the log. `usual` is its level if `RUST_LOG` says nothing.
pub fn begin(form: Form, usual: &str) -> SetLevel {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(usual));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        // Or a server would panic when nobody reads its log any more.
        .log_internal_errors(false);
    match form {
        Form::Text => {
            let log = log.with_filter_reloading();
            let handle = log.reload_handle();
            log.init();
            Box::new(move |filter| handle.reload(filter))
        }
        Form::Json => {
            let log = log.json().flatten_event(true).with_filter_reloading();
            let handle = log.reload_handle();
            log.init();
            Box::new(move |filter| handle.reload(filter))
        }
    }
}
