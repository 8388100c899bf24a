//! The bytes of a datagram between servers.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: panic on bytes from the network, or
//! take damaged ones for sound.
//!
//! Integers are big-endian. Every datagram begins with `K`, the version, the kind, the sender's id,
//! and the Adler-32 of what follows. Then, by kind:
//!
//! * 0, messages: for each its length (`u32`) and its bytes;
//! * 1, a fragment of a message that does not fit: message id (`u64`), CRC-32 of the whole (`u32`), length of a full
//!   fragment (`u32`), index (`u32`), length of the whole (`u32`), bytes;
//! * 2, an acknowledgement: message id (`u64`), the index below which every fragment is here
//!   (`u32`), and a bit for each fragment from there on, the lowest bit of a byte first;
//! * 3, a request to say again what has been lost: epoch (`u32`), the zxid before it (`u64`), the last zxid of
//!   it (`u64`), how many bytes at most (`u32`);
//! * 4, word that the sender does not lead an epoch any more: that epoch (`u32`);
//! * 5, a hello: its number (`u32`), 1 if the sender stops, otherwise 0, and whom it hears (32 bytes: a bit for each id, the lowest bit of a byte first);
//! * 6, the same as 1 of a message of 4 GiB or more, whose length is a `u64`.

use super::links::Hello;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

const MAGIC: u8 = b'K';
const VERSION: u8 = 8;
/// What two servers agree on before they speak by a channel: the name of this format, with its version.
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
const REQUEST: u8 = 3;
const OVER: u8 = 4;
const HELLO: u8 = 5;
const FRAGMENT_OF_MORE: u8 = 6;

/// Bytes before the content of a datagram.
const HEADER: usize = 8;
/// Bytes with a bit for each server.
const HEARS: usize = 32;
/// Bytes before the content of a fragment's datagram, at most.
pub(super) const FRAGMENT_HEADER: usize = HEADER + 28;
/// Bytes around one message.
pub(super) const MESSAGE_OVERHEAD: usize = HEADER + 4;
/// An acknowledgement speaks of so many fragments beyond those that are all there, at most.
pub(super) const ACK_SPAN: u32 = 8 * 1024;

/// A number for a message that is sent in fragments: unique among those of one sender, across
/// restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageId(pub(super) u64);

/// The whole that a fragment is a part of. Fragments that differ in it are not of one message, though they may have one id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Whole {
    /// The length of the message, in bytes.
    pub(super) total: u64,
    /// Its [`checksum`].
    pub(super) checksum: u32,
    /// The length of every fragment but the last, in bytes.
    pub(super) chunk: u32,
}

/// The CRC-32 of a message that is sent in fragments. Each datagram has an Adler-32 of its own; this is another sum, so what the
/// one does not notice the other does.
pub(super) fn checksum(message: &[u8]) -> u32 {
    crc32fast::hash(message)
}

/// A part of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fragment<'a> {
    pub(super) id: MessageId,
    pub(super) whole: Whole,
    pub(super) index: u32,
    pub(super) bytes: &'a [u8],
}

/// What a receiver has of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ack {
    pub(super) id: MessageId,
    /// Every fragment below is here.
    pub(super) base: u32,
    /// Which of those from `base` on are here.
    pub(super) bits: Vec<u8>,
}

/// A learner lacks transactions, and asks its leader to send them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The epoch in which it follows.
    pub epoch: Epoch,
    /// It has everything up to here.
    pub after: Zxid,
    /// It lacks nothing that lies beyond, as far as it knows.
    pub through: Zxid,
    /// How many bytes of messages it is ready for.
    pub room: u32,
}

