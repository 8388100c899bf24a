//! What a server concludes from knowing with whom it can speak.
//!
//! Spec: `spec/1-election.md`, "Links". The runtime notices who hears whom, and may be late or wrong. So none of this carries
//! safety: it decides who stands for election, whose election is joined, and how long a server waits.
//!
//! Departs from ZooKeeper: D97 in `spec/deviations.toml`.

use super::{
    ElectionReason, Ignored, Notification, Out, Payload, PeerState, Role, State, StepOutcome, Zab,
};
use std::borrow::Cow;
use types::ServerId;
use types::quorum::ServerSet;

impl<P: Payload> Zab<P> {
    /// These servers hear this one, and it hears them. What waits for others does not wait any more.
    pub(super) fn on_links(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        links: ServerSet,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.links == Some(links) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let stood_aside = self.stands_aside(me, s);
        s.to_mut().links = Some(links);
        if self.variant_upset(s) {
            return self.go_looking(me, s.to_mut(), ElectionReason::Isolated, o);
        }
        let needed = match &s.role {
            Role::Looking(_) => ServerSet::EMPTY,
            Role::Following(follower) => ServerSet::of(follower.leader),
            Role::Leading(leader) => leader.active,
        };
        for lost in needed.difference(&links).iter() {
            let reaction = self.on_peer_timeout(me, s, lost, o);
            if let StepOutcome::StartedElection(_) = reaction {
                return reaction;
            }
        }
        self.reconsider_candidacy(me, s, stood_aside, ElectionReason::Isolated, o)
    }

    /// The service says whether it can lead. If it cannot, this server's vote and its history are there for others.
    pub fn decline_leadership(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        stands_aside: bool,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.stands_aside == stands_aside {
            return StepOutcome::Handled;
        }
        let stood_aside = self.stands_aside(me, s);
        s.to_mut().stands_aside = stands_aside;
        self.reconsider_candidacy(me, s, stood_aside, ElectionReason::DeclinedLeadership, o)
    }

    /// Whether a server leaves leading to others: its service cannot lead, or a quorum and it do not hear each other.
    pub(super) fn stands_aside(&self, me: ServerId, s: &State<P>) -> bool {
        let is_out_of_touch = s
            .links
            .is_some_and(|links| !self.is_quorum_with(self.voter_config(s), me, &links));
        s.stands_aside || self.variant_out_of_touch(is_out_of_touch)
    }

    /// A leader that is to stand aside gives up. Where there is no leader a round begins if votes for this server are void now, or
    /// count again, or if its own vote is for somebody that it cannot speak with any more. Or nobody is left to wait for.
    fn reconsider_candidacy(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        stood_aside: bool,
        why: ElectionReason,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let stands_aside = self.stands_aside(me, s);
        match &s.role {
            Role::Leading(_) if stands_aside => self.go_looking(me, s.to_mut(), why, o),
            Role::Looking(election)
                if stands_aside != stood_aside || self.is_lost(me, s, election.vote.leader) =>
            {
                let round = election.round;
                self.look_for_leader(me, s.to_mut(), round, o);
                StepOutcome::Handled
            }
            Role::Looking(_) => {
                self.check_support(me, s.to_mut(), o);
                StepOutcome::Handled
            }
            Role::Leading(_) | Role::Following(_) => StepOutcome::Handled,
        }
    }

    /// Whether a notification speaks for a leader with which this server cannot speak. To support it would be to follow in vain, and to
    /// call for another round when that is found out.
    pub(super) fn is_out_of_reach(
        &self,
        me: ServerId,
        s: &State<P>,
        peer: ServerId,
        n: &Notification,
    ) -> bool {
        let leader = match n.peer_state {
            PeerState::Looking(vote) => vote.leader,
            PeerState::Leading { .. } => peer,
            PeerState::Asking | PeerState::Following(_) => return false,
        };
        self.is_lost(me, s, leader)
    }

    /// Whether this server knows that it cannot speak with another one.
    fn is_lost(&self, me: ServerId, s: &State<P>, peer: ServerId) -> bool {
        let is_lost = |links: ServerSet| peer != me && !links.contains(peer);
        self.variant_out_of_reach(s.links.is_some_and(is_lost))
    }

    /// The servers whose votes are worth waiting for, of these.
    pub(super) fn within_reach(&self, s: &State<P>, voters: ServerSet) -> ServerSet {
        s.links.map_or(voters, |links| voters.intersection(&links))
    }
}
