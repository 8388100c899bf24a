//! Phase 2, synchronization: the leader brings each learner to the initial history of the epoch.
//!
//! | paper | action | function |
//! | --- | --- | --- |
//! | l.2.1 | The leader sends the initial history and NEWLEADER. | `synchronize` |
//! | f.2.1 | The learner adopts the history and the epoch. | `adopt_history`, `adopt_epoch` |
//! | l.2.2 | The leader commits when a quorum has acknowledged. | `advance_commit` |
//! | f.2.2 | The learner delivers the initial history. | `deliver` |
//!
//! The last two steps use the same cumulative Ack and Commit as [broadcast](crate::broadcast), so
//! their functions are in that module.
//!
//! The paper sends the whole history, and the learner adopts history and epoch atomically. Like
//! ZooKeeper, we send only a [`Difference`], and the learner saves twice. **It must save the
//! history before the current epoch.** Otherwise a crash could leave the new epoch with an old
//! history. That server could win the next discovery, and committed transactions would be lost.
//!
//! Spec: `spec/protocol/synchronization.md`.

use crate::actor::Timer;
use crate::extensions::recovering::NOT_CAUGHT_UP;
use crate::handler::{BroadcastHandler, Handler, LeaderHandler, LearnerHandler};
use crate::history::{Difference, DiskState, EpochRecord, History, Lineage, Payload};
use crate::message::{Message, NewLeader, SyncStep};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Broadcast, Report, Stage};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};

/// The start of synchronization.
impl<P: Payload> LeaderHandler<'_, '_, '_, P> {
    /// Makes the leader's history the initial history of `epoch`, and adopts the epoch. The first
    /// leader also stores the membership of its configuration file.
    pub(crate) fn begin_synchronization(
        &mut self,
        epoch: Epoch,
        recovering: ServerSet,
        incarnations: VecMap<ServerId, u64>,
    ) {
        let storage = &self.state.storage;
        let initial = storage.history.last_zxid();
        let record = EpochRecord {
            epoch,
            id: storage.epoch_id(self.me),
            after: initial,
        };
        self.leader_mut().stage = Stage::Broadcast(Broadcast {
            epoch,
            initial,
            acked: VecMap::new(),
            progress: VecMap::new(),
            recovering: recovering.iter().map(|id| (id, NOT_CAUGHT_UP)).collect(),
            incarnations,
            disks_changed_after: None,
            unconfirmed: ServerSet::EMPTY,
            established: false,
        });
        let is_recovering = recovering.contains(self.me);
        let storage = &self.state.storage;
        let membership = storage.initial_membership(&self.zab.config.membership);
        let whole = storage.lineage.begin(record);
        let whole = whole.with_initial_membership(membership.clone());
        let lineage = whole.newest(self.zab.config.remembered_epochs);
        let storage = self.storage_mut();
        storage.lineage = lineage;
        if is_recovering {
            storage.disk_state = DiskState::Wiped;
        }
        // If the leader adopted a learner's history, it has already requested that save. Saves
        // become durable in order, so the history is durable before the epoch.
        storage.current_epoch = epoch;
        self.save();
    }
}

