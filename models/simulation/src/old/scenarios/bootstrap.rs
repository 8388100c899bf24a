//! Scenarios in which empty servers could start a second ensemble, or could block the first one.
//!
//! Spec: `spec/verification/simulation.md` and `spec/extensions/bootstrap.md`.

use super::super::machine::{address, line};
use super::super::{Settings, World};
use super::{RECONFIGURABLE, SECOND, SHORT_TICKS, SOON};
use crate::promises::client::Workload;
use keepright_types::ServerId;
use keepright_wire::members;
use std::time::Duration;

pub const TWO_VOTERS: Settings = Settings {
    servers: 2,
    ..SHORT_TICKS
};
pub const ONE_SERVER: Settings = Settings {
    servers: 1,
    ..SHORT_TICKS
};
pub const RECONFIGURABLE_WITH_KEY: Settings = Settings {
    has_key: true,
    ..RECONFIGURABLE
};
/// Each epoch ends after a few transactions.
pub const SHORT_EPOCHS: Settings = Settings {
    max_counter: 5,
    ..SHORT_TICKS
};

/// After a reconfiguration, server 1 restarts with an empty disk and with the configuration file of
/// its first start, in which it is the only member. It must join the others.
pub fn founder_wiped(world: &mut World) {
    world.add_member();
    wipe(world, 1);
    world.machine(1).members = format!("standaloneEnabled=false\n{}", line(1, false));
    world.start(1);
    await_joined(world, 1);
    world.renew_configuration(1);
}

/// Two of three servers restart with empty disks. They can connect to the third, but it connects to
/// their previous addresses.
pub fn majority_wiped_and_moved(world: &mut World) {
    without_majority(world, |world| {
        world.iterate(3, |server| {
            for peer in [1, 2] {
                let now = server.io.now;
                let previous = Ok(vec![address(90 + peer)]);
                let mut transport = server.link_layer.transport();
                transport.set_addresses(now, ServerId(u64::from(peer)), previous);
            }
        });
    });
}

/// Two of three servers restart with empty disks and the strictest setting. The third is down.
pub fn majority_wiped_while_survivor_is_down(world: &mut World) {
    without_majority(world, |world| {
        world.kill(3);
        for sid in [1, 2] {
            world.machine(sid).members += "\nbootstrapWait=forever";
        }
    });
}

/// Wipes servers 1 and 2, applies `prepare`, and checks that they do not serve. Then gives them
/// their disks back.
fn without_majority(world: &mut World, prepare: impl FnOnce(&mut World)) {
    let root = world.root.path().to_owned();
    let copy = |sid| root.join(format!("lost{sid}"));
    for sid in [1, 2] {
        world.stop(sid);
        world.machine(sid).copy_to(&copy(sid));
        world.machine(sid).empty_disk();
    }
    prepare(world);
    world.start(1);
    world.start(2);
    for _ in 0..50 {
        world.advance(Duration::from_millis(100));
        if world.machine(1).serves() || world.machine(2).serves() {
            return world.fail("the empty servers have started a second ensemble".to_owned());
        }
    }
    world.stop_all();
    for sid in [1, 2] {
        world.machine(sid).restore(&copy(sid));
    }
}

/// Each of two voters is wiped in turn. The first restarts before the other notices its absence.
pub fn one_of_two_voters_wiped(world: &mut World) {
    let leader = world.leader();
    for sid in [3 - leader, leader] {
        wipe(world, sid);
        world.start(sid);
        await_joined(world, sid);
        world.await_responses("clients are served after one of two voters was wiped");
    }
}

/// A standalone server becomes one of three. The two empty servers start shortly before it restarts
/// with the new configuration.
pub fn scaled_from_one_to_three(world: &mut World) {
    let members = [1, 2, 3].map(|sid| line(sid, false)).join("\n");
    world.initial_members = members::Members::parse(&members).expect("a valid membership");
    for sid in [2, 3] {
        world.install(sid, &world.members(), &line(sid, false));
    }
    world.advance(Duration::from_millis(700));
    world.install(1, &world.members(), &line(1, false));
    for sid in [1, 2, 3] {
        await_joined(world, sid);
    }
}

/// A member is down for more epochs than a lineage remembers. The last epochs before its return
/// have no transactions.
pub fn many_epochs_missed(world: &mut World) {
    let [sid, _] = world.followers();
    world.stop(sid);
    let enough = world.oracle.epoch().0 + 70;
    world.within(60 * SECOND, "70 epochs have passed", |world| {
        world.oracle.epoch().0 > enough
    });
    for client in &mut world.clients {
        client.workload = Workload::Pings;
    }
    for _ in 0..2 {
        let leader = world.leader();
        world.stop(leader);
        world.start(leader);
    }
    world.leader();
    world.start(sid);
    await_joined(world, sid);
}

fn wipe(world: &mut World, sid: u8) {
    world.kill(sid);
    world.machine(sid).empty_disk();
}

/// Waits until a server serves and has everything that is committed now.
fn await_joined(world: &mut World, sid: u8) {
    let last = world.oracle.last();
    world.within(SOON, "the server has joined", |world| {
        let process = world.machines[&sid].process.as_ref();
        let state = process.map(|process| process.event_loop.state());
        state.is_some_and(|state| state.serving() && state.service().applied() >= last)
    });
}
