//! Updates the two copies of the metadata, one after the other.

use super::encoding::encode_head;
use super::{Copies, Metadata};
use crate::directory::layout::Layout;
use crate::directory::pairing;
use crate::disk::Disk;
use crate::disk::files::{self, OpenFile};
use crate::error::StorageError;
use crate::metadata::epochs::{epoch_file, epoch_files};
use keepright_types::Zxid;
use std::path::PathBuf;

/// The indices of the copy next to the logs, and of the copy next to the snapshots.
const WITH_LOGS: usize = 0;
const WITH_SNAPSHOTS: usize = 1;

/// The metadata file of a locked directory.
#[derive(Clone)]
pub(crate) struct MetadataFile {
    paths: [PathBuf; 2],
    content: Metadata,
    /// The encoded lines of `content` after the durable end.
    body: String,
    /// The open copies. An update needs no new descriptor unless a file was replaced.
    files: [OpenFile; 2],
    /// Whether both copies are durable and equal to `content`.
    are_copies_equal: bool,
    /// The copy whose last write has failed. It may be torn, so it must be written before the
    /// other.
    failed: Option<usize>,
    /// The text that each copy must have. It is empty if that text is unknown.
    written: [Vec<u8>; 2],
    /// Whether another process has changed, replaced or deleted a copy. A command that does this
    /// usually changes the other files too, so the log writer then rewrites all of them.
    pub(crate) is_changed: bool,
}

impl MetadataFile {
    /// Creates both copies in a directory that has no valid one.
    pub(crate) fn create(
        layout: &Layout,
        disk: &Disk,
        mut content: Metadata,
    ) -> Result<Self, StorageError> {
        content.pair = pairing::random_id(layout)?;
        // An earlier process may have created a directory and exited before it flushed the parent.
        // A power loss would then remove the directory with all later writes.
        for dir in layout.dirs() {
            disk.sync_parent(&dir)?;
        }
        // Logs with a copy next to snapshots without one can look like the logs of another server.
        Self::write_both(layout, disk, content, WITH_SNAPSHOTS)
    }

    /// Makes both copies equal to the newest valid one, if there is one.
    ///
    /// That copy is written again first. The previous process may not have flushed it, and
    /// overwriting it with the same bytes cannot tear it.
    pub(crate) fn open(
        layout: &Layout,
        disk: &Disk,
        copies: &Copies,
    ) -> Result<Option<Self>, StorageError> {
        let Some(newest) = copies.newest() else {
            return Ok(None);
        };
        let first = if copies.0[WITH_LOGS].valid() == Some(newest) {
            WITH_LOGS
        } else {
            WITH_SNAPSHOTS
        };
        Self::write_both(layout, disk, newest.clone(), first).map(Some)
    }

    fn write_both(
        layout: &Layout,
        disk: &Disk,
        content: Metadata,
        first: usize,
    ) -> Result<Self, StorageError> {
        let mut file = Self {
            paths: layout.metadata(),
            body: content.encode_body(),
            content,
            files: Default::default(),
            are_copies_equal: true,
            failed: None,
            written: Default::default(),
            is_changed: false,
        };
        let order = [first, 1 - first];
        if file.paths.iter().any(|path| files::exists(path)) {
            for index in order {
                file.write_copy(disk, index, &[])?;
            }
        } else {
            file.replace_copies(disk, &order)?;
        }
        Ok(file)
    }

    pub(crate) fn content(&self) -> &Metadata {
        &self.content
    }

