//! Tests of local sessions and their upgrade to global sessions.

use super::*;
use std::assert_matches;

/// Returns three servers with local sessions enabled.
fn harness(upgrading: bool) -> Harness {
    let mut harness = Harness::new(3);
    for (config, _) in harness.servers.values_mut() {
        config.local_sessions = true;
        config.local_sessions_upgrading = upgrading;
    }
    harness
}

fn is_local(harness: &Harness, sid: u64, client: &Client) -> bool {
    harness
        .service(sid)
        .local_sessions()
        .contains(client.session)
}

fn is_global(harness: &Harness, client: &Client) -> bool {
    let known = |sid: &u64| {
        let sessions = harness.service(*sid).tree().sessions();
        sessions.contains_key(&client.session)
    };
    let count = harness.servers.keys().filter(|sid| known(sid)).count();
    assert!(count == 0 || count == 3, "the trees differ");
    count == 3
}

fn disconnect(harness: &mut Harness, sid: u64, id: Id) {
    harness.at(sid, |service, env| {
        service.on_client(env, id, ClientInput::Disconnected);
    });
}

fn ephemeral(path: &str) -> Request {
    create(path, CreateMode::Ephemeral)
}

#[test]
fn local_session_opens_and_closes_without_transactions() {
    for sid in 1..=3 {
        let mut harness = harness(false);
        let client = harness.connect(sid, 1);
        assert!(harness.log.is_empty());
        assert!(is_local(&harness, sid, &client) && !is_global(&harness, &client));
        let made = harness.call(&client, 1, create("/a", CreateMode::Persistent));
        assert_eq!(made, path("/a"));
        assert!(harness.call(&client, 2, exists("/a", true)).is_ok());
        assert_eq!(harness.log.len(), 1);
        harness.send(client.id, 3, set("/a", "y", 0));
        harness.send(client.id, 4, Request::CloseSession);
        harness.send(client.id, 5, set("/a", "z", -1));
        harness.settle();
        let outputs = harness.receive(client.id);
        assert!(
            matches!(
                &outputs[..],
                [
                    ClientOutput::Events(_),
                    ClientOutput::Reply { reply: first, .. },
                    ClientOutput::Reply { reply: second, .. },
                    ClientOutput::Close
                ] if (first.xid, second.xid) == (3, 4)
            ),
            "{outputs:?}"
        );
        assert_eq!(harness.log.len(), 2, "requests after the close are ignored");
        assert!(!is_local(&harness, sid, &client));
    }
}

#[test]
fn local_session_cannot_create_ephemerals() {
    let mut harness = harness(false);
    let client = harness.connect(2, 1);
    let rejected = Err(ErrorCode::EphemeralOnLocalSession);
    let sequential = create("/e-", CreateMode::EphemeralSequential);
    let multi = Request::Multi(vec![
        create("/a", CreateMode::Persistent),
        ephemeral("/a/e"),
    ]);
    // This error takes precedence over all others.
    for (xid, request) in (1..).zip([ephemeral("/e"), sequential, ephemeral("no path")]) {
        assert_eq!(harness.call(&client, xid, request), rejected);
    }
    // A multi reports which operation failed, as for any other error.
    let error = |error| MultiResult::Error(Some(error));
    let outputs = vec![
        MultiResult::Error(None),
        error(ErrorCode::EphemeralOnLocalSession),
    ];
    assert_eq!(
        harness.call(&client, 3, multi),
        Ok(Response::Multi(outputs))
    );
    let first = Request::Check {
        path: "/none".into(),
        version: -1,
    };
    let outputs = vec![
        error(ErrorCode::NoNode),
        error(ErrorCode::RuntimeInconsistency),
    ];
    let multi = Request::Multi(vec![first, ephemeral("/e")]);
    assert_eq!(
        harness.call(&client, 4, multi),
        Ok(Response::Multi(outputs))
    );
    assert_eq!(harness.log.len(), 5, "each failed write has a transaction");
    let made = harness.call(&client, 9, create("/s-", CreateMode::PersistentSequential));
    assert_eq!(made, path("/s-0000000000"));
    assert_eq!(harness.service(1).tree().ephemeral_count(), 0);
    assert!(!is_global(&harness, &client));
}

