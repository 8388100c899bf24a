//! Injects a single fault, and returns its effect in simulated time for the tests to check.
//!
//! Spec: `spec/verification/simulation.md`.

use crate::old::faults::FaultKind;
use crate::old::large_trees::ZNODE_BYTES;
use crate::old::machine::Machine;
use crate::old::network::Network;
use crate::old::scripts::{ADMINISTERED, create, of};
use crate::old::{CLIENTS, FLUSH, Failure, Options, Settings, World, simulate};
use crate::promises::client::Client;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_wire::jute::Request;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The faults that affect one server or one client.
pub const SINGLE_FAULTS: [FaultKind; 11] = [
    FaultKind::Kill,
    FaultKind::Power,
    FaultKind::Pause,
    FaultKind::Isolation,
    FaultKind::DiskError,
    FaultKind::SlowDisk,
    FaultKind::Connections,
    FaultKind::Descriptors,
    FaultKind::NonReadingClient,
    FaultKind::HalfRequest,
    FaultKind::GreedyClient,
];

/// The effect of one fault on request latency.
#[derive(Clone, Copy, Debug)]
pub struct Slowdown {
    /// The 99th percentile of the latency before the fault.
    pub before: Duration,
    /// The 99th percentile from one second after the fault starts until it ends. It excludes a
    /// faulty client and the clients of a faulty server.
    pub after: Duration,
}

impl Slowdown {
    /// Returns whether the latency is at most twice the old latency plus one fsync.
    pub fn is_acceptable(&self) -> bool {
        self.after <= 2 * self.before + FLUSH
    }
}

/// Injects one fault into an ensemble under load, and measures the slowdown. Zxid rollover is
/// disabled, because [`exhaust_zxids`] measures it separately.
///
/// # Errors
/// Fails if a server or a response violates a check.
pub fn one_fault(seed: u64, kind: FaultKind, hits_leader: bool) -> Result<Slowdown, Failure> {
    let act = |world: &mut World| world.slow_down(kind, hits_leader);
    let options = Options {
        max_counter: Some(u32::MAX),
        ..Options::default()
    };
    simulate(seed, &options, act).map(|(slowdown, _)| slowdown)
}

/// Wipes the disk of a member after creating `znodes` znodes of 1 KB, with links of `bandwidth`
/// bytes per second. Returns the slowdown for other clients, and the time until the member serves
/// again.
///
/// # Errors
/// Fails if a check is violated, or the leader drops the member during synchronization.
pub fn resynchronize(
    seed: u64,
    znodes: usize,
    bandwidth: u64,
) -> Result<(Slowdown, Duration), Failure> {
    let act = |world: &mut World| {
        world.populate(znodes);
        world.lose_disk(bandwidth)
    };
    simulate(seed, &of(Settings::PLAIN), act).map(|(learnt, _)| learnt)
}

/// Measures the time to form a quorum that needs a follower which is far behind.
///
/// One follower is down while `znodes` znodes of 1 KB are created, and the other is down when it
/// returns. Links carry `bandwidth` bytes per second. Both encoding and transfer take longer than
/// `initLimit`.
///
/// # Errors
/// Fails if a check is violated, or no quorum forms.
pub fn measure_late_quorum(seed: u64, znodes: usize, bandwidth: u64) -> Result<Duration, Failure> {
    let act = |world: &mut World| {
        let took = world.await_late_quorum(|world| world.populate(znodes), bandwidth);
        world.finish();
        took
    };
    simulate(seed, &of(Settings::PLAIN), act).map(|(took, _)| took)
}

/// Measures the latency before and while `loss` of 1,000 peer datagrams are lost.
///
/// # Errors
/// Fails if a server or a response violates a check.
pub fn measure_loss(seed: u64, loss: u64) -> Result<Slowdown, Failure> {
    const LONG: Duration = Duration::from_secs(30);
    let act = |world: &mut World| {
        world.advance(Duration::from_secs(2));
        let quiet = world.now;
        world.advance(LONG);
        let before = world.slowest(quiet, 0, 99);
        world.network.loss = loss;
        let lossy = world.now;
        world.advance(LONG);
        Slowdown {
            before,
            after: world.slowest(lossy, 0, 99),
        }
    };
    simulate(seed, &of(Settings::PLAIN), act).map(|(slowdown, _)| slowdown)
}

