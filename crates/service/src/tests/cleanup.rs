//! Tests of container and TTL znodes, which clients create and the leader deletes.

use super::*;

const MINUTE: i64 = 60_000;
const TICK: i64 = 1000;

/// Advances the time and runs a session tick on the leader, which sweeps once a minute.
pub(super) fn advance(harness: &mut Harness, ms: i64) {
    harness.now_ms += ms;
    harness.read_clocks();
    harness.at(LEADER, |service, env| {
        // Keep all sessions alive.
        service.on_touch(service.tree().sessions().keys().copied().collect());
        service.on_session_timeout(env);
    });
    harness.settle();
}

pub(super) fn exists_everywhere(harness: &Harness, path: &str) -> bool {
    let trees = harness
        .servers
        .values()
        .map(|(_, service)| service.tree().contains(path));
    let all: Vec<bool> = trees.collect();
    assert!(all.iter().all(|there| *there == all[0]), "servers differ");
    all[0]
}

pub(super) fn with_ttl(ms: i64) -> CreateMode {
    CreateMode::Ttl(ms)
}

pub(super) fn extended(servers: u64) -> Harness {
    let mut harness = Harness::new(servers);
    for (config, _) in harness.servers.values_mut() {
        config.extended_types = true;
    }
    harness
}

#[test]
fn an_empty_container_that_had_a_child_is_deleted_on_every_server() {
    let mut harness = extended(3);
    let client = harness.connect(2, 1);
    assert!(
        harness
            .call(&client, 1, create("/c", CreateMode::Container))
            .is_ok()
    );
    assert!(
        harness
            .call(&client, 2, create("/c/x", CreateMode::Persistent))
            .is_ok()
    );
    advance(&mut harness, 2 * MINUTE + TICK);
    assert!(exists_everywhere(&harness, "/c"), "it has a child");
    assert!(harness.call(&client, 3, exists("/c", true)).is_ok());
    assert!(harness.call(&client, 4, delete("/c/x")).is_ok());
    advance(&mut harness, MINUTE - TICK);
    assert!(
        exists_everywhere(&harness, "/c"),
        "the next sweep is not due yet"
    );
    advance(&mut harness, TICK);
    assert!(!exists_everywhere(&harness, "/c"));
    let zxid = harness.log.len() as u32;
    assert_eq!(
        harness.receive(client.id),
        [event(EventType::Deleted, "/c", zxid)]
    );
}

#[test]
fn never_used_container_stays_unless_a_timeout_is_configured() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/c", CreateMode::Container))
            .is_ok()
    );
    advance(&mut harness, 100 * MINUTE);
    assert!(exists_everywhere(&harness, "/c"));
    harness
        .servers
        .get_mut(&1)
        .unwrap()
        .0
        .container_never_used_ms = 101 * MINUTE;
    // A new configuration takes effect with a new leadership.
    harness.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty())
    });
    advance(&mut harness, MINUTE);
    assert!(
        exists_everywhere(&harness, "/c"),
        "the timeout must be exceeded"
    );
    advance(&mut harness, MINUTE);
    assert!(!exists_everywhere(&harness, "/c"));
}

#[test]
fn ttl_znode_is_deleted_when_unchanged_and_childless() {
    let mut harness = extended(3);
    let client = harness.connect(3, 1);
    assert!(
        harness
            .call(&client, 1, create("/t", with_ttl(90_000)))
            .is_ok()
    );
    advance(&mut harness, MINUTE);
    assert!(harness.call(&client, 2, set("/t", "again", 0)).is_ok());
    advance(&mut harness, MINUTE);
    assert!(exists_everywhere(&harness, "/t"), "it was set a minute ago");
    assert!(
        harness
            .call(&client, 3, create("/t/x", CreateMode::Persistent))
            .is_ok()
    );
    advance(&mut harness, MINUTE);
    assert!(exists_everywhere(&harness, "/t"), "it has a child");
    assert!(harness.call(&client, 4, delete("/t/x")).is_ok());
    advance(&mut harness, MINUTE);
    assert!(!exists_everywhere(&harness, "/t"));
    assert!(
        harness
            .call(&client, 5, create("/t", with_ttl(MINUTE)))
            .is_ok()
    );
    advance(&mut harness, MINUTE);
    assert!(
        exists_everywhere(&harness, "/t"),
        "the TTL is reached but not exceeded"
    );
    advance(&mut harness, MINUTE);
    assert!(!exists_everywhere(&harness, "/t"));
}

