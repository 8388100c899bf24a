//! Scenarios in which a follower falls behind, most of them under 2 MB/s of writes.
//!
//! Spec: `spec/verification/simulation.md`, `spec/server/server.md` and `spec/service/service.md`.

use super::super::World;
use super::super::network::Network;
use super::SECOND;
use crate::promises::client::Workload;
use keepright_types::Zxid;
use std::time::Duration;

/// The link bandwidth in bytes per second, about 25 times the write rate.
const BANDWIDTH: u64 = 50 << 20;

/// A follower is down for three seconds. It must not serve before it has the transactions that were
/// committed before its restart, and it must catch up quickly.
pub fn follower_restarted(world: &mut World) {
    let sid = load(world);
    world.network.bandwidth = Some(BANDWIDTH);
    world.kill(sid);
    world.advance(3 * SECOND);
    let committed = world.oracle.last();
    world.start(sid);
    let soon = world.now + 2 * SECOND;
    while world.now < soon && world.failure.is_none() {
        world.advance(Duration::from_millis(1));
        check_shown(world, sid, committed, "before its start");
    }
    check_caught_up(world, sid);
}

/// A follower is down for ten seconds and must then catch up quickly. The network reorders
/// datagrams, and the link's queue is smaller than the largest catch-up window.
pub fn follower_far_behind(world: &mut World) {
    let sid = load(world);
    world.network = Network {
        bandwidth: Some(BANDWIDTH),
        ..Network::good()
    };
    world.kill(sid);
    world.advance(10 * SECOND);
    let committed = world.oracle.last();
    let since = world.now;
    world.start(sid);
    world.within(60 * SECOND, "a follower has caught up", |world| {
        applied(world, sid) >= committed
    });
    let took = world.now - since;
    if took > 3 * SECOND {
        world.fail(format!(
            "server {sid} takes {took:.1?} to catch up, although the link needs only half a second"
        ));
    }
}

/// A follower loses its disk and must resynchronize. The transfer takes six seconds, and the leader
/// is due to take a snapshot every four. The write rate is lower than in the other scenarios.
pub fn snapshots_during_sync(world: &mut World) {
    world.grow(12);
    world.advance(5 * SECOND);
    let [sid, _] = world.followers();
    world.network.bandwidth = Some(2_000_000);
    world.kill(sid);
    world.machine(sid).empty_disk();
    world.start(sid);
    world.within(60 * SECOND, "a member has received the snapshot", |world| {
        world.machines[&sid].serves()
    });
}

/// A follower loses its disk, and the snapshot transfer fills a link that queues most of a second
/// of traffic. There are no writes.
pub fn link_full(world: &mut World) {
    world.direct_clients(Workload::Pings, None);
    world.grow(3);
    let [sid, _] = world.followers();
    world.network.bandwidth = Some(400_000);
    world.kill(sid);
    world.machine(sid).empty_disk();
    world.start(sid);
    world.await_sync(sid);
}

/// A follower receives nothing for five milliseconds. It must catch up within two seconds.
pub fn proposals_lost(world: &mut World) {
    let sid = load(world);
    world.network.black_hole = Some((sid, 0));
    world.advance(Duration::from_millis(5));
    world.network.black_hole = None;
    world.advance(2 * SECOND);
    check_caught_up(world, sid);
}

/// A follower's link carries only half of the writes. The follower must stop serving when it lags
/// by more than `syncLimit`.
pub fn follower_behind(world: &mut World) {
    let sid = load(world);
    world.network.narrow.insert(sid, 1_000_000);
    world.advance(4 * SECOND);
    let committed = world.oracle.last();
    // The limit is five ticks.
    world.advance(Duration::from_millis(10 * world.settings.tick_ms));
    check_shown(world, sid, committed, "twice syncLimit ago");
}

/// A follower is killed. A second later, the leader must send it little more than heartbeats.
pub fn follower_dead(world: &mut World) {
    let sid = load(world);
    world.kill(sid);
    world.advance(SECOND);
    world.network.sent_to.clear();
    world.advance(SECOND);
    let sent = world.network.sent_to.get(&sid).copied().unwrap_or_default();
    if sent > 10_000 {
        world.fail(format!(
            "{sent} bytes per second are sent to server {sid}, which is dead"
        ));
    }
}

/// Makes the clients send 2,000 writes per second to the leader. Returns a follower.
pub fn load(world: &mut World) -> u8 {
    let leader = world.leader();
    // Disable reordering, which would cause additional gaps.
    world.network.jitter = Duration::ZERO;
    world.think_time_ms = 6;
    world.direct_clients(Workload::Writes, Some(leader));
    world.followers()[0]
}

fn applied(world: &World, sid: u8) -> Zxid {
    let process = world.machines[&sid].process.as_ref();
    process.map_or(Zxid::ZERO, |process| {
        process.event_loop.state().service().applied()
    })
}

/// Checks that a server which serves has applied `committed`.
fn check_shown(world: &mut World, sid: u8, committed: Zxid, when: &str) {
    let applied = applied(world, sid);
    if world.machines[&sid].serves() && applied < committed {
        world.fail(format!(
            "server {sid} serves the state at {applied}, and {committed} was committed {when}"
        ));
    }
}

/// Checks that a server lags by less than 100 ms.
pub fn check_caught_up(world: &mut World, sid: u8) {
    let committed = world.oracle.last();
    world.advance(SECOND / 10);
    let applied = applied(world, sid);
    if applied < committed {
        world.fail(format!(
            "server {sid} has not caught up: it is at {applied}, the ensemble at {committed}"
        ));
    }
}
