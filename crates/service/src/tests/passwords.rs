//! Tests of the creation and the confidentiality of the ensemble's secret.

use super::*;
use std::assert_matches;

#[test]
fn first_transaction_creates_the_secret() {
    let mut harness = Harness::new(2);
    for sid in [1, 2] {
        let (config, service) = harness.servers.get_mut(&sid).unwrap();
        config.entropy = [sid as u8; secret::SECRET_BYTES];
        *service = Service::new(Tree::default(), Zxid::ZERO);
    }
    harness.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1))
    });
    harness.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty())
    });
    // A server that cannot check passwords yet closes the connection without expiring the session.
    let early = harness.handshake(
        2,
        1,
        ConnectRequest {
            session: SessionId(7),
            ..connect_request()
        },
    );
    assert_eq!(harness.receive(early), [ClientOutput::Close]);
    let client = harness.connect(2, 2);
    assert_eq!(harness.log.len(), 2, "the secret and the session");
    let tree = harness.service(2).tree();
    let own = secret::password(&[LEADER as u8; secret::SECRET_BYTES], client.session);
    assert_eq!(client.password, own, "the secret is the leader's entropy");
    // A later leader keeps the secret.
    assert_eq!(secret::creation(tree, &harness.servers[&2].0.entropy), None);
    let moved = harness.handshake(1, 3, client.resumption());
    harness.settle();
    assert_matches!(&harness.receive(moved)[..], [ClientOutput::Connected(r)] if r.session == client.session);
}

#[test]
fn clients_cannot_read_change_or_list_the_secret() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    harness.send_auth_result(
        client.id,
        vec![AuthId::digest(b"a:b"), AuthId::superuser()],
        Ok(Response::Empty),
    );
    harness.receive(client.id);
    let children = Request::GetChildren {
        path: "/zookeeper".into(),
        watch: false,
        with_stat: true,
    };
    let Ok(Response::ChildrenAndStat(names, stat)) = harness.call(&client, 1, children) else {
        panic!("they are not listed");
    };
    // The listing equals that of a new ZooKeeper server.
    assert_eq!(names, ["config", "quota"]);
    let numbers = (stat.num_children, stat.cversion, stat.pzxid);
    assert_eq!(numbers, (2, -2, Zxid::ZERO));
    // The stats in responses to writes are adjusted too.
    let change = || set("/zookeeper", "", -1);
    let Ok(Response::Stat(actual)) = harness.call(&client, 1, change()) else {
        panic!("it was not set");
    };
    assert_eq!((actual.num_children, actual.cversion), (2, -2));
    let Ok(Response::Multi(results)) = harness.call(&client, 1, Request::Multi(vec![change()]))
    else {
        panic!("it was not set");
    };
    let [MultiResult::SetData(actual)] = &results[..] else {
        panic!("{results:?}");
    };
    assert_eq!((actual.num_children, actual.cversion), (2, -2));
    // The stats of other znodes are unchanged.
    let made = harness.call(&client, 2, create("/a", CreateMode::Persistent));
    assert_eq!(made, path("/a"));
    for shown in ["/", "/a", "/zookeeper/quota"] {
        let stat = harness.service(1).tree().node(shown).unwrap().stat();
        let actual = harness.call(&client, 2, exists(shown, false));
        assert_eq!(actual, Ok(Response::Stat(stat)), "{shown}");
    }
    let hidden = [
        exists(secret::PATH, false),
        get(secret::PATH, false),
        set(secret::PATH, "x", -1),
        create(&format!("{}/x", secret::PATH), CreateMode::Persistent),
        delete(secret::PATH),
    ];
    for (xid, request) in (2..).zip(hidden) {
        assert_eq!(harness.call(&client, xid, request), Err(ErrorCode::NoNode));
    }
}

/// Sessions must keep their passwords across an upgrade of the servers.
#[test]
fn password_derivation_is_stable() {
    let password = secret::password(&[7; secret::SECRET_BYTES], SessionId(0x0100_0000_0000_0001));
    let known = [
        192, 183, 97, 164, 65, 169, 174, 211, 245, 88, 91, 153, 197, 122, 191, 5,
    ];
    assert_eq!(password[..], known);
}

#[test]
fn client_that_is_ahead_learns_of_its_expiry_only_if_the_secret_was_replaced() {
    for is_replaced in [false, true] {
        let mut harness = Harness::new(1);
        let client = harness.connect(1, 1);
        let request = |password| ConnectRequest {
            last_zxid_seen: Zxid::new(Epoch(9), 1),
            password,
            ..client.resumption()
        };
        if is_replaced {
            harness.at(LEADER, |service, _| {
                let same = secret::read_private(&service.tree, secret::PATH).unwrap();
                let body = secret::write_private(&service.tree, secret::PATH, same.to_vec());
                let txn = crate::payload::internal_txn(0, body.unwrap());
                assert!(service.tree.apply(service.applied, &txn).outcome.is_ok());
            });
        }
        let valid = harness.handshake(1, 2, request(client.password.clone()));
        assert_eq!(harness.receive(valid), [ClientOutput::Close]);
        let foreign = harness.handshake(1, 3, request(vec![1; 16].into()));
        assert_eq!(harness.receive(foreign) == rejection(), is_replaced);
    }
}
