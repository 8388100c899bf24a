//! Tests of how sessions are created, resumed, expired and closed.

use super::*;
use keepright_data::znode::{Node, TreeBuilder, TxnBody};
use std::assert_matches;

#[test]
fn session_is_created_on_every_server_with_a_clamped_timeout() {
    let mut harness = Harness::new(3);
    for (client, (requested, given)) in [(1, 4000), (9999, 9999), (i32::MAX, 40_000)]
        .into_iter()
        .enumerate()
    {
        let timeout_ms = requested;
        let id = harness.handshake(
            2,
            client,
            ConnectRequest {
                timeout_ms,
                ..connect_request()
            },
        );
        harness.settle();
        let [ClientOutput::Connected(response)] = &harness.receive(id)[..] else {
            panic!("no handshake response");
        };
        assert_eq!(response.timeout_ms, given);
        for sid in 1..=3 {
            let sessions = harness.service(sid).tree().sessions();
            assert_eq!(sessions.get(&response.session), Some(&given));
        }
    }
}

#[test]
fn unknown_session_or_wrong_password_is_rejected() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let wrong = ConnectRequest {
        password: Bytes::from_static(b"wrong"),
        ..client.resumption()
    };
    let id = harness.handshake(1, 2, wrong);
    harness.settle();
    assert_eq!(harness.receive(id), rejection());

    assert_eq!(harness.call(&client, 1, Request::Ping), Ok(Response::Empty));
    harness.send(client.id, 2, Request::CloseSession);
    harness.settle();
    assert_eq!(
        harness.receive(client.id),
        [client.reply(2, 2, Ok(Response::Empty)), ClientOutput::Close]
    );
    let id = harness.handshake(1, 3, client.resumption());
    harness.settle();
    assert_eq!(harness.receive(id), rejection());
    assert_eq!(harness.service(1).connections().count(), 0);
}

#[test]
fn client_with_a_later_zxid_is_rejected() {
    let mut harness = Harness::new(1);
    let ahead = ConnectRequest {
        last_zxid_seen: Zxid::new(Epoch(1), 5),
        ..connect_request()
    };
    let id = harness.handshake(1, 1, ahead);
    assert_eq!(harness.receive(id), [ClientOutput::Close]);
}

#[test]
fn server_that_stops_serving_closes_and_rejects_connections() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.send(client.id, 1, exists("/a", true));
    // The outcome of this write is unknown, so it gets no response.
    harness.send(client.id, 2, create("/a", CreateMode::Persistent));
    harness.at(2, |service, env| service.end(env));
    let outputs = [
        client.reply(1, 1, Err(ErrorCode::NoNode)),
        ClientOutput::Close,
    ];
    assert_eq!(harness.receive(client.id), outputs);
    let id = harness.handshake(2, 2, connect_request());
    assert_eq!(harness.receive(id), [ClientOutput::Close]);
    assert!(harness.service(2).watches.is_empty());
}

#[test]
fn leader_without_leader_serves_rejects_clients_but_keeps_their_sessions() {
    let mut harness = Harness::new(2);
    let client = harness.connect(1, 1);
    let (config, _) = harness.servers.get_mut(&1).unwrap();
    config.leader_serves = false;
    // The server is re-elected.
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
    for (number, request) in [(2, connect_request()), (3, client.resumption())] {
        let id = harness.handshake(1, number, request);
        assert_eq!(harness.receive(id), [ClientOutput::Close]);
    }
    assert_eq!(harness.service(1).connections().count(), 0);
    harness.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1));
    });
    let id = harness.handshake(2, 4, client.resumption());
    harness.settle();
    let again = Client { id, ..client };
    assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(response)]
        if response.session == again.session);
    let made = harness.call(&again, 1, create("/e", CreateMode::Ephemeral));
    assert_eq!(
        made,
        path("/e"),
        "the leader still accepts forwarded writes"
    );
    // As a follower, the server accepts clients again.
    harness.at(1, |service, env| {
        service.begin_following(env, ServerId(2), Epoch(2));
    });
    let id = harness.handshake(1, 5, connect_request());
    assert_eq!(harness.receive(id), []);
}

