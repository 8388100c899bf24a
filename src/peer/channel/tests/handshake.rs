//! Tests of individual handshake flights and timeouts. Only one server initiates, because two
//! concurrent handshakes would hide each other's mistakes.

use crate::channel::*;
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

    /// Runs one heartbeat interval and returns the flight that is sent. With a secret key, each
    /// flight is one datagram.
    fn next_flight(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.tick(now, [(self.other(), address())].into_iter());
        Some(self.take_outbox().pop()?.1)
    }

    fn reply(&mut self, now: Instant, flight: &[u8]) -> Option<Vec<u8>> {
        self.open(now, address(), flight, &mut Vec::new());
        Some(self.take_outbox().pop()?.1)
    }

    /// Starts a handshake with `other`, and returns its third flight.
    fn third_flight_for(&mut self, now: Instant, other: &mut Self) -> Vec<u8> {
        self.begin(now, other.own, address());
        let second = other.reply(now, &self.take_outbox()[0].1).unwrap();
        self.reply(now, &second).unwrap()
    }

    fn hello(&self) -> Vec<u8> {
        let (sealer, mut sealed) = (self.sealer(self.other()), Vec::new());
        sealer.unwrap().unwrap().seal(b"hello", &mut sealed);
        sealed
    }

    fn accepts(&mut self, now: Instant, hello: &[u8]) -> bool {
        self.open(now, address(), hello, &mut Vec::new()) == Opened::From(self.other())
    }

    fn last_logged(&self) -> Option<Instant> {
        self.peers.get(&self.other())?.last_logged
    }
}

fn shake_hands(one: &mut Channels, two: &mut Channels, now: Instant) {
    let credentials = one.third_flight_for(now, two);
    two.reply(now, &credentials);
    assert!(one.accepts(now, &two.hello()));
}

fn linked() -> (Channels, Channels, Instant) {
    let (mut one, mut two, now) = servers();
    shake_hands(&mut one, &mut two, now);
    (one, two, now)
}

/// Returns a flight with one byte changed.
fn changed(flight: &[u8], at: usize, byte: u8) -> Vec<u8> {
    [&flight[..at], &[byte], &flight[at + 1..]].concat()
}

#[test]
fn flight_is_retransmitted_and_gets_the_same_response_until_the_timeout() {
    let (mut one, mut two, now) = servers();
    let first = one.next_flight(now).unwrap();
    assert!(one.sealer(TWO).is_err());
    assert_eq!(
        one.next_flight(now + RETRANSMIT_INTERVAL),
        Some(first.clone())
    );
    assert_eq!(one.next_flight(now + RETRANSMIT_INTERVAL + MOMENT), None);
    assert_ne!(one.next_flight(now + HANDSHAKE_TIMEOUT).unwrap(), first);
    let second = two.reply(now, &first);
    for (later, is_same) in [
        (now + RETRANSMIT_INTERVAL, true),
        (now + HANDSHAKE_TIMEOUT, false),
    ] {
        two.next_flight(later);
        assert_eq!(two.reply(later, &first) == second, is_same);
    }
}

#[test]
fn response_counts_once_and_only_for_its_own_attempt() {
    let (mut one, mut two, now) = servers();
    let mut reply = |now| two.reply(now, &one.next_flight(now).unwrap()).unwrap();
    let (late, second) = (reply(now), reply(now + HANDSHAKE_TIMEOUT));
    let now = now + HANDSHAKE_TIMEOUT + RETRANSMIT_INTERVAL;
    assert_eq!(one.reply(now, &late), None);
    assert!(one.reply(now, &second).is_some());
    assert_eq!(one.reply(now, &second), None);
    assert_eq!((one.next_flight(now), one.last_logged()), (None, None));
}

