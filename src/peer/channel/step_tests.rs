//! Handshakes flight by flight, and each of their times. Where both servers begin one, each hides the mistakes of the other.

use super::*;
use rustls::crypto::{GetRandomFailed, SecureRandom};
use std::io::Write;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);
const MOMENT: Duration = Duration::from_millis(1);

fn address() -> SocketAddr {
    ([10, 0, 0, 1], 1).into()
}

fn servers() -> (Channels, Channels, Instant) {
    let server = |own| Channels::new(own, Identity::for_tests(), false);
    (server(ONE), server(TWO), Instant::now())
}

impl Channels {
    fn other(&self) -> ServerId {
        if self.own == ONE { TWO } else { ONE }
    }

    /// What it says with a beat. With a secret key each flight is one datagram.
    fn says(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.beat(now, [(self.other(), address())].into_iter());
        Some(self.take_outbox().pop()?.1)
    }

    fn answer(&mut self, now: Instant, flight: &[u8]) -> Option<Vec<u8>> {
        self.open(now, address(), flight, &mut Vec::new());
        Some(self.take_outbox().pop()?.1)
    }

    /// Begins a handshake, and gives its third flight.
    fn proof_for(&mut self, now: Instant, other: &mut Self) -> Vec<u8> {
        self.begin(now, other.own, address());
        let second = other.answer(now, &self.take_outbox()[0].1).unwrap();
        self.answer(now, &second).unwrap()
    }

    fn hello(&self) -> Vec<u8> {
        let (sealer, mut sealed) = (self.sealer(self.other()), Vec::new());
        sealer.unwrap().unwrap().seal(b"hello", &mut sealed);
        sealed
    }

    fn hears(&mut self, now: Instant, hello: &[u8]) -> bool {
        self.open(now, address(), hello, &mut Vec::new()) == Opened::From(self.other())
    }

    fn complained(&self) -> Option<Instant> {
        self.lines.get(&self.other())?.complained
    }
}

fn shake_hands(one: &mut Channels, two: &mut Channels, now: Instant) {
    let credentials = one.proof_for(now, two);
    two.answer(now, &credentials);
    assert!(one.hears(now, &two.hello()));
}

fn linked() -> (Channels, Channels, Instant) {
    let (mut one, mut two, now) = servers();
    shake_hands(&mut one, &mut two, now);
    (one, two, now)
}

/// A flight with one byte changed.
fn changed(flight: &[u8], at: usize, byte: u8) -> Vec<u8> {
    [&flight[..at], &[byte], &flight[at + 1..]].concat()
}

#[test]
fn a_flight_is_repeated_and_answered_alike_until_patience_ends() {
    let (mut one, mut two, now) = servers();
    let first = one.says(now).unwrap();
    assert!(one.sealer(TWO).is_err());
    assert_eq!(one.says(now + REPEAT), Some(first.clone()));
    assert_eq!(one.says(now + REPEAT + MOMENT), None);
    assert_ne!(one.says(now + PATIENCE).unwrap(), first);
    let second = two.answer(now, &first);
    for (later, is_same) in [(now + REPEAT, true), (now + PATIENCE, false)] {
        two.says(later);
        assert_eq!(two.answer(later, &first) == second, is_same);
    }
}

#[test]
fn an_answer_counts_once_and_only_for_its_own_attempt() {
    let (mut one, mut two, now) = servers();
    let mut answer = |now| two.answer(now, &one.says(now).unwrap()).unwrap();
    let (late, second) = (answer(now), answer(now + PATIENCE));
    let now = now + PATIENCE + REPEAT;
    assert_eq!(one.answer(now, &late), None);
    assert!(one.answer(now, &second).is_some());
    assert_eq!(one.answer(now, &second), None);
    assert_eq!((one.says(now), one.complained()), (None, None));
}

