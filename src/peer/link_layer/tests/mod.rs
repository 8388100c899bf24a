//! Tests of the link layer's individual decisions. A whole ensemble recovers from most wrong
//! decisions, only later or at a higher cost, so ensemble tests would miss them.

mod fixture;

use super::*;
use crate::transport::links::HEARTBEAT_INTERVAL;
use fixture::*;
use types::quorum::Membership;

/// A size that must be encoded in the background.
const LONG: usize = 1 << 20;

#[test]
fn transaction_is_queued_once_and_a_long_queue_is_reported() {
    let mut fixture = Fixture::leading();
    fixture.send(&proposal(1, CONGESTED_BYTES / 2));
    fixture.send(&proposal(1, CONGESTED_BYTES / 2));
    assert_eq!(fixture.link_layer.congested(), ServerSet::EMPTY);
    fixture.send(&proposal(2, CONGESTED_BYTES / 2));
    assert_eq!(fixture.link_layer.congested(), ServerSet::of(PEER));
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
        assert_eq!(fixture.link_layer.congested(), ServerSet::of(PEER));
        if !is_of_use {
            fixture.leader().active = ServerSet::EMPTY;
        }
        let encoded = fixture.link_layer.take_encodings().remove(0).run();
        fixture.link_layer.on_encoded(fixture.now, encoded);
        fixture.sent();
        assert_eq!(fixture.link_layer.transport.queued(PEER) > 0, is_of_use);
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