/// A datagram as it was read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Datagram<'a> {
    Messages(Vec<&'a [u8]>),
    Fragment(Fragment<'a>),
    Ack(Ack),
    Request(Request),
    Over(Epoch),
    Hello(Hello),
}

/// Begins a datagram of messages, to be continued by [`push_message`] and [`seal`].
pub(super) fn begin_messages(datagram: &mut Vec<u8>, sender: ServerId) {
    begin(datagram, MESSAGES, sender);
}

/// Adds a message, which the caller has seen to fit.
pub(super) fn push_message(datagram: &mut Vec<u8>, message: &[u8]) {
    datagram.extend((message.len() as u32).to_be_bytes());
    datagram.extend(message);
}

/// The datagram of a fragment.
pub(super) fn write_fragment(datagram: &mut Vec<u8>, sender: ServerId, fragment: &Fragment<'_>) {
    let whole = &fragment.whole;
    let total = u32::try_from(whole.total);
    let kind = total.map_or(FRAGMENT_OF_MORE, |_| FRAGMENT);
    begin(datagram, kind, sender);
    datagram.extend(fragment.id.0.to_be_bytes());
    datagram.extend(whole.checksum.to_be_bytes());
    datagram.extend(whole.chunk.to_be_bytes());
    datagram.extend(fragment.index.to_be_bytes());
    match total {
        Ok(total) => datagram.extend(total.to_be_bytes()),
        Err(_) => datagram.extend(whole.total.to_be_bytes()),
    }
    datagram.extend(fragment.bytes);
    seal(datagram);
}

/// The datagram of an acknowledgement.
pub(super) fn write_ack(datagram: &mut Vec<u8>, sender: ServerId, ack: &Ack) {
    begin(datagram, ACK, sender);
    datagram.extend(ack.id.0.to_be_bytes());
    datagram.extend(ack.base.to_be_bytes());
    datagram.extend(&ack.bits);
    seal(datagram);
}

/// The datagram of a request.
pub(super) fn write_request(datagram: &mut Vec<u8>, sender: ServerId, request: &Request) {
    begin(datagram, REQUEST, sender);
    datagram.extend(request.epoch.0.to_be_bytes());
    datagram.extend(request.after.0.to_be_bytes());
    datagram.extend(request.through.0.to_be_bytes());
    datagram.extend(request.room.to_be_bytes());
    seal(datagram);
}

/// The datagram that says that an epoch is over.
pub(super) fn write_over(datagram: &mut Vec<u8>, sender: ServerId, epoch: Epoch) {
    begin(datagram, OVER, sender);
    datagram.extend(epoch.0.to_be_bytes());
    seal(datagram);
}

/// The datagram of a hello.
pub(super) fn write_hello(datagram: &mut Vec<u8>, sender: ServerId, hello: Hello) {
    begin(datagram, HELLO, sender);
    datagram.extend(hello.beat.to_be_bytes());
    datagram.push(u8::from(hello.stops));
    let mut hears = [0; HEARS];
    for peer in hello.hears.iter() {
        hears[usize::from(peer.0 / 8)] |= 1 << (peer.0 % 8);
    }
    datagram.extend(hears);
    seal(datagram);
}

fn read_hello(mut rest: &[u8]) -> Option<Hello> {
    let beat = take_u32(&mut rest)?;
    let (stops, hears) = rest.split_first()?;
    let hears: &[u8; HEARS] = hears.try_into().ok()?;
    // Nearly all bytes are 0, and there are hellos all the time.
    let bytes = (0..).zip(hears).filter(|(_, byte)| **byte != 0);
    let ids = bytes.flat_map(|(place, byte)| {
        let is_set = move |bit: &u8| byte >> bit & 1 == 1;
        (0..8).filter(is_set).map(move |bit| 8 * place + bit)
    });
    let hears: ServerSet = ids.filter(|id| *id > 0).map(ServerId).collect();
    (*stops < 2).then_some(Hello {
        beat,
        hears,
        stops: *stops == 1,
    })
}

/// Begins a datagram of any kind.
pub(super) fn begin(datagram: &mut Vec<u8>, kind: u8, sender: ServerId) {
    datagram.clear();
    datagram.extend([MAGIC, VERSION, kind, sender.0, 0, 0, 0, 0]);
}

/// Writes the checksum of a finished datagram into it.
pub(super) fn seal(datagram: &mut [u8]) {
    let checksum = simd_adler32::adler32(&&datagram[HEADER..]);
    datagram[4..HEADER].copy_from_slice(&checksum.to_be_bytes());
}

/// Reads a datagram; `None` if it is not one of ours, or damaged.
pub(super) fn read(datagram: &[u8]) -> Option<(ServerId, Datagram<'_>)> {
    let (header, mut rest) = datagram.split_first_chunk::<HEADER>()?;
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
                let (message, after) = rest.split_at_checked(length)?;
                messages.push(message);
                rest = after;
            }
            Datagram::Messages(messages)
        }
        FRAGMENT => Datagram::Fragment(read_fragment(rest, |rest| take_u32(rest).map(u64::from))?),
        FRAGMENT_OF_MORE => Datagram::Fragment(read_fragment(rest, take_u64)?),
        ACK => Datagram::Ack(Ack {
            id: take_id(&mut rest)?,
            base: take_u32(&mut rest)?,
            bits: (rest.len() <= ACK_SPAN as usize / 8).then(|| rest.to_vec())?,
        }),
        REQUEST => {
            let request = Request {
                epoch: Epoch(take_u32(&mut rest)?),
                after: Zxid(take_u64(&mut rest)?),
                through: Zxid(take_u64(&mut rest)?),
                room: take_u32(&mut rest)?,
            };
            rest.is_empty().then_some(Datagram::Request(request))?
        }
        OVER => {
            let epoch = Epoch(take_u32(&mut rest)?);
            rest.is_empty().then_some(Datagram::Over(epoch))?
        }
        HELLO => Datagram::Hello(read_hello(rest)?),
        _ => return None,
    };
    Some((ServerId(sender), content))
}

