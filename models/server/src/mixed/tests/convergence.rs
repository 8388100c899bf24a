//! Runs both real elections with simulated time and random faults.
//!
//! When the faults end and a quorum runs, all running servers must serve under one leader, and keep
//! it. That leader must be a ZooKeeper server if one runs, and each keepright server must know
//! which servers run ZooKeeper. The invariants apply to every step.

use super::keepright::Stimulus;
use super::world::{Internal, Item, Lane, Run, Server, Setup, Timer, World};
use crate::mixed::zookeeper::{Disk, ZooKeeper};
use keepright_service::migration::{Event, Link, Notification, POLL_INTERVAL, PeerState};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use stateright::actor::Actor;
use std::rc::Rc;
use std::time::Duration;

/// The time for one delivery or disk write.
const STEP: Duration = Duration::from_micros(200);
/// The time between two writes after the faults have ended.
const ROUND: Duration = Duration::from_millis(400);
/// The number of rounds in 70 s. ZooKeeper can wait for initLimit, 20 s, in each failed attempt.
const MAX_ROUNDS: usize = 175;
/// The number of rounds for which the ensemble must keep its leader.
const STABLE_ROUNDS: usize = 10;

struct Simulation {
    setup: Setup,
    world: World,
    rng: ChaCha8Rng,
    now: Duration,
    /// The timers of the servers. `None` is the gateway's poll.
    timers: VecMap<(ServerId, Option<Timer>), Duration>,
    /// Whether the end of a connection arrives after everything else. A real ZooKeeper follower
    /// needs about 100 ms to shut down, and reports its old leader meanwhile.
    notices_late: bool,
    defect: Option<Defect>,
    log: Vec<String>,
}

