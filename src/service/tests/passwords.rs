//! The secret of the ensemble: who makes it, and who may not have it.

use super::*;

#[test]
fn the_first_transaction_of_an_ensemble_is_its_secret() {
    let mut bench = Bench::new(2);
    for sid in [1, 2] {
        let (config, service) = bench.servers.get_mut(&sid).unwrap();
        config.entropy = [sid; secret::SECRET_BYTES];
        *service = Service::new(Tree::default(), Zxid::ZERO);
    }
    bench.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1))
    });
    bench.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty())
    });
    // Who cannot judge a password yet does not say that it is wrong.
    let early = bench.greet(
        2,
        1,
        ConnectRequest {
            session: SessionId(7),
            ..greeting()
        },
    );
    assert_eq!(bench.hear(early), [ClientOutput::Close]);
    let client = bench.connect(2, 2);
    assert_eq!(bench.log.len(), 2, "the secret and the session");
    let tree = bench.service(2).tree();
    let own = secret::password(&[LEADER; secret::SECRET_BYTES], client.session);
    assert_eq!(client.password, own, "it is made of the leader's entropy");
    // A later leader keeps it.
    assert_eq!(secret::creation(tree, &bench.servers[&2].0), None);
    let moved = bench.greet(1, 3, client.resumption());
    bench.settle();
    assert!(
        matches!(&bench.hear(moved)[..], [ClientOutput::Connected(r)] if r.session == client.session)
    );
}

#[test]
fn nobody_reads_changes_or_sees_the_secret() {
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    bench.prove(
        client.id,
        vec![AuthId::digest(b"a:b"), AuthId::superuser()],
        Ok(Response::Empty),
    );
    bench.hear(client.id);
    let children = Request::GetChildren {
        path: "/zookeeper".into(),
        watch: false,
        with_stat: true,
    };
    let Ok(Response::ChildrenAndStat(names, stat)) = bench.ask(&client, 1, children) else {
        panic!("they are not listed");
    };
    // As ZooKeeper shows it that has just begun.
    assert_eq!(names, ["config", "quota"]);
    let numbers = (stat.num_children, stat.cversion, stat.pzxid);
    assert_eq!(numbers, (2, -2, Zxid::ZERO));
    // Writes tell of it as reads do.
    let change = || set("/zookeeper", "", -1);
    let Ok(Response::Stat(told)) = bench.ask(&client, 1, change()) else {
        panic!("it was not set");
    };
    assert_eq!((told.num_children, told.cversion), (2, -2));
    let Ok(Response::Multi(results)) = bench.ask(&client, 1, Request::Multi(vec![change()])) else {
        panic!("it was not set");
    };
    let [MultiResult::SetData(told)] = &results[..] else {
        panic!("{results:?}");
    };
    assert_eq!((told.num_children, told.cversion), (2, -2));
    // Of the others nothing is hidden.
    let made = bench.ask(&client, 2, create("/a", CreateMode::Persistent));
    assert_eq!(made, path("/a"));
    for shown in ["/", "/a", "/zookeeper/quota"] {
        let stat = bench.service(1).tree().node(shown).unwrap().stat();
        let told = bench.ask(&client, 2, exists(shown, false));
        assert_eq!(told, Ok(Response::Stat(stat)), "{shown}");
    }
    let hidden = [
        exists(secret::PATH, false),
        get(secret::PATH, false),
        set(secret::PATH, "x", -1),
        create(&format!("{}/x", secret::PATH), CreateMode::Persistent),
        delete(secret::PATH),
    ];
    for (xid, request) in (2..).zip(hidden) {
        assert_eq!(bench.ask(&client, xid, request), Err(ErrorCode::NoNode));
    }
}

/// Clients keep their passwords when their servers are replaced by newer ones.
#[test]
fn a_password_is_the_same_in_every_version() {
    let password = secret::password(&[7; secret::SECRET_BYTES], SessionId(0x0100_0000_0000_0001));
    let known = [
        162, 186, 126, 146, 223, 98, 7, 252, 251, 62, 3, 190, 174, 43, 105, 72,
    ];
    assert_eq!(password[..], known);
}
