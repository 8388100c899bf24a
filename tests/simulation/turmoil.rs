//! What goes wrong in a run: each run draws the kinds of faults that it has, so that rare ones meet in some, and are not drowned by others.
//!
//! Spec: `spec/11-simulation.md`, "Faults".

use super::network::Network;
use super::{PACES_MS, World, story};
use server::rng::Rng;
use std::time::Duration;
use storage::simulated::{Fault, Plan};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Datagrams are lost, repeated, late and damaged.
    Weather,
    /// Some links are cut, most of them one way.
    Links,
    /// One server is cut off.
    Isolation,
    /// A server stands still.
    Pause,
    /// A process is killed.
    Kill,
    /// All processes are killed.
    KillAll,
    /// The power of one machine is cut.
    Power,
    /// The power of all machines is cut at one moment.
    PowerAll,
    /// A call to a disk fails.
    DiskError,
    /// A disk is full.
    DiskFull,
    /// Flushes take long.
    SlowDisk,
    /// A clock jumps.
    Clock,
    /// A machine comes back with an empty disk.
    EmptyDisk,
    /// The connections of a server's clients break.
    Connections,
    /// A client stands still for longer than its session lasts.
    SilentClient,
    /// Servers are restarted in order, one after the other.
    RollingRestart,
    /// The directory of a server is copied, or replaced by an old copy.
    OldCopy,
    /// Other members.
    Reconfiguration,
    /// A server has the data of another ensemble.
    Stranger,
    /// Datagrams of long ago come once more.
    Echo,
    /// Datagrams of another ensemble come from the addresses of this one's servers, which have a key.
    Forgery,
    /// The key is replaced.
    NewKey,
    /// A process can open no file, and take no client.
    Descriptors,
    /// A client does not read its answers.
    DeafClient,
    /// A client sends a part of a request, and nothing more.
    HalfRequest,
    /// A client asks for all that it can, and may not even read it.
    GreedyClient,
}

impl Kind {
    /// Whether a disk forgets what its server has promised.
    fn makes_forget(self) -> bool {
        matches!(self, Self::EmptyDisk | Self::Stranger)
    }
}

/// Every kind.
pub const KINDS: [Kind; 26] = [
    Kind::Weather,
    Kind::Links,
    Kind::Isolation,
    Kind::Pause,
    Kind::Kill,
    Kind::KillAll,
    Kind::Power,
    Kind::PowerAll,
    Kind::DiskError,
    Kind::DiskFull,
    Kind::SlowDisk,
    Kind::Clock,
    Kind::EmptyDisk,
    Kind::Connections,
    Kind::SilentClient,
    Kind::RollingRestart,
    Kind::OldCopy,
    Kind::Reconfiguration,
    Kind::Stranger,
    Kind::Echo,
    Kind::Forgery,
    Kind::NewKey,
    Kind::Descriptors,
    Kind::DeafClient,
    Kind::HalfRequest,
    Kind::GreedyClient,
];

/// What ends again.
#[derive(Clone, Copy, Debug)]
pub enum End {
    Weather,
    Links,
    SlowDisk(u8),
    Descriptors(u8),
}

/// How many bytes a link carries in a second in bad weather.
const BANDWIDTHS: [Option<u64>; 4] = [None, None, Some(2 << 20), Some(200 << 10)];

/// What a disk may do to a call.
const DISK_FAULTS: [Fault; 4] = [
    Fault::Fails,
    Fault::FailsLate,
    Fault::Torn(1),
    Fault::Torn(30),
];

impl World {
    /// The kinds of faults of this run. Where members can be replaced, they are.
    pub(super) fn draw_kinds(&mut self) -> Vec<Kind> {
        loop {
            let drawn = KINDS.into_iter().filter(|kind| match kind {
                Kind::Reconfiguration => self.settings.reconfigures,
                Kind::Forgery | Kind::NewKey if !self.settings.encrypts => false,
                _ => self.plan.below(3) == 0,
            });
            let drawn: Vec<Kind> = drawn.collect();
            if !drawn.is_empty() {
                return drawn;
            }
        }
    }

