//! ZooKeeper's transaction log format: a header followed by checksummed records.
//!
//! Integers are big-endian. The header consists of the magic `ZKLG`, the version 2 (`int`) and a
//! database id (`long`) that is always 0. A record consists of its Adler-32 checksum (`long`), its
//! length (`int`), its body and the end marker `0x42`. Files are preallocated with zeros, so a
//! length of 0 marks the end.
//!
//! The scanner must never mistake a corrupt record for a valid one or for the end of the file.
//!
//! Spec: `spec/server/server.md`.

use std::io::{self, Read, Write};
use std::ops::Range;
use zab::{Entry, Payload, Snapshot};

/// Converts transactions and snapshots to and from bytes.
pub trait Codec<P: Payload>: Clone + Send + 'static {
    /// Appends the encoding of a transaction and its zxid to `bytes`.
    fn encode_entry(&self, entry: &Entry<P::Txn>, bytes: &mut Vec<u8>);

    /// Decodes the output of [`Self::encode_entry`].
    ///
    /// # Errors
    /// Fails if the bytes are not a valid transaction.
    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry<P::Txn>>;

    /// Returns whether a transaction only records a failed request.
    fn changes_nothing(&self, _: &P::Txn) -> bool {
        false
    }

    /// Writes a snapshot and its checksum.
    ///
    /// # Errors
    /// Returns any error of `writer`.
    fn write_snapshot(
        &self,
        snapshot: &Snapshot<P::Snapshot>,
        writer: &mut dyn Write,
    ) -> io::Result<()>;

    /// Reads a snapshot. `zxid` comes from the name of its file.
    ///
    /// # Errors
    /// Fails if `reader` fails or the bytes are not a valid snapshot.
    fn read_snapshot(&self, zxid: types::Zxid, reader: &mut dyn Read) -> io::Result<P::Snapshot>;

    /// Checks that a snapshot is intact. A codec with large snapshots should not load the state.
    ///
    /// # Errors
    /// Fails if `reader` fails or the bytes have changed since they were written.
    fn verify_snapshot(&self, zxid: types::Zxid, reader: &mut dyn Read) -> io::Result<()> {
        self.read_snapshot(zxid, reader).map(drop)
    }

    /// Returns the function that applies a transaction, if the codec knows it. Without it, recovery
    /// keeps all transactions after the newest snapshot file in memory.
    fn applier(&self) -> Option<Apply<P>> {
        None
    }

    /// Returns whether recovery applies all transactions in order to compare their digests.
    fn checks_digests(&self) -> bool {
        false
    }

    /// Returns whether another program may have logged these digests for the correct `state`.
    /// `starts_file` is whether the first wrong digest is in the first record of a log.
    fn explains(&self, _state: &P::Snapshot, _: &Mismatch, _starts_file: bool) -> bool {
        false
    }
}

/// Applies a transaction to a state. If the transaction has a digest, returns that digest and the
/// digest of the resulting state.
pub type Apply<P> =
    fn(&mut <P as Payload>::Snapshot, &Entry<<P as Payload>::Txn>) -> Option<(u64, u64)>;

/// A transaction whose logged digest differs from the digest of the replayed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The zxid of the transaction.
    pub zxid: types::Zxid,
    /// The digest in the log.
    pub written: u64,
    /// The digest of the replayed tree.
    pub found: u64,
    /// Whether an earlier digest matched. If so, the writer of the log computes digests as we do.
    pub some_agree: bool,
    /// The last digest in the log.
    pub last_written: u64,
    /// Whether the difference between the digests arose or changed at the start of an epoch. Only
    /// there can transactions be missing without a gap in the zxids.
    pub may_lack_epoch: bool,
}

pub(crate) const HEADER: [u8; 16] = *b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
pub(crate) const END_OF_RECORD: u8 = 0x42;
/// The size of the checksum and the length that precede the body of a record.
pub(crate) const RECORD_HEADER_BYTES: usize = 12;
/// The unit that a disk writes atomically. Larger sector sizes are multiples of it.
pub(crate) const SECTOR_BYTES: usize = 512;

