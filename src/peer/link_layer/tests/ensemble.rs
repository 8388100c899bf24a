//! A learner that has missed something catches up at the speed of the network, and costs the others nothing meanwhile.
//!
//! Spec: `spec/6-server.md`, "Repair"; `spec/5-service.md`, "Who is behind".

use super::world::World;
use std::time::Duration;
use types::Epoch;

/// An ensemble that has a leader and two followers that serve, and a client.
fn ensemble(loopback: bool, seed: u64) -> World {
    until_all_serve(World::new(loopback, seed))
}

fn until_all_serve(mut world: World) -> World {
    for _ in 0..100 {
        world.run_ms(100);
        if world.leader().is_some() && world.sids().all(|sid| world.state(sid).serving()) {
            world.open();
            world.run_ms(100);
            return world;
        }
    }
    panic!("nobody serves");
}

/// Lets `each_ms` writes of `bytes` be made in each of so many milliseconds.
fn load(world: &mut World, ms: u64, each_ms: u64, bytes: usize) {
    world.run(Duration::from_millis(ms), |world| {
        for _ in 0..each_ms {
            world.write(bytes);
        }
    });
}

/// The lag after each tenth of a second of load.
fn lags(world: &mut World, sid: u8, tenths: usize, each_ms: u64, bytes: usize) -> Vec<u64> {
    let mut lags = Vec::new();
    for _ in 0..tenths {
        load(world, 100, each_ms, bytes);
        lags.push(world.lag(sid));
    }
    lags
}

#[test]
fn a_follower_that_stood_still_under_load_is_level_within_a_second() {
    for loopback in [true, false] {
        let mut world = ensemble(loopback, 1);
        let slow = world.followers()[0];
        load(&mut world, 200, 4, 1000);
        world.servers.get_mut(&slow).unwrap().stands_still = true;
        load(&mut world, 2000, 4, 1000);
        assert!(world.lag(slow) > 7000);
        world.servers.get_mut(&slow).unwrap().stands_still = false;
        let lags = lags(&mut world, slow, 15, 4, 1000);
        assert!(lags[10..].iter().all(|lag| *lag < 400), "{lags:?}");
    }
}

#[test]
fn a_follower_that_is_restarted_under_load_is_level_within_a_second() {
    let mut world = ensemble(true, 2);
    let restarted = world.followers()[0];
    load(&mut world, 500, 2, 1000);
    world.kill(restarted);
    load(&mut world, 2000, 2, 1000);
    world.restart(restarted);
    let lags = lags(&mut world, restarted, 15, 2, 1000);
    assert!(lags[10..].iter().all(|lag| *lag < 200), "{lags:?}");
    assert!(world.state(restarted).serving());
}

#[test]
fn one_lost_datagram_in_a_hundred_costs_no_more_than_a_tenth_of_a_second() {
    for (loopback, bytes) in [(true, 1000), (false, 1000), (false, 2000)] {
        let mut world = ensemble(loopback, 3);
        world.loss = 10;
        for sid in world.followers() {
            let lags = lags(&mut world, sid, 20, 2, bytes);
            let late = lags.iter().filter(|lag| **lag > 200).count();
            assert!(late <= 2, "{lags:?}");
        }
        world.loss = 0;
        world.run_ms(500);
        for sid in world.followers() {
            assert_eq!(world.lag(sid), 0);
        }
    }
}

#[test]
fn what_is_lost_is_sent_about_once_more() {
    let mut world = ensemble(true, 4);
    let (slow, leader) = (world.followers()[0], world.leader().unwrap());
    world.servers.get_mut(&slow).unwrap().stands_still = true;
    load(&mut world, 2000, 4, 1000);
    world.servers.get_mut(&slow).unwrap().stands_still = false;
    let before = world.servers[&leader].sent_bytes;
    world.run_ms(2000);
    assert_eq!(world.lag(slow), 0);
    let sent = world.servers[&leader].sent_bytes - before;
    assert!(sent < 2 * 8_200_000, "{sent} bytes for 8 MB");
}

