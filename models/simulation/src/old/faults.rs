//! Injects the faults of a random schedule.
//!
//! Each run enables a random subset of the kinds (swarm testing). Rare combinations then occur in
//! some runs, without being masked by other faults.
//!
//! Spec: `spec/verification/simulation.md`.

use super::network::Network;
use super::scripts::create;
use super::{CLIENTS, Event, THINK_TIMES_MS, World, run_log};
pub use crate::promises::faults::FaultKind;
use crate::promises::faults::{Generator, KINDS, MAX_WAIT_MS};
use keepright_storage::testing::{Fault, Plan};
use keepright_types::rng::Rng;
use keepright_wire::jute::Request;
use std::time::Duration;

/// Returns whether a run injects the fault at most once, because it is expensive to simulate.
fn is_expensive(kind: FaultKind) -> bool {
    use FaultKind::{Elections, Forgery, GreedyClient, GrowingResponses};
    matches!(kind, Elections | Forgery | GreedyClient | GrowingResponses)
}

/// Returns whether the fault makes a running server or a link fail.
fn is_failure(kind: FaultKind) -> bool {
    use FaultKind::{AddressChange, HungDisk, Isolation, Links, NarrowLinks, Pause, SlowDisk};
    matches!(
        kind,
        Links | Isolation | Pause | SlowDisk | HungDisk | NarrowLinks | AddressChange
    )
}

/// Returns whether the fault can take the data of a server out of the ensemble.
fn removes_copies(kind: FaultKind) -> bool {
    use FaultKind::{
        EmptyDisk, FatalReconfiguration, ForeignData, OldCopy, Reconfiguration, StaleFile,
    };
    matches!(
        kind,
        EmptyDisk | StaleFile | ForeignData | OldCopy | Reconfiguration | FatalReconfiguration
    )
}

/// The end of a temporary fault.
#[derive(Clone, Copy, Debug)]
pub enum End {
    DegradedNetwork,
    Links,
    SlowDisk(u8),
    Descriptors(u8),
    NarrowLinks(u8),
    MtuBlackHole,
    AddressChange(u8),
}

/// The bandwidth choices for a degraded network, in bytes per second.
const BANDWIDTHS: [Option<u64>; 4] = [None, None, Some(2 << 20), Some(200 << 10)];

/// The bandwidth choices for the links of one server, in bytes per second.
const NARROW_BANDWIDTHS: [u64; 3] = [100 << 10, 150 << 10, 1 << 20];

/// The choices for the largest UDP payload of a path: the minimum of QUIC, an MTU of 1,280 with
/// IPv6 and with IPv4, and a WireGuard tunnel.
const SMALL_PAYLOADS: [usize; 4] = [1200, 1232, 1252, 1392];

/// The mean time between two faults.
const FAULT_INTERVAL_MS: u64 = 1600;

/// The time before and after each fault in which the clients apply their full load.
const LOAD_BEFORE: Duration = Duration::from_millis(200);
const LOAD_AFTER: Duration = Duration::from_millis(100);

/// The ways in which a disk operation can fail.
const DISK_FAULTS: [Fault; 4] = [
    Fault::Fails,
    Fault::FailsLate,
    Fault::Torn(1),
    Fault::Torn(30),
];

impl World {
    /// Chooses the kinds of faults for this run. Reconfiguration is always included if it is
    /// enabled.
    pub(super) fn draw_kinds(&mut self) -> Vec<FaultKind> {
        // With few kinds, each of them occurs often and is rarely interrupted by another.
        let rarity = [3, 6][self.plan.below(2) as usize];
        let reconfigures = self.settings.reconfigures;
        let has_key = self.settings.has_key;
        loop {
            let drawn = KINDS.into_iter().filter(|kind| match kind {
                FaultKind::Reconfiguration => reconfigures,
                // Only `check-server simulate` has these faults.
                FaultKind::EditedFile | FaultKind::OldDisk => false,
                // A separate generator keeps the schedules of the other seeds stable.
                FaultKind::Corruption => Rng::new(self.fingerprint).one_in(5),
                FaultKind::FatalReconfiguration
                | FaultKind::FailedSuccessor
                | FaultKind::MoveLeader
                | FaultKind::StaleFile => reconfigures && self.plan.below(2) == 0,
                FaultKind::Forgery | FaultKind::NewKey if !has_key => false,
                FaultKind::NatRebinding if !self.settings.behind_nat => false,
                FaultKind::Elections => self.plan.below(30) == 0,
                FaultKind::GreedyClient | FaultKind::GrowingResponses => self.plan.below(12) == 0,
                _ => self.plan.below(rarity) == 0,
            });
            let drawn: Vec<FaultKind> = drawn.collect();
            if !drawn.is_empty() {
                return drawn;
            }
        }
    }

