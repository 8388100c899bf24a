//! The request scheduler, which decides whose request the actor handles next.
//!
//! Each connection has its own FIFO queue. The connection that has used the least server time goes
//! first (start-time fair queuing), so an expensive request delays only its own client's later
//! requests, and no connection starves.
//!
//! Each connection has one *window* of bytes. Its large requests, the estimates of its large
//! responses and its unread output all count toward it. A message that does not fit waits until the
//! window is empty, so a message of any size can pass. An estimate can be too low, so no request is
//! scheduled while its client has too much unread output. A read that has to wait inside the
//! service is the service's concern: see [`keepright_service::LongRead`].
//!
//! Spec: `spec/server/clients.md`.

use super::ConnectionId;
use foldhash::HashMap;
use keepright_data::jute::Request;
use keepright_service::ClientInput;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// A response above this size needs space in the window of its connection.
pub const LARGE_RESPONSE_BYTES: usize = keepright_service::requests::view::MAX_RESPONSE_BYTES;
/// The maximum number of outstanding requests of one connection.
const MAX_OUTSTANDING: usize = 500;
/// For each group of this many outstanding requests, a connection leaves one request of the global
/// limit to the others. Busy connections thus converge to equal shares, whichever came first.
const OUTSTANDING_PER_RESERVED: usize = 16;
/// The server neither reads nor schedules the requests of a connection that has this much unread
/// output.
const MAX_UNREAD_BYTES: usize = 1 << 20;
/// The number of windows that fit in the buffer.
const WINDOWS_PER_BUFFER: usize = 8;
/// The server time that open connections may use before a closed connection is cleaned up. Cleanup
/// can be expensive, for example with thousands of watches.
const CLEANUP_DELAY: Duration = Duration::from_millis(100);

/// The limit on the [work](work_of) in one pipeline, for which other connections have to wait.
const MAX_PIPELINE_WORK: usize = 128;

/// Estimates the work of a request, in operations on one small znode. Returns `usize::MAX` if the
/// work has no simple bound.
fn work_of(request: &Request) -> usize {
    match request {
        Request::Create {
            path, data, acl, ..
        } => acl.len().max(1) + (path.len() + data.len()) / 512,
        Request::SetData { path, data, .. } => 1 + (path.len() + data.len()) / 512,
        Request::Delete { path, .. }
        | Request::Check { path, .. }
        | Request::Exists { path, .. }
        | Request::GetData { path, .. } => 1 + path.len() / 512,
        Request::Multi(parts) => parts.iter().map(work_of).fold(1, usize::saturating_add),
        _ => usize::MAX,
    }
}

/// The queued requests of all connections, with the counts that drive backpressure.
#[derive(Debug, Default)]
pub struct Scheduler {
    queues: HashMap<ConnectionId, Queue>,
    /// The connections that have a request to schedule, ordered by virtual time.
    ready: BTreeSet<(Duration, ConnectionId)>,
    /// The connections whose large response waits for the total unread output to shrink, in
    /// the same order. They are taken one at a time, so free memory wakes only those that it
    /// serves.
    blocked: BTreeSet<(Duration, ConnectionId)>,
    /// The virtual time of the request that was scheduled last. A connection that becomes active
    /// starts no earlier than this.
    now: Duration,
    /// Above this total of outstanding requests, each connection may have only one. Zero means no
    /// limit.
    global_limit: usize,
    /// The maximum number of requests in the actor at a time. Zero means no limit.
    max_in_flight: usize,
    /// Large responses are paused while all connections together have this much unread output.
    buffer_bytes: usize,
    /// The requests that are queued or in the actor.
    outstanding: usize,
    /// The requests that are in the actor.
    in_flight: usize,
    /// The unread output of all connections, in bytes.
    unread_bytes: usize,
    /// The requests that reached the front of their queue after their client had disconnected.
    pub stale: u64,
    /// The stale requests that were skipped.
    pub dropped: u64,
}

/// The queue of one connection.
#[derive(Debug, Default)]
struct Queue {
    inputs: VecDeque<ClientInput>,
    /// The connection's virtual time, which advances by the server time that it uses.
    virtual_time: Duration,
    in_flight: usize,
    /// The output that the client has not read, in bytes.
    unread_bytes: usize,
    is_closed: bool,
    /// The number of requests that have their response.
    completed: usize,
    /// The parts of the window that requests hold until their response, by their number.
    claims: BTreeMap<usize, Claim>,
    /// The sum of those parts, in bytes.
    claimed_bytes: usize,
}