#[test]
fn a_flight_that_names_other_servers_is_ignored() {
    let (mut one, mut two, now) = servers();
    let (initiator, responder) = (3, 4); // Where a flight has their ids.
    let first = one.says(now).unwrap();
    assert_eq!(two.answer(now, &changed(&first, initiator, 2)), None);
    assert_eq!(two.answer(now, &changed(&first, responder, 3)), None);
    let second = two.answer(now, &first).unwrap();
    assert_eq!(one.answer(now, &changed(&second, initiator, 3)), None);
    assert_eq!(one.answer(now, &changed(&second, responder, 1)), None);
    let third = one.answer(now, &second).unwrap();
    two.answer(now, &changed(&third, initiator, 3));
    assert_eq!((one.lines.len(), two.lines.len()), (1, 0));
}

#[test]
fn a_wrong_proof_is_complained_of_once_a_minute() {
    let (mut one, _, now) = servers();
    let identity = Identity::of_secrets(&[[8; 32]], system_random()).unwrap();
    let mut two = Channels::new(TWO, identity, false);
    let later = now + REMINDER;
    for (at, complained) in [(now, now), (now + PATIENCE, now), (later, later)] {
        let second = two.answer(at, &one.says(at).unwrap()).unwrap();
        assert_eq!(one.answer(at, &second), None);
        assert_eq!(one.complained(), Some(complained));
        let attempt = one.lines[&TWO].attempt.as_ref().unwrap();
        assert_eq!(attempt.answer, Parts::default(), "nothing of it is kept");
    }
}

#[test]
fn a_proof_without_an_answer_is_complained_of_if_the_peer_is_silent() {
    for is_silent in [true, false] {
        let (mut one, mut two, now) = linked();
        one.proof_for(now, &mut two);
        let now = now + PATIENCE;
        assert!(is_silent || one.hears(now, &two.hello()));
        assert_eq!(one.says(now), None);
        assert_eq!(one.complained().is_some(), is_silent);
        assert_eq!(one.says(now).is_some(), is_silent, "another attempt");
    }
}

#[test]
fn a_handshake_is_begun_after_silence_and_when_the_keys_are_old() {
    let (mut one, _, now) = linked();
    assert!(one.says(now + SILENCE).is_none());
    assert!(one.says(now + SILENCE + MOMENT).is_some());
    for (age, begin) in [
        (RENEW - MOMENT, [false, false]),
        (RENEW, [true, false]),
        (RENEW + GRACE, [true, true]),
    ] {
        let (mut one, mut two, start) = linked();
        let now = start + age;
        assert!(one.hears(now, &two.hello()) && two.hears(now, &one.hello()));
        assert_eq!([one.says(now).is_some(), two.says(now).is_some()], begin);
    }
}

#[test]
fn new_keys_are_used_when_the_peer_has_used_them_or_is_silent() {
    for (after, is_silent) in [(MOMENT, false), (SILENCE, false), (SILENCE + MOMENT, true)] {
        let (mut one, mut two, start) = linked();
        let (now, late, old) = (start + after, two.hello(), seal::index(&one.hello()));
        let credentials = one.proof_for(now, &mut two);
        assert_eq!(seal::index(&one.hello()) != old, is_silent);
        two.answer(now, &credentials);
        assert!(one.hears(now, &two.hello()) && one.hears(now, &late));
        assert_ne!(seal::index(&one.hello()), old);
    }
}

#[test]
fn of_two_keys_of_one_age_the_one_in_use_stays() {
    let (mut one, mut two, now) = linked();
    let first = seal::index(&one.hello());
    shake_hands(&mut one, &mut two, now);
    assert_eq!(seal::index(&one.hello()), first);
}

#[test]
fn old_keys_are_forgotten_a_minute_after_their_last_use_and_a_copy_is_no_use() {
    let (mut one, mut two, start) = linked();
    let (now, late) = (start + MOMENT, two.hello());
    shake_hands(&mut one, &mut two, now);
    assert!(one.hears(now, &late) && !one.hears(now + MOMENT, &late));
    for (at, left) in [(start + UNUSED, 2), (now + UNUSED, 1)] {
        one.says(at);
        assert_eq!(one.channels.len(), left);
    }
    assert!(one.hears(now + UNUSED, &two.hello()));
}