    /// Lets faults of these kinds happen for a time. When they do, and what each draws, follows from the seed alone: so the others stay as they are
    /// when some are left out.
    pub(super) fn suffer(&mut self, kinds: Vec<Kind>, duration: Duration) {
        let end = self.now + duration;
        let mut plan = Rng::new(self.plan.next_u64());
        for number in 1.. {
            if self.now >= end || self.failure.is_some() || kinds.is_empty() {
                return;
            }
            self.go(Duration::from_millis(20 + plan.below(2980)));
            let kind = kinds[plan.below(kinds.len() as u64) as usize];
            let own = Rng::new(plan.next_u64());
            if self.part.leaves_out(number) {
                continue;
            }
            if kind.makes_forget() {
                if !self.may_forget() {
                    continue;
                }
                self.has_forgotten = true;
            }
            *self.faults.entry(kind).or_default() += 1;
            story::on_fault(number);
            let rng = std::mem::replace(&mut self.rng, own);
            self.strike(kind);
            self.rng = rng;
        }
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }

    fn any_server(&mut self) -> u8 {
        1 + self.rng.below(self.machines.len() as u64) as u8
    }

    fn strike(&mut self, kind: Kind) {
        let (sid, lasts) = (self.any_server(), self.millis(50, 6000));
        self.strike_at(kind, sid, lasts);
    }

