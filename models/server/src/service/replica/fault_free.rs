//! The replicas without faults: their initial state, and their part of a fault-free run.

use super::actions::timeouts;
use super::operators::shown_members;
use crate::service::client::SETUP;
use crate::service::convergence::MAX_ROUNDS;
use crate::service::explain::name;
use crate::service::scenario::Suspects;
use crate::service::script::{Op, PERSISTENT};
use crate::service::server::{Node, Server};
use crate::service::state::World;
use crate::service::steps::Input;
use crate::service::{Action, Model};
use keepright_data::znode::CONFIG;
use keepright_service::ClientInput;
use keepright_service::replica::{State, Timer};
use keepright_types::ServerId;

/// The first round with session ticks. Most runs end earlier.
const FIRST_TICK_ROUND: usize = 2;

/// The number of rounds between timeouts.
const TIMEOUT_ROUNDS: usize = 4;

impl Model {
    /// Builds the initial state. Servers always start with empty disks and hold a real election.
    pub(crate) fn start_zab(&self, mut world: World) -> World {
        let scenario = world.scenario;
        for id in (1..=self.bounds.servers).map(|id| ServerId(id.into())) {
            let node = Node::Zab(Box::new(super::Node::unused()));
            world.servers.push(
                self.servers
                    .share(Server::new(id, scenario.settings(), node)),
            );
        }
        world.is_fault_free = !scenario.starts_empty;
        for id in world.ids() {
            self.perform(&mut world, Action::Restart(id));
        }
        if world.is_fault_free {
            self.set_up(&mut world);
        }
        world.is_fault_free = false;
        world
    }

    /// Elects a leader, connects the clients and creates the znodes.
    fn set_up(&self, world: &mut World) {
        for _ in 0..TIMEOUT_ROUNDS {
            self.fire_timers(world, 0);
        }
        for (client, script) in world.scenario.clients.iter().enumerate() {
            let server = ServerId(script.server.into());
            self.run(world, Action::Connect { client, server });
            if world.clients[client].idle_connection().is_none() {
                let why = format!("{} gets no session from server {server}", name(client));
                return self.violate(world, "requests_complete", why);
            }
        }
        if let Some(own) = &world.clients[0].get().connection {
            for path in world.scenario.znodes {
                let request = Op::Create(path, PERSISTENT).request(0);
                let input = self.client_input(
                    own.id,
                    ClientInput::Request {
                        xid: SETUP,
                        request,
                    },
                );
                self.run(world, Action::Local(own.server, input, None));
            }
        }
    }

    pub(crate) fn round_on_zab(&self, world: &mut World, round: usize) {
        self.restart_all(world);
        self.fire_timers(world, round);
        if self.find_unsettled(world).is_none() {
            self.run_clients(world);
        }
    }

    /// Delivers all messages, and completes all saves, jobs and batches of acknowledgements.
    pub(crate) fn settle_replicas(&self, world: &mut World) {
        loop {
            self.drain(world, &mut |_| {});
            let next = world.servers.iter().find_map(|server| {
                let input = match server.replica().unsaved.len() {
                    0 if server.timers.jobs => Input::Timeout(Timer::Jobs),
                    0 => server
                        .timers
                        .accept
                        .then_some(Input::Timeout(Timer::Accept))?,
                    count => self.runtime_input(keepright_service::Input::Saved(count)),
                };
                Some((server.id, input))
            });
            match next {
                Some((id, input)) if !world.has_failed() => self.input(world, id, input),
                _ => return,
            }
        }
    }

    fn fire(&self, world: &mut World, id: ServerId, timer: Timer) {
        self.run(world, Action::Local(id, Input::Timeout(timer), None));
    }

    /// Fires the timers of one round. The replica's own timers fire only if it has set them.
    fn fire_timers(&self, world: &mut World, round: usize) {
        use keepright_zab::Timer::{Establish, Fetch, Finalize, Heartbeat};
        for id in world.ids() {
            for contact in Vec::from_iter(self.contacts(world, id)) {
                self.run(world, contact);
            }
        }
        for timer in [Heartbeat, Fetch, Finalize] {
            for id in world.ids() {
                self.fire(world, id, Timer::Zab(timer));
            }
        }
        for id in world.ids() {
            if world.server(id).timers.retransmit {
                self.fire(world, id, Timer::Retransmit);
            }
            if round >= FIRST_TICK_ROUND && world.server(id).timers.session {
                self.ping(world, id);
                self.fire(world, id, Timer::Session);
            }
            if (round + 1).is_multiple_of(TIMEOUT_ROUNDS) {
                for timer in timeouts(world, id, Suspects::LostPeer) {
                    self.fire(world, id, Timer::Zab(timer));
                }
                self.fire(world, id, Timer::Zab(Establish));
            }
        }
    }

    /// Lets the idle clients of `server` send a ping.
    fn ping(&self, world: &mut World, server: ServerId) {
        for client in 0..world.clients.len() {
            if world.clients[client]
                .idle_connection()
                .is_some_and(|it| it.server == server)
            {
                self.run(world, Action::Ping { client, server });
            }
        }
    }

    /// Describes a member that does not serve the whole committed history under the common leader.
    pub(crate) fn find_unsettled(&self, world: &World) -> Option<String> {
        let mut leaders = world.replicas();
        let leads = |(id, state): &(ServerId, &State)| state.service().leader(*id) == Some(*id);
        let Some((leader, state)) = leaders.find(leads) else {
            return Some(format!(
                "no server serves as the leader after {}",
                world.log.last()
            ));
        };
        let zab = self
            .actor(leader, world.server(leader).starts)
            .replica
            .zab();
        let members = zab.voter_config(state.zab());
        let last = state.zab().storage().history.last_zxid();
        for (id, state) in world.replicas() {
            let is_member = members.votes(id) || members.observers().contains(id);
            if !is_member {
                continue;
            }
            let service = state.service();
            let applied = state.service().applied();
            if service.leader(id) != Some(leader) {
                return Some(format!("server {id} does not serve under server {leader}"));
            } else if applied != last {
                return Some(format!("server {id} has applied {applied}, and not {last}"));
            } else if service.unaccepted() > 0 {
                return Some(format!("server {id} still waits for its forwarded writes"));
            }
        }
        None
    }

    /// Describes a session that should have expired, or a member list that is out of date. All
    /// servers must be settled.
    pub(crate) fn find_outdated(&self, world: &World) -> Option<String> {
        let (leader, state) = world
            .replicas()
            .find(|(_, it)| it.zab().is_leading() && it.serving())?;
        let tree = state.service().tree();
        for (number, client) in world.clients.iter().enumerate() {
            let timeout = tree.sessions().get(&client.session);
            if client.connection.is_none()
                && timeout.is_some_and(|ticks| *ticks < MAX_ROUNDS as i32)
            {
                return Some(format!(
                    "the session of {}, which has left, is still open",
                    name(number)
                ));
            }
        }
        let zab = self
            .actor(leader, world.server(leader).starts)
            .replica
            .zab();
        let active = zab.voter_config(state.zab()).now;
        let is_shown = shown_members(tree).is_some_and(|shown| shown.membership() == active);
        (!is_shown).then(|| format!("{CONFIG} on server {leader} does not list the active members"))
    }
}
