//! Incidents in which a server comes with another history than the ensemble's, or with none.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/10-lineage.md`. What servers commit is judged by the chronicle, as in any run.

use super::super::chronicle::Chronicle;
use super::super::client::Habit;
use super::super::strangers::found_elsewhere;
use super::super::trials::of;
use super::super::{Settings, World, story};
use super::{SECOND, SOON};

/// A follower works without server lines for a while. Then all are restarted, with it.
pub fn stood_alone(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    work_alone(world, sid);
    world.stop_all();
    come_back(world, sid);
}

/// The same while the others have an election: so both give out the same epoch.
pub fn stood_alone_during_election(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    let leader = world.leader();
    world.stop(leader);
    world.start(leader);
    world.go(2 * SECOND);
    work_alone(world, sid);
    come_back(world, sid);
}

/// A server that has always stood alone is listed with two others, which have founded an ensemble without it.
pub fn grown_to_three(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    world.machine(sid).empty_disk();
    work_alone(world, sid);
    come_back(world, sid);
}

/// A server that is stopped works for a second with clients of its own, and with no other server. The others go on, for longer.
fn work_alone(world: &mut World, sid: u8) {
    let [before, after] = ["before", "after"].map(|name| world.root.path().join(name));
    world.machine(sid).copy_to(&before);
    let (seed, settings) = (
        world.rng.next_u64(),
        Settings {
            servers: 1,
            ..world.settings.clone()
        },
    );
    let failure = story::aside(|| {
        let mut alone = World::new(seed, &of(settings));
        alone.stop(1);
        alone.machine(1).restore(&before);
        alone.chronicle = Chronicle::default();
        alone.start(1);
        alone.go(SECOND);
        alone.stop(1);
        alone.machine(1).copy_to(&after);
        alone.failure
    });
    if let Some(what) = failure {
        world.fail(format!("while server {sid} stands alone: {what}"));
    }
    world.note(|| format!("server {sid} has stood alone"));
    world.machine(sid).restore(&after);
    world.go(3 * SECOND);
}

/// The others serve beside it. In the end its data are put aside.
fn come_back(world: &mut World, sid: u8) {
    world.start_all();
    world.go(SOON);
    world.await_answers("clients are served beside a member with another history");
    world.kill(sid);
    world.machine(sid).adopt();
}

/// A server that is no member comes with the data of another ensemble, which has had more epochs. That costs the members no election.
pub fn foreign_joiner(world: &mut World) {
    let epoch = world.chronicle.epoch();
    bring_joiner(world);
    world.go(2 * SOON);
    if world.chronicle.epoch() != epoch {
        world.fail("a server that is no member has ended the leader's epoch".to_owned());
    }
}

/// The members are restarted beside such a server.
pub fn foreign_joiner_at_restart(world: &mut World) {
    bring_joiner(world);
    world.stop_all();
    world.start_all();
    world.go(SOON);
    world.await_answers("clients are served beside a server of another ensemble");
}

fn bring_joiner(world: &mut World) {
    let (seed, copy) = (world.rng.next_u64(), world.root.path().join("joiner"));
    let options = of(Settings {
        max_counter: 50,
        ..Settings::PLAIN
    });
    match story::aside(|| found_elsewhere(seed, &options, &copy)) {
        Some(foreign) => world.let_stranger_in(4, &copy, foreign),
        None => world.fail("the other ensemble was not founded".to_owned()),
    }
}

/// One follower is behind, the disk of the other one is emptied, and the leader, which alone has everything, is away for a while.
pub fn emptied_voter(world: &mut World) {
    let (leader, [behind, emptied]) = (world.leader(), world.followers());
    world.stop(behind);
    world.go(SECOND);
    world.kill(leader);
    world.kill(emptied);
    world.machine(emptied).empty_disk();
    world.start(behind);
    world.start(emptied);
    world.go(SOON);
}

/// A server has missed that it was replaced. It and one whose disk is emptied are a majority of the first members, and cut off from the others.
pub fn stale_and_emptied(world: &mut World) {
    let (leader, [stale, emptied]) = (world.leader(), world.followers());
    world.direct_clients(Habit::Writes, Some(leader));
    world.stop(stale);
    let new = world.add_member();
    world.reconfigure(String::new(), stale.to_string());
    world.go(SECOND);
    world.kill(emptied);
    world.machine(emptied).empty_disk();
    for apart in [stale, emptied] {
        for other in [leader, new] {
            world.network.cut.extend([(apart, other), (other, apart)]);
        }
        world.start(apart);
    }
    world.clients[1].server = Some(stale);
    world.reconnect();
    world.go(3 * SOON);
}
