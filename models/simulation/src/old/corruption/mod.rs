//! Corrupts the files of several servers at once, and checks that they repair each other.
//!
//! Spec: `spec/verification/simulation.md`.

mod combinations;
mod files;

pub use combinations::{COMBINATIONS, corrupt_copies};

use super::World;
use super::health::SAMPLE_INTERVAL;
use super::machine::Machine;
use files::{KINDS, Stored};
use keepright_storage::testing::Plan;
use keepright_types::Zxid;
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

/// The time within which connected servers must complete their repairs.
const REPAIR_LIMIT: Duration = Duration::from_secs(10);
/// The maximum number of attempts to corrupt a file, for each affected server.
const MAX_ATTEMPTS: u64 = 6;

/// The corruption that a run has injected.
#[derive(Default)]
pub struct Corruptions {
    /// The contents of the snapshot files after their corruption.
    snapshots: BTreeSet<Vec<u8>>,
    /// The servers that have not run with a complete history since their corruption.
    unrepaired: BTreeSet<u8>,
    /// The time for which nothing has prevented their repair.
    undisturbed: Duration,
}

impl Corruptions {
    /// Returns whether some server may have the last copy of a transaction.
    pub fn is_unrepaired(&self) -> bool {
        !self.unrepaired.is_empty()
    }
}

impl Machine {
    /// Returns whether the server is running, and its history is not yet repaired.
    pub(super) fn is_repairing(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|it| it.event_loop.state().zab().repair().is_some())
    }
}

impl World {
    /// Stops some or all running members and corrupts their files, but leaves one copy of each
    /// transaction. Other faults and earlier repairs may be in progress. Returns whether the fault
    /// was possible.
    pub(super) fn corrupt_at_random(&mut self) -> bool {
        // A server that leaves the ensemble must not have a last copy.
        if !self.operator.requested.is_empty() || !self.oracle.is_membership_active() {
            return false;
        }
        // The files of a crashed server may have records that its recovery discards.
        let members = self.machines.values().filter(|it| {
            self.is_member(it.sid)
                && it.has_data
                && it.foreign_data.is_none()
                && it.process.is_some()
        });
        let members = Vec::from_iter(members.map(|it| it.sid));
        let mut victims = members.clone();
        if self.rng.one_in(2) {
            victims.retain(|_| self.rng.one_in(2));
        }
        for &sid in &victims {
            self.machine(sid).break_disk(Plan::None);
            self.end_between_writes(sid);
            self.renew_configuration(sid); // A real server rewrites its file.
        }
        let mut intact = Vec::from_iter(members.iter().flat_map(|it| self.machines[it].stored()));
        let corrupt = &self.corruptions.snapshots;
        intact.retain(|it| {
            !it.is_snapshot || fs::read(&it.file).is_ok_and(|it| !corrupt.contains(&it))
        });
        for _ in 0..=self.rng.below(MAX_ATTEMPTS) {
            victims
                .iter()
                .for_each(|sid| self.try_corrupt(*sid, &mut intact));
        }
        for &sid in &victims {
            self.machine(sid).remount();
            self.machine(sid).was_corrupt = true;
            self.corruptions.unrepaired.insert(sid);
            self.corruptions.undisturbed = Duration::ZERO;
        }
        for &sid in &victims {
            if self.rng.one_in(3) {
                self.restart_later(sid);
                continue;
            }
            self.start(sid);
            let delay = Duration::from_millis(self.rng.below(300));
            self.advance(delay);
            if self.rng.one_in(4) {
                self.cut_power(sid);
                self.start(sid);
            }
        }
        !victims.is_empty()
    }

    /// Checks that all repairs end in time while the members run and reach each other.
    pub(super) fn check_repairs(&mut self) {
        let machines = &self.machines;
        let is_unrepaired =
            |sid: &u8| machines[sid].process.is_none() || machines[sid].is_repairing();
        self.corruptions.unrepaired.retain(is_unrepaired);
        let works = |it: &Machine| it.outage(self.now).is_none() && !self.routes.is_moving(it.sid);
        let must_repair = self.corruptions.is_unrepaired()
            && self.network.is_fault_free()
            && machines
                .values()
                .filter(|it| self.is_member(it.sid))
                .all(works);
        let time = &mut self.corruptions.undisturbed;
        *time = if must_repair {
            *time + SAMPLE_INTERVAL
        } else {
            Duration::ZERO
        };
        if *time > REPAIR_LIMIT {
            let servers = &self.corruptions.unrepaired;
            self.fail(format!(
                "the servers {servers:?} have not repaired their histories in {REPAIR_LIMIT:?}"
            ));
        }
    }

