//! Leaving a role that cannot succeed, without waiting for syncLimit or initLimit.
//!
//! A leader that has stepped down, or that restarted quickly, is still reachable, and its learners
//! would follow it until their timers expire. In ZooKeeper, a closed TCP connection prevents this.
//! Here a learner leaves when it receives one of these messages from its leader:
//!
//! * a vote that the leader cast after it was elected;
//! * a vote of the same round for another candidate, which may need the learner's support;
//! * [`Notice::NotLeading`], the response to a status message that the sender no longer expects.
//!
//! Conversely, a prospective leader takes no part in elections, and its learners may be unable to
//! give it a quorum: their disks may hang or be empty. It gives way to a voter that will not join
//! it, because that voter is in a later round or is a leader itself. The next election then
//! includes both servers. If two such leaders cannot reach each other, their learners respond for
//! them. An established leader gives way to a prospective one if its own followers have stalled.
//!
//! A server that has missed its own removal can win an election, but it may not know the voters
//! whose promises it needs. A learner leaves it if it can form a quorum with a LOOKING voter. A
//! leader that lacks any other change may have no links to the new voters. A learner leaves it for
//! a candidate that has the change.
//!
//! A leader may also be replaced during an outage that it does not notice. Its former learners
//! respond to its heartbeats with [`Notice::Superseded`], and it stops waiting for them.
//!
//! A server never leaves its role in the step that handles such a message. It starts
//! [`Timer::Abandon`] or [`Timer::Peer`] with a duration of zero, which has the same effect as any
//! other timeout. Safety therefore does not depend on these rules, and a model's budget for
//! timeouts also limits the elections that a duplicated message can cause.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D141 in `spec/deviations.toml`.

use crate::actor::Timer;
use crate::config::Elections;
use crate::history::{Payload, StateSummary};
use crate::message::{Ack, AckEpoch, Message, Notice};
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Role, Stage};
use crate::step::Step;
use crate::vote::{Notification, PeerState, Penalty, Vote};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, Round, ServerId};
use std::time::Duration;

impl<P: Payload> Step<'_, '_, P> {
    /// Sends [`Notice::NotLeading`] if `message` shows that `peer` wrongly follows this server.
    pub(crate) fn notify_stray_learner(&mut self, peer: ServerId, message: &Message<P>) {
        let epoch = match message {
            // A LOOKING server may still win the election that its learner has already concluded.
            Message::FollowerInfo(_) if self.state.following().is_some() => None,
            Message::FollowerInfo(_) if self.state.repair.is_some() => None,
            Message::Ack(Ack { epoch, .. }) | Message::AckEpoch(AckEpoch { epoch, .. }) => {
                // A leader may move to the next epoch and keep its active learners.
                let still_leads = self.state.leading().is_some_and(|leader| {
                    leader.epoch() == Some(*epoch) || leader.active.contains(peer)
                });
                if still_leads {
                    return;
                }
                Some(*epoch)
            }
            _ => return,
        };
        self.send(peer, Message::Notice(Notice::NotLeading(epoch)));
    }

    /// Sends [`Notice::Superseded`] if `peer` still leads an `epoch` that this server has left for
    /// a later one.
    pub(crate) fn notify_former_leader(&mut self, peer: ServerId, epoch: Epoch) {
        if epoch < self.state.storage.accepted_epoch && self.state.following() != Some(peer) {
            self.send(peer, Message::Notice(Notice::Superseded(epoch)));
        }
    }

    /// Prospective leader: sends [`Notice::Leading`] to the voters that have not joined it. One of
    /// them may have won an election too.
    pub(crate) fn notify_rivals(&mut self) {
        let leader = self.leader();
        if leader.established() || self.zab.config.elections == Elections::External {
            return;
        }
        let round = leader.round;
        let established = false;
        let joined = leader.active.union(&ServerSet::of(self.me));
        for peer in self.possible_voters().difference(&joined).iter() {
            let notice = Notice::Leading { round, established };
            self.send(peer, Message::Notice(notice));
        }
    }

    /// Leader: returns the servers whose promises it may need. These are its own voters, and those
    /// of the more recent histories that its learners have reported.
    pub(crate) fn possible_voters(&self) -> ServerSet {
        let own = self.voter_config().voters();
        let Stage::NewEpoch { reports, .. } = &self.leader().stage else {
            return own;
        };
        let histories = reports.values().filter_map(|it| self.reported_history(it));
        histories.fold(own, |voters, history| {
            voters.union(&self.zab.voter_config_of(&history).voters())
        })
    }

