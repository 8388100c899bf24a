//! The data of the election: votes, notifications and the state of a LOOKING server.
//!
//! Spec: `spec/protocol/election.md`.

use crate::history::StateSummary;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, Round, ServerId, Zxid};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// A vote for a candidate, with a summary of the candidate's history.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// The candidate.
    pub leader: ServerId,
    /// The candidate's current epoch.
    pub current_epoch: Epoch,
    /// The last zxid of the candidate's history.
    pub last_zxid: Zxid,
    /// The zxid of the last membership change after the candidate's snapshot, or zero. It does not
    /// affect the order of votes.
    pub change: Zxid,
    /// Whether the candidate's history contains a membership.
    pub has_membership: bool,
    /// The reasons to prefer another candidate.
    pub penalty: Penalty,
}

/// The reasons why a candidate should lead only if there is no other. The smaller penalty wins, and
/// the fields are compared in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Penalty {
    /// Whether the candidate's disk is slow or stalled, or it depends on such a disk of a peer.
    pub slow_disk: bool,
    /// Whether the candidate yields to another server in a leadership transfer.
    pub yields: bool,
}

impl Penalty {
    /// The penalty of an ordinary candidate.
    pub const NONE: Self = Self {
        slow_disk: false,
        yields: false,
    };
}

impl Vote {
    pub(crate) fn for_self(
        me: ServerId,
        summary: StateSummary,
        change: Zxid,
        has_membership: bool,
    ) -> Self {
        Self {
            leader: me,
            current_epoch: summary.current_epoch,
            last_zxid: summary.last_zxid,
            change,
            has_membership,
            penalty: Penalty::NONE,
        }
    }

    /// Compares two votes by penalty, then current epoch, then last zxid, then server id. The
    /// greater vote wins.
    ///
    /// The epoch precedes the zxid because a longer history from an earlier epoch may contain
    /// uncommitted transactions and lack committed ones.
    pub fn order(&self, other: &Self) -> Ordering {
        let key = |vote: &Self| (vote.current_epoch, vote.last_zxid, vote.leader);
        let by_penalty = other.penalty.cmp(&self.penalty);
        by_penalty.then_with(|| key(self).cmp(&key(other)))
    }
}

impl fmt::Debug for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = self.leader;
        let epoch = self.current_epoch;
        let zxid = self.last_zxid;
        write!(f, "{leader:?}({epoch:?} {zxid}{})", self.penalty)
    }
}

impl From<Vote> for StateSummary {
    fn from(vote: Vote) -> Self {
        Self {
            current_epoch: vote.current_epoch,
            last_zxid: vote.last_zxid,
        }
    }
}

/// The election state of a LOOKING server.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Election {
    /// The round that this server is in.
    pub round: Round,
    /// This server's vote.
    pub vote: Vote,
    /// The servers that are known to have cast the same vote in this round, including this server.
    pub supporters: ServerSet,
}

impl Election {
    /// Creates the state in which `me` has just cast `vote` and knows of no other supporter.
    pub(crate) fn new(me: ServerId, round: Round, vote: Vote) -> Self {
        let supporters = ServerSet::of(me);
        Self {
            round,
            vote,
            supporters,
        }
    }
}

/// The only message of the election. It reports the sender's vote or its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notification {
    /// The round that the sender is in, or the round in which it found its leader.
    pub round: Round,
    /// The sender's role.
    pub peer_state: PeerState,
}

/// The role that a server reports in a [`Notification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerState {
    /// The sender is LOOKING and has cast this vote.
    Looking(Vote),
    /// The sender is LOOKING but is not a candidate, so it only asks for the leader. A voter
    /// reports its round. A non-voter reports round zero, except when it responds to a vote from an
    /// earlier round.
    Asking,
    /// The sender is FOLLOWING this leader.
    Following(ServerId),
    /// The sender is LEADING.
    Leading {
        /// Whether a quorum has synchronized with the sender, or waits for a long state transfer
        /// to do so. The recipient then joins the sender, even if it is in a later round.
        has_quorum: bool,
    },
}
