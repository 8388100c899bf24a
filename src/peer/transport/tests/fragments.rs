//! Tests of the sender and the receiver of fragmented messages, each in isolation.

use crate::transport::incoming::{Incoming, InvalidFragment};
use crate::transport::outgoing::Outgoing;
use crate::transport::wire::{self, MessageId};
use std::time::{Duration, Instant};

/// Returns the four-byte fragment of `message` with this index.
fn part_of(message: &[u8], id: u64, index: u32) -> wire::Fragment<'_> {
    wire::Fragment {
        id: MessageId(id),
        info: wire::MessageInfo {
            total: message.len() as u64,
            checksum: wire::checksum(message),
            chunk: 4,
        },
        index,
        bytes: &message[4 * index as usize..][..4],
    }
}

#[test]
fn halves_of_two_messages_with_one_id_are_not_joined() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    let (one, other) = (b"one half", b"an other");
    assert_eq!(incoming.on_fragment(now, &part_of(one, 7, 0)), Ok(None));
    assert_eq!(
        incoming.on_fragment(now, &part_of(other, 7, 1)),
        Err(InvalidFragment)
    );
    let reassembled = incoming.on_fragment(now, &part_of(one, 7, 1));
    assert_eq!(reassembled, Ok(Some(one.to_vec())));
}

#[test]
fn rejected_fragment_stores_nothing() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    for id in 0..100 {
        let info = wire::MessageInfo {
            total: u64::MAX,
            checksum: 0,
            chunk: 1 << 30,
        };
        let far = wire::Fragment {
            info,
            ..part_of(b"one half", id, 1)
        };
        assert_eq!(incoming.on_fragment(now, &far), Err(InvalidFragment));
    }
    assert_eq!(incoming.begun(), 0);
}

#[test]
fn message_with_a_wrong_checksum_is_dropped_but_acknowledged() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    let sent = part_of(b"one half", 7, 1);
    let corrupt = wire::Fragment {
        bytes: b"help",
        ..sent
    };
    assert_eq!(
        incoming.on_fragment(now, &part_of(b"one half", 7, 0)),
        Ok(None)
    );
    assert_eq!(incoming.on_fragment(now, &corrupt), Err(InvalidFragment));
    assert_eq!(incoming.incomplete(), 0);
    let (id, base, bits) = (sent.id, 2, Vec::new());
    assert_eq!(incoming.acks(), [wire::Ack { id, base, bits }]);
    // The correct fragment does not revive the message.
    assert_eq!(incoming.on_fragment(now, &sent), Ok(None));
}

#[test]
fn restarted_sender_with_smaller_ids_is_received_despite_old_fragments() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    let part = |id, index| part_of(b"partpart", id, index);
    // Many messages from before the restart are only half complete.
    for id in 0..200 {
        assert_eq!(incoming.on_fragment(now, &part(u64::MAX - id, 0)), Ok(None));
    }
    let later = now + Duration::from_millis(1);
    assert_eq!(incoming.on_fragment(later, &part(3, 0)), Ok(None));
    let reassembled = incoming.on_fragment(later, &part(3, 1));
    assert_eq!(reassembled, Ok(Some(b"partpart".to_vec())));
}

#[test]
fn the_latest_messages_are_remembered_and_the_latest_incomplete_ones_kept() {
    let mut now = Instant::now();
    let (mut complete, mut half) = (Incoming::default(), Incoming::default());
    let part = |id, index| part_of(b"partpart", id, index);
    let count = 10_000; // This exceeds both limits.
    for id in 0..count {
        now += Duration::from_micros(1);
        assert_eq!(half.on_fragment(now, &part(id, 0)), Ok(None));
        assert_eq!(complete.on_fragment(now, &part(id, 0)), Ok(None));
        assert!(
            complete
                .on_fragment(now, &part(id, 1))
                .is_ok_and(|m| m.is_some())
        );
    }
    // A late duplicate does not start a new message.
    assert_eq!(complete.on_fragment(now, &part(count - 1, 0)), Ok(None));
    assert_eq!(complete.incomplete(), 0);
    // The oldest ids are forgotten, so that memory stays bounded.
    assert_eq!(complete.on_fragment(now, &part(0, 0)), Ok(None));
    assert!(complete.incomplete() > 0);
    let last = half.on_fragment(now, &part(count - 1, 1));
    assert_eq!(last, Ok(Some(b"partpart".to_vec())));
}

#[test]
fn slow_message_is_kept_and_stalled_message_is_dropped() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let mut incoming = Incoming::default();
    let message = b"one quarter each";
    let part = |id, index| part_of(message, id, index);
    assert_eq!(incoming.on_fragment(start, &part(1, 0)), Ok(None));
    for (index, seconds) in [(0, 0), (1, 20), (2, 40)] {
        let reassembled = incoming.on_fragment(at(seconds), &part(2, index));
        assert_eq!(reassembled, Ok(None));
    }
    assert_eq!((incoming.begun(), incoming.incomplete()), (1, 12));
    let reassembled = incoming.on_fragment(at(60), &part(2, 3));
    assert_eq!(reassembled, Ok(Some(message.to_vec())));
}

