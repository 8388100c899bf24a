//! Two-phase commit: either all participants commit, or none does.
//!
//! Spec: `spec/introduction/consensus.md`.

mod properties;

use super::environment::client;
use super::transaction::{self, Coordinator, Disk, Outcome, Phase, State, Transaction};
use keepright_types::small::VecSet;
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of a coordinator and participants.
pub type TwoPhase = Transaction<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// The coordinator commits only after all participants have voted yes.
    AllVotes,
    /// A participant that has voted yes waits for the decision.
    WaitsForDecision,
    /// A vote is durable before it is sent.
    SavesVote,
    /// The decision is durable before it is sent.
    SavesDecision,
    /// A participant makes its outcome durable.
    SavesOutcome,
    /// A restarted coordinator aborts if it finds no decision on its disk.
    Recovers,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    /// The client requests the transaction.
    Request,
    /// A conflicting write forces the participant to abort if it has not voted.
    Conflict,
    Prepare,
    /// A yes vote means that the participant can still either commit or abort.
    Vote(bool),
    Decide(Outcome),
    /// The response to the client.
    Ended(Outcome),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timer {
    /// The coordinator stops waiting for votes.
    Votes,
    /// A participant that has not received `Prepare` aborts.
    Abort,
}

impl Actor for TwoPhase {
    type Msg = Msg;
    type Timer = Timer;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        match disk {
            Some(Disk::Participant(phase)) => State::Participant(*phase),
            None if id != self.coordinator => {
                out.set_timer(Timer::Abort, transaction::WAIT);
                State::Participant(Phase::Working)
            }
            None => State::Coordinator(Coordinator::Idle),
            Some(Disk::Coordinator(None)) if self.broken == Some(Rule::Recovers) => {
                State::Coordinator(Coordinator::Lost)
            }
            Some(Disk::Coordinator(decision)) => {
                // A commit is saved before it is sent, so aborting is safe if there is no decision.
                let outcome = decision.unwrap_or(Outcome::Abort);
                State::Coordinator(self.decide(outcome, out))
            }
        }
    }

    fn on_msg(&self, _: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Coordinator(coordinator) => match msg {
                Msg::Request => self.on_request(coordinator, out),
                Msg::Vote(yes) => self.on_vote(coordinator, src, yes, out),
                // No correct server sends these messages to the coordinator.
                Msg::Conflict | Msg::Prepare | Msg::Decide(_) | Msg::Ended(_) => {}
            },
            State::Participant(phase) => match msg {
                Msg::Prepare => self.on_prepare(phase, src, out),
                Msg::Decide(outcome) => self.end(phase, outcome, out),
                Msg::Conflict if *phase == Phase::Working => self.end(phase, Outcome::Abort, out),
                Msg::Conflict => {} // The participant has already voted.
                // No correct server sends these messages to a participant.
                Msg::Request | Msg::Vote(_) | Msg::Ended(_) => {}
            },
        }
    }

    fn on_timeout(&self, _: Id, state: &mut Cow<'_, State>, timer: &Timer, out: &mut Out<Self>) {
        match (state.to_mut(), timer) {
            (State::Coordinator(coordinator @ Coordinator::Collecting(_)), Timer::Votes) => {
                *coordinator = self.decide(Outcome::Abort, out);
            }
            (State::Participant(phase), Timer::Abort) => {
                // A participant that has voted yes must not decide alone.
                if *phase == Phase::Working || self.broken == Some(Rule::WaitsForDecision) {
                    self.end(phase, Outcome::Abort, out);
                }
            }
            // The server left that phase before the timer fired.
            (State::Coordinator(_) | State::Participant(_), Timer::Votes | Timer::Abort) => {}
        }
    }
}

impl TwoPhase {
    fn on_request(&self, coordinator: &mut Coordinator, out: &mut Out<Self>) {
        if *coordinator == Coordinator::Idle {
            out.save(Disk::Coordinator(None));
            out.broadcast(&self.participants, &Msg::Prepare);
            out.set_timer(Timer::Votes, transaction::WAIT);
            *coordinator = Coordinator::Collecting(VecSet::new());
        }
    }

    fn on_prepare(&self, phase: &mut Phase, src: Id, out: &mut Out<Self>) {
        match *phase {
            Phase::Working => {
                *phase = Phase::Prepared;
                if self.broken != Some(Rule::SavesVote) {
                    out.save(Disk::Participant(Phase::Prepared));
                }
                if self.broken != Some(Rule::WaitsForDecision) {
                    out.cancel_timer(Timer::Abort);
                }
                out.send(src, Msg::Vote(true));
            }
            Phase::Prepared => out.send(src, Msg::Vote(true)),
            Phase::Ended(Outcome::Abort) => out.send(src, Msg::Vote(false)),
            Phase::Ended(Outcome::Commit) | Phase::PreCommitted => {}
        }
    }

    fn on_vote(&self, coordinator: &mut Coordinator, src: Id, yes: bool, out: &mut Out<Self>) {
        let Coordinator::Collecting(votes) = coordinator else {
            return; // The coordinator has already decided.
        };
        if !yes {
            *coordinator = self.decide(Outcome::Abort, out);
            return;
        }
        votes.insert(src);
        let enough = match self.broken {
            Some(Rule::AllVotes) => 1,
            _ => self.participants.len(),
        };
        if votes.len() >= enough {
            *coordinator = self.decide(Outcome::Commit, out);
        }
    }

    fn decide(&self, outcome: Outcome, out: &mut Out<Self>) -> Coordinator {
        if self.broken != Some(Rule::SavesDecision) {
            out.save(Disk::Coordinator(Some(outcome)));
        }
        out.cancel_timer(Timer::Votes);
        out.broadcast(&self.participants, &Msg::Decide(outcome));
        out.send(client(), Msg::Ended(outcome));
        Coordinator::Decided(outcome)
    }

    fn end(&self, phase: &mut Phase, outcome: Outcome, out: &mut Out<Self>) {
        if matches!(phase, Phase::Ended(_)) {
            return; // The participant already has an outcome.
        }
        *phase = Phase::Ended(outcome);
        if self.broken != Some(Rule::SavesOutcome) {
            out.save(Disk::Participant(*phase));
        }
        out.cancel_timer(Timer::Abort);
    }
}
