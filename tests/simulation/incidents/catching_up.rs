//! Incidents in which a follower falls behind while clients write two megabytes a second.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/6-server.md`, "Repair"; `spec/5-service.md`, "Who is behind".

use super::super::World;
use super::super::client::Habit;
use super::super::network::Network;
use super::SECOND;
use std::time::Duration;
use types::Zxid;

/// What a link carries in a second: twenty times what clients write.
const BANDWIDTH: u64 = 50 << 20;

/// A follower is down for three seconds. It serves only with what was committed before it was back, and is level soon.
pub fn follower_restarted(world: &mut World) {
    let sid = load(world);
    world.network.bandwidth = Some(BANDWIDTH);
    world.kill(sid);
    world.go(3 * SECOND);
    let committed = world.chronicle.last();
    world.start(sid);
    let soon = world.now + 2 * SECOND;
    while world.now < soon && world.failure.is_none() {
        world.go(Duration::from_millis(1));
        check_shown(world, sid, committed, "before its start");
    }
    check_level(world, sid);
}

/// A follower is down for ten seconds, where datagrams overtake each other, and the queue of a link is shorter than the largest window of a learner.
pub fn follower_far_behind(world: &mut World) {
    let sid = load(world);
    world.network = Network {
        bandwidth: Some(BANDWIDTH),
        ..Network::good()
    };
    world.kill(sid);
    world.go(10 * SECOND);
    let (committed, since) = (world.chronicle.last(), world.now);
    world.start(sid);
    world.within(60 * SECOND, "a follower has caught up", |world| {
        applied(world, sid) >= committed
    });
    let took = world.now - since;
    if took > 3 * SECOND {
        world.fail(format!(
            "server {sid} takes {took:.1?} to catch up with what a link carries in half a second"
        ));
    }
}

/// A follower has lost its disk. The tree takes six seconds to arrive, and a snapshot is due every four, with fewer writes than in the other incidents.
pub fn snapshots_while_learning(world: &mut World) {
    world.grow(12);
    world.go(5 * SECOND);
    let [sid, _] = world.followers();
    world.network.bandwidth = Some(2_000_000);
    world.kill(sid);
    world.machine(sid).empty_disk();
    world.start(sid);
    world.within(60 * SECOND, "a member has learnt the tree", |world| {
        world.machines[&sid].serves()
    });
}

/// A follower has lost its disk, and the tree fills a link whose queue holds what it carries in most of a second. Nobody writes meanwhile.
pub fn link_full(world: &mut World) {
    world.direct_clients(Habit::Pings, None);
    world.grow(3);
    let [sid, _] = world.followers();
    world.network.bandwidth = Some(400_000);
    world.kill(sid);
    world.machine(sid).empty_disk();
    world.start(sid);
    world.learn(sid);
}

/// For five milliseconds nothing reaches a follower. Two seconds later it is level.
pub fn proposals_lost(world: &mut World) {
    let sid = load(world);
    world.network.black_hole = Some((sid, 0));
    world.go(Duration::from_millis(5));
    world.network.black_hole = None;
    world.go(2 * SECOND);
    check_level(world, sid);
}

/// A follower hears its leader, but no datagram that is as long as a proposal. After syncLimit it serves nobody.
pub fn follower_behind(world: &mut World) {
    let sid = load(world);
    world.network.black_hole = Some((sid, 500));
    world.go(SECOND / 10);
    let committed = world.chronicle.last();
    // The limit is five ticks.
    world.go(Duration::from_millis(10 * world.settings.tick_ms));
    check_shown(world, sid, committed, "twice syncLimit ago");
}

/// A follower is dead. A second later the leader sends it hardly more than its hellos.
pub fn follower_dead(world: &mut World) {
    let sid = load(world);
    world.kill(sid);
    world.go(SECOND);
    world.network.sent_to.clear();
    world.go(SECOND);
    let sent = world.network.sent_to.get(&sid).copied().unwrap_or_default();
    if sent > 10_000 {
        world.fail(format!(
            "{sent} bytes a second are sent to server {sid}, which is dead"
        ));
    }
}

/// All clients write to the leader, 2,000 times a second. Returns a follower.
fn load(world: &mut World) -> u8 {
    let leader = world.leader();
    // No datagram overtakes another one: that would make gaps, too.
    world.network.jitter = Duration::ZERO;
    world.thinks_ms = 6;
    world.direct_clients(Habit::Writes, Some(leader));
    world.followers()[0]
}

fn applied(world: &World, sid: u8) -> Zxid {
    let process = world.machines[&sid].process.as_ref();
    process.map_or(Zxid::ZERO, |process| {
        process.event_loop.state().service().applied()
    })
}

/// A server that serves has what was committed then.
fn check_shown(world: &mut World, sid: u8, committed: Zxid, when: &str) {
    let applied = applied(world, sid);
    if world.machines[&sid].serves() && applied < committed {
        world.fail(format!(
            "server {sid} serves the state at {applied}, and {committed} was committed {when}"
        ));
    }
}

/// A server is behind by less than a tenth of a second.
fn check_level(world: &mut World, sid: u8) {
    let committed = world.chronicle.last();
    world.go(SECOND / 10);
    let applied = applied(world, sid);
    if applied < committed {
        world.fail(format!(
            "server {sid} has not caught up: it is at {applied}, the ensemble at {committed}"
        ));
    }
}
