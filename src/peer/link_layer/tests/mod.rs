//! Tests of the link layer's individual decisions. A whole ensemble recovers from most wrong
//! decisions, only later or at a higher cost, so ensemble tests would miss them.

mod fixture;

use super::*;
use crate::transport::Request;
use crate::transport::links::HEARTBEAT_INTERVAL;
use fixture::*;
use service::requests::forward::{Forward, StreamId};
use types::quorum::Membership;
use types::{Epoch, Zxid};
use zab::{History, Snapshot};

/// The size that fills a peer's queue, and a size that must be encoded in the background.
const FULL: usize = 16 << 20;
const LONG: usize = 1 << 20;

/// Returns whether the filter passes a message when it is new, and when it is a retransmission.
fn passes(fixture: &Fixture, message: &PeerMsg) -> [bool; 2] {
    let (send_filter, transport) = (
        &fixture.link_layer.send_filter,
        &fixture.link_layer.transport,
    );
    [false, true].map(|is_retransmission| {
        send_filter.passes(
            &fixture.state(),
            transport,
            PEER,
            message,
            is_retransmission,
        )
    })
}

#[test]
fn busy_peer_gets_no_retransmissions_and_full_queue_gets_no_long_messages() {
    let forward = PeerMsg::Forward(Forward {
        stream: StreamId::default(),
        began: EPOCH,
        first: 1,
        writes: Vec::new(),
    });
    for (queued, first, again) in [(0, true, true), (LARGE, true, false), (FULL, false, false)] {
        let mut fixture = Fixture::leading();
        fixture.occupy(queued);
        assert_eq!(passes(&fixture, &forward), [first, again]);
        assert_eq!(passes(&fixture, &proposal(1, 0)), [first, again]);
        assert_eq!(passes(&fixture, &sync(0)), [first, first]);
    }
}

#[test]
fn proposal_is_not_sent_while_in_flight_or_to_an_inactive_learner() {
    let mut fixture = Fixture::leading();
    fixture.send(&proposal(1, LARGE));
    assert_eq!(passes(&fixture, &proposal(1, LARGE)), [false, false]);
    fixture.leader().active = ServerSet::EMPTY;
    fixture.send(&proposal(2, 0));
    assert_eq!(fixture.sent(), []);
}

#[test]
fn proposals_are_retransmitted_only_to_a_learner_without_progress() {
    let mut fixture = Fixture::leading();
    for _ in 0..2 {
        fixture.acked().insert(PEER, zxid(1));
        assert_eq!(passes(&fixture, &proposal(2, 0)), [true, false]);
        fixture.link_layer.on_repeated(&fixture.state());
        assert_eq!(passes(&fixture, &proposal(2, 0)), [true, true]);
        fixture.acked().clear();
        assert_eq!(passes(&fixture, &proposal(2, 0)), [true, true]);
        fixture.link_layer.on_repeated(&fixture.state());
    }
}

#[test]
fn rejoining_learner_is_relevant_until_it_has_acknowledged_and_is_inactive() {
    let is_unrelated = |fixture: &Fixture, peer| {
        fixture
            .link_layer
            .send_filter
            .is_unrelated(&fixture.state(), peer)
    };
    for report in [follower_info(), ack_epoch()] {
        let mut fixture = Fixture::leading();
        fixture.deliver(&report);
        assert!(!is_unrelated(&fixture, PEER));
        fixture.leader().active = ServerSet::EMPTY;
        assert!(is_unrelated(&fixture, PEER));
        fixture.deliver(&report);
        assert!(!is_unrelated(&fixture, PEER));
        fixture.deliver(&ack(EPOCH));
        assert!(is_unrelated(&fixture, PEER));
    }
    let fixture = Fixture::following();
    assert!(!is_unrelated(&fixture, PEER) && is_unrelated(&fixture, OTHER));
}

fn accepted(through: u64) -> PeerMsg {
    let stream = StreamId::default();
    PeerMsg::Accepted { stream, through }
}

/// Requests transactions 2 to 4 from a leader that has five, of which the second is large. Returns
/// the counters of those that it sends.
fn retransmitted(change: impl FnOnce(&mut Fixture, &mut Request)) -> Vec<u32> {
    let mut fixture = Fixture::leading();
    for (counter, bytes) in (1..).zip([0, LARGE, 0, 0, 0]) {
        fixture.append(counter, bytes);
    }
    fixture.acked().insert(PEER, zxid(1));
    let mut request = Request {
        epoch: EPOCH,
        after: zxid(1),
        through: zxid(4),
        window_bytes: 1000,
    };
    change(&mut fixture, &mut request);
    fixture.peer.request_retransmission(ME, request);
    fixture.receive();
    fixture.send(&accepted(1));
    let sent = fixture.sent();
    assert_eq!(
        sent[0],
        accepted(1),
        "retransmissions must not crowd it out"
    );
    assert_eq!(fixture.link_layer.transport.counters().dropped, 0);
    let tags = sent.iter().filter_map(send_filter::tag);
    tags.map(|tag| Zxid(tag).counter()).collect()
}

#[test]
fn retransmission_is_limited_by_window_and_queue() {
    assert_eq!(retransmitted(|_, _| ()), [3, 4, 2]);
    assert_eq!(retransmitted(|_, request| request.window_bytes = 1), [3, 2]);
    assert_eq!(
        retransmitted(|fixture, _| fixture.send(&proposal(3, LARGE))),
        [4, 3, 2]
    );
    assert!(retransmitted(|fixture, _| fixture.occupy(FULL)).is_empty());
}

