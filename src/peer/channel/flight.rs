//! The datagrams of a handshake.
//!
//! A TLS 1.3 handshake has three flights, and each is split into parts that fit a datagram. The
//! size of a flight is limited, and no datagram causes a panic.
//!
//! A datagram consists of `H`, the version, the flight number (1 to 3), the ids of the initiator
//! and the responder, the part's index, the number of parts, a zero byte, the channel indices of
//! the initiator and the responder (`u32` each), and the TLS bytes.
//!
//! Spec: `spec/6-server.md`.

use types::ServerId;

pub(super) const MAGIC: u8 = b'H';
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 16;
/// The size of a part, and the maximum number of parts. Together they allow 38 KB of certificates.
const PART_BYTES: usize = 1200;
const MAX_PARTS: usize = 32;

/// Identifies a flight and the handshake to which it belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FlightHeader {
    pub number: u8,
    pub initiator: ServerId,
    pub responder: ServerId,
    /// The initiator's index for the channel.
    pub initiator_index: u32,
    /// The responder's index for the channel. It is 0 in the first flight.
    pub responder_index: u32,
}

/// One datagram of a flight.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FlightPart<'a> {
    pub head: FlightHeader,
    index: u8,
    count: u8,
    bytes: &'a [u8],
}

/// Splits a flight into datagrams. Returns no datagram if the flight is too long.
pub(super) fn write(head: FlightHeader, flight: &[u8]) -> Vec<Vec<u8>> {
    let parts = flight.chunks(PART_BYTES);
    let count = parts.len();
    if count > MAX_PARTS {
        return Vec::new();
    }
    let datagram = |(index, part): (usize, &[u8])| {
        let ids = [head.initiator.0, head.responder.0];
        let mut datagram = vec![MAGIC, VERSION, head.number];
        datagram.extend(ids);
        datagram.extend([index as u8, count as u8, 0]);
        datagram.extend(head.initiator_index.to_be_bytes());
        datagram.extend(head.responder_index.to_be_bytes());
        datagram.extend(part);
        datagram
    };
    parts.enumerate().map(datagram).collect()
}

pub(super) fn read(datagram: &[u8]) -> Option<FlightPart<'_>> {
    let (head, bytes) = datagram.split_first_chunk::<HEADER_BYTES>()?;
    let [
        MAGIC,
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
    let head = FlightHeader {
        number,
        initiator: ServerId(initiator),
        responder: ServerId(responder),
        initiator_index: u32::from_be_bytes([a, b, c, d]),
        responder_index: u32::from_be_bytes([e, f, g, h]),
    };
    let fits = index < count && usize::from(count) <= MAX_PARTS && bytes.len() <= PART_BYTES;
    fits.then_some(FlightPart {
        head,
        index,
        count,
        bytes,
    })
}

/// The received parts of a flight.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PartialFlight(Vec<Option<Vec<u8>>>);

impl PartialFlight {
    /// Stores a part. Returns the flight when it is complete.
    pub(super) fn take(&mut self, part: &FlightPart<'_>) -> Option<Vec<u8>> {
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

    const FIRST: FlightHeader = FlightHeader {
        number: 1,
        initiator: ServerId(1),
        responder: ServerId(2),
        initiator_index: 77,
        responder_index: 0,
    };

    proptest! {
        #[test]
        fn flight_is_reassembled_in_any_order(length in 1..PART_BYTES * MAX_PARTS, seed: u64) {
            let flight: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let mut datagrams = write(FIRST, &flight);
            let count = datagrams.len();
            datagrams.rotate_left((seed % count as u64) as usize);
            let mut parts = PartialFlight::default();
            for (taken, datagram) in datagrams.iter().enumerate() {
                let part = read(datagram).expect("a valid datagram");
                prop_assert_eq!(part.head, FIRST);
                let whole = parts.take(&part);
                prop_assert_eq!(whole.as_ref(), (taken + 1 == count).then_some(&flight));
            }
        }

        #[test]
        fn parser_never_panics(mut bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = read(&bytes);
            bytes.splice(0..0, [MAGIC, VERSION]);
            if let Some(part) = read(&bytes) {
                let _ = PartialFlight::default().take(&part);
            }
        }
    }

    #[test]
    fn a_flight_that_is_too_long_is_not_sent() {
        assert_eq!(
            write(FIRST, &vec![0; PART_BYTES * MAX_PARTS]).len(),
            MAX_PARTS
        );
        assert_eq!(
            write(FIRST, &vec![0; PART_BYTES * MAX_PARTS + 1]),
            Vec::<Vec<u8>>::new()
        );
    }

    #[test]
    fn a_part_has_to_fit_its_flight() {
        let part = |index: u8, count: usize, length: usize| {
            let mut datagram = write(FIRST, &[7]).remove(0);
            (datagram[5], datagram[6]) = (index, count as u8);
            datagram.resize(HEADER_BYTES + length, 7);
            datagram
        };
        for wrong in [
            part(1, 1, 1),
            part(0, MAX_PARTS + 1, 1),
            part(0, 1, PART_BYTES + 1),
        ] {
            assert_eq!(read(&wrong), None);
        }
        let mut parts = PartialFlight::default();
        for datagram in [part(0, 2, 1), part(2, MAX_PARTS, PART_BYTES)] {
            assert_eq!(parts.take(&read(&datagram).unwrap()), None);
        }
    }
}