    /// Handles a peer's notice about its role.
    pub(crate) fn on_notice(&mut self, peer: ServerId, notice: Notice) -> StepOutcome {
        match (&self.state.role, notice) {
            (Role::Following(follower), Notice::Replaced(epoch, disk, last))
                if follower.leader == peer
                    && follower.epoch == Some(epoch)
                    && disk == self.state.storage.disk_id
                    && !self.is_recorded_after(epoch, last) =>
            {
                self.on_disk_replaced(epoch);
            }
            (Role::Following(follower), Notice::NotLeading(epoch))
                if follower.leader == peer && follower.epoch == epoch =>
            {
                self.set_timer(Timer::Abandon);
            }
            (Role::Leading(leader), Notice::Superseded(epoch))
                if leader.epoch() == Some(epoch) && leader.active.contains(peer) =>
            {
                let now = Duration::ZERO..Duration::ZERO;
                self.out.set_timer(Timer::Peer(peer), now);
            }
            // The leader counts on this server, which has missed its promotion to a voter. A
            // non-voter does not report its round, so that leader would never give way to it.
            (Role::Looking(election), Notice::Leading { round, established })
                if round < election.round && !self.is_voter(self.me) && !self.has_candidate() =>
            {
                let notification = Notification {
                    round: election.round,
                    peer_state: PeerState::Leading {
                        has_quorum: established,
                    },
                };
                return self.on_notification(peer, notification);
            }
            // This server has missed the leader's promotion to a voter, so its votes do not reach
            // that leader, which would wait for them until initLimit.
            (Role::Looking(_), Notice::Leading { .. }) if !self.is_voter(peer) => {
                self.send(peer, self.notification());
            }
            // Two prospective leaders may have split the voters, and may have no link to each
            // other.
            (Role::Following(follower), Notice::Leading { .. })
                if follower.epoch.is_none()
                    && follower.leader != peer
                    && !self.is_quorum_with_me(&ServerSet::of(follower.leader)) =>
            {
                let round = follower.round;
                let established = false;
                let response = Notice::Leading { round, established };
                self.send(peer, Message::Notice(response));
            }
            (Role::Leading(leader), Notice::Leading { established, .. })
                if leader.established() && !established =>
            {
                let round = leader.round;
                let established = true;
                let notice = Notice::Leading { round, established };
                self.send(peer, Message::Notice(notice));
                // The followers may have left unnoticed, and the rival may need this server.
                if self.may_abandon_leadership() {
                    self.set_timer(Timer::Abandon);
                }
            }
            (Role::Leading(leader), Notice::Leading { round, .. })
                if leader.is_overdue
                    && (round > leader.round || !self.is_quorum_with_me(&leader.active)) =>
            {
                self.give_way_to(peer, false);
            }
            _ => return StepOutcome::Ignored(Ignored::Obsolete),
        }
        StepOutcome::Handled
    }

    /// Abandons this server's role if the vote of a LOOKING `peer` shows that it cannot succeed.
    pub(crate) fn check_role_against_vote(&mut self, peer: ServerId, notification: &Notification) {
        let round = notification.round;
        match &self.state.role {
            Role::Following(follower) if follower.leader == peer => {
                // Votes from before the leader's election may arrive late. The leader has accepted
                // its own epoch, and has entered no round below the first one of that epoch since.
                let has_left = match follower.epoch {
                    Some(epoch) => round >= Round::first(epoch),
                    None if round == follower.round => self.is_needed_elsewhere(peer, notification),
                    None => round > follower.round,
                };
                if has_left {
                    self.set_timer(Timer::Abandon);
                }
            }
            // With fewer than a quorum, the two could not elect a better leader.
            Role::Following(_)
                if self.follows_removed_server()
                    && self.is_quorum_with_me(&ServerSet::of(peer)) =>
            {
                self.set_timer(Timer::Abandon);
            }
            Role::Following(_) if self.knows_better_candidate(peer, notification) => {
                self.set_timer(Timer::Abandon);
            }
            Role::Leading(_) if self.delays_faster_candidate(peer, notification) => {
                self.give_way_to(peer, false);
            }
            Role::Leading(leader) if round > leader.round => {
                // A vote that this server would ignore cannot bring both into the same election.
                let is_usable = match &notification.peer_state {
                    PeerState::Looking(vote) => {
                        self.is_valid_vote(peer, vote) && self.may_cooperate_with(vote.leader)
                    }
                    _ => true,
                };
                // Until it proposes an epoch, the leader loses nothing by joining the later round.
                if is_usable && (leader.is_overdue || leader.epoch().is_none()) {
                    // A usable vote from an unknown server shows that this leader has missed a
                    // reconfiguration, after which it may need that server for a quorum.
                    let has_vote = matches!(notification.peer_state, PeerState::Looking(_));
                    self.give_way_to(peer, has_vote && leader.is_overdue);
                }
            }
            Role::Looking(_) | Role::Following(_) | Role::Leading(_) => {}
        }
    }

