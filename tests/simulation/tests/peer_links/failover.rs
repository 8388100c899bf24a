//! Restarts and failures of the leader must cost one election, and not a wait for `syncLimit` or
//! `initLimit`.

use super::{Ensemble, NETWORK};
use crate::Settings;
use service::PeerMsg;
use types::{Epoch, ServerId};
use zab::{Message, Notice};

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

#[test]
fn dead_or_hung_leader_is_replaced_within_a_second() {
    for hangs in [false, true] {
        let mut ensemble = Ensemble::with_client(NETWORK, 12);
        let leader = ensemble.leader();
        if hangs {
            ensemble.pause_ms(leader, 60_000);
        } else {
            ensemble.world.kill(leader);
        }
        ensemble.run_ms(1_000);
        let leaders = ensemble.leaders();
        let new = leaders.iter().find(|sid| **sid != leader);
        assert!(
            new.is_some_and(|new| ensemble.can_commit(*new)),
            "{leaders:?}"
        );
    }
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
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let epoch = ensemble.state(follower).zab().epoch().unwrap();
    for (ended, still_serves) in [(Epoch(epoch.0 - 1), true), (epoch, false)] {
        ensemble.world.iterate(leader, |server| {
            let notice = PeerMsg::Zab(Message::Notice(Notice::NotLeading(Some(ended))));
            server.link_layer.send(ServerId(follower), &notice);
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