    /// A fault of this kind, at a server if it is of one, and for so long if it ends by itself.
    pub(super) fn strike_at(&mut self, kind: Kind, sid: u8, lasts: Duration) {
        match kind {
            Kind::Weather => {
                let (loss, repetition) = (self.rng.below(300), self.rng.below(200));
                let damage = self.rng.below(20);
                let (delay, jitter) = (self.millis(0, 40), self.millis(0, 150));
                let bandwidth = BANDWIDTHS[self.rng.below(4) as usize];
                self.note(|| format!("of 1,000 datagrams {loss} are lost, {repetition} repeated, {damage} damaged; {delay:?} + {jitter:?} under way; {bandwidth:?} bytes a second"));
                self.network = Network {
                    loss,
                    repetition,
                    damage,
                    delay,
                    jitter,
                    bandwidth,
                    cut: std::mem::take(&mut self.network.cut),
                    ..Network::good()
                };
                self.end_later(End::Weather, lasts);
            }
            Kind::Links | Kind::Isolation => {
                let sids: Vec<u8> = self.machines.keys().copied().collect();
                let one_way = self.rng.below(3) == 0;
                for from in &sids {
                    for to in &sids {
                        let cut = match kind {
                            Kind::Isolation => *from == sid || (*to == sid && !one_way),
                            _ => self.rng.below(3) == 0,
                        };
                        if cut {
                            self.network.cut.insert((*from, *to));
                        }
                    }
                }
                let cut = self.network.cut.clone();
                self.note(|| format!("nothing arrives from whom to whom: {cut:?}"));
                self.end_later(End::Links, lasts);
            }
            Kind::Pause => {
                self.note(|| format!("server {sid} stands still for {lasts:?}"));
                let until = self.now + lasts;
                let machine = self.machine(sid);
                machine.stands_still_until = machine.stands_still_until.max(until);
            }
            Kind::Kill => {
                self.note(|| format!("server {sid} is killed"));
                self.kill(sid);
                self.restart_later(sid);
            }
            Kind::KillAll => {
                self.note(|| "all servers are killed".to_owned());
                for sid in self.sids() {
                    self.kill(sid);
                    self.restart_later(sid);
                }
            }
            Kind::Power => {
                self.note(|| format!("the power of server {sid} is cut"));
                self.cut_power(sid);
                self.restart_later(sid);
            }
            Kind::PowerAll => {
                self.cut_all_power();
            }
            Kind::DiskError => {
                let call = self.rng.below(8) as usize;
                let fault = DISK_FAULTS[self.rng.below(4) as usize];
                self.note(|| format!("the disk of server {sid}: {fault:?} at call {call}"));
                self.machine(sid).break_disk(Plan::Once(call, fault));
            }
            Kind::DiskFull => {
                let room = self.rng.below(5000) as usize;
                self.note(|| format!("the disk of server {sid} has room for {room} bytes"));
                self.machine(sid).break_disk(Plan::Full(room));
            }
            Kind::SlowDisk => {
                let flush = self.millis(20, 1500);
                self.note(|| format!("a flush of server {sid} takes {flush:?}"));
                self.machine(sid).flush = flush;
                self.end_later(End::SlowDisk(sid), lasts);
            }
            Kind::Clock => {
                const HOUR_MS: u64 = 3_600_000;
                let skew = self.rng.below(4 * HOUR_MS) as i64 - 2 * HOUR_MS as i64;
                self.note(|| format!("the clock of server {sid} is {skew} ms wrong"));
                self.machine(sid).skew_ms = skew;
            }
            Kind::EmptyDisk => {
                self.note(|| format!("server {sid} is killed, and its disk emptied"));
                self.kill(sid);
                self.forget_datagrams(sid);
                self.renew_configuration(sid);
                self.machine(sid).empty_disk();
                self.restart_later(sid);
            }
            Kind::Connections => {
                self.note(|| format!("the connections of server {sid}'s clients break"));
                self.break_connections(sid);
            }
            Kind::SilentClient => {
                let client = self.rng.below(self.clients.len() as u64) as usize;
                let lasts = self.session_timeout * 3;
                self.note(|| format!("client {client} stands still for {lasts:?}"));
                self.clients[client].stands_still_until = self.now + lasts;
            }
            Kind::DeafClient | Kind::HalfRequest | Kind::GreedyClient => {
                let number = self.rng.below(self.clients.len() as u64) as usize;
                let (until, reads) = (self.now + lasts, self.rng.below(2) == 0);
                self.note(|| format!("{kind:?}: client {number}, for {lasts:?}"));
                let client = &mut self.clients[number];
                match kind {
                    Kind::HalfRequest => client.stops_until = until,
                    Kind::GreedyClient => client.greedy_until = until,
                    _ => {}
                }
                if kind == Kind::DeafClient || kind == Kind::GreedyClient && !reads {
                    client.deaf_until = until;
                }
            }
            Kind::RollingRestart => self.restart_all(),
            Kind::OldCopy => self.copy_or_restore(sid),
            Kind::Reconfiguration => self.replace_members(),
            Kind::Stranger => self.bring_stranger(sid),
            Kind::Echo => self.repeat_datagrams(),
            Kind::Forgery => self.forge_datagrams(),
            Kind::NewKey => self.replace_key(),
            Kind::Descriptors => {
                self.note(|| {
                    format!("server {sid} can open no file and take no client for {lasts:?}")
                });
                let machine = self.machine(sid);
                machine.lacks_descriptors = true;
                machine.break_disk(Plan::NoDescriptors);
                self.end_later(End::Descriptors(sid), lasts);
            }
        }
    }

    pub(super) fn cut_all_power(&mut self) {
        self.note(|| "the power of all servers is cut".to_owned());
        for sid in self.sids() {
            self.cut_power(sid);
            self.restart_later(sid);
        }
    }

    pub(super) fn on_end(&mut self, end: End) {
        match end {
            End::Weather => {
                self.network = Network {
                    cut: std::mem::take(&mut self.network.cut),
                    ..Network::good()
                };
            }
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

    /// All faults end; servers that are down start.
    pub(super) fn heal(&mut self) {
        self.note(|| "all faults end".to_owned());
        self.rest();
        self.thinks_ms = PACES_MS[0];
        self.adopt_strangers();
        self.network = Network::good();
        let now = self.now;
        for machine in self.machines.values_mut() {
            machine.flush = super::FLUSH;
            machine.break_disk(Plan::None);
            machine.lacks_descriptors = false;
            machine.stands_still_until = machine.stands_still_until.min(now);
        }
        for client in &mut self.clients {
            client.behave(now);
        }
    }
}
