//! Checks that, once the faults end, every request completes and disconnected clients leave no
//! state behind.
//!
//! From each state of the model, the check runs a deterministic fault-free suffix in rounds.
//! Crashed servers restart, a leader is elected if there is none, every message is delivered, and
//! retransmission timers fire. Messages that were in flight between servers at the start are lost.
//! The suffix contains only steps that a real system would take without intervention.
//!
//! Spec: `spec/service/service.md`.

use super::Model;
use super::actions::awaits_index;
use super::explain::name;
use super::script::Feature;
use super::state::{Client, Waiting, World};
use super::steps::Input;
use super::successors::{ClientAction, has_unread};
use search::memo::Key;
use search::schedule;
use smallvec::{SmallVec, smallvec};
use std::collections::BTreeSet;
use types::ServerId;
use znode::SessionId;

/// The invariants that are evaluated at the end of a fault-free suffix.
pub const IDS: [&str; 2] = ["requests_complete", "no_session_leaks"];

/// The number of rounds after which a suffix must be quiescent.
const MAX_ROUNDS: usize = 50;

/// The maximum number of datagrams that one round delivers.
const MAX_DELIVERIES: usize = 64;

impl Model {
    /// Returns whether the fault-free suffixes from `world` satisfy both invariants.
    pub(super) fn converges(&self, world: &World) -> bool {
        self.suffix_starts(world)
            .all(|state| self.converges_from(state))
    }

    /// Runs a suffix until it reaches a state with a known result. Suffixes merge within a few
    /// rounds, so the result is stored for the start of every round.
    fn converges_from(&self, mut state: World) -> bool {
        let key_of = |state: &World| (state.hash_of_servers(), state.hash_of_clients());
        let mut passed: SmallVec<[Key; 8]> = SmallVec::new();
        let result = loop {
            let key = key_of(&state);
            if passed.last() == Some(&key) || passed.len() == MAX_ROUNDS {
                break self.leftovers(state) == (None, None);
            }
            if let Some(result) = self.suffix_results.find(key) {
                break result;
            }
            passed.push(key);
            self.round(&mut state);
        };
        passed
            .iter()
            .for_each(|key| self.suffix_results.insert(*key, result));
        result
    }

    /// Describes a client that waits forever for a response, if there is one.
    pub(super) fn find_stuck_request(&self, world: &World) -> Option<String> {
        let mut suffix_starts = self.suffix_starts(world);
        suffix_starts.find_map(|state| self.leftovers(state).0)
    }

    /// Describes state that a disconnected client leaves behind forever, if there is any.
    pub(super) fn find_leaked_state(&self, world: &World) -> Option<String> {
        let mut suffix_starts = self.suffix_starts(world);
        suffix_starts.find_map(|state| self.leftovers(state).1)
    }

    /// Returns the first states of the fault-free suffixes. If there is no leader, there are two:
    /// all uncommitted proposals survive the election, or none does.
    fn suffix_starts(&self, world: &World) -> impl Iterator<Item = World> {
        let mut state = world.clone();
        state.network.clear();
        let sweeps = state.budget.sweeps;
        state.budget = Default::default();
        state.budget.sweeps = sweeps;
        self.clear_ghosts(&mut state);
        for server in world.ids() {
            if world.server(server).get().service.is_none() {
                self.restart(&mut state, server);
            }
        }
        let mut starts: SmallVec<[World; 2]> = smallvec![];
        if !state.log.leader.is_some_and(|id| state.leads(id)) {
            let in_flight = state.log.in_flight.len();
            if in_flight > 0 {
                starts.push(state.clone());
                self.elect(&mut starts[0], ServerId(1), 0);
            }
            self.elect(&mut state, ServerId(1), in_flight);
        }
        starts.push(state);
        starts.into_iter()
    }

    /// Removes the ghost state, which does not affect a suffix.
    fn clear_ghosts(&self, state: &mut World) {
        (state.record, state.clock) = (self.blank.record, self.blank.clock);
        for client in 0..state.clients.len() {
            self.change(state, client, ClientAction::ClearGhost);
        }
    }

