//! Scenarios with incorrect wall clocks.
//!
//! Spec: `spec/verification/simulation.md` and `spec/service/service.md`.

use super::super::World;
use super::clients::create_as;
use super::{SECOND, SOON};
use crate::promises::client::{Client, Workload};
use keepright_wire::jute::CreateMode;

const HOUR_MS: i64 = 3_600_000;

/// A znode with a TTL of one minute is created by a leader whose clock is an hour behind the next
/// leader's. The oracle checks that it is not deleted early.
pub fn slow_clock(world: &mut World) {
    for sid in world.followers() {
        world.machine(sid).skew_ms = HOUR_MS;
    }
    outlive_leader(world, 60_000);
    world.advance(SOON);
}

/// A znode with a TTL of three seconds is created by a leader whose clock is an hour ahead of the
/// next leader's. It must still expire.
pub fn fast_clock(world: &mut World) {
    let leader = world.leader();
    world.machine(leader).skew_ms = HOUR_MS;
    outlive_leader(world, 3000);
    world.within(2 * SOON, "a znode with a TTL of 3 s is gone", |world| {
        !world.has("/ttl")
    });
}

/// All servers restart every eight seconds, each time with other wall clocks. A znode with a TTL of
/// 20 s must expire anyway. The oracle checks that it is not deleted early.
pub fn ttl_over_restarts(world: &mut World) {
    world.direct_clients(Workload::Pings, None);
    world.ask(1, create_as("/ttl", CreateMode::Ttl(20_000), true));
    world.within(SOON, "the znode is created", |world| world.has("/ttl"));
    for skew_ms in [HOUR_MS, -HOUR_MS, 2 * HOUR_MS] {
        world.advance(8 * SECOND);
        world.stop_all();
        for sid in world.sids() {
            world.machine(sid).skew_ms = skew_ms;
        }
        world.start_all();
    }
    world.within(SOON, "a znode with a TTL of 20 s is gone", |world| {
        !world.has("/ttl")
    });
}
/// Creates a znode with a TTL, and kills the leader.
fn outlive_leader(world: &mut World, ttl_ms: i64) {
    world.direct_clients(Workload::Pings, None);
    world.ask(1, create_as("/ttl", CreateMode::Ttl(ttl_ms), true));
    world.within(SOON, "the znode is created", |world| world.has("/ttl"));
    let leader = world.leader();
    world.kill(leader);
}

/// A follower restarts with its clock set back by an hour. It must serve its clients.
pub fn earlier_clock(world: &mut World) {
    let [sid, _] = world.followers();
    world.direct_clients(Workload::Writes, Some(sid));
    world.stop(sid);
    world.machine(sid).skew_ms = -HOUR_MS;
    world.start(sid);
    world.await_responses("a server with an earlier clock serves its clients");
}

/// A follower starts twice at the same wall-clock time, and creates a session each time. The
/// session ids must differ, because the first session is still open.
pub fn same_start_time(world: &mut World) {
    let leader = world.leader();
    let [sid, _] = world.followers();
    world.direct_clients(Workload::Pings, Some(leader));
    let first = world.now;
    for number in [1, 2] {
        world.stop(sid);
        world.machine(sid).skew_ms = -((world.now - first).as_millis() as i64);
        world.start(sid);
        world.reconnect();
        let mut client = Client::new(number, world.session_timeout, world.now);
        (client.workload, client.server) = (Workload::Pings, Some(sid));
        world.clients[number] = client;
        world.within(SOON, "a new client is served", |world| {
            world.clients[number].completed > 0
        });
        world.clients[number].server = Some(leader);
        if number == 1 {
            // Restart the leader, so that its record of the first start cannot block the second.
            world.stop(leader);
            world.start(leader);
            world.advance(2 * SECOND);
        }
    }
    let session = world.clients[1].session();
    if session == world.clients[2].session() {
        world.fail(format!("two clients were given session {session}"));
    }
}
