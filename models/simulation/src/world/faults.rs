//! Injects the faults of a plan.

use super::procedures::Action;
use super::{Event, World, millis};
use crate::promises::faults::{Aim, Fault, FaultKind, Trigger};
use keepright_engine::explore::display::svg::Mark;
use keepright_types::rng::Rng;
use std::cmp::Reverse;
use std::time::Duration;

/// The errors of a wall clock: three seconds, an hour and 30 days.
const SKEWS_MS: [i64; 3] = [3000, 3_600_000, 30 * 86_400_000];

/// The interval at which the operator checks whether an old copy may be restored.
const RESTORE_RETRY: Duration = Duration::from_millis(70);
/// One in this many faults follows a backup of its server.
const FAULTS_PER_BACKUP: u64 = 8;

impl World<'_> {
    /// Releases some of the faults that wait for an event, which has occurred on a machine.
    pub(super) fn trigger(&mut self, index: usize, trigger: Trigger) {
        for fault in self.waiting.clone() {
            if fault.trigger == trigger && self.machines[index].rng.one_in(5) {
                self.schedule(Duration::ZERO, Event::Overdue(fault));
            }
        }
    }

    pub(super) fn trigger_on_write(&mut self, index: usize) {
        if !self.waiting.is_empty()
            && let Some(zab) = self.machines[index].zab()
            && zab.is_leading()
            && zab.serving()
            && zab.committed() < zab.storage().history.last_zxid()
        {
            self.trigger(index, Trigger::Write);
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        if self.now < self.operator.quiet_until {
            return;
        }
        let mut rng = Rng::new(fault.seed);
        let drawn = rng.below(self.machines.len() as u64) as usize;
        for index in self.targets(fault.aim, drawn) {
            // These kinds are attempted again and again.
            let is_repeated = matches!(fault.kind, FaultKind::OldCopy | FaultKind::EmptyQuorum);
            if fault.seed.is_multiple_of(FAULTS_PER_BACKUP) && !is_repeated {
                self.check_live_backup(index);
            }
            self.inject_at(index, fault, rng.clone());
        }
    }

    /// Returns the machines that a fault affects now. `drawn` is the choice of its seed.
    fn targets(&self, aim: Aim, drawn: usize) -> Vec<usize> {
        let machines = &self.machines;
        let order = (drawn..machines.len()).chain(0..drawn);
        let mut targets = Vec::from_iter(order.filter(|it| machines[*it].is_installed));
        let leaders = self
            .indices()
            .filter(|it| machines[*it].leader() == Some(machines[*it].id));
        let leader =
            leaders.max_by_key(|it| machines[*it].zab().map(|zab| zab.storage().accepted_epoch));
        let sites = &self.setup.sites;
        match (aim, leader) {
            (Aim::Any, _) | (_, None) => {}
            (Aim::Leader, Some(leader)) => return vec![leader],
            (Aim::Follower, Some(leader)) => {
                targets.sort_by_key(|it| (*it == leader, !self.view().needs_snapshot(*it)))
            }
            (Aim::Farthest, Some(leader)) => {
                targets.sort_by_key(|it| (*it == leader, Reverse(sites.path(leader, *it).latency)))
            }
            (Aim::Site, Some(leader)) => {
                targets.retain(|it| sites.of_machine[*it] == sites.of_machine[leader]);
                return targets;
            }
        }
        targets.truncate(1);
        targets
    }

    fn inject_at(&mut self, index: usize, fault: Fault, mut rng: Rng) {
        let may_wait = fault.kind == FaultKind::OldCopy
            || fault.kind == FaultKind::EmptyQuorum
                && !self.outcome.faults.contains_key(&fault.kind);
        if self.begin_fault(fault.kind, index, millis(fault.lasts_ms), &mut rng) {
            self.inspect(|checks, view| checks.on_fault(view, index, fault));
        } else if may_wait && self.now < self.faults_end {
            // Their conditions rarely hold at a given moment, so the operator waits.
            let again = Fault {
                trigger: Trigger::Time,
                ..fault
            };
            self.schedule(RESTORE_RETRY, Event::Fault(again));
        }
    }

    /// Applies a fault to a machine and records it. Returns false if it is not possible now.
    pub(super) fn begin_fault(
        &mut self,
        kind: FaultKind,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> bool {
        let Some(text) = self.apply(kind, index, lasts, rng) else {
            return false;
        };
        self.faults_end = self.faults_end.max(self.now + lasts);
        *self.outcome.faults.entry(kind).or_default() += 1;
        self.note(Some(index), Mark::Fault, |_| text);
        true
    }

    /// Applies a fault and describes it. Returns `None` if it is not possible now.
    fn apply(
        &mut self,
        kind: FaultKind,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let until = self.now + lasts;
        let extend = |end: &mut Duration| *end = until.max(*end);
        let machine = &mut self.machines[index];
        let id = machine.id;
        let text = match kind {
            FaultKind::DegradedNetwork => {
                let network = &mut self.network;
                (network.loss_percent, network.jitter_ms) = FaultKind::draw_degradation(rng);
                extend(&mut network.degraded_until);
                let text = format!(
                    "the network loses and repeats {} % of the messages, and delays them by up to {} ms,",
                    network.loss_percent, network.jitter_ms
                );
                self.indices().for_each(|index| self.on_failure(index));
                text
            }
            FaultKind::NarrowLinks => {
                extend(&mut self.network.narrow_until[index]);
                self.on_failure(index);
                format!("the links of server {id} are congested")
            }
            FaultKind::Isolation => {
                let (sends, receives) = FaultKind::draw_directions(rng);
                let text = match (sends, receives) {
                    (true, _) => "cannot receive",
                    (_, true) => "cannot send",
                    _ => "is isolated",
                };
                self.cut(until, |from, to| {
                    from == index && !sends || to == index && !receives
                });
                self.on_failure(index);
                format!("server {id} {text}")
            }
            FaultKind::Links => {
                let sides = rng.next_u64();
                let links = if rng.one_in(2) {
                    self.cut(until, |from, to| (sides >> from ^ sides >> to) & 1 == 1)
                } else {
                    self.cut(until, |_, _| rng.one_in(6))
                };
                links.first()?;
                links.iter().for_each(|(from, _)| self.on_failure(*from));
                let ids = &self.setup.ids;
                let names = links
                    .iter()
                    .map(|(from, to)| format!("{} to {}", ids[*from], ids[*to]));
                format!("the links from {} fail", Vec::from_iter(names).join(", "))
            }
            FaultKind::Pause => {
                machine.is_up().then_some(())?;
                extend(&mut machine.paused_until);
                self.schedule(lasts, Event::Resume(index));
                self.on_failure(index);
                format!("server {id} pauses")
            }
            FaultKind::Restart => {
                machine.awake(self.now)?;
                self.stop(index, millis(rng.pick(&[0, 0, 3000])), lasts);
                format!("the operator stops server {id}")
            }
            FaultKind::Kill => {
                self.crash(index, lasts);
                format!("server {id} is killed, and stays down")
            }
            FaultKind::Power => {
                self.cut_power(index, lasts);
                format!("server {id} has no power")
            }
            FaultKind::KillAll | FaultKind::PowerAll => {
                for index in self.indices() {
                    let downtime = lasts / rng.pick(&[1, 4, 20, 20]);
                    match kind {
                        FaultKind::KillAll => self.crash(index, downtime),
                        _ => self.cut_power(index, downtime),
                    }
                }
                return Some(format!("all servers fail, and restart within {lasts:?}"));
            }
            FaultKind::SlowDisk => {
                let flush = millis(FaultKind::draw_flush_ms(rng));
                machine.slow_flush = flush;
                extend(&mut machine.slow_until);
                // The new delay also applies to the rest of an earlier fault.
                let lasts = machine.slow_until - self.now;
                self.on_failure(index);
                return Some(format!(
                    "each flush of server {id} takes {flush:?} for {lasts:?}"
                ));
            }
            FaultKind::HungDisk => {
                extend(&mut machine.hung_until);
                self.on_failure(index);
                format!("the disk of server {id} hangs")
            }
            FaultKind::Clock => {
                machine.skew_ms = rng.pick(&SKEWS_MS) * rng.pick(&[1, -1]);
                extend(&mut machine.skewed_until);
                format!("the clock of server {id} is off by {} ms", machine.skew_ms)
            }
            FaultKind::Connections => {
                self.break_connections(index);
                return Some(format!("the client connections of server {id} break"));
            }
            FaultKind::SilentClient => {
                let number = 1 + self.machines.len() + rng.below(2) as usize;
                self.users.get_mut(number)?.client.paused_until = self.origin + until;
                format!("client {number} pauses")
            }
            FaultKind::DeadClient
            | FaultKind::ClientDelay
            | FaultKind::ClientPartition
            | FaultKind::LostCloses => self.disturb_clients(kind, index, until, rng)?,
            FaultKind::Reconfiguration => return self.reconfigure(lasts, rng),
            FaultKind::MoveLeader => return self.move_leader(index, rng),
            FaultKind::EditedFile => return self.edit_file(index, lasts, rng),
            FaultKind::WrongFile => return self.mistype_file(index, lasts, rng),
            FaultKind::WrongId => return self.mistype_id(index, lasts, rng),
            FaultKind::WrongDirectory => return self.copy_other_directory(index, lasts, rng),
            FaultKind::WrongLogDirectory => return self.mistype_log_directory(index, lasts, rng),
            FaultKind::EmptyDisk => return self.replace_disk(index, lasts, true),
            FaultKind::StaleFile => return self.replace_disk(index, lasts, false),
            FaultKind::OldCopy => return self.copy_or_restore(index, rng),
            FaultKind::OldDisk => return self.return_old_disk(lasts, rng),
            FaultKind::Corruption => return self.corrupt_disks(index, lasts, rng),
            FaultKind::RollingRestart => return self.restart_in_turn(lasts / 16),
            FaultKind::Elections => return self.hold_elections(index, rng),
            FaultKind::EmptyQuorum => return self.wipe_quorum(rng),
            FaultKind::ForeignData => return self.diverge(index, lasts, rng),
            FaultKind::FatalReconfiguration => return self.reconfigure_fatally(lasts, rng),
            FaultKind::FailedSuccessor => {
                // The server fails before the request arrives, or at some point of the transfer.
                let text = self.move_leader(index, rng)?;
                let kind = rng.pick(&[FaultKind::Pause, FaultKind::HungDisk, FaultKind::Isolation]);
                let delay = self.network.latency(self.now, 0, index)
                    * (rng.below(2) * rng.below(12)) as u32;
                self.schedule(delay, Event::Action(Action::Inject(kind, index, lasts)));
                return Some(text);
            }
            _ => return self.apply_to_server(kind, index, lasts, rng),
        };
        Some(format!("{text} for {lasts:?}"))
    }

    /// Cuts the selected directions of the links, and returns them.
    pub(super) fn cut(
        &mut self,
        until: Duration,
        mut is_partitioned: impl FnMut(usize, usize) -> bool,
    ) -> Vec<(usize, usize)> {
        let mut links = Vec::new();
        for from in self.indices() {
            for to in self
                .indices()
                .filter(|to| from != *to && is_partitioned(from, *to))
            {
                let end = &mut self.network.cut_until[from][to];
                *end = until.max(*end);
                links.push((from, to));
            }
        }
        links
    }

    pub(super) fn cut_power(&mut self, index: usize, downtime: Duration) {
        self.crash(index, downtime);
        let machine = &mut self.machines[index];
        machine.booted_at = self.now;
        machine.rejects_datagrams = false;
        if let Some(directory) = &mut machine.directory {
            directory.cut_power(&mut machine.rng);
        }
    }
}
