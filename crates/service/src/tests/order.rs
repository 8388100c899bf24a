//! Tests of the order of requests, responses and forwarded writes.

use super::*;
use std::assert_matches;

#[test]
fn responses_are_sent_in_request_order() {
    for sid in [1, 2] {
        let mut harness = Harness::new(2);
        let client = harness.connect(sid, 1);
        harness.commits = false;
        harness.send(client.id, 1, exists("/a", false));
        harness.send(client.id, 2, create("/a", CreateMode::Persistent));
        harness.send(client.id, 3, get("/a", false));
        harness.send(client.id, 4, Request::Ping);
        harness.send(client.id, 5, set("/a", "y", 0));
        harness.send(client.id, 6, Request::Unimplemented(106));
        harness.settle();
        assert_eq!(
            harness.receive(client.id),
            [client.reply(1, 1, Err(ErrorCode::NoNode))]
        );
        harness.commits = true;
        harness.settle();
        let received = harness.receive(client.id);
        let xids: Vec<i32> = received
            .iter()
            .map(|output| match output {
                ClientOutput::Reply { reply, .. } => reply.xid,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(xids, [2, 3, 4, 5, 6]);
        let ClientOutput::Reply { reply, .. } = &received[1] else {
            panic!("{received:?}");
        };
        assert_matches!(&reply.result, Ok(Response::Data(data, _)) if data[..] == *b"x");
        assert_eq!(
            received[4],
            client.reply(6, 3, Err(ErrorCode::Unimplemented))
        );
    }
}

#[test]
fn leader_rejects_a_stream_from_before_its_leadership() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.send(
        client.id,
        1,
        create("/n-", CreateMode::PersistentSequential),
    );
    let forward = harness.in_flight.front().unwrap().clone();
    harness.settle();
    assert_eq!(
        harness.receive(client.id),
        [client.reply(1, 2, path("/n-0000000000"))]
    );
    // The leader is re-elected before the follower notices, and a duplicate arrives.
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(2), std::iter::empty());
    });
    // The follower ends its stream only when the next one can be accepted.
    for (epoch, serves) in [(1, true), (2, false)] {
        harness.at(2, |service, _| service.epoch = Epoch(epoch));
        harness.in_flight.push_back(forward.clone());
        harness.settle();
        assert_eq!(harness.log.len(), 2, "the write is in the log once");
        assert_eq!(harness.receive(client.id), []);
        assert_eq!(harness.service(2).is_serving(), serves);
    }
}

#[test]
fn writes_are_validated_against_uncommitted_proposals() {
    let mut harness = Harness::new(2);
    let one = harness.connect(1, 1);
    let two = harness.connect(2, 2);
    harness.commits = false;
    harness.send(one.id, 1, create("/a", CreateMode::Persistent));
    harness.settle();
    harness.send(two.id, 1, create("/a", CreateMode::Persistent));
    harness.send(two.id, 2, create("/a/b", CreateMode::Persistent));
    harness.settle();
    harness.commits = true;
    harness.settle();
    assert_eq!(
        harness.receive(two.id),
        [
            two.reply(1, 4, Err(ErrorCode::NodeExists)),
            two.reply(2, 5, path("/a/b"))
        ]
    );
}

#[test]
fn lost_forward_is_retransmitted() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    harness.send(client.id, 1, create("/a", CreateMode::Persistent));
    harness.send(client.id, 2, create("/b", CreateMode::Persistent));
    harness.in_flight.pop_front();
    harness.settle();
    assert_eq!(harness.receive(client.id), []);
    // The first write of the stream has opened the session.
    let stream = harness.service(2).stream().unwrap();
    assert_eq!(
        harness.service(2).forwarded_in_flight(),
        Some((stream, 2, 4))
    );
    harness.at(2, |service, env| service.on_retransmit_timeout(env));
    harness.settle();
    assert_eq!(
        harness.receive(client.id),
        [
            client.reply(1, 2, path("/a")),
            client.reply(2, 3, path("/b"))
        ]
    );
    harness.at(2, |service, env| service.on_retransmit_timeout(env));
    assert!(harness.in_flight.is_empty(), "everything is accepted");
}

#[test]
fn requests_during_the_handshake_are_handled_after_it_in_order() {
    for (result, is_known) in [
        (Ok(Response::Empty), true),
        (Err(ErrorCode::AuthFailed), false),
    ] {
        let mut harness = Harness::new(2);
        let id = harness.handshake(2, 1, connect_request());
        harness.send(id, 0, exists("/a", false));
        harness.send_auth_result(id, Vec::new(), result);
        harness.send(id, 1, create("/a", CreateMode::Persistent));
        harness.send(id, 2, exists("/a", false));
        assert_eq!(harness.receive(id), []);
        harness.settle();
        let received = harness.receive(id);
        assert_matches!(&received[0], ClientOutput::Connected(_));
        let xids = received.iter().filter_map(|output| match output {
            ClientOutput::Reply { reply, .. } => Some(reply.xid),
            _ => None,
        });
        if is_known {
            assert_eq!(xids.collect::<Vec<_>>(), [0, -4, 1, 2]);
        } else {
            assert_eq!(xids.collect::<Vec<_>>(), [0, -4]);
            assert_eq!(received.last(), Some(&ClientOutput::Close));
        }
    }
}

#[test]
fn retransmission_timer_starts_with_the_first_pending_write() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let set = |harness: &Harness| harness.retransmit_timers.get(&2).copied().unwrap_or(0);
    let before = set(&harness);
    for xid in 1..4 {
        harness.send(
            client.id,
            xid,
            create("/n-", CreateMode::PersistentSequential),
        );
    }
    assert_eq!(
        set(&harness),
        before + 1,
        "later writes do not restart the timer"
    );
    harness.in_flight.clear();
    harness.at(2, |service, env| service.on_retransmit_timeout(env));
    assert_eq!(set(&harness), before + 2, "the network may lose them again");
    harness.settle();
    harness.at(2, |service, env| service.on_retransmit_timeout(env));
    assert_eq!(set(&harness), before + 2, "everything is accepted");
}

#[test]
fn writes_beyond_the_window_are_sent_without_a_timer() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    let count = crate::forwarding::WINDOW_WRITES as i32 + 10;
    for xid in 1..=count {
        harness.send(client.id, xid, set("/", "x", -1));
    }
    harness.settle();
    assert_eq!(harness.receive(client.id).len(), count as usize);
}

#[test]
fn late_acknowledgement_of_an_earlier_stream_is_ignored() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    assert!(harness.call(&client, 1, set("/", "x", -1)).is_ok());
    let earlier = harness.service(2).stream().unwrap();
    harness.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1));
    });
    assert_ne!(harness.service(2).stream(), Some(earlier));
    // The first write of the new stream is lost, and an acknowledgement for the old stream arrives
    // late.
    let id = harness.handshake(2, 2, connect_request());
    harness.in_flight.clear();
    let late = PeerMsg::Accepted {
        stream: earlier,
        through: 2,
    };
    harness.deliver(LEADER, 2, late);
    harness.at(2, |service, env| service.on_retransmit_timeout(env));
    harness.settle();
    assert_matches!(&harness.receive(id)[..], [ClientOutput::Connected(_)]);
}