    /// Injects faults of these kinds for `duration`. The time and the random choices of each fault
    /// depend only on the seed, so skipping some faults does not change the others.
    pub(super) fn inject_faults(&mut self, kinds: Vec<FaultKind>, duration: Duration) {
        let end = self.now + duration;
        let generator = Generator {
            kinds: &kinds,
            duration_ms: duration.as_millis() as u64,
            interval_ms: FAULT_INTERVAL_MS,
        };
        let schedule = generator.draw(&mut Rng::new(self.plan.next_u64()));
        let numbered = (1..).zip(schedule).flat_map(|(number, fault)| {
            fault
                .occurrences()
                .map(move |it| (number, it.at_ms == fault.at_ms, it))
        });
        let mut occurrences: Vec<_> = numbered.collect();
        occurrences.sort_by_key(|(_, _, fault)| fault.at_ms);
        let mut previous_ms = 0;
        for (number, is_first, fault) in occurrences {
            let gap_ms = fault.at_ms - std::mem::replace(&mut previous_ms, fault.at_ms);
            self.await_next_fault(Duration::from_millis(gap_ms));
            if self.now >= end || self.failure.is_some() {
                return;
            }
            let kind = fault.kind;
            if self.subset.leaves_out(number)
                || is_expensive(kind) && self.faults.contains_key(&kind)
            {
                continue;
            }
            if fault.trigger == crate::promises::faults::Trigger::Status {
                self.await_change();
            }
            if is_first {
                run_log::on_fault(number);
            }
            let rng = std::mem::replace(&mut self.rng, Rng::new(fault.seed));
            let previous = self.last_fault.replace(kind);
            if self.inject_random(kind, Duration::from_millis(fault.lasts_ms)) {
                *self.faults.entry(kind).or_default() += u64::from(is_first);
            } else {
                self.last_fault = previous;
            }
            self.rng = rng;
        }
        self.await_next_fault(end.saturating_duration_since(self.now));
    }

    /// Advances time until a server starts or stops leading or serving, or for [`MAX_WAIT_MS`].
    fn await_change(&mut self) {
        let status = |world: &Self| {
            Vec::from_iter(world.machines.values().map(|it| (it.leads(), it.serves())))
        };
        let before = status(self);
        let end = self.now + Duration::from_millis(MAX_WAIT_MS);
        while self.now < end && status(self) == before {
            self.advance(Duration::from_millis(1));
        }
    }

    /// Advances time by `gap`. Requests cost most of a run's CPU time, and they matter most when
    /// they are in flight at a fault. A heavy load is therefore reduced in the middle of the gap,
    /// unless the run needs a steady load.
    fn await_next_fault(&mut self, gap: Duration) {
        let usual = self.think_time_ms;
        let quiet = gap.saturating_sub(LOAD_AFTER + LOAD_BEFORE);
        let after = gap.min(LOAD_AFTER);
        self.advance(after);
        if !self.has_steady_load {
            self.think_time_ms = usual.max(LOAD_BEFORE.as_millis() as u64);
        }
        self.advance(quiet);
        self.think_time_ms = usual;
        self.advance(gap - after - quiet);
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }

    fn any_server(&mut self) -> u8 {
        1 + self.rng.below(self.machines.len() as u64) as u8
    }

