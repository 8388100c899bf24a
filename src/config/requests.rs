//! The keys that enable features of the service and limit client requests.
//!
//! In ZooKeeper, most of them are Java system properties. keepright also accepts them in the file,
//! and gives each value the same meaning as ZooKeeper does.
//!
//! Spec: `spec/server/server.md`.

use crate::parser::Parser;
use jute::Dialect;
use std::time::Duration;

/// The key that disables ACL checks if its value is `yes`.
pub const SKIP_ACL: &str = "skipACL";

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
    /// Whether connections stay open during an election (`holdConnectionsDuringElection`).
    pub hold_connections: bool,
    /// Whether ZooKeeper servers may take part in the ensemble (`zookeeperPeers`).
    pub is_migrating: bool,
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

impl Parser {
    /// Builds the options of the service, with defaults for missing keys.
    pub(crate) fn service_options(&self) -> ServiceOptions {
        let sessionless_ms = self.get_or("nio.sessionlessCnxnTimeout", 10_000);
        ServiceOptions {
            extended_types: self.get_or("extendedTypesEnabled", false),
            container_check_ms: self.get_or("znode.container.checkIntervalMs", 60_000),
            containers_per_minute: self.get_or("znode.container.maxPerMinute", 10_000),
            container_never_used_ms: self.get_or("znode.container.maxNeverUsedIntervalMs", 0),
            enforce_quota: self.get_or("enforceQuota", false),
            reads_through_quorum: self.get_or("readsThroughQuorum", false),
            local_sessions: self.get_or("localSessionsEnabled", false),
            local_sessions_upgrading: self.get_or("localSessionsUpgradingEnabled", false),
            reconfig: self.get_or("reconfigEnabled", false),
            standalone: self.standalone_enabled(),
            digests: self.get_or("digest.enabled", true),
            keeper_operations: self.get_or("keeper.operations", false),
            // As in ZooKeeper, the leader serves clients unless the value is `no`.
            leader_serves: self.get_or("leaderServes", true),
            hold_connections: self.get_or("holdConnectionsDuringElection", true),
            is_migrating: self.get_or(crate::migration::KEY, false),
            skip_acl: self.get_or(SKIP_ACL, false),
            max_request: self.get_or("jute.maxbuffer", 0xf_ffff),
            sessionless_timeout: Duration::from_millis(sessionless_ms),
        }
    }
}

impl ServiceOptions {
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
            // A ZooKeeper leader cannot reattach a connection.
            hold_connections: self.hold_connections && !self.is_migrating,
            is_migrating: self.is_migrating,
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
