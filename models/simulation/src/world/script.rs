//! Lets a test control whole servers directly, to measure the effect of one exact event.
//!
//! A script has no clients and no checks of progress. The checks of each step still apply.

use super::procedures::Action;
use super::{World, millis};
use crate::promises::Promise;
use crate::promises::faults::FaultKind;
use crate::promises::oracle::Oracle;
use crate::server::files::{KINDS, Kind};
use crate::setup::{Adjust, Setup, with_server};
use crate::sites::Sites;
use crate::witness::Witness;
use crate::{Bug, Plan, Subject};
use keepright_properties::Mutant;
use keepright_server::peer::link_layer::LinkLayer;
use keepright_service::replica::State;
use keepright_service::{Input, Replica};
use keepright_storage::testing::{self, Fault};
use keepright_types::rng::Rng;
use keepright_types::{ServerId, Zxid};
use std::time::Duration;

/// A time that no script reaches.
const NEVER: Duration = Duration::from_secs(86_400);

/// The ensemble of a [`Script`]. One further machine is available for a server that joins.
#[derive(Clone, Copy)]
pub struct Settings {
    /// The number of members. Their ids start at 1.
    pub servers: u8,
    /// The number of observers among them. They have the highest ids.
    pub observers: u8,
    /// The value of `tickTime`.
    pub tick_ms: u64,
    /// Whether the servers reach each other through address translation.
    pub behind_nat: bool,
    /// The value of `peerFailureTimeoutMs`, if it is set.
    pub failure_timeout_ms: Option<u64>,
    /// The time that a background thread needs to encode a large message.
    pub encoding_ms: u64,
    /// Changes the production limits.
    pub adjust: Adjust,
    /// The bug in the protocol.
    pub mutant: Mutant,
    /// Whether all checks apply, or only the promise of consistency.
    pub checks_all: bool,
}

impl Settings {
    /// Three voters with ZooKeeper's usual tick, so `syncLimit` is 10 s and `initLimit` is 20 s.
    pub const USUAL: Self = Self {
        servers: 3,
        observers: 0,
        tick_ms: 2000,
        behind_nat: false,
        failure_timeout_ms: None,
        encoding_ms: 2,
        adjust: |_, _| (),
        mutant: Mutant::Unmodified,
        checks_all: true,
    };
}

/// A simulated ensemble under the control of a test. A `sid` is the id of a server.
///
/// The methods panic if a check fails, or if they need a process that does not run.
pub struct Script {
    world: World<'static>,
    seed: u64,
}

impl Script {
    /// Starts all members with empty disks. For every third seed, they have an ensemble key.
    pub fn new(settings: Settings, seed: u64) -> Self {
        let subject = Box::leak(Box::new(Subject {
            bug: Bug {
                protocol: settings.mutant,
                ..Bug::default()
            },
            only: (!settings.checks_all).then_some(Promise::Consistency.id()),
            ..Subject::default()
        }));
        let setup = Setup::for_script(&settings, seed);
        let mut world = World::new(&Plan::without_faults(seed, 0), setup, subject);
        world.oracle = Oracle::default();
        world.indices().for_each(|index| world.start(index));
        Self { world, seed }
    }

    /// Advances the simulated time.
    #[track_caller]
    pub fn run_for(&mut self, time: Duration) {
        self.world.run_for(time);
        assert_eq!(
            self.world.outcome.violation, None,
            "seed {}, at {:?}",
            self.seed, self.world.now
        );
    }

    /// Ends the script with the checks for leaks and for invalid files.
    pub fn audit(&mut self) {
        self.world.audit();
        self.run_for(Duration::ZERO);
    }

    /// Returns the last zxid that any server has committed.
    pub fn committed(&self) -> Zxid {
        self.world.oracle.last()
    }

    /// Returns the actor of a server and its state, if the server runs.
    pub fn replica(&self, sid: u8) -> Option<(&Replica, &State)> {
        let process = self.world.machines[index(sid)].process.as_ref()?;
        Some((&process.replica, process.state()))
    }

