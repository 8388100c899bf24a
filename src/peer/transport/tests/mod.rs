//! Tests of two transports over an unreliable network, in virtual time.

mod fragments;
mod golden;
mod limits;

use super::*;
use proptest::prelude::*;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// A seeded xorshift random number generator.
struct Xorshift(u64);

impl Xorshift {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn happens(&mut self, percent: u64) -> bool {
        self.next() % 100 < percent
    }
}

/// The datagrams in flight, ordered by arrival time and then by a unique counter.
type Flying = BinaryHeap<Reverse<(Instant, u64, usize, Vec<u8>)>>;

/// Two servers and a network that loses, duplicates and reorders datagrams.
struct Net {
    now: Instant,
    servers: [Transport; 2],
    addresses: [SocketAddr; 2],
    flying: Flying,
    count: u64,
    rng: Xorshift,
    loss: u64,
    delivered: Vec<(usize, Vec<u8>)>,
}

impl Net {
    fn new(addresses: [&str; 2], loss: u64, seed: u64) -> Self {
        let addresses = addresses.map(|address| address.parse().unwrap());
        let members = [1, 2].map(ServerId).into_iter().collect();
        let mut servers = [1, 2].map(|id| Transport::new(ServerId(id), 7, false));
        for server in &mut servers {
            server.set_members(members);
        }
        servers[0].set_address(ServerId(2), addresses[1]);
        servers[1].set_address(ServerId(1), addresses[0]);
        Self {
            now: Instant::now(),
            servers,
            addresses,
            flying: BinaryHeap::new(),
            count: 0,
            rng: Xorshift(seed | 1),
            loss,
            delivered: Vec::new(),
        }
    }

    fn loopback(loss: u64, seed: u64) -> Self {
        Self::new(["127.0.0.1:1001", "127.0.0.1:1002"], loss, seed)
    }

    fn transmit(&mut self, from: usize) {
        let Self {
            now,
            servers,
            flying,
            count,
            rng,
            loss,
            ..
        } = self;
        servers[from].transmit(*now, |_, datagram| {
            let copies = if rng.happens(*loss) {
                0
            } else {
                1 + u64::from(rng.happens(2))
            };
            for _ in 0..copies {
                let delay = Duration::from_micros(500 + rng.next() % 300);
                *count += 1;
                flying.push(Reverse((*now + delay, *count, 1 - from, datagram.to_vec())));
            }
        });
    }

    /// Runs until `enough` returns true, for at most ten simulated minutes.
    fn run(&mut self, enough: impl Fn(&[(usize, Vec<u8>)]) -> bool) -> Duration {
        let start = self.now;
        while !enough(&self.delivered) && self.now < start + Duration::from_secs(600) {
            self.transmit(0);
            self.transmit(1);
            let timer = self.servers.iter().filter_map(Transport::deadline).min();
            let arrival = self.flying.peek().map(|Reverse((at, ..))| *at);
            let Some(next) = timer.into_iter().chain(arrival).min() else {
                break;
            };
            self.now = self.now.max(next);
            while self
                .flying
                .peek()
                .is_some_and(|Reverse((at, ..))| *at <= self.now)
            {
                let Reverse((_, _, to, datagram)) = self.flying.pop().unwrap();
                let from = self.addresses[1 - to];
                let delivered = &mut self.delivered;
                self.servers[to].on_datagram(self.now, from, &datagram, |_, message| {
                    delivered.push((to, message.to_vec()));
                });
            }
        }
        self.now - start
    }
}

fn message(length: usize, seed: u64) -> Vec<u8> {
    let mut rng = Xorshift(seed | 1);
    (0..length.div_ceil(8))
        .flat_map(|_| rng.next().to_be_bytes())
        .take(length)
        .collect()
}

