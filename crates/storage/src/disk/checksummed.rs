//! Small text files with a checksum, such as the epoch files.
//!
//! The first line is the content. The second line is its Adler-32 checksum, which keeps a corrupt
//! byte from being read as a different number. ZooKeeper reads only the first line, and its own
//! files have no checksum line.
//!
//! Spec: `spec/server/storage.md`.

use crate::disk::files;
use crate::error::StorageError;
use std::io;
use std::path::Path;

/// Returns the content of a file that stores `line` and its checksum.
pub(crate) fn with_checksum(line: &str) -> String {
    let sum = simd_adler32::adler32(&line.as_bytes());
    format!("{line}\nadler32 {sum:08x}\n")
}

/// The parsed content of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LineFile {
    /// A line with a matching checksum.
    Checksummed(String),
    /// One line without a checksum.
    Plain(String),
    /// Any other content, including a line with a wrong checksum.
    Corrupt,
}

/// Parses the content of a file and verifies its checksum, if it has one.
pub(crate) fn parse_line_file(bytes: &[u8]) -> LineFile {
    let text = String::from_utf8_lossy(bytes);
    match text.split_once('\n') {
        None => LineFile::Plain(text.trim().to_owned()),
        Some((line, "")) => LineFile::Plain(line.trim().to_owned()),
        Some((line, _)) if text == with_checksum(line) => LineFile::Checksummed(line.to_owned()),
        Some(_) => LineFile::Corrupt,
    }
}

/// Reads a file. Returns `None` if it does not exist.
pub(crate) fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match files::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io("read", path)(error)),
    }
}

/// Like [`read_if_exists`], for a file that can be restored. If the disk cannot read it, the result
/// is empty, which is never a valid content.
pub(crate) fn read_redundant(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match read_if_exists(path) {
        Err(error) if error.is_corruption() => Ok(Some(Vec::new())),
        result => result,
    }
}

/// Reads a file that must have a checksum, and parses its line. Returns `None` if the file does not
/// exist. `expected` describes the content for the error message.
pub(crate) fn read_checksummed<T>(
    path: &Path,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, StorageError> {
    let Some(bytes) = read_if_exists(path)? else {
        return Ok(None);
    };
    if let LineFile::Checksummed(line) = parse_line_file(&bytes)
        && let Some(parsed) = parse(&line)
    {
        return Ok(Some(parsed));
    }
    let problem = format!("expected {expected} with a valid checksum");
    Err(StorageError::corrupt(path, 0, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_byte_is_detected() {
        let valid = with_checksum("15").into_bytes();
        assert_eq!(
            parse_line_file(&valid),
            LineFile::Checksummed("15".to_owned())
        );
        for at in 0..valid.len() {
            for change in 1..=255 {
                let mut bytes = valid.clone();
                bytes[at] ^= change;
                match parse_line_file(&bytes) {
                    LineFile::Corrupt => {}
                    // The caller rejects this line, because it is not a number.
                    LineFile::Plain(line) => assert!(line.parse::<u64>().is_err(), "{line}"),
                    LineFile::Checksummed(line) => panic!("{line} at {at}, {change}"),
                }
            }
        }
    }

    #[test]
    fn line_written_by_zookeeper_needs_no_checksum() {
        assert_eq!(parse_line_file(b"7"), LineFile::Plain("7".to_owned()));
        assert_eq!(parse_line_file(b"7\n"), LineFile::Plain("7".to_owned()));
        assert_eq!(parse_line_file(b" 7\r\n"), LineFile::Plain("7".to_owned()));
    }
}