    /// Injects a fault with random parameters. Returns false if the fault is not possible now.
    fn inject_random(&mut self, kind: FaultKind, lasts: Duration) -> bool {
        let sid = self.any_server();
        match kind {
            _ if removes_copies(kind) && self.corruptions.is_unrepaired() => return false,
            FaultKind::EmptyDisk => return self.wipe_at_random(sid, false),
            FaultKind::StaleFile => return self.wipe_at_random(sid, true),
            FaultKind::Corruption => return self.corrupt_at_random(),
            FaultKind::EmptyQuorum => return self.wipe_quorum(),
            FaultKind::FailedSuccessor => return self.move_leader_to_failed_server(),
            FaultKind::ForeignData if !self.may_add_foreign_data(sid) => return false,
            FaultKind::Elections if self.operator.is_busy() => return false,
            // The effects of these faults build up slowly.
            FaultKind::HungDisk | FaultKind::NarrowLinks | FaultKind::MtuBlackHole => {
                self.inject_fault(kind, sid, 3 * lasts);
            }
            _ => self.inject_fault(kind, sid, lasts),
        }
        true
    }

    /// Injects a fault. `sid` applies to faults of one server, and `lasts` to temporary faults.
    pub(super) fn inject_fault(&mut self, kind: FaultKind, sid: u8, lasts: Duration) {
        if is_failure(kind) {
            self.on_failure(sid);
        }
        match kind {
            FaultKind::DegradedNetwork => {
                let loss = self.rng.below(300);
                let repetition = self.rng.below(200);
                let corruption = self.rng.below(20);
                let delay = self.millis(0, 40);
                let jitter = self.millis(0, 150);
                let bandwidth = BANDWIDTHS[self.rng.below(4) as usize];
                self.note(|| format!("per 1,000 datagrams: {loss} lost, {repetition} repeated, {corruption} corrupted; delay {delay:?} + {jitter:?}; {bandwidth:?} bytes/s"));
                self.network = Network {
                    loss,
                    repetition,
                    corruption,
                    delay,
                    jitter,
                    bandwidth,
                    ..self.network.without_degradation()
                };
                self.end_later(End::DegradedNetwork, lasts);
            }
            FaultKind::Links | FaultKind::Isolation => {
                let sids: Vec<u8> = self.machines.keys().copied().collect();
                let one_way = self.rng.below(3) == 0;
                for from in &sids {
                    for to in &sids {
                        let cut = match kind {
                            FaultKind::Isolation => *from == sid || (*to == sid && !one_way),
                            _ => self.rng.below(3) == 0,
                        };
                        if cut {
                            self.network.cut.insert((*from, *to));
                        }
                    }
                }
                let cut = self.network.cut.clone();
                self.note(|| format!("failed links (from, to): {cut:?}"));
                self.end_later(End::Links, lasts);
            }
            FaultKind::Pause => {
                self.note(|| format!("server {sid} pauses for {lasts:?}"));
                let until = self.now + lasts;
                let machine = self.machine(sid);
                machine.paused_until = machine.paused_until.max(until);
            }
            FaultKind::Kill => {
                self.note(|| format!("server {sid} is killed"));
                self.kill(sid);
                self.restart_later(sid);
            }
            FaultKind::Restart => {
                self.stop(sid);
                self.restart_later(sid);
            }
            FaultKind::MoveLeader => {
                self.note(|| format!("the operator moves the leadership to server {sid}"));
                let to = Some(keepright_types::ServerId(u64::from(sid)));
                self.clients[CLIENTS].burst = vec![Request::MoveLeader { to }];
            }
            FaultKind::Corruption => _ = self.corrupt_at_random(),
            FaultKind::EditedFile | FaultKind::OldDisk => {
                unreachable!("no run enables {kind:?}")
            }
            FaultKind::KillAll => {
                self.note(|| "all servers are killed".to_owned());
                for sid in self.sids() {
                    self.kill(sid);
                    self.restart_later(sid);
                }
            }
            FaultKind::Power => {
                self.note(|| format!("server {sid} loses power"));
                self.cut_power(sid);
                self.restart_later(sid);
            }
            FaultKind::PowerAll => {
                self.cut_all_power();
            }
            FaultKind::DiskError => {
                let call = self.rng.below(8) as usize;
                let fault = DISK_FAULTS[self.rng.below(4) as usize];
                self.note(|| format!("the disk of server {sid}: {fault:?} at call {call}"));
                self.machine(sid).break_disk(Plan::Once(call, fault));
            }
            FaultKind::DiskFull => {
                let free = self.rng.below(5000) as usize;
                self.note(|| format!("the disk of server {sid} has {free} free bytes"));
                self.machine(sid).break_disk(Plan::Full(free));
            }
            FaultKind::SlowDisk => {
                let flush = self.millis(20, 1500);
                self.note(|| format!("a flush of server {sid} takes {flush:?}"));
                self.machine(sid).flush = flush;
                self.end_later(End::SlowDisk(sid), lasts);
            }
            FaultKind::HungDisk => {
                self.note(|| format!("the disk of server {sid} hangs for {lasts:?}"));
                let until = self.now + lasts;
                let machine = self.machine(sid);
                machine.disk_hangs_until = machine.disk_hangs_until.max(until);
            }
            FaultKind::Clock => {
                let skew = super::clocks::random_skew_ms(&mut self.rng);
                self.note(|| format!("the clock of server {sid} is off by {skew} ms"));
                self.machine(sid).skew_ms = skew;
            }
            FaultKind::EmptyDisk | FaultKind::StaleFile => {
                if kind == FaultKind::EmptyDisk {
                    self.renew_configuration(sid);
                }
                self.wipe(sid);
                self.restart_later(sid);
            }
            FaultKind::EmptyQuorum => _ = self.wipe_quorum(),
            FaultKind::FailedSuccessor => _ = self.move_leader_to_failed_server(),
            FaultKind::Elections => self.hold_elections(sid),
            FaultKind::NarrowLinks => {
                let bandwidth = NARROW_BANDWIDTHS[self.rng.below(3) as usize];
                self.note(|| {
                    format!("the links of server {sid} carry {bandwidth} bytes/s for {lasts:?}")
                });
                self.network.narrow.insert(sid, bandwidth);
                self.end_later(End::NarrowLinks(sid), lasts);
                if self.rng.below(3) > 0 {
                    self.inject_fault(FaultKind::Kill, sid, lasts);
                }
            }
            FaultKind::MtuBlackHole => {
                let bytes = SMALL_PAYLOADS[self.rng.below(4) as usize];
                let sids = match self.rng.below(2) {
                    0 => vec![sid],
                    _ => self.sids(),
                };
                self.note(|| format!("the paths of {sids:?} carry {bytes} bytes for {lasts:?}"));
                let limits = sids.into_iter().map(|sid| (sid, bytes));
                self.network.mtu.extend(limits);
                self.end_later(End::MtuBlackHole, lasts);
            }
            FaultKind::NatRebinding => {
                self.note(|| format!("the gateway forgets the flows of server {sid}"));
                self.routes.rebind(sid, self.rng.below(2) == 0);
            }
            FaultKind::AddressChange => {
                self.note(|| format!("server {sid} moves, and DNS follows after {lasts:?}"));
                self.routes.move_machine(sid);
                self.end_later(End::AddressChange(sid), lasts);
                if self.rng.below(2) == 0 {
                    self.inject_fault(FaultKind::Kill, sid, lasts);
                }
            }
            FaultKind::GrowingResponses => {
                let number = self.rng.below(CLIENTS as u64) as usize;
                self.note(|| format!("{kind:?}: client {number}, for {lasts:?}"));
                self.clients[number].burst = growing_responses();
                self.clients[number].not_reading_until = self.now + lasts;
                self.let_client_act(number);
            }
            FaultKind::Connections => {
                self.note(|| format!("the connections of server {sid}'s clients break"));
                self.break_connections(sid);
            }
            FaultKind::SilentClient => {
                let client = self.rng.below(self.clients.len() as u64) as usize;
                let lasts = self.session_timeout * 3;
                self.note(|| format!("client {client} pauses for {lasts:?}"));
                self.clients[client].paused_until = self.now + lasts;
            }
            FaultKind::NonReadingClient | FaultKind::HalfRequest | FaultKind::GreedyClient => {
                let number = self.rng.below(self.clients.len() as u64) as usize;
                let until = self.now + lasts;
                let reads = self.rng.below(2) == 0;
                self.note(|| format!("{kind:?}: client {number}, for {lasts:?}"));
                let client = &mut self.clients[number];
                match kind {
                    FaultKind::HalfRequest => client.stalled_until = until,
                    FaultKind::GreedyClient => client.greedy_until = until,
                    _ => {}
                }
                if kind == FaultKind::NonReadingClient || kind == FaultKind::GreedyClient && !reads
                {
                    client.not_reading_until = until;
                }
            }
            FaultKind::RollingRestart => self.restart_all(),
            FaultKind::OldCopy => self.copy_or_restore(sid),
            FaultKind::Reconfiguration => self.replace_members(false),
            FaultKind::FatalReconfiguration => self.replace_members(true),
            FaultKind::ForeignData => self.add_foreign_server(sid),
            FaultKind::Replay => self.repeat_datagrams(),
            FaultKind::Forgery => self.forge_datagrams(),
            FaultKind::NewKey => self.replace_key(),
            FaultKind::Descriptors => {
                self.note(|| format!("server {sid} has no file descriptors for {lasts:?}"));
                let machine = self.machine(sid);
                machine.lacks_descriptors = true;
                machine.break_disk(Plan::NoDescriptors);
                self.end_later(End::Descriptors(sid), lasts);
            }
            _ => unreachable!("{kind:?} is not one of `KINDS`"),
        }
    }

