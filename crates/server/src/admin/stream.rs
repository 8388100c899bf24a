//! Sends a long response through a short queue, so that it is never in memory as a whole.

use super::connections::Lease;
use super::page;
use http_body_util::Either;
use hyper::StatusCode;
use hyper::body::{Body, Bytes, Frame};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// The size of the parts in which a body is sent.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of chunks that may wait for the connection.
const MAX_QUEUED_CHUNKS: usize = 4;
/// The time after which a download that makes no progress is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A response whose body is either complete or a stream.
pub(super) type AnyResponse = hyper::Response<Either<http_body_util::Full<Bytes>, Stream>>;

/// The queue of a [`Stream`].
pub(super) type Sender = mpsc::Sender<io::Result<Bytes>>;

/// The body of a long response. An error closes the connection without completing the response.
pub(super) struct Stream {
    first: Option<Bytes>,
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    lease: Lease,
}

impl Stream {
    /// Creates a body that ends when the sender is dropped.
    pub(super) fn channel(lease: &Lease) -> (Sender, Self) {
        lease.extend(STALL_TIMEOUT);
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let lease = lease.clone();
        (
            sender,
            Self {
                first: None,
                chunks,
                lease,
            },
        )
    }

    /// Runs `write` on a blocking thread, which must flush its output. Waits for the first chunk,
    /// so that an early error can have its own status.
    pub(super) async fn spawn(
        lease: &Lease,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, mut stream) = Self::channel(lease);
        spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(sender.clone()));
            let result = write(&mut out);
            drop(out.into_parts()); // This discards the buffer after an error.
            if let Err(error) = result {
                let _ = sender.blocking_send(Err(error));
            }
        });
        stream.first = stream.chunks.recv().await.transpose()?;
        Ok(stream)
    }

    pub(super) fn into_response(self, content_type: &'static str) -> AnyResponse {
        page(StatusCode::OK, content_type, "").map(|_| Either::Right(self))
    }
}

impl Body for Stream {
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

/// Passes bytes to a [`Stream`], and blocks while its queue is full.
struct ChunkWriter(Sender);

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
