//! Phase 0, leader election: ZooKeeper's fast leader election, with stances for facts.
//!
//! Spec: `spec/1-election.md`. A component with a small interface (in: notifications and a timer; out:
//! whom to follow), which a model may replace by [`Elections::External`]. What it must never do:
//! carry safety. The phases after it are safe whatever an election says.

#[cfg(test)]
mod tests;

use super::{
    Elections, Ignored, Message, Out, Payload, Role, State, StateSummary, StepOutcome, Storage,
};
use super::{Timer, Zab, at, send};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cmp::Ordering;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};

/// A proposal for a leader. Votes are ordered by current epoch, then last zxid, then server id.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    pub leader: ServerId,
    pub current_epoch: Epoch,
    pub last_zxid: Zxid,
    /// The last change of the membership in the history of that leader, as far as it is not in a snapshot. It has
    /// no part in the order of votes.
    pub change: Zxid,
    /// Whether the history of that leader says who votes.
    pub has_membership: bool,
}

impl Vote {
    pub(super) fn for_self(
        me: ServerId,
        summary: StateSummary,
        change: Zxid,
        has_membership: bool,
    ) -> Self {
        let StateSummary {
            current_epoch,
            last_zxid,
        } = summary;
        Self {
            leader: me,
            current_epoch,
            last_zxid,
            change,
            has_membership,
        }
    }

    /// The order of votes: the most recent history wins, then the highest server id.
    pub fn order(&self, other: &Self) -> Ordering {
        let key = |vote: &Self| (vote.current_epoch, vote.last_zxid, vote.leader);
        key(self).cmp(&key(other))
    }
}

impl std::fmt::Debug for Vote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:?}({:?} {})",
            self.leader, self.current_epoch, self.last_zxid
        )
    }
}

/// The election as a LOOKING server sees it.
///
/// Departs from ZooKeeper: D12 in `spec/deviations.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Election {
    pub round: Round,
    /// Whom this server proposes.
    pub vote: Vote,
    /// Who is known to propose the same in the same round, this server included.
    pub supporters: ServerSet,
}

impl Election {
    /// The election in which `me` has just entered `round` and proposes itself.
    pub(super) fn candidate(me: ServerId, round: Round, vote: Vote) -> Self {
        Self {
            round,
            vote,
            supporters: ServerSet::of(me),
        }
    }
}

/// A server's word on who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notification {
    pub round: Round,
    pub peer_state: PeerState,
}

/// What a server says of itself in a [`Notification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerState {
    /// LOOKING, with a vote.
    Looking(Vote),
    /// LOOKING without a vote: a server that asks who leads. The round of one that could have a vote counts; otherwise it is 0, but in
    /// answer to a vote that asks for the support of this server.
    Asking,
    /// FOLLOWING this server since that round.
    Following(ServerId),
    /// LEADING since that round; established if a quorum is synchronized.
    Leading { established: bool },
}

impl From<Vote> for StateSummary {
    fn from(vote: Vote) -> Self {
        Self {
            current_epoch: vote.current_epoch,
            last_zxid: vote.last_zxid,
        }
    }
}

impl StateSummary {
    pub(super) fn of<P: Payload>(storage: &Storage<P>) -> Self {
        Self {
            current_epoch: storage.current_epoch,
            last_zxid: storage.history.last_zxid(),
        }
    }
}

impl<P: Payload> Zab<P> {
    /// Enters the round after `round`, proposing itself.
    ///
    /// Departs from ZooKeeper: D25 in `spec/deviations.toml`.
    pub(super) fn look_for_leader(
        &self,
        me: ServerId,
        s: &mut State<P>,
        round: Round,
        o: &mut Out<P>,
    ) {
        let round = match self.config.elections {
            Elections::Held => round.next(s.storage.accepted_epoch),
            Elections::External => Round::default(),
        };
        s.role = Role::Looking(Election::candidate(me, round, self.candidacy(me, s)));
        self.notify_voters(me, s, o);
        self.check_support(me, s, o);
    }

    /// Whether a server may stand for election.
    pub fn may_lead(&self, me: ServerId, s: &State<P>) -> bool {
        self.voter_config(s).votes(me) && !self.stands_aside(me, s)
    }

    /// The vote with which a server stands for election: that of its own history. Who may not lead stands with
    /// nothing; but whoever asks it for support, because it knows it as a voter, may get it.
    fn candidacy(&self, me: ServerId, s: &State<P>) -> Vote {
        let summary = match self.may_lead(me, s) {
            true => s.summary(),
            false => StateSummary::default(),
        };
        let history = &s.storage.history;
        Vote::for_self(me, summary, history.last_change(), history.has_membership())
    }