/// Loses `loss` of 1,000 peer datagrams for a minute. Returns in how many of 1,200 samples no
/// leader had all its followers.
///
/// # Errors
/// Fails if a server or a response violates a check.
pub fn count_dropped_followers(seed: u64, loss: u64) -> Result<usize, Failure> {
    let act = |world: &mut World| {
        world.advance(Duration::from_secs(4));
        world.network.loss = loss;
        let lacks_one = |_: &u32| {
            world.advance(Duration::from_millis(50));
            let all = world.machines.len();
            !world.machines.values().any(|it| it.learners() + 1 == all)
        };
        (0..1200).filter(lacks_one).count()
    };
    simulate(seed, &of(Settings::PLAIN), act).map(|(dropped, _)| dropped)
}

/// Returns the time to commit `values` values of 900 KB while `loss` of 1,000 peer datagrams are
/// lost.
///
/// # Errors
/// Fails if a check is violated, or a value is not committed.
pub fn write_large(seed: u64, values: usize, loss: u64) -> Result<Duration, Failure> {
    let act = |world: &mut World| {
        world.advance(Duration::from_secs(2));
        world.network.loss = loss;
        let path = |number| format!("/large-{number}");
        let write = |number| create(path(number), vec![number as u8; 900 << 10]);
        world.clients[0].plan.extend((0..values).map(write));
        let took = world.wait_until("the values are committed", |world| {
            let tree = world.oracle.tree(world.oracle.last());
            tree.is_some_and(|tree| (0..values).all(|number| tree.contains(&path(number))))
        });
        world.network.loss = 0;
        world.finish();
        took
    };
    simulate(seed, &of(Settings::PLAIN), act).map(|(took, _)| took)
}

/// Requests `times` leadership transfers, each to the follower with the lowest id, which an
/// election would not prefer. Returns the number of successful transfers.
///
/// # Errors
/// Fails if a server or a response violates a check.
pub fn move_leader(seed: u64, times: usize) -> Result<usize, Failure> {
    let act = |world: &mut World| {
        world.advance(Duration::from_secs(2));
        let mut moved = 0;
        for _ in 0..times {
            let mut others = world.machines.values().filter(|machine| !machine.leads());
            let to = others
                .next()
                .map(|machine| ServerId(u64::from(machine.sid)));
            let plan = &mut world.clients[CLIENTS].plan;
            plan.push_back(Request::MoveLeader { to });
            world.advance(Duration::from_secs(3));
            let leads = |to: ServerId| world.machines[&(to.0 as u8)].leads();
            moved += usize::from(to.is_some_and(leads));
        }
        world.recover();
        world.finish();
        moved
    };
    simulate(seed, &of(ADMINISTERED), act).map(|(moved, _)| moved)
}

/// Requests `times` leadership transfers, with and without a target, during a run with random
/// faults.
///
/// # Errors
/// Fails if a server or a response violates a check.
pub fn move_leader_under_faults(seed: u64, times: u8) -> Result<(), Failure> {
    let act = |world: &mut World| {
        let asked = (0..times).map(|number| Request::MoveLeader {
            to: Some(ServerId(u64::from(number % 4))).filter(|to| to.0 > 0),
        });
        world.clients[CLIENTS].plan.extend(asked);
        world.run(Duration::from_secs(20));
    };
    simulate(seed, &of(ADMINISTERED), act).map(|_| ())
}

/// The effect of zxid rollover on the ensemble.
#[derive(Clone, Debug)]
pub struct Rollover {
    /// The servers that were leaders.
    pub leaders: BTreeSet<u64>,
    /// The highest request latency.
    pub slowest: Duration,
}

/// Exhausts the zxid counter of `epochs` epochs under load, without faults. The leader's fsync
/// takes `flush`.
///
/// # Errors
/// Fails if a check is violated, or the epoch does not advance.
pub fn exhaust_zxids(seed: u64, epochs: u32, flush: Duration) -> Result<Rollover, Failure> {
    let options = of(Settings {
        max_counter: 100,
        ..Settings::PLAIN
    });
    let act = |world: &mut World| {
        world.advance(Duration::from_secs(2));
        let mut machines = world.machines.values_mut();
        if let Some(leader) = machines.find(|machine| machine.leads()) {
            leader.flush = flush;
        }
        let begun = world.now;
        let last = world.oracle.epoch().0 + epochs;
        world.wait_until("the epochs end", |world| world.oracle.epoch().0 >= last);
        let slowest = world.slowest(begun, 0, 100);
        // A slow disk can still cause an election, which takes longer than the session timeout
        // here.
        world.heal();
        world.recover();
        world.finish();
        Rollover {
            leaders: world.oracle.leaders(),
            slowest,
        }
    };
    simulate(seed, &options, act).map(|(rollover, _)| rollover)
}

