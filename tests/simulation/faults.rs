//! The kinds of faults, and the random fault schedule.
//!
//! Each run enables a random subset of the kinds (swarm testing). Rare combinations then occur in
//! some runs, without being masked by other faults.
//!
//! Spec: `spec/11-simulation.md`.

use super::network::Network;
use super::{THINK_TIMES_MS, World, run_log};
use server::rng::Rng;
use std::time::Duration;
use storage::testing::{Fault, Plan};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The network loses, duplicates, delays and corrupts datagrams.
    DegradedNetwork,
    /// Random links fail, most of them in one direction.
    Links,
    /// One server is partitioned from the others.
    Isolation,
    /// A server process pauses.
    Pause,
    /// A process is killed.
    Kill,
    /// All processes are killed.
    KillAll,
    /// One machine loses power.
    Power,
    /// All machines lose power at the same time.
    PowerAll,
    /// A disk operation fails.
    DiskError,
    /// A disk is full.
    DiskFull,
    /// A server's fsyncs are slow.
    SlowDisk,
    /// A clock jumps.
    Clock,
    /// A machine restarts with an empty disk.
    EmptyDisk,
    /// The connections of a server's clients break.
    Connections,
    /// A client pauses for longer than its session timeout.
    SilentClient,
    /// The operator restarts all servers, one at a time.
    RollingRestart,
    /// The directory of a server is copied, or replaced by an old copy.
    OldCopy,
    /// The operator changes the membership.
    Reconfiguration,
    /// A server starts with the data of another ensemble.
    ForeignData,
    /// Old datagrams are delivered again.
    Replay,
    /// An attacker without the ensemble key sends datagrams from the members' addresses.
    Forgery,
    /// The operator rotates the ensemble key.
    NewKey,
    /// A process runs out of file descriptors.
    Descriptors,
    /// A client stops reading its responses.
    NonReadingClient,
    /// A client stalls in the middle of a request.
    HalfRequest,
    /// A client floods its server with reads, and may not read the responses.
    GreedyClient,
    /// A server's fsyncs do not return.
    HungDisk,
}

impl FaultKind {
    /// Returns whether the fault destroys a server's durable state.
    fn wipes_disk(self) -> bool {
        matches!(self, Self::EmptyDisk | Self::ForeignData)
    }
}

/// All kinds of faults. The order determines which faults a seed selects.
pub const KINDS: [FaultKind; 26] = [
    FaultKind::DegradedNetwork,
    FaultKind::Links,
    FaultKind::Isolation,
    FaultKind::Pause,
    FaultKind::Kill,
    FaultKind::KillAll,
    FaultKind::Power,
    FaultKind::PowerAll,
    FaultKind::DiskError,
    FaultKind::DiskFull,
    FaultKind::SlowDisk,
    FaultKind::Clock,
    FaultKind::EmptyDisk,
    FaultKind::Connections,
    FaultKind::SilentClient,
    FaultKind::RollingRestart,
    FaultKind::OldCopy,
    FaultKind::Reconfiguration,
    FaultKind::ForeignData,
    FaultKind::Replay,
    FaultKind::Forgery,
    FaultKind::NewKey,
    FaultKind::Descriptors,
    FaultKind::NonReadingClient,
    FaultKind::HalfRequest,
    FaultKind::GreedyClient,
];

/// The end of a temporary fault.
#[derive(Clone, Copy, Debug)]
pub enum End {
    DegradedNetwork,
    Links,
    SlowDisk(u8),
    Descriptors(u8),
}

/// The bandwidth choices for a degraded network, in bytes per second.
const BANDWIDTHS: [Option<u64>; 4] = [None, None, Some(2 << 20), Some(200 << 10)];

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
        loop {
            let drawn = KINDS.into_iter().filter(|kind| match kind {
                FaultKind::Reconfiguration => self.settings.reconfigures,
                FaultKind::Forgery | FaultKind::NewKey if !self.settings.encrypts => false,
                _ => self.plan.below(3) == 0,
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
        let mut plan = Rng::new(self.plan.next_u64());
        for number in 1.. {
            if self.now >= end || self.failure.is_some() || kinds.is_empty() {
                return;
            }
            self.advance(Duration::from_millis(20 + plan.below(2980)));
            let kind = kinds[plan.below(kinds.len() as u64) as usize];
            let own = Rng::new(plan.next_u64());
            if self.subset.leaves_out(number) {
                continue;
            }
            if kind.wipes_disk() {
                if !self.may_wipe_disk() {
                    continue;
                }
                self.has_wiped_disk = true;
            }
            *self.faults.entry(kind).or_default() += 1;
            run_log::on_fault(number);
            let rng = std::mem::replace(&mut self.rng, own);
            self.inject_random(kind);
            self.rng = rng;
        }
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }

    fn any_server(&mut self) -> u8 {
        1 + self.rng.below(self.machines.len() as u64) as u8
    }

    fn inject_random(&mut self, kind: FaultKind) {
        let (sid, lasts) = (self.any_server(), self.millis(50, 6000));
        self.inject_fault(kind, sid, lasts);
    }

    /// Injects a fault. `sid` applies to faults of one server, and `lasts` to temporary faults.
    pub(super) fn inject_fault(&mut self, kind: FaultKind, sid: u8, lasts: Duration) {
        match kind {
            FaultKind::DegradedNetwork => {
                let (loss, repetition) = (self.rng.below(300), self.rng.below(200));
                let corruption = self.rng.below(20);
                let (delay, jitter) = (self.millis(0, 40), self.millis(0, 150));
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
                const HOUR_MS: u64 = 3_600_000;
                let skew = self.rng.below(4 * HOUR_MS) as i64 - 2 * HOUR_MS as i64;
                self.note(|| format!("the clock of server {sid} is off by {skew} ms"));
                self.machine(sid).skew_ms = skew;
            }
            FaultKind::EmptyDisk => {
                self.note(|| format!("server {sid} is killed, and its disk is wiped"));
                self.kill(sid);
                self.forget_datagrams(sid);
                self.renew_configuration(sid);
                self.machine(sid).empty_disk();
                self.restart_later(sid);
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
                let (until, reads) = (self.now + lasts, self.rng.below(2) == 0);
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
            FaultKind::Reconfiguration => self.replace_members(),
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
        }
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
        self.network = Network::good();
        let now = self.now;
        for machine in self.machines.values_mut() {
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