/// The reason why a ZooKeeper server can follow, but cannot lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    RefusesConnections,
    IgnoresLearners,
    DiskHangs,
    Restarts,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let zookeeper = ZooKeeper {
            voters: (1..=[3, 3, 5][seed as usize % 3]).map(ServerId).collect(),
            elects: true,
            snap: seed.is_multiple_of(2),
            epoch_first: false,
        };
        let disk = Disk {
            accepted: Epoch(1),
            current: Epoch(1),
            log: vec![Zxid::new(Epoch(1), 1)],
            snapshot: Zxid::ZERO,
            lists: None,
        };
        let mut world = World::default();
        let down = |id| (id, Rc::new(Server::Down(disk.clone())));
        world.servers = zookeeper.voters.iter().map(down).collect();
        Self {
            setup: Setup::new(zookeeper),
            world,
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: Duration::ZERO,
            timers: VecMap::new(),
            notices_late: seed % 4 < 2,
            defect: None,
            log: vec![format!("seed {seed}")],
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.next_u32() as usize % limit
    }

    fn any_server(&mut self) -> ServerId {
        ServerId(1 + self.below(self.world.servers.len()) as u64)
    }

    fn running(&self) -> ServerSet {
        let servers = self.world.servers.iter();
        let running = servers.filter(|(_, it)| !matches!(***it, Server::Down(_)));
        running.map(|(id, _)| *id).collect()
    }

    fn act(&mut self, action: impl FnOnce(&mut Run<'_>)) {
        let before = self.world.servers.clone();
        let mut run = Run::new(&self.setup, &mut self.world);
        action(&mut run);
        let servers = run.world.servers.clone();
        let native = servers.iter().filter(|it| it.1.is_keepright());
        let native = ServerSet::from_iter(native.map(|(id, _)| *id));
        for (id, server) in servers {
            if let Server::Keepright(it) = &*server {
                let mut links = native.union(&it.gateway.zookeeper_servers());
                links.remove(id);
                if it.zab.links() != Some(links.clone()) {
                    run.stimulate(id, Stimulus::Zab(keepright_zab::Msg::Links(links)));
                }
            }
        }
        for (id, timer, time) in run.timers {
            self.timers.remove(&(id, Some(timer)));
            (self.timers).extend(time.map(|time| ((id, Some(timer)), self.now + time)));
        }
        for (id, server) in &self.world.servers {
            if server.is_leading() != before[id].is_leading()
                || server.disk().accepted != before[id].disk().accepted
            {
                self.log
                    .push(format!("{:?} {}", self.now, server.describe(*id)));
            }
        }
        self.world.observe();
        if let Some(problem) = self.world.violation() {
            self.ensure(false, &problem);
        }
    }

    fn ensure(&self, holds: bool, problem: &str) {
        let servers = self.world.servers.iter().map(|(id, it)| it.describe(*id));
        assert!(
            holds,
            "{}\n{problem} at {:?}:\n{}",
            self.log[..self.log.len().min(60)].join("\n"),
            self.now,
            Vec::from_iter(servers).join("\n")
        );
    }

    fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let next = self.timers.iter().min_by_key(|(_, at)| **at);
            let (key, at) = next.map_or((None, end), |(key, at)| (Some(*key), end.min(*at)));
            let mut steps = Vec::from_iter(self.world.internal_steps());
            steps.retain(|it| !self.is_blocked(*it));
            if self.notices_late && !steps.iter().all(|it| self.is_end(it)) {
                steps.retain(|it| !self.is_end(it));
            }
            if at > self.now && !steps.is_empty() {
                let step = steps[self.below(steps.len())];
                self.now += STEP;
                self.act(|run| run.take(step));
            } else if let Some(key) = key.filter(|_| at < end) {
                self.now = self.now.max(at);
                self.fire(key);
            } else {
                self.now = end;
            }
        }
    }

    /// Returns whether the defect of a ZooKeeper leader prevents `step`.
    fn is_blocked(&self, step: Internal) -> bool {
        use Defect::{DiskHangs, IgnoresLearners, RefusesConnections, Restarts};
        let id = match (self.defect, step) {
            (Some(RefusesConnections | Restarts), Internal::Connect(id)) => self.world.dialing[&id],
            (Some(IgnoresLearners), Internal::Deliver((_, id, Lane::ToLeader)))
            | (Some(DiskHangs), Internal::Work(id)) => id,
            _ => return false,
        };
        let server = &self.world.servers[&id];
        server.is_leading() && !server.is_keepright()
    }

    fn crash(&mut self, id: ServerId) {
        self.log.push(format!("{:?} crash {id}", self.now));
        self.timers.retain(|(owner, _), _| *owner != id);
        self.act(|run| drop(run.crash(id)));
    }

    fn is_end(&self, step: &Internal) -> bool {
        matches!(step, Internal::Deliver(it) if self.world.channels[it][0] == Item::End)
    }

    fn fire(&mut self, (id, timer): (ServerId, Option<Timer>)) {
        self.timers.remove(&(id, timer));
        match timer {
            Some(Timer::Zab(timer)) => self.act(|run| run.stimulate(id, Stimulus::Timeout(timer))),
            Some(Timer::ZooKeeper(timer)) => self.act(|run| {
                run.run_zookeeper(id, |it, state, out| {
                    it.on_timeout(id.into(), state, &timer, out)
                });
            }),
            None => {
                self.timers.insert((id, None), self.now + POLL_INTERVAL);
                self.act(|run| run.stimulate(id, Stimulus::Gateway(Event::Poll)));
            }
        }
    }

    fn start(&mut self, id: ServerId) {
        if let Server::Down(disk) = (*self.world.servers[&id]).clone() {
            let is_keepright = self.below(2) == 0;
            self.start_from(id, disk, is_keepright);
        }
    }

    fn start_from(&mut self, id: ServerId, disk: Disk, is_keepright: bool) {
        self.log.push(format!(
            "{:?} start {id}, keepright: {is_keepright}",
            self.now
        ));
        self.timers.insert((id, None), self.now + POLL_INTERVAL);
        self.act(|run| {
            run.start(id, disk, is_keepright);
            run.stimulate(id, Stimulus::Timeout(keepright_zab::Timer::Heartbeat));
        });
    }

    fn inject_fault(&mut self) {
        let id = self.any_server();
        let other = self.any_server();
        match self.below(6) {
            0 => self.crash(id),
            1 if self.world.is_open(id, other) => {
                self.log
                    .push(format!("{:?} disconnect {id} from {other}", self.now));
                self.act(|run| run.break_connection(id, Link::Leader(other)));
            }
            1 if self.world.servers[&id].is_keepright() => {
                self.log
                    .push(format!("{:?} {id} loses the votes of {other}", self.now));
                self.act(|run| run.stimulate(id, Stimulus::Gateway(Event::Disconnected(other))));
            }
            2 | 3 => self.start(id),
            _ => self.write(),
        }
    }

    fn write(&mut self) {
        let leader = self.world.servers.iter().find(|it| it.1.can_propose());
        if let Some((&leader, _)) = leader {
            self.act(|run| run.write(leader));
        }
    }

    /// Returns the leader and its epoch if the ensemble has converged.
    fn converged(&self) -> Option<(ServerId, Epoch)> {
        let running = || {
            self.running()
                .iter()
                .map(|id| (id, &self.world.servers[&id]))
        };
        let (leader, server) = running().find(|(_, it)| it.can_propose())?;
        let epoch = server.disk().current;
        // A voter that has accepted a later epoch cannot join a ZooKeeper leader, whatever its
        // kind.
        let has_joined = |it: &Server| it.served().is_some() && it.disk().current == epoch;
        let is_locked_out = |it: &Server| !server.is_keepright() && it.disk().accepted > epoch;
        let is_right_kind = !server.is_keepright() || running().all(|(_, it)| it.is_keepright());
        let all_serve = running().all(|(_, it)| has_joined(it) || is_locked_out(it));
        let zookeeper = running().filter(|(_, it)| !it.is_keepright());
        let zookeeper = ServerSet::from_iter(zookeeper.map(|(id, _)| id));
        let are_known = running().all(|(_, it)| match &**it {
            Server::Keepright(it) => it.gateway.zookeeper_servers() == zookeeper,
            _ => true,
        });
        (is_right_kind && all_serve && are_known).then_some((leader, epoch))
    }
}

