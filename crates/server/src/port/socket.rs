//! Drives a [`Connection`] with a TCP socket, on a Tokio task.
//!
//! The task first identifies the protocol: TLS, a four-letter command, an operator's command or a
//! ZooKeeper client. All decisions about the requests of a client are in [`super::connection`].
//!
//! A task is as large as its largest state, so large futures that an idle connection does not need
//! are boxed.
//!
//! Spec: `spec/server/clients.md`.

use super::connection::frames::Frames;
use super::connection::wrong_protocol::{KeeperHandshake, WrongProtocol};
use super::connection::{
    Accepted, Connection, EVENT_TURN_BYTES, Error, Read, Reader, Write, Writer,
};
use super::tls_records::RecordPerMessage;
use super::{ClientPort, Clients, ConnectionId, PortKind};
use crate::admin::commands::four_letter;
use crate::admin::operator;
use bytes::{Buf, BufMut, BytesMut};
use keepright_data::znode::AuthId;
use keepright_security::tls;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{Sleep, sleep_until, timeout};

/// The timeout for a client to accept the response to a four-letter command.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The limit on the output that the kernel has accepted, but not sent. That output has passed the
/// check of the lease, and it delays the close. The kernel's own limit is several megabytes.
const MAX_UNSENT_BYTES: u32 = 64 << 10;

/// A stream with the bytes that have been read from it.
pub(crate) struct Messages<R> {
    stream: R,
    frames: Frames,
}

/// A timer that takes memory only while there is a deadline.
#[derive(Default)]
struct Timer(Option<Pin<Box<Sleep>>>);

/// Serves a connection until it closes. `kind` is the port that accepted it.
pub(super) async fn serve(
    port: &ClientPort,
    id: ConnectionId,
    stream: TcpStream,
    from: SocketAddr,
    kind: PortKind,
) {
    let clients = &*port.clients;
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(client = %from, %error, "cannot set TCP_NODELAY");
    }
    if let Err(error) = keepright_platform::net::limit_unsent((&stream).into(), MAX_UNSENT_BYTES) {
        tracing::debug!(client = %from, %error, "cannot set TCP_NOTSENT_LOWAT");
    }
    let mut uses_tls = kind == PortKind::Secure;
    if !uses_tls && clients.config.security.port_unification {
        let mut first = [0];
        let Some(1) = with_sessionless_timeout(clients, stream.peek(&mut first)).await else {
            return;
        };
        uses_tls = first == [tls::HANDSHAKE];
    }
    let Some(tls) = port.tls.as_ref().filter(|_| uses_tls).map(|it| it.tls()) else {
        count_plaintext(clients, from);
        let (read, write) = stream.into_split();
        return serve_stream(port, id, from, None, read, write).await;
    };
    let accepted = Box::pin(accept_tls(clients, stream, from, tls)).await;
    if let Some((stream, auth_ids)) = accepted {
        let (read, write) = tokio::io::split(stream);
        serve_stream(port, id, from, Some(auth_ids), read, write).await;
    }
}

/// Runs the TLS handshake, and returns the stream with the client's identities. Logs a failure.
async fn accept_tls(
    clients: &Clients,
    stream: TcpStream,
    from: SocketAddr,
    tls: tokio_rustls::TlsAcceptor,
) -> Option<(Box<RecordPerMessage>, Vec<AuthId>)> {
    clients.stats.lock().connects.handshakes_in_progress += 1;
    let handshake = timeout(clients.config.sessionless_timeout, tls.accept(stream)).await;
    {
        let connects = &mut clients.stats.lock().connects;
        connects.handshakes_in_progress -= 1;
        connects.handshake_failures += u64::from(!matches!(handshake, Ok(Ok(_))));
    }
    let stream = match handshake {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            warn_limited!(clients, from, "TLS" => %error, "TLS handshake failed");
            return None;
        }
        Err(_) => {
            warn_limited!(clients, from, "TLS" => "TLS handshake timed out");
            return None;
        }
    };
    let shown = stream.get_ref().1.peer_certificates();
    let auth_ids = match shown.and_then(<[_]>::first).map(tls::subject) {
        Some(Some(subject)) => identities(clients, subject),
        Some(None) => {
            clients.stats.lock().connects.auth_failures += 1;
            warn_limited!(clients, from, "certificate" => "closing connection: cannot parse the client certificate");
            return None;
        }
        None => Vec::new(),
    };
    Some((Box::new(RecordPerMessage::new(stream)), auth_ids))
}

fn count_plaintext(clients: &Clients, from: SocketAddr) {
    let connects = &mut clients.stats.lock().connects;
    if from.ip().is_loopback() {
        connects.plaintext_local += 1;
    } else {
        connects.plaintext_remote += 1;
    }
}

/// Returns the identities that a certificate subject grants.
fn identities(clients: &Clients, subject: String) -> Vec<AuthId> {
    clients
        .config
        .security
        .identities(AuthId::new("x509", subject))
}

