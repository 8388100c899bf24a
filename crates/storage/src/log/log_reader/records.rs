//! Recognizes valid records, and distinguishes an interrupted write from corruption.
//!
//! A corrupt record must never be mistaken for a valid one or for the end of the file.

use super::window::{Window, chunks};
use crate::log::format::{
    END_OF_RECORD, HEADER, RECORD_HEADER_BYTES, SECTOR_BYTES, SIGNATURE, head,
};
use simd_adler32::Adler32;
use std::ops::Range;

/// The content of a log file from its first invalid byte on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tail {
    /// Nothing, or zeros.
    Clean,
    /// An incomplete record, followed only by zeros.
    Torn(&'static str),
    /// Bytes that were changed or lost after they were written.
    Corrupt(&'static str),
}

impl Window {
    /// Returns the checksum and the range of the body that the header at `offset` states.
    pub(super) fn head(&mut self, offset: usize) -> Option<(u64, Range<usize>)> {
        let start = offset + RECORD_HEADER_BYTES;
        let (checksum, length) = head(self.get(offset..start), 0)?;
        Some((checksum, start..start.saturating_add(length)))
    }

    /// Returns the range of the body if a valid record starts at `offset`.
    pub(super) fn record_at(&mut self, offset: usize) -> Option<Range<usize>> {
        let (checksum, body) = self.head(offset)?;
        let is_valid = is_possible(checksum)
            && self.has_end_marker(&body)
            && self.checksum(body.clone()) == checksum
            && !self.is_unreadable(offset..body.end);
        is_valid.then_some(body)
    }

    /// Returns the first offset in `range` at which a valid record starts.
    pub(super) fn find_record(&mut self, mut range: Range<usize>) -> Option<usize> {
        range.find(|offset| self.record_at(*offset).is_some())
    }

    pub(super) fn has_end_marker(&mut self, body: &Range<usize>) -> bool {
        !body.is_empty() && self.byte(body.end) == Some(END_OF_RECORD)
    }

    fn checksum(&mut self, range: Range<usize>) -> u64 {
        let mut sum = Adler32::new();
        chunks(range).for_each(|chunk| sum.write(self.get(chunk)));
        sum.finish().into()
    }

    /// Returns whether `range` starts with a body that has this checksum and an end marker.
    fn starts_with_body(&mut self, range: Range<usize>, checksum: u64) -> bool {
        let mut sum = Adler32::new();
        chunks(range).any(|chunk| {
            let mut parts = self.get(chunk).split_inclusive(|it| *it == END_OF_RECORD);
            parts.any(|part| {
                let (before, last) = part.split_at(part.len() - 1);
                sum.write(before);
                let is_end = last == [END_OF_RECORD] && u64::from(sum.finish()) == checksum;
                sum.write(last);
                is_end
            })
        })
    }

    /// Returns whether the invalid bytes at `offset` are the remains of a record, and not just
    /// changes to the preallocated zeros.
    pub(super) fn was_record(&mut self, offset: usize) -> bool {
        let Some((checksum, body)) = self.head(offset).filter(|(sum, _)| *sum != 0) else {
            return false;
        };
        let has_body = self.content_end(body.start) > body.start;
        has_body && (is_possible(checksum) || self.has_end_marker(&body))
    }

    /// Returns whether the invalid record at `offset` overlaps a sector that was apparently never
    /// written, because the record's part of that sector is all zeros.
    pub(super) fn has_hole(&mut self, offset: usize) -> bool {
        let head = self.head(offset);
        let end = head.map_or(offset + RECORD_HEADER_BYTES, |(_, body)| body.end);
        // If the length is wrong, the preallocated zeros must not count as a hole. Neither must the
        // first four bytes of the record, which are always zero.
        let end = end.min(self.content_end(offset));
        ((offset + 4) / SECTOR_BYTES..=end / SECTOR_BYTES).any(|sector| {
            let part = self.get((sector * SECTOR_BYTES).max(offset)..(sector + 1) * SECTOR_BYTES);
            !part.is_empty() && part.iter().all(|byte| *byte == 0)
        })
    }

    /// Classifies the bytes from offset `from`, at which no valid header or record starts.
    ///
    /// An interrupted write leaves a prefix of a record. A record that has its full length but is
    /// invalid, or that is valid except for one field, was therefore changed later. It may have
    /// been acknowledged.
    pub(super) fn tail(&mut self, from: usize) -> Tail {
        let content = self.content_end(from);
        let head = self.head(from).filter(|(_, body)| body.start <= content);
        let claimed = head.as_ref().filter(|(_, body)| !body.is_empty());
        if self.is_unreadable(from..claimed.map_or(content, |(_, it)| it.end.saturating_add(1))) {
            return Tail::Corrupt("the disk cannot read a sector");
        }
        if from == 0 {
            let header = self.get(0..HEADER.len());
            let has_signature = header.iter().zip(SIGNATURE).all(|(a, b)| a == b);
            let is_incomplete = header.len() < HEADER.len();
            return if has_signature && is_incomplete {
                Tail::Torn("the header is incomplete")
            } else {
                Tail::Corrupt("there is no log header")
            };
        }
        if content == from {
            return Tail::Clean;
        }
        let Some((checksum, body)) = head else {
            return Tail::Torn("the record is incomplete");
        };
        if body.is_empty() {
            return Tail::Corrupt(match checksum {
                0 => "there is data after the end of the records",
                _ => "the record has no length",
            });
        }
        if self.has_end_marker(&body) {
            return Tail::Corrupt("the checksum does not match the record");
        }
        if body.end < content {
            return Tail::Corrupt("the record has no end marker at the expected offset");
        }
        if !is_possible(checksum) && self.find_record(from..content).is_some() {
            return Tail::Corrupt("the header of the record is invalid");
        }
        if self.starts_with_body(body.start..content, checksum) {
            return Tail::Corrupt("the record is complete, but its length is wrong");
        }
        if body.end < self.length && self.checksum(body.clone()) == checksum {
            // ZooKeeper writes the end marker of a large record together with the next record. In a
            // preallocated file, a missing marker can therefore be a torn write.
            return if body.end + 1 == self.length {
                Tail::Corrupt("the record is complete, but its end marker is wrong")
            } else {
                Tail::Torn("the record lacks its end marker")
            };
        }
        Tail::Torn("the record is incomplete")
    }
}

/// Returns whether a field of 64 bits can be an Adler-32 checksum.
pub(super) fn is_possible(checksum: u64) -> bool {
    u32::try_from(checksum).is_ok()
}
