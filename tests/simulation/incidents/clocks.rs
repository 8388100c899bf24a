//! Incidents in which the clock of a machine is wrong.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/5-service.md`, "Time".

use super::super::World;
use super::super::client::{Client, Habit};
use super::clients::create_as;
use super::{SECOND, SOON};
use jute::CreateMode;

const HOUR_MS: i64 = 3_600_000;

/// A znode with a TTL of a minute is created by a clock that is an hour behind that of the next leader. The chronicle knows when it may go.
pub fn slow_clock(world: &mut World) {
    for sid in world.followers() {
        world.machine(sid).skew_ms = HOUR_MS;
    }
    outlive_leader(world, 60_000);
    world.go(SOON);
}

/// A znode with a TTL of three seconds is created by a clock that is an hour ahead of that of the next leader.
pub fn fast_clock(world: &mut World) {
    let leader = world.leader();
    world.machine(leader).skew_ms = HOUR_MS;
    outlive_leader(world, 3000);
    world.within(2 * SOON, "a znode with a TTL of 3 s is gone", |world| {
        !world.has("/mortal")
    });
}

/// A znode with a TTL is created, and the leader killed.
fn outlive_leader(world: &mut World, ttl_ms: i64) {
    world.direct_clients(Habit::Pings, None);
    world.ask(1, create_as("/mortal", CreateMode::Ttl(ttl_ms), true));
    world.within(SOON, "the znode is created", |world| world.has("/mortal"));
    let leader = world.leader();
    world.kill(leader);
}

/// A follower is restarted with a clock that was put back by an hour.
pub fn earlier_clock(world: &mut World) {
    let [sid, _] = world.followers();
    world.direct_clients(Habit::Writes, Some(sid));
    world.stop(sid);
    world.machine(sid).skew_ms = -HOUR_MS;
    world.start(sid);
    world.await_answers("a server with an earlier clock serves its clients");
}

/// A follower starts twice in the same millisecond by its clock, and opens a session each time. The first one is still in use.
pub fn same_start_time(world: &mut World) {
    let (leader, [sid, _]) = (world.leader(), world.followers());
    world.direct_clients(Habit::Pings, Some(leader));
    let first = world.now;
    for number in [1, 2] {
        world.stop(sid);
        world.machine(sid).skew_ms = -((world.now - first).as_millis() as i64);
        world.start(sid);
        world.reconnect();
        let mut client = Client::new(number, world.session_timeout, world.now);
        (client.habit, client.server) = (Habit::Pings, Some(sid));
        world.clients[number] = client;
        world.within(SOON, "a new client is served", |world| {
            world.clients[number].answered > 0
        });
        world.clients[number].server = Some(leader);
        if number == 1 {
            // What the leader knows of the first start must not keep the second one out: it is another leader by then.
            world.stop(leader);
            world.start(leader);
            world.go(2 * SECOND);
        }
    }
    let session = world.clients[1].session();
    if session == world.clients[2].session() {
        world.fail(format!("two clients were given session {session}"));
    }
}