#[test]
fn ensemble_converges_whenever_a_quorum_runs() {
    let seeds = std::env::var("MIXED_SEEDS").map_or(150, |it| it.parse().unwrap());
    for seed in 0..seeds {
        let mut it = Simulation::new(seed);
        let voters = it.setup.zookeeper.voters.clone();
        voters.iter().for_each(|id| it.start(id));
        for _ in 0..25 {
            let limit_ms = [5, 300, 1500][it.below(3)];
            let pause = Duration::from_millis(it.below(limit_ms) as u64);
            it.advance(pause);
            it.inject_fault();
        }
        while !it.running().is_majority_of(&voters) {
            let id = it.any_server();
            it.start(id);
        }
        if !it.world.servers.values().any(|it| it.is_keepright()) {
            continue; // The outcome would depend only on the ZooKeeper actor.
        }
        let mut leader = None;
        let mut since = 0;
        let is_stable = (0..MAX_ROUNDS).any(|round| {
            it.write();
            it.advance(ROUND);
            let current = it.converged();
            if current != leader {
                leader = current;
                since = round;
            }
            leader.is_some() && round == since + STABLE_ROUNDS
        });
        it.ensure(is_stable, "no stable leader");
    }
}

/// Returns a disk whose first transaction is followed by `last`.
fn disk_ending_with(last: Zxid) -> Disk {
    Disk {
        accepted: last.epoch(),
        current: last.epoch(),
        log: vec![Zxid::new(Epoch(1), 1), last],
        ..Disk::default()
    }
}

