//! Checks that, once the faults end, every request completes and disconnected clients leave no
//! state behind.
//!
//! From each state of the model, the check runs a deterministic fault-free suffix in rounds.
//! Crashed servers restart, a leader is elected if there is none, every message is delivered, and
//! retransmission timers fire. Messages that were in flight between servers at the start are lost.
//! The suffix contains only steps that a real system would take without intervention.
//!
//! Spec: `spec/5-service.md`.

use super::actions::host;
use super::explain::name;
use super::record::RequestLog;
use super::state::{Client, Ghost, Waiting, World};
use super::transition::Input;
use super::{Action, Model};
use search::intern::fingerprint;
use search::schedule;
use std::collections::BTreeSet;
use types::ServerId;
use znode::SessionId;

/// The invariants that are evaluated at the end of a fault-free suffix.
pub const IDS: [&str; 2] = ["requests_complete", "no_session_leaks"];

/// The number of rounds after which a suffix must be quiescent.
const MAX_ROUNDS: usize = 50;

/// The result of the fault-free suffixes from one state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SuffixResult {
    /// Whether every request on an open connection has a response.
    pub completed: bool,
    /// Whether the sessions of disconnected clients have expired and left no state behind.
    pub cleared: bool,
}

impl Model {
    /// Runs the fault-free suffixes from `world` and combines their results.
    pub(super) fn suffix_result(&self, world: &World) -> SuffixResult {
        let mut suffix_result = SuffixResult {
            completed: true,
            cleared: true,
        };
        for state in self.suffix_starts(world) {
            let servers = fingerprint(&(&state.servers, state.log));
            let clients = fingerprint(&(&state.clients, state.budget));
            let key = (servers, clients ^ self.id.rotate_right(8));
            let one = self.suffix_results.get(key, || {
                let (waits, stays) = self.leftovers(state);
                SuffixResult {
                    completed: waits.is_none(),
                    cleared: stays.is_none(),
                }
            });
            suffix_result.completed &= one.completed;
            suffix_result.cleared &= one.cleared;
        }
        suffix_result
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
        state.record = self.records.intern(RequestLog::new(self.bounds.clients()));
        let sweeps = state.budget.sweeps;
        state.budget = Default::default();
        state.budget.sweeps = sweeps;
        for client in 0..state.clients.len() {
            if state.clients[client].ghost != Ghost::default() {
                self.change(&mut state, client, |client| client.ghost = Ghost::default());
            }
        }
        for server in world.ids() {
            if world.server(server).get().service.is_none() {
                self.restart(&mut state, server);
            }
        }
        let leads = state.log.leader.is_some_and(|id| self.leads(&state, id));
        let in_flight = state.log.in_flight.len();
        let ends = match (leads, in_flight) {
            (true, _) => vec![None],
            (false, 0) => vec![Some(0)],
            (false, all) => vec![Some(0), Some(all)],
        };
        ends.into_iter().map(move |kept| {
            let mut state = state.clone();
            if let Some(kept) = kept {
                self.elect(&mut state, ServerId(1), kept);
            }
            state
        })
    }

    /// Runs a suffix to quiescence and describes a request without a response, if any. Then expires
    /// the sessions of disconnected clients and describes any state that they leave behind.
    fn leftovers(&self, state: World) -> (Option<String>, Option<String>) {
        let Some(mut state) = self.run_to_quiescence(state) else {
            let endless = format!("the system is not quiescent after {MAX_ROUNDS} rounds");
            return (Some(endless), None);
        };
        let waits = self.waiting(&state);
        self.let_expire(&mut state);
        let stays = match self.run_to_quiescence(state) {
            Some(state) => self.remains(&state),
            None => Some("the servers never become quiescent after the sessions expire".to_owned()),
        };
        (waits, stays)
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
        let servers: Vec<ServerId> = state.ids().collect();
        for &server in &servers {
            if self.is_possible(state, &Action::Follow(server)) {
                self.follow(state, server);
            }
            if state.server(server).retransmit_timer {
                self.input(state, server, &Input::Retransmits);
            }
        }
        while let Some(envelope) = state.network.pop() {
            let (src, message) = (envelope.src, envelope.message.clone());
            self.input(state, envelope.dst, &Input::Peer(src, message));
        }
        while !state.log.in_flight.is_empty() {
            self.commit(state);
        }
        for &server in &servers {
            while self.notify_commit(state, server) {}
        }
        for client in 0..state.clients.len() {
            self.run_client(state, client);
        }
    }

