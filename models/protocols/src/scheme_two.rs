//! Scheme two, a second step toward Paxos: a single acceptor whose lock a newer ballot can preempt.
//! An accepted value never changes.
//!
//! Spec: `spec/introduction/consensus.md`.

mod properties;

use super::acceptor::{Acceptor, Ballot, Disk, Value, Vote};
use super::choice::{Choice, Retry, WAIT};
use super::environment::client;
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of proposers and a single acceptor.
pub type SchemeTwo = Choice<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// The acceptor rejects a ballot that has been preempted.
    NewestOnly,
    /// A proposer adopts the value that the acceptor already has.
    AdoptsValue,
    /// An accepted value is durable before it is acknowledged.
    SavesVote,
    /// A proposer proposes only a value that a client requested.
    WaitsForRequest,
    /// A newer ballot preempts the current holder of the lock.
    Preempts,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    /// The client requests this value.
    Request(Value),
    Prepare(Ballot),
    /// The acceptor grants the lock to the ballot and reports its value.
    Granted(Ballot, Option<Value>),
    Accept(Vote),
    Accepted(Vote),
    /// The response to the client, with the accepted value.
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
    round: u8,
    stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Idle,
    /// The proposer waits for the lock, with its own value.
    Asking(Value),
    /// The proposer was granted the lock and has proposed a value.
    Proposing(Value),
    Decided(Value),
}

impl Actor for SchemeTwo {
    type Msg = Msg;
    type Timer = Retry;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        let round = match disk {
            Some(Disk::Acceptor(acceptor)) => return State::Acceptor(*acceptor),
            None if id == self.acceptor() => return State::Acceptor(Acceptor::default()),
            Some(Disk::Round(round)) => *round,
            None => 0,
        };
        let stage = Stage::Idle;
        let mut proposer = Proposer { round, stage };
        if self.broken == Some(Rule::WaitsForRequest) && round == 0 {
            self.prepare(id, &mut proposer, Value(0), out);
        }
        State::Proposer(proposer)
    }

    fn on_msg(&self, id: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Proposer(proposer) => match msg {
                Msg::Request(value) => self.on_request(id, proposer, value, out),
                Msg::Granted(ballot, there) => self.on_granted(proposer, ballot, there, out),
                Msg::Accepted(vote) => on_accepted(proposer, vote, out),
                // No correct server sends these messages to a proposer.
                Msg::Prepare(_) | Msg::Accept(_) | Msg::Decided(_) => {}
            },
            State::Acceptor(acceptor) => match msg {
                Msg::Prepare(ballot) => self.on_prepare(acceptor, src, ballot, out),
                Msg::Accept(vote) => self.on_accept(acceptor, src, vote, out),
                // No correct server sends these messages to the acceptor.
                Msg::Request(_) | Msg::Granted(..) | Msg::Accepted(_) | Msg::Decided(_) => {}
            },
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<'_, State>, _: &Retry, out: &mut Out<Self>) {
        if let State::Proposer(proposer) = state.to_mut()
            && let Stage::Asking(value) | Stage::Proposing(value) = proposer.stage
        {
            self.prepare(id, proposer, value, out);
        }
    }
}

impl SchemeTwo {
    fn on_request(&self, id: Id, proposer: &mut Proposer, value: Value, out: &mut Out<Self>) {
        if proposer.stage == Stage::Idle {
            self.prepare(id, proposer, value, out);
        }
    }

    /// Requests the lock with a new ballot.
    fn prepare(&self, id: Id, proposer: &mut Proposer, own: Value, out: &mut Out<Self>) {
        proposer.round += 1;
        proposer.stage = Stage::Asking(own);
        out.save(Disk::Round(proposer.round));
        let ballot = Ballot::new(proposer.round, id);
        out.send(self.acceptor(), Msg::Prepare(ballot));
        out.set_timer(Retry, WAIT);
    }

    fn on_prepare(&self, acceptor: &mut Acceptor, src: Id, ballot: Ballot, out: &mut Out<Self>) {
        let holder = acceptor.promised.map(|promised| promised.proposer);
        let locked = holder.is_some_and(|holder| holder != src) && acceptor.accepted.is_none();
        if locked && self.broken == Some(Rule::Preempts) {
            return;
        }
        if acceptor.prepare(ballot) {
            out.save(Disk::Acceptor(*acceptor));
            let there = acceptor.accepted.map(|vote| vote.value);
            out.send(src, Msg::Granted(ballot, there));
        }
    }

    fn on_granted(
        &self,
        proposer: &mut Proposer,
        ballot: Ballot,
        there: Option<Value>,
        out: &mut Out<Self>,
    ) {
        let Stage::Asking(own) = proposer.stage else {
            return; // The proposer no longer waits for the lock.
        };
        if ballot.round != proposer.round {
            return; // The grant is for an abandoned ballot.
        }
        match there {
            // An accepted value never changes, so the proposer can decide it immediately.
            Some(value) if self.broken != Some(Rule::AdoptsValue) => decide(proposer, value, out),
            Some(_) | None => {
                proposer.stage = Stage::Proposing(own);
                out.send(self.acceptor(), Msg::Accept(Vote { ballot, value: own }));
            }
        }
    }

    fn on_accept(&self, acceptor: &mut Acceptor, src: Id, vote: Vote, out: &mut Out<Self>) {
        if self.broken == Some(Rule::NewestOnly) {
            acceptor.accepted = Some(vote);
        } else if !acceptor.accept(vote) {
            return; // A newer ballot holds the lock. The proposer will retry after its timeout.
        }
        if self.broken != Some(Rule::SavesVote) {
            out.save(Disk::Acceptor(*acceptor));
        }
        out.send(src, Msg::Accepted(vote));
    }
}

fn on_accepted(proposer: &mut Proposer, vote: Vote, out: &mut Out<SchemeTwo>) {
    if vote.ballot.round == proposer.round && proposer.stage == Stage::Proposing(vote.value) {
        decide(proposer, vote.value, out);
    }
}

fn decide(proposer: &mut Proposer, value: Value, out: &mut Out<SchemeTwo>) {
    proposer.stage = Stage::Decided(value);
    out.cancel_timer(Retry);
    out.send(client(), Msg::Decided(value));
}
