//! Checks that memory, transfers and lifetimes stay within their limits.

use super::{Checks, View};
use crate::promises::Violation;
use crate::promises::client::LEASE_MS;
use crate::witness::Witness;
use crate::world::{SAMPLE_INTERVAL, millis};
use keepright_server::peer::encoding::MAX_INLINE_BYTES;
use keepright_service::TreePayload;
use keepright_types::small::{VecMap, VecSet};
use keepright_types::{Epoch, Zxid};
use keepright_zab::Payload;
use std::time::Duration;

/// The name of these checks in reports and on the command line.
pub const LIMITS: &str = "limits";

/// The number of snapshots after which a learner must serve.
const MAX_SNAPSHOTS: u32 = 3;
/// The data that a whole server may buffer for one peer, in addition to a snapshot.
const MAX_PEER_BUFFER_BYTES: usize = 4 << 20;
/// The time by which a znode may outlive its TTL.
const TTL_SLACK: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Limits {
    /// For each incarnation, its history after its previous step.
    histories: VecMap<u64, Extent>,
    ttl: Ttl,
}

#[derive(Clone, Copy)]
struct Extent {
    epoch: Option<Epoch>,
    last: Zxid,
    snapshot: Zxid,
    /// The number of snapshots that the server has received in this epoch without serving.
    received: u32,
    /// The earliest time at which a response to the last of them can arrive.
    response_at: Duration,
}

/// The age of the znode whose TTL is [`LEASE_MS`].
#[derive(Default)]
struct Ttl {
    changed: Zxid,
    /// The time for which the ensemble has served since, and the processes that have led it.
    served: Duration,
    leaders: VecSet<u64>,
}

impl Checks {
    /// Checks the log that a leader retains, and the snapshots that a learner receives.
    pub fn check_history(&mut self, view: &View, index: usize, receives_snapshot: bool) {
        let id = view.setup.ids[index];
        let Some(process) = &view.machines[index].process else {
            return;
        };
        let zab = process.state().zab();
        let history = &zab.storage().history;
        let snapshot = history.snapshot();
        let new = Extent {
            epoch: zab.epoch(),
            last: history.last_zxid(),
            snapshot: snapshot.zxid,
            received: 0,
            response_at: Duration::ZERO,
        };
        if receives_snapshot || !self.limits.histories.contains_key(&process.incarnation) {
            self.sessions.silences.forget(id);
        }
        let extent = self
            .limits
            .histories
            .entry(process.incarnation)
            .or_insert(new);
        let old = std::mem::replace(extent, new);
        if old.epoch == new.epoch && !process.status.serves {
            extent.received = old.received;
            extent.response_at = old.response_at;
        }
        if old.snapshot == new.snapshot {
            return;
        }
        let leader = view
            .setup
            .ids
            .iter()
            .position(|it| Some(*it) == zab.leader(id));
        let Some((leader, config)) = leader.and_then(|it| {
            Some((
                it,
                &view.machines[it].process.as_ref()?.replica.zab().config,
            ))
        }) else {
            return;
        };
        let limit = config
            .learner_log_bytes
            .saturating_add(TreePayload::snapshot_weight(&snapshot.state));
        if zab.is_leading() {
            let older = history
                .entries()
                .iter()
                .rev()
                .filter(|it| it.zxid <= snapshot.zxid);
            let bytes: usize = older
                .skip(config.retain)
                .map(|it| TreePayload::weight(&it.txn))
                .sum();
            if bytes > limit && zab.serving() {
                self.fail(Violation::new(
                    LIMITS,
                    format!("server {id} retains {bytes} bytes of its log; the limit is {limit}"),
                ));
            } else if bytes > 0 {
                self.count(Witness::RetainedLog);
            }
        } else if receives_snapshot && extent.response_at <= view.now {
            // Only a transfer of the transport keeps a leader from responding to the requests that
            // were repeated before the first snapshot arrived.
            let is_inline = TreePayload::snapshot_weight(&snapshot.state) <= MAX_INLINE_BYTES;
            if !view.setup.runs_servers || is_inline {
                extent.response_at = view.now + 2 * view.network.latency(view.now, index, leader);
            }
            // A learner needs another snapshot if its leader may not keep what it lacks.
            let was_needed = view.oracle.bytes_after(old.last) > limit / 2;
            extent.received = if was_needed { 1 } else { extent.received + 1 };
            if extent.received >= MAX_SNAPSHOTS {
                self.fail(Violation::new(LIMITS, format!("server {id} has received {MAX_SNAPSHOTS} snapshots in a row, and does not serve")));
            }
            self.count(Witness::Snapshot);
        }
    }

