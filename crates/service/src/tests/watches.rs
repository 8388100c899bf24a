//! Tests of which clients get watch events, and in what order.

use super::*;

#[test]
fn event_precedes_any_response_that_shows_the_change() {
    let mut harness = Harness::new(2);
    let writer = harness.connect(1, 1);
    let watcher = harness.connect(2, 2);
    harness.send(writer.id, 1, exists("/a", true));
    harness.send(watcher.id, 1, exists("/a", true));
    harness.settle();
    harness.receive(writer.id);
    harness.receive(watcher.id);
    harness.commits = false;
    harness.send(writer.id, 2, create("/a", CreateMode::Persistent));
    harness.send(watcher.id, 2, sync("/"));
    harness.send(watcher.id, 3, exists("/a", true));
    harness.settle();
    harness.commits = true;
    harness.settle();
    assert_eq!(
        harness.receive(writer.id),
        [
            event(EventType::Created, "/a", 3),
            writer.reply(2, 3, path("/a"))
        ]
    );
    let received = harness.receive(watcher.id);
    assert_eq!(received[0], event(EventType::Created, "/a", 3));
    assert_eq!(received[1], watcher.reply(2, 3, path("/")));
    assert_eq!(received.len(), 3);
    // A watch fires once; this one was set by the second exists.
    assert_eq!(harness.call(&writer, 3, delete("/a")), Ok(Response::Empty));
    assert_eq!(
        harness.receive(watcher.id),
        [event(EventType::Deleted, "/a", 4)]
    );
    assert_eq!(
        harness.call(&writer, 4, create("/a", CreateMode::Persistent)),
        path("/a")
    );
    assert_eq!(harness.receive(watcher.id), []);
}

#[test]
fn set_watches_reports_missed_changes_and_restores_the_other_watches() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    for (xid, node) in (1..).zip(["/old", "/changed", "/parent"]) {
        let made = harness.call(&client, xid, create(node, CreateMode::Persistent));
        assert_eq!(made, path(node));
    }
    let seen = harness.service(1).applied();
    let later = [
        set("/changed", "y", -1),
        create("/parent/child", CreateMode::Persistent),
        create("/new", CreateMode::Persistent),
    ];
    for (xid, request) in (4..).zip(later) {
        assert!(harness.call(&client, xid, request).is_ok());
    }
    let paths = |list: &[&str]| list.iter().map(|&path| path.into()).collect();
    let request = Request::SetWatches(SetWatches {
        relative_zxid: seen,
        data: paths(&["/old", "/changed", "/gone", "/parent"]),
        exists: paths(&["/new", "/not-yet"]),
        children: paths(&["/old", "/parent", "/gone-too"]),
        persistent: paths(&["/changed"]),
        recursive: paths(&["/parent"]),
    });
    harness.send(client.id, -8, request);
    let missed = |kind, path: &str| {
        let path = path.into();
        let zxid = crate::watches::NO_ZXID;
        ClientOutput::Events(WatchEvent { kind, path, zxid }.into())
    };
    assert_eq!(
        harness.receive(client.id),
        [
            missed(EventType::DataChanged, "/changed"),
            missed(EventType::Deleted, "/gone"),
            missed(EventType::Created, "/new"),
            missed(EventType::ChildrenChanged, "/parent"),
            missed(EventType::Deleted, "/gone-too"),
            client.reply(-8, 7, Ok(Response::Empty)),
        ]
    );
    // Six watches remain: data and children of /old, data of /parent (whose creation the client
    // saw), /not-yet, and the two persistent ones.
    assert_eq!(harness.service(1).watches.len(), 6);
    harness.send(client.id, 9, delete("/old"));
    harness.settle();
    assert_eq!(
        harness.receive(client.id),
        [
            event(EventType::Deleted, "/old", 8),
            client.reply(9, 8, Ok(Response::Empty))
        ]
    );
}

fn add_watch(path: &str, mode: i32) -> Request {
    let path = path.into();
    Request::AddWatch { path, mode }
}

fn remove_watches(path: &str, kind: i32) -> Request {
    let path = path.into();
    Request::RemoveWatches { path, kind }
}

fn check_watches(path: &str, kind: i32) -> Request {
    let path = path.into();
    Request::CheckWatches { path, kind }
}

#[test]
fn persistent_watches_fire_until_they_are_removed() {
    let mut harness = Harness::new(2);
    let watcher = harness.connect(2, 1);
    let writer = harness.connect(1, 2);
    assert_eq!(
        harness.call(&watcher, 1, add_watch("/a", 0)),
        Ok(Response::WatchAdded)
    );
    assert_eq!(
        harness.call(&watcher, 2, add_watch("/", 1)),
        Ok(Response::WatchAdded)
    );
    let requests = [
        create("/a", CreateMode::Persistent),
        set("/a", "1", -1),
        set("/a", "2", -1),
        create("/a/b", CreateMode::Persistent),
        delete("/a/b"),
        delete("/a"),
    ];
    for (xid, request) in (1..).zip(requests) {
        assert!(harness.call(&writer, xid, request).is_ok());
    }
    // The first two zxids created the sessions. Only the non-recursive watch reports changes to the
    // children of /a.
    let actual = [
        event(EventType::Created, "/a", 3),
        event(EventType::DataChanged, "/a", 4),
        event(EventType::DataChanged, "/a", 5),
        event(EventType::Created, "/a/b", 6),
        event(EventType::ChildrenChanged, "/a", 6),
        event(EventType::Deleted, "/a/b", 7),
        event(EventType::ChildrenChanged, "/a", 7),
        event(EventType::Deleted, "/a", 8),
    ];
    assert_eq!(harness.receive(watcher.id), actual);
    let rejected = harness.call(&watcher, 3, remove_watches("/a", 5));
    assert_eq!(rejected, Err(ErrorCode::NoWatcher));
    assert_eq!(
        harness.call(&watcher, 4, remove_watches("/a", 4)),
        Ok(Response::Empty)
    );
    assert_eq!(
        harness.call(&watcher, 5, remove_watches("/", 3)),
        Ok(Response::Empty)
    );
    assert!(
        harness
            .call(&writer, 7, create("/a", CreateMode::Persistent))
            .is_ok()
    );
    assert_eq!(harness.receive(watcher.id), []);
    assert!(harness.service(2).watches.is_empty());
}

