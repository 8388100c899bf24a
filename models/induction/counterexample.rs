//! What speaks against the induction.

use crate::ghost::Ghost;
use crate::step::{Datagram, Input, Server};
use std::collections::BTreeMap;

/// What is said to be broken if a step leads to what satisfies the lemmas and was not listed: then the induction has a gap.
pub const NOT_LISTED: &str = "everything_is_listed";

/// Something that is false, though every lemma was true before.
#[derive(Clone, Debug)]
pub struct Counterexample {
    pub violated: &'static str,
    pub before: Ghost,
    /// `None` if it is false without any step: of new servers, or an invariant that does not follow from the lemmas.
    pub step: Option<Taken>,
    /// Of what it is false; nothing if of the chronicle.
    pub of: Vec<Subject>,
}

/// A step in full.
#[derive(Clone, Debug)]
pub struct Taken {
    pub before: Server,
    pub input: Input<Datagram>,
    pub after: Server,
    pub sent: Vec<Datagram>,
    pub then: Ghost,
}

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

/// What the induction has come to.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Whether every step was taken.
    pub is_complete: bool,
    pub ghosts: usize,
    pub servers: usize,
    pub datagrams: usize,
    pub steps: usize,
    /// By what is broken: how often, and the first time.
    pub violations: BTreeMap<&'static str, (usize, Counterexample)>,
}

impl Report {
    /// Notes that something is broken.
    pub fn found(&mut self, violated: &'static str, first: impl FnOnce() -> Counterexample) {
        let known = self.violations.entry(violated);
        known.or_insert_with(|| (0, first())).0 += 1;
    }

    /// Adds what came of another part of the induction, which is later in the order of chronicles.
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