/// Serves an established stream. `certified` holds the identities from the TLS handshake, and is
/// `None` for a plaintext connection.
async fn serve_stream(
    port: &ClientPort,
    id: ConnectionId,
    from: SocketAddr,
    certified: Option<Vec<AuthId>>,
    stream: impl AsyncRead + Unpin,
    mut write: impl AsyncWrite + Unpin,
) {
    let clients = &port.clients;
    let frames = Frames::default();
    let mut messages = Messages { stream, frames };
    // Port scans and health checks disconnect without sending anything. Do not log them.
    let Some(first) = with_sessionless_timeout(clients, messages.peek()).await else {
        return;
    };
    if let Some(word) = four_letter::word(first) {
        return Box::pin(serve_command(port, id, word, messages, write)).await;
    } else if first == keepright_client::operator::MAGIC {
        let ids = certified.unwrap_or_default();
        let serve = operator::serve(&port.admin, from, ids, &mut messages, &mut write);
        if let Err(error) = Box::pin(serve).await {
            tracing::debug!(client = %from, %error, "connection of an operator lost");
        }
        return;
    } else if let Some(wrong) = WrongProtocol::of(first, clients.config.security.secure_port) {
        warn_limited!(clients, from, wrong.kind => problem = %wrong.problem, "closing connection: not a ZooKeeper client");
        return Box::pin(respond_and_close(&mut write, wrong.response.as_bytes())).await;
    }
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let accepted = Accepted {
        id,
        from,
        certified,
        received: messages.frames,
        time_of_day: UNIX_EPOCH.elapsed().unwrap_or_default(),
    };
    let mut connection = Connection::new(clients, accepted, waker, Instant::now());
    let end = tokio::select! {
        // The writer must follow the reader, whose responses from the read view wake no task.
        biased;
        end = receive(port, &mut connection.reader, &mut messages.stream) => end,
        end = transmit(port, &mut connection.writer, &mut write) => end,
    };
    port.admin.on_closed(connection.handle());
    drop(connection);
    match end {
        Ok(()) => tracing::debug!(client = %from, "connection closed"),
        Err(Error::Unsupported(error)) => {
            warn_limited!(clients, from, "handshake" => %error, "rejected handshake");
            Box::pin(respond_and_close(&mut write, &KeeperHandshake::response())).await;
        }
        Err(Error::Client(error)) => {
            warn_limited!(clients, from, "request" => %error, "closing connection");
        }
        Err(Error::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            warn_limited!(clients, from, "request" => %error, "closing connection");
        }
        Err(error) => tracing::debug!(client = %from, %error, "connection lost"),
    }
}

/// Drives a reader until it fails.
async fn receive(
    port: &ClientPort,
    reader: &mut Reader,
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<(), Error> {
    let mut timer = Timer::default();
    loop {
        match poll_fn(|context| poll_receive(reader, stream, &mut timer, context)).await? {
            Read::Turn(bytes) => Box::pin(port.request_turns.wait(bytes)).await,
            _ => yield_now().await,
        }
    }
}

/// Passes bytes and timeouts to a reader, until it requests to yield or to take a turn.
fn poll_receive(
    reader: &mut Reader,
    stream: &mut (impl AsyncRead + Unpin),
    timer: &mut Timer,
    context: &mut Context<'_>,
) -> Poll<Result<Read, Error>> {
    loop {
        match reader.poll(Instant::now())? {
            Read::Continue => continue,
            Read::Bytes => {
                let read = poll_read(stream, reader.buffer(), context)?;
                match read {
                    Poll::Ready(0) => return Poll::Ready(Err(reader.on_end())),
                    Poll::Ready(count) => {
                        reader.on_read(count);
                        continue;
                    }
                    Poll::Pending => reader.on_read(0),
                }
            }
            Read::Wait => {}
            pause @ (Read::Yield | Read::Turn(_)) => return Poll::Ready(Ok(pause)),
        }
        ready!(timer.poll(reader.deadline(), context));
        reader.on_timeout(Instant::now())?;
    }
}

/// Drives a writer until it has closed the stream.
async fn transmit(
    port: &ClientPort,
    writer: &mut Writer,
    stream: &mut (impl AsyncWrite + Unpin),
) -> Result<(), Error> {
    let mut timer = Timer::default();
    loop {
        let action = poll_fn(|context| poll_transmit(writer, stream, &mut timer, context)).await?;
        match action {
            Write::Turn => Box::pin(port.event_turns.wait(EVENT_TURN_BYTES)).await,
            Write::Build(build) => {
                // The semaphore is never closed.
                let _permit = Box::pin(port.builders.acquire()).await;
                let result = spawn_blocking(|| build.run()).await;
                writer.on_built(result.map_err(io::Error::from)?, Instant::now());
            }
            Write::Close => return Ok(stream.shutdown().await?),
            _ => yield_now().await,
        }
    }
}

/// Passes the bytes of a writer to the stream, until the writer requests anything else.
fn poll_transmit(
    writer: &mut Writer,
    stream: &mut (impl AsyncWrite + Unpin),
    timer: &mut Timer,
    context: &mut Context<'_>,
) -> Poll<Result<Write<'static>, Error>> {
    loop {
        let stream = Pin::new(&mut *stream);
        let progress = match writer.poll(Instant::now())? {
            Write::Bytes(bytes) => match stream.poll_write(context, &bytes)? {
                Poll::Ready(0) => {
                    return Poll::Ready(Err(Error::Io(io::ErrorKind::WriteZero.into())));
                }
                written => written.map(|count| writer.on_written(count))?,
            },
            // An empty write waits while the socket is full.
            Write::Probe => (stream.poll_write(context, &[])?).map(|_| writer.on_writable()),
            Write::Flush => stream.poll_flush(context)?.map(|()| writer.on_flushed()),
            Write::Wait => Poll::Pending,
            Write::Yield => return Poll::Ready(Ok(Write::Yield)),
            Write::Turn => return Poll::Ready(Ok(Write::Turn)),
            Write::Build(build) => return Poll::Ready(Ok(Write::Build(build))),
            Write::Close => return Poll::Ready(Ok(Write::Close)),
        };
        if progress.is_pending() {
            ready!(timer.poll(writer.deadline(), context));
            writer.on_timeout(Instant::now())?;
        }
    }
}

