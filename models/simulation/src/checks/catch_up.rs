//! Checks the promise `catch_up`: a connected learner catches up if its link is faster than the
//! writes.
//!
//! The check adds up the time for which the link to the leader works. That time must not exceed
//! twice what the missing data needs, including the data that is written meanwhile.

use super::{Checks, Exemption, Party, View};
use crate::promises::Promise;
use crate::witness::Witness;
use crate::world::{SAMPLE_INTERVAL, millis};
use keepright_types::Zxid;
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

impl Checks {
    pub fn check_catch_up(&mut self, view: &View) {
        let Some(leader) = view.leader().filter(|it| view.machines[*it].serves()) else {
            return self.lags.clear();
        };
        let id = view.setup.ids[leader];
        let has_quorum = self.quorums.iter().any(|it| it.contains(id));
        if has_quorum {
            self.on_checked(Promise::CatchUp, "connected learners");
        }
        for index in view.indices().filter(|it| *it != leader) {
            let machine = &view.machines[index];
            let lag = self.lags.remove(&index);
            let is_member = view.members().servers().contains_key(&machine.id);
            let Some(zab) = machine.zab().filter(|_| is_member) else {
                continue;
            };
            let mut lag = lag.unwrap_or(Lag {
                from: zab.committed(),
                target: view.oracle.last(),
                needs_snapshot: false,
                was_corrupt: zab.storage().corruption.is_some(),
                usable: Duration::ZERO,
                worked_at: view.now,
                failed_at: None,
            });
            if zab.serving() && zab.committed() >= lag.target {
                if lag.usable > millis(1000) {
                    self.count(Witness::SlowCatchUp);
                }
                continue;
            }
            lag.needs_snapshot |= view.needs_snapshot(index);
            let can_join = !view.network.is_partitioned(view.now, leader, index)
                && !self.is_exempt(view, Exemption::ForeignDisk, Party::server(index));
            if has_quorum && self.is_healthy(view, index) && can_join {
                self.advance_lag(view, leader, index, lag);
            } else if !lag.usable.is_zero() && view.now < lag.worked_at + view.setup.sync_limit() {
                // After a longer outage, ZooKeeper also starts again.
                lag.failed_at = Some(view.now);
                self.lags.insert(index, lag);
            }
        }
    }

    /// Counts a sample at which the link of a lagging learner works.
    fn advance_lag(&mut self, view: &View, leader: usize, index: usize, mut lag: Lag) {
        let path = view.setup.sites.path(leader, index);
        let reconnection = millis(1000) + 12 * path.latency;
        lag.worked_at = view.now;
        if lag.failed_at.is_none_or(|at| view.now > at + reconnection) {
            lag.usable += SAMPLE_INTERVAL;
        }
        let time_for_data = || {
            let tree_bytes = u64::from(lag.needs_snapshot) * view.setup.sites.tree_bytes;
            let bytes = tree_bytes + view.oracle.bytes_after(lag.from) as u64;
            // A repair can fetch the data from any peer.
            let sources = view.indices().filter(|it| *it == leader || lag.was_corrupt);
            let times = sources.map(|it| view.setup.sites.path(it, index).time_for(bytes));
            times.max().unwrap_or_default()
        };
        let limit = self.time_to_join(view, index);
        if lag.usable < limit || lag.usable < limit + 2 * time_for_data() {
            self.lags.insert(index, lag);
            return;
        }
        let violation = Promise::CatchUp.violation(format!(
            "server {} has not caught up to {}, although its link to the leader has worked for \
             {:?}, and the data needs {:.1?}",
            view.setup.ids[index],
            lag.target,
            lag.usable,
            time_for_data()
        ));
        self.fail(violation);
    }
}
