//! What becomes of the clients once the faults end: whether everybody who is connected is answered, and whether nothing
//! stays of those who have gone.
//!
//! Spec: `spec/5-service.md`, "What is checked of it". From any state of the model it makes one run, in rounds: servers that are
//! down start, a leader is elected if there is none, everything that is sent arrives, and what a server has promised itself to
//! send again is sent again. What was under way between the servers at the beginning is lost. What this must never do: help the
//! service by a step that the real world would not take by itself.

use super::actions::host;
use super::explain::name;
use super::record::RequestLog;
use super::state::{Client, Ghost, Waiting, World};
use super::transition::Input;
use super::{Action, Model};
use search::intern::fingerprint;
use std::collections::BTreeSet;
use types::ServerId;
use znode::SessionId;

/// The invariants that say how these runs must end.
pub const IDS: [&str; 2] = ["requests_complete", "no_session_leaks"];

/// After so many rounds there must be nothing left to do.
const LIMIT: usize = 50;

/// How the run from a state ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Ending {
    /// Every request of a connection that lives has its answer.
    pub answered: bool,
    /// Sessions whose clients stay away are over, and so is all that they had.
    pub cleared: bool,
}

impl Model {
    /// How all runs without faults end from here. If there is no leader, what the last one had proposed may survive or not.
    pub(super) fn ending(&self, world: &World) -> Ending {
        let mut ending = Ending {
            answered: true,
            cleared: true,
        };
        for calm in self.calms(world) {
            let servers = fingerprint(&(&calm.servers, calm.log));
            let clients = fingerprint(&(&calm.clients, calm.budget));
            let key = (servers, clients ^ self.id.rotate_right(8));
            let one = self.endings.get(key, || {
                let (waits, stays) = self.leftovers(calm);
                Ending {
                    answered: waits.is_none(),
                    cleared: stays.is_none(),
                }
            });
            ending.answered &= one.answered;
            ending.cleared &= one.cleared;
        }
        ending
    }

    /// Who waits for an answer for ever.
    pub(super) fn waits_for_ever(&self, world: &World) -> Option<String> {
        let mut calms = self.calms(world);
        calms.find_map(|calm| self.leftovers(calm).0)
    }

    /// What stays of a client that has gone.
    pub(super) fn stays_for_ever(&self, world: &World) -> Option<String> {
        let mut calms = self.calms(world);
        calms.find_map(|calm| self.leftovers(calm).1)
    }

    /// The world at the moment when the faults end, for each end of what a leader that is gone had proposed.
    fn calms(&self, world: &World) -> impl Iterator<Item = World> {
        let mut calm = world.clone();
        calm.network.clear();
        calm.record = self.records.keep(RequestLog::new(self.bounds.clients()));
        let sweeps = calm.budget.sweeps;
        calm.budget = Default::default();
        calm.budget.sweeps = sweeps;
        for client in 0..calm.clients.len() {
            if calm.clients[client].ghost != Ghost::default() {
                self.change(&mut calm, client, |client| client.ghost = Ghost::default());
            }
        }
        for server in world.ids() {
            if world.server(server).get().service.is_none() {
                self.restart(&mut calm, server);
            }
        }
        let leads = calm.log.leader.is_some_and(|id| self.leads(&calm, id));
        let in_flight = calm.log.in_flight.len();
        let ends = match (leads, in_flight) {
            (true, _) => vec![None],
            (false, 0) => vec![Some(0)],
            (false, all) => vec![Some(0), Some(all)],
        };
        ends.into_iter().map(move |kept| {
            let mut calm = calm.clone();
            if let Some(kept) = kept {
                self.elect(&mut calm, ServerId(1), kept);
            }
            calm
        })
    }

    /// What is left when nothing happens any more: a request without its answer; and something of a client that has gone, when
    /// its time is over as well.
    fn leftovers(&self, calm: World) -> (Option<String>, Option<String>) {
        let Some(mut calm) = self.come_to_rest(calm) else {
            let endless = format!("after {LIMIT} rounds there is still something to do");
            return (Some(endless), None);
        };
        let waits = self.waiting(&calm);
        self.let_expire(&mut calm);
        let stays = match self.come_to_rest(calm) {
            Some(calm) => self.remains(&calm),
            None => Some("sessions that are over keep the servers busy for ever".to_owned()),
        };
        (waits, stays)
    }

    /// Goes on round by round until nothing happens any more.
    fn come_to_rest(&self, mut calm: World) -> Option<World> {
        for _ in 0..LIMIT {
            let mut next = calm.clone();
            self.round(&mut next);
            if next == calm {
                return Some(calm);
            }
            calm = next;
        }
        None
    }

