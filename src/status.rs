//! The data of the election: the status that each server sends, and the table of those statuses.
//!
//! Spec: `spec/protocol/election.md`.

use crate::history::{DiskId, DiskState, EnsembleId, StateSummary, VoterInfo};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// The only message of the election. A server describes only itself, and relays nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Status {
    /// The sender's [incarnation id](crate::Storage::incarnation), or zero if it does not
    /// [number](crate::Config::numbers_statuses) its statuses.
    pub incarnation: u64,
    /// Orders the statuses of one incarnation.
    pub sequence: u64,
    /// The sender's history and disk.
    pub facts: Facts,
    /// The peers for which the sender [does not vote](crate::extensions::consultation).
    pub vetoes: ServerSet,
    /// Whether the sender could start an epoch.
    pub fitness: Fitness,
    /// The number of the sender's failures as a leader, while its
    /// [penalty](crate::extensions::leader_backoff) lasts. It is the maximum if the sender is about to
    /// exit, and zero otherwise.
    pub penalty: u8,
    /// The sender's [unproductive leaders](Election::unproductive) that have restarted.
    pub crashed_leaders: Vec<LeaderProcess>,
    /// The peer to which the sender [hands over](crate::extensions::leader_transfer) its
    /// leadership.
    pub successor: Option<(ServerId, TransferReason)>,
    /// Whether a peer has named the sender as its successor.
    pub is_successor: bool,
    /// The sender's vote or role.
    pub role: PeerRole,
    /// Whether the sender is an established leader or a synchronized learner of one.
    pub is_serving: bool,
}

/// The part of a [`Status`] that does not depend on the statuses of other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Facts {
    /// The server's ensemble id, if it is binding.
    pub ensemble: Option<EnsembleId>,
    /// The highest epoch that the server has accepted.
    pub accepted_epoch: Epoch,
    /// The server's current epoch and last zxid.
    pub history: StateSummary,
    /// The highest zxid that the server knows to be committed.
    pub committed: Zxid,
    /// The voters and disks that count for an epoch that starts with the server's history.
    pub voter_info: VoterInfo,
    /// The membership that the server's file [requests](crate::extensions::configuration_files), if
    /// it differs from the active one.
    pub requested: Option<Membership>,
    /// Whether the server's disk holds all its promises.
    pub disk_state: DiskState,
    /// The identity of the server's disk.
    pub disk_id: DiskId,
    /// How quickly the server's disk completes saves.
    pub disk_health: DiskHealth,
    /// Whether the server is repairing its history.
    pub is_corrupt: bool,
    /// The server's priority and its position in the network.
    pub placement: Placement,
}

/// The facts other than its disk that make a server a [better leader](Facts::advantage_over).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Placement {
    /// The server's [configured priority](crate::Config::priority).
    pub priority: u16,
    /// The round trip to its nearest quorum, if all its round trips are known.
    pub round_trip: Option<Duration>,
    /// The share of the round trips that fail on its links to its most reliable quorum, in percent.
    pub loss_percent: u8,
    /// The servers in its [`RoundTrips`].
    pub reached: ServerSet,
}

impl Default for Placement {
    fn default() -> Self {
        Self {
            priority: crate::Config::DEFAULT_PRIORITY,
            round_trip: None,
            loss_percent: 0,
            reached: ServerSet::EMPTY,
        }
    }
}

/// The runtime's measurement of one link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoundTrip {
    /// The time of a round trip that succeeds. It excludes delays that are due to load, and is
    /// `None` while the runtime has no reliable measurement.
    pub time: Option<Duration>,
    /// The share of the round trips in which a packet is lost, in percent.
    pub loss_percent: u8,
}

impl RoundTrip {
    /// Describes a link that loses nothing.
    pub const fn lossless(time: Duration) -> Self {
        Self {
            time: Some(time),
            loss_percent: 0,
        }
    }

    /// The highest loss of a reliable link.
    pub const RELIABLE_PERCENT: u8 = 10;
}

/// The round trip from a server to itself, which is zero, and to each linked peer.
pub type RoundTrips = VecMap<ServerId, RoundTrip>;

/// The role that a server reports in its [`Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerRole {
    /// The server is LOOKING. It votes for this candidate, or knows of none that could succeed.
    Looking(Option<ServerId>),
    /// The server is FOLLOWING this leader.
    Following(ServerId),
    /// The server is LEADING.
    Leading {
        /// Its accepted epoch when it won the election. It leads only later epochs.
        after: Epoch,
    },
}

impl Default for PeerRole {
    fn default() -> Self {
        Self::Looking(None)
    }
}

/// Whether a server could start an epoch. The greater value is better.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Fitness {
    /// It must not lead, or the promises that it can get are not enough. It is not a candidate.
    #[default]
    Unable,
    /// It would have to wait for a stalled disk, which may be its own.
    Stalled,
    /// Its discovery would succeed.
    Able,
}

