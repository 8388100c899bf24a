//! The half of a connection that decodes, authenticates and submits requests.
//!
//! The reader submits no more requests while the client leaves its responses unread. A request that
//! cannot be decoded closes the connection and never reaches the actor.
//!
//! Spec: `spec/server/clients.md`.
//!
//! Departs from ZooKeeper: D62 and D95 in `spec/deviations.toml`.

use super::frames::Frames;
use super::wrong_protocol::KeeperHandshake;
use super::{Error, STALL_TIMEOUT, Shared, Stall};
use crate::port::auth::{AUTH_FAILURE_DELAY, Admission, Authenticator, EnsembleMatch};
use crate::port::exchange::InputBatch;
use crate::port::limits::memory::Reservation;
use crate::port::limits::rate_limit::{self, Limiter};
use crate::port::limits::throttle::SessionKind;
use crate::port::stats::{LENGTH_PREFIX_BYTES, PING};
use bytes::{BufMut, BytesMut};
use keepright_data::jute::{self, ConnectRequest, Request, Response};
use keepright_data::znode::{AuthId, Identities, SessionId};
use keepright_service::ClientInput;
use std::io;
use std::mem::{replace, take};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// The size limit of a connect request. A typical one has fewer than 100 bytes.
const MAX_CONNECT_BYTES: usize = 1 << 10;
/// The prefix of an oversized request that is read to log its operation and path.
const PREFIX_BYTES: usize = 4 << 10;
/// The timeout for reading that prefix.
const PREFIX_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests above this size need space in the window of their connection, and in the memory for
/// requests. The limits on the number of requests bound the memory of the smaller ones.
const LARGE_REQUEST_BYTES: usize = 4 << 10;
/// The maximum size of the identities of one connection (D261).
const MAX_IDENTITY_BYTES: usize = 1 << 20;
/// The maximum number of requests that are submitted together.
const MAX_BATCH_REQUESTS: usize = 128;
/// A connection yields to the others on its thread after it has served this many bytes from the
/// read view.
const YIELD_AFTER_BYTES: usize = 16 << 10;
/// A connection that has received more than this takes turns with others to decode it.
const MANY_REQUESTS_BYTES: usize = 8 << 10;
/// A blocked reader buffers up to this much, to notice the pings of a client with a slow link.
const MAX_BLOCKED_BYTES: usize = 512 << 10;

/// What a driver must do before it polls the [`Reader`] again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// Nothing. The next poll only needs the current time.
    Continue,
    /// Read from the socket into [`Reader::buffer`], and call [`Reader::on_read`].
    Bytes,
    /// Leave the socket unread, and wait for the waker or the deadline.
    Wait,
    /// Let the other connections on this thread run.
    Yield,
    /// Wait for a turn to decode this number of bytes.
    Turn(usize),
}

/// The receiving half of a [`super::Connection`].
pub struct Reader {
    pub(super) shared: Shared,
    frames: Frames,
    stage: Stage,
    authenticator: Authenticator,
    limiter: Limiter,
    /// The size of the identities that the client has added.
    identity_bytes: usize,
    /// The size of the responses from the read view since the last yield.
    served_bytes: usize,
    /// Whether the driver has waited for a turn to decode the next batch.
    has_turn: bool,
}

/// Large and rare states are boxed, so that an idle connection stays small.
enum Stage {
    /// The connect request must arrive by this time. The identities are from the certificate.
    Handshake(Instant, Vec<AuthId>),
    /// The next message is a request.
    Requests,
    /// The next request has this length, which is large.
    Large(usize, Box<Large>),
    /// A rate limit delays a request.
    Paused(Box<Paused>),
    /// A setWatches is outstanding. A later write would force the service to restore all watches in
    /// one step.
    Restoring,
    /// The next request has this length, which exceeds the limit. Its prefix must arrive by the time.
    Oversized(usize, Instant),
    /// The actor receives this failed authentication at the given time.
    Failing(Box<ClientInput>, Instant),
    /// All further input is ignored until the actor closes the connection.
    Failed,
}

/// What a large request waits for. It reserves memory first, and keeps it until its response.
enum Large {
    Window,
    Memory(Reservation),
    Bytes(Option<OwnedSemaphorePermit>, Option<Stall>),
}