/// Regression test for a bug that
/// `check-server run service --scenario moves --crashes 1 --reconnects 1` found. The transaction
/// that created the session had the same cxid as the handshake that resumed it after a restart. The
/// handshake completed before the client's earlier writes were applied, so the client could read
/// stale data.
#[test]
fn transaction_from_before_a_restart_does_not_complete_a_handshake() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.now_ms += 1;
    let (config, service) = harness.servers.get_mut(&2).unwrap();
    config.incarnation += 1;
    *service = Service::new(tree_with_secret(), Zxid::ZERO);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
    let again = harness.handshake(2, 2, client.resumption());
    let (zxid, opening) = harness.log[0].clone();
    harness.at(2, |service, env| service.apply(env, zxid, &opening));
    assert_eq!(
        harness.receive(again),
        [],
        "the handshake's own transaction is not applied yet"
    );
    harness.settle();
    let outputs = harness.receive(again);
    assert!(
        matches!(&outputs[..], [ClientOutput::Connected(_)]),
        "{outputs:?}"
    );
}

#[test]
fn resuming_on_another_server_closes_the_old_connection() {
    let mut harness = Harness::new(3);
    let client = harness.connect(2, 1);
    assert_eq!(
        harness.call(&client, 1, create("/e", CreateMode::Ephemeral)),
        path("/e")
    );
    // A write is delayed in the network while the session resumes on another server.
    harness.send(client.id, 2, create("/late", CreateMode::Persistent));
    let late = harness.in_flight.pop_back().unwrap();
    let id = harness.handshake(3, 2, client.resumption());
    harness.settle();
    let ClientOutput::Connected(response) = &harness.receive(id)[0] else {
        panic!("not resumed");
    };
    assert_eq!(
        (response.session, response.timeout_ms),
        (client.session, 4000)
    );
    assert_eq!(
        harness.receive(client.id),
        [
            client.reply(2, 3, Err(ErrorCode::SessionMoved)),
            ClientOutput::Close
        ]
    );
    // The write finally arrives and has no effect.
    harness.in_flight.push_back(late);
    harness.settle();
    assert!(!harness.service(1).tree().contains("/late"));
    assert!(harness.service(1).tree().contains("/e"));
    let resumed = Client { id, ..client };
    assert_eq!(
        harness.call(&resumed, 3, create("/f", CreateMode::Persistent)),
        path("/f")
    );
}

#[test]
fn resuming_renegotiates_and_restarts_the_timeout() {
    for (elsewhere, requested_ms, given_ms, ticks) in [
        (3, 20_000, 20_000, 21),
        (2, 20_000, 20_000, 21),
        (1, 4000, 4000, 5),
        (3, 50_000, 40_000, 41),
    ] {
        let mut harness = Harness::new(3);
        let client = harness.connect(2, 1);
        let made = harness.call(&client, 1, create("/e", CreateMode::Ephemeral));
        assert_eq!(made, path("/e"));
        let request = ConnectRequest {
            timeout_ms: requested_ms,
            ..client.resumption()
        };
        let id = harness.handshake(elsewhere, 2, request);
        harness.settle();
        let ClientOutput::Connected(response) = &harness.receive(id)[0] else {
            panic!("not resumed");
        };
        assert_eq!(response.timeout_ms, given_ms, "at {elsewhere}");
        // The old connection loses the session, whether or not the timeout changed.
        assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
        let outputs =
            |harness: &Harness, sid| harness.service(sid).tree().sessions()[&client.session];
        assert!((1..=3).all(|sid| outputs(&harness, sid) == given_ms));
        harness.session_ticks(ticks - 1);
        assert!(
            harness.service(1).tree().contains("/e"),
            "{ticks} ticks are allowed"
        );
        // A follower reports each activity at two consecutive ticks.
        harness.session_ticks(4);
        assert!(!harness.service(1).tree().contains("/e"));
    }
}