#[derive(Debug, Default)]
struct Claim {
    bytes: usize,
    /// The request's part of the server's memory for requests.
    memory: Option<OwnedSemaphorePermit>,
}

impl Queue {
    fn outstanding(&self) -> usize {
        self.inputs.len() + self.in_flight
    }

    /// Adds `bytes` to the claim of the outstanding request at `position`, which starts at 1.
    fn claim(&mut self, position: usize, bytes: usize) -> &mut Claim {
        self.claimed_bytes += bytes;
        let claim = self.claims.entry(self.completed + position).or_default();
        claim.bytes += bytes;
        claim
    }

    fn complete(&mut self, responses: usize) {
        self.in_flight -= responses;
        self.completed += responses;
        while let Some(first) = self.claims.first_entry()
            && *first.key() <= self.completed
        {
            self.claimed_bytes -= first.remove().bytes;
        }
    }

    fn fits(&self, bytes: usize, window: usize) -> bool {
        bytes <= window.saturating_sub(self.claimed_bytes + self.unread_bytes)
    }

    /// Returns whether the first queued request may have a response of `bytes`. The requests behind
    /// it must not delay it, even if they fill the window.
    fn may_respond(&self, bytes: usize, window: usize) -> bool {
        self.fits(bytes, window) || (self.in_flight == 0 && self.unread_bytes == 0)
    }
}

impl Scheduler {
    /// Creates a scheduler. `global_limit` is `globalOutstandingLimit`, and `max_in_flight` is
    /// `request_throttle_max_requests`. Zero disables these two limits. `buffer_bytes` is the memory
    /// for unread output, of which the window of a connection is an eighth.
    pub fn new(global_limit: usize, max_in_flight: usize, buffer_bytes: usize) -> Self {
        Self {
            global_limit,
            max_in_flight,
            buffer_bytes,
            ..Self::default()
        }
    }

    fn window(&self) -> usize {
        self.buffer_bytes / WINDOWS_PER_BUFFER
    }

    /// Returns whether the server may read a large request of `bytes` from a connection.
    pub fn has_window_for(&self, id: ConnectionId, bytes: usize) -> bool {
        let queue = self.queues.get(&id);
        queue.is_none_or(|it| it.outstanding() == 0 || it.fits(bytes, self.window()))
    }

    /// Lets the last queued request of a connection hold `memory` until its response. Each permit
    /// is one byte.
    pub fn hold_for_last(&mut self, id: ConnectionId, memory: OwnedSemaphorePermit) {
        if let Some(queue) = self.queues.get_mut(&id) {
            let position = queue.outstanding();
            let claim = queue.claim(position, memory.num_permits());
            claim.memory = Some(memory);
        }
    }

    /// Queues an input of an open connection.
    pub fn push(&mut self, id: ConnectionId, input: ClientInput) {
        self.push_all(id, vec![input]);
    }

    /// Queues several inputs of an open connection.
    pub fn push_all(&mut self, id: ConnectionId, inputs: Vec<ClientInput>) {
        let queue = self.queues.entry(id).or_default();
        if queue.inputs.is_empty() {
            queue.virtual_time = queue.virtual_time.max(self.now);
        }
        self.outstanding += inputs.len();
        queue.inputs.extend(inputs);
        self.make_ready(id);
    }

    /// Records that a connection has closed. Its queued requests are still executed, except for
    /// reads with a large response.
    pub fn on_closed(&mut self, id: ConnectionId) {
        let queue = self.queues.entry(id).or_default();
        self.outstanding -= queue.outstanding();
        self.in_flight -= queue.in_flight;
        self.unread_bytes -= queue.unread_bytes;
        queue.is_closed = true;
        self.ready.remove(&(queue.virtual_time, id));
        self.blocked.remove(&(queue.virtual_time, id));
        queue.virtual_time = queue.virtual_time.max(self.now) + CLEANUP_DELAY;
        queue.inputs.push_back(ClientInput::Disconnected);
        self.make_ready(id);
    }

    fn make_ready(&mut self, id: ConnectionId) {
        if let Some(queue) = self.queues.get(&id)
            && !queue.inputs.is_empty()
        {
            self.blocked.remove(&(queue.virtual_time, id));
            self.ready.insert((queue.virtual_time, id));
        }
    }