#[test]
fn containers_and_ttl_znodes_have_no_owner_and_accept_children() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    for (xid, (at, mode)) in (1..).zip([("/c", CreateMode::Container), ("/t", with_ttl(5))]) {
        let requested = with_stat(create(at, mode));
        let Ok(Response::PathAndStat(made, stat)) = harness.call(&client, xid, requested) else {
            panic!("{at} was not created");
        };
        assert_eq!((made.as_str(), stat.ephemeral_owner), (at, SessionId(0)));
        let child = create(&format!("{at}/child"), CreateMode::Persistent);
        assert!(harness.call(&client, xid, child).is_ok());
    }
    let requested = create("/t/n-", CreateMode::SequentialTtl(7));
    assert_eq!(harness.call(&client, 3, requested), path("/t/n-0000000001"));
}

fn with_stat(mut request: Request) -> Request {
    if let Request::Create { with_stat, .. } = &mut request {
        *with_stat = true;
    }
    request
}

#[test]
fn ttl_requires_extended_types_and_a_valid_duration() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let rejected = harness.call(&client, 1, create("/t", with_ttl(-1)));
    assert_eq!(rejected, Err(ErrorCode::Unimplemented));
    harness.servers.get_mut(&1).unwrap().0.extended_types = true;
    for ms in [-1, 0, 1 << 40] {
        let rejected = harness.call(&client, 2, create("/t", with_ttl(ms)));
        assert_eq!(rejected, Err(ErrorCode::BadArguments), "{ms}");
    }
}

#[test]
fn znode_used_after_the_sweep_is_not_deleted() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/t", with_ttl(90_000)))
            .is_ok()
    );
    assert!(
        harness
            .call(&client, 2, create("/c", CreateMode::Container))
            .is_ok()
    );
    assert!(
        harness
            .call(&client, 3, create("/c/x", CreateMode::Persistent))
            .is_ok()
    );
    assert!(harness.call(&client, 4, delete("/c/x")).is_ok());
    harness.now_ms += 2 * MINUTE;
    harness.send(client.id, 5, set("/t", "again", -1));
    harness.send(client.id, 6, create("/c/y", CreateMode::Persistent));
    // The leader sweeps before it has proposed these writes.
    harness.at(LEADER, Service::sweep);
    harness.settle();
    assert!(exists_everywhere(&harness, "/t") && exists_everywhere(&harness, "/c"));
}

#[test]
fn sweep_respects_the_deletion_rate_limit() {
    let mut harness = extended(1);
    harness.servers.get_mut(&1).unwrap().0.containers_per_minute = 2;
    let client = harness.connect(1, 1);
    for (xid, at) in (1..).zip(["/a", "/b", "/c"]) {
        assert!(harness.call(&client, xid, create(at, with_ttl(1))).is_ok());
    }
    advance(&mut harness, MINUTE + TICK);
    assert_eq!(
        harness
            .service(1)
            .tree()
            .containers_and_ttl_znodes()
            .count(),
        1
    );
    advance(&mut harness, MINUTE);
    assert_eq!(
        harness
            .service(1)
            .tree()
            .containers_and_ttl_znodes()
            .count(),
        0
    );
}

#[test]
fn first_sweep_runs_one_interval_after_the_leader_starts() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    let used = [
        create("/c", CreateMode::Container),
        create("/c/x", CreateMode::Persistent),
        delete("/c/x"),
    ];
    for (xid, request) in (1..).zip(used) {
        assert!(harness.call(&client, xid, request).is_ok());
    }
    harness.now_ms += 1000 * MINUTE;
    let tree = harness.service(1).tree().clone();
    let (_, service) = harness.servers.get_mut(&1).unwrap();
    let applied = service.applied();
    *service = Service::new(tree, applied);
    harness.read_clocks();
    let (config, service) = harness.servers.get_mut(&1).unwrap();
    let mut env = Env::new(config);
    service.begin_leading(&mut env, Epoch(1), std::iter::empty());
    advance(&mut harness, MINUTE - TICK);
    assert!(
        exists_everywhere(&harness, "/c"),
        "an interval has not passed"
    );
    let mut actual = harness.service(1).clone();
    let config = &harness.servers[&1].0;
    actual.sweep(&mut Env::new(config));
    let next = Zxid(actual.applied().0 + 1);
    let deletion = actual.next_proposal(&mut Env::new(config), next, &|| harness.ensemble.clone());
    assert!(deletion.is_some(), "an explicit sweep runs immediately");
    advance(&mut harness, TICK);
    assert!(!exists_everywhere(&harness, "/c"));
}
