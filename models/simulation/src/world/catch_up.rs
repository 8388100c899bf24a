//! Checks the promise `catch_up`: a connected learner catches up if its link is faster than the
//! writes.
//!
//! The check adds up the time for which the link to the leader works. That time must not exceed
//! twice what the missing data needs, including the data that is written meanwhile.

use super::{SAMPLE_INTERVAL, World, millis};
use crate::promises::Promise;
use crate::witness::Witness;
use keepright_types::Zxid;
use keepright_types::quorum::ServerSet;
use keepright_zab::DiskState;
use std::time::Duration;

/// A learner that is behind its leader.
pub struct Lag {
    /// The last commits of the learner and of the ensemble when the lag began.
    from: Zxid,
    target: Zxid,
    needs_snapshot: bool,
    was_corrupt: bool,
    /// The time for which the link has worked, without the time to reconnect after each outage.
    usable: Duration,
    /// The last samples at which the link worked and failed.
    worked_at: Duration,
    failed_at: Option<Duration>,
}

impl World<'_> {
    pub(super) fn check_catch_up(&mut self) {
        let Some(leader) = self.leader().filter(|it| self.machines[*it].serves()) else {
            return self.checks.lags.clear();
        };
        let id = self.setup.ids[leader];
        let has_quorum = self.checks.quorums.iter().any(|it| it.contains(id));
        if has_quorum {
            self.on_checked(Promise::CatchUp, "connected learners");
        }
        for index in self.indices().filter(|it| *it != leader) {
            let machine = &self.machines[index];
            let lag = self.checks.lags.remove(&index);
            let is_member = self.members().servers().contains_key(&machine.id);
            let Some(zab) = machine.zab().filter(|_| is_member) else {
                continue;
            };
            let mut lag = lag.unwrap_or(Lag {
                from: zab.committed(),
                target: self.oracle.last(),
                needs_snapshot: false,
                was_corrupt: zab.storage().corruption.is_some(),
                usable: Duration::ZERO,
                worked_at: self.now,
                failed_at: None,
            });
            if zab.serving() && zab.committed() >= lag.target {
                if lag.usable > millis(1000) {
                    self.count(Witness::SlowCatchUp);
                }
                continue;
            }
            lag.needs_snapshot |= self.needs_snapshot(index);
            if has_quorum && self.is_healthy(index) && self.has_links_to_join(leader, index) {
                self.advance_lag(leader, index, lag);
            } else if !lag.usable.is_zero() && self.now < lag.worked_at + self.setup.sync_limit() {
                // After a longer outage, ZooKeeper also starts again.
                lag.failed_at = Some(self.now);
                self.checks.lags.insert(index, lag);
            }
        }
    }

    /// Returns whether a learner reaches its leader. With the disk of another server, it must also
    /// reach the voters through which it recovers, because it may merely have a wrong id.
    fn has_links_to_join(&self, leader: usize, index: usize) -> bool {
        let reaches = |other: usize| !self.network.is_cut(self.now, other, index);
        let process = self.machines[leader].awake(self.now);
        let (Some(process), Some(own)) = (process, self.machines[index].zab()) else {
            return reaches(leader);
        };
        let theirs = process.state().zab();
        let (table, own) = (theirs.storage().lineage.disks(), own.storage());
        let keeps_disk = own.disk_state != DiskState::Wiped
            && table.is_replaced(self.setup.ids[index], own.disk_id);
        let voters = process.replica.zab().voter_config(theirs);
        let reached = self.indices().filter(|it| *it != index && reaches(*it));
        let reached = ServerSet::from_iter(reached.map(|it| self.setup.ids[it]));
        let mut others = voters.voters();
        others.remove(self.setup.ids[index]);
        let can_recover = voters.is_quorum(&reached) || others.difference(&reached).is_empty();
        reaches(leader) && (!keeps_disk || can_recover)
    }

    /// Counts a sample at which the link of a lagging learner works.
    fn advance_lag(&mut self, leader: usize, index: usize, mut lag: Lag) {
        let path = self.setup.sites.path(leader, index);
        let reconnection = millis(1000) + 12 * path.latency;
        lag.worked_at = self.now;
        if lag.failed_at.is_none_or(|at| self.now > at + reconnection) {
            lag.usable += SAMPLE_INTERVAL;
        }
        let time_for_data = || {
            let tree_bytes = u64::from(lag.needs_snapshot) * self.setup.sites.tree_bytes;
            let bytes = tree_bytes + self.oracle.bytes_after(lag.from) as u64;
            // A repair can fetch the data from any peer.
            let sources = self.indices().filter(|it| *it == leader || lag.was_corrupt);
            let times = sources.map(|it| self.setup.sites.path(it, index).time_for(bytes));
            times.max().unwrap_or_default()
        };
        let limit = self.time_to_join(index);
        if lag.usable < limit || lag.usable < limit + 2 * time_for_data() {
            self.checks.lags.insert(index, lag);
            return;
        }
        let violation = Promise::CatchUp.violation(format!(
            "server {} has not caught up to {}, although its link to the leader has worked for \
             {:?}, and the data needs {:.1?}",
            self.setup.ids[index],
            lag.target,
            lag.usable,
            time_for_data()
        ));
        self.fail(violation);
    }

    /// Returns whether the tree is large, and the log of a running server ends before that of
    /// another one begins.
    pub(super) fn needs_snapshot(&self, index: usize) -> bool {
        let history = |index: usize| Some(&self.machines[index].zab()?.storage().history);
        self.setup.sites.tree_bytes > 0
            && history(index).is_some_and(|own| {
                self.indices()
                    .filter_map(history)
                    .any(|it| own.last_zxid() < it.start())
            })
    }
}
