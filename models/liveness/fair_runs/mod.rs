//! Does the ensemble get to work, whatever has happened to it, and stay there? Asked of every fair run.
//!
//! Spec: `spec/13-liveness.md`. In any state of the model without budgets the faults may end (`endings.rs`), and everything that
//! can follow is explored (`peace.rs`): not one schedule, but all. The search for runs without an end is in
//! `models/search/fair.rs`.

mod elections;
mod endings;
mod report;
mod suffix;
#[cfg(test)]
mod tests;
mod trace;

pub use report::{Report, check};

use crate::unbounded::model::{SearchCache, Unbounded};
use crate::unbounded::quotient::Retain;
use crate::zab::model;
use crate::zab::node::{Inbox, Node};
use crate::zab::state::{Budget, CachedProcess, World};
use search::engine::Expand;
use search::fair::{Branching, Step};
use search::intern::Interned;
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use suffix::Target;
use types::ServerId;
use zab::invariants::Record;

type Nodes = SmallVec<[Interned<Node>; 4]>;

/// A state, and how far the end of the faults has come.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum LiveState {
    /// Any state of the model without budgets: the faults go on.
    Faults(Nodes),
    /// Who leads from now on is decided, and who has lost its role by then; but not what those have promised to others.
    Elected { leader: ServerId, nodes: Nodes },
    /// No fault happens any more, but to a server that is left out of what is asked.
    Suffix {
        leader: ServerId,
        faulty: Option<ServerId>,
        nodes: Nodes,
    },
    /// The servers hold their elections themselves, while the faults go on or after them.
    Held { faults: bool, nodes: Nodes },
}

/// What happens in a step.
#[derive(Clone, Debug)]
pub enum Event {
    /// The last faults: how each server loses its role, if it does.
    Last {
        leader: ServerId,
        lost: SmallVec<[model::Action; 3]>,
    },
    /// Servers that have promised later epochs than all that are known, to somebody who is gone.
    Promised {
        by: SmallVec<[ServerId; 3]>,
        faulty: Option<ServerId>,
    },
    /// The faults end where nobody is told who leads.
    End {
        down: Option<ServerId>,
    },
    Step(model::Action),
}

/// What happens, and what it leads to.
pub struct Transition {
    pub event: Event,
    pub step: Step<LiveState>,
}

impl Transition {
    /// One that nobody may rely on.
    fn unfair(event: Event, to: LiveState) -> Self {
        let step = Step {
            to,
            class: None,
            is_progress: false,
        };
        Self { event, step }
    }
}

/// Every epoch that was promised is known.
const PROMISES: Retain = Retain {
    promises: true,
    ..Retain::MINIMAL
};

/// What can follow from each state, once the faults end there.
pub struct Live<'a> {
    model: &'a Unbounded,
    /// Nothing is asked of the past.
    record: Interned<Record<u8>>,
    /// Whether the leader is always called 1. Only the states in which the faults end are renamed so; from there on each server
    /// keeps its name, so that it can be said of each what it does for ever.
    renames: bool,
    /// Votes that make no sense. They may arrive as long as the faults go on.
    malformed_votes: Inbox,
}

/// What an exploration remembers from one state to the next.
#[derive(Default)]
pub struct LiveCache {
    memory: SearchCache,
    /// A node with other names or numbers, by its number and what has changed.
    renamed: Cache<Interned<Node>>,
    /// Whether a server takes a message for a sign that its leader is there, by the numbers of both.
    contacts: Cache<&'static bool>,
}

impl<'a> Live<'a> {
    pub fn new(model: &'a Unbounded, renames: bool) -> Self {
        Self {
            model,
            record: model.environment.intern_record(Record::default()),
            renames,
            malformed_votes: model
                .environment
                .intern_envelopes(model.environment.malformed_votes().collect()),
        }
    }

    /// The state with these servers. It has no hash: the nodes tell states apart.
    fn world(&self, nodes: &Nodes) -> World {
        World {
            nodes: nodes.clone(),
            record: self.record,
            budget: Budget::of(&self.model.environment.bounds),
            fingerprint: 0,
        }
    }

    /// A server, and nothing on its way to it: that follows from what the others say.
    fn node(&self, id: ServerId, process: Interned<CachedProcess>) -> Interned<Node> {
        let environment = &self.model.environment;
        environment.intern_node(id, process, Inbox::new())
    }

    /// Everything that can happen, always in the same order.
    pub fn transitions(&self, memory: &LiveCache, live_state: &LiveState) -> Vec<Transition> {
        match live_state {
            LiveState::Faults(nodes) => self.last_faults(memory, nodes),
            LiveState::Elected { leader, nodes } => self.promises(memory, *leader, nodes),
            LiveState::Suffix {
                leader,
                faulty,
                nodes,
            } => self.suffix(memory, (*leader, *faulty), nodes),
            LiveState::Held { faults, nodes } => self.with_elections(memory, *faults, nodes),
        }
    }

    /// Who is to lead and of whom nothing is asked, once the faults have ended.
    pub fn order(&self, live_state: &LiveState) -> Option<Target> {
        match live_state {
            LiveState::Suffix { leader, faulty, .. } => Some((*leader, *faulty)),
            LiveState::Held {
                faults: false,
                nodes,
            } => Some(self.order_of(nodes)),
            LiveState::Faults(_) | LiveState::Elected { .. } | LiveState::Held { .. } => None,
        }
    }

    /// Where it begins, in a state of the model.
    fn first(&self, world: &World) -> LiveState {
        if !self.model.bounds.election {
            return LiveState::Faults(world.nodes.clone());
        }
        let nodes = world
            .nodes
            .iter()
            .map(|node| self.node(node.id, node.process));
        LiveState::Held {
            faults: true,
            nodes: nodes.collect(),
        }
    }
}

impl Branching for Live<'_> {
    type State = LiveState;
    type Memory = LiveCache;

    fn grow_caches(cache: &mut LiveCache) {
        Unbounded::grow_caches(&mut cache.memory);
        cache.renamed.grow();
        cache.contacts.grow();
    }

    fn steps(&self, memory: &LiveCache, live_state: &LiveState) -> Vec<Step<LiveState>> {
        let transitions = self.transitions(memory, live_state).into_iter();
        transitions.map(|transition| transition.step).collect()
    }
}

impl LiveState {
    pub fn nodes(&self) -> &Nodes {
        match self {
            Self::Faults(nodes)
            | Self::Elected { nodes, .. }
            | Self::Suffix { nodes, .. }
            | Self::Held { nodes, .. } => nodes,
        }
    }
}
