//! The leader's record of each learner's progress, and the log that it keeps for learners.
//!
//! A learner with a hung disk still repeats its last Ack on every heartbeat, so contact does not
//! prove health. The leader therefore tracks whether each learner's Acks *advance*:
//!
//! | the learner is | condition | the leader sends |
//! | --- | --- | --- |
//! | inactive | no contact for `peer_timeout`, or no link | nothing |
//! | synchronizing | no Ack in this epoch | one synchronization step per report |
//! | streaming | its Acks advance, or it lacks nothing | every proposal and commit |
//! | stalled | no new Ack for `stall_timeout` | heartbeats, and the ranges that it fetches |
//!
//! A stalled learner streams again as soon as it acknowledges anything new. The record affects only
//! which messages the leader sends and how much log it keeps, so safety does not depend on it.
//!
//! Spec: `spec/protocol/broadcast.md`. Departs from ZooKeeper: D135 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::extensions::recovering::NOT_CAUGHT_UP;
use crate::handler::BroadcastHandler;
use crate::history::{History, Payload, Snapshot, retained};
use crate::outcome::{Ignored, StepOutcome};
use crate::state::{Progress, Role, State};
use crate::status::PeerRole;
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use std::time::Duration;

impl<P: Payload> State<P> {
    /// Returns this leader's healthy learners. They are streaming and are not waiting for a DIFF or
    /// a snapshot. The set is empty in any other role.
    pub fn learners(&self) -> ServerSet {
        let is_synchronized = |peer: &ServerId| self.progress(*peer).sync_target.is_none();
        self.streaming().iter().filter(is_synchronized).collect()
    }

    /// Returns the learners to which this leader sends every proposal and commit. They are active,
    /// have acknowledged the epoch, and are not stalled.
    pub fn streaming(&self) -> ServerSet {
        let (Some(leader), Some(broadcast)) = (self.leading(), self.broadcast()) else {
            return ServerSet::EMPTY;
        };
        let mut streaming = broadcast.synchronized().intersection(&leader.active);
        for (peer, progress) in &broadcast.progress {
            if progress.is_stalled {
                streaming.remove(*peer);
            }
        }
        streaming
    }

    /// Returns whether missed transactions still wait to be sent to a learner.
    ///
    /// New transactions must not overtake them. They would take the bandwidth that the learner
    /// needs to catch up, and it would discard them once its buffer for early messages is full.
    pub(crate) fn has_unsent_backlog(&self, peer: ServerId) -> bool {
        let progress = self.progress(peer);
        progress.may_return || progress.backlog.is_some_and(|it| it.has_unsent)
    }

    /// Returns this leader's record of a learner, or the default if it has none.
    pub fn progress(&self, peer: ServerId) -> Progress {
        let progress = self.broadcast().and_then(|it| it.progress.get(&peer));
        progress.copied().unwrap_or_default()
    }

    /// Returns the servers with which this server exchanges transactions and histories. The runtime
    /// may drop the messages that it has queued for any other server.
    pub fn partners(&self) -> ServerSet {
        match &self.role {
            Role::Looking => ServerSet::EMPTY,
            Role::Following(follower) => ServerSet::of(follower.leader),
            // A rejected peer still receives NewEpoch, because its history may have been replaced.
            Role::Leading(leader) => leader.active.union(&self.rejected_peers()),
        }
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the maximum size in bytes of the transactions up to `snapshot` that a leader keeps
    /// for its learners.
    ///
    /// The limit includes the size of the snapshot. A learner can catch up only if its link is
    /// faster than the writes. In that case, fewer bytes are written during the transfer of a
    /// snapshot than the snapshot has, so one snapshot is always enough.
    pub fn learner_log_limit(&self, snapshot: &Snapshot<P::Snapshot>) -> usize {
        let size = P::snapshot_weight(&snapshot.state);
        self.config.learner_log_bytes.saturating_add(size)
    }
}

/// The leader's updates of the record. Without flow control the record stays empty.
impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Counts a learner as active. If the leader had dropped it, sends it what it missed.
    pub(crate) fn activate(&mut self, peer: ServerId) {
        let has_returned = self.record_return(peer);
        if self.leader().active.contains(peer) && !has_returned {
            return;
        }
        self.active_mut().insert(peer);
        self.bring_up_to_date(peer);
    }