#[test]
fn a_message_of_1_mb_arrives_whole_over_a_lossy_network() {
    for addresses in [["127.0.0.1:1", "127.0.0.1:2"], ["10.0.0.1:1", "10.0.0.2:1"]] {
        let mut net = Net::new(addresses, 10, 5);
        let large = message(1 << 20, 3);
        net.servers[0].send(net.now, ServerId(2), None, large.clone());
        let took = net.run(|delivered| !delivered.is_empty());
        assert!(net.delivered == [(1, large)]);
        assert!(took < Duration::from_secs(10), "{took:?}");
    }
}

#[test]
fn a_message_of_50_mb_arrives_whole_over_a_lossy_network() {
    let mut net = Net::loopback(5, 11);
    let large = message(50 << 20, 9);
    net.servers[0].send(net.now, ServerId(2), None, large.clone());
    let took = net.run(|delivered| !delivered.is_empty());
    assert!(net.delivered == [(1, large)]);
    assert!(took < Duration::from_secs(60), "{took:?}");
}

#[test]
fn small_messages_pass_a_large_one() {
    let mut net = Net::loopback(0, 1);
    net.servers[0].send(net.now, ServerId(2), None, message(10 << 20, 1));
    net.servers[0].send(net.now, ServerId(2), None, b"ping".to_vec());
    net.run(|delivered| delivered.len() == 2);
    assert_eq!(net.delivered[0], (1, b"ping".to_vec()));
}

#[test]
fn a_message_that_is_queued_is_not_queued_again() {
    let mut net = Net::loopback(0, 1);
    for _ in 0..5 {
        net.servers[0].send(net.now, ServerId(2), None, message(1 << 20, 1));
    }
    net.run(|_| false);
    assert_eq!(net.delivered.len(), 1);
}

#[test]
fn repeated_message_is_not_progress() {
    let mut net = Net::loopback(0, 1);
    let progress = |net: &Net| {
        let [one, other] = &net.servers;
        [one.progress(ServerId(2)), other.progress(ServerId(1))]
    };
    assert_eq!(progress(&net), [None, None]);
    let mut send = |seed| {
        net.servers[0].send(net.now, ServerId(2), None, message(1 << 20, seed));
        net.run(|_| false);
        progress(&net)
    };
    let first = send(1);
    assert!(first.iter().all(Option::is_some));
    assert_eq!(send(1), first);
    let third = send(2);
    assert!(third[0] > first[0] && third[1] > first[1]);
    assert_eq!(net.delivered.len(), 3);
}

/// Returns the fragments that the first server sends now.
fn fragments(net: &mut Net) -> Vec<Vec<u8>> {
    let mut sent = Vec::new();
    net.servers[0].transmit(net.now, |_, datagram| {
        if datagram.len() > 1000 {
            sent.push(datagram.to_vec());
        }
    });
    sent
}

/// Delivers the fragments in order, and then their acknowledgements.
fn exchange(net: &mut Net, fragments: &[Vec<u8>]) {
    let ([one, other], addresses) = (&mut net.servers, net.addresses);
    for datagram in fragments {
        other.on_datagram(net.now, addresses[0], datagram, |_, _| {});
    }
    other.transmit(net.now, |_, datagram| {
        one.on_datagram(net.now, addresses[1], datagram, |_, _| {});
    });
}

#[test]
fn late_peer_gets_one_probe_and_keeps_its_window() {
    let mut net = Net::loopback(0, 1);
    let send = |net: &mut Net, length, seed| {
        net.servers[0].send(net.now, ServerId(2), None, message(length, seed));
        fragments(net)
    };
    let mut sent = send(&mut net, 10 << 20, 1);
    while !sent.is_empty() {
        exchange(&mut net, &sent);
        sent = fragments(&mut net);
    }
    let sent = send(&mut net, 1 << 20, 2);
    assert_eq!(sent.len(), 33, "the whole message fits in the window");
    net.now += Duration::from_millis(100);
    assert_eq!(fragments(&mut net).len(), 1);
    exchange(&mut net, &sent);
    assert_eq!(send(&mut net, 1 << 20, 3).len(), 33);
}

