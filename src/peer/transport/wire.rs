//! The wire format of datagrams between servers.
//!
//! Integers are big-endian, and bitmaps start at the lowest bit of each byte. Every datagram starts
//! with `K`, the version, the kind, the sender's id and the Adler-32 checksum of the rest. The
//! parser rejects corrupt datagrams and never panics. The rest depends on the kind:
//!
//! * 0, messages: for each message, its length (`u32`) and its bytes.
//! * 1, fragment: the message id (`u64`), the CRC-32 of the message (`u32`), the length of a full
//!   fragment (`u32`), the fragment's index (`u32`), the length of the message (`u32`), and the
//!   bytes.
//! * 2, acknowledgement: the message id (`u64`), the index below which all fragments have arrived
//!   (`u32`), and a bitmap of the fragments from that index on.
//! * 5, link heartbeat: its sequence number (`u32`), a byte of flags (1: the sender is shutting
//!   down, 2: it has data), and a 32-byte bitmap of the servers that the sender receives from.
//! * 6, fragment of a message of 4 GiB or more: like kind 1, with the message length as a `u64`.
//! * 7, data notice: no content. The sender has data, and responds to an empty server's heartbeat.
//!
//! Spec: `spec/6-server.md`.

use super::links::LinkHeartbeat;
use types::ServerId;
use types::quorum::ServerSet;

const MAGIC: u8 = b'K';
const VERSION: u8 = 9;
/// The ALPN identifier on which two servers agree in their handshake: this format's name and
/// version.
pub const PROTOCOL: &[u8] = &[
    b'k',
    b'e',
    b'e',
    b'p',
    b'r',
    b'i',
    b'g',
    b'h',
    b't',
    b'/',
    b'0' + VERSION,
];
const MESSAGES: u8 = 0;
const FRAGMENT: u8 = 1;
const ACK: u8 = 2;
const HEARTBEAT: u8 = 5;
const HUGE_FRAGMENT: u8 = 6;
const HAS_DATA: u8 = 7;

/// The size of the common header.
const HEADER_BYTES: usize = 8;
/// The size of a bitmap with one bit per server id.
const SERVER_BITMAP_BYTES: usize = 32;
/// The maximum size of a fragment's headers.
pub(super) const FRAGMENT_HEADER_BYTES: usize = HEADER_BYTES + 28;
/// The size of the headers for a datagram with one message.
pub(super) const MESSAGE_OVERHEAD_BYTES: usize = HEADER_BYTES + 4;
/// The maximum number of fragments in the bitmap of an acknowledgement.
pub(super) const ACK_SPAN_FRAGMENTS: u32 = 8 * 1024;

/// The id of a fragmented message. Each sender counts up from a random number, so ids are very
/// unlikely to repeat after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageId(pub(super) u64);

/// Describes the message to which a fragment belongs. Fragments that differ in it belong to
/// different messages, even if their ids are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MessageInfo {
    /// The length of the message, in bytes.
    pub(super) total: u64,
    /// The [`checksum`] of the message.
    pub(super) checksum: u32,
    /// The length of every fragment except the last, in bytes.
    pub(super) chunk: u32,
}

/// Returns the CRC-32 of a fragmented message. It differs from the Adler-32 of each datagram, so
/// that each detects errors that the other misses.
pub(super) fn checksum(message: &[u8]) -> u32 {
    crc32fast::hash(message)
}

/// A part of a large message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fragment<'a> {
    pub(super) id: MessageId,
    pub(super) info: MessageInfo,
    pub(super) index: u32,
    pub(super) bytes: &'a [u8],
}

/// Acknowledges the received fragments of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ack {
    pub(super) id: MessageId,
    /// All fragments below this index have arrived.
    pub(super) base: u32,
    /// A bitmap of the received fragments from `base` on.
    pub(super) bits: Vec<u8>,
}

