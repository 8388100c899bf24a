//! Tests of the send queues and of transfers.

use super::*;
use crate::peer::encoding::{Decoder, Frame, LARGE_FRAME_BYTES, Received, encode};
use crate::peer::transport::outgoing::{CONGESTED_BYTES, MAX_QUEUED_BYTES, WINDOW_BYTES};
use keepright_data::znode::{Lifetime, SessionId, Tree, Txn, TxnBody, acl};
use keepright_service::TreePayload;
use keepright_zab::{Difference, Entry, History, Lineage, Snapshot};
use std::sync::Arc;

const PEER: ServerId = ServerId(2);

fn entry(counter: u32, bytes: usize) -> Entry<Arc<Txn>> {
    let body = TxnBody::Create {
        path: format!("/{counter}"),
        data: vec![7; bytes].into(),
        acl: acl::open_unsafe(),
        lifetime: Lifetime::Persistent,
        parent_cversion: counter as i32,
    };
    with_body(counter, body)
}

fn with_body(counter: u32, body: TxnBody) -> Entry<Arc<Txn>> {
    let txn = Arc::new(Txn {
        session: SessionId(1),
        cxid: 1,
        time: 1,
        body,
        digest: None,
    });
    let zxid = Zxid::new(Epoch(1), counter);
    Entry { zxid, txn }
}

pub(super) fn proposal(counter: u32, bytes: usize) -> PeerMsg {
    PeerMsg::Zab(Message::Propose(keepright_zab::Proposal {
        epoch: Epoch(1),
        after: Zxid::ZERO,
        batch: entry(counter, bytes).into(),
        disks: None,
    }))
}

/// Returns a SNAP with one session, `count` znodes of 50 kB, and one transaction.
fn snapshot(count: u32) -> PeerMsg {
    let session = with_body(1, TxnBody::CreateSession { timeout_ms: 4000 });
    let mut state = Tree::default();
    for entry in [session]
        .into_iter()
        .chain((2..count + 2).map(|it| entry(it, 50_000)))
    {
        state.apply(entry.zxid, &entry.txn);
    }
    let zxid = state.last_zxid();
    let snapshot = Arc::new(Snapshot { zxid, state });
    let entries = vec![entry(count + 2, 9)];
    PeerMsg::Zab(Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(1),
        step: Difference::Snap { snapshot, entries },
        lineage: Lineage::default(),
    }))
}

/// Sends a long message from host 1 to host 2, and encodes all of it.
fn transfer(net: &mut Net, message: &PeerMsg) {
    transfer_from(net, 1, message);
}

fn transfer_from(net: &mut Net, host: u8, message: &PeerMsg) {
    net.host(host).max_encoded_chunks = 1000;
    net.send(host, PEER, message);
    for job in net.host(host).take_encodings() {
        job.run(|| ());
    }
}

#[test]
fn messages_arrive_in_order_despite_loss() {
    let mut net = Net::empty().connect();
    let messages = [proposal(1, 5000), ack(1), proposal(2, 0), ack(2)];
    net.drops = |from, _| from == 1;
    for message in &messages {
        net.send(1, PEER, message);
        net.run(5);
        net.drops = |_, _| false;
    }
    net.run(100);
    assert_eq!(net.messages(2), messages);
}

#[test]
fn message_arrives_although_its_connection_is_replaced() {
    let mut net = Net::empty().connect();
    net.drops = |from, to| (from, to) == (1, 2);
    net.send(1, ServerId(2), &ack(1));
    net.run(20);
    net.drops = |_, _| false;
    let now = net.now;
    net.transport(1).close_primary(now, ServerId(2));
    net.run(200);
    assert_eq!((net.messages(2), net.lost(1)), (vec![ack(1)], ids([])));
}

#[test]
fn message_follows_soon_after_a_long_outage_in_one_direction() {
    let mut net = Net::empty().connect();
    net.drops = |from, to| (from, to) == (1, 2);
    net.send(1, PEER, &proposal(1, 200_000));
    for counter in 2..32 {
        net.send(1, PEER, &proposal(counter, 1000));
        net.run(50);
    }
    net.drops = |_, _| false;
    net.send(1, PEER, &ack(1));
    // The retransmission timer has backed off, and would fire only after 800 ms.
    net.run(400);
    assert!(net.messages(2).contains(&ack(1)));
}