/// The peer receives all fragments, and acknowledges each one separately when it resumes.
#[test]
fn repeatedly_late_peer_causes_no_losses() {
    let mut net = Net::loopback(0, 1);
    let send = |net: &mut Net, length, seed| {
        net.now += Duration::from_millis(1);
        net.servers[0].send(net.now, ServerId(2), None, message(length, seed));
        fragments(net)
    };
    for seed in 1..8 {
        let mut sent = send(&mut net, 10 << 20, seed);
        while !sent.is_empty() {
            exchange(&mut net, &sent);
            sent = fragments(&mut net);
        }
        let mut sent = send(&mut net, 1 << 20, seed);
        assert_eq!(sent.len(), 33, "the whole message fits in the window");
        net.now += Duration::from_millis(100);
        sent.extend(fragments(&mut net));
        assert_eq!(sent.len(), 34, "one fragment is repeated as a probe");
        for fragment in sent {
            exchange(&mut net, &[fragment]);
        }
    }
}

#[test]
fn retransmitted_fragment_gives_no_round_trip_sample() {
    let mut net = Net::loopback(0, 1);
    let send = |net: &mut Net, seed| {
        net.servers[0].send(net.now, ServerId(2), None, message(40_000, seed));
        fragments(net)
    };
    let both = send(&mut net, 1);
    net.now += Duration::from_millis(200);
    assert_eq!(
        fragments(&mut net).len(),
        1,
        "one fragment is repeated as a probe"
    );
    net.now += Duration::from_millis(1);
    exchange(&mut net, &both);
    send(&mut net, 2);
    let timeout = net.servers[0].deadline().map(|at| at - net.now);
    assert!(
        timeout > Some(Duration::from_millis(500)),
        "{timeout:?}: the round trip took 201 ms"
    );
}

#[test]
fn unacknowledged_message_is_abandoned() {
    let mut net = Net::loopback(100, 1);
    net.servers[0].send(net.now, ServerId(2), None, message(1 << 20, 1));
    let took = net.run(|_| false);
    assert!(took < Duration::from_secs(15), "{took:?}");
    assert_eq!(net.servers[0].counters().dropped, 1);
    net.loss = 0;
    net.servers[0].send(net.now, ServerId(2), None, message(1 << 20, 2));
    net.run(|delivered| !delivered.is_empty());
    assert_eq!(net.delivered.len(), 1);
}

#[test]
fn thousands_of_messages_of_two_fragments_arrive_whole_over_a_lossy_network() {
    let mut net = Net::new(["10.0.0.1:1", "10.0.0.2:1"], 5, 7);
    for number in 0..4000 {
        net.servers[0].send(
            net.now,
            ServerId(2),
            Some(number),
            message(2000, number + 1),
        );
    }
    let took = net.run(|delivered| delivered.len() == 4000);
    assert_eq!(net.delivered.len(), 4000);
    assert!(took < Duration::from_secs(20), "{took:?}");
    net.run(|_| false); // Deliver the last acknowledgements.
    assert_eq!(net.servers[0].queued(ServerId(2)), 0);
}

#[test]
fn queue_for_a_peer_is_bounded_and_can_be_dropped() {
    let mut net = Net::loopback(100, 1);
    for number in 0..100 {
        let is_sent = number < 16;
        net.servers[0].send(
            net.now,
            ServerId(2),
            Some(number),
            message(1 << 20, number + 1),
        );
        assert_eq!(net.servers[0].is_in_flight(ServerId(2), number), is_sent);
    }
    assert_eq!(net.servers[0].queued(ServerId(2)), 16 << 20);
    net.servers[0].discard(|peer| peer == ServerId(2));
    assert_eq!(net.servers[0].queued(ServerId(2)), 0);
    assert!(!net.servers[0].is_in_flight(ServerId(2), 1));
    net.loss = 0;
    net.servers[0].send(net.now, ServerId(2), Some(1), message(1 << 20, 9));
    net.run(|delivered| !delivered.is_empty());
    assert_eq!(net.delivered.len(), 1);
}