    pub(super) fn restart_later(&mut self, sid: u8) {
        let after = Duration::from_millis(self.rng.below(4000));
        self.schedule(after, Event::Start(sid));
    }

    pub(super) fn kill(&mut self, sid: u8) {
        self.on_failure(sid);
        let rng = &mut self.rng;
        if let Some(machine) = self.machines.get_mut(&sid) {
            machine.kill(rng);
        }
        self.break_connections(sid);
    }

    pub(super) fn cut_power(&mut self, sid: u8) {
        self.on_failure(sid);
        let rng = &mut self.rng;
        if let Some(machine) = self.machines.get_mut(&sid) {
            machine.cut_power(rng);
        }
        self.break_connections(sid);
    }

    pub(super) fn cut_all_power(&mut self) {
        self.note(|| "all servers lose power".to_owned());
        for sid in self.sids() {
            self.cut_power(sid);
            self.restart_later(sid);
        }
    }

    pub(super) fn on_end(&mut self, end: End) {
        match end {
            End::DegradedNetwork => self.network = self.network.without_degradation(),
            End::Links => self.network.cut.clear(),
            End::SlowDisk(sid) => self.machine(sid).flush = super::FLUSH,
            End::NarrowLinks(sid) => _ = self.network.narrow.remove(&sid),
            End::MtuBlackHole => self.network.mtu.clear(),
            End::AddressChange(sid) => self.routes.update_name(sid),
            End::Descriptors(sid) => {
                let machine = self.machine(sid);
                if std::mem::take(&mut machine.lacks_descriptors) {
                    machine.break_disk(Plan::None);
                }
            }
        }
    }

