//! The amount of data that each server can hold, and the limit that results for the ensemble.
//!
//! The runtime reports its [`Resources`]. Each server derives its [`Capacity`] from them, and sends
//! that to all its peers, so that a new leader already knows it. The *limit* is the largest
//! capacity that a quorum has. The leader enforces it in `leader/admission.rs`.
//!
//! A capacity depends on the size of the memory and of the volumes, and not on how much of them the
//! server uses at the moment. Usage lags behind the writes, and it does not fall after a delete.
//!
//! Spec: `spec/service/admission.md`.

use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::storage::DiskSpace;
use keepright_wire::znode::ErrorCode;
use keepright_zab::VoterConfig;
use serde::{Deserialize, Serialize};

/// The result of a request that a limit does not admit at the moment. Every library knows this
/// error, and the recipes of Curator and kazoo repeat such a request.
pub const REFUSED: ErrorCode = ErrorCode::OperationTimeout;
/// The part of a capacity whose use raises an alarm.
pub const ALARM_PERCENT: u64 = 80;

/// The memory for each byte of data. Besides its tree, a server can have the tree of its last
/// snapshot and one that it is writing or sending. The fourth part is for the log and the clients.
const MEMORY_PER_DATA_BYTE: u64 = 4;
/// The memory for each byte of transactions between two snapshots.
const MEMORY_PER_LOG_BYTE: u64 = 32;
/// The memory for each session. A session without a connection uses a small part of this.
const MEMORY_BYTES_PER_SESSION: u64 = 4096;
/// The capacity of the disk for each session. A session takes 12 bytes in a snapshot.
const DISK_BYTES_PER_SESSION: u64 = 128;
/// The number of sessions that even a server without free space accepts, so that it can be cleaned
/// up.
const MIN_SESSIONS: u64 = 1000;
/// The memory for each byte of watches.
const MEMORY_PER_WATCH_BYTE: u64 = 4;
/// The memory for watches that every server has.
const MIN_WATCH_BYTES: u64 = 1 << 20;
/// The memory for each byte of one buffer: that of the requests, or that of the responses.
const MEMORY_PER_BUFFER_BYTE: u64 = 32;
/// The size of such a buffer on any server. It holds a few messages of the default maximum size.
const MIN_BUFFER_BYTES: u64 = 4 << 20;
/// One client may have this multiple of what remains free. That is enough to raise an alarm.
const SHARE_PER_FREE: u64 = 5;

/// Returns whether a client may have the amount `own` if all clients together then have `total`.
///
/// The share shrinks with the free amount, so a greedy client leaves a part for the others.
/// Source: Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet
/// Switches".
pub(crate) fn is_within_share(own: u64, total: u64, limit: u64) -> bool {
    limit
        .checked_sub(total)
        .is_some_and(|free| own <= free.saturating_mul(SHARE_PER_FREE))
}

/// Returns the largest amount that a client can add to `own` and stay [within its
/// share](is_within_share), if `free` remains for all clients.
pub(crate) fn share_of(free: u64, own: u64) -> u64 {
    free.saturating_mul(SHARE_PER_FREE).saturating_sub(own) / (SHARE_PER_FREE + 1)
}

/// The memory and the disk space that a server may use. `None` means that there is no known limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Resources {
    /// The memory of the machine or of the container.
    pub memory_bytes: Option<u64>,
    /// The space for snapshots and logs.
    pub disk: Option<DiskSpace>,
}

impl Resources {
    /// Returns the largest [logical size](keepright_wire::znode::Tree::logical_size) that fits in
    /// the memory.
    pub fn data_bytes_in_memory(&self) -> Option<u64> {
        Some(self.memory_bytes? / MEMORY_PER_DATA_BYTE)
    }

    /// Returns the largest logical size that fits on the disk.
    pub fn data_bytes_on_disk(&self) -> Option<u64> {
        Some(self.disk?.max_snapshot_bytes())
    }

    /// Returns the limit on the [memory of the watches](crate::watches::Watches::bytes).
    pub fn watch_bytes(&self) -> u64 {
        let part = self.memory_bytes.map(|it| it / MEMORY_PER_WATCH_BYTE);
        part.unwrap_or(u64::MAX).max(MIN_WATCH_BYTES)
    }

    /// Returns the memory for the requests without a response. Unread responses have as much.
    pub fn buffer_bytes(&self) -> usize {
        let part = self.memory_bytes.map(|it| it / MEMORY_PER_BUFFER_BYTE);
        usize::try_from(part.unwrap_or(u64::MAX).max(MIN_BUFFER_BYTES)).unwrap_or(usize::MAX)
    }

