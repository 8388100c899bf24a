//! Corrupts the files of a stopped server, and tracks which copies stay intact.
//!
//! This module parses the logs itself, so that its expectations do not come from recovery.

use super::directory::Directory;
use keepright_storage::testing::break_sector;
use keepright_types::Zxid;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;

const SECTOR_BYTES: usize = 512;
const LOG_HEADER_BYTES: usize = 16;
/// The size of a record's checksum, length and end marker.
const FRAME_BYTES: usize = 13;
/// The offset of the zxid in the body of a record.
const ZXID_OFFSET: usize = 12;

/// A way to corrupt a file at some offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FlippedBit,
    ZeroedSector,
    UnreadableSector,
    Truncation,
    Removal,
}

pub const KINDS: [Kind; 5] = [
    Kind::FlippedBit,
    Kind::ZeroedSector,
    Kind::UnreadableSector,
    Kind::Truncation,
    Kind::Removal,
];

impl Kind {
    /// Returns the bytes that this corruption at `offset` destroys.
    pub fn extent(self, offset: usize) -> Range<usize> {
        let sector = offset - offset % SECTOR_BYTES;
        match self {
            Self::FlippedBit => offset..offset + 1,
            Self::ZeroedSector | Self::UnreadableSector => sector..sector + SECTOR_BYTES,
            Self::Truncation => offset..usize::MAX,
            Self::Removal => 0..usize::MAX,
        }
    }
}

/// A log record or a snapshot on one server.
#[derive(Clone, Debug)]
pub struct Stored {
    pub zxid: Zxid,
    pub is_snapshot: bool,
    pub file: PathBuf,
    pub bytes: Range<usize>,
}

impl Stored {
    /// Corrupts the file at `offset`. `bit` selects the bit to flip.
    pub fn corrupt(&self, kind: Kind, offset: usize, bit: u64) {
        let mut content = fs::read(&self.file).expect("the file exists");
        match kind {
            Kind::FlippedBit => content[offset] ^= 1 << bit,
            Kind::ZeroedSector => {
                let sector = content.chunks_mut(SECTOR_BYTES).nth(offset / SECTOR_BYTES);
                sector.unwrap_or_default().fill(0);
            }
            Kind::UnreadableSector => break_sector(&mut content, offset),
            Kind::Truncation => content.truncate(offset),
            Kind::Removal => return fs::remove_file(&self.file).expect("the file exists"),
        }
        fs::write(&self.file, content).expect("the run directory is writable");
    }
}

impl Directory {
    /// Lists the intact records and all snapshots.
    pub fn stored(&self) -> Vec<Stored> {
        let mut all = Vec::new();
        for (dir, prefix) in [(self.data_dir(), "snapshot."), (self.log_dir(), "log.")] {
            let entries = dir
                .join("version-2")
                .read_dir()
                .expect("the server has data");
            let mut files = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
            files.sort();
            for file in files {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                let number = name.trim_end_matches(".snappy").strip_prefix(prefix);
                let Some(Ok(number)) = number.map(|it| u64::from_str_radix(it, 16)) else {
                    continue;
                };
                let content = fs::read(&file).expect("the file exists");
                let is_snapshot = prefix == "snapshot.";
                let parts = if is_snapshot {
                    vec![(Zxid(number), 0..content.len())]
                } else {
                    records(&content).collect()
                };
                all.extend(parts.into_iter().map(|(zxid, bytes)| Stored {
                    zxid,
                    is_snapshot,
                    file: file.clone(),
                    bytes,
                }));
            }
        }
        all
    }
}

/// Returns the records whose checksums match, even after corrupt bytes.
fn records(log: &[u8]) -> impl Iterator<Item = (Zxid, Range<usize>)> {
    let record_at = |start: usize| {
        let (checksum, rest) = log[start..].split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (body, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        let zxid = u64::from_be_bytes(*body.get(ZXID_OFFSET..)?.first_chunk()?);
        let is_intact = rest.starts_with(b"B")
            && u64::from_be_bytes(*checksum) == u64::from(simd_adler32::adler32(&body));
        is_intact.then_some((Zxid(zxid), start..start + FRAME_BYTES + body.len()))
    };
    let mut end = LOG_HEADER_BYTES;
    std::iter::from_fn(move || {
        let found = (end..log.len()).find_map(record_at);
        found.inspect(|(_, bytes)| end = bytes.end)
    })
}
