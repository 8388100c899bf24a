//! Tests of read-only mode.

use super::*;
use keepright_data::znode;
use std::assert_matches;

/// Returns a server that has the znode `/a`, allows read-only mode and has lost its leader.
fn partitioned() -> Harness {
    let mut harness = Harness::new(1);
    harness.servers.get_mut(&1).unwrap().0.read_only_mode = true;
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/a", CreateMode::Persistent))
            .is_ok()
    );
    harness.at(1, |service, env| service.end(env));
    harness.outputs.clear();
    harness
}

/// Runs a session tick on the server.
fn tick(harness: &mut Harness) {
    harness.at(1, |service, env| service.on_session_timeout(env));
}

fn read_only_request() -> ConnectRequest {
    ConnectRequest {
        read_only: Some(true),
        ..connect_request()
    }
}

#[test]
fn leaderless_server_serves_reads_to_read_only_clients() {
    let mut harness = partitioned();
    for client in 2..6 {
        let id = harness.handshake(1, client, read_only_request());
        assert_eq!(
            harness.receive(id),
            [ClientOutput::Close],
            "it waits for a leader"
        );
        tick(&mut harness);
    }
    assert!(harness.service(1).is_read_only());
    let id = harness.handshake(1, 6, connect_request());
    assert_eq!(
        harness.receive(id),
        [ClientOutput::Close],
        "the client does not accept read-only mode"
    );
    let ahead = ConnectRequest {
        last_zxid_seen: Zxid::new(Epoch(1), 99),
        ..read_only_request()
    };
    let id = harness.handshake(1, 8, ahead);
    assert_eq!(
        harness.receive(id),
        [ClientOutput::Close],
        "the client has seen a later zxid"
    );
    let id = harness.handshake(1, 7, read_only_request());
    let response = match &harness.receive(id)[..] {
        [ClientOutput::Connected(response)] => response.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(response.read_only, Some(true));
    let results = [
        (exists("/a", true), true),
        (set("/a", "y", -1), false),
        (create("/b", CreateMode::Ephemeral), false),
        (sync("/a"), false),
        (Request::Ping, true),
    ];
    for (xid, (request, is_read)) in (1..).zip(results) {
        harness.send(id, xid, request);
        let received = harness.receive(id);
        let [ClientOutput::Reply { reply, .. }] = &received[..] else {
            panic!("{received:?}");
        };
        assert_eq!(reply.result.is_ok(), is_read, "{reply:?}");
        assert!(is_read || reply.result == Err(ErrorCode::NotReadOnly));
    }
    harness.send(id, 9, Request::CloseSession);
    assert_eq!(harness.receive(id)[1..], [ClientOutput::Close]);
    assert_eq!(harness.service(1).connections().count(), 0);
}

#[test]
fn read_only_mode_rejects_global_sessions_and_ends_with_a_leader() {
    let mut harness = partitioned();
    for _ in 0..9 {
        tick(&mut harness);
    }
    let known = *harness.service(1).tree().sessions().keys().next().unwrap();
    for (session, outputs) in [
        (known, vec![ClientOutput::Close]),
        (SessionId(5), rejection()),
    ] {
        let request = ConnectRequest {
            session,
            ..read_only_request()
        };
        let id = harness.handshake(1, 2, request);
        assert_eq!(harness.receive(id), outputs);
    }
    let id = harness.handshake(1, 3, read_only_request());
    harness.receive(id);
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(2), std::iter::empty())
    });
    assert_eq!(harness.receive(id), [ClientOutput::Close]);
    assert!(!harness.service(1).is_read_only());
}

#[test]
fn read_only_mode_needs_the_option_and_an_earlier_serving_period() {
    let mut harness = partitioned();
    harness.servers.get_mut(&1).unwrap().1 = Service::new(tree_with_secret(), Zxid::ZERO);
    for _ in 0..9 {
        tick(&mut harness);
    }
    assert!(!harness.service(1).is_read_only(), "it has not served");
    let mut harness = partitioned();
    harness.servers.get_mut(&1).unwrap().0.read_only_mode = false;
    for _ in 0..9 {
        tick(&mut harness);
    }
    assert!(!harness.service(1).is_read_only(), "the mode is disabled");
}

/// Applies a transaction whose digest does not match the server's tree.
fn detect_mismatch(harness: &mut Harness) {
    let txn = Txn {
        digest: Some(!harness.service(1).tree().digest()),
        ..payload::internal_txn(0, znode::TxnBody::Noop)
    };
    let zxid = Zxid(harness.service(1).applied().0 + 1);
    harness.at(1, |service, env| service.apply(env, zxid, &txn));
    assert!(harness.service(1).mismatch().is_some());
}

#[test]
fn server_with_a_diverged_tree_does_not_enter_read_only_mode() {
    let mut harness = partitioned();
    detect_mismatch(&mut harness);
    for _ in 0..9 {
        tick(&mut harness);
    }
    let id = harness.handshake(1, 2, read_only_request());
    assert_eq!(harness.receive(id), [ClientOutput::Close]);
    assert!(!harness.service(1).is_read_only());
}

/// A learner that lags is in read-only mode and still applies transactions.
#[test]
fn digest_mismatch_ends_read_only_mode() {
    let mut harness = partitioned();
    for _ in 0..9 {
        tick(&mut harness);
    }
    let id = harness.handshake(1, 2, read_only_request());
    assert_matches!(harness.receive(id)[..], [ClientOutput::Connected(_)]);
    detect_mismatch(&mut harness);
    assert_eq!(harness.receive(id), [ClientOutput::Close]);
    assert!(!harness.service(1).is_read_only());
}
