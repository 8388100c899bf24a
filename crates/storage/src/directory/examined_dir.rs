//! The first step of a server's start, which reads the data directory and changes nothing.
//!
//! A port that is in use often means that another server still runs in the directory, so a server
//! binds its ports before it writes. It must read first, because a reconfiguration stores the
//! addresses of those ports in the history.
//!
//! Spec: `spec/server/storage.md`.

use crate::directory::data_dir::DataDir;
use crate::directory::layout::Layout;
use crate::directory::pairing;
use crate::disk::Disk;
use crate::disk::files;
use crate::error::StorageError;
use crate::log::format::Codec;
use crate::recovery::{OnCorruption, Recovered, examine};
use keepright_zab::{DiskState, History, Payload, Storage};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

/// A data directory that has been read, but is neither locked nor changed.
pub struct ExaminedDir<P: Payload, C> {
    layout: Layout,
    codec: C,
    /// The files before they were read.
    listing: Listing,
    storage: Storage<P>,
    /// The content, unless recovery must first create a directory.
    content: Option<Recovered<P>>,
}

/// The length and the modification time of each file.
type Listing = BTreeMap<PathBuf, (u64, SystemTime)>;

impl<P: Payload, C: Codec<P>> ExaminedDir<P, C> {
    /// Reads the directories, which need not exist.
    ///
    /// # Errors
    /// Fails if another process uses them, or if their files contradict each other.
    pub fn read(layout: Layout, codec: C) -> Result<Self, StorageError> {
        layout.ensure_unused()?;
        let listing = list(&layout);
        let found = examine_for_start(&layout, &codec)?;
        let is_created = layout.dirs().iter().all(|dir| files::is_dir(dir));
        Ok(Self {
            storage: found
                .as_ref()
                .map_or_else(new_storage, |it| it.storage.clone()),
            content: found.filter(|_| is_created),
            layout,
            codec,
            listing,
        })
    }

    /// Returns the stored history up to its first gap. It may not be durable until the directory is
    /// open.
    pub fn history(&self) -> &History<P> {
        &self.storage.history
    }

    /// Returns the stored state.
    pub fn storage(&self) -> &Storage<P> {
        &self.storage
    }

    /// Creates the directories if necessary, locks them, and prepares them for new writes.
    ///
    /// # Errors
    /// Fails if another process has used them since they were read, and like [`DataDir::open`].
    pub fn open(self) -> Result<DataDir<P, C>, StorageError> {
        self.open_with(OnCorruption::Fail)
    }

    /// Like [`Self::open`], but `on_corruption` decides whether transactions may be missing.
    ///
    /// # Errors
    /// Fails like [`Self::open`].
    pub fn open_with(self, on_corruption: OnCorruption) -> Result<DataDir<P, C>, StorageError> {
        drop(self.storage);
        self.layout.ensure_unused()?;
        // A server may have written and stopped in the meantime. The repairs would undo its writes.
        if list(&self.layout) != self.listing {
            let dir = self.layout.data_dir;
            return Err(StorageError::Changed { dir });
        }
        DataDir::open_with(
            self.layout,
            self.codec,
            Disk::default(),
            self.content,
            on_corruption,
        )
    }
}

impl Layout {
    /// Performs the checks of a start that read no log and no snapshot. The directories need not
    /// exist.
    ///
    /// # Errors
    /// Fails if a restore was interrupted, or if the directories do not belong together.
    pub fn check_directories(&self) -> Result<(), StorageError> {
        self.ensure_no_restore()?;
        pairing::examine(self)
    }
}

/// Returns what recovery will find after a start has created the missing directories, or `None` if
/// both are missing.
pub(crate) fn examine_for_start<P: Payload, C: Codec<P>>(
    layout: &Layout,
    codec: &C,
) -> Result<Option<Recovered<P>>, StorageError> {
    layout.check_directories()?;
    // Neither directory has files of the other, so each can stand in for the other while it is empty.
    let mut existing = layout.clone();
    match [layout.snapshots(), layout.logs()].map(|dir| files::is_dir(&dir)) {
        [true, true] => {}
        [true, false] => existing.log_dir.clone_from(&layout.data_dir),
        [false, true] => existing.data_dir.clone_from(&layout.log_dir),
        [false, false] => return Ok(None),
    }
    examine(&existing, codec).map(Some)
}

/// Returns the state of a server that has no directories yet.
pub(crate) fn new_storage<P: Payload>() -> Storage<P> {
    Storage {
        disk_state: DiskState::New,
        ..Storage::default()
    }
}

fn list(layout: &Layout) -> Listing {
    let describe = |path: PathBuf| {
        let file = path.metadata().ok()?;
        Some((path, (file.len(), file.modified().ok()?)))
    };
    let dirs = layout.dirs().into_iter();
    let paths = dirs.flat_map(|dir| files::list(&dir).unwrap_or_default());
    paths.filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::layout::file_name;
    use crate::metadata::tests::commit_replacement;
    use crate::snapshots;
    use crate::tests::{Op, Plain, Script, all, layout, open, scratch, snapshot_at, write};

    #[test]
    fn writes_between_reading_and_opening_are_kept() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        for _ in 0..2 {
            let examined = ExaminedDir::read(layout.clone(), Plain).unwrap();
            let save = script.step(Op::Append(2));
            assert_eq!(write(&mut open(&layout).unwrap().store, &[save], 1), 1);
            assert!(matches!(examined.open(), Err(StorageError::Changed { .. })));
        }
        let opened = ExaminedDir::read(layout, Plain).unwrap().open().unwrap();
        assert_eq!(all(&opened.storage().history).len(), 4);
    }

    #[test]
    fn pending_replacement_is_read_without_completing_it() {
        let history = Script::new().step(Op::Append(2)).history;
        let snapshot = snapshot_at(&history, history.last_zxid());
        for is_staged in [true, false] {
            let dir = scratch();
            let layout = layout(&dir);
            drop(open(&layout).unwrap());
            let target = layout.snapshot(snapshot.zxid);
            commit_replacement(&layout, &file_name(&target));
            let path = if is_staged { layout.incoming() } else { target };
            snapshots::write(&layout, &Plain, &Disk::default(), &snapshot, &path).unwrap();
            let before = list(&layout);
            let examined = ExaminedDir::read(layout.clone(), Plain).unwrap();
            assert_eq!(list(&layout), before);
            assert_eq!(all(examined.history()), all(&history));
            let opened = examined.open().unwrap();
            assert_eq!(all(&opened.storage().history), all(&history));
        }
    }
}
