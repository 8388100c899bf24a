//! Repair: a server restores the unreadable parts of its history from its peers.
//!
//! A server must not continue with the readable prefix of a corrupt history. It may have
//! acknowledged the rest, and together with a lagging server it would elect a leader that lacks
//! committed transactions. It cannot simply wait for a leader either, because all histories may be
//! corrupt. Therefore:
//!
//! 1. **A repairing server takes part in no phase.** To the protocol, it is still down.
//! 2. It asks its peers for the missing parts. Any peer responds, even one that has gaps itself.
//!    Two histories that share a transaction are equal up to it, so one copy is enough.
//! 3. It discards a part only if the history of a later epoch lacks it, or if no quorum has logged it
//!    in its own epoch, and none ever will.
//! 4. It saves the history when it is complete. If no peer has more, it saves the parts that it has
//!    received, so that an operator who accepts the loss keeps them.
//!
//! The goals are those of "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan and
//! others, FAST 2018). There, a server with gaps can be elected, and the leader directs the repair.
//! Here the four phases never see a gap. Fetching also needs no quorum, so it works even if the
//! unreadable part contains the membership.
//!
//! Spec: `spec/extensions/repair.md`. Departs from ZooKeeper: D281 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::history::lineage::HistoryId;
use crate::history::{
    Difference, DiskId, Entry, EpochRecord, Gap, Payload, Run, StateSummary, Storage,
};
use crate::message::{Message, RepairRequest, RepairResponse};
use crate::outcome::{Ignored, StepOutcome};
use crate::state::{Repair, State};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{EpochId, ServerId, Zxid};
use std::time::Duration;

impl<P: Payload> State<P> {
    /// Returns the progress of the repair, or `None` if the durable history is complete.
    pub fn repair(&self) -> Option<&Repair<P>> {
        self.repair.as_deref()
    }

    /// Returns the peers whose statuses report a corrupt history.
    pub fn corrupt_peers(&self) -> ServerSet {
        self.peers_with(|_, status| status.facts.is_corrupt)
    }
}

impl<P: Payload> Repair<P> {
    /// Returns the parts of the history that are still missing.
    pub fn gaps(&self) -> Vec<Gap> {
        self.storage.gaps()
    }

    /// Returns whether all `servers` except `me` have responded that they have no missing part.
    fn has_exhausted(&self, me: ServerId, servers: &ServerSet) -> bool {
        let mut peers = servers.iter().filter(|peer| *peer != me);
        peers.all(|peer| self.without_copy.contains_key(&peer))
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the transactions that may be committed, but of which no voter and no connected peer
    /// has a copy. Returns `None` if nothing is lost, if one of those servers has not responded, or
    /// if the received parts are not durable yet.
    ///
    /// The result is only a report. The server `me` keeps asking, because a copy may return.
    pub fn lost(&self, me: ServerId, state: &State<P>) -> Option<Vec<Gap>> {
        let repair = state.repair()?;
        let voters = repair.storage.voter_config(&self.config.membership);
        let peers = voters.voters().union(&state.links().unwrap_or_default());
        let is_durable = !repair.has_unsaved_parts && state.pending.is_empty();
        if !is_durable || !repair.has_exhausted(me, &peers) {
            return None;
        }
        // Nothing is committed beyond a zxid that a quorum has never passed.
        let is_limit = |limit: &Zxid| {
            let behind = repair.without_copy.iter().filter(|(_, it)| *it <= limit);
            voters.is_quorum(&behind.map(|(peer, _)| *peer).collect())
        };
        let limit = repair.without_copy.values().copied().filter(is_limit).min();
        let lost = gaps_up_to(&repair.gaps(), limit.unwrap_or(repair.storage.end()));
        (!lost.is_empty()).then_some(lost)
    }
}

/// The repairing server's side.
impl<P: Payload> Step<'_, '_, P> {
    /// Starts the repair if recovery has found corruption.
    pub(crate) fn begin_repair(&mut self) {
        if self.state.storage.corruption.is_some() {
            let repair = Repair {
                storage: self.state.storage.clone(),
                asked: self.me,
                response_wait: Duration::ZERO,
                without_copy: VecMap::new(),
                behind: ServerSet::EMPTY,
                has_unsaved_parts: false,
            };
            self.state.to_mut().repair = Some(Box::new(repair));
        }
    }