    /// Learner: returns whether it is a voter that waits in discovery for a leader whose history is
    /// older than its own, and which is not a voter in the newer history.
    fn follows_removed_server(&self) -> bool {
        let follower = self.follower();
        let is_in_discovery = follower.epoch > Some(self.state.storage.current_epoch);
        is_in_discovery
            && self.is_voter(self.me)
            && !self.is_voter(follower.leader)
            && self.state.summary() > follower.leader_summary
    }

    /// Learner: returns whether it waits in discovery for a leader that lacks a membership change,
    /// although this server or the candidate of the LOOKING `peer` has that change and could lead.
    fn knows_better_candidate(&self, peer: ServerId, notification: &Notification) -> bool {
        let PeerState::Looking(vote) = notification.peer_state else {
            return false;
        };
        let follower = self.follower();
        let is_better = |vote: Vote| {
            vote.change > follower.leader_summary.last_zxid
                && StateSummary::from(vote) > follower.leader_summary
                && Some(vote.current_epoch) < follower.epoch
                && vote.penalty == Penalty::NONE
                && self.may_cooperate_with(vote.leader)
                && !self.state.withholds_vote_from(vote.leader)
        };
        follower.epoch > Some(self.state.storage.current_epoch)
            && !self.needs_more_time()
            && self.is_valid_vote(peer, &vote)
            && (is_better(vote) || is_better(self.own_vote()))
    }

    /// Learner: returns whether its `leader` has changed its vote to a candidate that may need this
    /// server's support. Otherwise a new round would only interrupt the election of that candidate.
    fn is_needed_elsewhere(&self, leader: ServerId, notification: &Notification) -> bool {
        let PeerState::Looking(vote) = notification.peer_state else {
            return false;
        };
        let supporters = ServerSet::of(leader).union(&ServerSet::of(vote.leader));
        vote.leader != leader
            && self.is_valid_vote(leader, &vote)
            && (self.state.links.as_ref()).is_none_or(|links| links.contains(vote.leader))
            && !self.is_quorum(&supporters)
    }

    /// Leader: abandons its attempt to become established, so that the voter `peer` can take part
    /// in the next one. It does not interrupt a state transfer. Unless `may_be_new` is set, `peer`
    /// must be one of the [possible voters](Self::possible_voters).
    fn give_way_to(&mut self, peer: ServerId, may_be_new: bool) {
        let gives_way = self.is_establishing()
            && !self.needs_more_time()
            && (may_be_new || self.possible_voters().contains(peer))
            && self.may_cooperate_with(peer);
        if gives_way {
            self.set_timer(Timer::Abandon);
        }
    }

    pub(crate) fn may_cooperate_with(&self, server: ServerId) -> bool {
        !self.is_unreachable(server) && !self.state.diverged.contains_key(&server)
    }

    /// Leader: records that it may give way in any phase from now on. Most leaders are established
    /// by now, and every voter can join an established leader.
    pub(crate) fn on_overdue_timeout(&mut self) -> StepOutcome {
        if !self.state.is_leading() {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.leader_mut().is_overdue = true;
        StepOutcome::Handled
    }

    /// Leader: returns false if it is established, and a quorum keeps up with it.
    fn may_abandon_leadership(&self) -> bool {
        !self.leader().established() || !self.is_quorum_with_me(&self.state.streaming())
    }

    /// Leaves a role that a message has shown to be futile.
    pub(crate) fn on_abandon_timeout(&mut self) -> StepOutcome {
        match &self.state.role {
            Role::Following(follower) => {
                self.step_down(ElectionReason::LeaderSteppedDown(follower.leader))
            }
            Role::Leading(_) if self.may_abandon_leadership() => {
                self.step_down(ElectionReason::GaveWay)
            }
            Role::Looking(_) | Role::Leading(_) => StepOutcome::Ignored(Ignored::Obsolete),
        }
    }
}
