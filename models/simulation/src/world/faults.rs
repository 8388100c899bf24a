//! Injects the faults of a plan.

use super::{Event, World, millis};
use crate::promises::faults::{Aim, Fault, FaultKind, Trigger};
use keepright_engine::explore::display::svg::Mark;
use keepright_service::Input;
use keepright_types::rng::Rng;
use std::cmp::Reverse;
use std::time::Duration;

/// The errors of a wall clock: three seconds, an hour and 30 days.
const SKEWS_MS: [i64; 3] = [3000, 3_600_000, 30 * 86_400_000];
/// The longest time for which a leader that is stopping waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which the operator checks whether an old copy may be restored.
const RESTORE_RETRY: Duration = Duration::from_millis(70);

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
        if self.now < self.operator.restores_until {
            return;
        }
        let mut rng = Rng::new(fault.seed);
        let drawn = rng.below(self.machines.len() as u64) as usize;
        for index in self.targets(fault.aim, drawn) {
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
                targets.sort_by_key(|it| (*it == leader, !self.needs_snapshot(*it)))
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
        let lasts = millis(fault.lasts_ms);
        if let Some(text) = self.apply(fault.kind, index, lasts, &mut rng) {
            self.on_fault(index, fault);
            self.faults_end = self.faults_end.max(self.now + lasts);
            self.count(&format!("{:?}", fault.kind));
            self.note(Some(index), Mark::Fault, |_| text);
        } else if fault.kind == FaultKind::OldCopy && self.now < self.faults_end {
            // The conditions for a restore rarely hold at a given moment, so the operator waits.
            let again = Fault {
                trigger: Trigger::Time,
                ..fault
            };
            self.schedule(RESTORE_RETRY, Event::Fault(again));
        }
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
            FaultKind::Links if self.setup.is_mixed() && rng.one_in(3) => {
                extend(&mut machine.blocked_until);
                self.on_failure(index);
                format!("the quorum port of server {id} accepts no TCP connections")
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
            FaultKind::Restart if machine.zookeeper.is_none() => {
                machine.awake(self.now)?;
                machine
                    .process
                    .as_mut()?
                    .stops_at
                    .get_or_insert(self.now + TRANSFER_TIMEOUT);
                extend(&mut machine.down_until);
                self.schedule(lasts, Event::Start(index));
                self.on_failure(index);
                self.step(index, Input::Stopping);
                format!("the operator stops server {id}")
            }
            FaultKind::Kill | FaultKind::Restart => {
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
            FaultKind::EmptyDisk => return self.replace_disk(index, lasts, true),
            FaultKind::StaleFile => return self.replace_disk(index, lasts, false),
            FaultKind::OldCopy => return self.copy_or_restore(index, rng),
            FaultKind::OldDisk => return self.return_old_disk(lasts, rng),
            FaultKind::Corruption => return self.corrupt_disks(index, lasts, rng),
            _ => unreachable!("a plan has only the faults of replicas"),
        };
        Some(format!("{text} for {lasts:?}"))
    }

    /// Cuts the selected directions of the links, and returns them.
    pub(super) fn cut(
        &mut self,
        until: Duration,
        mut is_cut: impl FnMut(usize, usize) -> bool,
    ) -> Vec<(usize, usize)> {
        let mut links = Vec::new();
        for from in self.indices() {
            for to in self.indices().filter(|to| from != *to && is_cut(from, *to)) {
                let end = &mut self.network.cut_until[from][to];
                *end = until.max(*end);
                links.push((from, to));
            }
        }
        links
    }

    pub(super) fn cut_power(&mut self, index: usize, downtime: Duration) {
        self.crash(index, downtime);
        self.machines[index].booted_at = self.now;
        self.machines[index].rejects_datagrams = false;
    }
}