    /// Runs one pass of a server's scrubber. It must repair all corruption, and find none in intact
    /// files.
    pub(super) fn scrub(&mut self, sid: u8) {
        crate::old::run_log::set_moment(self.now - self.began, sid);
        let machine = self.machine(sid);
        let Some(process) = &mut machine.process else {
            return;
        };
        let report = process.log.scrub();
        let is_wrong = report.corruption.is_some() || report.repairs > 0 && !machine.was_corrupt;
        if is_wrong && !machine.disk.is_hit() {
            self.fail(format!("the scrubber of server {sid} reports {report:?}"));
        }
    }

    /// Corrupts files on all running servers, even the last copies of a transaction. After one pass
    /// of the scrubbers, every server must restart without the help of a peer.
    pub(super) fn corrupt_running_servers(&mut self) {
        for sid in self.sids() {
            let mut stored = self.machines[&sid].stored();
            let mut index = stored.len() - 1; // All servers lose a recent record.
            for _ in 0..3 {
                let Some(target) = stored.get(index).cloned() else {
                    break;
                };
                let kind = KINDS[self.rng.below(KINDS.len() as u64) as usize];
                let offset =
                    target.bytes.start + self.rng.below(target.bytes.len() as u64) as usize;
                target.corrupt(kind, offset, self.rng.below(8));
                stored.retain(|it| it.file != target.file);
                let is_snapshot = self.rng.one_in(2);
                index = stored
                    .iter()
                    .rposition(|it| it.is_snapshot == is_snapshot)
                    .unwrap_or(0);
            }
            self.machine(sid).was_corrupt = true;
            self.scrub(sid);
        }
        self.advance(Duration::from_millis(50));
        self.sids().into_iter().for_each(|sid| self.kill(sid));
        self.sids().into_iter().for_each(|sid| self.start(sid));
        if self.machines.values().any(Machine::is_repairing) {
            self.fail("a history is still corrupt after a pass of the scrubber".to_owned());
        }
    }

    /// Stops or kills a server, without an interrupted write.
    fn end_between_writes(&mut self, sid: u8) {
        if self.rng.one_in(2) && self.machines[&sid].defect(self.now).is_none() {
            return self.stop(sid);
        }
        self.machine(sid).process = None;
        self.machine(sid).buffered = 0;
        self.machine(sid).paused_until = self.now;
        self.kill(sid);
    }

    /// Corrupts one file of a server, unless that would destroy the last copy of a transaction.
    fn try_corrupt(&mut self, sid: u8, intact: &mut Vec<Stored>) {
        let is_snapshot = self.rng.one_in(3);
        let own = intact.iter().rev().filter(|it| it.sid == sid);
        let own = Vec::from_iter(own.filter(|it| it.is_snapshot == is_snapshot));
        // Recent data matters most, and so does the header of a record.
        let recent = own
            .len()
            .clamp(1, [2, 30, usize::MAX][self.rng.below(3) as usize]);
        let Some(target) = own.get(self.rng.below(recent as u64) as usize) else {
            return;
        };
        let span = [12, target.bytes.len()][self.rng.below(2) as usize];
        let offset = target.bytes.start + self.rng.below(span as u64) as usize;
        let kind = KINDS[self.rng.below(KINDS.len() as u64) as usize];
        let extent = kind.extent(offset);
        let (lost, left): (Vec<_>, Vec<_>) = intact.iter().cloned().partition(|it| {
            it.file == target.file && it.bytes.start < extent.end && extent.start < it.bytes.end
        });
        if self.is_redundant(&lost, &left) {
            let name = target.file.file_name().unwrap_or_default().display();
            self.note(|| {
                format!(
                    "{name} of server {sid}: {kind:?} at {offset}, in {}",
                    target.zxid
                )
            });
            target.corrupt(kind, offset, self.rng.below(8));
            if is_snapshot {
                self.corruptions.snapshots.extend(fs::read(&target.file));
            }
            *intact = left;
        }
    }

    /// Returns whether a snapshot and the records in `left` have all transactions up to `lost`.
    fn is_redundant(&self, lost: &[Stored], left: &[Stored]) -> bool {
        let snapshots = left.iter().filter(|it| it.is_snapshot);
        let Some(base) = snapshots.map(|it| it.zxid).max() else {
            return false;
        };
        let kept: BTreeSet<Zxid> = left.iter().map(|it| it.zxid.max(base)).collect();
        let mut pairs = kept.iter().zip(kept.iter().skip(1));
        lost.iter().all(|it| kept.contains(&it.zxid.max(base)))
            && !pairs.any(|(one, next)| self.oracle.is_between(*one, *next))
    }
}
