//! Tests that the idle time of TTL znodes and containers survives restarts and leader changes.

use super::cleanup::{advance, exists_everywhere, extended, with_ttl};
use super::*;
use crate::clock::checkpoint;

const SECOND: i64 = 1000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// Returns one server, with the given boot id, on which `/t` has just been created.
fn created(mode: CreateMode, boot_id: u64) -> Harness {
    let mut harness = extended(1);
    harness.now_ms = 100 * HOUR;
    harness.servers.get_mut(&1).unwrap().0.boot_id = boot_id;
    let client = harness.connect(1, 1);
    assert!(harness.call(&client, 1, create("/t", mode)).is_ok());
    harness
}

fn run(harness: &mut Harness, seconds: i64) {
    (0..seconds).for_each(|_| advance(harness, SECOND));
}

/// Restarts the server from a snapshot of its tree after `down_ms`, and makes it the leader.
fn restart(harness: &mut Harness, down_ms: i64) {
    let (_, service) = harness.servers.get_mut(&1).unwrap();
    let zxid = service.applied();
    let state = service.tree().clone();
    *service = Service::recover(&History::from_snapshot(Snapshot { zxid, state }));
    harness.now_ms += down_ms;
    harness.read_clocks();
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
}

fn age(harness: &Harness) -> i64 {
    let (config, service) = &harness.servers[&1];
    let node = service.tree().node("/t").unwrap();
    service.clock.unchanged_ms(config.boot_id, "/t", &node)
}

/// Each leadership is shorter than the check interval of one minute, so no regular sweep runs.
#[test]
fn ttl_and_unused_container_expire_despite_frequent_restarts() {
    for mode in [with_ttl(MINUTE), CreateMode::Container] {
        let mut harness = created(mode, 0);
        let never_used_ms = i64::from(mode == CreateMode::Container) * MINUTE;
        let config = &mut harness.servers.get_mut(&1).unwrap().0;
        config.container_never_used_ms = never_used_ms;
        for round in 1..=8 {
            run(&mut harness, 18);
            assert!(exists_everywhere(&harness, "/t") || round > 3);
            harness.skew_ms.insert(1, (round % 3 - 1) * HOUR);
            restart(&mut harness, SECOND);
        }
        run(&mut harness, 1);
        assert!(!exists_everywhere(&harness, "/t"), "{mode:?}");
    }
}

#[test]
fn downtime_counts_only_on_the_same_boot_and_if_both_clocks_agree() {
    for (before, after, skew_ms, expected) in [
        (7, 7, 0, MINUTE),
        (7, 7, HOUR, MINUTE),
        (7, 7, -HOUR, 0),
        (7, 8, HOUR, 0),
        (0, 0, HOUR, 0),
    ] {
        let mut harness = created(with_ttl(HOUR), before);
        run(&mut harness, 1);
        harness.servers.get_mut(&1).unwrap().0.boot_id = after;
        harness.skew_ms.insert(1, skew_ms);
        restart(&mut harness, MINUTE);
        assert_eq!(age(&harness), SECOND + expected, "{after} {skew_ms}");
    }
}

#[test]
fn checkpoint_does_not_apply_to_a_later_change() {
    let mut harness = created(with_ttl(HOUR), 7);
    advance(&mut harness, MINUTE);
    let client = harness.connect(1, 2);
    assert!(harness.call(&client, 1, set("/t", "again", -1)).is_ok());
    restart(&mut harness, SECOND);
    assert_eq!(age(&harness), 0);
}

#[test]
fn installed_snapshot_brings_the_idle_times() {
    let mut harness = created(with_ttl(HOUR), 0);
    advance(&mut harness, MINUTE);
    harness.at(1, |service, env| {
        let tree = service.tree().clone();
        let zxid = service.applied();
        *service = Service::default();
        service.restore(env, tree, zxid);
    });
    assert_eq!(age(&harness), MINUTE);
}

#[test]
fn leader_writes_checkpoints_only_while_an_idle_time_matters() {
    let mut harness = created(CreateMode::Container, 0);
    let before = harness.log.len();
    run(&mut harness, 10);
    assert_eq!(harness.log.len(), before);

    let mut harness = created(with_ttl(3 * MINUTE), 0);
    run(&mut harness, 170);
    assert_eq!(harness.log.len(), before + 9, "1, 2, 3, 5 ... 33, 65, 125");
    run(&mut harness, 100);
    assert!(!exists_everywhere(&harness, "/t"));
    let after = harness.log.len();
    run(&mut harness, 100);
    assert_eq!(harness.log.len(), after);
}

#[test]
fn checkpoint_is_hidden_even_from_the_superuser() {
    let mut harness = created(with_ttl(HOUR), 0);
    let client = harness.connect(1, 2);
    let superuser = vec![AuthId::new("super", "")];
    harness.send_auth_result(client.id, superuser, Ok(Response::Empty));
    harness.receive(client.id);
    let path = "/".to_owned();
    let mode = 1;
    let count = Request::GetAllChildrenNumber { path: path.clone() };
    let before = harness.call(&client, 1, count.clone());
    let watch = Request::AddWatch { path, mode };
    assert!(harness.call(&client, 2, watch).is_ok());
    run(&mut harness, 2);
    assert!(exists_everywhere(&harness, checkpoint::PATH));
    assert_eq!(harness.receive(client.id), []);
    assert_eq!(harness.call(&client, 3, count), before);
    for request in [get(checkpoint::PATH, false), delete(checkpoint::PATH)] {
        assert_eq!(harness.call(&client, 4, request), Err(ErrorCode::NoNode));
    }
}
