//! Phase 0, election: the servers agree on a prospective leader.
//!
//! The paper leaves this phase to a leader oracle. We use ZooKeeper's fast leader election:
//!
//! 1. A LOOKING server enters a new round and votes for itself.
//! 2. When it receives a better [`Vote`], it adopts that vote and sends it to all voters.
//! 3. When a quorum supports its vote, it waits briefly for a better one, unless all reachable
//!    voters already agree. Then it leads if the vote names it, and follows the candidate
//!    otherwise.
//!
//! A server that starts while a leader exists follows that leader without an election.
//!
//! The election prefers the most recent history, so that discovery rarely has to transfer data to
//! the leader. Safety does not depend on it: the later phases are safe even if several servers
//! believe that they have won.
//!
//! Spec: `spec/protocol/election.md`.

use crate::actor::{Timer, Zab};
use crate::config::Elections;
use crate::history::{Payload, StateSummary, VoterConfig};
use crate::message::{DiskHealth, Message, Notice};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Role, State};
use crate::step::Step;
use crate::vote::{Election, Notification, PeerState, Penalty, Vote};
use keepright_types::quorum::ServerSet;
use keepright_types::{Round, ServerId};
use std::cmp::Ordering;

impl<P: Payload> Step<'_, '_, P> {
    /// Enters the round after `round` and votes for this server.
    ///
    /// Departs from ZooKeeper: D25 in `spec/deviations.toml`.
    pub(crate) fn look_for_leader(&mut self, round: Round) {
        let round = match self.zab.config.elections {
            // Rounds are not durable. Starting from the accepted epoch ensures that votes from
            // before that epoch stay outdated after a restart.
            Elections::Held => round.next(self.state.storage.accepted_epoch),
            Elections::External => Round::default(),
        };
        self.state.to_mut().role = Role::Looking(Election::new(self.me, round, self.own_vote()));
        self.notify_voters();
        // A sole voter wins immediately.
        self.check_support();
    }

    /// Leaves the role of leader or learner and starts a new election.
    ///
    /// # Panics
    /// Panics if this server is already LOOKING.
    pub fn step_down(&mut self, reason: ElectionReason) -> StepOutcome {
        match &self.state.role {
            Role::Looking(_) => panic!("a LOOKING server has no role to leave"),
            Role::Following(follower) => self.out.cancel_timer(Timer::Peer(follower.leader)),
            Role::Leading(leader) => {
                for peer in leader.active.iter() {
                    self.out.cancel_timer(Timer::Peer(peer));
                }
            }
        }
        self.out.cancel_timer(Timer::Establish);
        self.out.cancel_timer(Timer::Abandon);
        self.release_observers();
        mutant!(self.hooks, stepping_down(self));
        self.look_for_leader(self.state.role.round());
        StepOutcome::StartedElection(reason)
    }

    /// Handles a peer's vote or role.
    pub(crate) fn on_notification(
        &mut self,
        peer: ServerId,
        notification: Notification,
    ) -> StepOutcome {
        if self.zab.config.elections == Elections::External {
            return StepOutcome::Ignored(Ignored::NoElection);
        }
        if let PeerState::Looking(vote) = &notification.peer_state {
            self.readmit_if_history_changed(peer, vote);
        }
        let outcome = self.record_evidence(peer, notification.peer_state);
        if let StepOutcome::StartedElection(_) = outcome {
            return outcome;
        }
        match (&self.state.role, notification.peer_state) {
            (Role::Looking(_), _) => self.on_notification_while_looking(peer, notification),
            // This server has a leader, and the peer is looking for one.
            (_, PeerState::Looking(_) | PeerState::Asking) => {
                self.check_role_against_vote(peer, &notification);
                self.send(peer, self.notification());
                StepOutcome::Handled
            }
            (_, PeerState::Following(_) | PeerState::Leading { .. }) => {
                self.repeat_follower_info(peer);
                StepOutcome::Ignored(Ignored::BothDecided)
            }
        }
    }

