//! The configuration of the service.

use crate::forwarding;
#[cfg(feature = "mutants")]
use crate::hooks::Hooks;
use crate::requests::keeper::features::Features;
use crate::sessions::secret;
use keepright_data::members::{Members, Moves};
use keepright_data::znode::acl::Schemes;
use keepright_types::ServerId;
use keepright_types::version::{Build, EnsembleVersion};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

/// Maximum size of a response from a view. The service handles larger ones.
pub const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// The configuration of the service on one server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The id of this server.
    pub sid: ServerId,
    /// A random number that is generated at each start. It identifies this process and is part of
    /// the session ids that it generates.
    pub incarnation: u64,
    /// Identifies the machine and its last boot, or is 0 if these are unknown. Processes with the
    /// same id have the same monotonic clock.
    pub boot_id: u64,
    /// The interval at which session timeouts are checked.
    pub session_tick: Duration,
    /// The shortest session timeout that a client can get (`minSessionTimeout`).
    pub min_session_timeout_ms: i32,
    /// The longest session timeout that a client can get (`maxSessionTimeout`).
    pub max_session_timeout_ms: i32,
    /// Random bytes that are generated at each start. If this server leads an ensemble that has no
    /// secret yet, they become the secret.
    pub entropy: [u8; secret::SECRET_BYTES],
    /// The optional authentication schemes that ACLs may use, in addition to the built-in ones.
    pub schemes: Schemes,
    /// Whether a server without a leader serves clients that accept read-only mode.
    pub read_only_mode: bool,
    /// The number of transactions between snapshots (`snapCount`).
    pub snap_count: u64,
    /// Whether znodes may have a TTL (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// The interval at which the leader looks for unused container and TTL znodes
    /// (`znode.container.checkIntervalMs`).
    pub container_check_ms: i64,
    /// The maximum number of such znodes deleted per minute (`znode.container.maxPerMinute`).
    pub containers_per_minute: u32,
    /// The age at which a container that never had a child is deleted, or 0 to keep it
    /// (`znode.container.maxNeverUsedIntervalMs`).
    pub container_never_used_ms: i64,
    /// Whether exceeding a hard quota fails, and exceeding a soft quota logs a warning
    /// (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether each read waits like a sync, so that it sees every acknowledged write
    /// (`readsThroughQuorum`).
    pub reads_through_quorum: bool,
    /// Whether new sessions are local to this server (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// Whether a local session becomes global when it creates an ephemeral
    /// (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading: bool,
    /// Whether clients are served while this server leads (`leaderServes`).
    pub leader_serves: bool,
    /// Whether connections stay open during an election (`holdConnectionsDuringElection`).
    pub hold_connections: bool,
    /// The longest time for which a connection waits for a leader or for the renewal of its
    /// session, whatever its timeout is (`syncLimit`).
    pub max_hold: Duration,
    /// The memory for watch events that clients have not read (`maxQueuedEventBytes`). Half as much
    /// may wait for the renewal of sessions, and a quarter for the job that delivers them.
    pub max_queued_event_bytes: usize,
    /// The maximum number of entries in a new ACL (`maxAclEntries`).
    pub max_acl_entries: usize,
    /// A setWatches with more watches than this is executed in parts. It must be positive.
    pub max_watches_per_part: usize,
    /// The ensemble versions that this server supports. Only tests change them.
    pub versions: RangeInclusive<EnsembleVersion>,
    /// The configured members of the ensemble, or `None` for a standalone server.
    pub members: Option<Members>,
    /// The stored addresses that an operator has replaced in the configuration file.
    pub moves: Moves,
    /// Whether clients may change the membership (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether a single voter means standalone mode. If so, a reconfiguration must keep at least
    /// two voters (`standaloneEnabled`).
    pub standalone: bool,
    /// Whether the leader writes digests of the tree, and the others compare them
    /// (`digest.enabled`).
    pub digests: bool,
    /// An upper limit on the bytes of transactions between snapshots, or 0 for none. A snapshot is
    /// due earlier if the transactions exceed both 32 MiB and the size of the tree.
    pub snap_size: u64,
    /// Whether ClickHouse Keeper's extra operations are enabled (`keeper.operations`).
    pub keeper_operations: bool,
    /// Whether the server advertises reads of many znodes to ClickHouse (`keeper.batchReads`).
    pub keeper_batch_reads: bool,
    /// A response above this size in bytes is not kept in memory if its read had to wait for an
    /// earlier request. The runtime builds it again when the client is ready to receive it.
    pub max_queued_response_bytes: usize,
    /// The number of transactions after which a leader's two trees share their memory again.
    pub share_interval: u32,
    /// The work that one [job](crate::jobs) may do in one step. It must be at least 1.
    pub job_budget: usize,
    /// The limits on forwarded writes. Only models change them, so they are not serialized.
    #[serde(skip)]
    pub forwarding: forwarding::Limits,
    /// The mutant that the model checker has injected. It is not serialized.
    #[cfg(feature = "mutants")]
    #[serde(skip)]
    pub hooks: Option<&'static dyn Hooks>,
}