#[test]
fn transaction_in_transit_is_sent_once_and_congestion_lasts_until_it_is_acknowledged() {
    let mut net = Net::empty().connect();
    let [one, two] = [1, 2].map(|counter| proposal(counter, CONGESTED_BYTES / 2));
    net.drops = |from, _| from == 2;
    for (message, congested) in [(&one, ids([])), (&one, ids([])), (&two, ids([2]))] {
        net.send(1, PEER, message);
        net.run(20);
        assert_eq!(net.host(1).congested(), congested);
    }
    net.drops = |_, _| false;
    net.run(200);
    assert_eq!(net.transport(1).buffered_bytes(PEER), 0);
    net.send(1, PEER, &one);
    net.run(100);
    assert_eq!(net.messages(2), [one.clone(), two, one]);
}

#[test]
fn dead_connection_ends_its_congestion_long_before_its_timeout() {
    for is_transfer in [false, true] {
        let mut net = Net::empty().connect();
        if is_transfer {
            transfer(&mut net, &snapshot(100));
        } else {
            net.send(1, PEER, &proposal(1, 4 * CONGESTED_BYTES));
        }
        let carrier = (0..100).find_map(|_| {
            net.run(5);
            let full = net.in_transit.iter().filter(|it| it.2.len() > 1000);
            let mut full = full.filter(|it| [it.0, it.1].map(host_of) == [1, 2]);
            full.next().map(|it| [it.0, it.1])
        });
        // One end of each connection has a socket of its own.
        net.dead_socket = carrier.unwrap().into_iter().find(|it| it.port() != PORT);
        assert_eq!(net.host(1).congested(), ids([2]));
        net.run(1200);
        assert_eq!(net.lost(1), ids([]));
        assert_eq!(net.host(1).congested(), ids([]), "{is_transfer}");
    }
}

#[test]
fn full_queue_drops_transactions_but_lets_other_messages_pass() {
    let mut net = Net::empty().connect();
    for message in [proposal(1, MAX_QUEUED_BYTES), proposal(2, 0), ack(1)] {
        net.send(1, PEER, &message);
    }
    net.run(10);
    assert_eq!(net.messages(2), [ack(1)]);
    assert_eq!(net.transport(1).counters.dropped, 1);
}

#[test]
fn snapshot_is_overtaken_by_other_messages_and_a_repetition_is_not_progress() {
    let mut net = Net::empty().connect();
    let message = snapshot(10);
    for progress in [[ids([2]), ids([1])], [ids([]), ids([])]] {
        transfer(&mut net, &message);
        transfer(&mut net, &message);
        net.run(10);
        net.send(1, PEER, &proposal(99, 0));
        net.run(10);
        assert_eq!(net.host(1).congested(), ids([2]));
        assert_eq!(
            [1, 2].map(|it| net.hosts[&it].transferring(net.now)),
            progress
        );
        net.run(1300);
        assert!(net.messages(2) == [proposal(99, 0), message.clone()]);
        assert_eq!(net.host(1).congested(), ids([]));
    }
}

/// Interrupts a transfer from host 1 after most of it has arrived.
fn after_interrupted_transfer() -> Net {
    let mut net = Net::empty().connect();
    transfer(&mut net, &snapshot(100));
    while net.transport(1).buffered_bytes(PEER) > 1_000_000
        || net.host(1).congested().is_empty()
        || net.sent < 3000
    {
        net.run(5);
        assert!(net.messages(2).is_empty());
    }
    net.hosts.remove(&1);
    net.in_transit.clear();
    net.run(200);
    assert!(net.messages(2).is_empty());
    for _ in 0..10 {
        net.run(100);
        net.messages(3);
    }
    net
}

/// Returns the SNAP of a leader of `epoch`, and its history. The snapshot has 100 znodes of 50 kB and
/// `rewrites` later changes of them. The id of the first epoch has this `incarnation`.
fn rewritten(epoch: u32, rewrites: u32, incarnation: u64) -> (PeerMsg, History<TreePayload>) {
    let mut history = History::default();
    let mut state = Tree::default();
    for counter in 1..=100 + rewrites {
        let Entry { zxid, txn } = entry(counter, if counter <= 100 { 50_000 } else { 9 });
        state.apply(zxid, &txn);
        history.append(zxid, txn);
    }
    let zxid = state.last_zxid();
    history.compact(Snapshot { zxid, state }, 500, zxid);
    let first = keepright_zab::EpochRecord {
        epoch: zxid.epoch(),
        id: keepright_types::EpochId {
            leader: ServerId(1),
            incarnation,
        },
        after: Zxid::ZERO,
    };
    let message = PeerMsg::Zab(Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(epoch),
        step: history.whole(),
        lineage: Lineage::of(vec![first]),
    }));
    (message, history)
}