    /// Lets a client receive its messages and send its next request. A disconnected client
    /// reconnects if its script allows that.
    fn run_client(&self, state: &mut World, number: usize) {
        while !state.clients[number].late.is_empty() {
            self.deliver_late(state, number, 0);
        }
        let client = state.clients[number].get();
        if client.connection.as_ref().is_some_and(|c| c.severed) {
            self.change(state, number, |client| client.connection = None);
        }
        while super::successors::has_unread(state.clients[number].get()) {
            self.receive(state, number, &mut Vec::new());
        }
        let client = state.clients[number].get();
        let (server, sent) = (ServerId(state.servers.len() as u8), client.sent);
        let next = Action::Send {
            client: number,
            server,
            number: sent,
        };
        if self.is_possible(state, &next) {
            self.send(state, number);
        } else if client.connection.is_none()
            && !client.ended
            && self.scenario().clients[number].returns
        {
            self.connect(state, number, server);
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
        let open: Vec<SessionId> = sessions(state, leader).collect();
        for session in open.into_iter().filter(|session| !live.contains(session)) {
            let others = live.iter().copied().collect();
            self.input(state, leader, &Input::SessionTimeout(session, others));
        }
        let gone = state.clients.iter().map(|client| client.session);
        let gone: Vec<SessionId> = gone.filter(|session| !live.contains(session)).collect();
        for session in gone {
            if let Some(server) = host(state, session) {
                self.input(state, server, &Input::LocalSessionTimeout(session));
            }
        }
    }

    /// Describes state that a server still holds for a disconnected client.
    fn remains(&self, state: &World) -> Option<String> {
        let live = live(state);
        state.ids().find_map(|id| {
            if let Some(session) = sessions(state, id).find(|session| !live.contains(session)) {
                return Some(format!(
                    "session {session} never expires on server {id}, although its client is disconnected"
                ));
            }
            let service = state.server(id).get().service.as_ref()?;
            let here = |client: &&Client| client.connection.as_ref().is_some_and(|c| c.server == id);
            let clients = || state.clients.iter().map(|client| client.get()).filter(here);
            let (kept, there) = (service.connections().count(), clients().count());
            if kept > there {
                return Some(format!(
                    "server {id} keeps {kept} connections forever, but has {there} clients"
                ));
            }
            if service.pending_session_count() > 0 {
                return Some(format!("server {id} keeps a pending handshake forever"));
            }
            let (tracked, open) = (service.tracked_sessions(), live.len());
            if tracked > open {
                return Some(format!(
                    "leader {id} tracks {tracked} sessions forever, but only {open} are open"
                ));
            }
            let (kept, set) = (service.watch_count(), clients().map(|c| c.watches.len()).sum());
            (kept > set).then(|| {
                format!("server {id} keeps {kept} watches forever, but its clients have {set}")
            })
        })
    }
}

/// Returns the sessions that are open in a server's tree.
fn sessions(state: &World, id: ServerId) -> impl Iterator<Item = SessionId> {
    let service = state.server(id).get().service.as_ref();
    let open = service.map(|service| service.tree().sessions().keys().copied());
    open.into_iter().flatten()
}

/// Returns the sessions of the connected clients.
fn live(state: &World) -> BTreeSet<SessionId> {
    let connected = state
        .clients
        .iter()
        .filter(|client| client.connection.is_some());
    connected.map(|client| client.session).collect()
}
