//! What a transport keeps for a peer, says to it and takes from it, at the limits.

use super::incoming::tests::ending_at;
use super::*;

const ME: ServerId = ServerId(1);
const PEER: ServerId = ServerId(2);
const GUEST: ServerId = ServerId(3);
/// The longest message that fits into a datagram.
const FITS: usize = DATAGRAM - MESSAGE_OVERHEAD;

fn address(server: ServerId) -> SocketAddr {
    ([10, 0, 0, server.0], 1).into()
}

fn transport(own: ServerId, peer: ServerId) -> Transport {
    let mut transport = Transport::new(own, 7, false);
    transport.set_members([own, peer].into_iter().collect());
    transport.set_address(peer, address(peer));
    transport
}

fn said(transport: &mut Transport, now: Instant) -> Vec<Vec<u8>> {
    let mut said = Vec::new();
    transport.transmit(now, |_, datagram| said.push(datagram.to_vec()));
    said
}

fn is_heard(transport: &mut Transport, sender: ServerId, from: SocketAddr) -> bool {
    let mut datagram = Vec::new();
    wire::write_over(&mut datagram, sender, Epoch(1));
    transport.on_datagram(Instant::now(), from, &datagram, |_, _| ());
    transport.take_over().is_some()
}

#[test]
fn messages_fill_a_datagram_to_its_limit_and_are_counted_until_they_are_sent() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    said(&mut transport, now);
    assert!(!transport.is_paced(PEER, FITS) && transport.is_paced(PEER, FITS + 1));
    for length in [100, FITS - 100 - MESSAGE_OVERHEAD, 50] {
        transport.send(now, PEER, None, vec![0; length]);
    }
    assert_eq!(transport.kept(PEER), 1392 + 62);
    transport.set_address(PEER, address(GUEST)); // It moves within its network.
    let lengths: Vec<_> = said(&mut transport, now).iter().map(Vec::len).collect();
    assert_eq!(lengths, [1392, 62]);
    assert!(transport.kept(PEER) == 0 && transport.peers[&PEER].is_idle());
}

#[test]
fn small_and_large_messages_have_limits_of_their_own() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    transport.peers.get_mut(&PEER).unwrap().ready_bytes = READY;
    assert!(!transport.has_room(PEER));
    for (length, dropped) in [(1, 1), (QUEUE, 1), (DATAGRAM, 2)] {
        transport.send(now, PEER, None, vec![0; length]);
        assert_eq!(transport.counters().dropped, dropped);
    }
    assert_eq!(transport.kept(PEER), READY + QUEUE);
}

#[test]
fn what_guests_have_begun_is_kept_up_to_the_limit() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    let mut kept_after = |sender, length| {
        transport.set_address(sender, address(sender));
        let incoming = &mut transport.peers.get_mut(&sender).unwrap().incoming;
        incoming
            .on_fragment(now, &ending_at(1, length as u64))
            .unwrap();
        transport.forget(|_| true);
        [PEER, GUEST].map(|peer| transport.kept(peer))
    };
    assert_eq!(kept_after(PEER, 2), [2, 0]);
    let quarter = FROM_STRANGERS / 4;
    for guest in (3..7).map(ServerId) {
        assert_eq!(kept_after(guest, quarter), [2, quarter]);
    }
    assert_eq!(kept_after(ServerId(7), 2), [2, 0]);
}

#[test]
fn what_makes_no_sense_is_counted_and_an_empty_datagram_is_not() {
    let mut fragment = ending_at(1, 1 << 30);
    fragment.whole.total = 1 << 30;
    let mut too_far = Vec::new();
    wire::write_fragment(&mut too_far, PEER, &fragment);
    let channels = Channels::new(ME, Identity::for_tests(), false);
    for mut transport in [transport(ME, PEER), transport(ME, PEER).over(channels)] {
        for (datagram, garbage) in [(&b""[..], 0), (b"rubbish", 1), (&too_far, 2)] {
            transport.on_datagram(Instant::now(), address(PEER), datagram, |_, _| ());
            assert_eq!(transport.counters().garbage, garbage);
        }
    }
}

#[test]
fn a_known_address_makes_no_member_and_nobody_is_a_guest_of_his_own() {
    let mut transport = transport(ME, PEER);
    let other = address(ServerId(9));
    transport.set_addresses(GUEST, vec![address(GUEST), other]);
    assert!(!is_heard(&mut transport, PEER, ([127, 0, 0, 1], 1).into()));
    assert!(!is_heard(&mut transport, GUEST, other));
    transport.admits_guests = true;
    assert!(is_heard(&mut transport, GUEST, other));
    assert_eq!(transport.peers[&GUEST].address, address(GUEST));
    transport.set_members(ServerSet::of(PEER));
    assert!(!is_heard(&mut transport, ME, other));
}

#[test]
fn each_beat_has_a_hello_with_its_number() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    let hello = said(&mut transport, now).remove(0);
    assert!(matches!(
        wire::read(&hello),
        Some((ME, Datagram::Hello(Hello { beat: 1, .. })))
    ));
    assert_eq!(transport.next_beat(), Some(now + BEAT));
    assert!(said(&mut transport, now + BEAT / 2).is_empty());
}

/// Whether two servers hear each other after a second.
fn are_linked(mut both: [Transport; 2]) -> bool {
    let start = Instant::now();
    for now in (0..20).map(|beats| start + beats * BEAT) {
        for (from, to) in [(0, 1), (1, 0)] {
            let sender = address(both[from].own());
            for datagram in said(&mut both[from], now) {
                assert_eq!(wire::read(&datagram), None, "it is said in clear");
                both[to].on_datagram(now, sender, &datagram, |_, _| ());
            }
        }
    }
    both.iter().all(|one| !one.links.up().is_empty())
}

fn with_secret() -> [Transport; 2] {
    let channels = |own| Channels::new(own, Identity::for_tests(), false);
    [(ME, PEER), (PEER, ME)].map(|(own, peer)| transport(own, peer).over(channels(own)))
}

#[test]
fn servers_with_one_secret_hear_each_other_and_say_nothing_in_clear() {
    let both = with_secret();
    assert_eq!(both[0].proof_ends(), None);
    assert!(are_linked(both));
}

#[test]
fn certificates_that_replace_a_secret_have_to_name_the_hosts() {
    let identity = Identity::certified("server.pem", [true; 2]);
    assert!(identity.valid_until.is_some());
    for (host, is_named) in [("localhost", true), ("elsewhere", false)] {
        let mut both = with_secret();
        for transport in &mut both {
            transport.set_identity(Instant::now(), identity.clone());
            transport.set_hosts([(PEER, host.to_owned())].into());
            assert_eq!(transport.proof_ends(), identity.valid_until);
        }
        assert_eq!(are_linked(both), is_named);
    }
}