#[test]
fn new_leader_continues_the_snapshot_of_the_old_one_only_if_it_has_the_same_history() {
    for (incarnation, snapshot_counter) in [(7, 100), (8, 105)] {
        let mut net = Net::empty().connect();
        let (old, _) = rewritten(1, 0, 7);
        let (new, history) = rewritten(2, 5, incarnation);
        transfer(&mut net, &old);
        net.partners = ids([]);
        let mut arrived = Vec::new();
        for step in 0..400 {
            net.run(5);
            arrived.extend(net.messages(2));
            net.messages(3);
            if step == 200 {
                net.host(3).max_encoded_chunks = 1000;
                net.host(3).send(PEER, &new, &history);
                let jobs = net.host(3).take_encodings();
                jobs.into_iter().for_each(|job| job.run(|| ()));
            }
        }
        assert!(arrived[0] == old);
        let PeerMsg::Zab(Message::Sync(sync)) = &arrived[1] else {
            panic!("the second message is no Sync");
        };
        let adopted = History::default().apply(&sync.step, Zxid::ZERO).unwrap();
        assert_eq!(
            (sync.epoch, adopted.last_zxid()),
            (Epoch(2), history.last_zxid())
        );
        assert_eq!(adopted.snapshot().zxid.counter(), snapshot_counter);
        assert_eq!(
            adopted.snapshot().state.last_zxid().counter(),
            snapshot_counter
        );
    }
}

#[test]
fn another_peer_sends_only_the_chunks_that_an_interrupted_transfer_lacks() {
    let mut net = after_interrupted_transfer();
    let before = net.sent;
    transfer_from(&mut net, 3, &snapshot(102));
    net.run(500);
    assert!(net.messages(2) == [snapshot(102)]);
    assert!(net.sent - before < 2000, "{}", net.sent - before);
}

#[test]
fn transfer_that_omits_a_dropped_chunk_is_abandoned_and_can_be_repeated() {
    let mut net = after_interrupted_transfer();
    net.host(2).assembly = Default::default();
    for expected in [vec![], vec![snapshot(102)]] {
        transfer_from(&mut net, 3, &snapshot(102));
        let mut messages = Vec::new();
        for _ in 0..100 {
            net.run(10);
            messages.extend(net.messages(2));
            net.messages(3);
        }
        assert!(messages == expected);
    }
}

#[test]
fn stream_takes_one_window_of_a_transfer_at_a_time() {
    let mut net = Net::empty().connect();
    transfer(&mut net, &snapshot(200));
    net.run(5);
    assert_eq!(
        net.transport(1).buffered_bytes(PEER) >> 20,
        WINDOW_BYTES as usize >> 20
    );
}

#[test]
fn encoding_waits_for_the_stream_and_ends_when_the_receiver_cancels_it() {
    let mut net = Net::empty().connect();
    // The window and these chunks together are smaller than the snapshot.
    net.host(1).max_encoded_chunks = 2;
    net.send(1, PEER, &snapshot(200));
    let job = net.host(1).take_encodings().remove(0);
    let thread = std::thread::spawn(|| job.run(|| ()));
    while net.transport(1).buffered_bytes(PEER) < WINDOW_BYTES as usize {
        let now = net.now;
        net.host(1).transmit(now, ids([2]), |_| ());
        std::thread::yield_now();
    }
    assert!(!thread.is_finished());
    while !thread.is_finished() {
        net.run(5);
        net.messages(1);
        net.messages(2);
        net.host(2).assembly.cancel_snapshots_except(&ids([]));
    }
    net.run(200);
    net.messages(2);
    transfer(&mut net, &snapshot(1));
    net.run(200);
    assert!(net.messages(2) == [snapshot(1)]);
}

#[test]
fn status_neither_waits_for_a_backlog_nor_is_abandoned_with_it() {
    for partners in [ids([1, 2]), ids([])] {
        let mut net = Net::empty().connect();
        net.partners = partners;
        transfer(&mut net, &snapshot(20));
        net.send(1, PEER, &status(1, false));
        net.send(1, PEER, &proposal(1, 500_000));
        net.send(1, PEER, &status(2, false));
        net.run(10);
        assert!(net.messages(2) == [status(1, false), status(2, false)]);
    }
}

