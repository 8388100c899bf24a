//! OpenTelemetry traces, which show where a request spends its time on each server.
//!
//! Peer messages carry no trace context. Instead, each server derives the trace id from the
//! transaction's session, xid and zxid, and exports its own spans. The collector joins them. A
//! sampler that is based on the trace id makes the same decision on all servers. Serving a request
//! never waits for the collector.
//!
//! Spec: `spec/server/monitoring.md`.

#[cfg(not(feature = "opentelemetry"))]
mod disabled;
mod mode;
#[cfg(feature = "opentelemetry")]
mod spans;

#[cfg(not(feature = "opentelemetry"))]
pub use disabled::{Traces, WriteTracer};
#[cfg(feature = "opentelemetry")]
pub use spans::{Traces, WriteTracer};

use keepright_data::jute::Reply;
use keepright_data::znode::SessionId;
use std::net::SocketAddr;
use std::time::Instant;

/// A client request that has just completed.
pub struct CompletedRequest<'a> {
    /// The client's address.
    pub client: SocketAddr,
    /// The client's session.
    pub session: SessionId,
    /// The name of the operation, such as `getData`.
    pub operation: &'static str,
    /// The time at which the request arrived.
    pub received: Instant,
    /// The reply to the client.
    pub reply: &'a Reply,
}
