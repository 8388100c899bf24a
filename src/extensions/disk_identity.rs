//! Disk identity: a replaced server that returns with its old disk does not count as its successor.
//!
//! The old disk appears intact, but it lacks what its successor has promised and acknowledged under
//! the same server id. Together with a lagging server, it could form a quorum that loses committed
//! transactions. Therefore:
//!
//! 1. The leader records the disk of each server that joins it in the [`DiskTable`].
//! 2. A learner saves a changed table before any transaction that was proposed after the change. A
//!    successor [counts](super::recovering) only once such a transaction is committed without it,
//!    so every later discovery selects a history whose table has the change.
//! 3. A disk that differs from the table counts neither in discovery nor for a commit. Its server
//!    marks it as wiped, and can then recover like a server with an empty disk.
//! 4. A server that starts from another server's directory gives it a new id, which differs even
//!    from a table without an entry for that server.
//! 5. A server gives up its disk only while it reaches the voters through which it can recover. It
//!    may merely have a wrong id, and the ensemble may need that disk under the right one.
//!
//! Spec: `spec/extensions/lineage.md`. Departs from ZooKeeper: D52 in `spec/deviations.toml`.

use crate::config::Elections;
use crate::handler::{BroadcastHandler, Handler, Leads, LearnerHandler};
use crate::history::{DiskId, DiskState, DiskTable, Payload, StateSummary, VoterConfig};
use crate::initial_history::Plan;
use crate::message::{DiskReplaced, Message};
use crate::outcome::{Ignored, StepOutcome};
use crate::state::{Report, State};
use crate::status::Status;
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};

/// The disk of a server that could take part in a discovery.
#[derive(Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) server: ServerId,
    pub(crate) id: DiskId,
    pub(crate) state: DiskState,
    pub(crate) history: StateSummary,
}

/// Returns the servers among `disks` that discovery must not count, because `table` has another
/// disk for them.
pub(crate) fn replaced_disks(
    disks: &[Disk],
    table: &DiskTable,
    config: VoterConfig<'_>,
) -> ServerSet {
    let voters = config.voters();
    let history_of = |voter| Some(disks.iter().find(|disk| disk.server == voter)?.history);
    // An operator may have copied one data directory to all voters. A disk whose successor has
    // counted cannot be among them, because it lacks a transaction that another voter has. A voter
    // that is a quorum alone has no such witness.
    let first = voters.iter().next().and_then(history_of);
    let has_witness = |voter| !config.is_quorum(&ServerSet::of(voter));
    if first.is_some()
        && voters
            .iter()
            .all(|it| history_of(it) == first && has_witness(it))
    {
        return ServerSet::EMPTY;
    }
    // A disk that has never adopted an epoch is a successor. The rules for empty disks apply to it.
    let used = disks
        .iter()
        .filter(|disk| disk.history.current_epoch > Epoch(0));
    let replaced = used.filter(|disk| table.is_replaced(disk.server, disk.id));
    replaced.map(|disk| disk.server).collect()
}

impl<P: Payload> State<P> {
    /// Describes the disk of the server `me`, which has this state.
    pub(crate) fn own_disk(&self, me: ServerId) -> Disk {
        Disk {
            server: me,
            id: self.storage.disk_id,
            state: self.storage.disk_state,
            history: self.summary(),
        }
    }

    /// Returns the table that this leader must send with the transactions that follow `after`.
    pub(crate) fn disks_to_send(&self, after: Zxid) -> Option<DiskTable> {
        let has_changed = after <= self.broadcast()?.disks_changed_after?;
        has_changed.then(|| self.storage.lineage.disks().clone())
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Changes the id of this disk at startup if its own table records it for another server. The
    /// next save stores the id, and a promise or the mark as wiped needs such a save.
    pub(crate) fn identify_disk(&mut self) {
        let storage = &self.state.storage;
        let table = storage.lineage.disks();
        let id = storage.disk_id;
        if id == DiskId::NONE || table.get(self.me) == Some(id) {
            return;
        }
        let related = Vec::from_iter(table.iter().filter(|(_, disk)| disk.has_origin_of(id)));
        self.storage_mut().disk_id = match related[..] {
            // A forced recovery has discarded the table.
            [] if table.iter().next().is_none() => DiskId::new(id.0),
            // The directory is back at its server, and has not joined under another one.
            [(server, recorded)] if server == self.me => recorded,
            _ if related.iter().all(|(_, disk)| *disk != id) => id,
            _ => id.for_copy(storage.incarnation),
        };
    }
}

/// The leader's side.
impl<P: Payload, R: Leads> Handler<'_, '_, '_, P, R> {
    /// Records the disk of a server, and returns whether the table has changed. The next proposal
    /// saves the change, and nothing relies on it before that.
    ///
    /// A replaced disk must be durably marked as wiped first. Otherwise it would count again after
    /// a crash, without having recovered.
    pub(crate) fn record_disk(&mut self, server: ServerId, disk: DiskId) -> bool {
        let disks = self.state.storage.lineage.disks();
        if disk == DiskId::NONE || disks.get(server) == Some(disk) {
            return false;
        }
        let disks = disks.iter().chain([(server, disk)]).collect();
        self.adopt_disks(Some(disks));
        true
    }