#[test]
fn closing_a_session_deletes_its_ephemerals_on_every_server() {
    let mut harness = Harness::new(3);
    let client = harness.connect(2, 1);
    let other = harness.connect(3, 2);
    assert!(
        harness
            .call(&client, 1, create("/e", CreateMode::Ephemeral))
            .is_ok()
    );
    assert!(harness.call(&other, 1, exists("/e", true)).is_ok());
    harness.send(client.id, 2, Request::CloseSession);
    harness.send(client.id, 3, create("/void", CreateMode::Persistent));
    harness.settle();
    assert_eq!(
        harness.receive(client.id),
        [client.reply(2, 4, Ok(Response::Empty)), ClientOutput::Close]
    );
    assert_eq!(
        harness.receive(other.id),
        [event(EventType::Deleted, "/e", 4)]
    );
    for sid in 1..=3 {
        assert!(!harness.service(sid).tree().contains("/e"));
        assert!(!harness.service(sid).tree().contains("/void"));
        assert_eq!(harness.service(sid).tree().sessions().len(), 1);
    }
}

#[test]
fn inactive_session_expires_and_pinging_session_does_not() {
    for sid in [1, 2] {
        let mut harness = Harness::new(2);
        let silent = harness.connect(sid, 1);
        let active = harness.connect(sid, 2);
        for client in [&silent, &active] {
            let node = format!("/{}", client.session);
            let made = harness.call(client, 1, create(&node, CreateMode::Ephemeral));
            assert_eq!(made, path(&node));
        }
        // The timeout of 4 s is 4 session ticks. Nothing may expire before that.
        harness.session_ticks(3);
        assert_eq!(harness.receive(silent.id), []);
        for xid in 0..20 {
            assert_eq!(
                harness.call(&active, xid, Request::Ping),
                Ok(Response::Empty)
            );
            harness.session_ticks(2);
        }
        assert_eq!(harness.receive(silent.id), [ClientOutput::Close]);
        assert_eq!(harness.receive(active.id), []);
        let sessions = harness.service(sid).tree().sessions();
        assert_eq!(sessions.keys().collect::<Vec<_>>(), [&active.session]);
        assert_eq!(harness.service(sid).tree().ephemeral_count(), 1);
    }
}

#[test]
fn pending_requests_fail_when_the_session_expires() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    // Its writes do not reach the leader.
    harness.send(client.id, 1, create("/a", CreateMode::Persistent));
    harness.send(client.id, 2, exists("/a", false));
    let lost = harness.in_flight.pop_front().unwrap();
    harness
        .servers
        .get_mut(&2)
        .unwrap()
        .1
        .sessions
        .take_touched();
    harness.session_ticks(10);
    assert_eq!(
        harness.receive(client.id),
        [
            client.reply(1, 2, Err(ErrorCode::SessionExpired)),
            client.reply(2, 2, Err(ErrorCode::SessionExpired)),
            ClientOutput::Close
        ]
    );
    harness.in_flight.push_back(lost);
    harness.settle();
    assert!(!harness.service(1).tree().contains("/a"));
}

#[test]
fn new_leader_restarts_every_session_timeout() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.session_ticks(4);
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    harness.session_ticks(4);
    let is_open = |harness: &Harness| {
        let sessions = harness.service(1).tree().sessions();
        sessions.contains_key(&client.session)
    };
    assert!(is_open(&harness));
    harness.session_ticks(2);
    assert!(!is_open(&harness));
}

#[test]
fn last_moment_activity_on_a_follower_keeps_the_session() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.session_ticks(2);
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    // The first tick can come immediately, so less than the timeout of 4 s has passed.
    harness.session_ticks(4);
    assert_eq!(harness.call(&client, 1, Request::Ping), Ok(Response::Empty));
    harness.session_ticks(5);
    let sessions = harness.service(1).tree().sessions();
    assert!(sessions.contains_key(&client.session));
}