struct Paused {
    batch: InputBatch,
    until: Instant,
    /// Whether a setWatches has preceded the request in its batch.
    restores_watches: bool,
}

impl Reader {
    pub(super) fn new(shared: Shared, auth_ids: Vec<AuthId>, frames: Frames, now: Instant) -> Self {
        let clients = &shared.clients;
        Self {
            frames,
            authenticator: Authenticator::new(&clients.auth, shared.handle.address, &auth_ids),
            stage: Stage::Handshake(now + clients.config.sessionless_timeout, auth_ids),
            limiter: Limiter::new(&clients.rate_limits),
            identity_bytes: 0,
            served_bytes: 0,
            has_turn: false,
            shared,
        }
    }

    /// Submits at most one batch of the buffered requests, and returns what the reader needs next.
    ///
    /// # Errors
    /// Fails if the client has violated the protocol or exceeded a limit.
    pub fn poll(&mut self, now: Instant) -> Result<Read, Error> {
        Ok(match self.poll_stage(now)? {
            Read::Wait if self.must_notice_pings() => Read::Bytes,
            action => action,
        })
    }

    /// Returns whether the reader must buffer bytes although it may submit nothing, whatever it waits
    /// for. After the end of the lease, the writer must learn whether the client still sends.
    fn must_notice_pings(&self) -> bool {
        self.shared.handle.is_output_overdue.load(Relaxed)
            && self.frames.buffered_bytes() < MAX_BLOCKED_BYTES
    }

    fn poll_stage(&mut self, now: Instant) -> Result<Read, Error> {
        match self.stage {
            Stage::Handshake(..) => self.poll_handshake(now),
            Stage::Requests => self.poll_requests(now),
            Stage::Large(..) => self.poll_large(now),
            Stage::Paused(ref paused) if now < paused.until => Ok(self.poll_pings(now)),
            Stage::Failing(_, at) if now < at => Ok(Read::Wait),
            Stage::Paused(_) | Stage::Failing(..) => Ok(self.end_delay(now)),
            Stage::Restoring => {
                if !self.shared.clients.scheduler.lock().is_idle(self.shared.id) {
                    return Ok(Read::Wait);
                }
                self.stage = Stage::Requests;
                Ok(Read::Continue)
            }
            Stage::Oversized(length, _) if self.frames.has(length.min(PREFIX_BYTES)) => {
                Err(self.too_large(length))
            }
            Stage::Oversized(..) => Ok(Read::Bytes),
            Stage::Failed => Ok(Read::Wait),
        }
    }

