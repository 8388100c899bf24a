//! The result of the induction, and counterexamples to it.

use crate::ghost::Ghost;
use crate::state::{Datagram, Server};
use crate::step::Input;
use std::collections::BTreeMap;

/// The id that is reported if a step reaches a state that satisfies the lemmas but was not
/// enumerated. It indicates a bug in the enumeration.
pub const NOT_LISTED: &str = "enumeration_is_complete";

/// A violation that occurs although all lemmas held before.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// The id of the violated lemma or invariant.
    pub violated: &'static str,
    /// The ghost state before the step.
    pub before: Ghost,
    /// The step. `None` for a violation in the base case, or for an invariant that does not follow
    /// from the lemmas.
    pub step: Option<Taken>,
    /// The servers or messages that violate the lemma. Empty if the ghost state itself violates it.
    pub of: Vec<Subject>,
}

/// A step, with the server before and after it. `then` is the ghost state after the step.
#[derive(Clone, Debug)]
pub struct Taken {
    pub before: Server,
    pub input: Input<Datagram>,
    pub after: Server,
    pub sent: Vec<Datagram>,
    pub then: Ghost,
}

/// A server or message that violates a lemma.
#[derive(Clone, Debug)]
pub enum Subject {
    Server(Box<Server>),
    Datagram(Datagram),
}

impl From<&Server> for Subject {
    fn from(server: &Server) -> Self {
        Self::Server(Box::new(server.clone()))
    }
}

impl From<&Datagram> for Subject {
    fn from(datagram: &Datagram) -> Self {
        Self::Datagram(datagram.clone())
    }
}

/// The result of the induction.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Whether every step was checked.
    pub is_complete: bool,
    /// The number of ghost states checked.
    pub ghosts: usize,
    /// The number of server states, summed over all ghost states.
    pub servers: usize,
    /// The number of messages, summed over all ghost states.
    pub datagrams: usize,
    /// The number of steps checked.
    pub steps: usize,
    /// For each violated id, the number of violations and the first counterexample.
    pub violations: BTreeMap<&'static str, (usize, Counterexample)>,
}

impl Report {
    /// Counts a violation. Calls `first` only for the first violation of this id.
    pub fn found(&mut self, violated: &'static str, first: impl FnOnce() -> Counterexample) {
        let known = self.violations.entry(violated);
        known.or_insert_with(|| (0, first())).0 += 1;
    }

    /// Merges the report for a later batch of ghost states.
    pub fn add(&mut self, other: Self) {
        self.ghosts += other.ghosts;
        self.servers += other.servers;
        self.datagrams += other.datagrams;
        self.steps += other.steps;
        for (violated, (times, first)) in other.violations {
            self.violations.entry(violated).or_insert((0, first)).0 += times;
        }
    }
}
