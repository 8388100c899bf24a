//! Rejection of peers whose histories have diverged.
//!
//! Synchronization normally truncates a learner's history to match the leader's. If the
//! [`lineage`](history::lineage) shows that this could discard acknowledged writes, the two servers
//! reject each other instead. Neither votes for, follows or counts the other, and both report the
//! divergence so that an operator can decide which data to keep. A rejected peer is readmitted when
//! its history changes.
//!
//! Spec: `spec/10-lineage.md`.

use crate::message::{Message, NewEpoch, Rejection};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Diverged, Role, Stage};
use crate::step::Step;
use crate::vote::Vote;
use history::lineage::{HistoryId, Reason};
use history::{Divergence, Lineage, Payload, StateSummary};
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Round, ServerId, Zxid};

/// Detection. Each check returns the [`Divergence`] as its error.
impl<P: Payload> Step<'_, '_, P> {
    /// Learner: checks that this server's history is compatible with a proposed epoch.
    pub(crate) fn check_proposed_epoch(&self, proposal: &NewEpoch) -> Result<(), Divergence> {
        // The proposal describes the leader's history before the epoch. A learner that already has
        // transactions of this epoch got them from this leader and needs no comparison.
        if self
            .state
            .storage
            .has_entries_of(proposal.epoch, proposal.id)
        {
            return Ok(());
        }
        self.check_compatible(proposal.summary(), &proposal.lineage)
    }

    /// Learner: responds to the proposal of an epoch whose number it has adopted from another
    /// leader. It cannot join, so it only reports that it makes no promise.
    ///
    /// This is no divergence yet, because several leaders may propose the same number. If this
    /// leader does start the epoch, it responds with NewLeader, which the learner then rejects.
    pub(crate) fn decline_epoch(&mut self, leader: ServerId, epoch: Epoch) -> StepOutcome {
        if self.state.pending.is_empty() {
            self.send(
                leader,
                Message::AckEpoch(self.report_without_promise(epoch)),
            );
        }
        StepOutcome::Ignored(Ignored::StaleEpoch)
    }

    /// Checks that a leader's epoch has the same id as this server's current epoch, if both have
    /// the same number. `leader_last` is the last zxid of that leader.
    pub(crate) fn check_epoch_id(
        &self,
        epoch: Epoch,
        id: EpochId,
        leader_last: Zxid,
    ) -> Result<(), Divergence> {
        let storage = &self.state.storage;
        let result = match storage.lineage.last() {
            Some(own)
                if storage.current_epoch == epoch && own.epoch == epoch && !own.may_have_id(id) =>
            {
                Err(Divergence {
                    reason: Reason::DuplicateEpoch(epoch),
                    common: leader_last.min(own.after),
                    last: storage.history.last_zxid(),
                    other: leader_last,
                })
            }
            _ => Ok(()),
        };
        mutant!(self.hooks, result = lineage_check());
        result
    }

    /// Compares this server's history with a peer's, and checks that the less recent one may be
    /// truncated to match the other.
    pub(crate) fn check_compatible(
        &self,
        peer: StateSummary,
        lineage: &Lineage,
    ) -> Result<(), Divergence> {
        let (ours, last) = (self.state.storage.history_id(), peer.last_zxid);
        let theirs = HistoryId { lineage, last };
        let result = if peer >= self.state.summary() {
            ours.may_follow(theirs, self.known_committed())
        } else {
            theirs.may_follow(ours, Zxid::ZERO)
        };
        mutant!(self.hooks, result = lineage_check());
        result
    }

    /// Learner: checks that this server's history may be truncated to match the history of a leader
    /// with this lineage.
    pub(crate) fn check_truncation(&self, lineage: &Lineage) -> Result<(), Divergence> {
        // The leader's last zxid is unknown, so assume that its current epoch has any number of
        // transactions.
        let (ours, last) = (self.state.storage.history_id(), Zxid(u64::MAX));
        let result = ours.may_follow(HistoryId { lineage, last }, self.known_committed());
        mutant!(self.hooks, result = lineage_check());
        result
    }

    /// Returns the highest zxid that this server knows to be committed. A server that wrote its
    /// last transaction as the sole voter has committed its entire history.
    fn known_committed(&self) -> Zxid {
        let storage = &self.state.storage;
        let last = storage.history.last_zxid();
        let record = storage.lineage.epoch_of(last);
        let was_sole_voter = record.is_some_and(|record| record.voters == ServerSet::of(self.me));
        if was_sole_voter && !storage.history.has_membership() {
            last
        } else {
            self.state.committed
        }
    }
}

/// Rejection and readmission.
impl<P: Payload> Step<'_, '_, P> {
    /// Notifies `peer` that its history, described by `summary`, has diverged, and excludes it.
    pub(crate) fn reject(
        &mut self,
        peer: ServerId,
        epoch: Epoch,
        summary: StateSummary,
        divergence: Divergence,
    ) -> StepOutcome {
        let own = self.state.summary();
        let rejection = Rejection {
            epoch,
            current_epoch: own.current_epoch,
            last_zxid: own.last_zxid,
            divergence,
        };
        self.send(peer, Message::Reject(rejection));
        self.exclude(peer, summary, divergence)
    }

