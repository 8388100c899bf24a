//! Random access to a file through a small buffer, which continues past unreadable sectors.

use crate::disk::files::{self, ReadAt, is_media_error};
use crate::log::format::SECTOR_BYTES;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

/// The size of a read. The buffer is larger only while it holds a longer, valid record.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// The value that stands for an unreadable byte. Zeros would look like the end of the log.
const UNREADABLE: u8 = 0xff;

/// An open file, and the part of it that was read last.
pub(super) struct Window {
    file: ReadAt,
    /// The length of the file when it was opened.
    pub(super) length: usize,
    start: usize,
    bytes: Vec<u8>,
    /// The offsets of the unreadable sectors, in order. They are not read again, because each
    /// attempt can take seconds.
    bad_sectors: Vec<usize>,
    /// An error that is not caused by the medium. It invalidates all results since it occurred.
    pub(super) error: Option<io::Error>,
}

impl Window {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let (file, length) = match files::open_at(path) {
            // The inode is corrupt, so the whole content is unreadable.
            Err(error) if is_media_error(&error) => {
                let fail =
                    |_: &mut [u8], _| Err(keepright_platform::errors::OsError::Device.into());
                (Box::new(fail) as ReadAt, SECTOR_BYTES)
            }
            opened => opened?,
        };
        Ok(Self::new(file, length))
    }

    pub(super) fn new(file: ReadAt, length: usize) -> Self {
        Self {
            file,
            length,
            start: 0,
            bytes: Vec::new(),
            bad_sectors: Vec::new(),
            error: None,
        }
    }

    /// Returns the part of `range` that lies inside the file.
    pub(super) fn get(&mut self, range: Range<usize>) -> &[u8] {
        let end = range.end.min(self.length);
        if range.start >= end {
            return &[];
        }
        if range.start < self.start || end > self.start + self.bytes.len() {
            self.start = range.start - range.start % SECTOR_BYTES;
            let limit = end.max(self.start + CHUNK_BYTES).min(self.length);
            let mut bytes = std::mem::take(&mut self.bytes);
            bytes.resize(limit - self.start, 0);
            self.read(&mut bytes, self.start);
            self.bytes = bytes;
        }
        &self.bytes[range.start - self.start..end - self.start]
    }

    /// Returns one byte without moving the window.
    pub(super) fn byte(&mut self, offset: usize) -> Option<u8> {
        if offset >= self.length {
            return None;
        }
        if (self.start..self.start + self.bytes.len()).contains(&offset) {
            return Some(self.bytes[offset - self.start]);
        }
        let mut sector = [0; SECTOR_BYTES];
        let index = offset % SECTOR_BYTES;
        self.read(&mut sector[..=index], offset - index);
        Some(sector[index])
    }

    /// Returns the offset just after the last byte that is not zero, but at least `from`.
    pub(super) fn content_end(&mut self, from: usize) -> usize {
        const ZEROS: [u8; SECTOR_BYTES] = [0; SECTOR_BYTES];
        let all = chunks(from..self.length);
        let last_in = |chunk: Range<usize>| {
            let bytes = self.get(chunk.clone());
            if bytes.chunks(SECTOR_BYTES).all(|it| ZEROS.starts_with(it)) {
                return None;
            }
            Some(chunk.start + bytes.iter().rposition(|byte| *byte != 0)? + 1)
        };
        all.rev().find_map(last_in).unwrap_or(from)
    }

    /// Returns whether a read has failed for a part of `range`.
    pub(super) fn is_unreadable(&self, range: Range<usize>) -> bool {
        let is_before = |sector: &usize| sector + SECTOR_BYTES <= range.start;
        let next = self.bad_sectors.partition_point(is_before);
        self.bad_sectors.get(next).is_some_and(|it| *it < range.end)
    }

    /// Drops the buffer, so that the next access sees the current content of the file.
    pub(super) fn refresh(&mut self) {
        self.bytes.clear();
    }

    /// Fills `bytes` from `offset`, which is the start of a sector.
    fn read(&mut self, bytes: &mut [u8], offset: usize) {
        if !self.is_unreadable(offset..offset + bytes.len()) {
            match self.read_all(bytes, offset) {
                Ok(()) => return,
                Err(error) if is_media_error(&error) => {}
                Err(error) => return self.error = Some(error),
            }
        }
        if bytes.len() > SECTOR_BYTES {
            for (number, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
                self.read(sector, offset + number * SECTOR_BYTES);
            }
            return;
        }
        bytes.fill(UNREADABLE);
        if let Err(index) = self.bad_sectors.binary_search(&offset) {
            self.bad_sectors.insert(index, offset);
        }
    }

    fn read_all(&self, bytes: &mut [u8], offset: usize) -> io::Result<()> {
        let mut filled = 0;
        while filled < bytes.len() {
            match (self.file)(&mut bytes[filled..], offset + filled) {
                Ok(0) => break, // A running server has truncated the file.
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes[filled..].fill(0);
        Ok(())
    }
}

/// Splits a range into parts that fit into the buffer.
pub(super) fn chunks(range: Range<usize>) -> impl DoubleEndedIterator<Item = Range<usize>> {
    let end = range.end;
    let starts = range.step_by(CHUNK_BYTES);
    starts.map(move |start| start..end.min(start + CHUNK_BYTES))
}
