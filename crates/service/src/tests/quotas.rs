//! Tests of quotas, which every server counts and the leader enforces.

use super::*;

/// Returns an ensemble and a client. `/q` has a quota and uses one znode and one byte of it.
fn with_quota(limits: &'static str, enforced: bool) -> (Harness, Client) {
    let mut harness = Harness::new(3);
    for (config, _) in harness.servers.values_mut() {
        config.enforce_quota = enforced;
    }
    let client = harness.connect(2, 1);
    let quota = "/zookeeper/quota/q";
    let [limits_at, stats_at] = ["limits", "stats"].map(|name| format!("{quota}/zookeeper_{name}"));
    let limits = with_data(
        create(&limits_at, CreateMode::Persistent),
        limits.as_bytes().into(),
    );
    let all = [
        create("/q", CreateMode::Persistent),
        create(quota, CreateMode::Persistent),
        limits,
        create(&stats_at, CreateMode::Persistent),
    ];
    for (xid, request) in (1..).zip(all) {
        assert!(harness.call(&client, xid, request).is_ok());
    }
    (harness, client)
}

fn stats(harness: &Harness, sid: u64) -> Data {
    let tree = harness.service(sid).tree();
    let node = tree.node("/zookeeper/quota/q/zookeeper_stats").unwrap();
    node.data.into()
}

#[test]
fn write_beyond_a_hard_quota_fails_without_effect() {
    let limits = "count=1,bytes=-1=;byteHardLimit=6;countHardLimit=2";
    let (mut harness, client) = with_quota(limits, true);
    assert!(
        harness
            .call(&client, 5, create("/q/a", CreateMode::Persistent))
            .is_ok()
    );
    for requested in [
        create("/q/b", CreateMode::Persistent),
        set("/q/a", "123456", -1),
        Request::Multi(vec![
            delete("/q/a"),
            create("/q/a", CreateMode::Persistent),
            create("/q/b", CreateMode::Persistent),
        ]),
    ] {
        let is_multi = matches!(requested, Request::Multi(_));
        let exceeded = ErrorCode::QuotaExceeded;
        let expected = if is_multi {
            Ok(Response::Multi(
                [None, None, Some(exceeded)].map(MultiResult::Error).into(),
            ))
        } else {
            Err(exceeded)
        };
        assert_eq!(harness.call(&client, 6, requested), expected);
    }
    assert!(harness.call(&client, 9, set("/q/a", "12345", -1)).is_ok());
    for sid in 1..=3 {
        assert_eq!(&stats(&harness, sid)[..], b"count=2,bytes=6");
    }
    assert_eq!(harness.warnings, [""; 0]);
}

#[test]
fn write_that_shrinks_data_succeeds_above_a_hard_quota() {
    let (mut harness, client) = with_quota("count=-1,bytes=-1=;byteHardLimit=0", true);
    let exceeded = Err(ErrorCode::QuotaExceeded);
    let limits = "count=-1,bytes=-1=;byteHardLimit=9";
    let path = "/zookeeper/quota/q/zookeeper_limits";
    assert_eq!(
        harness.call(&client, 5, set("/q", "123456789", -1)),
        exceeded
    );
    for request in [
        set(path, limits, -1),
        set("/q", "123456789", -1),
        set(path, "count=-1,bytes=-1=;byteHardLimit=2", -1),
        set("/q", "12345", -1),
    ] {
        assert!(harness.call(&client, 6, request).is_ok());
    }
    assert_eq!(harness.call(&client, 7, set("/q", "123456", -1)), exceeded);
}

#[test]
fn write_beyond_a_soft_quota_succeeds_with_a_warning() {
    let (mut harness, client) = with_quota("count=1,bytes=-1", true);
    assert!(
        harness
            .call(&client, 5, create("/q/a", CreateMode::Persistent))
            .is_ok()
    );
    let warning = "quota exceeded: /q has 2 znodes; its soft limit is 1";
    assert_eq!(harness.warnings, [warning]);
}

#[test]
fn quotas_that_are_not_enforced_are_only_counted() {
    let (mut harness, client) = with_quota("count=-1,bytes=-1=;countHardLimit=1", false);
    assert!(
        harness
            .call(&client, 5, create("/q/a", CreateMode::Persistent))
            .is_ok()
    );
    assert_eq!(&stats(&harness, 3)[..], b"count=2,bytes=2");
    assert_eq!(harness.warnings, [""; 0]);
}

/// ZooKeeper checks quotas against the committed tree, so it would accept all three.
#[test]
fn pipelined_creates_respect_a_hard_quota() {
    let (mut harness, client) = with_quota("count=-1,bytes=-1=;countHardLimit=2", true);
    for (xid, path) in (5..).zip(["/q/a", "/q/b", "/q/c"]) {
        harness.send(client.id, xid, create(path, CreateMode::Persistent));
    }
    harness.settle();
    let responses = harness
        .receive(client.id)
        .into_iter()
        .map(|output| match output {
            ClientOutput::Reply { reply, .. } => reply.result.map(drop),
            other => panic!("{other:?}"),
        });
    let exceeded = Err(ErrorCode::QuotaExceeded);
    assert_eq!(responses.collect::<Vec<_>>(), [Ok(()), exceeded, exceeded]);
}

#[test]
fn nested_quotas_count_the_same_on_every_server() {
    let (mut harness, client) = with_quota("count=9,bytes=-1", true);
    let inner = "/zookeeper/quota/q/in";
    let limits = format!("{inner}/zookeeper_limits");
    let stats_at = format!("{inner}/zookeeper_stats");
    let all = ["/q/in", inner, &limits, &stats_at, "/q/in/a", "/q/b"];
    for (xid, path) in (5..).zip(all) {
        let made = harness.call(&client, xid, create(path, CreateMode::Persistent));
        assert!(made.is_ok(), "{path}: {made:?}");
    }
    let counts = |sid| {
        let node = harness.service(sid).tree().node(&stats_at);
        (stats(&harness, sid), node.unwrap().data)
    };
    let first = counts(1);
    assert_eq!((counts(2), counts(3)), (first.clone(), first.clone()));
    assert_eq!(&first.1[..], b"count=2,bytes=2");
}