    /// Repeats the last request, or asks the next peer if the last one has nothing or does not
    /// respond. If several peers were asked at once, each of them could send a snapshot.
    pub(crate) fn advance_repair(&mut self) {
        let Some(repair) = self.unfinished_repair() else {
            return;
        };
        let mut peers = self.repair_sources(repair);
        peers.remove(self.me);
        // A transfer that this server sends makes its link congested.
        let incoming = self.state.transferring.difference(&self.state.congested);
        if !peers.intersection(&incoming).is_empty() {
            return;
        }
        let asked = repair.asked;
        let wait = repair
            .response_wait
            .saturating_sub(self.zab.config.heartbeat);
        let next = peers.iter().find(|peer| *peer > asked);
        if peers.contains(asked) && !wait.is_zero() {
            self.repair_mut().response_wait = wait;
            self.request_repair(asked);
        } else if let Some(peer) = next.or(peers.iter().next()) {
            self.repair_mut().asked = peer;
            self.await_response();
            self.request_repair(peer);
        }
    }

    fn await_response(&mut self) {
        let flow = self.zab.config.flow_control;
        self.repair_mut().response_wait = flow.map(|it| it.stall_timeout).unwrap_or_default();
    }

    /// Returns the connected peers, or all members if the runtime does not report links.
    fn repair_sources(&self, repair: &Repair<P>) -> ServerSet {
        self.state
            .links()
            .unwrap_or_else(|| self.known_members(repair))
    }

    fn known_members(&self, repair: &Repair<P>) -> ServerSet {
        let config = repair.storage.voter_config(&self.zab.config.membership);
        config.voters().union(&config.observers())
    }

    fn request_repair(&mut self, peer: ServerId) {
        let committed = self.known_committed();
        let request = RepairRequest::of(&self.repair_mut().storage, committed);
        self.send(peer, Message::RepairRequest(request));
    }

    /// Applies a peer's response. Then asks the same peer for more, or saves the complete history.
    pub(crate) fn on_repair_response(
        &mut self,
        peer: ServerId,
        response: RepairResponse<P>,
    ) -> StepOutcome {
        let Some(repair) = self.unfinished_repair() else {
            return StepOutcome::Ignored(Ignored::Duplicate);
        };
        let is_asked = repair.asked == peer;
        if let Some(storage) = response.apply_to(&repair.storage, self.known_committed()) {
            if storage.corruption.is_none() {
                self.complete_repair(storage);
                return StepOutcome::Handled;
            }
            let repair = self.repair_mut();
            repair.storage = storage;
            repair.without_copy = VecMap::new();
            repair.has_unsaved_parts = true;
            if is_asked {
                self.await_response();
            }
            if !response.has_more {
                self.request_repair(peer);
            }
            return StepOutcome::Handled;
        }
        let end = repair.storage.end();
        let is_behind = match response.step {
            None => false,
            // This step repeats the end, so the peer has sent it after this server had logged that
            // transaction and had restarted. An earlier response would prove nothing.
            Some(Difference::Trunc { from, .. }) if from == end => {
                self.has_never_passed_prefix(peer, &response, &repair.storage)
                    && self.has_left_epoch(peer, &response, &repair.storage)
            }
            Some(_) => return StepOutcome::Ignored(Ignored::Duplicate),
        };
        // The peer may have logged more than the common zxid, because a lineage can lack epochs. A
        // peer that has lost its disk may have acknowledged anything.
        let last = response.history.last_zxid;
        let logged = if response.has_all_promises {
            repair.storage.floor(last).unwrap_or(last)
        } else {
            end
        };
        let repair = self.repair_mut();
        repair.without_copy.insert(peer, logged);
        if is_asked {
            repair.response_wait = Duration::ZERO;
        }
        if is_behind {
            repair.behind.insert(peer);
        }
        match self.without_uncommitted_tail() {
            Some(storage) => self.complete_repair(storage),
            None => self.save_received_parts(),
        }
        StepOutcome::Handled
    }

    /// Returns whether `response` shows that `peer` has not acknowledged the first transaction that
    /// `own` lacks.
    fn has_never_passed_prefix(
        &self,
        peer: ServerId,
        response: &RepairResponse<P>,
        own: &Storage<P>,
    ) -> bool {
        let disk = self.state.status_of(peer).map(|it| it.facts.disk_id);
        if disk.is_none() && own.disk_id != DiskId::NONE {
            return false; // Only the peer's status shows from which disk it responds.
        }
        let is_same_disk = own
            .lineage
            .disks()
            .get(peer)
            .map_or(!disk.is_some_and(|it| it.needs_entry()), |it| {
                Some(it) == disk
            });
        is_same_disk
            && response.has_all_promises
            && own
                .floor(response.history.last_zxid)
                .is_some_and(|it| it <= own.history.last_zxid())
            && response
                .history_id()
                .may_follow(own.history_id(), Zxid::ZERO)
                .is_ok()
    }