    /// Records the disks with which an epoch starts, and returns the recovering voters.
    pub(crate) fn record_disks(
        &mut self,
        start: Plan,
        reports: &VecMap<ServerId, Report<P>>,
    ) -> ServerSet {
        self.record_disk(self.me, self.state.storage.disk_id);
        let mut recovering = start.recovering;
        for (&peer, report) in reports {
            if start.counted.contains(peer) {
                self.record_disk(peer, report.disk_id);
            } else if !report.has_all_promises() && self.is_voter(peer) {
                // The plan covers only the servers that have promised the epoch.
                recovering.insert(peer);
            }
        }
        recovering
    }
}

impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Records the disk of a learner that reports in a running epoch.
    ///
    /// # Errors
    /// Rejects a replaced disk that is not marked as wiped, and returns the outcome.
    pub(crate) fn admit_disk(
        &mut self,
        peer: ServerId,
        report: &Report<P>,
    ) -> Result<(), StepOutcome> {
        if report.has_all_promises() && self.is_replaced(peer, report.disk_id) {
            return Err(self.reject_disk(peer, report.disk_id));
        }
        if self.record_disk(peer, report.disk_id) {
            self.broadcast_mut().disks_changed_after = Some(self.state.storage.history.last_zxid());
        }
        self.check_for_lost_disk(peer, report);
        Ok(())
    }

    /// Responds to a report or an acknowledgement from a replaced disk.
    pub(crate) fn reject_disk(&mut self, peer: ServerId, disk: DiskId) -> StepOutcome {
        let notice = DiskReplaced {
            epoch: self.broadcast().epoch,
            disk_id: disk,
            last_zxid: self.state.storage.history.last_zxid(),
        };
        self.send(peer, Message::DiskReplaced(notice));
        StepOutcome::Ignored(Ignored::ReplacedDisk)
    }

    /// Drops the Acks of `peer` if it returns with another disk. The Acks of the recorded disk must
    /// not let that disk serve.
    pub(crate) fn forget_replaced_acks(&mut self, peer: ServerId, disk: DiskId) {
        if self.is_replaced(peer, disk) {
            self.broadcast_mut().acked.remove(&peer);
        }
    }
}

/// The learner's side.
impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Returns whether the leader of `epoch` had this disk in its table when it proposed a
    /// transaction after `zxid`. A notice from before that proposal must not undo the recovery.
    fn is_recorded_after(&self, epoch: Epoch, zxid: Zxid) -> bool {
        let storage = &self.state.storage;
        storage.current_epoch == epoch
            && storage.history.last_zxid() > zxid
            && !self.is_replaced(self.me, storage.disk_id)
    }

    /// Rule 5: returns whether this server has the statuses of a quorum of the other voters of
    /// `leader`, or of all of them. Links would not show that, because each end assumes for a while
    /// that they work. An external election has no statuses, so the result is then true.
    fn can_recover(&self, leader: ServerId) -> bool {
        let is_reached = |status: &Status| {
            let voters = status.facts.voter_info.voter_config();
            let others = voters.voters().difference(&ServerSet::of(self.me));
            let reached = self.state.peers_with(|peer, _| others.contains(peer));
            voters.is_quorum(&reached) || reached == others
        };
        self.zab.config.elections == Elections::External
            || self.state.status_of(leader).is_some_and(is_reached)
    }

    /// Marks this disk as wiped, and reports that to the leader. The leader repeats its notice
    /// until it has the report.
    pub(crate) fn on_disk_replaced(&mut self, peer: ServerId, notice: DiskReplaced) -> StepOutcome {
        let applies = self.state.following() == Some(peer)
            && self.state.epoch() == Some(notice.epoch)
            && notice.disk_id == self.state.storage.disk_id
            && !self.is_recorded_after(notice.epoch, notice.last_zxid);
        if !applies {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        if self.state.storage.disk_state != DiskState::Wiped && !self.can_recover(peer) {
            return StepOutcome::Ignored(Ignored::NoQuorumForRecovery);
        }
        self.mark_disk_wiped();
        self.report_wiped_disk(notice.epoch);
        StepOutcome::Handled
    }
}

/// The operations of both sides.
impl<P: Payload, R> Handler<'_, '_, '_, P, R> {
    /// Returns whether this server's table has another disk than `disk` for `server`.
    pub(crate) fn is_replaced(&self, server: ServerId, disk: DiskId) -> bool {
        self.state.storage.lineage.disks().is_replaced(server, disk)
    }

    /// Replaces the table, if there is a new one. The caller must save it.
    pub(crate) fn adopt_disks(&mut self, disks: Option<DiskTable>) {
        if let Some(disks) = disks {
            let storage = self.storage_mut();
            storage.lineage = storage.lineage.with_disks(disks);
        }
    }

    /// Records that this disk may lack promises of its server.
    pub(crate) fn mark_disk_wiped(&mut self) {
        if self.state.storage.disk_state != DiskState::Wiped {
            self.storage_mut().disk_state = DiskState::Wiped;
            self.save();
        }
    }
}
