//! The amount of data that each server can hold, and the limit that results for the ensemble.
//!
//! The runtime reports its [`Resources`]. Each server derives its [`Capacity`] from them, and sends
//! that to all its peers, so that a new leader already knows it. The *limit* is the largest
//! capacity that a quorum has. The leader enforces it in `leader/admission.rs`.
//!
//! A capacity depends on the size of the memory and of the volumes, and not on how much of them the
//! server uses at the moment. Usage lags behind the writes, and it need not fall after a delete.
//! The measured [`MemoryPressure`] is only a second line of defense.
//!
//! The memory holds the data twice, because a snapshot keeps an old version of the tree. The rest
//! is the *working memory*, and the size of every buffer is a fraction of it.
//!
//! Spec: `spec/service/admission.md`.

use keepright_data::znode::{ErrorCode, TxnBody};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::storage::DiskSpace;
use keepright_zab::VoterConfig;
use serde::{Deserialize, Serialize};

/// The result of a request that a limit does not admit at the moment. Every library passes this
/// error to its caller, and keeps its session (`spec/service/refusals.md`).
pub const REFUSED: ErrorCode = ErrorCode::SystemError;
/// The part of a capacity whose use raises an alarm.
pub const ALARM_PERCENT: u64 = 80;

/// The memory that a server needs regardless of its data.
const FIXED_BYTES: u64 = 64 << 20;
/// The working memory for each byte of transactions between two snapshots.
const WORKING_PER_LOG_BYTE: u64 = 24;
/// The working memory for each byte of the tree that changes may copy between two snapshots.
const WORKING_PER_COPIED_BYTE: u64 = 8;
/// The memory that the change of one znode takes while a snapshot has its old version.
const COPY_BYTES: u64 = 2048;
/// The memory for each session. A session without a connection uses a small part of this.
const MEMORY_BYTES_PER_SESSION: u64 = 4096;
/// The capacity of the disk for each session. A session takes 12 bytes in a snapshot.
const DISK_BYTES_PER_SESSION: u64 = 128;
/// The number of sessions that even a server without free space accepts, so that it can be cleaned
/// up.
const MIN_SESSIONS: u64 = 1000;
/// The memory for each byte of watches, while there is little data.
const MEMORY_PER_WATCH_BYTE: u64 = 4;
/// The working memory for each byte of watches, when the data has filled the capacity.
const WORKING_PER_WATCH_BYTE: u64 = 6;
/// The memory for watches that every server has.
const MIN_WATCH_BYTES: u64 = 1 << 20;
/// The working memory for each byte of one buffer: that of the requests, or that of the responses.
const WORKING_PER_BUFFER_BYTE: u64 = 24;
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

/// Returns an estimate of the bytes of the tree that a transaction copies.
pub(crate) fn copied_by(body: &TxnBody) -> u64 {
    let znodes = match body {
        TxnBody::Multi(parts) => parts.len(),
        TxnBody::CloseSession { ephemerals } => ephemerals.len(),
        _ => 1,
    };
    znodes as u64 * COPY_BYTES
}

/// How close the measured memory of a process is to its limit.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum MemoryPressure {
    /// The memory has space for a second tree.
    #[default]
    Normal,
    /// A second tree might not fit, so the data must not grow.
    Short,
    /// The memory is nearly full, so large values must not be replaced either.
    Critical,
}

/// The memory and the disk space that a server may use. `None` means that there is no known limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Resources {
    /// The memory of the machine or of the container.
    pub memory_bytes: Option<u64>,
    /// The part of that memory which the operator has assigned to data (`admission.dataBytes`).
    pub data_bytes: Option<u64>,
    /// The space for snapshots and logs.
    pub disk: Option<DiskSpace>,
    /// The result of the last measurement of the memory.
    pub pressure: MemoryPressure,
}

impl Resources {
    /// Returns the resources of a server with the default limit on data, and no memory pressure.
    pub fn new(memory_bytes: Option<u64>, disk: Option<DiskSpace>) -> Self {
        Self {
            memory_bytes,
            disk,
            ..Self::default()
        }
    }

    /// Returns the largest logical size that fits twice in `memory_bytes`, with space to work.
    pub fn safe_data_bytes(memory_bytes: u64) -> u64 {
        (memory_bytes.saturating_sub(FIXED_BYTES) / 3).max(memory_bytes / 4)
    }

