//! The task that reads from and writes to one client connection.
//!
//! The task stops reading while the client leaves its responses unread. A request that cannot be
//! decoded closes the connection and never reaches the actor.
//!
//! A task is as large as its largest state, so large futures that an idle connection does not
//! need are boxed.
//!
//! Spec: `spec/server/clients.md`.
//!
//! Departs from ZooKeeper: D62 and D95 in `spec/deviations.toml`.

pub(crate) mod event_queue;
pub mod frames;
pub(crate) mod handle;
pub(crate) mod list_cache;
pub(crate) mod output_queue;
pub(crate) mod tls_records;
pub(crate) mod turns;
pub(crate) mod wrong_protocol;

use super::auth::{AUTH_FAILURE_DELAY, Admission, Authenticator, EnsembleMatch};
use super::exchange::InputBatch;
use super::scheduler::Scheduler;
use super::{ClientPort, ConnectionId, PortKind};
use crate::admin::commands::four_letter;
use crate::port::auth::audit::AuditTrail;
use crate::port::connection::frames::Frames;
use crate::port::connection::handle::{Handle, WriterAction};
use crate::port::connection::tls_records::RecordPerMessage;
use crate::port::connection::wrong_protocol::{KeeperHandshake, WrongProtocol};
use crate::port::limits::rate_limit::{self, Limiter};
use crate::port::limits::throttle::SessionKind;
use crate::port::stats::{LENGTH_PREFIX_BYTES, PING};
use bytes::{Buf, BytesMut};
use keepright_security::tls;
use keepright_service::{ClientInput, LongRead};
use keepright_wire::jute;
use keepright_wire::jute::Reply;
use keepright_wire::jute::{ConnectRequest, Request, Response};
use keepright_wire::znode::{AuthId, Identities, SessionId};
use list_cache::Built;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{sleep, timeout, timeout_at};

/// The size limit of a connect request. A typical one has fewer than 100 bytes.
const MAX_CONNECT_BYTES: usize = 1 << 10;
/// The prefix of an oversized request that is read to log its operation and path.
const PREFIX_BYTES: usize = 4 << 10;
/// The timeout for reading that prefix.
const PREFIX_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests above this size need space in the window of their connection, and in the memory for
/// requests. The limits on the number of requests bound the memory of the smaller ones.
const LARGE_REQUEST_BYTES: usize = 4 << 10;
/// The timeout for a client to accept output, or to finish sending a large request.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Replaces [`STALL_TIMEOUT`] while other clients wait for memory.
const STALL_TIMEOUT_UNDER_PRESSURE: Duration = Duration::from_secs(2);
/// The maximum size of the identities of one connection (D261).
const MAX_IDENTITY_BYTES: usize = 1 << 20;
/// The maximum number of requests that are submitted together.
const MAX_BATCH_REQUESTS: usize = 128;
/// A connection yields to the others on its thread after it has served this many bytes from the
/// read view.
const YIELD_AFTER_BYTES: usize = 16 << 10;
/// The size up to which a connection copies a cached list on its own thread.
const MAX_COPY_BYTES: usize = 256 << 10;
/// The size of the parts in which a very long list is encoded.
const LIST_PART_BYTES: usize = 64 << 10;
/// A connection whose events take more memory than this takes turns with others to write them.
const MANY_EVENTS_BYTES: usize = 16 << 10;
/// The minimum size of such a turn.
const EVENT_TURN_BYTES: usize = 256 << 10;
/// Eight connections have such a turn at once.
pub(super) const EVENT_BYTES_PER_POLL: usize = 8 * EVENT_TURN_BYTES;
/// A connection that has received more than this takes turns with others to decode it.
const MANY_REQUESTS_BYTES: usize = 8 << 10;
/// The total size of those turns between two polls of the sockets.
pub(super) const REQUEST_BYTES_PER_POLL: usize = 256 << 10;