#[test]
fn activity_on_a_follower_extends_the_timeout_once() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.session_ticks(4);
    assert_eq!(harness.call(&client, 1, Request::Ping), Ok(Response::Empty));
    // The follower reports the activity at the first tick.
    harness.session_ticks(6);
    assert!(!harness.service(1).tree().sessions().is_empty());
    harness.session_ticks(1);
    assert!(harness.service(1).tree().sessions().is_empty());
}

#[test]
fn disconnect_leaves_only_the_session() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    assert!(harness.call(&client, 1, exists("/", true)).is_ok());
    harness.send(client.id, 2, create("/a", CreateMode::Persistent));
    harness.at(1, |service, env| {
        service.on_client(env, client.id, ClientInput::Disconnected);
    });
    harness.settle();
    assert_eq!(harness.receive(client.id), []);
    assert!(harness.service(1).tree().contains("/a"));
    assert_eq!(harness.service(1).connections().count(), 0);
    assert!(harness.service(1).watches.is_empty());
    assert_eq!(harness.service(1).tree().sessions().len(), 1);
}

#[test]
fn expiry_deletes_an_uncommitted_ephemeral() {
    let mut harness = Harness::new(2);
    let client = harness.connect(1, 1);
    harness.commits = false;
    harness.send(client.id, 1, create("/e", CreateMode::Ephemeral));
    harness.session_ticks(10);
    harness.commits = true;
    harness.settle();
    let tree = harness.service(2).tree();
    assert!(tree.sessions().is_empty() && !tree.contains("/e"));
    // The transaction lists the ephemeral, for other readers of the log.
    let named = harness.log.iter().filter_map(|(_, txn)| match &txn.body {
        TxnBody::CloseSession { ephemerals } => Some(ephemerals.as_slice()),
        _ => None,
    });
    assert_eq!(named.collect::<Vec<_>>(), [["/e"]]);
}

#[test]
fn new_leader_deletes_ephemerals_without_a_session() {
    let mut builder = TreeBuilder::new(Zxid(5));
    let [known, unknown, later] = [1, 2, 3].map(|id| SessionId(0x0900_0000_0000_0000 + id));
    for (path, owner) in [
        ("/", SessionId::default()),
        ("/known", known),
        ("/orphan", unknown),
        ("/later", later),
    ] {
        let mut node = Node::initial();
        node.ephemeral_owner = owner;
        builder.node(path, node).unwrap();
    }
    builder.session(known, 4000);
    let opened = Txn {
        session: later,
        cxid: 0,
        time: 0,
        body: TxnBody::CreateSession { timeout_ms: 4000 },
        digest: None,
    };
    let config = Config::new(ServerId(1), 7, Duration::from_millis(2000));
    let mut env = Env::new(&config);
    let mut service = Service::new(builder.finish().unwrap(), Zxid(5));
    let mut zxid = Zxid::new(Epoch(1), 1);
    service.begin_leading(&mut env, Epoch(2), [(zxid, &opened)].into_iter());
    service.apply(&mut env, zxid, &opened);
    let mut proposed = Vec::new();
    while let Some(txn) = service.next_proposal(
        &mut env,
        Zxid::new(Epoch(2), proposed.len() as u32 + 1),
        &EnsembleStatus::default,
    ) {
        proposed.push(txn);
    }
    let ended: Vec<_> = proposed
        .iter()
        .filter(|txn| matches!(txn.body, TxnBody::CloseSession { .. }))
        .collect();
    assert_eq!(ended.len(), 1, "{proposed:?}");
    assert_eq!(ended[0].session, unknown);
    for txn in &proposed {
        zxid = Zxid::new(Epoch(2), zxid.counter());
        service.apply(&mut env, zxid, txn);
        zxid = Zxid(zxid.0 + 1);
    }
    let left = ["/known", "/orphan", "/later"].map(|path| service.tree().contains(path));
    assert_eq!(left, [true, false, true]);
}

#[test]
fn second_handshake_closes_the_connection() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    assert_eq!(harness.handshake(1, 1, connect_request()), client.id);
    harness.settle();
    assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
    assert_eq!(harness.service(1).connections().count(), 0);
}

