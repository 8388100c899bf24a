//! `keepright server`: loads the configuration and runs one server.

use crate::{image, log};
use keepright_server::RunError;
use keepright_server::config::{Config, Environment};
use std::path::PathBuf;
use tracing_subscriber::EnvFilter;

pub const HELP: &str = "\
Without --config, the server keeps its data in ./keepright-data. You can change this and any other
key with -D, or with the environment variables of the official ZooKeeper container image.

Signals:
  SIGTERM, SIGINT  stop the server cleanly; a second signal ends the delay of shutdownWaitMs
  SIGHUP           reload logLevel from the configuration file
  SIGQUIT          log the state of the quorum, the queues, the threads and the metrics

Keys and certificates are reloaded automatically when their files change.

Environment:
  RUST_LOG        the log level, unless the configuration sets logLevel
  KEEPRIGHT_USER  the id of the user who owns the data and runs the server, if root starts it
  NOTIFY_SOCKET   where to send readiness and watchdog notifications; systemd sets it
  OTEL_*          export traces with OpenTelemetry
  ZOO_*           without --config: ZOO_MY_ID, ZOO_SERVERS, ZOO_DATA_DIR, ZOO_CFG_EXTRA and others";

#[derive(clap::Args)]
pub struct Options {
    /// The configuration file (zoo.cfg).
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Record every input of the replication protocol in a new file in this directory, for
    /// `check-server replay`. Use a separate directory for each server.
    #[arg(long, value_name = "DIR")]
    journal: Option<PathBuf>,
    /// Override a configuration key, as a Java system property does in ZooKeeper. For example,
    /// -Dmyid=2 replaces the myid file.
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    define: Vec<String>,
    /// The format of the log on standard error.
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub log: log::Format,
}

/// Runs the server until it is stopped or fails.
pub fn run(options: &Options, log_filter: &log::Filter) -> anyhow::Result<()> {
    #[cfg(feature = "mimalloc")]
    crate::allocator::configure();
    let environment = Environment::of_process();
    let given = options.config.as_deref();
    let config = environment.load_for_start(given, &options.define);
    let config = config.map_err(|faults| *faults.first)?;
    let missing_logs = crate::config_check::check_logs(&config)?;
    image::leave_root(&config)?;
    #[cfg(feature = "mimalloc")]
    crate::allocator::release_periodically()?;
    if config.monitoring.log_level.is_some() {
        apply_log_level(&config, log_filter);
    }
    if let Some(note) = missing_logs {
        tracing::warn!(%note, "recovery warning");
    }
    let on_hangup = || match environment.load(given, &options.define) {
        Ok(config) => {
            let log_level = apply_log_level(&config, log_filter);
            tracing::info!(%log_level, "reloaded log level; other keys require a restart");
        }
        Err(error) => tracing::error!(%error, "cannot reload configuration; nothing changed"),
    };
    let file = environment.config_file(given, &options.define);
    let result = keepright_server::run(config, file, options.journal.as_deref(), on_hangup);
    // systemd has been notified that the server is stopping, so it must start the next process.
    if let Err(reason @ RunError::CorruptMemory(_)) = &result
        && std::env::var_os("NOTIFY_SOCKET").is_none()
    {
        tracing::warn!(%reason, "restarting");
        let error = keepright_platform::process::restart(&[]);
        tracing::error!(%error, "failed to restart");
    }
    result.map_err(image::name_owner)
}

/// Sets and returns the log level. `logLevel` takes precedence over `RUST_LOG` and the default.
fn apply_log_level(config: &Config, log_filter: &log::Filter) -> String {
    let configured = config.monitoring.log_level.clone();
    let log_level = configured
        .or_else(|| std::env::var(EnvFilter::DEFAULT_ENV).ok())
        .filter(|level| !level.is_empty())
        .unwrap_or_else(|| log::SERVER_LEVEL.to_owned());
    if !EnvFilter::try_new(&log_level).is_ok_and(|filter| log_filter.reload(filter).is_ok()) {
        tracing::warn!(%log_level, "cannot set log level");
    }
    log_level
}