#[test]
fn authenticated_member_cannot_impersonate_another() {
    let mut net = Net::loopback(0, 1);
    net.servers[0].send(net.now, ServerId(2), None, b"x".to_vec());
    let mut datagrams = Vec::new();
    net.servers[0].transmit(net.now, |_, datagram| datagrams.push(datagram.to_vec()));
    for (authenticated, is_accepted) in [(3, false), (1, true)] {
        // The source address of an authenticated datagram does not matter.
        let (from, mut received) = ("10.9.8.7:6".parse().unwrap(), false);
        let authenticated = Some(ServerId(authenticated));
        net.servers[1].on_content(net.now, from, authenticated, &datagrams[0], |_, _| {
            received = true
        });
        assert_eq!(received, is_accepted, "{authenticated:?}");
    }
}

#[test]
fn only_configured_addresses_are_accepted() {
    let mut net = Net::loopback(0, 1);
    net.servers[0].send(net.now, ServerId(2), None, b"x".to_vec());
    let mut datagrams = Vec::new();
    net.servers[0].transmit(net.now, |_, datagram| datagrams.push(datagram.to_vec()));
    let mut received = 0;
    for (from, expected) in [
        ("127.0.0.1:1003", 0),
        ("10.0.0.2:1001", 0),
        ("[::ffff:127.0.0.1]:1001", 1),
        // The kernel may choose any loopback address as the source.
        ("127.0.0.2:1001", 2),
    ] {
        net.servers[1].on_datagram(net.now, from.parse().unwrap(), &datagrams[0], |_, _| {
            received += 1
        });
        assert_eq!(received, expected, "{from}");
    }
    assert_eq!(net.servers[1].counters().garbage, 2);
}

#[test]
fn non_member_is_accepted_at_its_source_address_if_reconfiguration_is_enabled() {
    let now = Instant::now();
    let mut datagrams = Vec::new();
    let mut non_member = Transport::new(ServerId(3), 7, false);
    non_member.set_address(ServerId(1), "10.0.0.1:5".parse().unwrap());
    non_member.send(now, ServerId(1), None, b"hello".to_vec());
    non_member.transmit(now, |_, datagram| datagrams.push(datagram.to_vec()));
    let received_by = |host: &mut Transport, from: &str| {
        let mut received = 0;
        let from = from.parse().unwrap();
        host.on_datagram(now, from, &datagrams[0], |_, _| received += 1);
        let mut responded_to = Vec::new();
        host.send(now, ServerId(3), None, b"welcome".to_vec());
        host.transmit(now, |to, _| responded_to.push(to.to_string()));
        responded_to.dedup(); // A heartbeat goes to the same address.
        (received, responded_to)
    };
    let host = |admits_non_members| {
        let mut host = Transport::new(ServerId(1), 7, admits_non_members);
        host.set_members([1, 2].map(ServerId).into_iter().collect());
        host
    };
    let here = "10.0.0.3:5";
    let there = "10.0.0.4:6";
    assert_eq!(received_by(&mut host(false), here), (0, vec![]));
    let mut open = host(true);
    assert_eq!(received_by(&mut open, here), (1, vec![here.to_owned()]));
    assert_eq!(
        received_by(&mut open, there),
        (1, vec![there.to_owned()]),
        "the non-member has moved"
    );
    open.set_members([1, 2, 3].map(ServerId).into_iter().collect());
    assert_eq!(
        received_by(&mut open, here),
        (0, vec![there.to_owned()]),
        "a member's address is fixed"
    );
    open.set_members([1].map(ServerId).into_iter().collect());
    assert_eq!(
        received_by(&mut open, here),
        (1, vec![here.to_owned()]),
        "the server has left the ensemble"
    );
}

