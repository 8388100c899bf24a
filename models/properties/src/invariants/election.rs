//! The invariants of the election.
//!
//! Spec: `spec/protocol/election.md`.

use super::{Ensemble, Recorded, Verdict, servers, unless_flagged};
use keepright_types::quorum::ServerSet;
use keepright_types::{Round, ServerId};
use keepright_zab::{Payload, Role, State, VoterConfig};

/// Invariant: in each round, a quorum supports at most one leader at a time. Only leaders that
/// share a membership are compared. The check uses the actor's own definition of a quorum.
pub fn one_leader_per_round<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for ((i, a), (j, b)) in e.pairs_of_running() {
        let Some(round) = leading_round(a).filter(|round| leading_round(b) == Some(*round)) else {
            continue;
        };
        let is_exclusive = !is_supported(e, i, a, round)
            || !is_supported(e, j, b, round)
            || !share_membership(e.zab.voter_config(a), e.zab.voter_config(b));
        ensure!(
            is_exclusive,
            "in round {round} server {i} leads with the support of {}, and server {j} with the \
             support of {}",
            servers(supporters(e, i, round)),
            servers(supporters(e, j, round))
        );
    }
    Ok(())
}

/// Witness: a quorum supports a leader in that leader's round.
pub fn leader_supported<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(i, state)| {
        leading_round(state).is_some_and(|round| is_supported(e, i, state, round))
    })
}

fn leading_round<P: Payload>(state: &State<P>) -> Option<Round> {
    state.leading().map(|leader| leader.round)
}

/// Returns whether a quorum supports the leader `id` in `round`.
fn is_supported<P: Recorded>(
    e: &Ensemble<'_, P>,
    id: ServerId,
    leader: &State<P>,
    round: Round,
) -> bool {
    let membership = e.zab.voter_config(leader);
    e.zab.is_quorum(membership, &supporters(e, id, round))
}

/// Returns the servers that vote for, follow or are the leader `id` in `round`.
fn supporters<P: Recorded>(e: &Ensemble<'_, P>, id: ServerId, round: Round) -> ServerSet {
    let supports = |(sid, state): &(ServerId, &State<P>)| match state.role() {
        Role::Looking(election) => election.round == round && election.vote.leader == id,
        Role::Following(follower) => follower.round == round && follower.leader == id,
        Role::Leading(leader) => leader.round == round && *sid == id,
    };
    e.running().filter(supports).map(|(sid, _)| sid).collect()
}

/// Invariant: the winner of an election has the highest vote among its supporters.
pub fn highest_vote_wins<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.lower_vote_won)
}

/// Witness: a server has won an election.
pub fn leader_elected<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| state.is_leading())
}

/// Returns whether two voter configurations have a membership in common.
fn share_membership(one: VoterConfig<'_>, other: VoterConfig<'_>) -> bool {
    let mut memberships = one.memberships();
    memberships.any(|membership| other.memberships().any(|theirs| theirs == membership))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::record::is_excluded;
    use crate::testing::{history, set};
    use crate::transaction::{ACTIVATE, proposing};
    use keepright_types::Zxid;
    use keepright_types::quorum::Membership;

    #[test]
    fn voter_configs_share_an_active_or_proposed_membership() {
        let [one, two, three] = [1, 2, 3].map(|id| Membership::majority(set(&[id])));
        let joint = |now, next| VoterConfig {
            now,
            next: Some((Zxid::ZERO, next)),
        };
        let single = VoterConfig::single(&one);
        assert!(share_membership(single, single));
        assert!(share_membership(single, joint(&two, &one)));
        assert!(!share_membership(single, VoterConfig::single(&two)));
        assert!(!share_membership(single, joint(&two, &three)));
    }

    #[test]
    fn only_an_active_membership_excludes_a_server() {
        let excludes = |txns: &[u8], id| is_excluded(&history(txns), ServerId(id));
        let proposal = proposing(set(&[6]));
        assert!(!excludes(&[1], 1));
        assert!(!excludes(&[proposal], 1), "the membership is only proposed");
        assert!(excludes(&[proposal, ACTIVATE], 1) && !excludes(&[proposal, ACTIVATE], 6));
    }
}
