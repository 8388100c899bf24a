//! The Paxos acceptor, which scheme two, Paxos and Multi-Paxos share. After it has promised a
//! ballot, it rejects all older ballots.
//!
//! Spec: `spec/introduction/consensus.md`.

use keepright_engine::explore::display::svg::LaneRole;
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::fmt;

/// The number of one attempt to choose a value. It is unique, because it includes the proposer's
/// id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    pub round: u8,
    pub proposer: Id,
}

/// A value that can be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Value(pub u8);

/// A value together with the ballot in which it was proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Vote {
    pub ballot: Ballot,
    pub value: Value,
}

/// The state of an acceptor. It must be durable before the acceptor responds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Acceptor {
    /// The newest ballot that the acceptor has promised.
    pub promised: Option<Ballot>,
    pub accepted: Option<Vote>,
}

/// The durable state of a proposer or an acceptor in scheme two and Paxos.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Disk {
    /// The round of the proposer's last ballot.
    Round(u8),
    Acceptor(Acceptor),
}

impl Ballot {
    pub fn new(round: u8, proposer: Id) -> Self {
        Self { round, proposer }
    }
}

impl Disk {
    pub fn describe(&self) -> String {
        match self {
            Self::Round(round) => format!("round {round}"),
            Self::Acceptor(acceptor) => acceptor.describe().1,
        }
    }
}

impl Acceptor {
    /// Promises a ballot unless a newer one is already promised. Returns whether it did.
    pub fn prepare(&mut self, ballot: Ballot) -> bool {
        let newest = self.promised <= Some(ballot);
        if newest {
            self.promised = Some(ballot);
        }
        newest
    }

    /// Accepts a vote unless a newer ballot is promised. Returns whether it did.
    pub fn accept(&mut self, vote: Vote) -> bool {
        let allowed = self.prepare(vote.ballot);
        if allowed {
            self.accepted = Some(vote);
        }
        allowed
    }

    pub fn describe(&self) -> (LaneRole, String) {
        let promised = match self.promised {
            None => "nothing promised".to_owned(),
            Some(ballot) => format!("promised {ballot}"),
        };
        match self.accepted {
            None => (LaneRole::Idle, format!("{promised}, nothing accepted")),
            Some(vote) => (LaneRole::Follows, format!("{promised}, accepted {vote}")),
        }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round, usize::from(self.proposer) + 1)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "value {}", self.0)
    }
}

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in ballot {}", self.value, self.ballot)
    }
}
