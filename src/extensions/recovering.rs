//! Recovering voters: servers that have lost their disks.
//!
//! A server with an empty disk may have promised epochs and acknowledged transactions before the
//! loss. If it counted toward a quorum right away, two quorums could intersect only in that server,
//! and a committed transaction could be lost. Therefore:
//!
//! 1. An epoch starts only with a quorum of servers whose disks hold all their promises. The
//!    exceptions are the first start of an ensemble (see [`bootstrap`](super::bootstrap)), a forced
//!    recovery, and intact servers that share a member with every quorum.
//! 2. The leader synchronizes a recovering voter normally, but does not count its Acks.
//! 3. The voter counts again when a transaction that was proposed after it caught up has been
//!    committed without it. An intact quorum has then followed this leader since the loss, so no
//!    lost promise can have established a later epoch.
//!
//! Spec: `spec/extensions/lineage.md`. Departs from ZooKeeper: D52, D122 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::extensions::disk_identity::{Disk, replaced_disks};
use crate::handler::{BroadcastHandler, Handler, LearnerHandler};
use crate::history::{DiskState, DiskTable, Payload, VoterConfig, VoterInfo};
use crate::message::{AckEpoch, Message};
use crate::mutant;
use crate::state::{Report, State};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};

/// The value in [`Broadcast::recovering`](crate::Broadcast::recovering) for a voter that has not
/// caught up yet. No commit can pass it.
pub(crate) const NOT_CAUGHT_UP: Zxid = Zxid(u64::MAX);

/// The servers that take part in a discovery, including the leader, grouped by the state of their
/// disks.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskGroups {
    /// Servers that know that an epoch was established.
    intact: ServerSet,
    /// Servers with a new disk that have adopted an epoch, but do not know whether it was
    /// established.
    bootstrapping: ServerSet,
    /// Servers whose disks are empty and may never have held data.
    new: ServerSet,
    /// Servers whose disks were empty while other servers had data.
    wiped: ServerSet,
}

impl DiskGroups {
    /// Groups `disks`. A disk that `table` shows as replaced is treated as wiped.
    pub(crate) fn of(disks: &[Disk], table: &DiskTable, voters: VoterConfig<'_>) -> Self {
        let replaced = replaced_disks(disks, table, voters);
        let mut groups = Self::default();
        for disk in disks {
            if replaced.contains(disk.server) {
                groups.wiped.insert(disk.server);
            } else {
                groups.insert(disk.server, disk.state, disk.history.current_epoch);
            }
        }
        groups
    }

    /// Adds a server to the group to which its disk belongs.
    fn insert(&mut self, server: ServerId, disk_state: DiskState, current_epoch: Epoch) {
        let group = match disk_state {
            DiskState::Intact => &mut self.intact,
            DiskState::New if disk_state.has_all_promises(current_epoch) => &mut self.bootstrapping,
            DiskState::New => &mut self.new,
            DiskState::Wiped => &mut self.wiped,
        };
        group.insert(server);
    }