#[test]
fn handshake_cxids_are_unique_across_servers_and_clients() {
    const CONNECT_CXIDS: i32 = 1 << 22;
    let mut numbers = std::collections::BTreeSet::new();
    let servers = [1, 2, 254, 255];
    for sid in servers {
        for (incarnation, before) in [
            (0, 0),
            (0, CONNECT_CXIDS - 2),
            (7, CONNECT_CXIDS - 2),
            (u64::MAX, CONNECT_CXIDS - 2),
        ] {
            let mut harness = Harness::new(2);
            let (config, service) = harness.servers.get_mut(&2).unwrap();
            (config.sid, config.incarnation) = (ServerId(sid), incarnation);
            // The counter wraps around, and one cxid is already in use.
            service.handshakes = crate::sessions::handshakes::Handshakes::after(before);
            let position = (incarnation as i32 + 5) % CONNECT_CXIDS;
            let in_use = i32::MIN + sid as i32 * CONNECT_CXIDS + position.rem_euclid(CONNECT_CXIDS);
            service.handshakes.begin(in_use, Id::from(7));
            let clients = 600;
            for client in 0..clients {
                harness.handshake(2, client, connect_request());
            }
            let forwarded = harness
                .in_flight
                .iter()
                .flat_map(|(.., message)| match message {
                    PeerMsg::Forward(forward) => &forward.writes[..],
                    other => panic!("{other:?}"),
                });
            let of_server: std::collections::BTreeSet<i32> = forwarded.map(|w| w.cxid).collect();
            assert_eq!(
                of_server.len(),
                clients,
                "two handshakes have the same cxid"
            );
            assert!(!of_server.contains(&in_use));
            let range = |number: &i32| (number - i32::MIN) / CONNECT_CXIDS;
            assert!(of_server.iter().all(|number| range(number) == sid as i32));
            numbers.extend(of_server);
        }
    }
    // Clients count from 1, and use a few small negative xids for special messages.
    let first = numbers.first().unwrap();
    let last = numbers.last().unwrap();
    assert!(*first > leader::NO_CXID && *last < -1000);
}

#[test]
fn other_session_with_the_same_cxid_does_not_complete_a_handshake() {
    let mut harness = Harness::new(2);
    let earlier = harness.connect(2, 1);
    let (config, service) = harness.servers.get_mut(&2).unwrap();
    // Both incarnations happen to start their cxids at the same offset.
    config.incarnation += 1 << 22;
    *service = Service::new(tree_with_secret(), Zxid::ZERO);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
    let id = harness.handshake(2, 2, connect_request());
    let (zxid, opening) = harness.log[0].clone();
    harness.at(2, |service, env| service.apply(env, zxid, &opening));
    assert_eq!(
        harness.receive(id),
        [],
        "the handshake's own transaction is not applied yet"
    );
    harness.settle();
    assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(response)]
        if response.session != earlier.session);
}

#[test]
fn authentication_request_keeps_the_session_alive() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    for _ in 0..5 {
        harness.session_ticks(3);
        harness.send_auth_result(client.id, Vec::new(), Ok(Response::Empty));
    }
    assert_eq!(harness.receive(client.id).len(), 5);
}

#[test]
fn forwarded_write_keeps_the_session_alive_without_touches() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    for xid in 1..=5 {
        for _ in 0..3 {
            harness.at(2, |service, env| service.on_session_timeout(env));
            harness.in_flight.clear();
            harness.at(1, |service, env| service.on_session_timeout(env));
            harness.settle();
        }
        let response = harness.call(
            &client,
            xid,
            create("/n-", CreateMode::PersistentSequential),
        );
        assert!(response.is_ok());
    }
}

#[test]
fn timeout_restarts_at_the_handshake_response() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let made = harness.call(&client, 1, create("/e", CreateMode::Ephemeral));
    assert_eq!(made, path("/e"));
    // The handshake cannot complete while the leader has no quorum.
    harness.commits = false;
    let id = harness.handshake(1, 2, client.resumption());
    harness.session_ticks(4);
    assert_eq!(harness.receive(id), []);
    harness.commits = true;
    harness.settle();
    assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(_)]);
    harness.session_ticks(5);
    assert!(harness.service(1).tree().contains("/e"));
    harness.session_ticks(1);
    assert!(!harness.service(1).tree().contains("/e"));
}