    /// Keeps the log for an active learner whose link has failed, until its peer timer fires. A
    /// compaction during a short outage would otherwise cost the transfer of a snapshot.
    pub(crate) fn expect_return(&mut self, peer: ServerId) {
        if self.leader().active.contains(peer) {
            self.update_progress(peer, |it| {
                it.may_return = true;
                it.backlog = None;
            });
        }
    }

    /// Records that a learner accepts transactions. Returns whether its link had failed before.
    pub(crate) fn record_return(&mut self, peer: ServerId) -> bool {
        let was_absent = self.state.progress(peer).may_return;
        if was_absent {
            self.update_progress(peer, |it| it.may_return = false);
        }
        was_absent
    }

    /// Records that a learner has acknowledged `zxid`, which it had not acknowledged before.
    pub(crate) fn record_advance(&mut self, peer: ServerId, zxid: Zxid) {
        self.update_progress(peer, |progress| {
            *progress = Progress {
                sync_target: progress.sync_target.filter(|target| *target > zxid),
                catch_up_target: progress.catch_up_target,
                backlog: progress.backlog,
                may_return: progress.may_return,
                ..Progress::default()
            };
        });
    }

    /// Returns whether a recovering voter catches up by acknowledging `zxid`.
    ///
    /// The target does not move. While clients keep writing, a learner that is slower than the
    /// quorum may never reach the latest commit point.
    pub(crate) fn catches_up(&mut self, peer: ServerId, zxid: Zxid) -> bool {
        if self.broadcast().recovering.get(&peer) != Some(&NOT_CAUGHT_UP) {
            return false;
        }
        let target = self.state.progress(peer).catch_up_target;
        let target = target.unwrap_or(self.state.committed);
        let remaining = (zxid < target).then_some(target);
        self.update_progress(peer, |progress| progress.catch_up_target = remaining);
        remaining.is_none()
    }

    /// Records that the leader has sent a learner a DIFF or snapshot that ends at `target`.
    pub(crate) fn record_sync(&mut self, peer: ServerId, target: Zxid) {
        if self.broadcast().acked.get(&peer) >= Some(&target) {
            return; // The leader has responded to a delayed report.
        }
        // Any of the messages that the leader has sent may be the one that arrives, so the oldest
        // target stays.
        self.update_progress(peer, |progress| {
            progress.sync_target = Some(progress.sync_target.map_or(target, |old| old.min(target)));
        });
    }

    /// Counts a heartbeat for each synchronized, active learner, and detects those that have
    /// stalled.
    pub(crate) fn detect_stalls(&mut self) {
        let config = &self.zab.config;
        let Some(flow) = config.flow_control else {
            return;
        };
        let synchronized = self.broadcast().synchronized();
        for peer in synchronized.intersection(&self.leader().active).iter() {
            let is_behind = self.broadcast().acked[&peer] < self.last_for(peer);
            self.update_progress(peer, |progress| {
                if !is_behind {
                    progress.idle = Duration::ZERO;
                } else if !progress.is_stalled {
                    progress.idle += config.heartbeat;
                }
                progress.is_stalled = progress.idle > flow.stall_timeout;
            });
        }
    }

    pub(crate) fn update_progress(&mut self, peer: ServerId, update: impl FnOnce(&mut Progress)) {
        if self.zab.config.flow_control.is_some() {
            update(self.broadcast_mut().progress.entry(peer).or_default());
        }
    }
}

