//! Fuzz targets for peer input: datagrams, channel handshakes and protocol messages.

use super::ensemble::SERVERS;
use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target, pieces};
use config::Credentials;
use peer::channel::{Channels, Identity};
use peer::transport::{PROTOCOL, Transport};
use service::replica::Timer;
use service::{Input, PeerMsg};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use types::ServerId;

const OWN: ServerId = ServerId(1);
const PEER: ServerId = ServerId(2);

fn address(server: ServerId) -> SocketAddr {
    ([10, 0, 0, server.0], 2888).into()
}

/// The simulated time between two datagrams.
const PAUSE: Duration = Duration::from_millis(10);

/// The size of a datagram's header. See `src/peer/transport/wire.rs`.
const HEADER: usize = 8;

/// Delivers datagrams from a member. Each piece is a kind and a payload, to which a valid header is
/// added. The peer must be able to parse every response.
pub const DATAGRAMS: Target = Target {
    name: "datagrams",
    seeds: || {
        let mut seeds = Vec::new();
        for length in [3, 5000] {
            let (mut own, mut peer) = (transport(OWN), transport(PEER));
            let now = Instant::now();
            own.send(now, PEER, None, LARGE.to_vec());
            peer.send(now, OWN, None, vec![7; length]);
            own.transmit(now, |_, datagram| {
                peer.on_datagram(now, address(OWN), datagram, |_, _| ());
            });
            let mut sent = Vec::new();
            peer.transmit(now, |_, datagram| {
                sent.push([&datagram[2..3], &datagram[HEADER..]].concat());
            });
            seeds.push(pieces::join(sent));
        }
        seeds
    },
    run: |bytes| {
        let mut now = Instant::now();
        let (mut own, mut peer) = (transport(OWN), transport(PEER));
        own.send(now, PEER, None, LARGE.to_vec());
        for piece in pieces::split(bytes) {
            let Some((kind, content)) = piece.split_first() else {
                continue;
            };
            let version = PROTOCOL[PROTOCOL.len() - 1] - b'0';
            let checksum = simd_adler32::adler32(&content).to_be_bytes();
            let head = [b'K', version, *kind, PEER.0];
            let datagram = [&head[..], &checksum, content].concat();
            own.on_datagram(now, address(PEER), &datagram, |_, _| ());
            own.transmit(now, |_, datagram| {
                peer.on_datagram(now, address(OWN), datagram, |_, _| ());
            });
            now += PAUSE;
        }
        assert_eq!(peer.counters().garbage, 0);
    },
    // A fragment may be 16 MB ahead of the others, and fragments may be one byte long.
    memory_limit: (256 << 20, BYTES_PER_INPUT_BYTE),
};

/// A message that needs several fragments.
const LARGE: &[u8] = &[7; 10_000];

/// Returns the transport of one server in an ensemble of two.
fn transport(own: ServerId) -> Transport {
    let mut transport = Transport::new(own, 7, false);
    transport.set_members([OWN, PEER].into_iter().collect());
    let other = if own == OWN { PEER } else { OWN };
    transport.set_address(other, address(other));
    transport
}

/// Delivers unauthenticated datagrams to a server with a key. A peer with the key must still
/// complete its handshake afterwards.
pub const HANDSHAKES: Target = Target {
    name: "handshakes",
    seeds: || {
        let (mut own, mut peer) = (channels(OWN), channels(PEER));
        let now = Instant::now();
        peer.tick(now, [(OWN, address(OWN))].into_iter());
        let mut first = Vec::new();
        for (_, datagram) in peer.take_outbox() {
            own.open(now, address(PEER), &datagram, &mut Vec::new());
            first.push(datagram);
        }
        let second: Vec<_> = own.take_outbox().into_iter().map(|(_, d)| d).collect();
        vec![pieces::join(first), pieces::join(second)]
    },
    run: |bytes| {
        let mut now = Instant::now();
        let (mut own, mut peer) = (channels(OWN), channels(PEER));
        let mut opened = Vec::new();
        for piece in pieces::split(bytes) {
            own.open(now, address(PEER), piece, &mut opened);
        }
        own.take_outbox();
        for _ in 0..3 {
            now += HEARTBEAT_INTERVAL;
            own.tick(now, [(PEER, address(PEER))].into_iter());
            peer.tick(now, [(OWN, address(OWN))].into_iter());
            for _ in 0..3 {
                for (_, datagram) in own.take_outbox() {
                    peer.open(now, address(OWN), &datagram, &mut opened);
                }
                for (_, datagram) in peer.take_outbox() {
                    own.open(now, address(PEER), &datagram, &mut opened);
                }
            }
        }
        assert!(own.sealer(PEER).is_ok() && peer.sealer(OWN).is_ok());
    },
    memory_limit: (8 << 20, BYTES_PER_INPUT_BYTE),
};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