    /// Returns the values that determine the future behavior, for the model checker.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn variables(&self) -> impl std::hash::Hash + Eq {
        (&self.content, self.are_copies_equal, self.failed)
    }

    /// Sets [`Self::is_changed`] if another process has changed a copy since its last write.
    pub(crate) fn check_copies(&mut self) {
        self.check_copy(WITH_LOGS);
        self.check_copy(WITH_SNAPSHOTS);
    }

    /// Checks one copy. Call this before each write to it, which would hide a change.
    fn check_copy(&mut self, index: usize) {
        let file = &self.files[index];
        let written = &self.written[index];
        let path = &self.paths[index];
        let is_gone = || matches!(file.ensure_at(path), Err(StorageError::Moved { .. }));
        // A wrong checksum comes from the disk, so it does not concern the other files.
        let is_overwritten = || {
            let is_valid = |bytes: &[u8]| !matches!(Metadata::decode(path, bytes), Ok(None));
            file.differs_from(written)
                && files::read(path).is_ok_and(|it| it.is_empty() || is_valid(&it))
        };
        self.is_changed |= !written.is_empty() && (is_gone() || is_overwritten());
    }

    /// Makes `next` durable in both copies.
    pub(crate) fn commit(&mut self, disk: &Disk, next: Metadata) -> Result<(), StorageError> {
        self.commit_with(disk, next, &[])
    }

    /// Like [`Self::commit`], but also updates ZooKeeper's file for each epoch that changes. These
    /// files are flushed concurrently with the second copy.
    pub(crate) fn commit_with_epochs(
        &mut self,
        layout: &Layout,
        disk: &Disk,
        next: Metadata,
    ) -> Result<(), StorageError> {
        let mut epochs = Vec::new();
        if next.accepted != self.content.accepted {
            epochs.push(epoch_file(layout.accepted_epoch(), next.accepted));
        }
        if next.current != self.content.current {
            epochs.push(epoch_file(layout.current_epoch(), next.current));
        }
        self.commit_with(disk, next, &epochs)
    }

    fn commit_with(
        &mut self,
        disk: &Disk,
        mut next: Metadata,
        others: &[(PathBuf, Vec<u8>)],
    ) -> Result<(), StorageError> {
        self.retry_failed(disk)?;
        if self.are_copies_equal && next == self.content {
            return Ok(());
        }
        next.sequence = self.content.sequence + 1;
        self.body = next.encode_body();
        self.content = next;
        self.are_copies_equal = false;
        self.write_copy(disk, WITH_LOGS, &[])?;
        self.write_copy(disk, WITH_SNAPSHOTS, others)?;
        self.are_copies_equal = true;
        Ok(())
    }

    /// Raises the durable end within its file, with one small write and no flush.
    pub(crate) fn advance(&mut self, disk: &Disk, end: Zxid) -> Result<(), StorageError> {
        if end <= self.content.end {
            return Ok(());
        }
        self.retry_failed(disk)?;
        self.content.end = end;
        self.are_copies_equal = false;
        let head = encode_head(end, &self.body);
        self.check_copy(WITH_LOGS);
        self.written[WITH_LOGS].clear();
        let file = &self.files[WITH_LOGS];
        disk.write_at(file, &self.paths[WITH_LOGS], 0, head.as_bytes())?;
        self.written[WITH_LOGS] = (head + &self.body).into_bytes();
        Ok(())
    }

    /// Makes the last [`Self::advance`] durable in one copy.
    fn sync_end(&mut self, disk: &Disk) -> Result<(), StorageError> {
        self.retry_failed(disk)?;
        if self.are_copies_equal {
            return Ok(());
        }
        disk.sync(&self.files[WITH_LOGS], &self.paths[WITH_LOGS])
            .inspect_err(|_| self.failed = Some(WITH_LOGS))
    }

    /// Writes both copies and both epoch files again, because one of them is corrupt.
    pub(crate) fn rewrite(&mut self, layout: &Layout, disk: &Disk) -> Result<(), StorageError> {
        self.retry_failed(disk)?;
        self.write_copy(disk, WITH_LOGS, &[])?;
        self.write_copy(disk, WITH_SNAPSHOTS, &epoch_files(layout, &self.content))
    }

    /// Like [`Self::sync_end`], but also records that the history is committed up to `committed`.
    pub(crate) fn sync_committed(
        &mut self,
        disk: &Disk,
        committed: Zxid,
    ) -> Result<(), StorageError> {
        if committed == self.content.committed {
            return self.sync_end(disk);
        }
        self.retry_failed(disk)?;
        self.content.committed = committed;
        self.body = self.content.encode_body();
        self.are_copies_equal = false;
        self.write_copy(disk, WITH_LOGS, &[])
    }

    fn retry_failed(&mut self, disk: &Disk) -> Result<(), StorageError> {
        match self.failed {
            Some(index) => self.write_copy(disk, index, &[]),
            None => Ok(()),
        }
    }

    /// Durably overwrites one copy and the files `others`.
    fn write_copy(
        &mut self,
        disk: &Disk,
        index: usize,
        others: &[(PathBuf, Vec<u8>)],
    ) -> Result<(), StorageError> {
        self.check_copy(index);
        self.failed = Some(index);
        self.written[index].clear();
        let path = &self.paths[index];
        if let Some(file) =
            disk.overwrite_unflushed(path, &self.files[index], &self.encode(disk))?
        {
            self.files[index] = file;
            self.written[index] = self.text();
            disk.overwrite_and_flush(others, Some((&self.files[index], path)))?;
        } else {
            self.replace_copies(disk, &[index])?;
            disk.overwrite_and_flush(others, None)?;
        }
        self.failed = None;
        Ok(())
    }

    /// Durably replaces the copies with these indices by new files, in order.
    fn replace_copies(&mut self, disk: &Disk, indices: &[usize]) -> Result<(), StorageError> {
        let bytes = self.encode(disk);
        let copies = indices.iter().map(|it| (&*self.paths[*it], &*bytes));
        disk.replace_files(&Vec::from_iter(copies))?;
        for &index in indices {
            let path = &self.paths[index];
            self.files[index] = OpenFile::open(path).map_err(StorageError::io("open", path))?;
            self.written[index] = self.text();
        }
        Ok(())
    }

    fn text(&self) -> Vec<u8> {
        (encode_head(self.content.end, &self.body) + &self.body).into_bytes()
    }

    fn encode(&self, disk: &Disk) -> Vec<u8> {
        let mut bytes = self.text();
        bytes.resize(bytes.len().next_multiple_of(disk.limits.metadata_bytes), 0);
        bytes
    }
}
