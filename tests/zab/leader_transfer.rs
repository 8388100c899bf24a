//! Tests of the rule that moves the leadership to a better server.
//! Spec: `spec/extensions/leader-transfer.md`.

use crate::cluster::{Cluster, config, s};
use crate::seeds::{Random, with_seeds};
use keepright_zab::{Config, DiskHealth, Facts, Msg, RoundTrip, RoundTrips};
use std::time::Duration;

const WAIT_MS: u64 = 1000;
/// The time for one move, with the longer wait for a slow disk and the time to catch up.
const MOVE_MS: u64 = 3000;

/// Returns serving voters with these priorities.
fn ensemble(priorities: &[u16]) -> Cluster {
    let mut cluster = Cluster::new(Config {
        leader_transfer_wait: Some(Duration::from_millis(WAIT_MS)),
        disk_timeout: Duration::from_millis(10),
        peer_timeout: Duration::from_secs(5),
        ..config(priorities.len() as u64, 0)
    });
    cluster.priorities = (1..).map(s).zip(priorities.iter().copied()).collect();
    cluster.start_all();
    cluster.until("all servers serve", Cluster::all_serve);
    cluster
}

/// Reports the round trips between servers that have these positions on a line, in milliseconds.
fn place(cluster: &mut Cluster, positions: &[u64]) {
    let servers = || (1..).map(s).zip(positions);
    for (id, own) in servers() {
        let time = |other: u64| RoundTrip::lossless(Duration::from_millis(own.abs_diff(other)));
        let all = servers().map(|(peer, other)| (peer, time(*other)));
        cluster.input(id, Msg::RoundTrips(all.collect()));
    }
}

/// Runs for `milliseconds`, and returns the leader of each epoch, starting with the present one.
fn leaders(cluster: &mut Cluster, milliseconds: u64) -> Vec<u64> {
    let mut epochs = Vec::new();
    for _ in 0..milliseconds / 100 {
        epochs.extend(cluster.leader().map(|it| (it.0, cluster.state(it).epoch())));
        cluster.run_ms(100);
    }
    epochs.dedup();
    epochs.into_iter().map(|(leader, _)| leader).collect()
}

#[test]
fn advantage_is_a_strict_order() {
    let mut all = Vec::new();
    for disk_health in [DiskHealth::Healthy, DiskHealth::Slow] {
        for priority in 0..3 {
            for millis in [0, 6, 11, 23, 33, 80].map(Some).into_iter().chain([None]) {
                let mut facts = Facts {
                    disk_health,
                    ..Facts::default()
                };
                facts.placement.priority = priority;
                facts.placement.round_trip = millis.map(Duration::from_millis);
                for loss in [0, 10, 15, 20, 25, 60] {
                    facts.placement.loss_percent = loss;
                    all.push(facts.clone());
                }
            }
        }
    }
    let beats = |one: &Facts, other: &Facts| one.advantage_over(other).is_some();
    for first in &all {
        assert!(!beats(first, first));
        for second in all.iter().filter(|it| beats(first, it)) {
            assert!(all.iter().all(|it| !beats(second, it) || beats(first, it)));
        }
    }
}

#[test]
fn constant_conditions_lead_to_a_best_server_without_a_cycle() {
    with_seeds("constant_conditions", 30, |seed| {
        let mut random = Random(seed);
        let count = [3, 5][random.below(2)];
        let mut cluster = ensemble(&vec![1; count]);
        let positions = (0..count).map(|_| [0, 2, 15, 40, 200][random.below(5)]);
        place(&mut cluster, &Vec::from_iter(positions));
        for id in cluster.ids() {
            cluster.priorities.insert(id, random.below(2) as u16);
        }
        let slow = cluster.ids()[random.below(count)];
        cluster.input(slow, Msg::Disk(DiskHealth::Slow));

        let order = leaders(&mut cluster, MOVE_MS * count as u64);
        let facts = |id| &cluster.state(s(id)).election.sent.as_ref().unwrap().facts;
        let beats = |one, other| facts(one).advantage_over(facts(other)).is_some();
        assert!(order.windows(2).all(|it| beats(it[1], it[0])), "{order:?}");
        let last = *order.last().unwrap();
        assert!((1..=count as u64).all(|id| !beats(id, last)), "{order:?}");
    });
}