#[test]
fn creating_an_ephemeral_upgrades_a_local_session() {
    for sid in 1..=3 {
        let mut harness = harness(true);
        let client = harness.connect(sid, 1);
        // Send requests before and after the one that triggers the upgrade.
        harness.send(client.id, 1, create("/a", CreateMode::Persistent));
        harness.send(client.id, 2, exists("/e", false));
        harness.send(client.id, 3, ephemeral("/e"));
        harness.send(client.id, 4, set("/a", "y", -1));
        harness.send(client.id, 5, exists("/e", false));
        harness.settle();
        let outputs = harness.receive(client.id);
        let results = outputs.iter().map(|output| match output {
            ClientOutput::Reply { reply, .. } => (reply.xid, reply.result.is_ok()),
            other => panic!("{other:?}"),
        });
        assert_eq!(
            results.collect::<Vec<_>>(),
            [(1, true), (2, false), (3, true), (4, true), (5, true)]
        );
        assert!(is_global(&harness, &client) && !is_local(&harness, sid, &client));
        let sessions = harness.service(1).tree().sessions();
        assert_eq!(sessions.get(&client.session), Some(&4000));
        // Another server can now resume the session, and closing it affects all servers.
        let elsewhere = sid % 3 + 1;
        let id = harness.handshake(elsewhere, 2, client.resumption());
        harness.settle();
        let outputs = harness.receive(id);
        assert_matches!(&outputs[..], [ClientOutput::Connected(response)]
            if response.session == client.session && response.timeout_ms == 4000);
        assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
        let client = Client { id, ..client };
        assert_eq!(
            harness.call(&client, 6, ephemeral("/f")),
            path("/f"),
            "it is upgraded once"
        );
        harness.send(client.id, 7, Request::CloseSession);
        harness.settle();
        assert_eq!(harness.service(1).tree().ephemeral_count(), 0);
        assert!(!is_global(&harness, &client));
    }
}

#[test]
fn ephemeral_in_a_multi_upgrades_a_local_session() {
    let mut harness = harness(true);
    let client = harness.connect(2, 1);
    let multi = Request::Multi(vec![create("/a", CreateMode::Persistent), ephemeral("/e")]);
    assert!(harness.call(&client, 1, multi).is_ok());
    assert!(is_global(&harness, &client) && harness.service(1).tree().contains("/e"));
}

#[test]
fn leader_tracks_the_timeout_of_an_upgraded_session() {
    let mut harness = harness(true);
    let client = harness.connect(2, 1);
    assert_eq!(harness.call(&client, 1, ephemeral("/e")), path("/e"));
    for xid in 2..9 {
        assert_eq!(
            harness.call(&client, xid, Request::Ping),
            Ok(Response::Empty)
        );
        harness.session_ticks(3);
    }
    assert!(is_global(&harness, &client));
    harness.session_ticks(7);
    assert!(!is_global(&harness, &client));
    assert_eq!(harness.service(1).tree().ephemeral_count(), 0);
}

#[test]
fn local_session_resumes_only_on_its_own_server() {
    let mut harness = harness(false);
    let client = harness.connect(2, 1);
    disconnect(&mut harness, 2, client.id);
    for sid in [1, 3] {
        let id = harness.handshake(sid, 2, client.resumption());
        harness.settle();
        assert_eq!(harness.receive(id), rejection());
    }
    let wrong = ConnectRequest {
        password: Bytes::from_static(b"wrong"),
        ..client.resumption()
    };
    let id = harness.handshake(2, 3, wrong);
    assert_eq!(harness.receive(id), rejection());
    let id = harness.handshake(2, 4, client.resumption());
    harness.settle();
    let outputs = harness.receive(id);
    assert!(
        matches!(&outputs[..], [ClientOutput::Connected(response)]
            if response.session == client.session && response.timeout_ms == 4000),
        "{outputs:?}"
    );
    assert!(is_local(&harness, 2, &client) && !is_global(&harness, &client));
}

