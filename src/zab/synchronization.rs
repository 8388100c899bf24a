//! Phase 2, synchronization: every learner is brought to the initial history of the epoch.
//!
//! Spec: `spec/3-synchronization.md`. What it must never do: make the current epoch durable before
//! the history that belongs to it, acknowledge before both are, or remove what is committed.

use super::recovering::BEHIND;
use super::{
    Broadcast, Difference, DiskState, Divergence, History, Ignored, Lineage, Message, Out,
    StepOutcome,
};
use super::{EpochRecord, Payload, Stage, State, StateSummary, Zab, send};
use std::borrow::Cow;
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Leader: the history is the initial history of `epoch`; take over the epoch.
    pub(super) fn begin_synchronization(
        &self,
        me: ServerId,
        s: &mut State<P>,
        epoch: Epoch,
        recovering: ServerSet,
        incarnations: BTreeMap<ServerId, u64>,
        o: &mut Out<P>,
    ) {
        let term = EpochRecord {
            epoch,
            id: s.storage.epoch_id(me),
            after: s.storage.history.last_zxid(),
            voters: match s.storage.history.has_membership() {
                true => ServerSet::EMPTY,
                false => self.voter_config(s).voters(),
            },
        };
        let initial = s.storage.history.last_zxid();
        let Some(leader) = s.leading_mut() else {
            return;
        };
        leader.stage = Stage::Broadcast(Broadcast {
            epoch,
            initial,
            acked: BTreeMap::new(),
            recovering: recovering.iter().map(|sid| (sid, BEHIND)).collect(),
            incarnations,
            established: false,
        });
        s.storage.lineage = s.storage.lineage.begin(term);
        if recovering.contains(me) {
            s.storage.disk_state = DiskState::Wiped;
        }
        // The history was handed over before, and saves become durable in order.
        s.storage.current_epoch = epoch;
        self.save(s, o);
    }

    /// Leader: a learner's history ends at `last`; send it the next step towards the initial
    /// history. A function of the epoch and of what the learner reports alone, so sending it twice says
    /// nothing new.
    ///
    /// Departs from ZooKeeper: D07, D08 in `spec/deviations.toml`.
    pub(super) fn synchronize(&self, s: &State<P>, peer: ServerId, last: Zxid, o: &mut Out<P>) {
        let Some(&Broadcast { epoch, initial, .. }) = s.broadcast() else {
            return;
        };
        let history = &s.storage.history;
        let mut end = initial;
        if self.variant_holds(history.contains(last), history, last) {
            end = initial.max(last); // An earlier snapshot of this epoch may have brought it there.
        }
        let step = self.variant_step(history.difference(last, initial), s, last, initial);
        if let Some(mut step) = step {
            match &mut step {
                // What comes after the initial history is sent as proposals.
                Difference::Trunc { to, .. } => *to = initial.min(*to),
                Difference::Diff { .. } => {}
                Difference::Snap { snapshot, .. } => end = initial.max(snapshot.zxid),
            }
            let lineage = s.storage.lineage.clone();
            let sync = Message::Sync(crate::SyncStep {
                epoch,
                step,
                lineage,
            });
            send(peer, sync, o);
        }
        let new_leader = Message::NewLeader(crate::NewLeader {
            epoch,
            last_zxid: end,
            lineage: s.storage.lineage.clone(),
            counts: self.counts(s, peer),
        });
        send(peer, new_leader, o);
    }

    /// Learner: a step towards the leader's history.
    ///
    /// Departs from ZooKeeper: D09 in `spec/deviations.toml`.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_sync(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        step: Difference<P>,
        lineage: &Lineage,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if !self.follows_in(s, peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        // A server that has the initial history already takes a snapshot ahead of all that it has:
        // the leader of its epoch does not keep what lies between. Its history is a prefix of the
        // leader's, and a snapshot is committed.
        let ahead = matches!(&step, Difference::Snap { snapshot, .. }
            if snapshot.zxid > s.storage.history.last_zxid());
        let current = s.storage.current_epoch;
        if current > epoch || (current == epoch && !ahead) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.restart_peer_timer(peer, o);
        if let Err(divergence) = self.may_be_cut(me, s, lineage) {
            return self.refuse_leader(me, s, peer, epoch, divergence, o);
        }
        let Some(history) = s.storage.history.apply(&step, s.committed) else {
            return StepOutcome::Ignored(Ignored::Gap); // It does not start where this history ends.
        };
        if history.last_zxid().epoch() > epoch {
            return StepOutcome::Ignored(Ignored::Malformed); // Of the future.
        }
        if history.last_zxid() == s.storage.history.last_zxid() {
            return StepOutcome::Ignored(Ignored::Duplicate); // A history is identified by its last zxid.
        }
        let s = s.to_mut();
        // In an epoch that is taken over, its own term stays.
        s.storage.lineage = match s.storage.current_epoch == epoch {
            true => lineage.clone(),
            false => lineage.up_to(history.last_zxid()),
        };
        self.replace_history(s, epoch, history, o);
        // What the leader has sent it need not be told.
        let has = s.summary();
        if let Some(follower) = s.follower_mut() {
            follower.leader_summary = follower.leader_summary.max(has);
        }
        self.send_status(me, s, o);
        StepOutcome::Handled
    }

    /// Learner: if this history is the initial history of the epoch, take over the epoch.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_new_leader(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        last_zxid: Zxid,
        lineage: Lineage,
        counts: bool,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if !self.follows_in(s, peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        self.restart_peer_timer(peer, o);
        if s.storage.current_epoch >= epoch {
            // It answers a report, so it is meant for this very disk: see `on_told_to_count`.
            if counts && s.serving() && s.storage.disk_state == DiskState::Wiped {
                self.remember(s.to_mut(), o);
                return StepOutcome::Handled;
            }
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let complete = self.reported_recency(s).last_zxid == last_zxid;
        if !self.variant_complete(complete, s, last_zxid) {
            return StepOutcome::Ignored(Ignored::Gap); // Steps are missing, or still to come.
        }
        if let Err(divergence) = self.may_be_cut(me, s, &lineage) {
            return self.refuse_leader(me, s, peer, epoch, divergence, o);
        }
        let s = s.to_mut();
        s.storage.current_epoch = epoch;
        s.storage.lineage = lineage;
        if !counts {
            s.storage.disk_state = DiskState::Wiped;
        }
        self.save_synchronized(s, o);
        self.variant_took_over(peer, epoch, last_zxid, o);
        self.send_status(me, s, o);
        StepOutcome::Handled
    }

    /// Learner: this history is none that can go on with the leader's.
    pub(super) fn refuse_leader(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        divergence: Divergence,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let has = StateSummary {
            current_epoch: epoch,
            last_zxid: divergence.other,
        };
        self.refuse(me, s.to_mut(), peer, epoch, has, divergence, o)
    }

    /// Whether this server follows `peer` in `epoch`.
    pub(super) fn follows_in(&self, s: &State<P>, peer: ServerId, epoch: Epoch) -> bool {
        let follower = s.follower();
        follower.is_some_and(|follower| follower.leader == peer && follower.epoch == Some(epoch))
    }

    /// Takes over a history that holds everything committed. A snapshot in it is committed too.
    pub(super) fn replace_history(
        &self,
        s: &mut State<P>,
        epoch: Epoch,
        history: History<P>,
        o: &mut Out<P>,
    ) {
        self.assert_kept(s, &history);
        s.committed = s.committed.max(history.snapshot().zxid);
        let old = std::mem::replace(&mut s.storage.history, history);
        self.variant_replaced(s, old, epoch, o);
        self.save_synchronized(s, o);
    }

    fn save_synchronized(&self, s: &mut State<P>, o: &mut Out<P>) {
        if self.variant_saves(true) {
            self.save(s, o);
        }
    }

    /// Learner: how recent its history is.
    pub(super) fn reported_recency(&self, s: &State<P>) -> StateSummary {
        StateSummary {
            last_zxid: self.variant_end(s.storage.history.last_zxid(), s),
            ..s.summary()
        }
    }

    /// Learner: says what the leader should know of this server, as far as it is durable.
    pub(super) fn send_status(&self, me: ServerId, s: &State<P>, o: &mut Out<P>) {
        let Some(follower) = s.follower() else { return };
        match follower.epoch {
            Some(epoch) if s.storage.current_epoch < epoch => {
                self.ack_epoch(s, follower, epoch, o);
            }
            Some(epoch) if !self.is_promised_away(me, s, epoch) => {
                self.acknowledge(s, follower.leader, epoch, o);
            }
            // It has been given a vote, and its acknowledgements would count: only a later epoch can win it.
            Some(_) | None => {
                let accepted_epoch = s.storage.accepted_epoch;
                send(
                    follower.leader,
                    Message::FollowerInfo(crate::FollowerInfo { accepted_epoch }),
                    o,
                );
            }
        }
    }
}
