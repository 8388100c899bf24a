//! The half of a connection that sends responses and watch events, in order and within the lease.
//!
//! The actor has checked the session's lease when it produced an output. A pause of the process or a
//! slow client can delay that output beyond the end of the lease, and the read view does not pass
//! through the actor at all. The writer therefore checks the lease again before each write. This is
//! the last check that keeps a client from relying on a lock that it has lost.
//!
//! Spec: `spec/server/clients.md` and `spec/service/leases.md`.

use super::handle::Next;
use super::list_cache::{Built, ListCache};
use super::{Error, STALL_TIMEOUT, Shared, Stall};
use crate::port::limits::memory::Reservation;
use keepright_data::jute::Reply;
use keepright_data::znode::SessionId;
use keepright_service::LongRead;
use keepright_service::requests::long_read::ListParts;
use std::borrow::Cow;
use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// The size up to which a connection copies a cached list on its own thread.
const MAX_COPY_BYTES: usize = 256 << 10;
/// The size of the parts in which a very long list is encoded.
const LIST_PART_BYTES: usize = 64 << 10;
/// A connection whose events take more memory than this takes turns with others to write them.
const MANY_EVENTS_BYTES: usize = 16 << 10;
/// The minimum size of such a turn.
pub(in crate::port) const EVENT_TURN_BYTES: usize = 256 << 10;

/// What a driver must do before it polls the [`Writer`] again.
pub enum Write<'a> {
    /// Write a prefix of these bytes to the socket at once, and call [`Writer::on_written`]. If the
    /// socket is full, discard them and wait until it has space, because the lease may end meanwhile.
    Bytes(Cow<'a, [u8]>),
    /// Wait until the socket has space, and call [`Writer::on_writable`].
    Probe,
    /// Flush the buffer of TLS, and call [`Writer::on_flushed`].
    Flush,
    /// Wait for the waker or the deadline.
    Wait,
    /// Let the other connections on this thread run.
    Yield,
    /// Wait for a turn to write many events.
    Turn,
    /// Run this on another thread, and call [`Writer::on_built`].
    Build(Build),
    /// Close the socket. All output has been written.
    Close,
}

/// The work of building or measuring a long response.
pub struct Build {
    read: Box<LongRead>,
    lists: Arc<ListCache>,
}

/// The result of a [`Build`].
pub struct BuildResult(Built, Reply);

/// The sending half of a [`super::Connection`].
pub struct Writer {
    shared: Shared,
    stage: Stage,
    /// The responses that are being written. The handle has the events before and among them.
    responses: Vec<u8>,
    /// The number of those bytes that the socket has accepted.
    written: usize,
    /// The deferred response, such as a long list of children, that is being built or written.
    deferred: Option<Box<Deferred>>,
    /// The rest of the connection's turn to write events, in bytes.
    credit: usize,
    stall: Option<Stall>,
    /// The end of the last lease for which the writer has requested a renewal.
    renewed: Option<Instant>,
    /// The end of the lease at the last poll, unless it had passed.
    lease: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    Writing,
    /// The writer has output, but the lease has ended at this time.
    Probing(Instant),
    Flushing,
}

struct Deferred {
    session: SessionId,
    /// The estimate of its size, in bytes.
    expected: usize,
    progress: Progress,
    /// The memory for that estimate.
    memory: Option<OwnedSemaphorePermit>,
}

enum Progress {
    AwaitsMemory(Box<LongRead>, Reservation),
    Building,
    /// A part of a very long list has been written, and these follow.
    BetweenParts(ListParts),
    NextPart(ListParts),
    Complete,
}

impl Build {
    /// Does the work, which can take seconds.
    pub fn run(self) -> BuildResult {
        let (built, reply) = self.lists.response(self.read);
        BuildResult(built, reply)
    }
}

impl Writer {
    pub(super) fn new(shared: Shared) -> Self {
        Self {
            shared,
            stage: Stage::Idle,
            responses: Vec::new(),
            written: 0,
            deferred: None,
            credit: 0,
            stall: None,
            renewed: None,
            lease: None,
        }
    }