/// Serves a connection until it closes. `kind` is the port that accepted it.
pub(super) async fn serve(
    port: &ClientPort,
    id: ConnectionId,
    stream: TcpStream,
    from: SocketAddr,
    kind: PortKind,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(client = %from, %error, "cannot set TCP_NODELAY");
    }
    let mut uses_tls = kind == PortKind::Secure;
    if !uses_tls && port.config.security.port_unification {
        let mut first = [0];
        let Ok(1) = with_sessionless_timeout(port, stream.peek(&mut first)).await else {
            return;
        };
        uses_tls = first == [tls::HANDSHAKE];
    }
    let Some(tls) = port.tls.as_ref().filter(|_| uses_tls).map(|it| it.tls()) else {
        count_plaintext(port, from);
        let (read, write) = stream.into_split();
        return serve_stream(port, id, from, None, read, write).await;
    };
    let accepted = Box::pin(accept_tls(port, stream, from, tls)).await;
    if let Some((stream, auth_ids)) = accepted {
        let (read, write) = tokio::io::split(stream);
        serve_stream(port, id, from, Some(auth_ids), read, write).await;
    }
}

/// Runs the TLS handshake, and returns the stream with the client's identities. Logs a failure.
async fn accept_tls(
    port: &ClientPort,
    stream: TcpStream,
    from: SocketAddr,
    tls: tokio_rustls::TlsAcceptor,
) -> Option<(Box<RecordPerMessage>, Vec<AuthId>)> {
    port.stats.lock().connects.handshakes_in_progress += 1;
    let handshake = timeout(port.config.sessionless_timeout, tls.accept(stream)).await;
    {
        let connects = &mut port.stats.lock().connects;
        connects.handshakes_in_progress -= 1;
        connects.handshake_failures += u64::from(!matches!(handshake, Ok(Ok(_))));
    }
    let stream = match handshake {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            warn_limited!(port, from, "TLS" => %error, "TLS handshake failed");
            return None;
        }
        Err(_) => {
            warn_limited!(port, from, "TLS" => "TLS handshake timed out");
            return None;
        }
    };
    let shown = stream.get_ref().1.peer_certificates();
    let auth_ids = match shown.and_then(<[_]>::first).map(tls::subject) {
        Some(Some(subject)) => identities(port, subject),
        Some(None) => {
            port.stats.lock().connects.auth_failures += 1;
            warn_limited!(port, from, "certificate" => "closing connection: cannot parse the client certificate");
            return None;
        }
        None => Vec::new(),
    };
    Some((Box::new(RecordPerMessage::new(stream)), auth_ids))
}

fn count_plaintext(port: &ClientPort, from: SocketAddr) {
    let connects = &mut port.stats.lock().connects;
    if from.ip().is_loopback() {
        connects.plaintext_local += 1;
    } else {
        connects.plaintext_remote += 1;
    }
}

/// Returns the identities that a certificate subject grants.
fn identities(port: &ClientPort, subject: String) -> Vec<AuthId> {
    port.config
        .security
        .identities(AuthId::new("x509", subject))
}

