//! Fuzz targets for peer input: datagrams, the frames of a stream, and protocol messages.

use super::ensemble::SERVERS;
use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target, pieces};
use keepright_data::znode::Tree;
use keepright_server::config;
use keepright_server::peer::assembly::Assembly;
use keepright_server::peer::encoding::{Decoder, Frame};
use keepright_server::peer::identity::Identity;
use keepright_server::peer::transport::{
    Datagrams, HEARTBEAT_INTERVAL, Settings, Socket, Transport,
};
use keepright_service::replica::Timer;
use keepright_service::{Input, PeerMsg};
use keepright_types::{ServerId, Zxid};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Instant;

const OWN: ServerId = ServerId(1);
const PEER: ServerId = ServerId(2);

fn address(server: ServerId) -> SocketAddr {
    ([10, 0, 0, server.0 as u8], 2888).into()
}

/// Delivers datagrams from a non-member to a server. A peer must still connect afterwards.
pub const HANDSHAKES: Target = Target {
    name: "handshakes",
    seeds: || {
        let now = Instant::now();
        let mut first = Vec::new();
        dialer(now).transmit(now, |sent| first.push(sent.bytes.to_vec()));
        vec![pieces::join(first)]
    },
    run: |bytes| {
        let mut now = Instant::now();
        let mut own = transport(OWN);
        let mut peer = dialer(now);
        let listening = Socket::Listening(address(OWN));
        for bytes in pieces::split(bytes) {
            let datagram = Datagrams {
                socket: listening,
                remote: address(ServerId(9)),
                local_ip: None,
                bytes,
                segment_size: bytes.len(),
            };
            own.on_datagrams(now, datagram);
        }
        let mut dialed = listening;
        for _ in 0..4 {
            now += HEARTBEAT_INTERVAL;
            peer.transmit(now, |mut sent| {
                dialed = sent.socket;
                (sent.socket, sent.remote) = (listening, address(PEER));
                own.on_datagrams(now, sent);
            });
            own.transmit(now, |mut sent| {
                if sent.remote == address(PEER) {
                    (sent.socket, sent.remote) = (dialed, address(OWN));
                    peer.on_datagrams(now, sent);
                }
            });
        }
        assert!(own.links().contains(PEER) && peer.links().contains(OWN));
    },
    memory_limit: (8 << 20, BYTES_PER_INPUT_BYTE),
};

/// Returns the transport of one server in an ensemble of two.
fn transport(id: ServerId) -> Transport {
    static IDENTITY: LazyLock<Identity> =
        LazyLock::new(|| Identity::new(&config::Peers::default(), OWN, None).expect("an identity"));
    let settings = Settings {
        id,
        admits_non_members: false,
        failure_timeout: None,
        sync_limit: std::time::Duration::from_secs(10),
        incarnation: id.0,
        seed: [id.0 as u8; 32],
    };
    let mut transport = Transport::new(settings, IDENTITY.clone());
    transport.set_members([OWN, PEER].map(|id| (id, String::new())).into());
    transport
}

/// Returns the transport of the peer, which connects to the server under test.
fn dialer(now: Instant) -> Transport {
    let mut peer = transport(PEER);
    peer.set_addresses(now, OWN, Ok(vec![address(OWN)]));
    peer
}

/// Decodes a stream from a member. Each piece is the content of a frame. The stream arrives in two
/// parts, and the same messages must result as from one.
pub const STREAMS: Target = Target {
    name: "streams",
    seeds: || {
        // The first byte of a frame is its kind. See `Frame` in
        // `crates/server/src/peer/encoding.rs`.
        let tree = Tree::default();
        let items = tree
            .znodes_to_send()
            .map(|znode| postcard::to_vec(&(1u8, znode)));
        let chunk = items.flat_map(|item| item.expect("in memory")).collect();
        let rest = [Frame::Chunk(1, [0; 16], Some(chunk)), Frame::End(1)];
        let encode = |frame: &Frame| postcard::to_vec(frame).expect("in memory");
        let seed = |message: PeerMsg| {
            let first = [
                Frame::Message(message.clone()),
                Frame::Begin(1, message, Zxid::ZERO),
            ];
            pieces::join(Vec::from_iter(first.iter().chain(&rest).map(encode)))
        };
        known().map(seed).collect()
    },
    run: |bytes| {
        let frame = |piece: &[u8]| [&(piece.len() as u32).to_be_bytes(), piece].concat();
        let stream: Vec<u8> = pieces::split(bytes).flat_map(frame).collect();
        let decode = |split: usize| {
            let mut decoder = Decoder::default();
            let mut assembly = Assembly::default();
            let mut messages = Vec::new();
            for part in [&stream[..split], &stream[split..]] {
                decoder.buffer.extend(part);
                decoder.decode(|received| {
                    let frame = received.into_frame();
                    messages.push(frame.map(|it| assembly.on_frame(ServerId(1), it)));
                });
            }
            messages
        };
        assert_eq!(decode(0), decode(stream.len() / 2));
    },
    // serde preallocates up to 1 MB for a list of announced length, and lists can be nested.
    memory_limit: (BASE_BYTES + (8 << 20), 1024),
};

/// Returns the golden encoding of each kind of message.
fn golden() -> impl Iterator<Item = Vec<u8>> {
    let lines = include_str!("../../../crates/server/src/peer/tests/golden.txt").lines();
    let messages = lines.filter(|line| !line.starts_with('#') && !line.starts_with("transport "));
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
                    let bytes = postcard::to_vec(message).expect("in memory");
                    Some([vec![from.0 as u8], bytes].concat())
                }
                _ => None,
            });
            let received: Vec<_> = received.collect();
            let groups = received.chunks(8).map(pieces::join);
            seeds.extend(groups.map(|group| [vec![number as u8], group].concat()));
        }
        let golden = golden().map(|bytes| pieces::join([[vec![PEER.0 as u8], bytes].concat()]));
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
            let again = postcard::to_vec(&message).expect("in memory");
            assert_eq!(postcard::from_bytes(&again).as_ref(), Ok(&message));
            server.step(Input::Peer(ServerId(u64::from(*from)), message));
            server.step(Input::Timeout(Timer::Zab(keepright_zab::Timer::Heartbeat)));
            server.step(Input::Timeout(Timer::Session));
        }
    },
    // serde preallocates up to 1 MB for a list of announced length, and lists can be nested.
    memory_limit: (BASE_BYTES + (8 << 20), 1024),
};
