//! `GET /backup`: sends a backup of the data directory to a superuser.
//!
//! A blocking thread reads the files and passes the archive to the connection through a short
//! queue. The server verifies the checksums and that no transaction is missing. It does not load
//! the tree, because that would double its memory, so `keepright backup` verifies the digests.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D54 in `spec/deviations.toml`.

use super::connections::Lease;
use super::superuser::{self, Rejection, Requester, forbid};
use super::{Response, page, text};
use http_body_util::Either;
use hyper::body::{Body, Bytes, Frame};
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, StatusCode};
use port::ClientPort;
use std::cell::Cell;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use storage::Layout;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;

/// The path of the endpoint.
pub(super) const PATH: &str = "/backup";
/// The size of the parts in which the archive is sent.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of chunks that may wait for the connection.
const MAX_QUEUED_CHUNKS: usize = 4;
/// The time after which a download that makes no progress is aborted. It delays purges until then.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The shortest interval between two warnings about rejected requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A response whose body is either complete or a stream.
pub(super) type AnyResponse = hyper::Response<Either<http_body_util::Full<Bytes>, Archive>>;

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
        headers: &HeaderMap,
        requester: Requester,
        lease: &Lease,
    ) -> AnyResponse {
        let archive = match self.authorize(headers, requester) {
            Ok(_) => self.start(requester.address, lease).await,
            Err(rejection) => Err(self.reject(requester.address, rejection)),
        };
        match archive {
            Ok(archive) => {
                page(StatusCode::OK, "application/gzip", "").map(|_| Either::Right(archive))
            }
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
        if has_passed(&self.last_warning, WARNING_INTERVAL) {
            tracing::warn!(%client, reason, "rejected backup request");
        }
        let mut response = text(status, format!("{reason}\n"));
        // Browsers do not know this scheme, so they show no password dialog.
        let challenge = HeaderValue::from_static("keepright");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        response
    }

    /// Starts a backup and waits for its first chunk, so that an early error has its own status.
    async fn start(&self, client: IpAddr, lease: &Lease) -> Result<Archive, Response> {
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
            port::audit::on_backup(client);
        }
        lease.extend(STALL_TIMEOUT);
        let layout = Layout::from(self.port.config());
        let (sender, mut chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(sender.clone()));
            let result = storage::backup::send(&layout, &mut out);
            // Discard the buffer after an error, and allow the next backup before this one ends.
            drop((out.into_parts(), permit));
            if let Err(error) = result {
                tracing::warn!(%client, %error, "cannot send backup");
                let _ = sender.blocking_send(Err(io::Error::other(error.to_string())));
            }
        });
        match chunks.recv().await.transpose() {
            Ok(first) => Ok(Archive {
                first,
                chunks,
                lease: lease.clone(),
            }),
            Err(error) => Err(text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n"))),
        }
    }
}

/// Returns whether `interval` has passed since `last`. If so, sets `last` to the current time.
fn has_passed(last: &Cell<Option<Instant>>, interval: Duration) -> bool {
    let has_passed = last.get().is_none_or(|last| last.elapsed() >= interval);
    if has_passed {
        last.set(Some(Instant::now()));
    }
    has_passed
}

/// The body of a backup. An error closes the connection without completing the response.
pub(super) struct Archive {
    first: Option<Bytes>,
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    lease: Lease,
}

impl Body for Archive {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk = match self.first.take() {
            Some(first) => Some(Ok(first)),
            None => std::task::ready!(self.chunks.poll_recv(context)),
        };
        self.lease.extend(STALL_TIMEOUT);
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)))
    }
}

/// Passes bytes to an [`Archive`], and blocks while its queue is full.
struct ChunkWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(chunk)));
        sent.map_err(|_| io::Error::from(ErrorKind::ConnectionAborted))?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
