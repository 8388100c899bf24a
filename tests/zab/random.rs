//! Random schedules with all faults. The invariants must hold after each step, and the ensemble
//! must serve again once the faults end.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::cluster::{
    Cluster, Faults, JOINING_WITNESS, RECONFIG_WITNESSES, RECOVERY_WITNESS, STANDALONE_WITNESS,
    config, witnesses_except,
};
use crate::seeds::{Random, few_seeds, with_seeds};
use keepright_types::ServerId;
use keepright_types::small::VecMap;
use keepright_zab::{Config, Msg};
use std::time::Duration;

/// The time after the last fault within which all servers must follow one leader and have delivered
/// the same transactions. It allows for a few failed attempts, each of which costs a `peer_timeout`
/// (1 s) or an `establish_timeout` (2 s).
const RECOVERY: Duration = Duration::from_secs(15);

fn random_config(random: &mut Random) -> Config {
    let voters = [1, 2, 3, 3, 3, 3, 4, 5, 5][random.below(9)];
    let observers = [0, 0, 0, 1, 2][random.below(5)];
    Config {
        max_counter: [u32::MAX, u32::MAX, 1, 2, 4][random.below(5)],
        retain: [0, 1, 3, 500][random.below(4)],
        ..config(voters, observers)
    }
}

/// Enables flow control, with limits that a few transactions exceed.
fn enable_flow_control(config: &mut Config) {
    (config.learner_log_bytes, config.retain_bytes) = (3, 3);
    config.flow_control = Some(keepright_zab::FlowControl {
        stall_timeout: Duration::from_millis(300),
        fetch_tick: Duration::from_millis(50),
        max_fetch_ticks: 10,
        repeat_bytes: 1,
        window_bytes: 4,
        early_bytes: 3,
        unsaved_bytes: 4,
    });
}

fn random_faults(random: &mut Random) -> Faults {
    Faults {
        loss: [0, 1, 10, 30, 60][random.below(5)],
        duplicate: [0, 1, 10, 50][random.below(4)],
        delay: [(1000, 1000), (100, 5000), (100, 100_000), (1000, 1_500_000)][random.below(4)],
        save: [
            (0, 0),
            (500, 1500),
            (100, 50_000),
            (1000, 500_000),
            (500_000, 1_500_000),
        ][random.below(5)],
    }
}

