//! Restarts and failures of the leader must cost one election, and not a wait for `syncLimit` or
//! `initLimit`.

use super::{Ensemble, NETWORK};
use crate::old::Settings;
use keepright_service::{Input, PeerMsg};
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Message, Notice};

/// Three voters and one observer.
const WITH_OBSERVER: Settings = Settings {
    servers: 4,
    observers: 1,
    ..NETWORK
};

#[test]
fn immediate_restart_costs_no_more_than_an_election() {
    let mut ensemble = Ensemble::with_client(WITH_OBSERVER, 8);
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
        for elapsed_ms in 1..2_000 {
            self.run_ms(1);
            let mut others = self
                .sids()
                .filter(|sid| *sid != old)
                .map(|it| self.state(it));
            if others.all(|state| state.serving() && state.zab().epoch() > epoch) {
                return elapsed_ms;
            }
        }
        panic!("server {old} is not replaced");
    }
}

/// The limits leave no time for a heartbeat of the protocol or for the wait for a better vote.
#[test]
fn failed_or_stopping_leader_is_replaced_without_a_timer_of_the_election() {
    type Fault = fn(&mut Ensemble, u8);
    let faults: [(Fault, u64); 2] = [
        (|it, leader| it.pause_ms(leader, 60_000), 290),
        (
            |it, leader| it.world.iterate(leader, |it| it.step(Input::Stopping)),
            40,
        ),
    ];
    const FIVE: Settings = Settings {
        servers: 5,
        ..NETWORK
    };
    for (fault, limit_ms) in faults {
        for (seed, settings) in (0..9).zip([NETWORK, WITH_OBSERVER, FIVE].into_iter().cycle()) {
            let mut ensemble = Ensemble::with_client(settings, seed);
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
    let mut ensemble = Ensemble::with_client(NETWORK, 12);
    let leader = ensemble.leader();
    let epoch = ensemble.state(leader).zab().epoch();
    ensemble.world.kill(leader);
    assert!(ensemble.time_to_replace(leader, epoch) < 333);
    assert!(ensemble.can_commit(ensemble.leader()));
}

/// The leader may not notice such a short outage. It must not serve stale data until `syncLimit`.
#[test]
fn leader_that_was_replaced_during_a_short_partition_joins_its_successor() {
    for seed in 0..4 {
        let mut ensemble = Ensemble::with_client(NETWORK, seed);
        ensemble.run_ms(1_000 + 37 * seed);
        let old = ensemble.leader();
        let epoch = ensemble.state(old).zab().epoch();
        for sid in ensemble.learners() {
            ensemble.world.network.cut.extend([(old, sid), (sid, old)]);
        }
        ensemble.time_to_replace(old, epoch);
        ensemble.world.network.cut.clear();
        ensemble.assert_all_serve_within(1_000);
    }
}

#[test]
fn short_pauses_and_one_bad_path_cause_no_election() {
    let mut ensemble = Ensemble::with_client(NETWORK, 15);
    let leader = ensemble.leader();
    let follower = ensemble.learners()[0];
    let epoch = ensemble.state(leader).zab().epoch();
    // Each pause of the leader lets it pause for longer.
    for (sid, pause_ms) in [(follower, 400), (leader, 140), (leader, 190), (leader, 280)] {
        ensemble.pause_ms(sid, pause_ms);
        ensemble.run_ms(1_000);
    }
    ensemble.world.network.cut.insert((leader, follower));
    ensemble.run_ms(5_000);
    assert_eq!(ensemble.state(leader).zab().epoch(), epoch);
    assert!(ensemble.can_commit(leader));
}

#[test]
fn learners_find_out_that_their_leader_has_stepped_down() {
    let mut ensemble = Ensemble::with_client(WITH_OBSERVER, 9);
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
    let mut ensemble = Ensemble::with_client(NETWORK, 14);
    for late_ms in (20..=200).step_by(20) {
        (1..=3).for_each(|sid| ensemble.world.kill(sid));
        for (sid, gap_ms) in [(1, 400), (2, late_ms), (3, 0)] {
            ensemble.world.start(sid);
            ensemble.run_ms(gap_ms);
        }
        ensemble.assert_all_serve_within(3_000);
    }
}

#[test]
fn notice_that_an_earlier_epoch_has_ended_is_ignored() {
    let mut ensemble = Ensemble::with_client(NETWORK, 13);
    let leader = ensemble.leader();
    let follower = ensemble.learners()[0];
    let epoch = ensemble.state(follower).zab().epoch().unwrap();
    for (ended, still_serves) in [(Epoch(epoch.0 - 1), true), (epoch, false)] {
        ensemble.world.iterate(leader, |server| {
            let notice = PeerMsg::Zab(Message::Notice(Notice::NotLeading(Some(ended))));
            server
                .link_layer
                .send(ServerId(u64::from(follower)), &notice);
        });
        ensemble.run_ms(1);
        assert_eq!(ensemble.state(follower).serving(), still_serves, "{ended}");
    }
}

#[test]
fn observer_finds_out_that_its_leader_follows_another_server() {
    let mut ensemble = Ensemble::with_client(WITH_OBSERVER, 10);
    ensemble.world.kill(3);
    ensemble.run_ms(11_000);
    ensemble.world.start(3);
    ensemble.assert_all_serve_within(1_000);
    let leader = ensemble.leader();
    assert_ne!(leader, 3, "server 3 joins the established leader");
    ensemble.restart(leader);
    ensemble.assert_all_serve_within(1_000);
    assert_eq!(ensemble.leader(), 3, "the highest id wins a tie");
}

#[test]
fn prospective_leader_that_loses_its_last_follower_joins_the_next_election() {
    let mut ensemble = Ensemble::with_client(NETWORK, 11);
    ensemble.world.kill(3);
    ensemble.run_ms(11_000);
    assert_eq!(ensemble.leader(), 2);
    ensemble.open_session();
    ensemble.world.kill(1);
    ensemble.world.kill(2);
    // Server 3 wins with the more recent history, but the wiped server 2 cannot give it a quorum.
    ensemble.world.start(3);
    ensemble.start_wiped(2);
    // Server 2 leaves after syncLimit (10 s). Server 3 must not wait until initLimit (20 s).
    ensemble.run_ms(10_500);
    assert!(ensemble.leaders().is_empty());
    ensemble.world.start(1);
    ensemble.assert_all_serve_within(1_000);
}

#[test]
fn sole_voter_waits_for_its_disk_beyond_init_limit() {
    let alone = Settings {
        servers: 1,
        ..NETWORK
    };
    let mut ensemble = Ensemble::start(alone, 1);
    ensemble.world.kill(1);
    ensemble.world.machine(1).flush = std::time::Duration::from_secs(25);
    ensemble.world.start(1);
    let epoch = ensemble.state(1).zab().epoch();
    // The server saves its promise, and then the epoch.
    ensemble.run_ms(60_000);
    assert_eq!(ensemble.leaders(), [1]);
    assert_eq!(ensemble.state(1).zab().epoch(), epoch);
}
