//! Predicts how ZooKeeper (3.5 to 3.9) would treat a file. `keepright fsck` prints the prediction
//! next to its own result.
//!
//! The prediction is only informational; [`crate::recovery`] alone decides whether a server starts.
//! Each function returns a phrase that completes the sentence "ZooKeeper ...".
//!
//! ZooKeeper stops reading a log at the first record that is short, has length 0 or lacks its end
//! marker, and silently continues with the next file. A wrong checksum aborts its startup. It skips
//! a snapshot that it cannot read.
//!
//! Spec: `spec/server/tools.md`.

use crate::directory::layout::file_name;
use crate::disk::checksummed::{LineFile, parse_line_file};
use crate::log::format::{END_OF_RECORD, HEADER, RECORD_HEADER_BYTES, checksum_matches, head};
use keepright_data::znode::Tree;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

/// The longest record or field that ZooKeeper 3.9 reads by default. It is `jute.maxbuffer` plus
/// `zookeeper.jute.maxbuffer.extrasize`, which has the same default.
const MAX_FIELD_BYTES: usize = 2 * 0xf_ffff;

/// Describes how ZooKeeper would treat a log file.
pub(crate) fn of_log(file: &Path) -> String {
    let Ok(bytes) = fs::read(file) else {
        return "cannot read it either".to_owned();
    };
    if bytes.is_empty() {
        return "removes it if it is the last log, and otherwise does not start".to_owned();
    }
    // ZooKeeper checks only the first four bytes.
    match bytes.first_chunk::<4>() {
        None => "does not start: the header is incomplete".to_owned(),
        Some(magic) if HEADER.starts_with(magic) => {
            of_records(bytes.get(HEADER.len()..).unwrap_or_default())
        }
        Some(_) => "does not start: the magic number is wrong".to_owned(),
    }
}

/// Describes how ZooKeeper would treat the bytes after the header of a log.
fn of_records(records: &[u8]) -> String {
    let mut longest = 0;
    let verdict = read_records(records, &mut longest);
    if longest > MAX_FIELD_BYTES {
        return format!(
            "does not start with its default limit: a record needs -Djute.maxbuffer={longest}. With that, it {verdict}"
        );
    }
    verdict
}

/// Like [`of_records`], but ignores the size limit, and sets `longest` to the largest length.
fn read_records(mut rest: &[u8], longest: &mut usize) -> String {
    let mut count = 0u64;
    while let Some((checksum, length @ 1..)) = head(rest, 0) {
        if i32::try_from(length).is_err() {
            return format!("does not start: a length is negative after {count} records");
        }
        *longest = length.max(*longest);
        let end = RECORD_HEADER_BYTES + length;
        let Some(marker) = rest.get(end) else { break };
        if *marker != END_OF_RECORD {
            return format!("reads {count} records, and reports that the last one was partial");
        }
        if !checksum_matches(checksum, &rest[RECORD_HEADER_BYTES..end]) {
            return format!("does not start: \"CRC check failed\" after {count} records");
        }
        (rest, count) = (&rest[end + 1..], count + 1);
    }
    // ZooKeeper treats the remaining bytes as preallocated zeros or as the end of the file.
    if rest.iter().all(|byte| *byte == 0) {
        format!("reads {count} records")
    } else {
        format!("reads {count} records, and silently drops the rest")
    }
}

/// Describes how ZooKeeper would treat a snapshot. `tree` is its content, unless it is corrupt.
pub(crate) fn of_snapshot(file: &Path, tree: Option<&Tree>) -> String {
    let is_corrupt = tree.is_none();
    let nodes = tree.into_iter().flat_map(Tree::walk);
    let longest = nodes
        .map(|(path, node)| path.len().max(node.data.len()))
        .max()
        .unwrap_or(0);
    let name = file_name(file);
    let mut start = [0; 2];
    let read = File::open(file).and_then(|mut file| file.read_exact(&mut start));
    let by_name = match (name.ends_with(".gz"), name.ends_with(".snappy")) {
        (true, _) => [0x1f, 0x8b],
        (_, true) => [0x82, b'S'],
        _ => *b"ZK",
    };
    match read {
        Ok(()) if start == by_name && longest > MAX_FIELD_BYTES => {
            format!("skips it with its default limit: a znode needs -Djute.maxbuffer={longest}")
        }
        Ok(()) if !is_corrupt && start == by_name => "reads it".to_owned(),
        Ok(()) if !is_corrupt => "skips it: its suffix does not match its compression".to_owned(),
        Ok(()) | Err(_) => {
            "skips it for an older one, and does not start if there is no older one".to_owned()
        }
    }
}

/// Describes how ZooKeeper would treat an epoch file.
pub(crate) fn of_epoch(file: &Path) -> String {
    let Ok(bytes) = fs::read(file) else {
        return "uses the epoch of the last transaction".to_owned();
    };
    let line = match parse_line_file(&bytes) {
        LineFile::Checksummed(line) | LineFile::Plain(line) => line,
        // ZooKeeper reads the first line and ignores the rest.
        LineFile::Corrupt => {
            let text = String::from_utf8_lossy(&bytes);
            text.lines().next().unwrap_or_default().to_owned()
        }
    };
    match line.parse::<i64>() {
        Ok(epoch) => format!("reads {epoch}"),
        Err(_) => "does not start: the content is not a number".to_owned(),
    }
}