    /// Returns the links of a server.
    pub fn links(&self, sid: u8) -> &LinkLayer {
        let server = self.world.machines[index(sid)].server();
        &server.expect("the server runs").event_loop.link_layer
    }

    /// Returns whether any server is encoding a large message for this one.
    pub fn is_encoding_for(&self, sid: u8) -> bool {
        let mut servers = self.world.machines.iter().filter_map(|it| it.server());
        servers.any(|it| it.encodes_for.contains(ServerId(sid.into())))
    }

    /// Returns the number of datagrams that all servers have sent.
    pub fn datagrams(&self) -> usize {
        self.world.udp.sent
    }

    /// Returns the number of bytes that were sent to a server since the previous call.
    pub fn take_bytes_to(&mut self, sid: u8) -> usize {
        std::mem::take(&mut self.world.udp.bytes_to[index(sid)])
    }

    /// Returns the number of disk calls since a server has started.
    pub fn disk_calls(&self, sid: u8) -> usize {
        self.world.machines[index(sid)].directory().faults.calls()
    }

    /// Passes an input to the actor of a server. Responses to clients are discarded.
    pub fn step(&mut self, sid: u8, input: Input) {
        self.world.step(index(sid), input);
    }

    /// Starts a server. A new one lists the current members and itself.
    pub fn start(&mut self, sid: u8) {
        let members = with_server(self.world.view().members(), ServerId(sid.into()), false);
        let machine = &mut self.world.machines[index(sid)];
        if !std::mem::replace(&mut machine.is_installed, true) {
            machine.file.members = members;
        }
        machine.down_until = Duration::ZERO;
        self.world.start(index(sid));
    }

    /// Sends SIGKILL to a server.
    pub fn kill(&mut self, sid: u8) {
        self.world.crash(index(sid), NEVER);
    }

    /// Sends SIGTERM to a server.
    pub fn stop(&mut self, sid: u8) {
        self.world.stop(index(sid), Duration::ZERO, NEVER);
    }

    /// Kills a server and discards its data, as `keepright reset-data` does.
    pub fn reset(&mut self, sid: u8) {
        self.kill(sid);
        self.world.carry_out(Action::Reset(index(sid)));
    }

    /// Pauses a process.
    pub fn pause_ms(&mut self, sid: u8, ms: u64) {
        self.world
            .carry_out(Action::Inject(FaultKind::Pause, index(sid), millis(ms)));
    }

    /// Lets no flush of a server return for some time.
    pub fn hang_disk_ms(&mut self, sid: u8, ms: u64) {
        self.world.machines[index(sid)].hung_until = self.world.now + millis(ms);
    }

    /// Delays each further flush of a server.
    pub fn slow_disk_ms(&mut self, sid: u8, ms: u64) {
        let machine = &mut self.world.machines[index(sid)];
        machine.slow_flush = millis(ms);
        machine.slow_until = NEVER;
    }

    /// Cuts the power of all machines during a later disk call of a server. They restart by
    /// themselves.
    pub fn cut_power_at(&mut self, sid: u8, call: usize) {
        let machine = &mut self.world.machines[index(sid)];
        machine
            .directory()
            .faults
            .arm(testing::Plan::Last(call, Fault::Torn(call % 40)));
        machine
            .server_mut()
            .expect("the server runs")
            .loses_power_at_error = true;
    }

    /// Returns whether a failed disk call has ended any process.
    pub fn has_disk_failed(&self) -> bool {
        self.world
            .outcome
            .witnesses
            .contains_key(&Witness::FatalDiskError)
    }