#[test]
fn multi_fires_one_event_per_change() {
    let mut harness = Harness::new(2);
    let watcher = harness.connect(2, 1);
    let writer = harness.connect(1, 2);
    assert!(harness.call(&watcher, 1, add_watch("/a", 0)).is_ok());
    let multi = Request::Multi(vec![
        create("/a", CreateMode::Persistent),
        set("/a", "1", -1),
        delete("/a"),
    ]);
    assert!(harness.call(&writer, 1, multi).is_ok());
    let kinds = [
        EventType::Created,
        EventType::DataChanged,
        EventType::Deleted,
    ];
    assert_eq!(
        harness.receive(watcher.id),
        kinds.map(|kind| event(kind, "/a", 3))
    );
}

#[test]
fn check_watches_reports_whether_a_watch_of_that_kind_exists() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    assert_eq!(
        harness.call(&client, 1, exists("/a", true)),
        Err(ErrorCode::NoNode)
    );
    assert!(harness.call(&client, 2, add_watch("/b", 1)).is_ok());
    let all = [("/a", [2, 3]), ("/b", [5, 3])];
    for (at, there) in all {
        for kind in 1..=5 {
            let actual = harness.call(&client, 3, check_watches(at, kind));
            let expected = if there.contains(&kind) {
                Ok(Response::Empty)
            } else {
                Err(ErrorCode::NoWatcher)
            };
            assert_eq!(actual, expected, "{at} {kind}");
        }
    }
    for request in [
        check_watches("/a", 6),
        remove_watches("/a", 0),
        add_watch("/a", 2),
    ] {
        let rejected = harness.call(&client, 4, request);
        assert_eq!(rejected, Err(ErrorCode::MarshallingError));
    }
}

#[test]
fn watch_events_require_read_permission() {
    let mut harness = Harness::new(1);
    let watcher = harness.connect(1, 1);
    let writer = harness.connect(1, 2);
    harness.authenticate(&writer, "bob:secret");
    assert!(harness.call(&watcher, 1, add_watch("/", 1)).is_ok());
    assert!(harness.call(&watcher, 2, exists("/p", true)).is_err());
    let mut private = create("/p", CreateMode::Persistent);
    if let Request::Create { acl, .. } = &mut private {
        let who = AuthId::digest(b"bob:secret");
        let perms = Perms::ALL;
        *acl = vec![Acl { perms, who }];
    }
    assert!(harness.call(&writer, 1, private).is_ok());
    assert_eq!(harness.receive(watcher.id), []);
    assert_eq!(
        harness.call(&watcher, 3, exists("/p", false)),
        Err(ErrorCode::NoAuth)
    );
    harness.authenticate(&watcher, "bob:secret");
    assert!(harness.call(&writer, 2, set("/p", "y", -1)).is_ok());
    assert_eq!(
        harness.receive(watcher.id),
        [event(EventType::DataChanged, "/p", 4)]
    );
}

#[test]
fn set_watches_with_a_zero_or_negative_zxid_reports_everything() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/a", CreateMode::Persistent))
            .is_ok()
    );
    for seen in [0, -1, i64::MIN] {
        harness.send(
            client.id,
            -8,
            Request::SetWatches(SetWatches {
                relative_zxid: Zxid(seen as u64),
                data: vec!["/a".into()],
                children: vec!["/a".into()],
                ..SetWatches::default()
            }),
        );
        let actual = harness.receive(client.id);
        let event = |kind| {
            let path = "/a".to_owned();
            let zxid = crate::watches::NO_ZXID;
            ClientOutput::Events(WatchEvent { kind, path, zxid }.into())
        };
        assert_eq!(
            actual[..2],
            [
                event(EventType::DataChanged),
                event(EventType::ChildrenChanged)
            ],
            "{seen}"
        );
        assert!(harness.service(1).watches.is_empty(), "{seen}");
    }
}

#[test]
fn read_sets_only_the_requested_watch() {
    let children = |with_stat, watch| Request::GetChildren {
        path: "/a".into(),
        watch,
        with_stat,
    };
    let reads = |watch| {
        [
            (children(false, watch), 1),
            (children(true, watch), 1),
            (get("/a", watch), 2),
            (exists("/a", watch), 2),
        ]
    };
    for ((without, kind), (with, _)) in reads(false).into_iter().zip(reads(true)) {
        let mut harness = Harness::new(1);
        let client = harness.connect(1, 1);
        let made = harness.call(&client, 1, create("/a", CreateMode::Persistent));
        assert_eq!(made, path("/a"));
        assert!(harness.call(&client, 2, without).is_ok());
        assert!(harness.service(1).watches.is_empty());
        assert!(harness.call(&client, 3, with).is_ok());
        assert_eq!(harness.service(1).watch_count(), 1);
        assert!(!harness.service(1).watches.is_empty());
        let there = harness.call(&client, 4, check_watches("/a", kind));
        assert_eq!(there, Ok(Response::Empty));
    }
}
