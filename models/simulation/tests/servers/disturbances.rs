//! A disturbance of a few seconds must not discard more than it has interrupted.

use super::{Ensemble, USUAL};
use keepright_simulation::Settings;
use keepright_simulation::promises::client::persistent_create;

/// A server that has missed a few transactions needs a snapshot.
const SHORT_LOG: Settings = Settings {
    adjust: |zab, service| {
        service.snap_count = 5;
        zab.retain = 2;
    },
    ..USUAL
};
const TREE_MEGABYTES: usize = 20;

/// Starts a follower that needs a snapshot, which takes about eight seconds.
fn with_empty_follower(settings: Settings) -> (Ensemble, u8) {
    let mut ensemble = Ensemble::serving(settings, 1);
    let follower = ensemble.learners()[0];
    ensemble.kill(follower);
    ensemble.run_ms(11_000); // The leader keeps its log for syncLimit.
    ensemble.grow(TREE_MEGABYTES);
    ensemble.set_latency_ms(10);
    ensemble.set_bandwidth(follower, 20);
    ensemble.take_bytes_to(follower);
    ensemble.start(follower);
    (ensemble, follower)
}

#[track_caller]
fn assert_one_snapshot(ensemble: &mut Ensemble, follower: u8) {
    let megabytes = ensemble.take_bytes_to(follower) / 1_000_000;
    // This counts the lost datagrams too.
    assert!(megabytes < TREE_MEGABYTES * 14 / 10, "{megabytes} MB");
}

#[test]
fn snapshot_resumes_after_each_outage() {
    let (mut ensemble, follower) = with_empty_follower(SHORT_LOG);
    for _ in 0..2 {
        ensemble.run_ms(3000);
        ensemble.cut(|from, to| [from, to].contains(&follower));
        // The leader takes another snapshot meanwhile.
        (0..10).for_each(|_| ensemble.write(10));
        ensemble.run_ms(2000);
        ensemble.cut(|_, _| false);
    }
    ensemble.within(6000, |it| it.serves(follower));
    assert_one_snapshot(&mut ensemble, follower);
    ensemble.disconnect();
    ensemble.audit();
}

#[test]
fn snapshot_resumes_under_another_leader() {
    let (mut ensemble, follower) = with_empty_follower(Settings {
        servers: 5,
        ..SHORT_LOG
    });
    ensemble.run_ms(6000);
    assert!(!ensemble.serves(follower));
    let leader = ensemble.leader();
    ensemble.kill(leader);
    // No ICMP error shows that the process has ended, so the new leader first waits for 5 s.
    ensemble.within(11_000, |it| it.serves(follower));
    assert_one_snapshot(&mut ensemble, follower);
}

#[test]
fn snapshot_is_finished_by_a_deposed_leader_although_every_znode_changes() {
    let (mut ensemble, follower) = with_empty_follower(Settings {
        servers: 5,
        ..SHORT_LOG
    });
    for _ in 0..2 {
        ensemble.run_ms(2500);
        let (leader, epoch) = (ensemble.leader(), ensemble.epoch());
        ensemble.connect(leader);
        for number in 0..TREE_MEGABYTES {
            // This changes the stat of the parent, but adds almost no data.
            let path = format!("/{number}/{}", ensemble.xid);
            ensemble.request(persistent_create(path, 0));
            ensemble.run_ms(10);
        }
        ensemble.pause_ms(leader, 1500);
        ensemble.run_ms(1600);
        assert!(ensemble.epoch() > epoch && !ensemble.serves(follower));
    }
    ensemble.within(6000, |it| it.serves(follower));
    assert_one_snapshot(&mut ensemble, follower);
    ensemble.disconnect();
    ensemble.audit();
}

#[test]
fn new_leader_with_a_better_link_does_not_wait_for_the_old_one() {
    let (mut ensemble, follower) = with_empty_follower(Settings {
        servers: 5,
        ..SHORT_LOG
    });
    ensemble.set_bandwidth(follower, 1000);
    let leader = ensemble.leader();
    // The old leader would need more than half a minute.
    ensemble.set_path_bandwidth(leader, follower, 4);
    ensemble.run_ms(5000);
    ensemble.pause_ms(leader, 1500);
    ensemble.within(10_000, |it| it.serves(follower));
    assert_ne!(ensemble.leader(), leader);
}

