//! Restarts and failures of the leader must cost one election, and not a wait for `syncLimit` or
//! `initLimit`.

use super::{Ensemble, FIVE, USUAL};
use keepright_data::jute::Request;
use keepright_simulation::Settings;
use keepright_types::{Epoch, ServerId};

/// Three voters and one observer.
const WITH_OBSERVER: Settings = Settings {
    servers: 4,
    observers: 1,
    ..USUAL
};

#[test]
fn immediate_restart_costs_no_more_than_an_election() {
    let mut ensemble = Ensemble::serving(WITH_OBSERVER, 8);
    for _ in 0..3 {
        // Restart the leader last, as in a rolling upgrade.
        let leader = ensemble.leader();
        for sid in ensemble.learners().into_iter().chain([leader]) {
            ensemble.restart(sid);
            ensemble.assert_all_serve_within(1_000);
        }
    }
}

impl Ensemble {
    /// Returns the simulated milliseconds until all servers except `old` serve in a later epoch.
    fn time_to_replace(&mut self, old: u8, epoch: Option<Epoch>) -> u64 {
        self.within(2000, |it| {
            let mut others = it.sids().filter(|sid| *sid != old);
            others.all(|sid| it.serves(sid) && it.state(sid).zab().epoch() > epoch)
        })
    }
}

/// The limits leave no time for a heartbeat of the protocol or for the wait for a better vote.
#[test]
fn failed_or_stopping_leader_is_replaced_without_a_timer_of_the_election() {
    type Fault = fn(&mut Ensemble, u8);
    let faults: [(Fault, u64); 2] = [
        (|it, leader| it.pause_ms(leader, 60_000), 290),
        (|it, leader| it.stop(leader), 40),
    ];

    for (fault, limit_ms) in faults {
        for (seed, settings) in (0..9).zip([USUAL, WITH_OBSERVER, FIVE].into_iter().cycle()) {
            let mut ensemble = Ensemble::serving(settings, seed);
            ensemble.run_ms(1_000 + 7 * seed);
            let leader = ensemble.leader();
            let epoch = ensemble.state(leader).zab().epoch();
            fault(&mut ensemble, leader);
            let elapsed_ms = ensemble.time_to_replace(leader, epoch);
            assert!(elapsed_ms <= limit_ms, "seed {seed}: {elapsed_ms} ms");
        }
    }
}

#[test]
fn dead_leader_is_replaced_within_a_third_of_a_second() {
    let mut ensemble = Ensemble::serving(USUAL, 12);
    let leader = ensemble.leader();
    let epoch = ensemble.state(leader).zab().epoch();
    ensemble.kill(leader);
    assert!(ensemble.time_to_replace(leader, epoch) < 333);
    assert!(ensemble.can_commit(ensemble.leader()));
}

/// The leader may not notice such a short outage. It must not serve stale data until `syncLimit`.
#[test]
fn leader_that_was_replaced_during_a_short_partition_joins_its_successor() {
    for seed in 0..4 {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        ensemble.run_ms(1_000 + 37 * seed);
        let old = ensemble.leader();
        let epoch = ensemble.state(old).zab().epoch();
        ensemble.cut(|from, to| from == old || to == old);
        ensemble.time_to_replace(old, epoch);
        ensemble.cut(|_, _| false);
        ensemble.assert_all_serve_within(1_000);
    }
}

#[test]
fn short_pauses_and_one_bad_path_cause_no_election() {
    let mut ensemble = Ensemble::serving(USUAL, 15);
    let leader = ensemble.leader();
    let follower = ensemble.learners()[0];
    let epoch = ensemble.state(leader).zab().epoch();
    // Each pause of the leader lets it pause for longer.
    for (sid, pause_ms) in [(follower, 400), (leader, 140), (leader, 190), (leader, 280)] {
        ensemble.pause_ms(sid, pause_ms);
        ensemble.run_ms(1_000);
    }
    ensemble.cut(|from, to| (from, to) == (leader, follower));
    ensemble.run_ms(5_000);
    assert_eq!(ensemble.state(leader).zab().epoch(), epoch);
    assert!(ensemble.can_commit(leader));
}

#[test]
fn learners_find_out_that_their_leader_has_stepped_down() {
    let mut ensemble = Ensemble::serving(WITH_OBSERVER, 9);
    // The observer keeps running. It does not count toward the quorum, and elections exclude it.
    for sid in &ensemble.learners()[..2] {
        ensemble.pause_ms(*sid, 1_000);
    }
    ensemble.run_ms(999);
    assert!(ensemble.leaders().is_empty());
    ensemble.assert_all_serve_within(1_000);
}

