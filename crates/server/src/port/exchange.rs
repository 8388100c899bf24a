//! Passes requests and responses between the connections and the event loop.
//!
//! A read can bypass the event loop and use the read view, an immutable copy of the tree and the
//! sessions that the loop published last. Two rules keep this safe. The view is not used while the
//! connection waits for another response, because the read would overtake it. The view also expires
//! if the loop stalls, so that it serves no old data. Its responses need the session's lease like
//! all others, which the connection checks when it writes them.
//!
//! Lock order: the view slot; then `connections`, `stats` and `scheduler`; then the
//! locks of a [`Handle`].
//!
//! Spec: `spec/server/clients.md`.

use super::scheduler::LARGE_RESPONSE_BYTES;
use super::{Clients, ConnectionId};
use crate::port::connection::handle::{self, Handle, Outgoing};
use crate::port::stats::operation::Operation;
use keepright_data::jute;
use keepright_data::znode::ErrorCode::{AuthFailed, SessionClosedRequireSaslAuth};
use keepright_data::znode::SessionId;
use keepright_service::capacity::REFUSED;
use keepright_service::requests::view::{self, View};
use keepright_service::{ClientInput, ClientOutput};
use std::sync::atomic::Ordering;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// The lifetime of a view if connections have their own threads.
const VIEW_TTL: Duration = Duration::from_millis(50);
/// The lifetime of a view if connections share the event loop's thread. It is short, so that reads
/// cannot starve the loop.
const SHARED_THREAD_VIEW_TTL: Duration = Duration::from_millis(2);
/// A view stops serving a batch when its responses reach this size. The remaining requests go to
/// the scheduler.
const MAX_VIEW_BATCH_BYTES: usize = 64 << 10;
/// The capacity that is reserved for each response from a view.
const TYPICAL_RESPONSE_BYTES: usize = 256;
/// The event loop sends its buffered output early when it exceeds this size.
const MAX_BUFFERED_BYTES: usize = 1 << 20;

/// A read view with its expiry time.
pub(super) struct Published {
    view: View,
    until: Instant,
}

/// The inputs that a client sent together.
#[derive(Default)]
pub(super) struct InputBatch {
    pub(super) inputs: Vec<ClientInput>,
    /// Their size on the wire, in bytes.
    pub(super) size: usize,
    /// The memory that the last input holds until its response, if it is a large request.
    pub(super) memory: Option<OwnedSemaphorePermit>,
}

impl InputBatch {
    /// Returns a batch with one input of `size` bytes.
    pub(super) fn of(input: ClientInput, size: usize) -> Self {
        Self {
            inputs: vec![input],
            size,
            memory: None,
        }
    }

    pub(super) fn restores_watches(&self) -> bool {
        self.inputs.iter().any(|input| {
            matches!(
                input,
                ClientInput::Request {
                    request: jute::Request::SetWatches(_),
                    ..
                }
            )
        })
    }
}

/// Client output that is buffered until the end of the current event loop iteration.
#[derive(Default)]
pub(crate) struct OutputBuffer {
    messages: Outgoing,
    /// The recipient of each output.
    recipients: Vec<ConnectionId>,
    size: usize,
}

impl Clients {
    /// Submits a batch. Leading reads are served from the view if possible, and the other inputs
    /// are queued for the event loop. Returns the number of response bytes served from the view.
    pub(super) fn submit(
        &self,
        id: ConnectionId,
        handle: &Handle,
        batch: InputBatch,
        now: Instant,
    ) -> usize {
        let InputBatch {
            mut inputs,
            size,
            memory,
        } = batch;
        {
            let mut server = self.stats.lock();
            let mut stats = handle.stats.lock();
            server.bytes_received += size as u64;
            for input in &inputs {
                stats.on_received(&mut server, Operation::of(input), now);
                stats.usage.on_input(&server.usage, input);
                self.mask.on_input(handle.address, input);
            }
        }
        if let Some(trail) = &handle.trail {
            inputs.iter().for_each(|input| trail.lock().on_input(input));
        }
        let served_bytes = self.serve_from_view(id, handle, &mut inputs, now);
        if !inputs.is_empty() {
            let mut scheduler = self.scheduler.lock();
            scheduler.push_all(id, inputs);
            if let Some(memory) = memory {
                scheduler.hold_for_last(id, memory);
            }
            drop(scheduler);
            self.requested.notify_one();
        }
        served_bytes.unwrap_or(0)
    }