/// Serves an established stream. `auth_ids` holds the identities from the TLS handshake, and is
/// `None` for a plaintext connection.
async fn serve_stream(
    port: &ClientPort,
    id: ConnectionId,
    from: SocketAddr,
    auth_ids: Option<Vec<AuthId>>,
    read: impl AsyncRead + Unpin,
    mut write: impl AsyncWrite + Unpin,
) {
    let mut frames = Frames::new(read);
    // Port scans and health checks disconnect without sending anything. Do not log them.
    let Ok(first) = with_sessionless_timeout(port, frames.peek()).await else {
        return;
    };
    let secure_port = port.config.security.secure_port;
    if let Some(word) = four_letter::word(first) {
        if word == "stmk" && four_letter::is_allowed(port, word) {
            match timeout(port.config.sessionless_timeout, frames.take(8)).await {
                Ok(Ok(mask)) => port.mask.set(mask.as_ref().get_i64()),
                Ok(Err(_)) | Err(_) => return,
            }
        }
        return respond_and_close(
            &mut write,
            Box::pin(four_letter::run(port, id, word)).await.as_bytes(),
        )
        .await;
    } else if first == keepright_client::operator::MAGIC {
        let ids = auth_ids.unwrap_or_default();
        let serve = crate::admin::operator::serve(port, from, ids, &mut frames, &mut write);
        if let Err(error) = Box::pin(serve).await {
            tracing::debug!(client = %from, %error, "connection of an operator lost");
        }
        return;
    } else if let Some(wrong) = WrongProtocol::of(first, secure_port) {
        warn_limited!(port, from, wrong.kind => problem = %wrong.problem, "closing connection: not a ZooKeeper client");
        return respond_and_close(&mut write, wrong.response.as_bytes()).await;
    }
    let is_secure = auth_ids.is_some();
    let auth_ids = auth_ids.unwrap_or_default();
    let trail = port
        .config
        .audit
        .then(|| AuditTrail::new(from.ip(), &auth_ids));
    let handle = Arc::new(Handle::new(
        from,
        is_secure,
        trail,
        port.traces.clone(),
        &port.event_memory,
    ));
    port.sessionless.lock().remove(&id);
    port.connections.lock().insert(id, Arc::clone(&handle));
    let handle = &*handle;
    let connection = Connection { port, id, handle };
    let end = tokio::select! {
        end = connection.read(&mut frames, first, auth_ids) => end,
        end = connection.write(&mut write) => end,
        () = handle.flooded.notified() => Ok(()),
    };
    let end = if handle.is_flooded() {
        Err(invalid(
            "the client is too far behind with its watch events (maxQueuedEventBytes)",
        ))
    } else {
        end
    };
    {
        let mut server = port.stats.lock();
        handle.stats.lock().on_closed(&mut server);
    }
    if let Some(trail) = &handle.trail {
        trail.lock().close();
    }
    match end {
        Ok(()) => tracing::debug!(client = %from, "connection closed"),
        Err(error) if error.get_ref().is_some_and(|it| it.is::<KeeperHandshake>()) => {
            warn_limited!(port, from, "handshake" => %error, "rejected handshake");
            Box::pin(respond_and_close(&mut write, &KeeperHandshake::response())).await;
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            warn_limited!(port, from, "request" => %error, "closing connection");
        }
        Err(error) => tracing::debug!(client = %from, %error, "connection lost"),
    }
}

async fn respond_and_close(write: &mut (impl AsyncWrite + Unpin), response: &[u8]) {
    /// The size of the parts of a long response, between which other tasks run.
    const PART_BYTES: usize = 1 << 20;
    let write_parts = async {
        for part in response.chunks(PART_BYTES) {
            write.write_all(part).await?;
            if part.len() == PART_BYTES {
                tokio::task::yield_now().await;
            }
        }
        io::Result::Ok(())
    };
    if let Ok(Ok(())) = timeout(STALL_TIMEOUT, write_parts).await {
        let _ = write.shutdown().await;
    }
}

/// Runs a read on a connection that has no session yet, and counts a timeout.
async fn with_sessionless_timeout<T>(
    port: &ClientPort,
    read: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let result = timeout(port.config.sessionless_timeout, read).await;
    result.unwrap_or_else(|_| {
        port.stats.lock().connects.timed_out += 1;
        Err(invalid("timed out reading the connect request"))
    })
}

struct Connection<'a> {
    port: &'a ClientPort,
    id: ConnectionId,
    handle: &'a Handle,
}

