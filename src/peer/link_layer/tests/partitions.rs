//! A leader whenever there can be one: whoever can speak with whom.
//!
//! Spec: `spec/6-server.md`, "Links".

#![allow(clippy::disallowed_macros)] // What a test prints is kept by its harness.

use super::world::World;
use std::collections::BTreeSet;
use std::time::Duration;

/// An ensemble of so many voters, of which one leads.
fn led(size: u8, seed: u64) -> World {
    let mut world = World::of_size(true, seed, size, 0);
    for _ in 0..50 {
        world.run_ms(100);
        if world.leader().is_some() && world.sids().all(|sid| world.state(sid).serving()) {
            return world;
        }
    }
    panic!("nobody leads");
}

/// Makes another server lead: those with higher ids are away for a moment.
fn led_by(size: u8, leader: u8, seed: u64) -> World {
    let mut world = led(size, seed);
    for sid in leader + 1..=size {
        world.servers.get_mut(&sid).unwrap().stands_still = true;
        world.run_ms(1500);
        world.servers.get_mut(&sid).unwrap().stands_still = false;
        world.run_ms(500);
    }
    world
}

/// Whether a server and a quorum hear each other.
fn may_lead(size: u8, cut: &BTreeSet<(u8, u8)>, sid: u8) -> bool {
    let linked = |peer: &u8| !cut.contains(&(sid, *peer)) && !cut.contains(&(*peer, sid));
    let with = (1..=size).filter(linked).count();
    2 * with > usize::from(size)
}

/// Cuts links of an ensemble that has a leader, and asks for a leader if there can be one, and for none otherwise.
fn assert_led(mut world: World, size: u8, cut: BTreeSet<(u8, u8)>) -> Result<u128, String> {
    let before = world.leader();
    let possible = (1..=size).any(|sid| may_lead(size, &cut, sid));
    let told = format!("cut {cut:?}, led by {before:?}");
    world.cut = cut;
    let since = world.now;
    while world.now - since < Duration::from_secs(4) {
        world.run_ms(50);
        let leaders = world.leaders();
        let can_write = leaders.iter().any(|sid| world.can_commit(*sid));
        let waited = world.now - since;
        match possible {
            true if can_write && leaders.len() == 1 => return Ok(waited.as_millis()),
            false if waited > Duration::from_secs(2) && leaders.is_empty() => return Ok(0),
            _ => {}
        }
    }
    let leaders = world.leaders();
    Err(format!("{told}: led by {leaders:?} after 4 s"))
}

#[test]
fn three_servers_have_a_leader_in_each_graph_of_links_that_allows_one() {
    let links = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    let (mut wrong, mut longest) = (Vec::new(), 0);
    for graph in 0..64 {
        let cut = (0..6).filter(|link| graph >> link & 1 == 1);
        let cut: BTreeSet<_> = cut.map(|link| links[link]).collect();
        for leader in [2, 3] {
            match assert_led(led_by(3, leader, graph), 3, cut.clone()) {
                Ok(waited) => longest = longest.max(waited),
                Err(error) => wrong.push(error),
            }
        }
    }
    println!("at most {longest} ms");
    assert!(wrong.is_empty(), "{} wrong: {wrong:#?}", wrong.len());
}

#[test]
fn five_servers_have_a_leader_in_each_graph_of_links_that_allows_one() {
    let pairs: Vec<(u8, u8)> = (1..=5)
        .flat_map(|one| (one + 1..=5).map(move |other| (one, other)))
        .collect();
    let (mut wrong, mut longest) = (Vec::new(), 0);
    for graph in 0..1024 {
        let cut = (0..10).filter(|link| graph >> link & 1 == 1);
        let cut = cut.map(|link| pairs[link]);
        let cut = cut.flat_map(|(one, other)| [(one, other), (other, one)]);
        match assert_led(led(5, graph), 5, cut.collect()) {
            Ok(waited) => longest = longest.max(waited),
            Err(error) => wrong.push(error),
        }
    }
    println!("at most {longest} ms");
    assert!(wrong.is_empty(), "{} wrong: {wrong:#?}", wrong.len());
}

/// Links drawn anew every 100 ms to 5 s, an hour long.
#[test]
fn links_that_change_all_the_time_leave_a_leader_a_second_after_the_last_change() {
    for (size, seed) in [(3, 1), (5, 2)] {
        let mut world = led(size, seed);
        let mut random = seed;
        let mut draw = |below: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (random >> 33) % below
        };
        let mut before = BTreeSet::new();
        let (end, mut led, mut wrong) = (world.now + Duration::from_secs(1800), 0, Vec::new());
        while world.now < end {
            let pairs = (1..=size).flat_map(|from| (1..=size).map(move |to| (from, to)));
            let lost = draw(3);
            let pairs = pairs.filter(|(from, to)| from != to);
            let cut: BTreeSet<_> = pairs.filter(|_| draw(4) < lost).collect();
            let lasts = 100 + draw(4900);
            world.cut.clone_from(&cut);
            world.run_ms(lasts.min(1000));
            let possible = (1..=size).any(|sid| may_lead(size, &cut, sid));
            if lasts >= 1000 && possible {
                let since = world.now;
                let is_led = |world: &mut World| {
                    let leaders = world.leaders();
                    leaders.len() == 1 && world.can_commit(leaders[0])
                };
                led += 1;
                if !is_led(&mut world) {
                    while world.now < since + Duration::from_secs(5) && !is_led(&mut world) {
                        world.run_ms(50);
                    }
                    let waited = (world.now - since).as_millis();
                    wrong.push(format!(
                        "cut {before:?}, then {cut:?}: {waited} ms too late"
                    ));
                }
            }
            before = cut;
            world.run_ms(lasts.saturating_sub(1050));
        }
        assert!(led > 200, "{led}");
        assert!(
            wrong.is_empty(),
            "{} of {led} wrong: {wrong:#?}",
            wrong.len()
        );
    }
}
