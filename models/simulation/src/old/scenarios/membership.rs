//! Scenarios about servers that join or leave, and the moment at which an operator can rely on
//! that.

use super::{CLIENTS, SECOND, SOON};
use crate::old::World;
use crate::old::machine::line;
use crate::promises::client::Workload;
use keepright_service::reconfig;
use keepright_types::ServerId;
use keepright_wire::jute::{Reconfiguration, Request};
use std::time::Duration;

/// A server with a slow disk is added to two voters while it is still catching up. Without the
/// leader, a quorum needs that server.
pub fn joiner_outlives_the_leader(world: &mut World) {
    let leader = world.leader();
    let [_, removed] = world.followers();
    world.reconfigure(String::new(), removed.to_string());
    world.direct_clients(Workload::Writes, Some(leader));
    world.install(4, &world.members(), &line(4, false));
    world.machine(4).flush = Duration::from_millis(60);
    world.within(SOON, "the leader synchronizes the new server", |world| {
        let process = world.machines[&leader].process.as_ref();
        process.is_some_and(|process| {
            let learners = process.event_loop.state().zab().learners();
            learners.contains(ServerId(4))
        })
    });
    reconfigure(world, leader, line(4, false), String::new());
    continue_without(world, &[leader, removed]);
}

/// One follower is removed and stopped together with the leader. The two other servers are a quorum
/// only of the new membership.
pub fn old_voters_stopped(world: &mut World) {
    world.add_member();
    let leader = world.leader();
    let removed = if leader == 1 { 2 } else { 1 };
    world.direct_clients(Workload::Writes, Some(leader));
    reconfigure(world, leader, String::new(), removed.to_string());
    continue_without(world, &[leader, removed]);
}

/// A follower's client removes the leader. The follower must respond before the election closes the
/// connection.
pub fn removal_of_the_leader_is_acknowledged(world: &mut World) {
    let leader = world.leader();
    let [follower, _] = world.followers();
    world.direct_clients(Workload::Writes, Some(follower));
    let epoch = world.oracle.epoch();
    reconfigure(world, follower, String::new(), leader.to_string());
    if world.oracle.epoch() != epoch {
        world.fail("only the next leader has completed the reconfiguration".to_owned());
    }
}

/// A follower's disk hangs just before the other follower is to be removed. The remaining voters
/// could commit nothing, so the leader must reject the change.
pub fn hung_voter_is_not_relied_on(world: &mut World) {
    let leader = world.leader();
    let [hung, healthy] = world.followers();
    world.direct_clients(Workload::Writes, Some(leader));
    world.machine(hung).disk_hangs_until = world.now + 60 * SECOND;
    request(world, String::new(), healthy.to_string());
    world.advance(3 * SECOND);
    let last = world.oracle.last();
    world.within(SOON, "a write is committed", |world| {
        world.oracle.last() > last
    });
}

/// An empty voter joins, and the leader is lost as soon as that voter serves.
pub fn ready_voter_counts(world: &mut World) {
    let leader = world.leader();
    let [late, _] = world.followers();
    world.kill(late);
    world.machine(late).empty_disk();
    for sid in world.sids() {
        world.machine(sid).flush = Duration::from_millis(20);
    }
    world.start(late);
    world.within(SOON, "the empty voter serves", |world| {
        world.machines[&late].serves()
    });
    continue_without(world, &[leader]);
}

/// Server 4 replaces server 3. Later, server 3 starts together with an old copy of server 2,
/// shortly before the up-to-date servers do.
pub fn old_copy_and_removed_server(world: &mut World) {
    let copy = world.root.path().join("old-copy");
    world.stop(2);
    world.machine(2).copy_to(&copy);
    world.start(2);
    world.stop(3);
    world.advance(SOON);
    world.add_member();
    world.reconfigure(String::new(), "3".to_owned());
    world.advance(SECOND);
    world.stop(2);
    world.advance(SOON);
    world.stop_all();
    world.machine(2).restore(&copy);
    world.start(2);
    world.start(3);
    world.advance(Duration::from_millis(700));
    if world.machines[&2].serves() {
        return world.fail("the old servers have started a second ensemble".to_owned());
    }
    world.start_all();
    world.within(SOON, "the old copy rejoins", |world| {
        world.machines[&2].serves()
    });
    world.stop(3);
    world.machine(3).is_retired = true;
}

fn request(world: &mut World, joining: String, leaving: String) {
    let request = Reconfiguration {
        joining,
        leaving,
        members: String::new(),
        version: -1,
    };
    world.ask(CLIENTS, Request::Reconfig(request));
}

/// Requests a reconfiguration, and returns as soon as the server `sid` acknowledges it.
fn reconfigure(world: &mut World, sid: u8, joining: String, leaving: String) {
    let agreed = |world: &World| {
        let process = world.machines[&sid].process.as_ref()?;
        reconfig::agreed(process.event_loop.state().service().tree())
    };
    let before = agreed(world);
    request(world, joining, leaving);
    let deadline = world.now + SOON;
    while world.failure.is_none() && agreed(world) == before {
        if world.now > deadline {
            return world.fail("the reconfiguration was not acknowledged".to_owned());
        }
        world.advance(Duration::from_micros(20));
    }
}

/// Kills all servers, which loses the datagrams in flight. Restarts all but the `lost` ones, and
/// checks that they elect a leader.
fn continue_without(world: &mut World, lost: &[u8]) {
    for sid in world.sids() {
        world.kill(sid);
    }
    world.advance(SECOND);
    for sid in world.sids().into_iter().filter(|sid| !lost.contains(sid)) {
        world.start(sid);
    }
    world.leader();
}