    /// Returns the largest [logical size](keepright_data::znode::Tree::logical_size) that the
    /// memory admits.
    pub fn data_bytes_in_memory(&self) -> Option<u64> {
        self.data_bytes
            .or(self.memory_bytes.map(Self::safe_data_bytes))
    }

    fn working_bytes(&self) -> Option<u64> {
        let memory = self.memory_bytes?;
        Some(memory - 2 * Self::safe_data_bytes(memory))
    }

    /// Returns the bytes that transactions may copy between two snapshots, if the tree takes more
    /// than half of its part of the memory.
    pub(crate) fn max_copied_bytes(&self, logical_size: u64) -> Option<u64> {
        let is_large = logical_size > Self::safe_data_bytes(self.memory_bytes?) / 2;
        let bytes = self.working_bytes()? / WORKING_PER_COPIED_BYTE;
        is_large.then_some(bytes.max(MIN_BUFFER_BYTES))
    }

    /// Returns the largest logical size that fits on the disk.
    pub fn data_bytes_on_disk(&self) -> Option<u64> {
        Some(self.disk?.max_snapshot_bytes())
    }

    /// Returns the limit on the [memory of the watches](crate::watches::Watches::bytes), and that on
    /// unread events. Both can use the capacity that a tree of this logical size leaves free.
    pub fn watch_bytes(&self, logical_size: u64) -> u64 {
        let part = || {
            let unused = Self::safe_data_bytes(self.memory_bytes?).saturating_sub(logical_size);
            // Under pressure, fragments of deleted data may still occupy that part.
            let unused = unused * u64::from(self.pressure == MemoryPressure::Normal);
            let own = self.working_bytes()? / WORKING_PER_WATCH_BYTE;
            Some((own + unused).min(self.memory_bytes? / MEMORY_PER_WATCH_BYTE))
        };
        part().unwrap_or(u64::MAX).max(MIN_WATCH_BYTES)
    }

    /// Returns the memory for the requests without a response. Unread responses have as much.
    pub fn buffer_bytes(&self) -> usize {
        let part = self.working_bytes().map(|it| it / WORKING_PER_BUFFER_BYTE);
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
            pressure: self.pressure,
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
        let in_memory = self.working_bytes().map(|it| it / WORKING_PER_LOG_BYTE);
        smaller(in_memory, self.disk.map(|it| it.max_interval_bytes())).max(1)
    }
}

/// The data that a server or a quorum can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Capacity {
    /// The [logical size](keepright_data::znode::Tree::logical_size) to which the tree may grow.
    pub data_bytes: u64,
    /// The number of sessions. They have their own limit, because deleting data needs a session.
    pub sessions: u64,
    /// Whether the log has space for large writes.
    pub has_log_space: bool,
    /// The memory pressure. For a limit, it is the highest of any voter that can hold the data.
    pub pressure: MemoryPressure,
}

impl Capacity {
    /// The capacity of a server without any known limit.
    pub const UNLIMITED: Self = Self {
        data_bytes: u64::MAX,
        sessions: u64::MAX,
        has_log_space: true,
        pressure: MemoryPressure::Normal,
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

    /// Returns the servers that can hold neither a tree of this logical size nor the limit.
    pub(crate) fn too_small(&self, logical_size: u64) -> ServerSet {
        let needed = self.limit.map_or(0, |it| it.data_bytes.min(logical_size));
        let reports = self.reports.iter().filter(|(_, it)| it.data_bytes < needed);
        reports.map(|(id, _)| *id).collect()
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
        let data_bytes = largest(|it| it.data_bytes)?;
        let protected =
            reports().filter(|(id, it)| voters.votes(**id) && it.data_bytes >= data_bytes);
        Some(Capacity {
            data_bytes,
            pressure: protected.map(|(_, it)| it.pressure).max()?,
            sessions: largest(|it| it.sessions)?,
            has_log_space: largest(|it| it.has_log_space.into())? > 0,
        })
    }
}

/// Returns the smaller of two optional limits, or `u64::MAX` if there is none.
fn smaller(one: Option<u64>, other: Option<u64>) -> u64 {
    one.unwrap_or(u64::MAX).min(other.unwrap_or(u64::MAX))
}
