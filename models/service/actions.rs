//! The actions that are enabled in a state of the service model.
//!
//! The model omits a real behaviour only if another behaviour that it includes is indistinguishable
//! to every client.
//!
//! Spec: `spec/5-service.md`.

use super::oracle::{BelievedRole, Transaction};
use super::state::{Connection, World};
use super::{Action, Model};
use service::{PeerMsg, Service};
use types::ServerId;
use znode::SessionId;

impl Model {
    /// Returns every candidate action for a state. [`Self::is_possible`] selects the enabled ones.
    pub(super) fn candidate_actions(&self, world: &World) -> Vec<Action> {
        let mut all = Vec::new();
        for client in 0..world.clients.len() {
            let state = world.clients[client].get();
            if let Some(connection) = &state.connection {
                let (server, number) = (connection.server, state.sent);
                all.push(Action::Send {
                    client,
                    server,
                    number,
                });
                let outputs = connection.unread.first().copied();
                all.extend(outputs.map(|output| Action::Receive { client, output }));
            }
            all.extend([Action::DetectCrash(client), Action::Expire(client)]);
            all.extend(world.ids().map(|server| Action::Connect { client, server }));
            let window = self.scenario().clients[client].window;
            all.extend((0..=window).map(|late| Action::Disconnect { client, late }));
            let late = 0..world.clients[client].late.len();
            all.extend(late.map(|index| Action::DeliverLate { client, index }));
        }
        all.extend(world.network.iter().map(|e| Action::Deliver(*e)));
        all.push(Action::Sweep);
        let oldest = world.log.in_flight.front();
        all.extend(oldest.map(|entry| Action::Commit(entry.zxid)));
        for server in world.ids() {
            let next = self.next_commit(world, server).map(|entry| entry.zxid);
            all.extend(next.map(|zxid| Action::LearnCommit { server, zxid }));
            all.push(Action::Follow(server));
            all.extend([Action::LoseLeader(server), Action::InstallSnapshot(server)]);
            all.extend([Action::Crash(server), Action::Restart(server)]);
            all.push(Action::Retransmit(server));
            let kept = 0..=world.log.in_flight.len();
            all.extend(kept.map(|kept| Action::Elect { server, kept }));
        }
        all
    }

