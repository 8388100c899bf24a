//! Incidents in which a client asks for something unusual.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/5-service.md`.

use super::super::World;
use super::super::client::{Client, Habit};
use super::super::trials::create;
use super::{SECOND, SOON};
use jute::{CreateMode, Request};
use std::time::Duration;
use types::Zxid;
use znode::acl;

/// A create without data. That of a container has an opcode of its own only `with_stat`.
pub fn create_as(path: &str, mode: CreateMode, with_stat: bool) -> Request {
    Request::Create {
        path: path.to_owned(),
        data: Vec::new().into(),
        acl: acl::open_unsafe().to_vec(),
        mode,
        with_stat,
    }
}

/// An ordinary create with the flags of a container makes an ordinary znode, as in ZooKeeper.
pub fn container_flags(world: &mut World) {
    use_once(world, create_as("/parent", CreateMode::Container, false));
    world.go(2 * SECOND);
    if !world.has("/parent") {
        world.fail("an ordinary znode is deleted with its last child".to_owned());
    }
}

/// A container is empty for a moment, in which all servers are restarted. The new leader looks at it after the interval, half a second, and not before.
pub fn container_at_restart(world: &mut World) {
    use_once(world, create_as("/parent", CreateMode::Container, true));
    let was_there = world.has("/parent");
    world.stop_all();
    world.start_all();
    world.leader();
    world.go(Duration::from_millis(400));
    if was_there && !world.has("/parent") {
        world.fail("a container is deleted right after a start".to_owned());
    }
}

/// `/parent` is created so, gets a child, and loses it.
fn use_once(world: &mut World, parent: Request) {
    world.direct_clients(Habit::Pings, None);
    let path = "/parent/child".to_owned();
    world.ask(1, parent);
    world.ask(1, create(path.clone(), Vec::new()));
    world.within(SOON, "the child is created", |world| world.has(&path));
    world.ask(1, Request::Delete { path, version: -1 });
    world.within(SOON, "the child is deleted", |world| {
        !world.has("/parent/child")
    });
}

/// A client resumes its session with four times the timeout, and is silent for three times the first one.
pub fn longer_session(world: &mut World) {
    world.clients[1].timeout *= 4;
    world.direct_clients(Habit::Pings, None);
    let (session, silence) = (world.clients[1].session(), 3 * world.session_timeout);
    world.clients[1].stands_still_until = world.now + silence;
    world.go(silence);
    if world.chronicle.is_over(session) {
        world.fail(format!(
            "session {session} has expired before the timeout with which it was resumed"
        ));
    }
}

/// A client that counts from zxid -1 is away while what it watches is changed. It complains itself if it is not told.
pub fn negative_zxid(world: &mut World) {
    let mut client = Client::new(1, world.session_timeout, world.now);
    client.counts_from = Some(Zxid(u64::MAX));
    world.clients[1] = client;
    world.direct_clients(Habit::Pings, None);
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
        world.clients[1].watch_count() > 0
    });
    world.clients[1].stands_still_until = world.now + 2 * SECOND;
    world.direct_clients(Habit::Pings, None);
    let (data, version) = (vec![1].into(), -1);
    world.ask(
        2,
        Request::SetData {
            path,
            data,
            version,
        },
    );
    world.within(SOON, "the watch has fired", |world| {
        world.clients[1].watch_count() == 0
    });
}

/// A client asks for hundreds of large answers, and reads none. What a server may keep for it is judged as in any run.
pub fn unread_answers(world: &mut World) {
    world.direct_clients(Habit::Pings, None);
    // It is one of those that a greedy client asks for.
    world.ask(1, create("/k0".to_owned(), vec![0; 500_000]));
    world.go(SECOND);
    let (until, client) = (world.now + SECOND, &mut world.clients[1]);
    (client.greedy_until, client.deaf_until) = (until, until);
    world.go(SECOND);
    // It goes, and leaves them lying.
    world.clients[1].behave(until);
    world.direct_clients(Habit::Pings, None);
}