    /// Returns the servers that may have lost promises.
    pub(crate) fn empty(&self) -> ServerSet {
        self.new.union(&self.wiped)
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the servers in `disks` whose promises count for an epoch that starts with this
    /// voter configuration. The epoch starts only if they are a quorum. The others are recovering
    /// voters.
    pub(crate) fn counted_disks(&self, voter_info: &VoterInfo, disks: DiskGroups) -> ServerSet {
        let voter_config = voter_info.voter_config();
        let voters = voter_config.voters();
        let trusted = disks.intact.union(&disks.bootstrapping);
        let all = trusted.union(&disks.empty());

        // When an ensemble starts for the first time, all disks are new, so they must count.
        let is_bootstrap = !voter_info.has_transactions && disks.intact.is_empty();
        // If all voters take part in the first start, no other quorum can exist, and even wiped
        // disks may count. At least one disk must not be wiped: with `db.autocreate=false`, the
        // operator has to declare a server as new.
        let is_complete = voters.difference(&all).is_empty() && all != disks.wiped;
        // An operator has just created this ensemble from the data of another one, and has reset
        // the other servers. They have made no promise to this ensemble.
        let is_forced = voter_info
            .restored_on
            .is_some_and(|it| trusted.contains(it));
        let mut counted = if (is_bootstrap && is_complete) || is_forced {
            all.clone()
        } else if is_bootstrap {
            trusted.union(&disks.new)
        } else {
            trusted.clone()
        };

        // If the other voters are not a quorum, every past quorum included a trusted server, which
        // still has its promises and transactions. The empty disks have then lost nothing that
        // matters. This is the case if one of two voters is wiped.
        let mut memberships = voter_config.memberships();
        let is_in_every_quorum =
            memberships.all(|it| !it.is_quorum(&it.voters.difference(&trusted)));
        if is_in_every_quorum && !self.is_quorum(voter_config, &counted) {
            counted = all.clone();
        }
        mutant!(self.hooks, counted = counted_disks(all));
        counted
    }

    /// Returns the leader `me` and its synchronized learners, without recovering voters.
    ///
    /// A proposed membership needs a quorum among these servers. An ensemble whose quorum depends
    /// on a recovering voter could not start another epoch.
    pub fn up_to_date_servers(&self, state: &State<P>, me: ServerId) -> ServerSet {
        let synchronized = state.learners().union(&ServerSet::of(me));
        synchronized.intersection(&state.counted_servers(me))
    }
}

impl<P: Payload> State<P> {
    /// Returns false if this leader treats `server` as a recovering voter.
    pub(crate) fn counts_toward_quorum(&self, server: ServerId) -> bool {
        let broadcast = self.broadcast();
        broadcast.is_none_or(|broadcast| !broadcast.recovering.contains_key(&server))
    }

    /// Returns the leader `me` and its active learners, without recovering voters.
    pub(crate) fn counted_servers(&self, me: ServerId) -> ServerSet {
        let active = self
            .leading()
            .map_or(ServerSet::EMPTY, |leader| leader.active.clone());
        let servers = active.iter().chain([me]);
        servers
            .filter(|id| self.counts_toward_quorum(*id))
            .collect()
    }
}

/// The leader's side of recovery.
impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Starts the recovery of a learner that joins a running epoch, if its disk was empty.
    pub(crate) fn check_for_lost_disk(&mut self, peer: ServerId, report: &Report<P>) {
        let has_all_promises = report.has_all_promises();
        mutant!(self.hooks, has_all_promises = disk_has_all_promises());
        // A duplicate report must not restart the recovery. It has the same incarnation id, and a
        // process with another disk has a different one.
        let is_known = self.broadcast().incarnations.get(&peer) == Some(&report.incarnation);
        if !has_all_promises && !is_known {
            let broadcast = self.broadcast_mut();
            broadcast.incarnations.insert(peer, report.incarnation);
            broadcast.recovering.insert(peer, NOT_CAUGHT_UP);
            // Its earlier acknowledgements were lost with the disk. They would also make its next
            // Ack a duplicate, so it would not catch up.
            broadcast.acked.remove(&peer);
        }
    }

    /// Handles a learner that has acknowledged everything that is committed. If it is a recovering
    /// voter, it now waits for the commit of a later proposal. Returns the handler if the epoch
    /// continues.
    pub(crate) fn on_caught_up(mut self, peer: ServerId) -> Option<Self> {
        if self.broadcast().recovering.get(&peer) == Some(&NOT_CAUGHT_UP) {
            let last = self.state.storage.history.last_zxid();
            self.broadcast_mut().recovering.insert(peer, last);
            return self.propose_noop_if_needed();
        }
        Some(self)
    }

