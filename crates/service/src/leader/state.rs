//! The state of a leader, which is discarded when its leadership ends.

use super::queue::Queue;
use super::reserve::Reserve;
use crate::capacity::Capacity;
use crate::clock::checkpoint::Ages;
use crate::forwarding::Inbox;
use crate::jobs::QuotaCount;
use crate::requests::classify::Submission;
use crate::sessions::lifetime::Countdowns;
use crate::sessions::shares::Shares;
use crate::state::LastTransactions;
use keepright_data::members::Address;
use keepright_data::znode::{SessionId, Tree, Txn};
use keepright_types::persistent::{OrdMap, OrdSet, Vector};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::version::Build;
use keepright_types::{Epoch, ServerId, Zxid};
use stateright::actor::Id;
use std::sync::Arc;

/// The state that the service has only while it leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaderState {
    /// The epoch in which this leadership began.
    pub(super) began: Epoch,
    /// The tree with all proposed transactions applied.
    pub(crate) tree: Tree,
    /// An earlier copy of that tree, which replaces the committed tree when both are equal.
    pub(crate) shared: Option<Box<Tree>>,
    /// Whether the next transaction must create the ensemble's secret.
    pub(super) must_initialize: bool,
    /// The versions that each other server has last reported.
    pub(crate) builds: VecMap<ServerId, Build>,
    /// The capacity of a quorum.
    pub(crate) limit: Capacity,
    /// The last part of that limit.
    pub(super) reserve: Reserve,
    /// The rejections because of that limit which the service has not counted yet.
    pub(crate) rejections: u64,
    /// The last transaction that has been proposed.
    pub(crate) proposed: Zxid,
    pub(super) inboxes: OrdMap<ServerId, Inbox>,
    /// The writes and other items that wait for a zxid.
    pub(crate) waiting: Queue<Queued>,
    /// The transaction that is proposed next, once its count is complete.
    pub(super) prepared: Option<Box<Txn>>,
    pub(super) quota_count: QuotaCount,
    /// The reconfiguration request that waits for new voters, if any.
    pub(super) delayed: Option<Delayed>,
    /// Whether the leader should propose the member list of its configuration file.
    pub(crate) is_file_due: bool,
    /// The connection that owns each session that was created, resumed or reattached under this
    /// leader.
    pub(super) owners: OrdMap<SessionId, Owner>,
    /// The last proposed transaction of each session.
    pub(super) last_transactions: LastTransactions,
    /// The sessions of each client address.
    pub(super) shares: Shares,
    /// The time that each session has left.
    pub countdowns: Countdowns,
    /// The container and TTL znodes, by the time at which they become unused.
    pub(super) deadlines: Deadlines,
    /// The sweep that is in progress, if any.
    pub(super) sweep: Option<Sweep>,
    /// Whether an age checkpoint is due, but not queued yet.
    pub(super) needs_checkpoint: bool,
    /// The time of the last sweep for unused znodes, according to `Clock::now_ms`.
    pub(super) swept_ms: i64,
    /// When this leader has written age checkpoints, or `None` before the first one.
    pub(super) checkpoints: Option<CheckpointTimes>,
    /// The servers whose trees differ from this leader's.
    pub(crate) differing: Differing,
    /// The leadership transfer that has been proposed, if any.
    pub(crate) pending_transfer: Option<Transfer>,
    /// The new addresses in this leader's configuration file that their servers have confirmed.
    pub(crate) confirmed_addresses: Vec<(ServerId, Address)>,
}

/// Identifies a client connection across the whole ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Owner {
    pub(super) origin: ServerId,
    pub(super) incarnation: u64,
    pub(super) connection: Id,
}

/// An item that may become a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Queued {
    /// A client's write.
    Submitted {
        owner: Owner,
        write: Arc<Submission>,
    },
    /// The session has timed out.
    Expired { session: SessionId },
    /// An operator has revoked the session, so its connection must close.
    Revoked { session: SessionId },
    /// The preceding transaction has carried out this request, which still needs its response.
    Confirmation { session: SessionId, cxid: i32 },
    /// The leadership has begun or a server has moved, so `/zookeeper/config` may need an update.
    Members,
    /// A reconfiguration needs proof that the new voters can write to their disks.
    Probe,
    /// A learner needs a transaction from this leader in order to compare digests.
    Comparison,
    /// A sweep found this container or TTL znode unused.
    Unused { path: String },
    /// An age checkpoint is due.
    Checkpoint,
}

/// A reconfiguration request that waits for servers that are catching up.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Delayed {
    /// The requested membership.
    pub(super) next: Membership,
    /// The voters that it adds.
    pub(super) added: ServerSet,
    /// The zxid of the probe.
    pub(super) probe: Zxid,
    pub(super) session: SessionId,
    /// The request and the later writes of its session, which must not overtake it.
    pub(super) writes: Vector<Queued>,
    pub(super) ticks_left: u8,
}

/// A leadership transfer that has been proposed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transfer {
    /// The leader names its successor when this transaction is committed.
    pub at: Zxid,
    /// The successor, unless the leader chooses it.
    pub to: Option<ServerId>,
}

/// The deadlines of the znodes in the committed tree, according to `Clock::now_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Deadlines {
    /// While the index is being built, the path after which that continues.
    pub(super) indexed_through: Option<Arc<str>>,
    pub(super) by_time: OrdSet<(i64, Arc<str>)>,
    pub(super) by_path: OrdMap<Arc<str>, i64>,
    /// The offsets that are not in `ages` yet, because it needs them in the order of their mzxids.
    pub(super) ungrouped: OrdMap<Zxid, i128>,
    pub(super) ages: Ages,
}

/// The progress of a sweep for unused znodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sweep {
    /// The sweep continues after this deadline and path.
    pub(super) after: (i64, Arc<str>),
    /// It ends at the first deadline that is not before this time.
    pub(super) until_ms: i64,
    /// The number of znodes that it may still delete.
    pub(super) deletions_left: u64,
}

/// The times at which a leader has written age checkpoints, according to `Clock::now_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CheckpointTimes {
    pub first_ms: i64,
    pub last_ms: i64,
}

/// The learners that have reported a mismatch to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Differing(pub(crate) ServerSet);
