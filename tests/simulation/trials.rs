//! Runs in which one thing happens, and nothing else.
//!
//! Spec: `spec/11-simulation.md`, "Judges".

use super::client::Client;
use super::machine::Machine;
use super::story::HOLE;
use super::turmoil::Kind;
use super::{CLIENTS, FLUSH, Failure, Options, Settings, World, judge};
use jute::{CreateMode, Request};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use storage::simulated::{Fault, Plan};
use types::ServerId;
use types::quorum::ServerSet;
use znode::acl;

/// The faults of one server, and of one client.
pub const ALONE: [Kind; 11] = [
    Kind::Kill,
    Kind::Power,
    Kind::Pause,
    Kind::Isolation,
    Kind::DiskError,
    Kind::SlowDisk,
    Kind::Connections,
    Kind::Descriptors,
    Kind::DeafClient,
    Kind::HalfRequest,
    Kind::GreedyClient,
];

/// How long answers take when one thing has gone wrong.
#[derive(Clone, Copy, Debug)]
pub struct Slowdown {
    /// The 99th percentile before the fault.
    pub before: Duration,
    /// The same from a second after the fault on, while it lasts, for clients of other servers, or for the others of all servers.
    pub after: Duration,
    pub hit_leader: bool,
}

impl Slowdown {
    /// Whether answers take at most twice as long as before, and a flush.
    pub fn is_bearable(&self) -> bool {
        self.after <= 2 * self.before + FLUSH
    }
}

/// Lets one fault of a kind happen to an ensemble at work, and says what its clients notice. No epoch ends meanwhile: that would be a
/// second thing, and [`use_up`] has it.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn one_fault(seed: u64, kind: Kind, hits_leader: bool) -> Result<Slowdown, Failure> {
    let act = |world: &mut World| world.slow_down(kind, hits_leader);
    let options = Options {
        max_counter: Some(u32::MAX),
        ..Options::default()
    };
    judge(seed, &options, act).map(|(slowdown, _)| slowdown)
}

/// Lets a member lose its disk, which held so many znodes of a kilobyte, where links carry so many bytes a second. Says what the clients of the others notice,
/// and how long the member takes until it serves again.
///
/// # Errors
/// If a server or an answer is not as it should be, or the member is given up while it learns.
pub fn learn_anew(
    seed: u64,
    znodes: usize,
    bandwidth: u64,
) -> Result<(Slowdown, Duration), Failure> {
    let act = |world: &mut World| {
        world.plant(znodes);
        world.lose_disk(bandwidth)
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(learnt, _)| learnt)
}

/// Lets a follower be away while so many znodes of a kilobyte are created, and the other one be gone when it is back. Then the leader needs the one that
/// lacks them all, over links that carry so many bytes a second. That takes longer than initLimit, and so it does to encode them. Says how long it takes until there is a quorum.
///
/// # Errors
/// If a server or an answer is not as it should be, or there is no quorum.
pub fn need_latecomer(seed: u64, znodes: usize, bandwidth: u64) -> Result<Duration, Failure> {
    let act = |world: &mut World| {
        let took = world.wait_for_latecomer(|world| world.plant(znodes), bandwidth);
        world.finish();
        took
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(took, _)| took)
}

/// Lets clients have much to do for so long, and nothing go wrong. Says how many requests were answered: what each costs the servers can be
/// counted in instructions then, which are the same in each run.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn work(seed: u64, duration: Duration) -> Result<u64, Failure> {
    let act = |world: &mut World| {
        world.thinks_ms = 2;
        world.go(duration);
        world.clients.iter().map(|client| client.answered).sum()
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(answered, _)| answered)
}

/// Lets so many of 1,000 datagrams between servers be lost, and says how long requests take before and then.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn lose(seed: u64, loss: u64) -> Result<Slowdown, Failure> {
    const LONG: Duration = Duration::from_secs(60);
    let act = |world: &mut World| {
        world.go(Duration::from_secs(2));
        let quiet = world.now;
        world.go(LONG);
        let before = world.slowest(quiet, 0, 99);
        world.network.loss = loss;
        let lossy = world.now;
        world.go(LONG);
        Slowdown {
            before,
            after: world.slowest(lossy, 0, 99),
            hit_leader: true,
        }
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(slowdown, _)| slowdown)
}

/// Lets so many of 1,000 datagrams between servers be lost for a minute, and says how often the leader has given up who follows it. It looks 20 times a
/// second.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn give_up(seed: u64, loss: u64) -> Result<usize, Failure> {
    let act = |world: &mut World| {
        world.go(Duration::from_secs(4));
        world.network.loss = loss;
        let lacks_one = |_: &u32| {
            world.go(Duration::from_millis(50));
            let all = world.machines.len();
            !world.machines.values().any(|it| it.learners() + 1 == all)
        };
        (0..1200).filter(lacks_one).count()
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(given_up, _)| given_up)
}

