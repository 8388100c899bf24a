//! Temporary directories for unpacked backups.
//!
//! They hold secrets and take much space, and a killed process cannot remove its own. Each one is
//! therefore locked while it is in use, and the next one removes those that are not.
//!
//! Spec: `spec/server/tools.md`.

use super::error::{BackupError, file_error};
use crate::directory::layout::{Layout, file_name, is_locked};
use crate::disk::Disk;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The start of the name of each such directory.
pub(super) const PREFIX: &str = ".keepright-unpacked-";

/// A private temporary directory, which is removed on drop.
pub struct Scratch {
    path: PathBuf,
    locks: Vec<File>,
}

impl Scratch {
    /// Creates a directory in `parent`, after it has removed the abandoned ones.
    ///
    /// # Errors
    /// Fails if `parent` does not exist or cannot be written.
    pub fn new_in(parent: &Path) -> Result<Self, BackupError> {
        parent.metadata().map_err(file_error(parent))?;
        Self::remove_abandoned(parent);
        let id = getrandom::u64().map_err(|it| file_error(parent)(it.into()))?;
        let mut scratch = Self {
            path: parent.join(format!("{PREFIX}{id:016x}")),
            locks: Vec::new(),
        };
        Disk::default().create_dir(&scratch.path)?;
        if let Some(private) = keepright_platform::fs::private_permissions(true) {
            fs::set_permissions(&scratch.path, private).map_err(file_error(parent))?;
        }
        let layout = Layout::new(&scratch.path, &scratch.path);
        scratch.locks = layout.lock()?;
        Disk::default().create_dir(&layout.snapshots())?;
        Ok(scratch)
    }

    /// Returns the path of the directory. It has a locked file, and an empty directory `version-2`.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directories in `parent` whose processes have ended.
    pub(super) fn remove_abandoned(parent: &Path) {
        let paths = parent.read_dir().into_iter().flatten().flatten();
        for path in paths.map(|it| it.path()) {
            // A directory gets its content only after its lock.
            let was_locked = Layout::new(&path, &path).snapshots().exists();
            if file_name(&path).starts_with(PREFIX) && was_locked && !is_locked(&path) {
                // It may belong to another user.
                let _ = fs::remove_dir_all(path);
            }
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.locks.clear();
        // A failure is harmless, because the next directory removes this one.
        let _ = fs::remove_dir_all(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_directory_removes_only_the_abandoned_ones() {
        let parent = tempfile::tempdir().unwrap();
        let new = || Scratch::new_in(parent.path()).unwrap();
        let (used, mut abandoned) = (new(), new());
        abandoned.locks.iter().for_each(|it| it.unlock().unwrap());
        abandoned.locks.clear();
        let _next = new();
        assert!(used.path.exists() && !abandoned.path.exists());
    }
}