/// One run, with statistics that show whether it exercised the protocol.
struct Run {
    cluster: Cluster,
    written: u8,
    /// The number of events of each kind.
    seen: VecMap<&'static str, u64>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let mut config = random_config(&mut random);
        if seed % 2 == 1 {
            enable_flow_control(&mut config);
        }
        let mut cluster = Cluster::new(config).with_seed(random.next());
        for id in cluster.ids() {
            let percent = [100, 100, 50, 300][cluster.random.below(4)];
            cluster.set_clock(id, percent);
            if cluster.random.chance(80) {
                cluster.start(id);
            }
        }
        Self {
            cluster,
            written: 0,
            seen: VecMap::new(),
        }
    }

    fn note(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    /// Injects a random fault, repairs one, or submits a write.
    fn disturb(&mut self) {
        let cluster = &mut self.cluster;
        let id = cluster
            .random
            .pick(&cluster.ids())
            .expect("the server exists");
        let other = cluster
            .random
            .pick(&cluster.ids())
            .expect("the server exists");
        let running = cluster.up(id) && !cluster.is_paused(id);
        match cluster.random.below(100) {
            0..10 if cluster.up(id) => {
                let unsaved = cluster.nodes[&id].unsaved.len();
                let kept = cluster.random.below(unsaved + 1);
                cluster.crash(id, kept);
                self.note("crashes");
            }
            10..25 if !cluster.up(id) => {
                cluster.start(id);
                self.note("restarts");
            }
            25..30 => {
                if cluster.random.chance(50) {
                    cluster.cut(id, other);
                } else {
                    cluster.cut_one_way(id, other);
                }
                self.note("cuts");
            }
            30..32 => {
                cluster.isolate(id);
                self.note("isolations");
            }
            32..40 => cluster.heal(),
            40..43 if running => {
                cluster.pause(id);
                self.note("pauses");
            }
            43..50 => {
                cluster.resume(id);
            }
            50..55 => cluster.faults = random_faults(&mut cluster.random),
            55..60 if running => {
                cluster.snapshot(id);
                self.note("snapshots");
            }
            60..100 if self.written < 25 => self.write(),
            _ => {}
        }
    }

    /// Submits a write to any server that can propose, which may be a deposed leader.
    fn write(&mut self) {
        let can = |id: &ServerId| {
            let state = self.cluster.nodes[id].state.as_ref();
            !self.cluster.is_paused(*id) && state.is_some_and(|state| state.next_zxid().is_some())
        };
        let can: Vec<_> = self.cluster.ids().into_iter().filter(can).collect();
        if let Some(leader) = self.cluster.random.pick(&can) {
            self.written += 1;
            self.cluster.input(leader, Msg::Propose(vec![self.written]));
            self.note("writes");
            if can.len() > 1 {
                self.note("two leaders");
            }
        }
    }

    /// Ends all faults and checks that the ensemble serves and commits a new transaction.
    fn recover(&mut self) -> Duration {
        self.cluster.recover();
        let start = self.cluster.now;
        let took = self
            .cluster
            .until("the servers converge", Cluster::converged);
        let fresh = self.written + 1;
        self.cluster.until("the leader can propose", |cluster| {
            cluster
                .leader()
                .is_some_and(|leader| cluster.state(leader).next_zxid().is_some())
        });
        assert!(self.cluster.write(fresh));
        self.cluster
            .until("all servers deliver the new write", |cluster| {
                cluster.converged()
                    && cluster
                        .ids()
                        .iter()
                        .all(|id| cluster.delivered(*id).last() == Some(&fresh))
            });
        let whole = Duration::from_micros(self.cluster.now - start);
        assert!(whole < RECOVERY, "it took {whole:?} to recover");
        took
    }
}

/// Runs one schedule, and removes the witnesses that it reaches from `missing`.
fn run(seed: u64, steps: usize, missing: &mut Vec<&'static str>) -> (Run, Duration) {
    let mut run = Run::new(seed);
    // The probability of a disturbance per step, in percent.
    let rate = [2, 5, 10][run.cluster.random.below(3)];
    for _ in 0..steps {
        if run.cluster.random.chance(rate) {
            run.disturb();
            run.cluster.remove_witnessed(missing);
        }
        run.cluster.step();
    }
    let took = run.recover();
    (run, took)
}

#[test]
fn random_schedules_are_safe_and_every_run_recovers() {
    let mut seen: VecMap<&'static str, u64> = VecMap::new();
    let unreachable = [STANDALONE_WITNESS, JOINING_WITNESS, RECOVERY_WITNESS];
    let mut missing = witnesses_except(&[&RECONFIG_WITNESSES[..], &unreachable].concat());
    let mut worst = (Duration::ZERO, 0);
    with_seeds("random_schedules", 400, |seed| {
        let (run, took) = run(seed, 1500, &mut missing);
        worst = worst.max((took, seed));
        for (what, count) in run.seen {
            *seen.entry(what).or_default() += count;
        }
        *seen.entry("epochs").or_default() += run.cluster.record.leaders.len() as u64;
        *seen.entry("rounds of recovery").or_default() += 1;
    });
    assert!(
        few_seeds() || missing.is_empty(),
        "no run reached {missing:?}, so their invariants hold vacuously"
    );
    println!("seen {seen:?}; slowest recovery {worst:?}");
}

#[test]
fn same_seed_gives_the_same_run() {
    let summarize = |seed| {
        let (run, _) = run(seed, 500, &mut Vec::new());
        (run.cluster.now, run.cluster.describe(), run.cluster.sent)
    };
    with_seeds("same_seed", 5, |seed| {
        assert!(summarize(seed) == summarize(seed));
    });
    assert!(summarize(1) != summarize(2));
}
