//! The Paxos acceptor, which scheme two, Paxos and Multi-Paxos share. After it has promised a
//! ballot, it rejects all older ballots.
//!
//! Spec: `spec/consensus.md`.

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acceptor {
    /// The newest ballot that the acceptor has promised.
    pub promised: Option<Ballot>,
    pub accepted: Option<Vote>,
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

impl fmt::Display for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.promised {
            None => write!(f, "nothing promised")?,
            Some(ballot) => write!(f, "promised {ballot}")?,
        }
        match self.accepted {
            None => write!(f, ", nothing accepted"),
            Some(vote) => write!(f, ", accepted {vote}"),
        }
    }
}
