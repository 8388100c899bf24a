//! A deterministic simulation of an ensemble in virtual time.
//!
//! It runs the actors' own timers, a faulty network and asynchronous saves. Tests can crash and
//! pause servers and cut links. All randomness derives from one seed.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::cluster::{Cluster, Effects};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use types::ServerId;
use verification::{Envelope, Writes};
use zab::{Config, Message, Msg, Timer};

/// A small random number generator (SplitMix64).
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    }

    /// Returns a number below `limit`, which must not be 0.
    pub fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit as u64) as usize
    }

    /// Returns true with the given probability in percent.
    pub fn chance(&mut self, percent: u8) -> bool {
        self.below(100) < usize::from(percent)
    }

    pub fn pick<T: Clone>(&mut self, of: &[T]) -> Option<T> {
        (!of.is_empty()).then(|| of[self.below(of.len())].clone())
    }

    fn between(&mut self, (least, most): (u64, u64)) -> u64 {
        least + self.next() % (most - least + 1)
    }
}

/// The environment variable that selects a single seed.
const SEED: &str = "KEEPRIGHT_SEED";

/// The environment variable that sets the number of seeds.
const RUNS: &str = "KEEPRIGHT_RUNS";

/// Returns whether the environment selects a single seed.
pub fn one_seed() -> bool {
    std::env::var(SEED).is_ok()
}

/// Runs `test` with `count_by_default` seeds, unless the environment selects other seeds. If a run
/// fails, prints a command that repeats it, with `name` as the test filter.
pub fn with_seeds(name: &str, count_by_default: u64, mut test: impl FnMut(u64)) {
    struct Replay<'a>(&'a str, u64);
    impl Drop for Replay<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                let Self(name, seed) = self;
                eprintln!(
                    "seed {seed}; to repeat, run: {SEED}={seed} cargo test --test zab {name}"
                );
            }
        }
    }
    let seeds = match std::env::var(SEED) {
        Ok(seed) => {
            let seed = seed.parse().expect("KEEPRIGHT_SEED is a number");
            seed..seed + 1
        }
        Err(_) => {
            let count = std::env::var(RUNS).map(|n| n.parse().expect("KEEPRIGHT_RUNS is a number"));
            0..count.unwrap_or(count_by_default)
        }
    };
    println!("{name}: seeds {seeds:?}; to run one: {SEED}=n cargo test --test zab {name}");
    for seed in seeds {
        let _replay = Replay(name, seed);
        test(seed);
    }
}

/// The behaviour of the network and the disks. Durations are in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    /// The percentage of messages that are lost.
    pub loss: u8,
    /// The percentage of messages that arrive twice.
    pub duplicate: u8,
    /// The minimum and maximum delay of a message.
    pub delay: (u64, u64),
    /// The minimum and maximum duration of a save.
    pub save: (u64, u64),
}

impl Faults {
    /// A reliable, ordered network and disks, both with a delay of 1 ms.
    pub const NONE: Self = Self {
        loss: 0,
        duplicate: 0,
        delay: (1000, 1000),
        save: (1000, 1000),
    };
}

#[derive(Clone, Debug)]
enum Event {
    Deliver(Envelope),
    Fire(ServerId, Timer),
    Flush(ServerId),
}

/// An ensemble in virtual time.
pub struct Sim {
    pub cluster: Cluster,
    pub faults: Faults,
    pub random: Random,
    /// Every message that was sent, with the time of sending.
    pub sent: Vec<(u64, Envelope)>,
    /// Virtual time in microseconds.
    pub now: u64,
    number: u64,
    /// The scheduled events, ordered by time and then by creation.
    events: BTreeMap<(u64, u64), Event>,
    /// The key in `events` of each running timer.
    timers: BTreeMap<(ServerId, Timer), (u64, u64)>,
    flushes: BTreeMap<ServerId, Vec<(u64, u64)>>,
    cut: BTreeSet<(ServerId, ServerId)>,
    /// The duration of each server's timers, in percent of the configured one. The default is 100.
    pub clocks: BTreeMap<ServerId, u64>,
    /// The paused servers, with the events that are held back for them.
    paused: BTreeMap<ServerId, Vec<Event>>,
    /// The servers whose disks hang, each with the number of saves that are held back.
    hung: BTreeMap<ServerId, usize>,
}

impl Sim {
    /// Creates an ensemble in which every server is down.
    pub fn new(config: Config, seed: u64) -> Self {
        Self {
            cluster: Cluster::new(config),
            faults: Faults::NONE,
            random: Random(seed),
            sent: Vec::new(),
            now: 0,
            number: 0,
            events: BTreeMap::new(),
            timers: BTreeMap::new(),
            flushes: BTreeMap::new(),
            cut: BTreeSet::new(),
            clocks: BTreeMap::new(),
            paused: BTreeMap::new(),
            hung: BTreeMap::new(),
        }
    }