    /// Handles a notification while this server has no leader.
    ///
    /// Departs from ZooKeeper: D11, D17 in `spec/deviations.toml`.
    fn on_notification_while_looking(
        &mut self,
        peer: ServerId,
        notification: Notification,
    ) -> StepOutcome {
        mutant!(self.hooks, return intercept_notification(self, peer));
        let Notification { round, peer_state } = notification;
        let own_round = self.election().round;
        let candidate = self.election().vote.leader;
        match peer_state {
            PeerState::Looking(vote) => self.on_vote(peer, round, vote),
            // The peer is not a candidate, but it can support one if both are in the same round.
            // Join the peer's round. This also discards a vote for the peer, which this server may
            // have adopted without knowing it as a voter.
            PeerState::Asking
                if (self.is_voter(peer) || peer == candidate) && round > own_round =>
            {
                self.change_vote(round, self.own_vote());
                StepOutcome::Handled
            }
            // This server knows no leader that it could report.
            PeerState::Asking => StepOutcome::Ignored(Ignored::EarlierRound),
            PeerState::Following(_) if !self.is_voter(peer) => {
                StepOutcome::Ignored(Ignored::NoVote)
            }
            PeerState::Following(leader) => {
                if leader != self.me && !self.is_voter(leader) {
                    // That leader became a voter in a reconfiguration that this server missed, so
                    // `notify_voters` does not reach it. Ask it directly.
                    self.send(leader, self.notification());
                }
                // A peer that already follows our candidate has voted for it.
                if round == own_round && leader == candidate {
                    self.add_supporter(peer);
                } else if leader == self.me && round > own_round {
                    // This server has restarted since the peer elected it. In any other round, its
                    // vote informs the peer, and a notice could end the peer's next attempt.
                    self.send(peer, Message::Notice(Notice::NotLeading(None)));
                }
                StepOutcome::Handled
            }
            // Following it would only end in a timeout and another election.
            PeerState::Leading { .. } if self.is_unreachable(peer) => {
                StepOutcome::Ignored(Ignored::Unreachable)
            }
            PeerState::Leading { has_quorum: false } if self.state.withholds_vote_from(peer) => {
                StepOutcome::Ignored(Ignored::MayBeOutdated)
            }
            PeerState::Leading { .. } if !self.may_support(peer) => {
                StepOutcome::Ignored(Ignored::NoData)
            }
            PeerState::Leading { has_quorum } => {
                if self.still_rejects_leader(peer, round, has_quorum) {
                    return StepOutcome::Ignored(Ignored::Diverged);
                }
                // A server that starts late may be several rounds ahead or behind, so it joins a
                // leader with a quorum in any round (ZOOKEEPER-1514). It joins another leader only
                // if that leader's round is not outdated.
                mutant!(self.hooks, has_quorum = joins_in_any_round());
                if !has_quorum && round < own_round {
                    return StepOutcome::Ignored(Ignored::EarlierRound);
                }
                self.conclude_election(peer, round.max(own_round));
                StepOutcome::Handled
            }
        }
    }

    /// Handles the vote that a LOOKING peer has cast in `round`.
    fn on_vote(&mut self, peer: ServerId, round: Round, vote: Vote) -> StepOutcome {
        let own_round = self.election().round;
        let current_vote = self.election().vote;
        let own_vote = self.own_vote();
        if vote.leader == self.me && round >= own_round && vote.order(&own_vote).is_ne() {
            // The vote names this server with a history that it no longer has: its disk was
            // replaced, or a crash lost unsaved data. Peers would support that vote forever. A
            // later round makes them vote on the actual history.
            self.look_for_leader(round);
            return StepOutcome::Handled;
        }
        if let Err(reason) = self.check_vote(peer, &vote) {
            // The peer ignores votes from earlier rounds. If this server stayed in its round,
            // neither would ever consider the other's candidate.
            if round > own_round && self.is_voter(peer) && self.may_cooperate_with(peer) {
                self.change_vote(round, own_vote);
                return StepOutcome::Handled;
            }
            return StepOutcome::Ignored(reason);
        }
        match round.cmp(&own_round) {
            // A later round discards all votes of the current one.
            Ordering::Greater if self.prefers(&vote, &own_vote) => self.change_vote(round, vote),
            Ordering::Greater => self.change_vote(round, own_vote),
            Ordering::Equal if self.prefers(&vote, &current_vote) => self.change_vote(round, vote),
            Ordering::Equal => self.repeat_better_vote(peer, &vote),
            // Report the current round, so that the peer can catch up.
            Ordering::Less => {
                let peer_state = if self.has_candidate() {
                    PeerState::Looking(current_vote)
                } else {
                    PeerState::Asking
                };
                let round = own_round;
                let notification = Notification { round, peer_state };
                self.send(peer, Message::Notification(notification));
                return StepOutcome::Ignored(Ignored::EarlierRound);
            }
        }
        if self.election().vote.order(&vote).is_eq() {
            self.add_supporter(peer);
        }
        StepOutcome::Handled
    }

