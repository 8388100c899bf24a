//! Channels between servers over a network that loses, in virtual time.

use super::*;

const ONE: ServerId = ServerId(1);
const TWO: ServerId = ServerId(2);

fn address(server: ServerId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, server.0], 2888))
}

/// An identity by these keys of 32 equal bytes.
fn identity(keys: &[u8]) -> Identity {
    let secrets: Vec<_> = keys.iter().map(|key| [*key; 32]).collect();
    Identity::of_secrets(&secrets, system_random()).expect("they are keys")
}

fn channels(server: ServerId, keys: &[u8]) -> Channels {
    Channels::new(server, identity(keys), false)
}

/// Two servers.
struct Pair {
    now: Instant,
    servers: [Channels; 2],
    /// Of 100 datagrams so many are lost.
    loss: u32,
    chance: u32,
}

impl Pair {
    fn new(servers: [Channels; 2]) -> Self {
        Self {
            now: Instant::now(),
            servers,
            loss: 0,
            chance: 1,
        }
    }

    fn is_lost(&mut self) -> bool {
        self.chance = self
            .chance
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        (self.chance >> 16) % 100 < self.loss
    }

    /// Each beat both servers say hello. Which of them have arrived in the last one?
    fn beats(&mut self, count: u32) -> [bool; 2] {
        let mut arrived = [false; 2];
        for _ in 0..count {
            arrived = [false; 2];
            self.now += Duration::from_millis(50);
            for (from, to) in [(0, 1), (1, 0)] {
                let (sender, receiver) = ([ONE, TWO][from], [ONE, TWO][to]);
                let peer = (receiver, address(receiver));
                self.servers[from].beat(self.now, [peer].into_iter());
                if let Ok(sealer) = self.servers[from].sealer(receiver) {
                    let mut hello = b"hello".to_vec();
                    if let Some(sealer) = sealer {
                        sealer.seal(b"hello", &mut hello);
                    }
                    arrived[to] = !self.is_lost() && self.hears(to, sender, &hello);
                }
            }
            while self.servers.iter().any(|server| !server.outbox.is_empty()) {
                for (from, to) in [(0, 1), (1, 0)] {
                    for (_, datagram) in self.servers[from].take_outbox() {
                        if !self.is_lost() {
                            self.hears(to, [ONE, TWO][from], &datagram);
                        }
                    }
                }
            }
        }
        arrived
    }

    /// Whether a server takes this for a hello of that one.
    fn hears(&mut self, at: usize, sender: ServerId, datagram: &[u8]) -> bool {
        let mut opened = Vec::new();
        let from = address(sender);
        match self.servers[at].open(self.now, from, datagram, &mut opened) {
            Opened::From(peer) => peer == sender && opened == b"hello",
            Opened::Clear => datagram == b"hello",
            Opened::Handshake | Opened::Refused => false,
        }
    }
}

#[test]
fn who_has_a_common_key_speaks_with_the_other_in_the_next_beat_and_nobody_else_does() {
    for (keys, speak) in [
        ([&[7][..], &[7][..]], true),
        ([&[7, 8], &[8, 7]], true),
        ([&[7], &[8]], false),
        // The second one believes the first, but not the other way round.
        ([&[7], &[8, 7]], false),
    ] {
        let mut pair = Pair::new([channels(ONE, keys[0]), channels(TWO, keys[1])]);
        assert_eq!(pair.beats(2), [speak; 2], "{keys:?}");
        assert_eq!(pair.beats(100), [speak; 2], "{keys:?}");
    }
}

#[test]
fn handshakes_bear_loss() {
    for seed in 0..50 {
        let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
        (pair.loss, pair.chance) = (30, seed);
        pair.beats(40);
        pair.loss = 0;
        assert_eq!(pair.beats(2), [true; 2], "seed {seed}");
    }
}

#[test]
fn a_server_that_was_restarted_is_heard_in_the_next_beat_and_hears() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.beats(10);
    for restarted in [0, 1] {
        pair.servers[restarted] = channels([ONE, TWO][restarted], &[7]);
        assert_eq!(pair.beats(2), [true; 2], "server {}", restarted + 1);
    }
}