    pub(super) fn is_possible(&self, world: &World, action: &Action) -> bool {
        let (budget, log) = (&world.budget, &world.log);
        let up = |id| world.service(id).is_some();
        let leader = log.leader.filter(|leader| self.leads(world, *leader));
        match *action {
            Action::Connect { client, server } => {
                self.may_connect(world, client)
                    && world.service(server).is_some_and(Service::is_serving)
            }
            Action::Send { client, .. } => {
                let ops = self.ops(client).len();
                let client_state = world.clients[client].get();
                client_state.connection.as_ref().is_some_and(|connection| {
                    connection.opened
                        && !connection.severed
                        && !client_state.ended
                        && usize::from(client_state.sent) < ops
                        && self.free_window(client, connection) > 0
                })
            }
            Action::Receive { .. } | Action::DeliverLate { .. } => true,
            Action::DetectCrash(client) => {
                let connection = world.clients[client].get().connection.as_ref();
                connection.is_some_and(|connection| connection.severed)
            }
            Action::Disconnect { client, late } => {
                let left = self.ops(client).len() - usize::from(world.clients[client].sent);
                let connection = world.clients[client].get().connection.as_ref();
                connection.is_some_and(|connection| {
                    let may_send = connection.opened
                        && !connection.severed
                        && usize::from(late) <= left
                        && late <= self.free_window(client, connection);
                    self.may_return(world, client) && (late == 0 || may_send)
                })
            }
            Action::Deliver(envelope) => {
                let to_leader = matches!(envelope.message, PeerMsg::Forward(_));
                let superseded = to_leader && !self.leads(world, envelope.dst);
                // Reduction: the proposals of a superseded leader are never committed or observed.
                up(envelope.dst) && (self.bounds.unreduced || !superseded)
            }
            Action::Commit(_) => {
                let in_epoch = |id: &ServerId| world.server(*id).copy.epoch == log.epoch && up(*id);
                let has_quorum = world.ids().filter(in_epoch).count() > world.servers.len() / 2;
                has_quorum && leader.is_some()
            }
            Action::LearnCommit { server, .. } => {
                // Reduction: commits at a server without clients can wait, because no client sees
                // it lag.
                let mut clients = world.clients.iter().enumerate();
                self.bounds.unreduced
                    || clients.any(|(number, client)| {
                        let late = client.late.iter().any(|late| late.server == server);
                        match &client.get().connection {
                            Some(connection) => connection.server == server || late,
                            None => self.may_connect(world, number) || late,
                        }
                    })
            }
            Action::Elect { server, kept } => {
                let all_up = world.ids().filter(|id| up(*id)).count();
                let deposed = log.leader.is_none() || budget.elections > 0;
                let own = log.leader != Some(server) || kept == log.in_flight.len();
                up(server) && deposed && own && all_up > world.servers.len() / 2
            }
            Action::Follow(server) => {
                let copy = &world.server(server).get().copy;
                let other = leader.is_some_and(|leader| leader != server);
                let behind = copy.role == BelievedRole::Looking || copy.epoch < log.epoch;
                up(server) && other && behind
            }
            Action::LoseLeader(server) => self.follows(world, server) && budget.elections > 0,
            Action::InstallSnapshot(server) => {
                let behind = world.server(server).copy.committed < log.last();
                self.follows(world, server) && behind && budget.snapshots > 0
            }
            Action::Crash(server) => up(server) && budget.crashes > 0,
            Action::Restart(server) => !up(server),
            Action::Expire(client) => {
                let session = world.clients[client].session;
                let open = |leader| world.sessions(leader).any(|open| open == session);
                let is_open = leader.is_some_and(open) || host(world, session).is_some();
                budget.expirations > 0 && is_open
            }
            Action::Sweep => {
                let has_expiring = !self.scenario().expiring.is_empty();
                has_expiring && budget.sweeps > 0 && leader.is_some_and(up)
            }
            Action::Retransmit(server) => self.has_streams() && up(server),
        }
    }

    /// Returns whether the client may reconnect.
    pub(super) fn may_return(&self, world: &World, client: usize) -> bool {
        self.scenario().clients[client].returns && world.budget.reconnects > 0
    }

    /// Returns whether retransmissions and acknowledgements of forwarded writes are explored.
    pub(super) fn has_streams(&self) -> bool {
        self.scenario().streams || self.bounds.unreduced
    }

    /// Returns whether the client has no connection and may open one.
    fn may_connect(&self, world: &World, client: usize) -> bool {
        let state = world.clients[client].get();
        let may = state.connects == 0 || self.may_return(world, client);
        state.connection.is_none() && !state.ended && may
    }

    /// Returns how many more requests the client may have in flight.
    fn free_window(&self, client: usize, connection: &Connection) -> u8 {
        let window = self.scenario().clients[client].window;
        window.saturating_sub(connection.waiting.len() as u8)
    }

    /// Returns whether the server is up and follows the leader of the latest epoch.
    fn follows(&self, world: &World, id: ServerId) -> bool {
        let server = world.server(id).get();
        matches!(server.copy.role, BelievedRole::Following(_))
            && server.copy.epoch == world.log.epoch
            && server.service.is_some()
    }

    /// Returns the next transaction whose commit the server can learn about. A server in an old
    /// epoch learns only about transactions of that epoch or earlier ones.
    pub(super) fn next_commit(&self, world: &World, id: ServerId) -> Option<&'static Transaction> {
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

/// Returns the server to which `session` is local.
pub(super) fn host(world: &World, session: SessionId) -> Option<ServerId> {
    world.ids().find(|id| {
        let service = world.service(*id);
        service.is_some_and(|service| service.local_sessions().contains(session))
    })
}