impl Connection<'_> {
    async fn read(
        &self,
        frames: &mut Frames<impl AsyncRead + Unpin>,
        first: [u8; 4],
        mut auth_ids: Vec<AuthId>,
    ) -> io::Result<()> {
        let length = i32::from_be_bytes(first);
        let Ok(length @ ..=MAX_CONNECT_BYTES) = usize::try_from(length) else {
            let problem = format!("the first message announces {length} bytes");
            return Err(invalid(format!("not a ZooKeeper client: {problem}")));
        };
        let message = with_sessionless_timeout(self.port, frames.take(length)).await?;
        if let Some(unsupported) = KeeperHandshake::of(&message) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, unsupported));
        }
        let request = jute::decode_connect(&message)
            .map_err(|error| invalid(format!("malformed connect request: {error}")))?;
        let size = LENGTH_PREFIX_BYTES + message.len();
        drop(message);
        if !self.port.admits(self.session_kind(&request)) {
            self.port.stats.lock().bytes_received += size as u64;
            let problem = "connection rate limit exceeded (connection_throttle_tokens)";
            return Err(invalid(problem));
        }
        let address = self.handle.address;
        let security = &self.port.config.security;
        let kerberos = self.port.kerberos.as_ref();
        let mut authenticator = Authenticator::new(security, kerberos, address, &auth_ids);
        self.add_identities(&auth_ids);
        if self.port.config.skip_acl {
            // `whoAmI` shows this identity, which explains why the client passes every ACL check.
            auth_ids.push(AuthId::new("super", "skipACL"));
        }
        let connect = ClientInput::Connect {
            request,
            from: address.ip().to_canonical(),
            auth_ids,
        };
        self.submit(InputBatch::of(connect, size));
        let failure = self.read_requests(frames, &mut authenticator).await?;
        self.port.stats.lock().connects.auth_failures += 1;
        sleep(AUTH_FAILURE_DELAY).await;
        self.submit(InputBatch::of(failure, 0));
        // Ignore further input until the actor closes the connection.
        std::future::pending().await
    }

    /// Reads and submits requests. Requests that arrive together are submitted as one batch.
    ///
    /// Returns without an error only if an authentication fails. The result is the input that
    /// reports this failure to the actor.
    async fn read_requests(
        &self,
        frames: &mut Frames<impl AsyncRead + Unpin>,
        authenticator: &mut Authenticator<'_>,
    ) -> io::Result<ClientInput> {
        let small = LARGE_REQUEST_BYTES.min(self.port.config.max_request);
        let mut served_bytes = 0;
        let mut identity_bytes = 0;
        let mut limiter = Limiter::new(&self.port.rate_limits);
        loop {
            let length = self.length(frames).await?;
            let mut max_requests = self.read_capacity().await.min(MAX_BATCH_REQUESTS);
            // A large request reserves memory first, and keeps it until its response.
            let (first, memory) = if length > LARGE_REQUEST_BYTES {
                max_requests = 1;
                Box::pin(self.read_large(frames, length)).await?
            } else {
                let first = frames.take(length).await?;
                let received = length + frames.buffered_bytes().min(MANY_REQUESTS_BYTES);
                if received > MANY_REQUESTS_BYTES {
                    self.port.request_turns.wait(received).await;
                }
                (first, None)
            };
            let mut batch = InputBatch::default();
            let expected = 1 + frames.buffered_bytes() / (LENGTH_PREFIX_BYTES + length);
            batch.inputs.reserve(expected.min(max_requests));
            let mut delayed = None;
            let others = std::iter::from_fn(|| frames.take_now(small));
            for message in std::iter::once(first).chain(others).take(max_requests) {
                batch.size += LENGTH_PREFIX_BYTES + message.len();
                match self.admit(authenticator, &message) {
                    last @ (Err(_) | Ok(ClientInput::Auth { result: Err(_), .. })) => {
                        self.submit(batch);
                        return last;
                    }
                    Ok(input) => {
                        if let ClientInput::Auth { auth_ids, .. } = &input {
                            identity_bytes += self.add_identities(auth_ids);
                            if identity_bytes > MAX_IDENTITY_BYTES {
                                self.submit(batch);
                                return Err(invalid(
                                    "the client has added over 1 MiB of identities",
                                ));
                            }
                            limiter.on_new_identity();
                        }
                        let pause = limiter.charge(&input, self);
                        if !pause.is_zero() {
                            delayed = Some((Box::new(input), Instant::now() + pause));
                            break;
                        }
                        batch.inputs.push(input);
                    }
                }
            }
            let mut restores_watches = batch.inputs.iter().any(is_set_watches);
            if let Some((input, end)) = delayed {
                served_bytes += self.submit(batch);
                Box::pin(self.pause(frames, &mut limiter, end)).await?;
                restores_watches |= is_set_watches(&input);
                batch = InputBatch::of(*input, 0);
            }
            served_bytes += self.submit(InputBatch { memory, ..batch });
            // A later write would force the service to restore all watches in one step.
            if restores_watches {
                self.until(|scheduler| scheduler.is_idle(self.id)).await;
            }
            if limiter.end_read_ahead(frames.buffered_bytes()) {
                frames.shrink();
            }
            if served_bytes > YIELD_AFTER_BYTES {
                served_bytes = 0;
                yield_now().await;
            }
        }
    }

    /// Reads a large request of `length` bytes, and returns it with the memory that it holds.
    async fn read_large(
        &self,
        frames: &mut Frames<impl AsyncRead + Unpin>,
        length: usize,
    ) -> io::Result<(BytesMut, Option<OwnedSemaphorePermit>)> {
        self.until(|scheduler| scheduler.has_window_for(self.id, length))
            .await;
        let memory = self.port.reserve_memory(length).await;
        self.port.request_turns.wait(length).await;
        let message = self.with_stall_timeout(frames.take(length), Direction::Request);
        Ok((message.await?, memory))
    }

    /// Submits only pings until `end`. Some clients disconnect if a ping has no response, even
    /// while they receive other responses.
    async fn pause(
        &self,
        frames: &mut Frames<impl AsyncRead + Unpin>,
        limiter: &mut Limiter<'_>,
        end: Instant,
    ) -> io::Result<()> {
        let session = self.handle.stats.lock().session;
        self.port.stats.lock().usage.on_pause(session);
        let submit_pings = async {
            loop {
                self.read_capacity().await;
                let before = frames.buffered_bytes();
                if frames.take_ping() {
                    let ping = ClientInput::Request {
                        xid: PING,
                        request: Request::Ping,
                    };
                    self.submit(InputBatch::of(ping, before - frames.buffered_bytes()));
                    yield_now().await;
                } else if limiter.may_read_ahead(before) {
                    frames.read_ahead().await?;
                } else {
                    return std::future::pending().await;
                }
            }
        };
        timeout_at(end.into(), submit_pings).await.unwrap_or(Ok(()))
    }

    /// Records identities of the client, and returns the size of those that are new.
    fn add_identities(&self, ids: &[AuthId]) -> usize {
        let mut identities = self.handle.identities.lock();
        let new = ids.iter().filter(|id| !identities.contains(id));
        let bytes = new.map(|it| it.id.len()).sum();
        ids.iter().for_each(|id| identities.add(id.clone()));
        bytes
    }

    /// Waits until the connection may read requests, and returns how many. This applies
    /// backpressure to a client with too many outstanding requests or unread responses.
    async fn read_capacity(&self) -> usize {
        let read_capacity = self.port.scheduler.lock().read_capacity(self.id);
        if read_capacity > 0 {
            return read_capacity;
        }
        self.port.stats.lock().read_pauses += 1;
        self.until(|scheduler| scheduler.read_capacity(self.id) > 0)
            .await;
        self.port.scheduler.lock().read_capacity(self.id).max(1)
    }

    /// Decodes a message and passes it through the authenticator.
    fn admit(&self, authenticator: &mut Authenticator, message: &[u8]) -> io::Result<ClientInput> {
        let (xid, request) = jute::decode_request_in(self.port.config.dialect(), message)
            .map_err(|error| invalid(format!("malformed request: {error}")))?;
        let is_sasl = matches!(request, Request::Sasl { .. });
        if matches!(&request, Request::GetData { path, .. } if path.starts_with("/keeper/")) {
            self.handle.is_clickhouse.store(true, Relaxed);
        }
        let (auth_ids, result) = match authenticator.admit(request) {
            Admission::Request(request) => return Ok(ClientInput::Request { xid, request }),
            Admission::Authentication { auth_ids, result } => (auth_ids, result),
            Admission::Ensemble(found) => {
                self.port.stats.lock().connects.on_ensemble_check(found);
                if found == EnsembleMatch::Other {
                    let problem = "the client expects another ensemble (ensembleAuthName)";
                    return Err(invalid(problem));
                }
                (Vec::new(), Ok(Response::Empty))
            }
        };
        if is_sasl && result.is_err() {
            self.handle.has_failed_sasl.store(true, Relaxed);
        }
        Ok(ClientInput::Auth {
            xid,
            auth_ids,
            result,
        })
    }

    /// Classifies a connect request for the connection throttle.
    fn session_kind(&self, request: &ConnectRequest) -> SessionKind {
        let is_new = request.session == SessionId::default();
        match (is_new, self.port.config.service.local_sessions) {
            (false, _) => SessionKind::Renewed,
            (true, false) => SessionKind::Global,
            (true, true) => SessionKind::Local,
        }
    }

    /// Returns the length of the next message, after checking it against `jute.maxbuffer`.
    async fn length(&self, frames: &mut Frames<impl AsyncRead + Unpin>) -> io::Result<usize> {
        let length = i32::from_be_bytes(frames.peek().await?);
        let limit = self.port.config.max_request;
        match usize::try_from(length) {
            Ok(length) if length <= limit => Ok(length),
            Ok(length) => {
                self.port.stats.lock().too_large += 1;
                Err(Box::pin(too_large(frames, length, limit)).await)
            }
            Err(_) => Err(invalid(format!("invalid message length {length}"))),
        }
    }

    fn submit(&self, batch: InputBatch) -> usize {
        self.port.submit(self.id, self.handle, batch)
    }

    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut credit = 0;
        loop {
            match self.handle.take() {
                WriterAction::Write(bytes) => {
                    self.write_all(&mut writer, &bytes, &mut credit).await?;
                }
                WriterAction::Make(read) => {
                    Box::pin(self.write_deferred(&mut writer, read, &mut credit)).await?;
                }
                WriterAction::Close => return writer.shutdown().await,
                WriterAction::Wait => {
                    credit = 0;
                    self.handle.has_output.notified().await;
                }
            }
        }
    }

    /// Writes responses, and the events before and among them. `credit` is the rest of the
    /// connection's turn to write events, in bytes.
    async fn write_all(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        mut rest: &[u8],
        credit: &mut usize,
    ) -> io::Result<()> {
        loop {
            if *credit == 0 && self.handle.event_bytes() > MANY_EVENTS_BYTES {
                *credit = self.wait_for_turn().await;
            }
            let renew = || self.port.request_renewal(self.handle);
            let write = self.handle.write(writer, rest, renew);
            let (responses, events) =
                Box::pin(self.with_stall_timeout(write, Direction::Output)).await?;
            *credit = credit.saturating_sub(events);
            if responses > 0 {
                rest = &rest[responses..];
                self.port.on_written(self.id, responses);
                self.handle.has_capacity.notify_one();
            }
            if rest.is_empty() {
                break;
            }
        }
        // TLS buffers encrypted data until it is flushed.
        self.with_stall_timeout(writer.flush(), Direction::Output)
            .await
    }

    /// Builds and writes a deferred response, such as a long list of children. Unless a short copy
    /// from the cache is enough, a blocking thread builds or measures it.
    async fn write_deferred(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        read: Box<LongRead>,
        credit: &mut usize,
    ) -> io::Result<()> {
        let port = self.port;
        let (session, expected) = (read.session, read.size());
        let reserved = expected.min(port.config.throttling.response_bytes) as u32;
        // The semaphores are never closed.
        let _reservation = port.deferred_memory.acquire_many(reserved).await;
        let mut message = Vec::new();
        let (built, reply) = match port.lists.append(&read, MAX_COPY_BYTES, &mut message) {
            Some(reply) => {
                drop(read);
                (Built::Whole(message), reply)
            }
            None => {
                let _permit = port.long_reads.acquire().await;
                let lists = Arc::clone(&port.lists);
                spawn_blocking(move || lists.response(read)).await?
            }
        };
        let (read, measured) = match built {
            Built::Whole(message) => {
                self.on_built(session, &reply, expected, message.len());
                return self.write_all(writer, &message, credit).await;
            }
            Built::Parts(read, measured) => (read, measured),
        };
        let in_parts = read.encode_children_in_parts(measured, LIST_PART_BYTES);
        let (length, parts) = in_parts.ok_or(io::ErrorKind::InvalidData)?;
        self.on_built(session, &reply, expected, length);
        for part in parts {
            self.write_all(writer, &part, credit).await?;
            if *port.must_release.borrow() {
                return Err(invalid("memory is short, and a long list is unfinished"));
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Waits until the connection may write more events, and returns their size in bytes.
    ///
    /// Without turns, a response would wait until thousands of watchers had filled their sockets.
    /// A turn grows with the queue, so that the turns do not make a fast reader fall behind.
    async fn wait_for_turn(&self) -> usize {
        self.port.event_turns.wait(EVENT_TURN_BYTES).await;
        EVENT_TURN_BYTES.max(self.handle.event_bytes() / 64)
    }

    /// Records that a deferred response has `length` bytes instead of the `expected` ones.
    fn on_built(&self, session: SessionId, reply: &Reply, expected: usize, length: usize) {
        let port = self.port;
        let handle = self.handle;
        {
            let mut server = port.stats.lock();
            let mut stats = handle.stats.lock();
            handle.on_reply(&mut stats, &mut server, session, reply, Instant::now());
            (stats.usage).on_reply(&mut server.usage, session, reply, length);
            server.on_response_bytes(length);
        }
        port.scheduler.lock().on_output(self.id, 1, length);
        port.on_written(self.id, expected);
        handle.on_built(length);
    }

    /// Waits until `condition` holds. It is tested again after each response and each write.
    async fn until(&self, condition: impl Fn(&Scheduler) -> bool) {
        while !condition(&self.port.scheduler.lock()) {
            self.handle.has_capacity.notified().await;
        }
    }

    /// Runs I/O during which the client holds server memory. Fails after [`STALL_TIMEOUT`], or
    /// sooner if other clients need the memory. A reader may also pause for its session timeout.
    async fn with_stall_timeout<T>(
        &self,
        work: impl Future<Output = io::Result<T>>,
        direction: Direction,
    ) -> io::Result<T> {
        let mut work = pin!(work);
        // Nearly all I/O completes at once, and then needs neither the clock nor a timer.
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await
        {
            return done;
        }
        let start = Instant::now();
        loop {
            if let Ok(done) = timeout(STALL_TIMEOUT_UNDER_PRESSURE, &mut work).await {
                return done;
            }
            let (limit, problem) = match direction {
                Direction::Request => (STALL_TIMEOUT, "timed out reading a large request"),
                Direction::Output => {
                    let may_wait = self.handle.on_stalled();
                    self.port.limit_events(false);
                    if may_wait {
                        continue;
                    }
                    let timeout_ms = self.handle.stats.lock().timeout_ms.unsigned_abs();
                    let limit = STALL_TIMEOUT.max(Duration::from_millis(timeout_ms.into()));
                    (limit, "the client does not read its responses")
                }
            };
            if start.elapsed() >= limit || self.port.is_short_of_memory() {
                return Err(invalid(problem));
            }
        }
    }
}

impl rate_limit::Client for Connection<'_> {
    fn identities(&self) -> Identities {
        let mut all = self.handle.identities.lock().clone();
        all.add(AuthId::ip(self.handle.address.ip()));
        all
    }

    fn checks_acls(&self) -> bool {
        !self.port.config.skip_acl
    }

    fn session_timeout(&self) -> Duration {
        // The handshake may be incomplete.
        let shortest = self.port.config.service.min_session_timeout_ms;
        let timeout_ms = self.handle.stats.lock().timeout_ms.max(shortest);
        Duration::from_millis(timeout_ms.unsigned_abs().into())
    }

    fn now(&self) -> Instant {
        Instant::now()
    }
}

/// The data for which a connection waits on its client.
#[derive(Clone, Copy)]
enum Direction {
    Request,
    Output,
}

/// Builds the error for an oversized request, with its operation and path if they can be read.
async fn too_large(
    frames: &mut Frames<impl AsyncRead + Unpin>,
    length: usize,
    limit: usize,
) -> io::Error {
    let read = timeout(PREFIX_TIMEOUT, frames.take(length.min(PREFIX_BYTES))).await;
    let operation = read.ok().and_then(Result::ok);
    let operation = operation.and_then(|start| jute::peek_operation(&start));
    let what = match operation {
        Some((name, path)) => format!("a {name} of {path}"),
        None => "a message".to_owned(),
    };
    invalid(format!(
        "{what} has {length} bytes, but the limit is {limit}; store less in one znode or one \
        multi, or raise jute.maxbuffer on all servers and clients"
    ))
}

fn is_set_watches(input: &ClientInput) -> bool {
    matches!(
        input,
        ClientInput::Request {
            request: Request::SetWatches(_),
            ..
        }
    )
}

fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}