#[test]
fn keys_are_renewed_and_replaced_while_every_hello_arrives() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.beats(2);
    let first = pair.servers[0].lines[&TWO]
        .sealer
        .as_ref()
        .map(|(begun, _)| *begun);
    for beat in 0..30_000 {
        assert_eq!(pair.beats(1), [true; 2], "beat {beat}");
    }
    let later = pair.servers[0].lines[&TWO]
        .sealer
        .as_ref()
        .map(|(begun, _)| *begun);
    assert!(later > first, "after 25 minutes");
    assert!(pair.servers.iter().all(|server| server.channels.len() < 8));
    // First both believe the new key, then they use it, then they forget the old one.
    for keys in [[7, 8], [8, 7], [8, 8]] {
        for at in [0, 1] {
            pair.servers[at].set_identity(pair.now, identity(&keys));
            for beat in 0..300 {
                assert_eq!(pair.beats(1), [true; 2], "{keys:?} at {at}, beat {beat}");
            }
        }
    }
}

#[test]
fn who_is_not_believed_any_more_is_cut_off_after_ten_seconds() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    pair.beats(2);
    pair.servers[0].set_identity(pair.now, identity(&[8]));
    assert_eq!(pair.beats(190), [true; 2]);
    assert_eq!(pair.beats(20), [false; 2]);
}

#[test]
fn as_long_as_not_all_have_keys_some_may_speak_in_clear() {
    let unified = |server| Channels::new(server, identity(&[7]), true);
    let mut pair = Pair::new([unified(ONE), channels(TWO, &[7])]);
    assert_eq!(pair.beats(2), [true; 2]);
    assert!(pair.hears(0, TWO, b"hello"), "in clear");
    assert!(!pair.hears(1, ONE, b"hello"));
    // The other one has lost its keys, and speaks in clear.
    pair.now += SILENCE * 2;
    pair.servers[0].beat(pair.now, [(TWO, address(TWO))].into_iter());
    assert_eq!(
        pair.servers[0].sealer(TWO).map(|sealer| sealer.is_some()),
        Ok(false)
    );
}

#[test]
fn a_handshake_that_is_led_back_or_to_somebody_else_gives_no_channel() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    let begin = |pair: &mut Pair| {
        pair.now += PATIENCE;
        let peer = (TWO, address(TWO));
        pair.servers[0].beat(pair.now, [peer].into_iter());
        pair.servers[0].take_outbox().remove(0).1
    };
    // With the ids exchanged, as if the other one had begun.
    let mut back = begin(&mut pair);
    back.swap(3, 4);
    for _ in 0..4 {
        pair.hears(0, TWO, &back);
        let Some((_, answer)) = pair.servers[0].take_outbox().pop() else {
            break;
        };
        back = answer;
        back.swap(3, 4);
    }
    let (mut opened, mut sealed) = (Vec::new(), Vec::new());
    let sealer = pair.servers[0].sealer(TWO).ok().flatten().cloned();
    if let Some(sealer) = sealer {
        sealer.seal(b"hello", &mut sealed);
        let from = address(TWO);
        let judged = pair.servers[0].open(pair.now, from, &sealed, &mut opened);
        assert_eq!(judged, Opened::Refused, "its own words");
    }
}

#[test]
fn strangers_who_begin_handshakes_take_a_bounded_amount_and_keep_nobody_out() {
    let mut pair = Pair::new([channels(ONE, &[7]), channels(TWO, &[7])]);
    let mut stranger = channels(ServerId(3), &[9]);
    for round in 0..100 {
        for _ in 0..100 {
            stranger.begin(pair.now, ONE, address(ONE));
        }
        for (_, hello) in stranger.take_outbox() {
            pair.hears(0, ServerId(3), &hello);
        }
        let answers = pair.servers[0].outbox.len();
        assert!(answers <= ANSWERS as usize, "{answers} in round {round}");
        let arrived = pair.beats(1);
        assert!(round < 20 || arrived == [true; 2], "round {round}");
    }
    assert!(pair.servers[0].responses.len() <= UNFINISHED);
    pair.beats(30);
    assert!(pair.servers[0].responses.is_empty(), "nobody ends them");
}

#[test]
fn a_certificate_has_to_name_the_host_of_its_server() {
    let server = |server, key_store, names| {
        Channels::new(server, Identity::certified(key_store, names), false)
    };
    for (host, key_store, names, speak) in [
        ("localhost", "server.pem", [true; 2], true),
        ("10.0.0.2", "server.pem", [true; 2], false),
        ("10.0.0.2", "server.pem", [false; 2], true),
        ("localhost", "stranger.pem", [false; 2], false),
    ] {
        let mut pair = Pair::new([
            server(ONE, "server.pem", names),
            server(TWO, key_store, [false; 2]),
        ]);
        pair.servers[0].set_hosts([(TWO, host.to_owned())].into());
        assert_eq!(pair.beats(30), [speak; 2], "{host} {key_store} {names:?}");
    }
}
