//! Injects the faults of a plan.

use super::{Event, World, millis};
use crate::promises::faults::{Fault, FaultKind};
use keepright_engine::explore::display::svg::Mark;
use keepright_service::Input;
use keepright_types::rng::Rng;
use std::time::Duration;

/// The errors of a wall clock: three seconds, an hour and 30 days.
const SKEWS_MS: [i64; 3] = [3000, 3_600_000, 30 * 86_400_000];
/// The longest time for which a leader that is stopping waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which the operator checks whether an old copy may be restored.
const RESTORE_RETRY: Duration = Duration::from_millis(70);

impl World<'_> {
    pub(super) fn inject(&mut self, fault: Fault) {
        if self.now < self.operator.restores_until {
            return;
        }
        let mut rng = Rng::new(fault.seed);
        let mut index = rng.below(self.machines.len() as u64) as usize;
        while !self.machines[index].is_installed {
            index = (index + 1) % self.machines.len();
        }
        let lasts = millis(fault.lasts_ms);
        if let Some(text) = self.apply(fault.kind, index, lasts, &mut rng) {
            self.faults_end = self.faults_end.max(self.now + lasts);
            self.count(&format!("{:?}", fault.kind));
            self.note(Some(index), Mark::Fault, |_| text);
        } else if fault.kind == FaultKind::OldCopy && self.now < self.faults_end {
            // The conditions for a restore rarely hold at a given moment, so the operator waits.
            let again = Fault {
                waits: false,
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
                network.loss_percent = rng.pick(&[0, 3, 10, 30]);
                network.jitter_ms = rng.pick(&[0, 5, 50, 300]);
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
                let (sends, receives, text) = rng.pick(&[
                    (false, false, "is isolated"),
                    (false, false, "is isolated"),
                    (true, false, "cannot receive"),
                    (false, true, "cannot send"),
                ]);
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
                let flush = millis(rng.pick(&[30, 200, 700, 1500]));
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