#[test]
fn local_session_writes_are_ordered_before_its_resumption() {
    let mut harness = harness(true);
    let client = harness.connect(2, 1);
    // Writes are in flight when the client resumes on a second and then a third connection.
    harness.send(client.id, 1, create("/a", CreateMode::Persistent));
    let second = harness.handshake(2, 2, client.resumption());
    harness.send(client.id, 2, create("/void", CreateMode::Persistent));
    harness.send(second, 1, create("/b", CreateMode::Persistent));
    let third = harness.handshake(2, 3, client.resumption());
    harness.send(second, 2, create("/void", CreateMode::Persistent));
    // The order also holds for a request that upgrades the session.
    harness.send(third, 1, ephemeral("/e"));
    harness.settle();
    assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
    assert_eq!(harness.receive(second), [ClientOutput::Close]);
    let outputs = harness.receive(third);
    assert!(
        matches!(
            &outputs[..],
            [ClientOutput::Connected(_), ClientOutput::Reply { reply, .. }]
                if (reply.xid, &reply.result) == (1, &path("/e"))
        ),
        "{outputs:?}"
    );
    let tree = harness.service(1).tree();
    assert!(tree.contains("/a") && tree.contains("/b") && !tree.contains("/void"));
}

#[test]
fn local_session_survives_a_rejected_resumption_elsewhere() {
    for upgrading in [false, true] {
        let mut harness = harness(upgrading);
        let client = harness.connect(2, 1);
        let elsewhere = harness.handshake(3, 2, client.resumption());
        harness.send(client.id, 1, create("/a", CreateMode::Persistent));
        harness.send(client.id, 2, ephemeral("/e"));
        harness.settle();
        assert_eq!(harness.receive(elsewhere), rejection());
        let outputs = harness.receive(client.id);
        let results = outputs.iter().map(|output| match output {
            ClientOutput::Reply { reply, .. } => (reply.xid, reply.result.is_ok()),
            other => panic!("{other:?}"),
        });
        assert_eq!(results.collect::<Vec<_>>(), [(1, true), (2, upgrading)]);
    }
}

#[test]
fn inactive_local_session_expires_on_its_server() {
    for sid in [1, 2] {
        let mut harness = harness(false);
        let silent = harness.connect(sid, 1);
        let active = harness.connect(sid, 2);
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
        assert_eq!(harness.service(sid).local_sessions().len(), 1);
        let id = harness.handshake(sid, 3, silent.resumption());
        harness.settle();
        assert_eq!(harness.receive(id), rejection());
        assert!(is_local(&harness, sid, &active));
    }
}

#[test]
fn local_sessions_end_when_all_connections_close() {
    let mut harness = harness(true);
    let client = harness.connect(2, 1);
    harness.at(2, |service, env| {
        service.end(env);
        service.begin_following(env, ServerId(LEADER), Epoch(1));
    });
    assert_eq!(harness.receive(client.id), [ClientOutput::Close]);
    let id = harness.handshake(2, 2, client.resumption());
    harness.settle();
    assert_eq!(harness.receive(id), rejection());
}

#[test]
fn disconnected_local_session_expires_silently() {
    let mut harness = harness(false);
    let client = harness.connect(2, 1);
    disconnect(&mut harness, 2, client.id);
    harness.session_ticks(4);
    assert!(is_local(&harness, 2, &client));
    harness.session_ticks(1);
    assert!(!is_local(&harness, 2, &client));
    assert_eq!(harness.receive(client.id), []);
}
