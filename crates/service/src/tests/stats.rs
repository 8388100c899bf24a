//! Tests of the statistics, and that disconnected clients leave no state behind.

use super::*;
use crate::stats::{ConnectionStats, Mode, Stats};
use std::assert_matches;

fn stats(harness: &Harness, sid: u64) -> Stats {
    harness.service(sid).stats(Mode::Follower, Vec::new(), 0)
}

/// Delivers all in-flight messages without letting the leader propose.
fn deliver_all(harness: &mut Harness) {
    while let Some((from, to, message)) = harness.in_flight.pop_front() {
        harness.deliver(from, to, message);
    }
}

#[test]
fn statistics_match_the_state() {
    let mut harness = Harness::new(2);
    let one = harness.connect(2, 1);
    let two = harness.connect(2, 2);
    for (xid, name) in (1..).zip(["/e", "/f"]) {
        let made = harness.call(&one, xid, create(name, CreateMode::Ephemeral));
        assert_eq!(made, path(name));
        assert!(harness.call(&two, xid, exists(name, true)).is_ok());
    }
    let idle = stats(&harness, 2);
    assert_eq!((idle.sessions, idle.connections), (2, 2));
    assert_eq!((idle.watches, idle.ephemerals), (2, 2));
    let watches = harness.service(2).watches().iter();
    assert!(watches.eq([("/e", two.id), ("/f", two.id)]));
    assert_eq!((idle.outstanding, idle.waiting_proposals), (0, 0));
    assert_eq!(harness.service(LEADER).tracked_sessions(), 2);
    assert_eq!(harness.service(2).tracked_sessions(), 0, "it does not lead");
    // Add two writes, a read that waits for them, and two more clients.
    harness.send(one.id, 3, set("/e", "y", -1));
    harness.send(one.id, 4, set("/f", "y", -1));
    harness.send(one.id, 5, Request::Ping);
    let connecting = [3, 4].map(|client| harness.handshake(2, client, connect_request()));
    let follower = harness.service(2);
    assert_eq!(
        (follower.unaccepted(), follower.pending_session_count()),
        (4, 2)
    );
    assert_eq!(stats(&harness, 2).outstanding, 3);
    let actual = |harness: &Harness, id: Id| -> ConnectionStats {
        let mut all = harness.service(2).connections();
        all.find(|connection| connection.id == id).unwrap()
    };
    let busy = actual(&harness, one.id);
    assert_eq!((busy.session, busy.outstanding), (Some(one.session), 3));
    assert_eq!(
        actual(&harness, connecting[0]).session,
        None,
        "it is not open"
    );
    deliver_all(&mut harness);
    assert_eq!(harness.service(2).unaccepted(), 0);
    assert_eq!(stats(&harness, LEADER).waiting_proposals, 4);
    harness.settle();
    assert_eq!(stats(&harness, LEADER).waiting_proposals, 0);
    assert_eq!(stats(&harness, 2).outstanding, 0);
    assert_eq!(harness.service(2).pending_session_count(), 0);
    assert_eq!(harness.service(LEADER).tracked_sessions(), 4);
    // A new leader tracks every session, even before any client activity.
    harness.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    assert_eq!(harness.service(LEADER).tracked_sessions(), 4);
}

#[test]
fn disconnected_clients_leave_no_state() {
    let mut harness = Harness::new(2);
    let clients = [1, 2].map(|client| harness.connect(2, client));
    // One client disconnects during its handshake.
    let hasty = harness.handshake(2, 3, connect_request());
    harness.at(2, |service, env| {
        service.on_client(env, hasty, ClientInput::Disconnected);
    });
    assert_eq!(harness.service(2).pending_session_count(), 0);
    for client in &clients {
        harness.send(client.id, 1, Request::CloseSession);
    }
    // Another client tries to resume a closed session.
    harness.settle();
    let late = harness.handshake(2, 4, clients[0].resumption());
    harness.settle();
    assert_eq!(harness.receive(late), rejection());
    harness.session_ticks(6);
    assert!(harness.service(LEADER).tree().sessions().is_empty());
    assert_eq!(harness.service(LEADER).tracked_sessions(), 0);
    assert_eq!(harness.service(2).connections().count(), 0);
}

#[test]
fn leader_does_not_track_local_sessions() {
    let mut harness = Harness::new(2);
    harness.servers.get_mut(&2).unwrap().0.local_sessions = true;
    let clients = [1, 2].map(|client| harness.connect(2, client));
    let mut known: Vec<_> = harness.service(2).local_sessions().ids().collect();
    known.sort();
    assert_eq!(known, [clients[0].session, clients[1].session]);
    assert_eq!(stats(&harness, 2).local_sessions, 2);
    let id = harness.handshake(2, 3, clients[0].resumption());
    harness.settle();
    assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(_)]);
    assert_eq!(harness.service(LEADER).tracked_sessions(), 0);
}

#[test]
fn end_of_a_serving_period_clears_all_client_state() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    assert!(harness.call(&client, 1, exists("/", true)).is_ok());
    harness.session_ticks(1);
    assert!(harness.call(&client, 2, Request::Ping).is_ok());
    harness.handshake(2, 2, connect_request());
    harness.servers.get_mut(&2).unwrap().0.local_sessions = true;
    harness.handshake(2, 3, connect_request());
    harness.at(2, |service, env| service.end(env));
    let ended = harness.service(2).clone();
    let fresh = Service::new(ended.tree.clone(), ended.applied);
    let expected = Service {
        // Keep the counters that must not repeat, and the state that does not belong to clients.
        period: ended.period,
        epoch: ended.epoch,
        last_transactions: ended.last_transactions.clone(),
        handshakes: ended.handshakes.clone(),
        clock: ended.clock.clone(),
        digests: ended.digests.clone(),
        ..fresh
    };
    assert_eq!(ended, expected);
}