/// Lets a client write so many values of 900 KB while so many of 1,000 datagrams between servers are lost, and says how long it takes until all are
/// committed.
///
/// # Errors
/// If a server or an answer is not as it should be, or a value is lost.
pub fn write_large(seed: u64, values: usize, loss: u64) -> Result<Duration, Failure> {
    let act = |world: &mut World| {
        world.go(Duration::from_secs(2));
        world.network.loss = loss;
        let path = |number| format!("/large-{number}");
        let write = |number| create(path(number), vec![number as u8; 900 << 10]);
        world.clients[0].plan.extend((0..values).map(write));
        let took = world.wait_until("the values are committed", |world| {
            let tree = world.chronicle.tree(world.chronicle.last());
            tree.is_some_and(|tree| (0..values).all(|number| tree.contains(&path(number))))
        });
        world.network.loss = 0;
        world.finish();
        took
    };
    judge(seed, &of(Settings::PLAIN), act).map(|(took, _)| took)
}

/// Asks so often for another leader, each time for the member that no election would prefer, and says how often that one led next.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn move_leader(seed: u64, times: usize) -> Result<usize, Failure> {
    let act = |world: &mut World| {
        world.go(Duration::from_secs(2));
        let mut moved = 0;
        for _ in 0..times {
            let mut others = world.machines.values().filter(|machine| !machine.leads());
            let to = others.next().map(|machine| ServerId(machine.sid));
            let plan = &mut world.clients[CLIENTS].plan;
            plan.push_back(Request::MoveLeader { to });
            world.go(Duration::from_secs(3));
            let leads = |to: ServerId| world.machines[&to.0].leads();
            moved += usize::from(to.is_some_and(leads));
        }
        world.recover();
        world.finish();
        moved
    };
    judge(seed, &of(ADMINISTERED), act).map(|(moved, _)| moved)
}

/// Somebody asks so often for another leader, for one or for any, while so many things go wrong as in any run.
///
/// # Errors
/// If a server or an answer is not as it should be.
pub fn move_leader_in_turmoil(seed: u64, times: u8) -> Result<(), Failure> {
    let act = |world: &mut World| {
        let asked = (0..times).map(|number| Request::MoveLeader {
            to: Some(ServerId(number % 4)).filter(|to| to.0 > 0),
        });
        world.clients[CLIENTS].plan.extend(asked);
        world.run(Duration::from_secs(20));
    };
    judge(seed, &of(ADMINISTERED), act).map(|_| ())
}

/// Somebody may replace the members, and say who leads.
pub(super) const ADMINISTERED: Settings = Settings {
    reconfigures: true,
    ..Settings::PLAIN
};

/// The options of a run with these settings.
pub(super) fn of(settings: Settings) -> Options {
    Options {
        settings: Some(settings),
        ..Options::default()
    }
}

/// What it was like for clients while epochs ended.
#[derive(Clone, Debug)]
pub struct LongLife {
    /// The servers that have led.
    pub leaders: BTreeSet<u8>,
    /// How long the slowest request took.
    pub slowest: Duration,
}

/// Lets clients with much to do use up the zxids of so many epochs, while nothing goes wrong. A flush of the leader takes so long.
///
/// # Errors
/// If a server or an answer is not as it should be, or the epochs do not end.
pub fn use_up(seed: u64, epochs: u32, flush: Duration) -> Result<LongLife, Failure> {
    let options = of(Settings {
        max_counter: 100,
        ..Settings::PLAIN
    });
    let act = |world: &mut World| {
        world.go(Duration::from_secs(2));
        let mut machines = world.machines.values_mut();
        if let Some(leader) = machines.find(|machine| machine.leads()) {
            leader.flush = flush;
        }
        let (begun, last) = (world.now, world.chronicle.epoch().0 + epochs);
        world.wait_until("the epochs end", |world| world.chronicle.epoch().0 >= last);
        let slowest = world.slowest(begun, 0, 100);
        // A slow disk may still cost an election, which takes longer than a session lasts here.
        world.heal();
        world.recover();
        world.finish();
        LongLife {
            leaders: world.chronicle.leaders(),
            slowest,
        }
    };
    judge(seed, &options, act).map(|(life, _)| life)
}

