//! The inputs of the actor: messages from other servers, and events from its own runtime.
//!
//! The network may lose, duplicate, delay and reorder messages. Each message therefore states a
//! fact that its sender never retracts, or has a number. All messages except FollowerInfo let the
//! receiver recognize that they are stale.
//!
//! Spec: the "Messages" sections of `spec/protocol/election.md` to `spec/protocol/broadcast.md`.
//! Departs from ZooKeeper: D01 in `spec/deviations.toml`.

use crate::history::{
    Batch, Difference, DiskId, DiskState, DiskTable, Divergence, Gap, Lineage, Payload, Snapshot,
    StateSummary,
};
use crate::status::{DiskHealth, RoundTrips, Status};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An input of the actor.
///
/// Only [`Msg::Peer`] crosses the network. The server's own runtime sends the other inputs, with
/// the actor's id as the source.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Msg<P: Payload> {
    /// A message from another server.
    Peer(Message<P>),
    /// Reports that this number of pending saves, counted from the oldest, are now durable.
    Saved(usize),
    /// Asks the leader to propose transactions, which share one save. The actor drops a
    /// transaction and all later ones if [`State::next_zxid`](crate::State::next_zxid) is `None`,
    /// if the epoch has no zxid left, or if the transaction would start a reconfiguration while one
    /// is in flight or before the new voters are ready.
    Propose(Vec<P::Txn>),
    /// Provides the state of the service at a committed transaction, so that the actor can drop
    /// older transactions.
    Snapshot(Snapshot<P::Snapshot>),
    /// Names the winner of an external election. The actor follows that server, or leads if it is
    /// that server. It ignores this input unless it is LOOKING and configured with
    /// [`Elections::External`](crate::Elections::External).
    Elected(ServerId),
    /// Reports whether a server that has contacted this one has data. Only a server with a
    /// [search](crate::State::search) needs this input.
    Contact(Contact),
    /// Lists the peers to which the runtime currently has a working link in both directions.
    Links(ServerSet),
    /// Reports how quickly the disk completes saves.
    Disk(DiskHealth),
    /// Lists the peers with which a large message is making progress, in either direction.
    Transferring(ServerSet),
    /// Asks the leader to [hand over](crate::extensions::leader_transfer) to this server, or to
    /// any.
    TransferLeader(Option<ServerId>),
    /// Lists the peers to which the runtime is still sending a large amount of earlier data. The
    /// actor repeats no transactions and no histories to them.
    Congested(ServerSet),
    /// Reports new measurements of the network.
    RoundTrips(RoundTrips),
    /// Reports that the server is about to exit. It ranks last, and hands over if it leads.
    Stopping,
}

impl<P: Payload> Msg<P> {
    /// Returns whether this input belongs to the phases after the election.
    pub(crate) fn is_replication(&self) -> bool {
        match self {
            Self::Peer(message) => !matches!(message, Message::Status(_)),
            _ => matches!(self, Self::Propose(_) | Self::Saved(_)),
        }
    }
}

/// A message from one server to another. The declaration order defines the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub enum Message<P: Payload> {
    /// Election, between any two servers: the sender's history, and its vote or role.
    Status(Arc<Status>),
    /// Discovery, learner to leader: asks to join.
    FollowerInfo(FollowerInfo),
    /// Lineage extension, in either direction: the two histories have diverged.
    Reject(Rejection),
    /// Discovery, leader to learner: proposes an epoch.
    NewEpoch(NewEpoch),
    /// Discovery, learner to leader: accepts the epoch and describes the learner's history.
    AckEpoch(AckEpoch<P>),
    /// Synchronization, leader to learner: a DIFF, TRUNC or SNAP.
    Sync(SyncStep<P>),
    /// Synchronization, leader to learner: asks the learner to adopt the epoch.
    NewLeader(NewLeader),
    /// Broadcast, leader to follower: proposes transactions.
    Propose(Proposal<P>),
    /// Synchronization and broadcast, learner to leader: reports what is durable.
    Ack(Ack),
    /// Broadcast, leader to learner: reports what is committed.
    Commit(Commit),
    /// Broadcast, leader to observer: delivers committed transactions.
    Inform(Proposal<P>),
    /// Broadcast, learner to leader: requests missing transactions.
    Fetch(Fetch),
    /// Disk identity extension, leader to learner: another disk has replaced the learner's.
    DiskReplaced(DiskReplaced),
    /// Repair extension, to any server: asks for the unreadable parts of the sender's history.
    RepairRequest(RepairRequest),
    /// Repair extension, to a repairing server: provides one such part, or states that there is
    /// none.
    RepairResponse(Box<RepairResponse<P>>),
}