#[test]
fn a_message_for_a_server_without_an_address_is_lost() {
    let mut transport = Transport::new(ServerId(1), 1, false);
    transport.send(Instant::now(), ServerId(2), None, b"x".to_vec());
    assert_eq!(transport.counters().dropped, 1);
    transport.transmit(Instant::now(), |_, _| {});
    assert_eq!(
        transport.next_heartbeat(),
        None,
        "there is no peer to send heartbeats to"
    );
}

#[test]
fn small_messages_per_loop_iteration_are_bounded() {
    let mut net = Net::loopback(0, 1);
    let peer = ServerId(2);
    for iteration in 1..=2 {
        let mut count = 0;
        while net.servers[0].peers[&peer].ready_bytes < MAX_SMALL_BYTES {
            net.servers[0].send(net.now, peer, None, message(1000, 1));
            count += 1;
        }
        assert!((2000..2200).contains(&count), "{count}: 2 MB");
        net.servers[0].send(net.now, peer, None, message(1000, 1));
        assert_eq!(net.servers[0].counters().dropped, iteration);
        net.transmit(0);
    }
    let peer = &net.servers[0].peers[&peer];
    assert!(peer.is_large(40_000) && !peer.is_large(1000));
}

#[test]
fn member_with_several_addresses_may_send_from_each_and_receives_at_the_first() {
    let mut net = Net::loopback(0, 1);
    let [first, second, another] =
        ["10.0.0.1:5", "10.1.0.1:5", "10.2.0.1:5"].map(|address| address.parse().unwrap());
    net.servers[1].set_addresses(ServerId(1), vec![first, second]);
    net.servers[0].send(net.now, ServerId(2), None, b"x".to_vec());
    let mut datagrams = Vec::new();
    net.servers[0].transmit(net.now, |_, datagram| datagrams.push(datagram.to_vec()));
    for (from, is_accepted) in [(first, true), (second, true), (another, false)] {
        let mut received = false;
        net.servers[1].on_datagram(net.now, from, &datagrams[0], |_, _| received = true);
        assert_eq!(received, is_accepted, "{from}");
    }
    net.servers[1].transmit(net.now, |to, _| assert_eq!(to, first));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn messages_of_any_length_arrive_whole(
        lengths in prop::collection::vec(prop_oneof![0..100usize, 32_000..33_000usize, 0..200_000usize], 1..12),
        seed: u64,
    ) {
        let mut net = Net::loopback(0, seed);
        let sent: Vec<_> = lengths.iter().enumerate().map(|(i, length)| {
            let mut message = message(*length, i as u64);
            // Make each message unique, because duplicates are sent only once.
            message.push(i as u8);
            message
        }).collect();
        for message in &sent {
            net.servers[0].send(net.now, ServerId(2), None, message.clone());
        }
        net.run(|delivered| delivered.iter().filter(|(_, m)| m.len() > 40_000).count() > 99);
        for message in &sent {
            prop_assert!(net.delivered.iter().any(|(_, found)| found == message));
        }
    }

    #[test]
    fn no_datagram_makes_the_transport_panic(
        kind in 0..8u8,
        numbers in prop::collection::vec(any::<u8>(), 0..80),
        small in 0..3u8,
    ) {
        let mut net = Net::loopback(0, 1);
        net.servers[1].send(net.now, ServerId(1), None, message(1 << 20, 1));
        net.transmit(1);
        let mut datagram = Vec::new();
        wire::begin(&mut datagram, kind, ServerId(1));
        datagram.extend(numbers.iter().map(|byte| if small == 0 { *byte } else { byte % (2 * small) }));
        // Use a message id that is in flight.
        if small == 1 && datagram.len() > 16 {
            datagram[8..16].copy_from_slice(&7u64.to_be_bytes());
        }
        wire::seal(&mut datagram);
        let from = net.addresses[0];
        net.servers[1].on_datagram(net.now, from, &datagram, |_, _| ());
        net.transmit(1);
    }
}