    /// Ends all faults. Servers that are down restart at their scheduled times.
    pub(super) fn heal(&mut self) {
        self.note(|| "all faults end".to_owned());
        self.rest();
        self.think_time_ms = THINK_TIMES_MS[0];
        self.reset_foreign_servers();
        if self.health.is_monitored {
            self.renew_stale_files();
        }
        self.network = Network::good();
        let now = self.now;
        for machine in self.machines.values_mut() {
            self.routes.update_name(machine.sid);
            machine.flush = super::FLUSH;
            machine.disk_hangs_until = now;
            machine.break_disk(Plan::None);
            machine.lacks_descriptors = false;
            machine.paused_until = machine.paused_until.min(now);
        }
        for client in &mut self.clients {
            client.end_faults(now);
        }
    }
}

/// Returns a write of 100 KB, followed by reads whose responses exceed the limit of a connection
/// together.
fn growing_responses() -> Vec<Request> {
    let path = || "/growing".to_owned();
    let read = Request::GetData {
        path: path(),
        watch: false,
    };
    let mut requests = vec![create(path(), vec![0; 100_000])];
    requests.extend(vec![Request::MultiRead(vec![read; 10]); 12]);
    requests.push(Request::Delete {
        path: path(),
        version: -1,
    });
    requests
}
