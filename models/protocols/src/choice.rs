//! The roles, requests and invariants that the single-value protocols share. Each proposer receives
//! a different value, and the protocol chooses one of them.

use super::acceptor::Value;
use super::bounds::Bounds;
use super::environment::{Ensemble, World};
use super::protocol::{Protocol, Roles, is_majority, number};
use keepright_types::small::VecSet;
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::ops::Range;
use std::time::Duration;

/// The configuration: the ids of the proposers and of the acceptors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Choice<Rule> {
    pub proposers: Vec<Id>,
    pub acceptors: Vec<Id>,
    pub broken: Option<Rule>,
}

/// The timer after which a proposer tries again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Retry;

/// The time after which a proposer tries again on a real network.
pub const WAIT: Range<Duration> = Duration::from_millis(100)..Duration::from_millis(300);

impl<Rule: Copy + 'static> Roles for Choice<Rule> {
    type Rule = Rule;

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        let mut proposers = bounds.ids();
        let acceptors = proposers.split_off(bounds.proposers.into());
        Self {
            proposers,
            acceptors,
            broken,
        }
    }

    fn name_of(&self, id: Id) -> String {
        match self.acceptors.iter().position(|acceptor| *acceptor == id) {
            None => format!("proposer {}", number(id)),
            Some(_) if self.acceptors.len() == 1 => "the acceptor".to_owned(),
            Some(index) => format!("acceptor {}", index + 1),
        }
    }
}

impl<Rule> Choice<Rule> {
    /// Returns the acceptor of a protocol that has only one.
    pub fn acceptor(&self) -> Id {
        self.acceptors[0]
    }

    /// Returns whether a majority of the acceptors and at least one proposer are up.
    pub fn enough_are_up<P: Protocol>(&self, world: &World<P>) -> bool {
        let up = |ids: &[Id]| ids.iter().filter(|id| world.is_up(**id)).count();
        up(&self.proposers) > 0 && is_majority(up(&self.acceptors), self.acceptors.len())
    }
}

/// Returns one request with a distinct value for each of the first `writes` proposers.
pub fn requests<M>(proposers: &[Id], writes: u8, request: fn(Value) -> M) -> Vec<(Id, M)> {
    let values = (1..=writes).map(|value| request(Value(value)));
    proposers.iter().copied().zip(values).collect()
}

/// Describes a violation if clients received different values.
pub fn conflicting_responses<P: Protocol>(_: &Ensemble<P>, world: &World<P>) -> Option<String> {
    let one = world.responses().next()?;
    let other = world.responses().find(|other| *other != one)?;
    let one = P::message(one);
    let other = P::message(other);
    Some(format!("clients received both {one} and {other}"))
}

/// Describes a violation if the single acceptor has held a value that no client requested.
pub fn unrequested(bounds: &Bounds, held: &VecSet<Value>) -> Option<String> {
    let asked = 1..=bounds.writes;
    let wrong = held.iter().find(|value| !asked.contains(&value.0));
    wrong.map(|value| format!("the acceptor accepted {value}, which no client requested"))
}

/// Describes a violation if the single acceptor has held two different values.
pub fn changed(held: &VecSet<Value>) -> Option<String> {
    let mut values = held.iter();
    let one = values.next()?;
    let other = values.next()?;
    Some(format!("the acceptor had {one} and {other}"))
}