    /// Returns the next action. `now` must be a fresh reading, because the lease is compared with it.
    ///
    /// # Errors
    /// Fails if output has been discarded, or may never be sent.
    pub fn poll(&mut self, now: Instant) -> Result<Write<'_>, Error> {
        while self.stage == Stage::Idle {
            if let Some(action) = self.take_output(now)? {
                return Ok(action);
            }
        }
        if self.stage == Stage::Flushing {
            self.review_lease(now)?;
            return Ok(Write::Flush);
        }
        let handle = &self.shared.handle;
        if self.credit == 0
            && let queued = handle.event_bytes()
            && queued > MANY_EVENTS_BYTES
        {
            // Without turns, a response would wait until thousands of watchers had filled their
            // sockets. A turn grows with the queue, so that a fast reader does not fall behind.
            self.credit = EVENT_TURN_BYTES.max(queued / 64);
            return Ok(Write::Turn);
        }
        let ended = self.review_lease(now)?;
        let outbox = self.shared.handle.outbox()?;
        match ended {
            None => {
                self.stage = Stage::Writing;
                let responses = &self.responses[self.written..];
                Ok(Write::Bytes(outbox.events.gather(responses)))
            }
            Some(_) if self.renewed == ended => Ok(Write::Wait),
            // A client that neither reads nor sends must cause no renewal.
            Some(end) => {
                self.stage = Stage::Probing(end);
                Ok(Write::Probe)
            }
        }
    }

    /// Starts the wait for the socket, and requests a new lease if the client has sent anything since
    /// the last one ended. Returns the end of the lease if it has passed.
    ///
    /// On a slow link, the socket can stay full for longer than the session timeout. The pings then
    /// wait behind the client's other requests, and the session would expire while the buffered
    /// responses keep the client from noticing.
    ///
    /// Fails if the lease has ended and the actor has closed the connection. The close is the client's
    /// last warning, so it must not wait for the socket.
    fn review_lease(&mut self, now: Instant) -> Result<Option<Instant>, Error> {
        self.stall.get_or_insert(Stall::start(now));
        let handle = &self.shared.handle;
        let mut outbox = handle.outbox()?;
        self.lease = outbox.lease.filter(|end| now < *end);
        let ended = outbox.lease.filter(|end| *end <= now);
        if ended.is_some() && outbox.closes {
            return Err(Error::LeaseEnded);
        }
        outbox.awaits_lease = ended.is_some();
        drop(outbox);
        if handle.is_output_overdue.load(Relaxed) != ended.is_some() {
            handle.is_output_overdue.store(ended.is_some(), Relaxed);
            handle.has_new_bytes.store(false, Relaxed);
            if ended.is_some() {
                handle.waker.wake_by_ref();
            }
        } else if let Some(end) = ended
            && handle.has_new_bytes.swap(false, Relaxed)
        {
            self.renew(end);
        }
        Ok(ended)
    }

    /// Requests one renewal for the lease that has ended at `end`.
    fn renew(&mut self, end: Instant) {
        if self.renewed.replace(end) != Some(end) {
            self.shared.clients.request_renewal(&self.shared.handle);
        }
    }

    /// Records that the socket has accepted `count` of the bytes from the last poll.
    ///
    /// # Errors
    /// Fails if events have been discarded meanwhile.
    pub fn on_written(&mut self, count: usize) -> Result<(), Error> {
        let Shared {
            clients,
            id,
            handle,
        } = &self.shared;
        let responses = handle.outbox()?.advance(count);
        self.stall = None;
        self.credit = self.credit.saturating_sub(count - responses);
        self.written += responses;
        if responses > 0 {
            clients.on_written(*id, responses);
            if handle.is_reader_blocked.load(Relaxed) {
                handle.waker.wake_by_ref();
            }
        }
        if self.written == self.responses.len() {
            self.responses = Vec::new();
            self.written = 0;
            self.stage = if handle.is_secure {
                Stage::Flushing
            } else {
                Stage::Idle
            };
        }
        Ok(())
    }

    /// Requests a new lease, because the client is ready to receive the queued output.
    pub fn on_writable(&mut self) {
        if let Stage::Probing(end) = self.stage {
            self.renew(end);
        }
    }

    /// Records that the socket has all the bytes that were written.
    pub fn on_flushed(&mut self) {
        self.stall = None;
        self.stage = Stage::Idle;
    }

    /// Takes the result of the last [`Write::Build`].
    pub fn on_built(&mut self, BuildResult(built, reply): BuildResult, now: Instant) {
        let Some(mut deferred) = self.deferred.take() else {
            return;
        };
        let (length, progress) = match built {
            Built::Whole(message) => {
                let length = message.len();
                self.start(message);
                (length, Progress::Complete)
            }
            Built::Parts(parts) => (parts.total_bytes(), Progress::NextPart(parts)),
        };
        let Shared {
            clients,
            id,
            handle,
        } = &self.shared;
        let session = deferred.session;
        {
            let mut server = clients.stats.lock();
            let mut stats = handle.stats.lock();
            handle.on_reply(&mut stats, &mut server, session, &reply, length, now);
        }
        clients.scheduler.lock().on_output(*id, 1, length);
        clients.on_written(*id, deferred.expected);
        handle.on_built(length);
        // The reader may wait until this request is complete.
        handle.waker.wake_by_ref();
        deferred.progress = progress;
        self.deferred = Some(deferred);
    }

    /// Returns the time at which to call [`Self::on_timeout`].
    pub fn deadline(&self) -> Option<Instant> {
        let review_at = self.stall?.review_at;
        Some(self.lease.map_or(review_at, |end| end.min(review_at)))
    }

    /// Checks the timeout, after the socket has accepted nothing.
    ///
    /// # Errors
    /// Fails if the client holds memory for too long. It may pause for its session timeout.
    pub fn on_timeout(&mut self, now: Instant) -> Result<(), Error> {
        let Shared {
            clients, handle, ..
        } = &self.shared;
        if let Some(stall) = &mut self.stall
            && stall.take_review(now)
        {
            let may_wait = handle.on_stalled();
            clients.limit_events(false);
            let timeout_ms = handle.stats.lock().timeout_ms.unsigned_abs();
            let limit = STALL_TIMEOUT.max(Duration::from_millis(timeout_ms.into()));
            if !may_wait && stall.is_too_long(now, limit, clients) {
                return Err(Error::client("the client does not read its responses"));
            }
        }
        Ok(())
    }

    /// Moves the next output closer to the socket. Returns an action if the driver is needed.
    fn take_output(&mut self, now: Instant) -> Result<Option<Write<'static>>, Error> {
        if let Some(deferred) = self.deferred.take() {
            drop(self.shared.handle.outbox()?);
            return self.continue_deferred(deferred, now);
        }
        let next = self.shared.handle.outbox()?.take();
        match next {
            Next::Responses(bytes) => self.start(bytes),
            Next::Deferred(read) => {
                let expected = read.size();
                let reservation = self.shared.clients.response_memory.reserve(expected);
                self.deferred = Some(Box::new(Deferred {
                    session: read.session,
                    expected,
                    progress: Progress::AwaitsMemory(read, reservation),
                    memory: None,
                }));
            }
            Next::Close => return Ok(Some(Write::Close)),
            Next::Nothing => {
                self.credit = 0;
                return Ok(Some(Write::Wait));
            }
        }
        Ok(None)
    }

    fn continue_deferred(
        &mut self,
        mut deferred: Box<Deferred>,
        now: Instant,
    ) -> Result<Option<Write<'static>>, Error> {
        let Shared {
            clients, handle, ..
        } = &self.shared;
        let action = match replace(&mut deferred.progress, Progress::Building) {
            Progress::AwaitsMemory(read, mut reservation) => {
                deferred.memory = reservation.poll(&handle.waker);
                let mut copy = Vec::new();
                if deferred.memory.is_none() {
                    deferred.progress = Progress::AwaitsMemory(read, reservation);
                    Some(Write::Wait)
                } else if let Some(reply) = clients.lists.append(&read, MAX_COPY_BYTES, &mut copy) {
                    self.deferred = Some(deferred);
                    self.on_built(BuildResult(Built::Whole(copy), reply), now);
                    return Ok(None);
                } else {
                    let lists = Arc::clone(&clients.lists);
                    Some(Write::Build(Build { read, lists }))
                }
            }
            Progress::Building => Some(Write::Wait),
            Progress::BetweenParts(_) if *clients.must_release.borrow() => {
                let problem = "memory is short, and a long list is unfinished";
                return Err(Error::client(problem));
            }
            Progress::BetweenParts(parts) => {
                deferred.progress = Progress::NextPart(parts);
                Some(Write::Yield)
            }
            Progress::NextPart(mut parts) => {
                self.start(parts.next_part(LIST_PART_BYTES));
                deferred.progress = if parts.is_complete() {
                    Progress::Complete
                } else {
                    Progress::BetweenParts(parts)
                };
                None
            }
            Progress::Complete => return Ok(None),
        };
        self.deferred = Some(deferred);
        Ok(action)
    }

    fn start(&mut self, responses: Vec<u8>) {
        self.responses = responses;
        self.stage = Stage::Writing;
    }
}
