//! Counters of client activity, for metrics and four-letter commands.
//!
//! They are updated for every request, so each update costs only a few additions.
//!
//! Spec: `spec/server/monitoring.md`.

pub(crate) mod frequent;
pub(crate) mod operation;
pub(crate) mod usage;

use crate::metrics::{Aggregate, Distribution, Sizes};
use crate::port::auth::EnsembleMatch;
use crate::port::stats::operation::{Kind, Operation};
use crate::port::stats::usage::{ConnectionUsage, Usage};
use keepright_data::jute::{EventType, Reply};
use keepright_data::znode::SessionId;
use keepright_service::watches::{Event, Events};
use keepright_types::Zxid;
use std::collections::VecDeque;
use std::time::Instant;

/// The xid that clients use for pings.
pub(crate) const PING: i32 = -2;

/// The size of a message's length prefix.
pub(crate) const LENGTH_PREFIX_BYTES: usize = 4;

/// The counters of the whole server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    pub received: u64,
    pub sent: u64,
    pub outstanding: u64,
    pub latency: Aggregate,
    /// The latency of the requests of kind `Kind::Update`, in milliseconds.
    pub updates: Distribution,
    /// The latency of all other requests, in milliseconds.
    pub reads: Distribution,
    /// Pending `sync` requests.
    pub syncs: u64,
    pub bytes_received: u64,
    pub response_sizes: Sizes,
    pub response_bytes: u64,
    pub event_bytes: u64,
    pub watches: TriggeredWatches,
    pub connects: ConnectStats,
    /// Requests that exceeded `jute.maxbuffer`.
    pub too_large: u64,
    /// The number of times that backpressure paused reading from a connection.
    pub read_pauses: u64,
    /// Reads that were served from the read view, without the event loop.
    pub from_view: u64,
    pub usage: Usage,
}

impl Stats {
    /// Resets the counters that `srvr` shows.
    pub(crate) fn reset(&mut self) {
        (self.received, self.sent) = (0, 0);
        self.latency = Aggregate::default();
    }

    /// Counts a four-letter command.
    pub(crate) fn on_command(&mut self) {
        self.received += 1;
        self.bytes_received += LENGTH_PREFIX_BYTES as u64;
    }

    /// Counts a request that is no longer outstanding.
    fn on_finished(&mut self, operation: Operation) {
        self.outstanding = self.outstanding.saturating_sub(1);
        if operation.kind == Kind::Sync {
            self.syncs = self.syncs.saturating_sub(1);
        }
    }

    /// Counts a response. `bytes` includes the length prefix.
    pub(crate) fn on_response_bytes(&mut self, bytes: usize) {
        self.response_bytes += bytes as u64;
        self.response_sizes.add(bytes as u64);
    }
}

/// The counters of connection attempts.
#[derive(Clone, Debug, Default)]
pub struct ConnectStats {
    /// Connect requests.
    pub sessions: u64,
    /// Connect requests that resumed an existing session.
    pub renewed: u64,
    /// Connections that exceeded a connection limit.
    pub rejected: u64,
    /// Connect requests that the connection throttle rejected.
    pub throttled: u64,
    /// The number of tokens that each connect request lacked.
    pub deficit: Distribution,
    /// Connections that timed out before sending a complete connect request.
    pub timed_out: u64,
    /// Failed authentications.
    pub auth_failures: u64,
    /// The results of the ensemble name check: skipped, matched and mismatched.
    pub ensemble_skipped: u64,
    pub ensemble_matched: u64,
    pub ensemble_mismatched: u64,
    /// Plaintext connections from this machine and from other machines.
    pub plaintext_local: u64,
    pub plaintext_remote: u64,
    /// Plaintext requests to an AdminServer that also offers TLS.
    pub plaintext_admin: u64,
    /// TLS handshakes in progress.
    pub handshakes_in_progress: u64,
    /// TLS handshakes that failed or timed out.
    pub handshake_failures: u64,
}

impl ConnectStats {
    /// Counts the result of an ensemble name check.
    pub(crate) fn on_ensemble_check(&mut self, ensemble_match: EnsembleMatch) {
        *match ensemble_match {
            EnsembleMatch::Any => &mut self.ensemble_skipped,
            EnsembleMatch::This => &mut self.ensemble_matched,
            EnsembleMatch::Other => &mut self.ensemble_mismatched,
        } += 1;
    }
}

