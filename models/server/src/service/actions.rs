//! The actions that are enabled in a state on both layers.
//!
//! The model omits a real behaviour only if another behaviour that it includes is indistinguishable
//! to every client.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::service::bounds::Fault;
use crate::service::scenario::Layer;
use crate::service::script::Op;
use crate::service::state::{Connection, World};
use crate::service::{Action, Model};
use keepright_service::Service;

impl Model {
    /// Appends the actions that are enabled once the scripts have been chosen.
    pub(crate) fn enabled(&self, world: &World, all: &mut Vec<Action>) {
        let scenario = world.scenario;
        if let Some(&(server, input)) = world.timely.first() {
            return all.push(Action::Timely(server, input));
        }
        for client in 0..world.clients.len() {
            self.enabled_for_client(world, client, all);
        }
        for server in world.ids() {
            if world.service(server).is_none() {
                all.push(Action::Restart(server));
            } else if world.budget.allows(Fault::Crash) && scenario.is_faulty(server) {
                all.push(Action::Crash(server));
            }
            if world.budget.allows(Fault::Partition)
                && world.isolated.is_none()
                && scenario.is_faulty(server)
            {
                all.push(Action::Isolate(server));
            }
        }
        all.extend(world.isolated.map(|_| Action::Heal));
        match scenario.layer {
            Layer::Oracle => self.enabled_on_oracle(world, all),
            Layer::Zab => self.enabled_on_zab(world, all),
        }
    }

    fn enabled_for_client(&self, world: &World, client: usize, all: &mut Vec<Action>) {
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
        if let Some(own) = state.idle_connection().filter(|_| world.scenario.pings) {
            // A server without a leader can hold a ping, and the client then waits for it.
            let server = own.server;
            let mut connections = world
                .service(server)
                .into_iter()
                .flat_map(Service::connections);
            if !connections.any(|it| it.id == own.id && it.outstanding > 0) {
                all.push(Action::Ping { client, server });
            }
        }
        if self.may_connect(world, client) {
            let accepts =
                |it: &Service| it.is_serving() || world.scenario.connects_early && it.is_holding();
            let serving = world
                .ids()
                .filter(|id| world.service(*id).is_some_and(accepts));
            all.extend(serving.map(|server| Action::Connect { client, server }));
        }
        if let Some(connection) = state
            .connection
            .as_ref()
            .filter(|_| self.may_drop(world, client))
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

    /// Returns the operation that the client can send now, if any.
    pub(crate) fn next_op(&self, world: &World, client: usize) -> Option<&'static Op> {
        let state = world.clients[client].get();
        let may_send = !state.ended && self.sendable(world, client, state.connection.as_ref()?) > 0;
        may_send.then(|| &self.ops(world, client)[usize::from(state.sent)])
    }

    /// Returns whether the client may reconnect.
    pub fn may_return(&self, world: &World, client: usize) -> bool {
        world.budget.allows(Fault::Reconnect) && world.scenario.clients[client].returns
    }

    /// Returns whether the client has no connection and may open one.
    pub(crate) fn may_connect(&self, world: &World, client: usize) -> bool {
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

    /// Returns whether the client may drop a connection that works. Only the oracle explores that.
    fn may_drop(&self, world: &World, client: usize) -> bool {
        world.scenario.layer == Layer::Oracle && self.may_return(world, client)
    }
}