/// Lets the power of all servers fail at one moment, once for each call to a disk that the run of a seed makes in its first seconds, in the
/// middle of that call; `step` of 2 takes every other call. Says how many runs that were, and how many logs had holes.
///
/// # Errors
/// If anything acknowledged is lost, or a server does not start again.
pub fn blackouts(seed: u64, step: usize) -> Result<(usize, usize), Failure> {
    const WORK: Duration = Duration::from_millis(1200);
    let options = Options::default();
    let count = |world: &mut World| {
        world.go(WORK);
        let machines = world.machines.values();
        let calls = machines.map(|machine| (machine.sid, machine.disk_calls()));
        calls.collect::<Vec<_>>()
    };
    let (calls, _) = judge(seed, &options, count)?;
    let moments = calls
        .into_iter()
        .flat_map(|(sid, calls)| (0..calls).map(move |call| (sid, call)));
    let (mut runs, mut holes) = (0, 0);
    for (sid, call) in moments.step_by(step) {
        let act = |world: &mut World| {
            world.blackout = true;
            let plan = Plan::Last(call, Fault::Torn(call % 40));
            world.machine(sid).break_disk(plan);
            world.go(WORK);
            world.blackout = false;
            world.heal();
            world.recover();
            world.finish();
        };
        let ((), marks) = judge(seed, &options, act).map_err(|failure| Failure {
            what: format!(
                "the power failed at call {call} of server {sid}: {}",
                failure.what
            ),
            ..failure
        })?;
        runs += 1;
        holes += marks.get(HOLE).map_or(0, |count| *count as usize);
    }
    Ok((runs, holes))
}

pub(super) fn create(path: String, data: Vec<u8>) -> Request {
    Request::Create {
        path,
        data: data.into(),
        acl: acl::open_unsafe().to_vec(),
        mode: CreateMode::Persistent,
        with_stat: false,
    }
}

/// How long a fault is looked at.
pub(super) const LASTS: Duration = Duration::from_secs(6);

impl World {
    /// Lets a client create so many znodes of a kilobyte each.
    fn plant(&mut self, count: usize) {
        let plant = |number: &usize| create(format!("/large-{number}"), vec![*number as u8; 1024]);
        let numbers: Vec<usize> = (0..count).collect();
        let multis = numbers.chunks(500);
        let multis = multis.map(|numbers| Request::Multi(numbers.iter().map(plant).collect()));
        self.clients[0].plan.extend(multis);
        self.wait_until("they are created", |world| world.clients[0].plan.is_empty());
    }

    /// Lets time pass until something has come about, and says how long that took.
    fn wait_until(&mut self, what: &str, has_come: impl Fn(&Self) -> bool) -> Duration {
        const LIMIT: Duration = Duration::from_secs(60);
        let since = self.now;
        while self.failure.is_none() && !has_come(self) {
            self.go(Duration::from_millis(100));
            if self.now - since > LIMIT {
                self.fail(format!("after {LIMIT:?} it is not so that {what}"));
            }
        }
        self.now - since
    }

    pub(super) fn slow_down(&mut self, kind: Kind, hit_leader: bool) -> Slowdown {
        self.go(Duration::from_secs(4));
        let quiet = self.now;
        self.go(LASTS);
        let before = self.slowest(quiet, 0, 99);
        let mut machines = self.machines.values();
        let victim = machines.find(|machine| machine.leads() == hit_leader);
        let sid = victim.map_or(1, |machine| machine.sid);
        self.strike_at(kind, sid, LASTS);
        // One client is no matter to the others, wherever they are.
        let sid = match kind {
            Kind::DeafClient | Kind::HalfRequest | Kind::GreedyClient => 0,
            _ => sid,
        };
        self.go(Duration::from_secs(1));
        let noticed = self.now;
        self.go(LASTS - Duration::from_secs(1));
        Slowdown {
            before,
            after: self.slowest(noticed, sid, 99),
            hit_leader,
        }
    }

    /// A percentile of how long requests took that were sent since a moment, but by clients of one server, and those that do what they
    /// should not.
    pub(super) fn slowest(&self, since: Instant, except: u8, percentile: usize) -> Duration {
        let behaves = |client: &&Client| {
            let troubles = [client.deaf_until, client.stops_until, client.greedy_until];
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
        let place = (took.len() * percentile / 100).min(took.len().saturating_sub(1));
        took.get(place).copied().unwrap_or(Duration::MAX)
    }
}

impl Machine {
    /// How many follow it.
    fn learners(&self) -> usize {
        let process = self.process.as_ref();
        let learners = process.map(|process| process.event_loop.state().zab().learners());
        let others = learners.map(|all| all.difference(&ServerSet::of(ServerId(self.sid))));
        others.map_or(0, |others| others.len())
    }

    pub(super) fn leads(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.event_loop.state().zab().is_leading())
    }
}