    /// Serves and removes the longest prefix of `inputs` that the view can serve. Returns the
    /// response bytes, or `None` if the view cannot be used.
    fn serve_from_view(
        &self,
        id: ConnectionId,
        handle: &Handle,
        inputs: &mut Vec<ClientInput>,
        now: Instant,
    ) -> Option<usize> {
        let is_plain_read = matches!(inputs.first()?, ClientInput::Request { request, .. } if view::is_plain_read(request));
        // A connection that is idle now stays idle during this call, because only the calling task
        // submits its requests.
        if !is_plain_read || !self.scheduler.lock().is_idle(id) {
            return None;
        }
        let serve = |published: &Published| {
            let session_view = published.view.session_view(id.into());
            let session_view = session_view.filter(|_| now < published.until)?;
            let mut messages = Outgoing {
                outputs: Vec::with_capacity(inputs.len()),
                bytes: Vec::with_capacity(TYPICAL_RESPONSE_BYTES * inputs.len()),
            };
            while messages.bytes.len() < MAX_VIEW_BATCH_BYTES
                && let Some(ClientInput::Request { xid, request }) =
                    inputs.get(messages.outputs.len())
                && let Some(message) = session_view.respond(*xid, request)
            {
                if !matches!(message, ClientOutput::LongRead(_)) {
                    messages.push(message);
                } else if self.push_short_list(&mut messages, &message).is_none() {
                    break;
                }
            }
            inputs.drain(..messages.outputs.len());
            let mut stats = self.stats.lock();
            stats.from_view += messages.outputs.len() as u64;
            let (_, size) = handle.deliver(&messages.outputs, &messages.bytes, &mut stats, now);
            drop(stats);
            self.scheduler.lock().on_output(id, 0, size);
            Some(size)
        };
        self.view_slot.read(serve).flatten()
    }

    /// Waits until a request is ready for the event loop.
    pub(crate) async fn requests(&self) {
        while !self.has_requests() {
            self.requested.notified().await;
        }
    }

    /// Returns whether a request may be ready for the event loop.
    pub fn has_requests(&self) -> bool {
        self.scheduler.lock().is_ready() || !self.renewals.lock().is_empty()
    }

    /// Sets the time after which nothing may be written to a connection, or removes that limit.
    pub(crate) fn set_lease(&self, id: ConnectionId, until: Option<Instant>) {
        if let Some(handle) = self.connections.lock().get(&id) {
            handle.set_lease(until);
        }
    }

    /// Requests a new lease for a connection whose client is ready to receive queued output.
    pub(super) fn request_renewal(&self, handle: &Handle) {
        let session = handle.stats.lock().session;
        self.renewals.lock().push(session);
        self.requested.notify_one();
    }

    /// Returns the sessions that the event loop must renew.
    pub(crate) fn take_renewals(&self) -> Vec<SessionId> {
        std::mem::take(&mut self.renewals.lock())
    }

    /// Returns the next requests for the event loop, which are from one connection.
    ///
    /// `last` is the connection of the previous request and its processing time. `size` estimates
    /// the size of an input's response in bytes.
    pub(crate) fn next_request(
        &self,
        last: Option<(ConnectionId, Duration)>,
        size: impl Fn(&ClientInput) -> usize,
    ) -> Option<(ConnectionId, Vec<ClientInput>)> {
        let mut scheduler = self.scheduler.lock();
        if let Some((connection, took)) = last {
            scheduler.on_served(connection, took);
        }
        scheduler.next_pipeline(size)
    }

    /// Charges a connection for the processing time of the last request in an iteration.
    pub(crate) fn on_served(&self, connection: ConnectionId, took: Duration) {
        self.scheduler.lock().on_served(connection, took);
    }

    /// Buffers output for a connection until the iteration ends. If the buffer grows too large,
    /// sends it at once and withdraws the view for the rest of the iteration.
    pub(crate) fn hold(
        &self,
        buffer: &mut OutputBuffer,
        to: ConnectionId,
        output: ClientOutput,
        now: Instant,
    ) {
        let list = self.push_short_list(&mut buffer.messages, &output);
        let special = list.or_else(|| self.push_error_with_body(&mut buffer.messages, to, &output));
        buffer.size +=
            size_of_val(&output) + special.unwrap_or_else(|| buffer.messages.push(output));
        buffer.recipients.push(to);
        if buffer.size > MAX_BUFFERED_BYTES {
            self.end_iteration(buffer, || None, now);
        }
    }

