//! Tests of channels between two servers over a lossy network, in virtual time.

mod handshake;

use super::*;

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);

fn address(server: ServerId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, server.0], 2888))
}

/// Returns an identity with these keys, each repeated to 32 bytes.
fn identity(keys: &[u8]) -> Identity {
    let secrets: Vec<_> = keys.iter().map(|key| [*key; 32]).collect();
    Identity::of_secrets(&secrets, system_random()).expect("valid keys")
}

fn channels(server: ServerId, keys: &[u8]) -> Channels {
    Channels::new(server, identity(keys), false)
}

/// Two servers and the network between them.
struct Pair {
    now: Instant,
    servers: [Channels; 2],
    /// The percentage of datagrams that are lost.
    loss: u32,
    rng_state: u32,
}

impl Pair {
    fn new(servers: [Channels; 2]) -> Self {
        Self {
            now: Instant::now(),
            servers,
            loss: 0,
            rng_state: 1,
        }
    }

    fn is_lost(&mut self) -> bool {
        self.rng_state = self
            .rng_state
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        (self.rng_state >> 16) % 100 < self.loss
    }

    /// Runs `count` intervals in which both servers send a heartbeat. Returns whether each server
    /// received one in the last interval.
    fn run_intervals(&mut self, count: u32) -> [bool; 2] {
        let mut arrived = [false; 2];
        for _ in 0..count {
            arrived = [false; 2];
            self.now += Duration::from_millis(50);
            for (from, to) in [(0, 1), (1, 0)] {
                let (sender, receiver) = ([ONE, TWO][from], [ONE, TWO][to]);
                let peer = (receiver, address(receiver));
                self.servers[from].tick(self.now, [peer].into_iter());
                if let Ok(sealer) = self.servers[from].sealer(receiver) {
                    let mut hello = b"hello".to_vec();
                    if let Some(sealer) = sealer {
                        sealer.seal(b"hello", &mut hello);
                    }
                    arrived[to] = !self.is_lost() && self.accepts(to, sender, &hello);
                }
            }
            while self.servers.iter().any(|server| !server.outbox.is_empty()) {
                for (from, to) in [(0, 1), (1, 0)] {
                    for (_, datagram) in self.servers[from].take_outbox() {
                        if !self.is_lost() {
                            self.accepts(to, [ONE, TWO][from], &datagram);
                        }
                    }
                }
            }
        }
        arrived
    }

    /// Returns whether the server with index `at` accepts `datagram` as a heartbeat from `sender`.
    fn accepts(&mut self, at: usize, sender: ServerId, datagram: &[u8]) -> bool {
        let mut opened = Vec::new();
        let from = address(sender);
        match self.servers[at].open(self.now, from, datagram, &mut opened) {
            Opened::From(peer) => peer == sender && opened == b"hello",
            Opened::Plaintext => datagram == b"hello",
            Opened::Handshake | Opened::Rejected => false,
        }
    }
}

#[test]
fn servers_connect_within_one_interval_only_if_they_trust_each_others_keys() {
    for (keys, connects) in [
        ([&[7][..], &[7][..]], true),
        ([&[7, 8], &[8, 7]], true),
        ([&[7], &[8]], false),
        // The second server trusts the first, but the first does not trust the second.
        ([&[7], &[8, 7]], false),
    ] {
        let mut pair = Pair::new([channels(ONE, keys[0]), channels(TWO, keys[1])]);
        assert_eq!(pair.run_intervals(2), [connects; 2], "{keys:?}");
        assert_eq!(pair.run_intervals(100), [connects; 2], "{keys:?}");
    }
}

#[test]
fn handshakes_tolerate_loss() {
    for seed in 0..50 {
        let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
        (pair.loss, pair.rng_state) = (30, seed);
        pair.run_intervals(40);
        pair.loss = 0;
        assert_eq!(pair.run_intervals(2), [true; 2], "seed {seed}");
    }
}

#[test]
fn restarted_server_reconnects_within_one_interval() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.run_intervals(10);
    for restarted in [0, 1] {
        pair.servers[restarted] = channels([ONE, TWO][restarted], &[7]);
        assert_eq!(pair.run_intervals(2), [true; 2], "server {}", restarted + 1);
    }
}

