//! The roles, states and invariants that two-phase and three-phase commit share.

use super::bounds::Bounds;
use super::environment::{Ensemble, World};
use super::protocol::{Protocol, Roles};
use keepright_engine::explore::display::svg::LaneRole::{self, Follows, Idle, Leads};
use keepright_types::small::{VecMap, VecSet};
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::fmt;
use std::time::Duration;

/// The configuration. The first server is the coordinator, and the others are participants.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transaction<Rule> {
    pub coordinator: Id,
    pub participants: Vec<Id>,
    pub broken: Option<Rule>,
}

/// The outcome of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Outcome {
    Commit,
    Abort,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum State {
    Coordinator(Coordinator),
    Participant(Phase),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Coordinator {
    Idle,
    /// The participants that have voted yes.
    Collecting(VecSet<Id>),
    /// The participants that have acknowledged `PreCommit`. Only three-phase commit has this state.
    PreCommitting(VecSet<Id>),
    Decided(Outcome),
    /// The coordinator has restarted and never decides. Only a mutant reaches this state.
    Lost,
}

/// The phase of a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Phase {
    /// The participant has not voted.
    Working,
    /// The participant has voted yes and holds its locks.
    Prepared,
    /// The participant knows that all have voted yes. Only three-phase commit has this phase.
    PreCommitted,
    Ended(Outcome),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Disk {
    /// The transaction has started, and this is its outcome if it is decided.
    Coordinator(Option<Outcome>),
    Participant(Phase),
}

/// The time that a server waits for a message on a real network.
pub const WAIT: std::ops::Range<Duration> = Duration::from_millis(500)..Duration::from_millis(600);

/// The ghost state: the first outcome of each participant.
pub type Outcomes = VecMap<Id, Outcome>;

impl<Rule: Copy + 'static> Roles for Transaction<Rule> {
    type Rule = Rule;

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        Self {
            coordinator: Id::from(0),
            participants: bounds.ids().split_off(1),
            broken,
        }
    }

    fn name_of(&self, id: Id) -> String {
        match usize::from(id) {
            0 => "the coordinator".to_owned(),
            number => format!("participant {number}"),
        }
    }
}

impl<Rule> Transaction<Rule> {
    /// Requests one transaction. The second write conflicts with it at the last participant.
    pub fn requests_with<M>(&self, writes: u8, request: M, conflict: M) -> Vec<(Id, M)> {
        let last = self.participants[self.participants.len() - 1];
        let mut all = vec![(self.coordinator, request), (last, conflict)];
        all.truncate(writes.into());
        all
    }
}

/// A protocol that uses the states of this module.
pub trait Commit: Protocol<State = State, Ghost = Outcomes> {}

impl<P: Protocol<State = State, Ghost = Outcomes>> Commit for P {}

/// Iterates over the running participants and their phases.
pub fn phases(world: &World<impl Commit>) -> impl Iterator<Item = (Id, Phase)> {
    world.up().filter_map(|(id, state)| match state {
        State::Participant(phase) => Some((id, *phase)),
        State::Coordinator(_) => None,
    })
}

/// Returns the number of running participants in a phase.
pub fn count_in(world: &World<impl Commit>, phase: Phase) -> usize {
    world.count(|state| *state == State::Participant(phase))
}

/// Returns the number of running participants that have an outcome.
pub fn count_ended(world: &World<impl Commit>) -> usize {
    world.count(|state| matches!(state, State::Participant(Phase::Ended(_))))
}

/// Returns the number of participants that have ever committed.
pub fn count_commits(outcomes: &Outcomes) -> usize {
    outcomes.values().filter(|o| **o == Outcome::Commit).count()
}

/// Records the first outcome of each participant in the ghost state.
pub fn update_ghost(world: &World<impl Commit>, ghost: &mut Outcomes) {
    for id in world.ids() {
        if let Some(&State::Participant(Phase::Ended(outcome))) = world.state(id) {
            ghost.entry(id).or_insert(outcome);
        }
    }
}

/// Describes a violation if one participant has committed and another has aborted.
pub fn split<P: Commit>(model: &Ensemble<P>, world: &World<P>) -> Option<String> {
    let one = |wanted| world.ghost.iter().find(|(_, outcome)| **outcome == wanted);
    let (committed, _) = one(Outcome::Commit)?;
    let (aborted, _) = one(Outcome::Abort)?;
    let [committed, aborted] = [committed, aborted].map(|id| model.protocol.name_of(*id));
    Some(format!("{committed} has committed, {aborted} has aborted"))
}

/// Describes a violation if one participant has committed and another has not voted.
pub fn too_early<P: Commit>(model: &Ensemble<P>, world: &World<P>) -> Option<String> {
    let mut participants = world.ids().skip(1);
    let early = participants.find(|id| world.node(*id).disk.is_none());
    let early = early.filter(|_| count_commits(&world.ghost) > 0)?;
    let name = model.protocol.name_of(early);
    Some(format!("there is a commit, and {name} has not voted"))
}

/// Describes a violation if a running participant no longer has its first outcome.
pub fn changed<P: Commit>(model: &Ensemble<P>, world: &World<P>) -> Option<String> {
    phases(world).find_map(|(id, now)| {
        let first = world
            .ghost
            .get()
            .get(&id)
            .filter(|o| now != Phase::Ended(**o))?;
        let name = model.protocol.name_of(id);
        Some(format!("{name} had ended with {first}; now: {now}"))
    })
}

impl State {
    pub fn describe(&self) -> (LaneRole, String) {
        match self {
            Self::Coordinator(coordinator) => match coordinator {
                Coordinator::Idle => (Idle, "idle".to_owned()),
                Coordinator::Collecting(yes) => {
                    let text = format!("collects votes; yes votes: {}", yes.len());
                    (Follows, text)
                }
                Coordinator::PreCommitting(acks) => {
                    let text = format!("has sent PreCommit; acknowledged: {}", acks.len());
                    (Follows, text)
                }
                Coordinator::Decided(outcome) => (Leads, format!("has decided: {outcome}")),
                Coordinator::Lost => (Idle, "has restarted without a decision".to_owned()),
            },
            Self::Participant(phase @ Phase::Working) => (Idle, phase.to_string()),
            Self::Participant(phase @ Phase::Ended(_)) => (Leads, phase.to_string()),
            Self::Participant(phase) => (Follows, phase.to_string()),
        }
    }
}

impl Disk {
    pub fn describe(&self) -> String {
        match self {
            Self::Coordinator(None) => "started".to_owned(),
            Self::Coordinator(Some(outcome)) => outcome.to_string(),
            Self::Participant(phase) => phase.to_string(),
        }
    }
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
