//! One server on either layer, and the result of its steps.

use crate::service::cache::Cached;
use crate::service::log::Transaction;
use crate::service::monitor::{Monitor, Violations};
use crate::service::scenario::Settings;
use crate::service::steps::{Action, Input};
use crate::service::{oracle, replica};
use keepright_engine::search::intern::Interned;
use keepright_engine::search::row::Row;
use keepright_service::{ClientOutput, Service};
use keepright_types::ServerId;
use stateright::actor::Id;
use std::sync::OnceLock;

pub type SharedServer = Interned<Cached<Server, ServerCache>>;

/// One server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Server {
    pub(crate) id: ServerId,
    pub(crate) settings: Settings,
    /// Whether the server runs the mutant. The oracle builds its initial state without it.
    pub(crate) is_mutated: bool,
    /// The number of times that the server has started.
    pub(crate) starts: u8,
    pub(crate) timers: Timers,
    pub(crate) monitor: Monitor,
    pub(crate) node: Node,
}

/// The production service with its replication layer.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Node {
    Oracle(Box<oracle::Node>),
    Zab(Box<replica::Node>),
}

/// Whether each of the server's own timers is set. Zab's timers can fire at any time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timers {
    pub session: bool,
    pub retransmit: bool,
    pub accept: bool,
    pub jobs: bool,
}

/// The results that depend on only one state of a server.
#[derive(Default)]
pub struct ServerCache {
    pub(crate) steps: Row<&'static Step>,
    /// The actions of the server's own timers and disk, on Zab.
    pub(crate) actions: OnceLock<Vec<Action>>,
    /// The hash of the last applied zxid, the tree, the snapshot and the local sessions.
    pub(crate) trees: OnceLock<u64>,
    /// A description of a handshake that the server handles incorrectly.
    pub(crate) handshake_error: OnceLock<Option<String>>,
}

/// The result of one input to a server.
pub(crate) struct Step {
    pub before: SharedServer,
    pub after: SharedServer,
    pub effects: Effects,
}

/// The effects of a step outside its server.
#[derive(Default)]
pub(crate) struct Effects {
    pub to_clients: Vec<(Id, Interned<ClientOutput>)>,
    /// The inputs that the step causes at other servers, or later at this one.
    pub sent: Vec<(ServerId, Input)>,
    pub proposed: Vec<Interned<Transaction>>,
    /// The transactions that Zab has committed, except those that arrived as a snapshot.
    pub committed: Vec<Interned<Transaction>>,
    pub violations: Violations,
}

impl Server {
    /// Returns a server that has never run.
    pub(crate) fn new(id: ServerId, settings: Settings, node: Node) -> Self {
        Self {
            id,
            settings,
            is_mutated: matches!(node, Node::Zab(_)),
            starts: 0,
            timers: Timers::default(),
            monitor: Monitor::default(),
            node,
        }
    }

    /// Returns the production service, or `None` while the server is down.
    #[inline]
    pub fn service(&self) -> Option<&Service> {
        match &self.node {
            Node::Oracle(node) => node.service.as_ref(),
            Node::Zab(node) => node.state.as_ref().map(|state| state.service()),
        }
    }

    /// Returns the server's copy of the oracle's log. Panics on Zab.
    #[inline]
    pub fn copy(&self) -> &oracle::Copy {
        match &self.node {
            Node::Oracle(node) => &node.copy,
            Node::Zab(_) => unreachable!("the server runs on Zab"),
        }
    }

    /// Returns the replica with its disk. Panics on the oracle.
    #[inline]
    pub fn replica(&self) -> &replica::Node {
        match &self.node {
            Node::Zab(node) => node,
            Node::Oracle(_) => unreachable!("the server runs on the oracle"),
        }
    }
}
