//! Connects the event loop to ZooKeeper servers during a migration (`zookeeperPeers`).
//!
//! The [`Gateway`] makes all decisions. This module passes its inputs to the replica, and
//! [`ports`] carries its packets.
//!
//! Spec: `spec/server/migration.md`.

mod comparison;
pub(crate) mod ports;
pub(crate) mod secure;

use crate::runtime::{EventLoop, Io};
use keepright_service::digest::Comparison;
use keepright_service::migration;
use keepright_service::migration::audit::{self, Audit};
use keepright_service::migration::requests::Translator;
use keepright_service::migration::{Event, Gateway, Host, Link, Notification, Output, Packet};
use keepright_service::{Input, PeerMsg, ZooKeeper};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::VersionedList;
use keepright_wire::znode::{Tree, Txn};
use keepright_zab::{Entry, History, Snapshot, State, Zab};
use std::sync::Arc;

/// An action on the connections to ZooKeeper servers.
#[derive(Debug)]
pub enum Action {
    /// See [`Output::Notify`]. The list is the active one of ZooKeeper, if this server uses any.
    Notify(ServerId, Notification, Option<VersionedList>),
    /// See [`Output::Dial`].
    Dial(ServerId),
    /// Sends a packet.
    Send(Link, Packet<ZooKeeper>),
    /// Sends encoded requests to this leader.
    Forward(ServerId, Vec<u8>),
    /// See [`Output::Close`].
    Close(Link),
}

/// The state of a migration in the event loop.
pub(crate) struct Migration {
    gateway: Gateway<ZooKeeper>,
    audit: Audit,
    translator: Translator,
}

impl Migration {
    /// Returns the initial state, or `None` if the server takes part in no migration.
    pub(crate) fn of(config: &keepright_service::Config) -> Option<Box<Self>> {
        config.is_migrating.then(|| {
            Box::new(Self {
                gateway: Gateway::new(config),
                audit: Audit::default(),
                translator: Translator::default(),
            })
        })
    }
}

/// The state that a comparison with the tree of a ZooKeeper leader needs.
pub(crate) struct AuditView {
    alarm: Option<Zxid>,
    leader: Option<(ServerId, Epoch)>,
    comparison: Option<Comparison>,
    history: History<ZooKeeper>,
    /// The most recent tree that `history` continues.
    tree: Snapshot<Tree>,
}

/// The server as the host of its gateway.
struct Server<'a, S: Io> {
    event_loop: &'a mut EventLoop<S>,
    translator: &'a mut Translator,
    audit: &'a mut Audit,
}

impl<S: Io> EventLoop<S> {
    /// Passes an event to the gateway. Does nothing unless the server takes part in a migration.
    pub fn on_zookeeper(&mut self, event: Event<ZooKeeper>) {
        self.with_gateway(|gateway, host| gateway.handle(host, event));
    }

    /// Lets the gateway react to the actor's steps, and forwards the service's messages to a
    /// ZooKeeper leader.
    pub(crate) fn review_migration(&mut self) {
        self.with_gateway(|gateway, host| {
            gateway.review(host);
            if gateway.leader().is_none() && host.state().serving() {
                host.audit.release();
            }
            while let Some((peer, message)) = host.event_loop.for_zookeeper.pop_front() {
                if gateway.leader() == Some(peer) {
                    host.forward(peer, message);
                }
            }
        });
    }

    /// Returns the ZooKeeper leader that this server is up to date with, and its epoch.
    fn zookeeper_leader(&self) -> Option<(ServerId, Epoch)> {
        let leader = self.migration.as_ref()?.gateway.leader();
        leader.zip(self.state().zab().epoch())
    }

    /// Returns whether this server's tree is known to equal that of a ZooKeeper leader.
    pub(crate) fn zookeeper_tree(&self) -> Option<Comparison> {
        let epoch = self.zookeeper_leader().map(|(_, epoch)| epoch);
        self.migration.as_ref()?.audit.status(epoch)
    }

    fn audit_view(&self) -> AuditView {
        let history = &self.state().zab().storage().history;
        AuditView {
            alarm: self.migration.as_ref().and_then(|it| it.audit.alarm()),
            leader: self.zookeeper_leader(),
            comparison: self.zookeeper_tree(),
            history: history.clone(),
            tree: audit::latest_tree(history, self.state().service()),
        }
    }

    fn with_gateway(&mut self, run: impl FnOnce(&mut Gateway<ZooKeeper>, &mut Server<'_, S>)) {
        let Some(mut migration) = self.migration.take() else {
            return;
        };
        let mut host = Server {
            event_loop: self,
            translator: &mut migration.translator,
            audit: &mut migration.audit,
        };
        run(&mut migration.gateway, &mut host);
        self.zookeeper_servers = migration.gateway.zookeeper_servers();
        self.link_layer.transport().foreign = self.zookeeper_servers.clone();
        self.migration = Some(migration);
    }
}

impl<S: Io> Server<'_, S> {
    fn forward(&mut self, leader: ServerId, message: PeerMsg) {
        let tree = self.event_loop.state().service().tree();
        let mut bytes = Vec::new();
        let is_quorum = self.is_quorum_with(leader);
        let response = self
            .translator
            .translate(message, tree, is_quorum, &mut bytes);
        self.event_loop
            .io
            .act_on_zookeeper(Action::Forward(leader, bytes));
        if let Some(response) = response {
            self.event_loop.step(Input::Peer(leader, response));
        }
    }
}

impl<S: Io> Host<ZooKeeper> for Server<'_, S> {
    fn id(&self) -> ServerId {
        self.event_loop.replica().config().sid
    }

    fn zab(&self) -> &Zab<ZooKeeper> {
        self.event_loop.replica().zab()
    }

    fn state(&self) -> &State<ZooKeeper> {
        self.event_loop.state().zab()
    }

    fn tree_bytes(&self) -> u64 {
        self.event_loop.state().service().tree().logical_size()
    }

    fn is_final(&self) -> bool {
        self.event_loop.state().is_final()
    }

    fn audit(&mut self, entries: &mut [Entry<Arc<Txn>>]) {
        let state = self.event_loop.state();
        let history = &state.zab().storage().history;
        self.audit.on_entries(history, state.service(), entries);
    }

    fn run(&mut self, input: migration::Input<ZooKeeper>) {
        if matches!(input, migration::Input::Members(_)) {
            self.event_loop.members_version = None;
        }
        self.event_loop.step(input.for_replica());
    }

    fn emit(&mut self, output: Output<ZooKeeper>) {
        let action = match output {
            Output::Notify(peer, notification) => {
                let lists = self.event_loop.state().service().zookeeper_lists();
                Action::Notify(peer, notification, lists.map(|it| it.active.clone()))
            }
            Output::Dial(leader) => {
                *self.translator = Translator::default();
                Action::Dial(leader)
            }
            Output::Send(link, packet) => Action::Send(link, packet),
            Output::Close(link) => Action::Close(link),
            Output::ToPeer(peer, message) => {
                return self
                    .event_loop
                    .link_layer
                    .send(peer, &PeerMsg::Zab(message));
            }
            Output::Synced(committed) => {
                let response = self.translator.on_synced(committed);
                if let (Some(leader), Some(response)) = (self.state().following(), response) {
                    self.event_loop.step(Input::Peer(leader, response));
                }
                return;
            }
            Output::Warn(problem) => {
                return tracing::warn!(%problem, "cannot work with a ZooKeeper server");
            }
        };
        self.event_loop.io.act_on_zookeeper(action);
    }
}