#[test]
fn a_message_arrives_after_its_recipient_has_moved_to_another_network() {
    let mut net = Net::loopback(0, 1);
    let mut sent = Vec::new();
    for host in [[127, 0, 0, 1], [10, 0, 0, 1]] {
        for (index, peer) in [(0, 2), (1, 1)] {
            let address = SocketAddr::from((host, 1000 + u16::from(peer)));
            net.servers[index].set_address(ServerId(peer), address);
            net.addresses[1 - index] = address;
        }
        let large = message(1 << 20, sent.len() as u64);
        net.servers[0].send(net.now, ServerId(2), None, large.clone());
        sent.push((1, large));
        net.run(|delivered| delivered.len() == sent.len());
        assert!(net.delivered == sent, "{host:?}");
    }
}

#[test]
fn timeout_of_a_message_starts_after_an_abandoned_predecessor() {
    let mut net = Net::loopback(100, 1);
    for seed in [1, 2] {
        net.servers[0].send(net.now, ServerId(2), None, message(1 << 20, seed));
    }
    net.transmit(0);
    net.now += Duration::from_secs(10);
    net.transmit(0);
    assert_eq!(net.servers[0].counters().dropped, 1);
    net.loss = 0;
    net.run(|delivered| !delivered.is_empty());
    assert!(net.delivered == [(1, message(1 << 20, 2))]);
}

#[test]
fn non_members_cannot_fill_memory_with_endless_messages() {
    let now = Instant::now();
    let mut host = Transport::new(ServerId(1), 7, true);
    host.set_members([1, 2].map(ServerId).into_iter().collect());
    let incomplete = |host: &Transport| -> usize {
        let peers = host.peers.values();
        peers.map(|peer| peer.incoming.incomplete()).sum()
    };
    let bytes = vec![7; 32_000];
    let info = wire::MessageInfo {
        total: u64::MAX,
        checksum: 0,
        chunk: 32_000,
    };
    let mut most = 0;
    let member = SocketAddr::from(([10, 0, 0, 2], 5));
    host.set_address(ServerId(2), member);
    let counts = [(2, 1)]
        .into_iter()
        .chain((10..20).map(|non_member| (non_member, 500)));
    for (sender, count) in counts {
        for index in 0..count {
            let mut datagram = Vec::new();
            let fragment = wire::Fragment {
                id: wire::MessageId(1),
                info,
                index,
                bytes: &bytes,
            };
            wire::write_fragment(&mut datagram, ServerId(sender), &fragment);
            let from = SocketAddr::from(([10, 0, 0, sender], 5));
            host.on_datagram(now, from, &datagram, |_, _| {});
            most = most.max(incomplete(&host));
            // The last sender takes part in the protocol, so its fragments are kept.
            host.discard(|peer| peer != ServerId(19));
        }
    }
    assert!(most <= MAX_NON_MEMBER_BYTES + 17 * 1_000_000, "{most}");
    assert!(incomplete(&host) >= 500 * bytes.len());
    // A member's incomplete message is never evicted in favour of non-members.
    assert_eq!(host.peers[&ServerId(2)].incoming.begun(), 1);
}

#[test]
fn link_to_a_removed_member_stays_until_the_next_change() {
    let [me, leader] = [1, 2].map(ServerId);
    let mut transport = Transport::new(me, 7, true);
    transport.set_members([me, leader].into_iter().collect());
    let heartbeat = links::LinkHeartbeat {
        sequence: 1,
        receives_from: ServerSet::of(me),
        shutting_down: false,
        has_data: true,
    };
    transport.links.on_heartbeat(me, leader, heartbeat);
    for is_up in [true, false] {
        transport.set_members(ServerSet::of(me));
        assert_eq!(transport.links.up().contains(leader), is_up);
    }
}
