//! Reads and changes the text of a copy of the metadata, without using the production code.

use crate::disk::model::Model;
use keepright_storage::testing::FileSystem;
use std::path::PathBuf;

impl Model {
    /// Returns the paths of the valid copies.
    pub(crate) fn valid_copies(&self, files: &FileSystem) -> Vec<PathBuf> {
        let paths = self.metadata_paths().into_iter();
        paths
            .filter(|path| fields(files.read(path)).is_some())
            .collect()
    }

    /// Returns the paths of the copies: next to the logs, and next to the snapshots.
    pub(crate) fn metadata_paths(&self) -> [PathBuf; 2] {
        [
            self.log_dir().join("keepright.logmeta"),
            self.dirs[0].join("keepright.meta"),
        ]
    }
}

/// Returns a copy with the lines `fields`.
pub(crate) fn seal(fields: &str) -> Vec<u8> {
    let text = format!(" keepright-metadata 1\n{fields}");
    format!("{:08x}{text}", crc32fast::hash(text.as_bytes())).into()
}

/// Returns the lines of a copy, or `None` if it is missing or corrupt.
pub(crate) fn fields(copy: Option<Vec<u8>>) -> Option<String> {
    let text = String::from_utf8(copy?).ok()?;
    let text = text.trim_end_matches('\0');
    let (_, fields) = text.split_once('\n')?;
    (seal(fields) == text.as_bytes()).then(|| fields.to_owned())
}

/// Returns whether a copy is valid and has this line.
pub(crate) fn has_line(copy: Option<Vec<u8>>, line: &str) -> bool {
    fields(copy).is_some_and(|fields| fields.lines().any(|own| own == line))
}

/// Returns a copy in which each of `lines` replaces the line with the same key.
pub(crate) fn with_lines(copy: Option<Vec<u8>>, lines: &[&str]) -> Option<Vec<u8>> {
    let mut changed = String::new();
    for own in fields(copy)?.lines() {
        let new = lines
            .iter()
            .find(|it| it.split(' ').next() == own.split(' ').next());
        changed += new.unwrap_or(&own);
        changed.push('\n');
    }
    Some(seal(&changed))
}