#[test]
fn log_is_kept_during_a_short_outage_unless_the_snapshot_is_smaller() {
    for (outage_ms, bytes, is_kept) in [
        (2000, 10, true),
        (2000, 200_000, false),
        (11_000, 10, false),
    ] {
        let mut ensemble = Ensemble::serving(SHORT_LOG, 1);
        let follower = ensemble.learners()[0];
        ensemble.grow(1);
        ensemble.cut(|from, to| [from, to].contains(&follower));
        ensemble.run_ms(outage_ms);
        for _ in 0..30 {
            ensemble.assert_write_within(bytes, 200);
        }
        let history = |sid| &ensemble.state(sid).zab().storage().history;
        let has_log = history(ensemble.leader()).start() <= history(follower).last_zxid();
        assert_eq!(has_log, is_kept, "{outage_ms} ms, {bytes} bytes");
    }
}

#[test]
fn distant_learner_catches_up_although_writes_continue() {
    // One window of a megabyte per round trip would be slower than these 6 MB/s.
    let load = |ensemble: &mut Ensemble, seconds: u64| {
        for _ in 0..seconds * 100 {
            ensemble.write(60_000);
            ensemble.run_ms(10);
        }
    };
    for ends_unevenly in [false, true] {
        let mut ensemble = Ensemble::serving(USUAL, 1);
        let distant = ensemble.learners()[0];
        ensemble.set_latency_ms(100);
        ensemble.run_ms(2000);
        load(&mut ensemble, 4);
        ensemble.cut(|from, to| [from, to].contains(&distant));
        load(&mut ensemble, 1);
        ensemble.cut(|from, to| to == distant || from == distant && !ends_unevenly);
        load(&mut ensemble, 1);
        ensemble.cut(|_, _| false);
        load(&mut ensemble, 6);
        let lag = ensemble.lag(distant);
        assert!(lag < 30, "{lag} transactions behind; {ends_unevenly}");
    }
}

#[test]
fn leader_waits_for_a_commit_while_a_voter_catches_up() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let epoch = ensemble.epoch();
    let followers = ensemble.learners();
    ensemble.set_bandwidth(followers[0], 2);
    ensemble.cut(|from, to| [from, to].contains(&followers[0]));
    // The link needs longer than syncLimit for these 4 MB.
    ensemble.load(2000, 1, 2000);
    ensemble.cut(|_, _| false);
    ensemble.run_ms(1500);
    ensemble.kill(followers[1]);
    let took_ms = ensemble.assert_write_within(10, 25_000);
    assert!(took_ms > 10_000, "{took_ms}");
    assert_eq!(ensemble.epoch(), epoch);
}

#[test]
fn missed_transactions_cross_a_narrow_link_once_and_in_order() {
    for (latency_ms, outage_ms) in [(1, 2000), (25, 1800), (25, 2000), (100, 1900), (100, 2200)] {
        let mut ensemble = Ensemble::serving(USUAL, 1);
        let follower = ensemble.learners()[0];
        ensemble.set_latency_ms(latency_ms);
        ensemble.run_ms(2000);
        ensemble.set_bandwidth(follower, 2);
        ensemble.cut(|from, to| [from, to].contains(&follower));
        ensemble.load(1500, 1, 2000);
        ensemble.run_ms(outage_ms - 1500);
        ensemble.cut(|_, _| false);
        // The link needs 13 s.
        let first_ms = ensemble.within(2000, |it| it.lag(follower) < 1500);
        ensemble.within(16_000 - first_ms, |it| it.lag(follower) == 0);
    }
}

#[test]
fn late_packets_do_not_reduce_the_throughput() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    ensemble.set_latency_ms(30);
    for sid in ensemble.sids() {
        ensemble.set_bandwidth(sid, 40);
    }
    let mut throughput = |late_percent| {
        ensemble.reorder(late_percent, 25);
        let before = ensemble.writes(ensemble.host);
        for _ in 0..250 {
            ensemble.write(50_000);
            ensemble.run_ms(16);
        }
        ensemble.writes(ensemble.host) - before
    };
    let [_, in_order, reordered] = [0, 0, 1].map(&mut throughput);
    assert!(reordered > in_order * 9 / 10, "{reordered} of {in_order}");
}

#[test]
fn recurring_pauses_of_the_leader_cause_one_election() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let mut epochs = Vec::new();
    for _ in 0..5 {
        let leader = ensemble.leader();
        ensemble.pause_ms(leader, 700);
        ensemble.run_ms(8000);
        epochs.push(ensemble.epoch());
    }
    epochs.dedup();
    assert_eq!(epochs.len(), 1, "{epochs:?}");
}

#[test]
fn short_stall_of_the_leaders_disk_neither_delays_writes_nor_causes_an_election() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let epoch = ensemble.epoch();
    let leader = ensemble.leader();
    for stall_ms in [1000, 3000, 12_000] {
        ensemble.hang_disk_ms(leader, stall_ms);
        for _ in 0..stall_ms / 100 + 10 {
            ensemble.assert_write_within(10, 50);
            ensemble.run_ms(100);
        }
    }
    assert_eq!(ensemble.epoch(), epoch);
}