#[test]
fn a_flight_that_names_other_servers_is_ignored() {
    let (mut one, mut two, now) = servers();
    let (initiator, responder) = (3, 4); // The offsets of the ids in a flight.
    let first = one.next_flight(now).unwrap();
    assert_eq!(two.reply(now, &changed(&first, initiator, 2)), None);
    assert_eq!(two.reply(now, &changed(&first, responder, 3)), None);
    let second = two.reply(now, &first).unwrap();
    assert_eq!(one.reply(now, &changed(&second, initiator, 3)), None);
    assert_eq!(one.reply(now, &changed(&second, responder, 1)), None);
    let third = one.reply(now, &second).unwrap();
    two.reply(now, &changed(&third, initiator, 3));
    assert_eq!((one.peers.len(), two.peers.len()), (1, 0));
}

#[test]
fn wrong_credentials_are_logged_once_a_minute() {
    let (mut one, _, now) = servers();
    let identity = Identity::of_secrets(&[[8; 32]], system_random()).unwrap();
    let mut two = Channels::new(TWO, identity, false);
    let later = now + LOG_INTERVAL;
    for (at, last_logged) in [(now, now), (now + HANDSHAKE_TIMEOUT, now), (later, later)] {
        let second = two.reply(at, &one.next_flight(at).unwrap()).unwrap();
        assert_eq!(one.reply(at, &second), None);
        assert_eq!(one.last_logged(), Some(last_logged));
        let attempt = one.peers[&TWO].attempt.as_ref().unwrap();
        assert_eq!(
            attempt.reply,
            PartialFlight::default(),
            "the response must be discarded"
        );
    }
}

#[test]
fn ignored_third_flight_is_logged_if_the_peer_is_silent() {
    for is_silent in [true, false] {
        let (mut one, mut two, now) = linked();
        one.third_flight_for(now, &mut two);
        let now = now + HANDSHAKE_TIMEOUT;
        assert!(is_silent || one.accepts(now, &two.hello()));
        assert_eq!(one.next_flight(now), None);
        assert_eq!(one.last_logged().is_some(), is_silent);
        assert_eq!(one.next_flight(now).is_some(), is_silent, "another attempt");
    }
}

#[test]
fn a_handshake_is_begun_after_silence_and_when_the_keys_are_old() {
    let (mut one, _, now) = linked();
    assert!(one.next_flight(now + SILENCE_TIMEOUT).is_none());
    assert!(one.next_flight(now + SILENCE_TIMEOUT + MOMENT).is_some());
    for (age, begin) in [
        (KEY_LIFETIME - MOMENT, [false, false]),
        (KEY_LIFETIME, [true, false]),
        (KEY_LIFETIME + OLD_KEY_GRACE, [true, true]),
    ] {
        let (mut one, mut two, start) = linked();
        let now = start + age;
        assert!(one.accepts(now, &two.hello()) && two.accepts(now, &one.hello()));
        assert_eq!(
            [
                one.next_flight(now).is_some(),
                two.next_flight(now).is_some()
            ],
            begin
        );
    }
}

#[test]
fn new_keys_are_used_when_the_peer_has_used_them_or_is_silent() {
    for (after, is_silent) in [
        (MOMENT, false),
        (SILENCE_TIMEOUT, false),
        (SILENCE_TIMEOUT + MOMENT, true),
    ] {
        let (mut one, mut two, start) = linked();
        let (now, late, old) = (start + after, two.hello(), seal::index(&one.hello()));
        let credentials = one.third_flight_for(now, &mut two);
        assert_eq!(seal::index(&one.hello()) != old, is_silent);
        two.reply(now, &credentials);
        assert!(one.accepts(now, &two.hello()) && one.accepts(now, &late));
        assert_ne!(seal::index(&one.hello()), old);
    }
}

#[test]
fn current_key_stays_if_a_new_one_has_the_same_age() {
    let (mut one, mut two, now) = linked();
    let first = seal::index(&one.hello());
    shake_hands(&mut one, &mut two, now);
    assert_eq!(seal::index(&one.hello()), first);
}

