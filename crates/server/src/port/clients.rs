//! The state that the connections of one server share with each other and with the event loop.
//!
//! It has no socket, and its callers supply the time. The simulator therefore runs it unchanged.
//!
//! Spec: `spec/server/clients.md`.

use super::ConnectionId;
use super::auth::Verifier;
use super::connection::event_queue::EventMemory;
use super::connection::handle::Handle;
use super::connection::list_cache::ListCache;
use super::exchange::Published;
use super::limits::log_limiter::LogLimiter;
use super::limits::memory::MemoryPool;
use super::limits::rate_limit::RateLimits;
use super::limits::sockets::Sockets;
use super::limits::throttle::{SessionKind, Throttle};
use super::scheduler::Scheduler;
use super::stats::Stats;
use super::trace_mask::TraceMask;
use super::view_slot::ViewSlot;
use crate::config::Config;
use crate::traces::Traces;
use keepright_data::members::PortKind;
use keepright_data::znode::{SessionId, Tree, TxnBody};
use keepright_types::Zxid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;
use tokio::sync::{Notify, watch};

/// The clients of one server.
pub struct Clients {
    pub(crate) config: Config,
    pub(crate) auth: Arc<Verifier>,
    /// The tracer, if tracing is enabled.
    pub(super) traces: Option<Arc<Traces>>,
    pub(crate) sockets: Mutex<Sockets>,
    /// The connections that have requested a session.
    pub(crate) connections: Mutex<BTreeMap<ConnectionId, Arc<Handle>>>,
    pub(crate) stats: Mutex<Stats>,
    pub(super) view_slot: ViewSlot<Published>,
    /// The requests that wait for the event loop.
    pub(crate) scheduler: Mutex<Scheduler>,
    /// Notified when a request may have become ready.
    pub(super) requested: Notify,
    /// The sessions whose queued output has outlasted their leases.
    pub(super) renewals: Mutex<Vec<SessionId>>,
    /// The memory for large requests.
    pub(super) request_memory: MemoryPool,
    /// The memory for deferred responses that are built but not yet written.
    pub(super) response_memory: MemoryPool,
    pub(crate) lists: Arc<ListCache>,
    pub(super) event_memory: Arc<EventMemory>,
    /// The bytes that those events may take.
    pub(super) event_limit: AtomicUsize,
    /// Whether the memory is so full that slow readers must lose their old versions of the tree.
    pub(crate) must_release: watch::Sender<bool>,
    throttle: Mutex<Throttle>,
    pub(super) rate_limits: Arc<RateLimits>,
    pub(crate) log_limiter: LogLimiter,
    pub(crate) mask: TraceMask,
}

impl Clients {
    /// Creates the state of a server that starts at `now`, and has file descriptors for
    /// `max_sockets` clients.
    pub fn new(
        config: Config,
        max_sockets: u64,
        traces: Option<Arc<Traces>>,
        now: Instant,
    ) -> Arc<Self> {
        let limits = &config.throttling;
        let scheduler = Scheduler::new(
            limits.outstanding,
            limits.max_concurrent_requests,
            limits.response_bytes,
        );
        Arc::new(Self {
            auth: Verifier::new(config.security.clone()),
            traces,
            sockets: Mutex::new(Sockets::new(max_sockets)),
            connections: Mutex::default(),
            stats: Mutex::default(),
            view_slot: ViewSlot::new(),
            scheduler: Mutex::new(scheduler),
            requested: Notify::new(),
            renewals: Mutex::default(),
            request_memory: MemoryPool::new(limits.large_request_bytes),
            response_memory: MemoryPool::new(limits.response_bytes),
            lists: Arc::new(ListCache::new(limits.response_bytes)),
            event_memory: Arc::default(),
            event_limit: config.service.max_queued_event_bytes.into(),
            must_release: watch::Sender::new(false),
            throttle: Mutex::new(Throttle::new(limits.connections.clone(), now)),
            rate_limits: Arc::new(RateLimits::new()),
            log_limiter: LogLimiter::default(),
            mask: TraceMask::default(),
            config,
        })
    }

    /// Counts a new socket, and returns the id of its connection. Returns `None` if the socket
    /// exceeds a limit.
    pub fn on_accepted(&self, port: PortKind, from: SocketAddr) -> Option<ConnectionId> {
        let opened = self.sockets.lock().open(&self.config, port, from);
        let opened = opened.inspect_err(|reason| {
            self.stats.lock().connects.rejected += 1;
            warn_limited!(self, from, "rejected" => %reason, "rejected connection");
        });
        opened.ok()
    }

