//! Detects the livelock in which every election ends in a split vote.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::*;
use crate::environment::{Ensemble, Envelope, World};

/// Describes a livelock if every server has voted for itself and this can repeat forever.
pub fn split_votes(model: &Ensemble<Raft>, world: &World<Raft>) -> Option<String> {
    let term = world.state(Id::from(0))?.disk.term;
    let votes_for_itself = |(id, s): (Id, &State)| s.disk.term == term && s.disk.vote == Some(id);
    if !world.up().all(votes_for_itself) {
        return None;
    }
    let steps = model.comes_back(world, shape)?;
    let count = steps.len();
    let steps = steps.join("; ");
    Some(format!(
        "no candidate can win this term, and after {count} more steps the state repeats with a \
         newer term: {steps}"
    ))
}

/// Normalizes a state by shifting all terms down and dropping stale messages. Returns `None` once a
/// server has led or is down, because no such cycle can follow.
fn shape(model: &Ensemble<Raft>, world: &World<Raft>) -> Option<World<Raft>> {
    if world.down() > 0 || !world.ghost.leaders.is_empty() {
        return None;
    }
    let shift = world.up().map(|(_, state)| state.disk.term.0).min()?;
    let shift_if_current = |envelope: &mut Envelope<Msg>| match &mut envelope.message {
        Msg::RequestVote(term, _) | Msg::Vote(term) => {
            let receiver = world.state(envelope.dst);
            let is_current = receiver.is_some_and(|state| state.disk.term <= *term);
            term.0 = term.0.saturating_sub(shift);
            is_current
        }
        Msg::Request(_) => true,
        Msg::Append(..) | Msg::Appended(..) | Msg::Committed(..) | Msg::Done(_) => false,
    };
    let shift_server = |state: &mut State| state.disk.term.0 -= shift;
    model.volatile(world, &shift_server, &shift_if_current)
}
