//! The actions that are enabled in a state of the service model.
//!
//! The model omits a real behaviour only if another behaviour that it includes is indistinguishable
//! to every client.
//!
//! Spec: `spec/service/service.md`.

use super::oracle::{BelievedRole, Transaction};
use super::script::Op;
use super::state::{Connection, World};
use super::{Action, Model};
use search::intern::Interned;
use service::{PeerMsg, Service};
use types::ServerId;

impl Model {
    /// Appends the actions that are enabled once the scripts have been chosen.
    pub(super) fn enabled(&self, world: &World, all: &mut Vec<Action>) {
        let budget = world.budget;
        let log = world.log.get();
        let leader = log.leader.filter(|leader| world.leads(*leader));
        for client in 0..world.clients.len() {
            self.enabled_for_client(world, client, leader, all);
        }
        for &envelope in &world.network {
            // Reduction: the proposals of a superseded leader are never committed or observed.
            let is_superseded =
                matches!(envelope.message, PeerMsg::Forward(_)) && leader != Some(envelope.dst);
            if world.service(envelope.dst).is_some() && (self.bounds.unreduced || !is_superseded) {
                all.push(Action::Deliver(envelope));
            }
        }
        if budget.sweeps > 0 && !world.scenario.expiring.is_empty() && leader.is_some() {
            all.push(Action::Sweep);
        }
        if let Some(server) = self.next_tick(world) {
            all.push(Action::Tick(server));
        }
        let mut up = 0;
        let mut in_epoch = 0;
        let half = world.servers.len() / 2;
        for server in &world.servers {
            up += usize::from(server.service.is_some());
            in_epoch += usize::from(server.service.is_some() && server.copy.epoch == log.epoch);
        }
        if let (Some(oldest), Some(_), true) = (log.in_flight.first(), leader, in_epoch > half) {
            all.push(Action::Commit(oldest.zxid));
        }
        let may_elect = up > half && (log.leader.is_none() || budget.elections > 0);
        for server in world.ids() {
            self.enabled_for_server(world, server, may_elect, all);
        }
    }

    fn enabled_for_client(
        &self,
        world: &World,
        client: usize,
        leader: Option<ServerId>,
        all: &mut Vec<Action>,
    ) {
        let state = world.clients[client].get();
        if let Some(connection) = &state.connection {
            if let Some(op) = self.next_op(world, client) {
                let server = connection.server;
                all.push(Action::Send { client, server, op });
            }
            if let Some(&output) = connection.unread.first() {
                all.push(Action::Receive { client, output });
            }
            if connection.severed {
                all.push(Action::DetectCrash(client));
            }
        }
        if world.budget.expirations > 0 {
            let is_open = |leader| world.sessions(leader).any(|open| open == state.session);
            if leader.is_some_and(is_open) || world.host(state.session).is_some() {
                all.push(Action::Expire(client));
            }
        }
        if self.may_connect(world, client) {
            let serving = world
                .ids()
                .filter(|id| world.service(*id).is_some_and(Service::is_serving));
            all.extend(serving.map(|server| Action::Connect { client, server }));
        }
        if let Some(connection) = state
            .connection
            .as_ref()
            .filter(|_| self.may_return(world, client))
        {
            // The timers of the scenarios with ticks do not follow late requests.
            let most = if world.scenario.has_ticks {
                0
            } else {
                self.sendable(world, client, connection)
            };
            for late in 0..most + 1 {
                all.push(Action::Disconnect { client, late });
            }
        }
        for index in 0..state.late.len() {
            all.push(Action::DeliverLate { client, index });
        }
    }

