//! Scenarios with unusual client requests.
//!
//! Spec: `spec/verification/simulation.md` and `spec/service/service.md`.

use super::super::World;
use super::super::scripts::create;
use super::{SECOND, SOON};
use crate::promises::client::{Client, Workload};
use keepright_types::Zxid;
use keepright_wire::jute::{CreateMode, Request};
use keepright_wire::znode::acl;
use std::time::Duration;

/// Returns a create request without data. A container uses its own opcode only if `with_stat` is
/// set.
pub fn create_as(path: &str, mode: CreateMode, with_stat: bool) -> Request {
    Request::Create {
        path: path.to_owned(),
        data: Vec::new().into(),
        acl: acl::open_unsafe().to_vec(),
        mode,
        with_stat,
    }
}

/// An ordinary create request with the container flag must create an ordinary znode, as in
/// ZooKeeper.
pub fn container_flags(world: &mut World) {
    use_once(world, create_as("/parent", CreateMode::Container, false));
    world.advance(2 * SECOND);
    if !world.has("/parent") {
        world.fail("an ordinary znode is deleted with its last child".to_owned());
    }
}

/// All servers restart while a container is empty. The new leader must not delete it before the
/// check interval of 500 ms has passed.
pub fn container_at_restart(world: &mut World) {
    use_once(world, create_as("/parent", CreateMode::Container, true));
    let was_there = world.has("/parent");
    world.stop_all();
    world.start_all();
    world.leader();
    world.advance(Duration::from_millis(400));
    if was_there && !world.has("/parent") {
        world.fail("a container is deleted right after a start".to_owned());
    }
}

/// Creates `/parent` with the given request, and then creates and deletes a child.
fn use_once(world: &mut World, parent: Request) {
    world.direct_clients(Workload::Pings, None);
    let path = "/parent/child".to_owned();
    world.ask(1, parent);
    world.ask(1, create(path.clone(), Vec::new()));
    world.within(SOON, "the child is created", |world| world.has(&path));
    world.ask(1, Request::Delete { path, version: -1 });
    world.within(SOON, "the child is deleted", |world| {
        !world.has("/parent/child")
    });
}

/// A client resumes its session with a timeout four times as long, and then pauses for three times
/// the old timeout. The session must survive.
pub fn longer_session(world: &mut World) {
    world.clients[1].timeout *= 4;
    world.direct_clients(Workload::Pings, None);
    let session = world.clients[1].session();
    let silence = 3 * world.session_timeout;
    world.clients[1].paused_until = world.now + silence;
    world.advance(silence);
    if world.oracle.is_over(session) {
        world.fail(format!(
            "session {session} has expired before the timeout with which it was resumed"
        ));
    }
}

/// A watched znode changes while its client is disconnected, and the client restores the watch from
/// zxid -1. It must receive the event.
pub fn negative_zxid(world: &mut World) {
    let mut client = Client::new(1, world.session_timeout, world.now);
    client.counts_from = Some(Zxid(u64::MAX));
    world.clients[1] = client;
    world.direct_clients(Workload::Pings, None);
    let path = "/watched".to_owned();
    world.ask(1, create(path.clone(), Vec::new()));
    world.ask(
        1,
        Request::GetData {
            path: path.clone(),
            watch: true,
        },
    );
    world.within(SOON, "the watch is set", |world| {
        world.clients[1].plan.is_empty() && world.clients[1].completed > 8
    });
    let events = world.oracle.events;
    world.clients[1].paused_until = world.now + 2 * SECOND;
    world.direct_clients(Workload::Pings, None);
    let data = vec![1].into();
    let version = -1;
    world.ask(
        2,
        Request::SetData {
            path,
            data,
            version,
        },
    );
    world.within(SOON, "the watch has fired", |world| {
        world.oracle.events > events
    });
}

/// A client sends a write and, directly behind it, reads whose responses that write makes large.
/// The client reads nothing for a second. The usual limit on unread output applies.
pub fn responses_grow(world: &mut World) {
    world.direct_clients(Workload::Pings, None);
    let path = "/grows".to_owned();
    world.ask(1, create(path.clone(), Vec::new()));
    world.within(SOON, "the znode is created", |world| world.has(&path));
    world.advance(SECOND);
    // The write stays uncommitted until the reads have arrived.
    let flushes: Vec<_> = world
        .machines
        .values_mut()
        .map(|machine| std::mem::replace(&mut machine.flush, SECOND / 2))
        .collect();
    world.clients[1].not_reading_until = world.now + SECOND;
    let data = vec![0; 60_000].into();
    let version = -1;
    world.ask(
        1,
        Request::SetData {
            path: path.clone(),
            data,
            version,
        },
    );
    for _ in 0..3 {
        let path = path.clone();
        let watch = false;
        world.ask(
            1,
            Request::MultiRead(vec![Request::GetData { path, watch }; 100]),
        );
    }
    world.advance(2 * SECOND);
    for (machine, flush) in world.machines.values_mut().zip(flushes) {
        machine.flush = flush;
    }
}
/// A client requests hundreds of large responses and reads none. The usual limit on unread output
/// applies.
pub fn unread_responses(world: &mut World) {
    world.direct_clients(Workload::Pings, None);
    // A greedy client reads this path.
    world.ask(1, create("/k0".to_owned(), vec![0; 500_000]));
    world.advance(SECOND);
    let until = world.now + SECOND;
    let client = &mut world.clients[1];
    (client.greedy_until, client.not_reading_until) = (until, until);
    world.advance(SECOND);
    // The client disconnects without reading the responses.
    world.clients[1].end_faults(until);
    world.direct_clients(Workload::Pings, None);
}
