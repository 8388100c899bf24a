//! Rejection of peers whose histories have diverged.
//!
//! Synchronization normally truncates a learner's history to match the leader's. If the
//! [`lineage`](crate::lineage) shows that this could discard acknowledged writes, the two servers
//! reject each other instead. Neither votes for, follows or counts the other, and both report the
//! divergence so that an operator can decide which data to keep. A rejected peer is readmitted when
//! its history changes.
//!
//! A server lists the rejected peers among its [vetoes](super::consultation), so neither of the two
//! is a candidate if it needs the other.
//!
//! Spec: `spec/extensions/lineage.md`.

use crate::config::Elections;
use crate::handler::{LeaderHandler, LearnerHandler};
use crate::history::lineage::{HistoryId, Reason};
use crate::history::{Divergence, Lineage, Payload, StateSummary};
use crate::message::{AckEpoch, Message, NewEpoch, Rejection};
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Diverged, Role, Stage, State};
use crate::status::{PeerRole, Status};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};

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

    /// Learner: checks that a serving leader belongs to this server's ensemble. The proposal of an
    /// ensemble's first epoch cannot show that, because it describes the history before that epoch.
    pub(crate) fn check_ensemble_of(&self, leader: ServerId) -> Result<(), Divergence> {
        let storage = &self.state.storage;
        if let Some(status) = self.state.status_of(leader).filter(|it| it.is_serving)
            && let Some((ours, theirs)) = storage.ensemble().zip(status.facts.ensemble)
            && ours != theirs
        {
            return Err(Divergence {
                reason: Reason::OtherEnsemble(ours, theirs),
                common: Zxid::ZERO,
                last: storage.end(),
                other: status.facts.history.last_zxid,
            });
        }
        Ok(())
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

    /// Returns the highest zxid that this server knows to be committed. A server that is a quorum
    /// by itself has committed its entire history.
    pub(crate) fn known_committed(&self) -> Zxid {
        let storage = &self.state.storage;
        if storage.has_membership() && self.is_quorum_with_me(&ServerSet::EMPTY) {
            storage.end()
        } else {
            self.state.committed.max(self.state.evidently_committed())
        }
    }
}

impl<P: Payload> State<P> {
    /// Returns the peers whose histories have diverged from this server's.
    pub(crate) fn rejected_peers(&self) -> ServerSet {
        self.diverged.keys().copied().collect()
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
        self.exclude(peer, epoch, summary, divergence)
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

    /// Handles a peer's notice that the two histories have diverged.
    pub(crate) fn on_rejection(&mut self, peer: ServerId, rejection: Rejection) -> StepOutcome {
        let is_current = match &self.state.role {
            // A delayed rejection may concern a history that this server no longer has.
            Role::Looking => {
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
        self.exclude(peer, rejection.epoch, summary, rejection.divergence)
    }

    /// Records that `peer` has diverged, and steps down if the current role depends on it.
    fn exclude(
        &mut self,
        peer: ServerId,
        epoch: Epoch,
        summary: StateSummary,
        divergence: Divergence,
    ) -> StepOutcome {
        // A leader may only have proposed `epoch`, and establish it later with other data.
        let status = self.state.status_of(peer);
        let epoch = status.map_or(epoch, |it| epoch.min(it.facts.history.current_epoch));
        let state = self.state.to_mut();
        let diverged = Diverged {
            divergence,
            summary,
            epoch,
        };
        state.diverged.insert(peer, diverged);
        let needs_peer = match &mut state.role {
            Role::Looking => false,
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
                let others = self.zab.possible_supporters(self.me, self.state);
                !self.is_quorum_with_me(&others) || (was_active && self.has_lost_quorum())
            }
        };
        if needs_peer {
            return self.step_down(ElectionReason::Diverged(peer));
        }
        StepOutcome::Handled
    }

    /// Readmits a rejected peer if its status shows that its history may have changed. Discovery
    /// then compares the histories again. Otherwise repeats the rejection in an election, if the
    /// peer has missed it or has restarted.
    pub(crate) fn review_rejection(&mut self, peer: ServerId, status: &Status) {
        let Some(diverged) = self.state.diverged.get(&peer) else {
            return;
        };
        let history = status.facts.history;
        let has_changed = match status.role {
            PeerRole::Looking(_) => history != diverged.summary,
            PeerRole::Following(leader) => {
                status.is_serving && self.state.serving() && self.state.following() == Some(leader)
            }
            PeerRole::Leading { .. } => status.is_serving && history.current_epoch > diverged.epoch,
        };
        let both_look = status.leader(peer).is_none() && matches!(self.state.role, Role::Looking);
        if has_changed {
            self.state.to_mut().diverged.remove(&peer);
        } else if both_look && !status.vetoes.contains(self.me) {
            self.send_rejection(peer, diverged.epoch, diverged.divergence.clone());
        }
    }
}

impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Responds to the proposal of an epoch whose number it has adopted from another
    /// leader. It cannot join, so it only reports that it makes no promise.
    ///
    /// This is no divergence yet, because several leaders may propose the same number. If this
    /// leader does start the epoch, it responds with NewLeader, which the learner then rejects.
    pub(crate) fn decline_epoch(&mut self, leader: ServerId, proposal: &NewEpoch) -> StepOutcome {
        if self.state.pending.is_empty() {
            let report = AckEpoch {
                proposer: proposal.id.incarnation,
                ..self.report_without_promise(proposal.epoch)
            };
            self.send(leader, Message::AckEpoch(report));
        }
        StepOutcome::Ignored(Ignored::StaleEpoch)
    }

    /// Rejects the leader during synchronization.
    pub(crate) fn reject_leader(
        self,
        leader: ServerId,
        epoch: Epoch,
        divergence: Divergence,
    ) -> StepOutcome {
        let summary = StateSummary {
            current_epoch: epoch,
            last_zxid: divergence.other,
        };
        self.into_step().reject(leader, epoch, summary, divergence)
    }
}

impl<P: Payload> LeaderHandler<'_, '_, '_, P> {
    /// Readmits `peer`, which has just reported a compatible history, if it was rejected.
    pub(crate) fn readmit_learner(&mut self, peer: ServerId) {
        if self.state.diverged.contains_key(&peer) {
            self.diverged_mut().remove(&peer);
            self.active_mut().insert(peer);
        }
    }
}

#[cfg(test)]
mod tests;
