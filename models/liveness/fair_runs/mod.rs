//! Checks that the ensemble recovers and keeps serving on every fair run.
//!
//! The faults can end in any state of the unbounded model (`endings.rs`). The check builds the
//! graph of all fault-free continuations (`suffix.rs`, or `elections.rs` with the real election).
//! It then searches that graph for a fair cycle with [`search::fair`].
//!
//! Spec: `spec/13-liveness.md`.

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
use crate::zab::state::{Budget, CachedProcess, Inbox, Node, World};
use search::engine::Expand;
use search::fair::{Branching, Step};
use search::intern::Interned;
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use types::ServerId;
use verification::invariants::Record;

type Nodes = SmallVec<[Interned<Node>; 4]>;

/// The server that must lead after the faults end, and the permanently faulty server, if any.
pub type Target = (ServerId, Option<ServerId>);

/// A state of the liveness graph: the servers, and the stage of the transition from faulty to
/// fault-free operation.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum LiveState {
    /// A state of the unbounded model. The faults have not ended yet.
    Faults(Nodes),
    /// The future leader and the lost roles are chosen. The promises of the LOOKING servers are not
    /// chosen yet.
    Elected { leader: ServerId, nodes: Nodes },
    /// The fault-free suffix. Only the `faulty` server can still fail, and the properties do not
    /// apply to it.
    Suffix {
        leader: ServerId,
        faulty: Option<ServerId>,
        nodes: Nodes,
    },
    /// The servers run the real election. `faults` is true until the faults end.
    Held { faults: bool, nodes: Nodes },
}

/// The label of a transition.
#[derive(Clone, Debug)]
pub enum Event {
    /// The last faults: the crashes and timeouts in `lost` occur, and the oracle settles on
    /// `leader`.
    Last {
        leader: ServerId,
        lost: SmallVec<[model::Action; 3]>,
    },
    /// The servers in `by` have promised epochs above all known epochs to leaders that no longer
    /// lead.
    Promised {
        by: SmallVec<[ServerId; 3]>,
        faulty: Option<ServerId>,
    },
    /// The faults end in the model with the real election.
    End { down: Option<ServerId> },
    /// A step of the bounded model.
    Step(model::Action),
}

/// A labelled edge of the liveness graph.
pub struct Transition {
    pub event: Event,
    pub step: Step<LiveState>,
}

impl Transition {
    /// Returns a transition that no fairness constraint requires.
    fn unfair(event: Event, to: LiveState) -> Self {
        let step = Step {
            to,
            class: None,
            is_progress: false,
        };
        Self { event, step }
    }
}

/// Retains every promised epoch during renumbering.
const PROMISES: Retain = Retain {
    promises: true,
    ..Retain::MINIMAL
};

/// The generator of the liveness graph for one unbounded model.
pub struct Live<'a> {
    model: &'a Unbounded,
    /// An empty ghost record. The liveness properties do not read the past.
    record: Interned<Record<u8>>,
    /// Whether the servers are renamed so that the leader is server 1. Renaming happens only once,
    /// when the faults end. After that, each server keeps its id, because fairness is defined per
    /// server.
    renames: bool,
    /// Malformed votes, which can arrive until the faults end.
    malformed_votes: Inbox,
}

/// The caches for one exploration.
#[derive(Default)]
pub struct LiveCache {
    memory: SearchCache,
    /// Renamed or renumbered nodes, keyed by the node and the change.
    renamed: Cache<Interned<Node>>,
    /// Whether a message resets the peer timer of its recipient, keyed by the numbers of both.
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

    /// Builds a state from these nodes. Its fingerprint is not computed, because the nodes identify
    /// the state.
    fn world(&self, nodes: &Nodes) -> World {
        World {
            nodes: nodes.clone(),
            record: self.record,
            budget: Budget::of(&self.model.environment.bounds),
            fingerprint: 0,
        }
    }

    /// Returns a node with an empty inbox. The messages in flight are derived from the states of
    /// the senders.
    fn node(&self, id: ServerId, process: Interned<CachedProcess>) -> Interned<Node> {
        let environment = &self.model.environment;
        environment.intern_node(id, process, Inbox::new())
    }

    /// Returns all transitions from a state, in a deterministic order.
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

    /// Returns the expected leader and the faulty server, or `None` if the faults have not ended.
    pub fn target(&self, live_state: &LiveState) -> Option<Target> {
        match live_state {
            LiveState::Suffix { leader, faulty, .. } => Some((*leader, *faulty)),
            LiveState::Held {
                faults: false,
                nodes,
            } => Some(self.target_of(nodes)),
            LiveState::Faults(_) | LiveState::Elected { .. } | LiveState::Held { .. } => None,
        }
    }

    /// Converts a state of the model into an initial state of the liveness graph.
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
