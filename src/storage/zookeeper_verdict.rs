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
//! Spec: `spec/6-server.md`.

use crate::checksummed::{LineFile, parse_line_file};
use crate::format::{END_OF_RECORD, HEADER, RECORD_HEADER_BYTES};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

/// Describes how ZooKeeper would treat a log file.
pub(crate) fn of_log(file: &Path) -> String {
    let Ok(bytes) = fs::read(file) else {
        return "cannot read it either".to_owned();
    };
    match bytes.first_chunk::<4>() {
        None if bytes.is_empty() => {
            return "removes it if it is the last log, and otherwise does not start".to_owned();
        }
        None => return "does not start: the header is incomplete".to_owned(),
        // ZooKeeper checks only the first four bytes.
        Some(magic) if !HEADER.starts_with(magic) => {
            return "does not start: the magic number is wrong".to_owned();
        }
        Some(_) => {}
    }
    let (mut at, mut count) = (HEADER.len(), 0u64);
    let end = loop {
        match record(bytes.get(at..).unwrap_or_default()) {
            Ok(length) => (at, count) = (at + length, count + 1),
            Err(end) => break end,
        }
    };
    match end {
        StopReason::File => format!("reads {count} records"),
        StopReason::Silent if bytes[at..].iter().all(|byte| *byte == 0) => {
            format!("reads {count} records")
        }
        StopReason::Silent => format!("reads {count} records, and silently drops the rest"),
        StopReason::Partial => {
            format!("reads {count} records, and reports that the last one was partial")
        }
        StopReason::Fatal(why) => format!("does not start: {why} after {count} records"),
    }
}

/// The reason why ZooKeeper stops reading a log.
enum StopReason {
    /// The file ends.
    File,
    /// ZooKeeper treats the remaining bytes as preallocated zeros or as the end of the file.
    Silent,
    /// The record has no end marker.
    Partial,
    /// ZooKeeper aborts its startup for this reason.
    Fatal(&'static str),
}

/// Returns the total size of the record at the start of `bytes`.
fn record(bytes: &[u8]) -> Result<usize, StopReason> {
    if bytes.is_empty() {
        return Err(StopReason::File);
    }
    let (Some(checksum), Some(length)) = (
        bytes.first_chunk::<8>(),
        bytes.get(8..).and_then(<[u8]>::first_chunk::<4>),
    ) else {
        return Err(StopReason::Silent);
    };
    let length = match i32::from_be_bytes(*length) {
        0 => return Err(StopReason::Silent),
        length => usize::try_from(length).map_err(|_| StopReason::Fatal("a length is negative"))?,
    };
    let end = RECORD_HEADER_BYTES + length;
    match (bytes.get(RECORD_HEADER_BYTES..end), bytes.get(end)) {
        (None, _) | (_, None) => Err(StopReason::Silent),
        (_, Some(mark)) if *mark != END_OF_RECORD => Err(StopReason::Partial),
        (Some(body), _) if sum(body) != *checksum => Err(StopReason::Fatal("\"CRC check failed\"")),
        (Some(_), Some(_)) => Ok(end + 1),
    }
}

fn sum(body: &[u8]) -> [u8; 8] {
    u64::from(simd_adler32::adler32(&body)).to_be_bytes()
}

/// Describes how ZooKeeper would treat a snapshot. `is_corrupt` is the result of our own check.
pub(crate) fn of_snapshot(file: &Path, is_corrupt: bool) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let mut start = [0; 2];
    let read = File::open(file).and_then(|mut file| file.read_exact(&mut start));
    let by_name = match (name.ends_with(".gz"), name.ends_with(".snappy")) {
        (true, _) => [0x1f, 0x8b],
        (_, true) => [0x82, b'S'],
        _ => *b"ZK",
    };
    match read {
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
