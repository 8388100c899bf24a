//! What broken variants decide otherwise in an election.

use crate::{Election, Mutant, Out, Payload, Role, State, Vote, Zab};
use std::borrow::Cow;
use types::ServerId;
use types::quorum::ServerSet;

impl<P: Payload> Zab<P> {
    /// Whether one vote beats another.
    pub(crate) fn variant_beats(&self, beats: bool, vote: &Vote, other: &Vote) -> bool {
        match self.config.variant {
            Mutant::ZxidOnly => (vote.last_zxid, vote.leader) > (other.last_zxid, other.leader),
            Mutant::VotesCycle if vote.last_zxid == other.last_zxid => {
                vote.current_epoch > other.current_epoch || vote.leader > other.leader
            }
            _ => beats,
        }
    }

    /// Whether a notification is dealt with here.
    pub(crate) fn variant_notified(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        election: &Election,
        peer: ServerId,
        o: &mut Out<P>,
    ) -> bool {
        match self.config.variant {
            Mutant::MalformedVoteHaltsElection => election.supporters.is_empty(),
            Mutant::AnyNotificationSupports if self.voter_config(s).votes(peer) => {
                self.add_supporter(me, s, peer, o);
                s.leader(me).is_some()
            }
            _ => false,
        }
    }

    /// A vote of somebody, or for somebody, without a vote has come.
    pub(crate) fn variant_malformed_vote(&self, s: &mut Cow<State<P>>) {
        if self.config.variant == Mutant::MalformedVoteHaltsElection
            && let Role::Looking(election) = &mut s.to_mut().role
        {
            election.supporters = ServerSet::EMPTY; // Its mark: it does not even support itself.
        }
    }

    /// Whether the vote of another one means anything to a server, which has a vote itself or has none.
    pub(crate) fn variant_listens(&self, listens: bool, has_vote: bool) -> bool {
        listens && (has_vote || self.config.variant != Mutant::RemovedGivesNoSupport)
    }

    /// A server gives up its role.
    pub(crate) fn variant_gives_up(&self, s: &mut State<P>, o: &mut Out<P>) {
        let history = &mut s.storage.history;
        let known = s.committed.max(history.snapshot().zxid);
        if self.config.variant == Mutant::TruncateToCommitted && known < history.last_zxid() {
            history.truncate(known);
            self.save(s, o);
        }
    }

    /// Whether a server counts as one that no quorum hears, or that hears none.
    pub(crate) fn variant_out_of_touch(&self, is_out_of_touch: bool) -> bool {
        is_out_of_touch && self.config.variant != Mutant::IsolatedCandidate
    }

    /// Whether the leader that a notification speaks for counts as out of reach.
    pub(crate) fn variant_out_of_reach(&self, is_out_of_reach: bool) -> bool {
        is_out_of_reach && self.config.variant != Mutant::VotesForUnreachable
    }

    /// Whether a server gives up its role because its links have changed.
    pub(crate) fn variant_upset(&self, s: &State<P>) -> bool {
        self.config.variant == Mutant::LinkChangeStepsDown && !matches!(s.role, Role::Looking(_))
    }

    /// Whether a leader is followed in any round.
    pub(crate) fn variant_joins(&self, established: bool) -> bool {
        established && self.config.variant != Mutant::JoinInsistsOnRound
    }
}