#[test]
fn another_identity_ends_the_handshakes_that_are_under_way_and_begins_one() {
    let (mut one, mut two, now) = linked();
    let credentials = one.proof_for(now, &mut two);
    one.set_identity(now, Identity::for_tests());
    two.set_identity(now, Identity::for_tests());
    two.answer(now, &credentials);
    assert_eq!(two.channels.len(), 1);
    assert!(one.says(now).is_some());
}

#[test]
fn the_keys_of_an_earlier_identity_end_and_those_of_the_present_one_do_not() {
    for is_renewed_in_time in [true, false] {
        let (mut one, mut two, now) = linked();
        let (end, late) = (now + GRACE, two.hello());
        one.set_identity(now, Identity::for_tests());
        assert!(one.hears(end - MOMENT, &two.hello()) && !one.hears(end, &late));
        if is_renewed_in_time {
            shake_hands(&mut one, &mut two, end - MOMENT);
        }
        one.says(end);
        assert_eq!(one.sealer(TWO).is_ok(), is_renewed_in_time);
        assert_eq!(one.channels.len(), usize::from(is_renewed_in_time));
        one.proof_for(end, &mut two);
        assert!(one.sealer(TWO).is_ok());
    }
}

#[test]
fn only_so_many_handshakes_are_answered_with_each_beat_and_in_all() {
    let (mut one, mut two, now) = servers();
    let first = one.says(now).unwrap();
    for beat in 1..=20 {
        for number in 0..=ANSWERS as u8 {
            two.answer(now, &changed(&changed(&first, 8, beat), 9, number)); // Another index.
        }
        let answered = usize::from(beat) * ANSWERS as usize;
        assert_eq!(two.responses.len(), answered.min(UNFINISHED));
        two.says(now);
    }
}

#[test]
fn an_index_that_is_taken_is_drawn_again() {
    /// The indices are those of four equal bytes, in their order.
    #[derive(Debug)]
    struct Counting(AtomicU8);
    impl SecureRandom for Counting {
        fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
            bytes.fill(self.0.fetch_add(u8::from(bytes.len() == 4), Relaxed));
            Ok(())
        }
    }
    static RANDOM: Counting = Counting(AtomicU8::new(0));
    let (mut one, mut two, now) = servers();
    one.set_identity(now, Identity::of_secrets(&[[7; 32]], &RANDOM).unwrap());
    shake_hands(&mut one, &mut two, now);
    two.proof_for(now, &mut one);
    one.begin(now, TWO, address());
    RANDOM.0.store(0, Relaxed);
    assert_eq!(one.new_index().to_ne_bytes(), [3; 4]);
}

/// Both ends of TLS before the third flight.
fn connections() -> (ClientConnection, ServerConnection) {
    let identity = Identity::for_tests();
    let (mut one, mut two) = (identity.initiate().unwrap(), identity.respond().unwrap());
    hear(&mut two, &said(&mut one)).unwrap();
    hear(&mut one, &said(&mut two)).unwrap();
    (one, two)
}

#[test]
fn three_flights_agree_on_the_version_of_the_datagrams_and_leave_nothing_to_say() {
    let (mut one, mut two) = connections();
    hear(&mut two, &said(&mut one)).unwrap();
    assert_eq!(two.alpn_protocol(), Some(crate::transport::PROTOCOL));
    assert!(said(&mut two).is_empty());
}

#[test]
fn a_flight_that_goes_on_where_tls_takes_no_more_is_refused() {
    let (mut one, mut two) = connections();
    one.writer().write_all(&[7; 37_000]).unwrap();
    assert!(hear(&mut two, &said(&mut one)).is_err());
    let (mut one, mut two) = connections();
    one.send_close_notify();
    assert!(hear(&mut two, &[said(&mut one), vec![0; 9000]].concat()).is_err());
}