    /// Returns whether `peer` cannot acknowledge the tail of `own` in its epoch after sending
    /// `response`. Either the leader of that epoch has stopped, or `peer` has accepted a later one.
    fn has_left_epoch(
        &self,
        peer: ServerId,
        response: &RepairResponse<P>,
        own: &Storage<P>,
    ) -> bool {
        epoch_of_tail(own).is_some_and(|it| {
            [self.me, peer].contains(&it.id.leader) || response.accepted_epoch > own.current_epoch
        })
    }

    /// Returns the readable prefix, if no member has the next transaction and its leader has not
    /// committed it. With an even number of voters, the servers that lack that transaction can
    /// prevent its commit, and still be too few to start the epoch that would truncate it.
    fn without_uncommitted_tail(&self) -> Option<Storage<P>> {
        let repair = self.state.repair()?;
        let own = &repair.storage;
        epoch_of_tail(own)?;
        let config = own.voter_config(&self.zab.config.membership);
        let mut memberships = config.memberships();
        let is_uncommitted =
            memberships.all(|it| !it.is_quorum(&it.voters.difference(&repair.behind)));
        let servers = self
            .known_members(repair)
            .union(&self.repair_sources(repair));
        if !is_uncommitted || !repair.has_exhausted(self.me, &servers) {
            return None;
        }
        let mut storage = own.clone();
        storage.discard_after(own.history.last_zxid());
        // As after a TRUNC, the server must never return to the epoch.
        storage.accepted_epoch = own.accepted_epoch.max(own.current_epoch.next()?);
        Some(storage)
    }

    /// Adds the received parts to the durable history, if no connected peer has more. The epochs
    /// and the end stay as they are, so this save is as safe as a disk that has lost fewer records.
    fn save_received_parts(&mut self) {
        let Some(repair) = self.state.repair().filter(|it| it.has_unsaved_parts) else {
            return;
        };
        if !repair.has_exhausted(self.me, &self.repair_sources(repair)) {
            return;
        }
        let mut storage = self.state.storage.clone();
        let snapshot = repair.storage.history.snapshot();
        if snapshot.zxid > storage.history.last_zxid() {
            storage.restore_snapshot(snapshot.clone().into());
        }
        storage.fill_gaps(repair.storage.intact_runs());
        self.repair_mut().has_unsaved_parts = false;
        self.save_repair(storage);
    }

    fn complete_repair(&mut self, storage: Storage<P>) {
        self.repair_mut().storage = storage.clone();
        self.save_repair(storage);
    }

    fn save_repair(&mut self, storage: Storage<P>) {
        let state = self.state.to_mut();
        state.committed = storage.history.snapshot().zxid;
        state.storage = storage;
        self.save();
    }

    /// Joins the election if the complete history is durable.
    pub(crate) fn on_repair_saved(&mut self) -> StepOutcome {
        if self.unfinished_repair().is_none() && self.state.pending.is_empty() {
            self.state.to_mut().repair = None;
        }
        StepOutcome::Handled
    }

    fn unfinished_repair(&self) -> Option<&Repair<P>> {
        self.state
            .repair()
            .filter(|it| it.storage.corruption.is_some())
    }

    fn repair_mut(&mut self) -> &mut Repair<P> {
        let repair = self.state.to_mut().repair.as_mut();
        repair.expect("a repair must be running")
    }
}

/// The peer's side, which changes no state.
impl<P: Payload> Step<'_, '_, P> {
    /// Responds with the steps that shrink the gaps of `peer`, if this server has any.
    pub(crate) fn on_repair_request(
        &mut self,
        peer: ServerId,
        request: RepairRequest,
    ) -> StepOutcome {
        let repair = self.state.repair();
        let storage = repair.map_or(&self.state.storage, |repair| &repair.storage);
        let mut response = RepairResponse {
            accepted_epoch: storage.accepted_epoch,
            history: storage.summary(),
            lineage: storage.lineage.clone(),
            has_all_promises: storage.disk_state.has_all_promises(storage.current_epoch),
            common: request.last_in_common(storage),
            step: None,
            has_more: false,
        };
        let mut diffs = self.missing_entries(storage, &gaps_up_to(&request.gaps, response.common));
        let mut later = diffs.split_off(diffs.len().min(1));
        let steps = [
            self.missing_snapshot(storage, &request),
            diffs.pop(),
            truncation(storage, request.history.last_zxid),
        ];
        let mut steps = steps.into_iter().flatten();
        // A TRUNC that is not allowed by itself may still show that a tail is uncommitted.
        // The requester relies on a later accepted epoch, so a crash must not revoke it.
        let is_binding = storage.accepted_epoch <= request.history.current_epoch
            || (self.state.pending.is_empty()
                && self.state.storage.accepted_epoch > request.history.current_epoch);
        let is_evidence =
            |step: &Difference<P>| is_binding && matches!(step, Difference::Trunc { .. });
        response.step = steps.find(|step| request.allows(&response, step) || is_evidence(step));
        let is_diff = matches!(response.step, Some(Difference::Diff { .. }));
        later.retain(|step| is_diff && request.allows(&response, step));
        for next in later {
            let earlier = RepairResponse {
                step: response.step.replace(next),
                has_more: true,
                ..response.clone()
            };
            self.send(peer, Message::RepairResponse(Box::new(earlier)));
        }
        self.send(peer, Message::RepairResponse(Box::new(response)));
        StepOutcome::Handled
    }