/// Notice that the leader has recorded another disk for the receiver. See
/// [`disk_identity`](crate::extensions::disk_identity).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskReplaced {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The disk that no longer counts.
    pub disk_id: DiskId,
    /// The end of the leader's history, which lets the receiver detect a stale notice.
    pub last_zxid: Zxid,
}

/// A learner's request to join a leader: the paper's CEPOCH and ZooKeeper's FOLLOWERINFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FollowerInfo {
    /// The highest epoch that the learner has accepted. The leader proposes an epoch above those of
    /// a quorum of voters.
    pub accepted_epoch: Epoch,
    /// Whether the learner is a voter according to its own history. Such a learner cannot join an
    /// earlier epoch, even if it has missed a reconfiguration that made it an observer.
    pub is_voter: bool,
    /// The identity of the learner's disk.
    pub disk_id: DiskId,
}

impl FollowerInfo {
    /// Creates the request of a voter.
    pub fn new(accepted_epoch: Epoch) -> Self {
        Self {
            accepted_epoch,
            is_voter: true,
            disk_id: DiskId::NONE,
        }
    }
}

/// Notice that the histories of sender and receiver have diverged, so that the two servers cannot
/// take part in the same epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rejection {
    /// The epoch in which one of the two servers leads, or proposes to lead, the other.
    pub epoch: Epoch,
    /// The sender's current epoch.
    pub current_epoch: Epoch,
    /// The last zxid of the sender's history.
    pub last_zxid: Zxid,
    /// Where and why the histories diverge.
    pub divergence: Divergence,
}

/// A prospective leader's proposal of an epoch: the paper's NEWEPOCH and ZooKeeper's LEADERINFO.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewEpoch {
    /// The proposed epoch.
    pub epoch: Epoch,
    /// Distinguishes this epoch from any other epoch with the same number.
    pub id: EpochId,
    /// The leader's current epoch when it made the proposal.
    pub current_epoch: Epoch,
    /// The leader's last zxid when it made the proposal.
    pub last_zxid: Zxid,
    /// The lineage of the leader's history when it made the proposal.
    pub lineage: Lineage,
}

impl NewEpoch {
    /// Returns the summary of the leader's history.
    pub fn summary(&self) -> StateSummary {
        StateSummary {
            current_epoch: self.current_epoch,
            last_zxid: self.last_zxid,
        }
    }
}

/// A learner's response to [`NewEpoch`]: the paper's ACK-E and ZooKeeper's ACKEPOCH.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct AckEpoch<P: Payload> {
    /// The epoch that the leader proposed.
    pub epoch: Epoch,
    /// The incarnation id in that proposal. A server that has lost its disk can propose the same
    /// epoch again, and must not count the responses to its earlier proposal.
    pub proposer: u64,
    /// The learner's current epoch.
    pub current_epoch: Epoch,
    /// The last zxid of the learner's history.
    pub last_zxid: Zxid,
    /// Whether the learner promises this leader to ignore all earlier epochs. A learner that had
    /// already accepted the epoch, possibly from another leader, joins without a promise.
    pub promise: bool,
    /// The lineage of the learner's history.
    pub lineage: Lineage,
    /// Whether the learner's disk still holds everything that the learner has ever promised.
    pub disk_state: DiskState,
    /// The identity of the learner's disk.
    pub disk_id: DiskId,
    /// The learner's [incarnation id](crate::Storage::incarnation). A different id shows the leader
    /// that the learner has restarted, and that its disk may have been replaced again.
    pub incarnation: u64,
    /// The part of the learner's history that the leader lacks, if that history is more recent than
    /// the leader's. A DIFF replaces the leader's transactions after its start.
    pub newer: Option<Box<Difference<P>>>,
}

/// One step that brings a learner's history closer to the initial history of the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct SyncStep<P: Payload> {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The change that the learner applies to its history.
    pub step: Difference<P>,
    /// The lineage of the leader's history.
    pub lineage: Lineage,
}

/// The end of synchronization: NEWLEADER in the paper and in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewLeader {
    /// The epoch that the learner is asked to adopt.
    pub epoch: Epoch,
    /// The zxid at which the learner's history must end before the learner adopts the epoch.
    pub last_zxid: Zxid,
    /// The lineage of the initial history, followed by the record of this epoch.
    pub lineage: Lineage,
    /// Whether the learner counts toward a quorum. This is false for a recovering voter.
    pub counts: bool,
}

