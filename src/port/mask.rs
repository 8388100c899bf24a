//! Which lines about clients the log has at its level `trace`.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". ZooKeeper's words `gtmk` and `stmk` tell and set a mask; the bits that have lines here have
//! the same meaning. What it must never do: tell data or passwords, or cost anything at another level.

use super::operation::Operation;
use jute::Request;
use service::ClientInput;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

const REQUESTS: i64 = 1 << 1;
const PINGS: i64 = 1 << 3;
const SESSIONS: i64 = 1 << 5;

/// ZooKeeper's mask. It begins with requests, sessions, and two kinds of lines that are not here.
#[derive(Debug)]
pub(super) struct TraceMask(AtomicI64);

impl Default for TraceMask {
    fn default() -> Self {
        Self(AtomicI64::new(REQUESTS | SESSIONS | 1 << 4 | 1 << 8))
    }
}

impl TraceMask {
    pub(super) fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }

    pub(super) fn set(&self, mask: i64) {
        self.0.store(mask, Relaxed);
    }

    /// A client has asked for something.
    pub(super) fn on_input(&self, from: SocketAddr, input: &ClientInput) {
        if tracing::enabled!(tracing::Level::TRACE) && self.get() & kind(input) != 0 {
            let name = Operation::of(input).full;
            match path(input) {
                Some(path) => tracing::trace!("{from}: {name} {path:?}"),
                None => tracing::trace!("{from}: {name}"),
            }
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

/// The znode that a request is about, if it is one.
fn path(input: &ClientInput) -> Option<&str> {
    let ClientInput::Request { request, .. } = input else {
        return None;
    };
    match request {
        Request::Create { path, .. }
        | Request::Delete { path, .. }
        | Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::SetData { path, .. }
        | Request::GetAcl { path }
        | Request::SetAcl { path, .. }
        | Request::GetChildren { path, .. }
        | Request::Sync { path: Some(path) }
        | Request::AddWatch { path, .. }
        | Request::CheckWatches { path, .. }
        | Request::RemoveWatches { path, .. } => Some(path),
        _ => None,
    }
}