    fn enabled_for_server(
        &self,
        world: &World,
        server: ServerId,
        may_elect: bool,
        all: &mut Vec<Action>,
    ) {
        let budget = world.budget;
        let log = world.log.get();
        let state = world.server(server).get();
        if state.service.is_none() {
            return all.push(Action::Restart(server));
        }
        if let Some(next) = self
            .next_commit(world, server)
            .filter(|_| self.is_observed(world, server))
        {
            all.push(Action::LearnCommit {
                server,
                zxid: next.zxid,
            });
        }
        if world.service(server).is_some_and(awaits_index) {
            all.push(Action::Confirm(server));
        }
        if self.may_follow(world, server) {
            all.push(Action::Follow(server));
        }
        let follows =
            matches!(state.copy.role, BelievedRole::Following(_)) && state.copy.epoch == log.epoch;
        if follows && budget.elections > 0 {
            all.push(Action::LoseLeader(server));
        }
        if follows && budget.snapshots > 0 && state.copy.committed < log.last() {
            all.push(Action::InstallSnapshot(server));
        }
        if budget.crashes > 0 {
            all.push(Action::Crash(server));
        }
        if world.scenario.streams || self.bounds.unreduced {
            all.push(Action::Retransmit(server));
        }
        if may_elect {
            // A leader that is elected again keeps all its proposals.
            let most = log.in_flight.len();
            for kept in if log.leader == Some(server) { most } else { 0 }..most + 1 {
                all.push(Action::Elect { server, kept });
            }
        }
    }

    /// Reduction: commits at a server without clients can wait, because no client sees it lag.
    fn is_observed(&self, world: &World, server: ServerId) -> bool {
        let mut clients = world.clients.iter().enumerate();
        self.bounds.unreduced
            || world.scenario.has_ticks
            || clients.any(|(number, client)| {
                let late = client.late.iter().any(|late| late.server == server);
                match &client.get().connection {
                    Some(connection) => connection.server == server || late,
                    None => self.may_connect(world, number) || late,
                }
            })
    }

    /// Returns whether a running server can synchronize with the current leader.
    pub(super) fn may_follow(&self, world: &World, server: ServerId) -> bool {
        let copy = &world.server(server).get().copy;
        let log = world.log.get();
        let is_behind = copy.role == BelievedRole::Looking || copy.epoch < log.epoch;
        is_behind
            && log
                .leader
                .is_some_and(|leader| leader != server && world.leads(leader))
    }

    /// Returns the operation that the client can send now, if any.
    pub(super) fn next_op(&self, world: &World, client: usize) -> Option<&'static Op> {
        let state = world.clients[client].get();
        let may_send = !state.ended && self.sendable(world, client, state.connection.as_ref()?) > 0;
        may_send.then(|| &self.ops(world, client)[usize::from(state.sent)])
    }

    /// Returns whether the client may reconnect.
    pub(super) fn may_return(&self, world: &World, client: usize) -> bool {
        world.budget.reconnects > 0 && world.scenario.clients[client].returns
    }

    /// Returns whether the client has no connection and may open one.
    fn may_connect(&self, world: &World, client: usize) -> bool {
        let state = world.clients[client].get();
        let may = state.connects == 0 || self.may_return(world, client);
        state.connection.is_none() && !state.ended && may
    }

    /// Returns how many more requests the client can send without waiting for a response.
    fn sendable(&self, world: &World, client: usize, connection: &Connection) -> u8 {
        let left = self.ops(world, client).len() as u8 - world.clients[client].sent;
        let free = world.scenario.clients[client]
            .window
            .saturating_sub(connection.waiting.len() as u8);
        if connection.opened && !connection.severed {
            left.min(free)
        } else {
            0
        }
    }

    /// Returns the next transaction whose commit the server can learn about. A server in an old
    /// epoch learns only about transactions of that epoch or earlier ones.
    pub(super) fn next_commit(&self, world: &World, id: ServerId) -> Option<Interned<Transaction>> {
        let server = world.server(id).get();
        let copy = &server.copy;
        let is_up = server.service.is_some();
        let next = world.log.get().next_after(copy.committed)?;
        let may_learn = match copy.role {
            BelievedRole::Looking => false,
            BelievedRole::Following(_) => next.zxid.epoch() <= copy.epoch,
            BelievedRole::Leading => copy.history.contains(next.zxid),
        };
        (is_up && may_learn).then_some(next)
    }
}

/// Returns whether a server can obtain a read index that it needs.
pub(super) fn awaits_index(service: &Service) -> bool {
    service.is_serving() && service.awaited_round().is_some()
}