    /// If `output` is the reply to a failed SASL request or to a refused multi, appends it and
    /// returns its size in bytes.
    fn push_error_with_body(
        &self,
        messages: &mut Outgoing,
        to: ConnectionId,
        output: &ClientOutput,
    ) -> Option<usize> {
        let ClientOutput::Reply { reply, .. } = output else {
            return None;
        };
        let handle = || self.connections.lock().get(&to).cloned();
        let start = messages.bytes.len();
        let bytes = &mut messages.bytes;
        match &reply.result {
            Err(error @ (AuthFailed | SessionClosedRequireSaslAuth))
                if handle()?.has_failed_sasl.load(Relaxed) =>
            {
                jute::reply::append_sasl_failure(bytes, reply.xid, *error);
            }
            Ok(jute::Response::Multi(results))
                if results.contains(&jute::MultiResult::Error(Some(REFUSED)))
                    && !handle()?.is_clickhouse.load(Relaxed) =>
            {
                jute::reply::append_multi_failure(bytes, (reply.xid, reply.zxid), REFUSED, results);
            }
            Ok(_) | Err(_) => return None,
        }
        let end = messages.bytes.len();
        messages.outputs.push((output.clone(), start..end));
        Some(end - start)
    }

    /// If `output` is a list that is too short to be deferred, appends it as an ordinary reply and
    /// returns its size in bytes.
    fn push_short_list(&self, messages: &mut Outgoing, output: &ClientOutput) -> Option<usize> {
        let ClientOutput::LongRead(read) = output else {
            return None;
        };
        let start = messages.bytes.len();
        let reply = self
            .lists
            .append(read, LARGE_RESPONSE_BYTES, &mut messages.bytes)?;
        let session = read.session;
        let end = messages.bytes.len();
        messages
            .outputs
            .push((ClientOutput::Reply { session, reply }, start..end));
        Some(end - start)
    }

    /// Sends the buffered output and publishes the matching read view, as one atomic step.
    pub(crate) fn end_iteration(
        &self,
        buffer: &mut OutputBuffer,
        view: impl FnOnce() -> Option<View>,
        now: Instant,
    ) {
        let published = || {
            let fresh = if self.config.throttling.threads > 0 {
                VIEW_TTL
            } else {
                SHARED_THREAD_VIEW_TTL
            };
            let until = now + fresh;
            view().map(|view| Published { view, until })
        };
        self.view_slot
            .publish(|| self.deliver(buffer, now), published);
        self.limit_events(true);
    }

    /// Sets the bytes that the memory allows for queued events.
    pub(crate) fn set_event_limit(&self, bytes: usize) {
        self.event_limit.store(bytes, Ordering::Relaxed);
    }

    /// Closes connections if their queued events take too much memory.
    pub(super) fn limit_events(&self, includes_readers: bool) {
        let limit = self.event_limit.load(Ordering::Relaxed);
        let limit = if includes_readers { limit } else { limit / 2 };
        if self.event_memory.exceeds(limit) {
            handle::close_furthest_behind(self.connections.lock().values(), includes_readers);
        }
    }

    fn deliver(&self, buffer: &mut OutputBuffer, now: Instant) {
        if buffer.recipients.is_empty() {
            return;
        }
        let connections = self.connections.lock();
        // Hold the scheduler lock, so that a task that a response wakes sees the updated counts.
        let mut stats = self.stats.lock();
        let mut scheduler = self.scheduler.lock();
        buffer.size = 0;
        let Outgoing { outputs, bytes } = &mut buffer.messages;
        let mut end = 0;
        for same in buffer.recipients.chunk_by(PartialEq::eq) {
            let to = same[0];
            let run = &outputs[end..end + same.len()];
            end += run.len();
            // The connection may have closed.
            let Some(handle) = connections.get(&to) else {
                continue;
            };
            for (output, _) in run {
                if let ClientOutput::Connected(response) = output
                    && response.session == SessionId::default()
                {
                    warn_limited!(self, handle.address, "session" => "unknown session: it has expired or belongs to another ensemble");
                }
            }
            let (responses, size) = handle.deliver(run, bytes, &mut stats, now);
            scheduler.on_output(to, responses, size);
            handle.waker.wake_by_ref();
        }
        buffer.recipients.clear();
        outputs.clear();
        bytes.clear();
        bytes.shrink_to(4 * MAX_BUFFERED_BYTES);
    }

