//! The keys that limit the rate and the concurrency of client requests and connections.
//!
//! The names and defaults are those of ZooKeeper's administrator's guide, so by default keepright
//! limits nothing that ZooKeeper allows.
//!
//! Spec: `spec/6-server.md`.

use std::collections::BTreeMap;
use std::time::Duration;

/// The numeric keys, each with its minimum and maximum.
pub(crate) const NUMBERS: [(&str, u64, u64); 10] = [
    ("clientThreads", 0, 16),
    ("globalOutstandingLimit", 1, i32::MAX as u64),
    ("request_throttle_max_requests", 0, i32::MAX as u64),
    ("largeRequestMaxBytes", 1 << 20, i32::MAX as u64),
    ("connection_throttle_tokens", 0, i32::MAX as u64),
    ("connection_throttle_fill_time", 1, i32::MAX as u64),
    ("connection_throttle_fill_count", 1, i32::MAX as u64),
    (
        "connection_throttle_global_session_weight",
        1,
        i32::MAX as u64,
    ),
    (
        "connection_throttle_renew_session_weight",
        1,
        i32::MAX as u64,
    ),
    (
        "connection_throttle_local_session_weight",
        1,
        i32::MAX as u64,
    ),
];

/// If `true`, the token cost of a connection depends on its session type.
pub(crate) const WEIGHT_ENABLED: &str = "connection_throttle_weight_enabled";

/// The aliases in ZooKeeper's guide, each with its canonical key.
const ALIASES: [(&str, &str); 4] = [
    ("connectionMaxTokens", "connection_throttle_tokens"),
    ("connectionTokenFillTime", "connection_throttle_fill_time"),
    ("connectionTokenFillCount", "connection_throttle_fill_count"),
    ("requestThrottleLimit", "request_throttle_max_requests"),
];

/// Returns the canonical name of a key.
pub(crate) fn canonical_key(key: &str) -> &str {
    let other = ALIASES.iter().find(|(name, _)| *name == key);
    other.map_or(key, |(_, known)| known)
}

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

impl Throttling {
    /// Builds the limits from the parsed values, with defaults for missing keys.
    pub(crate) fn of(values: &BTreeMap<&'static str, u64>) -> Self {
        let value = |key: &str, default: u64| values.get(key).copied().unwrap_or(default);
        let weights = Weights {
            global: value("connection_throttle_global_session_weight", 3),
            renewed: value("connection_throttle_renew_session_weight", 2),
            local: value("connection_throttle_local_session_weight", 1),
        };
        Self {
            threads: value("clientThreads", default_threads()) as usize,
            outstanding: value("globalOutstandingLimit", 1000) as usize,
            max_concurrent_requests: value("request_throttle_max_requests", 0) as usize,
            large_request_bytes: value("largeRequestMaxBytes", 100 << 20) as usize,
            connections: ConnectionThrottle {
                tokens: value("connection_throttle_tokens", 0),
                fill_time: Duration::from_millis(value("connection_throttle_fill_time", 1)),
                fill_count: value("connection_throttle_fill_count", 1),
                weights: (value(WEIGHT_ENABLED, 0) == 1).then_some(weights),
            },
        }
    }
}

/// Returns the default number of client threads: one per processor, minus two for the event loop
/// and the log writer, and at most 8.
fn default_threads() -> u64 {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    processors.saturating_sub(2).min(8) as u64
}
