//! Multi-Paxos: a log in which Paxos decides each slot, and a leader runs phase 1 once for all
//! slots.
//!
//! Each server is both a proposer and an acceptor. At most one value is chosen for a slot, and a
//! client receives its response only after all earlier slots are chosen.
//!
//! Spec: `spec/introduction/consensus.md`.

mod explain;
mod properties;

use super::acceptor::{Ballot, Value, Vote};
use super::environment::client;
use super::protocol::is_majority;
use super::replicas::{ELECTION_TIMEOUT, HEARTBEAT, Replicas, Timer};
use keepright_types::small::{VecMap, VecSet};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of identical servers.
pub type MultiPaxos = Replicas<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// A new leader adopts the values that were accepted in older ballots.
    AdoptsValue,
    /// A server rejects ballots that are older than its promise.
    KeepsPromise,
    /// A promise is durable before it is sent.
    SavesPromise,
    /// A vote is durable before it is acknowledged.
    SavesVotes,
    /// A minority cannot choose a value.
    NoMinority,
    /// A majority is enough to choose a value.
    Majority,
    /// A leader uses each slot only once.
    UsesSlotOnce,
    /// A new leader fills gaps in the log with no-ops.
    FillsGaps,
    /// A new leader does not add no-ops after the last used slot.
    FillsGapsAlone,
    /// The leader responds to a command only after all earlier slots are chosen.
    InOrder,
}

/// A position in the log, starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot(u8);

/// The accepted vote for each slot.
pub type Votes = VecMap<Slot, Vote>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    Request(Value),
    /// Phase 1a: requests a promise for all slots at once.
    Prepare(Ballot),
    /// Phase 1b: promises the ballot and reports the sender's earlier votes.
    Promise(Ballot, Votes),
    Accept(Slot, Vote),
    Accepted(Slot, Ballot),
    /// The leader announces that a value is chosen.
    Chosen(Slot, Vote),
    /// The response to the client.
    Done(Value),
}

/// The durable state of a server. The promise is at least as new as the server's own last ballot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Disk {
    promised: Option<Ballot>,
    votes: Votes,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    disk: Disk,
    /// The values that the server knows to be chosen.
    chosen: VecMap<Slot, Value>,
    role: Role,
}

/// The state of a server as a proposer. While it prepares or leads, it has promised its own ballot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Role {
    Follower,
    /// The servers that have promised, and the newest vote that they reported for each slot.
    Preparing(VecSet<Id>, Votes),
    /// For each slot that is not yet chosen, the servers that have accepted it.
    Leader(VecMap<Slot, VecSet<Id>>),
}

impl Actor for MultiPaxos {
    type Msg = Msg;
    type Timer = Timer;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, _: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        State {
            disk: disk.clone().unwrap_or_default(),
            chosen: VecMap::new(),
            role: Role::Follower,
        }
    }

    fn on_msg(&self, id: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let state = state.to_mut();
        match msg {
            Msg::Request(value) => self.on_request(id, state, value, out),
            Msg::Prepare(ballot) => self.on_prepare(state, src, ballot, out),
            Msg::Promise(ballot, votes) => self.on_promise(id, state, src, ballot, votes, out),
            Msg::Accept(slot, vote) => self.on_accept(state, src, slot, vote, out),
            Msg::Accepted(slot, ballot) => self.on_accepted(id, state, src, slot, ballot, out),
            Msg::Chosen(slot, vote) => on_chosen(state, slot, vote, out),
            Msg::Done(_) => {} // Only the client receives this message.
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<'_, State>, timer: &Timer, out: &mut Out<Self>) {
        match timer {
            Timer::Election => self.prepare(id, state.to_mut(), out),
            Timer::Heartbeat => self.repeat(id, state, out),
        }
    }
}