/// The duration of a fault, and of a latency measurement.
const FAULT_WINDOW: Duration = Duration::from_secs(6);

/// The time that a link needs for the whole tree. This is five times `initLimit`, and about 1
/// Gbit/s for a gigabyte.
const TRANSFER_SECONDS: u64 = 10;
/// The minimum bandwidth in bytes per second. With less, the clients' occasional large values would
/// dominate the tail latency.
const MIN_BANDWIDTH: u64 = 20_000_000;
/// The time to encode a snapshot. It exceeds `initLimit`.
const ENCODING: Duration = Duration::from_secs(3);

/// Injects the single faults into an ensemble with a tree of `megabytes`.
///
/// First the tree grows while a follower is down that the quorum later needs. Then each fault of
/// [`SINGLE_FAULTS`] hits a follower and the leader. Finally a member loses its disk. All
/// faults share one run, because growing the tree takes the most time.
///
/// # Errors
/// Fails if latency is more than doubled one second after a fault, if the leader drops a
/// synchronizing member, or if any other check fails.
pub fn on_large_tree(seed: u64, megabytes: usize) -> Result<(), Failure> {
    let bandwidth = ((megabytes * ZNODE_BYTES) as u64 / TRANSFER_SECONDS).max(MIN_BANDWIDTH);
    // Compress snapshots to save memory: each file is held twice, once for simulating power loss.
    let settings = Settings {
        compresses: true,
        ..Settings::PLAIN
    };
    let act = |world: &mut World| {
        world.await_late_quorum(|world| world.grow(megabytes), bandwidth);
        for (kind, hits_leader) in SINGLE_FAULTS
            .into_iter()
            .flat_map(|kind| [(kind, false), (kind, true)])
        {
            if world.failure.is_some() {
                return;
            }
            world.spread_clients();
            let slowdown = world.slow_down(kind, hits_leader);
            world.check_slowdown(kind, hits_leader, slowdown);
            world.heal();
            world.recover();
        }
        world.spread_clients();
        world.encoding = ENCODING;
        let (slowdown, _) = world.lose_disk(bandwidth);
        world.check_slowdown(FaultKind::EmptyDisk, false, slowdown);
    };
    simulate(seed, &of(settings), act).map(|_| ())
}

impl World {
    fn check_slowdown(&mut self, kind: FaultKind, hits_leader: bool, slowdown: Slowdown) {
        if !slowdown.is_acceptable() {
            self.fail(format!(
                "{kind:?} (leader: {hits_leader}): latency has doubled: {slowdown:?}"
            ));
        }
    }

    /// Connects a client to each server. Otherwise clients gather on the servers that had no fault,
    /// and a later fault could have no clients elsewhere to measure.
    fn spread_clients(&mut self) {
        for client in &mut self.clients {
            client.server = Some(1 + client.number as u8 % self.settings.servers);
        }
        self.reconnect();
        self.advance(Duration::from_secs(1));
        for client in &mut self.clients {
            client.server = None;
        }
    }

    /// Grows the tree while one follower is down, then kills the other follower and restarts the
    /// first. Returns the time until there is a quorum again.
    fn await_late_quorum(&mut self, grow: impl FnOnce(&mut Self), bandwidth: u64) -> Duration {
        self.advance(Duration::from_secs(2));
        let [late, gone] = self.followers();
        self.kill(late);
        grow(self);
        self.kill(gone);
        // Let the leader notice the loss. Otherwise the lagging follower would join the old epoch.
        self.advance(Duration::from_secs(2));
        self.network.bandwidth = Some(bandwidth);
        self.encoding = ENCODING;
        self.start(late);
        let took = self.await_sync(late);
        self.network = Network::good();
        self.encoding = Duration::ZERO;
        self.start(gone);
        self.recover();
        took
    }

