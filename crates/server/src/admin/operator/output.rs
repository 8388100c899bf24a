//! Sends a long response through a short queue, so that it is never in memory as a whole.

use bytes::Bytes;
use keepright_client::operator::{DATA, END, Failure, KEEPALIVE, frame};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The size of the parts that a blocking thread writes.
const PART_BYTES: usize = 64 << 10;
/// The number of parts that may wait for the connection.
pub(super) const MAX_QUEUED_PARTS: usize = 4;
/// The time after which a response that makes no progress is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The queue for the parts of a response.
pub(crate) type Parts = mpsc::Sender<Bytes>;

/// Runs `work`, which owns the sender of `parts`. Sends those parts, and then its result.
pub(super) async fn respond(
    write: &mut (impl AsyncWrite + Unpin),
    work: impl Future<Output = Result<(), Failure>>,
    mut parts: mpsc::Receiver<Bytes>,
) -> io::Result<()> {
    let forward = async {
        // An empty part shows the client that the server is still working.
        while let Some(part) = timeout(KEEPALIVE, parts.recv())
            .await
            .unwrap_or(Some(Bytes::new()))
        {
            send(write, DATA, &part).await?;
        }
        io::Result::Ok(())
    };
    let (result, ()) = tokio::try_join!(async { Ok(work.await) }, forward)?;
    send(write, END, &serde_json::to_vec(&result.err())?).await?;
    timeout(STALL_TIMEOUT, write.shutdown()).await?
}

async fn send(write: &mut (impl AsyncWrite + Unpin), kind: u8, bytes: &[u8]) -> io::Result<()> {
    let send = async {
        write.write_all(&frame(&[&[kind], bytes])).await?;
        write.flush().await
    };
    timeout(STALL_TIMEOUT, send).await?
}

/// Runs `write` on a blocking thread, and passes its output to `parts`.
pub(crate) fn spawn_writer<F>(
    parts: &Parts,
    write: F,
) -> impl Future<Output = Result<(), Failure>> + use<F>
where
    F: FnOnce(&mut dyn Write) -> Result<(), Failure> + Send + 'static,
{
    let mut out = BufWriter::with_capacity(PART_BYTES, PartWriter(parts.clone()));
    let thread = spawn_blocking(move || {
        let result = write(&mut out).and_then(|()| out.flush().map_err(Failure::other));
        drop(out.into_parts()); // This discards the buffer after an error.
        result
    });
    async { thread.await.map_err(Failure::other)? }
}

/// Passes bytes to a queue, and blocks while that is full.
struct PartWriter(Parts);

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART_BYTES)];
        let sent = self.0.blocking_send(Bytes::copy_from_slice(part));
        sent.map_err(|_| io::Error::from(ErrorKind::ConnectionAborted))?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
