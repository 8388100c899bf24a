//! The keys that limit the rate and the concurrency of client requests and connections.
//!
//! The names and defaults are those of ZooKeeper's administrator's guide, so by default keepright
//! limits nothing that ZooKeeper allows.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::parser::Parser;
use std::time::Duration;

/// The rate and concurrency limits for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// The number of threads that serve connections (`clientThreads`). With 0, the event loop's
    /// thread serves them.
    pub threads: usize,
    /// The number of outstanding requests beyond which each connection is limited to one
    /// (`globalOutstandingLimit`).
    pub outstanding: usize,
    /// The maximum number of requests that are processed concurrently
    /// (`request_throttle_max_requests`). 0 means no limit.
    pub max_concurrent_requests: usize,
    /// The maximum total size of all outstanding large requests, in bytes (`largeRequestMaxBytes`).
    pub large_request_bytes: usize,
    /// The maximum total size of the output that clients have not read, in bytes.
    pub response_bytes: usize,
    /// The rate limit for new connections.
    pub connections: ConnectionThrottle,
}

/// A token bucket that limits the rate of new connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionThrottle {
    /// The capacity of the bucket. 0 means no limit.
    pub tokens: u64,
    /// The interval between refills. It is never zero.
    pub fill_time: Duration,
    /// The number of tokens that each refill adds.
    pub fill_count: u64,
    /// The cost of a connection by session type. With `None`, each costs one token.
    pub weights: Option<Weights>,
}

/// The number of tokens that a connection costs, by session type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weights {
    /// The cost of creating a global session.
    pub global: u64,
    /// The cost of reconnecting to an existing session.
    pub renewed: u64,
    /// The cost of creating a local session.
    pub local: u64,
}

impl Default for Throttling {
    fn default() -> Self {
        // This number respects the CPU limit of a container.
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            // The event loop and the log writer need two processors.
            threads: processors.saturating_sub(2).min(8),
            outstanding: 1000,
            max_concurrent_requests: 0,
            large_request_bytes: 100 << 20,
            response_bytes: 128 << 20,
            connections: ConnectionThrottle {
                tokens: 0,
                fill_time: Duration::from_millis(1),
                fill_count: 1,
                weights: None,
            },
        }
    }
}

impl Parser {
    /// Returns the costs of connections, if they depend on the session type.
    pub(crate) fn connection_weights(&self) -> Option<Weights> {
        let weights = Weights {
            global: self.get_or("connection_throttle_global_session_weight", 3),
            renewed: self.get_or("connection_throttle_renew_session_weight", 2),
            local: self.get_or("connection_throttle_local_session_weight", 1),
        };
        let is_weighted = self.get_or("connection_throttle_weight_enabled", false);
        is_weighted.then_some(weights)
    }
}