    /// Returns the capacity of a server with these resources.
    pub fn capacity(&self) -> Capacity {
        let on_disk = self.data_bytes_on_disk();
        let sessions = smaller(
            self.memory_bytes.map(|it| it / MEMORY_BYTES_PER_SESSION),
            on_disk.map(|it| it / DISK_BYTES_PER_SESSION),
        );
        Capacity {
            data_bytes: smaller(self.data_bytes_in_memory(), on_disk),
            sessions: sessions.max(MIN_SESSIONS),
            has_log_space: self.disk.is_none_or(|it| !it.is_log_space_low),
        }
    }

    /// Reduces the transactions that the protocol keeps for learners to what these resources allow.
    pub fn restrict(&self, zab: &mut keepright_zab::Config) {
        let interval = usize::try_from(self.max_interval_bytes()).unwrap_or(usize::MAX);
        zab.retain_bytes = zab.retain_bytes.min(interval);
        zab.learner_log_bytes = zab.learner_log_bytes.min(interval.saturating_mul(2));
        if let Some(flow) = &mut zab.flow_control {
            let buffer = self.buffer_bytes();
            flow.early_bytes = flow.early_bytes.min(buffer.saturating_mul(2));
            flow.unsaved_bytes = flow.unsaved_bytes.min(buffer.saturating_mul(4));
        }
    }

    /// Returns the maximum size of the transactions between two snapshots, which is at least 1.
    pub(crate) fn max_interval_bytes(&self) -> u64 {
        let in_memory = self.memory_bytes.map(|it| it / MEMORY_PER_LOG_BYTE);
        smaller(in_memory, self.disk.map(|it| it.max_interval_bytes())).max(1)
    }
}

/// The data that a server or a quorum can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Capacity {
    /// The [logical size](keepright_wire::znode::Tree::logical_size) to which the tree may grow.
    pub data_bytes: u64,
    /// The number of sessions. They have their own limit, because deleting data needs a session.
    pub sessions: u64,
    /// Whether the log has space for large writes.
    pub has_log_space: bool,
}

impl Capacity {
    /// The capacity of a server without any known limit.
    pub const UNLIMITED: Self = Self {
        data_bytes: u64::MAX,
        sessions: u64::MAX,
        has_log_space: true,
    };
}

/// One server's knowledge of the capacities. It exists once the runtime has reported its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Capacities {
    /// The resources of this server.
    pub resources: Resources,
    /// The limit of the ensemble, or `None` until a quorum has reported.
    pub limit: Option<Capacity>,
    /// The number of writes and sessions that this process has rejected as the leader.
    pub rejections: u64,
    /// The latest report of each server, including this one.
    pub(crate) reports: VecMap<ServerId, Capacity>,
}

impl Capacities {
    /// Computes the limit. Only the `reachable` servers count if they are a quorum, because they
    /// must store the next writes.
    pub(crate) fn update_limit(&mut self, voters: VoterConfig, reachable: &ServerSet) {
        self.reports
            .retain(|id, _| voters.votes(*id) || reachable.contains(*id));
        let servers = if voters.is_quorum(reachable) {
            reachable.clone()
        } else {
            voters.voters()
        };
        self.limit = self.of_best_quorum(voters, &servers);
    }

    fn of_best_quorum(&self, voters: VoterConfig, servers: &ServerSet) -> Option<Capacity> {
        let reports = || self.reports.iter().filter(|(id, _)| servers.contains(**id));
        let largest = |amount: fn(&Capacity) -> u64| {
            let has_quorum = |least: &u64| {
                let enough = reports().filter(|(_, it)| amount(it) >= *least);
                voters.is_quorum(&enough.map(|(id, _)| *id).collect())
            };
            reports().map(|(_, it)| amount(it)).filter(has_quorum).max()
        };
        Some(Capacity {
            data_bytes: largest(|it| it.data_bytes)?,
            sessions: largest(|it| it.sessions)?,
            has_log_space: largest(|it| it.has_log_space.into())? > 0,
        })
    }
}

/// Returns the smaller of two optional limits, or `u64::MAX` if there is none.
fn smaller(one: Option<u64>, other: Option<u64>) -> u64 {
    one.unwrap_or(u64::MAX).min(other.unwrap_or(u64::MAX))
}