    /// Runs a suffix to quiescence and describes a request without a response, if any. Then expires
    /// the sessions of disconnected clients and describes any state that they leave behind.
    fn leftovers(&self, state: World) -> (Option<String>, Option<String>) {
        let Some(mut state) = self.run_to_quiescence(state) else {
            let endless = format!("the system is not quiescent after {MAX_ROUNDS} rounds");
            return (Some(endless), None);
        };
        let waits = self.waiting(&state);
        // A held connection can outlive its client, but it must not wait for the session's expiry.
        let holds = state.scenario.feature == Some(Feature::HeldConnections);
        let abandoned = state
            .ids()
            .filter(|_| holds)
            .find_map(|id| find_abandoned(&state, id));
        self.let_expire(&mut state);
        let stays = match self.run_to_quiescence(state) {
            Some(state) => self.remains(&state),
            None => Some("the servers never become quiescent after the sessions expire".to_owned()),
        };
        (waits, stays.or(abandoned))
    }

    /// Runs rounds until the state stops changing. Returns `None` if it keeps changing.
    fn run_to_quiescence(&self, state: World) -> Option<World> {
        let run = schedule::follow(state, MAX_ROUNDS, |state| {
            let mut next = state.clone();
            self.round(&mut next);
            Some(next)
        });
        (run.cycle_start? + 1 == run.rounds.len()).then_some(run.last)
    }

    fn round(&self, state: &mut World) {
        for server in state.ids() {
            if self.may_follow(state, server) {
                self.input(state, server, Input::Follows(state.log));
            }
            if state.server(server).retransmit_timer {
                self.input(state, server, Input::Retransmits);
            }
        }
        for _ in 0..MAX_DELIVERIES {
            let Some(envelope) = state.network.pop() else {
                break;
            };
            self.input(state, envelope.dst, Input::Peer(envelope));
        }
        while !state.log.in_flight.is_empty() {
            self.commit(state);
        }
        for server in state.ids() {
            while self.notify_commit(state, server) {}
            if state.service(server).is_some_and(awaits_index) {
                self.input(state, server, Input::ReadIndex(state.log.last()));
            }
        }
        for client in 0..state.clients.len() {
            self.run_client(state, client);
        }
        self.clear_ghosts(state);
    }

    /// Lets a client receive its messages and send its next request. A disconnected client
    /// reconnects if its script allows that.
    fn run_client(&self, state: &mut World, number: usize) {
        while !state.clients[number].late.is_empty() {
            self.change(state, number, ClientAction::DeliverLate(0));
        }
        let client = state.clients[number].get();
        if client.connection.as_ref().is_some_and(|c| c.severed) {
            self.change(state, number, ClientAction::DetectCrash);
        }
        while has_unread(&state.clients[number]) {
            self.receive(state, number);
        }
        let client = state.clients[number].get();
        if self.next_op(state, number).is_some() {
            self.change(state, number, ClientAction::Send);
        } else if client.connection.is_none()
            && !client.ended
            && state.scenario.clients[number].returns
        {
            let server = ServerId(state.servers.len() as u64);
            self.change(state, number, ClientAction::Connect(server));
        }
    }

    /// Describes a connected client that still waits for a response.
    fn waiting(&self, state: &World) -> Option<String> {
        let mut clients = state.clients.iter().map(|client| client.get()).enumerate();
        clients.find_map(|(number, client)| {
            let connection = client.connection.as_ref()?;
            let server = connection.server;
            let what = match connection.waiting.first() {
                _ if !connection.opened => "its session".to_owned(),
                Some(Waiting::SetWatches) => "the response to its setWatches".to_owned(),
                Some(Waiting::Auth) => "the response to its authentication".to_owned(),
                Some(Waiting::Op { number, .. }) => {
                    format!("the response to request {}", number + 1)
                }
                None => return None,
            };
            let who = name(number);
            Some(format!(
                "{who} is connected to server {server} and waits forever for {what}"
            ))
        })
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
                    "session {session} never expires on server {id}, although its client is disconnected"
                ));
            }
            let service = state.server(id).get().service.as_ref()?;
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
            let set = clients_of(state, id).map(|client| client.watches.len()).sum();
            let kept = service.watch_count();
            (kept > set).then(|| {
                format!("server {id} keeps {kept} watches forever, but its clients have {set}")
            })
        })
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
fn live(state: &World) -> BTreeSet<SessionId> {
    let connected = state
        .clients
        .iter()
        .filter(|client| client.connection.is_some());
    connected.map(|client| client.session).collect()
}