/// A parsed datagram.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Datagram<'a> {
    Messages(Vec<&'a [u8]>),
    Fragment(Fragment<'a>),
    Ack(Ack),
    LinkHeartbeat(LinkHeartbeat),
    HasData,
}

/// Starts a datagram of small messages. Continue with [`push_message`], and end with [`seal`].
pub(super) fn begin_messages(datagram: &mut Vec<u8>, sender: ServerId) {
    begin(datagram, MESSAGES, sender);
}

/// Appends a message. The caller must have checked that it fits.
pub(super) fn push_message(datagram: &mut Vec<u8>, message: &[u8]) {
    datagram.extend((message.len() as u32).to_be_bytes());
    datagram.extend(message);
}

/// Encodes a fragment into `datagram`.
pub(super) fn write_fragment(datagram: &mut Vec<u8>, sender: ServerId, fragment: &Fragment<'_>) {
    let info = &fragment.info;
    let total = u32::try_from(info.total);
    let kind = total.map_or(HUGE_FRAGMENT, |_| FRAGMENT);
    begin(datagram, kind, sender);
    datagram.extend(fragment.id.0.to_be_bytes());
    datagram.extend(info.checksum.to_be_bytes());
    datagram.extend(info.chunk.to_be_bytes());
    datagram.extend(fragment.index.to_be_bytes());
    match total {
        Ok(total) => datagram.extend(total.to_be_bytes()),
        Err(_) => datagram.extend(info.total.to_be_bytes()),
    }
    datagram.extend(fragment.bytes);
    seal(datagram);
}

/// Encodes an acknowledgement into `datagram`.
pub(super) fn write_ack(datagram: &mut Vec<u8>, sender: ServerId, ack: &Ack) {
    begin(datagram, ACK, sender);
    datagram.extend(ack.id.0.to_be_bytes());
    datagram.extend(ack.base.to_be_bytes());
    datagram.extend(&ack.bits);
    seal(datagram);
}

/// Encodes a data notice into `datagram`.
pub(super) fn write_has_data(datagram: &mut Vec<u8>, sender: ServerId) {
    begin(datagram, HAS_DATA, sender);
    seal(datagram);
}

/// Encodes a link heartbeat into `datagram`.
pub(super) fn write_heartbeat(datagram: &mut Vec<u8>, sender: ServerId, heartbeat: LinkHeartbeat) {
    begin(datagram, HEARTBEAT, sender);
    datagram.extend(heartbeat.sequence.to_be_bytes());
    datagram.push(u8::from(heartbeat.shutting_down) | u8::from(heartbeat.has_data) << 1);
    let mut receives_from = [0; SERVER_BITMAP_BYTES];
    for peer in heartbeat.receives_from.iter() {
        receives_from[usize::from(peer.0 / 8)] |= 1 << (peer.0 % 8);
    }
    datagram.extend(receives_from);
    seal(datagram);
}

fn read_heartbeat(mut rest: &[u8]) -> Option<LinkHeartbeat> {
    let sequence = take_u32(&mut rest)?;
    let (flags, receives_from) = rest.split_first()?;
    let receives_from: &[u8; SERVER_BITMAP_BYTES] = receives_from.try_into().ok()?;
    // Skip zero bytes early: heartbeats are frequent, and their bitmaps are sparse.
    let bytes = (0..).zip(receives_from).filter(|(_, byte)| **byte != 0);
    let ids = bytes.flat_map(|(index, byte)| {
        let is_set = move |bit: &u8| byte >> bit & 1 == 1;
        (0..8).filter(is_set).map(move |bit| 8 * index + bit)
    });
    let receives_from: ServerSet = ids.map(ServerId).collect();
    (*flags < 4).then_some(LinkHeartbeat {
        sequence,
        receives_from,
        shutting_down: flags & 1 != 0,
        has_data: flags & 2 != 0,
    })
}

/// Clears `datagram` and writes the common header, with a zero checksum.
pub(super) fn begin(datagram: &mut Vec<u8>, kind: u8, sender: ServerId) {
    datagram.clear();
    datagram.extend([MAGIC, VERSION, kind, sender.0, 0, 0, 0, 0]);
}

/// Fills in the checksum of a complete datagram.
pub(super) fn seal(datagram: &mut [u8]) {
    let checksum = simd_adler32::adler32(&&datagram[HEADER_BYTES..]);
    datagram[4..HEADER_BYTES].copy_from_slice(&checksum.to_be_bytes());
}

/// Parses a datagram. Returns `None` if it is corrupt or has another format or version.
pub(super) fn read(datagram: &[u8]) -> Option<(ServerId, Datagram<'_>)> {
    let (header, mut rest) = datagram.split_first_chunk::<HEADER_BYTES>()?;
    let [MAGIC, VERSION, kind, sender, checksum @ ..] = *header else {
        return None;
    };
    if simd_adler32::adler32(&rest).to_be_bytes() != checksum {
        return None;
    }
    let content = match kind {
        MESSAGES => {
            let mut messages = Vec::new();
            while !rest.is_empty() {
                let length = take_u32(&mut rest)? as usize;
                messages.push(rest.split_off(..length)?);
            }
            Datagram::Messages(messages)
        }
        FRAGMENT => Datagram::Fragment(read_fragment(rest, |rest| take_u32(rest).map(u64::from))?),
        HUGE_FRAGMENT => Datagram::Fragment(read_fragment(rest, take_u64)?),
        ACK => Datagram::Ack(Ack {
            id: take_id(&mut rest)?,
            base: take_u32(&mut rest)?,
            bits: (rest.len() <= ACK_SPAN_FRAGMENTS as usize / 8).then(|| rest.to_vec())?,
        }),
        HEARTBEAT => Datagram::LinkHeartbeat(read_heartbeat(rest)?),
        HAS_DATA if rest.is_empty() => Datagram::HasData,
        _ => return None,
    };
    Some((ServerId(sender), content))
}

/// Parses a fragment, and checks that its index and lengths are consistent.
fn read_fragment(
    mut rest: &[u8],
    take_total: impl FnOnce(&mut &[u8]) -> Option<u64>,
) -> Option<Fragment<'_>> {
    let id = take_id(&mut rest)?;
    let checksum = take_u32(&mut rest)?;
    let chunk = take_u32(&mut rest)?;
    let index = take_u32(&mut rest)?;
    let total = take_total(&mut rest)?;
    let start = u64::from(index) * u64::from(chunk);
    let length = total.checked_sub(start)?.min(u64::from(chunk));
    (length > 0 && rest.len() as u64 == length).then_some(Fragment {
        id,
        info: MessageInfo {
            total,
            checksum,
            chunk,
        },
        index,
        bytes: rest,
    })
}

fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.split_off(..4)?.first_chunk()?))
}

fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*bytes.split_off(..8)?.first_chunk()?))
}

fn take_id(bytes: &mut &[u8]) -> Option<MessageId> {
    take_u64(bytes).map(MessageId)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sealed(kind: u8, content: &[u8]) -> Vec<u8> {
        let mut datagram = Vec::new();
        begin(&mut datagram, kind, ServerId(1));
        datagram.extend(content);
        seal(&mut datagram);
        datagram
    }

    #[test]
    fn fragment_length_must_match_its_index_and_be_positive() {
        for (index, length, is_read) in [(1, 4, true), (1, 3, false), (1, 5, false), (2, 0, false)]
        {
            let head = [0, 0, 0, 4, index, 8].map(u32::to_be_bytes).concat();
            let datagram = sealed(FRAGMENT, &[head, vec![7; length]].concat());
            assert_eq!(read(&datagram).is_some(), is_read, "{index}, {length}");
        }
    }

    #[test]
    fn acknowledgement_with_an_oversized_bitmap_is_rejected() {
        let longest = 12 + ACK_SPAN_FRAGMENTS as usize / 8;
        assert!(read(&sealed(ACK, &vec![0; longest])).is_some());
        assert!(read(&sealed(ACK, &vec![0; longest + 1])).is_none());
    }

    #[test]
    fn heartbeat_includes_server_0_and_rejects_an_invalid_shutdown_flag() {
        let mut heartbeat = [0; 5 + SERVER_BITMAP_BYTES];
        heartbeat[5] = 0b11;
        assert_eq!(
            read_heartbeat(&heartbeat).unwrap().receives_from,
            [ServerId(0), ServerId(1)].into_iter().collect()
        );
        heartbeat[4] = 4;
        assert_eq!(read_heartbeat(&heartbeat), None);
    }

    proptest! {
        #[test]
        fn parser_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..64), kind in 0..8u8) {
            let _ = read(&bytes);
            // Parse the same bytes after a valid header.
            let mut datagram = Vec::new();
            begin(&mut datagram, kind, ServerId(1));
            datagram.extend(&bytes);
            seal(&mut datagram);
            let _ = read(&datagram);
        }

        #[test]
        fn heartbeat_round_trips(sequence: u32, ids in prop::collection::vec(1..=u8::MAX, 0..9), shutting_down: bool, has_data: bool) {
            let heartbeat = LinkHeartbeat { sequence, receives_from: ids.into_iter().map(ServerId).collect(), shutting_down, has_data };
            let mut datagram = Vec::new();
            write_heartbeat(&mut datagram, ServerId(3), heartbeat);
            prop_assert_eq!(read(&datagram), Some((ServerId(3), Datagram::LinkHeartbeat(heartbeat))));
        }

        #[test]
        fn fragment_round_trips(id: u64, index: u16, more: u32, bytes in prop::collection::vec(any::<u8>(), 1..64), long: bool) {
            let chunk = bytes.len() as u32;
            let beyond = if long { u64::from(u32::MAX) + 1 } else { 0 };
            let total = u64::from(index) * u64::from(chunk) + u64::from(chunk) + u64::from(more / 2) + beyond;
            let info = MessageInfo { total, checksum: more, chunk };
            let fragment = Fragment { id: MessageId(id), info, index: index.into(), bytes: &bytes };
            let mut datagram = Vec::new();
            write_fragment(&mut datagram, ServerId(3), &fragment);
            prop_assert!(datagram.len() <= FRAGMENT_HEADER_BYTES + bytes.len());
            prop_assert_eq!(read(&datagram), Some((ServerId(3), Datagram::Fragment(fragment))));
        }

        #[test]
        fn a_flipped_bit_is_noticed(content in prop::collection::vec(any::<u8>(), 1..64), at: prop::sample::Index, bit in 0..8u32) {
            let mut datagram = Vec::new();
            begin_messages(&mut datagram, ServerId(1));
            push_message(&mut datagram, &content);
            seal(&mut datagram);
            let expected = Some((ServerId(1), Datagram::Messages(vec![&content[..]])));
            prop_assert_eq!(read(&datagram), expected);
            let mut corrupt = datagram.clone();
            // The checksum does not cover the sender's id, which is checked against the address.
            let at = at.index(corrupt.len());
            prop_assume!(at != 3);
            corrupt[at] ^= 1u8 << bit;
            let read = read(&corrupt);
            prop_assert!(read.is_none() || at == 2, "{:?}", read);
        }
    }
}
