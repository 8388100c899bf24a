//! The interfaces for operators: four-letter commands, HTTP, and the commands of a superuser.
//!
//! They request the status of the event loop, and read the counters of the [`Clients`].
//!
//! Spec: `spec/server/monitoring.md` and `spec/server/operator.md`.

mod authorization;
mod browser;
pub(crate) mod commands;
mod connections;
mod html;
mod http;
pub(crate) mod monitoring;
pub(crate) mod operator;
mod pages;
mod rates;
mod response;
mod shed;
mod snapshot;
mod status_page;
mod template;

pub(crate) use http::{Acceptors, open};

use crate::config::Config;
use crate::port::Clients;
use crate::port::connection::handle::Handle;
use crate::runtime::control::{Control, Controls};
use keepright_service::stats::Mode;
use monitoring::sample::Sampler;
use monitoring::status::Status;
use operator::Operator;
use std::sync::Arc;
use std::time::Instant;

/// The version string. It starts with a ZooKeeper version, because scripts and clients parse it.
const VERSION: &str = concat!(
    "3.9.5-keepright-",
    env!("CARGO_PKG_VERSION"),
    ", built on ",
    env!("KEEPRIGHT_BUILT")
);

/// ZooKeeper's response to a command that needs a server that serves clients.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The state that the interfaces of one server share.
pub(crate) struct Admin {
    pub(crate) clients: Arc<Clients>,
    /// The queue of the event loop.
    controls: Controls,
    created_at: Instant,
    sampler: Sampler,
    operator: Operator,
}

impl Admin {
    pub(crate) fn new(clients: Arc<Clients>, controls: Controls) -> Arc<Self> {
        Arc::new(Self {
            clients,
            controls,
            created_at: Instant::now(),
            sampler: Sampler::default(),
            operator: Operator::new(),
        })
    }

    /// Returns whether a rolling restart may continue with the next server, and the name of the
    /// server's mode. A restart may continue if this server serves clients, possibly in read-only
    /// mode, and its disk is not stalled. Returns `None` during shutdown.
    pub async fn readiness(&self) -> Option<(bool, &'static str)> {
        let status = self.status().await?;
        let mode = status.stats.mode;
        let is_ready = mode != Mode::Looking
            && status.quorum.disk_health != keepright_zab::DiskHealth::Stalled;
        Some((is_ready, mode.name()))
    }

    /// Returns the configuration of the server.
    pub fn config(&self) -> &Config {
        &self.clients.config
    }

    /// Returns the metrics in Prometheus's text format, including process metrics if `with_process`
    /// is set. Returns `None` during shutdown.
    pub async fn metrics(&self, with_process: bool) -> Option<String> {
        let mut metrics = monitoring::collector::collect_metrics(self, &self.status().await?);
        if with_process {
            metrics.add_process();
        }
        Some(metrics.prometheus())
    }

    /// Requests the server's status from the event loop. Returns `None` during shutdown.
    pub(crate) async fn status(&self) -> Option<Status> {
        self.control(Control::Status).await
    }

    /// Records that a connection with a session is about to close.
    pub(crate) fn on_closed(&self, handle: &Handle) {
        (self.operator.writers).on_closed(handle, &self.config().security);
    }

    /// Returns the number of open connections, including those without a session.
    fn connection_count(&self) -> u64 {
        self.clients.sockets.lock().count()
    }
}

/// Describes the server's environment, with ZooKeeper's property names.
fn environment() -> [(&'static str, String); 5] {
    let host = keepright_platform::system::host_name().unwrap_or("unknown".into());
    let directory = std::env::current_dir().unwrap_or_default();
    [
        ("zookeeper.version", VERSION.to_owned()),
        ("host.name", host),
        ("os.name", std::env::consts::OS.to_owned()),
        ("os.arch", std::env::consts::ARCH.to_owned()),
        ("user.dir", directory.display().to_string()),
    ]
}