    /// Returns a SNAP if `storage` has compacted the first missing transaction.
    fn missing_snapshot(
        &self,
        storage: &Storage<P>,
        request: &RepairRequest,
    ) -> Option<Difference<P>> {
        let history = &storage.history;
        let is_compacted = request.gaps.first()?.after < history.start();
        is_compacted.then(|| history.up_to_snapshot())
    }

    /// Returns a DIFF for each intact run of `storage` that reaches into `gaps`, so that the gaps do
    /// not need a round trip each. Their total is at most one window. Without flow control,
    /// there is only one batch.
    fn missing_entries(&self, storage: &Storage<P>, gaps: &[Gap]) -> Vec<Difference<P>> {
        let config = &self.zab.config;
        let window = config.flow_control.map(|flow| flow.window_bytes);
        let max_bytes = window.unwrap_or(config.max_batch_bytes);
        let end = gaps.last().map_or(Zxid::ZERO, |gap| gap.through);
        let mut bytes = 0;
        let diffs = storage.intact_runs().filter_map(|run| {
            let gap = gaps.iter().find(|gap| gap.through > run.after)?;
            let later = run.entries.skip(run.count_up_to(gap.after));
            let fitting = later.iter().take_while(|entry| {
                let fits = entry.zxid <= end && bytes < max_bytes;
                bytes += P::weight(&entry.txn) * usize::from(fits);
                fits
            });
            let entries = Vec::from_iter(fitting.cloned());
            let after = gap.after.max(run.after);
            (!entries.is_empty()).then_some(Difference::Diff { after, entries })
        });
        diffs.take(window.map_or(1, |_| usize::MAX)).collect()
    }
}

impl RepairRequest {
    fn of<P: Payload>(storage: &Storage<P>, committed: Zxid) -> Self {
        Self {
            history: storage.summary(),
            lineage: storage.lineage.clone(),
            committed: committed.max(storage.history.snapshot().zxid),
            gaps: storage.gaps(),
        }
    }

    /// Returns whether the repairing server may apply `step`, which comes from the history that
    /// `source` describes.
    fn allows<P: Payload>(&self, source: &RepairResponse<P>, step: &Difference<P>) -> bool {
        let own = self.history_id();
        let other = source.history_id();
        let is_shared = |zxid| zxid <= source.common && own.may_share(other, source.common);
        let may_follow = own.may_follow(other, self.committed).is_ok();
        match step {
            Difference::Diff { after, entries } => last_of(*after, entries).is_some_and(|last| {
                let has_first = |gap: &Gap| gap.after <= *after && entries[0].zxid <= gap.through;
                is_shared(last) && self.gaps.iter().any(has_first)
            }),
            // A snapshot is committed. If it is beyond the corrupt history, it therefore includes
            // every transaction of that history that can ever be committed. Otherwise that history
            // includes it, even if the lineages no longer have a common epoch.
            Difference::Snap { snapshot, .. } => {
                let zxid = snapshot.zxid;
                let is_needed = self.gaps.first().is_some_and(|gap| gap.after < zxid);
                is_needed && (own.may_share(other, zxid) || (zxid > own.last && may_follow))
            }
            // An epoch starts with everything that earlier epochs can commit. Within one epoch, a
            // shorter history proves nothing, because its server may only be lagging.
            Difference::Trunc { from, to } => {
                let epoch = |it: StateSummary| it.current_epoch.max(it.last_zxid.epoch());
                let is_later = epoch(source.history) > epoch(self.history);
                let applies = *from == own.last && (self.committed..*from).contains(to);
                applies && is_later && source.has_all_promises && may_follow
            }
        }
    }