/// Lets configurations be compared. The debug output of a mutant identifies it.
#[cfg(feature = "mutants")]
impl PartialEq for dyn Hooks {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Config {
    /// Returns the description of this process that its peers receive.
    pub fn build(&self) -> Build {
        Build {
            oldest: *self.versions.start(),
            latest: *self.versions.end(),
        }
    }

    /// Returns the advertised features of Keeper, or `None` if its operations are disabled.
    pub(crate) fn features(&self) -> Option<Features> {
        self.keeper_operations
            .then(|| Features::new(self.extended_types, self.keeper_batch_reads))
    }

    /// Clamps a client's requested session timeout to the configured range.
    pub(crate) fn negotiate_timeout(&self, requested_ms: i32) -> i32 {
        requested_ms
            .max(self.min_session_timeout_ms)
            .min(self.max_session_timeout_ms)
    }

    /// Returns ZooKeeper's defaults for a tickTime: session timeouts of 2 to 20 ticks, and a
    /// snapshot every 100,000 transactions or 4 GiB.
    pub fn new(sid: ServerId, incarnation: u64, tick_time: Duration) -> Self {
        let ticks = |count: u32| {
            let duration = tick_time.saturating_mul(count).as_millis();
            i32::try_from(duration).unwrap_or(i32::MAX)
        };
        Self {
            sid,
            incarnation,
            boot_id: 0,
            session_tick: tick_time / 2,
            min_session_timeout_ms: ticks(2),
            max_session_timeout_ms: ticks(20),
            entropy: [0; secret::SECRET_BYTES],
            schemes: Schemes::default(),
            read_only_mode: false,
            snap_count: 100_000,
            extended_types: false,
            container_check_ms: 60_000,
            containers_per_minute: 10_000,
            container_never_used_ms: 0,
            enforce_quota: false,
            reads_through_quorum: false,
            local_sessions: false,
            local_sessions_upgrading: false,
            leader_serves: true,
            hold_connections: true,
            max_hold: tick_time.saturating_mul(5),
            max_queued_event_bytes: 256 << 20,
            max_acl_entries: 1000,
            max_watches_per_part: 1000,
            versions: Build::CURRENT.oldest..=Build::CURRENT.latest,
            members: None,
            moves: Moves::default(),
            reconfig: false,
            standalone: true,
            digests: true,
            snap_size: 4 << 30,
            keeper_operations: false,
            keeper_batch_reads: false,
            max_queued_response_bytes: MAX_RESPONSE_BYTES,
            share_interval: 1024,
            job_budget: 2000,
            forwarding: forwarding::Limits::default(),
            #[cfg(feature = "mutants")]
            hooks: None,
        }
    }
}
