//! Scenarios in which a server that looks alive cannot make progress.
//!
//! Writes must resume within two seconds if the healthy servers are a quorum. If all disks are
//! slow, the ensemble must keep working slowly.
//!
//! Spec: `spec/verification/simulation.md` and `spec/protocol/election.md`.

use super::super::faults::FaultKind;
use super::super::{CLIENTS, Settings, World};
use super::leaders::{check_outage, restart};
use super::{SECOND, SOON, USUAL_TICKS};
use crate::promises::client::Workload;
use keepright_types::ServerId;
use keepright_wire::jute::Request;
use keepright_zab::DiskHealth;
use std::time::Duration;

/// Five voters with the usual tick.
pub const FIVE: Settings = Settings {
    servers: 5,
    ..USUAL_TICKS
};
/// The longest acceptable interval without an acknowledged write.
const OUTAGE: Duration = Duration::from_secs(2);
/// A duration that exceeds every scenario.
const FOREVER: Duration = Duration::from_secs(3600);

/// A follower's disk has hung for longer than `syncLimit` when the leader restarts. That follower
/// has the highest id and the most recent history.
pub fn hung_disk_loses_the_election(world: &mut World) {
    let leader = lower_leader(world);
    let [healthy, hung] = world.followers();
    world.direct_clients(Workload::Writes, Some(healthy));
    hang(world, hung);
    world.advance(3 * SOON);
    if disk_health(world, hung) != Some(DiskHealth::Stalled) {
        world.fail("a hung disk is not reported as stalled".to_owned());
    }
    let since = world.now;
    restart(world, leader);
    check_outage(world, since, OUTAGE);
}

/// The disk of the established leader hangs.
pub fn hung_leader_is_replaced(world: &mut World) {
    let leader = world.leader();
    let [follower, _] = world.followers();
    world.direct_clients(Workload::Writes, Some(follower));
    let since = world.now;
    hang(world, leader);
    check_outage(world, since, OUTAGE);
    if world.leader() == leader {
        world.fail("a server with a hung disk still leads".to_owned());
    }
}

/// A disk hangs only when its server has won the election and saves its epoch.
pub fn first_save_hangs(world: &mut World) {
    let leader = lower_leader(world);
    let [healthy, hung] = world.followers();
    world.direct_clients(Workload::Pings, Some(healthy));
    hang(world, hung);
    restart(world, leader);
    world.within(OUTAGE, "the healthy servers serve", |world| {
        world.machines[&leader].serves() && world.machines[&healthy].serves()
    });
}

/// The disks of the leader and of its likely successor hang at the same time.
pub fn two_of_five_disks_hang(world: &mut World) {
    let leader = world.leader();
    let mut others = (1..=5).filter(|sid| *sid != leader);
    world.direct_clients(Workload::Writes, others.next());
    let since = world.now;
    for sid in others.next_back().into_iter().chain([leader]) {
        hang(world, sid);
    }
    check_outage(world, since, OUTAGE);
}

/// A follower needs three seconds for each flush when the leader restarts.
pub fn slow_disk_loses_the_election(world: &mut World) {
    let leader = lower_leader(world);
    let [healthy, slow] = world.followers();
    world.direct_clients(Workload::Writes, Some(healthy));
    world.machine(slow).flush = 3 * SECOND;
    world.advance(SOON);
    let since = world.now;
    restart(world, leader);
    check_outage(world, since, OUTAGE);
}

/// All disks become slow together. The leader stays. After a restart of all servers, which then
/// know nothing about their disks, an election still succeeds.
pub fn all_disks_slow(world: &mut World) {
    let epoch = world.oracle.epoch();
    for sid in world.sids() {
        world.machine(sid).flush = 3 * SECOND;
    }
    world.advance(6 * SOON);
    if world.oracle.epoch() != epoch {
        world.fail("uniformly slow disks have caused an election".to_owned());
    }
    world.stop_all();
    world.start_all();
    world.within(3 * SOON, "all servers serve with slow disks", |world| {
        world.machines.values().all(|machine| machine.serves())
    });
}

/// The disks of both followers hang. The leader must not go on reporting that it serves.
pub fn leader_cannot_commit(world: &mut World) {
    let leader = world.leader();
    for sid in world.followers() {
        hang(world, sid);
    }
    world.within(2 * SOON + SECOND, "the leader stops serving", |world| {
        !world.machines[&leader].serves()
    });
}

/// Leadership is transferred to a server that has just hung.
pub fn successor_hangs(world: &mut World) {
    let leader = world.leader();
    let [follower, successor] = world.followers();
    world.direct_clients(Workload::Writes, Some(follower));
    let since = world.now;
    let epoch = world.oracle.epoch();
    world.inject_fault(FaultKind::Pause, successor, 3 * SOON);
    let to = Some(ServerId(u64::from(successor)));
    world.ask(CLIENTS, Request::MoveLeader { to });
    check_outage(world, since, OUTAGE);
    if world.oracle.epoch() == epoch {
        world.fail(format!("server {leader} has not started the transfer"));
    }
}

/// A server that has missed elections starts together with one that has lost its disk. They must
/// wait for the third server, and must admit it as soon as it starts.
pub fn third_server_is_admitted(world: &mut World) {
    world.stop(3);
    for _ in 0..2 {
        world.stop_all();
        world.start(1);
        world.start(2);
        world.await_responses("two servers commit writes");
    }
    world.stop_all();
    world.machine(2).empty_disk();
    world.start(2);
    world.start(3);
    world.advance(2 * SECOND);
    world.start(1);
    world.within(SECOND, "all three servers serve", |world| {
        world.machines.values().all(|machine| machine.serves())
    });
}

/// Makes sure that server 3, which wins every tie, is a follower. Returns the leader.
fn lower_leader(world: &mut World) -> u8 {
    world.stop(3);
    world.advance(SECOND);
    world.start(3);
    world.within(SOON, "server 3 serves", |world| world.machines[&3].serves());
    world.leader()
}

fn hang(world: &mut World, sid: u8) {
    world.inject_fault(FaultKind::HungDisk, sid, FOREVER);
}

fn disk_health(world: &World, sid: u8) -> Option<DiskHealth> {
    let process = world.machines[&sid].process.as_ref()?;
    Some(process.event_loop.state().zab().disk_health)
}
