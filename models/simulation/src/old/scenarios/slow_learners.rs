//! Scenarios in which a learner stays in contact with its leader but is slow or makes no progress.
//!
//! Spec: `spec/verification/simulation.md` and `spec/protocol/broadcast.md`.

use super::super::World;
use super::catching_up::{check_caught_up, load};
use super::{SECOND, SOON};
use keepright_service::ZooKeeper;
use keepright_types::ServerId;
use keepright_zab::{Payload, State};

/// The limit on the log for learners and on unsaved data in these scenarios, in bytes.
pub const MEMORY_LIMIT: usize = 256 << 10;

/// The disk of a follower hangs under 2 MB/s of writes. The memory of both the leader and the
/// follower must stay bounded, and the leader must neither count nor flood the follower.
pub fn hung_disk(world: &mut World) {
    let sid = load(world);
    let leader = world.leader();
    world.machine(sid).disk_hangs_until = world.now + 60 * SECOND;
    world.advance(2 * SECOND);
    world.network.sent_to.clear();
    world.advance(SECOND / 2);

    let entries = zab(world, leader).storage().history.entries().iter();
    let bytes: usize = entries.map(|entry| ZooKeeper::weight(&entry.txn)).sum();
    if bytes > 4 * MEMORY_LIMIT {
        world.fail(format!("the leader keeps {bytes} bytes of log"));
    }
    let unsaved = zab(world, sid).summary().last_zxid.0 - zab(world, sid).durable().last_zxid.0;
    if unsaved > 2000 {
        world.fail(format!(
            "server {sid} has {unsaved} transactions that are not durable"
        ));
    }
    if zab(world, leader)
        .learners()
        .contains(ServerId(u64::from(sid)))
    {
        world.fail(format!("server {sid} counts as synchronized"));
    }
    let sent = world.network.sent_to.get(&sid).copied().unwrap_or_default();
    if sent > 10_000 {
        world.fail(format!("{sent} bytes are sent to stalled server {sid}"));
    }

    world.machine(sid).disk_hangs_until = world.now;
    world.within(SOON, "the follower counts again", |world| {
        zab(world, leader)
            .learners()
            .contains(ServerId(u64::from(sid)))
    });
    world.advance(SECOND);
    check_caught_up(world, sid);
}

/// A follower loses its disk, and the leader takes many snapshots during the transfer of one. That
/// transfer must be the only one.
pub fn one_snapshot(world: &mut World) {
    world.grow(6);
    world.advance(SECOND);
    let [sid, _] = world.followers();
    world.network.narrow.insert(sid, 2_000_000);
    world.kill(sid);
    world.machine(sid).empty_disk();
    world.start(sid);
    // One transfer takes three seconds, so there is no time for a second one.
    world.within(5 * SECOND, "a member has received the snapshot", |world| {
        world.machines[&sid].serves()
    });
}

fn zab(world: &World, sid: u8) -> &State<ZooKeeper> {
    let process = world.machines[&sid].process.as_ref();
    let process = process.expect("the server is running");
    process.event_loop.state().zab()
}