#[test]
fn leader_of_either_kind_replaces_a_snapshot_that_was_never_committed() {
    for is_keepright in [false, true] {
        let mut it = Simulation::new(1);
        let mut discarded = disk_ending_with(Zxid::new(Epoch(1), 2));
        discarded.snapshot = discarded.last();
        let kept = disk_ending_with(Zxid::new(Epoch(2), 1));
        it.start_from(ServerId(2), kept.clone(), is_keepright);
        it.start_from(ServerId(3), kept.clone(), is_keepright);
        it.advance(Duration::from_secs(5));
        it.start_from(ServerId(1), discarded, true);
        it.advance(Duration::from_secs(5));
        let served = it.world.servers[&ServerId(1)].served().unwrap_or_default();
        it.ensure(served.starts_with(&kept.log), "server 1 has not joined");
    }
}

#[test]
fn lagging_server_does_not_stall_the_election_while_zookeeper_is_frozen() {
    let frozen = ServerId(3);
    for (ahead, behind, reconfig) in [(1, 2, true), (2, 1, true), (1, 2, false)] {
        let [ahead, behind] = [ahead, behind].map(ServerId);
        let mut it = Simulation::new(0);
        let recent = disk_ending_with(Zxid::new(Epoch(1), 2));
        it.start_from(ahead, recent.clone(), true);
        it.start_from(behind, it.world.servers[&behind].disk().clone(), true);
        for server in it.world.servers.values_mut() {
            if let Server::Keepright(server) = Rc::make_mut(server) {
                server.gateway = it.setup.gateway(reconfig);
            }
        }
        // Only the server that is ahead has a connection to ZooKeeper, which then stays silent.
        let leading = Notification {
            state: PeerState::Leading,
            leader: frozen,
            summary: keepright_zab::StateSummary {
                current_epoch: recent.current,
                last_zxid: recent.last(),
            },
            round: 1,
        };
        let event = Event::Notified(frozen, leading, it.setup.list.clone());
        it.act(|run| run.stimulate(ahead, Stimulus::Gateway(event)));
        it.advance(Duration::from_secs(5));
        for id in [ahead, behind] {
            let served = it.world.servers[&id].served().unwrap_or_default();
            it.ensure(served.starts_with(&recent.log), "the quorum does not serve");
        }
        let has_adopted = it.world.servers[&behind].is_leading();
        it.ensure(has_adopted != reconfig, "the wrong server leads");
    }
}

#[test]
fn zookeeper_server_that_cannot_lead_causes_short_and_ever_rarer_outages() {
    use Defect::{DiskHangs, IgnoresLearners, RefusesConnections, Restarts};
    let defects = [RefusesConnections, IgnoresLearners, DiskHangs, Restarts];
    for (defect, seed) in defects.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let returning = ServerId(seed);
        let mut it = Simulation::new(seed);
        it.defect = Some(defect);
        it.log.push(format!("{defect:?}"));
        it.setup.zab.config.establish_timeout = Duration::from_secs(600);
        it.setup.zab.config.peer_timeout = Duration::from_secs(300);
        for id in it.setup.zookeeper.voters.clone().iter() {
            it.start_from(id, it.world.servers[&id].disk().clone(), true);
            it.advance(ROUND);
        }
        it.crash(returning);
        let mut last_served = it.now;
        let mut outages = 0;
        while it.now < Duration::from_secs(200) {
            match (*it.world.servers[&returning]).clone() {
                Server::Down(disk) => it.start_from(returning, disk, false),
                server if server.is_leading() && defect == Restarts => it.crash(returning),
                _ => {}
            }
            it.advance(ROUND);
            let outage = it.now - last_served;
            it.ensure(outage.as_secs() < 17, "the outage is too long");
            if it.world.servers.values().any(|it| it.can_propose()) {
                outages += usize::from(outage > ROUND.mul_f32(1.5));
                last_served = it.now;
            }
        }
        it.ensure((3..=5).contains(&outages), &format!("{outages} outages"));
        it.defect = None;
        it.advance(Duration::from_secs(200));
        it.ensure(it.converged().is_some(), "ZooKeeper does not take over");
    }
}