#[test]
fn nothing_is_sent_or_kept_for_who_is_given_up() {
    for bytes in [100, 2000] {
        let mut world = ensemble(false, 5);
        let (dead, leader) = (world.followers()[0], world.leader().unwrap());
        let other = world.followers()[1];
        // That it has come back once does not matter.
        world.kill(dead);
        world.run_ms(1000);
        world.restart(dead);
        until_serves(&mut world, dead);
        world.kill(dead);
        // It is missed after half a second. Until then what is queued is bounded.
        for _ in 0..2 {
            load(&mut world, 1000, 1, bytes);
            assert!(world.queued(leader, dead) <= (16 << 20) + bytes);
        }
        assert_eq!(world.queued(leader, dead), 0);
        let before = world.servers[&leader].sent_bytes;
        load(&mut world, 1000, 1, bytes);
        let sent = world.servers[&leader].sent_bytes - before;
        assert!(
            sent < 1000 * (bytes + 500),
            "{sent} bytes: as for one follower"
        );
        assert_eq!(world.lag(other) / 100, 0);
    }
}

/// Ends a server, and writes 30 MB without it.
fn miss_30_mb(world: &mut World, sid: u8) {
    world.kill(sid);
    for _ in 0..30 {
        world.write(1_000_000);
        world.run_ms(20);
    }
}

fn until_serves(world: &mut World, sid: u8) {
    for _ in 0..20_000 {
        if world.state(sid).serving() {
            return;
        }
        world.run_ms(1);
    }
    panic!("server {sid} never serves");
}

#[test]
fn a_learner_does_not_say_that_it_serves_before_it_has_what_was_committed_when_it_came() {
    let mut world = ensemble(true, 6);
    let late = world.followers()[0];
    miss_30_mb(&mut world, late);
    let leader = world.leader().unwrap();
    let committed = world.state(leader).zab().committed();
    world.restart(late);
    until_serves(&mut world, late);
    assert!(world.state(late).service().applied() >= committed);
}

#[test]
fn a_long_way_to_the_initial_history_is_encoded_once_and_not_by_the_event_loop() {
    let mut world = ensemble(true, 6);
    let (leader, late) = (world.leader().unwrap(), world.followers()[0]);
    let next = world.followers()[1];
    miss_30_mb(&mut world, late);
    world.kill(leader);
    world.restart(late);
    until_serves(&mut world, late);
    assert_eq!(world.leader(), Some(next));
    assert_eq!(world.servers[&next].encoded, 1);
    // Who has lost its disk gets everything once more.
    world.restart(leader);
    until_serves(&mut world, leader);
    world.kill(late);
    world.restart_emptied(late);
    until_serves(&mut world, late);
    assert_eq!(world.servers[&next].encoded, 2);
}

#[test]
fn who_is_behind_by_more_than_the_sync_limit_serves_nobody_until_it_has_caught_up() {
    let mut world = ensemble(true, 7);
    let slow = world.followers()[0];
    world.deaf_to_transactions = Some(slow);
    load(&mut world, 9_000, 1, 100);
    assert!(
        world.state(slow).serving(),
        "less than syncLimit, which is 10 s"
    );
    load(&mut world, 2_500, 1, 100);
    assert!(!world.state(slow).serving());
    assert!(world.state(slow).zab().serving(), "its leader is there");
    world.deaf_to_transactions = None;
    load(&mut world, 1_500, 1, 100);
    assert!(world.state(slow).serving());
}

/// How many milliseconds it takes until all serve in the epoch of one leader, 20,000 at most.
fn ms_until_all_serve(world: &mut World) -> u64 {
    let all_serve = |world: &World| {
        let epoch = |sid| world.state(sid).zab().epoch();
        let leaders = world.leader().map(epoch);
        let mut sids = world.sids();
        leaders.is_some()
            && sids.all(|sid| world.state(sid).serving() && Some(epoch(sid)) == leaders)
    };
    let mut waited = 0;
    while waited < 20_000 && !all_serve(world) {
        waited += 10;
        world.run_ms(10);
    }
    waited
}

#[test]
fn a_server_that_is_back_before_anybody_misses_it_costs_no_more_than_an_election() {
    let mut world = until_all_serve(World::with_observers(true, 8, 1));
    for round in 0..3 {
        // As an upgrade does it: the followers first, the leader last.
        let leader = world.leader().unwrap();
        for sid in world.followers().into_iter().chain([leader]) {
            world.kill(sid);
            world.restart(sid);
            world.run_ms(10);
            let waited = ms_until_all_serve(&mut world);
            assert!(
                waited < 1_000,
                "round {round}, server {sid}, led by {leader}: {waited} ms"
            );
        }
    }
}

