//! A client connection as a state machine, which takes bytes and the time.
//!
//! A connection has no socket and reads no clock. Its *driver* is a Tokio task in a server, and the
//! simulator in a check. The driver polls both halves, and does what they request:
//!
//! ```text
//! socket ──> Reader ──> scheduler ──> event loop ──> Handle ──> Writer ──> socket
//!              └──────────> read view ────────────────┘
//! ```
//!
//! The driver must poll the [`Reader`] and then the [`Writer`] whenever the socket is ready or the
//! connection's waker is called. If a half cannot continue before its deadline, the driver calls its
//! `on_timeout`. After an error, it drops the connection.
//!
//! Spec: `spec/server/clients.md`.

pub(crate) mod event_queue;
pub mod frames;
pub(crate) mod handle;
pub(crate) mod list_cache;
pub(crate) mod output_queue;
mod reader;
mod writer;
pub(crate) mod wrong_protocol;

pub use reader::{Read, Reader};
pub(super) use writer::EVENT_TURN_BYTES;
pub use writer::{Build, BuildResult, Write, Writer};

use super::auth::audit::AuditTrail;
use super::{Clients, ConnectionId};
use frames::Frames;
use handle::Handle;
use keepright_data::znode::AuthId;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};
use wrong_protocol::KeeperHandshake;

/// The timeout for a client to accept output, or to finish sending a large request.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Replaces [`STALL_TIMEOUT`] while other clients wait for memory.
const STALL_TIMEOUT_UNDER_PRESSURE: Duration = Duration::from_secs(2);

/// The server's end of a connection that speaks ZooKeeper's protocol. Dropping it reports the
/// disconnection to the event loop.
pub struct Connection {
    /// The half that turns bytes into requests.
    pub reader: Reader,
    /// The half that turns responses and events into bytes.
    pub writer: Writer,
}

/// The facts about an accepted socket.
pub struct Accepted {
    /// The id of the connection.
    pub id: ConnectionId,
    /// The address of the client.
    pub from: SocketAddr,
    /// The identities from the TLS handshake, or `None` for a plaintext connection.
    pub certified: Option<Vec<AuthId>>,
    /// The bytes that have been read so far.
    pub received: Frames,
    /// The time since the Unix epoch.
    pub time_of_day: Duration,
}

/// The reason why a connection ends early.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The client has violated the protocol or exceeded a limit.
    #[error("{0}")]
    Client(String),
    /// The client has requested a protocol that the server does not have.
    #[error(transparent)]
    Unsupported(KeeperHandshake),
    /// The actor has closed the connection, and its queued output may no longer be sent.
    #[error("the lease of the session has ended")]
    LeaseEnded,
    /// The socket has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The references that both halves of a connection need.
#[derive(Clone)]
struct Shared {
    clients: Arc<Clients>,
    id: ConnectionId,
    handle: Arc<Handle>,
}

/// A wait for a client that holds memory of the server.
#[derive(Clone, Copy)]
struct Stall {
    since: Instant,
    review_at: Instant,
}

impl Connection {
    /// Registers a connection. Any thread may call `waker` when a half can continue.
    pub fn new(clients: &Arc<Clients>, accepted: Accepted, waker: Waker, now: Instant) -> Self {
        let Accepted { id, from, .. } = accepted;
        let is_secure = accepted.certified.is_some();
        let auth_ids = accepted.certified.unwrap_or_default();
        let mut handle = Handle::new(from, waker, &clients.event_memory);
        handle.is_secure = is_secure;
        handle.established = accepted.time_of_day.as_millis() as u64;
        handle.traces = clients.traces.clone();
        if clients.config.audit {
            handle.trail = Some(Box::new(AuditTrail::new(from.ip(), &auth_ids).into()));
        }
        let shared = Shared {
            clients: Arc::clone(clients),
            id,
            handle: Arc::new(handle),
        };
        clients.register(id, &shared.handle);
        Self {
            reader: Reader::new(shared.clone(), auth_ids, accepted.received, now),
            writer: Writer::new(shared),
        }
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.reader.shared.handle
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let shared = &self.reader.shared;
        shared.clients.unregister(shared.id, &shared.handle);
    }
}

impl Error {
    fn client(problem: impl Into<String>) -> Self {
        Self::Client(problem.into())
    }
}

impl Stall {
    fn start(now: Instant) -> Self {
        Self {
            since: now,
            review_at: now + STALL_TIMEOUT_UNDER_PRESSURE,
        }
    }

    /// Returns whether a review is due, and schedules the next one if so.
    fn take_review(&mut self, now: Instant) -> bool {
        let is_due = now >= self.review_at;
        if is_due {
            self.review_at = now + STALL_TIMEOUT_UNDER_PRESSURE;
        }
        is_due
    }

    /// Returns whether the wait must end, because it has lasted for `limit` or because other clients
    /// need the memory.
    fn is_too_long(&self, now: Instant, limit: Duration, clients: &Clients) -> bool {
        now >= self.since + limit || clients.is_short_of_memory()
    }
}

#[cfg(test)]
mod tests;