#[test]
fn keys_are_renewed_and_rotated_without_losing_a_heartbeat() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.run_intervals(2);
    let first = pair.servers[0].peers[&TWO]
        .sealer
        .as_ref()
        .map(|(begun, _)| *begun);
    for interval in 0..30_000 {
        assert_eq!(pair.run_intervals(1), [true; 2], "beat {interval}");
    }
    let later = pair.servers[0].peers[&TWO]
        .sealer
        .as_ref()
        .map(|(begun, _)| *begun);
    assert!(later > first, "after 25 minutes");
    assert!(pair.servers.iter().all(|server| server.channels.len() < 8));
    // Rotate in three steps: trust the new key, use it, and remove the old one.
    for keys in [[7, 8], [8, 7], [8, 8]] {
        for at in [0, 1] {
            pair.servers[at].set_identity(pair.now, identity(&keys));
            for interval in 0..300 {
                assert_eq!(
                    pair.run_intervals(1),
                    [true; 2],
                    "{keys:?} at {at}, beat {interval}"
                );
            }
        }
    }
}

#[test]
fn peer_that_is_no_longer_trusted_is_disconnected_after_ten_seconds() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.run_intervals(2);
    pair.servers[0].set_identity(pair.now, identity(&[8]));
    assert_eq!(pair.run_intervals(190), [true; 2]);
    assert_eq!(pair.run_intervals(20), [false; 2]);
}

#[test]
fn plaintext_is_accepted_only_with_port_unification() {
    let unified = |server| Channels::new(server, identity(&[7]), true);
    let mut pair = Pair::new([unified(ONE), channels(TWO, &[7])]);
    assert_eq!(pair.run_intervals(2), [true; 2]);
    assert!(pair.accepts(0, TWO, b"hello"), "plaintext must be accepted");
    assert!(!pair.accepts(1, ONE, b"hello"));
    // The other server has lost its keys and uses plaintext.
    pair.now += SILENCE_TIMEOUT * 2;
    pair.servers[0].tick(pair.now, [(TWO, address(TWO))].into_iter());
    assert_eq!(
        pair.servers[0].sealer(TWO).map(|sealer| sealer.is_some()),
        Ok(false)
    );
}

#[test]
fn reflected_handshake_gives_no_channel() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    let begin = |pair: &mut Pair| {
        pair.now += HANDSHAKE_TIMEOUT;
        let peer = (TWO, address(TWO));
        pair.servers[0].tick(pair.now, [peer].into_iter());
        pair.servers[0].take_outbox().remove(0).1
    };
    // Swap the ids, as if the other server had initiated the handshake.
    let mut back = begin(&mut pair);
    back.swap(3, 4);
    for _ in 0..4 {
        pair.accepts(0, TWO, &back);
        let Some((_, reply)) = pair.servers[0].take_outbox().pop() else {
            break;
        };
        back = reply;
        back.swap(3, 4);
    }
    let (mut opened, mut sealed) = (Vec::new(), Vec::new());
    let sealer = pair.servers[0].sealer(TWO).ok().flatten().cloned();
    if let Some(sealer) = sealer {
        sealer.seal(b"hello", &mut sealed);
        let from = address(TWO);
        let result = pair.servers[0].open(pair.now, from, &sealed, &mut opened);
        assert_eq!(
            result,
            Opened::Rejected,
            "a server must reject its own datagram"
        );
    }
}

#[test]
fn unauthenticated_handshakes_use_bounded_resources_and_block_no_member() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    let mut outsider = channels(ServerId(3), &[9]);
    for round in 0..100 {
        for _ in 0..100 {
            outsider.begin(pair.now, ONE, address(ONE));
        }
        for (_, hello) in outsider.take_outbox() {
            pair.accepts(0, ServerId(3), &hello);
        }
        let replies = pair.servers[0].outbox.len();
        assert!(
            replies <= MAX_HANDSHAKES_PER_TICK as usize,
            "{replies} in round {round}"
        );
        let arrived = pair.run_intervals(1);
        assert!(round < 20 || arrived == [true; 2], "round {round}");
    }
    assert!(pair.servers[0].responses.len() <= MAX_PENDING_HANDSHAKES);
    pair.run_intervals(30);
    assert!(
        pair.servers[0].responses.is_empty(),
        "unfinished handshakes must expire"
    );
}

#[test]
fn a_certificate_has_to_name_the_host_of_its_server() {
    let server = |server, key_store, verify_hostnames| {
        Channels::new(
            server,
            Identity::certified(key_store, verify_hostnames),
            false,
        )
    };
    for (host, key_store, verify_hostnames, connects) in [
        ("localhost", "server.pem", [true; 2], true),
        ("10.0.0.2", "server.pem", [true; 2], false),
        ("10.0.0.2", "server.pem", [false; 2], true),
        ("localhost", "untrusted.pem", [false; 2], false),
    ] {
        let mut pair = Pair::new([
            server(ONE, "server.pem", verify_hostnames),
            server(TWO, key_store, [false; 2]),
        ]);
        pair.servers[0].set_hosts([(TWO, host.to_owned())].into());
        assert_eq!(
            pair.run_intervals(30),
            [connects; 2],
            "{host} {key_store} {verify_hostnames:?}"
        );
    }
}