#[test]
fn a_leader_that_dies_is_replaced_within_a_second_and_so_is_one_that_hangs() {
    for hangs in [false, true] {
        let mut world = ensemble(false, 12);
        let leader = world.leader().unwrap();
        if hangs {
            world.servers.get_mut(&leader).unwrap().stands_still = true
        } else {
            world.kill(leader)
        }
        world.run_ms(1_000);
        let leaders = world.leaders();
        let new = leaders.iter().find(|sid| **sid != leader);
        assert!(new.is_some_and(|new| world.can_commit(*new)), "{leaders:?}");
    }
}

#[test]
fn who_follows_a_leader_that_has_given_up_hears_of_it() {
    let mut world = until_all_serve(World::with_observers(true, 9, 1));
    let followers = world.followers();
    // The observer does not count, and is told nothing by an election.
    let followers = &followers[..2];
    for sid in followers {
        world.servers.get_mut(sid).unwrap().stands_still = true;
    }
    world.run_ms(1_000);
    assert_eq!(world.leader(), None);
    for sid in followers {
        world.servers.get_mut(sid).unwrap().stands_still = false;
    }
    world.run_ms(10);
    let waited = ms_until_all_serve(&mut world);
    assert!(waited < 1_000, "{waited} ms");
}

#[test]
fn who_starts_while_the_others_agree_leaves_nobody_with_a_server_that_does_not_lead() {
    let mut world = ensemble(true, 14);
    for late_ms in (20..=200).step_by(20) {
        (1..=3).for_each(|sid| world.kill(sid));
        for (sid, gap_ms) in [(1, 400), (2, late_ms), (3, 10)] {
            world.restart(sid);
            world.run_ms(gap_ms);
        }
        let waited = ms_until_all_serve(&mut world);
        assert!(waited < 3_000, "{late_ms} ms later: {waited} ms");
    }
}

#[test]
fn word_that_an_earlier_epoch_is_over_ends_no_later_one() {
    let mut world = ensemble(true, 13);
    let (leader, follower) = (world.leader().unwrap(), world.followers()[0]);
    let epoch = world.state(follower).zab().epoch().unwrap();
    for (over, still_serves) in [(Epoch(epoch.0 - 1), true), (epoch, false)] {
        world.send_epoch_ended(leader, follower, over);
        world.run_ms(1);
        assert_eq!(world.state(follower).serving(), still_serves, "{over}");
    }
}

#[test]
fn an_observer_hears_that_its_leader_follows_another_server() {
    let mut world = until_all_serve(World::with_observers(true, 10, 1));
    world.kill(3);
    world.run_ms(11_000);
    world.restart(3);
    world.run_ms(10);
    assert!(ms_until_all_serve(&mut world) < 1_000);
    let leader = world.leader().unwrap();
    assert_ne!(leader, 3, "server 3 came back to an established leader");
    world.kill(leader);
    world.restart(leader);
    world.run_ms(10);
    let waited = ms_until_all_serve(&mut world);
    assert_eq!(world.leader(), Some(3), "of equal histories the highest id");
    assert!(waited < 1_000, "{waited} ms");
}

#[test]
fn a_leader_whose_last_follower_has_left_takes_part_in_the_next_election() {
    let mut world = ensemble(true, 11);
    world.kill(3);
    world.run_ms(11_000);
    assert_eq!(world.leader(), Some(2));
    world.open();
    world.run_ms(100);
    world.kill(1);
    world.kill(2);
    // Server 3 leads, since its history is the more recent one; but the other does not count.
    world.restart(3);
    world.restart_emptied(2);
    // Server 2 gives up after syncLimit, which is 10 s here; initLimit is 20 s.
    world.run_ms(10_500);
    assert_eq!(world.leader(), None);
    world.restart(1);
    world.run_ms(10);
    let waited = ms_until_all_serve(&mut world);
    assert!(waited < 1_000, "{waited} ms");
}

#[test]
fn a_server_alone_waits_for_its_disk_however_slow_that_is() {
    let mut world = World::of_size(true, 1, 1, 0);
    assert!(world.state(1).zab().is_leading() && world.leader().is_none());
    assert!(world.extends_timeout(1), "nothing is on its disk yet");
    world.run_ms(100);
    assert!(world.leader().is_some() && !world.extends_timeout(1));
    // Where others could lead, initLimit is the limit.
    let world = World::of_size(true, 1, 3, 0);
    assert!(world.sids().all(|sid| !world.extends_timeout(sid)));
}