    /// Ends a server and corrupts some of its log records. Each must span three sectors.
    pub fn corrupt(&mut self, sid: u8, zxids: &[Zxid], rng: &mut Rng) {
        self.world.end_between_writes(index(sid), NEVER, rng);
        let stored = self.world.machines[index(sid)].directory().stored();
        for record in stored
            .iter()
            .filter(|it| !it.is_snapshot && zxids.contains(&it.zxid))
        {
            let kind = rng.pick(&KINDS[..3]);
            let length = record.bytes.len();
            let offsets = [length / 2, length - 1, rng.below(12) as usize];
            let offset = if kind == Kind::FlippedBit {
                rng.pick(&offsets)
            } else {
                length / 2
            };
            record.corrupt(kind, record.bytes.start + offset, rng.below(8));
        }
        self.world.on_files_corrupted(index(sid));
    }

    /// Fails exactly the links for whose sender and recipient `is_partitioned` returns true.
    pub fn cut(&mut self, is_partitioned: impl Fn(u8, u8) -> bool) {
        self.world
            .network
            .cut_until
            .iter_mut()
            .for_each(|it| it.fill(Duration::ZERO));
        self.world.cut(NEVER, |from, to| {
            is_partitioned(from as u8 + 1, to as u8 + 1)
        });
    }

    /// Sets the share of lost and of repeated datagrams, and their longest additional delay.
    pub fn degrade(&mut self, loss_percent: u64, jitter_ms: u64) {
        let network = &mut self.world.network;
        network.degraded_until = NEVER;
        network.loss_percent = loss_percent;
        network.jitter_ms = jitter_ms;
    }

    /// Sets the one-way latency of all links.
    pub fn set_latency_ms(&mut self, ms: u64) {
        self.world.network.sites = Sites::single(self.world.machines.len(), millis(ms));
    }

    /// Sets the one-way latency between one server and all others.
    pub fn set_distance_ms(&mut self, sid: u8, ms: u64) {
        self.world.network.sites.separate(index(sid), millis(ms));
    }

    /// Makes a delayed datagram hold up the later ones on its path, as a queue does.
    pub fn keep_order(&mut self) {
        self.world.network.last_arrivals.get_or_insert_default();
    }

    /// Delays a share of the datagrams on all links, so that later ones overtake them.
    pub fn reorder(&mut self, percent: u64, late_ms: u64) {
        self.world.network.sites.reorder(percent, millis(late_ms));
    }

    /// Sets the bandwidth of the links to a server, in Mbit/s.
    pub fn set_bandwidth(&mut self, sid: u8, mbit: u64) {
        for paths in &mut self.world.network.mbit {
            paths[index(sid)] = Some(mbit);
        }
    }

    /// Limits the bandwidth from one server to another, in Mbit/s.
    pub fn set_path_bandwidth(&mut self, from: u8, to: u8, mbit: u64) {
        self.world.network.mbit[index(from)][index(to)] = Some(mbit);
    }

    /// Drops `percent` of the datagrams from and to a server.
    pub fn lose(&mut self, sid: u8, percent: u64) {
        self.world.network.lossy[index(sid)] = crate::network::Lossy {
            period: self.world.now..NEVER,
            outgoing: percent,
            incoming: percent,
        };
    }

    /// Drops the datagrams from and to a server whose payload exceeds `bytes`.
    pub fn limit_payload(&mut self, sid: u8, bytes: usize) {
        self.world.udp.payload_limits[index(sid)] = (bytes, NEVER);
    }

    /// Makes the NAT gateway forget the flows of a server, and perhaps change its own address.
    pub fn rebind(&mut self, sid: u8, changes_address: bool) {
        self.world.udp.routes.rebind(index(sid), changes_address);
    }

    /// Gives a machine a new address. DNS follows after `delay_ms`.
    pub fn move_machine(&mut self, sid: u8, delay_ms: u64) {
        self.world.udp.routes.move_machine(index(sid));
        self.world.schedule(
            millis(delay_ms),
            super::Event::Action(Action::UpdateName(index(sid))),
        );
    }
}

fn index(sid: u8) -> usize {
    usize::from(sid) - 1
}