    /// Returns the space for the next bytes from the socket.
    pub fn buffer(&mut self) -> impl BufMut + '_ {
        let reads_ahead = matches!(self.stage, Stage::Paused(_));
        self.frames.space(reads_ahead)
    }

    /// Records that `count` bytes were added to the buffer. Zero means that the socket has none yet.
    pub fn on_read(&mut self, count: usize) {
        self.frames.on_read(count);
        if count > 0 {
            self.shared.handle.has_new_bytes.store(true, Relaxed);
        }
    }

    /// Returns the error for a stream that the client has ended.
    pub fn on_end(&mut self) -> Error {
        match self.stage {
            Stage::Oversized(length, _) => self.too_large(length),
            _ => Error::Io(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Returns the time at which to call [`Self::on_timeout`] and to poll again.
    pub fn deadline(&self) -> Option<Instant> {
        match &self.stage {
            Stage::Handshake(at, _) | Stage::Oversized(_, at) | Stage::Failing(_, at) => Some(*at),
            Stage::Paused(paused) => Some(paused.until),
            Stage::Large(_, large) => match **large {
                Large::Bytes(_, stall) => stall.map(|it| it.review_at),
                Large::Window | Large::Memory(_) => None,
            },
            Stage::Requests | Stage::Restoring | Stage::Failed => None,
        }
    }

    /// Checks the timeouts, after the socket has had no bytes.
    ///
    /// # Errors
    /// Fails if the client has taken too long to send a message.
    pub fn on_timeout(&mut self, now: Instant) -> Result<(), Error> {
        let clients = &self.shared.clients;
        match self.stage {
            Stage::Handshake(at, _) if now >= at => {
                clients.stats.lock().connects.timed_out += 1;
                Err(Error::client("timed out reading the connect request"))
            }
            Stage::Oversized(length, at) if now >= at => Err(self.too_large(length)),
            Stage::Large(_, ref mut large) => {
                if let Large::Bytes(_, Some(stall)) = &mut **large
                    && stall.take_review(now)
                    && stall.is_too_long(now, STALL_TIMEOUT, clients)
                {
                    return Err(Error::client("timed out reading a large request"));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn poll_handshake(&mut self, now: Instant) -> Result<Read, Error> {
        let Some(length) = self.frames.peek().map(i32::from_be_bytes) else {
            return Ok(Read::Bytes);
        };
        let Ok(length @ ..=MAX_CONNECT_BYTES) = usize::try_from(length) else {
            return Err(Error::Client(format!(
                "not a ZooKeeper client: the first message announces {length} bytes"
            )));
        };
        let Some(message) = self.frames.take(length) else {
            return Ok(Read::Bytes);
        };
        if let Some(unsupported) = KeeperHandshake::of(&message) {
            return Err(Error::Unsupported(unsupported));
        }
        let request = jute::decode_connect(&message)
            .map_err(|error| Error::Client(format!("malformed connect request: {error}")))?;
        let size = LENGTH_PREFIX_BYTES + length;
        let clients = &self.shared.clients;
        if !clients.admits(self.session_kind(&request), now) {
            clients.stats.lock().bytes_received += size as u64;
            let problem = "connection rate limit exceeded (connection_throttle_tokens)";
            return Err(Error::client(problem));
        }
        let Stage::Handshake(_, mut auth_ids) = replace(&mut self.stage, Stage::Requests) else {
            unreachable!("only this stage reads a handshake");
        };
        self.add_identities(&auth_ids);
        if clients.config.skip_acl {
            // `whoAmI` shows this identity, which explains why the client passes every ACL check.
            auth_ids.push(AuthId::new("super", "skipACL"));
        }
        let connect = ClientInput::Connect {
            request,
            from: self.shared.handle.address.ip().to_canonical(),
            auth_ids,
        };
        self.submit(InputBatch::of(connect, size), now);
        Ok(Read::Continue)
    }

    fn poll_requests(&mut self, now: Instant) -> Result<Read, Error> {
        let Some(length) = self.frames.peek().map(i32::from_be_bytes) else {
            return Ok(Read::Bytes);
        };
        let length = usize::try_from(length)
            .map_err(|_| Error::Client(format!("invalid message length {length}")))?;
        if length > self.shared.clients.config.max_request {
            self.shared.clients.stats.lock().too_large += 1;
            self.stage = Stage::Oversized(length, now + PREFIX_TIMEOUT);
            return Ok(Read::Continue);
        }
        let capacity = self.capacity();
        if capacity == 0 {
            return Ok(Read::Wait);
        }
        if length > LARGE_REQUEST_BYTES {
            self.stage = Stage::Large(length, Box::new(Large::Window));
            return Ok(Read::Continue);
        }
        let received = self.frames.buffered_bytes() - LENGTH_PREFIX_BYTES;
        if !take(&mut self.has_turn) && received > MANY_REQUESTS_BYTES {
            self.has_turn = true;
            return Ok(Read::Turn(received.min(length + MANY_REQUESTS_BYTES)));
        }
        match self.frames.take(length) {
            Some(first) => self.submit_batch(first, capacity.min(MAX_BATCH_REQUESTS), None, now),
            None => Ok(Read::Bytes),
        }
    }

    fn poll_large(&mut self, now: Instant) -> Result<Read, Error> {
        let Stage::Large(length, ref mut large) = self.stage else {
            unreachable!("only this stage reads a large request");
        };
        let Shared {
            clients,
            id,
            handle,
        } = &self.shared;
        match &mut **large {
            Large::Window => {
                if !clients.scheduler.lock().has_window_for(*id, length) {
                    handle.is_reader_blocked.store(true, Relaxed);
                    return Ok(Read::Wait);
                }
                **large = Large::Memory(clients.request_memory.reserve(length));
                Ok(Read::Continue)
            }
            Large::Memory(reservation) => {
                let Some(memory) = reservation.poll(&handle.waker) else {
                    return Ok(Read::Wait);
                };
                **large = Large::Bytes(Some(memory), None);
                Ok(Read::Turn(length))
            }
            Large::Bytes(memory, stall) => {
                let Some(message) = self.frames.take(length) else {
                    stall.get_or_insert(Stall::start(now));
                    return Ok(Read::Bytes);
                };
                let memory = memory.take();
                self.stage = Stage::Requests;
                self.submit_batch(message, 1, memory, now)
            }
        }
    }

    /// Submits a ping during a pause. Some clients disconnect if a ping has no response, even while
    /// they receive other responses.
    fn poll_pings(&mut self, now: Instant) -> Read {
        let before = self.frames.buffered_bytes();
        if self.capacity() == 0 {
            Read::Wait
        } else if self.frames.take_ping() {
            let ping = ClientInput::Request {
                xid: PING,
                request: Request::Ping,
            };
            let size = before - self.frames.buffered_bytes();
            self.submit(InputBatch::of(ping, size), now);
            Read::Yield
        } else if self.limiter.may_read_ahead(before) {
            Read::Bytes
        } else {
            Read::Wait
        }
    }

    /// Submits the input that a rate limit or a failed authentication has delayed.
    fn end_delay(&mut self, now: Instant) -> Read {
        match replace(&mut self.stage, Stage::Failed) {
            Stage::Paused(paused) => self.end_batch(paused.batch, paused.restores_watches, now),
            Stage::Failing(failure, _) => {
                self.submit(InputBatch::of(*failure, 0), now);
                Read::Wait
            }
            _ => unreachable!("no other stage delays an input"),
        }
    }

    /// Submits `first` together with the small requests that are buffered behind it.
    fn submit_batch(
        &mut self,
        first: BytesMut,
        max_requests: usize,
        memory: Option<OwnedSemaphorePermit>,
        now: Instant,
    ) -> Result<Read, Error> {
        let small = LARGE_REQUEST_BYTES.min(self.shared.clients.config.max_request);
        let mut batch = InputBatch::default();
        let expected = 1 + self.frames.buffered_bytes() / (LENGTH_PREFIX_BYTES + first.len());
        batch.inputs.reserve(expected.min(max_requests));
        let mut first = Some(first);
        while batch.inputs.len() < max_requests
            && let Some(message) = first.take().or_else(|| self.frames.take_up_to(small))
        {
            batch.size += LENGTH_PREFIX_BYTES + message.len();
            let input = match self.admit(&message) {
                Ok(failure @ ClientInput::Auth { result: Err(_), .. }) => {
                    self.submit(batch, now);
                    self.shared.clients.stats.lock().connects.auth_failures += 1;
                    self.stage = Stage::Failing(Box::new(failure), now + AUTH_FAILURE_DELAY);
                    return Ok(Read::Wait);
                }
                Ok(input) => input,
                Err(error) => {
                    self.submit(batch, now);
                    return Err(error);
                }
            };
            let pause = self.limiter.charge(&input, &self.shared, now);
            if !pause.is_zero() {
                self.stage = Stage::Paused(Box::new(Paused {
                    batch: InputBatch {
                        memory,
                        ..InputBatch::of(input, 0)
                    },
                    until: now + pause,
                    restores_watches: batch.restores_watches(),
                }));
                self.submit(batch, now);
                let session = self.shared.handle.stats.lock().session;
                self.shared.clients.stats.lock().usage.on_pause(session);
                return Ok(Read::Continue);
            }
            batch.inputs.push(input);
        }
        Ok(self.end_batch(InputBatch { memory, ..batch }, false, now))
    }

    /// Submits the last part of a batch, and selects the next stage.
    fn end_batch(&mut self, batch: InputBatch, restores_watches: bool, now: Instant) -> Read {
        self.stage = if restores_watches || batch.restores_watches() {
            Stage::Restoring
        } else {
            Stage::Requests
        };
        self.submit(batch, now);
        if self.limiter.end_read_ahead(self.frames.buffered_bytes()) {
            self.frames.shrink();
        }
        if self.served_bytes <= YIELD_AFTER_BYTES {
            return Read::Continue;
        }
        self.served_bytes = 0;
        Read::Yield
    }

    fn submit(&mut self, batch: InputBatch, now: Instant) {
        let Shared {
            clients,
            id,
            handle,
        } = &self.shared;
        self.served_bytes += clients.submit(*id, handle, batch, now);
    }

    /// Returns the number of requests that the connection may submit. This applies backpressure to a
    /// client with too many outstanding requests or unread responses.
    fn capacity(&self) -> usize {
        let Shared {
            clients,
            id,
            handle,
        } = &self.shared;
        let capacity = clients.scheduler.lock().read_capacity(*id);
        let is_blocked = capacity == 0;
        if handle.is_reader_blocked.load(Relaxed) != is_blocked {
            handle.is_reader_blocked.store(is_blocked, Relaxed);
            clients.stats.lock().read_pauses += u64::from(is_blocked);
        }
        capacity
    }

    /// Decodes a message and passes it through the authenticator.
    fn admit(&mut self, message: &[u8]) -> Result<ClientInput, Error> {
        let Shared {
            clients, handle, ..
        } = &self.shared;
        let (xid, request) = jute::decode_request_in(clients.config.dialect(), message)
            .map_err(|error| Error::Client(format!("malformed request: {error}")))?;
        let is_sasl = matches!(request, Request::Sasl { .. });
        if matches!(&request, Request::GetData { path, .. } if path.starts_with("/keeper/")) {
            handle.is_clickhouse.store(true, Relaxed);
        }
        let (auth_ids, result) = match self.authenticator.admit(request) {
            Admission::Request(request) => return Ok(ClientInput::Request { xid, request }),
            Admission::Authentication { auth_ids, result } => (auth_ids, result),
            Admission::Ensemble(found) => {
                clients.stats.lock().connects.on_ensemble_check(found);
                if found == EnsembleMatch::Other {
                    let problem = "the client expects another ensemble (ensembleAuthName)";
                    return Err(Error::client(problem));
                }
                (Vec::new(), Ok(Response::Empty))
            }
        };
        if is_sasl && result.is_err() {
            handle.has_failed_sasl.store(true, Relaxed);
        }
        self.identity_bytes += self.add_identities(&auth_ids);
        if self.identity_bytes > MAX_IDENTITY_BYTES {
            let problem = "the client has added over 1 MiB of identities";
            return Err(Error::client(problem));
        }
        self.limiter.on_new_identity();
        Ok(ClientInput::Auth {
            xid,
            auth_ids,
            result,
        })
    }

    /// Records identities of the client, and returns the size of those that are new.
    fn add_identities(&self, ids: &[AuthId]) -> usize {
        let mut identities = self.shared.handle.identities.lock();
        let new = ids.iter().filter(|id| !identities.contains(id));
        let bytes = new.map(|it| it.id.len()).sum();
        ids.iter().for_each(|id| identities.add(id.clone()));
        bytes
    }

    /// Classifies a connect request for the connection throttle.
    fn session_kind(&self, request: &ConnectRequest) -> SessionKind {
        let is_new = request.session == SessionId::default();
        match (is_new, self.shared.clients.config.service.local_sessions) {
            (false, _) => SessionKind::Renewed,
            (true, false) => SessionKind::Global,
            (true, true) => SessionKind::Local,
        }
    }

    /// Builds the error for an oversized request, with its operation and path if they have arrived.
    fn too_large(&mut self, length: usize) -> Error {
        let limit = self.shared.clients.config.max_request;
        let prefix = self.frames.take(length.min(PREFIX_BYTES));
        let what = match prefix.and_then(|it| jute::peek_operation(&it)) {
            Some((name, path)) => format!("a {name} of {path}"),
            None => "a message".to_owned(),
        };
        Error::Client(format!(
            "{what} has {length} bytes, but the limit is {limit}; store less in one znode or one \
            multi, or raise jute.maxbuffer on all servers and clients"
        ))
    }
}

impl rate_limit::Client for Shared {
    fn identities(&self) -> Identities {
        let mut all = self.handle.identities.lock().clone();
        all.add(AuthId::ip(self.handle.address.ip()));
        all
    }

    fn checks_acls(&self) -> bool {
        !self.clients.config.skip_acl
    }

    fn session_timeout(&self) -> Duration {
        // The handshake may be incomplete.
        let shortest = self.clients.config.service.min_session_timeout_ms;
        let timeout_ms = self.handle.stats.lock().timeout_ms.max(shortest);
        Duration::from_millis(timeout_ms.unsigned_abs().into())
    }
}
