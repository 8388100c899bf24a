//! The log file that is currently being written.
//!
//! Flushing a file that has grown also writes its metadata and waits for the file system's journal.
//! Like ZooKeeper, we therefore preallocate the file with zeros, so that most flushes only
//! overwrite existing blocks. Preallocation never overwrites a record.
//!
//! Except for the first few records, the log uses direct I/O where the file system supports it,
//! which takes less processor time than the page cache. A direct write must consist of whole
//! blocks:
//!
//! ```text
//! | block         | block         | block         | block         |
//! | earlier records     | new records     | zeros                 |
//!                 |<--------- one write --------->|
//! ```
//!
//! The write repeats the earlier records of its first block, as the page cache would. They have the
//! same bytes in the old and the new version of each sector, so a torn write cannot change them.
//!
//! Spec: `spec/server/server.md`.

use crate::disk::Disk;
use crate::disk::files::OpenFile;
use crate::error::StorageError;
use crate::log::format::Predecessor;
use std::path::PathBuf;

/// The maximum size of one preallocation. With one small transaction per flush, about one flush in
/// a thousand includes a preallocation.
const MAX_PREALLOCATION_BYTES: u64 = 256 << 10;
/// No preallocation follows a write of at least this size. The next writes are likely to be as
/// large, so every byte would be written twice.
const LARGE_WRITE_BYTES: usize = 64 << 10;

/// An open log file.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) file: OpenFile,
    pub(crate) path: PathBuf,
    /// The offset just after the last record.
    pub(crate) length: u64,
    /// The offset just after the preallocated zeros.
    pub(crate) allocated: u64,
    /// The bytes from the last block boundary up to `length`, which the next write repeats.
    last_block: Vec<u8>,
    /// The CRC-32 of `last_block`.
    last_block_checksum: crc32fast::Hasher,
    /// The memory in which the blocks of a write are assembled. It is empty between writes.
    buffer: Vec<u8>,
    /// Whether the file has unflushed writes.
    pub(crate) dirty: bool,
    /// Whether the file was never flushed. A crash may then lose it, but it contains no
    /// acknowledged transaction.
    pub(crate) is_new: bool,
}

impl Segment {
    /// Creates a log file, which must not exist yet, and writes its header.
    pub(crate) fn begin(
        disk: &Disk,
        path: PathBuf,
        after: Predecessor,
    ) -> Result<Self, StorageError> {
        let mut segment = Self {
            file: disk.create(&path)?,
            path,
            length: 0,
            allocated: 0,
            last_block: Vec::new(),
            last_block_checksum: crc32fast::Hasher::new(),
            buffer: Vec::new(),
            dirty: true,
            is_new: true,
        };
        segment.append(disk, &after.header())?;
        Ok(segment)
    }

    /// Returns whether another process has shortened the file. The next write would hide that.
    pub(crate) fn is_shortened(&self) -> bool {
        self.file.is_shorter_than(self.length.max(self.allocated))
    }

    /// Writes `bytes` after the last record without flushing them.
    pub(crate) fn append(&mut self, disk: &Disk, bytes: &[u8]) -> Result<(), StorageError> {
        let end = self.length + bytes.len() as u64;
        // Corrupt memory must not replace durable records. A partial write uses the page cache.
        let is_intact =
            crc32fast::hash(&self.last_block) == self.last_block_checksum.clone().finalize();
        if end < disk.limits.min_preallocated_log_bytes || !is_intact {
            let padded = [bytes, &vec![0; disk.limits.end_bytes]].concat();
            disk.write_at(&self.file, &self.path, self.length, &padded)?;
        } else {
            self.write_blocks(disk, bytes)?;
        }
        let used = (end % disk.limits.block_bytes) as usize;
        if used <= bytes.len() {
            self.last_block.clear();
            self.last_block_checksum.reset();
        }
        let tail = &bytes[bytes.len().saturating_sub(used)..];
        self.last_block.extend_from_slice(tail);
        self.last_block_checksum.update(tail);
        self.length = end;
        self.dirty = true;
        Ok(())
    }