    /// Says to every voter where this LOOKING server stands, and to the one that it votes for.
    pub(super) fn notify_voters(&self, me: ServerId, s: &State<P>, o: &mut Out<P>) {
        if self.config.elections == Elections::External {
            return; // The election is held elsewhere.
        }
        let message = self.notification(me, s);
        let mut voters = self.voter_config(s).voters();
        if let Role::Looking(election) = &s.role {
            voters.insert(election.vote.leader);
        }
        for voter in voters.iter().filter(|voter| *voter != me) {
            send(voter, message.clone(), o);
        }
    }

    pub(super) fn on_notification(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        n: Notification,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if self.config.elections == Elections::External {
            return StepOutcome::Ignored(Ignored::NoElection);
        }
        if let PeerState::Looking(vote) = &n.peer_state {
            self.let_in(s, peer, vote);
        }
        match &s.role {
            Role::Looking(election) => {
                let election = election.clone();
                self.on_notification_while_looking(me, s, &election, peer, n, o)
            }
            Role::Following(_) | Role::Leading(_) => match n.peer_state {
                PeerState::Looking(_) | PeerState::Asking => {
                    send(peer, self.notification(me, s), o);
                    StepOutcome::Handled
                }
                // Neither can learn anything from the other.
                PeerState::Following(_) | PeerState::Leading { .. } => {
                    StepOutcome::Ignored(Ignored::BothDecided)
                }
            },
        }
    }

    /// What a LOOKING server makes of another's notification.
    ///
    /// Departs from ZooKeeper: D11, D17 in `spec/deviations.toml`.
    fn on_notification_while_looking(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        election: &Election,
        peer: ServerId,
        n: Notification,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if self.variant_notified(me, s, election, peer, o) {
            return StepOutcome::Handled;
        }
        if self.is_out_of_reach(me, s, peer, &n) {
            return StepOutcome::Ignored(Ignored::Unreachable);
        }
        let votes = self.voter_config(s).votes(peer);
        match n.peer_state {
            PeerState::Looking(vote) => self.on_vote(me, s, election, peer, n.round, vote, o),
            // Of somebody who has no vote, or thinks so, but has been asked for its support.
            PeerState::Asking if votes && n.round > election.round => {
                let own = self.candidacy(me, s);
                self.change_vote(me, s.to_mut(), n.round, own, o);
                StepOutcome::Handled
            }
            // A LOOKING server knows of no leader.
            PeerState::Asking => StepOutcome::Ignored(Ignored::EarlierRound),
            PeerState::Following(_) if !votes => StepOutcome::Ignored(Ignored::NoVote),
            PeerState::Following(leader) => {
                if leader != me && !self.voter_config(s).votes(leader) {
                    // A leader by a membership that this server has not heard of.
                    send(leader, self.notification(me, s), o);
                }
                if n.round == election.round && leader == election.vote.leader {
                    self.add_supporter(me, s, peer, o);
                }
                StepOutcome::Handled
            }
            // A leader that is established is followed whatever the round: a server that comes late
            // may be rounds ahead or behind (ZOOKEEPER-1514). One that is not yet, only if its round
            // is not over.
            PeerState::Leading { established } => {
                if self.is_kept_out_in(s, peer, n.round) {
                    return StepOutcome::Ignored(Ignored::Diverged);
                }
                let in_any_round = self.variant_joins(established);
                if !in_any_round && n.round < election.round {
                    return StepOutcome::Ignored(Ignored::EarlierRound);
                }
                self.conclude_election(me, s.to_mut(), peer, n.round.max(election.round), o);
                StepOutcome::Handled
            }
        }
    }

    #[allow(clippy::too_many_arguments)] // The round and the vote are one message.
    fn on_vote(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        election: &Election,
        peer: ServerId,
        round: Round,
        vote: Vote,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let own = self.candidacy(me, s);
        if vote.leader == me && round >= election.round && vote.order(&own).is_ne() {
            // It is for this server as it was before its disk was replaced, or before a crash took what was not
            // saved. Whoever remembers that would support it for ever; in a later round they see what there is.
            self.look_for_leader(me, s.to_mut(), round, o);
            return StepOutcome::Handled;
        }
        if self.is_kept_out(s, &vote) {
            return StepOutcome::Ignored(Ignored::Diverged);
        }
        if !self.has_a_say(me, s, peer, &vote) {
            self.variant_malformed_vote(s);
            return StepOutcome::Ignored(Ignored::NoVote);
        }
        match round.cmp(&election.round) {
            // A later round: what was said in the earlier one is void.
            Ordering::Greater => {
                let best = if self.prefers(me, s, &vote, &own) {
                    vote
                } else {
                    own
                };
                self.change_vote(me, s.to_mut(), round, best, o);
            }
            Ordering::Equal if self.prefers(me, s, &vote, &election.vote) => {
                self.change_vote(me, s.to_mut(), round, vote, o);
            }
            Ordering::Equal => {}
            Ordering::Less => {
                let stands = self.may_lead(me, s) || election.vote.leader != me;
                let answer = match stands {
                    true => self.notification(me, s),
                    // It cannot support what is over, but if the other comes to its round, it can.
                    false => Message::Notification(Notification {
                        round: election.round,
                        peer_state: PeerState::Asking,
                    }),
                };
                send(peer, answer, o);
                return StepOutcome::Ignored(Ignored::EarlierRound);
            }
        }
        if matches!(&s.role, Role::Looking(election) if election.vote.order(&vote).is_eq()) {
            self.add_supporter(me, s, peer, o);
        }
        StepOutcome::Handled
    }