impl MultiPaxos {
    /// Proposes a command if this server is the leader and the command is not in its log yet. The
    /// client sends each request to all servers.
    fn on_request(&self, id: Id, state: &mut State, value: Value, out: &mut Out<Self>) {
        let known = state.disk.votes.values().any(|vote| vote.value == value);
        if matches!(state.role, Role::Leader(_)) && !known {
            let slot = match self.broken {
                Some(Rule::UsesSlotOnce) => Slot(1),
                _ => state.next_slot(),
            };
            self.propose(id, state, slot, value, out);
            self.save(state, out);
        }
    }

    /// Starts phase 1 with a new ballot for all slots.
    fn prepare(&self, id: Id, state: &mut State, out: &mut Out<Self>) {
        let round = state.disk.promised.map_or(0, |ballot| ballot.round) + 1;
        let ballot = Ballot::new(round, id);
        state.disk.promised = Some(ballot);
        state.role = Role::Preparing(VecSet::new(), Votes::new());
        self.save(state, out);
        out.broadcast(self.peers(id), &Msg::Prepare(ballot));
        out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        let own = state.disk.votes.clone();
        self.on_promise(id, state, id, ballot, own, out);
    }

    fn on_prepare(&self, state: &mut State, src: Id, ballot: Ballot, out: &mut Out<Self>) {
        if state.disk.promised < Some(ballot) {
            state.follow(ballot, out);
            self.save(state, out);
            out.send(src, Msg::Promise(ballot, state.disk.votes.clone()));
        }
    }

    fn on_promise(
        &self,
        id: Id,
        state: &mut State,
        src: Id,
        ballot: Ballot,
        votes: Votes,
        out: &mut Out<Self>,
    ) {
        let Role::Preparing(promises, newest) = &mut state.role else {
            return; // This server already leads or follows.
        };
        if state.disk.promised != Some(ballot) {
            return; // The promise is for an abandoned ballot.
        }
        promises.insert(src);
        for (slot, vote) in votes {
            let known = newest.entry(slot).or_insert(vote);
            *known = vote.max(*known);
        }
        if is_majority(promises.len(), self.servers.len()) {
            let newest = std::mem::take(newest);
            self.lead(id, state, &newest, out);
        }
    }

    /// Becomes the leader. It proposes again each value that may have been chosen, and fills the
    /// gaps.
    fn lead(&self, id: Id, state: &mut State, newest: &Votes, out: &mut Out<Self>) {
        state.role = Role::Leader(VecMap::new());
        out.cancel_timer(Timer::Election);
        out.set_timer(Timer::Heartbeat, HEARTBEAT);
        let mut last = newest.keys().last().map_or(0, |slot| slot.0);
        if self.broken == Some(Rule::FillsGapsAlone) {
            last += 1;
        }
        for slot in (1..=last).map(Slot) {
            let value = match newest.get(&slot) {
                Some(_) if self.broken == Some(Rule::AdoptsValue) => continue,
                None if self.broken == Some(Rule::FillsGaps) => continue,
                // No value is chosen in this slot, and no older ballot can still choose one.
                None => NO_OP,
                Some(vote) => vote.value,
            };
            self.propose(id, state, slot, value, out);
        }
        if self.broken == Some(Rule::AdoptsValue) {
            state.disk.votes.clear();
        }
        self.save(state, out);
    }

    /// Starts phase 2: accepts the value locally and sends it to the other servers.
    fn propose(&self, id: Id, state: &mut State, slot: Slot, value: Value, out: &mut Out<Self>) {
        let (Role::Leader(accepted), Some(ballot)) = (&mut state.role, state.disk.promised) else {
            return;
        };
        let vote = Vote { ballot, value };
        accepted.insert(slot, VecSet::new());
        state.disk.votes.insert(slot, vote);
        out.broadcast(self.peers(id), &Msg::Accept(slot, vote));
        self.on_accepted(id, state, id, slot, ballot, out);
    }

