//! Detects the livelock in which every election ends in a split vote.
//!
//! Spec: `spec/consensus.md`.

use super::properties::Ghost;
use super::{Msg, Raft, State};
use crate::environment::{Ensemble, World};
use crate::explain;
use stateright::actor::Id;
use std::sync::Arc;

/// Describes a livelock if every server has voted for itself and this can repeat forever.
pub fn split_votes(model: &Ensemble<Raft>, world: &World<Raft>) -> Option<String> {
    shape(world)?;
    let split = |(id, state): (Id, &State)| {
        state.disk.vote == Some(id)
            && world
                .up()
                .all(|(_, other)| other.disk.term == state.disk.term)
    };
    if !world.up().all(split) {
        return None;
    }
    let path = model.comes_back(world, shape)?;
    let steps: Vec<_> = path
        .iter()
        .map(|action| explain::describe_action(&model.protocol, action))
        .collect();
    Some(format!(
        "no candidate can win this term, and after {} more steps the state repeats with a newer term: {}",
        steps.len(),
        steps.join("; ")
    ))
}

/// Normalizes a state by shifting all terms down and dropping stale messages. Returns `None` once a
/// server has led or is down, because no such cycle can follow.
fn shape(world: &World<Raft>) -> Option<World<Raft>> {
    if world.down() > 0 || !world.ghost.leaders.is_empty() {
        return None;
    }
    let first = world.up().map(|(_, state)| state.disk.term.0).min()?;
    let mut shape = World {
        ghost: Ghost::default(),
        ..world.clone()
    };
    shape
        .network
        .retain_mut(|envelope| match &mut envelope.message {
            Msg::RequestVote(term, _) | Msg::Vote(term) => {
                let current = world
                    .state(envelope.dst)
                    .is_some_and(|state| state.disk.term <= *term);
                term.0 -= first.min(term.0);
                current
            }
            Msg::Request(_) => true,
            Msg::Append(..) | Msg::Appended(..) | Msg::Committed(..) | Msg::Done(_) => false,
        });
    for node in &mut shape.nodes {
        let node = Arc::make_mut(node);
        node.disk = None;
        if let Some(state) = &mut node.state {
            state.disk.term.0 -= first;
        }
    }
    Some(shape)
}