#[test]
fn server_that_starts_during_an_election_leaves_no_server_following_a_follower() {
    let mut ensemble = Ensemble::serving(USUAL, 14);
    for late_ms in (20..=200).step_by(20) {
        (1..=3).for_each(|sid| ensemble.kill(sid));
        for (sid, gap_ms) in [(1, 400), (2, late_ms), (3, 0)] {
            ensemble.start(sid);
            ensemble.run_ms(gap_ms);
        }
        ensemble.assert_all_serve_within(3_000);
    }
}

#[test]
fn observer_finds_out_that_its_leader_follows_another_server() {
    let mut ensemble = Ensemble::serving(WITH_OBSERVER, 10);
    ensemble.kill(3);
    ensemble.run_ms(11_000);
    ensemble.start(3);
    ensemble.assert_all_serve_within(1_000);
    let leader = ensemble.leader();
    assert_ne!(leader, 3, "server 3 joins the established leader");
    ensemble.restart(leader);
    ensemble.assert_all_serve_within(1_000);
    assert_eq!(ensemble.leader(), 3, "the highest id wins a tie");
}

#[test]
fn prospective_leader_that_loses_its_last_follower_joins_the_next_election() {
    let mut ensemble = Ensemble::serving(USUAL, 11);
    ensemble.kill(3);
    ensemble.run_ms(11_000);
    assert_eq!(ensemble.leader(), 2);
    ensemble.connect(ensemble.leader());
    ensemble.kill(1);
    ensemble.kill(2);
    // Server 3 wins with the more recent history, but the wiped server 2 cannot give it a quorum.
    ensemble.start(3);
    ensemble.reset(2);
    ensemble.start(2);
    // Server 2 leaves after syncLimit (10 s). Server 3 must not wait until initLimit (20 s).
    ensemble.run_ms(10_500);
    assert!(ensemble.leaders().is_empty());
    ensemble.start(1);
    ensemble.assert_all_serve_within(1_000);
}

#[test]
fn sole_voter_waits_for_its_disk_beyond_init_limit() {
    let alone = Settings {
        servers: 1,
        ..USUAL
    };
    let mut ensemble = Ensemble::new(alone, 1);
    ensemble.kill(1);
    ensemble.slow_disk_ms(1, 25_000);
    ensemble.start(1);
    // The server saves its promise, and then the epoch.
    ensemble.run_ms(60_000);
    assert_eq!(ensemble.leaders(), [1]);
    assert_eq!(ensemble.epoch(), Some(Epoch(1)));
}

/// Applies a fault to the leader. A follower's client must keep its connection, and none of its
/// writes may take a second. From then on, they must be as fast as before.
fn lose_leader(fault: impl Fn(&mut Ensemble, u8)) {
    for seed in 1..=3 {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        let leader = ensemble.leader();
        ensemble.connect(ensemble.learners()[0]);
        ensemble.run_ms(1000 + 17 * seed);
        let usual_ms = ensemble.assert_write_within(100, 10);
        fault(&mut ensemble, leader);
        for round in 0..20 {
            ensemble.run_ms(100);
            ensemble.assert_write_within(100, if round < 10 { 900 } else { 2 * usual_ms + 1 });
        }
    }
}

#[test]
fn writes_resume_if_the_leader_is_killed() {
    lose_leader(|it, leader| it.kill(leader));
}

#[test]
fn writes_resume_if_the_leader_pauses() {
    lose_leader(|it, leader| it.pause_ms(leader, 60_000));
}

#[test]
fn writes_resume_if_the_leader_cannot_send() {
    lose_leader(|it, leader| it.cut(|from, _| from == leader));
}

#[test]
fn writes_resume_if_the_leader_cannot_receive() {
    lose_leader(|it, leader| it.cut(|_, to| to == leader));
}

#[test]
fn writes_resume_if_the_leader_stops_and_starts() {
    lose_leader(|it, leader| {
        it.stop(leader);
        it.within(1100, |it| it.replica(leader).is_none());
        it.start(leader);
    });
}

#[test]
fn writes_resume_if_the_leader_is_removed() {
    lose_leader(|it, leader| it.reconfigure("", &leader.to_string()));
}

#[test]
fn writes_resume_if_the_leader_is_demoted() {
    lose_leader(|it, id| {
        it.reconfigure(&format!("server.{id}=host{id}:2888:3888:observer;2181"), "")
    });
}

/// An ordinary election would not choose the follower with the lowest id.
#[test]
fn leadership_moves_to_the_requested_server() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    for _ in 0..4 {
        let to = ensemble.learners()[0];
        ensemble.connect(to);
        ensemble.request(Request::MoveLeader {
            to: Some(ServerId(to.into())),
        });
        ensemble.run_ms(3000);
        assert_eq!(ensemble.leaders(), [to]);
    }
}