    /// Whether the vote of a peer means anything to this server (ZOOKEEPER-3769).
    fn has_a_say(&self, me: ServerId, s: &State<P>, peer: ServerId, vote: &Vote) -> bool {
        let voter_config = self.voter_config(s);
        let both_vote = voter_config.votes(peer) && voter_config.votes(vote.leader);
        // Who has the more recent history may know a later membership.
        let may_know_better = vote.has_membership && StateSummary::from(*vote) > s.summary();
        // A server without a vote, which is asked all the same, leaves it to others what its support is worth.
        let is_asked_in_vain = !voter_config.votes(me);
        let listens = both_vote || may_know_better || is_asked_in_vain;
        self.variant_listens(listens, voter_config.votes(me))
    }

    /// Whether this server gives up a vote for another one: for a better one, or for any if it votes for itself and may not lead.
    fn prefers(&self, me: ServerId, s: &State<P>, vote: &Vote, to: &Vote) -> bool {
        let is_void = to.leader == me && vote.leader != me && !self.may_lead(me, s);
        is_void || self.beats(vote, to)
    }

    fn beats(&self, vote: &Vote, other: &Vote) -> bool {
        self.variant_beats(vote.order(other).is_gt(), vote, other)
    }

    fn change_vote(
        &self,
        me: ServerId,
        s: &mut State<P>,
        round: Round,
        vote: Vote,
        o: &mut Out<P>,
    ) {
        o.cancel_timer(Timer::Finalize);
        s.role = Role::Looking(Election {
            round,
            vote,
            supporters: ServerSet::of(me),
        });
        self.notify_voters(me, s, o);
    }

    pub(super) fn add_supporter(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        o: &mut Out<P>,
    ) {
        let known = matches!(&s.role, Role::Looking(e) if e.supporters.contains(peer));
        if !known {
            let s = s.to_mut();
            if let Role::Looking(election) = &mut s.role {
                election.supporters.insert(peer);
            }
            self.check_support(me, s, o);
        }
    }

    /// With a quorum for its vote a server waits a little for a better one; with everybody that it can speak with, no more. Who
    /// everybody is it does not know if the vote is of a history with another membership.
    pub(super) fn check_support(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) {
        let Role::Looking(election) = &s.role else {
            return;
        };
        let voter_config = self.voter_config(s);
        let stands = election.vote.leader != me || self.may_lead(me, s);
        if self.config.elections == Elections::External || !stands {
            return;
        }
        if !self.is_quorum(voter_config, &election.supporters) {
            return;
        }
        let voters = self.within_reach(s, voter_config.voters());
        let absent = voters.difference(&election.supporters);
        let knows_all = election.vote.change == s.storage.history.last_change();
        if absent.is_empty() && knows_all {
            let (leader, round) = (election.vote.leader, election.round);
            self.conclude_election(me, s, leader, round, o);
        } else {
            o.set_timer(Timer::Finalize, at(self.config.finalize_wait));
        }
    }

    /// The vote has had a quorum for long enough: the election is over.
    pub(super) fn on_finalize_timeout(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Role::Looking(election) = &s.role else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        let is_quorum = self.is_quorum(self.voter_config(s), &election.supporters);
        if self.config.elections == Elections::External || !is_quorum {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let (leader, round) = (election.vote.leader, election.round);
        self.conclude_election(me, s.to_mut(), leader, round, o);
        StepOutcome::Handled
    }

    fn notification(&self, me: ServerId, s: &State<P>) -> Message<P> {
        let may_lead = self.may_lead(me, s);
        let (round, peer_state) = match &s.role {
            Role::Looking(election) if may_lead || election.vote.leader != me => {
                (election.round, PeerState::Looking(election.vote))
            }
            // Votes for it in an earlier round are void. Who has no vote begins no round.
            Role::Looking(election) if self.voter_config(s).votes(me) => {
                (election.round, PeerState::Asking)
            }
            Role::Looking(_) => (Round::default(), PeerState::Asking),
            Role::Following(follower) => (follower.round, PeerState::Following(follower.leader)),
            Role::Leading(leader) => {
                let established = leader.established();
                (leader.round, PeerState::Leading { established })
            }
        };
        Message::Notification(Notification { round, peer_state })
    }
}