    /// Returns whether [`Self::next`] may return an input.
    pub fn is_ready(&self) -> bool {
        let may_go = self.max_in_flight == 0 || self.in_flight < self.max_in_flight;
        may_go && (!self.ready.is_empty() || self.first_unblocked().is_some())
    }

    /// Returns the first blocked connection if there is memory for its response.
    fn first_unblocked(&self) -> Option<&(Duration, ConnectionId)> {
        self.blocked.first().filter(|_| !self.is_full())
    }

    /// Removes the connection with the least virtual time among those that may proceed.
    fn pop_first(&mut self) -> Option<(Duration, ConnectionId)> {
        match self.first_unblocked() {
            Some(first) if self.ready.first().is_none_or(|it| first < it) => {
                self.blocked.pop_first()
            }
            _ => self.ready.pop_first(),
        }
    }

    /// Returns the next input. `size` estimates the size of an input's response in bytes. The
    /// caller must call [`Self::on_served`] afterwards, which makes the connection eligible again.
    pub fn next(
        &mut self,
        size: impl Fn(&ClientInput) -> usize,
    ) -> Option<(ConnectionId, ClientInput)> {
        let window = self.window();
        while self.is_ready()
            && let Some((virtual_time, id)) = self.pop_first()
        {
            let Some(queue) = self.queues.get_mut(&id) else {
                continue;
            };
            let bytes = queue.inputs.front().map_or(0, &size);
            let is_large = bytes > LARGE_RESPONSE_BYTES;
            let is_backed_up = queue.unread_bytes >= MAX_UNREAD_BYTES;
            if !queue.is_closed && (is_backed_up || is_large && !queue.may_respond(bytes, window)) {
                continue; // `on_written` reschedules the connection.
            }
            if is_large && !queue.is_closed && self.unread_bytes >= self.buffer_bytes {
                self.blocked.insert((virtual_time, id));
                continue;
            }
            let Some(input) = queue.inputs.pop_front() else {
                continue;
            };
            if !queue.is_closed {
                self.now = virtual_time;
            }
            if matches!(input, ClientInput::Disconnected) {
                self.queues.remove(&id);
            } else if !queue.is_closed {
                queue.in_flight += 1;
                self.in_flight += 1;
                if is_large {
                    queue.claim(queue.in_flight, bytes.min(window));
                }
            } else if is_large {
                self.stale += 1;
                self.dropped += 1;
                self.make_ready(id);
                continue; // The client has gone, so the response would be wasted.
            } else {
                self.stale += 1;
            }
            return Some((id, input));
        }
        None
    }

    /// Returns the next input like [`Self::next`]. If it is a cheap request, also returns the cheap
    /// requests that follow it on its connection, so that the actor can handle them in one step.
    pub fn next_pipeline(
        &mut self,
        size: impl Fn(&ClientInput) -> usize,
    ) -> Option<(ConnectionId, Vec<ClientInput>)> {
        let (id, first) = self.next(&size)?;
        let queue = self.queues.get_mut(&id);
        let Some(queue) = queue.filter(|it| !it.is_closed && !it.inputs.is_empty()) else {
            return Some((id, vec![first]));
        };
        let capacity = match self.max_in_flight {
            0 => usize::MAX,
            limit => limit - self.in_flight,
        };
        let mut work = 0_usize;
        let mut response_bytes = 0_usize;
        let mut fits = |input: &ClientInput| {
            let ClientInput::Request { request, .. } = input else {
                return false;
            };
            work = work.saturating_add(work_of(request));
            response_bytes = response_bytes.saturating_add(size(input));
            work <= MAX_PIPELINE_WORK && response_bytes <= LARGE_RESPONSE_BYTES
        };
        let others = queue
            .inputs
            .iter()
            .take(if fits(&first) { capacity } else { 0 });
        let count = others.take_while(|input| fits(input)).count();
        queue.in_flight += count;
        self.in_flight += count;
        Some((
            id,
            std::iter::once(first)
                .chain(queue.inputs.drain(..count))
                .collect(),
        ))
    }

    /// Charges a connection for the time that the actor spent on its last input.
    pub fn on_served(&mut self, id: ConnectionId, took: Duration) {
        if let Some(queue) = self.queues.get_mut(&id) {
            queue.virtual_time += took;
            if queue.inputs.is_empty() {
                // An idle connection keeps no buffer.
                queue.inputs = VecDeque::new();
            }
            self.make_ready(id);
        }
    }