    /// Creates an ensemble and starts every server.
    pub fn started(config: Config, seed: u64) -> Self {
        let mut sim = Self::new(config, seed);
        for id in sim.cluster.ids() {
            sim.start(id);
        }
        sim
    }

    /// Creates an ensemble and runs it until all servers serve under one leader.
    pub fn established(config: Config, seed: u64) -> Self {
        let mut sim = Self::started(config, seed);
        sim.until("all servers serve", Sim::all_serve);
        sim
    }

    fn schedule(&mut self, after: u64, event: Event) -> (u64, u64) {
        self.number += 1;
        let key = (self.now + after, self.number);
        self.events.insert(key, event);
        key
    }

    pub fn start(&mut self, id: ServerId) {
        let effects = self.cluster.start(id);
        self.apply_effects(id, effects);
    }

    /// Crashes a server. The oldest `kept` of its pending saves survive.
    pub fn crash(&mut self, id: ServerId, kept: usize) {
        self.cluster.crash(id, kept);
        self.paused.remove(&id);
        for key in self.flushes.remove(&id).unwrap_or_default() {
            self.events.remove(&key);
        }
        let timers = std::mem::take(&mut self.timers);
        let (dead, timers) = timers.into_iter().partition(|((of, _), _)| *of == id);
        self.timers = timers;
        for key in BTreeMap::into_values(dead) {
            self.events.remove(&key);
        }
    }

    /// Holds back all events for a server, including its timers, until it is resumed.
    pub fn pause(&mut self, id: ServerId) {
        self.paused.entry(id).or_default();
    }

    pub fn resume(&mut self, id: ServerId) {
        for event in self.paused.remove(&id).unwrap_or_default() {
            let key = self.schedule(1, event.clone());
            match event {
                Event::Fire(id, timer) => {
                    // A timer that fired while the server was paused is still due.
                    if let Some(old) = self.timers.insert((id, timer), key) {
                        self.events.remove(&old);
                    }
                }
                Event::Flush(id) => self.flushes.entry(id).or_default().push(key),
                Event::Deliver(_) => {}
            }
        }
    }

    /// Holds back all saves of a server until [`Self::resume_disk`].
    pub fn hang_disk(&mut self, id: ServerId) {
        self.hung.entry(id).or_default();
    }

    pub fn resume_disk(&mut self, id: ServerId) {
        if let Some(count @ 1..) = self.hung.remove(&id) {
            let effects = self.cluster.flush(id, count);
            self.apply_effects(id, effects);
        }
    }

    /// Cuts the link between two servers in both directions.
    pub fn cut(&mut self, a: ServerId, b: ServerId) {
        self.cut.insert((a, b));
        self.cut.insert((b, a));
    }

    /// Cuts the link between two servers in one direction.
    pub fn cut_one_way(&mut self, from: ServerId, to: ServerId) {
        self.cut.insert((from, to));
    }

