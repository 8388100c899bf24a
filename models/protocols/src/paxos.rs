//! Single-decree Paxos (Lamport, "Paxos Made Simple"). A value is chosen when a majority of the
//! acceptors has accepted it in one ballot, and at most one value is ever chosen.
//!
//! Spec: `spec/introduction/consensus.md`.

mod duel;
mod properties;

use super::acceptor::{Acceptor, Ballot, Disk, Value, Vote};
use super::choice::{Choice, Retry, WAIT};
use super::environment::client;
use super::protocol::is_majority;
use keepright_types::small::{VecMap, VecSet};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of proposers and acceptors.
pub type Paxos = Choice<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// A proposer adopts a value that was accepted in an older ballot.
    AdoptsValue,
    /// Among several accepted values, a proposer adopts the one with the newest ballot.
    NewestFirst,
    /// An acceptor rejects ballots that are older than its promise.
    KeepsPromise,
    /// An acceptor's vote is durable before it is acknowledged.
    SavesVotes,
    /// A proposer never uses a ballot twice.
    SavesRounds,
    /// A proposer proposes only a value that a client requested.
    WaitsForRequest,
    /// A majority is enough to choose a value.
    Majority,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    /// The client requests this value.
    Request(Value),
    Prepare(Ballot),
    /// Phase 1b: promises the ballot and reports the sender's last vote.
    Promise(Ballot, Option<Vote>),
    Accept(Vote),
    Accepted(Vote),
    /// The response to the client, with the chosen value.
    Decided(Value),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum State {
    Proposer(Proposer),
    Acceptor(Acceptor),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proposer {
    /// The round of the proposer's last ballot, or 0. It is durable before the ballot is used.
    pub round: u8,
    /// The value that the client requested.
    pub value: Option<Value>,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Idle,
    /// The acceptors that have promised, each with its last vote.
    Preparing(VecMap<Id, Option<Vote>>),
    /// The proposed vote and the acceptors that have accepted it.
    Accepting(Vote, VecSet<Id>),
    Decided(Value),
}

impl Actor for Paxos {
    type Msg = Msg;
    type Timer = Retry;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        let round = match disk {
            Some(Disk::Acceptor(acceptor)) => return State::Acceptor(*acceptor),
            None if self.acceptors.contains(&id) => return State::Acceptor(Acceptor::default()),
            Some(Disk::Round(round)) => *round,
            None => 0,
        };
        let mut proposer = Proposer {
            round,
            value: None,
            stage: Stage::Idle,
        };
        if self.broken == Some(Rule::WaitsForRequest) {
            self.on_request(id, &mut proposer, Value(0), out);
        }
        State::Proposer(proposer)
    }

    fn on_msg(&self, id: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Proposer(proposer) => match msg {
                Msg::Request(value) => self.on_request(id, proposer, value, out),
                Msg::Promise(ballot, vote) => self.on_promise(id, proposer, src, ballot, vote, out),
                Msg::Accepted(vote) => self.on_accepted(proposer, src, vote, out),
                // No correct server sends these messages to a proposer.
                Msg::Prepare(_) | Msg::Accept(_) | Msg::Decided(_) => {}
            },
            State::Acceptor(acceptor) => match msg {
                Msg::Prepare(ballot) => on_prepare(acceptor, src, ballot, out),
                Msg::Accept(vote) => self.on_accept(acceptor, src, vote, out),
                // No correct server sends these messages to an acceptor.
                Msg::Request(_) | Msg::Promise(..) | Msg::Accepted(_) | Msg::Decided(_) => {}
            },
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<'_, State>, _: &Retry, out: &mut Out<Self>) {
        if let State::Proposer(proposer) = state.to_mut() {
            self.prepare(id, proposer, out);
        }
    }
}

impl Paxos {
    fn on_request(&self, id: Id, proposer: &mut Proposer, value: Value, out: &mut Out<Self>) {
        if proposer.value.is_none() {
            proposer.value = Some(value);
            self.prepare(id, proposer, out);
        }
    }

    /// Starts phase 1 with a new ballot.
    fn prepare(&self, id: Id, proposer: &mut Proposer, out: &mut Out<Self>) {
        proposer.round += 1;
        proposer.stage = Stage::Preparing(VecMap::new());
        if self.broken != Some(Rule::SavesRounds) {
            out.save(Disk::Round(proposer.round));
        }
        let ballot = Ballot::new(proposer.round, id);
        out.broadcast(&self.acceptors, &Msg::Prepare(ballot));
        out.set_timer(Retry, WAIT);
    }

    fn on_promise(
        &self,
        id: Id,
        proposer: &mut Proposer,
        src: Id,
        ballot: Ballot,
        accepted: Option<Vote>,
        out: &mut Out<Self>,
    ) {
        let (Stage::Preparing(promises), Some(own)) = (&mut proposer.stage, proposer.value) else {
            return;
        };
        if ballot != Ballot::new(proposer.round, id) {
            return; // The promise is for an abandoned ballot.
        }
        promises.insert(src, accepted);
        if !self.is_quorum(promises.len()) {
            return;
        }
        let votes = || promises.values().flatten();
        let vote = match self.broken {
            Some(Rule::AdoptsValue) => None,
            Some(Rule::NewestFirst) => votes().min(),
            _ => votes().max(),
        };
        let value = vote.map_or(own, |vote| vote.value);
        let vote = Vote { ballot, value };
        proposer.stage = Stage::Accepting(vote, VecSet::new());
        out.broadcast(&self.acceptors, &Msg::Accept(vote));
    }

    fn on_accept(&self, acceptor: &mut Acceptor, src: Id, vote: Vote, out: &mut Out<Self>) {
        if self.broken == Some(Rule::KeepsPromise) {
            acceptor.accepted = Some(vote);
        } else if !acceptor.accept(vote) {
            return; // A newer ballot is promised. The proposer will retry after its timeout.
        }
        if self.broken != Some(Rule::SavesVotes) {
            out.save(Disk::Acceptor(*acceptor));
        }
        out.send(src, Msg::Accepted(vote));
    }

    fn on_accepted(&self, proposer: &mut Proposer, src: Id, vote: Vote, out: &mut Out<Self>) {
        let Stage::Accepting(current, accepted) = &mut proposer.stage else {
            return; // The proposer has started another ballot, or has already decided.
        };
        if vote != *current {
            return;
        }
        accepted.insert(src);
        if self.is_quorum(accepted.len()) {
            proposer.stage = Stage::Decided(vote.value);
            out.cancel_timer(Retry);
            out.send(client(), Msg::Decided(vote.value));
        }
    }

    fn is_quorum(&self, count: usize) -> bool {
        match self.broken {
            Some(Rule::Majority) => count == self.acceptors.len(),
            _ => is_majority(count, self.acceptors.len()),
        }
    }
}

/// Promises the ballot unless a newer one is already promised.
fn on_prepare(acceptor: &mut Acceptor, src: Id, ballot: Ballot, out: &mut Out<Paxos>) {
    if acceptor.prepare(ballot) {
        out.save(Disk::Acceptor(*acceptor));
        out.send(src, Msg::Promise(ballot, acceptor.accepted));
    }
}