/// The leader's side of synchronization.
impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Step l.2.1: sends the next step toward the initial history, followed by NewLeader, to a
    /// learner whose history ends at `last`.
    ///
    /// The learner reports again after each step, and the leader computes the next step from that
    /// report. It keeps the transactions that the learner will need after the step.
    ///
    /// Departs from ZooKeeper: D07, D08 in `spec/deviations.toml`.
    pub(crate) fn synchronize(&mut self, peer: ServerId, last: Zxid) {
        mutant!(
            self.hooks,
            return skip_synchronization(self.for_hook(), peer)
        );
        let last_zxid = self.send_difference(peer, last);
        let new_leader = NewLeader {
            epoch: self.broadcast().epoch,
            last_zxid,
            lineage: self.state.storage.lineage.clone(),
            counts: self.state.counts_toward_quorum(peer),
        };
        self.send(peer, Message::NewLeader(new_leader));
    }

    /// Sends a DIFF, TRUNC or SNAP if a history that ends at `last` needs one. Returns the zxid at
    /// which that history must end before the learner adopts the epoch.
    fn send_difference(&mut self, peer: ServerId, last: Zxid) -> Zxid {
        let Broadcast { epoch, initial, .. } = *self.broadcast();
        let history = &self.state.storage.history;

        // A snapshot from this epoch may already have taken the learner past the initial history.
        let is_prefix = history.contains(last);
        mutant!(self.hooks, is_prefix = leader_has_zxid(history, last));
        let mut last_zxid = initial.max(if is_prefix { last } else { Zxid::ZERO });

        // A snapshot can be old. With the committed log, it stays useful to a later leader, which
        // may have compacted more. Only flow control keeps the log that follows a transfer.
        let needs_snapshot = last < history.start();
        let end = if needs_snapshot && self.zab.config.flow_control.is_some() {
            initial.max(self.state.committed)
        } else {
            initial
        };
        let step = history.difference(last, end);
        mutant!(self.hooks, step = sync_step(self.state, last, initial));
        // A learner repeats its report while a long step is in transit. Another copy would only
        // delay it.
        let is_congested = self.state.congested.contains(peer);
        if let Some(mut step) = step {
            match &mut step {
                Difference::Diff { .. } => {}
                // Transactions after the initial history are sent later, as proposals.
                Difference::Trunc { to, .. } => *to = initial.min(*to),
                Difference::Snap { snapshot, .. } => last_zxid = end.max(snapshot.zxid),
            }
            let sync = SyncStep {
                epoch,
                step,
                lineage: self.state.storage.lineage.clone(),
            };
            if !is_congested {
                self.send(peer, Message::Sync(sync));
            }
        }
        if !is_congested {
            self.record_sync(peer, last_zxid);
        }
        last_zxid
    }

    /// Step l.3.3: synchronizes a learner that reports its history after discovery.
    pub(crate) fn on_late_report(mut self, peer: ServerId, report: &Report<P>) -> StepOutcome {
        if let Err(outcome) = self.admit_disk(peer, report) {
            return outcome;
        }
        self.activate(peer);
        if !self.state.counts_toward_quorum(peer) && self.has_lost_quorum() {
            // No commit could readmit this voter, but the next discovery may count it.
            return self.step_down(ElectionReason::QuorumLost(peer));
        }
        mutant!(
            self.hooks,
            late_report_received(self.for_hook(), peer, report.last_zxid)
        );
        self.synchronize(peer, report.last_zxid);
        StepOutcome::Handled
    }
}

