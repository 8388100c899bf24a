//! The invariants of the election.
//!
//! Statuses can be delayed for any time, so the invariants judge a winner by those that it has
//! received. They do not apply to external elections, in which no server sends a status.
//!
//! Spec: `spec/protocol/election.md`.

use super::{Ensemble, Recorded, Verdict, unless_flagged};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Payload, PeerRole, State};

/// Invariant: a server starts to lead only if a quorum of LOOKING servers votes for it.
pub fn elected_by_quorum<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.minority_won)
}

/// Witness: a server follows a server that leads.
pub fn leader_supported<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let mut leaders = e.running().filter(|(_, state)| state.is_leading());
    leaders.any(|(id, _)| e.running().any(|(_, state)| state.following() == Some(id)))
}

/// Invariant: among the equally fit candidates that the winner of an election knows, it has the
/// most recent history, and then the highest id. A leader transfer is exempt, and a candidate with
/// a slow disk may lose.
pub fn highest_vote_wins<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.lower_vote_won)
}

/// Witness: a server has won an election.
pub fn leader_elected<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| state.is_leading())
}

/// Returns `winner` and the LOOKING peers whose latest statuses vote for it.
pub(super) fn votes<P: Payload>(winner: ServerId, state: &State<P>) -> ServerSet {
    let peers = state.peers_with(|_, status| status.role == PeerRole::Looking(Some(winner)));
    peers.union(&ServerSet::of(winner))
}

/// Returns whether the votes for a server that has just started to lead are not a quorum.
pub(super) fn lacks_votes<P: Payload>(winner: ServerId, state: &State<P>) -> bool {
    state.election.sent.as_ref().is_some_and(|own| {
        let voters = own.facts.voter_info.voter_config();
        !voters.is_quorum(&votes(winner, state))
    })
}

/// Returns a peer that should have beaten a server that has just started to lead.
pub(super) fn better_candidate<P: Payload>(winner: ServerId, state: &State<P>) -> Option<ServerId> {
    let own = state.election.sent.as_ref().filter(|it| !it.is_successor)?;
    let order =
        |it: &keepright_zab::Status, id| (it.facts.history, it.facts.placement.priority, id);
    let better = state.peers_with(|peer, status| {
        let is_as_fit = status.fitness >= own.fitness && status.penalty <= own.penalty;
        // The winner's veto of a slow disk ends when it starts to lead.
        let is_slow = status.facts.disk_health == keepright_zab::DiskHealth::Slow;
        is_as_fit && !is_slow && order(status, peer) > order(own, winner)
    });
    better.difference(&own.vetoes).iter().next()
}