/// Returns an acknowledgement of the first `base` fragments of message `id`.
fn ack_of(id: u64, base: u32) -> wire::Ack {
    let (id, bits) = (MessageId(id), Vec::new());
    wire::Ack { id, base, bits }
}

/// A transaction from an earlier epoch is sent again in the next one, with the same zxid but
/// different bytes.
#[test]
fn different_message_with_a_queued_tag_is_sent_too() {
    let now = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    for message in [b"one half", b"an other"] {
        outgoing.push(now, Some(1), message.to_vec());
    }
    let mut sent: Vec<u8> = Vec::new();
    outgoing.transmit(now, |fragment| sent.extend(fragment.bytes));
    assert_eq!(sent, b"one halfan other");
    outgoing.on_ack(now, &ack_of(7, 2));
    assert!(
        outgoing.is_in_flight(1),
        "the second message is still in flight"
    );
    outgoing.on_ack(now, &ack_of(8, 2));
    assert!(!outgoing.is_in_flight(1));
}

#[test]
fn duplicate_acknowledgement_is_not_progress() {
    let now = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    outgoing.push(now, None, b"one half".to_vec());
    outgoing.transmit(now, |_| ());
    outgoing.on_ack(now, &ack_of(7, 1));
    for seconds in 1..=10 {
        outgoing.on_ack(now + Duration::from_secs(seconds), &ack_of(7, 1));
    }
    assert_eq!(outgoing.progress(), Some(now));
    outgoing.transmit(now + Duration::from_secs(10), |_| ());
    assert_eq!(outgoing.dropped, 1, "the message must be abandoned");
}

/// Each round's fragments are acknowledged in reverse order, and the window must still double.
#[test]
fn reordering_does_not_count_as_loss() {
    const ROUND_TRIP: Duration = Duration::from_millis(20);
    let mut now = Instant::now();
    let mut outgoing = Outgoing::new(1000, 7);
    outgoing.push(now, None, vec![0; 100_000]);
    let mut rounds = Vec::new();
    while outgoing.queued() > 0 && rounds.len() < 50 {
        let mut count = 0;
        outgoing.transmit(now, |_| count += 1);
        now += ROUND_TRIP;
        let (base, mut bits) = (rounds.iter().sum::<usize>() as u32, vec![0; 16]);
        for index in (0..count).rev() {
            bits[index / 8] |= 1u8 << (index % 8);
            let (id, bits) = (MessageId(7), bits.clone());
            outgoing.on_ack(now, &wire::Ack { id, base, bits });
        }
        rounds.push(count);
    }
    assert_eq!(rounds, [4, 8, 16, 32, 40]);
}

#[test]
fn a_fragment_that_was_overtaken_is_sent_again_and_no_other() {
    const ROUND_TRIP: Duration = Duration::from_millis(20);
    let sending = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    outgoing.push(sending, None, (0..32).collect());
    let sent = |outgoing: &mut Outgoing, now| {
        let mut indices = Vec::new();
        outgoing.transmit(now, |fragment| indices.push(fragment.index));
        indices
    };
    let arrived = |bits| wire::Ack {
        bits: vec![bits],
        ..ack_of(7, 0)
    };
    assert_eq!(sent(&mut outgoing, sending), [0, 1, 2, 3]);
    let now = sending + ROUND_TRIP;
    outgoing.on_ack(now, &arrived(0b1110));
    assert_eq!(sent(&mut outgoing, now), [4, 5, 6, 7]);
    let now = now + ROUND_TRIP;
    outgoing.on_ack(now, &arrived(0b1_1110));
    assert_eq!(sent(&mut outgoing, now), [0]);
    outgoing.on_ack(now, &ack_of(7, 8));
    assert_eq!(sent(&mut outgoing, now), [0; 0]);
    assert!(outgoing.is_idle() && outgoing.queued() == 0);
    assert_eq!(outgoing.deadline(), None);
}

#[test]
fn timeout_of_a_message_starts_after_a_slow_predecessor() {
    let start = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    for length in [12, 8, 4] {
        outgoing.push(start, None, vec![0; length]);
    }
    outgoing.transmit(start, |_| ());
    let mut dropped_after = |seconds, ack| {
        let now = start + Duration::from_secs(seconds);
        outgoing.on_ack(now, &ack);
        outgoing.transmit(now, |_| ());
        outgoing.dropped
    };
    for (seconds, base) in [(6, 1), (12, 2), (18, 3)] {
        assert_eq!(dropped_after(seconds, ack_of(7, base)), 0);
    }
    // The delivery of a later message does not extend the timeout.
    assert_eq!(dropped_after(28, ack_of(9, 1)), 1);
}