#[test]
fn repair_reaches_a_server_that_is_not_a_partner() {
    let PeerMsg::Zab(Message::Sync(sync)) = snapshot(3) else {
        unreachable!();
    };
    let response = PeerMsg::Zab(Message::RepairResponse(Box::new(
        keepright_zab::RepairResponse {
            accepted_epoch: sync.epoch,
            history: keepright_zab::StateSummary::default(),
            lineage: sync.lineage,
            has_all_promises: true,
            common: keepright_types::Zxid(1),
            step: Some(sync.step),
            has_more: false,
        },
    )));
    let mut net = Net::empty().connect();
    net.partners = ids([]);
    transfer(&mut net, &response);
    net.run(200);
    assert!(net.messages(2) == [response]);
}

fn message_of(received: Received) -> Option<PeerMsg> {
    match received.into_frame()? {
        Frame::Message(message) => Some(message),
        _ => None,
    }
}

#[test]
fn invalid_frame_does_not_affect_the_next_one() {
    let mut decoder = Decoder::default();
    let mut found = Vec::new();
    let unknown = vec![0, 0, 0, 1, 99];
    let truncated = vec![0, 0, 0, 1, 3];
    for byte in [unknown, truncated, encode(&ack(1)).unwrap()].concat() {
        decoder.buffer.push(byte);
        decoder.decode(|received| found.push(message_of(received)));
    }
    assert_eq!(found, [None, None, Some(ack(1))]);
}

#[test]
fn large_message_is_decoded_late_and_keeps_its_place() {
    let sent = [
        proposal(1, 1),
        proposal(2, 3 * LARGE_FRAME_BYTES),
        proposal(3, 1),
    ];
    let mut decoder = Decoder::default();
    let mut found = Vec::<Received>::new();
    let bytes = sent.each_ref().map(|it| encode(it).unwrap()).concat();
    for part in bytes.chunks(LARGE_FRAME_BYTES) {
        decoder.buffer.extend(part);
        decoder.decode(|received| found.push(received));
    }
    assert!(matches!(found[1], Received::Encoded(_)));

    let mut net = Net::empty().connect();
    for message in &sent {
        net.send(1, PEER, message);
    }
    net.run(2000);
    assert!(net.messages(2) == sent);
}

#[test]
fn batch_is_omitted_only_if_all_of_its_transactions_are_in_transit() {
    let batch = |(first, last): (u32, u32)| {
        let entries = (first..=last).map(|counter| entry(counter, 1)).collect();
        PeerMsg::Zab(Message::Propose(keepright_zab::Proposal {
            epoch: Epoch(1),
            after: entry(first - 1, 0).zxid,
            batch: keepright_zab::Batch::new(entries).unwrap(),
            disks: None,
        }))
    };
    let mut net = Net::empty().connect();
    for range in [(2, 3), (4, 5), (7, 8), (3, 4), (5, 7), (1, 2), (8, 9)] {
        net.send(1, PEER, &batch(range));
    }
    net.run(20);
    assert_eq!(
        net.messages(2),
        [(2, 3), (4, 5), (7, 8), (5, 7), (1, 2), (8, 9)].map(batch)
    );
}

#[cfg(target_os = "linux")]
#[test]
fn snapshot_that_was_corrupted_in_memory_is_rejected_and_reported() {
    use std::os::unix::fs::FileExt;
    // The first snapshot fits in one frame, and the second one is a transfer.
    for bytes in [10, 50_000] {
        let Entry { zxid, txn } = entry(1, bytes);
        let mut state = Tree::default();
        state.apply(zxid, &txn);
        let address = state.node("/1").unwrap().data.as_ptr() as u64;
        let snapshot = Arc::new(Snapshot { zxid, state });
        let entries = Vec::new();
        let message = PeerMsg::Zab(Message::Sync(keepright_zab::SyncStep {
            epoch: Epoch(1),
            step: Difference::Snap { snapshot, entries },
            lineage: Lineage::default(),
        }));
        let mut net = Net::empty().connect();
        let memory = std::fs::File::options()
            .write(true)
            .open("/proc/self/mem")
            .unwrap();
        for (byte, is_corrupt) in [(7, false), (6, true)] {
            memory.write_all_at(&[byte], address).unwrap();
            transfer(&mut net, &message);
            net.run(200);
            assert_eq!(net.messages(2).is_empty(), is_corrupt);
            assert_eq!(net.host(1).corruption().is_some(), is_corrupt);
            assert_eq!(
                net.host(2).undecodable,
                u64::from(is_corrupt && bytes == 10)
            );
        }
    }
}
