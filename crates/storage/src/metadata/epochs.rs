//! ZooKeeper's files `acceptedEpoch` and `currentEpoch`.
//!
//! The [metadata](crate::metadata) has the same epochs and repairs these files. They let ZooKeeper
//! use the directory, and they show whether it has done so, because it writes no checksum.
//!
//! Spec: `spec/server/storage.md`, R5.

use crate::directory::layout::Layout;
use crate::disk::checksummed::{LineFile, parse_line_file, read_redundant, with_checksum};
use crate::error::StorageError;
use crate::metadata::Metadata;
use keepright_types::Epoch;
use keepright_zab::DiskState;
use std::path::{Path, PathBuf};

/// The content of an epoch file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EpochFile {
    Missing,
    /// An epoch that keepright has written.
    Checksummed(Epoch),
    /// An epoch that another program has written.
    Plain(Epoch),
    /// Any other text.
    Corrupt(String),
}

impl EpochFile {
    pub(crate) fn read(path: &Path) -> Result<Self, StorageError> {
        let Some(bytes) = read_redundant(path)? else {
            return Ok(Self::Missing);
        };
        let parsed = match parse_line_file(&bytes) {
            LineFile::Checksummed(line) => line.parse().ok().map(Epoch).map(Self::Checksummed),
            LineFile::Plain(line) => line.parse().ok().map(Epoch).map(Self::Plain),
            LineFile::Corrupt => None,
        };
        Ok(parsed.unwrap_or_else(|| Self::Corrupt(String::from_utf8_lossy(&bytes).trim().into())))
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Checksummed(epoch) | Self::Plain(epoch) => Some(*epoch),
            Self::Missing | Self::Corrupt(_) => None,
        }
    }
}

impl Layout {
    /// Returns whether the file `currentEpoch` records an epoch. ZooKeeper writes one only as a
    /// member of an ensemble.
    pub fn has_current_epoch(&self) -> bool {
        EpochFile::read(&self.current_epoch()).is_ok_and(|it| it.epoch() > Some(Epoch(0)))
    }
}

/// Both epoch files of a directory.
pub(crate) struct EpochFiles {
    accepted: EpochFile,
    current: EpochFile,
}

impl EpochFiles {
    pub(crate) fn read(layout: &Layout) -> Result<Self, StorageError> {
        Ok(Self {
            current: EpochFile::read(&layout.current_epoch())?,
            accepted: EpochFile::read(&layout.accepted_epoch())?,
        })
    }

    /// Returns whether neither file exists.
    pub(crate) fn are_missing(&self) -> bool {
        let files = [&self.accepted, &self.current];
        files.iter().all(|it| matches!(it, EpochFile::Missing))
    }

    /// Returns whether keepright was the last program that used the directory.
    pub(crate) fn are_from_keepright(&self) -> bool {
        let files = [&self.accepted, &self.current];
        self.have_checksum() && !files.iter().any(|it| matches!(it, EpochFile::Plain(_)))
    }

    /// Returns whether keepright has written one of the files.
    pub(crate) fn have_checksum(&self) -> bool {
        let files = [&self.accepted, &self.current];
        files
            .iter()
            .any(|it| matches!(it, EpochFile::Checksummed(_)))
    }

    /// Returns whether another program has accepted or adopted an epoch that `metadata` lacks. That
    /// program may have truncated the history.
    pub(crate) fn are_foreign(&self, metadata: &Metadata) -> bool {
        matches!(self.accepted, EpochFile::Plain(epoch) if epoch > metadata.accepted)
            || self.foreign_current() > Some(metadata.current)
    }

    /// Returns the current epoch, if another program has written it.
    pub(crate) fn foreign_current(&self) -> Option<Epoch> {
        match self.current {
            EpochFile::Plain(epoch) => Some(epoch),
            EpochFile::Missing | EpochFile::Checksummed(_) | EpochFile::Corrupt(_) => None,
        }
    }

    /// Returns the accepted and the current epoch. `last` is the epoch of the last transaction.
    pub(crate) fn recover(
        &self,
        layout: &Layout,
        metadata: Option<&Metadata>,
        last: Epoch,
        warnings: &mut Vec<String>,
    ) -> Result<(Epoch, Epoch), StorageError> {
        for (file, content) in [
            (layout.current_epoch(), &self.current),
            (layout.accepted_epoch(), &self.accepted),
        ] {
            match (content, metadata) {
                (EpochFile::Corrupt(text), None) => {
                    return Err(StorageError::Epoch {
                        file,
                        text: text.clone(),
                        problem: "is not an epoch".to_owned(),
                    });
                }
                (EpochFile::Corrupt(_), Some(_)) => warnings.push(format!(
                    "{} is corrupt; restoring it from the metadata",
                    file.display()
                )),
                _ => {}
            }
        }
        // Without metadata, a missing epoch is that of the last transaction, as in ZooKeeper.
        let current = metadata.map_or(self.current.epoch().unwrap_or(last), |metadata| {
            self.current(metadata, last)
        });
        let recorded = metadata.map_or(Epoch(0), |metadata| metadata.accepted);
        let promised = self.accepted.epoch().unwrap_or(current);
        if promised.max(recorded) < current {
            return Err(StorageError::Epoch {
                file: layout.accepted_epoch(),
                text: promised.to_string(),
                problem: format!("is below the current epoch {current}"),
            });
        }
        // A transaction implies that its epoch was accepted. A higher accepted epoch is always
        // safe.
        Ok((promised.max(recorded).max(last), current))
    }

    /// Returns the current epoch of a directory that has metadata.
    fn current(&self, metadata: &Metadata, last: Epoch) -> Epoch {
        let found = match self.current {
            // The file may belong to an unfinished update, whose lineage was in a corrupt copy.
            EpochFile::Checksummed(epoch) if last < epoch && epoch <= metadata.accepted => Epoch(0),
            // After the loss of the metadata, nothing proves that the history is complete.
            EpochFile::Checksummed(_) if metadata.disk_state == DiskState::Wiped => Epoch(0),
            EpochFile::Checksummed(epoch) | EpochFile::Plain(epoch) => epoch,
            _ if self.are_foreign(metadata) && metadata.disk_state == DiskState::Intact => last,
            _ => Epoch(0),
        };
        // Epochs never decrease, so the lower one comes from an old copy of a file.
        found.max(metadata.current)
    }
}

/// Returns the paths and the contents of both epoch files.
pub(crate) fn epoch_files(layout: &Layout, metadata: &Metadata) -> [(PathBuf, Vec<u8>); 2] {
    [
        epoch_file(layout.accepted_epoch(), metadata.accepted),
        epoch_file(layout.current_epoch(), metadata.current),
    ]
}

/// Returns the path and the content of an epoch file.
pub(crate) fn epoch_file(path: PathBuf, epoch: Epoch) -> (PathBuf, Vec<u8>) {
    (path, with_checksum(&epoch.to_string()).into_bytes())
}