    /// Returns the last zxid that is known to be in both the corrupt history and `storage`.
    fn last_in_common<P: Payload>(&self, storage: &Storage<P>) -> Zxid {
        let own = self.history_id();
        let epoch_ends = self.lineage.records().iter().map(|record| record.after);
        let gap_ends = self.gaps.iter().flat_map(|gap| [gap.after, gap.through]);
        let epoch_ends = epoch_ends.filter(|zxid| *zxid < own.last);
        let known = epoch_ends.chain(gap_ends).chain([own.last]);
        let shared = |zxid: Zxid| storage.floor(zxid).filter(|it| it.epoch() == zxid.epoch());
        let mut candidates = Vec::from_iter(known.filter_map(shared));
        candidates.sort_unstable();
        let is_common = |zxid: &Zxid| own.may_share(storage.history_id(), *zxid);
        candidates.into_iter().rfind(is_common).unwrap_or_default()
    }

    fn history_id(&self) -> HistoryId<'_> {
        HistoryId {
            lineage: &self.lineage,
            last: self.history.last_zxid,
        }
    }
}

impl<P: Payload> RepairResponse<P> {
    /// Returns the result of applying the step to a corrupt storage, or `None` if it does not
    /// apply. The response may be for an earlier request, so this checks all conditions again.
    fn apply_to(&self, corrupt: &Storage<P>, committed: Zxid) -> Option<Storage<P>> {
        let mut source = self.clone();
        let step = source.step.take()?;
        if corrupt.floor(source.common) != Some(source.common) {
            source.common = Zxid::ZERO;
        }
        if !RepairRequest::of(corrupt, committed).allows(&source, &step) {
            return None;
        }
        let mut storage = corrupt.clone();
        match step {
            Difference::Diff { after, entries } => {
                let entries = entries.into();
                storage.fill_gaps([Run { after, entries }]);
            }
            Difference::Snap { snapshot, .. } => {
                let zxid = snapshot.zxid;
                if zxid < corrupt.end() && corrupt.floor(zxid).is_some_and(|it| it != zxid) {
                    return None; // The readable records contradict the snapshot.
                }
                storage.restore_snapshot(snapshot);
            }
            // The history before the epoch of the end is committed, so the peer's later epoch has
            // the same one. This history thus has `to`, even if no record shows that.
            Difference::Trunc { to, .. } => storage.discard_after(corrupt.floor(to).unwrap_or(to)),
        }
        if storage.end() > corrupt.end() {
            storage.lineage = self.lineage.up_to(storage.end());
        }
        if storage.end() != corrupt.end() {
            // The history may now contradict a leader of the server's current epoch. As in a
            // synchronization, the server must never return to that leader.
            storage.accepted_epoch = storage.accepted_epoch.max(self.accepted_epoch);
        }
        (storage.end().epoch() <= storage.accepted_epoch).then_some(storage)
    }

    fn history_id(&self) -> HistoryId<'_> {
        HistoryId {
            lineage: &self.lineage,
            last: self.history.last_zxid,
        }
    }
}

/// Returns the current epoch, if its leader is known and has proposed everything after the prefix.
/// Only that leader can then have counted this server's acknowledgement of those transactions.
fn epoch_of_tail<P: Payload>(own: &Storage<P>) -> Option<&EpochRecord> {
    let prefix = own.history.last_zxid();
    own.lineage
        .last()
        .filter(|it| it.epoch == own.current_epoch && it.after <= prefix && it.id != EpochId::NONE)
}

/// Returns the TRUNC that brings a history that ends at `from` toward that of `storage`.
fn truncation<P: Payload>(storage: &Storage<P>, from: Zxid) -> Option<Difference<P>> {
    let to = storage.floor(from)?;
    Some(Difference::Trunc { from, to })
}

/// Returns the parts of `gaps` that do not exceed `limit`.
fn gaps_up_to(gaps: &[Gap], limit: Zxid) -> Vec<Gap> {
    let begun = gaps.iter().filter(|gap| gap.after < limit);
    let clipped = begun.map(|gap| Gap {
        after: gap.after,
        through: gap.through.min(limit),
    });
    clipped.collect()
}

/// Returns the last zxid of `entries`, or `None` if they are empty or do not ascend from `after`.
fn last_of<T>(after: Zxid, entries: &[Entry<T>]) -> Option<Zxid> {
    let mut zxids = entries.iter().map(|entry| entry.zxid);
    let last = zxids.try_fold(after, |previous, zxid| (zxid > previous).then_some(zxid));
    last.filter(|last| *last > after)
}

#[cfg(test)]
mod tests;