    /// Returns the reason if this server must not adopt the vote of `peer`.
    fn check_vote(&mut self, peer: ServerId, vote: &Vote) -> Result<(), Ignored> {
        if self.is_unreachable(vote.leader) {
            return Err(Ignored::Unreachable);
        }
        if self.state.diverged.contains_key(&vote.leader) {
            self.on_vote_for_rejected(peer, vote.leader);
            return Err(Ignored::Diverged);
        }
        if !self.may_support(vote.leader) {
            return Err(Ignored::NoData);
        }
        if self.state.withholds_vote_from(vote.leader) {
            return Err(Ignored::MayBeOutdated);
        }
        if !self.is_valid_vote(peer, vote) {
            mutant!(self.hooks, invalid_vote_received(self));
            return Err(Ignored::NoVote);
        }
        Ok(())
    }

    /// Returns whether a vote may influence this server. Normally both its sender and its candidate
    /// must be voters (ZOOKEEPER-3769).
    pub(crate) fn is_valid_vote(&self, peer: ServerId, vote: &Vote) -> bool {
        let both_are_voters = self.is_voter(peer) && self.is_voter(vote.leader);
        // A more recent history may contain a reconfiguration that this server has missed.
        let may_be_reconfigured =
            vote.has_membership && StateSummary::from(*vote) > self.state.summary();
        // A peer that sends a vote to a non-voter still considers it a voter and may need its
        // support. The peer decides whether that support counts.
        let is_voter = self.is_voter(self.me);
        let is_valid = both_are_voters || may_be_reconfigured || !is_voter;
        mutant!(self.hooks, is_valid = vote_is_valid(is_voter));
        is_valid
    }

    /// Returns whether this server replaces `current` by `vote`. A server that is not eligible to
    /// lead prefers any other candidate to itself.
    fn prefers(&self, vote: &Vote, current: &Vote) -> bool {
        let is_placeholder =
            current.leader == self.me && vote.leader != self.me && !self.may_lead();
        let is_better = vote.order(current).is_gt();
        mutant!(self.hooks, is_better = vote_is_better(vote, current));
        is_placeholder || is_better
    }

    /// Casts a new vote, which has no other supporters yet.
    fn change_vote(&mut self, round: Round, vote: Vote) {
        self.out.cancel_timer(Timer::Finalize);
        *self.election_mut() = Election::new(self.me, round, vote);
        self.notify_voters();
    }

    /// Records that `peer` has cast the same vote as this server.
    ///
    /// Departs from ZooKeeper: D12 in `spec/deviations.toml`.
    ///
    /// # Panics
    /// Panics if this server is not LOOKING.
    pub fn add_supporter(&mut self, peer: ServerId) {
        if !self.election().supporters.contains(peer) {
            self.election_mut().supporters.insert(peer);
            self.check_support();
        }
    }

    /// Does nothing until a quorum supports this server's vote. Then ends the election at once if
    /// all reachable servers except observers support the vote, and the candidate's last membership
    /// change is the same as this server's. Otherwise starts [`Timer::Finalize`] to wait for a
    /// better vote.
    pub(crate) fn check_support(&mut self) {
        let election = self.election();
        let round = election.round;
        let vote = election.vote;
        let supporters = election.supporters.clone();
        let is_external = self.zab.config.elections == Elections::External;
        if is_external || !self.has_candidate() || !self.is_quorum(&supporters) {
            return;
        }
        // A link to a non-member may lead to a voter that this server does not know yet.
        let members = self.voter_config();
        let peers = self.state.links.clone().unwrap_or(members.voters());
        // This server may also have missed the promotion of an observer.
        let observers = members.observers().difference(&self.state.voting_peers());
        let missing = peers.difference(&observers.union(&supporters));
        // If the candidate has a different membership, this server may not know all voters.
        let knows_all_voters = vote.change == self.state.storage.history.last_change();
        if missing.is_empty() && knows_all_voters {
            self.conclude_election(vote.leader, round);
        } else {
            self.set_timer(Timer::Finalize);
        }
    }

    /// Ends the election, because no better vote has arrived since a quorum supported this one.
    pub(crate) fn on_finalize_timeout(&mut self) -> StepOutcome {
        let Role::Looking(election) = &self.state.role else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        let is_external = self.zab.config.elections == Elections::External;
        // A server that has begun to decline leadership may still have supporters and a timer.
        if is_external || !self.has_candidate() || !self.is_quorum(&election.supporters) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.conclude_election(election.vote.leader, election.round);
        StepOutcome::Handled
    }