/// The number of watches that each event triggered, by event type.
#[derive(Clone, Debug, Default)]
pub struct TriggeredWatches {
    created: Distribution,
    deleted: Distribution,
    changed: Distribution,
    children: Distribution,
}

impl TriggeredWatches {
    pub(crate) fn on_event(&mut self, event: &Event) {
        let count = event.watches.into();
        match event.kind {
            EventType::Created => self.created.add(count),
            EventType::Deleted => self.deleted.add(count),
            EventType::DataChanged => self.changed.add(count),
            EventType::ChildrenChanged => self.children.add(count),
        }
    }

    /// Returns the distributions with ZooKeeper's metric names.
    pub(crate) fn distributions(self) -> [(&'static str, Distribution); 4] {
        [
            ("node_created_watch_count", self.created),
            ("node_deleted_watch_count", self.deleted),
            ("node_changed_watch_count", self.changed),
            ("node_children_watch_count", self.children),
        ]
    }
}

/// The counters of one connection.
#[derive(Default)]
pub(crate) struct ConnectionStats {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    pub(crate) session: SessionId,
    pub(crate) timeout_ms: i32,
    last_operation: Option<Operation>,
    pub(crate) last_response: Option<Instant>,
    pub(crate) last_latency: u64,
    pub(crate) last_xid: i32,
    pub(crate) last_zxid: Zxid,
    pub(crate) latency: Aggregate,
    pub(crate) usage: ConnectionUsage,
    /// The outstanding requests with their arrival times. Responses come in the same order.
    waiting: VecDeque<(Instant, Operation)>,
}

impl ConnectionStats {
    /// Resets the counters that `cons` shows.
    pub(crate) fn reset(&mut self) {
        (self.received, self.sent) = (0, 0);
        self.latency = Aggregate::default();
        (self.last_operation, self.last_response, self.last_latency) = (None, None, 0);
    }

    /// Returns ZooKeeper's abbreviation for the operation that completed last.
    pub(crate) fn last_operation(&self) -> &'static str {
        self.last_operation.map_or("NA", |operation| operation.name)
    }

    pub(crate) fn queued(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn on_received(&mut self, server: &mut Stats, operation: Operation, now: Instant) {
        self.received += 1;
        self.waiting.push_back((now, operation));
        server.received += 1;
        server.outstanding += 1;
        server.syncs += u64::from(operation.kind == Kind::Sync);
    }

    /// Counts a reply. Returns the arrival time and the operation of its request.
    pub(crate) fn on_reply(
        &mut self,
        server: &mut Stats,
        reply: &Reply,
        now: Instant,
    ) -> Option<(Instant, Operation)> {
        if reply.xid != PING {
            self.last_xid = reply.xid;
        }
        self.last_zxid = reply.zxid;
        self.on_response(server, now)
    }

    /// Counts a reply or the response to a connect request.
    pub(crate) fn on_response(
        &mut self,
        server: &mut Stats,
        now: Instant,
    ) -> Option<(Instant, Operation)> {
        self.sent += 1;
        server.sent += 1;
        self.last_response = Some(now);
        let (start, operation) = self.waiting.pop_front()?;
        if self.waiting.is_empty() {
            // An idle connection keeps no buffer.
            self.waiting = VecDeque::new();
        }
        let millis = now.duration_since(start).as_millis() as u64;
        self.last_operation = Some(operation);
        self.last_latency = millis;
        self.latency.add(millis);
        server.latency.add(millis);
        match operation.kind {
            Kind::Update => server.updates.add(millis),
            Kind::Read | Kind::Sync => server.reads.add(millis),
        }
        server.on_finished(operation);
        Some((start, operation))
    }

    pub(crate) fn on_events(&mut self, server: &mut Stats, events: &Events) {
        let count = events.as_slice().len() as u64;
        self.sent += count;
        server.sent += count;
        server.event_bytes += events.wire_bytes() as u64;
    }

    pub(crate) fn on_closed(&mut self, server: &mut Stats) {
        for (_, operation) in self.waiting.drain(..) {
            server.on_finished(operation);
        }
    }
}
