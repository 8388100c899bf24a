//! Disk health: keeping leadership away from a slow disk.
//!
//! A server whose disk hangs still sends heartbeats and votes, so no timeout detects it. The
//! runtime therefore reports the [`DiskHealth`], and the actor applies four rules:
//!
//! 1. A candidate with a healthy disk beats any candidate with a slow disk.
//! 2. A server with a stalled disk is not a candidate, and it steps down if it is a prospective
//!    leader that still has to save its epoch. A server with a slow disk is not a candidate until it
//!    has saved the epoch of the previous attempt, and it steps down if a counter rollover or a
//!    candidate with a healthy disk waits for that disk.
//! 3. After discovery, a leader with a stalled disk steps down if the others could commit without
//!    it.
//! 4. An established leader steps down if it commits nothing for
//!    [`Config::commit_timeout`](crate::Config::commit_timeout).
//!
//! The difficult case is an ensemble in which *all* disks are slow, for example on a shared
//! machine. It must keep one leader and work slowly. A slow disk is therefore only a disadvantage
//! in an election. A disk is stalled only while a save takes much longer than the previous one, so
//! each server abandons at most one attempt to lead before it has measured its disk. Rule 3 needs
//! evidence that other disks are faster. A server that every quorum needs remains a candidate.
//!
//! The reports may be late or wrong. They affect only who leads, so safety does not depend on them.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D140 in `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::history::Payload;
use crate::message::DiskHealth;
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::State;
use crate::step::Step;
use crate::vote::{Notification, PeerState};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;

impl<P: Payload> Zab<P> {
    /// Returns whether a server should leave leadership to others because of its disk. That
    /// is pointless if the other voters are not a quorum: any leader would have to wait for the
    /// same disk. Voters without a link to this server count, because they may reach each other.
    pub(crate) fn declines_for_disk(&self, me: ServerId, state: &State<P>) -> bool {
        let is_blocked = match state.disk_health {
            DiskHealth::Healthy => false,
            // If an attempt has ended before this save, the next one would too. The other disks are
            // idle meanwhile, so their servers would not notice that they have become faster.
            DiskHealth::Slow => state.durable.accepted_epoch < state.storage.accepted_epoch,
            DiskHealth::Stalled => true,
        };
        let declines = is_blocked && {
            let members = self.voter_config(state);
            self.is_quorum(members, &members.voters().difference(&ServerSet::of(me)))
        };
        mutant!(self.hooks, declines = declines_for_disk());
        declines
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Handles a new measurement of this server's disk.
    pub(crate) fn on_disk(&mut self, health: DiskHealth) -> StepOutcome {
        if self.state.disk_health == health {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let before = self.candidacy();
        self.state.to_mut().disk_health = health;
        self.reconsider_candidacy(before, ElectionReason::DiskStalled)
    }

    /// Leader: steps down if discovery waits for its stalled disk. After discovery, the followers
    /// can commit without that disk, so the leader first waits for [`Timer::Disk`].
    pub(crate) fn check_own_disk(&mut self) -> StepOutcome {
        if self.state.disk_health != DiskHealth::Stalled {
            return StepOutcome::Handled;
        }
        if self.state.broadcast().is_none() && self.zab.declines_for_disk(self.me, self.state) {
            return self.step_down(ElectionReason::DiskStalled);
        }
        self.set_timer(Timer::Disk);
        StepOutcome::Handled
    }

    /// Leader: returns whether discovery waits for its slow disk, while `peer` is a candidate
    /// with a healthy disk that this server would support. Such a peer has missed the election.
    pub(crate) fn delays_faster_candidate(
        &self,
        peer: ServerId,
        notification: &Notification,
    ) -> bool {
        let PeerState::Looking(vote) = notification.peer_state else {
            return false;
        };
        self.state.broadcast().is_none()
            && self.zab.declines_for_disk(self.me, self.state)
            && !vote.penalty.slow_disk
            && vote.leader == peer
            && self.is_voter(peer)
            && self.may_support(peer)
            && !self.state.withholds_vote_from(peer)
    }

    /// Leader: limits the time for which a counter rollover waits for its slow disk. The followers
    /// can commit without that disk, but they cannot start an epoch without it.
    pub(crate) fn watch_disk_during_rollover(&mut self) {
        if self.state.disk_health == DiskHealth::Slow {
            self.set_timer(Timer::Disk);
        }
    }

    /// Leader: steps down if its disk is still stalled, and a quorum has saved what it has not. A
    /// voter without a link counts too, because it may be able to continue with the followers.
    ///
    /// Disks that share a device stall and recover at almost the same time. A new leader would not
    /// help in that case, and the election would delay all writes.
    pub(crate) fn on_disk_timeout(&mut self) -> StepOutcome {
        if !self.state.is_leading() {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let is_rolling_over = self.state.serving() && self.state.broadcast().is_none();
        if is_rolling_over && self.zab.declines_for_disk(self.me, self.state) {
            return self.step_down(ElectionReason::DiskStalled);
        }
        if self.state.disk_health == DiskHealth::Stalled
            && let Some(broadcast) = self.state.broadcast()
        {
            let durable = self.state.durable;
            let saved = (durable.current_epoch == broadcast.epoch).then_some(durable.last_zxid);
            let may_be_faster = |peer: &ServerId| {
                self.is_unreachable(*peer) || broadcast.acked.get(peer).copied() > saved
            };
            let voters = self.voter_config().voters();
            let is_overtaken = self.is_quorum(&voters.iter().filter(may_be_faster).collect());
            mutant!(self.hooks, is_overtaken = declines_for_disk());
            if is_overtaken {
                return self.step_down(ElectionReason::DiskStalled);
            }
        }
        self.check_own_disk()
    }

    /// Leader: restarts [`Timer::Commit`] if a proposal is waiting for its commit. A sole voter has
    /// no such timer, because no other server could do better.
    pub(crate) fn expect_commit(&mut self) {
        if self.awaits_commit() && !self.is_quorum_with_me(&ServerSet::EMPTY) {
            self.set_timer(Timer::Commit);
        }
    }

    /// Leader: steps down because no quorum has saved its oldest proposal in time. It keeps waiting
    /// while a voter that has fallen behind receives the data that it lacks.
    pub(crate) fn on_commit_timeout(&mut self) -> StepOutcome {
        if !self.awaits_commit() || self.is_quorum_with_me(&ServerSet::EMPTY) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let broadcast = self.broadcast();
        let committed = self.state.committed;
        let acked = |id: ServerId| {
            if id == self.me {
                Some(self.state.durable.last_zxid)
            } else {
                broadcast.acked.get(&id).copied()
            }
        };
        let mut receivers = self.transfer_peers().iter();
        if receivers.any(|peer| acked(peer) < Some(committed)) {
            self.set_timer(Timer::Commit);
            return StepOutcome::Handled;
        }
        let voters = self.voter_config().voters();
        let late = voters.iter().filter(|id| acked(*id) <= Some(committed));
        self.step_down(ElectionReason::CannotCommit(late.collect()))
    }

    /// Returns whether this server is an established leader with an uncommitted proposal.
    fn awaits_commit(&self) -> bool {
        let broadcast = self.state.broadcast();
        broadcast.is_some_and(|broadcast| broadcast.established)
            && self.state.committed < self.state.storage.history.last_zxid()
    }
}
