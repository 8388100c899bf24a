//! The oracle without faults: its initial state, and its part of a fault-free run.

use super::TTL_MS;
use super::actions::awaits_index;
use crate::service::client::SETUP;
use crate::service::log::Log;
use crate::service::scenario::Scenario;
use crate::service::script::{ExpiringKind, Feature};
use crate::service::server::{Node, Server};
use crate::service::state::{Client, World};
use crate::service::steps::Input;
use crate::service::successors::ClientAction;
use crate::service::{Action, Model, Mutant};
use keepright_data::znode::{Data, Lifetime, SessionId, Tree, Ttl, Txn, TxnBody, acl};
use keepright_engine::search::intern::fingerprint;
use keepright_service::replica::Timer;
use keepright_service::sessions::secret;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::Entry;
use std::sync::Arc;

/// The leader in the initial state.
const FIRST_LEADER: ServerId = ServerId(1);

/// The maximum number of steps that open one initial session. A bug could make them endless.
const MAX_OPENING_STEPS: usize = 64;
/// The maximum number of consecutive slices of one server, for the same reason.
const MAX_SLICES: usize = 64;

impl Model {
    /// Builds the initial state. Server 1 leads, the scenario's znodes exist, and each client that
    /// has an initial server has an open session there. The mutant is injected afterwards.
    pub(crate) fn start_oracle(&self, mut world: World) -> World {
        let scenario = world.scenario;
        let key = (
            fingerprint(&(scenario.znodes, scenario.expiring)),
            fingerprint(&scenario.settings()),
        );
        let ensemble = self
            .ensembles
            .get(key, || Box::leak(Box::new(self.ensemble(scenario))));
        world.servers.clone_from(&ensemble.servers);
        world.log = ensemble.log;
        for (client, script) in scenario
            .clients
            .iter()
            .enumerate()
            .filter(|(_, script)| script.server > 0)
        {
            let server = ServerId(u64::from(script.server.min(self.bounds.servers)));
            let opening = self.successor(&world, Action::Connect { client, server });
            let steps = std::iter::successors(Some(opening), |world| self.quiet_step(world));
            world = steps.take(MAX_OPENING_STEPS).last().unwrap_or(world);
        }
        if self.mutant != Mutant::Unmodified {
            for server in &mut world.servers {
                *server = self.servers.share(Server {
                    is_mutated: true,
                    ..server.value.clone()
                });
            }
        }
        world
    }

    /// Returns a state without clients, in which all servers have applied the initial log.
    fn ensemble(&self, scenario: &Scenario) -> World {
        let create = |(path, lifetime): (&str, Lifetime)| TxnBody::Create {
            path: path.into(),
            data: Data::from(vec![0]),
            acl: acl::open_unsafe(),
            lifetime,
            parent_cversion: -1,
        };
        let ttl = Ttl::new(TTL_MS).expect("the TTL is in range");
        let lifetime = |kind: ExpiringKind| match kind {
            ExpiringKind::Container => Lifetime::Container,
            ExpiringKind::Ttl => Lifetime::Ttl(ttl),
        };
        let ids = (1..=self.bounds.servers).map(|id| ServerId(id.into()));
        let servers = ids.map(|id| {
            self.servers.share(Server::new(
                id,
                scenario.settings(),
                Node::Oracle(Box::default()),
            ))
        });
        let mut world = World {
            servers: servers.collect(),
            ..self.blank.clone()
        };
        let znodes = scenario.znodes.iter();
        let expiring = scenario.expiring.iter();
        let znodes = znodes.map(|path| (*path, Lifetime::Persistent));
        let expiring = expiring.map(|(path, kind)| (*path, lifetime(*kind)));
        let secret = secret::creation(
            &Tree::default(),
            &self.config(&world.server(FIRST_LEADER)).entropy,
        );
        let bodies = secret.into_iter().chain(znodes.chain(expiring).map(create));
        let entries = (1..).zip(bodies).map(|(counter, body)| Entry {
            zxid: Zxid::new(Epoch(1), counter),
            txn: Arc::new(Txn {
                session: SessionId::default(),
                cxid: SETUP,
                time: 0,
                body,
                digest: None,
            }),
        });
        let mut log = Log {
            committed: entries.map(|entry| self.entries.intern(entry)).collect(),
            epoch: Epoch(2),
            leader: Some(FIRST_LEADER),
            ..Log::default()
        };
        log.initial = log.last();
        let log = self.logs.share(log);
        world.log = log;
        for id in world.ids() {
            let input = if id == FIRST_LEADER {
                Input::Leads(log)
            } else {
                Input::Follows(log)
            };
            self.input(&mut world, id, Input::Starts(0));
            self.input(&mut world, id, input);
            self.finish_jobs(&mut world, id);
        }
        world
    }

    /// Runs the paused jobs of a server until they are complete.
    fn finish_jobs(&self, world: &mut World, server: ServerId) {
        for _ in 0..MAX_SLICES {
            if !world.server(server).timers.jobs {
                return;
            }
            self.input(world, server, Input::Timeout(Timer::Jobs));
        }
    }