/// Appends a record to `log`. `payload` writes its body.
pub(crate) fn append_record(log: &mut Vec<u8>, payload: impl FnOnce(&mut Vec<u8>)) {
    let start = log.len();
    log.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    payload(log);
    let body = &log[start + RECORD_HEADER_BYTES..];
    let checksum = u64::from(simd_adler32::adler32(&body));
    let length = u32::try_from(body.len()).expect("a transaction is far below 4 GB");
    log[start..start + 8].copy_from_slice(&checksum.to_be_bytes());
    log[start + 8..start + RECORD_HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    log.push(END_OF_RECORD);
}

/// The result of scanning a log file.
#[derive(Debug)]
pub(crate) struct Scan {
    /// The byte range of the body of each valid record.
    pub(crate) records: Vec<Range<usize>>,
    /// The offset just after the last valid record.
    pub(crate) end: usize,
    pub(crate) tail: Tail,
}

/// The content of a log file after its last valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Nothing, or zeros.
    Clean,
    /// An incomplete record from an interrupted write, followed only by zeros. It was never
    /// acknowledged, because the flush comes after the complete write.
    Torn(&'static str),
    /// Bytes that were changed or lost after they were written.
    Corrupt(&'static str),
}

/// Finds the valid records of a log file and classifies the bytes after them.
pub(crate) fn scan(bytes: &[u8]) -> Scan {
    let mut records = Vec::new();
    let mut end = 0;
    let tail = if bytes.starts_with(&HEADER) {
        end = HEADER.len();
        while let Some(body) = record_at(bytes, end) {
            end = body.end + 1;
            records.push(body);
        }
        tail(bytes, end)
    } else if HEADER.starts_with(bytes) {
        Tail::Torn("the header is incomplete")
    } else {
        Tail::Corrupt("there is no log header")
    };
    Scan { records, end, tail }
}

/// Returns the offset just after the last byte that is not zero.
fn content_end(bytes: &[u8]) -> usize {
    let last = bytes.iter().rposition(|byte| *byte != 0);
    last.map_or(0, |last| last + 1)
}

/// Returns whether the invalid record at `offset` overlaps a sector that was apparently never
/// written, because the record's part of that sector is all zeros.
pub(crate) fn has_hole(bytes: &[u8], offset: usize) -> bool {
    let length = head(bytes, offset).map_or(0, |(_, length)| length);
    let end = (offset + RECORD_HEADER_BYTES).saturating_add(length);
    // If the length is wrong, the preallocated zeros must not count as a hole. Neither must the
    // first four bytes of the record, which are always zero.
    let end = end.min(content_end(bytes));
    ((offset + 4) / SECTOR_BYTES..=end / SECTOR_BYTES).any(|sector| {
        let part =
            (sector * SECTOR_BYTES).max(offset)..((sector + 1) * SECTOR_BYTES).min(bytes.len());
        let part = bytes.get(part).unwrap_or_default();
        !part.is_empty() && part.iter().all(|byte| *byte == 0)
    })
}

/// Returns the checksum and the length of the record at `offset`.
pub(crate) fn head(bytes: &[u8], offset: usize) -> Option<(u64, usize)> {
    let (checksum, after) = bytes.get(offset..)?.split_first_chunk()?;
    let length = u32::from_be_bytes(*after.first_chunk()?);
    Some((u64::from_be_bytes(*checksum), length as usize))
}

pub(crate) fn checksum_matches(checksum: u64, body: &[u8]) -> bool {
    u64::from(simd_adler32::adler32(&body)) == checksum
}

/// Returns the byte range of the body if a valid record starts at `offset`.
fn record_at(bytes: &[u8], offset: usize) -> Option<Range<usize>> {
    let (checksum, length) = head(bytes, offset)?;
    let start = offset + RECORD_HEADER_BYTES;
    let end = start.checked_add(length)?;
    // Check the end marker first, because that is cheaper than the checksum.
    let ends = length > 0 && bytes.get(end) == Some(&END_OF_RECORD);
    (ends && checksum_matches(checksum, &bytes[start..end])).then_some(start..end)
}

/// Classifies the bytes from offset `from`, at which no valid record starts.
///
/// An interrupted write leaves a prefix of a record. A record that has its full length but is
/// invalid, or that is valid except for one field, was therefore changed later. It may have been
/// acknowledged.
fn tail(bytes: &[u8], from: usize) -> Tail {
    let content = content_end(bytes);
    if content <= from {
        return Tail::Clean;
    }
    // The upper half of a checksum is zero, which rules out nearly every offset cheaply.
    let has_later_record = (from..content)
        .any(|offset| bytes[offset..].starts_with(&[0; 4]) && record_at(bytes, offset).is_some());
    if has_later_record {
        return Tail::Corrupt("the record is invalid, but a valid record follows it");
    }
    let Some((checksum, length)) = head(&bytes[..content], from) else {
        return Tail::Torn("the record is incomplete");
    };
    if length == 0 {
        return Tail::Corrupt(match checksum {
            0 => "there is data after the end of the records",
            _ => "the record has no length",
        });
    }
    let start = from + RECORD_HEADER_BYTES;
    let end = start.saturating_add(length);
    if end < content {
        return Tail::Corrupt(match bytes[end] {
            END_OF_RECORD => "the checksum does not match the record",
            _ => "the record has no end marker at the expected offset",
        });
    }
    let body_begins = content > start && bytes[content - 1] == END_OF_RECORD;
    if body_begins && checksum_matches(checksum, &bytes[start..content - 1]) {
        return Tail::Corrupt("the record is complete, but its length is wrong");
    }
    if end < bytes.len() && checksum_matches(checksum, &bytes[start..end]) {
        // ZooKeeper writes the end marker of a large record together with the next record. In a
        // preallocated file, a missing marker can therefore be a torn write.
        return if end + 1 == bytes.len() {
            Tail::Corrupt("the record is complete, but its end marker is wrong")
        } else {
            Tail::Torn("the record lacks its end marker")
        };
    }
    Tail::Torn("the record is incomplete")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(body: &[u8]) -> Vec<u8> {
        let mut record = Vec::new();
        append_record(&mut record, |bytes| bytes.extend(body));
        record
    }

    fn tail_of(bytes: &[u8], zeros: usize) -> Tail {
        scan(&[&HEADER, bytes, &vec![0; zeros]].concat()).tail
    }

    #[test]
    fn truncated_record_is_torn_even_if_its_bytes_look_like_end_markers() {
        let whole = record(&[END_OF_RECORD; END_OF_RECORD as usize]);
        let incomplete = Tail::Torn("the record is incomplete");
        for cut in 8..whole.len() - 1 {
            assert_eq!(tail_of(&whole[..cut], 0), incomplete, "{cut}");
            assert_eq!(tail_of(&whole[..cut], 100), incomplete, "{cut}");
        }
        let unmarked = &whole[..whole.len() - 1];
        assert_eq!(tail_of(unmarked, 0), incomplete);
        assert_eq!(
            tail_of(unmarked, 2),
            Tail::Torn("the record lacks its end marker")
        );
    }

    #[test]
    fn truncated_record_is_torn_even_if_its_prefix_matches_the_checksum() {
        let mut cut = record(b"abc");
        (cut[11], cut[15]) = (9, b'd');
        assert_eq!(tail_of(&cut, 0), Tail::Torn("the record is incomplete"));
    }

    #[test]
    fn zero_sector_at_the_end_marker_is_a_hole_only_if_the_file_contains_it() {
        let mut log = [
            &HEADER[..],
            &record(&[7; SECTOR_BYTES - HEADER.len() - RECORD_HEADER_BYTES]),
        ]
        .concat();
        log[SECTOR_BYTES] = 0;
        assert!(has_hole(&log, HEADER.len()));
        assert!(!has_hole(&log[..SECTOR_BYTES], HEADER.len()));
    }

    #[test]
    fn scan_reports_which_field_of_the_last_record_is_corrupt() {
        for (at, byte, problem) in [
            (11, 9, "the record is complete, but its length is wrong"),
            (12, 9, "the checksum does not match the record"),
            (15, 9, "the record has no end marker at the expected offset"),
            (15, 0, "the record is complete, but its end marker is wrong"),
        ] {
            let mut changed = record(b"abc");
            changed[at] = byte;
            assert_eq!(tail_of(&changed, 0), Tail::Corrupt(problem));
        }
        let mut empty = record(b"");
        assert_eq!(
            tail_of(&empty, 0),
            Tail::Corrupt("the record has no length")
        );
        empty[..RECORD_HEADER_BYTES].fill(0);
        let problem = "there is data after the end of the records";
        assert_eq!(tail_of(&empty, 0), Tail::Corrupt(problem));
    }
}