fn poll_read(
    stream: &mut (impl AsyncRead + Unpin),
    mut buffer: impl BufMut,
    context: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    pin!(stream.read_buf(&mut buffer)).poll(context)
}

async fn serve_command(
    port: &ClientPort,
    id: ConnectionId,
    word: &str,
    mut messages: Messages<impl AsyncRead + Unpin>,
    mut write: impl AsyncWrite + Unpin,
) {
    let clients = &port.clients;
    if word == "stmk" && four_letter::is_allowed(&port.admin, word) {
        match timeout(clients.config.sessionless_timeout, messages.take(8)).await {
            Ok(Ok(mask)) => clients.mask.set(mask.as_ref().get_i64()),
            Ok(Err(_)) | Err(_) => return,
        }
    }
    let response = four_letter::run(&port.admin, id, word).await;
    respond_and_close(&mut write, response.as_bytes()).await;
}

async fn respond_and_close(write: &mut (impl AsyncWrite + Unpin), response: &[u8]) {
    /// The size of the parts of a long response, between which other tasks run.
    const PART_BYTES: usize = 1 << 20;
    let write_parts = async {
        for part in response.chunks(PART_BYTES) {
            write.write_all(part).await?;
            if part.len() == PART_BYTES {
                yield_now().await;
            }
        }
        io::Result::Ok(())
    };
    if let Ok(Ok(())) = timeout(RESPONSE_TIMEOUT, write_parts).await {
        let _ = write.shutdown().await;
    }
}

/// Runs a read on a connection that has no session yet, and counts a timeout.
async fn with_sessionless_timeout<T>(
    clients: &Clients,
    read: impl Future<Output = io::Result<T>>,
) -> Option<T> {
    let result = timeout(clients.config.sessionless_timeout, read).await;
    if result.is_err() {
        clients.stats.lock().connects.timed_out += 1;
    }
    result.ok()?.ok()
}

impl<R: AsyncRead + Unpin> Messages<R> {
    /// Returns the next four bytes without consuming them.
    pub(crate) async fn peek(&mut self) -> io::Result<[u8; 4]> {
        self.read_until(|frames| frames.peek()).await
    }

    /// Consumes the next message, whose `length` the caller got from [`Self::peek`].
    pub(crate) async fn take(&mut self, length: usize) -> io::Result<BytesMut> {
        self.read_until(|frames| frames.take(length)).await
    }

    async fn read_until<T>(&mut self, take: impl Fn(&mut Frames) -> Option<T>) -> io::Result<T> {
        poll_fn(|context| {
            loop {
                if let Some(taken) = take(&mut self.frames) {
                    return Poll::Ready(Ok(taken));
                }
                let read = poll_read(&mut self.stream, self.frames.space(false), context)?;
                match read {
                    Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                    Poll::Ready(count) => self.frames.on_read(count),
                    Poll::Pending => {
                        self.frames.on_read(0);
                        return Poll::Pending;
                    }
                }
            }
        })
        .await
    }
}

impl Timer {
    /// Waits until `deadline`, or forever if there is none.
    fn poll(&mut self, deadline: Option<Instant>, context: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = deadline.map(tokio::time::Instant::from_std) else {
            self.0 = None;
            return Poll::Pending;
        };
        let sleep = self
            .0
            .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.as_mut().poll(context)
    }
}
