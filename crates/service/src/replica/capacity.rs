//! Exchanges [capacities](crate::capacity) with the peers, and keeps the limit up to date.
//!
//! Spec: `spec/service/admission.md`.

use super::ActorStep;
use crate::PeerMsg;
use crate::capacity::{Capacity, MemoryPressure, Resources};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;

impl ActorStep<'_> {
    pub(super) fn on_resources(&mut self, resources: Resources) {
        self.service.capacities.get_or_insert_default().resources = resources;
        self.report_capacity();
    }

    pub(super) fn on_capacity(&mut self, from: ServerId, capacity: Capacity) {
        if let Some(capacities) = &mut self.service.capacities {
            capacities.reports.insert(from, capacity);
            self.update_limit();
        }
    }

    /// Repeats the report, which may have been lost or overtaken by an older one.
    pub(super) fn on_capacity_tick(&mut self) {
        self.report_capacity();
        // Rejected writes and deletes add little to the log, so the next regular snapshot may be
        // far away. Until then, the last one keeps the deleted znodes in memory.
        let resources = self.service.resources();
        let kept = &self.replication.state.storage().history.snapshot().state;
        let has_shrunk = self.service.tree().logical_size() < kept.logical_size() / 32 * 31;
        let frees_memory = has_shrunk && resources.pressure > MemoryPressure::Normal;
        if frees_memory || resources.disk.is_some_and(|it| it.needs_snapshot) {
            self.take_snapshot();
        }
    }

    /// Takes a snapshot at the end of this step, unless the last one is current.
    pub(super) fn take_snapshot(&mut self) {
        let snapshot = self.replication.state.storage().history.snapshot().zxid;
        if snapshot < self.service.applied() {
            *self.since_snapshot = self.env.config.snap_count;
        }
    }

    /// Sends this server's capacity to all reachable servers, including itself.
    pub(super) fn report_capacity(&mut self) {
        let Some(capacities) = &self.service.capacities else {
            return;
        };
        let capacity = capacities.resources.capacity();
        for server in self.reachable().iter() {
            self.send_to_peer(server, PeerMsg::Capacity(capacity));
        }
    }

    pub(super) fn update_limit(&mut self) {
        let reachable = self.reachable();
        if let Some(capacities) = &mut self.service.capacities {
            let voters = self.replication.actor.voter_config(self.replication.state);
            capacities.update_limit(voters, &reachable);
        }
    }

    fn reachable(&self) -> ServerSet {
        let zab = &self.replication;
        let voters = || zab.actor.voter_config(zab.state).voters();
        let links = zab.state.links().unwrap_or_else(voters);
        links.union(&ServerSet::of(zab.me))
    }
}