    /// Records `bytes` of new output for a connection, which complete `responses` requests.
    pub fn on_output(&mut self, id: ConnectionId, responses: usize, bytes: usize) {
        if let Some(queue) = self.queues.get_mut(&id).filter(|queue| !queue.is_closed) {
            let responses = responses.min(queue.in_flight);
            queue.complete(responses);
            queue.unread_bytes += bytes;
            self.in_flight -= responses;
            self.outstanding -= responses;
            self.unread_bytes += bytes;
        }
    }

    /// Records that `bytes` of a connection's output were written to its socket. The scheduler
    /// treats them as read by the client.
    pub fn on_written(&mut self, id: ConnectionId, bytes: usize) {
        if let Some(queue) = self.queues.get_mut(&id).filter(|queue| !queue.is_closed) {
            let bytes = bytes.min(queue.unread_bytes);
            queue.unread_bytes -= bytes;
            self.unread_bytes -= bytes;
            self.make_ready(id);
        }
    }

    /// Returns the number of connections that have a queue.
    pub fn count(&self) -> usize {
        self.queues.len()
    }

    /// Returns the number of queued requests.
    pub fn waiting(&self) -> usize {
        self.outstanding - self.in_flight
    }

    /// Returns how many more requests the server may read from a connection.
    pub fn read_capacity(&self, id: ConnectionId) -> usize {
        let queue = self.queues.get(&id);
        let (outstanding, unread_bytes) =
            queue.map_or((0, 0), |queue| (queue.outstanding(), queue.unread_bytes));
        let global_capacity = match self.global_limit {
            0 => MAX_OUTSTANDING,
            global_limit => (global_limit + 1)
                .saturating_sub(self.outstanding + outstanding / OUTSTANDING_PER_RESERVED),
        };
        let read_capacity = global_capacity.max(usize::from(outstanding == 0));
        if unread_bytes < MAX_UNREAD_BYTES {
            read_capacity.min(MAX_OUTSTANDING.saturating_sub(outstanding))
        } else {
            0
        }
    }

    /// Returns whether the server may read another request from a connection.
    pub fn may_read(&self, id: ConnectionId) -> bool {
        self.read_capacity(id) > 0
    }

    /// Returns whether a connection has no outstanding request.
    pub fn is_idle(&self, id: ConnectionId) -> bool {
        self.queues
            .get(&id)
            .is_none_or(|queue| queue.outstanding() == 0)
    }

    /// Returns whether large responses are paused because of too much unread output.
    pub fn is_full(&self) -> bool {
        self.unread_bytes >= self.buffer_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BUFFER_BYTES: usize = 32 << 20;
    const MILLISECOND: Duration = Duration::from_millis(1);

    fn connection(n: u64) -> ConnectionId {
        ConnectionId(n)
    }

    /// Returns a request whose response will have `size` bytes.
    fn request(size: usize) -> ClientInput {
        let request = Request::Unimplemented(0);
        let xid = size as i32;
        ClientInput::Request { xid, request }
    }

    fn size(input: &ClientInput) -> usize {
        match input {
            ClientInput::Request { xid, .. } => *xid as usize,
            _ => 0,
        }
    }

    /// Schedules the next request, charges one millisecond, and returns its connection. The request
    /// stays outstanding.
    fn serve(scheduler: &mut Scheduler) -> Option<u64> {
        let (id, _) = scheduler.next(size)?;
        scheduler.on_served(id, MILLISECOND);
        Some(id.0)
    }

    #[test]
    fn a_late_connection_gets_its_share_of_the_global_limit() {
        let mut scheduler = Scheduler::new(300, 0, BUFFER_BYTES);
        let ids = [1, 2, 3].map(ConnectionId);
        let ping = ClientInput::Request {
            xid: -2,
            request: Request::Ping,
        };
        for id in ids.repeat(300) {
            scheduler.on_output(id, 1, 0);
            scheduler.push_all(id, vec![ping.clone(); scheduler.read_capacity(id)]);
            while let Some((id, _)) = scheduler.next(|_| 0) {
                scheduler.on_served(id, Duration::ZERO);
            }
        }
        let shares = ids.map(|id| scheduler.queues[&id].outstanding());
        assert!(shares.iter().all(|it| *it >= 80), "{shares:?}");
    }

    #[test]
    fn a_pipeline_ends_at_each_limit() {
        let lengths = |max_in_flight, inputs: Vec<ClientInput>| {
            let mut scheduler = Scheduler::new(0, max_in_flight, BUFFER_BYTES);
            scheduler.push_all(connection(1), inputs);
            Vec::from_iter(std::iter::from_fn(|| {
                let (id, inputs) = scheduler.next_pipeline(size)?;
                scheduler.on_served(id, MILLISECOND);
                scheduler.on_output(id, inputs.len(), 0);
                Some(inputs.len())
            }))
        };
        let cheap = |size: usize| {
            let xid = size as i32;
            let path = "/a".to_owned();
            let watch = false;
            let request = Request::GetData { path, watch };
            ClientInput::Request { xid, request }
        };
        assert_eq!(lengths(0, vec![cheap(0); 130]), [MAX_PIPELINE_WORK, 2]);
        assert_eq!(lengths(3, vec![cheap(0); 5]), [3, 2]);
        assert_eq!(lengths(0, vec![cheap(LARGE_RESPONSE_BYTES / 2); 3]), [2, 1]);
        assert_eq!(
            lengths(0, vec![cheap(0), cheap(0), request(0), cheap(0)]),
            [2, 1, 1]
        );
    }

    #[test]
    fn the_connection_with_the_least_server_time_goes_first() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        for _ in 0..100 {
            scheduler.push(connection(1), request(0));
        }
        assert_eq!(
            [serve(&mut scheduler), serve(&mut scheduler)],
            [Some(1), Some(1)]
        );
        scheduler.push(connection(2), request(0));
        scheduler.push(connection(2), request(0));
        scheduler.push(connection(3), request(0));
        let order: Vec<_> = (0..5).filter_map(|_| serve(&mut scheduler)).collect();
        assert_eq!(order, [2, 3, 1, 2, 1]);
    }

