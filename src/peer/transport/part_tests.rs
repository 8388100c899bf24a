//! Messages in fragments, one end at a time: what is kept, answered and given up.

use super::incoming::Incoming;
use super::outgoing::Outgoing;
use super::wire::{self, MessageId};
use std::time::{Duration, Instant};

/// Four bytes of a message.
fn part_of(message: &[u8], id: u64, index: u32) -> wire::Fragment<'_> {
    wire::Fragment {
        id: MessageId(id),
        whole: wire::Whole {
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
    assert_eq!(incoming.on_fragment(now, &part_of(other, 7, 1)), Err(()));
    let whole = incoming.on_fragment(now, &part_of(one, 7, 1));
    assert_eq!(whole, Ok(Some(one.to_vec())));
}

#[test]
fn of_a_fragment_that_is_refused_nothing_is_kept() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    for id in 0..100 {
        let whole = wire::Whole {
            total: u64::MAX,
            checksum: 0,
            chunk: 1 << 30,
        };
        let far = wire::Fragment {
            whole,
            ..part_of(b"one half", id, 1)
        };
        assert_eq!(incoming.on_fragment(now, &far), Err(()));
    }
    assert_eq!(incoming.begun(), 0);
}

#[test]
fn a_message_that_is_not_what_was_sent_is_lost_and_its_sender_goes_on() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    let sent = part_of(b"one half", 7, 1);
    let damaged = wire::Fragment {
        bytes: b"help",
        ..sent
    };
    assert_eq!(
        incoming.on_fragment(now, &part_of(b"one half", 7, 0)),
        Ok(None)
    );
    assert_eq!(incoming.on_fragment(now, &damaged), Err(()));
    assert_eq!(incoming.incomplete(), 0);
    let (id, base, bits) = (sent.id, 2, Vec::new());
    assert_eq!(incoming.acks(), [wire::Ack { id, base, bits }]);
    // It is not handed on later either.
    assert_eq!(incoming.on_fragment(now, &sent), Ok(None));
}

#[test]
fn a_sender_whose_numbers_are_smaller_than_before_is_understood_beside_what_is_left_of_then() {
    let now = Instant::now();
    let mut incoming = Incoming::default();
    let part = |id, index| part_of(b"partpart", id, index);
    // Of many messages of an earlier life only a half has come.
    for id in 0..200 {
        assert_eq!(incoming.on_fragment(now, &part(u64::MAX - id, 0)), Ok(None));
    }
    let later = now + Duration::from_millis(1);
    assert_eq!(incoming.on_fragment(later, &part(3, 0)), Ok(None));
    let whole = incoming.on_fragment(later, &part(3, 1));
    assert_eq!(whole, Ok(Some(b"partpart".to_vec())));
}

#[test]
fn the_latest_messages_are_remembered_and_the_latest_incomplete_ones_kept() {
    let mut now = Instant::now();
    let (mut whole, mut half) = (Incoming::default(), Incoming::default());
    let part = |id, index| part_of(b"partpart", id, index);
    let count = 10_000; // More than there is room for.
    for id in 0..count {
        now += Duration::from_micros(1);
        assert_eq!(half.on_fragment(now, &part(id, 0)), Ok(None));
        assert_eq!(whole.on_fragment(now, &part(id, 0)), Ok(None));
        assert!(
            whole
                .on_fragment(now, &part(id, 1))
                .is_ok_and(|m| m.is_some())
        );
    }
    // A copy that comes late is no new message.
    assert_eq!(whole.on_fragment(now, &part(count - 1, 0)), Ok(None));
    assert_eq!(whole.incomplete(), 0);
    // The first ones are forgotten, or they would fill the memory.
    assert_eq!(whole.on_fragment(now, &part(0, 0)), Ok(None));
    assert!(whole.incomplete() > 0);
    let last = half.on_fragment(now, &part(count - 1, 1));
    assert_eq!(last, Ok(Some(b"partpart".to_vec())));
}

#[test]
fn a_message_that_gets_on_is_kept_however_long_it_takes_and_one_that_does_not_is_forgotten() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let mut incoming = Incoming::default();
    let message = b"one quarter each";
    let part = |id, index| part_of(message, id, index);
    assert_eq!(incoming.on_fragment(start, &part(1, 0)), Ok(None));
    for (index, seconds) in [(0, 0), (1, 20), (2, 40)] {
        let whole = incoming.on_fragment(at(seconds), &part(2, index));
        assert_eq!(whole, Ok(None));
    }
    assert_eq!((incoming.begun(), incoming.incomplete()), (1, 12));
    let whole = incoming.on_fragment(at(60), &part(2, 3));
    assert_eq!(whole, Ok(Some(message.to_vec())));
}

/// The answer to a message, by its id, of which so many fragments are there.
fn answer(id: u64, base: u32) -> wire::Ack {
    let (id, bits) = (MessageId(id), Vec::new());
    wire::Ack { id, base, bits }
}

/// A transaction of an earlier epoch is sent again in the next one, with the same zxid and other bytes.
#[test]
fn another_message_under_the_name_of_one_that_waits_is_sent_as_well() {
    let now = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    for message in [b"one half", b"an other"] {
        outgoing.push(now, Some(1), message.to_vec());
    }
    let mut sent: Vec<u8> = Vec::new();
    outgoing.transmit(now, |fragment| sent.extend(fragment.bytes));
    assert_eq!(sent, b"one halfan other");
    outgoing.on_ack(now, &answer(7, 2));
    assert!(outgoing.carries(1), "the second one is on its way");
    outgoing.on_ack(now, &answer(8, 2));
    assert!(!outgoing.carries(1));
}

#[test]
fn an_answer_that_comes_again_is_no_progress() {
    let now = Instant::now();
    let mut outgoing = Outgoing::new(4, 7);
    outgoing.push(now, None, b"one half".to_vec());
    outgoing.transmit(now, |_| ());
    outgoing.on_ack(now, &answer(7, 1));
    for seconds in 1..=10 {
        outgoing.on_ack(now + Duration::from_secs(seconds), &answer(7, 1));
    }
    assert_eq!(outgoing.progress(), Some(now));
    outgoing.transmit(now + Duration::from_secs(10), |_| ());
    assert_eq!(outgoing.dropped, 1, "it is given up");
}

/// Networks change the order of datagrams a little. Here each answer comes before those to what was sent earlier, and the window doubles all the same.
#[test]
fn what_comes_in_another_order_does_not_count_as_lost() {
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
        ..answer(7, 0)
    };
    assert_eq!(sent(&mut outgoing, sending), [0, 1, 2, 3]);
    let now = sending + ROUND_TRIP;
    outgoing.on_ack(now, &arrived(0b1110));
    assert_eq!(sent(&mut outgoing, now), [4, 5, 6, 7]);
    let now = now + ROUND_TRIP;
    outgoing.on_ack(now, &arrived(0b1_1110));
    assert_eq!(sent(&mut outgoing, now), [0]);
    outgoing.on_ack(now, &answer(7, 8));
    assert_eq!(sent(&mut outgoing, now), [0; 0]);
    assert!(outgoing.is_idle() && outgoing.queued() == 0);
    assert_eq!(outgoing.deadline(), None);
}

#[test]
fn a_message_that_has_waited_for_a_slow_one_has_its_own_time() {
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
        assert_eq!(dropped_after(seconds, answer(7, base)), 0);
    }
    // That a later one arrives gives it no more time.
    assert_eq!(dropped_after(28, answer(9, 1)), 1);
}
