//! The keys that enable features of the service and limit client requests.
//!
//! In ZooKeeper, most of them are Java system properties. keepright also accepts them in the file,
//! and gives each value the same meaning as ZooKeeper does.
//!
//! Spec: `spec/6-server.md`.

use jute::Dialect;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Feature switches whose value is `true` or `false`. [`STANDALONE_ENABLED`] and [`DIGESTS`] default
/// to true, and the others in this list to false.
pub(crate) const SWITCHES: [&str; 11] = [
    AUDIT,
    "extendedTypesEnabled",
    "enforceQuota",
    "readsThroughQuorum",
    "localSessionsEnabled",
    "localSessionsUpgradingEnabled",
    "reconfigEnabled",
    STANDALONE_ENABLED,
    DIGESTS,
    super::throttling::WEIGHT_ENABLED,
    KEEPER_OPERATIONS,
];

/// If `true`, clients may use ClickHouse Keeper's extensions.
const KEEPER_OPERATIONS: &str = "keeper.operations";

/// If `true`, the server writes an audit log of changes.
pub(crate) const AUDIT: &str = "audit.enable";

/// If `false`, tree digests are neither written nor verified.
const DIGESTS: &str = "digest.enabled";

/// If `false`, a server without peers runs as a one-member ensemble that others can join.
const STANDALONE_ENABLED: &str = "standaloneEnabled";

/// If `no`, the leader serves no clients.
pub(crate) const LEADER_SERVES: &str = "leaderServes";

/// The key that disables ACL checks if its value is `yes`.
pub const SKIP_ACL: &str = "skipACL";

/// The time in milliseconds within which a new connection must request a session.
const SESSIONLESS_TIMEOUT: &str = "nio.sessionlessCnxnTimeout";

/// The numeric keys, each with its minimum and maximum.
pub(crate) const NUMBERS: [(&str, u64, u64); 4] = [
    (SESSIONLESS_TIMEOUT, 1, i32::MAX as u64),
    ("znode.container.checkIntervalMs", 1, i32::MAX as u64),
    ("znode.container.maxPerMinute", 1, u32::MAX as u64),
    ("znode.container.maxNeverUsedIntervalMs", 0, i64::MAX as u64),
];

/// The key for the maximum request size, and its valid range.
pub(crate) const MAX_REQUEST: &str = "jute.maxbuffer";
pub(crate) const REQUEST_BYTES: RangeInclusive<u64> = 1 << 10..=i32::MAX as u64;

/// The features and limits of the service. Most fields correspond to those of [`service::Config`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceOptions {
    /// Whether clients may create TTL znodes (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// The interval between checks for expired container and TTL znodes
    /// (`znode.container.checkIntervalMs`).
    pub container_check_ms: i64,
    /// The maximum number of such znodes to delete per minute (`znode.container.maxPerMinute`).
    pub containers_per_minute: u32,
    /// The age at which a container that never had a child is deleted. 0 means never.
    pub container_never_used_ms: i64,
    /// Whether writes that exceed a hard quota are rejected (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether reads are ordered through the quorum, which makes them linearizable
    /// (`readsThroughQuorum`).
    pub reads_through_quorum: bool,
    /// Whether the leader of an ensemble serves clients (`leaderServes`).
    pub leader_serves: bool,
    /// Whether new sessions are known only to the server that creates them
    /// (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// Whether a local session may be upgraded to a global one (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading: bool,
    /// Whether ACL checks are disabled (`skipACL`).
    pub skip_acl: bool,
    /// Whether clients may change the members of the ensemble (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether a single server runs standalone instead of as a one-member ensemble
    /// (`standaloneEnabled`).
    pub standalone: bool,
    /// Whether tree digests are written and verified (`digest.enabled`).
    pub digests: bool,
    /// Whether clients may use ClickHouse Keeper's operations (`keeper.operations`).
    pub keeper_operations: bool,
    /// The maximum size of a request, in bytes (`jute.maxbuffer`).
    pub max_request: usize,
    /// The time within which a new connection must request a session
    /// (`nio.sessionlessCnxnTimeout`).
    pub sessionless_timeout: Duration,
}

impl ServiceOptions {
    /// Builds the options from the parsed values, with defaults for missing keys.
    pub(crate) fn of(values: &BTreeMap<&'static str, u64>) -> Self {
        let value = |key: &str, default: u64| values.get(key).copied().unwrap_or(default);
        let switch = |key| value(key, 0) == 1;
        Self {
            extended_types: switch("extendedTypesEnabled"),
            container_check_ms: value("znode.container.checkIntervalMs", 60_000) as i64,
            containers_per_minute: value("znode.container.maxPerMinute", 10_000) as u32,
            container_never_used_ms: value("znode.container.maxNeverUsedIntervalMs", 0) as i64,
            enforce_quota: switch("enforceQuota"),
            reads_through_quorum: switch("readsThroughQuorum"),
            local_sessions: switch("localSessionsEnabled"),
            local_sessions_upgrading: switch("localSessionsUpgradingEnabled"),
            reconfig: switch("reconfigEnabled"),
            standalone: standalone_enabled(values),
            digests: value(DIGESTS, 1) == 1,
            keeper_operations: switch(KEEPER_OPERATIONS),
            // As in ZooKeeper, the leader serves clients unless the value is `no`.
            leader_serves: value(LEADER_SERVES, 1) == 1,
            skip_acl: switch(SKIP_ACL),
            max_request: value(MAX_REQUEST, 0xf_ffff) as usize,
            sessionless_timeout: Duration::from_millis(value(SESSIONLESS_TIMEOUT, 10_000)),
        }
    }

    /// Returns the set of opcodes that clients may use.
    pub fn dialect(&self) -> Dialect {
        if self.keeper_operations {
            Dialect::Keeper
        } else {
            Dialect::ZooKeeper
        }
    }

    /// Returns `config` with these options applied.
    pub fn apply_to(&self, config: service::Config) -> service::Config {
        let is_standalone = config.members.is_none();
        service::Config {
            extended_types: self.extended_types,
            container_check_ms: self.container_check_ms,
            containers_per_minute: self.containers_per_minute,
            container_never_used_ms: self.container_never_used_ms,
            enforce_quota: self.enforce_quota,
            reads_through_quorum: self.reads_through_quorum,
            // As in ZooKeeper, a standalone server ignores these two options.
            leader_serves: self.leader_serves || is_standalone,
            local_sessions: self.local_sessions && !is_standalone,
            local_sessions_upgrading: self.local_sessions_upgrading,
            reconfig: self.reconfig,
            standalone: self.standalone,
            digests: self.digests,
            keeper_operations: self.keeper_operations,
            ..config
        }
    }
}

/// Returns the value of `standaloneEnabled`, which defaults to true.
pub(crate) fn standalone_enabled(values: &BTreeMap<&'static str, u64>) -> bool {
    values
        .get(STANDALONE_ENABLED)
        .is_none_or(|value| *value == 1)
}