    /// Learner: rejects the leader during synchronization.
    pub(crate) fn reject_leader(
        &mut self,
        leader: ServerId,
        epoch: Epoch,
        divergence: Divergence,
    ) -> StepOutcome {
        let summary = StateSummary {
            current_epoch: epoch,
            last_zxid: divergence.other,
        };
        self.reject(leader, epoch, summary, divergence)
    }

    /// Handles a peer's notice that the two histories have diverged.
    pub(crate) fn on_rejection(&mut self, peer: ServerId, rejection: Rejection) -> StepOutcome {
        let is_current = match &self.state.role {
            Role::Looking(_) => false,
            Role::Following(follower) => follower.leader == peer && !follower.serving,
            Role::Leading(leader) => leader.epoch() == Some(rejection.epoch),
        };
        if !is_current {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if self.state.diverged.contains_key(&peer) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let summary = StateSummary {
            current_epoch: rejection.current_epoch,
            last_zxid: rejection.last_zxid,
        };
        self.exclude(peer, summary, rejection.divergence)
    }

    /// Leader: handles the FollowerInfo of a rejected peer, which does not count toward a quorum.
    ///
    /// The peer may have restarted and forgotten the rejection, or its history may have been
    /// replaced. NewEpoch makes it compare the histories again. The leader proposes an epoch even
    /// if only rejected peers complete its quorum, because they would otherwise keep electing it.
    pub(crate) fn on_rejected_learner(&mut self, peer: ServerId, accepted: Epoch) -> StepOutcome {
        let leader = self.leader();
        if let Stage::Discovery { highest } = leader.stage
            && self.is_quorum_with_me(&leader.active.union(&self.rejected_peers()))
        {
            self.propose_epoch(highest.max(accepted));
            return StepOutcome::Handled;
        }
        self.announce_epoch(ServerSet::of(peer));
        StepOutcome::Ignored(Ignored::Diverged)
    }

    fn rejected_peers(&self) -> ServerSet {
        self.state.diverged.keys().copied().collect()
    }

    /// Records that `peer` has diverged, and steps down if the current role depends on it.
    fn exclude(
        &mut self,
        peer: ServerId,
        summary: StateSummary,
        divergence: Divergence,
    ) -> StepOutcome {
        let state = self.state.to_mut();
        let diverged = Diverged {
            divergence,
            summary,
            round: state.role.round(),
        };
        let is_new = state.diverged.insert(peer, diverged).is_none();
        let needs_peer = match &mut state.role {
            Role::Looking(_) => false,
            Role::Following(follower) => follower.leader == peer,
            Role::Leading(leader) => {
                let was_active = leader.active.remove(peer);
                match &mut leader.stage {
                    Stage::Discovery { .. } => {}
                    Stage::NewEpoch { reports, .. } => {
                        reports.remove(&peer);
                    }
                    Stage::Broadcast(broadcast) => {
                        broadcast.acked.remove(&peer);
                    }
                }
                let voters = self.voter_config().voters();
                // If the leader was elected in spite of an earlier rejection, stepping down could
                // repeat the same election without a pause.
                let is_futile =
                    is_new && !self.is_quorum(&voters.difference(&self.rejected_peers()));
                // The timeout of a rejected peer has no effect, so check the quorum here.
                is_futile || (was_active && self.has_lost_quorum())
            }
        };
        if needs_peer {
            return self.step_down(ElectionReason::Diverged(peer));
        }
        StepOutcome::Handled
    }

    /// Readmits a rejected peer that votes for itself with a different history than before.
    pub(crate) fn readmit_if_history_changed(&mut self, peer: ServerId, vote: &Vote) {
        if let Some(diverged) = self.state.diverged.get(&peer)
            && vote.leader == peer
            && diverged.summary != StateSummary::from(*vote)
        {
            self.state.to_mut().diverged.remove(&peer);
        }
    }

    /// Returns whether `leader` remains rejected. A leader that has won a later round is
    /// readmitted, because its history may have changed. Discovery then compares the histories
    /// again.
    pub(crate) fn still_rejects_leader(&mut self, leader: ServerId, round: Round) -> bool {
        match self.state.diverged.get(&leader) {
            None => false,
            Some(diverged) if diverged.round < round => {
                self.state.to_mut().diverged.remove(&leader);
                false
            }
            Some(_) => true,
        }
    }

    /// Leader: readmits `peer`, which has just reported a compatible history, if it was rejected.
    pub(crate) fn readmit_learner(&mut self, peer: ServerId) {
        if self.state.diverged.contains_key(&peer) {
            self.state.to_mut().diverged.remove(&peer);
            self.leader_mut().active.insert(peer);
        }
    }
}

#[cfg(test)]
mod tests;
