//! Does the ensemble get to work, whatever has happened to it, and stay there? Asked of every fair run.
//!
//! Spec: `spec/13-liveness.md`. In any state of the model without budgets the faults may end (`endings.rs`), and everything that
//! can follow is explored (`peace.rs`): not one schedule, but all. The search for runs without an end is in
//! `models/search/fair.rs`.

mod elections;
mod endings;
mod peace;
mod report;
#[cfg(test)]
mod tests;
mod told;

pub use report::{Report, check};

use super::model::{Memory, Unbounded};
use super::quotient::Kept;
use crate::zab::model;
use crate::zab::node::{Inbox, Node};
use crate::zab::state::{Budget, Known, World};
use peace::Order;
use search::engine::Expand;
use search::fair::{Branching, Step};
use search::intern::Interned;
use search::lossy_cache::Cache;
use smallvec::SmallVec;
use types::ServerId;
use zab::invariants::Record;

type Nodes = SmallVec<[Interned<Node>; 4]>;

/// A state, and how far the end of the faults has come.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Moment {
    /// Any state of the model without budgets: the faults go on.
    Faults(Nodes),
    /// Who leads from now on is decided, and who has lost its role by then; but not what those have promised to others.
    Elected { leader: ServerId, nodes: Nodes },
    /// No fault happens any more, but to a server that is left out of what is asked.
    Peace {
        leader: ServerId,
        outcast: Option<ServerId>,
        nodes: Nodes,
    },
    /// The servers hold their elections themselves, while the faults go on or after them.
    Held { faults: bool, nodes: Nodes },
}

/// What happens in a step.
#[derive(Clone, Debug)]
pub enum What {
    /// The last faults: how each server loses its role, if it does.
    Last {
        leader: ServerId,
        lost: SmallVec<[model::Action; 3]>,
    },
    /// Servers that have promised later epochs than all that are known, to somebody who is gone.
    Promised {
        by: SmallVec<[ServerId; 3]>,
        outcast: Option<ServerId>,
    },
    /// The faults end where nobody is told who leads.
    End {
        down: Option<ServerId>,
    },
    Step(model::Action),
}

/// What happens, and what it leads to.
pub struct Happening {
    pub what: What,
    pub step: Step<Moment>,
}

impl Happening {
    /// One that nobody may rely on.
    fn unfair(what: What, to: Moment) -> Self {
        let step = Step {
            to,
            class: None,
            is_progress: false,
        };
        Self { what, step }
    }
}

/// Every epoch that was promised is known.
const PROMISES: Kept = Kept {
    promises: true,
    ..Kept::LITTLE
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
    strays: Inbox,
}

/// What an exploration remembers from one state to the next.
#[derive(Default)]
pub struct Remembered {
    memory: Memory,
    /// A node with other names or numbers, by its number and what has changed.
    renamed: Cache<Interned<Node>>,
    /// Whether a server takes a message for a sign that its leader is there, by the numbers of both.
    heard: Cache<&'static bool>,
}

impl<'a> Live<'a> {
    pub fn new(model: &'a Unbounded, renames: bool) -> Self {
        Self {
            model,
            record: model.environment.intern_record(Record::default()),
            renames,
            strays: model
                .environment
                .intern_envelopes(model.environment.strays().collect()),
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
    fn node(&self, id: ServerId, process: Interned<Known>) -> Interned<Node> {
        let environment = &self.model.environment;
        environment.intern_node(id, process, Inbox::new())
    }

    /// Everything that can happen, always in the same order.
    pub fn happenings(&self, memory: &Remembered, moment: &Moment) -> Vec<Happening> {
        match moment {
            Moment::Faults(nodes) => self.last_faults(memory, nodes),
            Moment::Elected { leader, nodes } => self.promises(memory, *leader, nodes),
            Moment::Peace {
                leader,
                outcast,
                nodes,
            } => self.peace(memory, (*leader, *outcast), nodes),
            Moment::Held { faults, nodes } => self.with_elections(memory, *faults, nodes),
        }
    }

    /// Who is to lead and of whom nothing is asked, once the faults have ended.
    pub fn order(&self, moment: &Moment) -> Option<Order> {
        match moment {
            Moment::Peace {
                leader, outcast, ..
            } => Some((*leader, *outcast)),
            Moment::Held {
                faults: false,
                nodes,
            } => Some(self.order_of(nodes)),
            Moment::Faults(_) | Moment::Elected { .. } | Moment::Held { .. } => None,
        }
    }

    /// Where it begins, in a state of the model.
    fn first(&self, world: &World) -> Moment {
        if !self.model.bounds.election {
            return Moment::Faults(world.nodes.clone());
        }
        let nodes = world
            .nodes
            .iter()
            .map(|node| self.node(node.id, node.process));
        Moment::Held {
            faults: true,
            nodes: nodes.collect(),
        }
    }
}

impl Branching for Live<'_> {
    type State = Moment;
    type Memory = Remembered;

    fn make_room(remembered: &mut Remembered) {
        Unbounded::make_room(&mut remembered.memory);
        remembered.renamed.grow();
        remembered.heard.grow();
    }

    fn steps(&self, memory: &Remembered, moment: &Moment) -> Vec<Step<Moment>> {
        let happenings = self.happenings(memory, moment).into_iter();
        happenings.map(|happening| happening.step).collect()
    }
}

impl Moment {
    pub fn nodes(&self) -> &Nodes {
        match self {
            Self::Faults(nodes)
            | Self::Elected { nodes, .. }
            | Self::Peace { nodes, .. }
            | Self::Held { nodes, .. } => nodes,
        }
    }
}
