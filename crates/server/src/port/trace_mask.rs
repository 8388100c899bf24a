//! ZooKeeper's trace mask, which selects the client requests that are logged at level `trace`.
//!
//! The four-letter commands `gtmk` and `stmk` get and set the mask. The supported bits mean the
//! same as in ZooKeeper. The log lines contain no znode data and no passwords.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::port::stats::operation::Operation;
use keepright_data::jute::Request;
use keepright_service::ClientInput;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

const REQUESTS: i64 = 1 << 1;
const PINGS: i64 = 1 << 3;
const SESSIONS: i64 = 1 << 5;

/// The trace mask. ZooKeeper's default selects requests, sessions, and two categories that
/// keepright does not log.
#[derive(Debug)]
pub(crate) struct TraceMask(AtomicI64);

impl Default for TraceMask {
    fn default() -> Self {
        Self(AtomicI64::new(REQUESTS | SESSIONS | 1 << 4 | 1 << 8))
    }
}

impl TraceMask {
    pub(crate) fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn set(&self, mask: i64) {
        self.0.store(mask, Relaxed);
    }

    /// Logs an input if the log level and the mask select it.
    pub(crate) fn on_input(&self, from: SocketAddr, input: &ClientInput) {
        if tracing::enabled!(tracing::Level::TRACE) && self.get() & kind(input) != 0 {
            let operation = Operation::of(input).full;
            tracing::trace!(client = %from, %operation, path = path(input), "client request");
        }
    }
}

fn kind(input: &ClientInput) -> i64 {
    match input {
        ClientInput::Request { request, .. } => match request {
            Request::Ping => PINGS,
            Request::CloseSession => SESSIONS,
            _ => REQUESTS,
        },
        ClientInput::Connect { .. } | ClientInput::Disconnected => SESSIONS,
        ClientInput::Auth { .. } => REQUESTS,
    }
}

/// Returns the znode path of a request, if it has one.
fn path(input: &ClientInput) -> Option<&str> {
    let ClientInput::Request { request, .. } = input else {
        return None;
    };
    request.path()
}