    /// Takes the first enabled step that delivers a message, commits or continues a job, if any.
    fn quiet_step(&self, world: &World) -> Option<World> {
        use Action::{Commit, Deliver, LearnCommit, Receive};
        let mut all = Vec::new();
        self.enabled(world, &mut all);
        all.retain(|action| {
            matches!(
                action,
                Deliver(_)
                    | Commit(_)
                    | LearnCommit { .. }
                    | Receive { .. }
                    | Action::Local(_, Input::Timeout(Timer::Jobs), _)
            )
        });
        all.into_iter()
            .map(|action| self.successor(world, action))
            .find(|next| next != world)
    }

    /// Starts the servers that are down, and elects a leader if there is none. All uncommitted
    /// proposals survive. If there are any, also returns the state in which none survives.
    pub(crate) fn recover_oracle(&self, state: &mut World) -> Option<World> {
        self.clear_ghosts(state);
        self.restart_all(state);
        if state.log.leader.is_some_and(|id| state.leads(id)) {
            return None;
        }
        let in_flight = state.log.in_flight.len();
        let mut other = (in_flight > 0).then(|| state.clone());
        if let Some(other) = &mut other {
            self.elect(other, FIRST_LEADER, 0);
        }
        self.elect(state, FIRST_LEADER, in_flight);
        other
    }

    /// Removes the ghost state, which does not affect a fault-free run. That includes violations of
    /// safety, because the search itself reaches them with a better trace.
    fn clear_ghosts(&self, state: &mut World) {
        state.record = self.blank.record;
        state.clock = self.blank.clock;
        for client in 0..state.clients.len() {
            self.change(state, client, ClientAction::ClearGhost);
        }
    }

    pub(crate) fn round_on_oracle(&self, state: &mut World) {
        for server in state.ids() {
            if self.may_follow(state, server) {
                self.input(state, server, Input::Follows(state.log));
            }
            self.finish_jobs(state, server);
            if state.server(server).timers.retransmit {
                self.input(state, server, Input::Timeout(Timer::Retransmit));
            }
        }
        self.drain(state, &mut |_| {});
        while !state.log.in_flight.is_empty() {
            self.commit(state);
        }
        for server in state.ids() {
            while self.notify_commit(state, server) {}
            if state.service(server).is_some_and(awaits_index) {
                self.input(state, server, Input::ReadIndex(state.log.last()));
            }
        }
        self.run_clients(state);
        self.clear_ghosts(state);
    }

    /// Expires every session that has no connected client.
    fn let_expire(&self, state: &mut World) {
        let live = live(state);
        let Some(leader) = state.log.leader else {
            return;
        };
        let open: Vec<SessionId> = state.sessions(leader).collect();
        for session in open.into_iter().filter(|session| !live.contains(session)) {
            self.input(state, leader, Input::SessionTimeout(session));
        }
        let gone = state.clients.iter().map(|client| client.session);
        let gone: Vec<SessionId> = gone.filter(|session| !live.contains(session)).collect();
        for session in gone {
            if let Some(server) = state.host(session) {
                self.input(state, server, Input::LocalSessionTimeout(session));
            }
        }
    }

    /// Describes state that a server still holds for a disconnected client.
    fn remains(&self, state: &World) -> Option<String> {
        let live = live(state);
        state.ids().find_map(|id| {
            if let Some(session) = state.sessions(id).find(|session| !live.contains(session)) {
                return Some(format!(
                    "session {session} never expires on server {id}, although its client has left"
                ));
            }
            let service = state.service(id)?;
            if let Some(why) = find_abandoned(state, id) {
                return Some(why);
            }
            if service.pending_session_count() > 0 {
                return Some(format!("server {id} keeps a pending handshake forever"));
            }
            let tracked = service.tracked_sessions();
            let open = live.len();
            if tracked > open {
                return Some(format!(
                    "leader {id} tracks {tracked} sessions forever, but only {open} are open"
                ));
            }
            let set = clients_of(state, id)
                .map(|client| client.watches.len())
                .sum();
            let kept = service.watch_count();
            (kept > set).then(|| {
                format!("server {id} keeps {kept} watches forever, but its clients have {set}")
            })
        })
    }

    /// Expires the sessions of disconnected clients in a quiescent state, and describes any state
    /// that they leave behind.
    pub(crate) fn find_leak(&self, state: &mut World) -> Option<String> {
        // A held connection can outlive its client, but it must not wait for the session's expiry.
        if state.scenario.feature == Some(Feature::HeldConnections)
            && let Some(why) = state.ids().find_map(|id| find_abandoned(state, id))
        {
            return Some(why);
        }
        self.let_expire(state);
        if !self.becomes_quiescent(state) {
            return Some("the servers never become quiescent after the sessions expire".to_owned());
        }
        self.remains(state)
    }
}

/// Returns the clients that are connected to the server `id`.
fn clients_of(state: &World, id: ServerId) -> impl Iterator<Item = &Client> {
    let all = state.clients.iter().map(|client| &client.value);
    all.filter(move |client| client.connection.as_ref().is_some_and(|c| c.server == id))
}

/// Describes the connections of the server `id` if it has more of them than clients.
fn find_abandoned(state: &World, id: ServerId) -> Option<String> {
    let kept = state.service(id)?.connections().count();
    let there = clients_of(state, id).count();
    (kept > there)
        .then(|| format!("server {id} keeps {kept} connections forever, but has {there} clients"))
}

/// Returns the sessions of the connected clients.
fn live(state: &World) -> Vec<SessionId> {
    let connected = state
        .clients
        .iter()
        .filter(|client| client.connection.is_some());
    connected.map(|client| client.session).collect()
}