    /// Records that `bytes` of a connection's output were written to its socket.
    pub(super) fn on_written(&self, id: ConnectionId, bytes: usize) {
        let mut scheduler = self.scheduler.lock();
        scheduler.on_written(id, bytes);
        if scheduler.is_ready() {
            self.requested.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::port::tests::{CLIENT, clients, handshake};
    use keepright_data::jute::Request;
    use keepright_data::znode::Tree;
    use keepright_service::{Env, Service};
    use keepright_types::{Epoch, ServerId, Zxid};
    use std::sync::Arc;

    const ID: ConnectionId = ConnectionId::FIRST;

    /// Returns a port with one connection, and a view of a service in which it has a session.
    fn port() -> (Arc<Clients>, Arc<Handle>, impl Fn() -> Option<View>) {
        let port = clients("");
        let waker = std::task::Waker::noop().clone();
        let handle = Arc::new(Handle::new(CLIENT, waker, &port.event_memory));
        port.connections.lock().insert(ID, Arc::clone(&handle));

        let config = keepright_service::Config::new(ServerId(1), 1, Duration::from_secs(1));
        let mut service = Service::new(Tree::default(), Zxid::ZERO);
        let env = &mut Env::new(&config);
        service.begin_leading(env, Epoch(1), std::iter::empty());
        let request = handshake();
        let from = [10, 0, 0, 1].into();
        let auth_ids = Vec::new();
        let connect = ClientInput::Connect {
            request,
            from,
            auth_ids,
        };
        service.on_client(env, ID.into(), connect);
        for zxid in (1..).map(|counter| Zxid::new(Epoch(1), counter)) {
            let Some(txn) = service.next_proposal(env, zxid, &Default::default) else {
                break;
            };
            service.apply(env, zxid, &txn);
        }
        (port, handle, move || service.view(&config))
    }

    fn reads(count: usize) -> Vec<ClientInput> {
        let path = "/".to_owned();
        let watch = false;
        let request = Request::Exists { path, watch };
        vec![ClientInput::Request { xid: 1, request }; count]
    }

    #[test]
    fn a_fresh_view_serves_a_bounded_prefix_for_an_idle_connection() {
        let (port, handle, view) = port();
        let left = |count, now| {
            let mut inputs = reads(count);
            port.serve_from_view(ID, &handle, &mut inputs, now);
            inputs.len()
        };
        let start = Instant::now();
        assert_eq!(left(2, start), 2, "no view has been published yet");
        port.end_iteration(&mut OutputBuffer::default(), &view, start);
        assert_eq!(left(2, start), 0);
        assert_eq!(
            left(2, start + SHARED_THREAD_VIEW_TTL),
            2,
            "the view has expired"
        );
        assert_eq!(left(1000, start), 1000 - MAX_VIEW_BATCH_BYTES.div_ceil(88));
        port.scheduler.lock().push(ID, reads(1).remove(0));
        assert_eq!(
            left(2, start),
            2,
            "the reads would overtake a queued request"
        );
    }

    #[test]
    fn large_output_is_sent_early_and_withdraws_the_view() {
        let (port, handle, view) = port();
        let mut buffer = OutputBuffer::default();
        port.view_slot.read(|_| ());
        port.end_iteration(&mut buffer, &view, Instant::now());
        let result = Ok(jute::Response::Path("a".repeat(MAX_BUFFERED_BYTES / 2)));
        let reply = jute::Reply {
            xid: 1,
            zxid: Zxid(1),
            result,
        };
        let session = SessionId(1);
        let output = ClientOutput::Reply { session, reply };
        for (sent, has_view) in [(0, true), (2, false)] {
            port.hold(&mut buffer, ID, output.clone(), Instant::now());
            assert_eq!(handle.stats.lock().sent, sent);
            assert_eq!(port.view_slot.read(|_| ()).is_some(), has_view);
        }
    }
}
