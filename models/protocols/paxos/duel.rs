//! Detects the livelock in which two proposers preempt each other forever.
//!
//! Spec: `spec/consensus.md`.

use super::properties::Ghost;
use super::{Msg, Paxos, Proposer, Stage, State};
use crate::acceptor::{Ballot, Vote};
use crate::environment::{Ensemble, World};
use crate::explain;
use crate::protocol::is_majority;
use stateright::actor::Id;
use std::sync::Arc;

/// Describes a livelock if a proposer was preempted before any vote and this can repeat forever.
pub fn duel(model: &Ensemble<Paxos>, world: &World<Paxos>) -> Option<String> {
    if !world.ghost.votes.is_empty() || world.down() > 0 {
        return None;
    }
    let lost = |vote: &Vote| {
        let newer =
            |state: &State| matches!(state, State::Acceptor(a) if a.promised > Some(vote.ballot));
        let taken = world.up().filter(|(_, state)| newer(state)).count();
        is_majority(taken, model.protocol.acceptors.len())
    };
    let has_lost = |(_, state): (Id, &State)| match state {
        State::Proposer(Proposer {
            stage: Stage::Accepting(vote, _),
            ..
        }) => lost(vote),
        State::Proposer(_) | State::Acceptor(_) => false,
    };
    if !world.up().any(has_lost) {
        return None;
    }
    let path = model.comes_back(world, shape)?;
    let steps: Vec<_> = path
        .iter()
        .map(|a| explain::describe_action(&model.protocol, a))
        .collect();
    Some(format!(
        "after {} more steps the state repeats with newer ballots, and no value is accepted: {}",
        steps.len(),
        steps.join("; ")
    ))
}

/// Normalizes a state by shifting all ballots down, because only their order matters. Messages of
/// abandoned ballots are dropped. Returns `None` once a value is accepted, because the search looks
/// only for cycles in which no value is accepted.
fn shape(world: &World<Paxos>) -> Option<World<Paxos>> {
    if !world.ghost.votes.is_empty() {
        return None;
    }
    let round_of = |id: Id| match world.state(id) {
        Some(State::Proposer(proposer)) => proposer.round,
        Some(State::Acceptor(_)) | None => 0,
    };
    let rounds = world.ids().map(round_of).filter(|round| *round > 0);
    let first = rounds.min().unwrap_or(1) - 1;
    let is_current = |ballot: &Ballot| ballot.round == round_of(ballot.proposer);
    let moved = |ballot: Ballot| Ballot {
        round: ballot.round - first,
        ..ballot
    };
    let mut shape = World {
        ghost: Ghost::default(),
        ..world.clone()
    };
    shape
        .network
        .retain_mut(|envelope| match &mut envelope.message {
            Msg::Prepare(ballot) | Msg::Promise(ballot, _) => {
                let current = is_current(ballot);
                if current {
                    *ballot = moved(*ballot);
                }
                current
            }
            Msg::Accept(vote) | Msg::Accepted(vote) => {
                let current = is_current(&vote.ballot);
                if current {
                    vote.ballot = moved(vote.ballot);
                }
                current
            }
            Msg::Request(_) | Msg::Decided(_) => true,
        });
    for node in &mut shape.nodes {
        let node = Arc::make_mut(node);
        match &mut node.state {
            Some(State::Proposer(proposer)) => {
                proposer.round -= first.min(proposer.round);
                node.disk = None;
                if let Stage::Accepting(vote, _) = &mut proposer.stage {
                    vote.ballot = moved(vote.ballot);
                }
            }
            Some(State::Acceptor(acceptor)) => {
                let counts = acceptor.promised.filter(|ballot| ballot.round > first);
                acceptor.promised = counts.map(moved);
                node.disk = None;
            }
            None => {}
        }
    }
    Some(shape)
}