    fn on_accept(&self, state: &mut State, src: Id, slot: Slot, vote: Vote, out: &mut Out<Self>) {
        if state.disk.promised > Some(vote.ballot) && self.broken != Some(Rule::KeepsPromise) {
            return; // This server has promised a newer ballot.
        }
        state.follow(vote.ballot, out);
        state.disk.votes.insert(slot, vote);
        self.save(state, out);
        out.send(src, Msg::Accepted(slot, vote.ballot));
    }

    fn on_accepted(
        &self,
        id: Id,
        state: &mut State,
        src: Id,
        slot: Slot,
        ballot: Ballot,
        out: &mut Out<Self>,
    ) {
        let Role::Leader(waiting) = &mut state.role else {
            return; // This server no longer leads.
        };
        let (Some(accepted), Some(vote)) = (waiting.get_mut(&slot), state.disk.votes.get(&slot))
        else {
            return; // The slot is already chosen.
        };
        if vote.ballot != ballot {
            return; // The acknowledgement is for an earlier ballot of this server.
        }
        accepted.insert(src);
        if self.is_quorum(accepted.len()) {
            waiting.remove(&slot);
            state.chosen.insert(slot, vote.value);
            out.broadcast(self.peers(id), &Msg::Chosen(slot, *vote));
            self.respond(state, out);
        }
    }

    fn is_quorum(&self, count: usize) -> bool {
        match self.broken {
            Some(Rule::NoMinority) => true,
            Some(Rule::Majority) => count == self.servers.len(),
            _ => is_majority(count, self.servers.len()),
        }
    }

    /// Responds to the client for each command in the chosen prefix of the log.
    fn respond(&self, state: &State, out: &mut Out<Self>) {
        let in_order = self.broken != Some(Rule::InOrder);
        for (before, (slot, value)) in state.chosen.iter().enumerate() {
            if in_order && usize::from(slot.0) != before + 1 {
                return;
            }
            if *value != NO_OP {
                out.send(client(), Msg::Done(*value));
            }
        }
    }

    /// Retransmits the leader's messages, because they may have been lost.
    fn repeat(&self, id: Id, state: &State, out: &mut Out<Self>) {
        let Role::Leader(waiting) = &state.role else {
            return;
        };
        for (slot, vote) in &state.disk.votes {
            let message = if waiting.contains_key(slot) {
                Msg::Accept(*slot, *vote)
            } else {
                Msg::Chosen(*slot, *vote)
            };
            out.broadcast(self.peers(id), &message);
        }
        out.set_timer(Timer::Heartbeat, HEARTBEAT);
    }

    fn save(&self, state: &State, out: &mut Out<Self>) {
        let mut disk = state.disk.clone();
        match self.broken {
            Some(Rule::SavesPromise) => disk.promised = None,
            Some(Rule::SavesVotes) => disk.votes.clear(),
            _ => {}
        }
        out.save(disk);
    }
}

fn on_chosen(state: &mut State, slot: Slot, vote: Vote, out: &mut Out<MultiPaxos>) {
    if state.disk.promised <= Some(vote.ballot) {
        state.follow(vote.ballot, out);
        state.chosen.insert(slot, vote.value);
    } // Otherwise, a newer leader will announce the value.
}

impl State {
    /// Promises `ballot` and becomes a follower if the ballot is newer than the current promise. A
    /// follower also restarts its election timer.
    fn follow(&mut self, ballot: Ballot, out: &mut Out<MultiPaxos>) {
        if self.disk.promised < Some(ballot) {
            self.disk.promised = Some(ballot);
            self.role = Role::Follower;
            out.cancel_timer(Timer::Heartbeat);
        }
        if matches!(self.role, Role::Follower) {
            out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        }
    }

    fn next_slot(&self) -> Slot {
        Slot(self.disk.votes.keys().last().map_or(0, |slot| slot.0) + 1)
    }
}

/// The value that fills a gap in the log.
const NO_OP: Value = Value(0);
