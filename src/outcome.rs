//! The election's decision, and the outcome of a step for logs and traces.
//!
//! The actor does not log. Each handler returns a [`StepOutcome`] instead, and the runtime decides
//! what to do with it.
//!
//! Spec: `spec/verification/reports.md`.

use crate::status::TransferReason;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::fmt::{self, Display, Formatter};

/// The action that the rules of the election require from a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The server keeps its role.
    Stay,
    /// The server starts to lead, unless a better candidate appears before
    /// [`Timer::Finalize`](crate::Timer::Finalize).
    Finalize,
    /// The server starts to lead.
    Lead,
    /// The server starts to follow this leader.
    Follow(ServerId),
    /// The server leaves its role.
    StepDown(ElectionReason),
}

/// The way in which a server reacted to an input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[must_use = "return the outcome, so that the runtime can log it"]
pub enum StepOutcome {
    /// The server processed the input.
    #[default]
    Handled,
    /// The server discarded the input. It may still have restarted a timer or repeated a response.
    Ignored(Ignored),
    /// The server left its role. It may already have found the next leader.
    StartedElection(ElectionReason),
}

/// The reason why a server discarded an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Ignored {
    /// The source of the message is not another server.
    #[error("the sender is not another server")]
    NoPeer,
    /// The timer or runtime event no longer applies to the server's state.
    #[error("the event no longer applies")]
    Obsolete,
    /// A non-member sent AckEpoch without a promise.
    #[error("the sender is not a voter")]
    NoVote,
    /// The message is from or for a server whose history has diverged.
    #[error("the peer's history has diverged")]
    Diverged,
    /// The message does not belong to this server's present leader and epoch.
    #[error("different leader or epoch")]
    StaleEpoch,
    /// This server has accepted a later epoch than the proposed one.
    #[error("a later epoch is accepted")]
    LaterEpochAccepted,
    /// The input contains nothing new.
    #[error("duplicate")]
    Duplicate,
    /// The message depends on one that has not arrived, such as the previous proposal. The sender
    /// will repeat what is missing.
    #[error("an earlier message is missing")]
    Gap,
    /// Too much data waits for this learner's disk. It will fetch the transaction later.
    #[error("too much data waits for the disk")]
    DiskBehind,
    /// No correct server sends this message.
    #[error("malformed message")]
    Malformed,
    /// This server is not an established leader, or it is starting a new epoch.
    #[error("this server cannot propose now")]
    CannotPropose,
    /// A reconfiguration is already in flight.
    #[error("a reconfiguration is in flight")]
    MembershipChanging,
    /// Too few voters of the proposed membership are up to date.
    #[error("too few of the new voters are up to date")]
    VotersNotReady,
    /// The message is from a disk that has been replaced by another one.
    #[error("the sender's disk has been replaced")]
    ReplacedDisk,
    /// This server keeps its disk, because it could not recover after marking it as wiped.
    #[error("the voters that this server reaches are not a quorum without it")]
    NoQuorumForRecovery,
    /// This server takes part in no phase until it has repaired its history.
    #[error("this server is repairing its history")]
    Corrupt,
}

/// The reason why a server left its role and started an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ElectionReason {
    /// Discovery and synchronization did not finish in time.
    #[error("the epoch was not established in time")]
    NotEstablished,
    /// The server was helping to start an ensemble, and has found a server that has data.
    #[error("another server has data, so an ensemble exists")]
    EnsembleExists,
    /// The learner has received nothing from this leader for syncLimit, or the link to it is down.
    #[error("lost contact with the leader, server {0}")]
    LeaderTimeout(ServerId),
    /// This follower has timed out, lost its link or lost its disk, and the leader has no quorum
    /// without it.
    #[error("lost contact with server {0}, and no quorum remains")]
    QuorumLost(ServerId),
    /// This voter has accepted a later epoch than the one that the leader has started.
    #[error("server {0} has accepted a later epoch")]
    HigherEpoch(ServerId),
    /// The history of this peer has diverged. The peer is the leader or is needed for a quorum.
    #[error("the history of server {0} has diverged")]
    Diverged(ServerId),
    /// The service forbids the server to lead; see
    /// [`Zab::decline_leadership`](crate::Zab::decline_leadership).
    #[error("the service declines leadership")]
    DeclinedLeadership,
    /// A reconfiguration has removed the server from the voters.
    #[error("this server is no longer a voter")]
    Removed,
    /// The leader is outdated, or too few of its linked peers can support it.
    #[error("the servers that can support this leader are not a quorum")]
    Unsupported,
    /// This server's leader has stepped down or restarted, or it follows another server.
    #[error("server {0} is no longer the leader")]
    LeaderSteppedDown(ServerId),
    /// The leader has committed nothing in time. These voters have not saved its oldest proposal.
    #[error("cannot commit: servers {} have not saved a proposal in time", list(.0))]
    CannotCommit(ServerSet),
    /// The leader has named this successor, which has confirmed it.
    #[error("server {0} takes over, because {1}")]
    LeaderTransfer(ServerId, TransferReason),
}

impl ElectionReason {
    /// Returns whether a leader that steps down for this reason has
    /// [failed](crate::extensions::leader_backoff).
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::NotEstablished | Self::CannotCommit(_))
    }
}

impl Display for StepOutcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handled => f.write_str("handled"),
            Self::Ignored(reason) => write!(f, "ignored: {reason}"),
            Self::StartedElection(reason) => write!(f, "LOOKING: {reason}"),
        }
    }
}

fn list(servers: &ServerSet) -> String {
    let ids: Vec<_> = servers.iter().map(|id| id.to_string()).collect();
    ids.join(", ")
}