    #[test]
    fn a_new_connection_gets_no_credit_for_earlier_time() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        for _ in 0..100 {
            scheduler.push(connection(1), request(0));
            serve(&mut scheduler);
        }
        for _ in 0..3 {
            scheduler.push(connection(1), request(0));
            scheduler.push(connection(2), request(0));
        }
        let order: Vec<_> = (0..6).filter_map(|_| serve(&mut scheduler)).collect();
        assert_eq!(order, [2, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn a_client_that_does_not_read_holds_only_one_window() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        for _ in 0..200 {
            scheduler.push(connection(1), request(3_000_000));
        }
        assert_eq!(serve(&mut scheduler), Some(1));
        assert_eq!(
            serve(&mut scheduler),
            None,
            "the first request is outstanding"
        );
        scheduler.on_output(connection(1), 1, 3_000_000);
        assert!(!scheduler.may_read(connection(1)));
        scheduler.on_written(connection(1), 1_000_000);
        assert_eq!(serve(&mut scheduler), None);
        scheduler.push(connection(2), request(3_000_000));
        assert_eq!(serve(&mut scheduler), Some(2), "others are served");
        scheduler.on_written(connection(1), 1_999_999);
        assert_eq!(serve(&mut scheduler), Some(1));
    }

    #[test]
    fn large_requests_and_responses_share_one_window() {
        let id = connection(1);
        let mut scheduler = Scheduler::new(0, 0, 8_000_000);
        let memory = std::sync::Arc::new(tokio::sync::Semaphore::new(1_000_000));
        while scheduler.has_window_for(id, 300_000) {
            scheduler.push(id, request(0));
            scheduler.hold_for_last(id, memory.clone().try_acquire_many_owned(300_000).unwrap());
        }
        (0..9).for_each(|_| scheduler.push(id, request(40_000)));
        assert_eq!(std::iter::from_fn(|| serve(&mut scheduler)).count(), 3 + 2);
        scheduler.on_output(id, 1, 20);
        assert_eq!(memory.available_permits(), 400_000);
        scheduler.on_written(id, 20);
        assert_eq!(std::iter::from_fn(|| serve(&mut scheduler)).count(), 7);
        scheduler.on_closed(id);
        while scheduler.next(size).is_some() {}
        assert_eq!(memory.available_permits(), 1_000_000);
    }

    #[test]
    fn requests_wait_after_a_response_that_was_larger_than_its_estimate() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        (0..2).for_each(|_| scheduler.push(connection(1), request(0)));
        assert_eq!(serve(&mut scheduler), Some(1));
        scheduler.on_output(connection(1), 1, MAX_UNREAD_BYTES);
        assert_eq!(serve(&mut scheduler), None);
        scheduler.on_written(connection(1), 1);
        assert_eq!(serve(&mut scheduler), Some(1));
    }
    #[test]
    fn the_total_unread_output_is_bounded() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        for n in 0..1000 {
            scheduler.push(connection(n), request(1 << 20));
        }
        let mut served = 0;
        while let Some(n) = serve(&mut scheduler) {
            scheduler.on_output(connection(n), 1, 1 << 20);
            served += 1;
        }
        assert_eq!((served, scheduler.is_full()), (BUFFER_BYTES >> 20, true));
        for _ in 0..2 {
            scheduler.push(connection(1000), request(LARGE_RESPONSE_BYTES));
            assert_eq!(
                serve(&mut scheduler),
                Some(1000),
                "small responses continue"
            );
        }
        scheduler.on_written(connection(7), 1 << 20);
        assert!(serve(&mut scheduler).is_some());
        scheduler.on_closed(connection(8));
        assert!(serve(&mut scheduler).is_some());
        let left = (0..=1000).filter(|n| *n != 8);
        left.for_each(|n| scheduler.on_closed(connection(n)));
        assert_eq!(
            (
                scheduler.outstanding,
                scheduler.in_flight,
                scheduler.unread_bytes
            ),
            (0, 0, 0)
        );
    }

    #[test]
    fn free_memory_wakes_only_the_clients_that_it_can_serve() {
        const CLIENTS: u64 = 500;
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        (0..CLIENTS).for_each(|n| scheduler.push(connection(n), request(BUFFER_BYTES)));
        let examined = std::cell::Cell::new(0);
        let counted = |input: &ClientInput| {
            examined.set(examined.get() + 1);
            size(input)
        };
        for id in (0..CLIENTS).map(connection) {
            assert_eq!(scheduler.next(counted).unwrap().0, id);
            scheduler.on_served(id, MILLISECOND);
            scheduler.on_output(id, 1, BUFFER_BYTES);
            assert!(scheduler.next(counted).is_none() && !scheduler.is_ready());
            scheduler.on_written(id, BUFFER_BYTES);
        }
        assert!(examined.get() < 2 * CLIENTS, "{examined:?}");
    }

    #[test]
    fn outstanding_requests_are_limited_per_connection_and_globally() {
        let mut scheduler = Scheduler::new(1000, 0, BUFFER_BYTES);
        for _ in 0..MAX_OUTSTANDING {
            assert!(scheduler.may_read(connection(1)));
            scheduler.push(connection(1), request(0));
        }
        assert!(!scheduler.may_read(connection(1)));
        for n in 2..=503 {
            assert!(scheduler.may_read(connection(n)));
            scheduler.push(connection(n), request(0));
            let is_over_limit = scheduler.outstanding > 1000;
            assert_eq!(scheduler.may_read(connection(2)), !is_over_limit, "{n}");
        }
        assert!(scheduler.may_read(connection(504)));
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        scheduler.push(connection(1), request(0));
        assert!(scheduler.may_read(connection(1)), "there is no limit");
        assert_eq!(serve(&mut scheduler), Some(1));
        scheduler.on_output(connection(1), 1, MAX_UNREAD_BYTES);
        assert!(
            !scheduler.may_read(connection(1)),
            "the client does not read"
        );
    }

    #[test]
    fn the_number_of_requests_in_the_actor_is_limited() {
        let mut scheduler = Scheduler::new(0, 2, BUFFER_BYTES);
        for n in 0..4 {
            scheduler.push(connection(n), request(0));
        }
        assert_eq!(serve(&mut scheduler), Some(0));
        assert_eq!(serve(&mut scheduler), Some(1));
        assert_eq!(serve(&mut scheduler), None);
        assert_eq!(scheduler.waiting(), 2);
        assert!(!scheduler.is_idle(connection(0)));
        scheduler.on_output(connection(0), 1, 20);
        assert!(scheduler.is_idle(connection(0)));
        assert_eq!(serve(&mut scheduler), Some(2));
    }

    #[test]
    fn cleanup_of_closed_connections_is_delayed_but_not_starved() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        (1..=9).for_each(|n| scheduler.push(connection(n), request(0)));
        while serve(&mut scheduler).is_some() {}
        (1..=9).for_each(|n| scheduler.on_closed(connection(n)));
        for _ in 0..200 {
            scheduler.push(connection(10), request(0));
        }
        let order: Vec<_> = std::iter::from_fn(|| serve(&mut scheduler)).collect();
        let first_gone = order.iter().position(|n| *n != 10);
        assert_eq!(first_gone, Some(101), "after 100 ms");
        assert_eq!(order.len(), 209);
    }

    #[test]
    fn requests_of_a_closed_connection_run_unless_their_response_is_large() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        for size in [1, 2, 1 << 20, 3] {
            scheduler.push(connection(1), request(size));
        }
        assert_eq!(serve(&mut scheduler), Some(1));
        scheduler.on_closed(connection(1));
        assert_eq!(
            scheduler.ready.len(),
            1,
            "a connection is scheduled only once"
        );
        let mut rest = Vec::new();
        while let Some((id, input)) = scheduler.next(size) {
            scheduler.on_served(id, MILLISECOND);
            rest.push(size(&input));
        }
        assert_eq!(rest, [2, 3, 0]);
        assert_eq!((scheduler.stale, scheduler.dropped), (3, 1));
        assert!(scheduler.queues.is_empty());
    }

    #[test]
    fn closing_a_connection_releases_its_output_budget() {
        let mut scheduler = Scheduler::new(0, 0, BUFFER_BYTES);
        (1..=3).for_each(|n| scheduler.push(connection(n), request(BUFFER_BYTES)));
        assert_eq!((serve(&mut scheduler), scheduler.waiting()), (Some(1), 2));
        scheduler.on_output(connection(1), 1, BUFFER_BYTES);
        assert_eq!(serve(&mut scheduler), None);
        scheduler.on_written(connection(1), 0);
        assert!(!scheduler.is_ready(), "the event loop may sleep");
        scheduler.on_closed(connection(2));
        assert_eq!((serve(&mut scheduler), scheduler.count()), (Some(2), 2));
        scheduler.on_closed(connection(1));
        assert_eq!(
            (serve(&mut scheduler), scheduler.is_full()),
            (Some(3), false)
        );
    }

    proptest! {
        #[test]
        fn every_request_is_scheduled_and_no_state_leaks(
            steps in prop::collection::vec((0..6_u8, 0..5_u64, 0..40_000_usize), 0..400),
        ) {
            let mut scheduler = Scheduler::new(10, 3, BUFFER_BYTES);
            let mut submitted = vec![Vec::new(); 5];
            let mut served = vec![Vec::new(); 5];
            let mut with_actor: VecDeque<(ConnectionId, usize)> = VecDeque::new();
            let mut serve = |scheduler: &mut Scheduler, with_actor: &mut VecDeque<_>| {
                let Some((id, input)) = scheduler.next(size) else { return };
                scheduler.on_served(id, Duration::from_nanos(size(&input) as u64));
                served[id.0 as usize].push(size(&input));
                with_actor.push_back((id, size(&input)));
            };
            let respond = |scheduler: &mut Scheduler, with_actor: &mut VecDeque<(ConnectionId, usize)>| {
                if let Some((id, size)) = with_actor.pop_front() {
                    scheduler.on_output(id, 1, size + 1);
                }
            };
            for (what, n, size) in steps {
                match what {
                    0 | 1 if scheduler.may_read(connection(n)) => {
                        submitted[n as usize].push(size);
                        scheduler.push(connection(n), request(size));
                    }
                    2 | 3 => serve(&mut scheduler, &mut with_actor),
                    4 => respond(&mut scheduler, &mut with_actor),
                    _ => scheduler.on_written(connection(n), size),
                }
            }
            for _ in 0..1000 {
                serve(&mut scheduler, &mut with_actor);
                respond(&mut scheduler, &mut with_actor);
                (0..5).for_each(|n| scheduler.on_written(connection(n), usize::MAX));
            }
            prop_assert_eq!(submitted, served);
            prop_assert_eq!((scheduler.outstanding, scheduler.in_flight, scheduler.unread_bytes), (0, 0, 0));
            (0..5).for_each(|n| scheduler.on_closed(connection(n)));
            while let Some((id, _)) = scheduler.next(size) {
                scheduler.on_served(id, Duration::ZERO);
            }
            prop_assert!(scheduler.queues.is_empty() && scheduler.ready.is_empty());
        }
    }
}