/// How quickly a server's disk completes saves, as its runtime has measured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DiskHealth {
    /// No recent save took longer than [`Config::disk_timeout`](crate::Config::disk_timeout).
    #[default]
    Healthy,
    /// The latest save took longer than that limit, but it completed.
    Slow,
    /// A save is pending for longer than that limit, and for much longer than the previous save
    /// took. It may never complete.
    Stalled,
}

/// The order of candidates. The fields are compared in turn, and the greater rank wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// A leader stays.
    pub is_leading: bool,
    /// A candidate that can succeed beats one that waits for a stalled disk.
    pub fitness: Fitness,
    /// A candidate that has failed recently loses.
    pub penalty: Reverse<u8>,
    /// The previous leader may have chosen a successor that has caught up.
    pub is_successor: bool,
    /// The most recent history wins, as in ZooKeeper.
    pub history: StateSummary,
    /// The highest configured priority wins among equal histories.
    pub priority: u16,
    /// The highest id breaks any remaining tie.
    pub id: ServerId,
}

impl Status {
    /// Returns whether the sender is LEADING.
    pub fn is_leading(&self) -> bool {
        matches!(self.role, PeerRole::Leading { .. })
    }

    /// Returns the server that `sender` follows, `sender` if it leads, or `None` if it is LOOKING.
    pub fn leader(&self, sender: ServerId) -> Option<ServerId> {
        match self.role {
            PeerRole::Looking(_) => None,
            PeerRole::Following(leader) => Some(leader),
            PeerRole::Leading { .. } => Some(sender),
        }
    }
}

/// A server's view of the election, which it keeps in every role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Election {
    /// The latest status of each peer.
    pub statuses: VecMap<ServerId, Arc<Status>>,
    /// The peers that have timed out or lost their link since their latest status. Such a status
    /// only remains evidence of what is committed.
    pub expired: ServerSet,
    /// The latest status that this server has sent.
    pub sent: Option<Arc<Status>>,
    /// Whether this server has enough votes, and waits for the remaining ones.
    pub is_finalizing: bool,
    /// The time for which this server still waits for missing statuses before its first vote.
    pub consultation_left: Duration,
    /// The number of recent attempts to lead in which this server has failed.
    pub failures: u8,
    /// Whether those failures still lower this server's rank.
    pub has_penalty: bool,
    /// The leaders that this server has followed since it last saw a commit in the current epoch.
    pub unproductive: VecMap<ServerId, LeaderProcess>,
    /// The transfer of this server's leadership.
    pub leader_transfer: LeaderTransfer,
    /// The number of recent leader transfers that this server has offered although it could lead.
    pub moves: u8,
    /// Whether an operator chose this server in the last election.
    pub is_pinned: bool,
    /// Whether this server is about to exit.
    pub is_stopping: bool,
    /// The latest measurements of the network.
    pub round_trips: RoundTrips,
}

/// The latest process of a leader that a server has followed. A leader forgets its failures when it
/// crashes, so its learners remember them for the [leader backoff](crate::extensions::leader_backoff).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaderProcess {
    /// The leader's server id.
    pub id: ServerId,
    /// The [incarnation id](Status::incarnation) in its status.
    pub incarnation: u64,
    /// Whether an earlier process of the same server was unproductive too.
    pub has_restarted: bool,
}

/// The progress of a [leader transfer](crate::extensions::leader_transfer).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LeaderTransfer {
    /// No better server is known.
    #[default]
    None,
    /// The leader's disk is stalled. It waits longer, because its followers commit without it.
    Tolerated(ServerId),
    /// The leader waits to see whether this reason lasts.
    Considered(ServerId, TransferReason),
    /// The reason has lasted, and the peer must now save this committed transaction in time.
    CatchingUp(ServerId, TransferReason, Zxid),
    /// The server has named this successor.
    Offered(ServerId, TransferReason),
}

/// The reason why another server should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum TransferReason {
    /// An operator has asked for it.
    #[error("an operator has requested it")]
    Requested,
    /// The leader's disk, or one that its quorum needs, is stalled.
    #[error("the leader depends on a stalled disk")]
    StalledDisk,
    /// The leader's disk is slow, and that of the successor is not.
    #[error("the leader's disk is slow")]
    SlowDisk,
    /// The leader would have to download committed transactions that the successor has.
    #[error("the leader is far behind")]
    Behind,
    /// The leader is about to exit.
    #[error("the leader is stopping")]
    Stopping,
    /// The successor has a higher configured priority.
    #[error("it has a higher priority")]
    Priority,
    /// The successor has a much shorter round trip to a quorum.
    #[error("it is much closer to a quorum")]
    Distance,
    /// The successor's file has the member list that a quorum requests, and the leader's does not.
    #[error("its configuration has the new member list")]
    Members,
    /// The leader's links to a quorum lose many packets, and those of the successor do not.
    #[error("the leader's links lose packets")]
    Loss,
}
