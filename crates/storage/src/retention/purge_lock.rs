//! A lock that prevents purging while a backup reads the whole directory.
//!
//! A reader holds a shared `flock(2)` on the snapshot directory, and a server holds an exclusive
//! one while it purges. The server never waits for the lock. If the file system has no locks, as on
//! some network drives, both proceed without one.
//!
//! Spec: `spec/server/storage.md`.

use crate::directory::layout::Layout;
use crate::disk::files::in_memory;
use std::fs::{File, TryLockError};

/// A lock on the snapshot directory. Dropping it releases the lock.
pub(crate) struct PurgeLock(Option<File>);

impl PurgeLock {
    /// Waits for a running purge to finish, and blocks further purges.
    pub(crate) fn for_reading(layout: &Layout) -> Self {
        let dir = keepright_platform::fs::open_dir_lock(&layout.snapshots());
        Self(dir.filter(|dir| dir.lock_shared().is_ok()))
    }

    /// Takes the lock for a purge. Returns `None` while a reader holds it.
    pub(crate) fn for_purge(layout: &Layout) -> Option<Self> {
        in_memory!(|_| Some(Self(None)));
        let dir = keepright_platform::fs::open_dir_lock(&layout.snapshots());
        match dir.as_ref().map(File::try_lock) {
            Some(Err(TryLockError::WouldBlock)) => None,
            Some(Ok(()) | Err(TryLockError::Error(_))) | None => Some(Self(dir)),
        }
    }
}

impl Drop for PurgeLock {
    /// Unlocks explicitly. Closing is not enough while a child process has a copy of the
    /// descriptor.
    fn drop(&mut self) {
        let _ = self.0.as_ref().map(File::unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{layout, open, scratch};

    #[test]
    fn lock_is_released_although_a_copy_of_its_descriptor_is_open() {
        let dir = scratch();
        let layout = layout(&dir);
        drop(open(&layout).unwrap());
        let lock = PurgeLock::for_reading(&layout);
        let _copy = lock.0.as_ref().unwrap().try_clone().unwrap();
        drop(lock);
        assert!(PurgeLock::for_purge(&layout).is_some());
    }
}
