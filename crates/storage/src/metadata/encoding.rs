//! The format of a copy of the metadata: lines of text, followed by preallocated zeros.
//!
//! ```text
//! 5f1c09aa keepright-metadata 1
//! end 0000000200000007
//! sequence 12
//! ...
//! ```
//!
//! The first line has the CRC-32 of the text after it, and the version of the format. Every future
//! version must keep that line, so that a newer file is never mistaken for a corrupt one.

use super::Metadata;
use crate::directory::layout::zxid_of;
use crate::error::StorageError;
use crate::metadata::lineage;
use keepright_types::{Epoch, Zxid};
use std::path::Path;

/// The version of the format.
const VERSION: u32 = 1;
const MAGIC: &str = " keepright-metadata ";
const CHECKSUM_DIGITS: usize = 8;

impl Metadata {
    /// Returns the text of a copy.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let body = self.encode_body();
        (encode_head(self.end, &body) + &body).into_bytes()
    }

    /// Returns the lines after the durable end.
    pub(super) fn encode_body(&self) -> String {
        let lineage = lineage::format(self.disk_state, self.disk_id, &self.lineage);
        let fields = [
            ("sequence", self.sequence.to_string()),
            ("file", self.end_file.clone()),
            ("committed", format!("{:x}", self.committed.0)),
            ("accepted", self.accepted.to_string()),
            ("current", self.current.to_string()),
            ("snapshot", format!("{:x}", self.snapshot.0)),
            ("replacing", self.is_replacing.to_string()),
            ("open", self.is_open.to_string()),
            ("pair", format!("{:016x}", self.pair)),
            ("logs", self.logs.clone()),
            ("lineage", lineage),
        ];
        let retired = self.retired.map(|zxid| format!("{:x}", zxid.0));
        let optional = [
            ("repaired", self.repaired_log.clone()),
            ("corrupt", self.corrupt.join(" ")),
            ("retired", retired.unwrap_or_default()),
        ];
        let optional = optional.into_iter().filter(|(_, value)| !value.is_empty());
        let fields = fields.into_iter().chain(optional);
        fields
            .map(|(key, value)| format!("{key} {value}\n"))
            .collect()
    }

    /// Decodes the copy at `path`. Returns `None` if it is corrupt, and fails if it is from a newer
    /// version of keepright.
    pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<Option<Self>, StorageError> {
        match verify(bytes) {
            Some((found, _)) if found > VERSION => Err(StorageError::NewerFormat {
                file: path.to_owned(),
                found,
                supported: VERSION,
            }),
            verified => Ok(verified.and_then(|(_, fields)| parse(fields))),
        }
    }
}

/// Returns the two lines before `body`. They have a fixed length and fit in one sector.
pub(super) fn encode_head(end: Zxid, body: &str) -> String {
    let head = format!("{MAGIC}{VERSION}\nend {:016x}\n", end.0);
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(head.as_bytes());
    checksum.update(body.as_bytes());
    format!("{:08x}{head}", checksum.finalize())
}

/// Returns the version and the lines after it, if the checksum matches.
fn verify(bytes: &[u8]) -> Option<(u32, &str)> {
    let text = str::from_utf8(bytes).ok()?.trim_end_matches('\0');
    let (checksum, rest) = text.split_at_checked(CHECKSUM_DIGITS)?;
    let (version, fields) = rest.strip_prefix(MAGIC)?.split_once('\n')?;
    let is_intact = checksum == format!("{:08x}", crc32fast::hash(rest.as_bytes()));
    is_intact.then_some((version.parse().ok()?, fields))
}

fn parse(fields: &str) -> Option<Metadata> {
    let field = |key: &str| {
        let mut lines = fields.lines();
        lines.find_map(|line| line.strip_prefix(key)?.strip_prefix(' '))
    };
    let hexadecimal = |key| u64::from_str_radix(field(key)?, 16).ok();
    let (disk_state, disk_id, lineage) = lineage::parse(field("lineage")?)?;
    let corrupt = field("corrupt").unwrap_or_default().split_whitespace();
    let metadata = Metadata {
        sequence: field("sequence")?.parse().ok()?,
        end: Zxid(hexadecimal("end")?),
        end_file: field("file")?.to_owned(),
        committed: Zxid(hexadecimal("committed").unwrap_or(0)),
        accepted: Epoch(field("accepted")?.parse().ok()?),
        current: Epoch(field("current")?.parse().ok()?),
        disk_state,
        disk_id,
        lineage,
        snapshot: Zxid(hexadecimal("snapshot")?),
        is_replacing: field("replacing")?.parse().ok()?,
        repaired_log: field("repaired").unwrap_or_default().to_owned(),
        corrupt: corrupt.map(str::to_owned).collect(),
        retired: hexadecimal("retired").map(Zxid),
        is_open: field("open")?.parse().ok()?,
        pair: hexadecimal("pair")?,
        logs: field("logs")?.to_owned(),
    };
    let names_snapshot = zxid_of(&metadata.end_file, "snapshot.").is_some();
    let is_possible = metadata.current <= metadata.accepted
        && i64::try_from(metadata.sequence).is_ok()
        && (names_snapshot || !metadata.is_replacing);
    is_possible.then_some(metadata)
}