/// Reads a fragment whose numbers fit each other.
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
        whole: Whole {
            total,
            checksum,
            chunk,
        },
        index,
        bytes: rest,
    })
}

fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_be_bytes(*number))
}

fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u64::from_be_bytes(*number))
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
    fn a_fragment_has_as_many_bytes_as_its_place_in_the_message_and_at_least_one() {
        for (index, length, is_read) in [(1, 4, true), (1, 3, false), (1, 5, false), (2, 0, false)]
        {
            let head = [0, 0, 0, 4, index, 8].map(u32::to_be_bytes).concat();
            let datagram = sealed(FRAGMENT, &[head, vec![7; length]].concat());
            assert_eq!(read(&datagram).is_some(), is_read, "{index}, {length}");
        }
    }

    #[test]
    fn an_acknowledgement_of_too_many_fragments_is_not_read() {
        let longest = 12 + ACK_SPAN as usize / 8;
        assert!(read(&sealed(ACK, &vec![0; longest])).is_some());
        assert!(read(&sealed(ACK, &vec![0; longest + 1])).is_none());
    }

    #[test]
    fn a_hello_names_no_server_0_and_either_stops_or_does_not() {
        let mut hello = [0; 5 + HEARS];
        hello[5] = 0b11;
        assert_eq!(
            read_hello(&hello).unwrap().hears,
            ServerSet::of(ServerId(1))
        );
        hello[4] = 2;
        assert_eq!(read_hello(&hello), None);
    }

    proptest! {
        #[test]
        fn no_datagram_makes_the_reader_panic(bytes in prop::collection::vec(any::<u8>(), 0..64), kind in 0..8u8) {
            let _ = read(&bytes);
            // The same behind a sound header.
            let mut datagram = Vec::new();
            begin(&mut datagram, kind, ServerId(1));
            datagram.extend(&bytes);
            seal(&mut datagram);
            let _ = read(&datagram);
        }

        #[test]
        fn a_hello_is_read_as_it_was_written(beat: u32, ids in prop::collection::vec(1..=u8::MAX, 0..9), stops: bool) {
            let hello = Hello { beat, hears: ids.into_iter().map(ServerId).collect(), stops };
            let mut datagram = Vec::new();
            write_hello(&mut datagram, ServerId(3), hello);
            prop_assert_eq!(read(&datagram), Some((ServerId(3), Datagram::Hello(hello))));
        }

        #[test]
        fn a_fragment_is_read_as_it_was_written(id: u64, index: u16, more: u32, bytes in prop::collection::vec(any::<u8>(), 1..64), long: bool) {
            let chunk = bytes.len() as u32;
            let beyond = if long { u64::from(u32::MAX) + 1 } else { 0 };
            let total = u64::from(index) * u64::from(chunk) + u64::from(chunk) + u64::from(more / 2) + beyond;
            let whole = Whole { total, checksum: more, chunk };
            let fragment = Fragment { id: MessageId(id), whole, index: index.into(), bytes: &bytes };
            let mut datagram = Vec::new();
            write_fragment(&mut datagram, ServerId(3), &fragment);
            prop_assert!(datagram.len() <= FRAGMENT_HEADER + bytes.len());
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
            let mut damaged = datagram.clone();
            // The sender's id is checked against the address, not by the checksum.
            let at = at.index(damaged.len());
            prop_assume!(at != 3);
            damaged[at] ^= 1u8 << bit;
            let read = read(&damaged);
            prop_assert!(read.is_none() || at == 2, "{:?}", read);
        }
    }
}
