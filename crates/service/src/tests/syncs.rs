//! Tests of the rounds for which syncs and quorum reads wait.

use super::*;

/// Returns the xid and the zxid counter of each response that a client has received.
fn responses(harness: &mut Harness, client: &Client) -> Vec<(i32, u32)> {
    let header = |output| match output {
        ClientOutput::Reply { reply, .. } => (reply.xid, reply.zxid.counter()),
        other => panic!("{other:?}"),
    };
    harness.receive(client.id).into_iter().map(header).collect()
}

fn give_index(harness: &mut Harness, round: u64, counter: u32) {
    let index = Zxid::new(Epoch(1), counter);
    harness.at(2, |service, env| service.on_read_index(env, round, index));
}

#[test]
fn index_completes_its_round_and_the_earlier_ones() {
    let mut harness = Harness::new(3);
    let one = harness.connect(2, 1);
    let two = harness.connect(2, 2);
    for (config, _) in harness.servers.values_mut() {
        config.reads_through_quorum = true;
    }
    harness.send(one.id, 1, sync("/"));
    harness.send(one.id, 2, exists("/", false));
    harness.send(two.id, 1, get("/", false));
    give_index(&mut harness, 4, 2);
    assert_eq!(responses(&mut harness, &one), [], "round 4 has not begun");
    for _ in 0..2 {
        give_index(&mut harness, 1, 2);
    }
    assert_eq!(responses(&mut harness, &one), [(1, 2)]);
    assert_eq!(responses(&mut harness, &two), []);
    give_index(&mut harness, 3, 2);
    assert_eq!(responses(&mut harness, &one), [(2, 2)]);
    assert_eq!(responses(&mut harness, &two), [(1, 2)]);
    assert_eq!(harness.service(2).awaited_round(), None);
    assert!(harness.in_flight.is_empty(), "no write was forwarded");
}

#[test]
fn sync_waits_until_its_index_is_applied() {
    let mut harness = Harness::new(3);
    let reader = harness.connect(2, 1);
    let writer = harness.connect(1, 2);
    harness.send(writer.id, 1, create("/a", CreateMode::Persistent));
    harness.send(reader.id, 1, sync("/"));
    give_index(&mut harness, 1, 3);
    assert_eq!(responses(&mut harness, &reader), []);
    harness.settle();
    assert_eq!(responses(&mut harness, &reader), [(1, 3)]);
}

#[test]
fn sync_completes_before_a_later_write_of_its_client() {
    let mut harness = Harness::new(3);
    let client = harness.connect(2, 1);
    harness.send(client.id, 1, sync("/"));
    harness.send(client.id, 2, exists("/a", false));
    harness.send(client.id, 3, create("/a", CreateMode::Persistent));
    let (from, to, forward) = harness.in_flight.pop_front().unwrap();
    harness.deliver(from, to, forward);
    harness.settle();
    assert_eq!(responses(&mut harness, &client), [(1, 1), (2, 1), (3, 2)]);
}