    /// Cuts all links of a server.
    pub fn isolate(&mut self, id: ServerId) {
        for other in self.cluster.ids() {
            self.cut(id, other);
        }
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Ends all faults of links, network and clocks, and resumes or restarts all servers.
    pub fn recover(&mut self) {
        self.heal();
        self.clocks.clear();
        self.faults = Faults::NONE;
        for id in self.cluster.ids() {
            self.resume(id);
            if !self.cluster.up(id) {
                self.start(id);
            }
        }
    }

    /// Passes an input from the runtime to a server.
    pub fn input(&mut self, id: ServerId, msg: Msg<Writes>) {
        let effects = self.cluster.input(id, msg);
        self.apply_effects(id, effects);
    }

    /// Sets whether the service of a server forbids it to lead.
    pub fn decline_leadership(&mut self, id: ServerId, declines: bool) {
        let effects = self.cluster.decline_leadership(id, declines);
        self.apply_effects(id, effects);
    }

    /// Takes a snapshot on a server.
    pub fn snapshot(&mut self, id: ServerId) {
        let effects = self.cluster.snapshot(id);
        self.apply_effects(id, effects);
    }

    /// Delivers a message immediately, bypassing the network's faults.
    pub fn deliver(&mut self, envelope: &Envelope) {
        let effects = self.cluster.deliver(envelope);
        self.apply_effects(envelope.dst, effects);
    }

    fn apply_effects(&mut self, id: ServerId, effects: Effects) {
        for (timer, duration) in effects.timers {
            if let Some(old) = self.timers.remove(&(id, timer)) {
                self.events.remove(&old);
            }
            if let Some(duration) = duration {
                let after =
                    u64::try_from(duration.as_micros()).expect("the duration fits in 64 bits");
                let percent = self.clocks.get(&id).copied().unwrap_or(100);
                let key = self.schedule(after * percent / 100, Event::Fire(id, timer));
                self.timers.insert((id, timer), key);
            }
        }
        for _ in effects.saved {
            let last = self.flushes.get(&id).and_then(|keys| keys.last()).copied();
            let earliest = last.map_or(0, |(time, _)| time.saturating_sub(self.now));
            let after = self.random.between(self.faults.save).max(earliest);
            let key = self.schedule(after, Event::Flush(id));
            self.flushes.entry(id).or_default().push(key);
        }
        for envelope in effects.sent {
            self.sent.push((self.now, envelope.clone()));
            let copies = match (
                self.random.chance(self.faults.loss),
                self.random.chance(self.faults.duplicate),
            ) {
                (true, _) => 0,
                (false, false) => 1,
                (false, true) => 2,
            };
            for _ in 0..copies {
                let after = self.random.between(self.faults.delay);
                self.schedule(after, Event::Deliver(envelope.clone()));
            }
        }
    }

    /// Processes the next event.
    pub fn step(&mut self) {
        let Some((key, event)) = self.events.pop_first() else {
            return;
        };
        self.now = key.0;
        match event {
            Event::Deliver(envelope) => {
                let Envelope { src, dst, .. } = envelope;
                if self.cut.contains(&(src, dst)) || !self.cluster.up(dst) {
                    return; // Lost.
                }
                match self.paused.get_mut(&dst) {
                    Some(held) => held.push(Event::Deliver(envelope)),
                    None => self.deliver(&envelope),
                }
            }
            Event::Fire(id, timer) => {
                self.timers.remove(&(id, timer));
                match self.paused.get_mut(&id) {
                    Some(held) => held.push(Event::Fire(id, timer)),
                    None => {
                        let effects = self.cluster.fire(id, timer);
                        self.apply_effects(id, effects);
                    }
                }
            }
            Event::Flush(id) => {
                let keys = self
                    .flushes
                    .get_mut(&id)
                    .expect("the server has a pending save");
                keys.retain(|other| *other != key);
                if let Some(held) = self.hung.get_mut(&id) {
                    *held += 1;
                    return;
                }
                match self.paused.get_mut(&id) {
                    Some(held) => held.push(Event::Flush(id)),
                    None => {
                        let effects = self.cluster.flush(id, 1);
                        self.apply_effects(id, effects);
                    }
                }
            }
        }
    }

    /// Advances the virtual time by `duration`.
    pub fn run(&mut self, duration: Duration) {
        let end =
            self.now + u64::try_from(duration.as_micros()).expect("the duration fits in 64 bits");
        while self
            .events
            .first_key_value()
            .is_some_and(|((time, _), _)| *time <= end)
        {
            self.step();
        }
        self.now = end;
    }

    pub fn run_ms(&mut self, milliseconds: u64) {
        self.run(Duration::from_millis(milliseconds));
    }

    /// Runs until `done` is true, and returns the elapsed time. Panics after 30 s of virtual time.
    pub fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        while !done(self) {
            assert!(
                self.now < start + 30_000_000,
                "timed out after 30 s waiting until {what}\n{}",
                self.cluster.describe()
            );
            self.step();
        }
        Duration::from_micros(self.now - start)
    }

    /// Returns the established leader of the latest epoch, if there is one.
    pub fn leader(&self) -> Option<ServerId> {
        let leads = |id: &ServerId| {
            let state = self.cluster.nodes[id].state.as_ref()?;
            (state.is_leading() && state.serving()).then(|| (state.epoch(), *id))
        };
        let leaders = self.cluster.nodes.keys().filter_map(leads);
        leaders.max().map(|(_, id)| id)
    }

    /// Returns whether all running servers serve under the same leader in the same epoch.
    pub fn all_serve(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let epoch = self.cluster.state(leader).epoch();
        self.cluster.ids().into_iter().all(|id| {
            self.cluster.nodes[&id].state.as_ref().is_none_or(|state| {
                state.serving() && state.leader(id) == Some(leader) && state.epoch() == epoch
            })
        })
    }

    /// Returns whether all running servers serve and have delivered the leader's whole history.
    pub fn converged(&self) -> bool {
        let Some(leader) = self.leader().filter(|_| self.all_serve()) else {
            return false;
        };
        let last = self.cluster.state(leader).storage().history.last_zxid();
        self.cluster.nodes.values().all(|node| {
            node.state.as_ref().is_none_or(|state| {
                state.committed() == last && state.storage().history.last_zxid() == last
            })
        })
    }

    /// Submits a transaction to the leader. Returns false if no leader can propose it.
    pub fn write(&mut self, number: u8) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let can = self.cluster.state(leader).next_zxid().is_some();
        if can {
            self.input(leader, Msg::Propose(vec![number]));
        }
        can
    }

    /// Returns all messages that `from` has sent to `to`.
    pub fn sent_between(&self, from: ServerId, to: ServerId) -> Vec<&Message<Writes>> {
        self.sent
            .iter()
            .filter(|(_, envelope)| (envelope.src, envelope.dst) == (from, to))
            .map(|(_, envelope)| &envelope.message)
            .collect()
    }
}
