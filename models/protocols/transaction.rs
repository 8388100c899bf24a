//! The participant states and invariants that two-phase and three-phase commit share.

use super::environment::{Ensemble, Node, World};
use super::protocol::Protocol;
use display::svg::{LaneRole, LaneState};
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The outcome of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Outcome {
    Commit,
    Abort,
}

/// The phase of a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Phase {
    /// The participant has not voted.
    Working,
    /// The participant has voted yes and holds its locks.
    Prepared,
    /// The participant knows that all have voted yes. Only three-phase commit has this phase.
    PreCommitted,
    Ended(Outcome),
}

/// The time that a server waits for a message on a real network.
pub const WAIT: std::ops::Range<Duration> = Duration::from_millis(500)..Duration::from_millis(600);

/// Records the first outcome of each participant in the ghost state.
pub fn update_ghost<P: Protocol>(
    nodes: &[Arc<Node<P>>],
    ghost: &mut BTreeMap<Id, Outcome>,
    phase: fn(&P::State) -> Option<Phase>,
) {
    for (index, node) in nodes.iter().enumerate() {
        if let Some(Phase::Ended(outcome)) = node.state.as_ref().and_then(phase) {
            ghost.entry(Id::from(index)).or_insert(outcome);
        }
    }
}

/// Describes a violation if one participant has committed and another has aborted.
pub fn split<P: Protocol>(protocol: &P, ghost: &BTreeMap<Id, Outcome>) -> Option<String> {
    let one = |wanted| ghost.iter().find(|(_, outcome)| **outcome == wanted);
    let (committed, _) = one(Outcome::Commit)?;
    let (aborted, _) = one(Outcome::Abort)?;
    let (committed, aborted) = (protocol.name_of(*committed), protocol.name_of(*aborted));
    Some(format!("{committed} has committed, {aborted} has aborted"))
}

/// Describes a violation if one participant has committed and another has not voted.
pub fn too_early<P: Protocol<Ghost = BTreeMap<Id, Outcome>>>(
    model: &Ensemble<P>,
    world: &World<P>,
    participants: &[Id],
) -> Option<String> {
    let committed = world.ghost.values().any(|o| *o == Outcome::Commit);
    let mut others = participants.iter();
    let early = others.find(|id| world.node(**id).disk.is_none())?;
    let name = model.protocol.name_of(*early);
    committed.then(|| format!("there is a commit, and {name} has not voted"))
}

/// Describes a violation if a running participant no longer has its first outcome.
pub fn changed<P: Protocol>(
    model: &Ensemble<P>,
    world: &World<P>,
    ghost: &BTreeMap<Id, Outcome>,
    phase: fn(&P::State) -> Option<Phase>,
) -> Option<String> {
    ghost.iter().find_map(|(id, outcome)| {
        let now = phase(world.state(*id)?)?;
        let name = model.protocol.name_of(*id);
        (now != Phase::Ended(*outcome))
            .then(|| format!("{name} had ended with {outcome}; now: {now}"))
    })
}

pub fn lane(phase: Phase, words: String) -> LaneState {
    let kind = match phase {
        Phase::Working => LaneRole::Idle,
        Phase::Prepared | Phase::PreCommitted => LaneRole::Follows,
        Phase::Ended(_) => LaneRole::Leads,
    };
    LaneState { kind, label: words }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Commit => write!(f, "commit"),
            Self::Abort => write!(f, "abort"),
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Working => write!(f, "has not voted"),
            Self::Prepared => write!(f, "has voted yes, holds its locks"),
            Self::PreCommitted => write!(f, "knows that all voted yes, holds its locks"),
            Self::Ended(Outcome::Commit) => write!(f, "has committed"),
            Self::Ended(Outcome::Abort) => write!(f, "has aborted"),
        }
    }
}