    /// Writes the blocks that contain `bytes`, and any preallocation, with one system call.
    fn write_blocks(&mut self, disk: &Disk, bytes: &[u8]) -> Result<(), StorageError> {
        let block = disk.limits.block_bytes;
        let start = self.length - self.last_block.len() as u64;
        let records_end = self.length + bytes.len() as u64;
        let mut end = (records_end + disk.limits.end_bytes as u64).next_multiple_of(block);
        if records_end >= self.allocated && bytes.len() < LARGE_WRITE_BYTES {
            end += records_end.min(MAX_PREALLOCATION_BYTES) / block * block;
        }
        if self.allocated == 0 {
            disk.prefer_direct_io(&self.file);
        }
        self.allocated = self.allocated.max(end);

        // Direct I/O also needs an aligned address. The buffer does not move after this
        // reservation.
        let size = (end - start) as usize;
        self.buffer.reserve(size + block as usize);
        let address = self.buffer.as_ptr().addr();
        let skipped = address.next_multiple_of(block as usize) - address;
        self.buffer.resize(skipped, 0);
        self.buffer.extend_from_slice(&self.last_block);
        self.buffer.extend_from_slice(bytes);
        self.buffer.resize(skipped + size, 0);
        let written = disk.write_at(&self.file, &self.path, start, &self.buffer[skipped..]);
        self.buffer.clear();
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::format::HEADER;
    use crate::testing::file_system::{FileOp, FileSystem};
    use crate::testing::memory::Memory;
    use keepright_platform::fs::set_direct_io;
    use std::assert_matches;

    /// Appends records that end before, at and after block boundaries, and checks the file after
    /// each write. Returns whether the file system accepts direct I/O, and whether the log uses it.
    fn write_real_log(block_bytes: u64) -> (bool, bool) {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = Disk::default();
        disk.limits.block_bytes = block_bytes;
        let mut log =
            Segment::begin(&disk, dir.path().join("log.1"), Predecessor::default()).unwrap();
        let mut expected = HEADER.to_vec();
        for (byte, size) in (1..).zip([4000, 79, 1, 1, 4096, 4095, 4096, LARGE_WRITE_BYTES + 1, 9])
        {
            log.append(&disk, &vec![byte; size]).unwrap();
            expected.resize(expected.len() + size, byte);
            let found = std::fs::read(&log.path).unwrap();
            let rest = found.strip_prefix(&expected[..]).unwrap();
            assert!(rest.iter().all(|byte| *byte == 0), "write {byte}");
        }
        let file = log.file.file().unwrap();
        let is_direct = set_direct_io(file, false);
        (set_direct_io(file, true), is_direct)
    }

    #[test]
    fn log_uses_direct_io_where_it_is_supported() {
        let (is_supported, is_direct) = write_real_log(Disk::default().limits.block_bytes);
        assert_eq!(is_direct, is_supported);
    }

    #[test]
    fn log_uses_the_page_cache_if_the_device_needs_larger_blocks() {
        write_real_log(8);
    }

    #[test]
    fn corrupt_memory_does_not_replace_earlier_records() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::default();
        let mut log =
            Segment::begin(&disk, dir.path().join("log.1"), Predecessor::default()).unwrap();
        log.append(&disk, &[1; 5000]).unwrap();
        log.last_block[0] = 2;
        for _ in 0..5 {
            log.append(&disk, &[1; 1000]).unwrap();
        }
        let found = std::fs::read(&log.path).unwrap();
        assert!(found[HEADER.len()..].starts_with(&[1; 10_000]));
    }

    #[test]
    fn torn_rewrite_of_the_last_block_keeps_its_earlier_records() {
        let path = PathBuf::from("/logs/log.1");
        let mut files = FileSystem::default();
        files.add_dir(path.parent().unwrap());
        let disk = Disk::default();
        let (mut log, memory) = Memory::run(files, None, || {
            let mut log = Segment::begin(&disk, path.clone(), Predecessor::default()).unwrap();
            log.append(&disk, &[1; 5000]).unwrap();
            disk.sync_new(&log.file, &path).unwrap();
            log
        });
        let ((), memory) =
            Memory::run(memory.files, None, || log.append(&disk, &[2; 300]).unwrap());
        assert_matches!(memory.operations[..], [FileOp::Write(_, 4096, _)]);
        let surviving_bytes = |files: &FileSystem| {
            let content = files.read(&path).unwrap();
            let rest = content[HEADER.len()..].strip_prefix(&[1; 5000]).unwrap();
            rest.iter().filter(|byte| **byte != 0).count()
        };
        let mut counts = Vec::from_iter(memory.files.power_losses().iter().map(surviving_bytes));
        counts.sort_unstable();
        // The write ends inside the new record, or only one of its sectors (104 + 196) is written.
        assert_eq!(counts, [0, 6, 104, 150, 196, 299, 300]);
    }
}