fn channels(own: ServerId) -> Channels {
    static IDENTITY: LazyLock<Identity> = LazyLock::new(|| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        // 32 bytes in base64.
        let key = format!("{}=", "A".repeat(43));
        std::fs::write(file.path(), key).expect("a key");
        Identity::load(
            &Credentials::Secret(file.path().to_owned()),
            peer::channel::system_random(),
        )
        .expect("an identity")
    });
    Channels::new(own, IDENTITY.clone(), false)
}

/// Returns the golden encoding of each kind of message.
fn golden() -> impl Iterator<Item = Vec<u8>> {
    let lines = include_str!("../../../src/peer/transport/tests/golden.txt").lines();
    let messages = lines.filter(|line| !line.starts_with(['#', 'd']));
    let hex = messages.filter_map(|line| line.rsplit_once(": "));
    hex.map(|(_, hex)| {
        let digits = hex.as_bytes().chunks(2);
        let digits = digits.map(|digits| std::str::from_utf8(digits).expect("hexadecimal"));
        digits
            .map(|digits| u8::from_str_radix(digits, 16).expect("hexadecimal"))
            .collect()
    })
}

/// Returns the decoded golden messages.
pub fn known() -> impl Iterator<Item = PeerMsg> {
    golden().map(|bytes| postcard::from_bytes(&bytes).expect("a message"))
}

/// Delivers messages to the serving server that the first byte selects. Each piece is a sender id
/// and an encoded message. A decoded message must survive encoding and decoding, and must not make
/// the server panic.
pub const MESSAGES: Target = Target {
    name: "messages",
    seeds: || {
        let mut seeds = Vec::new();
        for (number, server) in SERVERS.iter().enumerate() {
            let received = server.inputs.iter().filter_map(|input| match input {
                Input::Peer(from, message) => {
                    let bytes = postcard::to_stdvec(message).expect("in memory");
                    Some([vec![from.0], bytes].concat())
                }
                _ => None,
            });
            let received: Vec<_> = received.collect();
            let groups = received.chunks(8).map(pieces::join);
            seeds.extend(groups.map(|group| [vec![number as u8], group].concat()));
        }
        let golden = golden().map(|bytes| pieces::join([[vec![PEER.0], bytes].concat()]));
        seeds.extend(golden.map(|group| [vec![0], group].concat()));
        seeds
    },
    run: |bytes| {
        let Some((number, bytes)) = bytes.split_first() else {
            return;
        };
        let mut server = SERVERS[usize::from(*number) % SERVERS.len()].clone();
        for piece in pieces::split(bytes) {
            let Some((from, message)) = piece.split_first() else {
                continue;
            };
            let Ok(message) = postcard::from_bytes::<PeerMsg>(message) else {
                continue;
            };
            let again = postcard::to_stdvec(&message).expect("in memory");
            assert_eq!(postcard::from_bytes(&again).as_ref(), Ok(&message));
            server.step(Input::Peer(ServerId(*from), message));
            server.step(Input::Timeout(Timer::Zab(zab::Timer::Heartbeat)));
            server.step(Input::Timeout(Timer::Session));
        }
    },
    // serde preallocates up to 1 MB for a list of announced length, and lists can be nested.
    memory_limit: (BASE_BYTES + (8 << 20), 1024),
};