    /// Handles the result of an external election, which is the paper's leader oracle.
    pub(crate) fn on_elected(&mut self, leader: ServerId) -> StepOutcome {
        let is_expected = self.zab.config.elections == Elections::External
            && (leader != self.me || self.is_voter(self.me))
            && matches!(self.state.role, Role::Looking(_));
        if !is_expected {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.conclude_election(leader, Round::default());
        StepOutcome::Handled
    }

    /// Becomes the prospective leader or its learner, and starts discovery.
    fn conclude_election(&mut self, leader: ServerId, round: Round) {
        self.out.cancel_timer(Timer::Finalize);
        self.set_timer(Timer::Establish);
        if leader == self.me {
            self.lead(round);
            self.announce_victory();
        } else {
            self.follow(leader, round);
        }
    }

    /// Sends this LOOKING server's vote to all voters and to its candidate.
    pub(crate) fn notify_voters(&mut self) {
        if self.zab.config.elections == Elections::External || self.state.repair.is_some() {
            return;
        }
        let message = self.notification();
        // A stale configuration may not list the servers that have the data, or the leader.
        let with_data = self.state.servers_with_data();
        let unlisted = with_data.union(&self.state.reported_leaders());
        let mut recipients = self.voter_config().voters().union(&unlisted);
        recipients.insert(self.election().vote.leader);
        recipients.remove(self.me);
        for recipient in recipients.iter() {
            self.send(recipient, message.clone());
        }
    }

    /// Returns the notification that describes this server's role.
    pub(crate) fn notification(&self) -> Message<P> {
        let (round, peer_state) = match &self.state.role {
            Role::Looking(election) if self.has_candidate() => {
                (election.round, PeerState::Looking(election.vote))
            }
            // A voter reports its round, which invalidates earlier votes for it.
            Role::Looking(election) if self.is_voter(self.me) => {
                (election.round, PeerState::Asking)
            }
            // A non-voter must not move the voters to a new round.
            Role::Looking(_) => (Round::default(), PeerState::Asking),
            Role::Following(follower) => (follower.round, PeerState::Following(follower.leader)),
            Role::Leading(leader) => {
                // A voter that joins during a slow transfer may complete the quorum much sooner.
                let transfers = !self.transfer_peers().is_empty() && self.state.storage.has_data();
                let has_quorum = leader.established() || transfers;
                (leader.round, PeerState::Leading { has_quorum })
            }
        };
        Message::Notification(Notification { round, peer_state })
    }

    /// Returns this server's vote for itself. A server that is not eligible to lead describes an
    /// empty history in that vote. It can still vote for a peer that considers it a voter.
    pub(crate) fn own_vote(&self) -> Vote {
        let summary = if self.may_lead() {
            self.state.summary()
        } else {
            StateSummary::default()
        };
        let history = &self.state.storage.history;
        let change = history.last_change();
        let has_membership = history.has_membership();
        let vote = Vote::for_self(self.me, summary, change, has_membership);
        let penalty = self.penalty();
        Vote { penalty, ..vote }
    }

    /// Returns the reasons for which other candidates should beat this server.
    pub(crate) fn penalty(&self) -> Penalty {
        Penalty {
            slow_disk: self.state.disk_health != DiskHealth::Healthy
                || self.zab.depends_on_stalled_disk(self.me, self.state)
                || self.lacks_membership_of_slow_peer(),
            yields: self.state.yields,
        }
    }

    /// Returns false if this LOOKING server's vote is only a placeholder, because it names this
    /// server although this server is not eligible to lead.
    pub(crate) fn has_candidate(&self) -> bool {
        self.election().vote.leader != self.me || self.may_lead()
    }

    fn may_lead(&self) -> bool {
        self.zab.may_lead(self.me, self.state)
    }
}

impl<P: Payload> Zab<P> {
    /// Returns whether the server `me` is eligible to lead: it is a voter and does not decline
    /// leadership.
    pub fn may_lead(&self, me: ServerId, state: &State<P>) -> bool {
        self.voter_config(state).votes(me) && !self.declines_leadership(me, state)
    }
}

/// Quorums, which decide this phase and all later ones. Any two quorums share a server.
impl<P: Payload> Step<'_, '_, P> {
    /// Returns whether `servers` are a quorum of the voters at the end of this server's history.
    pub(crate) fn is_quorum(&self, servers: &ServerSet) -> bool {
        self.zab.is_quorum(self.voter_config(), servers)
    }

    /// Returns whether `others` and this server together are a quorum.
    pub(crate) fn is_quorum_with_me(&self, others: &ServerSet) -> bool {
        self.is_quorum(&others.union(&ServerSet::of(self.me)))
    }
}

impl<P: Payload> Zab<P> {
    /// Returns whether `servers` are a quorum of each membership in `voters`.
    pub fn is_quorum(&self, voters: VoterConfig<'_>, servers: &ServerSet) -> bool {
        let is_quorum = voters.is_quorum(servers);
        mutant!(self.hooks, is_quorum = is_quorum(voters, servers));
        is_quorum
    }
}

#[cfg(test)]
mod tests;
