//! Tests of the transport's per-peer buffers, limits and sender checks.

use crate::transport::incoming::tests::ending_at;
use crate::transport::*;

const ME: ServerId = ServerId(1);
const PEER: ServerId = ServerId(2);
const NON_MEMBER: ServerId = ServerId(3);
/// The longest message that fits into a datagram.
const FITS: usize = MAX_DATAGRAM_BYTES - MESSAGE_OVERHEAD_BYTES;

fn address(server: ServerId) -> SocketAddr {
    ([10, 0, 0, server.0], 1).into()
}

fn transport(own: ServerId, peer: ServerId) -> Transport {
    let mut transport = Transport::new(own, 7, false);
    transport.set_members([own, peer].into_iter().collect());
    transport.set_address(peer, address(peer));
    transport
}

fn transmitted(transport: &mut Transport, now: Instant) -> Vec<Vec<u8>> {
    let mut transmitted = Vec::new();
    transport.transmit(now, |_, datagram| transmitted.push(datagram.to_vec()));
    transmitted
}

fn is_accepted(transport: &mut Transport, sender: ServerId, from: SocketAddr) -> bool {
    let mut datagram = Vec::new();
    wire::begin_messages(&mut datagram, sender);
    wire::push_message(&mut datagram, b"message");
    wire::seal(&mut datagram);
    let mut is_delivered = false;
    transport.on_datagram(Instant::now(), from, &datagram, |_, _| is_delivered = true);
    is_delivered
}

#[test]
fn messages_fill_a_datagram_to_its_limit_and_are_counted_until_they_are_sent() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    transmitted(&mut transport, now);
    assert!(!transport.peers[&PEER].is_large(FITS) && transport.peers[&PEER].is_large(FITS + 1));
    for length in [100, FITS - 100 - MESSAGE_OVERHEAD_BYTES, 50] {
        transport.send(now, PEER, None, vec![0; length]);
    }
    assert_eq!(transport.buffered_bytes(PEER), 1392 + 62);
    transport.set_address(PEER, address(NON_MEMBER)); // The peer moves within its network.
    let lengths: Vec<_> = transmitted(&mut transport, now)
        .iter()
        .map(Vec::len)
        .collect();
    assert_eq!(lengths, [1392, 62]);
    assert!(transport.buffered_bytes(PEER) == 0 && transport.peers[&PEER].is_idle());
}

#[test]
fn small_and_large_messages_have_limits_of_their_own() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    transport.peers.get_mut(&PEER).unwrap().ready_bytes = MAX_SMALL_BYTES;
    for (length, dropped) in [(1, 1), (MAX_QUEUED_BYTES, 1), (MAX_DATAGRAM_BYTES, 2)] {
        transport.send(now, PEER, None, vec![0; length]);
        assert_eq!(transport.counters().dropped, dropped);
    }
    assert_eq!(
        transport.buffered_bytes(PEER),
        MAX_SMALL_BYTES + MAX_QUEUED_BYTES
    );
}

#[test]
fn incomplete_messages_from_non_members_are_kept_up_to_the_limit() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    let mut kept_after = |sender, length| {
        transport.set_address(sender, address(sender));
        let incoming = &mut transport.peers.get_mut(&sender).unwrap().incoming;
        incoming
            .on_fragment(now, &ending_at(1, length as u64))
            .unwrap();
        transport.discard(|_| true);
        [PEER, NON_MEMBER].map(|peer| transport.buffered_bytes(peer))
    };
    assert_eq!(kept_after(PEER, 2), [2, 0]);
    let quarter = MAX_NON_MEMBER_BYTES / 4;
    for non_member in (3..7).map(ServerId) {
        assert_eq!(kept_after(non_member, quarter), [2, quarter]);
    }
    assert_eq!(kept_after(ServerId(7), 2), [2, 0]);
}

#[test]
fn invalid_datagrams_are_counted_and_port_probes_are_not() {
    let mut fragment = ending_at(1, 1 << 30);
    fragment.info.total = 1 << 30;
    let mut too_far = Vec::new();
    wire::write_fragment(&mut too_far, PEER, &fragment);
    let channels = Channels::new(ME, Identity::for_tests(), false);
    for mut transport in [
        transport(ME, PEER),
        transport(ME, PEER).with_channels(channels),
    ] {
        for (datagram, garbage) in [(&b""[..], 0), (b"rubbish", 1), (&too_far, 2)] {
            transport.on_datagram(Instant::now(), address(PEER), datagram, |_, _| ());
            assert_eq!(transport.counters().garbage, garbage);
        }
    }
}

#[test]
fn known_address_does_not_grant_membership_and_own_id_is_rejected() {
    let mut transport = transport(ME, PEER);
    let other = address(ServerId(9));
    transport.set_addresses(NON_MEMBER, vec![address(NON_MEMBER), other]);
    assert!(!is_accepted(
        &mut transport,
        PEER,
        ([127, 0, 0, 1], 1).into()
    ));
    assert!(!is_accepted(&mut transport, NON_MEMBER, other));
    transport.admits_non_members = true;
    assert!(is_accepted(&mut transport, NON_MEMBER, other));
    assert_eq!(transport.peers[&NON_MEMBER].address, address(NON_MEMBER));
    transport.set_members(ServerSet::of(PEER));
    assert!(!is_accepted(&mut transport, ME, other));
}

#[test]
fn each_interval_has_a_numbered_heartbeat() {
    let (mut transport, now) = (transport(ME, PEER), Instant::now());
    let heartbeat = transmitted(&mut transport, now).remove(0);
    assert!(matches!(
        wire::read(&heartbeat),
        Some((
            ME,
            Datagram::LinkHeartbeat(LinkHeartbeat { sequence: 1, .. })
        ))
    ));
    assert_eq!(transport.next_heartbeat(), Some(now + HEARTBEAT_INTERVAL));
    assert!(transmitted(&mut transport, now + HEARTBEAT_INTERVAL / 2).is_empty());
}

/// Returns whether the link between two servers is up after one second.
fn are_linked(mut both: [Transport; 2]) -> bool {
    let start = Instant::now();
    for now in (0..20).map(|beats| start + beats * HEARTBEAT_INTERVAL) {
        for (from, to) in [(0, 1), (1, 0)] {
            let sender = address(both[from].own());
            for datagram in transmitted(&mut both[from], now) {
                assert_eq!(
                    wire::read(&datagram),
                    None,
                    "the datagram must not be plaintext"
                );
                both[to].on_datagram(now, sender, &datagram, |_, _| ());
            }
        }
    }
    both.iter().all(|one| !one.links.up().is_empty())
}

fn with_secret() -> [Transport; 2] {
    let channels = |own| Channels::new(own, Identity::for_tests(), false);
    [(ME, PEER), (PEER, ME)].map(|(own, peer)| transport(own, peer).with_channels(channels(own)))
}

#[test]
fn servers_with_a_shared_secret_connect_without_plaintext() {
    let both = with_secret();
    assert_eq!(both[0].certificate_expiry(), None);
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
            assert_eq!(transport.certificate_expiry(), identity.valid_until);
        }
        assert_eq!(are_linked(both), is_named);
    }
}
