//! The datagrams of a handshake. TLS says three things, its flights; each is cut into parts that fit a datagram.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: panic on bytes from the network, or keep more than a flight may have.
//!
//! `H`, the version, the flight (1 to 3), the ids of who has begun and of who answers, the part's number and how many there are, an empty
//! byte, both indices of the channel (`u32`, that of who answers 0 at first), and the bytes.

use types::ServerId;

pub(super) const MARK: u8 = b'H';
const VERSION: u8 = 1;
const HEAD: usize = 16;
/// How many bytes of a flight a datagram holds, and how many of them there may be: 38 KB of certificates.
const PART: usize = 1200;
const PARTS: usize = 32;

/// Where a flight belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub number: u8,
    pub initiator: ServerId,
    pub responder: ServerId,
    /// By what the initiator knows the channel.
    pub initiators: u32,
    /// By what the responder does; 0 in the first flight.
    pub responders: u32,
}

/// One datagram of a flight.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part<'a> {
    pub head: Head,
    index: u8,
    count: u8,
    bytes: &'a [u8],
}

/// The datagrams of a flight; none if it is too long.
pub(super) fn write(head: Head, flight: &[u8]) -> Vec<Vec<u8>> {
    let parts = flight.chunks(PART);
    let count = parts.len();
    if count > PARTS {
        return Vec::new();
    }
    let datagram = |(index, part): (usize, &[u8])| {
        let ids = [head.initiator.0, head.responder.0];
        let mut datagram = vec![MARK, VERSION, head.number];
        datagram.extend(ids);
        datagram.extend([index as u8, count as u8, 0]);
        datagram.extend(head.initiators.to_be_bytes());
        datagram.extend(head.responders.to_be_bytes());
        datagram.extend(part);
        datagram
    };
    parts.enumerate().map(datagram).collect()
}

pub(super) fn read(datagram: &[u8]) -> Option<Part<'_>> {
    let (head, bytes) = datagram.split_first_chunk::<HEAD>()?;
    let [
        MARK,
        VERSION,
        number,
        initiator,
        responder,
        index,
        count,
        0,
        indices @ ..,
    ] = *head
    else {
        return None;
    };
    let [a, b, c, d, e, f, g, h] = indices;
    let head = Head {
        number,
        initiator: ServerId(initiator),
        responder: ServerId(responder),
        initiators: u32::from_be_bytes([a, b, c, d]),
        responders: u32::from_be_bytes([e, f, g, h]),
    };
    let fits = index < count && usize::from(count) <= PARTS && bytes.len() <= PART;
    fits.then_some(Part {
        head,
        index,
        count,
        bytes,
    })
}

/// What has come of a flight.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parts(Vec<Option<Vec<u8>>>);

impl Parts {
    /// Takes a part; gives the flight when all are here.
    pub(super) fn take(&mut self, part: &Part<'_>) -> Option<Vec<u8>> {
        let count = usize::from(part.count);
        if self.0.is_empty() {
            self.0.resize(count, None);
        }
        if self.0.len() != count {
            return None;
        }
        self.0[usize::from(part.index)] = Some(part.bytes.to_vec());
        let parts: Option<Vec<&[u8]>> = self.0.iter().map(Option::as_deref).collect();
        Some(parts?.concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const FIRST: Head = Head {
        number: 1,
        initiator: ServerId(1),
        responder: ServerId(2),
        initiators: 77,
        responders: 0,
    };

    proptest! {
        #[test]
        fn a_flight_is_put_together_whatever_the_order_of_its_parts(length in 1..PART * PARTS, seed: u64) {
            let flight: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let mut datagrams = write(FIRST, &flight);
            let count = datagrams.len();
            datagrams.rotate_left((seed % count as u64) as usize);
            let mut parts = Parts::default();
            for (taken, datagram) in datagrams.iter().enumerate() {
                let part = read(datagram).expect("as it was written");
                prop_assert_eq!(part.head, FIRST);
                let whole = parts.take(&part);
                prop_assert_eq!(whole.as_ref(), (taken + 1 == count).then_some(&flight));
            }
        }

        #[test]
        fn no_datagram_makes_the_reader_panic(mut bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = read(&bytes);
            bytes.splice(0..0, [MARK, VERSION]);
            if let Some(part) = read(&bytes) {
                let _ = Parts::default().take(&part);
            }
        }
    }

    #[test]
    fn a_flight_that_is_too_long_is_not_sent() {
        assert_eq!(write(FIRST, &vec![0; PART * PARTS]).len(), PARTS);
        assert_eq!(
            write(FIRST, &vec![0; PART * PARTS + 1]),
            Vec::<Vec<u8>>::new()
        );
    }

    #[test]
    fn a_part_has_to_fit_its_flight() {
        let part = |index: u8, count: usize, length: usize| {
            let mut datagram = write(FIRST, &[7]).remove(0);
            (datagram[5], datagram[6]) = (index, count as u8);
            datagram.resize(HEAD + length, 7);
            datagram
        };
        for wrong in [part(1, 1, 1), part(0, PARTS + 1, 1), part(0, 1, PART + 1)] {
            assert_eq!(read(&wrong), None);
        }
        let mut parts = Parts::default();
        for datagram in [part(0, 2, 1), part(2, PARTS, PART)] {
            assert_eq!(parts.take(&read(&datagram).unwrap()), None);
        }
    }
}