#[test]
fn old_keys_expire_a_minute_after_their_last_use_and_replays_do_not_count() {
    let (mut one, mut two, start) = linked();
    let (now, late) = (start + MOMENT, two.hello());
    shake_hands(&mut one, &mut two, now);
    assert!(one.accepts(now, &late) && !one.accepts(now + MOMENT, &late));
    for (at, left) in [(start + IDLE_TIMEOUT, 2), (now + IDLE_TIMEOUT, 1)] {
        one.next_flight(at);
        assert_eq!(one.channels.len(), left);
    }
    assert!(one.accepts(now + IDLE_TIMEOUT, &two.hello()));
}

#[test]
fn new_identity_aborts_pending_handshakes_and_starts_a_new_one() {
    let (mut one, mut two, now) = linked();
    let credentials = one.third_flight_for(now, &mut two);
    one.set_identity(now, Identity::for_tests());
    two.set_identity(now, Identity::for_tests());
    two.reply(now, &credentials);
    assert_eq!(two.channels.len(), 1);
    assert!(one.next_flight(now).is_some());
}

#[test]
fn only_keys_from_the_previous_identity_expire() {
    for is_renewed_in_time in [true, false] {
        let (mut one, mut two, now) = linked();
        let (end, late) = (now + OLD_KEY_GRACE, two.hello());
        one.set_identity(now, Identity::for_tests());
        assert!(one.accepts(end - MOMENT, &two.hello()) && !one.accepts(end, &late));
        if is_renewed_in_time {
            shake_hands(&mut one, &mut two, end - MOMENT);
        }
        one.next_flight(end);
        assert_eq!(one.sealer(TWO).is_ok(), is_renewed_in_time);
        assert_eq!(one.channels.len(), usize::from(is_renewed_in_time));
        one.third_flight_for(end, &mut two);
        assert!(one.sealer(TWO).is_ok());
    }
}

#[test]
fn incoming_handshakes_are_limited_per_interval_and_in_total() {
    let (mut one, mut two, now) = servers();
    let first = one.next_flight(now).unwrap();
    for interval in 1..=20 {
        for number in 0..=MAX_HANDSHAKES_PER_TICK as u8 {
            two.reply(now, &changed(&changed(&first, 8, interval), 9, number)); // A new index.
        }
        let started = usize::from(interval) * MAX_HANDSHAKES_PER_TICK as usize;
        assert_eq!(two.responses.len(), started.min(MAX_PENDING_HANDSHAKES));
        two.next_flight(now);
    }
}

#[test]
fn channel_index_in_use_is_not_chosen_again() {
    /// Generates consecutive indices that each consist of four equal bytes.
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
    two.third_flight_for(now, &mut one);
    one.begin(now, TWO, address());
    RANDOM.0.store(0, Relaxed);
    assert_eq!(one.new_index().to_ne_bytes(), [3; 4]);
}

/// Returns both TLS connections just before the third flight.
fn connections() -> (ClientConnection, ServerConnection) {
    let identity = Identity::for_tests();
    let (mut one, mut two) = (identity.initiate().unwrap(), identity.respond().unwrap());
    read_handshake(&mut two, &write_handshake(&mut one)).unwrap();
    read_handshake(&mut one, &write_handshake(&mut two)).unwrap();
    (one, two)
}

#[test]
fn three_flights_complete_the_handshake_and_agree_on_the_protocol_version() {
    let (mut one, mut two) = connections();
    read_handshake(&mut two, &write_handshake(&mut one)).unwrap();
    assert_eq!(two.alpn_protocol(), Some(crate::transport::PROTOCOL));
    assert!(write_handshake(&mut two).is_empty());
}

#[test]
fn flight_with_more_data_than_tls_accepts_is_rejected() {
    let (mut one, mut two) = connections();
    one.writer().write_all(&[7; 37_000]).unwrap();
    assert!(read_handshake(&mut two, &write_handshake(&mut one)).is_err());
    let (mut one, mut two) = connections();
    one.send_close_notify();
    assert!(
        read_handshake(
            &mut two,
            &[write_handshake(&mut one), vec![0; 9000]].concat()
        )
        .is_err()
    );
}