/// The learner's side of synchronization.
impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Applies a DIFF, TRUNC or SNAP to the history, if that is safe.
    ///
    /// Departs from ZooKeeper: D09 in `spec/deviations.toml`.
    pub(crate) fn on_sync(mut self, peer: ServerId, sync: SyncStep<P>) -> StepOutcome {
        let epoch = sync.epoch;
        let step = sync.step;
        let lineage = sync.lineage;
        if !self.follows_in(peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        let last = self.state.storage.history.last_zxid();
        let current_epoch = self.state.storage.current_epoch;
        // Once the learner has adopted the epoch, a delayed step could remove transactions that it
        // has acknowledged. The only safe step is a snapshot beyond its whole history. The leader
        // sends one when it has compacted the transactions that the learner lacks.
        let is_ahead = matches!(&step, Difference::Snap { snapshot, .. } if snapshot.zxid > last);
        if current_epoch > epoch || (current_epoch == epoch && !is_ahead) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.set_timer(Timer::Peer(peer));
        if current_epoch == epoch && self.is_disk_behind() {
            return StepOutcome::Ignored(Ignored::DiskBehind);
        }
        if let Err(divergence) = self.check_truncation(&lineage) {
            return self.reject_leader(peer, epoch, divergence);
        }
        let own = &self.state.storage.history;
        let Some(history) = own.apply(&step, self.state.committed) else {
            // The step does not start where this history ends, or it is malformed or would remove a
            // committed transaction.
            return StepOutcome::Ignored(Ignored::Gap);
        };
        if history.last_zxid().epoch() > epoch {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        if history.last_zxid() == last {
            // Two histories with the same last zxid are equal.
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.adopt_history(epoch, history, lineage);
        StepOutcome::Handled
    }

    /// Step f.2.1, first half: saves the leader's history. The learner reports it when it is
    /// durable.
    fn adopt_history(&mut self, epoch: Epoch, history: History<P>, lineage: Lineage) {
        let current_epoch = self.state.storage.current_epoch;
        // The lineage includes the record of this epoch only after the epoch is adopted.
        self.storage_mut().lineage = if current_epoch == epoch {
            lineage
        } else {
            lineage.up_to(history.last_zxid())
        };
        self.replace_history(epoch, history);
        // The next AckEpoch must not return to the leader what the leader has just sent.
        let summary = self.state.summary();
        let follower = self.follower_mut();
        follower.leader_summary = follower.leader_summary.max(summary);
        if current_epoch == epoch {
            self.on_snapshot_received();
        }
        self.report_progress();
    }

    /// Adopts the epoch if the history is complete.
    pub(crate) fn on_new_leader(mut self, peer: ServerId, new_leader: NewLeader) -> StepOutcome {
        let NewLeader {
            epoch,
            last_zxid,
            lineage,
            counts,
        } = new_leader;
        if peer == self.follower().leader
            && let Some(record) = lineage.last()
            && let Err(divergence) = self.check_epoch_id(epoch, record.id, last_zxid)
        {
            return self.reject_leader(peer, epoch, divergence);
        }
        if !self.follows_in(peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        self.set_timer(Timer::Peer(peer));
        if self.state.storage.current_epoch >= epoch {
            // NewLeader is a response to our own report, so `counts` refers to our present disk.
            // See `on_commit_while_recovering`.
            let is_wiped = self.state.storage.disk_state == DiskState::Wiped;
            if counts && is_wiped && self.state.serving() {
                self.mark_disk_intact();
                return StepOutcome::Handled;
            }
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // NewLeader may overtake the Sync before it, or more steps may be needed.
        let is_complete = self.reported_summary().last_zxid == last_zxid;
        mutant!(
            self.hooks,
            is_complete = history_is_complete(self.state, last_zxid)
        );
        if !is_complete {
            // The leader may need longer than initLimit to prepare a large snapshot.
            self.set_timer(Timer::Establish);
            return StepOutcome::Ignored(Ignored::Gap);
        }
        if let Err(divergence) = self.check_truncation(&lineage) {
            return self.reject_leader(peer, epoch, divergence);
        }
        self.update_disk_state(counts);
        self.adopt_epoch(epoch, lineage);
        mutant!(self.hooks, epoch_adopted(self.for_hook(), peer, last_zxid));
        self.report_progress();
        StepOutcome::Handled
    }

    /// Step f.2.1, second half: saves the current epoch. The learner sends Ack when it is durable.
    fn adopt_epoch(&mut self, epoch: Epoch, lineage: Lineage) {
        let storage = self.storage_mut();
        storage.current_epoch = epoch;
        storage.lineage = lineage;
        self.save_synchronized();
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Returns whether this server follows `leader` in `epoch`.
    fn follows_in(&self, leader: ServerId, epoch: Epoch) -> bool {
        let follower = self.state.follower();
        follower.is_some_and(|follower| follower.leader == leader && follower.epoch == Some(epoch))
    }

    /// Returns whether this server follows `leader` in `epoch` and has adopted that epoch.
    pub fn is_synchronized(&self, leader: ServerId, epoch: Epoch) -> bool {
        self.follows_in(leader, epoch) && self.state.storage.current_epoch == epoch
    }
}

impl<P: Payload, R> Handler<'_, '_, '_, P, R> {
    /// Replaces and saves the history. A leader also uses this to adopt a learner's history.
    ///
    /// # Panics
    /// Panics if `history` lacks a committed transaction. [`History::apply`] never returns such a
    /// history, and stopping is better than losing an acknowledged write.
    pub(crate) fn replace_history(&mut self, epoch: Epoch, history: History<P>) {
        let committed = self.state.committed;
        let last = history.last_zxid();
        let keeps_committed = history.covers(committed) && committed <= last;
        mutant!(self.hooks, keeps_committed = assertion());
        assert!(
            keeps_committed,
            "a history that ends at {last} would lose the committed transaction {committed}"
        );

        // A snapshot contains only committed transactions.
        self.set_committed(committed.max(history.snapshot().zxid));
        let old = std::mem::replace(&mut self.storage_mut().history, history);
        mutant!(self.hooks, history_replaced(self.for_hook(), old, epoch));
        self.save_synchronized();
    }

    fn save_synchronized(&mut self) {
        mutant!(self.hooks, return skip_sync_save());
        self.save();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestServer, at};

    #[test]
    #[should_panic(expected = "would lose the committed transaction")]
    fn replacing_a_committed_transaction_panics() {
        let mut server = TestServer::new();
        let mut step = server.step();
        step.follow(ServerId(2));
        let mut learner = step.as_learner().unwrap();
        learner.replace_history(Epoch(1), History::default());
        learner.set_committed(at(1));
        learner.replace_history(Epoch(1), History::default());
    }
}
