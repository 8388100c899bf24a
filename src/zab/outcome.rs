//! The outcome of a step, for logs and traces.
//!
//! The actor does not log. Each handler returns a [`StepOutcome`] instead, and the runtime decides
//! what to do with it.
//!
//! Spec: `spec/8-reports.md`.

use std::fmt::{self, Display, Formatter};
use types::ServerId;
use types::quorum::ServerSet;

/// The way in which a server reacted to an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[must_use = "return the outcome, so that the runtime can log it"]
pub enum StepOutcome {
    /// The server processed the input.
    #[default]
    Handled,
    /// The server discarded the input. It may still have restarted a timer or repeated a response.
    Ignored(Ignored),
    /// The server left its role and is LOOKING.
    StartedElection(ElectionReason),
}

/// The reason why a server discarded an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ignored {
    /// The source of the message is not another server.
    NoPeer,
    /// The timer or runtime event no longer applies to the server's state.
    Obsolete,
    /// The server holds no elections; see [`Elections::External`](crate::Elections::External).
    NoElection,
    /// The sender and the receiver of a notification both have a leader already.
    BothDecided,
    /// The sender or its candidate is not a voter (ZOOKEEPER-3769), or a non-member sent AckEpoch
    /// without a promise.
    NoVote,
    /// The notification is from an earlier election round, or it asks for a leader that this server
    /// does not know.
    EarlierRound,
    /// The notification names a candidate or leader to which this server has no link.
    Unreachable,
    /// The notification names a candidate or leader that is not known to have data, and this server
    /// must not help to start an ensemble.
    NoData,
    /// The message is from or for a server whose history has diverged.
    Diverged,
    /// The message does not belong to this server's present leader and epoch.
    StaleEpoch,
    /// This server has accepted a later epoch than the proposed one.
    LaterEpochAccepted,
    /// The input contains nothing new.
    Duplicate,
    /// The message does not continue this server's history. The leader will resend what is missing.
    Gap,
    /// Too much data waits for this learner's disk. It will fetch the transaction later.
    DiskBehind,
    /// No correct server sends this message.
    Malformed,
    /// This server is not an established leader, or it is starting a new epoch.
    CannotPropose,
    /// A reconfiguration is already in flight.
    MembershipChanging,
    /// Too few voters of the proposed membership are up to date.
    VotersNotReady,
}

/// The reason why a server left its role and started an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ElectionReason {
    /// Discovery and synchronization did not finish within initLimit.
    NotEstablished,
    /// Discovery did not finish within initLimit, because these servers have empty disks and the
    /// others are not a quorum.
    EmptyDisks(ServerSet),
    /// The server was helping to start an ensemble, and has found a server that has data.
    EnsembleExists,
    /// The learner has received nothing from this leader for syncLimit, or the link to it is down.
    LeaderTimeout(ServerId),
    /// This follower has timed out, lost its link or lost its disk, and the leader has no quorum
    /// without it.
    QuorumLost(ServerId),
    /// This voter has accepted a later epoch than the one that the leader has started.
    HigherEpoch(ServerId),
    /// The history of this peer has diverged. The peer is the leader or is needed for a quorum.
    Diverged(ServerId),
    /// The service forbids the server to lead; see
    /// [`Zab::decline_leadership`](crate::Zab::decline_leadership).
    DeclinedLeadership,
    /// The server has no links to a quorum.
    Isolated,
    /// A reconfiguration has removed the server from the voters.
    Removed,
    /// This server's leader has stepped down or restarted, or it follows another server.
    LeaderSteppedDown(ServerId),
    /// The leader has no working quorum, and has found a voter in a later round or a rival.
    GaveWay,
    /// The leader's disk is stalled, and the other voters can continue without it.
    DiskStalled,
    /// The leader has committed nothing in time. These voters have not saved its oldest proposal.
    CannotCommit(ServerSet),
    /// An operator has asked for a different leader.
    LeadershipTransfer,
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

impl Display for Ignored {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPeer => "the sender is not another server",
            Self::Obsolete => "the event no longer applies",
            Self::NoElection => "elections are external",
            Self::BothDecided => "both servers have a leader",
            Self::NoVote => "the sender or candidate is not a voter",
            Self::EarlierRound => "earlier election round",
            Self::Unreachable => "no link to the candidate",
            Self::NoData => "the candidate has no data, and an ensemble may exist",
            Self::Diverged => "the peer's history has diverged",
            Self::StaleEpoch => "different leader or epoch",
            Self::LaterEpochAccepted => "a later epoch is accepted",
            Self::Duplicate => "duplicate",
            Self::Gap => "an earlier message is missing",
            Self::DiskBehind => "too much data waits for the disk",
            Self::Malformed => "malformed message",
            Self::CannotPropose => "this server cannot propose now",
            Self::MembershipChanging => "a reconfiguration is in flight",
            Self::VotersNotReady => "too few of the new voters are up to date",
        })
    }
}

impl Display for ElectionReason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotEstablished => f.write_str("the epoch was not established within initLimit"),
            Self::EmptyDisks(servers) => {
                let servers = list(servers);
                write!(
                    f,
                    "the disks of servers {servers} were empty, and the others are not a quorum"
                )
            }
            Self::EnsembleExists => f.write_str("another server has data, so an ensemble exists"),
            Self::LeaderTimeout(leader) => {
                write!(f, "lost contact with the leader, server {leader}")
            }
            Self::QuorumLost(peer) => {
                write!(f, "lost contact with server {peer}, and no quorum remains")
            }
            Self::HigherEpoch(peer) => write!(f, "server {peer} has accepted a later epoch"),
            Self::Diverged(peer) => write!(f, "the history of server {peer} has diverged"),
            Self::DeclinedLeadership => f.write_str("the service declines leadership"),
            Self::Isolated => f.write_str("no links to a quorum"),
            Self::Removed => f.write_str("this server is no longer a voter"),
            Self::LeaderSteppedDown(leader) => write!(f, "server {leader} is no longer the leader"),
            Self::GaveWay => f.write_str("another voter cannot join this attempt to lead"),
            Self::DiskStalled => f.write_str("the disk of this server is stalled"),
            Self::CannotCommit(servers) => {
                let servers = list(servers);
                write!(
                    f,
                    "cannot commit: servers {servers} have not saved a proposal in time"
                )
            }
            Self::LeadershipTransfer => f.write_str("leadership is being transferred"),
        }
    }
}

fn list(servers: &ServerSet) -> String {
    let ids: Vec<_> = servers.iter().map(|id| id.to_string()).collect();
    ids.join(", ")
}