    /// Applies the periodic checks.
    pub fn check_limits(&mut self, view: &View) {
        for index in view.indices() {
            self.excuse_snapshots(view, index);
            self.check_buffers(view, index);
        }
        self.check_ttl(view);
    }

    /// Forgets the snapshots of a learner whose synchronization a fault may interrupt. A narrow
    /// link is no such fault.
    fn excuse_snapshots(&mut self, view: &View, index: usize) {
        let machine = &view.machines[index];
        let is_undisturbed = machine
            .leader()
            .and_then(|id| view.index_of(id))
            .is_some_and(|leader| {
                [index, leader]
                    .iter()
                    .all(|it| view.machines[*it].is_healthy(view.now))
                    && !view.network.is_partitioned(view.now, index, leader)
                    && view.network.degraded_until <= view.now
            });
        if let Some(process) = machine.process.as_ref().filter(|_| !is_undisturbed)
            && let Some(extent) = self.limits.histories.get_mut(&process.incarnation)
        {
            extent.received = 0;
        }
    }

    fn check_buffers(&mut self, view: &View, index: usize) {
        let excess = view.machines[index].server().and_then(|server| {
            let transport = server.event_loop.link_layer.transport();
            let bytes = transport
                .links()
                .iter()
                .map(|it| transport.buffered_bytes(it))
                .max()?;
            let tree = server.event_loop.state().service().tree();
            (bytes.checked_sub(MAX_PEER_BUFFER_BYTES)? > TreePayload::snapshot_weight(tree))
                .then_some(bytes)
        });
        if let Some(bytes) = excess {
            let id = view.setup.ids[index];
            self.fail(Violation::new(
                LIMITS,
                format!("server {id} buffers {bytes} bytes for one peer"),
            ));
        }
    }

    /// Checks that a znode is deleted once the ensemble has served for its TTL, also across restarts.
    fn check_ttl(&mut self, view: &View) {
        let tree = view.oracle.tree(view.oracle.last());
        let Some(changed) = tree.and_then(|it| Some(it.node(&format!("/t{LEASE_MS}"))?.mzxid))
        else {
            return;
        };
        let ttl = &mut self.limits.ttl;
        if ttl.changed != changed {
            *ttl = Ttl {
                changed,
                ..Ttl::default()
            };
        }
        let leader = view
            .machines
            .iter()
            .find(|it| it.serves() && it.leader() == Some(it.id));
        let leader = leader.and_then(|it| it.awake(view.now));
        let Some((leader, stable_for)) = leader.zip(self.progress.stable_for(view.now)) else {
            return;
        };
        ttl.served += SAMPLE_INTERVAL;
        ttl.leaders.insert(leader.incarnation);
        // Each leader may lose the time since its last checkpoint (`spec/service/service.md`).
        let lost = millis(500).max(view.setup.settings.tick / 2) * (ttl.leaders.len() as u32 + 1);
        let served = ttl.served;
        if stable_for >= TTL_SLACK && served > millis(LEASE_MS as u64) + TTL_SLACK.max(lost) {
            self.fail(Violation::new(LIMITS, format!("a znode outlives its TTL of {LEASE_MS} ms, although the ensemble has served for {served:?}")));
        }
    }
}
