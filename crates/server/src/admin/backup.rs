//! `GET /backup`: sends a backup of the data directory to a superuser.
//!
//! A blocking thread reads the files and passes the archive to the connection through a short
//! queue. The server verifies the checksums and that no transaction is missing. It does not load
//! the tree, because that would double its memory, so `keepright backup` verifies the digests.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D54 in `spec/deviations.toml`.

use super::browser::parameter;
use super::connections::Lease;
use super::stream::{AnyResponse, Stream};
use super::superuser::{self, Rejection, Requester, forbid, has_passed};
use super::{Response, text};
use crate::port::ClientPort;
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Request, StatusCode};
use keepright_storage::Layout;
use keepright_storage::backup::Source;
use std::cell::Cell;
use std::io::{self, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Semaphore;

/// The path of the endpoint.
pub(super) const PATH: &str = "/backup";

/// The backup endpoint of one server.
pub(super) struct Backups {
    port: Arc<ClientPort>,
    /// Has one permit, so that backups cannot occupy the disk and all blocking threads.
    running: Arc<Semaphore>,
    last_start: Cell<Option<Instant>>,
    last_warning: Cell<Option<Instant>>,
}

impl Backups {
    pub(super) fn new(port: Arc<ClientPort>) -> Self {
        Self {
            port,
            running: Arc::new(Semaphore::new(1)),
            last_start: Cell::new(None),
            last_warning: Cell::new(None),
        }
    }

    /// Responds with the archive, or with the reason why there is none.
    pub(super) async fn get(
        &self,
        request: &Request<Incoming>,
        requester: Requester,
        lease: &Lease,
    ) -> AnyResponse {
        let history = parameter(request.uri().query().unwrap_or_default(), "history");
        let has_history = history.is_none_or(|it| it != "false");
        let archive = match self.authorize(request.headers(), requester) {
            Ok(_) => self.start(requester.address, has_history, lease).await,
            Err(rejection) => Err(self.reject(requester.address, rejection)),
        };
        match archive {
            Ok(archive) => archive.into_response("application/gzip"),
            Err(response) => response.map(Either::Left),
        }
    }

    /// Checks that backups are enabled, and that the requester is a superuser.
    fn authorize(&self, headers: &HeaderMap, requester: Requester) -> Result<String, Rejection> {
        let config = self.port.config();
        if config.monitoring.backup_interval.is_none() {
            return forbid("backups over HTTP are disabled by admin.snapshot.enabled=false");
        }
        superuser::authenticate(&self.port, headers, requester)
    }

    fn reject(&self, client: IpAddr, (status, reason): Rejection) -> Response {
        if superuser::may_warn(&self.last_warning) {
            tracing::warn!(%client, reason, "rejected backup request");
        }
        let mut response = text(status, format!("{reason}\n"));
        // Browsers do not know this scheme, so they show no password dialog.
        let challenge = HeaderValue::from_static("keepright");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        response
    }

    /// Starts a backup and waits for its first chunk, so that an early error has its own status.
    async fn start(
        &self,
        client: IpAddr,
        has_history: bool,
        lease: &Lease,
    ) -> Result<Stream, Response> {
        let busy = |problem| text(StatusCode::TOO_MANY_REQUESTS, problem);
        let permit = Arc::clone(&self.running).try_acquire_owned();
        let permit =
            permit.map_err(|_| busy("another backup is in progress; try again later\n"))?;
        let interval = self
            .port
            .config()
            .monitoring
            .backup_interval
            .unwrap_or_default();
        if !has_passed(&self.last_start, interval) {
            return Err(busy(
                "admin.rateLimiterIntervalInMS has not passed; try again later\n",
            ));
        }
        tracing::info!(%client, "sending backup");
        if self.port.config().audit {
            crate::port::auth::audit::on_backup(client);
        }
        let layout = Layout::from(self.port.config());
        let write = move |out: &mut dyn Write| {
            let _permit = permit;
            let source = Source {
                layout: &layout,
                has_history,
            };
            keepright_storage::backup::send(source, out).map_err(|error| {
                tracing::warn!(%client, %error, "cannot send backup");
                io::Error::other(error.to_string())
            })
        };
        let archive = Stream::spawn(lease, write).await;
        archive.map_err(|error| text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")))
    }
}
