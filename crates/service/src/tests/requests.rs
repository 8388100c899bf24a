//! Tests of the effects of requests and of their responses.

use super::*;
use std::assert_matches;

#[test]
fn multi_is_atomic() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let request = Request::Multi(vec![
        create("/m", CreateMode::Persistent),
        set("/m", "y", 0),
        Request::Check {
            path: "/m".into(),
            version: 1,
        },
        delete("/m"),
    ]);
    let Ok(Response::Multi(results)) = harness.call(&client, 1, request) else {
        panic!("no results");
    };
    assert_matches!(
        &results[..],
        [
            MultiResult::Create(_),
            MultiResult::SetData(_),
            MultiResult::Check,
            MultiResult::Delete
        ]
    );
    let request = Request::Multi(vec![
        create("/m", CreateMode::Persistent),
        create("/m", CreateMode::Persistent),
        delete("/m"),
    ]);
    assert_eq!(
        harness.call(&client, 2, request),
        Ok(Response::Multi(vec![
            MultiResult::Error(None),
            MultiResult::Error(Some(ErrorCode::NodeExists)),
            MultiResult::Error(Some(ErrorCode::RuntimeInconsistency)),
        ]))
    );
    let check = Request::Check {
        path: "/m".into(),
        version: 1,
    };
    let request = Request::Multi(vec![create("/m", CreateMode::Persistent), check]);
    assert_eq!(
        harness.call(&client, 3, request),
        Ok(Response::Multi(vec![
            MultiResult::Error(None),
            MultiResult::Error(Some(ErrorCode::BadVersion)),
        ]))
    );
    assert!(!harness.service(2).tree().contains("/m"));
}

#[test]
fn invalid_requests_get_zookeepers_error_codes() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    assert!(
        harness
            .call(&client, 1, create("/e", CreateMode::Ephemeral))
            .is_ok()
    );
    let cases = [
        (create("/e", CreateMode::Persistent), ErrorCode::NodeExists),
        (create("/x/y", CreateMode::Persistent), ErrorCode::NoNode),
        (create("x", CreateMode::Persistent), ErrorCode::BadArguments),
        (
            create("/e/x", CreateMode::Persistent),
            ErrorCode::NoChildrenForEphemerals,
        ),
        (create("/t", CreateMode::Ttl(5)), ErrorCode::Unimplemented),
        (create("/t", CreateMode::Other(9)), ErrorCode::BadArguments),
        (delete("/"), ErrorCode::BadArguments),
        (delete("/zookeeper"), ErrorCode::BadArguments),
        (set("/e", "y", 3), ErrorCode::BadVersion),
        (get("/x", false), ErrorCode::NoNode),
        (exists("/\0", false), ErrorCode::BadArguments),
        (Request::Unimplemented(104), ErrorCode::Unimplemented),
        (
            Request::Multi(vec![Request::Ping]),
            ErrorCode::Unimplemented,
        ),
    ];
    for (xid, (request, error)) in (2..).zip(cases) {
        let context = format!("{request:?}");
        assert_eq!(harness.call(&client, xid, request), Err(error), "{context}");
    }
}

#[test]
fn null_data_is_read_as_null_and_empty_data_as_empty_on_every_server() {
    let mut harness = Harness::new(2);
    let clients = [harness.connect(1, 1), harness.connect(2, 2)];
    let persistent = CreateMode::Persistent;
    let writes = [
        with_data(create("/null", persistent), Data::NULL),
        with_data(create("/empty", persistent), Data::default()),
        create("/set", persistent),
        with_data(set("/set", "", 0), Data::NULL),
        Request::Multi(vec![
            with_data(create("/multi", persistent), Data::NULL),
            create("/multi/set", persistent),
            with_data(set("/multi/set", "", 0), Data::NULL),
        ]),
    ];
    for (xid, request) in (1..).zip(writes) {
        assert!(harness.call(&clients[1], xid, request).is_ok());
    }
    for client in &clients {
        for path in ["/null", "/empty", "/set", "/multi", "/multi/set"] {
            let Ok(Response::Data(data, stat)) = harness.call(client, 9, get(path, false)) else {
                panic!("{path} does not exist");
            };
            let expected = match path {
                "/empty" => Data::default(),
                _ => Data::NULL,
            };
            assert_eq!((data, stat.data_length), (expected, 0), "{path}");
        }
    }
}

#[test]
fn identities_apply_to_forwarded_writes_and_to_reads() {
    let mut harness = Harness::new(2);
    let bob = harness.connect(2, 1);
    let eve = harness.connect(2, 2);
    harness.authenticate(&bob, "bob:secret");
    let who = AuthId::new("auth", "");
    let request = Request::Create {
        path: "/secret".into(),
        data: Data::default(),
        acl: vec![Acl {
            perms: Perms::ALL,
            who,
        }],
        mode: CreateMode::Persistent,
        with_stat: false,
    };
    assert_eq!(harness.call(&bob, 1, request), path("/secret"));
    assert!(harness.call(&bob, 2, set("/secret", "y", 0)).is_ok());
    assert!(harness.call(&bob, 3, get("/secret", false)).is_ok());
    let eves = [set("/secret", "z", -1), get("/secret", false)];
    for (xid, request) in (1..).zip(eves) {
        assert_eq!(harness.call(&eve, xid, request), Err(ErrorCode::NoAuth));
    }
    harness.send_auth_result(eve.id, Vec::new(), Err(ErrorCode::AuthFailed));
    assert_eq!(
        harness.receive(eve.id)[1..],
        [ClientOutput::Close],
        "failed authentication closes the connection"
    );
}

#[test]
fn new_leader_publishes_the_membership_only_if_it_changed() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let lead = |harness: &mut Harness, members: &str| {
        harness.servers.get_mut(&LEADER).unwrap().0.members = Members::parse(members).ok();
        let epoch = Epoch(1);
        harness.at(LEADER, |service, env| {
            service.begin_leading(env, epoch, std::iter::empty());
        });
        harness.settle();
    };
    let config = "/zookeeper/config";
    assert!(harness.call(&client, 1, get(config, true)).is_ok());
    lead(&mut harness, "server.1=a:1:2:participant\nversion=0");
    let zxid = harness.log.len() as u32;
    assert_eq!(
        harness.receive(client.id),
        [event(EventType::DataChanged, config, zxid)]
    );
    lead(&mut harness, "server.1=a:1:2:participant\nversion=0");
    assert_eq!(harness.log.len() as u32, zxid, "the znode is up to date");
    for sid in 1..=2 {
        let node = harness.service(sid).tree().node(config).unwrap();
        assert!(node.data.starts_with(b"server.1=a:1:2"));
        assert_eq!(node.version, -1, "as in ZooKeeper");
    }
}