    /// Wipes a follower's disk. Returns the slowdown for the clients of other servers, and the time
    /// until the follower serves again.
    fn lose_disk(&mut self, bandwidth: u64) -> (Slowdown, Duration) {
        self.network.bandwidth = Some(bandwidth);
        self.advance(Duration::from_secs(4));
        let quiet = self.now;
        self.advance(FAULT_WINDOW);
        let before = self.slowest(quiet, 0, 99);
        let [sid, _] = self.followers();
        let measured_from = self.now + Duration::from_secs(1);
        self.inject_fault(FaultKind::EmptyDisk, sid, FAULT_WINDOW);
        let took = self.await_sync(sid);
        self.advance(FAULT_WINDOW.saturating_sub(took));
        let after = self.slowest(measured_from, sid, 99);
        self.recover();
        (Slowdown { before, after }, took)
    }

    /// Creates `count` znodes of 1 KB.
    fn populate(&mut self, count: usize) {
        let populate =
            |number: &usize| create(format!("/large-{number}"), vec![*number as u8; 1024]);
        let numbers: Vec<usize> = (0..count).collect();
        let multis = numbers.chunks(500);
        let multis = multis.map(|numbers| Request::Multi(numbers.iter().map(populate).collect()));
        self.clients[0].plan.extend(multis);
        self.wait_until("the znodes are created", |world| {
            world.clients[0].plan.is_empty()
        });
    }

    /// Advances time until `condition` holds, and returns the time taken.
    fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Duration {
        const LIMIT: Duration = Duration::from_secs(60);
        let since = self.now;
        while self.failure.is_none() && !condition(self) {
            self.advance(Duration::from_millis(100));
            if self.now - since > LIMIT {
                self.fail(format!("timed out after {LIMIT:?} waiting until {what}"));
            }
        }
        self.now - since
    }

    fn slow_down(&mut self, kind: FaultKind, hit_leader: bool) -> Slowdown {
        self.advance(Duration::from_secs(4));
        let quiet = self.now;
        self.advance(FAULT_WINDOW);
        let before = self.slowest(quiet, 0, 99);
        let mut machines = self.machines.values();
        let victim = machines.find(|machine| machine.leads() == hit_leader);
        let sid = victim.map_or(1, |machine| machine.sid);
        self.inject_fault(kind, sid, FAULT_WINDOW);
        // A faulty client must not affect any other client, even on the same server.
        let sid = match kind {
            FaultKind::NonReadingClient | FaultKind::HalfRequest | FaultKind::GreedyClient => 0,
            _ => sid,
        };
        self.advance(Duration::from_secs(1));
        let measured_from = self.now;
        self.advance(FAULT_WINDOW - Duration::from_secs(1));
        Slowdown {
            before,
            after: self.slowest(measured_from, sid, 99),
        }
    }

    /// Returns a latency percentile of the requests sent after `since`. Excludes faulty clients and
    /// the clients of server `except`.
    fn slowest(&self, since: Instant, except: u8, percentile: usize) -> Duration {
        let behaves = |client: &&Client| {
            let troubles = [
                client.not_reading_until,
                client.stalled_until,
                client.greedy_until,
            ];
            troubles.iter().all(|until| *until <= since)
        };
        let is_elsewhere = |client: &&Client| {
            let stream = client.stream.and_then(|stream| self.streams.get(&stream));
            stream.is_none_or(|stream| stream.sid != except)
        };
        let clients = self.clients.iter().filter(behaves).filter(is_elsewhere);
        let took = clients.flat_map(|client| &client.took);
        let mut took: Vec<Duration> = took
            .filter(|(at, _)| *at >= since)
            .map(|(_, took)| *took)
            .collect();
        took.sort();
        let index = (took.len() * percentile / 100).min(took.len().saturating_sub(1));
        took.get(index).copied().unwrap_or(Duration::MAX)
    }
}

impl Machine {
    /// Returns the number of other servers that follow this one.
    fn learners(&self) -> usize {
        let process = self.process.as_ref();
        let learners = process.map(|process| process.event_loop.state().zab().learners());
        let others =
            learners.map(|all| all.difference(&ServerSet::of(ServerId(u64::from(self.sid)))));
        others.map_or(0, |others| others.len())
    }
}
