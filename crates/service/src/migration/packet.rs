//! The messages that ZooKeeper servers exchange, independent of their encoding.
//!
//! Spec: `spec/server/migration.md`.

use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::VersionedList;
use keepright_zab::{Entry, Payload, Snapshot, StateSummary};
use std::sync::Arc;

/// The role that a server reports in a [`Notification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerState {
    /// The server has no leader.
    Looking,
    /// The server is a voter that follows the named leader.
    Following,
    /// The server leads.
    Leading,
    /// The server is an observer that follows the named leader.
    Observing,
}

/// A message on the election port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    /// The role of the sender.
    pub state: PeerState,
    /// The sender's leader, or its candidate while it is LOOKING.
    pub leader: ServerId,
    /// The history of the candidate. After an election, only the epoch is kept up to date.
    pub summary: StateSummary,
    /// The election round. ZooKeeper's first round is 1.
    pub round: u64,
}

/// A message on the quorum port that concerns the replication protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Packet<P: Payload> {
    /// Learner to leader: FOLLOWERINFO or OBSERVERINFO, which starts a connection.
    Info {
        /// The id of the learner.
        id: ServerId,
        /// The highest epoch that the learner has accepted.
        accepted_epoch: Epoch,
        /// Whether the learner is an observer.
        is_observer: bool,
    },
    /// Leader to learner: proposes an epoch.
    LeaderInfo(Epoch),
    /// Learner to leader: accepts the epoch.
    AckEpoch {
        /// The learner's current epoch, or `None` if it had accepted the proposed epoch before and
        /// therefore makes no promise.
        current_epoch: Option<Epoch>,
        /// The last zxid of the learner's history.
        last_zxid: Zxid,
    },
    /// Leader to learner: the following transactions continue the learner's history.
    Diff,
    /// Leader to learner: they continue it after this zxid, and the rest must be removed.
    Trunc(Zxid),
    /// Leader to learner: they continue this snapshot, which may already include some of them.
    Snap(Arc<Snapshot<P::Snapshot>>),
    /// Leader to learner: the learner has received the initial history of this epoch. The list is
    /// the latest one that the leader knows.
    NewLeader(Epoch, Option<VersionedList>),
    /// Leader to learner: a quorum has the initial history, so the learner may serve clients.
    UpToDate,
    /// Learner to leader: one proposal is durable. The start of the epoch acknowledges
    /// [`Self::NewLeader`] and [`Self::UpToDate`].
    Ack(Zxid),
    /// Leader to learner: proposes a transaction.
    Proposal(Entry<P::Txn>),
    /// Leader to learner: commits one proposal. Before [`Self::UpToDate`], a later leader may still
    /// discard it.
    Commit(Zxid),
    /// Leader to observer: a proposal and its commit in one packet.
    Inform(Entry<P::Txn>),
    /// A heartbeat in either direction. The learner returns the leader's zxid.
    Ping(Zxid),
    /// Leader to learner: responds to the learner's oldest sync request.
    Sync,
}
