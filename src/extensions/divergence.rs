//! Rejection of peers whose histories have diverged.
//!
//! Synchronization normally truncates a learner's history to match the leader's. If the
//! [`lineage`](crate::lineage) shows that this could discard acknowledged writes, the two servers
//! reject each other instead. Neither votes for, follows or counts the other, and both report the
//! divergence so that an operator can decide which data to keep. A rejected peer is readmitted when
//! its history changes.
//!
//! A third server may not know of the rejection, and may vote for either of the two. A server
//! therefore declines leadership if the voters that it has not rejected are not a quorum.
//!
//! Spec: `spec/extensions/lineage.md`.

use crate::config::Elections;
use crate::history::lineage::{HistoryId, Reason};
use crate::history::{Divergence, Lineage, Payload, StateSummary};
use crate::message::{Contact, Message, NewEpoch, Rejection};
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Diverged, Role, Stage, State};
use crate::step::Step;
use crate::vote::Vote;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, EpochId, Round, ServerId, Zxid};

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
        match storage.lineage.last() {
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
        }
    }

    /// Compares this server's history with a peer's, and checks that the less recent one may be
    /// truncated to match the other.
    pub(crate) fn check_compatible(
        &self,
        peer: StateSummary,
        lineage: &Lineage,
    ) -> Result<(), Divergence> {
        let ours = self.state.storage.history_id();
        let last = peer.last_zxid;
        let theirs = HistoryId { lineage, last };
        // A learner receives transactions before it adopts their epoch. After an interrupted
        // synchronization, its history is therefore more recent than its current epoch suggests.
        let log_position =
            |it: StateSummary| (it.current_epoch.max(it.last_zxid.epoch()), it.last_zxid);
        if log_position(peer) >= log_position(self.state.summary()) {
            ours.may_follow(theirs, self.known_committed())
        } else {
            theirs.may_follow(ours, Zxid::ZERO)
        }
    }

    /// Learner: checks that this server's history may be truncated to match the history of a leader
    /// with this lineage.
    pub(crate) fn check_truncation(&self, lineage: &Lineage) -> Result<(), Divergence> {
        // The leader's last zxid is unknown, so assume that its current epoch has any number of
        // transactions.
        let ours = self.state.storage.history_id();
        let last = Zxid(u64::MAX);
        ours.may_follow(HistoryId { lineage, last }, self.known_committed())
    }

    /// Returns the highest zxid that this server knows to be committed. A server that wrote its
    /// last transaction as the sole voter has committed its entire history.
    pub(crate) fn known_committed(&self) -> Zxid {
        let storage = &self.state.storage;
        let last = storage.end();
        let record = storage.lineage.epoch_of(last);
        let was_sole_voter = record.is_some_and(|record| record.voters == ServerSet::of(self.me));
        if was_sole_voter && !storage.history.has_membership() {
            last
        } else {
            self.state.committed
        }
    }
}

impl<P: Payload> State<P> {
    /// Returns the peers whose histories have diverged from this server's.
    pub(crate) fn rejected_peers(&self) -> ServerSet {
        self.diverged.keys().copied().collect()
    }

    /// Returns whether `contact` shows that a rejected peer no longer has its transactions. Such a
    /// peer is not a candidate, so no vote can show the change.
    pub(crate) fn is_reset(&self, contact: Contact) -> bool {
        let rejected = self.diverged.get(&contact.peer);
        !contact.has_data && rejected.is_some_and(|it| it.summary.last_zxid > Zxid::ZERO)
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
        self.send_rejection(peer, epoch, divergence.clone());
        self.exclude(peer, summary, divergence)
    }

    /// Ignores a vote for a rejected `candidate`. If the candidate itself has sent the vote,
    /// repeats the rejection, which the candidate may have missed or lost in a restart.
    pub(crate) fn on_vote_for_rejected(&mut self, peer: ServerId, candidate: ServerId) {
        if peer == candidate {
            let divergence = self.state.diverged[&peer].divergence.clone();
            self.send_rejection(peer, self.state.storage.accepted_epoch, divergence);
        }
    }

    fn send_rejection(&mut self, peer: ServerId, epoch: Epoch, divergence: Divergence) {
        let own = self.state.summary();
        let rejection = Rejection {
            epoch,
            current_epoch: own.current_epoch,
            last_zxid: own.last_zxid,
            divergence,
        };
        self.send(peer, Message::Reject(rejection));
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
            // A delayed rejection may concern a history that this server no longer has.
            Role::Looking(_) => {
                let Divergence { last, other, .. } = rejection.divergence;
                self.zab.config.elections == Elections::Held
                    && [last, other].contains(&self.state.summary().last_zxid)
            }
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

    /// Records that `peer` has diverged, and steps down if the current role depends on it.
    fn exclude(
        &mut self,
        peer: ServerId,
        summary: StateSummary,
        divergence: Divergence,
    ) -> StepOutcome {
        let before = self.candidacy();
        let state = self.state.to_mut();
        let diverged = Diverged {
            divergence,
            summary,
            round: state.role.round(),
        };
        state.diverged.insert(peer, diverged);
        let needs_peer = match &mut state.role {
            Role::Looking(election) => {
                let round = election.round;
                let candidate = election.vote.leader;
                if candidate == peer || self.candidacy() != before {
                    self.look_for_leader(round);
                }
                false
            }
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
                // The timeout of a rejected peer has no effect, so check the quorum here.
                self.zab.is_isolated(self.me, self.state) || (was_active && self.has_lost_quorum())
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
            self.readmit(peer);
        }
    }

    /// Forgets the rejection of `peer`, which may make this server a candidate again.
    pub(crate) fn readmit(&mut self, peer: ServerId) {
        let before = self.candidacy();
        self.state.to_mut().diverged.remove(&peer);
        if let Role::Looking(election) = &self.state.role
            && self.candidacy() != before
        {
            self.look_for_leader(election.round);
        }
    }

    /// Returns whether `leader` remains rejected. A leader that has a quorum in a later round is
    /// readmitted, because its history may have changed. Discovery then compares the histories
    /// again. Another leader could step down before that, and win this server's vote again.
    pub(crate) fn still_rejects_leader(
        &mut self,
        leader: ServerId,
        round: Round,
        has_quorum: bool,
    ) -> bool {
        match self.state.diverged.get(&leader) {
            None => false,
            Some(diverged) if has_quorum && diverged.round < round => {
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
