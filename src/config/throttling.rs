//! The keys that limit what clients may ask for in a time, and at a time.
//!
//! Spec: `spec/6-server.md`, "Configuration". Names and defaults are those of ZooKeeper's administrator's guide.
//! What this must never do: limit what ZooKeeper does not, if nothing is said.

use std::collections::BTreeMap;
use std::time::Duration;

/// The keys that hold a number, and the range that makes sense.
pub(super) const NUMBERS: [(&str, u64, u64); 10] = [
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

/// The key that is `true` if sessions cost tokens by their kind.
pub(super) const WEIGHT_ENABLED: &str = "connection_throttle_weight_enabled";

/// The other names that the guide has for some of them.
const ALSO_KNOWN_AS: [(&str, &str); 4] = [
    ("connectionMaxTokens", "connection_throttle_tokens"),
    ("connectionTokenFillTime", "connection_throttle_fill_time"),
    ("connectionTokenFillCount", "connection_throttle_fill_count"),
    ("requestThrottleLimit", "request_throttle_max_requests"),
];

/// The name by which a key is known here.
pub(super) fn known_as(key: &str) -> &str {
    let other = ALSO_KNOWN_AS.iter().find(|(name, _)| *name == key);
    other.map_or(key, |(_, known)| known)
}

/// How much clients may ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// Threads that serve connections (`clientThreads`); with 0 that of the event loop does.
    pub threads: usize,
    /// Requests that may be unanswered before each connection may have only one (`globalOutstandingLimit`).
    pub outstanding: usize,
    /// Requests that are worked on at a time (`request_throttle_max_requests`); 0 is no limit.
    pub at_a_time: usize,
    /// Bytes that all large requests together may have which are not answered (`largeRequestMaxBytes`).
    pub large_requests: usize,
    /// How many clients may connect in a time.
    pub connections: ConnectionThrottle,
}

/// A bucket of tokens, of which everybody who connects takes some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionThrottle {
    /// How many it holds; 0 is no limit.
    pub tokens: u64,
    /// `fill_count` more come in each `fill_time`, which is not zero.
    pub fill_time: Duration,
    pub fill_count: u64,
    /// What a session takes by its kind; otherwise each takes one.
    pub weights: Option<Weights>,
}

/// The tokens that it takes to connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weights {
    pub global: u64,
    pub renewed: u64,
    pub local: u64,
}

impl Throttling {
    /// What the file says, by key.
    pub(super) fn of(values: &BTreeMap<&'static str, u64>) -> Self {
        let value = |key: &str, default: u64| values.get(key).copied().unwrap_or(default);
        let weights = Weights {
            global: value("connection_throttle_global_session_weight", 3),
            renewed: value("connection_throttle_renew_session_weight", 2),
            local: value("connection_throttle_local_session_weight", 1),
        };
        Self {
            threads: value("clientThreads", usual_threads()) as usize,
            outstanding: value("globalOutstandingLimit", 1000) as usize,
            at_a_time: value("request_throttle_max_requests", 0) as usize,
            large_requests: value("largeRequestMaxBytes", 100 << 20) as usize,
            connections: ConnectionThrottle {
                tokens: value("connection_throttle_tokens", 0),
                fill_time: Duration::from_millis(value("connection_throttle_fill_time", 1)),
                fill_count: value("connection_throttle_fill_count", 1),
                weights: (value(WEIGHT_ENABLED, 0) == 1).then_some(weights),
            },
        }
    }
}

/// One for each processor that the event loop and the log writer leave, up to 8.
fn usual_threads() -> u64 {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    processors.saturating_sub(2).min(8) as u64
}