    /// Proposes a no-op if a recovering voter is waiting for a commit and no later proposal is in
    /// flight. Returns the handler if the epoch continues.
    pub(crate) fn propose_noop_if_needed(self) -> Option<Self> {
        let last = self.state.storage.history.last_zxid();
        let is_waiting = |zxid: &Zxid| *zxid != NOT_CAUGHT_UP && *zxid >= last;
        if self.broadcast().recovering.values().any(is_waiting)
            && let Some(noop) = P::noop()
        {
            return self.propose(noop);
        }
        Some(self)
    }

    /// After a commit, lets those recovering voters count again that had caught up before the
    /// committed transaction was proposed. Also marks the leader's own disk as intact once the
    /// leader counts.
    pub(crate) fn readmit_recovered(&mut self) {
        let me = self.me;
        let committed = self.state.committed;
        mutant!(self.hooks, committed = readmission_point());
        let last = self.state.storage.history.last_zxid();
        let recovering = &mut self.broadcast_mut().recovering;
        recovering.retain(|_, caught_up_at| *caught_up_at >= committed);
        if let Some(caught_up_at) = recovering.get_mut(&me) {
            // The leader itself is recovering. It has the whole history, so it has caught up.
            *caught_up_at = last.min(*caught_up_at);
        } else if self.state.storage.disk_state != DiskState::Intact {
            self.mark_disk_intact();
        }
    }
}

/// The learner's side of recovery.
impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Handles a Commit that states that this learner counts toward a quorum. A new disk becomes
    /// intact.
    ///
    /// A learner with a wiped disk must not trust that statement. The leader may have sent it for
    /// the previous disk, before it learned of the loss. The learner therefore reports again, and
    /// trusts only the NewLeader that it receives in response.
    pub(crate) fn on_commit_while_recovering(&mut self, epoch: Epoch) {
        match self.state.storage.disk_state {
            DiskState::Intact => {}
            DiskState::New => self.mark_disk_intact(),
            DiskState::Wiped => self.report_wiped_disk(epoch),
        }
    }

    /// Records whether the leader `counts` this disk in the epoch that the learner is about to
    /// adopt. The caller must save the storage.
    pub(crate) fn update_disk_state(&mut self, counts: bool) {
        let has_promised = self.follower().promised;
        let storage = self.storage_mut();
        if !counts {
            storage.disk_state = DiskState::Wiped;
        } else if has_promised && storage.disk_state == DiskState::Wiped {
            // The leader has counted this disk's promise, so the epoch may depend on it. If the
            // disk stayed wiped and the leader failed now, no later epoch could start.
            storage.disk_state = DiskState::New;
        }
    }

    /// Reports a wiped disk to the leader, unless that state or the adoption of `epoch` is not
    /// durable yet. The leader repeats the message that has led here.
    pub(crate) fn report_wiped_disk(&mut self, epoch: Epoch) {
        if self.state.durable.current_epoch == epoch && self.state.durable.is_wiped {
            let report = self.report_without_promise(epoch);
            self.send(self.follower().leader, Message::AckEpoch(report));
        }
    }

    /// Returns a report of the durable history from a learner that has durably adopted `epoch`.
    pub(crate) fn report_without_promise(&self, epoch: Epoch) -> AckEpoch<P> {
        let storage = &self.state.storage;
        let last_zxid = self.state.durable.last_zxid;
        AckEpoch {
            epoch,
            proposer: self.follower().proposer,
            current_epoch: epoch,
            last_zxid,
            promise: false,
            lineage: storage.lineage.up_to(last_zxid),
            disk_state: storage.disk_state,
            disk_id: storage.disk_id,
            incarnation: storage.incarnation,
            newer: None,
        }
    }
}

impl<P: Payload, R> Handler<'_, '_, '_, P, R> {
    /// Records that the disk holds every promise of this server that can still matter.
    pub(crate) fn mark_disk_intact(&mut self) {
        self.storage_mut().disk_state = DiskState::Intact;
        self.save();
    }
}

#[cfg(test)]
mod tests;
