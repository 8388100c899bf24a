//! The states and edges of the liveness graph.

use crate::bounded::explain::describe_action;
use crate::bounded::model::Action;
use crate::bounded::state::{Budget, CachedProcess, Inbox, Node, World};
use crate::unbounded::Unbounded;
use crate::unbounded::cache::SearchCache;
use crate::unbounded::quotient::Retain;
use search::fair::Step;
use search::intern::Interned;
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use std::fmt;
use types::{ServerId, Zxid};
use verification::invariants::Record;
use zab::State;

pub type Nodes = SmallVec<[Interned<Node>; 4]>;

/// A state of the liveness graph.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct LiveState {
    pub stage: Stage,
    pub nodes: Nodes,
}

/// The stage of the transition from faulty to fault-free operation.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// A state of the unbounded model. The faults have not ended yet.
    Faults,
    /// This future leader and the lost roles are chosen. The promises of the LOOKING servers are
    /// not chosen yet.
    Elected(ServerId),
    /// The fault-free suffix.
    Suffix(Target),
    /// The servers run the real election. `faults` is true until the faults end.
    Held { faults: bool },
}

/// The result that a fault-free suffix must reach.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Target {
    /// The server that must lead.
    pub leader: ServerId,
    /// The only server that can still fail. The properties do not apply to it.
    pub faulty: Option<ServerId>,
}

/// A labelled edge of the liveness graph.
pub type Transition = (Event, Step<LiveState>);

/// The label of a transition.
pub enum Event {
    /// The last faults: the crashes and timeouts in `lost` occur, and the oracle settles on
    /// `leader`.
    Last {
        leader: ServerId,
        lost: SmallVec<[Action; 3]>,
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
    Step(Action),
}

impl Event {
    /// Returns a transition with this label that no fairness constraint requires.
    pub fn leads_to(self, stage: Stage, nodes: Nodes) -> Transition {
        let to = LiveState { stage, nodes };
        (
            self,
            Step {
                to,
                class: None,
                is_progress: false,
            },
        )
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Last { leader, lost } => {
                for lost in lost {
                    write!(f, "{}; ", describe_action(lost))?;
                }
                write!(
                    f,
                    "the faults end, and the oracle elects server {leader} from now on"
                )
            }
            Self::Promised { by, faulty } => {
                for id in by {
                    write!(
                        f,
                        "; server {id} has promised a later epoch to a former leader"
                    )?;
                }
                faulty.map_or(Ok(()), |id| write!(f, "; server {id} remains faulty"))
            }
            Self::End { down: None } => f.write_str("the faults end"),
            Self::End { down: Some(id) } => {
                write!(f, "server {id} stops permanently, and the faults end")
            }
            Self::Step(action) => f.write_str(&describe_action(action)),
        }
    }
}

/// Retains every promised epoch during renumbering.
const PROMISES: Retain = Retain {
    promises: true,
    ..Retain::MINIMAL
};

/// The generator of the liveness graph for one unbounded model.
pub struct Live<'a> {
    pub model: &'a Unbounded,
    /// An empty ghost record. The liveness properties do not read the past.
    record: Interned<Record<u8>>,
    /// Whether the servers are renamed so that the leader is server 1. Renaming happens only once,
    /// when the faults end. After that, each server keeps its id, because fairness is defined per
    /// server.
    pub renames: bool,
    /// Malformed votes, which can arrive until the faults end.
    pub malformed_votes: Inbox,
    pub cache: SearchCache,
    /// Renamed or renumbered nodes, keyed by the node and the change.
    pub changed_nodes: Cache<Interned<Node>>,
    /// Whether a message resets the peer timer of its recipient, keyed by the numbers of both.
    pub contacts: Cache<&'static bool>,
}

impl<'a> Live<'a> {
    pub fn new(model: &'a Unbounded, renames: bool) -> Self {
        let environment = &model.environment;
        Self {
            model,
            record: environment.intern_record(Record::default()),
            renames,
            malformed_votes: environment.intern_envelopes(environment.malformed_votes().collect()),
            cache: SearchCache::default(),
            changed_nodes: Cache::default(),
            contacts: Cache::default(),
        }
    }

    /// Builds a state from these nodes. Its fingerprint is not computed, because the nodes identify
    /// the state.
    pub fn world(&self, nodes: &Nodes) -> World {
        World {
            nodes: nodes.clone(),
            record: self.record,
            budget: Budget::of(&self.model.environment.bounds),
            fingerprint: 0,
        }
    }

    /// Returns a node with an empty inbox. The messages in flight are derived from the states of
    /// the senders.
    pub fn node(&self, id: ServerId, process: Interned<CachedProcess>) -> Interned<Node> {
        self.model
            .environment
            .intern_node(id, process, Inbox::new())
    }

    /// Returns `nodes` with another process for server `id`.
    pub fn with(&self, nodes: &Nodes, id: ServerId, process: Interned<CachedProcess>) -> Nodes {
        let mut nodes = nodes.clone();
        nodes[id.0 as usize - 1] = self.node(id, process);
        nodes
    }

    /// Returns the latest epoch that the canonical form of a state refers to, including promises.
    pub fn latest_epoch(&self, world: &World) -> u32 {
        let quotient = self.model.quotient(&self.cache);
        quotient.latest_epoch(&quotient.draft(world), PROMISES)
    }

    /// Converts the nodes to canonical form, which renumbers epochs but not server ids. Also
    /// returns whether this trimmed a transaction that all servers have delivered.
    pub fn canonical(&self, nodes: &Nodes) -> (Nodes, bool) {
        let states = nodes.iter().map(|node| node.process.state.as_ref());
        let delivered = states.map(|state| state.map_or(Zxid::ZERO, State::committed));
        let after = delivered.min().unwrap_or(Zxid::ZERO);
        let quotient = self.model.quotient(&self.cache);
        let retain = Retain { after, ..PROMISES };
        let mut draft = quotient.draft(&self.world(nodes));
        let numbering = quotient.canonical(&mut draft, retain);
        (quotient.world(&draft).nodes, numbering.trims())
    }
}