#[test]
fn waits_grow_if_each_leader_turns_out_to_be_the_worst() {
    let mut cluster = ensemble(&[1, 1, 1]);
    let mut waits = [Duration::from_millis(WAIT_MS); 3];
    for _ in 0..7 {
        let leader = cluster.leader().unwrap();
        let index = leader.0 as usize - 1;
        let mut positions = [0; 3];
        positions[index] = 100;
        place(&mut cluster, &positions);
        let has_moved = |it: &Cluster| it.all_serve() && it.leader() != Some(leader);
        assert!(cluster.until("the leader moves", has_moved) >= waits[index]);
        waits[index] *= 2;
    }
}

#[test]
fn only_a_large_and_lasting_difference_in_distance_moves_the_leader() {
    let mut cluster = ensemble(&[1, 1, 1]);
    for positions in [[0, 0, 10], [0, 50, 160]] {
        place(&mut cluster, &[0, 0, 100]);
        cluster.run_ms(WAIT_MS);
        place(&mut cluster, &positions);
        assert_eq!(leaders(&mut cluster, MOVE_MS), [3]);
    }
    place(&mut cluster, &[0, 50, 161]);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3, 2]);
}

#[test]
fn priority_breaks_a_tie_but_does_not_undo_an_operators_choice() {
    let mut cluster = ensemble(&[2, 1, 0]);
    cluster.input(s(1), Msg::TransferLeader(Some(s(3))));
    assert_eq!(leaders(&mut cluster, 2 * MOVE_MS), [1, 3]);
    cluster.input(s(3), Msg::Disk(DiskHealth::Slow));
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3, 1]);
}

#[test]
fn stopping_server_hands_over_and_leads_again_only_after_its_restart() {
    let mut cluster = ensemble(&[3, 1, 0, 0, 2]);
    cluster.input(s(5), Msg::Stopping);
    cluster.input(s(1), Msg::Stopping);
    assert_eq!(leaders(&mut cluster, 2 * MOVE_MS), [1, 2]);
    cluster.crash(s(1), 0);
    cluster.start(s(1));
    assert_eq!(leaders(&mut cluster, MOVE_MS), [2, 1]);
}

#[test]
fn preferred_server_must_have_caught_up() {
    let mut cluster = ensemble(&[1, 1, 1]);
    cluster.priorities.insert(s(1), 2);
    cluster.hang_disk(s(1));
    cluster.write(1);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3]);
    cluster.resume_disk(s(1));
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3, 1]);
}

/// Reports the loss on each link, which is the higher one of its two servers.
fn lose(cluster: &mut Cluster, percent: [u8; 3]) {
    let servers = || (1..).map(s).zip(percent);
    for (id, own) in servers() {
        let measure = |peer, other: u8| RoundTrip {
            time: Some(Duration::ZERO),
            loss_percent: if peer == id { 0 } else { own.max(other) },
        };
        let all = servers().map(|(peer, other)| (peer, measure(peer, other)));
        cluster.input(id, Msg::RoundTrips(all.collect()));
    }
}

#[test]
fn loss_takes_precedence_over_the_priority() {
    let mut cluster = ensemble(&[1, 1, 1]);
    cluster.priorities.insert(s(1), 2);
    lose(&mut cluster, [40, 0, 0]);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3]);
    lose(&mut cluster, [5, 0, 0]);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3, 1]);
    lose(&mut cluster, [40, 0, 0]);
    assert_eq!(leaders(&mut cluster, 3 * MOVE_MS), [1, 3]);
}

#[test]
fn leader_stays_if_all_links_lose_packets() {
    let mut cluster = ensemble(&[1, 1, 1]);
    lose(&mut cluster, [15, 15, 60]);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3]);
}

#[test]
fn preferred_server_must_reach_all_learners() {
    let mut cluster = ensemble(&[1, 1, 1]);
    cluster.priorities.insert(s(1), 2);
    place(&mut cluster, &[0, 0, 0]);
    let partial = RoundTrips::from([1, 3].map(|id| (s(id), RoundTrip::default())));
    cluster.input(s(1), Msg::RoundTrips(partial));
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3]);
    place(&mut cluster, &[0, 0, 0]);
    assert_eq!(leaders(&mut cluster, MOVE_MS), [3, 1]);
}