/// Log compaction, in any role.
impl<P: Payload> Step<'_, '_, P> {
    /// Stores the service's snapshot and drops older transactions, except for the last
    /// `Config::retain`. A leader also keeps those that its learners need, up to a limit.
    pub(crate) fn on_snapshot(&mut self, snapshot: Snapshot<P::Snapshot>) -> StepOutcome {
        let config = &self.zab.config;
        let history = &self.state.storage.history;
        // A snapshot records one membership, so it cannot be taken during a reconfiguration.
        let voters = self.zab.voter_config_at(self.state, snapshot.zxid);
        let is_usable = snapshot.zxid > history.snapshot().zxid
            && snapshot.zxid <= self.state.committed
            && voters.next.is_none()
            && history.contains(snapshot.zxid);
        if !is_usable {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let latest = history.newest_first(snapshot.zxid);
        let retain = retained::<P>(latest, config.retain, config.retain_bytes);
        let keep_after = self.oldest_needed(&snapshot);
        let keep_after = keep_after.min(self.oldest_for_transfers(&snapshot));

        let history = &mut self.storage_mut().history;
        history.compact(snapshot, retain, keep_after);
        let start = history.start();
        if let Some(broadcast) = self.state.to_mut().broadcast_mut() {
            for progress in broadcast.progress.values_mut() {
                // This learner needs another snapshot, which then becomes its target.
                progress.sync_target.take_if(|target| *target < start);
            }
        }
        self.save();
        StepOutcome::Handled
    }

    /// Returns the zxid after which the log must be kept for a peer that receives a snapshot.
    ///
    /// That transfer continues if its sender steps down. This server may then lead, and needs the
    /// transactions that follow the transfer. They are useless if they exceed a new snapshot.
    fn oldest_for_transfers(&self, snapshot: &Snapshot<P::Snapshot>) -> Zxid {
        let history = &self.state.storage.history;
        let is_awaited = self.state.statuses().any(|(_, it)| {
            matches!(it.role, PeerRole::Following(_))
                && !it.is_serving
                && it.facts.history.last_zxid < history.start()
        });
        let is_useful = |after: &Zxid| {
            let limit = P::snapshot_weight(&snapshot.state);
            is_awaited && fits(history, *after, snapshot.zxid, limit)
        };
        let mut starts = [history.start(), history.snapshot().zxid].into_iter();
        starts.find(is_useful).unwrap_or(snapshot.zxid)
    }

    /// Returns the zxid after which the log must be kept for learners when `snapshot` is stored.
    ///
    /// A learner whose transactions exceed the limit gets none of them, because it needs a snapshot
    /// even if only the first one is missing.
    fn oldest_needed(&self, snapshot: &Snapshot<P::Snapshot>) -> Zxid {
        let (Some(leader), Some(broadcast)) = (self.state.leading(), self.state.broadcast()) else {
            return snapshot.zxid;
        };
        let history = &self.state.storage.history;
        let limit = self.zab.learner_log_limit(snapshot);
        let acked = broadcast.acked.iter().filter_map(|(peer, zxid)| {
            if leader.active.contains(*peer) {
                return Some((*zxid, limit));
            }
            // A learner that returns should receive the snapshot if that is smaller than the log.
            let may_return = self.state.progress(*peer).may_return;
            may_return.then(|| (*zxid, P::snapshot_weight(&snapshot.state)))
        });
        // The target of an inactive learner counts too. A learner sends nothing while it saves a
        // snapshot, which can take longer than the peer timeout.
        let targets = broadcast.progress.values().filter_map(|it| it.sync_target);

        let needed = acked.chain(targets.map(|target| (target, limit)));
        let fitting = needed.filter(|(after, limit)| fits(history, *after, snapshot.zxid, *limit));
        fitting
            .map(|(after, _)| after)
            .min()
            .unwrap_or(snapshot.zxid)
    }
}

/// Returns whether `history` has all transactions after `after`, and those up to `end` have at most
/// `limit` bytes.
pub(crate) fn fits<P: Payload>(history: &History<P>, after: Zxid, end: Zxid, limit: usize) -> bool {
    let mut needed = history.after(after).take_while(|entry| entry.zxid <= end);
    let left = needed.try_fold(limit, |left, entry| left.checked_sub(P::weight(&entry.txn)));
    after >= history.start() && left.is_some()
}
