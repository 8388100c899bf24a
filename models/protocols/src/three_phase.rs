//! Three-phase commit without a termination protocol. A participant that times out commits if it
//! knows that all have voted yes, and aborts otherwise.
//!
//! The protocol does not block, but a late message, a partition or a crash of the coordinator can
//! make one participant commit while another aborts.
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
pub type ThreePhase = Transaction<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// The coordinator proceeds only after all participants have voted yes.
    AllVotes,
    /// A participant times out in every phase.
    Timeouts,
    /// A participant makes its outcome durable.
    SavesOutcome,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    /// The client requests the transaction.
    Request,
    /// A conflicting write forces the participant to abort if it has not voted.
    Conflict,
    CanCommit,
    Vote(bool),
    /// All participants have voted yes.
    PreCommit,
    Ack,
    Decide(Outcome),
    /// The response to the client.
    Ended(Outcome),
}

/// The timer after which a server stops waiting for the next message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Wait;

impl Actor for ThreePhase {
    type Msg = Msg;
    type Timer = Wait;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        let phase = match disk {
            None if id == self.coordinator => return State::Coordinator(Coordinator::Idle),
            Some(Disk::Coordinator(decision)) => {
                let outcome = decision.unwrap_or(Outcome::Abort);
                return State::Coordinator(self.decide(outcome, out));
            }
            None => Phase::Working,
            Some(Disk::Participant(phase)) => *phase,
        };
        self.wait(phase, out);
        State::Participant(phase)
    }

    fn on_msg(&self, _: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Coordinator(coordinator) => match msg {
                Msg::Request => self.on_request(coordinator, out),
                Msg::Vote(yes) => self.on_vote(coordinator, src, yes, out),
                Msg::Ack => self.on_ack(coordinator, src, out),
                // No correct server sends these messages to the coordinator.
                Msg::Conflict
                | Msg::CanCommit
                | Msg::PreCommit
                | Msg::Decide(_)
                | Msg::Ended(_) => {}
            },
            State::Participant(phase) => match msg {
                Msg::CanCommit => self.on_can_commit(phase, src, out),
                Msg::PreCommit => self.on_pre_commit(phase, src, out),
                Msg::Decide(outcome) => self.end(phase, outcome, out),
                Msg::Conflict if *phase == Phase::Working => self.end(phase, Outcome::Abort, out),
                Msg::Conflict => {} // The participant has already voted.
                // No correct server sends these messages to a participant.
                Msg::Request | Msg::Vote(_) | Msg::Ack | Msg::Ended(_) => {}
            },
        }
    }

    fn on_timeout(&self, _: Id, state: &mut Cow<'_, State>, _: &Wait, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Coordinator(coordinator) => {
                if let Coordinator::Collecting(_) | Coordinator::PreCommitting(_) = coordinator {
                    *coordinator = self.decide(Outcome::Abort, out);
                }
            }
            State::Participant(phase) => match phase {
                Phase::PreCommitted => self.end(phase, Outcome::Commit, out),
                Phase::Working | Phase::Prepared => self.end(phase, Outcome::Abort, out),
                Phase::Ended(_) => {} // The transaction ended before the timer fired.
            },
        }
    }
}

impl ThreePhase {
    /// Sets the timer of a participant that has no outcome yet, and cancels it otherwise.
    fn wait(&self, phase: Phase, out: &mut Out<Self>) {
        let blocks = phase != Phase::Working && self.broken == Some(Rule::Timeouts);
        if !matches!(phase, Phase::Ended(_)) && !blocks {
            out.set_timer(Wait, transaction::WAIT)
        } else {
            out.cancel_timer(Wait)
        }
    }

    fn on_request(&self, coordinator: &mut Coordinator, out: &mut Out<Self>) {
        if *coordinator == Coordinator::Idle {
            out.save(Disk::Coordinator(None));
            out.broadcast(&self.participants, &Msg::CanCommit);
            out.set_timer(Wait, transaction::WAIT);
            *coordinator = Coordinator::Collecting(VecSet::new());
        }
    }

    fn on_can_commit(&self, phase: &mut Phase, src: Id, out: &mut Out<Self>) {
        match phase {
            Phase::Working => {
                self.advance(phase, Phase::Prepared, out);
                out.send(src, Msg::Vote(true));
            }
            Phase::Prepared => out.send(src, Msg::Vote(true)),
            Phase::Ended(Outcome::Abort) => out.send(src, Msg::Vote(false)),
            // The coordinator has already received this participant's vote.
            Phase::PreCommitted | Phase::Ended(Outcome::Commit) => {}
        }
    }

    fn on_vote(&self, coordinator: &mut Coordinator, src: Id, yes: bool, out: &mut Out<Self>) {
        let Coordinator::Collecting(votes) = coordinator else {
            return; // The coordinator no longer collects votes.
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
            out.broadcast(&self.participants, &Msg::PreCommit);
            *coordinator = Coordinator::PreCommitting(VecSet::new());
        }
    }

    fn on_pre_commit(&self, phase: &mut Phase, src: Id, out: &mut Out<Self>) {
        match phase {
            Phase::Working | Phase::Prepared => {
                self.advance(phase, Phase::PreCommitted, out);
                out.send(src, Msg::Ack);
            }
            Phase::PreCommitted => out.send(src, Msg::Ack),
            Phase::Ended(_) => {} // The participant has already timed out.
        }
    }

    fn on_ack(&self, coordinator: &mut Coordinator, src: Id, out: &mut Out<Self>) {
        let Coordinator::PreCommitting(acks) = coordinator else {
            return; // The coordinator has already decided.
        };
        acks.insert(src);
        if acks.len() == self.participants.len() {
            *coordinator = self.decide(Outcome::Commit, out);
        }
    }

    fn decide(&self, outcome: Outcome, out: &mut Out<Self>) -> Coordinator {
        out.save(Disk::Coordinator(Some(outcome)));
        out.cancel_timer(Wait);
        out.broadcast(&self.participants, &Msg::Decide(outcome));
        out.send(client(), Msg::Ended(outcome));
        Coordinator::Decided(outcome)
    }

    fn end(&self, phase: &mut Phase, outcome: Outcome, out: &mut Out<Self>) {
        if !matches!(phase, Phase::Ended(_)) {
            self.advance(phase, Phase::Ended(outcome), out);
        }
    }

    fn advance(&self, phase: &mut Phase, next: Phase, out: &mut Out<Self>) {
        *phase = next;
        let forgets = self.broken == Some(Rule::SavesOutcome) && matches!(next, Phase::Ended(_));
        if !forgets {
            out.save(Disk::Participant(next));
        }
        self.wait(next, out);
    }
}
