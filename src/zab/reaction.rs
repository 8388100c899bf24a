//! How a server reacts to an input, and why: what logs and traces say beside the new state.
//!
//! Spec: `spec/8-reports.md`. The protocol does not log: each handler returns an [`StepOutcome`]. What it must never do: be
//! read by the protocol.

use std::fmt::{self, Display, Formatter};
use types::ServerId;
use types::quorum::ServerSet;

/// How a server has reacted to an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[must_use = "return it, so that the reason is known"]
pub enum StepOutcome {
    /// The protocol went on.
    #[default]
    Handled,
    /// The input had no effect.
    Ignored(Ignored),
    /// The server gave up its role, or the attempt to get one, and looks for a leader.
    StartedElection(ElectionReason),
}

/// Why an input had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ignored {
    /// It names no other server as its sender.
    NoPeer,
    /// The actor's runtime or a timer speaks of something that is over.
    Obsolete,
    /// The election is held elsewhere: [`Elections::External`](super::Elections).
    NoElection,
    /// Both servers follow or lead already.
    BothDecided,
    /// Who speaks, or whom it votes for, has no vote (ZOOKEEPER-3769).
    NoVote,
    /// It is of an earlier round of the election.
    EarlierRound,
    /// It speaks for a leader with which this server cannot speak.
    Unreachable,
    /// It speaks for a server whose history is another one.
    Diverged,
    /// It has nothing to do with the leader and the epoch of this server now.
    StaleEpoch,
    /// This server has accepted a later epoch.
    LaterEpochAccepted,
    /// What it says is known here.
    Duplicate,
    /// Something between this server's history and it is missing: the leader will repeat it.
    Gap,
    /// No server that keeps to the protocol sends this.
    Malformed,
    /// Nothing can be proposed: this server does not lead, is not established, or begins a new epoch.
    CannotPropose,
    /// A change of the membership is under way: one after the other.
    MembershipChanging,
}

/// Why a server looks for a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ElectionReason {
    /// No quorum was synchronized, or this server was not, within initLimit.
    NotEstablished,
    /// Nor was it established because too few of those who promised its epoch remember their earlier promises: these do not.
    EmptyDisks(ServerSet),
    /// The leader has been silent for syncLimit.
    LeaderTimeout(ServerId),
    /// With this server silent for syncLimit, the leader has no quorum any more.
    QuorumLost(ServerId),
    /// A follower has accepted a later epoch than its leader's, which has begun.
    HigherEpoch(ServerId),
    /// The history of that server is another one, and without it there is no leader or no quorum.
    Diverged(ServerId),
    /// Its service cannot lead: see [`Zab::decline_leadership`](super::Zab::decline_leadership).
    DeclinedLeadership,
    /// A quorum and it do not hear each other.
    Isolated,
    /// It has no vote in the membership that decides now.
    Removed,
}

impl Display for StepOutcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handled => f.write_str("handled"),
            Self::Ignored(why) => write!(f, "ignored: {why}"),
            Self::StartedElection(why) => write!(f, "LOOKING: {why}"),
        }
    }
}

impl Display for Ignored {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPeer => "it is not from another server",
            Self::Obsolete => "what it is about is over",
            Self::NoElection => "the election is held elsewhere",
            Self::BothDecided => "both servers have a leader",
            Self::NoVote => "it is from or for a server without a vote",
            Self::EarlierRound => "it is of an earlier round",
            Self::Unreachable => "it is for a server that does not hear this one, or is not heard",
            Self::Diverged => "it is for a server with another history",
            Self::StaleEpoch => "it is of another leader or epoch",
            Self::LaterEpochAccepted => "a later epoch is accepted",
            Self::Duplicate => "it is known",
            Self::Gap => "something before it is missing",
            Self::Malformed => "it is malformed",
            Self::CannotPropose => "this server cannot propose now",
            Self::MembershipChanging => "the members are being changed",
        })
    }
}

impl Display for ElectionReason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotEstablished => f.write_str("it was not established within initLimit"),
            Self::EmptyDisks(servers) => {
                let servers: Vec<_> = servers.iter().map(|sid| sid.to_string()).collect();
                write!(
                    f,
                    "the disks of servers {} were empty, and too few others are there that remember",
                    servers.join(", ")
                )
            }
            Self::LeaderTimeout(leader) => {
                write!(f, "its leader, server {leader}, is silent")
            }
            Self::QuorumLost(peer) => {
                write!(
                    f,
                    "server {peer} is silent, and without it there is no quorum"
                )
            }
            Self::HigherEpoch(peer) => {
                write!(f, "server {peer} has accepted a later epoch")
            }
            Self::Diverged(peer) => write!(f, "server {peer} has another history"),
            Self::DeclinedLeadership => f.write_str("its service cannot lead"),
            Self::Isolated => f.write_str("it and a quorum do not hear each other"),
            Self::Removed => f.write_str("it has no vote any more"),
        }
    }
}