#[test]
fn only_sent_and_retained_transactions_are_retransmitted() {
    assert!(retransmitted(|_, request| request.epoch = Epoch(1)).is_empty());
    assert!(retransmitted(|_, request| request.after = Zxid::ZERO).is_empty());
    assert!(retransmitted(|fixture, _| fixture.leader().active = ServerSet::EMPTY).is_empty());
    let compacted = retransmitted(|fixture, _| {
        let (zxid, state) = (zxid(2), Default::default());
        fixture.storage.history = History::from_snapshot(Snapshot { zxid, state });
        fixture.append(3, 0);
    });
    assert!(compacted.is_empty());
}

#[test]
fn only_the_last_and_duplicate_accepted_messages_are_sent() {
    let mut fixture = Fixture::leading();
    for through in [1, 2, 2, 3] {
        fixture.send(&accepted(through));
    }
    assert_eq!(fixture.sent(), [2, 3].map(accepted));
}

#[test]
fn one_long_message_at_a_time_is_encoded_in_the_background_and_sent_if_relevant() {
    for is_of_use in [true, false] {
        let mut fixture = Fixture::leading();
        for message in [sync(0), sync(LONG), sync(0), proposal(2, 0)] {
            fixture.send(&message);
        }
        assert_eq!(fixture.sent(), [sync(0), proposal(2, 0)]);
        assert!(fixture.link_layer.transferring(fixture.now).contains(PEER));
        if !is_of_use {
            fixture.leader().active = ServerSet::EMPTY;
        }
        let encoded = fixture.link_layer.take_encodings().remove(0).run();
        fixture
            .link_layer
            .on_encoded(fixture.now, &fixture.state(), encoded);
        assert_eq!(fixture.link_layer.transport.queued(PEER) > 0, is_of_use);
        assert!(!fixture.link_layer.transferring(fixture.now).contains(PEER));
    }
}

#[test]
fn undecodable_message_is_counted_and_a_valid_one_wakes_the_loop() {
    let mut fixture = Fixture::leading();
    for (bytes, undecodable) in [(vec![99], 1), (encoding::encode(&ack(EPOCH)).unwrap(), 0)] {
        fixture.peer.send(fixture.now, ME, None, bytes);
        fixture.receive();
        assert_eq!(fixture.link_layer.take_undecodable(), undecodable);
        assert_eq!(fixture.is_ready(), undecodable == 0);
    }
}

#[test]
fn gap_is_requested_and_buffered_messages_need_credit() {
    let mut fixture = Fixture::following();
    fixture.link_layer.credit = 1;
    assert!(fixture.deliver(&proposal(2, 0)).is_none());
    assert_eq!(fixture.link_layer.credit, 0);
    assert!(
        fixture.deliver(&sync(0)).is_some(),
        "a message that has just arrived needs no credit"
    );
    for requests in [0, 1] {
        fixture.now += HEARTBEAT_INTERVAL;
        fixture.sent();
        assert_eq!(fixture.peer.take_requests().len(), requests);
    }
    fixture.append(1, 0);
    assert!(fixture.is_ready());
    assert!(matches!(fixture.arrival(), Some(Arrival::Message(PEER, _))));
}

#[test]
fn links_are_reported_once_all_voters_are_up_or_the_timeout_has_passed() {
    let mut fixture = Fixture::leading();
    fixture.receive();
    assert!(fixture.arrival().is_none());
    fixture.zab.config.membership = Membership::majority([ME, PEER].into_iter().collect());
    assert!(matches!(fixture.arrival(), Some(Arrival::Links(_))));
    let mut fixture = Fixture::leading();
    while !fixture.link_layer.transport.links.are_known() {
        assert!(fixture.arrival().is_none());
        fixture.now += HEARTBEAT_INTERVAL;
        fixture.sent();
    }
    assert!(matches!(fixture.arrival(), Some(Arrival::Links(_))));
}

#[test]
fn lost_link_is_reported_immediately_if_the_actor_knows_its_links() {
    let mut fixture = Fixture::following();
    fixture.receive();
    fixture.link_layer.transport.links.on_port_closed(PEER);
    assert!(!fixture.is_ready());
    fixture.links = Some(ServerSet::of(PEER));
    assert!(fixture.is_ready());
    assert!(matches!(fixture.arrival(), Some(Arrival::Links(up)) if up.is_empty()));
    fixture.links = Some(ServerSet::EMPTY);
    
    assert!(!fixture.is_ready());
}

#[test]
fn peer_is_transferring_while_its_message_is_encoded_or_arrives() {
    let mut fixture = Fixture::following();
    let transferring = |fixture: &Fixture| fixture.link_layer.transferring(fixture.now);
    fixture.deliver(&sync(0));
    assert_eq!(transferring(&fixture), ServerSet::EMPTY);
    fixture.deliver(&sync(LARGE));
    assert_eq!(transferring(&fixture), ServerSet::of(PEER));
    fixture.now += TRANSFER_WINDOW;
    assert_eq!(transferring(&fixture), ServerSet::EMPTY);
    fixture.link_layer.waiting.insert(OTHER);
    assert_eq!(transferring(&fixture), ServerSet::of(OTHER));
}