/// Transactions that the leader asks a follower to log: the paper's PROPOSE and ZooKeeper's
/// PROPOSAL. In [`Message::Inform`], which is ZooKeeper's INFORM, they are already committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Proposal<P: Payload> {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The zxid of the preceding transaction, by which the learner detects a gap.
    pub after: Zxid,
    /// The transactions.
    pub batch: Batch<P::Txn>,
    /// The leader's disk table, if it has changed since the transaction `after` was proposed.
    pub disks: Option<DiskTable>,
}

/// A cumulative acknowledgement. The first one in an epoch is the paper's ACK-LD, and later ones
/// are its ACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ack {
    /// The epoch that the learner has durably adopted.
    pub epoch: Epoch,
    /// All transactions up to this zxid are durable on the learner.
    pub zxid: Zxid,
    /// Whether the learner would still be a recovering voter after a restart. It is reported only
    /// with [`Config::strict_reconfig`](crate::Config::strict_reconfig).
    pub recovering: bool,
    /// The disk on which the transactions are durable.
    pub disk_id: DiskId,
}

impl Ack {
    /// Creates the acknowledgement of a learner that is not recovering and has no disk id.
    pub fn new(epoch: Epoch, zxid: Zxid) -> Self {
        Self {
            epoch,
            zxid,
            recovering: false,
            disk_id: DiskId::NONE,
        }
    }
}

/// A cumulative commit. The first one in an epoch is the paper's COMMIT-LD and ZooKeeper's
/// UPTODATE. The leader repeats the latest one as its heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Commit {
    /// The leader's epoch, which is established.
    pub epoch: Epoch,
    /// All transactions up to this zxid are committed.
    pub zxid: Zxid,
    /// Whether the learner counts toward a quorum. This is false for a recovering voter.
    pub counts: bool,
}

/// A learner's request for transactions that it lacks. If the leader has compacted them, it
/// responds with its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fetch {
    /// The epoch that the learner has adopted.
    pub epoch: Epoch,
    /// The last zxid of the learner's history, which may not be durable yet.
    pub after: Zxid,
    /// The last zxid that the learner knows to be missing.
    pub through: Zxid,
}

/// A repairing server's request for the unreadable parts of its history.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RepairRequest {
    /// The sender's current epoch and last zxid, which may be unreadable.
    pub history: StateSummary,
    /// The lineage of the sender's history.
    pub lineage: Lineage,
    /// The highest zxid that the sender knows to be committed.
    pub committed: Zxid,
    /// The missing parts, in order.
    pub gaps: Vec<Gap>,
}

/// The response to a [`RepairRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct RepairResponse<P: Payload> {
    /// The sender's accepted epoch.
    pub accepted_epoch: Epoch,
    /// The sender's current epoch and last zxid, which may be unreadable.
    pub history: StateSummary,
    /// The lineage of the sender's history.
    pub lineage: Lineage,
    /// Whether `history` describes everything that the sender has acknowledged.
    pub has_all_promises: bool,
    /// The last zxid that the sender knows to be in both histories.
    pub common: Zxid,
    /// A step that shrinks the gaps, if the sender has one. A DIFF starts within a gap, and a
    /// SNAP replaces only the transactions that its snapshot covers.
    pub step: Option<Difference<P>>,
    /// Whether another response to the same request follows.
    pub has_more: bool,
}

impl<P: Payload> Message<P> {
    /// Returns the content of a Propose or an Inform, or `None` for any other message.
    pub fn proposal(&self) -> Option<&Proposal<P>> {
        match self {
            Self::Propose(proposal) | Self::Inform(proposal) => Some(proposal),
            _ => None,
        }
    }

    /// Returns the epoch that the message belongs to, or `None` for the messages that are sent
    /// before an epoch is proposed.
    pub fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Status(_)
            | Self::FollowerInfo(_)
            | Self::RepairRequest(_)
            | Self::RepairResponse(_) => None,
            Self::DiskReplaced(DiskReplaced { epoch, .. })
            | Self::NewEpoch(NewEpoch { epoch, .. })
            | Self::AckEpoch(AckEpoch { epoch, .. })
            | Self::Reject(Rejection { epoch, .. })
            | Self::Sync(SyncStep { epoch, .. })
            | Self::NewLeader(NewLeader { epoch, .. })
            | Self::Propose(Proposal { epoch, .. })
            | Self::Ack(Ack { epoch, .. })
            | Self::Fetch(Fetch { epoch, .. })
            | Self::Commit(Commit { epoch, .. })
            | Self::Inform(Proposal { epoch, .. }) => Some(*epoch),
        }
    }
}

/// A fact that the runtime reports: a server has contacted this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Contact {
    /// The other server. It need not be a member.
    pub peer: ServerId,
    /// Whether that server [has data](crate::Storage::has_data).
    pub has_data: bool,
}
