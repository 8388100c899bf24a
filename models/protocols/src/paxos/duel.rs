//! Detects the livelock in which two proposers preempt each other forever.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::*;
use crate::environment::{Ensemble, Envelope, World};

/// Describes a livelock if a proposer was preempted before any vote and this can repeat forever.
pub fn duel(model: &Ensemble<Paxos>, world: &World<Paxos>) -> Option<String> {
    let has_lost = |state: &State| {
        let State::Proposer(proposer) = state else {
            return false;
        };
        let Stage::Accepting(Vote { ballot, .. }, _) = proposer.stage else {
            return false;
        };
        let rejects = |s: &State| matches!(s, State::Acceptor(a) if a.promised > Some(ballot));
        is_majority(world.count(rejects), model.protocol.acceptors.len())
    };
    if !world.ghost.votes.is_empty() || world.down() > 0 || world.count(has_lost) == 0 {
        return None;
    }
    let steps = model.comes_back(world, shape)?;
    let count = steps.len();
    let steps = steps.join("; ");
    Some(format!(
        "after {count} more steps the state repeats with newer ballots, and no value is accepted: \
         {steps}"
    ))
}

/// Normalizes a state by shifting all ballots down, because only their order matters. Messages of
/// abandoned ballots are dropped. Returns `None` once a value is accepted, because the search looks
/// only for cycles in which no value is accepted.
fn shape(model: &Ensemble<Paxos>, world: &World<Paxos>) -> Option<World<Paxos>> {
    if !world.ghost.votes.is_empty() {
        return None;
    }
    let round_of = |id: Id| match world.state(id) {
        Some(State::Proposer(proposer)) => proposer.round,
        Some(State::Acceptor(_)) | None => 0,
    };
    let rounds = world.ids().map(round_of).filter(|round| *round > 0);
    let shift = rounds.min().unwrap_or(1) - 1;
    let shift_if_current = |envelope: &mut Envelope<Msg>| {
        let ballot = match &mut envelope.message {
            Msg::Prepare(ballot) | Msg::Promise(ballot, _) => ballot,
            Msg::Accept(vote) | Msg::Accepted(vote) => &mut vote.ballot,
            Msg::Request(_) | Msg::Decided(_) => return true,
        };
        let is_current = ballot.round == round_of(ballot.proposer);
        ballot.round = ballot.round.saturating_sub(shift);
        is_current
    };
    let shift_server = |state: &mut State| match state {
        State::Proposer(proposer) => {
            proposer.round = proposer.round.saturating_sub(shift);
            if let Stage::Accepting(vote, _) = &mut proposer.stage {
                vote.ballot.round -= shift;
            }
        }
        State::Acceptor(Acceptor { promised, .. }) => {
            let current = promised.filter(|ballot| ballot.round > shift);
            *promised = current.map(|old| Ballot::new(old.round - shift, old.proposer));
        }
    };
    model.volatile(world, &shift_server, &shift_if_current)
}
