//! Checks of a random run that compare a server's state with what the simulator knows.
//!
//! They detect a second ensemble, a false report of divergence, a retained log above its limit,
//! needless snapshots, and a TTL that does not end.
//!
//! Spec: `spec/verification/simulation.md`.

use super::World;
use super::health::SAMPLE_INTERVAL;
use super::run_log;
use crate::promises::client::LEASE_MS;
use crate::promises::oracle::Oracle;
use keepright_service::replica::State;
use keepright_service::{Replica, ZooKeeper};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{EnsembleId, Payload};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of snapshots after which a learner must serve.
const MAX_SNAPSHOTS: u32 = 3;
/// The time by which a TTL znode may outlive its TTL. It covers the check interval, and the
/// elections in which the ensemble commits nothing.
const LEASE_SLACK: Duration = Duration::from_secs(3);
/// The value of `znode.container.checkIntervalMs`.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the checks keep between steps.
#[derive(Default)]
pub struct Limits {
    /// The id of the ensemble that committed the first transaction.
    ensemble: Option<EnsembleId>,
    /// The servers that have held the data of another ensemble.
    pub foreign: ServerSet,
    servers: BTreeMap<u8, Observed>,
    /// The snapshots that leaders have sent, each as its recipient and zxid.
    pub sent_snapshots: BTreeSet<(ServerId, Zxid)>,
    /// The last change of the lease znode, and the time for which the ensemble has worked since.
    lease: (Zxid, Duration),
    /// The processes that have led since that change.
    lease_leaders: BTreeSet<u64>,
}

/// The state of one server process after its previous step.
#[derive(Default)]
struct Observed {
    process_id: u64,
    epoch: Option<Epoch>,
    last: Zxid,
    snapshot: Zxid,
    /// The number of snapshots that it has received since it last served or was affected by a
    /// fault.
    received: u32,
}

impl Limits {
    /// Checks a server after a step. A leader may keep `log_bytes` of its log for its learners,
    /// plus the size of its snapshot.
    pub fn observe(
        &mut self,
        (sid, process_id): (u8, u64),
        (replica, state): (&Replica, &State),
        log_bytes: usize,
        oracle: &Oracle,
    ) -> Result<(), String> {
        self.check_ensemble(sid, state)?;
        self.check_divergence(sid, state)?;
        let zab = state.zab();
        let observed = self.servers.entry(sid).or_default();
        let history = &zab.storage().history;
        let last = history.last_zxid();
        let snapshot = history.snapshot().zxid;
        let retained_bytes =
            || log_bytes.saturating_add(ZooKeeper::snapshot_weight(&history.snapshot().state));
        let is_same_process = observed.process_id == process_id;
        let is_undisturbed = is_same_process && observed.epoch == zab.epoch() && !state.serving();
        let mut received = observed.received * u32::from(is_undisturbed);
        // A learner that appends many transactions in one step may also compact them in that step.
        // Its own snapshot then has the same zxid as one of the leader's.
        if is_same_process
            && history.start() > observed.last
            && self
                .sent_snapshots
                .contains(&(ServerId(u64::from(sid)), snapshot))
        {
            // A learner needs another snapshot if the leader may not keep what it lacks.
            let was_needed = oracle.bytes_after(observed.last) > retained_bytes() / 2;
            received = if was_needed { 1 } else { received + 1 };
        }
        let is_compacted = is_same_process && observed.snapshot != snapshot;
        *observed = Observed {
            process_id,
            epoch: zab.epoch(),
            last,
            snapshot,
            received,
        };
        if received >= MAX_SNAPSHOTS {
            return Err(format!(
                "server {sid} has received {received} snapshots in a row, and does not serve"
            ));
        }
        if is_compacted && zab.is_leading() {
            let entries = history.entries().iter().rev();
            let older = entries.filter(|entry| entry.zxid <= snapshot);
            let for_learners = older.skip(replica.zab().config.retain);
            let bytes: usize = for_learners.map(|it| ZooKeeper::weight(&it.txn)).sum();
            if bytes > 0 {
                run_log::append("the leader retains its log for a learner");
            }
            let limit = retained_bytes();
            if bytes > limit {
                return Err(format!(
                    "the leader, server {sid}, retains {bytes} bytes of its log; the limit is {limit}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a server serves only as a part of the ensemble that served first.
    fn check_ensemble(&mut self, sid: u8, state: &State) -> Result<(), String> {
        let zab = state.zab();
        if !state.serving() || self.ensemble.is_none() && zab.committed() == Zxid::ZERO {
            return Ok(());
        }
        let own = zab.storage().lineage.ensemble();
        if *self.ensemble.get_or_insert(own) == own {
            return Ok(());
        }
        Err(format!("a second ensemble serves on server {sid}"))
    }

    /// Checks that a server rejects only peers that have held the data of another ensemble.
    fn check_divergence(&self, sid: u8, state: &State) -> Result<(), String> {
        let mut rejected = state.zab().diverged().iter();
        match rejected.find(|(peer, _)| !self.foreign.contains(**peer)) {
            Some((peer, diverged)) if !self.foreign.contains(ServerId(u64::from(sid))) => {
                Err(format!(
                    "a healthy member is rejected as diverged: server {sid} rejects server {peer}, because {}",
                    diverged.divergence
                ))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl World {
    /// Forgets the snapshots of learners whose synchronization a fault may interrupt. A narrow link
    /// is no such fault.
    pub(super) fn excuse_snapshots(&mut self) {
        let is_disturbed = self.network.is_degraded() || !self.network.cut.is_empty();
        let has_defect = |sid: u8| {
            let machine = self.machines.get(&sid);
            machine.is_none_or(|machine| machine.defect(self.now).is_some())
                || self.routes.is_moving(sid)
        };
        for (sid, observed) in &mut self.limits.servers {
            let process = self.machines[sid].process.as_ref();
            let leader = process.and_then(|it| it.event_loop.state().zab().following());
            if is_disturbed || has_defect(*sid) || leader.is_some_and(|it| has_defect(it.0 as u8)) {
                observed.received = 0;
            }
        }
    }

    /// Checks that the lease znode is deleted once the ensemble has worked for its TTL, even
    /// if the servers have restarted. `is_stable` is true if nothing has failed for a while.
    pub(super) fn check_lease(&mut self, has_quorum: bool, is_stable: bool) {
        let tree = self.oracle.tree(self.oracle.last());
        let lease = tree.and_then(|tree| tree.node(&format!("/t{LEASE_MS}")));
        let Some(changed) = lease.map(|node| node.mzxid) else {
            return;
        };
        if self.limits.lease.0 != changed {
            self.limits.lease = (changed, Duration::ZERO);
            self.limits.lease_leaders.clear();
        }
        let leader = self.machines.values().find(|it| it.leads() && it.serves());
        if has_quorum && let Some(process) = leader.and_then(|it| it.process.as_ref()) {
            self.limits.lease.1 += SAMPLE_INTERVAL;
            self.limits.lease_leaders.insert(process.process_id);
        }
        // Each leader may take the time since its last checkpoint with it
        // (`spec/service/service.md`).
        let lost = CHECK_INTERVAL.max(Duration::from_millis(self.settings.tick_ms / 2));
        let slack = LEASE_SLACK.max(lost * (self.limits.lease_leaders.len() as u32 + 1));
        let ttl = Duration::from_millis(LEASE_MS as u64);
        let age = self.limits.lease.1;
        if is_stable && age > ttl + slack {
            self.fail(format!(
                "a znode outlives its TTL of {ttl:?}: the ensemble has served for {age:?} since its last change"
            ));
        }
    }
}