    fn round(&self, calm: &mut World) {
        let servers: Vec<ServerId> = calm.ids().collect();
        for &server in &servers {
            if self.is_possible(calm, &Action::Follow(server)) {
                self.follow(calm, server);
            }
            if calm.server(server).sends_again {
                self.input(calm, server, &Input::Retransmits);
            }
        }
        while let Some(envelope) = calm.network.pop() {
            let (src, message) = (envelope.src, envelope.message.clone());
            self.input(calm, envelope.dst, &Input::Peer(src, message));
        }
        while !calm.log.in_flight.is_empty() {
            self.commit(calm);
        }
        for &server in &servers {
            while self.tell(calm, server) {}
        }
        for client in 0..calm.clients.len() {
            self.client_goes_on(calm, client);
        }
    }

    /// A client reads what has come, and asks for what is next in its script. If it has lost its connection and is one that
    /// comes back, it does.
    fn client_goes_on(&self, calm: &mut World, number: usize) {
        while !calm.clients[number].late.is_empty() {
            self.arrive(calm, number, 0);
        }
        let client = calm.clients[number].get();
        if client.connection.as_ref().is_some_and(|c| c.severed) {
            self.change(calm, number, |client| client.connection = None);
        }
        while super::successors::has_mail(calm.clients[number].get()) {
            self.hear(calm, number, &mut super::client::Breaches::Noted);
        }
        let client = calm.clients[number].get();
        let (server, sent) = (ServerId(calm.servers.len() as u8), client.sent);
        let next = Action::Send {
            client: number,
            server,
            number: sent,
        };
        if self.is_possible(calm, &next) {
            self.send(calm, number);
        } else if client.connection.is_none() && !client.ended && self.returns(number) {
            self.connect(calm, number, server);
        }
    }

    fn returns(&self, client: usize) -> bool {
        self.scenario().clients[client].returns
    }

    /// Who is connected and waits.
    fn waiting(&self, calm: &World) -> Option<String> {
        let mut clients = calm.clients.iter().map(|client| client.get()).enumerate();
        clients.find_map(|(number, client)| {
            let connection = client.connection.as_ref()?;
            let server = connection.server;
            let what = match connection.waiting.first() {
                _ if !connection.opened => "its session".to_owned(),
                Some(Waiting::SetWatches) => "the answer to its setWatches".to_owned(),
                Some(Waiting::Op { number, .. }) => format!("the answer to request {}", number + 1),
                None => return None,
            };
            let who = name(number);
            Some(format!(
                "{who} is connected to server {server} and waits for {what} for ever"
            ))
        })
    }

    /// Nobody hears of the sessions that have no client for so long that they are over.
    fn let_expire(&self, calm: &mut World) {
        let live = live(calm);
        let Some(leader) = calm.log.leader else {
            return;
        };
        let open: Vec<SessionId> = sessions(calm, leader).collect();
        for session in open.into_iter().filter(|session| !live.contains(session)) {
            let others = live.iter().copied().collect();
            self.input(calm, leader, &Input::Silence(session, others));
        }
        let gone = calm.clients.iter().map(|client| client.session);
        let gone: Vec<SessionId> = gone.filter(|session| !live.contains(session)).collect();
        for session in gone {
            if let Some(server) = host(calm, session) {
                self.input(calm, server, &Input::LocalSilence(session));
            }
        }
    }

    /// What a server still has of a client that has gone.
    fn remains(&self, calm: &World) -> Option<String> {
        let live = live(calm);
        calm.ids().find_map(|id| {
            if let Some(session) = sessions(calm, id).find(|session| !live.contains(session)) {
                return Some(format!(
                    "session {session} stays open at server {id}, although its client is not heard of any more"
                ));
            }
            let service = calm.server(id).get().service.as_ref()?;
            let here = |client: &&Client| client.connection.as_ref().is_some_and(|c| c.server == id);
            let clients = || calm.clients.iter().map(|client| client.get()).filter(here);
            let (kept, there) = (service.connections().count(), clients().count());
            if kept > there {
                return Some(format!(
                    "server {id} keeps {kept} connections for ever, and has {there} clients"
                ));
            }
            if service.pending_session_count() > 0 {
                return Some(format!("server {id} keeps a note of a session that is not being opened"));
            }
            let (noted, open) = (service.tracked_sessions(), live.len());
            if noted > open {
                return Some(format!(
                    "server {id}, which leads, has notes of {noted} sessions for ever, and {open} are open"
                ));
            }
            let (kept, set) = (service.watch_count(), clients().map(|c| c.watches.len()).sum());
            (kept > set).then(|| {
                format!("server {id} keeps {kept} watches for ever, and its clients wait for {set}")
            })
        })
    }
}

/// The sessions that are open in the tree of a server.
fn sessions(calm: &World, id: ServerId) -> impl Iterator<Item = SessionId> {
    let service = calm.server(id).get().service.as_ref();
    let open = service.map(|service| service.tree().sessions().keys().copied());
    open.into_iter().flatten()
}

/// The sessions of those who are connected.
fn live(calm: &World) -> BTreeSet<SessionId> {
    let connected = calm
        .clients
        .iter()
        .filter(|client| client.connection.is_some());
    connected.map(|client| client.session).collect()
}
