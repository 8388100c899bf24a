//! Checks the promise `stable_leader`: the leader does not keep changing.

use super::{Checks, Exemption, Party, View};
use crate::promises::Promise;
use crate::promises::faults::{Fault, FaultKind};
use crate::witness::Witness;
use crate::world::millis;
use keepright_types::Epoch;
use std::time::Duration;

/// The number of leaders that may be elected after one fault.
const MAX_ELECTIONS: u32 = 3;
/// The longest pause of the leader that the servers must learn to tolerate if it recurs.
const SHORT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Leadership {
    epoch: Epoch,
    /// The last leader, and its accepted epoch when it won.
    pub(super) winner: Option<(usize, Epoch)>,
    elected_at: Duration,
    /// The number of elections since the last fault began or ended.
    elections: u32,
    /// The number of consecutive short pauses of the leader that have each caused an election.
    after_pauses: u32,
    /// Whether the last fault or planned change since the election was such a pause.
    pub(super) has_paused: bool,
    /// The times of the last two crashes of a leader, the earlier one first.
    pub(super) crashes: [Duration; 2],
}

impl Leadership {
    /// Records a crash. The count of pauses starts again, because a new process has not learned from
    /// them.
    pub fn on_crash(&mut self, now: Duration, was_leader: bool) {
        self.after_pauses = 0;
        if was_leader {
            self.crashes = [self.crashes[1], now];
        }
    }
}

impl Checks {
    /// Records a fault that was injected on a machine.
    pub fn on_fault(&mut self, view: &View, index: usize, fault: Fault) {
        let is_pause = fault.kind == FaultKind::Pause
            && fault.recurs()
            && millis(fault.lasts_ms) <= SHORT_PAUSE.min(view.setup.sync_limit() / 2)
            && view.machines[index].paused_until <= view.now + millis(fault.lasts_ms)
            && view.leader() == Some(index);
        let is_reached = |it: &usize| !view.network.is_partitioned(view.now, index, *it);
        let reached = view.indices().filter(is_reached);
        let reached = reached.map(|it| view.setup.ids[it]).collect();
        let has_quorum =
            view.machines[index].serves() && view.members().membership().is_quorum(&reached);
        let own = &mut self.leadership;
        let had_paused = std::mem::replace(&mut own.has_paused, is_pause && has_quorum);
        // Either the previous pause has caused no election, or the next one has another cause.
        if is_pause && (had_paused || !has_quorum) {
            own.after_pauses = 0;
        }
    }

    pub fn check_leadership(&mut self, view: &View) {
        let applies = !self.is_exempt(view, Exemption::UnusableNetwork, Party::server(0));
        if applies {
            self.on_checked(Promise::StableLeader, "few elections follow a fault");
        }
        let winner = view.winner();
        let own = &mut self.leadership;
        if std::mem::replace(&mut own.epoch, view.oracle.epoch()) == own.epoch {
            return;
        }
        if std::mem::replace(&mut own.winner, winner) == winner && winner.is_some() {
            // A counter rollover starts an epoch without an election.
            return;
        }
        if !applies || own.elected_at <= self.changed_at {
            own.elections = 0;
        }
        own.elected_at = view.now;
        own.elections += 1;
        own.after_pauses = if std::mem::take(&mut own.has_paused) {
            own.after_pauses + 1
        } else {
            0
        };
        let Leadership {
            elections,
            after_pauses,
            ..
        } = *own;
        self.lags.clear();
        self.service.interrupt();
        self.count(Witness::Election);
        if elections > MAX_ELECTIONS {
            self.fail(Promise::StableLeader.violation(format!(
                "{elections} leaders have been elected since the last fault began or ended"
            )));
        }
        if after_pauses > MAX_ELECTIONS {
            self.fail(Promise::StableLeader.violation(format!(
                "each of {after_pauses} short pauses of the leader has caused an election"
            )));
        }
    }
}
