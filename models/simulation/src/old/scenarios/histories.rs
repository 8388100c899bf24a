//! Scenarios in which a server returns with a diverged history or an empty disk.
//!
//! The oracle checks all commits, as in every run.
//!
//! Spec: `spec/verification/simulation.md` and `spec/extensions/lineage.md`.

use super::super::foreign::{Foreign, run_foreign_ensemble};
use super::super::scripts::of;
use super::super::{Settings, World, run_log};
use super::{SECOND, SOON};
use crate::promises::client::Workload;
use crate::promises::oracle::Oracle;
use std::path::PathBuf;

/// A follower runs standalone for a while. Then the whole ensemble restarts with it.
pub fn ran_standalone(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    run_standalone(world, sid);
    world.stop_all();
    come_back(world, sid);
}

/// A follower runs standalone while the others hold an election, so both sides use the same epoch
/// number.
pub fn ran_standalone_during_election(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    let leader = world.leader();
    world.stop(leader);
    world.start(leader);
    world.advance(2 * SECOND);
    run_standalone(world, sid);
    come_back(world, sid);
}

/// A server that has only ever run standalone joins two servers that have their own history.
pub fn grown_to_three(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    world.machine(sid).empty_disk();
    run_standalone(world, sid);
    come_back(world, sid);
}

/// Two of five voters have rejected a diverged server with the best vote, and one voter is down.
/// The last voter has restarted and knows nothing of the rejection, so it would support that
/// server.
pub fn rejection_is_forgotten(world: &mut World) {
    diverge(world, &[2, 3]);
    // The diverged server forgets too, so only the other two can end the stalemate.
    world.kill(1);
    world.start(1);
    world.start(4);
    await_leader(world);
    world.kill(1);
    world.machine(1).adopt();
}

/// Two voters have rejected each other, and the operator resets one of them.
pub fn rejected_voter_is_reset(world: &mut World) {
    diverge(world, &[2]);
    world.kill(1);
    world.machine(1).adopt();
    world.start(1);
    await_leader(world);
}

/// Stops all servers, and starts server 1 with another ensemble's data and a later epoch. The
/// `others` start too. They elect server 1 and then reject it.
fn diverge(world: &mut World, others: &[u8]) {
    let (copy, foreign) = newer_foreign_data(world);
    world.stop_all();
    foreign.inspect(|foreign| world.start_with_foreign_data(1, &copy, *foreign));
    world.start(1);
    others.iter().for_each(|sid| world.start(*sid));
    world.advance(SOON);
}

fn await_leader(world: &mut World) {
    world.within(2 * SECOND, "a leader serves", |world| {
        let mut machines = world.machines.values();
        machines.any(|machine| machine.leads() && machine.serves())
    });
}

/// Runs a stopped server standalone for a second, with its own clients. The ensemble then runs for
/// three seconds.
fn run_standalone(world: &mut World, sid: u8) {
    let [before, after] = ["before", "after"].map(|name| world.root.path().join(name));
    world.machine(sid).copy_to(&before);
    let seed = world.rng.next_u64();
    let settings = Settings {
        servers: 1,
        ..world.settings.clone()
    };
    let failure = run_log::unrecorded(|| {
        let mut alone = World::new(seed, &of(settings));
        alone.stop(1);
        alone.machine(1).restore(&before);
        alone.oracle = Oracle::default();
        alone.start(1);
        alone.advance(SECOND);
        alone.stop(1);
        alone.machine(1).copy_to(&after);
        alone.failure
    });
    if let Some(what) = failure {
        world.fail(format!("while server {sid} runs standalone: {what}"));
    }
    world.note(|| format!("server {sid} has run standalone"));
    world.machine(sid).restore(&after);
    world.advance(3 * SECOND);
}

/// Restarts the diverged server, checks that the others keep serving, and then resets its data.
fn come_back(world: &mut World, sid: u8) {
    world.start_all();
    world.advance(SOON);
    world.await_responses("clients are served despite a member with a diverged history");
    world.kill(sid);
    world.machine(sid).adopt();
}

/// A non-member starts with the data of another ensemble that has a higher epoch. This must not
/// cause an election.
pub fn foreign_joiner(world: &mut World) {
    let epoch = world.oracle.epoch();
    bring_joiner(world);
    world.advance(2 * SOON);
    if world.oracle.epoch() != epoch {
        world.fail("a non-member has ended the leader's epoch".to_owned());
    }
}

/// The members restart while a non-member with another ensemble's data is running.
pub fn foreign_joiner_at_restart(world: &mut World) {
    bring_joiner(world);
    world.stop_all();
    world.start_all();
    world.advance(SOON);
    world.await_responses("clients are served despite a server of another ensemble");
}

fn bring_joiner(world: &mut World) {
    let (copy, foreign) = newer_foreign_data(world);
    foreign.inspect(|foreign| world.start_with_foreign_data(4, &copy, *foreign));
}

/// Returns the directory with the data of another ensemble whose epoch is higher.
fn newer_foreign_data(world: &mut World) -> (PathBuf, Option<Foreign>) {
    let seed = world.rng.next_u64();
    let copy = world.root.path().join("foreign");
    let options = of(Settings {
        max_counter: 50,
        ..Settings::PLAIN
    });
    let foreign = run_log::unrecorded(|| run_foreign_ensemble(seed, &options, &copy));
    if foreign.is_none() {
        world.fail("the other ensemble did not start".to_owned());
    }
    (copy, foreign)
}

/// One follower lags, the other loses its disk, and the leader, which alone has the whole history,
/// is down for a while.
pub fn wiped_voter(world: &mut World) {
    let leader = world.leader();
    let [behind, wiped] = world.followers();
    world.stop(behind);
    world.advance(SECOND);
    world.kill(leader);
    world.kill(wiped);
    world.machine(wiped).empty_disk();
    world.start(behind);
    world.start(wiped);
    world.advance(SOON);
}

/// A server misses its own removal. Combined with a wiped server it forms a majority of the
/// original membership, and both are partitioned from the others.
pub fn stale_and_wiped(world: &mut World) {
    let leader = world.leader();
    let [stale, wiped] = world.followers();
    world.direct_clients(Workload::Writes, Some(leader));
    world.stop(stale);
    let new = world.add_member();
    world.reconfigure(String::new(), stale.to_string());
    world.advance(SECOND);
    world.kill(wiped);
    world.machine(wiped).empty_disk();
    for apart in [stale, wiped] {
        for other in [leader, new] {
            world.network.cut.extend([(apart, other), (other, apart)]);
        }
        world.start(apart);
    }
    world.clients[1].server = Some(stale);
    world.reconnect();
    world.advance(3 * SOON);
}