    /// Records that a socket which [`Self::on_accepted`] has counted is closed.
    pub fn on_socket_closed(&self, id: ConnectionId, port: PortKind, from: SocketAddr) {
        self.sockets.lock().close(id, port, from);
    }

    /// Returns the number of connections for which the port has any state.
    pub fn tracked_connections(&self) -> usize {
        let sockets = self.sockets.lock().count() as usize;
        let handles = self.connections.lock().len();
        self.scheduler.lock().count().max(sockets).max(handles)
    }

    /// Returns the number of reads that the read view has served.
    pub fn reads_from_view(&self) -> u64 {
        self.stats.lock().from_view
    }

    /// Returns the size of the responses that wait for the socket of a connection, in bytes.
    pub fn queued_bytes(&self, id: ConnectionId) -> usize {
        let connections = self.connections.lock();
        connections.get(&id).map_or(0, |it| it.queued_bytes())
    }

    pub(super) fn register(&self, id: ConnectionId, handle: &Arc<Handle>) {
        self.sockets.lock().sessionless.remove(&id);
        self.connections.lock().insert(id, Arc::clone(handle));
    }

    pub(super) fn unregister(&self, id: ConnectionId, handle: &Handle) {
        self.connections.lock().remove(&id);
        {
            let mut server = self.stats.lock();
            handle.stats.lock().on_closed(&mut server);
        }
        if let Some(trail) = &handle.trail {
            trail.lock().close();
        }
        self.scheduler.lock().on_closed(id);
        self.requested.notify_one();
    }

    /// Returns whether the connection throttle admits a connect request now.
    pub(super) fn admits(&self, session_kind: SessionKind, now: Instant) -> bool {
        let mut throttle = self.throttle.lock();
        let deficit = throttle.deficit(now, session_kind);
        let connects = &mut self.stats.lock().connects;
        connects.sessions += 1;
        connects.renewed += u64::from(session_kind == SessionKind::Renewed);
        connects.deficit.add(deficit);
        connects.throttled += u64::from(deficit > 0);
        deficit == 0
    }

    /// Returns whether the server or other clients need the memory that a stalled client holds.
    pub(super) fn is_short_of_memory(&self) -> bool {
        self.request_memory.is_awaited()
            || self.scheduler.lock().is_full()
            || *self.must_release.borrow()
    }

    /// Sets whether slow readers must lose their old versions of the tree.
    pub(crate) fn set_must_release(&self, must_release: bool) {
        (self.must_release).send_if_modified(|it| std::mem::replace(it, must_release) != *it);
    }

    /// Counts newly applied transactions, and adopts the rate limits in the resulting tree.
    pub(crate) fn on_applied(
        &self,
        tree: &Tree,
        bodies: &mut dyn Iterator<Item = &TxnBody>,
        now: Instant,
    ) {
        self.rate_limits.update(tree, now);
        let usage = &mut self.stats.lock().usage;
        bodies.for_each(|body| usage.on_applied(body));
    }

    /// Closes a percentage of the connections that have requested a session, and returns their
    /// number. They are evenly spread over old and new connections.
    pub(crate) fn shed_connections(&self, percentage: usize) -> usize {
        let mut closed = 0;
        for (seen, handle) in (1..).zip(self.connections.lock().values()) {
            if closed < (seen * percentage + 50) / 100 {
                handle.close();
                closed += 1;
            }
        }
        tracing::warn!(
            percentage,
            closed,
            "closing connections at an operator's request"
        );
        closed
    }

    /// Logs that a client was rejected because it has seen the zxid `seen`, while this server has
    /// only reached `here`. This can happen if the server lags, or if it belongs to another
    /// ensemble.
    pub(crate) fn on_client_ahead(&self, id: ConnectionId, seen: Zxid, here: Zxid) {
        if let Some(handle) = self.connections.lock().get(&id) {
            warn_limited!(self, handle.address, "ahead" =>
                client_zxid = %format_args!("{:#x}", seen.0),
                server_zxid = %format_args!("{:#x}", here.0),
                "rejected client that has seen a later zxid; this is temporary if the server lags; \
            after a restore, or if the client uses the wrong ensemble, restart the client"
            );
        }
    }
}