#[test]
fn requests_after_close_session_are_ignored() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.send(client.id, 1, Request::CloseSession);
    harness.send_auth_result(client.id, Vec::new(), Err(ErrorCode::AuthFailed));
    harness.settle();
    let last = client.reply(1, 2, Ok(Response::Empty));
    assert_eq!(harness.receive(client.id), [last, ClientOutput::Close]);
}

#[test]
fn write_after_a_proposed_expiry_has_no_effect() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.session_ticks(2);
    harness.commits = false;
    harness.session_ticks(5);
    let ended = harness.log.len();
    assert_matches!(harness.log[ended - 1].1.body, TxnBody::CloseSession { .. });
    harness.send(client.id, 1, create("/a", CreateMode::Persistent));
    harness.settle();
    assert_eq!(harness.log.len(), ended);
    harness.commits = true;
    harness.settle();
    let expired = client.reply(1, ended as u32, Err(ErrorCode::SessionExpired));
    assert_eq!(harness.receive(client.id), [expired, ClientOutput::Close]);
}

#[test]
fn installing_a_snapshot_closes_the_connections_of_ended_sessions() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let tree = tree_with_secret();
    let applied = Zxid::new(Epoch(1), 50);
    harness.at(2, |service, env| service.restore(env, tree, applied));
    assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
    assert_eq!(harness.service(2).applied(), applied);
    assert_eq!(harness.service(2).leader(ServerId(2)), None);
}

#[test]
fn new_leader_validates_against_its_uncommitted_history() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    harness.commits = false;
    harness.send(client.id, 1, create("/a", CreateMode::Persistent));
    harness.order();
    let (zxid, txn) = harness.log.last().unwrap().clone();
    // The server is re-elected before the write is committed.
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), [(zxid, &txn)].into_iter());
    });
    assert_eq!(harness.service(1).proposed(), Some(zxid));
    harness.receive(client.id);
    let id = harness.handshake(1, 2, client.resumption());
    harness.send(id, 2, create("/a", CreateMode::Persistent));
    harness.commits = true;
    harness.settle();
    let outputs = client.reply(2, harness.log.len() as u32, Err(ErrorCode::NodeExists));
    assert_eq!(harness.receive(id).last(), Some(&outputs));
}

/// ZooKeeper accepts such a write, so it can appear after the client has read that it is absent.
#[test]
fn in_flight_write_has_no_effect_after_the_session_resumes() {
    // Test a resumption that keeps the timeout and one that changes it.
    for timeout_ms in [4000, 5000] {
        let mut harness = Harness::new(3);
        let client = harness.connect(2, 1);
        harness.send(client.id, 1, create("/late", CreateMode::Persistent));
        let late = std::mem::take(&mut harness.in_flight);
        assert!(!late.is_empty());
        let request = ConnectRequest {
            timeout_ms,
            ..client.resumption()
        };
        let id = harness.handshake(3, 2, request);
        harness.settle();
        assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(_)]);
        let resumed = Client { id, ..client };
        let first = harness.call(&resumed, 1, exists("/late", false));
        assert_eq!(first, Err(ErrorCode::NoNode));
        harness.in_flight = late;
        harness.settle();
        assert!(!harness.service(1).tree().contains("/late"));
    }
}

/// ZooKeeper closes the existing connection in this case.
#[test]
fn rejected_resumption_keeps_the_existing_connection() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let wrong = ConnectRequest {
        password: Bytes::from_static(b"wrong"),
        ..client.resumption()
    };
    for (number, sid) in [(2, 1), (3, 2)] {
        let id = harness.handshake(sid, number, wrong.clone());
        harness.settle();
        assert_eq!(harness.receive(id), rejection());
    }
    assert_eq!(harness.call(&client, 1, Request::Ping), Ok(Response::Empty));
}
